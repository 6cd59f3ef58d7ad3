//! ShareFetch: applies the acknowledgements, then acquires records while they are being committed. Batches are sent as they are
//! stored, without a copy.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_gateway_data::telemetry::usage::{Amount, Door};
use esker_gateway_services::queues::Consumer;
use esker_kafka::share_fetch::{self as api, AcquiredRecords};
use esker_kafka::{Records, code};
use esker_metadata_core::QuotaKind;
use futures_util::FutureExt;
use futures_util::future::select_all;
use tokio::time::Instant;

use super::sessions::{CLOSE, OPEN, ShareSession, ShareSessions, authorize};
use super::{Failure, Key, Leaders, acks, by_topic, fields, lock_timeout_ms};
use crate::listeners::kafka::connection::{Counted, deadline};
use crate::listeners::kafka::fetch_memory::take_room;
use crate::listeners::kafka::session::{Call, Session};

/// The acquire mode in which `max_records` is strict.
const RECORD_LIMIT: i8 = 1;

/// What a response may still take.
struct Credit {
    records: u32,
    bytes: usize,
    strict: bool,
}

/// What a fetch found.
#[derive(Default)]
struct Gathered {
    deliveries: BTreeMap<Key, (Records, Vec<AcquiredRecords>)>,
    failures: BTreeMap<Key, Failure>,
    amount: Amount,
    buffer: Option<Counted>,
}

pub async fn answer(
    session: &Session,
    sessions: &mut ShareSessions,
    call: &Call,
    request: api::Request,
) -> (api::Response, Option<Counted>) {
    fetch(session, sessions, call, request).await.unwrap_or_else(|failure| {
        let (error_code, error_message) = fields(Some(failure));
        (api::Response { error_code, error_message, ..Default::default() }, None)
    })
}

/// An error after the session was taken ends the session.
async fn fetch(
    session: &Session,
    sessions: &mut ShareSessions,
    call: &Call,
    mut request: api::Request,
) -> Result<(api::Response, Option<Counted>), Failure> {
    let (epoch, check) = (request.share_session_epoch, validate(&request));
    let mut share = sessions.take(session, (request.group_id.take(), request.member_id.take()), epoch, check)?;
    share.update(session, &request)?;
    for topic in &mut request.topics {
        topic.partitions.retain(|partition| !partition.acknowledgement_batches.is_empty());
    }
    let pending = acks::apply(session, &mut share, &request.topics, request.is_renew_ack).await;
    let mut gathered = match epoch == CLOSE || request.is_renew_ack {
        true => Gathered::default(),
        false => gather(session, &mut share, call, &request).await?,
    };
    let acknowledged = pending.committed(&mut share).await;
    let throttle_time_ms = session.use_up(QuotaKind::FetchBytes, &call.client_id, gathered.amount.bytes as usize);
    if throttle_time_ms > 0 {
        share.throttled(Duration::from_millis(throttle_time_ms.unsigned_abs().into())).await;
    }
    if !gathered.deliveries.is_empty() {
        session.counters(&call.client_id).given(Door::Kafka, gathered.amount);
    }
    let buffer = gathered.buffer.take();
    let response = respond(session, &mut share, gathered, acknowledged);
    sessions.finish(share, epoch).await;
    Ok((api::Response { throttle_time_ms, ..response }, buffer))
}

fn validate(request: &api::Request) -> Result<(), Failure> {
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if request.share_session_epoch == OPEN && partitions.any(|each| !each.acknowledgement_batches.is_empty()) {
        return Err(Failure::invalid("the request that opens a session cannot acknowledge records"));
    }
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(Failure::invalid("with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0"));
    }
    Ok(())
}

/// Waits until there are records or a new error, at most for `max_wait_ms`.
async fn gather(
    session: &Session,
    share: &mut ShareSession,
    call: &Call,
    request: &api::Request,
) -> Result<Gathered, Failure> {
    let config = &session.gateway().config.kafka;
    let until = deadline(std::time::Instant::now(), request.max_wait_ms, config.fetch_wait_max.0);
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(config.fetch_bytes_max.as_usize());
    let (records, strict) =
        (u32::try_from(request.max_records).unwrap_or(0), request.share_acquire_mode == RECORD_LIMIT);
    let mut acls = session.gateway().security.rights.subscribe();
    let mut keys: Vec<Key> = share.slots.iter().filter(|(_, slot)| slot.is_fetched).map(|(key, _)| *key).collect();
    let served = keys.partition_point(|key| *key <= share.last_served);
    keys.rotate_left(served);
    let mut gathered = Gathered { failures: share.attach(session, keys.iter().copied()).await, ..Gathered::default() };
    loop {
        // None: the client is too far over its quota.
        let Some(quota) = session.fetch_bytes_max(&call.client_id).filter(|_| records > 0 && !keys.is_empty()) else {
            return Ok(gathered);
        };
        acquire(session, share, &keys, Credit { records, bytes: bytes_max.min(quota), strict }, &mut gathered).await;
        // An error that the client already knows does not end the wait: it would fetch again at once.
        let is_new = |(key, failure): (&Key, &Failure)| {
            share.slots.get(key).and_then(|slot| slot.reported) != Some(failure.code)
        };
        if !gathered.deliveries.is_empty() || gathered.failures.iter().any(is_new) || Instant::now() >= until {
            return Ok(gathered);
        }
        let consumers: Vec<_> = keys.iter().filter_map(|key| share.slots.get(key)?.attached.as_ref()).collect();
        // Cancel-safe: both only wait.
        let acls_changed = tokio::select! {
            biased;
            _ = acls.changed() => true,
            _ = tokio::time::timeout_at(until, any_ready(consumers)) => false,
        };
        if acls_changed {
            authorize(session, &share.group)?;
            gathered.failures = share.attach(session, keys.iter().copied()).await;
        }
    }
}

