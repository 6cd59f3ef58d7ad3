//! One coordinator whose log and partitions the test plays.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_types::{AllRules, Epoch, ErrorCode, PartitionId, ProducerId, Time};

use super::*;
use crate::ask::{Answer, End as Ending, Enrol, Question};
use crate::machine::{Effect, KeyedRecord, Machine, Tag};

struct Desk {
    coordinator: Coordinator<AllRules>,
    log: Vec<KeyedRecord>,
    now: Time,
    asked: Vec<(Tag, Ending)>,
    answers: BTreeMap<u64, Response>,
    ticket: u64,
}

impl Desk {
    fn new(log: Vec<KeyedRecord>) -> Self {
        let config = Config { snapshot_bytes: 600, ..Config::default() };
        let mut coordinator = Coordinator::new(config);
        log.iter().for_each(|record| coordinator.replay(&record.key, record.value.as_deref()).expect("its own"));
        Machine::start(&mut coordinator, Time::ZERO, Epoch(1));
        let (asked, answers) = (Vec::new(), BTreeMap::new());
        let mut desk = Self { coordinator, log, now: Time::ZERO, asked, answers, ticket: 0 };
        desk.carry_out(true);
        desk
    }

    fn carry_out(&mut self, commit: bool) {
        let mut last = 0;
        loop {
            match Machine::poll(&mut self.coordinator) {
                Some(Effect::Append(append)) => {
                    self.log.extend(append.records);
                    last = append.seq;
                }
                Some(Effect::Answer { ticket, response }) => _ = self.answers.insert(ticket, response),
                Some(Effect::Ask { tag, question: Question::End(end) }) => self.asked.push((tag, end)),
                Some(Effect::Ask { question, .. }) => panic!("{question:?}"),
                Some(Effect::LogStart(_)) => {}
                None if last > 0 && commit => Machine::on_committed(&mut self.coordinator, std::mem::take(&mut last)),
                None => return,
            }
        }
    }

    /// None: it is answered later.
    fn ask(&mut self, request: Request) -> Option<Response> {
        self.ticket += 1;
        Machine::request(&mut self.coordinator, self.now, 1_000, self.ticket, request);
        self.carry_out(true);
        self.answers.remove(&self.ticket)
    }

    fn init(&mut self, had: Option<Identity>, connection: u64) -> Response {
        let init = Init { id: "a".to_owned(), timeout_ms: 1_000, had, fresh: ProducerId(70 + connection), connection };
        self.ask(Request::Init(init)).expect("at once")
    }

    fn join(&mut self, identity: Identity, partition: u64) -> Option<Response> {
        let join = Join { id: "a".to_owned(), identity, partitions: vec![PartitionId(partition)], connection: 9 };
        self.ask(Request::Join(join))
    }

    fn end(&mut self, identity: Identity, commit: bool, raises: bool) -> Response {
        let end = End { id: "a".to_owned(), identity, commit, raises, fresh: ProducerId(99), connection: 9 };
        self.ask(Request::End(end)).expect("at once")
    }

    fn enrol(&mut self, identity: Identity, partition: u64, joins: bool) -> Option<Response> {
        let Identity { producer, epoch } = identity;
        self.ask(Request::Enrol(Enrol { id: "a".into(), producer, epoch, partition: PartitionId(partition), joins }))
    }

    /// Every partition writes its marker.
    fn markers(&mut self) -> Vec<Ending> {
        let asked = std::mem::take(&mut self.asked);
        for (tag, _) in &asked {
            Machine::answered(&mut self.coordinator, self.now, 1_000, *tag, Answer::Ended);
            self.carry_out(true);
        }
        asked.into_iter().map(|(_, end)| end).collect()
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now + Duration::from_millis(ms);
        Machine::tick(&mut self.coordinator, self.now, 1_000, 1_000);
        self.carry_out(true);
    }

    fn state(&mut self) -> &'static str {
        match self.ask(Request::Describe { id: "a".to_owned() }) {
            Some(Response::Described(Some(described))) => described.state,
            other => panic!("{other:?}"),
        }
    }
}

