//! Reads a gateway's Kafka listeners from its effective configuration.

use anyhow::{Context, Result};
use esker_client::native::GatewayStatus;
use esker_types::about::SettingInfo;
use serde::Deserialize;
use toml::{Table, Value};

pub struct Settings {
    pub listeners: Vec<Listener>,
    pub has_bucket: bool,
}

/// The keys that the checks use. Others are ignored, because the gateway may be of a newer version.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Listener {
    #[serde(skip)]
    pub name: String,
    /// The address that clients are given.
    pub advertised: String,
    listen: String,
    pub cert: String,
    pub client_ca: String,
    /// SASL mechanisms, in lower case.
    pub login: Vec<String>,
}

impl Settings {
    pub fn parse(settings: &[SettingInfo], gateway: &GatewayStatus) -> Result<Self> {
        let value = |key: &str| -> Result<Option<Value>> {
            let found = settings.iter().find(|setting| setting.key == key && !setting.value.is_empty());
            let Some(setting) = found else { return Ok(None) };
            let table = format!("value = {}", setting.value).parse::<Table>();
            Ok(table.with_context(|| format!("cannot parse the gateway's {key}"))?.remove("value"))
        };
        let mut listeners = Vec::new();
        if let Some(address) = gateway.kafka.split(',').next().filter(|address| !address.is_empty()) {
            let mut table = Table::new();
            for key in ["cert", "client-ca", "login"] {
                table.extend(value(&format!("gateway.kafka.{key}"))?.map(|value| (key.to_owned(), value)));
            }
            let listener: Listener = table.try_into()?;
            listeners.push(Listener { name: "kafka".to_owned(), advertised: address.to_owned(), ..listener });
        }
        if let Some(Value::Table(named)) = value("gateway.listeners")? {
            for (name, table) in named {
                let mut listener = Listener { name, ..table.try_into()? };
                if listener.advertised.is_empty() {
                    listener.advertised.clone_from(&listener.listen);
                }
                listeners.push(listener);
            }
        }
        // The URL may hold hidden parts, so it is not parsed.
        let is_bucket =
            |setting: &SettingInfo| setting.key == "gateway.objects.url" && !setting.value.trim_matches('"').is_empty();
        Ok(Self { listeners, has_bucket: settings.iter().any(is_bucket) })
    }
}
