//! What the leader of a partition does for an operator's request.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::queue::{self, Name, Reason, Refusal, Request, Response, Span};
use esker_gateway_data::read::first_at_time;
use esker_metadata_core::queues::{SubscriptionRecord, TIMERS};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset, PartitionId};
use futures_util::stream::{self, StreamExt};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::consumer::{member_id, refused, unexpected};
use super::dispatcher::Message;
use super::hosted::Hosted;
use super::peers::{Action, Item, ItemResult};
use super::{Pending, Queues, Status, reader};

/// How long one machine may take to respond. It waits for its appends, which stall without bookies.
const RESPONSE_WAIT: Duration = Duration::from_secs(10);
/// How long [`Queues::local_status`] reads the timestamps of unacked records, in all.
const TIMESTAMPS_WAIT: Duration = Duration::from_secs(2);
const PARALLEL: usize = 32;

impl Queues {
    /// The status of every subscription in the loaded partitions of this gateway, with the topic's name. Timers are included.
    pub async fn local_status(&self) -> Vec<(String, Arc<SubscriptionRecord>, Status)> {
        let until = Instant::now() + TIMESTAMPS_WAIT;
        let all: Vec<_> = self.all_hosted().into_iter().map(|hosted| self.status_of_all(hosted, until)).collect();
        stream::iter(all).buffer_unordered(PARALLEL).concat().await
    }

    /// The local partitions whose subscriptions are not loaded: topic, index and cause.
    pub fn unloaded(&self) -> Vec<(String, u32, String)> {
        let live = self.all_hosted().into_iter().filter(|hosted| !hosted.data.news().deleted && !hosted.is_gone());
        live.filter_map(|hosted| {
            hosted.mailbox().err().map(|why| (hosted.plan().topic.name.clone(), hosted.index, why))
        })
        .collect()
    }

    async fn status_of_all(
        &self,
        hosted: Arc<Hosted>,
        until: Instant,
    ) -> Vec<(String, Arc<SubscriptionRecord>, Status)> {
        let (plan, mut found) = (hosted.plan(), Vec::new());
        let described = self.call(&hosted, Request::Describe { subscription: None });
        let Ok(Ok(Response::Described(all))) = tokio::time::timeout_at(until + TIMESTAMPS_WAIT, described).await else {
            return found;
        };
        for one in all {
            if let Some(record) = plan.subscription(one.subscription.as_deref().unwrap_or(TIMERS)) {
                found.push((plan.topic.name.clone(), record.clone(), self.shown(&hosted, one, until).await));
            }
        }
        found
    }

    /// Waits for a partition that is loading only until `until`.
    pub(super) async fn carry_out(&self, name: &str, item: Item, until: Instant) -> Result<ItemResult, ErrorInfo> {
        let (gateway, partition) = (&self.shared.gateway, PartitionId(item.partition));
        let patience = until.saturating_duration_since(Instant::now());
        let action = item.action.ok_or_else(|| {
            ErrorInfo::new(ErrorCode::UnknownOpcode, "the leader does not know this request: upgrade every gateway")
        })?;
        let mut result = ItemResult::default();
        match action {
            Action::Clamp(offset) => {
                let handle = gateway.cluster.owned(partition).await?;
                let news = gateway.cluster.recovered(&handle, patience).await?;
                result.offset = offset.clamp(news.log_start.min(news.high_watermark), news.high_watermark);
            }
            Action::Locate(time) => {
                let handle = gateway.cluster.owned(partition).await?;
                let news = gateway.cluster.recovered(&handle, patience).await?;
                let found = first_at_time(&gateway.read, &handle, news, time).await?;
                result.offset = found.map_or(news.high_watermark, |found| found.offset);
            }
            Action::Status(()) => {
                let (hosted, _) = self.serving(partition, patience).await?;
                result.status = Some(self.status_of(&hosted, name, until).await?);
            }
            Action::Skip(offset) => {
                let (hosted, _) = self.serving(partition, patience).await?;
                let skip = Request::Skip { subscription: name.into(), span: Span::one(offset) };
                result.skipped = match self.call(&hosted, skip).await? {
                    Response::Changed { records } => records > 0,
                    other => return Err(failure(&other)),
                };
            }
            Action::Requeue(offsets) => {
                let (hosted, _) = self.serving(partition, patience).await?;
                result = self.requeue_here(&hosted, name.into(), offsets.offsets).await?;
            }
        }
        Ok(result)
    }

    /// Sends a request to the machine that serves the partition now.
    pub(super) async fn call(&self, hosted: &Hosted, request: Request) -> Result<Response, ErrorInfo> {
        let responded = async {
            let (reply, response) = oneshot::channel();
            hosted.mailbox().ok()?.send(Message::Request(request, Some(reply))).await.ok()?;
            response.await.ok()
        };
        let response = tokio::time::timeout(RESPONSE_WAIT, responded).await.map_err(|_| {
            let message = format!("the state of partition {} cannot be written now; check the bookies", hosted.data.id);
            ErrorInfo::new(ErrorCode::TimedOutUnknown, message)
        })?;
        response.ok_or_else(|| hosted.stopped(&self.shared.gateway))
    }

