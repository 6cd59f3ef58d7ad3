//! The groups' log as Kafka clients fetch it. Lag monitors consume `__consumer_offsets` and expect Kafka's records, so offset commits
//! and their tombstones are translated, and all other records are left out as if compaction had removed them.

use bytes::Bytes;
use esker_kafka::{offset_key, offset_value};
use esker_wire::batch::{Batch, BatchError, DecodeLimits, Record};

use super::record::{self, Key, OffsetValue};

/// A batch of the groups' log in Kafka's layout, at the same offsets. Offsets of a transaction appear when it commits.
///
/// # Errors
/// If the batch does not parse.
pub fn in_kafka_layout(batch: &Batch) -> Result<Batch, BatchError> {
    batch.translate(DecodeLimits::default(), commit)
}

fn commit(record: &Record) -> Option<(Bytes, Option<Bytes>)> {
    let Key::Offset { group, topic, partition } = Key::decode(record.key.as_deref()?).ok()? else { return None };
    let value = record.value.as_deref().map(record::decode::<OffsetValue>).transpose().ok()?;
    let value = value.map(|at| offset_value(at.offset, at.leader_epoch, &at.metadata, at.committed_ms));
    Some((offset_key(&group, &topic, partition)?, value))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::machine::{self, KeyedRecord};

    fn translated(records: &[KeyedRecord]) -> (Vec<Record>, i64) {
        let mut batch = machine::batch(7, records);
        batch.assign(100, 1);
        let batch = Batch::verify(in_kafka_layout(&batch).expect("parses").into_bytes()).expect("a valid checksum");
        let records = batch.records(DecodeLimits::default()).expect("parses");
        (records.map(|record| record.expect("parses")).collect(), batch.header().end_offset())
    }

    #[test]
    fn commits_and_tombstones_keep_their_offsets_and_other_records_are_left_out() {
        let (group, topic) = ("g".to_owned(), "t".to_owned());
        let key = Key::Offset { group: group.clone(), topic: topic.clone(), partition: 3 };
        let value = OffsetValue { offset: 60, leader_epoch: 2, committed_ms: 9, ..OffsetValue::default() };
        let value = Some(Bytes::from(value.encode_to_vec()));
        let pending = KeyedRecord { key: Key::Pending { producer: 1, group, topic, partition: 3 }.encode(), value };
        let commit = KeyedRecord { key: key.encode(), ..pending.clone() };
        let (records, end) = translated(&[pending, commit, Key::Barrier.alone(), key.alone(), Key::Barrier.alone()]);
        let seen: Vec<_> = records.into_iter().map(|r| (r.offset, r.timestamp_ms, r.key, r.value)).collect();
        let key = offset_key("g", "t", 3);
        assert_eq!(seen, [(101, 7, key.clone(), Some(offset_value(60, 2, "", 9))), (103, 7, key, None)]);
        assert_eq!(end, 105);
    }

    #[test]
    fn a_batch_without_commits_still_advances_the_consumer() {
        assert_eq!(translated(&[Key::Barrier.alone(), Key::Barrier.alone()]), (Vec::new(), 102));
    }
}
