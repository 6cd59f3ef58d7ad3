//! Copies records into another topic exactly once: commit an intent, append the batch under it, ack the records (S8, S9).

mod preload;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use esker_types::{Offset, Rule};
use esker_wire::batch::{BATCH_HEADER_LEN, Batch, Record, next_sequence};

use self::preload::{Preload, starting_at};
use super::api::{MESSAGE_BYTES_MAX, Name, Span};
use super::context::{Context, NEVER};
use super::copies::{self, Outgoing};
use super::event::{Event, Forwarded, JobId, Purpose, Target};
use super::scan::{Content, Detail, Piece};
use super::state::{Intent, State, Write};
use super::status::{Cause, Counters, Pending, Reason};
use super::unacked::{Entry, Stage, merged, overlaps};
use super::window::Lane;

/// A batch is closed at this size, even if the target takes more.
const BATCH_BYTES: usize = 1 << 20;
/// Pauses after a route or an append failed.
const ROUTE_PAUSE_MS: i64 = 1_000;
const APPEND_PAUSE_MS: i64 = 200;
/// Dead letters that their topic cannot take are tried again after this time.
const UNFIT_PAUSE_MS: i64 = 5_000;
/// A record is given up as unfit for the target only by a route that is younger than this.
const ROUTE_FRESH_MS: i64 = 5_000;

/// What the owner of a forwarder says at each step.
pub struct Source<'a> {
    pub name: &'a Name,
    /// None: the records count as forwarded without a copy.
    pub topic: Option<&'a Arc<str>>,
    /// Timers and check-backs up to this time may go.
    pub due: i64,
}

#[derive(Clone)]
struct Route {
    topic: Arc<str>,
    target: Target,
    sequence: i32,
    since: i64,
}

/// Forwards for one purpose, one batch at a time.
pub struct Forwarder {
    purpose: Purpose,
    /// Dead letters carry the original.
    pub copies: bool,
    /// Timers count their `esker.attempts`.
    pub counts_attempts: bool,
    /// Number and interval of check-backs.
    pub checks: (u16, i64),
    pub lane: Lane,
    /// The offsets that `lane` was read for. Its pieces lack all other records.
    wanted: Vec<Span>,
    /// Only timers use it.
    pub preload: Preload,
    route: Option<Route>,
    /// The route or append in progress, and its topic.
    job: Option<(JobId, Arc<str>)>,
    /// Offsets for the next intents, ascending.
    picked: VecDeque<Span>,
    /// The batch of the intent.
    batch: Option<Batch>,
    /// After a refusal, so many records go one by one to find the refused one.
    singles: u64,
    /// Dead letters that the target cannot take. They stay unacked while later ones pass them (R89).
    unfit: BTreeSet<Offset>,
    unfit_until: i64,
    /// The first of them, and why it waits.
    waiting: Option<(Offset, Reason)>,
    paused_until: i64,
    error: Option<(Arc<str>, String)>,
}

impl Forwarder {
    pub fn new(purpose: Purpose) -> Self {
        Self {
            purpose,
            copies: true,
            counts_attempts: false,
            checks: (0, 0),
            lane: Lane::default(),
            wanted: Vec::new(),
            preload: Preload::default(),
            route: None,
            job: None,
            picked: VecDeque::new(),
            batch: None,
            singles: 0,
            unfit: BTreeSet::new(),
            unfit_until: 0,
            waiting: None,
            paused_until: 0,
            error: None,
        }
    }

    pub fn expects(&self, job: JobId) -> bool {
        self.job.as_ref().is_some_and(|(awaited, _)| *awaited == job)
    }

    pub fn unavailable(&self) -> Option<Reason> {
        let failed = self.error.clone().map(|(topic, error)| Reason::TargetUnavailable { topic, error });
        failed.or_else(|| self.waiting.clone().map(|(_, reason)| reason))
    }

    /// Why the record at `offset` cannot be copied.
    pub fn failure(&self, offset: Offset) -> Option<Reason> {
        self.unavailable().or_else(|| self.lane.failure(offset))
    }

