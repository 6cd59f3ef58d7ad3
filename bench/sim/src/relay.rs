//! One producer behind a shared address (Z7 to Z11). The entry gateway's queue, the producer table and the transaction coordinator are
//! the real ones. Replication is left out: a leader stores a batch at once, or loses its response.

use core::net::SocketAddr;
use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};

use esker_gateway_core::ask::Answer;
use esker_gateway_core::machine::{Effect, Machine};
use esker_gateway_core::producers::{Admission, ProducerTable, Sequence, TableLimits};
use esker_gateway_core::relay::{Attempt, ForwardQueue, Forwarded, RelayedClient, TransactionGate};
use esker_gateway_core::transactions::{Config, Coordinator, End, Init, Join, Request, Response};
use esker_metadata_core::rights::{self, Acl, Caller, Operation, Permission, ResourceKind};
use esker_types::random::Rng;
use esker_types::{Epoch, PartitionId, ProducerId, Rules, Time};

const BATCHES: i32 = 12;
const GATEWAYS: usize = 3;
/// After this many steps nothing fails any more.
const FAULTY_STEPS: u64 = 600;

struct Batch<'a> {
    number: i32,
    is_idempotent: bool,
    oldest: bool,
    staged_at: u64,
    now: &'a Cell<u64>,
    last: Attempt,
}

impl Forwarded for Batch<'_> {
    fn is_idempotent(&self) -> bool {
        self.is_idempotent
    }

    fn is_oldest(&self) -> bool {
        self.oldest
    }

    fn is_ready(&self) -> bool {
        self.now.get() >= self.staged_at
    }
}

/// The partition moves, the entry gateway learns of it late, and some batches wait for the spool. An idempotent producer retries
/// after an error, and another does not. Returns the broken rule.
pub fn produce<R: Rules>(seed: u64) -> Result<(), &'static str> {
    let (mut rng, now, is_idempotent) = (Rng::new(seed), Cell::new(0), seed % 2 == 1);
    let (mut queue, mut table) =
        (ForwardQueue::<R, usize, Batch<'_>>::default(), ProducerTable::<R>::new(TableLimits::default()));
    let (mut unsent, mut outstanding, mut acked) = ((0..BATCHES).collect::<BTreeSet<_>>(), BTreeSet::new(), Vec::new());
    let mut links: [VecDeque<(usize, i32, bool)>; GATEWAYS] = Default::default();
    let (mut results, mut finished, mut log) = (Vec::<Option<Attempt>>::new(), 0, Vec::new());
    let (mut leader, mut known) = (0, 0);
    while !(unsent.is_empty() && outstanding.is_empty()) {
        let is_faulty = now.replace(now.get() + 1) < FAULTY_STEPS;
        match rng.below(8) {
            _ if now.get() > 100 * FAULTY_STEPS => return Err("live"),
            0 if is_faulty && rng.one_in(3) => leader = rng.index(GATEWAYS),
            1 => known = leader,
            // Like Kafka's clients, it retries only when no later batch is in flight.
            2 if let Some(&number) = unsent.first()
                && outstanding.last() < Some(&number)
                && outstanding.first().is_none_or(|first| number < first + 5) =>
            {
                let staged_at = now.get() + rng.pick(&[0, 0, 40]);
                queue.push(Batch {
                    number,
                    is_idempotent,
                    oldest: outstanding.is_empty(),
                    staged_at,
                    now: &now,
                    last: Attempt::Failed,
                });
                outstanding.extend(unsent.pop_first());
            }
            3 if let Some(dispatch) = queue.dispatch(known) => {
                links[known].push_back((results.len(), dispatch.batch.number, dispatch.oldest));
                results.push(None);
            }
            step @ 4..7 if let Some((index, number, oldest)) = links[step as usize - 4].pop_front() => {
                let sequence =
                    Sequence { producer: ProducerId(1), epoch: 0, first: number, last: number, transactional: false };
                let sequence = is_idempotent.then_some(&sequence);
                let attempt = match if oldest { table.admit_oldest(sequence) } else { table.admit(sequence) } {
                    _ if step as usize - 4 != leader => Attempt::Misdirected,
                    Ok(Admission::Append) => {
                        table.pend(sequence, log.len() as i64, 1, 0);
                        log.push(number);
                        table.commit_up_to(log.len() as i64);
                        Attempt::Stored
                    }
                    Ok(_) => Attempt::Stored,
                    Err(_) => Attempt::Failed,
                };
                results[index] = Some(if is_faulty && rng.one_in(8) { Attempt::Interrupted } else { attempt });
            }
            7 if let Some(&Some(attempt)) = results.get(finished) => {
                finished += 1;
                queue.first_in_flight().ok_or("live")?.last = attempt;
                for Batch { number, last, .. } in queue.finish(attempt, !rng.one_in(4)) {
                    outstanding.remove(&number);
                    acked.extend((last == Attempt::Stored).then_some(number));
                    unsent.extend((last != Attempt::Stored && is_idempotent).then_some(number));
                }
                // The ack of a later batch implies those before it.
                unsent.retain(|number| Some(number) > acked.iter().max());
            }
            _ => {}
        }
        match &log[..] {
            [before @ .., last] if before.contains(last) => return Err("duplicated"),
            [.., before, last] if before > last => return Err("reordered"),
            [.., last] if is_idempotent && *last as usize >= log.len() => return Err("skipped"),
            _ => {}
        }
    }
    acked.iter().all(|number| log.contains(number)).then_some(()).ok_or("lost")
}

