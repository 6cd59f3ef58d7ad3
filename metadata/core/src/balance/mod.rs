//! Which partitions the leader moves, and when. While some gateway is busy their load decides, else their numbers.
//!
//! ```text
//!   gateways ── tell ──> Loads ──┐
//!   State ───────────────────────┴─> decide ──> moves with their reasons ── allows ──> the controller asks the owner
//! ```
//! Pure: time is an argument. A new leader begins with an empty memory, and learns the loads within seconds.

mod loads;
mod spread;
mod topics;
mod why;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use esker_types::load::GatewayLoad;
use esker_types::{GatewayId, PartitionId, SessionId, Time};

pub use self::loads::Loads;
pub use self::spread::{Place, Spread, Step, spread};
pub use self::why::{Note, Why};
use crate::plan::{self, Move, Targets};
use crate::state::State;

/// From here on a gateway is busy, and load decides.
const BUSY_PERMILLE: u32 = 300;
/// Gateways stay busy down to here,
const CALM_PERMILLE: u32 = 150;
/// and load decides for so long after that: traffic that pauses finds its partitions where they were.
const CALM_AFTER: Duration = Duration::from_secs(600);
/// Moves of a minute, but for those to gateways that are new and away from those that leave.
const MOVES_A_MINUTE: usize = 12;
const MINUTE: Duration = Duration::from_secs(60);
/// A partition that was moved for its load stays where it is for so long, unless its gateway leaves.
const REST: Duration = Duration::from_secs(300);
/// A gateway is new for so long.
const NEW: Duration = Duration::from_secs(60);
/// Of a partition's share in all work: so much comes from its being there, whatever it does. Idle ones are spread too.
const PRESENCE: f64 = 0.1;

/// The leader's memory of loads and moves.
#[derive(Clone, Debug, Default)]
pub struct Balancer {
    pub loads: Loads,
    /// Load decides until then. None: it does not.
    by_load: Option<Time>,
    /// Partitions lie where load wanted them: numbers alone do not undo that.
    laid_by_load: bool,
    /// Sessions of gateways, and since when they are known. None: from before this leader.
    known: BTreeMap<GatewayId, (SessionId, Option<Time>)>,
    /// When partitions were moved for their load.
    moved: BTreeMap<PartitionId, Time>,
    /// Moves that count for [`MOVES_A_MINUTE`].
    lately: VecDeque<Time>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub by_load: bool,
    /// In the order in which they should be made.
    pub moves: Vec<(Move, Why)>,
    pub notes: Vec<Note>,
}

impl Balancer {
    /// A gateway told its load; none if it does not know the question.
    pub fn tell(&mut self, now: Time, gateway: GatewayId, load: Option<GatewayLoad>) {
        self.loads.tell(now, gateway, load);
    }

    /// Looks at who is there and how busy they are. Before [`Self::decide`].
    pub fn look(&mut self, now: Time, state: &State) {
        let targets = plan::targets(state, &BTreeSet::new());
        let first = self.known.is_empty();
        let since = |known: &BTreeMap<_, (SessionId, Option<Time>)>, gateway, session| match known.get(&gateway) {
            Some((before, since)) if *before == session => *since,
            _ => (!first).then_some(now),
        };
        self.known = targets.iter().map(|(id, session)| (*id, (*session, since(&self.known, *id, *session)))).collect();
        self.loads.keep(|gateway| state.gateway(gateway).is_some_and(|g| g.session.is_some()));
        self.moved.retain(|_, at| now.since(*at) < REST);
        while self.lately.front().is_some_and(|at| now.since(*at) >= MINUTE) {
            self.lately.pop_front();
        }
        let busiest = self.loads.busiest_permille(now);
        let over = self.by_load.is_none_or(|until| until <= now);
        if busiest >= BUSY_PERMILLE || (!over && busiest >= CALM_PERMILLE) {
            self.by_load = Some(now + CALM_AFTER);
        } else if over {
            self.by_load = None;
        }
    }

    /// What should move, and why: the first `most` moves at least. The same memory and the same state give the same decision.
    pub fn decide(&self, now: Time, state: &State, most: usize) -> Decision {
        let targets = plan::targets(state, &BTreeSet::new());
        if targets.is_empty() {
            return Decision::default();
        }
        let some_can_tell = || targets.keys().any(|gateway| self.loads.capacity(now, *gateway).is_some());
        match self.by_load.is_some() && !self.loads.some_are_older() && some_can_tell() {
            true => self.by_load(now, state, &targets, most),
            false => self.by_count(now, state, &targets),
        }
    }

    fn by_count(&self, now: Time, state: &State, targets: &Targets) -> Decision {
        let mut moves = plan::rebalance(state);
        // Only for new gateways: between others it would undo the moves that an operator makes by hand.
        topics::spread_topics(state, targets, &mut moves, |gateway| self.is_new(now, gateway));
        let counts = counts(state, targets);
        // A gateway without any is new, or was empty when the load ended.
        let uneven = !self.laid_by_load || counts.values().any(|count| *count == 0);
        let count = |gateway: &GatewayId| counts.get(gateway).copied().unwrap_or(0);
        let why = |step: &Move| match targets.contains_key(&step.from) {
            true => Why::Count { from: count(&step.from), to: count(&step.to) },
            false => Why::Leaves,
        };
        let moves = moves.into_iter().map(|step| (step, why(&step)));
        let moves: Vec<_> = moves.filter(|(_, why)| uneven || *why == Why::Leaves).collect();
        let notes = if uneven { vec![] } else { vec![Note::LaidByLoad] };
        Decision { by_load: false, moves, notes }
    }

