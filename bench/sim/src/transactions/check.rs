//! What clients were told of their transactions, held against the logs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use esker_types::transactions::Aborted;
use esker_types::{Epoch, Offset, PartitionId, ProducerId, Rules};
use esker_wire::batch::{DecodeLimits, split};

use super::teller::Teller;
use crate::client::record_value;
use crate::oracle::Value;
use crate::run::CONVERGE;
use crate::world::World;

/// A client and which of its transactions.
type Name = (usize, u64);

/// What may have become of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// Nobody has asked for a commit.
    TakenBack,
    /// One was asked for, and never answered.
    AllOrNothing,
    Committed,
}

#[derive(Default)]
pub struct Ledger {
    fates: BTreeMap<Name, Fate>,
    values: BTreeMap<Value, Name>,
    /// Up to where owners said that all is decided, by the epoch under which they did.
    stable: BTreeMap<(PartitionId, Epoch), Offset>,
}

impl Ledger {
    pub fn begin(&mut self, index: usize, teller: &Teller) {
        let name = (index, teller.transaction);
        self.fates.insert(name, Fate::TakenBack);
        let values = teller.writes.iter().flat_map(|write| &write.values);
        self.values.extend(values.map(|value| (*value, name)));
    }

    pub fn may_commit(&mut self, index: usize, transaction: u64) {
        if let Some(fate) = self.fates.get_mut(&(index, transaction)).filter(|fate| **fate == Fate::TakenBack) {
            *fate = Fate::AllOrNothing;
        }
    }

    pub fn told(&mut self, index: usize, transaction: u64, commit: bool) {
        self.fates.insert((index, transaction), if commit { Fate::Committed } else { Fate::TakenBack });
    }

    /// What an owner says now. Err: what it, or one before it, said before.
    fn stable(&mut self, partition: PartitionId, epoch: Epoch, offset: Offset) -> Result<(), Offset> {
        let before = self.stable.range((partition, Epoch(0))..=(partition, epoch)).map(|(_, offset)| *offset).max();
        self.stable.insert((partition, epoch), offset);
        before.filter(|before| *before > offset).map_or(Ok(()), Err)
    }

    /// Values that count and those that were taken back, over all partitions. Returns what is wrong.
    fn judge(&self, counted: &BTreeSet<Value>, taken_back: &BTreeSet<Value>) -> Option<String> {
        let mut in_log: BTreeMap<Name, (usize, usize, usize)> = BTreeMap::new();
        for (value, name) in &self.values {
            let (counts, gone, all) = in_log.entry(*name).or_default();
            *counts += usize::from(counted.contains(value));
            *gone += usize::from(taken_back.contains(value));
            *all += 1;
        }
        in_log.into_iter().find_map(|(name, (counts, gone, all))| {
            let right = match self.fates.get(&name) {
                Some(Fate::Committed) => counts == all,
                Some(Fate::AllOrNothing) => counts == all || counts == 0,
                Some(Fate::TakenBack) | None => counts == 0,
            };
            let (fate, (client, number)) = (self.fates.get(&name), name);
            let text = format!(
                "transaction {number} of client {client}, {fate:?}: of {all} records {counts} count and {gone} do not"
            );
            (!right).then_some(text)
        })
    }
}

/// How the transactions of one log ended.
#[derive(Default)]
struct Account {
    open: BTreeMap<i64, (Offset, Vec<Value>)>,
    aborted: Vec<Aborted>,
    counted: Vec<Value>,
    taken_back: Vec<Value>,
}

impl Account {
    fn take(&mut self, batches: Bytes) {
        for batch in split(batches, false).flatten() {
            let header = *batch.header();
            if let Some(marker) = batch.marker() {
                let Some((first, values)) = self.open.remove(&header.producer_id) else { continue };
                let to = if marker.commit { &mut self.counted } else { &mut self.taken_back };
                to.extend(values);
                if !marker.commit {
                    let producer = ProducerId(header.producer_id.cast_unsigned());
                    self.aborted.push(Aborted { producer, first, marker: header.base_offset });
                }
            } else if header.is_transactional() {
                let records = batch.records(DecodeLimits::default()).into_iter().flatten().flatten();
                let values = records.map(|r| record_value(r.key.as_deref().unwrap_or_default(), r.value.as_deref()));
                let open = self.open.entry(header.producer_id).or_insert((header.base_offset, Vec::new()));
                open.1.extend(values);
            }
        }
    }
}

