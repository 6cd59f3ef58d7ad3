use std::net::SocketAddr;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The web console.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ConsoleConfig {
    /// Listen address of the console, such as `127.0.0.1:8084`. Empty: disabled.
    pub listen: String,
    /// Server certificate chain (PEM). Required, with `key`, unless `listen` is a loopback address.
    pub cert: PathBuf,
    /// Private key of `cert` (PEM).
    pub key: PathBuf,
    /// CA certificate (PEM) with which the console verifies the gateways' `quic.cert`. Empty: `node.tls.ca`, or else
    /// this gateway's own certificate.
    pub ca: PathBuf,
    /// The URL at which browsers reach the console through a reverse proxy, without a path: `https://esker.example.com`. Empty
    /// (default): there is no proxy.
    pub public_url: String,
}

impl ConsoleConfig {
    pub fn is_on(&self) -> bool {
        !self.listen.is_empty()
    }

    /// Certificate and key, if it has them.
    pub fn tls(&self) -> Option<(&PathBuf, &PathBuf)> {
        (!self.cert.as_os_str().is_empty()).then_some((&self.cert, &self.key))
    }

    pub fn validate(&self) -> Result<(), String> {
        if !self.is_on() {
            return Ok(());
        }
        let address = self.listen.parse::<SocketAddr>();
        let wrong = |_| format!("console.listen must be an address such as 127.0.0.1:8084, it is {:?}", self.listen);
        let address = address.map_err(wrong)?;
        if self.cert.as_os_str().is_empty() != self.key.as_os_str().is_empty() {
            return Err("console.cert and console.key go together".to_owned());
        }
        if self.tls().is_none() && !address.ip().is_loopback() {
            return Err(format!(
                "console.listen {address} is reachable from other machines, so passwords and records would be sent \
                 unencrypted: set console.cert and console.key, or listen on 127.0.0.1"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_loopback_it_is_encrypted_or_not_there() {
        let on = |listen: &str| ConsoleConfig { listen: listen.to_owned(), ..ConsoleConfig::default() };
        for good in [on(""), on("127.0.0.1:8084"), on("[::1]:0")] {
            assert_eq!(good.validate(), Ok(()), "{}", good.listen);
        }
        let encrypted = ConsoleConfig { cert: "a.pem".into(), key: "a.key".into(), ..on("0.0.0.0:8084") };
        assert_eq!(encrypted.validate(), Ok(()));
        let half = ConsoleConfig { cert: "a.pem".into(), ..on("127.0.0.1:8084") };
        for (bad, key) in
            [(on("0.0.0.0:8084"), "console.cert"), (on("localhost"), "console.listen"), (half, "console.key")]
        {
            assert!(bad.validate().expect_err(key).contains(key));
        }
    }
}
