//! Acknowledgements, in ShareAcknowledge and in ShareFetch. Those of one partition apply all or none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_gateway_core::queue::{AckRange, Span, Verdict};
use esker_kafka::code;
use esker_kafka::share_acknowledge::{self as api, AcknowledgementBatch, RequestTopic};
use esker_types::error::ErrorInfo;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::sessions::{OPEN, ShareSession, ShareSessions};
use super::{Failure, Key, Leaders, by_topic, fields, lock_timeout_ms};
use crate::listeners::kafka::session::Session;

/// Kafka's acknowledge types. A gap is an offset without a record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// Ranges of one partition in one request: several times what a subscription can have in flight.
const RANGES_MAX: usize = 100_000;

/// Acknowledgements that are applied and not yet committed.
#[derive(Default)]
pub(super) struct Pending {
    outcomes: BTreeMap<Key, Option<Failure>>,
    commits: Vec<Commit>,
}

struct Commit {
    key: Key,
    /// How many leases end with it.
    settled: u64,
    committed: BoxFuture<'static, Result<Vec<Span>, ErrorInfo>>,
}

pub async fn answer(session: &Session, sessions: &mut ShareSessions, request: api::Request) -> api::Response {
    let epoch = request.share_session_epoch;
    let check = match epoch {
        OPEN => Err(Failure::new(code::INVALID_SHARE_SESSION_EPOCH, "only ShareFetch can open a session")),
        _ => Ok(()),
    };
    let mut share = match sessions.take(session, (request.group_id, request.member_id), epoch, check) {
        Ok(share) => share,
        Err(failure) => {
            let (error_code, error_message) = fields(Some(failure));
            return api::Response { error_code, error_message, ..Default::default() };
        }
    };
    let acquisition_lock_timeout_ms = lock_timeout_ms(session, &share.group);
    let pending = apply(session, &mut share, &request.topics, request.is_renew_ack).await;
    let outcomes = pending.committed(&mut share).await;
    sessions.finish(share, epoch).await;
    let mut leaders = Leaders::default();
    let partitions = outcomes.into_iter().map(|(key, failure)| {
        let (error_code, error_message) = fields(failure);
        let current_leader = leaders.of(session, key, &[error_code]);
        (key, api::Partition { partition_index: key.1, error_code, error_message, current_leader })
    });
    let responses = by_topic(partitions).into_iter().map(|(topic_id, partitions)| api::Topic { topic_id, partitions });
    let (responses, node_endpoints) = (responses.collect(), leaders.endpoints(session));
    api::Response { acquisition_lock_timeout_ms, responses, node_endpoints, ..Default::default() }
}

/// Every partition in `topics` gets an outcome.
pub(super) async fn apply(
    session: &Session,
    share: &mut ShareSession,
    topics: &[RequestTopic],
    may_renew: bool,
) -> Pending {
    let listed = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|each| ((topic.topic_id, each.partition_index), each)));
    let listed: Vec<_> = listed.collect();
    let keys: BTreeSet<Key> = listed.iter().map(|(key, _)| *key).collect();
    let mut failures = share.attach(session, keys.iter().copied()).await;
    let mut pending =
        Pending { outcomes: keys.into_iter().map(|key| (key, failures.remove(&key))).collect(), commits: Vec::new() };
    for (key, partition) in listed {
        let (Some(slot), Some(outcome @ None)) = (share.slots.get_mut(&key), pending.outcomes.get_mut(&key)) else {
            continue;
        };
        match (translate(&partition.acknowledgement_batches, may_renew), &slot.attached) {
            (Err(failure), _) => *outcome = Some(failure),
            (Ok(acks), Some(consumer)) if !acks.is_empty() => {
                if may_renew {
                    let lease = Duration::from_millis(lock_timeout_ms(session, &share.group).unsigned_abs().into());
                    slot.held_until = slot.held_until.max(Some(Instant::now() + lease));
                }
                let ending = acks.iter().filter(|ack| ack.verdict != Verdict::Renew);
                let settled = ending.map(|ack| ack.span.count()).sum();
                pending.commits.push(Commit { key, settled, committed: consumer.ack(acks, true, false).await });
            }
            (Ok(_), _) => {}
        }
    }
    pending
}

