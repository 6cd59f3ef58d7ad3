use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use esker_net::check_advertised;
use esker_types::units::Interval;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{Mechanism, Rights};
use crate::config::principals::Names;

/// An address for Kafka clients, and who comes in there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ListenerConfig {
    /// Listen address (TCP). Port 0 selects a free port.
    pub listen: String,
    /// `host:port` that is advertised to the clients of this listener. Empty: the listen address.
    pub advertised: String,
    /// All gateways advertise the same address for this listener, such as a TCP load balancer's. A gateway then serves every
    /// partition and group, and relays requests where necessary.
    pub shared_address: bool,
    /// Networks of load balancers, such as `10.0.0.0/24`. Their connections must begin with a PROXY protocol v2 header. ACLs,
    /// quotas and the audit log then use the client address in it.
    pub proxy_networks: Vec<String>,
    /// Server certificate chain (PEM). With it and `key`, the listener accepts only TLS. Without them it is plaintext.
    pub cert: PathBuf,
    /// Private key of `cert` (PEM).
    pub key: PathBuf,
    /// CA certificates (PEM) for mutual TLS. If set, every client must present a certificate from one of them.
    pub client_ca: PathBuf,
    /// Rules that map a certificate's subject to a user name (Kafka's `ssl.principal.mapping.rules`). The first
    /// matching `RULE:pattern/replacement/[L|U]` applies; `DEFAULT` keeps the subject.
    pub principal: Vec<String>,
    /// SASL mechanisms that this listener accepts: `scram-sha-256`, `scram-sha-512`, and with TLS also `plain` and
    /// `oauthbearer`. Empty: SASL is off.
    pub login: Vec<Mechanism>,
    /// Clients must reauthenticate within this time (Kafka's `connections.max.reauth.ms`). 0: never.
    pub login_lifetime: Interval,
    /// Authorization mode. `rules` enforces ACLs, `observe` only counts denials, and `all` allows everything. `auto` is
    /// `rules` if `login` or `client-ca` is set, and otherwise `all`.
    pub rights: Rights,
}

impl Default for ListenerConfig {
    fn default() -> Self {
        Self {
            listen: String::new(),
            advertised: String::new(),
            shared_address: false,
            proxy_networks: Vec::new(),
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

    pub fn is_proxy(&self, address: IpAddr) -> bool {
        self.proxy_networks
            .iter()
            .any(|text| text.parse::<IpNet>().is_ok_and(|network| network.contains(&address.to_canonical())))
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
        if self.shared_address && self.advertised.is_empty() {
            return Err(format!(
                "{key}.shared-address requires {key}.advertised: set it to the load balancer's address"
            ));
        }
        if let Some(text) = self.proxy_networks.iter().find(|text| text.parse::<IpNet>().is_err()) {
            return Err(format!(
                "{key}.proxy-networks has {text:?}, which is not a network such as 10.0.0.0/24 or 10.0.0.7/32"
            ));
        }
        if is_set(&self.cert) != is_set(&self.key) {
            return Err(format!("{key}.cert and {key}.key must be set both or neither"));
        }
        if is_set(&self.client_ca) && !self.has_tls() {
            return Err(format!("{key}.client-ca requires TLS: set {key}.cert and {key}.key too"));
        }
        if let Some(telling) = self.login.iter().find(|mechanism| mechanism.tells() && !self.has_tls()) {
            let name = telling.name().to_lowercase();
            return Err(format!("{key}.login has {name}, which requires TLS: set {key}.cert and {key}.key too"));
        }
        Names::new(&self.principal).map(drop).map_err(|why| format!("{key}.principal: {why}"))
    }
}

fn is_set(path: &Path) -> bool {
    !path.as_os_str().is_empty()
}
