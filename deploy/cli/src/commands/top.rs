//! `esker top`: who makes the traffic, now.

use std::cmp::Reverse;
use std::io::{IsTerminal, Write};

use anyhow::{Context, Result, bail};
use esker_client::native::{Usage, UsageBy, UsageRow};
use esker_client::{Error, ErrorCode};
use esker_display::text;
use esker_types::usage::Flow;
use serde_json::{Value, json};

use super::{connect, table};
use crate::args::Top;

/// Rows that fit a terminal.
const ROWS: usize = 20;
/// Clears it.
const CLEAR: &str = "\x1b[H\x1b[J";

pub async fn run(args: Top) -> Result<()> {
    let admin = connect::connect(&args.connect).await?.admin();
    let by = UsageBy::from(args.by);
    let is_live = !args.once && !args.output.json && std::io::stdout().is_terminal();
    let most = args.rows.unwrap_or(if args.once || args.output.json { 0 } else { ROWS });
    let mut silent = Vec::new();
    loop {
        let mut usage = of_newer(admin.usage(by, args.internal).await, "does not report traffic")?;
        sort(&mut usage.rows);
        if usage.silent != silent {
            usage.silent.iter().for_each(|name| eprintln!("{}", missing(name)));
            silent.clone_from(&usage.silent);
        }
        let rows = if most == 0 { &usage.rows[..] } else { &usage.rows[..most.min(usage.rows.len())] };
        let shown = match args.output.json {
            true => rows.iter().map(|row| format!("{}\n", document(by, row))).collect(),
            false => format!("{}{}", if is_live { CLEAR } else { "" }, page(by, &usage, rows)),
        };
        if !write(&shown)? || args.once {
            return Ok(());
        }
        tokio::time::sleep(args.interval.0).await;
    }
}

/// False: nobody reads any more.
fn write(shown: &str) -> Result<bool> {
    let mut out = std::io::stdout().lock();
    match out.write_all(shown.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true).context("can't write to stdout"),
    }
}

/// The answer to a call that not all versions know. `lacks`: what is said of one that does not.
pub fn of_newer<T>(answer: Result<T, Error>, lacks: &str) -> Result<T> {
    match answer {
        Err(error) if is_older(&error) => bail!("the gateway runs an older version, which {lacks}: upgrade it"),
        told => Ok(told?),
    }
}

pub fn is_older(error: &Error) -> bool {
    error.code() == Some(ErrorCode::UnknownOpcode)
}

pub fn missing(gateway: &str) -> String {
    format!("{gateway} does not respond, or runs an older version: its traffic is missing here")
}

/// The busiest first.
fn sort(rows: &mut [UsageRow]) {
    rows.sort_by(|a, b| (Reverse(a.flow.bytes()), &a.name).cmp(&(Reverse(b.flow.bytes()), &b.name)));
}

fn page(by: UsageBy, usage: &Usage, rows: &[UsageRow]) -> String {
    let sum = usage.rows.iter().fold(Flow::default(), |sum, row| sum + row.flow);
    let what = match by {
        UsageBy::Topic => "topic",
        UsageBy::Partition => "partition",
        UsageBy::Client => "client",
        UsageBy::Gateway => "gateway",
    };
    let (count, taken, given) =
        (text::count(usage.rows.len(), what), table::bytes(sum.bytes_in), table::bytes(sum.bytes_out));
    let head: &[&str] = match by {
        UsageBy::Topic => &["TOPIC"],
        UsageBy::Partition => &["PARTITION", "GATEWAY"],
        UsageBy::Client => &["CLIENT", "USER"],
        UsageBy::Gateway => &["GATEWAY", "PARTS"],
    };
    let head = [head, &["IN/s", "OUT/s", "RECORDS IN/s", "RECORDS OUT/s"]].concat();
    let lines: Vec<_> = rows.iter().map(|row| [who(by, row), numbers(&row.flow)].concat()).collect();
    format!("{count}: {taken}/s in, {given}/s out\n\n{}", table::lines(&head, &lines))
}

fn who(by: UsageBy, row: &UsageRow) -> Vec<String> {
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    let name = &row.name;
    match by {
        UsageBy::Topic => vec![name.name.clone()],
        UsageBy::Partition => vec![format!("{}/{}", name.name, name.partition), or_dash(&row.gateway)],
        UsageBy::Client => vec![or_dash(&name.client), or_dash(&name.name)],
        UsageBy::Gateway => vec![name.name.clone(), row.partitions.to_string()],
    }
}

fn numbers(flow: &Flow) -> Vec<String> {
    let records = |n: u64| if n == 0 { "-".to_owned() } else { text::number(n) };
    vec![table::pace(flow.bytes_in), table::pace(flow.bytes_out), records(flow.records_in), records(flow.records_out)]
}

fn document(by: UsageBy, row: &UsageRow) -> Value {
    let name = &row.name;
    let mut document = match by {
        UsageBy::Topic => json!({ "topic": name.name }),
        UsageBy::Partition => json!({ "topic": name.name, "partition": name.partition, "gateway": row.gateway }),
        UsageBy::Client => json!({ "client": name.client, "user": name.name }),
        UsageBy::Gateway => json!({ "gateway": name.name }),
    };
    if matches!(by, UsageBy::Topic | UsageBy::Gateway) {
        document["partitions"] = row.partitions.into();
    }
    if by == UsageBy::Topic {
        document["bookie_bytes"] = row.bookie_bytes.into();
        document["bucket_bytes"] = row.object_bytes.into();
    }
    add_flow(&mut document, &row.flow);
    document
}

pub fn add_flow(document: &mut Value, flow: &Flow) {
    document["bytes_in_per_second"] = flow.bytes_in.into();
    document["bytes_out_per_second"] = flow.bytes_out.into();
    document["records_in_per_second"] = flow.records_in.into();
    document["records_out_per_second"] = flow.records_out.into();
}