impl Pending {
    pub async fn committed(mut self, share: &mut ShareSession) -> BTreeMap<Key, Option<Failure>> {
        for Commit { key, settled, committed } in self.commits {
            match committed.await.map_err(Failure::of_partition) {
                Ok(_) => _ = share.slots.entry(key).and_modify(|slot| slot.held = slot.held.saturating_sub(settled)),
                Err(failure) => {
                    if !matches!(failure.code, code::INVALID_RECORD_STATE | code::INVALID_REQUEST) {
                        share.detach(key);
                    }
                    self.outcomes.insert(key, Some(failure));
                }
            }
        }
        self.outcomes
    }
}

/// Kafka's batches as ascending, disjoint ranges of one verdict each.
fn translate(batches: &[AcknowledgementBatch], may_renew: bool) -> Result<Vec<AckRange>, Failure> {
    let mut acks: Vec<AckRange> = Vec::new();
    for batch in batches {
        let (first, last, types) = (batch.first_offset, batch.last_offset, &batch.acknowledge_types);
        if !Span::new(first, last).is_valid() || first <= acks.last().map_or(-1, |before| before.span.last) {
            return Err(Failure::invalid("acknowledged ranges must ascend and must not overlap"));
        }
        if types.len() != 1 && types.len() as u64 != last.abs_diff(first) + 1 {
            return Err(Failure::invalid("an acknowledged range needs one type, or one for each offset"));
        }
        let mut next = first;
        for run in types.chunk_by(|one, other| one == other) {
            let verdict = match run[0] {
                GAP | ACCEPT => Verdict::Accept,
                RELEASE => Verdict::Nack { delay: None },
                REJECT => Verdict::Reject { message: "".into() },
                RENEW if may_renew => Verdict::Renew,
                RENEW => return Err(Failure::invalid("renewing requires version 2 and IsRenewAck")),
                _ => return Err(Failure::invalid("unknown acknowledge type")),
            };
            let end = if types.len() == 1 { last } else { next + (run.len() as i64 - 1) };
            match acks.last_mut().filter(|before| before.span.last + 1 == next && before.verdict == verdict) {
                Some(before) => before.span.last = end,
                None => acks.push(AckRange { span: Span::new(next, end), delivery: None, verdict }),
            }
            if acks.len() > RANGES_MAX {
                return Err(Failure::new(
                    code::INVALID_RECORD_STATE,
                    "more offsets are acknowledged than were acquired",
                ));
            }
            next = end + 1;
        }
    }
    Ok(acks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(batches: &[(i64, i64, &[i8])], may_renew: bool) -> Result<Vec<(i64, i64, Verdict)>, i16> {
        let batch = |(first_offset, last_offset, types): &(i64, i64, &[i8])| AcknowledgementBatch {
            first_offset: *first_offset,
            last_offset: *last_offset,
            acknowledge_types: types.to_vec(),
        };
        let acks =
            translate(&batches.iter().map(batch).collect::<Vec<_>>(), may_renew).map_err(|failure| failure.code)?;
        Ok(acks.into_iter().map(|ack| (ack.span.first, ack.span.last, ack.verdict)).collect())
    }

    #[test]
    fn types_per_offset_become_ranges_and_neighbours_merge() {
        let found =
            ranges(&[(0, 9, &[ACCEPT]), (10, 14, &[GAP, ACCEPT, RELEASE, RELEASE, RENEW]), (20, 21, &[RENEW])], true);
        let renewed = [(14, 14, Verdict::Renew), (20, 21, Verdict::Renew)];
        assert_eq!(found, Ok([[(0, 11, Verdict::Accept), (12, 13, Verdict::Nack { delay: None })], renewed].concat()));
    }

    #[test]
    fn malformed_batches_are_invalid() {
        let malformed: [&[(i64, i64, &[i8])]; 8] = [
            &[(5, 4, &[ACCEPT])],
            &[(-1, 4, &[ACCEPT])],
            &[(0, i64::MAX, &[ACCEPT])],
            &[(0, 4, &[ACCEPT]), (4, 5, &[ACCEPT])],
            &[(0, 4, &[])],
            &[(0, 4, &[ACCEPT, ACCEPT])],
            &[(0, 0, &[5])],
            &[(0, 0, &[RENEW])],
        ];
        for batches in malformed {
            assert_eq!(ranges(batches, false), Err(code::INVALID_REQUEST), "{batches:?}");
        }
    }
}
