use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use esker_types::{PartitionId, Time, TopicId};

use crate::ask::Question;
use crate::groups::{
    Commit, CommitOffset, Config, ConsumerHeartbeat, Coordinator, Fetch, Heartbeat, Identity, Join, Partitions,
    Request, Response, Subscriber, SyncGroup, Times, Topics,
};
use crate::machine::{Append, Effect, KeyedRecord, Tag, Ticket};

/// Topics by name; the id is made of the name.
#[derive(Default)]
pub struct FakeTopics {
    pub counts: BTreeMap<String, u32>,
    /// How often each was deleted.
    pub lives: BTreeMap<String, u64>,
    /// Since when each has records, milliseconds since the epoch.
    pub written: BTreeMap<String, i64>,
    /// The copy of the metadata knows no partition from this one on.
    pub unheard: Option<PartitionId>,
    pub revision: u64,
    /// Of all groups.
    pub times: Times,
    /// There is a gateway that knows no groups of both protocols.
    pub old_gateways: bool,
    /// Principals, each with a topic that it may not describe.
    pub denied: Vec<(&'static str, &'static str)>,
    /// Topics to which every share group has a subscription.
    pub shared: Vec<TopicId>,
    /// All topics are deleted and in their grace period.
    pub trashed: bool,
}

pub fn topic_id(name: &str) -> TopicId {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    TopicId(id)
}

impl FakeTopics {
    pub fn delete(&mut self, name: &str) {
        self.counts.remove(name).expect("it is there");
        *self.lives.entry(name.to_owned()).or_default() += 1;
        self.revision += 1;
    }

    /// Deletes the topic, and makes it anew.
    pub fn renew(&mut self, name: &str) {
        let count = self.counts[name];
        self.delete(name);
        self.counts.insert(name.to_owned(), count);
    }

    fn first(&self, name: &str) -> u64 {
        let life = self.lives.get(name).copied().unwrap_or_default();
        1_000_000 * (life + 1) + 1_000 * u64::from(name.as_bytes()[0])
    }
}

impl Topics for FakeTopics {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        self.counts.get(name).map(|count| (topic_id(name), *count))
    }

    fn name(&self, id: TopicId) -> Option<String> {
        self.counts.keys().find(|name| topic_id(name) == id).cloned()
    }

    fn partition(&self, topic: &str, index: i32) -> Option<PartitionId> {
        let index =
            u32::try_from(index).ok().filter(|index| self.counts.get(topic).is_some_and(|count| index < count))?;
        Some(PartitionId(self.first(topic) + u64::from(index)))
    }

    fn is_gone(&self, partition: PartitionId) -> bool {
        let of = |(name, count): (&String, &u32)| {
            (self.first(name)..self.first(name) + u64::from(*count)).contains(&partition.0)
        };
        self.unheard.is_none_or(|unheard| partition < unheard) && !self.counts.iter().any(of)
    }

    fn is_hidden(&self, _: &str, _: PartitionId) -> bool {
        self.trashed
    }

    fn is_trashed(&self, _: PartitionId) -> bool {
        self.trashed
    }

    fn first_written(&self, partition: PartitionId) -> Option<i64> {
        let of = |name: &&String| (self.first(name)..self.first(name) + 1_000).contains(&partition.0);
        self.counts.keys().find(of).and_then(|name| self.written.get(name)).copied()
    }

    fn each(&self, f: &mut dyn FnMut(&str, TopicId, u32)) {
        self.counts.iter().for_each(|(name, count)| f(name, topic_id(name), *count));
    }

    fn may_describe(&self, subscriber: &Subscriber, topic: &str) -> bool {
        match subscriber {
            Subscriber::Unrestricted => true,
            Subscriber::Principal { name, .. } => !self.denied.iter().any(|(who, what)| who == name && *what == topic),
        }
    }

    fn acls_hash(&self) -> u64 {
        esker_types::checksum::chain(0, format!("{:?}", self.denied).as_bytes())
    }

    fn revision(&self) -> u64 {
        self.revision
    }

    fn stores_assignment_epochs(&self) -> bool {
        !self.old_gateways
    }

    fn protocols_mix(&self) -> bool {
        !self.old_gateways
    }

    fn times(&self, _: &str) -> Times {
        self.times
    }

    fn shares(&self, _: &str, topic: Option<TopicId>) -> bool {
        self.shared.iter().any(|shared| topic.is_none_or(|topic| topic == *shared))
    }
}

