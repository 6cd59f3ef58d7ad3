//! Reasons, for people.

use esker_types::load::{Plan, PlanGateway, PlanMove};
use esker_types::{GatewayId, PartitionId, Time};

use super::{Balancer, counts};
use crate::plan;
use crate::state::State;

/// Why a partition moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// Its gateway leaves.
    Leaves,
    /// Partitions of both gateways before all moves.
    Count { from: usize, to: usize },
    /// How busy both are before this move.
    Load { from_percent: u32, to_percent: u32 },
}

/// What is left as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The gateway is busier than others because of this partition.
    Heavy { gateway: GatewayId, partition: PartitionId },
    /// The gateway is busier than others, and what it has was moved a moment ago.
    Rests { gateway: GatewayId },
    /// Numbers differ because loads did.
    LaidByLoad,
}

/// Moves that a person is shown, and those that are thought out for that.
const SHOWN: usize = 50;
const THOUGHT_OUT: usize = 512;

impl Balancer {
    /// The decision of this moment, for people.
    pub fn explain(&self, now: Time, state: &State) -> Plan {
        let decision = self.decide(now, state, THOUGHT_OUT);
        let name = |id: GatewayId| state.gateway(id).map_or_else(|| id.to_string(), |gateway| gateway.name.clone());
        let partition = |id: PartitionId| {
            let record = state.partition(id)?;
            Some((state.topic(record.topic)?.name.clone(), record.index))
        };
        let moves = decision.moves.iter().take(SHOWN).filter_map(|(step, why)| {
            let (topic, index) = partition(step.partition)?;
            let (from, to) = (name(step.from), name(step.to));
            let why = match why {
                Why::Leaves => format!("{from} is leaving"),
                Why::Count { from: has, to: other } => format!("{from} has {has} partitions, {to} {other}"),
                Why::Load { from_percent, to_percent } => {
                    format!("{from} is {from_percent} % busy, {to} {to_percent} %")
                }
            };
            Some(PlanMove { topic, partition: index, from, to, why })
        });
        let notes = decision.notes.iter().map(|note| match note {
            Note::Heavy { gateway, partition: id } => {
                let (topic, index) = partition(*id).unwrap_or_default();
                let gateway = name(*gateway);
                format!(
                    "{gateway} is busier than others because of {topic}/{index}, and moving it would only move the load"
                )
            }
            Note::Rests { gateway } => {
                format!("{} is busier than others; its partitions came a moment ago and stay for now", name(*gateway))
            }
            Note::LaidByLoad => "gateways have different numbers of partitions since their loads differed".to_owned(),
        });
        let mut notes: Vec<String> = notes.collect();
        if decision.moves.len() > SHOWN {
            notes.push(format!("{} more moves follow at least", decision.moves.len() - SHOWN));
        }
        let targets = plan::targets(state, &std::collections::BTreeSet::new());
        let counts = counts(state, &targets);
        let live = state.gateways().filter(|gateway| gateway.session.is_some_and(|id| state.session(id).is_some()));
        let gateways = live.map(|gateway| {
            let load = self.loads.of(now, gateway.id);
            PlanGateway {
                name: gateway.name.clone(),
                partitions: counts.get(&gateway.id).copied().unwrap_or(0) as u64,
                busy_permille: load.map(|load| load.busy_permille),
                traffic: load.and_then(|load| load.traffic),
                draining: gateway.draining,
            }
        });
        let basis = match (decision.by_load, self.loads.some_are_older()) {
            (true, _) => "load decides: some gateway is busy, or was within ten minutes",
            (false, true) => {
                "numbers of partitions decide: a gateway runs an older version, which does not report its load"
            }
            (false, false) => "numbers of partitions decide: no gateway is busy",
        };
        Plan {
            by_load: decision.by_load,
            basis: basis.to_owned(),
            gateways: gateways.collect(),
            moves: moves.collect(),
            notes,
            moved_lately: u32::try_from(self.moved_lately(now)).unwrap_or(u32::MAX),
        }
    }
}
