//! Clients of both protocols in one group, under random joins, leaves, silence, lost answers and crashes.

use std::collections::BTreeSet;
use std::time::Duration;

use esker_kafka::{member_assignment, write_member_assignment};
use esker_types::ErrorCode;
use esker_types::random::Rng;

use super::world::{World, beat, heartbeat, join, member, sync, topic_id};
use crate::groups::{Config, LEAVE_EPOCH, Leave, Partitions, Request, Response};
use crate::machine::{Effect, Ticket};

/// One that speaks the classic protocol gives up all that it reads before it joins again.
#[derive(Default)]
struct Client {
    classic: bool,
    id: String,
    /// Epoch or generation; 0: it must join.
    epoch: i32,
    synced: bool,
    /// Members to assign to, as leader.
    members: Vec<String>,
    held: BTreeSet<i32>,
    waits: Option<Ticket>,
}

struct Model {
    world: World,
    random: Rng,
    clients: Vec<Client>,
    names: u32,
    takes: usize,
    mixed: usize,
}

const PARTITIONS: i32 = 6;

impl Model {
    fn new(seed: u64) -> Self {
        let config = Config { snapshot_bytes: 3000, initial_rebalance_delay: Duration::ZERO, ..Config::default() };
        let mut world = World::new(config);
        world.prompt = false;
        let clients = (0..4).map(|n| Client { classic: n < 2, ..Client::default() }).collect();
        Self { world, random: Rng::new(seed), clients, names: 0, takes: 0, mixed: 0 }
    }

    fn step(&mut self) {
        let index = self.random.below(self.clients.len() as u64) as usize;
        match self.random.below(28) {
            0 => self.crash(),
            1 => self.world.pass(Duration::from_millis(self.random.below(9_000))),
            // The process dies, and another one takes its place that may be of the other kind.
            2 => self.renew(index),
            3 => {
                self.leave(index);
                self.renew(index);
            }
            // The answer gets lost: the client repeats itself, or begins anew.
            4 => self.clients[index].waits = None,
            5..=12 => {
                let some = self.random.below(4) as usize;
                self.world.commit(some);
            }
            _ => self.go_on(index),
        }
        self.collect();
    }

    fn renew(&mut self, index: usize) {
        let classic = self.random.below(2) == 0;
        self.clients[index] = Client { classic, ..Client::default() };
    }

    fn leave(&mut self, index: usize) {
        let client = &self.clients[index];
        let members = vec![member(&client.id)];
        match client.classic {
            _ if client.epoch == 0 => return,
            true => self.world.send(Request::Leave(Leave { group: "g".into(), members })),
            false => self.world.send(Request::ConsumerHeartbeat(beat("g", member(&client.id), LEAVE_EPOCH))),
        };
    }

    fn go_on(&mut self, index: usize) {
        let client = &mut self.clients[index];
        if client.waits.is_some() {
            return;
        }
        let request = match client.classic {
            true => classic_request(client),
            false => {
                if client.id.is_empty() {
                    self.names += 1;
                    client.id = format!("m{}", self.names);
                }
                let mut request = beat("g", member(&client.id), client.epoch);
                let owned = Partitions::from([(topic_id("t"), client.held.iter().copied().collect())]);
                request.owned = Some(if client.epoch == 0 { Partitions::new() } else { owned });
                request.topics = Some(vec!["t".to_owned()]);
                request.rebalance_timeout = Some(Duration::from_secs(30));
                Request::ConsumerHeartbeat(request)
            }
        };
        client.waits = Some(self.world.send(request));
    }

    fn collect(&mut self) {
        for index in 0..self.clients.len() {
            let Some(response) = self.clients[index].waits.and_then(|ticket| self.world.answer(ticket)) else {
                continue;
            };
            let client = &mut self.clients[index];
            client.waits = None;
            let failed = match response {
                Response::ConsumerHeartbeat(Ok(beat)) => {
                    client.epoch = beat.epoch;
                    if let Some(assignment) = beat.assignment {
                        client.held = assignment.values().flatten().copied().collect();
                    }
                    None
                }
                Response::Join(Ok(joined)) => {
                    (client.epoch, client.synced) = (joined.generation, false);
                    let members = joined.members.into_iter().map(|other| other.who.member);
                    client.members = if joined.leader == joined.member { members.collect() } else { Vec::new() };
                    client.id = joined.member;
                    None
                }
                Response::Sync(Ok(synced)) => {
                    let topics = member_assignment(synced.assignment).expect("as consumers write it");
                    client.held = topics.into_iter().flat_map(|(_, held)| held).collect();
                    client.synced = true;
                    None
                }
                Response::Heartbeat(Ok(())) => None,
                Response::ConsumerHeartbeat(Err(refused)) => Some(refused.code),
                Response::Join(Err(refused)) => Some(refused.code),
                Response::Sync(Err(code)) | Response::Heartbeat(Err(code)) => Some(code),
                other => panic!("{other:?}"),
            };
            match failed {
                None => self.check(index),
                Some(code) => self.begin_anew(index, code),
            }
        }
    }

