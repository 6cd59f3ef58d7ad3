//! Copies one partition.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_client::native::MirrorAppend;
use esker_client::{ErrorCode, MirrorWriter};
use esker_gateway_core::mirror::{FetchSize, SourceLog, Stall, StallWatch, decided};
use esker_kafka::code;
use esker_types::backoff::Backoff;
use esker_types::{AllRules, Offset};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::fetcher::{Fetcher, Need};
use super::metrics::{Metrics, Position};
use crate::continuity::{DIVERGED, DIVERGED_EARLIER, History, OutOfRange};
use crate::error::{Error, Result};
use crate::mirror::{Mirror, Topic, now_ms};
use crate::source::{Bound, Fetched, Route, SourceError};

/// A stopped partition is retried this often, and a beacon reports to its leader on the target.
const TICK: Duration = Duration::from_secs(2);
/// Other idle or stopped partitions report this often. The leader raises a condition after 60 s.
const REPORT_INTERVAL: Duration = Duration::from_secs(20);
/// A retriable error counts as a stop after this time, which a change of leader does not take.
const STOPPED_AFTER: Duration = Duration::from_secs(10);
/// After this time a stalled append is given up, so that its buffer serves other partitions.
const APPEND_TIMEOUT: Duration = Duration::from_secs(60);
const APPENDS_IN_FLIGHT: usize = 4;
const OPENS_IN_FLIGHT: usize = 128;
/// Each comparison holds a batch of both clusters.
const COMPARISONS_IN_FLIGHT: usize = 16;

/// What the partitions of a process share.
pub struct Shared {
    mirror: Mirror,
    metrics: Metrics,
    fetcher: Arc<Fetcher>,
    opens: Semaphore,
    comparisons: Semaphore,
    /// Held while a topic's list of diverged partitions is read and written.
    listing: tokio::sync::Mutex<()>,
}

pub struct Copier {
    shared: Arc<Shared>,
    topic: Arc<Topic>,
    index: u32,
    position: Arc<Mutex<Position>>,
    /// Since the last successful fetch.
    failing_since: Option<Instant>,
    backoff: Backoff,
    /// The reason of the stop that the target's leader has, and since when.
    reported_stop: Option<(String, Instant)>,
    size: FetchSize,
    stall: StallWatch,
    started: Instant,
}

/// One stream to the target, fed from one leader epoch of the source.
struct Session {
    route: Arc<Route>,
    writer: MirrorWriter,
    /// The target's end, including the appends in flight.
    end: Offset,
    /// At least `end`. Higher if the source has deleted the offsets between.
    fetch_at: Offset,
    /// The log start that the target is to have.
    log_start: Offset,
    /// The target has no records yet, so offsets below the source's log start are not a loss.
    is_first: bool,
    need: Need,
    in_flight: VecDeque<Append>,
    tick_at: Instant,
    reported: Option<Instant>,
}

struct Append {
    sent: Instant,
    bytes: u64,
    records: u64,
    complete_at_ms: Option<i64>,
}

impl Shared {
    pub fn new(mirror: Mirror, metrics: Metrics) -> Arc<Self> {
        let fetcher = Fetcher::new(mirror.source.clone(), mirror.config.bytes_per_second);
        Arc::new(Self {
            mirror,
            metrics,
            fetcher,
            opens: Semaphore::new(OPENS_IN_FLIGHT),
            comparisons: Semaphore::new(COMPARISONS_IN_FLIGHT),
            listing: tokio::sync::Mutex::default(),
        })
    }
}

impl Copier {
    pub fn new(shared: Arc<Shared>, topic: Arc<Topic>, index: u32) -> Self {
        let position =
            Position { source_end: None, copied: 0, complete_at_ms: now_ms(), stopped: false, is_beacon: false };
        let backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        Self {
            shared,
            topic,
            index,
            position: Arc::new(Mutex::new(position)),
            failing_since: None,
            backoff,
            reported_stop: None,
            size: FetchSize::default(),
            stall: StallWatch::default(),
            started: Instant::now(),
        }
    }

    pub fn position(&self) -> Arc<Mutex<Position>> {
        self.position.clone()
    }

