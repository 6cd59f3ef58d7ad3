//! The `Read` stream: the gateway pushes whole batches from an offset on, as fast as QUIC's flow control lets it, and
//! then follows the high watermark.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::{
    BoundsWatch, Chunk, Origin, PartitionReader, ReadSource, aborted_in, find_position, out_of_range, records,
};
use esker_gateway_data::security::{Allowance, Standing};
use esker_gateway_data::storage::partition::News;
use esker_gateway_data::storage::tail::CachedEntry;
use esker_gateway_data::telemetry::usage::{Amount, Counters, Door};
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_metadata_core::QuotaKind;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, Offset, PartitionId, opcode};
use esker_wire::native::{OffsetRange, Position, ReadBatches, ReadOpen, ReadOpened};
use tokio::time::Instant;

use super::connection::Client;
use super::frames::{FrameWriter, StreamError};
use super::isolation::{Isolation, beyond, up_to};
use super::lane::{Counted, Kind, Lane};
use super::unsent::Unsent;

/// How long a stream waits for a partition that is being recovered before the client is sent away to try again.
pub const RECOVERY_WAIT: Duration = Duration::from_secs(5);

/// A consumer that takes nothing for this long releases its records. While memory is short, it has this long for all of a read.
const STALL_MAX: Duration = Duration::from_secs(10);
/// The same while memory is short.
const STALL_SHORT: Duration = Duration::from_millis(500);

/// One reader.
struct Reading {
    gateway: Arc<Gateway>,
    source: ReadSource,
    news: BoundsWatch,
    standing: Standing,
    quota: Arc<Allowance>,
    client: Arc<Counters>,
    reader: PartitionReader,
    /// The entries of the last read that no push has taken yet, and the time of that read.
    ready: VecDeque<CachedEntry>,
    read_at: Instant,
    lane: Lane,
    /// As what the lane counts this reader; none before its first push.
    counted: Option<Counted>,
    request_id: u64,
    /// Where the next push begins.
    offset: Offset,
    /// Exclusive; `Offset::MAX` = never ends.
    end: Offset,
    push_bytes: usize,
    skip_lost: bool,
    isolation: Isolation,
    /// Told with the next push.
    lost: Option<OffsetRange>,
}

pub async fn serve(client: &Client, open: Frame, mut writer: FrameWriter) -> Result<(), StreamError> {
    let error = match begin(client, &open).await {
        Ok((mut reading, opened)) => {
            if writer.write(&open.answer(&opened)).await.is_err() {
                return Ok(());
            }
            match reading.push_all(&mut writer).await {
                Ok(()) => None,
                Err(Stop::Error(error)) => Some(error),
                Err(Stop::PeerGone) => return Ok(()),
                Err(Stop::InFrame) => {
                    writer.reset();
                    return Ok(());
                }
            }
        }
        Err(error) => Some(error),
    };
    if let Some(error) = error {
        // A client that is gone needs no answer.
        let _ = writer.write(&open.error_answer(&error)).await;
    }
    writer.finish();
    writer.stopped().await;
    Ok(())
}

enum Stop {
    Error(ErrorInfo),
    PeerGone,
    /// A frame cannot be completed. The client opens another stream at its position.
    InFrame,
}

