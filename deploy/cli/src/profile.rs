//! Names for clusters: a file for each, with addresses and the paths of certificates. No secret is in it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, clap::Args)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Profile {
    /// Gateways of the cluster, separated by commas
    #[arg(long, value_delimiter = ',', required = true)]
    pub server: Vec<String>,
    /// Internal addresses of the metadata nodes, used if no gateway responds
    #[arg(long, value_delimiter = ',')]
    #[serde(default)]
    pub metadata: Vec<String>,
    /// CA certificate. An admin certificate in the same directory is used automatically
    #[arg(long, value_name = "FILE")]
    pub ca: PathBuf,
    /// User name for SCRAM authentication
    #[arg(long, requires = "password_file")]
    pub user: Option<String>,
    /// File that contains the password
    #[arg(long, value_name = "FILE", requires = "user")]
    pub password_file: Option<PathBuf>,
    /// File that contains an OAuth access token
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    pub token_file: Option<PathBuf>,
    /// Client certificate for mutual TLS (PEM)
    #[arg(long, value_name = "FILE", requires = "key", conflicts_with_all = ["user", "token_file"])]
    pub cert: Option<PathBuf>,
    /// Private key of --cert (PEM)
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub key: Option<PathBuf>,
}

/// Where this user's are.
pub fn folder() -> Result<PathBuf> {
    let named = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let config = named.or_else(|| Some(std::env::home_dir()?.join(".config")));
    Ok(config.context("there is no home directory for profiles: set XDG_CONFIG_HOME")?.join("esker/clusters"))
}

/// In order.
pub fn names(folder: &Path) -> Result<Vec<String>> {
    let files = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        files => files.with_context(|| format!("can't read {}", folder.display()))?,
    };
    let names = files.filter_map(|file| Some(file.ok()?.file_name().to_str()?.strip_suffix(".toml")?.to_owned()));
    let mut names: Vec<String> = names.collect();
    names.sort();
    Ok(names)
}

pub fn remove(folder: &Path, name: &str) -> Result<()> {
    let path = existing(folder, name)?;
    std::fs::remove_file(&path).with_context(|| format!("can't remove {}", path.display()))
}

impl Profile {
    /// Paths in the file that are not absolute begin at its folder.
    pub fn read(folder: &Path, name: &str) -> Result<Self> {
        let path = existing(folder, name)?;
        let (_, table) = crate::config::read(&path)?;
        let read = table.try_into::<Self>();
        let mut profile =
            read.map_err(|error| anyhow!("{}: {}", path.display(), error.to_string().trim().replace('\n', " ")))?;
        profile.files().for_each(|file| *file = folder.join(&file));
        Ok(profile)
    }

    /// In place of the one of that name. It is good in any folder then.
    pub fn write(mut self, folder: &Path, name: &str) -> Result<PathBuf> {
        let path = path(folder, name)?;
        for file in self.files() {
            ensure!(file.is_file(), "{} is not a file", file.display());
            *file = std::path::absolute(&file)?;
        }
        let text = toml::to_string(&self)?;
        let written = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, text));
        written.with_context(|| format!("can't write {}", path.display()))?;
        Ok(path)
    }

    /// Values of the options that it stands for, by their ids. Without `identity` it does not say who asks.
    pub fn options(&self, identity: bool) -> [(&'static str, Vec<String>); 9] {
        let text = |path: Option<&Path>| Vec::from_iter(path.map(|path| path.to_string_lossy().into_owned()));
        let who = if identity { self } else { &Self::default() };
        [
            ("server", self.server.clone()),
            ("metadata", self.metadata.clone()),
            ("ca", text(Some(&self.ca))),
            ("tls_dir", text(self.ca.parent())),
            ("user", Vec::from_iter(who.user.clone())),
            ("password_file", text(who.password_file.as_deref())),
            ("token_file", text(who.token_file.as_deref())),
            ("cert", text(who.cert.as_deref())),
            ("key", text(who.key.as_deref())),
        ]
    }

    fn files(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.password_file, &mut self.token_file, &mut self.cert, &mut self.key]
            .into_iter()
            .flatten()
            .chain([&mut self.ca])
    }
}

fn path(folder: &Path, name: &str) -> Result<PathBuf> {
    let is_plain = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
    ensure!(is_plain, "invalid profile name {name:?}: use letters, digits, -, _ and .");
    Ok(folder.join(format!("{name}.toml")))
}

fn existing(folder: &Path, name: &str) -> Result<PathBuf> {
    let path = path(folder, name)?;
    if !path.exists() {
        bail!(
            "no cluster is named {name}: `esker profile list` lists the profiles, and `esker profile set` creates \
             one"
        );
    }
    Ok(path)
}
