//! The Kafka APIs that the mirror uses, with the range of versions that it can fill in correctly.

use std::ops::RangeInclusive;

use esker_kafka::{Request, Response};

/// A request and the type of its response.
pub trait Call: Send + 'static {
    type Response: Send;
    const VERSIONS: RangeInclusive<i16>;

    fn into_request(self) -> Request;
    fn from_response(response: Response) -> Option<Self::Response>;
}

macro_rules! calls {
    ($($name:ident $module:ident $versions:expr;)*) => {$(
        impl Call for esker_kafka::$module::Request {
            type Response = esker_kafka::$module::Response;
            const VERSIONS: RangeInclusive<i16> = $versions;

            fn into_request(self) -> Request {
                Request::$name(self)
            }

            fn from_response(response: Response) -> Option<Self::Response> {
                if let Response::$name(body) = response { Some(body) } else { None }
            }
        }
    )*};
}

// Kafka 2.8 and 4.x both have a version in each range. ListOffsets, Fetch and Metadata carry leader epochs in all of them.
calls! {
    Produce produce 7..=11;
    Fetch fetch 10..=16;
    ListOffsets list_offsets 4..=7;
    Metadata metadata 8..=12;
    OffsetCommit offset_commit 6..=8;
    OffsetFetch offset_fetch 7..=7;
    FindCoordinator find_coordinator 1..=3;
    DescribeGroups describe_groups 3..=5;
    ListGroups list_groups 4..=5;
    SaslHandshake sasl_handshake 1..=1;
    ApiVersions api_versions 0..=0;
    InitProducerId init_producer_id 0..=4;
    WriteTxnMarkers write_txn_markers 1..=1;
    DescribeAcls describe_acls 1..=3;
    CreateAcls create_acls 1..=3;
    DeleteAcls delete_acls 1..=3;
    DescribeConfigs describe_configs 1..=4;
    DescribeLogDirs describe_log_dirs 1..=4;
    SaslAuthenticate sasl_authenticate 1..=2;
    DescribeClientQuotas describe_client_quotas 0..=1;
    DescribeUserScramCredentials describe_user_scram_credentials 0..=0;
    DescribeCluster describe_cluster 0..=1;
    DescribeProducers describe_producers 0..=0;
    // Only for a broker that lists a share group.
    DescribeShareGroupOffsets describe_share_group_offsets 0..=1;
}