/// A coordinator with a log that commits when it is told to, and that may be cut and read again.
pub struct World {
    pub coordinator: Coordinator,
    pub config: Config,
    pub topics: FakeTopics,
    pub now: Time,
    pub wall: i64,
    /// Committed appends, then those under way.
    pub log: Vec<Append>,
    pub committed: usize,
    /// Where the log starts, in appends.
    pub log_start: usize,
    /// Appends of the present coordinator begin here.
    first: usize,
    /// Commit at once.
    pub prompt: bool,
    answers: BTreeMap<Ticket, Response>,
    tickets: Ticket,
    /// What it wants to know from elsewhere.
    pub asked: Vec<(Tag, Question)>,
}

impl World {
    pub fn new(config: Config) -> Self {
        let mut topics = FakeTopics::default();
        topics.counts.insert("t".to_owned(), 6);
        topics.counts.insert("u".to_owned(), 3);
        let mut coordinator = Coordinator::new(config.clone());
        coordinator.start(Time::ZERO, &topics);
        Self {
            coordinator,
            config,
            topics,
            now: Time::ZERO,
            wall: 1_000_000,
            log: Vec::new(),
            committed: 0,
            log_start: 0,
            first: 0,
            prompt: true,
            answers: BTreeMap::new(),
            tickets: 0,
            asked: Vec::new(),
        }
    }

    /// Without the wait before a group's first generation.
    pub fn eager() -> Self {
        Self::new(Config { initial_rebalance_delay: Duration::ZERO, ..Config::default() })
    }

    pub fn send(&mut self, request: Request) -> Ticket {
        self.tickets += 1;
        let ticket = self.tickets;
        self.coordinator.request(self.now, self.wall, &self.topics, ticket, request);
        self.settle();
        ticket
    }

    pub fn answer(&mut self, ticket: Ticket) -> Option<Response> {
        self.answers.remove(&ticket)
    }

    /// The answer of a request that is answered at once.
    pub fn ask(&mut self, request: Request) -> Response {
        let ticket = self.send(request);
        self.answer(ticket).expect("answered at once")
    }

    /// The same when commits are held back.
    pub fn ask_committed(&mut self, request: Request) -> Response {
        let ticket = self.send(request);
        while self.committed < self.log.len() {
            self.commit(1);
        }
        self.answer(ticket).expect("answered when all is committed")
    }

    /// Lets time pass, timers included.
    pub fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        loop {
            let due = self.coordinator.deadline().max(self.now);
            let next = due.min(until);
            self.wall += next.since(self.now).as_millis() as i64;
            self.now = next;
            if due > until {
                return;
            }
            self.coordinator.tick(self.now, self.wall, self.wall, &self.topics);
            self.settle();
            assert!(self.coordinator.deadline() > self.now, "a tick leaves nothing that is due");
        }
    }

    /// Commits the next `count` appends.
    pub fn commit(&mut self, count: usize) {
        let upto = (self.committed + count).min(self.log.len());
        while self.committed < upto {
            self.committed += 1;
            self.coordinator.on_committed((self.committed - self.first) as u64);
            self.collect();
        }
    }

    pub fn settle(&mut self) {
        self.collect();
        while self.prompt && self.committed < self.log.len() {
            self.commit(1);
        }
    }

    fn collect(&mut self) {
        while let Some(effect) = self.coordinator.poll() {
            match effect {
                Effect::Append(append) => {
                    assert_eq!(append.seq as usize, self.log.len() - self.first + 1, "appends are numbered in order");
                    assert!(!append.records.is_empty());
                    self.log.push(append);
                }
                Effect::Answer { ticket, response } => {
                    assert!(self.answers.insert(ticket, response).is_none(), "one answer per request");
                }
                Effect::Ask { tag, question } => self.asked.push((tag, question)),
                Effect::LogStart(seq) => self.log_start = self.first + seq as usize - 1,
            }
        }
    }

    /// The coordinator is gone, with all that was not committed but `survivors` of the appends under way.
    pub fn crash(&mut self, survivors: usize) {
        self.log.truncate(self.committed + survivors);
        self.committed = self.log.len();
        self.first = self.log.len();
        self.answers.clear();
        self.coordinator = self.replayed(self.log_start);
        self.coordinator.start(self.now, &self.topics);
        self.settle();
    }

    /// Goes on with another coordinator, which may have appended already.
    pub fn take_up(&mut self, coordinator: Coordinator) {
        self.first = self.log.len();
        self.coordinator = coordinator;
        self.settle();
    }

    /// What a reader of the log from `from` on has.
    pub fn replayed(&self, from: usize) -> Coordinator {
        let mut coordinator = Coordinator::new(self.config.clone());
        for KeyedRecord { key, value } in self.log[from..].iter().flat_map(|append| &append.records) {
            coordinator.replay(key, value.as_deref()).expect("readable");
        }
        coordinator
    }
}

