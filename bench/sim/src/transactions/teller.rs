//! A client that runs transactions, as client libraries do: it says who it is, writes to some partitions, and ends what it wrote.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_gateway_core::transactions::{End, Identity, Init, Join, Request};
use esker_types::random::Rng;
use esker_types::{PartitionId, ProducerId};
use esker_wire::batch::{Batch, BatchBuilder, Compression, ProducerStamp};

use crate::oracle::{self, Value};

/// Numbers of tellers in the values of records.
const NUMBERS: u32 = 5_000;

/// What it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Init,
    /// Older clients name the partitions before they write.
    Join,
    Write,
    End {
        commit: bool,
    },
    Done,
}

#[derive(Clone, Debug)]
pub struct Write {
    pub partition: PartitionId,
    pub batch: Batch,
    pub values: Vec<Value>,
    pub acked: bool,
}

#[derive(Debug)]
pub struct Teller {
    pub id: Arc<str>,
    /// Under which its records are known.
    number: u32,
    /// As clients since Kafka 4.0: partitions join with the first batch, and each transaction has an epoch of its own.
    pub modern: bool,
    /// Every transaction is to be committed.
    pub is_sure: bool,
    timeout_ms: i32,
    partitions: Vec<PartitionId>,
    pub left: u64,
    pub stage: Stage,
    pub identity: Option<Identity>,
    sequences: BTreeMap<PartitionId, i32>,
    pub writes: Vec<Write>,
    /// Of its transactions.
    pub transaction: u64,
    serial: u32,
    pub connection: u64,
    /// Answers to earlier questions are old news.
    pub attempt: u64,
}

impl Teller {
    pub fn new(index: usize, id: &str, partitions: Vec<PartitionId>, transactions: u64, rng: &mut Rng) -> Self {
        Self {
            id: id.into(),
            number: NUMBERS + index as u32,
            modern: rng.chance(500),
            is_sure: false,
            timeout_ms: rng.pick(&[100, 2_000, 60_000, 60_000]),
            partitions,
            left: transactions,
            stage: Stage::Init,
            identity: None,
            sequences: BTreeMap::new(),
            writes: Vec::new(),
            transaction: 0,
            serial: 0,
            connection: 0,
            attempt: 0,
        }
    }

    /// One that commits what it writes to every partition, however long that takes.
    pub fn sure(index: usize, partitions: Vec<PartitionId>, rng: &mut Rng) -> Self {
        let id = format!("probe-{index}");
        Self { is_sure: true, timeout_ms: 600_000, ..Self::new(index, &id, partitions, 1, rng) }
    }

    pub fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    /// What it asks its coordinator. None: it is not waiting for that one.
    pub fn request(&self, had: bool, fresh: ProducerId) -> Option<Request> {
        let (id, connection) = (self.id.to_string(), self.connection);
        Some(match (self.stage, self.identity) {
            (Stage::Init, identity) => {
                let had = identity.filter(|_| had);
                Request::Init(Init { id, timeout_ms: self.timeout_ms, had, fresh, connection })
            }
            (Stage::Join, Some(identity)) => {
                let partitions = self.writes.iter().map(|write| write.partition).collect();
                Request::Join(Join { id, identity, partitions, connection })
            }
            (Stage::End { commit }, Some(identity)) => {
                Request::End(End { id, identity, commit, raises: self.modern, fresh, connection })
            }
            _ => return None,
        })
    }

    /// Who writes under this identity has written nothing yet.
    pub fn become_new(&mut self, identity: Identity) {
        if self.identity.replace(identity) != Some(identity) {
            self.sequences.clear();
        }
    }

    /// Fills the next transaction. False: there was none left.
    pub fn begin(&mut self, rng: &mut Rng) -> bool {
        self.writes.clear();
        let Some((left, identity)) = self.left.checked_sub(1).zip(self.identity) else {
            self.stage = Stage::Done;
            return false;
        };
        self.left = left;
        self.transaction += 1;
        let mut partitions = self.partitions.clone();
        rng.shuffle(&mut partitions);
        let some = if self.is_sure { partitions.len() } else { 1 + rng.index(partitions.len()) };
        for partition in &partitions[..some] {
            for _ in 0..rng.range(1, 3) {
                self.write(*partition, identity, rng.range(1, 3) as u32);
            }
        }
        self.stage = if self.modern { Stage::Write } else { Stage::Join };
        true
    }

    fn write(&mut self, partition: PartitionId, identity: Identity, count: u32) {
        let values: Vec<Value> =
            (self.serial..self.serial + count).map(|serial| oracle::value(self.number, serial)).collect();
        self.serial += count;
        let mut builder = BatchBuilder::new(Compression::None, 200);
        values.iter().for_each(|value| builder.push(1_000, Some(&value.to_le_bytes()), Some(b"money"), &[]));
        let sequence = self.sequences.entry(partition).or_default();
        let id = identity.producer.0.cast_signed();
        let stamp = ProducerStamp { id, epoch: identity.epoch, base_sequence: *sequence };
        *sequence += count as i32;
        let mut batch = builder.build(Some(stamp));
        batch.set_transactional();
        self.writes.push(Write { partition, batch, values, acked: false });
    }
}