impl<R: Rules> World<R> {
    /// Up to where an owner says that all is decided, after each of its steps: it never falls.
    pub fn note_stable(&mut self, g: usize, id: PartitionId) {
        let hosted = self.gateways[g].hosted.get(&id);
        let Some(Ok(bounds)) = hosted.map(|hosted| hosted.partition.bounds()) else { return };
        if let Err(before) = self.ledger.stable(id, bounds.epoch, bounds.last_stable)
            && !self.oracle.excuses.loss(id)
        {
            let text = format!("partition {id}: all was decided up to {before}, now up to {}", bounds.last_stable);
            self.oracle.fail("I15", text);
        }
    }

    /// Nothing is open in any partition.
    pub fn all_is_decided(&self) -> bool {
        self.partitions.iter().all(|id| {
            let bounds = self.hosted_by_owner(*id).and_then(|hosted| hosted.partition.bounds().ok());
            // A gateway that got the partition back can still be in its earlier epoch.
            let epoch = self.record(*id).map(|record| record.epoch);
            bounds.is_some_and(|bounds| Some(bounds.epoch) == epoch && bounds.last_stable == bounds.high_watermark)
        })
    }

    /// When no client is at work any more every transaction ends. False: the cluster stands still.
    pub fn all_gets_decided(&mut self) -> bool {
        // A disk may have lost what the coordinator knew.
        if !self.plan.transactions
            || self.oracle.excuses.any_silent_loss()
            || self.until(Self::all_is_decided, CONVERGE)
        {
            return true;
        }
        let open = self.partitions.iter().find_map(|id| {
            let bounds = self.hosted_by_owner(*id)?.partition.bounds().ok()?;
            (bounds.last_stable < bounds.high_watermark).then_some((*id, bounds.last_stable))
        });
        if let Some((id, offset)) = open.filter(|_| !self.oracle.excuses.any_loss() && !self.oracle.may_stall) {
            self.oracle.fail("I14", format!("partition {id}: nobody ends the transaction at offset {offset}"));
        }
        false
    }

    /// Every transaction counts whole or not at all, as its client was told, and owners know which ones do not.
    pub fn check_transactions(&mut self) {
        if !self.plan.transactions || self.oracle.excuses.any_loss() {
            return;
        }
        let (mut counted, mut taken_back) = (BTreeSet::new(), BTreeSet::new());
        for id in self.partitions.clone().into_iter().skip(1) {
            let Some(g) = self.owner_index(id) else { return };
            let Some(high) = self.high_watermark(id) else { return };
            let Some(batches) = self.read_batches(g, id, high) else { return };
            let mut account = Account::default();
            batches.into_iter().for_each(|batches| account.take(batches));
            if let Some((producer, (first, _))) = account.open.first_key_value() {
                let text = format!("partition {id}: the transaction of producer {producer} at {first} never ended");
                return self.oracle.fail("I14", text);
            }
            let known = self.gateways[g].hosted.get(&id).and_then(|hosted| hosted.partition.transactions());
            if let Some(known) = known {
                let from = known.known_from();
                let found: Vec<_> = account.aborted.iter().filter(|a| a.marker >= from).copied().collect();
                if known.aborted_in(from, Offset::MAX).as_ref() != Some(&found) {
                    let text = format!("partition {id}: taken back were {found:?}, its owner knows of {known:?}");
                    return self.oracle.fail("I14", text);
                }
            }
            if let Some(text) = self.check_restores(id, &account.aborted) {
                return self.oracle.fail("I17", text);
            }
            for value in account.counted {
                if !counted.insert(value) {
                    let text = format!("partition {id}: record {value:#x} counts twice");
                    return self.oracle.fail("I14", text);
                }
            }
            taken_back.extend(account.taken_back);
        }
        if let Some(text) = self.ledger.judge(&counted, &taken_back) {
            self.oracle.fail("I14", text);
        }
    }
}
