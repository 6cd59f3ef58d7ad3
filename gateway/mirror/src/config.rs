//! The mirror's configuration: a TOML file, a Kafka `client.properties`, or the first with a reference to the second.

mod client;
mod jaas;
mod properties;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::time::Duration;

use esker_types::{ByteCount, Interval};
use esker_wire::scram::Digest;
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::names::Names;
use client::ClientSettings;

/// Keys whose value in `--set` is text, even if it looks like a number.
const TEXT_KEYS: [&str; 4] = ["user", "prefix", "name", "scope"];
/// Keys whose relative paths start at the directory of the file.
const PATH_KEYS: [&str; 6] = ["properties", "ca", "cert", "key", "password-file", "token-file"];

#[derive(Clone, Debug)]
pub struct Config {
    pub source: Endpoint,
    pub names: Names,
    pub acls: AclMode,
    /// Patterns of principals whose ACLs on the target `exact` never deletes.
    pub keep_acls_of: Vec<String>,
    /// The source's `allow.everyone.if.no.acl.found`, which Kafka does not reveal.
    pub source_allows_everyone: Option<bool>,
    /// The principal of the mirror in the source's ACLs, if it is known.
    pub source_principal: Option<String>,
    /// The target keeps records that the source's retention deletes.
    pub keep_history: bool,
    /// 0: unlimited.
    pub bytes_per_second: u64,
    /// The consumer group on the target in which the processes of this mirror share partitions.
    pub group: String,
    /// Between two copies of group offsets. Topics, configs and ACLs are copied every sixth time.
    pub sync_interval: Duration,
}

