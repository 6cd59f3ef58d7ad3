//! The lag of the groups whose coordinator is here, in records and in seconds. Leaders report where their logs end, and the history
//! of those ends shows when a record was written.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_gateway_core::groups::{Fetch, Fetched, Request, Response};
use esker_metadata_core::State;
use esker_net::BoxFuture;
use esker_types::usage::TopicLag;
use esker_types::{ErrorCode, Offset, PartitionId};
use tokio::time::Instant;

use super::Groups;
use super::behind::Lag;
use super::lag_meter::LagMeter;
use super::late::late;

const EVERY: Duration = Duration::from_secs(15);
/// With very many groups it takes at most this part of the time.
const SHARE: u32 = 50;
/// The same for who wants to know it now.
const SHARE_WANTED: u32 = 10;

impl Groups {
    /// Keeps [`super::behind::Behind`] up to date, until cancelled.
    pub fn follow_lag(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.shared.cancel.run_until_cancelled(self.keep_looking()).await;
        })
    }

    async fn keep_looking(&self) {
        let behind = &self.shared.metrics.behind;
        let mut meter = LagMeter::default();
        let mut pause = Duration::from_secs(1);
        loop {
            behind.wanted(pause).await;
            let start = Instant::now();
            // A coordinator that does not answer now will the next time; until then its groups stay as they were seen.
            if let Ok(committed) = self.committed().await {
                let lags = self.lags(committed, &mut meter).await;
                self.tell(&lags);
                behind.show(lags);
            }
            behind.looked(Duration::from_secs(1).max(start.elapsed() * SHARE_WANTED));
            pause = EVERY.max(start.elapsed() * SHARE);
        }
    }

    /// For lists of topics, and to whoever is to be warned.
    fn tell(&self, lags: &BTreeMap<(String, String), Lag>) {
        let gateway = &self.shared.gateway;
        let by_topic = lags.iter().map(|((_, topic), lag)| TopicLag {
            topic: topic.clone(),
            records: lag.records.unsigned_abs(),
            subscription: String::new(),
        });
        gateway.telemetry.usage.show_lags(by_topic.collect());
        gateway.telemetry.board.look("groups", late(lags, &gateway.config.groups.lag_max));
    }

    /// All offsets of groups whose coordinator is here.
    async fn committed(&self) -> Result<Vec<(String, Fetched)>, ErrorCode> {
        let mut found = Vec::new();
        for group in self.list(&Default::default()).await?.into_iter().map(|listed| listed.group) {
            let fetch = Request::Fetch(Fetch {
                group: group.clone(),
                member: None,
                partitions: None,
                stable: false,
                trashed: false,
            });
            let partition = self.partition(&group)?;
            let Response::Fetch(Ok(offsets)) = self.ask(partition, fetch).await? else { continue };
            found.extend(offsets.into_iter().filter(|at| at.offset >= 0).map(|at| (group.clone(), at)));
        }
        Ok(found)
    }

    async fn lags(&self, committed: Vec<(String, Fetched)>, meter: &mut LagMeter) -> BTreeMap<(String, String), Lag> {
        let gateway = &self.shared.gateway;
        let place = |state: &State, at: &Fetched| {
            let topic = state.topic_by_name(&at.topic)?;
            topic.partitions.get(usize::try_from(at.partition).ok()?).copied()
        };
        let places: Vec<Option<PartitionId>> =
            gateway.cluster.view.read(|state| committed.iter().map(|(_, at)| place(state, at)).collect());
        let positions = committed.iter().zip(&places).filter_map(|((_, at), place)| Some(((*place)?, at.offset)));
        let positions: BTreeSet<(PartitionId, Offset)> = positions.collect();
        let measured = meter.measure(gateway, &positions).await;
        let mut lags: BTreeMap<(String, String), Lag> = BTreeMap::new();
        for ((group, at), place) in committed.into_iter().zip(places) {
            if let Some(lag) = place.and_then(|partition| measured.get(&(partition, at.offset))) {
                lags.entry((group, at.topic)).or_default().add(*lag);
            }
        }
        lags
    }
}
