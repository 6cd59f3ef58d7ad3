//! The connection settings in the configuration of a Java or librdkafka client. Other keys are ignored.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Pem, Secret, jaas, properties, split_list};

/// An `Err` is reported only if the TOML file or `--set` does not replace that setting.
#[derive(Default)]
pub struct ClientSettings {
    pub servers: Vec<String>,
    pub tls: bool,
    pub skip_hostname: bool,
    pub ca: Option<Result<Pem, String>>,
    pub identity: Option<Result<(Pem, Pem), String>>,
    pub mechanism: Option<Result<String, String>>,
    pub user: Option<String>,
    pub password: Option<Secret>,
    pub token_url: Option<String>,
    pub scope: Option<String>,
    pub extensions: Vec<(String, String)>,
}

pub fn is_key(key: &str) -> bool {
    ["bootstrap.", "security.", "sasl.", "ssl.", "metadata.broker."].iter().any(|start| key.starts_with(start))
}

struct Keys(BTreeMap<String, String>);

impl Keys {
    /// The first of `names` that has a value.
    fn any(&self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.0.get(*name).filter(|value| !value.is_empty()).cloned())
    }

    fn file(&self, name: &str) -> Option<Pem> {
        self.any(&[name]).map(|path| Pem::File(path.into()))
    }

    fn text(&self, names: &[&str]) -> Option<Pem> {
        self.any(names).map(|text| Pem::Text(Secret(text)))
    }

    fn is_pem(&self, store: &str) -> bool {
        self.any(&[&format!("ssl.{store}.type")]).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"))
    }
}

impl ClientSettings {
    pub fn read(path: &Path) -> Result<Self, String> {
        let keys = Keys(properties::parse(&properties::read(path)?)?);
        let has_providers = keys.any(&["config.providers"]).is_some();
        if let Some((key, _)) = keys.0.iter().find(|(key, value)| has_providers && is_key(key) && value.contains("${"))
        {
            return Err(format!("{key} refers to a config provider, which the mirror cannot run: write the value"));
        }
        let protocol = keys.any(&["security.protocol"]).unwrap_or_else(|| "PLAINTEXT".to_owned());
        let (tls, sasl) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(format!(
                    "security.protocol is {protocol:?}: use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
                ));
            }
        };
        let options = keys.any(&["sasl.jaas.config"]).filter(|_| sasl).map(|text| jaas::options(&text));
        let options = Keys(options.transpose()?.unwrap_or_default());
        let credential = |names: &[&str], in_jaas: &[&str]| keys.any(names).or_else(|| options.any(in_jaas));
        let user = ["sasl.username", "sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"];
        let password =
            ["sasl.password", "sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"];
        let algorithm = keys.0.get("ssl.endpoint.identification.algorithm");
        Ok(Self {
            servers: split_list(&keys.any(&["bootstrap.servers", "metadata.broker.list"]).unwrap_or_default()),
            tls,
            skip_hostname: algorithm.is_some_and(|name| name.is_empty() || name.eq_ignore_ascii_case("none")),
            ca: ca(&keys),
            identity: identity(&keys),
            mechanism: sasl.then(|| mechanism(&keys, &options)),
            user: credential(&user, &["username", "clientId", "oauth.client.id"]),
            password: credential(&password, &["password", "clientSecret", "oauth.client.secret"]).map(Secret),
            token_url: credential(&["sasl.oauthbearer.token.endpoint.url"], &["oauth.token.endpoint.uri"]),
            scope: credential(&["sasl.oauthbearer.scope"], &["scope", "oauth.scope"]),
            extensions: extensions(&keys, &options),
        })
    }
}

fn mechanism(keys: &Keys, options: &Keys) -> Result<String, String> {
    if options.any(&["tokenauth"]).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err("delegation tokens are not supported: use the credentials of a user".to_owned());
    }
    keys.any(&["sasl.mechanism", "sasl.mechanisms"]).ok_or_else(|| {
        "sasl.mechanism is not set, and its default, GSSAPI (Kerberos), is not supported: set it to PLAIN, \
         SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
            .to_owned()
    })
}

fn extensions(keys: &Keys, options: &Keys) -> Vec<(String, String)> {
    let listed = split_list(&keys.any(&["sasl.oauthbearer.extensions"]).unwrap_or_default());
    let in_jaas = options.0.iter().filter_map(|(key, value)| Some((key.strip_prefix("extension_")?, value.as_str())));
    let pairs = listed.iter().filter_map(|pair| pair.split_once('=')).chain(in_jaas);
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn ca(keys: &Keys) -> Option<Result<Pem, String>> {
    if let Some(pem) = keys.text(&["ssl.truststore.certificates", "ssl.ca.pem"]).or(keys.file("ssl.ca.location")) {
        return Some(Ok(pem));
    }
    let store = keys.any(&["ssl.truststore.location"])?;
    Some(match keys.is_pem("truststore") {
        true => Ok(Pem::File(store.into())),
        false => Err(format!(
            "the mirror cannot read the JKS or PKCS12 trust store {store}: export it with `keytool -list -rfc \
             -keystore {store} > ca.pem`, then add --set ca=ca.pem"
        )),
    })
}

fn identity(keys: &Keys) -> Option<Result<(Pem, Pem), String>> {
    let chain = keys.text(&["ssl.keystore.certificate.chain", "ssl.certificate.pem"]);
    let key = keys.text(&["ssl.keystore.key", "ssl.key.pem"]).or(keys.file("ssl.key.location"));
    match (chain.or(keys.file("ssl.certificate.location")), key) {
        (Some(chain), Some(key)) => return Some(Ok((chain, key))),
        (None, None) => {}
        _ => return Some(Err("the client certificate and its private key must both be set".to_owned())),
    }
    let store = keys.any(&["ssl.keystore.location"])?;
    Some(match keys.is_pem("keystore") {
        true => Ok((Pem::File(store.clone().into()), Pem::File(store.into()))),
        false => Err(format!(
            "the mirror cannot read the JKS or PKCS12 key store {store}: convert it with `keytool -importkeystore \
             -srckeystore {store} -destkeystore client-copy.p12 -deststoretype PKCS12` and `openssl pkcs12 -in \
             client-copy.p12 -nodes -out client.pem`, then add --set cert=client.pem --set key=client.pem"
        )),
    })
}