    /// Runs until it is dropped, which is safe at any point: an append in flight is in the log or not.
    pub async fn run(mut self) {
        loop {
            let Err(error) = self.copy().await;
            let (topic, partition) = (self.topic.name(), self.index);
            // The target's leader lags behind a change of state, or another process wrote first.
            let is_race = matches!(&error, Error::Target(error)
                if matches!(error.code(), Some(ErrorCode::Precondition | ErrorCode::PolicyViolation | ErrorCode::UnknownPartition)));
            // Another broker may just have stale metadata.
            let is_new = self.failing_since.is_none();
            let failing_for = self.failing_since.get_or_insert_with(Instant::now).elapsed();
            let reason = error.to_string();
            let is_final = reason.starts_with(DIVERGED);
            if !is_final && (is_new || ((error.retriable() || is_race) && failing_for < STOPPED_AFTER)) {
                tracing::debug!(topic, partition, %error, "copying is interrupted");
                sleep(self.backoff.take()).await;
            } else {
                if !std::mem::replace(&mut self.position.lock().stopped, true) {
                    tracing::warn!(topic, partition, reason, "copying has stopped");
                }
                Box::pin(self.stay_stopped(&reason)).await;
                if is_final {
                    loop {
                        Box::pin(self.stay_stopped(&reason)).await;
                    }
                }
            }
            // While the source is down, the next attempt does this itself, and reports the error.
            if self.shared.mirror.source.is_up() {
                let _ = Box::pin(self.shared.mirror.source.refresh()).await;
            }
        }
    }

    /// Reports `reason` to the target, and waits.
    async fn stay_stopped(&mut self, reason: &str) {
        let until = Instant::now() + TICK;
        let reported = self.reported_stop.as_ref().filter(|(known, _)| known == reason).map(|(_, at)| *at);
        if !self.is_report_due(reported) {
            return sleep_until(until).await;
        }
        let listed = if reason.starts_with(DIVERGED) { self.set_diverged(true).await } else { Ok(()) };
        if let Err(error) = &listed {
            tracing::debug!(topic = self.topic.name(), partition = self.index, %error, "cannot record the divergence");
        }
        let report = async {
            let mut writer = self.open().await?;
            self.measure_lag(writer.opened().end).await;
            let mut request = MirrorAppend::new(writer.opened().end, writer.opened().end);
            request.source_end = self.position.lock().source_end.or(writer.opened().source_end);
            request.stopped = reason.to_owned();
            writer.send(&request, Bytes::new()).await?;
            writer.acked().await
        };
        let outcome = timeout(APPEND_TIMEOUT, report).await;
        self.reported_stop =
            matches!((listed, outcome), (Ok(()), Ok(Ok(_)))).then(|| (reason.to_owned(), Instant::now()));
        sleep_until(until).await;
    }

    /// A stopped partition does not fetch, so its lag would stay as it was.
    async fn measure_lag(&self, copied: Offset) {
        let (source, layout) = (&self.shared.mirror.source, self.shared.mirror.source.layout());
        if source.is_up()
            && self.topic.check_source(&layout).is_ok()
            && let Ok(route) = layout.route(&self.topic.at_source, self.index)
            && let Ok(_turn) = self.shared.comparisons.try_acquire()
            && let Ok(Ok(end)) = timeout(TICK, source.offset(&route, Bound::HighWatermark)).await
        {
            let mut position = self.position.lock();
            (position.source_end, position.copied) = (Some(end), position.copied.max(copied));
        }
    }

    async fn set_diverged(&self, has_diverged: bool) -> Result<()> {
        let _turn = self.shared.listing.lock().await;
        self.shared.mirror.set_diverged(&self.topic, self.index, has_diverged).await
    }