    fn begin_anew(&mut self, index: usize, code: ErrorCode) {
        let client = &mut self.clients[index];
        let known = match client.classic {
            true => [ErrorCode::UnknownMember, ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration],
            false => [ErrorCode::UnknownMember, ErrorCode::FencedMemberEpoch, ErrorCode::UnknownGroup],
        };
        assert!(known.contains(&code), "{code:?}");
        client.held.clear();
        client.epoch = 0;
        if client.classic && code == ErrorCode::UnknownMember {
            client.id.clear();
        }
    }

    /// Nobody else that is still a member owns what this client just learned that it owns.
    fn check(&mut self, index: usize) {
        let (members, mixed) = self.members();
        self.mixed += usize::from(mixed);
        let client = &self.clients[index];
        self.takes += client.held.len();
        for (_, other) in self.clients.iter().enumerate().filter(|(n, _)| *n != index) {
            if members.contains(&other.id) && other.epoch > 0 && members.contains(&client.id) {
                let both: Vec<&i32> = client.held.intersection(&other.held).collect();
                assert!(both.is_empty(), "{} and {} both own {both:?}", client.id, other.id);
            }
        }
    }

    /// As the coordinator sees it now, and whether they speak both protocols.
    fn members(&self) -> (BTreeSet<String>, bool) {
        let mut replayed = self.world.replayed(self.world.log_start);
        replayed.start(self.world.now, &self.world.topics);
        let group = || "g".to_owned();
        let (now, wall, topics) = (self.world.now, self.world.wall, &self.world.topics);
        replayed.request(now, wall, topics, 1, Request::ConsumerDescribe { group: group() });
        replayed.request(now, wall, topics, 2, Request::Describe { group: group() });
        let (mut members, mut classic) = (BTreeSet::new(), BTreeSet::new());
        while let Some(effect) = replayed.poll() {
            match effect {
                Effect::Answer { response: Response::ConsumerDescribe(Ok(described)), .. } => {
                    classic.extend(described.members.iter().map(|member| member.classic));
                    members.extend(described.members.into_iter().map(|member| member.who.member));
                }
                Effect::Answer { response: Response::Describe(described), .. } => {
                    members.extend(described.members.into_iter().map(|member| member.who.member));
                }
                _ => {}
            }
        }
        (members, classic.len() == 2)
    }

    fn crash(&mut self) {
        let under_way = self.world.log.len() - self.world.committed;
        let survivors = self.random.below(under_way as u64 + 1) as usize;
        self.world.crash(survivors);
        for client in &mut self.clients {
            client.waits = None;
            if client.classic && !client.synced {
                client.epoch = 0;
            }
        }
    }

    /// All goes well from now on: every partition has one reader.
    fn heal(&mut self) {
        self.world.prompt = true;
        self.world.commit(usize::MAX / 2);
        self.collect();
        for _ in 0..120 {
            for index in 0..self.clients.len() {
                self.go_on(index);
                self.collect();
            }
            self.world.pass(Duration::from_secs(2));
            self.collect();
        }
        let mut held: Vec<i32> = self.clients.iter().flat_map(|client| client.held.iter().copied()).collect();
        held.sort_unstable();
        assert_eq!(held, (0..PARTITIONS).collect::<Vec<_>>());
        assert!(self.clients.iter().all(|client| client.epoch > 0), "all are members");
    }
}

fn classic_request(client: &mut Client) -> Request {
    if client.epoch == 0 {
        client.held.clear();
        return Request::Join(join("g", member(&client.id)));
    }
    if client.synced {
        return heartbeat("g", member(&client.id), client.epoch);
    }
    let members = std::mem::take(&mut client.members);
    let count = members.len().max(1);
    let share = |n: usize| (0..PARTITIONS).filter(|partition| *partition as usize % count == n).collect();
    let parts = members.into_iter().enumerate();
    let parts = parts.map(|(n, id)| (id, write_member_assignment(0, &[("t".to_owned(), share(n))])));
    sync("g", member(&client.id), client.epoch, parts.collect())
}

#[test]
fn groups_of_both_protocols_survive_whatever_happens() {
    let (mut takes, mut mixed) = (0, 0);
    for seed in 0..400 {
        let run = std::panic::catch_unwind(|| {
            let mut model = Model::new(seed);
            (0..400).for_each(|_| model.step());
            model.heal();
            (model.takes, model.mixed)
        });
        let (took, met) = run.unwrap_or_else(|_| panic!("seed {seed}"));
        (takes, mixed) = (takes + took, mixed + met);
    }
    assert!(takes > 1000 && mixed > 1000, "the runs reach what they are for: {takes} {mixed}");
}
