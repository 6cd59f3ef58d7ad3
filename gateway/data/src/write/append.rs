//! The way of a batch from a door to its shard, the same for both doors.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use esker_gateway_core::queue::timer;
use esker_gateway_core::spool::Staged;
use esker_types::error::ErrorInfo;
use esker_types::{ByteCount, ErrorCode};
use esker_wire::batch::{Batch, BatchError, BatchHeader, BatchLimits, Compression, DecodeLimits};
use tokio::sync::oneshot;

use super::WritePath;
use super::timestamps::Window;
use crate::storage::partition::{BatchRules, Handle};
use crate::telemetry::usage::Amount;
use crate::write::shard::{Append, Outcome, Room};

/// Records of a batch that is compressed anew may take so many times the size of the topic's largest batch when they are not
/// compressed: what compresses better is refused, and sent in smaller batches.
const PLAIN_RATIO_MAX: usize = 16;
/// And so many bytes, however large batches may be.
const PLAIN_BYTES_MAX: usize = 128 << 20;

/// A batch on its way.
pub struct Submitted {
    pub outcome: oneshot::Receiver<Outcome>,
    /// When the gateway dated the records, in milliseconds; -1 = the client did.
    pub append_time_ms: i64,
    /// What is stored of it, if it is.
    pub amount: Amount,
    /// It waits for the spool.
    pub is_delayed: bool,
}

/// A batch that is not taken.
pub struct Refused {
    pub error: ErrorInfo,
    /// The records that are the reason, counted from 0. Empty: it is the batch as a whole.
    pub records: Vec<u32>,
}

impl From<ErrorInfo> for Refused {
    fn from(error: ErrorInfo) -> Self {
        Self { error, records: Vec::new() }
    }
}

/// How a batch came.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// Its producer has none under way before it.
    pub oldest: bool,
    /// It may be part of a transaction; see [`esker_gateway_core::partition::Event::Append`].
    pub transaction: Option<(Arc<str>, bool)>,
    /// A gateway built it. If its clock was too far ahead, the batch gets the append time instead of being rejected.
    pub forwarded: bool,
    /// Set if an entry gateway has staged the batch as far as it could.
    pub staged: Option<Staged>,
}

/// Checks a batch, waits for room and hands it to its shard. Batches of one caller arrive in the order of its calls.
pub async fn submit(path: &WritePath, handle: &Arc<Handle>, batch: Bytes, terms: Terms) -> Result<Submitted, Refused> {
    let (arrived, now_ms) = (path.clock.now(), path.clock.wall_ms());
    let rules = handle.rules();
    let (mut batch, append_time) = validate(path, rules, batch, &terms, now_ms).await?;
    let append_time_ms = match append_time {
        true => {
            batch.stamp_append_time(now_ms);
            now_ms
        }
        false => -1,
    };
    admit(path, handle, batch.bytes().len()).await?;
    let amount = Amount::new(batch.bytes().len(), u64::from(batch.count()));
    let outcome = hand_on(path, handle, batch, terms).await;
    let outcome = outcome.ok_or_else(|| ErrorInfo::new(ErrorCode::ShuttingDown, "the gateway is stopping"))?;
    path.metrics.appends.inc();
    path.metrics.stages.admitted(path.clock.now().since(arrived));
    Ok(Submitted {
        outcome,
        append_time_ms,
        amount,
        is_delayed: rules.through_bucket && handle.is_delayed.load(Ordering::Relaxed),
    })
}

/// Returns the batch as the topic stores it, and whether it gets the append time. Validating the result again changes nothing.
pub async fn validate(
    path: &WritePath,
    rules: BatchRules,
    batch: Bytes,
    terms: &Terms,
    now_ms: i64,
) -> Result<(Batch, bool), Refused> {
    let latest_ms = now_ms.saturating_add(rules.ahead_ms_max);
    let is_ahead = || BatchHeader::parse(&batch).is_ok_and(|header| header.largest_ts() > latest_ms);
    let append_time = rules.append_time || (terms.forwarded && is_ahead());
    let limits = BatchLimits {
        bytes_max: rules.bytes_max as usize,
        transactional: terms.transaction.is_some(),
        ..BatchLimits::default()
    };
    let mut batch = Batch::check(batch, limits).map_err(refuse)?;
    if rules.keyed {
        check_keys(path, &batch, limits.bytes_max).await?;
    }
    if rules.timers {
        let checked = look_inside(path, batch.clone(), |batch| Ok(timer::check(&batch))).await?;
        checked.map_err(|reason| ErrorInfo::new(ErrorCode::InvalidBatch, reason))?;
    }
    if !append_time && batch.wants_dating() {
        batch = date(path, batch, limits).await?;
    }
    // A forwarded record was accepted once, and must not be lost because it has aged since.
    let age_ms_max = rules.age_ms_max.filter(|_| !terms.forwarded);
    if !append_time && (age_ms_max.is_some() || batch.header().largest_ts() > latest_ms) {
        let window = Window { now_ms, age_ms_max, ahead_ms_max: rules.ahead_ms_max };
        let unpacked = unpacked(limits.bytes_max);
        let found = look_inside(path, batch.clone(), move |batch| window.violation(&batch, unpacked)).await?;
        if let Some((reason, records)) = found {
            return Err(Refused { error: ErrorInfo::new(ErrorCode::InvalidTimestamp, reason), records });
        }
    }
    if let Some(wanted) = rules.compression.filter(|wanted| batch.header().compression() != Ok(*wanted)) {
        batch = recompress(path, batch, wanted, limits.bytes_max).await?;
    }
    Ok((batch, append_time))
}