    fn is_report_due(&self, reported: Option<Instant>) -> bool {
        self.position.lock().is_beacon || reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL)
    }

    async fn open(&self) -> Result<MirrorWriter, esker_client::Error> {
        self.shared.mirror.target.mirror_writer(self.topic.name(), &self.topic.on_target.id, self.index).await
    }

    async fn start(&self) -> Result<Session> {
        let Shared { mirror, opens, comparisons, .. } = &*self.shared;
        let layout = if mirror.source.is_up() { mirror.source.layout() } else { mirror.source.refresh().await? };
        self.topic.check_source(&layout)?;
        let route = Arc::new(layout.route(&self.topic.at_source, self.index)?);
        let turn = opens.acquire().await;
        let writer = self.open().await?;
        drop(turn);
        let _turn = comparisons.acquire().await;
        let opened = writer.opened().clone();
        self.position.lock().copied = opened.end;
        match mirror.history(self.topic.name(), &route, opened.end).await? {
            History::Diverged(reason) => return Err(Error::Rejected(reason)),
            // The source has the copied records again.
            History::Continues if self.topic.diverged.lists(self.index) => self.set_diverged(false).await?,
            History::Continues => {}
            History::Empty if opened.end == 0 => {}
            // An earlier process may have seen the evidence.
            History::Empty | History::Unverifiable => {
                if opened.stopped.starts_with(DIVERGED) {
                    return Err(Error::Rejected(opened.stopped));
                }
                if mirror.reread(&self.topic).await?.is_some_and(|topic| topic.diverged.may_include(self.index)) {
                    return Err(Error::Rejected(DIVERGED_EARLIER.to_owned()));
                }
            }
        }
        Ok(Session {
            route,
            writer,
            end: opened.end,
            fetch_at: opened.end,
            log_start: 0,
            is_first: opened.end == 0,
            need: if self.size.is_reduced() { Need::Alone } else { Need::Tail },
            in_flight: VecDeque::new(),
            tick_at: Instant::now() + TICK,
            reported: None,
        })
    }

    /// Every error ends the session, so that the next one compares the last record again (M6).
    async fn copy(&mut self) -> Result<Infallible> {
        // Rare steps are boxed, so that thousands of tasks do not reserve memory for them.
        let mut session = Box::pin(self.start()).await?;
        self.reported_stop = None;
        let mut fetching: Option<oneshot::Receiver<Fetched>> = None;
        loop {
            let has_capacity = session.in_flight.len() < APPENDS_IN_FLIGHT;
            let fetch = fetching.get_or_insert_with(|| {
                self.shared.fetcher.fetch(&session.route, session.fetch_at, session.need, self.size)
            });
            // Cancel safe: `acked` is, and the receiver outlives the select.
            tokio::select! {
                biased;
                acked = session.writer.acked() => self.on_acked(&mut session, acked?.end),
                fetched = fetch, if has_capacity => {
                    fetching = None;
                    if let Some(log) = self.on_fetched(&mut session, fetched.unwrap_or(Ok(None))).await? {
                        fetching = Some(self.append(&mut session, log).await?);
                    }
                }
                () = sleep_until(session.tick_at) => self.on_idle(&mut session).await?,
            }
        }
    }

    /// None: fetch again.
    async fn on_fetched(&mut self, session: &mut Session, fetched: Fetched) -> Result<Option<SourceLog>> {
        match fetched {
            Ok(None) => self.watch(Some(Stall::Omitted(session.fetch_at))).map(|()| None),
            Ok(log) => Ok(log),
            Err(SourceError::TooLarge { .. }) if session.need != Need::Alone => {
                session.need = Need::Alone;
                Ok(None)
            }
            Err(error) if error.code() == Some(code::OFFSET_OUT_OF_RANGE) => {
                match Box::pin(self.shared.mirror.out_of_range(&session.route, session.fetch_at)).await? {
                    OutOfRange::BelowLogStart(log_start) => session.fetch_at = log_start,
                    OutOfRange::Diverged(reason) => return Err(Error::Rejected(reason)),
                }
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Sends what `log` has for the target. The next fetch, which is returned, overlaps with that.
    async fn append(&mut self, session: &mut Session, log: SourceLog) -> Result<oneshot::Receiver<Fetched>> {
        let mut copy = decided::<AllRules>(session.end, &log, MirrorWriter::REQUEST_BYTES_MAX)
            .map_err(|error| Error::Rejected(error.to_string()))?;
        let SourceLog { log_start, last_stable, high_watermark, .. } = log;
        drop(log);
        if copy.batches.len() > MirrorWriter::BATCH_BYTES_MAX {
            let (offset, bytes) = (session.fetch_at, copy.batches.len());
            return Err(Error::Rejected(format!(
                "the batch at offset {offset} has {bytes} bytes; the limit is 50 MiB"
            )));
        }
        // The source's first batch can begin below its log start, so only an empty log is skipped without seeing a batch.
        if last_stable <= log_start {
            copy.end = copy.end.max(last_stable);
        }
        let (from, has_progress) = (session.end, copy.end > session.end);
        if has_progress && from < session.fetch_at && !session.is_first {
            let (topic, partition, to) = (self.topic.name(), self.index, session.fetch_at);
            tracing::warn!(topic, partition, from, to, "the source deleted these offsets before they were copied");
            self.shared.metrics.skipped_offsets.inc_by((to - from) as u64);
        }
        let follows_start = session.is_first || !self.shared.mirror.keeps_history(&self.topic);
        // It falls if the source undeletes records. The old value would delete them again after an undelete on the target.
        let start_moved = follows_start && log_start != session.log_start;
        if start_moved {
            session.log_start = log_start;
        }
        session.is_first &= !has_progress;
        (session.end, session.fetch_at) = (copy.end, session.fetch_at.max(copy.end));
        let (at, has_backlog) = (session.fetch_at, session.fetch_at < last_stable);
        if !has_backlog {
            self.size = FetchSize::default();
        } else if session.need == Need::Alone {
            self.size.observe(has_progress);
        }
        self.watch(match has_backlog {
            _ if has_progress => None,
            true => self.size.is_smallest().then_some(Stall::Empty(at)),
            false => (at < high_watermark).then_some(Stall::OpenTransaction(at)),
        })?;
        session.need = match (has_backlog, has_progress || session.need == Need::Tail) {
            (false, _) => Need::Tail,
            (true, true) if !self.size.is_reduced() => Need::Backlog,
            (true, _) => Need::Alone,
        };
        let next = self.shared.fetcher.fetch(&session.route, session.fetch_at, session.need, self.size);

        let now = now_ms();
        let is_complete = copy.end >= high_watermark;
        let is_news = self.note(
            high_watermark,
            log_start,
            (is_complete && session.in_flight.is_empty() && !has_progress).then_some(now),
        );
        if has_progress || start_moved || is_news {
            let mut request = MirrorAppend::new(from, copy.end);
            request.aborted = copy.aborted;
            let complete_at_ms = if is_complete { Some(now) } else { copy.timestamp_ms.map(|ms| ms.min(now)) };
            let append = Append {
                sent: Instant::now(),
                bytes: copy.batches.len() as u64,
                records: copy.records,
                complete_at_ms,
            };
            self.send(session, request, copy.batches, append).await?;
        }
        Ok(next)
    }

    fn watch(&mut self, cause: Option<Stall>) -> Result<()> {
        self.stall.observe(self.started.elapsed(), cause).map_err(|stall| Error::Rejected(stall.to_string()))
    }

    /// Returns whether the target's leader has something to learn.
    fn note(&self, source_end: Offset, log_start: Offset, complete_at_ms: Option<i64>) -> bool {
        let mut position = self.position.lock();
        position.copied = position.copied.max(log_start);
        position.complete_at_ms = complete_at_ms.unwrap_or(position.complete_at_ms);
        position.source_end.replace(source_end) != Some(source_end) || self.failing_since.is_some()
    }

    async fn on_idle(&mut self, session: &mut Session) -> Result<()> {
        session.tick_at = Instant::now() + TICK;
        if let Some(oldest) = session.in_flight.front() {
            return if oldest.sent.elapsed() > APPEND_TIMEOUT { Err(stalled()) } else { Ok(()) };
        }
        // A fetch by name does not notice that the topic was recreated.
        self.topic.check_source(&self.shared.mirror.source.layout())?;
        // Until a fetch succeeds, the reason of the stop stays.
        if self.position.lock().stopped || !self.is_report_due(session.reported) {
            return Ok(());
        }
        let append = Append { sent: Instant::now(), bytes: 0, records: 0, complete_at_ms: None };
        self.send(session, MirrorAppend::new(session.end, session.end), Bytes::new(), append).await
    }

    async fn send(
        &self,
        session: &mut Session,
        mut request: MirrorAppend,
        batches: Bytes,
        append: Append,
    ) -> Result<()> {
        request.source_end = self.position.lock().source_end.or(session.writer.opened().source_end);
        request.log_start = session.log_start;
        timeout(APPEND_TIMEOUT, session.writer.send(&request, batches)).await.map_err(|_| stalled())??;
        session.in_flight.push_back(append);
        session.reported = Some(Instant::now());
        session.tick_at = Instant::now() + TICK;
        Ok(())
    }

    fn on_acked(&mut self, session: &mut Session, end: Offset) {
        let Some(append) = session.in_flight.pop_front() else { return };
        self.shared.metrics.copied_bytes.inc_by(append.bytes);
        self.shared.metrics.copied_records.inc_by(append.records);
        let mut position = self.position.lock();
        position.copied = position.copied.max(end);
        position.complete_at_ms = append.complete_at_ms.unwrap_or(position.complete_at_ms);
        // A report alone does not show that the next batch can be copied.
        if append.bytes > 0 || session.need == Need::Tail {
            if std::mem::take(&mut position.stopped) {
                tracing::info!(topic = self.topic.name(), partition = self.index, "copying has resumed");
            }
            self.failing_since = None;
            self.backoff.reset();
        }
    }
}

fn stalled() -> Error {
    let reason = format!("no acknowledgement within {} s", APPEND_TIMEOUT.as_secs());
    esker_client::Error::Interrupted { what: "mirror append", reason, may_have_applied: true }.into()
}
