//! `esker debug bundle`: one file with what a cluster tells of itself, for somebody who helps. A part that does not answer in time
//! is named in it, and holds up nothing else.

mod gateways;
mod metadata;
mod node;
mod pack;

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use esker_display::text;
use esker_runtime::{build, errors};
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::Instant;

use self::pack::Pack;
use super::{connect, table};
use crate::archive::Packed;
use crate::args::{Bundle, Debug};
use crate::machine;

/// For everything together. What has not answered by then is missing.
const PATIENCE: Duration = Duration::from_secs(60);
/// To find a gateway that lives.
const CONNECT: Duration = Duration::from_secs(15);

pub async fn run(command: Debug) -> Result<()> {
    let Debug::Bundle(args) = command;
    let now = OffsetDateTime::from(SystemTime::now()).replace_nanosecond(0)?.format(&Rfc3339)?;
    let folder = format!("esker-debug-{}", now.replace([':', '-'], "").replace('T', "-").trim_end_matches('Z'));
    let target = args.output.clone().unwrap_or_else(|| PathBuf::from(format!("{folder}.tar.gz")));
    let to_stdout = target.as_os_str() == "-";
    if to_stdout && std::io::stdout().is_terminal() {
        bail!("cannot write an archive to a terminal: pass a file to --output, or use a pipe");
    }
    if !to_stdout {
        // Who learns it after a minute has waited in vain.
        try_out(&target)?;
    }

    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut pack = Pack::new(&folder, seconds, Instant::now() + PATIENCE);
    pack.add("here.txt", &here(&args, &now));
    let client = pack.within(CONNECT, connect::connect(&args.connect)).await;
    match client {
        Ok(client) => gateways::gather(&mut pack, &client.admin()).await,
        Err(why) => {
            pack.miss("data from gateways", &why);
            metadata::gather(&mut pack, &args.quorum).await;
        }
    }

    let bundle = pack.finish()?;
    match to_stdout {
        true => std::io::stdout().lock().write_all(&bundle.bytes).context("can't write to stdout")?,
        false => write(&target, &bundle.bytes)?,
    }
    if args.facts.json && !to_stdout {
        let files: Vec<_> = bundle.files.iter().map(|file| json!({ "name": file.name, "bytes": file.bytes })).collect();
        let (file, bytes) = (target.display().to_string(), bundle.bytes.len());
        println!("{}", json!({ "file": file, "bytes": bytes, "files": files, "missing": bundle.missing }));
        return Ok(());
    }
    eprint(&listed(&bundle.files));
    bundle.missing.iter().for_each(|missing| eprintln!("missing: {missing}"));
    let place = if to_stdout { "standard output".to_owned() } else { target.display().to_string() };
    let (files, size) = (text::count(bundle.files.len(), "file"), table::bytes(bundle.bytes.len() as u64));
    eprintln!(
        "{place} has these {files}, {size} in total. It contains no records, and secrets are redacted; names of \
         topics, groups, clients, users and hosts remain"
    );
    Ok(())
}

fn eprint(lines: &str) {
    lines.lines().for_each(|line| eprintln!("{line}"));
}

/// What is in it; a folder is one line.
fn listed(files: &[Packed]) -> String {
    let mut sizes: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for file in files {
        let name = file.name.find('/').map_or(&*file.name, |end| &file.name[..=end]);
        let (count, bytes) = sizes.entry(name).or_default();
        (*count, *bytes) = (*count + 1, *bytes + file.bytes);
    }
    let row = |(name, (count, bytes)): (&str, (usize, usize))| {
        vec![name.to_owned(), text::count(count, "file"), table::bytes(bytes as u64)]
    };
    table::lines(&["IN IT", "FILES", "SIZE"], &sizes.into_iter().map(row).collect::<Vec<_>>())
}

/// The machine that asks, and what it asked.
fn here(args: &Bundle, now: &str) -> String {
    let servers = args.connect.server.join(", ");
    let asked = format!("written: {now}\nesker: {}\ngateways asked: {servers}\n", build::get().title);
    machine::facts().iter().fold(asked, |text, fact| format!("{text}{}: {}\n", fact.name, fact.value))
}

/// Leaves nothing behind, and what is there as it is.
fn try_out(target: &Path) -> Result<()> {
    if target.exists() {
        return OpenOptions::new().write(true).open(target).map(drop).with_context(|| cant_write(target));
    }
    create(target)?;
    std::fs::remove_file(target).with_context(|| cant_write(target))
}

fn create(target: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600).open(target).with_context(|| cant_write(target))
}

fn write(target: &Path, bytes: &[u8]) -> Result<()> {
    create(target)?.write_all(bytes).with_context(|| cant_write(target))
}

fn cant_write(target: &Path) -> String {
    format!("can't write {}; choose another place with --output", target.display())
}

/// An error with its causes, on one line.
fn told(error: impl Into<anyhow::Error>) -> String {
    errors::told_once(&error.into())
}