    pub fn pending_dead_letters(&self, state: &State) -> Option<Pending> {
        let first = *state.unacked.rejected.first()?;
        Some(Pending {
            work: "dead letters",
            progress: first,
            reason: self.failure(first).unwrap_or(Reason::Forwarding),
        })
    }

    pub fn deadline(&self, clock: i64) -> i64 {
        let pause = [self.paused_until, self.unfit_until].into_iter().filter(|at| *at > clock).fold(NEVER, i64::min);
        self.lane.deadline(clock).min(self.preload.deadline(clock)).min(pause)
    }

    pub fn pump(&mut self, cx: &mut Context, state: &mut State, counters: &mut Counters, source: &Source<'_>) {
        while self.job.is_none() && self.paused_until <= cx.clock && self.step(cx, state, counters, source) {}
        // The records of the next batch are read while this one is under way.
        if self.batch.is_some() {
            self.read_picked(cx, source);
        }
    }

    /// False: the first picked record is not in memory yet.
    fn read_picked(&mut self, cx: &mut Context, source: &Source<'_>) -> bool {
        let is_read = !self.copies || self.picked.front().is_none_or(|span| self.piece(cx, span.first).is_some());
        if !is_read && self.lane.can_read(cx) {
            self.wanted = self.picked.iter().copied().collect();
            if !self.preload.is_empty() {
                let offsets = self.picked.iter().flat_map(|span| span.first..=span.last);
                let unread = offsets.filter(|offset| self.preloaded(cx, *offset).is_none());
                self.wanted = merged(unread.map(Span::one).collect());
            }
            self.lane.clear();
            self.lane.read(cx, source.name, self.wanted.clone(), false, Detail::Records);
        }
        is_read
    }

    /// Not below the log start: the record may have been deleted since it was read.
    fn preloaded(&self, cx: &Context, offset: Offset) -> Option<&Arc<Piece>> {
        self.preload.get(offset).filter(|_| offset >= cx.bounds.start)
    }

    /// The piece that has a picked record, or shows that it is gone.
    fn piece(&self, cx: &Context, offset: Offset) -> Option<&Arc<Piece>> {
        let read = || self.lane.get(offset).filter(|_| overlaps(&self.wanted, Span::one(offset)));
        self.preloaded(cx, offset).or_else(read)
    }

    /// True: there may be another step.
    fn step(&mut self, cx: &mut Context, state: &mut State, counters: &mut Counters, source: &Source<'_>) -> bool {
        if let Some(intent) = state.intents.map.get(&self.purpose) {
            // An intent for a topic that is no longer the target, and does not take it, would wait for ever.
            let is_obsolete = self.error.is_some() && source.topic != Some(&intent.topic);
            if is_obsolete || (self.batch.is_none() && !cx.holds(Rule::QueueIntentRepeated)) {
                self.abandon(state);
                return true;
            }
            self.send(cx, state, source);
            return false;
        }
        self.waiting.take_if(|(offset, _)| !state.unacked.at(*offset).is_some_and(Entry::is_rejected));
        if self.picked.is_empty() && self.candidates(state, source.due).next().is_none() {
            if !self.unfit.is_empty() && self.unfit_until <= cx.clock {
                // A new route has the target's current limits.
                (self.unfit, self.route) = (BTreeSet::new(), None);
                return true;
            }
            self.error = None;
            self.lane.clear();
            return false;
        }
        let Some(topic) = source.topic else {
            self.picked.clear();
            let spans = self.pick(cx, state, source.due);
            let records = self.settle(cx, state, counters, &spans);
            counters.dropped += if self.purpose == Purpose::DeadLetter { records } else { 0 };
            return true;
        };
        if self.route.as_ref().is_none_or(|route| route.topic != *topic) {
            let job = self.job.insert((cx.job(source.name), topic.clone())).0;
            let subscription = subscription(source);
            cx.events.push(Event::Route { job, subscription, purpose: self.purpose, topic: topic.clone() });
            return false;
        }
        if self.picked.is_empty() {
            self.picked = self.pick(cx, state, source.due).into();
            self.lane.clear();
            return true;
        }
        if !self.read_picked(cx, source) {
            return false;
        }
        self.collect(cx, state, counters, source);
        true
    }

