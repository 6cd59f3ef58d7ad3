//! Requests of the share group APIs.

use esker_kafka::share_fetch::{AcknowledgementBatch, RequestPartition, RequestTopic};
use esker_kafka::{
    Api, Request, Uuid, alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets,
    share_acknowledge, share_fetch, share_group_describe, share_group_heartbeat,
};
use esker_types::random::Rng;

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

pub fn heartbeat(group: &str, member: &str, member_epoch: i32, topic: &str) -> Request {
    let (group_id, member_id, subscribed_topic_names) = (group.into(), member.into(), Some(vec![topic.into()]));
    let request =
        share_group_heartbeat::Request { group_id, member_id, member_epoch, rack_id: None, subscribed_topic_names };
    Request::ShareGroupHeartbeat(request)
}

/// One partition, with acknowledgements: first offset, last offset and type.
pub fn listed(topic_id: Uuid, partition_index: i32, acks: &[(i64, i64, i8)]) -> Vec<RequestTopic> {
    let batch = |&(first_offset, last_offset, kind): &(i64, i64, i8)| AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: vec![kind],
    };
    let partition = RequestPartition { partition_index, acknowledgement_batches: acks.iter().map(batch).collect() };
    vec![RequestTopic { topic_id, partitions: vec![partition] }]
}

/// It does not wait.
pub fn fetch(group: &str, member: &str, share_session_epoch: i32, topics: Vec<RequestTopic>) -> share_fetch::Request {
    let (group_id, member_id) = (Some(group.into()), Some(member.into()));
    share_fetch::Request { group_id, member_id, share_session_epoch, max_records: 100, topics, ..Default::default() }
}

pub fn acknowledge(
    group: &str,
    member: &str,
    share_session_epoch: i32,
    topics: Vec<RequestTopic>,
) -> share_acknowledge::Request {
    let (group_id, member_id) = (Some(group.into()), Some(member.into()));
    share_acknowledge::Request { group_id, member_id, share_session_epoch, is_renew_ack: false, topics }
}

/// Of partition 0 of a topic, or of all topics.
pub fn offsets(group: &str, topic: Option<&str>) -> Request {
    use describe_share_group_offsets as api;
    let topics = topic.map(|topic| vec![api::RequestTopic { topic_name: topic.into(), partitions: vec![0] }]);
    Request::DescribeShareGroupOffsets(api::Request {
        groups: vec![api::RequestGroup { group_id: group.into(), topics }],
    })
}

pub fn reset(group: &str, topic: &str, partition_index: i32, start_offset: i64) -> Request {
    use alter_share_group_offsets as api;
    let partitions = vec![api::RequestPartition { partition_index, start_offset }];
    let topics = vec![api::RequestTopic { topic_name: topic.into(), partitions }];
    Request::AlterShareGroupOffsets(api::Request { group_id: group.into(), topics })
}

pub fn delete_offsets(group: &str, topic: &str) -> Request {
    use delete_share_group_offsets as api;
    let topics = vec![api::RequestTopic { topic_name: topic.into() }];
    Request::DeleteShareGroupOffsets(api::Request { group_id: group.into(), topics })
}

/// A starting point for the fuzzer.
pub fn valid(api: Api, topic: String, group: String, member: String, random: &mut Rng) -> Request {
    let (group, epoch, offset) = (format!("share-{group}"), random.pick(&[0, 0, 1, -1]), random.below(30) as i64 - 3);
    let acks = [(offset, offset + 2, random.pick(&[ACCEPT, RELEASE, REJECT, RENEW]))];
    let topics = listed(Uuid::default(), 0, &acks[..random.below(2) as usize]);
    match api {
        Api::ShareGroupHeartbeat => heartbeat(&group, &member, epoch, &topic),
        Api::ShareFetch => Request::ShareFetch(fetch(&group, &member, epoch, topics)),
        Api::ShareAcknowledge => Request::ShareAcknowledge(acknowledge(&group, &member, epoch, topics)),
        Api::DescribeShareGroupOffsets => offsets(&group, random.pick(&[None, Some(topic.as_str())])),
        Api::AlterShareGroupOffsets => reset(&group, &topic, 0, offset),
        Api::DeleteShareGroupOffsets => delete_offsets(&group, &topic),
        _ => {
            Request::ShareGroupDescribe(share_group_describe::Request { group_ids: vec![group], ..Default::default() })
        }
    }
}
