//! The gateway's place in metadata: its session, and which partitions that session owns. One task follows the view
//! and tells the shards; when the session ends it lets everything go and opens another.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use esker_bookie_client::BookieClient;
use esker_gateway_core::partition::Settings;
use esker_metadata_client::{MetadataStore, NewsEvent, ProposeError, SessionKeeper, View};
use esker_metadata_core::settings::{Compaction, EffectiveSettings};
use esker_metadata_core::{
    Answer, CLUSTER_WIDE, Change, ClusterQuery, Command, Delta, GatewayAddresses, NodeRef, OpenSession, Query,
    RegisterGateway, Reply, State, VERSION_MAX,
};
use esker_net::BoxFuture;
use esker_types::{BootId, ErrorCode, GatewayId, PartitionId, SessionId, Zones};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use crate::registration::Registration;
use crate::storage::partition::BatchRules;
use crate::telemetry::metrics::Metrics;
use crate::write::shard::{Control, PartitionNews, Shards};

/// The gateway could not register.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    #[error("another live process uses node-name {name:?}: {reason}")]
    NameInUse { name: String, reason: String },
    #[error("the metadata quorum rejected the registration of gateway {name:?}: {reason}")]
    Refused { name: String, reason: String },
}

/// What the keeper task works with.
pub struct Keeper {
    pub store: Arc<dyn MetadataStore>,
    pub view: View,
    pub shards: Shards,
    pub bookies: BookieClient,
    pub boot: BootId,
    pub metrics: Metrics,
    pub registration: watch::Sender<Registration>,
    /// Why the process must end.
    pub fault: watch::Sender<Option<String>>,
    pub cancel: CancellationToken,
}

/// First guess; the store's answers replace it.
const SESSION_TTL: Duration = Duration::from_secs(2);
/// Size at which a segment is closed when the topic does not say: some seconds of a very busy partition. A partition that keeps
/// little has smaller ones, down to the second size, for records leave with their segment.
const SEGMENT_BYTES: u64 = 512 << 20;
const SEGMENT_BYTES_MIN: u64 = 32 << 20;
/// Age at which a segment of a compacted topic is closed when the topic does not say.
const COMPACTED_SEGMENT_MS: u64 = 600_000;
/// Its full segments are closed at once, some at least: only what is closed is compacted.
const COMPACTED_ROLLS: u32 = 600;

/// Wait between tries while metadata does not answer.
const RETRY: Duration = Duration::from_millis(100);