fn identity(response: &Response) -> Identity {
    match response {
        Response::Identity(Ok(identity)) => *identity,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_commit_is_counted_when_it_is_decided_and_is_in_flight_until_its_markers_are_acked() {
    let commits = |desk: &mut Desk| match desk.ask(Request::Commits) {
        Some(Response::Commits(Ok(commits))) => (commits.decided, commits.in_flight),
        other => panic!("{other:?}"),
    };
    let mut desk = Desk::new(Vec::new());
    let producer = identity(&desk.init(None, 1));
    desk.join(producer, 1);
    desk.end(producer, false, false);
    assert_eq!(commits(&mut desk), (0, false), "an abort does not change what consumers receive");
    desk.markers();
    desk.join(producer, 1);
    desk.end(producer, true, false);
    assert_eq!(commits(&mut desk), (1, true));
    assert_eq!(commits(&mut Desk::new(desk.log.clone())), (0, true), "after a reload");
    desk.markers();
    assert_eq!(commits(&mut desk), (1, false));
}

fn refused(code: ErrorCode) -> Response {
    Response::Identity(Err(code))
}

fn enrolled(number: i32) -> Option<Response> {
    Some(Response::Enrolled(Ok(number)))
}

#[test]
fn a_transaction_of_an_older_client_from_its_begin_to_its_end() {
    let mut desk = Desk::new(Vec::new());
    let me = identity(&desk.init(None, 1));
    assert_eq!((me.producer, me.epoch), (ProducerId(71), 0));
    assert_eq!(desk.enrol(me, 5, false), Some(Response::Enrolled(Err(ErrorCode::InvalidTransactionState))));
    assert_eq!(desk.join(me, 5), enrolled(1));
    assert_eq!(desk.enrol(me, 5, false), enrolled(1));
    assert_eq!(desk.enrol(me, 6, false), Some(Response::Enrolled(Err(ErrorCode::InvalidTransactionState))));
    assert_eq!(identity(&desk.end(me, true, false)), me);
    assert_eq!(identity(&desk.end(me, true, false)), me, "it asks again");
    assert_eq!(desk.end(me, false, false), refused(ErrorCode::InvalidTransactionState));
    assert_eq!(desk.join(me, 6), None, "it waits for the markers");
    let end = |partition, number, commit| {
        let partition = PartitionId(partition);
        Ending { partition, producer: me.producer, epoch: 0, next_epoch: 0, number, commit }
    };
    assert_eq!(desk.markers(), [end(5, 1, true)]);
    assert_eq!(desk.answers.pop_last().map(|(_, answer)| answer), enrolled(2));
    assert_eq!(identity(&desk.end(me, false, false)), me);
    assert_eq!(desk.markers(), [end(6, 2, false)]);
    assert_eq!(desk.state(), "CompleteAbort");
    assert_eq!(desk.join(me, 6), enrolled(3));
    assert_eq!(desk.join(me, 7), enrolled(3));
    desk.end(me, true, false);
    assert_eq!(desk.join(me, 8), None);
    desk.pass(1_000);
    let late = desk.answers.pop_last().map(|(_, answer)| answer);
    assert_eq!(late, Some(Response::Enrolled(Err(ErrorCode::ConcurrentTransactions))));
    assert_eq!(desk.markers(), [end(6, 3, true), end(7, 3, true)]);
}

#[test]
fn newer_clients_go_on_under_the_next_epoch() {
    let mut desk = Desk::new(Vec::new());
    let me = identity(&desk.init(None, 1));
    assert_eq!(desk.enrol(me, 5, true), enrolled(1));
    let next = identity(&desk.end(me, true, true));
    assert_eq!(next, Identity { epoch: 1, ..me });
    assert_eq!(identity(&desk.end(me, true, true)), next, "asked again");
    let early = desk.end(next, false, true);
    assert_eq!(early, refused(ErrorCode::ConcurrentTransactions), "the one before has no marker yet");
    let marker = desk.markers().pop().expect("one partition");
    assert_eq!((marker.epoch, marker.next_epoch, marker.number), (0, 1, 1));
    assert_eq!(desk.enrol(me, 5, true), Some(Response::Enrolled(Err(ErrorCode::ProducerFenced))));
    assert_eq!(desk.enrol(next, 5, true), enrolled(1), "numbers begin anew");
    assert_eq!(desk.end(Identity { epoch: 7, ..me }, true, true), refused(ErrorCode::ProducerFenced));
}

#[test]
fn who_takes_an_id_over_shuts_out_the_one_before() {
    let mut desk = Desk::new(Vec::new());
    let old = identity(&desk.init(None, 1));
    desk.join(old, 5);
    assert_eq!(desk.init(None, 10), refused(ErrorCode::ConcurrentTransactions), "the open one is taken back first");
    let marker = desk.markers().pop().expect("one partition");
    assert_eq!((marker.commit, marker.next_epoch), (false, 1));
    let new = identity(&desk.init(None, 10));
    assert_eq!(new, Identity { epoch: 2, ..old });
    assert_eq!(desk.join(old, 5), Some(Response::Late), "its connection is older");
    for epoch in [0, 1] {
        let before = Identity { epoch, ..old };
        assert_eq!(desk.init(Some(before), 11), refused(ErrorCode::ProducerFenced), "it must not become the new one");
    }
    let newer = identity(&desk.init(Some(new), 11));
    assert_eq!(newer.epoch, 3);
    assert_eq!(identity(&desk.init(Some(new), 11)), newer, "asked again");
}

#[test]
fn a_transaction_that_takes_too_long_is_taken_back() {
    let mut desk = Desk::new(Vec::new());
    let me = identity(&desk.init(None, 1));
    desk.join(me, 5);
    desk.pass(999);
    assert_eq!(desk.state(), "Ongoing");
    desk.pass(1);
    assert_eq!(desk.state(), "PrepareAbort");
    assert_eq!(desk.end(me, true, false), refused(ErrorCode::ProducerFenced));
    // A coordinator that takes over goes on with it.
    let mut desk = Desk::new(desk.log);
    assert_eq!(desk.markers().len(), 1);
    assert_eq!(desk.state(), "CompleteAbort");
    assert_eq!(desk.end(me, true, true), refused(ErrorCode::ProducerFenced));
    assert_eq!(identity(&desk.init(None, 10)).epoch, 2);
}

#[test]
fn nothing_leaves_before_it_is_in_the_log() {
    let mut desk = Desk::new(Vec::new());
    let me = identity(&desk.init(None, 1));
    desk.join(me, 5);
    let end =
        End { id: "a".to_owned(), identity: me, commit: true, raises: false, fresh: ProducerId(9), connection: 9 };
    desk.coordinator.request(desk.now, 1, 77, Request::End(end));
    desk.carry_out(false);
    assert!(desk.asked.is_empty() && desk.answers.is_empty());
}

#[test]
fn epochs_that_are_used_up_give_a_new_producer_id() {
    let mut desk = Desk::new(Vec::new());
    let mut me = identity(&desk.init(None, 1));
    while me.epoch < i16::MAX - 1 {
        me = identity(&desk.init(Some(me), 1));
    }
    desk.enrol(me, 5, true);
    let next = identity(&desk.end(me, true, true));
    assert_eq!(next, Identity { producer: ProducerId(99), epoch: 0 });
    assert_eq!(desk.markers().pop().map(|end| (end.epoch, end.next_epoch)), Some((i16::MAX - 1, i16::MAX)));
}

#[test]
fn idle_ids_are_forgotten_and_snapshots_keep_the_rest() {
    let mut desk = Desk::new(Vec::new());
    for connection in 0..50 {
        identity(&desk.init(None, connection));
    }
    let before = desk.state();
    assert_eq!(Desk::new(desk.log.clone()).state(), before);
    desk.now = desk.now + Duration::from_secs(601);
    Machine::tick(&mut desk.coordinator, desk.now, 1, 1_000 + 8 * 24 * 3_600_000);
    desk.carry_out(true);
    assert_eq!((desk.coordinator.ids(), desk.coordinator.bytes()), (0, 0));
    assert_eq!(Desk::new(desk.log).coordinator.ids(), 0);
}
