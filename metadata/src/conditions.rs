//! What this node tells of the cluster while it leads, and of the quorum always.
//!
//! Every node looks, so that a new leader knows since when something is so; only the leader tells, and only while a majority is
//! behind it: without one it knows old news.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_metadata_client::{Board, LOOK_EVERY};
use esker_metadata_core::conditions::{self, Code, Filling, Finding, Roster, Survey, Tally, Voters};
use esker_metadata_core::{BookieState, State};
use esker_net::{Address, Pool, RpcError};
use esker_store::Store;
use esker_types::condition::{AskConditions, Conditions, Spoken};
use esker_types::{BookieId, Role, Time, opcode};
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::leadership::Leadership;
use crate::metrics::Metrics;
use crate::raft::contact::Contact;
use crate::raft::machine::Applied;
use crate::raft::rollback::Divergence;
use crate::raft::transport::Transport;
use crate::raft::{NodeId, Raft};

/// Rows in one look at the state: commands wait meanwhile, a millisecond or two.
const ROWS: usize = 10_000;
/// Looks in a row. A cluster of a million segments is counted every 20 s, at half a percent of a core.
const LOOKS: usize = 5;
/// For a voter to answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Copies of the metadata that may be missing before it is told.
const BACKUPS_MISSED: u32 = 3;
/// A disk that is full within this time is told of.
const FULL_WITHIN: Duration = Duration::from_secs(4 * 3_600);

pub struct Watcher {
    pub me: NodeId,
    pub applied: Arc<Applied>,
    pub leadership: Leadership,
    pub contact: Arc<Contact>,
    pub lease: Duration,
    pub divergence: Arc<Divergence>,
    pub raft: Raft,
    pub pool: Pool,
    pub transport: Transport,
    pub board: Board,
    pub metrics: Arc<Metrics>,
    /// Copies of the metadata that did not get into the bucket, one after the other; and the time between two.
    pub backup_failures: watch::Receiver<u32>,
    pub backup_interval: Duration,
    pub store: Option<Store>,
}

/// What is remembered from look to look.
struct Memory {
    origin: Instant,
    /// When a leader with a majority was last known.
    confirmed: Instant,
    survey: Survey,
    /// The revisions at which the current survey and the last complete one began.
    surveying: Option<u64>,
    surveyed: Option<u64>,
    tally: Option<Tally>,
    disks: BTreeMap<BookieId, Filling>,
    backups_fail_since: Option<Instant>,
    /// Seconds until disks are full, by bookie.
    full_in: BTreeMap<u64, u64>,
    /// None: this node was out of touch at the last look.
    roster: Option<Roster>,
    leads: bool,
}