/// Waits for the gateway's rate limit, for offload's backpressure and for the disk throttle.
pub(super) async fn admit(path: &WritePath, handle: &Arc<Handle>, bytes: usize) -> Result<(), ErrorInfo> {
    path.admission.halt.check()?;
    path.admission.rate.pass(bytes, handle).await;
    // Backpressure only delays: the disks have room for the batch.
    let delayed = path.admission.backpressure.delay(bytes).await;
    let (waited, admitted) = path.admission.throttle.admit(bytes).await;
    let waited = waited + delayed;
    if !waited.is_zero() {
        path.metrics.throttled_ms.inc_by(u64::try_from(waited.as_millis()).unwrap_or(u64::MAX));
    }
    if !admitted {
        let reason = "the bookies' disks fill up because the bucket does not take what it should: send it again later";
        return Err(ErrorInfo::new(ErrorCode::TimedOutBefore, reason));
    }
    Ok(())
}

/// The end of the way, for batches that are as they should be: waits for room and hands one to its shard. None: the gateway is
/// stopping.
pub async fn hand_on(
    path: &WritePath,
    handle: &Arc<Handle>,
    batch: Batch,
    terms: Terms,
) -> Option<oneshot::Receiver<Outcome>> {
    let room = room(path, handle, batch.bytes().len()).await?;
    let (reply, outcome) = oneshot::channel();
    let Terms { oldest, transaction, staged, forwarded } = terms;
    // A timer topic forwards one batch at a time, which the spool's latency would throttle.
    let is_spooled = staged.is_none() && !forwarded && handle.rules().through_bucket;
    let staging = is_spooled.then(|| path.spool.begin(handle.id, &batch, true)).flatten();
    handle.passed.taken(batch.bytes().len());
    let sent = path.clock.now();
    let append = Append { handle: handle.clone(), batch, oldest, transaction, reply, room, sent, staged };
    let Some(append) = path.delayed.push(&path.shards, append, staging) else { return Some(outcome) };
    path.shards.append(append).await.then_some(outcome)
}

/// Refuses a batch with a record that compaction could not keep.
async fn check_keys(path: &WritePath, batch: &Batch, bytes_max: usize) -> Result<(), Refused> {
    let unpacked = unpacked(bytes_max);
    let records = look_inside(path, batch.clone(), move |batch| batch.without_key(unpacked)).await?;
    let Some(first) = records.first() else { return Ok(()) };
    let reason = format!(
        "{} of {} records have no key, record {first} is the first: this topic is compacted (cleanup.policy), so each needs one",
        records.len(),
        batch.count(),
    );
    Err(Refused { error: ErrorInfo::new(ErrorCode::InvalidBatch, reason), records })
}

/// The batch with its largest timestamp, which the client left empty.
async fn date(path: &WritePath, batch: Batch, limits: BatchLimits) -> Result<Batch, ErrorInfo> {
    let unpacked = unpacked(limits.bytes_max);
    look_inside(path, batch, move |batch| batch.dated(limits, unpacked)).await
}

/// Reads the records of a batch: at once if they lie open, else where there is room for unpacking.
async fn look_inside<T: Send + 'static>(
    path: &WritePath,
    batch: Batch,
    read: impl FnOnce(Batch) -> Result<T, BatchError> + Send + 'static,
) -> Result<T, ErrorInfo> {
    let found = match batch.header().compression() {
        Ok(compression) if !compression.is_none() => path.admission.unpacking.run(move || read(batch)).await?,
        _ => read(batch),
    };
    found.map_err(refuse)
}

/// Waits for room on the way of a batch. One that is larger than all the room there is takes all of it, and goes alone. None: the
/// gateway is stopping.
pub(super) async fn room(path: &WritePath, handle: &Handle, bytes: usize) -> Option<Room> {
    let config = &path.config.append;
    let share = |most: ByteCount| u32::try_from(bytes.min(most.as_usize())).unwrap_or(u32::MAX);
    let partition = handle.room.clone().acquire_many_owned(share(config.partition_inflight)).await.ok()?;
    let whole = path.admission.room.clone().acquire_many_owned(share(config.total_inflight)).await.ok()?;
    Some(Room::new(partition, whole))
}

/// The batch as the topic wants it (`compression.type`). It must still fit the topic.
async fn recompress(path: &WritePath, batch: Batch, to: Compression, bytes_max: usize) -> Result<Batch, ErrorInfo> {
    let batch =
        path.admission.unpacking.run(move || batch.recompressed(to, unpacked(bytes_max))).await?.map_err(refuse)?;
    path.metrics.recompressed_bytes.inc_by(batch.bytes().len() as u64);
    match batch.bytes().len() {
        bytes if bytes > bytes_max => Err(refuse(BatchError::TooLarge { bytes, max: bytes_max })),
        _ => Ok(batch),
    }
}

fn unpacked(bytes_max: usize) -> DecodeLimits {
    DecodeLimits { bytes_max: bytes_max.saturating_mul(PLAIN_RATIO_MAX).min(PLAIN_BYTES_MAX) }
}

fn refuse(error: BatchError) -> ErrorInfo {
    ErrorInfo::new(error.code(), error.to_string())
}