    /// First offsets of the entries to forward, the most urgent first.
    fn candidates<'a>(&'a self, state: &'a State, due: i64) -> Box<dyn Iterator<Item = Offset> + 'a> {
        let times = match self.purpose {
            Purpose::DeadLetter => {
                let spans = state.unacked.rejected.iter().filter_map(|first| Some(state.unacked.at(*first)?.span));
                return Box::new(spans.filter_map(|span| (span.first..=span.last).find(|at| !self.unfit.contains(at))));
            }
            Purpose::Timer => &state.unacked.due,
            Purpose::Check => &state.unacked.checks,
        };
        Box::new(times.range(..=(due, Offset::MAX)).map(|(_, first)| *first))
    }

    fn is_ours(&self, entry: &Entry) -> bool {
        matches!(
            (self.purpose, &entry.stage),
            (Purpose::DeadLetter, Stage::Rejected { .. })
                | (Purpose::Timer, Stage::Due(_))
                | (Purpose::Check, Stage::Prepared { .. })
        )
    }

    fn pick(&self, cx: &Context, state: &mut State, due: i64) -> Vec<Span> {
        let (mut spans, mut undecided, mut left) = (Vec::new(), Vec::new(), cx.limits.forward_records);
        for (first, entry) in self.candidates(state, due).filter_map(|first| Some((first, state.unacked.at(first)?))) {
            let records = Span::new(first, entry.span.last).count().min(left);
            let span = Span::new(first, first + records.cast_signed() - 1);
            let is_undecided = self.purpose == Purpose::Check && entry.count >= self.checks.0;
            let list = if is_undecided { &mut undecided } else { &mut spans };
            list.push(span);
            left -= records;
            if left == 0 {
                break;
            }
        }
        undecided.into_iter().for_each(|span| reject(state, span, Cause::Undecided, ""));
        merged(spans)
    }

    /// Makes an intent of as many picked records as are read and fit into a batch.
    fn collect(&mut self, cx: &mut Context, state: &mut State, counters: &mut Counters, source: &Source<'_>) {
        let Some(Route { topic, target, since, .. }) = self.route.clone() else { return };
        let (mut records, mut spans, mut bytes) = (Vec::new(), Vec::new(), BATCH_HEADER_LEN);
        let mut is_route_old = false;
        while let Some(offset) = self.picked.front().map(|span| span.first) {
            let piece = self.piece(cx, offset).cloned();
            if (self.copies && piece.is_none()) || (self.singles > 0 && !records.is_empty()) {
                break;
            }
            if state.unacked.at(offset).is_some_and(|entry| self.is_ours(entry)) && !self.unfit.contains(&offset) {
                let original = piece.as_deref().and_then(|piece| record_at(piece, offset));
                let mut record = self.outgoing(cx, state, source, (offset, original), &target);
                let is_dead_letter = self.purpose == Purpose::DeadLetter;
                let problem = if !is_dead_letter && original.is_none() {
                    Some("the record cannot be decoded")
                } else if !is_dead_letter && target.needs_key && original.is_some_and(|record| record.key.is_none()) {
                    Some("the target topic is compacted and the record has no key")
                } else {
                    (!record.fits(&target)).then_some("the record exceeds max.message.bytes of the target topic")
                };
                if problem.is_some() && original.is_some() && cx.clock >= since + ROUTE_FRESH_MS {
                    is_route_old = true;
                    break;
                }
                let is_undecodable = piece.as_ref().is_some_and(|piece| matches!(piece.content, Content::Batch(_)));
                match problem {
                    Some(problem) if !is_dead_letter => {
                        if original.is_some() || is_undecodable {
                            reject(state, Span::one(offset), Cause::TargetRefused, problem);
                        } else {
                            // The log no longer has it (S16).
                            state.unacked.take(Span::one(offset));
                            counters.missing += 1;
                        }
                        self.advance();
                        continue;
                    }
                    Some(_) if cx.holds(Rule::DeadLetterWaits) => {
                        let (has, needs) = (target.batch_bytes_max, record.bytes() + BATCH_HEADER_LEN);
                        let why = format!("it is too large; raise the topic's max.message.bytes from {has} to {needs}");
                        self.set_aside(cx, offset, topic.clone(), &why);
                        self.advance();
                        continue;
                    }
                    Some(_) => record = self.outgoing(cx, state, source, (offset, None), &target),
                    None => {}
                }
                bytes += record.bytes();
                if !records.is_empty() && bytes > target.batch_bytes_max.min(BATCH_BYTES) {
                    break;
                }
                records.push(record);
                spans.push(Span::one(offset));
            }
            self.advance();
        }
        match &self.route {
            Some(route) if !records.is_empty() => {
                self.batch = Some(copies::batch(&records, cx.wall, &target, route.sequence));
                let intent =
                    Intent { topic: route.topic.clone(), target, sequence: route.sequence, spans: merged(spans) };
                state.intents.set(self.purpose, Some(intent));
                state.request_write(Write::Now);
            }
            _ if is_route_old => self.route = None,
            _ => {}
        }
    }

