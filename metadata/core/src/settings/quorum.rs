//! The configs of a topic's replication.

use esker_types::Quorum;

use super::config::{DefaultValue, Storage};
use super::{invalid, number};
use crate::reply::Reject;

pub(super) const WRITE_DEFAULT: DefaultValue = DefaultValue::Computed(|_, cluster| cluster.write.to_string());
pub(super) const ACK_DEFAULT: DefaultValue = DefaultValue::Computed(|_, cluster| cluster.ack.to_string());

pub(super) const WRITE: Storage = Storage::Field {
    get: |topic, cluster| if_different(topic.quorum.write, cluster.write),
    set: |draft, name, value| quorum_part(name, value).map(|n| draft.quorum.write = n.or(Some(draft.cluster.write))),
};
pub(super) const ACK: Storage = Storage::Field {
    get: |topic, cluster| if_different(topic.quorum.ack, cluster.ack),
    set: |draft, name, value| quorum_part(name, value).map(|n| draft.quorum.ack = n.or(Some(draft.cluster.ack))),
};
pub(super) const MIN_INSYNC: Storage = Storage::Field {
    get: |topic, cluster| {
        topic.min_insync_replicas.map(|n| n.to_string()).or_else(|| if_different(topic.quorum.ack, cluster.ack))
    },
    set: |draft, name, value| quorum_part(name, value).map(|n| draft.topic.min_insync_replicas = n),
};

/// Quorum settings are judged together, whatever their order.
#[derive(Default)]
pub(super) struct Requested {
    write: Option<u8>,
    ack: Option<u8>,
}

impl Requested {
    pub fn resolve(&self, old: Quorum, cluster: Quorum) -> Result<Quorum, Reject> {
        let write = self.write.unwrap_or(old.write);
        let ack = match (self.ack, self.write) {
            (Some(ack), _) => ack,
            (None, Some(write)) if write != old.write => ack_for(write, cluster),
            (None, _) => old.ack,
        };
        let quorum = Quorum { write, ack };
        match quorum.is_valid() {
            true => Ok(quorum),
            false => Err(invalid(format!(
                "esker.ack.quorum {ack} of esker.write.quorum {write}: needs 1 <= ack <= write <= {}",
                Quorum::WRITE_MAX
            ))),
        }
    }
}

/// The ack quorum of a write quorum that was asked for alone: the cluster's choice, else a majority.
pub fn ack_for(write: u8, cluster: Quorum) -> u8 {
    if write == cluster.write { cluster.ack } else { write / 2 + 1 }
}

fn quorum_part(name: &str, value: Option<&str>) -> Result<Option<u8>, Reject> {
    number(name, value, (1, i64::from(Quorum::WRITE_MAX)))
}

/// A topic always stores its quorums. They count as overrides if they differ from the cluster's.
fn if_different(topic: u8, cluster: u8) -> Option<String> {
    (topic != cluster).then(|| topic.to_string())
}
