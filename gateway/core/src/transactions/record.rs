//! What stands in the log: the transactional id as key, its state as value. Tags are on disk: never renumber one.

use std::sync::Arc;

use bytes::Bytes;
use esker_types::{PartitionId, ProducerId};
use prost::Message;

use super::api::Identity;
use super::state::{Phase, Transaction};
use crate::machine::{KeyedRecord, ReplayError};

const VERSION: u32 = 1;

/// A key without an id says nothing: a reader that has seen it has seen all that its writer sent before.
pub fn barrier() -> KeyedRecord {
    KeyedRecord { key: Bytes::new(), value: None }
}

#[derive(Clone, PartialEq, Message)]
struct Value {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// Who may write now.
    #[prost(uint64, tag = "2")]
    producer: u64,
    #[prost(int32, tag = "3")]
    epoch: i32,
    /// Under which the last transaction ran, or who might write before.
    #[prost(uint64, tag = "4")]
    ran_producer: u64,
    #[prost(int32, tag = "5")]
    ran_epoch: i32,
    #[prost(int32, tag = "6")]
    number: i32,
    #[prost(int32, tag = "7")]
    timeout_ms: i32,
    #[prost(enumeration = "StoredPhase", tag = "8")]
    phase: i32,
    #[prost(uint64, repeated, tag = "9")]
    partitions: Vec<u64>,
    #[prost(int64, tag = "10")]
    started_ms: i64,
    #[prost(int64, tag = "11")]
    updated_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum StoredPhase {
    Empty = 0,
    Ongoing = 1,
    Committing = 2,
    Aborting = 3,
    Committed = 4,
    Aborted = 5,
}

pub fn encode(id: &str, of: &Transaction) -> KeyedRecord {
    let phase = match of.phase {
        Phase::Empty => StoredPhase::Empty,
        Phase::Ongoing => StoredPhase::Ongoing,
        Phase::Ending { commit: true } => StoredPhase::Committing,
        Phase::Ending { commit: false } => StoredPhase::Aborting,
        Phase::Complete { commit: true } => StoredPhase::Committed,
        Phase::Complete { commit: false } => StoredPhase::Aborted,
    };
    let value = Value {
        version: VERSION,
        producer: of.now.producer.0,
        epoch: of.now.epoch.into(),
        ran_producer: of.ran.producer.0,
        ran_epoch: of.ran.epoch.into(),
        number: of.number,
        timeout_ms: of.timeout_ms,
        phase: phase.into(),
        partitions: of.partitions.iter().map(|partition| partition.0).collect(),
        started_ms: of.started_ms,
        updated_ms: of.updated_ms,
    };
    KeyedRecord { key: Bytes::copy_from_slice(id.as_bytes()), value: Some(value.encode_to_vec().into()) }
}

/// None: a record without meaning.
pub fn decode_key(key: &[u8]) -> Result<Option<Arc<str>>, ReplayError> {
    let id = std::str::from_utf8(key).map_err(|_| ReplayError::Broken("an id that is not UTF-8".to_owned()))?;
    Ok((!id.is_empty()).then(|| id.into()))
}

pub fn decode(value: &[u8]) -> Result<Transaction, ReplayError> {
    let broken = |what: &str| ReplayError::Broken(what.to_owned());
    let value = Value::decode(value).map_err(|e| ReplayError::Broken(e.to_string()))?;
    if value.version > VERSION {
        return Err(ReplayError::NewerVersion(value.version));
    }
    let identity = |producer, epoch| {
        let epoch = i16::try_from(epoch).map_err(|_| broken("an epoch"))?;
        Ok(Identity { producer: ProducerId(producer), epoch })
    };
    let phase = match StoredPhase::try_from(value.phase).map_err(|_| broken("a state"))? {
        StoredPhase::Empty => Phase::Empty,
        StoredPhase::Ongoing => Phase::Ongoing,
        StoredPhase::Committing => Phase::Ending { commit: true },
        StoredPhase::Aborting => Phase::Ending { commit: false },
        StoredPhase::Committed => Phase::Complete { commit: true },
        StoredPhase::Aborted => Phase::Complete { commit: false },
    };
    Ok(Transaction {
        now: identity(value.producer, value.epoch)?,
        ran: identity(value.ran_producer, value.ran_epoch)?,
        number: value.number,
        timeout_ms: value.timeout_ms,
        phase,
        partitions: value.partitions.into_iter().map(PartitionId).collect(),
        started_ms: value.started_ms,
        updated_ms: value.updated_ms,
    })
}
