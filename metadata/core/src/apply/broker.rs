use std::sync::Arc;

use esker_types::ErrorCode;

use super::Tx;
use crate::change::{BrokerKey, Change};
use crate::command::AlterBroker;
use crate::deletion::Limits;
use crate::records::{BrokerRecord, CLUSTER_WIDE, ClusterRecord, TopicSettings};
use crate::reply::{CommandResult, Reject, Reply};
use crate::{broker_settings, feature};

impl Tx<'_> {
    /// There are as many rows as gateways at most, and one; a row of which nothing is left goes.
    pub(super) fn alter_broker(&mut self, c: &AlterBroker) -> CommandResult {
        self.since(feature::BROKER_CONFIGS, "settings of brokers need")?;
        if c.gateway != CLUSTER_WIDE && self.state.gateway(c.gateway).is_none() {
            return Err(Reject::new(ErrorCode::UnknownNode, format!("there is no gateway {}", c.gateway)));
        }
        let nothing = BrokerRecord::new(c.gateway);
        let old = self.state.broker(c.gateway).map_or_else(|| nothing.clone(), |row| BrokerRecord::clone(row));
        self.require_versions(&c.settings, broker_settings::version_for)?;
        let new = old.with(&c.settings)?;
        self.takes(new.defaults.message_max_bytes)?;
        if !c.validate_only && new != old {
            let cluster = self.cluster();
            let limits = |row: &BrokerRecord| Limits::of(&TopicSettings::new(cluster.quorum).effective(&row.defaults));
            if self.state.records_deletions() && limits(&new).is_lower_than(limits(&old)) {
                self.put(Arc::new(ClusterRecord {
                    retention_lowered: Some(self.state.wall()),
                    ..ClusterRecord::clone(&cluster)
                }));
            }
            match new == nothing {
                true => self.put(Change::BrokerGone(BrokerKey { gateway: c.gateway })),
                false => self.put(Arc::new(new)),
            }
        }
        Ok(Reply::DONE)
    }
}