/// A coordinator, and the connections of one producer to entry gateways.
struct Entries<R: Rules> {
    coordinator: Coordinator<R>,
    /// By connection: its link's number at the coordinator, once it is open.
    links: Vec<Option<(u64, TransactionGate)>>,
    opened: u64,
    ended: u64,
}

/// Entry gateways pause with a request unread, and resume at any later time. The producer retries on a new connection.
pub fn transact<R: Rules>(seed: u64) -> Result<(), &'static str> {
    let mut entries =
        Entries::<R> { coordinator: Coordinator::new(Config::default()), links: vec![None], opened: 0, ended: 0 };
    Machine::start(&mut entries.coordinator, Time::ZERO, Epoch(1));
    let (mut rng, mut paused, id) = (Rng::new(seed), Vec::new(), || "a".to_owned());
    let init = Request::Init(Init { id: id(), timeout_ms: 1_000, had: None, fresh: ProducerId(1), connection: 0 });
    let Some(Response::Identity(Ok(identity))) = (0..2).find_map(|_| entries.relay(0, init.clone())) else {
        return Err("live");
    };
    let join = Request::Join(Join { id: id(), identity, partitions: vec![PartitionId(1)], connection: 0 });
    let end =
        Request::End(End { id: id(), identity, commit: true, raises: false, fresh: ProducerId(0), connection: 0 });
    for step in 1..=20 {
        let request = if step % 2 == 1 { &join } else { &end };
        loop {
            let connection = entries.links.len() - 1;
            match rng.one_in(3) {
                true => paused.push((connection, request.clone())),
                false => match entries.relay(connection, request.clone()) {
                    None => continue,
                    Some(Response::Late) => {}
                    Some(_) => break,
                },
            }
            entries.links.push(None);
        }
        paused
            .extract_if(.., |_| rng.one_in(2))
            .for_each(|(connection, request)| drop(entries.relay(connection, request)));
        if entries.ended != step / 2 {
            return Err("a late request ended a transaction");
        }
    }
    Ok(())
}

impl<R: Rules> Entries<R> {
    /// None: the client must retry.
    fn relay(&mut self, connection: usize, mut request: Request) -> Option<Response> {
        self.opened += 1;
        let (number, gate) = self.links[connection].get_or_insert((self.opened, TransactionGate::default()));
        if let Request::Init(Init { connection, .. })
        | Request::Join(Join { connection, .. })
        | Request::End(End { connection, .. }) = &mut request
        {
            *connection = gate.admits::<R>().then_some(*number)?;
        }
        let (coordinator, mut answer) = (&mut self.coordinator, None);
        Machine::request(coordinator, Time::ZERO, 0, self.opened, request);
        while let Some(effect) = Machine::poll(coordinator) {
            match effect {
                Effect::Append(append) => Machine::on_committed(coordinator, append.seq),
                Effect::Answer { response, .. } => answer = Some(response),
                Effect::Ask { tag, .. } => {
                    self.ended += 1;
                    Machine::answered(coordinator, Time::ZERO, 0, tag, Answer::Ended);
                }
                Effect::LogStart(_) => {}
            }
        }
        answer
    }
}

/// Under random host ACLs, a relayed request is allowed exactly if both gateways would allow it on a direct connection.
pub fn authorize<R: Rules>(seed: u64) -> Result<(), &'static str> {
    let (mut rng, users) = (Rng::new(seed), ["User:a", "User:b"]);
    let hosts = [1, 2, 3].map(|number| SocketAddr::from(([192, 0, 2, number], 9092)));
    let acls = rights::Rules::new((0..4).map(|_| Acl {
        name: "orders".to_owned(),
        principal: rng.pick(&users).to_owned(),
        host: if rng.one_in(4) { "*".to_owned() } else { rng.pick(&hosts).ip().to_string() },
        permission: rng.pick(&[Permission::Allow, Permission::Allow, Permission::Deny]),
        resource: ResourceKind::Topic,
        pattern: rights::Pattern::Literal,
        operation: Operation::Delete,
    }));
    let allows = |user: &str, host: SocketAddr, enforces: bool| {
        !enforces || acls.allow(Caller::new(&[user], host.ip()), Operation::Delete, ResourceKind::Topic, "orders")
    };
    let (user, host, entry) = (rng.pick(&users), rng.pick(&hosts), rng.pick(&hosts));
    let (at_entry, at_leader) = (!rng.one_in(3), !rng.one_in(3));
    let client = RelayedClient {
        principal: user.to_owned(),
        address: host.to_string(),
        enforces_acls: at_entry,
        ..Default::default()
    };
    let relayed = client
        .host::<R>(&entry.to_string())
        .is_ok_and(|host| allows(&client.principal, host, client.needs_acls(at_leader)));
    match (relayed, allows(user, host, at_entry) && allows(user, host, at_leader)) {
        (true, false) => Err("an ACL was bypassed"),
        (false, true) => Err("an allowed request was denied"),
        _ => Ok(()),
    }
}
