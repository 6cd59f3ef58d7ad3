//! A subscriber's prefetched records, credit and acknowledgements in one partition. It does no IO.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_types::Offset;
use esker_wire::batch::Record;
use esker_wire::message;
use esker_wire::native::{AckAction, AckedRange, OffsetRange, SubscribeAck};

use super::decode::Decoded;
use super::message::Outcome;
use crate::error::Error;

/// Requests without a response. Further acknowledgements are batched until one arrives.
const IN_FLIGHT_MAX: usize = 2;
/// Estimated size at which a request is full. The gateway accepts 256 KiB.
const REQUEST_BYTES_MAX: usize = 128 << 10;
const RANGE_BYTES: usize = 56;

/// One delivery. It lives as long as one of its records is prefetched or held by the application.
#[derive(Debug)]
pub(super) struct Lease {
    pub partition: u32,
    pub delivery: u64,
    /// Inclusive.
    pub spans: Vec<(Offset, Offset)>,
    pub received: Instant,
    pub duration: Duration,
}

#[derive(Debug)]
pub(super) struct Leased {
    pub record: Record,
    pub count: u32,
    pub lease: Arc<Lease>,
}

impl Leased {
    fn bytes(&self) -> i64 {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.record.headers.iter().map(|header| header.key.len() + len(&header.value)).sum();
        (len(&self.record.key) + len(&self.record.value) + headers) as i64
    }
}

/// Records and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Credit {
    pub records: i64,
    pub bytes: i64,
}

/// The prefetched records that a nack or release may have revoked.
#[derive(Debug)]
pub(super) enum Scope {
    Key(Option<Bytes>),
    All,
}

#[derive(Debug)]
struct Request {
    /// Of the last send.
    id: u64,
    ranges: Vec<AckedRange>,
    bytes: usize,
    outcome: Outcome,
    created: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    /// The stream that serves it.
    pub link: Option<u64>,
    /// It is in the state's list of partitions with records, or with something to send.
    pub is_listed: bool,
    pub is_dirty: bool,
    prefetched: VecDeque<Leased>,
    prefetched_bytes: i64,
    /// Granted to the gateway and not used yet. Negative if a delivery exceeded it.
    unused: Credit,
    /// Records that the application took in this second and in the last one.
    taken: [i64; 2],
    /// Oldest first. The first `sent` of them are in flight.
    requests: VecDeque<Request>,
    sent: usize,
    /// A request failed: nothing is sent before the next tick.
    is_paused: bool,
    /// These records wait for the response, which follows the gateway's list of revoked leases.
    barred: Vec<(Scope, Outcome)>,
    /// With the time of the last renewal.
    leases: Vec<(Weak<Lease>, Instant)>,
}

impl Partition {
    /// `keep` is false if the subscriber has no use or no room for the records.
    pub(super) fn receive(&mut self, decoded: Decoded, keep: bool) {
        let Decoded { lease, records, gaps, failed, charged_records, charged_bytes } = decoded;
        self.unused.records = self.unused.records.saturating_sub(charged_records);
        self.unused.bytes = self.unused.bytes.saturating_sub(charged_bytes);
        if !keep {
            let outcome = self.acknowledge_all(lease.delivery, &lease.spans, AckAction::Release);
            self.barred.extend(outcome.map(|outcome| (Scope::All, outcome)));
            return;
        }
        self.acknowledge_all(lease.delivery, &gaps, AckAction::Ack);
        if let Some((_, spans)) = failed {
            let outcome = self.acknowledge_all(lease.delivery, &spans, AckAction::Nack);
            self.barred.extend(outcome.map(|outcome| (Scope::All, outcome)));
        }
        self.leases.push((Arc::downgrade(&lease), lease.received));
        self.prefetched_bytes += records.iter().map(Leased::bytes).sum::<i64>();
        self.prefetched.extend(records);
    }

    pub(super) fn prefetched_bytes(&self) -> i64 {
        self.prefetched_bytes
    }

    pub(super) fn take(&mut self) -> Option<Leased> {
        let key = &self.prefetched.front()?.record.key;
        self.barred.retain(|(_, outcome)| !outcome.initialized());
        if self.barred.iter().any(|(scope, _)| !matches!(scope, Scope::Key(other) if other != key)) {
            return None;
        }
        let leased = self.prefetched.pop_front()?;
        self.prefetched_bytes -= leased.bytes();
        self.taken[0] += 1;
        Some(leased)
    }

    pub(super) fn revoke(&mut self, mut ranges: Vec<AckedRange>) {
        ranges.sort_unstable_by_key(|range| (range.delivery, range.first));
        self.prefetched.retain(|leased| {
            let (delivery, offset) = (leased.lease.delivery, leased.record.offset);
            let before = ranges.partition_point(|range| (range.delivery, range.first) <= (delivery, offset));
            !ranges[..before].last().is_some_and(|range| range.delivery == delivery && range.last >= offset)
        });
        self.prefetched_bytes = self.prefetched.iter().map(Leased::bytes).sum();
    }

    pub(super) fn release_prefetched(&mut self) {
        let mut last = None;
        for Leased { record, lease, .. } in std::mem::take(&mut self.prefetched) {
            last = Some(self.acknowledge(lease.delivery, (record.offset, record.offset), AckAction::Release, None, ""));
        }
        self.prefetched_bytes = 0;
        self.barred.extend(last.map(|outcome| (Scope::All, outcome)));
    }

    /// Changes the stream. Revocations can be lost with the old one, so prefetched records are released.
    pub(super) fn attach(&mut self, link: Option<u64>) {
        self.release_prefetched();
        (self.link, self.unused, self.is_paused) = (link, Credit::default(), false);
        self.resend();
    }