/// Registers the process and opens its first session. While its name is in use, until `patience` is over: the session of a
/// process that was killed a moment ago still lives. Metadata, which could be read a moment ago, may be electing a leader or
/// wait for room on a full disk: that is waited out.
pub async fn register(
    store: &dyn MetadataStore,
    request: RegisterGateway,
    patience: Duration,
) -> Result<(GatewayId, SessionId), RegisterError> {
    let (name, until) = (request.name.clone(), Instant::now() + patience);
    let mut silent = 0u32;
    loop {
        let failed = match store.propose(vec![Command::RegisterGateway(request.clone())]).await {
            Ok(proposed) => match proposed.single() {
                Ok(Reply::Gateway(reply)) => return Ok((reply.gateway, reply.session)),
                Ok(_) => {
                    return Err(RegisterError::Refused { name, reason: "unexpected response".to_owned() });
                }
                Err(reject) if reject.code == ErrorCode::NameInUse => {
                    RegisterError::NameInUse { name: name.clone(), reason: reject.reason }
                }
                Err(reject) => return Err(RegisterError::Refused { name, reason: reject.reason }),
            },
            // Again is safe: the same boot registers as often as it likes.
            Err(ProposeError::NotApplied(reason) | ProposeError::Unknown(reason)) => {
                silent = silent.saturating_add(1);
                if silent.is_power_of_two() && silent > 1 {
                    tracing::warn!(reason, "waiting for the metadata quorum to accept the registration");
                }
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        if Instant::now() >= until {
            return Err(failed);
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// The registration request of this process.
pub fn request(name: &str, boot: BootId, addresses: GatewayAddresses, zone: &str) -> RegisterGateway {
    RegisterGateway { name: name.to_owned(), boot, addresses, zone: zone.to_owned(), version: VERSION_MAX }
}

impl Keeper {
    /// Runs until cancelled. `first` is the session that registration opened.
    pub fn run(self, gateway: GatewayId, first: SessionId) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let cancel = self.cancel.clone();
            cancel.run_until_cancelled(self.keep(gateway, first)).await;
        })
    }

    async fn keep(&self, gateway: GatewayId, first: SessionId) {
        let mut session = first;
        loop {
            self.registration.send_replace(Registration { gateway, session: Some(session) });
            self.shards.tell_all(|| Control::Session(Some((gateway, session)))).await;
            let keeper = SessionKeeper::start(self.store.clone(), session, self.boot, SESSION_TTL);
            self.follow(session, &keeper).await;
            // A cancelled task is polled once more. A new session would take partitions that nothing serves.
            if self.cancel.is_cancelled() {
                return;
            }
            tracing::warn!(%session, "session lost; releasing all partitions");
            self.metrics.sessions_lost.inc();
            self.registration.send_replace(Registration { gateway, session: None });
            self.shards.tell_all(|| Control::Session(None)).await;
            drop(keeper);
            session = self.open_session(gateway).await;
        }
    }

    /// Tells the shards of all that concerns `session`. Returns when the session is lost.
    async fn follow(&self, session: SessionId, keeper: &SessionKeeper) {
        let mut news = self.view.news();
        let (mut told, mut zones) = (HashSet::new(), None);
        self.tell_zones(&mut zones).await;
        self.tell_everything(session, &mut told).await;
        loop {
            // Cancel-safe: both waits are, and what follows runs to its end.
            let event = tokio::select! {
                biased;
                _ = keeper.lost() => return,
                event = news.next() => event,
            };
            let is_bookie = |change: &Change| matches!(change, Change::Bookie(_));
            if !matches!(&event, Some(NewsEvent::Delta(delta)) if !delta.changes.iter().any(is_bookie)) {
                self.tell_zones(&mut zones).await;
            }
            match event {
                Some(NewsEvent::Reset) => self.tell_everything(session, &mut told).await,
                Some(NewsEvent::Delta(delta)) if ends(&delta, session) => return,
                Some(NewsEvent::Delta(delta)) => self.tell_delta(session, &delta, &mut told).await,
                // The view ends with the process only.
                None => std::future::pending().await,
            }
        }
    }

    /// Sends the zones to the shards if they differ from those sent last.
    async fn tell_zones(&self, sent: &mut Option<Arc<Zones>>) {
        let zones = Arc::new(self.view.read(State::zones));
        if sent.as_ref() != Some(&zones) {
            self.shards.tell_all(|| Control::Zones(zones.clone())).await;
            *sent = Some(zones);
        }
    }

    async fn tell_everything(&self, session: SessionId, told: &mut HashSet<PartitionId>) {
        let mut concerned = told.clone();
        self.view.read(|state| {
            let ours = state.partitions().filter(|p| p.owner.as_ref().is_some_and(|o| o.session == session));
            concerned.extend(ours.map(|p| p.id));
            // Dialled now, so that the first segment finds its links standing and knows who is down.
            state.bookies().for_each(|bookie| self.bookies.warm(bookie.id));
        });
        for partition in concerned {
            self.tell(session, partition, told).await;
        }
    }

    async fn tell_delta(&self, session: SessionId, delta: &Delta, told: &mut HashSet<PartitionId>) {
        let mut concerned = HashSet::new();
        for change in &delta.changes {
            match change {
                Change::Partition(row) => {
                    let ours = row.owner.as_ref().is_some_and(|owner| owner.session == session);
                    concerned.extend((ours || told.contains(&row.id)).then_some(row.id));
                }
                Change::PartitionGone(key) => concerned.extend(told.get(&key.id)),
                Change::Segment(row) => concerned.extend(told.get(&row.segment.partition)),
                Change::SegmentGone(key) => concerned.extend(told.get(&key.id.partition)),
                Change::Topic(row) => concerned.extend(row.partitions.iter().filter(|id| told.contains(id))),
                // Defaults of all topics.
                Change::Broker(row) if row.gateway == CLUSTER_WIDE => concerned.extend(told.iter()),
                Change::BrokerGone(key) if key.gateway == CLUSTER_WIDE => concerned.extend(told.iter()),
                Change::Bookie(row) => self.bookies.warm(row.id),
                _ => {}
            }
        }
        for partition in concerned {
            self.tell(session, partition, told).await;
        }
    }

    async fn tell(&self, session: SessionId, partition: PartitionId, told: &mut HashSet<PartitionId>) {
        let control = match self.view.read(|state| partition_news(state, partition)) {
            Some(news) => {
                match news.info.record.owner.as_ref().is_some_and(|owner| owner.session == session) {
                    true => told.insert(partition),
                    false => told.remove(&partition),
                };
                Control::Info(news)
            }
            None => {
                told.remove(&partition);
                Control::Deleted(partition)
            }
        };
        self.shards.tell(partition, control).await;
    }

    async fn open_session(&self, gateway: GatewayId) -> SessionId {
        let command = || Command::OpenSession(OpenSession { node: NodeRef::Gateway(gateway), boot: self.boot });
        loop {
            match self.store.propose(vec![command()]).await {
                Ok(proposed) => match proposed.single() {
                    Ok(Reply::Session(reply)) => return reply.session,
                    Ok(_) => tracing::error!("unexpected response to OpenSession from the metadata quorum"),
                    Err(reject) if reject.code == ErrorCode::UnknownNode => {
                        // Its number is gone, and with it all that clients know of this process: only a new one can go on.
                        let reason = "the cluster has forgotten this gateway while it was out of reach: start it again";
                        self.fault.send_replace(Some(reason.to_owned()));
                        return std::future::pending().await;
                    }
                    Err(_) if self.was_recovered().await => {
                        self.fault.send_replace(Some("the metadata was recovered: restart this gateway".to_owned()));
                        return std::future::pending().await;
                    }
                    Err(reject) => tracing::warn!(reason = reject.reason, "no new session"),
                },
                Err(error) => tracing::debug!(%error, "no new session yet"),
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Whether the quorum is of another incarnation than the view, which does not follow it: its revisions start again at 1.
    async fn was_recovered(&self) -> bool {
        let Ok(Answer::Cluster(answer)) = self.store.read(Query::Cluster(ClusterQuery {})).await else { return false };
        let known = self.view.read(|state| state.cluster().map(|cluster| cluster.incarnation));
        answer.cluster.zip(known).is_some_and(|(cluster, known)| cluster.incarnation != known)
    }
}

fn ends(delta: &Delta, session: SessionId) -> bool {
    delta.changes.iter().any(|change| matches!(change, Change::SessionGone(key) if key.id == session))
}

/// None: there is no such partition (any more).
fn partition_news(state: &State, partition: PartitionId) -> Option<PartitionNews> {
    let info = state.partition_info(partition)?;
    let topic = state.topic(info.record.topic)?;
    let effective = state.effective(topic);
    Some(PartitionNews {
        revision: state.revision(),
        info,
        settings: settings_of(&effective, topic.settings.compaction()),
        rules: BatchRules::of(topic, &effective),
    })
}

fn settings_of(effective: &EffectiveSettings, compaction: Option<Compaction>) -> Settings {
    let bounded = |value: i64| u64::try_from(value).ok();
    let retention_bytes = bounded(effective.retention_bytes);
    let own = retention_bytes.map_or(SEGMENT_BYTES, |keep| (keep / 2).clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES));
    Settings {
        quorum: effective.quorum,
        segment_bytes: effective.segment_bytes.unwrap_or(own),
        // Only closed segments are compacted, so a segment rolls by `max.compaction.lag.ms` at the latest.
        segment_ms: compaction.map_or(effective.segment_ms, |wants| {
            Some(effective.segment_ms.unwrap_or(COMPACTED_SEGMENT_MS).min(wants.max_lag_ms.unsigned_abs()))
        }),
        retention_ms: bounded(effective.retention_ms),
        retention_bytes,
        rolls_at_once: if compaction.is_some() { COMPACTED_ROLLS } else { 0 },
    }
}

#[cfg(test)]
mod tests {
    use esker_metadata_client::{Fault, MemoryStore};
    use esker_metadata_core::InitCluster;
    use esker_types::{ClusterId, Quorum};

    use super::*;

    #[tokio::test]
    async fn metadata_that_takes_no_changes_is_waited_out() {
        let store = MemoryStore::new();
        let quorum = Quorum { write: 1, ack: 1 };
        let id = ClusterId([1; 16]);
        let birth = InitCluster { id, quorum, auto_create_topics: false, default_partitions: 1, version: VERSION_MAX };
        store.apply(vec![birth.into()]);
        store.inject([Fault::NotApplied, Fault::UnknownNever, Fault::UnknownApplied]);
        let addresses = GatewayAddresses {
            quic: "127.0.0.1:1".to_owned(),
            kafka: String::new(),
            http: String::new(),
            internal: "127.0.0.1:2".to_owned(),
            listeners: Vec::new(),
        };
        let request = request("g", BootId([1; 16]), addresses, "");
        let registered = register(&store, request, Duration::ZERO).await;
        assert!(registered.is_ok(), "{registered:?}");
    }
}
