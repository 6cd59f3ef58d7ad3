//! How far the groups of the coordinators here are behind, in records and in time. No record is read for it: owners tell where their
//! logs end, and what was seen of that tells when a record came.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use esker_gateway_core::ends::{Ends, between};
use esker_gateway_core::groups::{Fetch, Fetched, Request, Response};
use esker_metadata_core::State;
use esker_types::usage::TopicLag;
use esker_types::{ErrorCode, Offset, PartitionId};
use tokio::time::Instant;

use super::Groups;
use super::behind::Lag;
use super::late::late;
use crate::owners::open_ends;

const EVERY: Duration = Duration::from_secs(15);
/// With very many groups it takes at most this part of the time.
const SHARE: u32 = 50;
/// The same for who wants to know it now.
const SHARE_WANTED: u32 = 10;

impl Groups {
    /// Keeps [`super::behind::Behind`] up to date, until cancelled.
    pub(crate) async fn follow_lag(self) {
        self.shared.cancel.run_until_cancelled(self.keep_looking()).await;
    }

    async fn keep_looking(&self) {
        let behind = &self.shared.metrics.behind;
        let mut seen: HashMap<PartitionId, Ends> = HashMap::new();
        let mut pause = Duration::from_secs(1);
        loop {
            behind.wanted(pause).await;
            let start = Instant::now();
            // A coordinator that does not answer now will the next time; until then its groups stay as they were seen.
            if let Ok(committed) = self.committed().await {
                let lags = self.lags(committed, &mut seen).await;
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
        let by_topic =
            lags.iter().map(|((_, topic), lag)| TopicLag { topic: topic.clone(), records: lag.records.unsigned_abs() });
        gateway.usage.show_lags(by_topic.collect());
        gateway.board.look("groups", late(lags, &gateway.config.groups.lag_max));
    }

    /// All offsets of groups whose coordinator is here.
    async fn committed(&self) -> Result<Vec<(String, Fetched)>, ErrorCode> {
        let mut found = Vec::new();
        for group in self.list(&Default::default()).await?.into_iter().map(|listed| listed.group) {
            let fetch = Request::Fetch(Fetch { group: group.clone(), member: None, partitions: None, stable: false });
            let partition = self.partition(&group)?;
            let Response::Fetch(Ok(offsets)) = self.ask(partition, fetch).await? else { continue };
            found.extend(offsets.into_iter().filter(|at| at.offset >= 0).map(|at| (group.clone(), at)));
        }
        Ok(found)
    }

    async fn lags(
        &self,
        committed: Vec<(String, Fetched)>,
        seen: &mut HashMap<PartitionId, Ends>,
    ) -> BTreeMap<(String, String), Lag> {
        let gateway = &self.shared.gateway;
        let place = |state: &State, at: &Fetched| {
            let topic = state.topic_by_name(&at.topic)?;
            topic.partitions.get(usize::try_from(at.partition).ok()?).copied()
        };
        let places: Vec<Option<PartitionId>> =
            gateway.view.read(|state| committed.iter().map(|(_, at)| place(state, at)).collect());
        let asked: BTreeSet<PartitionId> = places.iter().flatten().copied().collect();
        let asked: Vec<PartitionId> = asked.into_iter().collect();
        let open = open_ends(gateway, &asked).await;
        let now = gateway.clock.wall_ms();
        seen.retain(|partition, _| asked.binary_search(partition).is_ok());
        let mut lags: BTreeMap<(String, String), Lag> = BTreeMap::new();
        gateway.view.read(|state| {
            for partition in &asked {
                if let Some(end) = open.get(partition).copied().or_else(|| closed_end(state, *partition)) {
                    seen.entry(*partition).or_default().see(now, end);
                }
            }
            for ((group, at), partition) in committed.into_iter().zip(places) {
                let Some(partition) = partition else { continue };
                let Some(ends) = seen.get(&partition) else { continue };
                let lag = lag(state, (partition, ends), at.offset, now);
                lags.entry((group, at.topic)).or_default().add(lag);
            }
        });
        lags
    }
}

/// Of a partition without an open segment.
fn closed_end(state: &State, partition: PartitionId) -> Option<Offset> {
    let record = state.partition(partition).filter(|record| record.open.is_none())?;
    Some(record.next_offset)
}

/// What of a partition is not committed, and how old the first of it is.
fn lag(state: &State, (partition, ends): (PartitionId, &Ends), committed: Offset, now: i64) -> Lag {
    let (Some(end), Some(record)) = (ends.last(), state.partition(partition)) else { return Lag::default() };
    let next = committed.max(record.log_start);
    if next >= end {
        return Lag::default();
    }
    let written = ends.written_ms(next).or_else(|| {
        // Before we looked for the first time.
        let closed = state.chain(partition).rev().take_while(|segment| segment.end_offset > next).last();
        match (closed, &record.open) {
            (Some(s), _) => Some(between(s.opened.0..s.closed.0, s.base_offset..s.end_offset, next)),
            (None, Some(open)) => Some(between(open.opened.0..now, open.base_offset..end, next)),
            (None, None) => None,
        }
    });
    Lag { records: end - next, seconds: written.map_or(0, |written| (now - written).max(0) / 1_000) }
}
