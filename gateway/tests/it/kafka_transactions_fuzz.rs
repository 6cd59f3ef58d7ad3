//! Requests about transactions like those of a client that knows what is there.

use esker_kafka::{
    Api, Request, add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    list_transactions, txn_offset_commit, write_txn_markers,
};
use esker_types::random::Rng;

/// None: it is about something else.
pub fn valid(api: Api, topic: String, group: String, offset: i64, random: &mut Rng) -> Option<Request> {
    let id = random.pick(&["x0", "x1"]).to_owned();
    let (producer_id, producer_epoch) = (random.below(4) as i64, random.pick(&[0, 0, 1, 2]));
    let partitions = vec![0, 1];
    Some(match api {
        Api::AddPartitionsToTxn => Request::AddPartitionsToTxn(add_partitions_to_txn::Request {
            v3_and_below_transactional_id: id,
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![add_partitions_to_txn::RequestTopic { name: topic, partitions }],
        }),
        Api::AddOffsetsToTxn => Request::AddOffsetsToTxn(add_offsets_to_txn::Request {
            transactional_id: id,
            producer_id,
            producer_epoch,
            group_id: group,
        }),
        Api::EndTxn => Request::EndTxn(end_txn::Request {
            transactional_id: id,
            producer_id,
            producer_epoch,
            committed: random.below(2) == 0,
        }),
        Api::TxnOffsetCommit => {
            let partition = txn_offset_commit::RequestPartition { committed_offset: offset, ..Default::default() };
            let topics = vec![txn_offset_commit::RequestTopic { name: topic, partitions: vec![partition] }];
            Request::TxnOffsetCommit(txn_offset_commit::Request {
                transactional_id: id,
                group_id: group,
                producer_id,
                producer_epoch,
                topics,
                ..Default::default()
            })
        }
        Api::DescribeProducers => {
            let topics = vec![describe_producers::RequestTopic { name: topic, partition_indexes: partitions }];
            Request::DescribeProducers(describe_producers::Request { topics })
        }
        Api::DescribeTransactions => {
            Request::DescribeTransactions(describe_transactions::Request { transactional_ids: vec![id] })
        }
        Api::WriteTxnMarkers => {
            let topics = vec![write_txn_markers::RequestTopic { name: topic, partition_indexes: partitions }];
            let marker = write_txn_markers::RequestMarker { producer_id, producer_epoch, topics, ..Default::default() };
            Request::WriteTxnMarkers(write_txn_markers::Request { markers: vec![marker] })
        }
        Api::ListTransactions => Request::ListTransactions(list_transactions::Request::default()),
        _ => return None,
    })
}