    fn resend(&mut self) {
        self.sent = 0;
        self.requests.iter_mut().for_each(|request| request.id = 0);
    }

    pub(super) fn bar(&mut self, scope: Scope, outcome: Outcome) {
        self.barred.push((scope, outcome));
    }

    fn acknowledge_all(&mut self, delivery: u64, spans: &[(Offset, Offset)], action: AckAction) -> Option<Outcome> {
        spans.iter().fold(None, |_, span| Some(self.acknowledge(delivery, *span, action, None, "")))
    }

    pub(super) fn acknowledge(
        &mut self,
        delivery: u64,
        (first, last): (Offset, Offset),
        action: AckAction,
        delay_ms: Option<u64>,
        reason: &str,
    ) -> Outcome {
        // The response names refused offsets only, so renewals, which cover acknowledged offsets too, go separately.
        let is_renewal = |range: &AckedRange| range.action() == AckAction::Renew;
        let fits = |request: &Request| {
            request.bytes < REQUEST_BYTES_MAX
                && request.ranges.last().is_some_and(is_renewal) == (action == AckAction::Renew)
        };
        if self.requests.len() == self.sent || !self.requests.back().is_some_and(fits) {
            let outcome = Outcome::default();
            self.requests.push_back(Request { id: 0, ranges: Vec::new(), bytes: 0, outcome, created: Instant::now() });
        }
        let request = self.requests.back_mut().expect("there is one, or one was added");
        let continues = |range: &&mut AckedRange| {
            // Only a reject has a reason. Comparing two empty strings is slow with AVX-512, which probes their dangling pointers.
            (range.delivery, range.action(), range.delay_ms) == (delivery, action, delay_ms)
                && (action != AckAction::Reject || range.reason == reason)
                && range.last.checked_add(1) == Some(first)
        };
        match request.ranges.last_mut().filter(continues) {
            Some(range) => range.last = last,
            None => {
                request.bytes += RANGE_BYTES + reason.len();
                request.ranges.push(message!(AckedRange {
                    delivery: delivery,
                    first: first,
                    last: last,
                    action: action as i32,
                    delay_ms: delay_ms,
                    reason: reason.to_owned(),
                }));
            }
        }
        request.outcome.clone()
    }

    pub(super) fn can_send(&self) -> bool {
        let unsent = self.requests.len() - self.sent;
        self.link.is_some() && !self.is_paused && (unsent > 1 || (unsent == 1 && self.sent < IN_FLIGHT_MAX))
    }

    /// The next request to send, under this id.
    pub(super) fn poll_request(&mut self, partition: u32, id: u64) -> Option<SubscribeAck> {
        if !self.can_send() {
            return None;
        }
        let request = self.requests.get_mut(self.sent)?;
        (request.id, self.sent) = (id, self.sent + 1);
        Some(message!(SubscribeAck { partition: partition, ranges: request.ranges.clone() }))
    }

    pub(super) fn on_response(&mut self, id: u64, response: Result<Vec<OffsetRange>, Error>) {
        let Some(at) = self.requests.iter().position(|request| request.id == id) else { return };
        if response.as_ref().is_err_and(Error::retryable) {
            self.is_paused = true;
            self.resend();
        } else if let Some(request) = self.requests.remove(at) {
            self.sent -= 1;
            _ = request.outcome.set(response);
        }
    }

    /// Fails the requests that were created before `before`. Returns whether there were any.
    pub(super) fn fail_requests(&mut self, before: Option<Instant>, error: &Error) -> bool {
        let count = self.requests.len();
        while let Some(request) = self.requests.pop_front_if(|request| before.is_none_or(|at| request.created < at)) {
            self.sent = self.sent.saturating_sub(1);
            _ = request.outcome.set(Err(error.clone()));
        }
        self.requests.len() < count
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(super) fn has_leases(&self) -> bool {
        self.leases.iter().any(|(lease, _)| lease.strong_count() > 0)
    }

    /// The credit to grant now. The window is what the application takes in a second, up to `limit`. It is refilled in quarters.
    pub(super) fn credit_due(&self, limit: Credit) -> Option<Credit> {
        let window = (self.taken[0].max(self.taken[1]) + 1).min(limit.records);
        let records = (window - self.prefetched.len() as i64).saturating_sub(self.unused.records);
        let bytes = (limit.bytes - self.prefetched_bytes).saturating_sub(self.unused.bytes);
        let is_due = records > window / 4 || bytes > limit.bytes / 4;
        (is_due && self.link.is_some()).then_some(Credit { records: records.max(0), bytes: bytes.max(0) })
    }

    pub(super) fn granted(&mut self, credit: Credit) {
        self.unused.records += credit.records;
        self.unused.bytes += credit.bytes;
    }

    pub(super) fn is_active(&self) -> bool {
        self.taken != [0, 0]
    }

    pub(super) fn next_second(&mut self) {
        self.taken = [0, self.taken[0]];
    }

    /// Gives back records that were prefetched for half of their lease, and renews the others after each third.
    pub(super) fn tick(&mut self, now: Instant, renew: bool) {
        self.is_paused = false;
        self.barred.retain(|(_, outcome)| !outcome.initialized());
        if self.prefetched.front().is_some_and(|first| now >= first.lease.received + first.lease.duration / 2) {
            self.release_prefetched();
        }
        let mut due = Vec::new();
        self.leases.retain_mut(|(lease, renewed)| {
            let Some(lease) = lease.upgrade() else { return false };
            if renew && now >= *renewed + lease.duration / 3 {
                *renewed = now;
                due.push(lease);
            }
            true
        });
        for lease in due {
            self.acknowledge_all(lease.delivery, &lease.spans, AckAction::Renew);
        }
    }
}
