//! `esker config`: check a file before it is used, and show the keys there are, or those in force at a node.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use esker_cli::args::{Config, RoleName, Show};
use esker_cli::commands::{connect, table};
use esker_cli::config::{Layers, load, read, show};
use esker_client::ErrorCode;
use esker_types::about::{About, AskAbout, SettingInfo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::Serialize;
use serde_json::json;
use toml::Value;

use crate::roles::{BookieFile, GatewayFile, MetadataFile};

/// Settings of these names are files that a node opens when it starts.
const FILES: [&str; 4] = ["ca", "cert", "key", "client-ca"];

pub async fn run(command: Config) -> Result<()> {
    match command {
        Config::Check { file, role, sets } => {
            let role = role.map_or_else(|| role_of(&file), Ok)?;
            let layers = Layers { file: Some(file.clone()), sets, ..Layers::default() };
            let unreadable = match role {
                RoleName::Metadata => unreadable(&load::<MetadataFile>(&layers)?)?,
                RoleName::Bookie => unreadable(&load::<BookieFile>(&layers)?)?,
                RoleName::Gateway => unreadable(&load::<GatewayFile>(&layers)?)?,
            };
            // The file may be for another machine, or for another user.
            unreadable.iter().for_each(|warning| eprintln!("warning: {warning}"));
            let but = if unreadable.is_empty() { "" } else { ", but a node would not start with the files above" };
            eprintln!("{} is good{but}", file.display());
        }
        Config::Show(args) => match &args.node {
            Some(node) => in_force(node, &args).await?,
            None => keys(args.file, args.role, args.all)?,
        },
    }
    Ok(())
}

/// Certificates and keys that can't be read here or are no pair, each with its setting.
fn unreadable(config: &impl Serialize) -> Result<Vec<String>> {
    let mut found = Vec::new();
    look_for_files("", &Value::try_from(config)?, &mut found);
    Ok(found)
}

fn look_for_files(key: &str, value: &Value, unreadable: &mut Vec<String>) {
    match value {
        Value::Table(table) => {
            let file = |name: &str| esker_text::pem::read(table.get(name)?.as_str()?).ok();
            if let Some(Err(why)) =
                file("cert").zip(file("key")).map(|(cert, key)| pair(cert.as_bytes(), key.as_bytes()))
            {
                unreadable.push(format!("{key}: {why}"));
            }
            for (name, value) in table {
                let key = if key.is_empty() { name.clone() } else { format!("{key}.{name}") };
                look_for_files(&key, value, unreadable);
            }
        }
        Value::Array(values) => values.iter().for_each(|value| look_for_files(key, value, unreadable)),
        Value::String(path) if !path.is_empty() && FILES.contains(&key.rsplit('.').next().unwrap_or(key)) => {
            if let Err(error) = esker_text::pem::read(path) {
                unreadable.push(format!("{key}: can't read {path}: {error}"));
            }
        }
        _ => {}
    }
}

fn pair(cert: &[u8], key: &[u8]) -> Result<(), String> {
    let cert = CertificateDer::from_pem_slice(cert).map_err(|_| "`cert` holds no certificate in PEM")?;
    let key =
        PrivateKeyDer::from_pem_slice(key).map_err(|_| "`key` holds no private key in PEM, or an encrypted one")?;
    match CertifiedKey::from_der(vec![cert], key, &rustls::crypto::ring::default_provider()) {
        Ok(_) => Ok(()),
        Err(rustls::Error::InconsistentKeys(_)) => Err("`key` is not the key of `cert`".to_owned()),
        Err(error) => Err(format!("`cert` and `key` can't be used: {error}")),
    }
}

fn keys(file: Option<PathBuf>, role: Option<RoleName>, all: bool) -> Result<()> {
    let role = match (role, &file) {
        (Some(role), _) => role,
        (None, Some(file)) => role_of(file)?,
        (None, None) => bail!("specify the role with --role metadata, bookie or gateway"),
    };
    let layers = Layers { file, ..Layers::default() };
    let shown = match role {
        RoleName::Metadata => show::<MetadataFile>(&layers, all)?,
        RoleName::Bookie => show::<BookieFile>(&layers, all)?,
        RoleName::Gateway => show::<GatewayFile>(&layers, all)?,
    };
    print!("{shown}");
    Ok(())
}

/// What a running node goes by.
async fn in_force(node: &str, args: &Show) -> Result<()> {
    let (role, name) = node.split_once('/').map_or((None, node), |(role, name)| (Some(role), name));
    let admin = connect::connect(&args.connect).await?.admin();
    let About { build, settings, .. } = match admin.about_node(role, name, AskAbout::default()).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownOpcode) => {
            bail!("the gateway runs an older version, which cannot query a node's configuration: upgrade it")
        }
        told => told?,
    };
    let counts = |setting: &&SettingInfo| args.all || setting.ranked || setting.source != "default";
    let shown: Vec<&SettingInfo> = settings.iter().filter(counts).collect();
    if args.output.json {
        for SettingInfo { key, value, source, place, .. } in shown {
            println!("{}", json!({ "key": key, "value": value, "source": source, "place": place }));
        }
        return Ok(());
    }
    print!("{}", table::settings(shown.iter().copied()));
    let more = settings.len() - shown.len();
    if more > 0 {
        eprintln!("{name} runs esker {build}; `--all` shows {more} more keys, which have their defaults");
    }
    Ok(())
}

/// The role whose table the file has.
fn role_of(file: &Path) -> Result<RoleName> {
    let (_, table) = read(file)?;
    let roles = [("metadata", RoleName::Metadata), ("bookie", RoleName::Bookie), ("gateway", RoleName::Gateway)];
    let mut found = roles.iter().filter(|(word, _)| table.contains_key(*word));
    match (found.next(), found.next()) {
        (Some((_, role)), None) => Ok(*role),
        _ => bail!("{}: specify its role with --role metadata, bookie or gateway", file.display()),
    }
}
