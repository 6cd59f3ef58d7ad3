use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_types::points::Commits;
use esker_types::{ErrorCode, PartitionId, Rule, Rules, Time};

use super::api::{Described, End, Identity, Init, Join, List, Listed, Request, Response};
use super::record;
use super::state::{Phase, Transaction};
use crate::ask::{Answer, Enrol, Question};
use crate::machine::{Effect, KeyedRecord, Out, PIECE, ReplayError, Seq, Snapshot, Tag, Ticket};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// Longest time that a transaction may ask for.
    pub timeout_max: Duration,
    /// Partitions of one transaction.
    pub partitions_max: usize,
    /// Transactional ids of this coordinator.
    pub ids_max: usize,
    /// An id that nobody uses is forgotten after this time.
    pub id_expiry: Duration,
    /// How long a request waits for the transaction before it to end.
    pub patience: Duration,
    /// Bytes of records after which the state is written anew, if it is small.
    pub snapshot_bytes: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            timeout_max: Duration::from_secs(15 * 60),
            partitions_max: 10_000,
            ids_max: 100_000,
            id_expiry: Duration::from_secs(7 * 24 * 3600),
            patience: Duration::from_secs(1),
            snapshot_bytes: 4 << 20,
        }
    }
}

/// How often idle ids are looked for.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// All transactional ids of one partition of the internal topic; see the module above.
pub struct Coordinator<R: Rules> {
    config: Config,
    ids: BTreeMap<Arc<str>, Held>,
    pub(super) out: Out<Response>,
    snapshot: Snapshot<Arc<str>>,
    /// Sum over the ids.
    bytes: usize,
    /// Partitions that have not answered.
    asked: BTreeMap<Tag, (Arc<str>, PartitionId)>,
    next_tag: Tag,
    /// At most one entry for each id: the one that it says in `armed`.
    timers: BTreeSet<(Time, Arc<str>)>,
    next_expiry: Time,
    /// Without `in_flight`, which is computed on request.
    commits: Commits,
    rules: std::marker::PhantomData<R>,
}

/// A transactional id with what is not in the log.
struct Held {
    txn: Transaction,
    /// The newest that spoke for it.
    connection: u64,
    /// When the open transaction is taken back.
    times_out: Time,
    /// For the end of the transaction under way, until then.
    waiting: Vec<(Time, Ticket, Request)>,
    armed: Option<Time>,
    /// Bytes that count for it.
    bytes: usize,
}

impl Held {
    fn new(txn: Transaction) -> Self {
        Self { txn, connection: 0, times_out: Time::ZERO, waiting: Vec::new(), armed: None, bytes: 0 }
    }

    fn deadline(&self) -> Option<Time> {
        let open = (self.txn.phase == Phase::Ongoing).then_some(self.times_out);
        open.into_iter().chain(self.waiting.iter().map(|(until, ..)| *until)).min()
    }
}

impl<R: Rules> Coordinator<R> {
    pub fn new(config: Config) -> Self {
        Self {
            config,
            ids: BTreeMap::new(),
            out: Out::default(),
            snapshot: Snapshot::Idle,
            bytes: 0,
            asked: BTreeMap::new(),
            next_tag: 0,
            timers: BTreeSet::new(),
            next_expiry: Time::ZERO,
            commits: Commits::default(),
            rules: std::marker::PhantomData,
        }
    }