async fn any_ready(consumers: Vec<&Consumer>) {
    if consumers.is_empty() {
        return std::future::pending().await;
    }
    let waiting: Vec<_> = consumers.into_iter().map(|consumer| consumer.ready().boxed()).collect();
    select_all(waiting).await;
}

/// One pass over the partitions that may have records, until the credit is used up.
async fn acquire(session: &Session, share: &mut ShareSession, keys: &[Key], mut credit: Credit, into: &mut Gathered) {
    let mut buffer = take_room(session, (true, credit.bytes));
    // Without buffer capacity the response holds one batch.
    credit.bytes = buffer.as_ref().map_or(0, Counted::bytes).max(1);
    for key in keys {
        let Some(slot) = share.slots.get_mut(key) else { continue };
        let Some(consumer) = &slot.attached else { continue };
        if consumer.ready().now_or_never().is_none() {
            continue;
        }
        match consumer.acquire(credit.records, credit.bytes as u64, credit.strict).await {
            Ok(None) => {}
            Ok(Some(delivery)) => {
                let (records, lease) = (delivery.records(), Duration::from_millis(delivery.lease_ms.into()));
                let acquired = delivery.ranges.iter().map(|range| AcquiredRecords {
                    first_offset: range.span.first,
                    last_offset: range.span.last,
                    delivery_count: i16::try_from(range.count).unwrap_or(i16::MAX),
                });
                let acquired: Vec<AcquiredRecords> = acquired.collect();
                let payload = match delivery.decompresses() {
                    true => session.gateway().admission.unpacking.run(move || delivery.payload()).await,
                    false => Ok(delivery.payload()),
                };
                // It fails only if the gateway is stopping.
                let Ok(batches) = payload.map(Records) else { break };
                let bytes = batches.len();
                slot.held += records;
                slot.held_until = slot.held_until.max(Some(Instant::now() + lease));
                credit.records = credit.records.saturating_sub(u32::try_from(records).unwrap_or(u32::MAX));
                credit.bytes = credit.bytes.saturating_sub(bytes);
                into.amount = into.amount + Amount::new(bytes, records);
                into.deliveries.insert(*key, (batches, acquired));
                share.last_served = *key;
            }
            Err(error) => {
                share.detach(*key);
                into.failures.insert(*key, Failure::of_partition(error));
            }
        }
        if credit.records == 0 || credit.bytes == 0 {
            break;
        }
    }
    if let Some(buffer) = &mut buffer {
        buffer.shrink(into.amount.bytes as usize);
    }
    into.buffer = buffer;
}

/// Lists the partitions that have records, an error or acknowledgements, and those that are new to the session.
fn respond(
    session: &Session,
    share: &mut ShareSession,
    mut gathered: Gathered,
    mut acknowledged: BTreeMap<Key, Option<Failure>>,
) -> api::Response {
    let mut leaders = Leaders::default();
    let partitions = share.slots.iter_mut().filter_map(|(key, slot)| {
        let (error_code, error_message) = fields(gathered.failures.remove(key));
        let (delivery, acknowledged) = (gathered.deliveries.remove(key), acknowledged.remove(key));
        let is_news = slot.is_fetched && slot.reported.replace(error_code) != Some(code::NONE);
        if !is_news && error_code == code::NONE && delivery.is_none() && acknowledged.is_none() {
            return None;
        }
        let (acknowledge_error_code, acknowledge_error_message) = fields(acknowledged.flatten());
        let (records, acquired_records) = delivery.unwrap_or_default();
        let partition = api::Partition {
            partition_index: key.1,
            error_code,
            error_message,
            acknowledge_error_code,
            acknowledge_error_message,
            current_leader: leaders.of(session, *key, &[error_code, acknowledge_error_code]),
            records,
            acquired_records,
        };
        Some((*key, partition))
    });
    let responses = by_topic(partitions).into_iter().map(|(topic_id, partitions)| api::Topic { topic_id, partitions });
    api::Response {
        responses: responses.collect(),
        node_endpoints: leaders.endpoints(session),
        acquisition_lock_timeout_ms: lock_timeout_ms(session, &share.group),
        ..Default::default()
    }
}
