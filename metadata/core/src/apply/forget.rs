//! Nodes that will not come back.

use std::sync::Arc;

use esker_types::{BookieId, GatewayId, InstanceId};

use super::Tx;
use super::node::unknown;
use crate::change::{BrokerKey, Change, GatewayKey};
use crate::command::ForgetNode;
use crate::feature;
use crate::records::{BookieRecord, BookieState, NodeRef};
use crate::reply::{CommandResult, Reject, Reply};

impl Tx<'_> {
    pub(super) fn forget_node(&mut self, c: &ForgetNode) -> CommandResult {
        self.since(feature::FORGET_NODES, "forgetting nodes needs")?;
        match c.node {
            NodeRef::Gateway(id) => self.forget_gateway(id),
            NodeRef::Bookie(id) => self.forget_bookie(id),
        }
    }

    fn forget_gateway(&mut self, id: GatewayId) -> CommandResult {
        let Some(gateway) = self.state.gateway(id) else {
            return forgotten_before(id.0 < self.cluster().next_gateway, "gateway", id.0);
        };
        if gateway.session.is_some() {
            return Err(Reject::precondition(format!(
                "cannot forget gateway {:?} while it is running: stop it first",
                gateway.name
            )));
        }
        self.put(Change::GatewayGone(GatewayKey { id }));
        if self.state.broker(id).is_some() {
            self.put(Change::BrokerGone(BrokerKey { gateway: id }));
        }
        Ok(Reply::DONE)
    }

    fn forget_bookie(&mut self, id: BookieId) -> CommandResult {
        let Some(bookie) = self.state.bookie(id).cloned() else {
            return forgotten_before(id.0 < self.cluster().next_bookie, "bookie", id.0);
        };
        if bookie.session.is_some() {
            let reason = format!(
                "cannot forget bookie {0:?} while it is running: run `esker bookie drain {0} --wait`, stop it, \
                 then retry",
                bookie.name
            );
            return Err(Reject::precondition(reason));
        }
        if let Some(segment) = self.state.duty(id).example {
            let record = self.state.partition(segment.partition);
            let topic = record.and_then(|p| Some((self.state.topic(p.topic)?.name.clone(), p.index)));
            let (topic, index) = topic.unwrap_or_default();
            let reason = format!(
                "bookie {:?} may hold under-replicated records, for example of {topic}/{index}: start it, \
                 or wait until they are re-replicated; if it is permanently lost and they have no other replica, \
                 run `esker bookie force-close {topic}/{index}`",
                bookie.name
            );
            return Err(Reject::precondition(reason));
        }
        let mut retired = bookie.retired.clone();
        retired.extend(Some(bookie.instance).filter(|instance| !instance.is_nil()));
        self.put(Arc::new(BookieRecord {
            name: String::new(),
            instance: InstanceId::NIL,
            address: String::new(),
            zone: String::new(),
            state: BookieState::Lost,
            retired,
            disk_total: 0,
            disk_used: 0,
            ..BookieRecord::clone(&bookie)
        }));
        Ok(Reply::DONE)
    }
}

/// Ids are not reused, so nothing else can be meant.
fn forgotten_before(was_given_out: bool, what: &str, id: u64) -> CommandResult {
    if was_given_out { Ok(Reply::DONE) } else { Err(unknown(what, id)) }
}