    pub(super) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        let Some(id) = record::decode_key(key)? else { return Ok(()) };
        self.out.since_snapshot += key.len() + value.map_or(0, <[u8]>::len);
        match value.map(record::decode).transpose()? {
            Some(txn) => _ = self.ids.insert(id, Held::new(txn)),
            None => _ = self.ids.remove(&id),
        }
        Ok(())
    }

    /// Transactions that were being ended go on with it; open ones have their full time, as nobody knows how long this took.
    pub(super) fn start(&mut self, now: Time) {
        self.commits.loaded = now.0;
        self.next_expiry = now + EXPIRY_INTERVAL;
        let ids: Vec<Arc<str>> = self.ids.keys().cloned().collect();
        for id in ids {
            let Some(held) = self.ids.get_mut(&id) else { continue };
            held.bytes = id.len() + held.txn.bytes();
            self.bytes += held.bytes;
            held.times_out = now + timeout(&held.txn);
            let wall = held.txn.updated_ms;
            self.tell(now, wall, &id);
            self.arm(&id);
        }
        self.out.flush();
    }

    pub(super) fn request(&mut self, now: Time, wall: i64, ticket: Ticket, request: Request) {
        self.handle(now, wall, ticket, request);
        self.end_event();
    }

    fn handle(&mut self, now: Time, wall: i64, ticket: Ticket, request: Request) {
        let response = match request {
            Request::Init(r) => Some(self.init(now, wall, &r)),
            Request::Join(r) => self.join(now, wall, ticket, r),
            Request::Enrol(r) => self.enrol(now, wall, ticket, r),
            Request::End(r) => Some(self.end(now, wall, &r)),
            Request::Describe { id } => Some(Response::Described(self.ids.get(&*id).map(|held| described(&held.txn)))),
            Request::List(filter) => Some(Response::Listed(self.list(&filter, wall))),
            Request::Abort(identity) => Some(Response::Aborted(self.abort(now, wall, identity))),
            Request::Commits => {
                let in_flight = self.ids.values().any(|held| held.txn.phase == Phase::Ending { commit: true });
                Some(Response::Commits(Ok(Commits { in_flight, ..self.commits })))
            }
        };
        response.into_iter().for_each(|response| self.out.answer(ticket, response));
    }

    /// False: the request came late. Whoever spoke for the id since is the one who counts.
    fn speaks(&mut self, id: &str, connection: u64) -> bool {
        let Some(held) = self.ids.get_mut(id) else { return true };
        let in_time = connection >= held.connection;
        held.connection = held.connection.max(connection);
        in_time
    }

    fn init(&mut self, now: Time, wall: i64, r: &Init) -> Response {
        let refuse = |code| Response::Identity(Err(code));
        if !self.speaks(&r.id, r.connection) {
            return Response::Late;
        }
        let most = i64::try_from(self.config.timeout_max.as_millis()).unwrap_or(i64::MAX);
        if !(1..=most).contains(&r.timeout_ms.into()) {
            return refuse(ErrorCode::InvalidTransactionTimeout);
        }
        let Some(held) = self.ids.get_mut(&*r.id) else {
            if self.ids.len() >= self.config.ids_max {
                return refuse(ErrorCode::CoordinatorUnavailable);
            }
            let id: Arc<str> = r.id.as_str().into();
            let mut held = Held::new(Transaction { timeout_ms: r.timeout_ms, ..Transaction::new(r.fresh) });
            held.connection = r.connection;
            let identity = held.txn.now;
            self.ids.insert(id.clone(), held);
            self.store(&id, wall);
            return Response::Identity(Ok(identity));
        };
        if r.had.is_some_and(|had| !held.txn.knows(had)) {
            return refuse(ErrorCode::ProducerFenced);
        }
        match held.txn.phase {
            Phase::Ending { .. } => return refuse(ErrorCode::ConcurrentTransactions),
            Phase::Ongoing => {
                self.fence(now, wall, &r.id);
                return refuse(ErrorCode::ConcurrentTransactions);
            }
            Phase::Empty | Phase::Complete { .. } => {}
        }
        // Asked again: it has not heard the answer.
        let repeated = r.had.is_some_and(|had| had != held.txn.now);
        if !repeated {
            held.txn.raise(Some(r.fresh));
            held.txn.phase = Phase::Empty;
            if r.had.is_none() {
                held.txn.forget_others();
            }
        }
        held.txn.timeout_ms = r.timeout_ms;
        let identity = held.txn.now;
        self.store(&r.id, wall);
        Response::Identity(Ok(identity))
    }

    fn join(&mut self, now: Time, wall: i64, ticket: Ticket, r: Join) -> Option<Response> {
        if !self.speaks(&r.id, r.connection) {
            return Some(Response::Late);
        }
        match self.ready(&r.id, r.identity) {
            Err(code) => Some(Response::Enrolled(Err(code))),
            Ok(false) => self.hold(now, ticket, Request::Join(r)),
            Ok(true) => Some(Response::Enrolled(self.add(now, wall, &r.id, &r.partitions))),
        }
    }

    /// The answer rests on an append, also where nothing changes: a coordinator that was replaced can't give it.
    fn enrol(&mut self, now: Time, wall: i64, ticket: Ticket, r: Enrol) -> Option<Response> {
        let identity = Identity { producer: r.producer, epoch: r.epoch };
        let answer = match self.ready(&r.id, identity) {
            Err(code) => Err(code),
            Ok(false) => return self.hold(now, ticket, Request::Enrol(r)),
            Ok(true) if r.joins => self.add(now, wall, &r.id, &[r.partition]),
            Ok(true) => {
                let open = self.ids.get(&*r.id).filter(|held| held.txn.phase == Phase::Ongoing);
                let member = open.filter(|held| held.txn.partitions.contains(&r.partition));
                member.map(|held| held.txn.number).ok_or(ErrorCode::InvalidTransactionState)
            }
        };
        if !R::holds(Rule::EnrolmentAppended) {
            self.out.at_once(Effect::Answer { ticket, response: Response::Enrolled(answer) });
            return None;
        }
        if answer.is_ok() {
            self.out.put_raw(record::barrier());
        }
        Some(Response::Enrolled(answer))
    }

    /// Whether `identity` may write now. False: when the transaction before has ended.
    fn ready(&self, id: &str, identity: Identity) -> Result<bool, ErrorCode> {
        let held = self.ids.get(id).ok_or(ErrorCode::InvalidProducerMapping)?;
        match held.txn.refusal(identity) {
            Some(code) => Err(code),
            None => Ok(!matches!(held.txn.phase, Phase::Ending { .. })),
        }
    }

    fn hold(&mut self, now: Time, ticket: Ticket, request: Request) -> Option<Response> {
        let id: Arc<str> = request.id()?.into();
        let until = now + self.config.patience;
        self.ids.get_mut(&id)?.waiting.push((until, ticket, request));
        self.arm(&id);
        None
    }

    fn add(&mut self, now: Time, wall: i64, id: &str, partitions: &[PartitionId]) -> Result<i32, ErrorCode> {
        let held = self.ids.get_mut(id).ok_or(ErrorCode::InvalidProducerMapping)?;
        let begins = held.txn.phase != Phase::Ongoing;
        let more = partitions.iter().filter(|p| begins || !held.txn.partitions.contains(p)).count();
        let known = if begins { 0 } else { held.txn.partitions.len() };
        if known + more > self.config.partitions_max {
            return Err(ErrorCode::InvalidRequest);
        }
        if begins {
            held.times_out = now + timeout(&held.txn);
        }
        if begins || more > 0 {
            held.txn.join(partitions.iter().copied(), wall);
            self.store(id, wall);
            self.arm(id);
        }
        self.ids.get(id).map(|held| held.txn.number).ok_or(ErrorCode::InvalidProducerMapping)
    }

    fn end(&mut self, now: Time, wall: i64, r: &End) -> Response {
        if !self.speaks(&r.id, r.connection) {
            return Response::Late;
        }
        let refuse = |code| Response::Identity(Err(code));
        let Some(held) = self.ids.get_mut(&*r.id) else { return refuse(ErrorCode::InvalidProducerMapping) };
        let txn = &mut held.txn;
        let is_over = matches!(txn.phase, Phase::Ending { .. } | Phase::Complete { .. });
        if is_over && r.identity == txn.ran {
            // Asked again: it has not heard the answer.
            return match txn.phase {
                Phase::Ending { commit } | Phase::Complete { commit } if commit == r.commit => {
                    Response::Identity(Ok(txn.now))
                }
                // The abort raised the epoch, as after a timeout. Kafka Streams recovers from this error only.
                _ if r.commit && txn.now != txn.ran => refuse(ErrorCode::ProducerFenced),
                _ => refuse(ErrorCode::InvalidTransactionState),
            };
        }
        if let Some(code) = txn.refusal(r.identity) {
            return refuse(code);
        }
        match txn.phase {
            Phase::Ongoing => {
                if r.raises {
                    txn.raise(Some(r.fresh));
                }
                txn.decide(r.commit);
                self.commits.decided += u64::from(r.commit);
                self.store(&r.id, wall);
                self.tell(now, wall, &r.id);
            }
            Phase::Ending { .. } => return refuse(ErrorCode::ConcurrentTransactions),
            // A client that has sent nothing, as far as it knows, takes it back all the same.
            _ if r.raises && !r.commit => {
                txn.raise(Some(r.fresh));
                txn.phase = Phase::Complete { commit: false };
                self.store(&r.id, wall);
            }
            _ => return refuse(ErrorCode::InvalidTransactionState),
        }
        self.ids.get(&*r.id).map_or(refuse(ErrorCode::Internal), |held| Response::Identity(Ok(held.txn.now)))
    }

    /// Takes the open transaction from its producer, which may write no more: both stand in one record.
    fn fence(&mut self, now: Time, wall: i64, id: &str) {
        let Some(held) = self.ids.get_mut(id) else { return };
        if R::holds(Rule::FenceRaisesEpoch) {
            held.txn.raise(None);
        }
        held.txn.decide(false);
        self.store(id, wall);
        self.tell(now, wall, id);
    }

    /// That nothing is known rests on an append: a coordinator that was replaced can't say so.
    fn abort(&mut self, now: Time, wall: i64, identity: Identity) -> Result<(), ErrorCode> {
        let is_open = |txn: &Transaction| match txn.phase {
            Phase::Ongoing => txn.now == identity,
            Phase::Ending { .. } => txn.ran == identity,
            Phase::Empty | Phase::Complete { .. } => false,
        };
        let Some((id, held)) = self.ids.iter().find(|(_, held)| is_open(&held.txn)) else {
            self.out.put_raw(record::barrier());
            return Err(ErrorCode::UnknownTransactionalId);
        };
        if held.txn.phase == Phase::Ongoing {
            self.fence(now, wall, &id.clone());
        }
        Ok(())
    }

    /// Tells the partitions of a transaction that is ending how it ends, behind the record that says so.
    fn tell(&mut self, now: Time, wall: i64, id: &str) {
        let Some((id, held)) = self.ids.get_key_value(id) else { return };
        let (id, ends) = (id.clone(), held.txn.ends());
        if ends.is_empty() {
            return self.complete(now, wall, &id);
        }
        for end in &ends {
            self.next_tag += 1;
            self.asked.insert(self.next_tag, (id.clone(), end.partition));
            let (tag, question) = (self.next_tag, Question::End(*end));
            match R::holds(Rule::EndAfterDecision) {
                true => self.out.ask(tag, question),
                false => self.out.at_once(Effect::Ask { tag, question }),
            }
        }
    }

    /// A partition has its marker, or is no more.
    pub(super) fn answered(&mut self, now: Time, wall: i64, tag: Tag, answer: &Answer) {
        debug_assert!(!matches!(answer, Answer::Enrolled(_)), "coordinators are asked that");
        if let Some((id, partition)) = self.asked.remove(&tag)
            && let Some(held) = self.ids.get_mut(&id)
        {
            self.out.may_wait = held.waiting.is_empty();
            held.txn.partitions.remove(&partition);
            if held.txn.partitions.is_empty() || !R::holds(Rule::OverAfterMarkers) {
                self.complete(now, wall, &id);
            }
        }
        self.end_event();
    }

    /// Every marker is in the log. Whoever waited for that goes on.
    fn complete(&mut self, now: Time, wall: i64, id: &str) {
        let Some(held) = self.ids.get_mut(id) else { return };
        let Phase::Ending { commit } = held.txn.phase else { return };
        held.txn.phase = Phase::Complete { commit };
        held.txn.partitions.clear();
        let waiting = std::mem::take(&mut held.waiting);
        self.store(id, wall);
        for (_, ticket, request) in waiting {
            self.handle(now, wall, ticket, request);
        }
    }

    fn store(&mut self, id: &str, wall: i64) {
        if let Some(held) = self.ids.get_mut(id) {
            held.txn.updated_ms = wall;
            let before = std::mem::replace(&mut held.bytes, id.len() + held.txn.bytes());
            self.bytes = self.bytes + held.bytes - before;
            self.out.put_raw(record::encode(id, &held.txn));
        }
    }

    fn arm(&mut self, id: &str) {
        let Some(held) = self.ids.get_mut(id) else { return };
        // A later deadline is found when the earlier one has come.
        let due = held.deadline().filter(|at| held.armed.is_none_or(|armed| *at < armed));
        if let Some(at) = due {
            let id: Arc<str> = id.into();
            if let Some(armed) = held.armed.replace(at) {
                self.timers.remove(&(armed, id.clone()));
            }
            self.timers.insert((at, id));
        }
    }

    pub(super) fn deadline(&self) -> Time {
        self.timers.first().map_or(self.next_expiry, |(at, _)| (*at).min(self.next_expiry))
    }

    pub(super) fn tick(&mut self, now: Time, wall: i64, ages: i64) {
        while let Some((at, id)) = self.timers.pop_first() {
            if at > now {
                self.timers.insert((at, id));
                break;
            }
            let Some(held) = self.ids.get_mut(&id) else { continue };
            held.armed = None;
            let waiting = std::mem::take(&mut held.waiting).into_iter();
            let (late, rest): (Vec<_>, Vec<_>) = waiting.partition(|(until, ..)| *until <= now);
            held.waiting = rest;
            let times_out = held.txn.phase == Phase::Ongoing && held.times_out <= now;
            for (_, ticket, request) in late {
                self.out.answer(ticket, request.refuse(ErrorCode::ConcurrentTransactions));
            }
            if times_out {
                self.fence(now, wall, &id);
            }
            self.arm(&id);
        }
        if self.next_expiry <= now {
            self.next_expiry = now + EXPIRY_INTERVAL;
            self.expire(ages);
        }
        self.end_event();
    }

    fn expire(&mut self, ages: i64) {
        let keep = i64::try_from(self.config.id_expiry.as_millis()).unwrap_or(i64::MAX);
        let idle = |txn: &Transaction| {
            matches!(txn.phase, Phase::Empty | Phase::Complete { .. }) && txn.updated_ms.saturating_add(keep) < ages
        };
        let gone: Vec<Arc<str>> =
            self.ids.iter().filter(|(_, held)| idle(&held.txn)).map(|(id, _)| id.clone()).collect();
        for id in gone {
            if let Some(held) = self.ids.remove(&id) {
                self.bytes -= held.bytes;
                held.armed.into_iter().for_each(|at| _ = self.timers.remove(&(at, id.clone())));
                self.out.put_raw(KeyedRecord { key: bytes::Bytes::copy_from_slice(id.as_bytes()), value: None });
                self.out.split(PIECE);
            }
        }
    }

    fn list(&self, filter: &List, wall: i64) -> Vec<Listed> {
        let fits = |txn: &Transaction| {
            let state = filter.states.is_empty() || filter.states.iter().any(|state| state == txn.name());
            let producer = filter.producers.is_empty() || filter.producers.contains(&txn.now.producer);
            let running = filter.running_ms < 0
                || (txn.phase == Phase::Ongoing && wall.saturating_sub(txn.started_ms) > filter.running_ms);
            state && producer && running
        };
        let listed = self.ids.iter().filter(|(_, held)| fits(&held.txn));
        let listed =
            listed.map(|(id, held)| Listed { id: id.clone(), producer: held.txn.now.producer, state: held.txn.name() });
        listed.collect()
    }

    pub(super) fn on_committed(&mut self, seq: Seq) {
        self.out.on_committed(seq);
        self.end_event();
    }

    fn end_event(&mut self) {
        self.out.flush();
        let is_due = self.out.since_snapshot > self.config.snapshot_bytes.max(2 * self.bytes);
        let ids = &self.ids;
        self.snapshot.step(&mut self.out, is_due, record::barrier, |out, done| {
            let from = done.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
            let (before, mut last) = (out.since_snapshot, None);
            for (id, held) in ids.range((from, std::ops::Bound::Unbounded)) {
                if out.since_snapshot > before + PIECE {
                    return last;
                }
                out.put_raw(record::encode(id, &held.txn));
                last = Some(id.clone());
            }
            None
        });
    }

    pub fn ids(&self) -> usize {
        self.ids.len()
    }

    /// Of the live state, about.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

fn timeout(txn: &Transaction) -> Duration {
    Duration::from_millis(u64::try_from(txn.timeout_ms).unwrap_or(0))
}

fn described(txn: &Transaction) -> Described {
    Described {
        state: txn.name(),
        timeout_ms: txn.timeout_ms,
        started_ms: if txn.phase == Phase::Ongoing { txn.started_ms } else { -1 },
        identity: txn.now,
        partitions: txn.partitions.iter().copied().collect(),
    }
}
