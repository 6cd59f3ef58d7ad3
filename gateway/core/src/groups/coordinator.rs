use std::collections::{BTreeMap, BTreeSet};

use esker_types::{ErrorCode, Time};

use super::api::{Fetched, Listed, Request, Response};
use super::classic::Classic;
use super::config::Config;
use super::consumer::Consumer;
use super::group::{Group, Kind};
use super::out::{Cx, Out};
use super::pending::Pending;
use super::record::{Key, decode};
use super::share::Share;
use super::topics::Topics;
use crate::machine::{Effect, PIECE, ReplayError, Seq, Snapshot, Ticket};

/// All groups of one partition of the internal topic; see the module above.
///
/// First everything in the log is given to [`replay`](Self::replay), then [`start`](Self::start) opens it for
/// requests. After each call, [`poll`](Self::poll) tells what is to be done.
#[derive(Debug)]
pub struct Coordinator {
    pub(super) config: Config,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) out: Out,
    /// By the names of groups.
    pub(super) snapshot: Snapshot<String>,
    pub(super) pending: Pending,
    /// Sum over the groups.
    pub(super) bytes: usize,
    /// At most one entry per group: the one it says in `armed`.
    timers: BTreeSet<(Time, String)>,
    next_expiry: Time,
    expired_offsets: u64,
    /// Records of the log were lost, and nobody has made good for it since.
    pub(super) lacks_records: bool,
}

impl Coordinator {
    pub fn new(config: Config) -> Self {
        Self {
            config,
            groups: BTreeMap::new(),
            out: Out::default(),
            snapshot: Snapshot::Idle,
            pending: Pending::default(),
            bytes: 0,
            timers: BTreeSet::new(),
            next_expiry: Time::ZERO,
            expired_offsets: 0,
            lacks_records: false,
        }
    }