    fn set_aside(&mut self, cx: &Context, offset: Offset, topic: Arc<str>, why: &str) {
        self.unfit.insert(offset);
        self.unfit_until = cx.clock + UNFIT_PAUSE_MS;
        if self.waiting.as_ref().is_none_or(|(first, _)| offset <= *first) {
            let error = format!("the dead letter of offset {offset} waits: {why}");
            self.waiting = Some((offset, Reason::TargetUnavailable { topic, error }));
        }
    }

    fn advance(&mut self) {
        match self.picked.front_mut() {
            Some(span) if span.first < span.last => span.first += 1,
            _ => drop(self.picked.pop_front()),
        }
    }

    fn outgoing(
        &self,
        cx: &Context,
        state: &State,
        source: &Source<'_>,
        (offset, original): (Offset, Option<&Record>),
        target: &Target,
    ) -> Outgoing {
        let copy = match (self.purpose, original) {
            (Purpose::DeadLetter, _) if !self.copies => Outgoing::default(),
            (_, None) => Outgoing::missing(cx, offset),
            (Purpose::DeadLetter, Some(record)) => Outgoing::original(record),
            (Purpose::Timer | Purpose::Check, Some(record)) => Outgoing::timer(record, self.counts_attempts),
        };
        let entry = || state.unacked.at(offset);
        let copy = match self.purpose {
            Purpose::DeadLetter => copy.dead_letter(cx, source.name, offset, entry()),
            Purpose::Check => copy.check(cx, offset, entry().map_or(0, |entry| entry.count.saturating_add(1))),
            Purpose::Timer => copy,
        };
        copy.keyed(cx, offset, target)
    }

    /// Sends the batch of the intent. A new leader first reads its records again.
    fn send(&mut self, cx: &mut Context, state: &State, source: &Source<'_>) {
        let Some(intent) = state.intents.map.get(&self.purpose) else { return };
        if self.batch.is_none() {
            let unread = starting_at(&intent.spans, self.lane.end().unwrap_or(0));
            if self.copies && !unread.is_empty() {
                return self.lane.read(cx, source.name, unread, false, Detail::Records);
            }
            let record = |offset| {
                let original = self.lane.get(offset).and_then(|piece| record_at(piece, offset));
                self.outgoing(cx, state, source, (offset, original), &intent.target)
            };
            let records: Vec<Outgoing> =
                intent.spans.iter().flat_map(|span| span.first..=span.last).map(record).collect();
            self.batch = Some(copies::batch(&records, cx.wall, &intent.target, intent.sequence));
        }
        let Some(batch) = self.batch.clone() else { return };
        let job = self.job.insert((cx.job(source.name), intent.topic.clone())).0;
        let (subscription, partition) = (subscription(source), intent.target.partition);
        let event = Event::Forward { job, subscription, purpose: self.purpose, partition, batch };
        match cx.holds(Rule::QueueIntentCommitted) {
            true => cx.after_commit.push(event),
            false => cx.events.push(event),
        }
    }