    fn by_load(&self, now: Time, state: &State, targets: &Targets, most: usize) -> Decision {
        let done = spread(self.places(now, state, targets), most);
        let moves = done.steps.iter().filter_map(|step| {
            let Step { partition, from, to, from_use, to_use } = *step;
            let to_session = *targets.get(&to)?;
            let why = match targets.contains_key(&from) {
                true => Why::Load { from_percent: percent(from_use), to_percent: percent(to_use) },
                false => Why::Leaves,
            };
            Some((Move { partition, from, to, to_session }, why))
        });
        let moves: Vec<_> = moves.collect();
        let notes = done.stuck.iter().map(|(gateway, partition)| match partition {
            Some(partition) => Note::Heavy { gateway: *gateway, partition: *partition },
            None => Note::Rests { gateway: *gateway },
        });
        Decision { by_load: true, notes: notes.collect(), moves }
    }

    /// Gateways that live, with what their partitions cost. One that has not told its load yet counts as one without.
    fn places(&self, now: Time, state: &State, targets: &Targets) -> Vec<Place> {
        let some_are_new = targets.keys().any(|gateway| self.is_new(now, *gateway));
        let rests = |id: PartitionId| !some_are_new && self.moved.contains_key(&id);
        let owned = state.placed_partitions().filter_map(|partition| {
            let owner = partition.owner.as_ref().filter(|owner| state.session(owner.session).is_some())?;
            Some((owner.gateway, partition.id))
        });
        let owned: Vec<(GatewayId, PartitionId)> = owned.collect();
        let all: f64 = owned.iter().map(|(_, id)| self.loads.work(*id)).sum();
        let presence = all * PRESENCE / owned.len().max(1) as f64;
        let mut places: BTreeMap<GatewayId, Place> = BTreeMap::new();
        let place = |gateway: GatewayId| {
            let capacity = self.loads.capacity(now, gateway).unwrap_or(1.0).max(1.0);
            let stays = targets.contains_key(&gateway);
            Place { gateway, capacity, partitions: Vec::new(), work: 0.0, stays }
        };
        places.extend(targets.keys().map(|gateway| (*gateway, place(*gateway))));
        for (gateway, id) in owned {
            let (work, place) =
                (self.loads.work(id) + presence, places.entry(gateway).or_insert_with(|| place(gateway)));
            place.work += work;
            if !place.stays || !rests(id) {
                place.partitions.push((work, id));
            }
        }
        places.into_values().collect()
    }

    fn is_new(&self, now: Time, gateway: GatewayId) -> bool {
        let since = self.known.get(&gateway).and_then(|(_, since)| *since);
        since.is_some_and(|since| now.since(since) < NEW)
    }

    /// Whether a move may begin now: only so many a minute do that nobody waits for.
    pub fn allows(&self, now: Time, step: &Move, why: &Why) -> bool {
        !matches!(why, Why::Load { .. }) || self.is_new(now, step.to) || self.lately.len() < MOVES_A_MINUTE
    }

    /// A move has begun.
    pub fn began(&mut self, now: Time, step: &Move, why: &Why) {
        let is_new = self.is_new(now, step.to);
        match why {
            Why::Load { .. } => {
                self.moved.insert(step.partition, now);
                self.laid_by_load = true;
                if !is_new {
                    self.lately.push_back(now);
                }
            }
            Why::Count { .. } => self.laid_by_load = false,
            Why::Leaves => {}
        }
    }

    /// By which partitions without an owner are given away. One that is idle counts a little too.
    pub fn weight(&self, partition: PartitionId) -> u64 {
        const IDLE: u64 = 1_000;
        match self.by_load.is_some() && !self.loads.some_are_older() {
            true => (self.loads.work(partition) as u64).saturating_add(IDLE),
            false => 1,
        }
    }

    /// Moves of the last minute for load.
    pub fn moved_lately(&self, now: Time) -> usize {
        self.moved.values().filter(|at| now.since(**at) < MINUTE).count()
    }
}

fn percent(usage: f64) -> u32 {
    (usage * 100.0).round().clamp(0.0, 999.0) as u32
}

fn counts(state: &State, targets: &Targets) -> BTreeMap<GatewayId, usize> {
    let mut counts: BTreeMap<GatewayId, usize> = targets.keys().map(|id| (*id, 0)).collect();
    for owner in state.placed_partitions().filter_map(|partition| partition.owner.as_ref()) {
        if let Some(count) = counts.get_mut(&owner.gateway).filter(|_| state.session(owner.session).is_some()) {
            *count += 1;
        }
    }
    counts
}