    /// Takes over one record of the log; in the order of the log.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        let key = Key::decode(key)?;
        self.out.since_snapshot += value.map_or(0, <[u8]>::len);
        let name = match &key {
            Key::Barrier => return Ok(()),
            Key::TakenOver => {
                self.lacks_records = false;
                return Ok(());
            }
            Key::Producer { producer } => {
                self.pending.load(*producer, value.map(decode).transpose()?.as_ref());
                return Ok(());
            }
            Key::Pending { producer, group, topic, partition } => {
                let place = (group.clone(), topic.clone(), *partition);
                self.pending.load_offset(*producer, place, value.map(decode).transpose()?);
                return Ok(());
            }
            Key::Classic { group } | Key::Consumer { group } => group,
            Key::Member { group, .. } | Key::Offset { group, .. } => group,
            Key::Share { group } | Key::ShareMember { group, .. } => group,
        };
        if value.is_none() && !self.groups.contains_key(name) {
            return Ok(());
        }
        let group = self.groups.entry(name.clone()).or_insert_with(|| Group::new(name, 0));
        match (&key, value) {
            (Key::Classic { .. }, Some(value)) => group.kind = Kind::Classic(Classic::load(name, decode(value)?)),
            (Key::Classic { .. }, None) if matches!(group.kind, Kind::Classic(_)) => {
                group.kind = Kind::Classic(Classic::new(name, 0));
            }
            (Key::Consumer { .. }, Some(value)) => {
                let value = decode(value)?;
                consumer_of(group).load(value);
            }
            (Key::Consumer { .. }, None) if matches!(group.kind, Kind::Consumer(_)) => {
                group.kind = Kind::Classic(Classic::new(name, 0));
            }
            (Key::Member { member, .. }, Some(value)) => {
                let value = decode(value)?;
                consumer_of(group).load_member(member, value);
            }
            (Key::Member { member, .. }, None) => {
                if let Kind::Consumer(consumer) = &mut group.kind {
                    consumer.drop_member(member);
                }
            }
            (Key::Share { .. }, Some(value)) => {
                let value = decode(value)?;
                share_of(group).load(value);
            }
            (Key::Share { .. }, None) if matches!(group.kind, Kind::Share(_)) => {
                group.kind = Kind::Classic(Classic::new(name, 0));
            }
            (Key::ShareMember { member, .. }, Some(value)) => {
                let value = decode(value)?;
                share_of(group).load_member(member, value);
            }
            (Key::ShareMember { member, .. }, None) => {
                if let Kind::Share(share) = &mut group.kind {
                    share.drop_member(member);
                }
            }
            (Key::Offset { group: name, topic, partition }, value) => {
                let value = value.map(decode).transpose()?;
                group.offsets.set(name, topic, *partition, value);
            }
            // Of a kind that the group was before.
            (Key::Classic { .. } | Key::Consumer { .. } | Key::Share { .. }, _) => {}
            (Key::Barrier | Key::TakenOver | Key::Pending { .. } | Key::Producer { .. }, _) => {}
        }
        if group.is_void() {
            self.groups.remove(key_group(&key));
        }
        Ok(())
    }

    /// Records of the log were lost: takes over offsets that were copied elsewhere before, by group, dated `wall` so that none is
    /// forgotten before its readers could come back.
    pub fn take_over(&mut self, wall: i64, copied: impl IntoIterator<Item = (String, Vec<Fetched>)>) {
        for (name, offsets) in copied {
            let group = self.groups.entry(name).or_insert_with_key(|name| Group::new(name, wall));
            group.offsets.take_over(&mut self.out, wall, &group.name, &offsets);
        }
        self.groups.retain(|_, group| !group.is_void());
        self.out.put_raw(Key::TakenOver.alone());
        self.lacks_records = false;
        self.out.flush();
    }

    /// The log has been read to its end: from here on it serves. Every member has a full session from now. `topics` are as new
    /// as they can be had.
    pub fn start(&mut self, now: Time, topics: &dyn Topics) {
        for (name, group) in &mut self.groups {
            group.offsets.settle(&mut self.out, topics, name);
        }
        self.groups.retain(|_, group| !group.is_void());
        self.out.flush();
        self.next_expiry = now + self.config.expiry_interval;
        for (name, group) in &mut self.groups {
            group.start(now, &self.config);
            self.bytes += group.bytes();
            group.armed = group.deadline();
            self.timers.extend(group.armed.map(|at| (at, name.clone())));
        }
    }

    /// `wall` is in milliseconds since the epoch.
    pub fn request(&mut self, now: Time, wall: i64, topics: &dyn Topics, ticket: Ticket, request: Request) {
        self.out.may_wait = request.is_of_membership();
        let request = match request {
            Request::Pend(r) => {
                self.pend((now, wall), topics, ticket, r, false);
                return self.end();
            }
            Request::End(end) => {
                self.end_transaction((now, wall), topics, ticket, &end);
                return self.end();
            }
            request => request,
        };
        match request.group().map(str::to_owned) {
            None => {
                let Request::List(filter) = &request else { return };
                let listed: Vec<Listed> = self.groups.values().filter_map(|group| group.list(filter)).collect();
                self.out.answer(ticket, Response::List(listed));
            }
            Some(name) => {
                let stable = matches!(&request, Request::Fetch(fetch) if fetch.stable);
                self.group_request(now, wall, topics, ticket, request, &name);
                if stable && let Some(Response::Fetch(Ok(fetched))) = self.out.last_answer() {
                    for at in fetched {
                        at.unstable = self.pending.holds(&name, &at.topic, at.partition);
                    }
                }
            }
        }
        self.end();
    }

    fn group_request(
        &mut self,
        now: Time,
        wall: i64,
        topics: &dyn Topics,
        ticket: Ticket,
        request: Request,
        name: &str,
    ) {
        if let Request::ShareHeartbeat(r) = &request
            && let Err(refused) = r.validate()
        {
            return self.out.answer(ticket, Response::ShareHeartbeat(Err(refused)));
        }
        let creates = match &request {
            Request::ShareHeartbeat(r) => r.epoch == super::JOIN_EPOCH,
            Request::ShareDescribe { create, .. } => *create,
            Request::Join(r) => r.who.member.is_empty(),
            Request::Commit(r) | Request::MirrorOffsets(r, _) => r.generation < 0,
            Request::ConsumerHeartbeat(r) => r.epoch == super::JOIN_EPOCH,
            _ => false,
        };
        // Kafka lets offsets of a nameless group be kept, and the group be described and deleted.
        if name.is_empty()
            && !matches!(
                request,
                Request::Commit(_) | Request::Fetch(_) | Request::Describe { .. } | Request::Delete { .. }
            )
        {
            let response = match request {
                Request::ConsumerHeartbeat(_) => Response::ConsumerHeartbeat(Err(super::Refused {
                    code: ErrorCode::InvalidRequest,
                    message: "the group id is empty".to_owned(),
                })),
                _ => request.refuse(ErrorCode::InvalidGroupId),
            };
            return self.out.answer(ticket, response);
        }
        if self.bytes >= self.config.state_bytes_max && creates {
            return self.out.answer(ticket, request.refuse(ErrorCode::CoordinatorUnavailable));
        }
        if !self.groups.contains_key(name) {
            if !creates {
                return self.out.answer(ticket, absent(&request, topics));
            }
            if self.groups.len() >= self.config.groups_max {
                return self.out.answer(ticket, request.refuse(ErrorCode::CoordinatorUnavailable));
            }
            self.ensure_group(name, wall);
        }
        self.on_group(now, wall, topics, name, |group, cx| group.handle(cx, ticket, request));
    }

    pub(super) fn ensure_group(&mut self, name: &str, wall: i64) {
        if !self.groups.contains_key(name) {
            let group = Group::new(name, wall);
            self.bytes += group.bytes();
            self.groups.insert(name.to_owned(), group);
        }
    }

    /// Does something with a group, and keeps what is known about it up to date.
    pub(super) fn on_group(
        &mut self,
        now: Time,
        wall: i64,
        topics: &dyn Topics,
        name: &str,
        act: impl FnOnce(&mut Group, &mut Cx<'_>),
    ) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let before = group.bytes();
        let mut cx = Cx { now, wall, config: &self.config, topics, out: &mut self.out };
        act(group, &mut cx);
        self.bytes = self.bytes + group.bytes() - before;
        let due = group.deadline();
        // A later deadline is found when the earlier one has come: most heartbeats move no timer.
        if due.is_some_and(|at| group.armed.is_none_or(|armed| at < armed)) {
            if let Some(armed) = group.armed.take() {
                self.timers.remove(&(armed, name.to_owned()));
            }
            group.armed = due;
            self.timers.extend(due.map(|at| (at, name.to_owned())));
        }
        if group.is_void() {
            self.drop_group(name);
        }
    }

    fn drop_group(&mut self, name: &str) {
        if let Some(group) = self.groups.remove(name) {
            self.bytes -= group.bytes();
            if let Some(armed) = group.armed {
                self.timers.remove(&(armed, group.name));
            }
        }
    }

    /// Whether records of the log were lost, and nobody has made good for it since: see [`take_over`](Self::take_over).
    pub fn lacks_records(&self) -> bool {
        self.lacks_records
    }

    /// All appends up to `seq` are committed.
    pub fn on_committed(&mut self, seq: Seq) {
        self.out.on_committed(seq);
        self.end();
    }

    /// When [`tick`](Self::tick) is due.
    pub fn deadline(&self) -> Time {
        self.timers.first().map_or(self.next_expiry, |(at, _)| (*at).min(self.next_expiry))
    }

    /// `ages` is the clock by which offsets expire: it may be behind `wall`, by which they are dated.
    pub fn tick(&mut self, now: Time, wall: i64, ages: i64, topics: &dyn Topics) {
        // Nobody asked for what time changes.
        self.out.may_wait = true;
        while let Some((at, name)) = self.timers.pop_first() {
            if at > now {
                self.timers.insert((at, name));
                break;
            }
            if let Some(group) = self.groups.get_mut(&name) {
                group.armed = None;
            }
            self.on_group(now, wall, topics, &name, |group, cx| group.tick(cx));
        }
        if self.next_expiry <= now {
            self.next_expiry = now + self.config.expiry_interval;
            self.expire(now, ages, topics);
        }
        self.end();
    }

    fn expire(&mut self, now: Time, wall: i64, topics: &dyn Topics) {
        self.pending.expire(&mut self.out, wall);
        let names: Vec<String> = self.groups.keys().cloned().collect();
        for name in names {
            let (mut over, mut expired) = (false, 0);
            self.on_group(now, wall, topics, &name, |group, cx| over = group.expire(cx, &mut expired));
            self.expired_offsets += expired;
            if over {
                self.drop_group(&name);
            }
            self.out.split(PIECE);
        }
    }

    /// The number of offsets that have expired since the last call.
    pub fn take_expired_offsets(&mut self) -> u64 {
        std::mem::take(&mut self.expired_offsets)
    }

    pub(super) fn end(&mut self) {
        self.out.flush();
        self.snapshot_step();
    }

    pub fn poll(&mut self) -> Option<Effect<Response>> {
        self.out.poll()
    }

    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Encoded size of the live state.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

