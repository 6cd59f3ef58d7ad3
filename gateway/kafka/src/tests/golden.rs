//! Bytes as clients of old sent them, so that both sides of the other tests can't drift together.

use bytes::Bytes;

use crate::api::{Request, Response};
use crate::header::RequestHeader;
use crate::messages::{api_versions, describe_configs, describe_share_group_offsets, metadata, share_acknowledge};
use crate::reader::{DecodeLimits, Reader};

fn decode(bytes: &'static [u8]) -> (RequestHeader, Request) {
    let mut reader = Reader::new(Bytes::from_static(bytes), DecodeLimits::default());
    let header = RequestHeader::decode(&mut reader).expect("header");
    let request = Request::decode(&header, &mut reader).expect("body");
    (header, request)
}

#[test]
fn api_versions_3() {
    let bytes = b"\x00\x12\x00\x03\x00\x00\x00\x01\x00\x07rdkafka\x00\x0blibrdkafka\x062.3.0\x00";
    let (header, request) = decode(bytes);
    assert_eq!((header.correlation_id, header.client_id.as_deref()), (1, Some("rdkafka")));
    let Request::ApiVersions(body) = request else { panic!("another API") };
    assert_eq!((body.client_software_name.as_str(), body.client_software_version.as_str()), ("librdkafka", "2.3.0"));
}

#[test]
fn metadata_1_of_all_topics() {
    let (header, request) = decode(b"\x00\x03\x00\x01\x00\x00\x00\x02\xff\xff\xff\xff\xff\xff");
    assert_eq!((header.version, header.client_id), (1, None));
    assert_eq!(request, Request::Metadata(metadata::Request { topics: None, ..Default::default() }));
}

#[test]
fn metadata_12_of_all_topics_as_librdkafka_sends_it() {
    // The count has the room of a plain one: null, then what reads as the next fields, and three bytes too many.
    let (_, request) = decode(b"\x00\x03\x00\x0c\x00\x00\x00\x03\x00\x07rdkafka\x00\x00\x00\x00\x00\x00\x00\x00");
    let Request::Metadata(body) = request else { panic!("another API") };
    assert_eq!(body.topics, None);
}

#[test]
fn an_unsupported_version_is_answered_in_version_0() {
    let body = api_versions::Response {
        error_code: crate::code::UNSUPPORTED_VERSION,
        api_keys: vec![api_versions::Api { api_key: 18, min_version: 0, max_version: 3 }],
        throttle_time_ms: 0,
        ..Default::default()
    };
    let parts = Response::ApiVersions(body).encode(0, 5);
    assert_eq!(parts.concat(), b"\x00\x00\x00\x10\x00\x00\x00\x05\x00\x23\x00\x00\x00\x01\x00\x12\x00\x00\x00\x03");
}

#[test]
fn list_offsets_11_has_the_layout_of_version_10() {
    let (_, request) = decode(
        b"\0\x02\0\x0b\0\0\0\x04\0\x01c\0\xff\xff\xff\xff\x01\x02\x02t\x02\0\0\0\x03\0\0\0\x07\
          \xff\xff\xff\xff\xff\xff\xff\xfa\0\0\0\0\x01\x2c\0",
    );
    let Request::ListOffsets(body) = request else { panic!("another API") };
    assert_eq!((body.isolation_level, body.timeout_ms, body.topics[0].name.as_str()), (1, 300, "t"));
    let asked = &body.topics[0].partitions[0];
    assert_eq!((asked.partition_index, asked.current_leader_epoch, asked.timestamp), (3, 7, -6));
}