    async fn status_of(&self, hosted: &Hosted, name: &str, until: Instant) -> Result<Status, ErrorInfo> {
        let subscription: Option<Name> = (name != TIMERS).then(|| name.into());
        let found = match self.call(hosted, Request::Describe { subscription: subscription.clone() }).await? {
            Response::Described(all) => all.into_iter().find(|one| one.subscription == subscription),
            other => return Err(failure(&other)),
        };
        let found = found.ok_or_else(|| refused(&Refusal::UnknownSubscription))?;
        Ok(self.shown(hosted, found, until + TIMESTAMPS_WAIT).await)
    }

    async fn shown(&self, hosted: &Hosted, status: queue::Status, until: Instant) -> Status {
        let end = hosted.data.news().high_watermark;
        let lag = status.backlog.saturating_sub(self.lost(hosted, status.next..end));
        let oldest_ms = match status.subscription.as_ref().filter(|_| lag > 0) {
            Some(name) => self.oldest_timestamp(hosted, name, status.start, until).await,
            None => None,
        };
        let (counters, reason) = (status.counters, shown_reason(&status));
        let pending = |one: &queue::Pending| Pending {
            work: one.work.to_owned(),
            progress: one.progress,
            cause: one.reason.to_string(),
        };
        let connected = status.consumers.iter().filter(|consumer| consumer.connected);
        Status {
            partition: hosted.index,
            start: status.start,
            next: status.next,
            end,
            lag,
            in_flight: status.in_flight,
            waiting: status.waiting + status.rejected,
            blocked_keys: status.blocked_keys,
            oldest_ms,
            consumers: connected.map(|consumer| member_id(&consumer.member)).collect(),
            reason: reason.code().to_owned(),
            explanation: match status.oldest.as_ref().filter(|oldest| *oldest != reason) {
                Some(oldest) => format!("{reason}; oldest unacked record: {oldest}"),
                None => reason.to_string(),
            },
            delivered: counters.delivered,
            redelivered: counters.redelivered,
            acked: counters.acked,
            dead: counters.dead.to_vec(),
            forwarded: counters.forwarded,
            late_ms: counters.late_ms,
            dropped: counters.dropped,
            filtered: counters.filtered,
            missing: counters.missing,
            in_seconds: counters.in_seconds,
            pending: status.pending.iter().map(pending).collect(),
            done_next: status.done.as_ref().map_or(0, |done| done.next),
            done_due_before: status.done.as_ref().map_or(0, |done| done.due_before),
        }
    }

    /// How many of these offsets are declared lost. A restore leaves a gap of about 2^40.
    fn lost(&self, hosted: &Hosted, offsets: Range<Offset>) -> u64 {
        self.shared.gateway.cluster.view.read(|state| {
            let lost = state.partition(hosted.data.id).into_iter().flat_map(|record| &record.lost);
            lost.map(|lost| (lost.to.min(offsets.end) - lost.from.max(offsets.start)).max(0).unsigned_abs()).sum()
        })
    }

    /// If the record cannot be read in time, the timestamp of an earlier oldest record stands in.
    async fn oldest_timestamp(&self, hosted: &Hosted, name: &Name, offset: Offset, until: Instant) -> Option<i64> {
        let known = hosted.oldest.lock().get(name).copied();
        if let Some((_, timestamp)) = known.filter(|(at, _)| *at == offset) {
            return Some(timestamp);
        }
        match tokio::time::timeout_at(until, reader::timestamp_at(&self.shared.gateway, &hosted.data, offset)).await {
            Ok(Ok(timestamp)) => {
                hosted.oldest.lock().extend(timestamp.map(|timestamp| (name.clone(), (offset, timestamp))));
                timestamp
            }
            _ => known.map(|(_, timestamp)| timestamp),
        }
    }

    async fn requeue_here(
        &self,
        hosted: &Hosted,
        name: Name,
        mut offsets: Vec<Offset>,
    ) -> Result<ItemResult, ErrorInfo> {
        offsets.sort_unstable();
        offsets.dedup();
        let mut missing = reader::missing(&self.shared.gateway, &hosted.data, &offsets).await?;
        offsets.retain(|offset| missing.binary_search(offset).is_err());
        while !offsets.is_empty() {
            let runs = offsets.chunk_by(|a, b| a + 1 == *b).map(|run| Span::new(run[0], run[run.len() - 1]));
            match self.call(hosted, Request::Redrive { subscription: name.clone(), spans: runs.collect() }).await? {
                Response::Redriven { gone, .. } => {
                    missing.extend(gone.into_iter().flat_map(|span| span.first..=span.last));
                    break;
                }
                Response::Refused(Refusal::Full(_)) => {
                    return Ok(ItemResult { missing, deferred: offsets, ..ItemResult::default() });
                }
                // After a reset these offsets are still to be delivered.
                Response::Refused(Refusal::NotDelivered { next, .. }) if offsets.last() >= Some(&next) => {
                    offsets.retain(|offset| *offset < next);
                }
                other => return Err(failure(&other)),
            }
        }
        Ok(ItemResult { missing, ..ItemResult::default() })
    }
}

/// A dead letter or timer that cannot be forwarded needs an operator even while other records flow.
fn shown_reason(status: &queue::Status) -> &Reason {
    let mut reasons = status.pending.iter().map(|pending| &pending.reason);
    reasons
        .find(|reason| matches!(reason, Reason::TargetUnavailable { .. } | Reason::ReadFailed { .. }))
        .unwrap_or(&status.reason)
}

fn failure(response: &Response) -> ErrorInfo {
    match response {
        Response::Refused(refusal) => refused(refusal),
        _ => unexpected(),
    }
}