/// How to connect to the source.
#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    pub servers: Vec<String>,
    pub tls: Option<Tls>,
    pub sasl: Option<Sasl>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Tls {
    /// None: the operating system's CAs.
    pub ca: Option<Pem>,
    /// The client's certificate chain and private key.
    pub identity: Option<(Pem, Pem)>,
    pub verify_hostname: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Pem {
    File(PathBuf),
    Text(Secret),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Sasl {
    Plain { user: String, password: Secret },
    Scram { digest: Digest, user: String, password: Secret },
    OAuth { tokens: Tokens, extensions: Vec<(String, String)> },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Tokens {
    /// Read for each connection, so that another process can renew it.
    File(PathBuf),
    /// OAuth's client credentials grant.
    Endpoint { url: String, client: String, secret: Secret, scope: Option<String> },
}

/// Text that is never printed.
#[derive(Clone, PartialEq)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<hidden>")
    }
}

/// What happens to ACLs and quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AclMode {
    #[default]
    Off,
    /// Adds those of the source.
    Add,
    /// Also deletes those that the source does not have.
    Exact,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    source: Option<List>,
    properties: Option<PathBuf>,
    tls: Option<bool>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    verify_hostname: Option<bool>,
    login: Option<String>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    token_file: Option<PathBuf>,
    token_url: Option<String>,
    scope: Option<String>,
    topics: Option<List>,
    groups: Option<List>,
    exclude: Option<List>,
    prefix: String,
    acls: AclMode,
    keep_acls_of: Option<List>,
    source_allows_everyone: Option<bool>,
    source_principal: Option<String>,
    keep_history: bool,
    bytes_per_second: ByteCount,
    name: Option<String>,
    sync_interval: Option<Interval>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a list of strings, or one string with commas")]
enum List {
    Joined(String),
    Items(Vec<String>),
}

impl List {
    fn items(self) -> Vec<String> {
        match self {
            Self::Joined(text) => split_list(&text),
            Self::Items(items) => items,
        }
    }
}

fn split_list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

impl Endpoint {
    /// None: the broker derives it from a certificate or token, by rules of its own.
    fn principal(&self) -> Option<String> {
        match &self.sasl {
            Some(Sasl::Plain { user, .. } | Sasl::Scram { user, .. }) => Some(format!("User:{user}")),
            Some(Sasl::OAuth { .. }) => None,
            None => self.tls.as_ref().is_none_or(|tls| tls.identity.is_none()).then(|| "User:ANONYMOUS".to_owned()),
        }
    }
}

impl Config {
    /// Reads `path`. Each of `overrides` is `KEY=VALUE` with a key of the TOML file.
    pub fn load(path: &Path, overrides: &[String]) -> Result<Self> {
        load(path, overrides).map_err(|reason| Error::Config(format!("{}: {reason}", path.display())))
    }
}

fn load(path: &Path, overrides: &[String]) -> Result<Config, String> {
    let mut table = table(path)?;
    for pair in overrides {
        let (key, text) = pair.split_once('=').ok_or_else(|| format!("--set {pair}: write KEY=VALUE"))?;
        let (key, text) = (key.trim(), text.trim());
        let typed = text.parse::<toml::Value>().ok().filter(|value| value.is_str() || !TEXT_KEYS.contains(&key));
        table.insert(key.to_owned(), typed.unwrap_or_else(|| text.into()));
    }
    let mut file: File = table.try_into().map_err(|error: toml::de::Error| one_line(&error.to_string()))?;
    let inherited = match &file.properties {
        Some(properties) if properties == path => ClientSettings::read(path)?,
        Some(other) => ClientSettings::read(other).map_err(|reason| format!("{}: {reason}", other.display()))?,
        None => ClientSettings::default(),
    };
    let source = endpoint(&mut file, inherited)?;
    let patterns = |list: Option<List>| list.map_or_else(|| vec!["*".to_owned()], List::items);
    let exclude = file.exclude.map(List::items).unwrap_or_default();
    let names = Names::new(patterns(file.topics), patterns(file.groups), exclude, file.prefix)?;
    let sync_interval = file.sync_interval.map_or(Duration::from_secs(5), |interval| interval.0);
    if !(Duration::from_millis(50)..=Duration::from_secs(600)).contains(&sync_interval) {
        return Err("sync-interval must be between 50ms and 10m".to_owned());
    }
    if file.source_principal.as_ref().is_some_and(|principal| !principal.contains(':')) {
        return Err("source-principal needs a type, as in User:mirror".to_owned());
    }
    Ok(Config {
        source_principal: file.source_principal.or_else(|| source.principal()),
        source,
        group: names.on_target(&format!("esker-mirror-{}", file.name.as_deref().unwrap_or("default"))),
        names,
        acls: file.acls,
        keep_acls_of: file.keep_acls_of.map(List::items).unwrap_or_default(),
        source_allows_everyone: file.source_allows_everyone,
        keep_history: file.keep_history,
        bytes_per_second: file.bytes_per_second.0,
        sync_interval,
    })
}

/// The keys of a TOML file. A properties file counts as a TOML file that refers to it.
fn table(path: &Path) -> Result<toml::Table, String> {
    let text = properties::read(path)?;
    let named = |extension: &str| path.extension().is_some_and(|found| found.eq_ignore_ascii_case(extension));
    let is_client_file = || properties::parse(&text).is_ok_and(|keys| keys.keys().any(|key| client::is_key(key)));
    if named("properties") || (!named("toml") && is_client_file()) {
        return Ok(toml::Table::from_iter([("properties".to_owned(), path.to_string_lossy().as_ref().into())]));
    }
    // The parser's own message quotes the line, which may hold a password.
    let mut table: toml::Table = text.parse().map_err(|error: toml::de::Error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let hint = if is_client_file() { "; name a Kafka client configuration *.properties" } else { "" };
        let reason = esker_text::pasted_hint(&text, before.len()).unwrap_or_else(|| one_line(error.message()));
        format!("line {} is not valid TOML: {reason}{hint}", before.split('\n').count())
    })?;
    let directory = path.parent().unwrap_or(Path::new(""));
    for key in PATH_KEYS {
        if let Some(toml::Value::String(relative)) = table.get_mut(key) {
            *relative = directory.join(&*relative).to_string_lossy().into_owned();
        }
    }
    Ok(table)
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Keys of the TOML file take precedence over those of the properties file.
fn endpoint(file: &mut File, inherited: ClientSettings) -> Result<Endpoint, String> {
    let listed = file.source.take().map_or_else(|| inherited.servers.clone(), List::items);
    if listed.is_empty() {
        return Err("no source is named: set `source` or `bootstrap.servers`, or add --set source=HOST:PORT".to_owned());
    }
    let servers = listed.iter().map(|server| address(server)).collect::<Result<_, _>>()?;
    let sasl = sasl(file, &inherited)?;
    if !file.tls.unwrap_or(inherited.tls || file.ca.is_some() || file.cert.is_some()) {
        return Ok(Endpoint { servers, tls: None, sasl });
    }
    let ca = match file.ca.take() {
        Some(path) => Some(Pem::File(path)),
        None => inherited.ca.transpose()?,
    };
    let identity = match (file.cert.take(), file.key.take()) {
        (Some(cert), Some(key)) => Some((Pem::File(cert), Pem::File(key))),
        (None, None) => inherited.identity.transpose()?,
        _ => return Err("set both `cert` and `key`, or neither".to_owned()),
    };
    let verify_hostname = file.verify_hostname.unwrap_or(!inherited.skip_hostname);
    Ok(Endpoint { servers, tls: Some(Tls { ca, identity, verify_hostname }), sasl })
}

/// `HOST:PORT`. Kafka's clients ignore a listener name in front of it.
fn address(server: &str) -> Result<String, String> {
    let bare = server.split_once("://").map_or(server, |(_, rest)| rest).trim();
    let is_host = |host: &str| !host.is_empty() && !host.contains([' ', '\t', '"', '\'', ';']);
    match bare.rsplit_once(':') {
        Some((host, port)) if is_host(host) && port.parse::<u16>().is_ok() => Ok(bare.to_owned()),
        _ => Err(format!("the source address {server:?} is not HOST:PORT; separate several addresses with commas")),
    }
}

fn sasl(file: &File, inherited: &ClientSettings) -> Result<Option<Sasl>, String> {
    let mechanism = match (&file.login, &inherited.mechanism) {
        (Some(mechanism), _) => mechanism.to_ascii_uppercase(),
        (None, Some(mechanism)) => mechanism.clone()?.to_ascii_uppercase(),
        (None, None) if file.user.is_some() || file.password_file.is_some() || file.token_file.is_some() => {
            return Err("set `login` to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER".to_owned());
        }
        (None, None) => return Ok(None),
    };
    let missing = |what: &str, key: &str| format!("{mechanism} requires a {what}: set `{key}`, or sasl.jaas.config");
    let user = || file.user.clone().or_else(|| inherited.user.clone()).ok_or_else(|| missing("user", "user"));
    let password = || match &file.password_file {
        Some(path) => read_password(path),
        None => inherited.password.clone().ok_or_else(|| missing("password", "password-file")),
    };
    if let Some(digest) = Digest::ALL.into_iter().find(|digest| digest.mechanism() == mechanism) {
        return Ok(Some(Sasl::Scram { digest, user: user()?, password: password()? }));
    }
    match mechanism.as_str() {
        "PLAIN" => Ok(Some(Sasl::Plain { user: user()?, password: password()? })),
        "OAUTHBEARER" => {
            let tokens = match (&file.token_file, file.token_url.as_ref().or(inherited.token_url.as_ref())) {
                (Some(path), _) => Tokens::File(path.clone()),
                (None, Some(url)) => match url.strip_prefix("file:") {
                    Some(path) => Tokens::File(path.strip_prefix("//").unwrap_or(path).into()),
                    None => {
                        let scope = file.scope.clone().or_else(|| inherited.scope.clone());
                        Tokens::Endpoint { url: url.clone(), client: user()?, secret: password()?, scope }
                    }
                },
                (None, None) => return Err("OAUTHBEARER requires `token-file` or `token-url`".to_owned()),
            };
            Ok(Some(Sasl::OAuth { tokens, extensions: inherited.extensions.clone() }))
        }
        _ => Err(format!(
            "the SASL mechanism {mechanism:?} is not supported: use a listener of the source with PLAIN, \
             SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or mutual TLS"
        )),
    }
}

fn read_password(path: &Path) -> Result<Secret, String> {
    let text = esker_text::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    match text.trim_end_matches(['\r', '\n']) {
        line if line.is_empty() || line.contains('\n') => {
            Err(format!("{} must contain the password on one line", path.display()))
        }
        line => Ok(Secret(line.to_owned())),
    }
}