async fn begin(client: &Client, open: &Frame) -> Result<(Reading, ReadOpened), ErrorInfo> {
    let gateway = &client.gateway;
    let invalid = |message: String| ErrorInfo::new(ErrorCode::InvalidRequest, message);
    let request: ReadOpen = open.decode_control().map_err(|e| invalid(format!("READ_OPEN does not parse: {e}")))?;
    let start = request.start.ok_or_else(|| invalid("READ_OPEN has no start position".to_owned()))?;
    let topic = request.partition.as_ref().map_or("", |partition| &partition.topic);
    let standing = Standing::new(&gateway.security, &client.principal, Operation::Read, topic);
    let record = gateway.cluster.resolve(request.partition.as_ref(), |_| standing.judge().is_ok()).await?;
    let isolation = Isolation::of(&request, Transactions::are_served(gateway));
    let (source, news, offset) = match gateway.cluster.owned(record.id).await {
        Ok(handle) => {
            let news = gateway.cluster.recovered(&handle, RECOVERY_WAIT).await?;
            let news = News { high_watermark: isolation.end(&news), ..news };
            let found = find_position(&gateway.read, &handle, news, start).await?;
            (ReadSource::Leader(handle), news, found.offset)
        }
        Err(error) if request.any_gateway && error.error_code() == Some(ErrorCode::NotOwner) => {
            start_in_closed_segments(gateway, record.id, &start, request.committed).await.ok_or(error)?
        }
        Err(error) => return Err(error),
    };
    let opened = ReadOpened {
        topic_id: source.topic().0.to_vec(),
        epoch: news.epoch.0,
        start_offset: offset,
        log_start: news.log_start,
        high_watermark: news.high_watermark,
    };
    let most = gateway.config.read.push_bytes.as_usize().min(client.quota.response_bytes_max());
    let asked = usize::try_from(request.push_bytes_max).unwrap_or(usize::MAX);
    let mut reader = PartitionReader::default();
    reader.set_committed(request.committed);
    reader.charge_memory();
    let reading = Reading {
        gateway: gateway.clone(),
        news: source.watch(),
        standing,
        quota: Arc::new(client.quota.clone()),
        client: client.counters.clone(),
        reader,
        ready: VecDeque::new(),
        read_at: Instant::now(),
        source,
        lane: client.lane.clone(),
        counted: None,
        request_id: open.request_id,
        offset,
        end: if request.end_offset > 0 { request.end_offset } else { Offset::MAX },
        push_bytes: if asked == 0 { most } else { asked.min(most) },
        skip_lost: request.skip_lost,
        isolation,
        lost: None,
    };
    Ok((reading, opened))
}

/// The source, its bounds and the first offset. None if the closed segments do not hold the start position.
async fn start_in_closed_segments(
    gateway: &Gateway,
    id: PartitionId,
    start: &Position,
    committed: bool,
) -> Option<(ReadSource, News, Offset)> {
    let committed = committed && Transactions::are_served(gateway);
    let record = gateway.cluster.view.read(|state| state.partition(id).cloned())?;
    let offset = match start {
        Position::Earliest(_) => record.log_start,
        Position::Offset(offset) => *offset,
        Position::Latest(_) | Position::TimeMs(_) => return None,
    };
    let source = ReadSource::closed_segments(&gateway.read, &record, committed, Offset::MAX).await?;
    let bounds = source.bounds();
    (bounds.log_start..bounds.high_watermark).contains(&offset).then_some((source, bounds, offset))
}

impl Reading {
    /// Returns when the end that the client set is reached.
    async fn push_all(&mut self, writer: &mut FrameWriter) -> Result<(), Stop> {
        while self.offset < self.end {
            self.standing.check().map_err(Stop::Error)?;
            let news = self.news.update();
            let news = News { high_watermark: self.isolation.end(&news), ..news };
            if news.gone || news.deleted {
                return Err(Stop::Error(self.gateway.cluster.not_owner(self.source.partition(), ErrorCode::Moved)));
            }
            if self.offset < news.log_start {
                return Err(Stop::Error(out_of_range(self.offset, news)));
            }
            if self.offset < news.high_watermark {
                self.push_some(news, writer).await?;
                continue;
            }
            if self.lost.is_some() {
                self.push(Vec::new(), news, writer).await?;
            }
            if !self.source.reaches_log_end() {
                return Err(Stop::Error(self.gateway.cluster.not_owner(self.source.partition(), ErrorCode::NotOwner)));
            }
            // Cancel-safe: both only wait.
            tokio::select! {
                biased;
                () = writer.stopped() => return Err(Stop::PeerGone),
                () = self.news.changed() => {}
                refused = self.standing.lost() => return Err(Stop::Error(refused)),
            }
        }
        // The end lies in a lost range, or right after it: without this push the client would request the range again.
        if self.lost.is_some() {
            let news = self.source.bounds();
            self.push(Vec::new(), News { high_watermark: self.isolation.end(&news), ..news }, writer).await?;
        }
        Ok(())
    }

