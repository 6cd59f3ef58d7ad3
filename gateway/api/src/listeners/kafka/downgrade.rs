//! Replaces error codes that a version of an API does not define. Clients treat an unexpected code as fatal.

use esker_kafka::{Api, Response, code};

/// A code and its replacement.
type Replacement = (i16, i16);

const ABORTABLE: Replacement = (code::TRANSACTION_ABORTABLE, code::INVALID_TXN_STATE);
const FENCED: Replacement = (code::PRODUCER_FENCED, code::INVALID_PRODUCER_EPOCH);
const LOADING: Replacement = (code::COORDINATOR_LOAD_IN_PROGRESS, code::COORDINATOR_NOT_AVAILABLE);
const NO_GROUP: Replacement = (code::GROUP_ID_NOT_FOUND, code::ILLEGAL_GENERATION);
const NO_OFFSET: Replacement = (code::OFFSET_NOT_AVAILABLE, code::LEADER_NOT_AVAILABLE);
const NO_TOPIC: Replacement = (code::UNKNOWN_TOPIC_ID, code::UNKNOWN_TOPIC_OR_PARTITION);
const STALE: Replacement = (code::STALE_MEMBER_EPOCH, code::ILLEGAL_GENERATION);
const STORAGE: Replacement = (code::KAFKA_STORAGE_ERROR, code::NOT_LEADER_OR_FOLLOWER);
const THROTTLED: Replacement = (code::THROTTLING_QUOTA_EXCEEDED, code::REQUEST_TIMED_OUT);
const NEVER: i16 = i16::MAX;

/// Each with the first version that defines the code.
fn replacements(api: Api) -> &'static [(Replacement, i16)] {
    match api {
        Api::Produce => &[(STORAGE, 4), (ABORTABLE, 11), (NO_TOPIC, 13)],
        Api::Fetch => &[(STORAGE, 6), ((code::OFFSET_NOT_AVAILABLE, code::NOT_LEADER_OR_FOLLOWER), 11), (NO_TOPIC, 13)],
        Api::ListOffsets => &[(STORAGE, 3), (NO_OFFSET, 5), (NO_TOPIC, NEVER)],
        Api::OffsetCommit => &[(NO_GROUP, 9), (STALE, 9)],
        Api::SyncGroup | Api::Heartbeat => &[(LOADING, NEVER)],
        Api::CreateTopics => &[(THROTTLED, 6)],
        Api::DeleteTopics => &[(THROTTLED, 5), (NO_TOPIC, 6)],
        Api::CreatePartitions => &[(THROTTLED, 3), (NO_TOPIC, NEVER)],
        Api::InitProducerId => &[(FENCED, 4), (ABORTABLE, 5)],
        Api::AddPartitionsToTxn => &[(FENCED, 2), (ABORTABLE, 5)],
        Api::AddOffsetsToTxn | Api::EndTxn => &[(FENCED, 2), (ABORTABLE, 4)],
        Api::TxnOffsetCommit => &[(LOADING, 2), (ABORTABLE, 4), (NO_GROUP, 6), (STALE, 6), (FENCED, NEVER)],
        _ => &[],
    }
}

/// Every response passes through here before it is encoded.
pub fn downgrade(response: &mut Response, version: i16) {
    for &((new, old), _) in replacements(response.api()).iter().filter(|(_, since)| version < *since) {
        each_code(response, |code| {
            if *code == new {
                *code = old;
            }
        });
    }
}

fn each_code(response: &mut Response, visit: impl Fn(&mut i16)) {
    macro_rules! partitions {
        ($topics:expr, $partitions:ident, $code:ident) => {
            $topics.iter_mut().flat_map(|topic| &mut topic.$partitions).for_each(|each| visit(&mut each.$code))
        };
    }
    match response {
        Response::Produce(r) => partitions!(r.responses, partition_responses, error_code),
        Response::Fetch(r) => partitions!(r.responses, partitions, error_code),
        Response::ListOffsets(r) => partitions!(r.topics, partitions, error_code),
        Response::OffsetCommit(r) => partitions!(r.topics, partitions, error_code),
        Response::TxnOffsetCommit(r) => partitions!(r.topics, partitions, error_code),
        Response::AddPartitionsToTxn(r) => {
            partitions!(r.results_by_topic_v3_and_below, results_by_partition, partition_error_code);
        }
        Response::CreateTopics(r) => r.topics.iter_mut().for_each(|topic| visit(&mut topic.error_code)),
        Response::DeleteTopics(r) => r.responses.iter_mut().for_each(|topic| visit(&mut topic.error_code)),
        Response::CreatePartitions(r) => r.results.iter_mut().for_each(|topic| visit(&mut topic.error_code)),
        Response::SyncGroup(r) => visit(&mut r.error_code),
        Response::Heartbeat(r) => visit(&mut r.error_code),
        Response::InitProducerId(r) => visit(&mut r.error_code),
        Response::AddOffsetsToTxn(r) => visit(&mut r.error_code),
        Response::EndTxn(r) => visit(&mut r.error_code),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use esker_kafka::{end_txn, fetch, join_group, txn_offset_commit};

    use super::*;

    fn commit(error_code: i16) -> Response {
        let partitions = vec![txn_offset_commit::Partition { error_code, ..Default::default() }];
        let topics = vec![txn_offset_commit::Topic { partitions, ..Default::default() }];
        Response::TxnOffsetCommit(txn_offset_commit::Response { topics, ..Default::default() })
    }

    fn fetched(error_code: i16) -> Response {
        let partitions = vec![fetch::Partition { error_code, ..Default::default() }];
        let responses = vec![fetch::Topic { partitions, ..Default::default() }];
        Response::Fetch(fetch::Response { responses, ..Default::default() })
    }

    fn joined(error_code: i16) -> Response {
        Response::JoinGroup(join_group::Response { error_code, ..Default::default() })
    }

    fn ended(error_code: i16) -> Response {
        Response::EndTxn(end_txn::Response { error_code, ..Default::default() })
    }

    #[test]
    fn a_code_is_replaced_below_the_version_that_defines_it() {
        for (mut response, version, expected) in [
            // sarama retries this code, and fails on COORDINATOR_NOT_AVAILABLE.
            (joined(code::COORDINATOR_LOAD_IN_PROGRESS), 1, joined(code::COORDINATOR_LOAD_IN_PROGRESS)),
            (commit(code::COORDINATOR_LOAD_IN_PROGRESS), 1, commit(code::COORDINATOR_NOT_AVAILABLE)),
            (commit(code::STALE_MEMBER_EPOCH), 5, commit(code::ILLEGAL_GENERATION)),
            (commit(code::PRODUCER_FENCED), 5, commit(code::INVALID_PRODUCER_EPOCH)),
            (commit(code::UNKNOWN_MEMBER_ID), 5, commit(code::UNKNOWN_MEMBER_ID)),
            (fetched(code::KAFKA_STORAGE_ERROR), 5, fetched(code::NOT_LEADER_OR_FOLLOWER)),
            (fetched(code::KAFKA_STORAGE_ERROR), 6, fetched(code::KAFKA_STORAGE_ERROR)),
            (ended(code::PRODUCER_FENCED), 1, ended(code::INVALID_PRODUCER_EPOCH)),
            (ended(code::PRODUCER_FENCED), 2, ended(code::PRODUCER_FENCED)),
        ] {
            downgrade(&mut response, version);
            assert_eq!(response, expected, "version {version}");
        }
    }
}