impl Watcher {
    pub async fn run(self, cancel: CancellationToken) {
        let now = Instant::now();
        let mut memory = Memory {
            origin: now,
            confirmed: now,
            survey: Survey::default(),
            surveying: None,
            surveyed: None,
            tally: None,
            disks: BTreeMap::new(),
            backups_fail_since: None,
            full_in: BTreeMap::new(),
            roster: None,
            leads: false,
        };
        let look = async {
            loop {
                self.look(&mut memory).await;
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        cancel.run_until_cancelled(look).await;
    }

    async fn look(&self, memory: &mut Memory) {
        let leads = self.leadership.is_established() && self.leadership.has_quorum();
        let in_touch = leads || (!self.leadership.leads() && self.contact.leader_lives(self.lease));
        if in_touch {
            memory.confirmed = Instant::now();
        }
        self.note_nodes(memory, leads, in_touch);
        // Before its birth a cluster has no quorum to lose.
        let born = self.applied.read(|state| state.cluster().is_some());
        let silence = if born { memory.confirmed.elapsed() } else { Duration::ZERO };
        self.board.look("quorum", self.rolled_back().or_else(|| conditions::quorum(silence)));
        let failure = self.store.as_ref().and_then(Store::refresh_failure);
        let stale = failure.map(|cause| conditions::credentials_stale(&self.pool.network().identity().name, &cause));
        self.board.look("credentials", stale);

        let revision = self.applied.read(State::revision);
        for _ in 0..LOOKS {
            if memory.surveyed == Some(revision) && memory.surveying.is_none() {
                break;
            }
            memory.surveying.get_or_insert(revision);
            if let Some(tally) = self.applied.read(|state| memory.survey.step(state, ROWS)) {
                (memory.tally, memory.surveyed) = (Some(tally), memory.surveying.take());
                break;
            }
            tokio::task::yield_now().await;
        }
        let tally = memory.tally.as_ref().filter(|_| leads);
        self.metrics.partitions(
            tally.map_or(0, Tally::offline_partitions),
            tally.map_or(0, Tally::under_replicated_partitions),
        );
        let mut found = self.applied.read(|state| memory.cluster(state));
        if leads {
            found.extend(conditions::voters(&self.voters().await));
            found.extend(self.backups(memory));
        }
        self.board.look_if(leads, "cluster", found);
        self.board.foresee(if in_touch { memory.full_in.clone() } else { BTreeMap::new() });
    }

    fn rolled_back(&self) -> Option<Finding> {
        self.divergence.is_found().then(|| {
            let name = self.pool.network().identity().name.clone();
            let what = format!("{name} has committed changes that the quorum lacks: a voter's disk was rolled back");
            Finding::new(Code::MetadataRolledBack, name, what)
        })
    }

    /// Every voter does, so that events outlive one of them. What a node hears when it catches up did not happen now.
    fn note_nodes(&self, memory: &mut Memory, leads: bool, in_touch: bool) {
        // At its start a node gives the leader a lease on trust.
        let is_current = leads || (in_touch && memory.origin.elapsed() > self.lease);
        let roster = is_current.then(|| self.applied.read(Roster::of));
        if let (Some(now), Some(before)) = (&roster, &memory.roster) {
            now.since(before).into_iter().for_each(|what| self.board.note(what));
        }
        if leads && !memory.leads {
            self.board.note(format!("Metadata node {} leads", self.pool.network().identity().name));
        }
        (memory.roster, memory.leads) = (roster, leads);
    }

    /// Asks the other voters whether they live.
    async fn voters(&self) -> Voters {
        let (all, others) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            let membership = metrics.membership_config.membership();
            let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
            let others = membership.nodes().filter(|(id, _)| **id != self.me && voters.contains(id));
            (voters.len(), others.map(|(id, node)| (*id, node.clone())).collect::<Vec<_>>())
        };
        let looked = others.into_iter().map(|(id, voter)| async move {
            let lives = match voter.address.parse::<Address>() {
                Ok(address) => answers(&self.pool, &address).await,
                Err(_) => false,
            };
            let stranger = lives && self.transport.is_stranger(id, &voter, ANSWER).await;
            (voter.name, lives, stranger)
        });
        let mut voters = Voters { all, ..Voters::default() };
        for (name, lives, stranger) in join_all(looked).await {
            match (lives, stranger) {
                (false, _) => voters.silent.push(name),
                (true, true) => voters.strangers.push(name),
                (true, false) => {}
            }
        }
        voters
    }

    fn backups(&self, memory: &mut Memory) -> Option<Finding> {
        if *self.backup_failures.borrow() == 0 {
            memory.backups_fail_since = None;
            return None;
        }
        let since = memory.backups_fail_since.get_or_insert_with(Instant::now).elapsed();
        let what = format!("none was written for {}", Spoken(since));
        (since >= self.backup_interval * BACKUPS_MISSED).then(|| Finding::new(Code::BackupOld, "metadata", what))
    }
}

/// An error that came from there is an answer too: an older version does not know the question.
async fn answers(pool: &Pool, address: &Address) -> bool {
    let asked =
        pool.ask::<Conditions>(address, Role::Metadata, opcode::CONDITIONS, &AskConditions { events: false }, ANSWER);
    matches!(asked.await, Ok(_) | Err(RpcError::Remote(_)))
}

impl Memory {
    fn cluster(&mut self, state: &State) -> Vec<Finding> {
        if state.cluster().is_none() {
            return Vec::new();
        }
        let mut found = conditions::nodes(state);
        found.extend(conditions::versions(state));
        if let Some(tally) = &self.tally {
            found.extend(tally.findings(state));
        }
        found.extend(self.filling(state));
        found
    }

    /// Disks that will be full soon, less what can be dropped because the bucket has it.
    fn filling(&mut self, state: &State) -> Vec<Finding> {
        let now = Time(u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX));
        self.disks.retain(|bookie, _| state.bookie(*bookie).is_some());
        self.full_in.clear();
        let tell = state.bookies().filter(|bookie| bookie.state == BookieState::Live && bookie.disk_total > 0);
        let looked = tell.filter_map(|bookie| {
            let spare = self.tally.as_ref().map_or(0, |tally| tally.spare_bytes(bookie.id));
            let needed = bookie.disk_used.saturating_sub(spare);
            let left = bookie.disk_total.saturating_sub(needed);
            let full = self.disks.entry(bookie.id).or_default().look(now, needed, left)?;
            self.full_in.insert(bookie.id.0, full.as_secs());
            let what = format!("{} is full in {}, at the last hour's rate", bookie.name, Spoken(full));
            (full <= FULL_WITHIN).then(|| Finding::new(Code::DiskFilling, &bookie.name, what))
        });
        looked.collect()
    }
}