pub fn member(id: &str) -> Identity {
    Identity { member: id.to_owned(), instance: None }
}

pub fn instance(id: &str, instance: &str) -> Identity {
    Identity { member: id.to_owned(), instance: Some(instance.to_owned()) }
}

/// A join of an old client, which is given its id and its place in one go.
pub fn join(group: &str, who: Identity) -> Join {
    static FRESH: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(1);
    let mut fresh = [0; 16];
    fresh[..8].copy_from_slice(&FRESH.fetch_add(1, std::sync::atomic::Ordering::Relaxed).to_le_bytes());
    Join {
        group: group.to_owned(),
        who,
        client_id: "c".to_owned(),
        client_host: "/h".to_owned(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_secs(60),
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"))],
        knows_member_ids: false,
        knows_skip: false,
        fresh,
    }
}

pub fn sync(group: &str, who: Identity, generation: i32, assignments: Vec<(String, Bytes)>) -> Request {
    let group = group.to_owned();
    Request::Sync(SyncGroup { group, who, generation, protocol_type: None, protocol: None, assignments })
}

pub fn heartbeat(group: &str, who: Identity, generation: i32) -> Request {
    Request::Heartbeat(Heartbeat { group: group.to_owned(), who, generation })
}

pub fn commit(group: &str, who: Identity, generation: i32, partition: i32, offset: i64) -> Request {
    Request::Commit(Commit {
        group: group.to_owned(),
        who,
        generation,
        knows_epochs: true,
        retention: None,
        offsets: vec![CommitOffset {
            topic: "t".to_owned(),
            partition,
            offset,
            leader_epoch: 3,
            metadata: "m\u{e9}".to_owned(),
        }],
    })
}

pub fn fetch(group: &str, partition: i32) -> Request {
    let partitions = Some(vec![("t".to_owned(), partition)]);
    Request::Fetch(Fetch { group: group.to_owned(), member: None, partitions, stable: false, trashed: false })
}

/// The offset in the answer to [`fetch`].
pub fn fetched(response: Response) -> i64 {
    match response {
        Response::Fetch(Ok(found)) => found[0].offset,
        other => panic!("{other:?}"),
    }
}

pub fn beat(group: &str, who: Identity, epoch: i32) -> ConsumerHeartbeat {
    let joins = epoch == 0;
    ConsumerHeartbeat {
        group: group.to_owned(),
        who,
        subscriber: Subscriber::Unrestricted,
        epoch,
        rack: None,
        client_id: "c".to_owned(),
        client_host: "/h".to_owned(),
        rebalance_timeout: joins.then_some(Duration::from_secs(30)),
        topics: joins.then(|| vec!["t".to_owned()]),
        regex: None,
        assignor: None,
        owned: joins.then(Partitions::new),
        fresh: [9; 16],
    }
}