#[test]
fn offset_commit_1_has_a_timestamp_in_each_partition() {
    let (_, request) = decode(
        b"\0\x08\0\x01\0\0\0\x04\0\x06sarama\0\x01g\0\0\0\x05\0\x01m\0\0\0\x01\0\x01t\0\0\0\x01\
          \0\0\0\x02\0\0\0\0\0\0\x01\x2c\0\0\0\0\0\0\0\x09\0\x02hi",
    );
    let Request::OffsetCommit(body) = request else { panic!("another API") };
    assert_eq!((body.group_id.as_str(), body.generation_id_or_member_epoch, body.retention_time_ms), ("g", 5, -1));
    let at = &body.topics[0].partitions[0];
    assert_eq!((at.partition_index, at.committed_offset, at.commit_timestamp), (2, 300, 9));
    assert_eq!(at.committed_metadata.as_deref(), Some("hi"));
}

#[test]
fn describe_configs_0_has_a_default_flag_in_place_of_the_source() {
    let (name, value) = ("k".to_owned(), Some("v".to_owned()));
    let config = describe_configs::Config { name, value, is_default: true, config_source: 5, ..Default::default() };
    let (resource_name, configs) = ("t".to_owned(), vec![config]);
    let result = describe_configs::ResourceResult { resource_type: 2, resource_name, configs, ..Default::default() };
    let body = describe_configs::Response { throttle_time_ms: 0, results: vec![result] };
    let bytes = Response::DescribeConfigs(body).encode(0, 5).concat();
    assert_eq!(&bytes[8..], b"\0\0\0\0\0\0\0\x01\0\0\xff\xff\x02\0\x01t\0\0\0\x01\0\x01k\0\x01v\0\x01\0");
}

#[test]
fn the_client_id_of_an_unsupported_version_is_read() {
    let header = |bytes: &'static [u8]| {
        RequestHeader::decode(&mut Reader::new(Bytes::from_static(bytes), DecodeLimits::default())).expect("header")
    };
    assert_eq!(header(b"\0\0\0\x02\0\0\0\x01\0\x03old").client_id.as_deref(), Some("old"));
    assert_eq!(header(b"\0\0\0\x02\0\0\0\x01\0\x09old").client_id, None);
}

#[test]
fn share_fetch_2_has_the_acquire_mode_and_the_renew_flag() {
    let (_, request) = decode(
        b"\0\x4e\0\x02\0\0\0\x04\0\x01c\0\x02g\x02m\0\0\0\x03\0\0\x01\xf4\0\0\0\x01\0\0\x10\0\0\0\0\x07\0\0\0\x05\x01\0\x01\x01\0",
    );
    let Request::ShareFetch(body) = request else { panic!("another API") };
    assert_eq!((body.share_session_epoch, body.max_bytes, body.max_records, body.batch_size), (3, 4096, 7, 5));
    assert_eq!((body.share_acquire_mode, body.is_renew_ack), (1, false));
}

#[test]
fn share_acknowledge_2_has_the_renew_flag_and_the_lock_timeout() {
    let (_, request) = decode(b"\0\x4f\0\x02\0\0\0\x04\0\x01c\0\x02g\x02m\0\0\0\x03\x01\x01\0");
    let Request::ShareAcknowledge(body) = request else { panic!("another API") };
    assert_eq!((body.share_session_epoch, body.is_renew_ack), (3, true));
    let body = share_acknowledge::Response { acquisition_lock_timeout_ms: 30_000, ..Default::default() };
    assert_eq!(&Response::ShareAcknowledge(body).encode(2, 5).concat()[9..], b"\0\0\0\0\0\0\0\0\0\x75\x30\x01\x01\0");
}

#[test]
fn describe_share_group_offsets_1_has_the_lag_after_the_leader_epoch() {
    use describe_share_group_offsets as api;
    let partition = api::Partition { start_offset: 2, leader_epoch: 3, lag: 4, error_code: 5, ..Default::default() };
    let topics = vec![api::Topic { partitions: vec![partition], ..Default::default() }];
    let body = api::Response { throttle_time_ms: 0, groups: vec![api::Group { topics, ..Default::default() }] };
    let bytes = Response::DescribeShareGroupOffsets(body).encode(1, 5).concat();
    assert_eq!(&bytes[38..60], b"\0\0\0\0\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\0\x05");
}