    pub fn on_routed(&mut self, cx: &Context, target: Result<Target, String>) {
        let Some((_, topic)) = self.job.take() else { return };
        match target {
            Ok(target) => self.route = Some(Route { topic, target, sequence: 0, since: cx.clock }),
            Err(error) => (self.error, self.paused_until) = (Some((topic, error)), cx.clock + ROUTE_PAUSE_MS),
        }
    }

    pub fn on_forwarded(&mut self, cx: &Context, state: &mut State, counters: &mut Counters, outcome: Forwarded) {
        let (Some((_, topic)), Some(intent)) = (self.job.take(), state.intents.map.get(&self.purpose).cloned()) else {
            return;
        };
        let records: u64 = intent.spans.iter().map(|span| span.count()).sum();
        let first = intent.spans.first().map(|span| span.first);
        match if cx.holds(Rule::QueueAckAfterCopy) { outcome } else { Forwarded::Committed } {
            Forwarded::Committed => {
                if let Some(route) = self.route.as_mut().filter(|route| route.target.producer == intent.target.producer)
                {
                    route.sequence = next_sequence(intent.sequence, records as i32);
                }
                (self.batch, self.error) = (None, None);
                self.singles = self.singles.saturating_sub(records);
                state.intents.set(self.purpose, None);
                self.settle(cx, state, counters, &intent.spans);
            }
            Forwarded::Unavailable(error) => {
                (self.error, self.paused_until) = (Some((topic, error)), cx.clock + APPEND_PAUSE_MS);
            }
            Forwarded::Stale => {
                self.abandon(state);
                self.paused_until = cx.clock + APPEND_PAUSE_MS;
            }
            Forwarded::Refused(error) => {
                self.abandon(state);
                if records > 1 || self.singles == 0 {
                    self.singles = records;
                } else if self.purpose != Purpose::DeadLetter {
                    intent.spans.iter().for_each(|span| reject(state, *span, Cause::TargetRefused, &error));
                } else if let Some(offset) = first {
                    self.set_aside(cx, offset, topic, &error);
                }
            }
        }
    }

    /// The records stay unacked and get another intent, under another producer id.
    fn abandon(&mut self, state: &mut State) {
        state.intents.set(self.purpose, None);
        (self.batch, self.route, self.error) = (None, None, None);
        self.picked.clear();
    }

    /// The records are forwarded. Returns how many of them were still unacked.
    fn settle(&self, cx: &Context, state: &mut State, counters: &mut Counters, spans: &[Span]) -> u64 {
        let (ages, mut all) = (cx.ages.unwrap_or(cx.clock), 0);
        for span in spans {
            for entry in state.unacked.take_if(*span, |entry| self.is_ours(entry)) {
                let records = entry.span.count();
                all += records;
                match entry.stage {
                    Stage::Rejected { cause, .. } => counters.dead[cause as usize] += records,
                    Stage::Due(at) => {
                        counters.forwarded += records;
                        let late_ms = ages.saturating_sub(at).max(0).unsigned_abs().saturating_mul(records);
                        counters.late_ms = counters.late_ms.saturating_add(late_ms);
                    }
                    Stage::Prepared { due, .. } => {
                        let stage = Stage::Prepared { check: ages + self.checks.1, due };
                        state.unacked.put(Entry { count: entry.count.saturating_add(1), stage, ..entry });
                    }
                    Stage::Leased(_) => {}
                }
            }
        }
        state.request_write(Write::Soon);
        all
    }
}

fn subscription(source: &Source<'_>) -> Option<Name> {
    Some(source.name.clone()).filter(|name| !name.is_empty())
}

fn record_at(piece: &Piece, offset: Offset) -> Option<&Record> {
    let Content::Records(records) = &piece.content else { return None };
    records.binary_search_by_key(&offset, |record| record.offset).ok().map(|at| &records[at])
}

fn reject(state: &mut State, span: Span, cause: Cause, message: &str) {
    let message: Option<Arc<str>> =
        (!message.is_empty()).then(|| message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].into());
    for entry in state.unacked.take(span) {
        state.unacked.put(entry.rejected(cause, message.clone()));
    }
    state.request_write(Write::Soon);
}
