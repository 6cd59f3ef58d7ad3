//! Settings of brokers (KIP-226). An empty name stands for the whole cluster.

use esker_metadata_core::broker_settings::describe;
use esker_metadata_core::{CLUSTER_WIDE, Setting, State};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, GatewayId};

use super::brokers::{broker_id, known};
use super::configs::{SOURCE_STATIC, Shown};
use super::session::Session;

const ADVERTISED: &str = "advertised.listeners";

/// What stands in configuration files or was said at the cluster's birth, and where.
pub(super) const STATIC: [(&str, &str); 10] = [
    (ADVERTISED, "it is kafka.advertised in the gateway's configuration file"),
    ("auto.create.topics.enable", "it was chosen by `esker cluster init --auto-create-topics`"),
    ("connections.max.idle.ms", "it is kafka.idle-timeout in the gateway's configuration file"),
    (
        "default.replication.factor",
        "it follows from the bookies that `esker cluster init` found; topics may choose others",
    ),
    ("fetch.max.bytes", "it is kafka.fetch-bytes-max in the gateway's configuration file"),
    ("inter.broker.protocol.version", "it names the Kafka release whose protocol is served"),
    ("min.insync.replicas", "it is the ack quorum that `esker cluster init` chose; topics may choose esker.ack.quorum"),
    ("num.partitions", "it was chosen by `esker cluster init --default-partitions`"),
    ("socket.request.max.bytes", "it is kafka.request-bytes-max in the gateway's configuration file"),
    ("transaction.max.timeout.ms", "it is transactions.timeout-max in the gateway's configuration file"),
];

/// What Kafka's tools ask brokers for, in the order of names.
pub fn shown(session: &Session, name: &str) -> Result<Vec<Shown>, ErrorInfo> {
    session.gateway().cluster.view.read(|state| {
        let gateway = broker(state, name)?;
        let Some(cluster) = state.cluster() else { return Ok(Vec::new()) };
        let kafka = &session.gateway().config.kafka;
        let fixed = STATIC.iter().filter_map(|(name, _)| {
            let value = match *name {
                ADVERTISED => advertised(session, state, gateway)?,
                "auto.create.topics.enable" => cluster.auto_create_topics.to_string(),
                "connections.max.idle.ms" => kafka.idle_timeout.0.as_millis().to_string(),
                "default.replication.factor" => cluster.quorum.write.to_string(),
                "fetch.max.bytes" => kafka.fetch_bytes_max.0.to_string(),
                "inter.broker.protocol.version" => "4.0-IV3".to_owned(),
                "transaction.max.timeout.ms" => {
                    session.gateway().config.transactions.timeout_max.0.as_millis().to_string()
                }
                "min.insync.replicas" => cluster.quorum.ack.to_string(),
                "num.partitions" => cluster.default_partitions.to_string(),
                _ => kafka.request_bytes_max.0.to_string(),
            };
            Some(Shown::plain(name, value, SOURCE_STATIC))
        });
        let own = state.broker(gateway).filter(|_| gateway != CLUSTER_WIDE);
        let all = describe(state.broker(CLUSTER_WIDE).map(|row| &**row), own.map(|row| &**row), cluster.quorum);
        let mut shown: Vec<Shown> = fixed
            .chain(
                all.into_iter()
                    .chain([state.describe_undelete_ms()])
                    .chain(state.describe_records_undelete_ms(None))
                    .map(Shown::from),
            )
            .collect();
        shown.sort_by_key(|setting| setting.name);
        Ok(shown)
    })
}

/// The gateway's address on the client's listener, which is named by its security protocol. None for the whole cluster.
fn advertised(session: &Session, state: &State, gateway: GatewayId) -> Option<String> {
    let broker = known(session, state.gateways().find(|each| each.id == gateway)?)?;
    let listener = &session.door.listener;
    let sasl = if listener.config.login.is_empty() { "" } else { "SASL_" };
    let transport = if listener.tls.is_some() { "SSL" } else { "PLAINTEXT" };
    let host = if broker.host.contains(':') { format!("[{}]", broker.host) } else { broker.host };
    Some(format!("{sasl}{transport}://{host}:{}", broker.port))
}

/// Fails if a change names a config that cannot be changed at run time.
pub fn reject_static(settings: Vec<Setting>) -> Result<Vec<Setting>, ErrorInfo> {
    let fixed = settings.iter().find_map(|setting| STATIC.iter().find(|(name, _)| *name == setting.name));
    match fixed {
        None => Ok(settings),
        Some((name, place)) => {
            let why = format!("{name} can't be changed while the cluster runs: {place}");
            Err(ErrorInfo::new(ErrorCode::InvalidConfig, why))
        }
    }
}

pub fn broker(state: &State, name: &str) -> Result<GatewayId, ErrorInfo> {
    if name.is_empty() {
        return Ok(CLUSTER_WIDE);
    }
    let shortened: String = name.chars().take(64).collect();
    let Ok(id) = name.parse::<i32>() else {
        let why = format!("a broker's name is its id or empty (the whole cluster), not {shortened:?}");
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, why));
    };
    let found = state.gateways().find(|gateway| broker_id(gateway.id) == id).map(|gateway| gateway.id);
    found.ok_or_else(|| {
        ErrorInfo::new(
            ErrorCode::UnknownNode,
            format!("there is no broker {shortened}: `esker gateway list` shows them"),
        )
    })
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::BrokerRecord;
    use esker_types::Quorum;

    use super::*;

    #[test]
    fn a_setting_is_fixed_or_can_be_changed_never_both() {
        assert!(STATIC.is_sorted_by_key(|(name, _)| *name), "each is found once");
        let changeable = describe(None, None, Quorum { write: 1, ack: 1 });
        for (name, _) in STATIC {
            assert!(changeable.iter().all(|setting| setting.name != name), "{name}");
            let setting = Setting { name: name.to_owned(), value: Some("1".to_owned()) };
            assert!(BrokerRecord::new(CLUSTER_WIDE).with(&[setting]).is_err(), "{name}");
        }
    }
}