    async fn push_some(&mut self, news: News, writer: &mut FrameWriter) -> Result<(), Stop> {
        let span = self.offset..news.high_watermark;
        let read = self.reader.read(&self.gateway.read, &self.source, span, self.push_bytes).await;
        let origin = self.reader.origin();
        self.gateway.telemetry.metrics.looked_for(origin == Origin::Tail);
        match read.map_err(Stop::Error)? {
            Chunk::Entries(entries) => {
                match origin {
                    Origin::Tail => self.count_as(Kind::Live),
                    Origin::Copies | Origin::Bucket => self.count_as(Kind::Replay),
                    Origin::Bookies => {}
                }
                (self.ready, self.read_at) = (self.readable(entries, &news)?.into(), Instant::now());
                self.push_in_parts(news, writer).await
            }
            Chunk::Lost { from, to } if self.skip_lost => {
                self.lost = Some(OffsetRange { from, to });
                self.offset = to;
                Ok(())
            }
            Chunk::Lost { from, to } => {
                let message = format!(
                    "records [{from}, {to}) are permanently lost; skip lost ranges (--skip-lost) to continue \
                         after them"
                );
                Err(Stop::Error(ErrorInfo { from, to, ..ErrorInfo::new(ErrorCode::DataLoss, message) }))
            }
            // The news were older than the core's word: look again.
            Chunk::End => Ok(()),
        }
    }

    /// Entries up to what may be read now, which can end inside of one.
    fn readable(&self, entries: Vec<CachedEntry>, news: &News) -> Result<Vec<CachedEntry>, Stop> {
        let mut end = news.high_watermark;
        if self.isolation == Isolation::Unaware
            && let Some(from) = beyond(&entries, self.offset)
        {
            if from <= self.offset {
                let message = format!(
                    "records from offset {from} on were written in a transaction or are compacted, which this client \
                     cannot read: upgrade it"
                );
                return Err(Stop::Error(ErrorInfo::new(ErrorCode::UnsupportedVersion, message)));
            }
            end = end.min(from);
        }
        up_to(entries, self.offset, end).map_err(Stop::Error)
    }

    fn count_as(&mut self, kind: Kind) {
        if self.counted.as_ref().is_none_or(|counted| counted.kind() != kind) {
            self.counted = Some(self.lane.enter(kind));
        }
    }

    /// A chunk from a bookie is larger than a push.
    async fn push_in_parts(&mut self, news: News, writer: &mut FrameWriter) -> Result<(), Stop> {
        while !self.ready.is_empty() && self.offset < self.end {
            let mut bytes = 0;
            let count = self.ready.iter().take_while(|entry| {
                bytes += entry.batches.len();
                bytes <= self.push_bytes
            });
            let count = count.count().max(1);
            let entries = self.ready.drain(..count).collect();
            self.push(entries, news, writer).await?;
        }
        Ok(())
    }