fn consumer_of(group: &mut Group) -> &mut Consumer {
    if !matches!(group.kind, Kind::Consumer(_)) {
        group.kind = Kind::Consumer(Consumer::new(&group.name, 0));
    }
    match &mut group.kind {
        Kind::Consumer(consumer) => consumer,
        Kind::Classic(_) | Kind::Share(_) => unreachable!("just made"),
    }
}

fn share_of(group: &mut Group) -> &mut Share {
    if !matches!(group.kind, Kind::Share(_)) {
        group.kind = Kind::Share(Share::new(&group.name, 0));
    }
    match &mut group.kind {
        Kind::Share(share) => share,
        Kind::Classic(_) | Kind::Consumer(_) => unreachable!("just set"),
    }
}

fn key_group(key: &Key) -> &str {
    match key {
        Key::Classic { group } | Key::Consumer { group } => group,
        Key::Member { group, .. } | Key::Offset { group, .. } => group,
        Key::Share { group } | Key::ShareMember { group, .. } => group,
        Key::Barrier | Key::TakenOver | Key::Pending { .. } | Key::Producer { .. } => "",
    }
}

/// The answer about a group that does not exist.
fn absent(request: &Request, topics: &dyn Topics) -> Response {
    match request {
        Request::Leave(r) => Response::Leave(Ok(vec![Err(ErrorCode::UnknownMember); r.members.len()])),
        Request::Commit(r) if r.knows_epochs => request.refuse(ErrorCode::UnknownGroup),
        Request::Commit(_) => request.refuse(ErrorCode::IllegalGeneration),
        // Nothing is committed: no error, and no offset.
        Request::Fetch(r) => {
            Response::Fetch(Ok(super::offsets::Offsets::default().fetch(topics, r.partitions.as_deref(), false)))
        }
        Request::Describe { group } => Response::Describe(super::Described::failed(group, None)),
        Request::Join(_) | Request::Sync(_) | Request::Heartbeat(_) => request.refuse(ErrorCode::UnknownMember),
        Request::ConsumerHeartbeat(r) => Response::ConsumerHeartbeat(Err(super::Refused {
            code: ErrorCode::UnknownGroup,
            message: format!("there is no group {:?}", r.group),
        })),
        // After the loss of the log, this makes the member join again. UnknownGroup would be fatal to it.
        Request::ShareHeartbeat(r) => Response::ShareHeartbeat(Err(super::Refused {
            code: ErrorCode::UnknownMember,
            message: format!("there is no group {:?}: join again with epoch 0", r.group),
        })),
        _ => request.refuse(ErrorCode::UnknownGroup),
    }
}
