use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use esker_net::check_advertised;
use esker_types::units::Interval;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{Mechanism, Rights};
use crate::config::principals::Names;

/// An address for Kafka clients, and who comes in there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ListenerConfig {
    /// TCP address. Port 0 takes a free one.
    pub listen: String,
    /// `host:port` under which clients reach it. Whoever comes in here is told these addresses of all gateways. Empty: the address
    /// bound.
    pub advertised: String,
    /// Certificate chain, PEM. With it and `key` there is TLS only; without both nothing is encrypted.
    pub cert: PathBuf,
    /// Private key of the certificate, PEM.
    pub key: PathBuf,
    /// Authorities, PEM. Set: every client must show a certificate of one of them.
    pub client_ca: PathBuf,
    /// How a certificate's subject becomes a user's name, as Kafka's `ssl.principal.mapping.rules`: the first of the rules
    /// `RULE:pattern/replacement/`, with `L` or `U` behind it, that fits; `DEFAULT` takes the subject as it is.
    pub principal: Vec<String>,
    /// How clients log in: `scram-sha-256`, `scram-sha-512`, and with TLS `plain` and `oauthbearer`. Empty: nobody does.
    pub login: Vec<Mechanism>,
    /// A client must log in again within this time, on the same connection. 0: never.
    pub login_lifetime: Interval,
    /// Who may do what: `rules`, `observe` or `all`. `auto` is `rules` with a login or `client-ca`, else `all`.
    pub rights: Rights,
}

impl Default for ListenerConfig {
    fn default() -> Self {
        Self {
            listen: String::new(),
            advertised: String::new(),
            cert: PathBuf::new(),
            key: PathBuf::new(),
            client_ca: PathBuf::new(),
            principal: Vec::new(),
            login: Vec::new(),
            login_lifetime: Interval::secs(0),
            rights: Rights::Auto,
        }
    }
}

impl ListenerConfig {
    pub fn has_tls(&self) -> bool {
        is_set(&self.cert)
    }

    /// Everybody has a name here.
    pub fn knows_callers(&self) -> bool {
        !self.login.is_empty() || is_set(&self.client_ca)
    }

    /// What is asked about callers.
    pub fn asks(&self) -> Rights {
        self.rights.of(self.knows_callers())
    }

    /// Read again when they change.
    pub fn files(&self) -> Vec<PathBuf> {
        [&self.cert, &self.key, &self.client_ca].into_iter().filter(|path| is_set(path)).cloned().collect()
    }

    /// The first thing that is wrong. `key`: of the table that it is.
    pub fn validate(&self, key: &str) -> Result<(), String> {
        let Ok(listen) = self.listen.parse::<SocketAddr>() else {
            return Err(format!("{key}.listen must be an address such as 127.0.0.1:9092, it is {:?}", self.listen));
        };
        if self.advertised.is_empty() && listen.ip().is_unspecified() {
            return Err(format!("{key}.advertised must be set: no client can connect to {}", listen.ip()));
        }
        if !self.advertised.is_empty() {
            check_advertised(&format!("{key}.advertised"), &self.advertised)?;
        }
        if is_set(&self.cert) != is_set(&self.key) {
            return Err(format!("{key}.cert and {key}.key must be set both or neither"));
        }
        if is_set(&self.client_ca) && !self.has_tls() {
            return Err(format!("{key}.client-ca asks for certificates: set {key}.cert and {key}.key too"));
        }
        if let Some(telling) = self.login.iter().find(|mechanism| mechanism.tells() && !self.has_tls()) {
            let name = telling.name().to_lowercase();
            return Err(format!("{key}.login has {name}, which others could read: set {key}.cert and {key}.key too"));
        }
        Names::new(&self.principal).map(drop).map_err(|why| format!("{key}.principal: {why}"))
    }
}

fn is_set(path: &Path) -> bool {
    !path.as_os_str().is_empty()
}