    async fn push(&mut self, entries: Vec<CachedEntry>, news: News, writer: &mut FrameWriter) -> Result<(), Stop> {
        let from = self.offset;
        if let Some(last) = entries.last() {
            self.offset = last.end_offset;
        }
        let aborted = match self.isolation == Isolation::Committed && news.has_aborted && !entries.is_empty() {
            true => {
                let found = aborted_in(&self.gateway.read, &self.source, &entries, (from, self.offset)).await;
                found.map_err(Stop::Error)?
            }
            false => Vec::new(),
        };
        let message = ReadBatches {
            high_watermark: news.high_watermark,
            log_start: news.log_start,
            last_stable: news.last_stable,
            next_offset: self.offset,
            lost: self.lost.take(),
            aborted: aborted.into_iter().map(Into::into).collect(),
            compacted: entries.iter().any(|entry| entry.compacted),
        };
        let payload: Vec<Bytes> = entries.iter().map(|entry| entry.batches.clone()).collect();
        let (mut head, count) = (BytesMut::new(), records(&entries, from));
        Frame { payload, ..Frame::new(opcode::client::READ_BATCHES, self.request_id, &message) }.encode_head(&mut head);
        let mut unsent = Unsent::new(head.freeze(), entries, from..self.offset);
        self.admit(&mut unsent, writer).await?;
        self.gateway.telemetry.metrics.read_bytes.inc_by(unsent.bytes as u64);
        let amount = Amount::new(unsent.bytes, count);
        let counters = self.source.count_sent(&self.gateway.telemetry.usage, unsent.bytes);
        counters.given(Door::Quic, amount);
        counters.found_in(self.reader.origin().tier(), amount);
        self.client.given(Door::Quic, amount);
        self.send(unsent, writer).await
    }

    /// Waits for the client's quota.
    async fn admit(&mut self, unsent: &mut Unsent, writer: &mut FrameWriter) -> Result<(), Stop> {
        let quota = self.quota.clone();
        let mut admitted = std::pin::pin!(quota.admit(QuotaKind::FetchBytes, unsent.bytes));
        loop {
            // Cancel-safe: all four are.
            tokio::select! {
                biased;
                () = &mut admitted => return Ok(()),
                () = writer.stopped() => return Err(Stop::PeerGone),
                refused = self.standing.lost() => return Err(Stop::Error(refused)),
                () = tokio::time::sleep(STALL_SHORT) => if self.is_memory_short() {
                    self.release(unsent);
                },
            }
        }
    }

    async fn send(&mut self, mut unsent: Unsent, writer: &mut FrameWriter) -> Result<(), Stop> {
        let mut progress = Instant::now();
        while !unsent.is_done() {
            if unsent.needs_records() {
                writer.writable().await.map_err(|_| Stop::PeerGone)?;
                // Boxed, so that the futures of ordinary streams stay small.
                Box::pin(self.refill(&mut unsent)).await.ok_or(Stop::InFrame)?;
                (progress, self.read_at) = (Instant::now(), Instant::now());
            }
            let write = writer.write_some(unsent.parts(), self.reader.origin() != Origin::Tail);
            if let Ok(written) = tokio::time::timeout(STALL_SHORT, write).await {
                unsent.advance(written.map_err(|_| Stop::PeerGone)?);
                progress = Instant::now();
            }
            let is_slow = progress.elapsed() >= STALL_SHORT || self.read_at.elapsed() >= STALL_MAX;
            if is_slow && (progress.elapsed() >= STALL_MAX || self.is_memory_short()) {
                self.release(&mut unsent);
            }
        }
        Ok(())
    }

    fn is_memory_short(&self) -> bool {
        self.gateway.storage.memory.is_short(self.reader.origin().tier())
    }

    fn release(&mut self, unsent: &mut Unsent) {
        unsent.release();
        self.ready = VecDeque::new();
        self.reader.release();
    }

    /// None: the records are no longer readable here, or have changed.
    async fn refill(&mut self, unsent: &mut Unsent) -> Option<()> {
        let (offsets, news) = (unsent.offsets.clone(), self.source.bounds());
        if news.gone || news.deleted || offsets.start < news.log_start || self.standing.check().is_err() {
            return None;
        }
        self.reader.limit_bookie_reads(unsent.bytes);
        let span = offsets.start..news.high_watermark;
        let read = self.reader.read(&self.gateway.read, &self.source, span, unsent.bytes).await;
        self.reader.limit_bookie_reads(usize::MAX);
        let Chunk::Entries(entries) = read.ok()? else { return None };
        unsent.refill(up_to(entries, offsets.start, offsets.end).ok()?).then_some(())
    }
}
