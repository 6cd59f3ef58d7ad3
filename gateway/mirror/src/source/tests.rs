//! The client against a scripted broker.

use bytes::Bytes;
use esker_gateway_core::mirror::{Drain, Ends, QUIET, decided};
use esker_kafka::{
    Api, DecodeLimits, Reader, Records, RequestHeader, Uuid, api_versions, describe_acls, describe_configs, fetch,
    list_groups, list_offsets, offset_fetch, sasl_authenticate,
};
use esker_types::AllRules;
use esker_types::random::Rng;
use esker_wire::batch::{BatchBuilder, Compression};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::config::{Sasl, Tokens};

/// Changes a response, which has its length in front. The broker closes the connection after a changed one.
type Script = Arc<dyn Fn(Api, i16, &mut Vec<u8>) + Send + Sync>;

/// The highest versions of Kafka 2.8.
const KAFKA_2_8: [(Api, i16); 7] = [
    (Api::Fetch, 12),
    (Api::ListOffsets, 6),
    (Api::Metadata, 11),
    (Api::OffsetFetch, 7),
    (Api::ListGroups, 4),
    (Api::DescribeAcls, 2),
    (Api::DescribeConfigs, 4),
];

const OAUTH_MESSAGE: &str = "n,,\x01auth=Bearer good\x01pool=7\x01\x01";

/// A broker with one partition `t/0` of one record, and a group `g`.
async fn broker(versions: Vec<(Api, i16)>, topic_id: Uuid, script: Script) -> Source {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket, versions.clone(), topic_id, script.clone()));
        }
    });
    Source::new(Endpoint { servers: vec![address.to_string()], tls: None, sasl: None }).expect("no files")
}

async fn serve(
    mut socket: TcpStream,
    versions: Vec<(Api, i16)>,
    topic_id: Uuid,
    script: Script,
) -> std::io::Result<()> {
    loop {
        let mut frame = vec![0; socket.read_u32().await? as usize];
        socket.read_exact(&mut frame).await?;
        let mut reader = Reader::new(Bytes::from(frame), DecodeLimits::default());
        let header = RequestHeader::decode(&mut reader).expect("valid");
        let api = header.api().expect("known");
        let response = match Request::decode(&header, &mut reader).expect("valid") {
            Request::SaslAuthenticate(request) => {
                let auth_bytes =
                    if request.auth_bytes == OAUTH_MESSAGE { Bytes::new() } else { "invalid_token".into() };
                Response::SaslAuthenticate(sasl_authenticate::Response { auth_bytes, ..Default::default() })
            }
            // It takes a second to read offset 7.
            Request::Fetch(request)
                if request.topics[0].partitions[0].fetch_offset == 7 && request.max_wait_ms < 1000 =>
            {
                Response::Fetch(fetch::Response::default())
            }
            // Two more records wait for a follower.
            Request::ListOffsets(request) if request.replica_id != -1 => listed(3),
            _ => respond(api, &versions, topic_id, socket.local_addr()?.port()),
        };
        let honest = response.encode(header.version, header.correlation_id).concat();
        let mut bytes = honest.clone();
        script(api, header.version, &mut bytes);
        socket.write_all(&bytes).await?;
        if bytes != honest {
            return Ok(());
        }
    }
}

fn listed(offset: i64) -> Response {
    let partitions = vec![list_offsets::Partition { offset, ..Default::default() }];
    let topics = vec![list_offsets::Topic { name: "t".to_owned(), partitions }];
    Response::ListOffsets(list_offsets::Response { throttle_time_ms: 0, topics })
}

fn respond(api: Api, versions: &[(Api, i16)], topic_id: Uuid, port: u16) -> Response {
    let name = || "t".to_owned();
    match api {
        Api::ApiVersions => {
            let range =
                |(api, max): &(Api, i16)| api_versions::Api { api_key: *api as i16, min_version: 0, max_version: *max };
            Response::ApiVersions(api_versions::Response {
                api_keys: versions.iter().map(range).collect(),
                ..Default::default()
            })
        }
        Api::Metadata => Response::Metadata(metadata::Response {
            brokers: vec![metadata::Broker { node_id: 0, host: "127.0.0.1".to_owned(), port: port.into(), rack: None }],
            topics: vec![metadata::Topic {
                name: Some(name()),
                topic_id,
                partitions: vec![Default::default()],
                ..Default::default()
            }],
            cluster_authorized_operations: 1 << acl::ALTER,
            ..Default::default()
        }),
        Api::Fetch => {
            let mut batch = BatchBuilder::new(Compression::None, 16);
            batch.push(1, None, Some(b"value"), &[]);
            let records = Records(vec![batch.build(None).into_bytes()]);
            let partition = fetch::Partition {
                high_watermark: 1,
                last_stable_offset: 1,
                log_start_offset: 0,
                records,
                ..Default::default()
            };
            let responses = vec![fetch::Topic { topic: name(), topic_id, partitions: vec![partition] }];
            Response::Fetch(fetch::Response { responses, ..Default::default() })
        }
        Api::ListOffsets => listed(1),
        Api::ListGroups => {
            let groups = vec![list_groups::Group { group_id: "g".to_owned(), ..Default::default() }];
            Response::ListGroups(list_groups::Response { groups, ..Default::default() })
        }
        Api::OffsetFetch => {
            let topics = vec![offset_fetch::Topic { name: name(), partitions: vec![Default::default()] }];
            Response::OffsetFetch(offset_fetch::Response { topics, ..Default::default() })
        }
        Api::DescribeAcls => {
            let resources = vec![describe_acls::Resource {
                resource_name: name(),
                acls: vec![Default::default()],
                ..Default::default()
            }];
            Response::DescribeAcls(describe_acls::Response { resources, ..Default::default() })
        }
        Api::DescribeConfigs => {
            let result = describe_configs::ResourceResult {
                resource_name: name(),
                configs: vec![Default::default()],
                ..Default::default()
            };
            Response::DescribeConfigs(describe_configs::Response { throttle_time_ms: 0, results: vec![result] })
        }
        Api::SaslHandshake => Response::SaslHandshake(Default::default()),
        other => panic!("unexpected {other:?}"),
    }
}

/// The records that one fetch yields.
async fn fetch_records(source: &Source) -> Result<u64, SourceError> {
    let log = source.fetch_one(&source.layout().route("t", 0)?, 0, 1).await?.unwrap_or_default();
    Ok(decided::<AllRules>(0, &log, 1).map_or(0, |copy| copy.records))
}

#[tokio::test]
async fn versions_are_negotiated_and_topic_ids_are_used_where_they_exist() {
    let newest: Vec<(Api, i16)> = KAFKA_2_8.iter().map(|(api, _)| (*api, 99)).collect();
    let id = Uuid([7; 16]);
    for (versions, topic_id, expected) in
        [(KAFKA_2_8.to_vec(), id, 12), (newest.clone(), id, 16), (newest, Uuid::default(), 12)]
    {
        let script = move |api: Api, version: i16, _: &mut Vec<u8>| assert!(api != Api::Fetch || version == expected);
        let source = broker(versions, topic_id, Arc::new(script)).await;
        source.refresh().await.expect("metadata");
        assert_eq!(fetch_records(&source).await, Ok(1));
    }
    let old = broker(vec![(Api::Metadata, 5)], id, Arc::new(|_, _, _| ())).await;
    assert!(old.refresh().await.expect_err("too old").to_string().contains("Kafka 2.8"));
}

#[tokio::test]
async fn permissions_are_known_without_describe_cluster_and_markers() {
    let source = broker(vec![(Api::Metadata, 8)], Uuid::default(), Arc::new(|_, _, _| ())).await;
    assert_eq!(source.cluster_operations().await, Ok(1 << acl::ALTER));
    assert_eq!(source.may_write_markers("t").await, Ok(None));
}

#[tokio::test]
async fn a_source_with_unreplicated_records_is_not_drained() {
    let source = broker(KAFKA_2_8.to_vec(), Uuid::default(), Arc::new(|_, _, _| ())).await;
    source.refresh().await.expect("metadata");
    let (last_stable, high_watermark) = source.ends_to_drain(&[("t".to_owned(), 0)]).await.expect("listed")[0];
    let (mut drain, ends) = (Drain::default(), [Ends { last_stable, high_watermark, copied: 1 }]);
    assert!(!drain.observe::<AllRules>(Duration::ZERO, true, &ends));
    assert!(!drain.observe::<AllRules>(QUIET * 10, true, &ends));
}

#[tokio::test]
async fn a_fetch_of_stored_records_waits_for_a_slow_broker() {
    let source = broker(KAFKA_2_8.to_vec(), Uuid::default(), Arc::new(|_, _, _| ())).await;
    let route = source.refresh().await.expect("metadata").route("t", 0).expect("a leader");
    assert_eq!(source.fetch_one(&route, 7, 1).await, Ok(None));
    assert!(source.fetch_stored(&route, 7, 1).await.expect("fetched").is_some());
}

#[tokio::test]
async fn a_renewed_token_file_is_used_by_the_next_connection() {
    let versions = vec![(Api::Metadata, 11), (Api::SaslHandshake, 1), (Api::SaslAuthenticate, 2)];
    let endpoint = broker(versions, Uuid::default(), Arc::new(|_, _, _| ())).await.0.endpoint.clone();
    let file = tempfile::NamedTempFile::new().expect("created");
    let extensions = vec![("pool".to_owned(), "7".to_owned())];
    let sasl = Some(Sasl::OAuth { tokens: Tokens::File(file.path().to_owned()), extensions });
    let source = Source::new(Endpoint { sasl, ..endpoint }).expect("no certificates");
    std::fs::write(&file, "expired\n").expect("written");
    assert!(source.refresh().await.expect_err("rejected").to_string().contains("invalid_token"));
    std::fs::write(&file, "good\r\n").expect("written");
    source.refresh().await.expect("accepted");
}

#[tokio::test]
async fn a_huge_length_is_rejected_before_it_is_allocated() {
    let script = |api: Api, _: i16, bytes: &mut Vec<u8>| {
        if api == Api::Fetch {
            bytes[..4].copy_from_slice(&i32::MAX.to_be_bytes());
        }
    };
    let source = broker(KAFKA_2_8.to_vec(), Uuid::default(), Arc::new(script)).await;
    source.refresh().await.expect("metadata");
    assert!(matches!(fetch_records(&source).await, Err(SourceError::TooLarge { .. })));
    assert_eq!(source.buffered_bytes(), 0);
}

/// `ESKER_FUZZ_INPUTS` sets the number of rounds.
#[tokio::test]
async fn hostile_responses_are_errors_or_values() {
    let rounds = std::env::var("ESKER_FUZZ_INPUTS").ok().and_then(|count| count.parse().ok()).unwrap_or(300u64);
    let state = Arc::new(Mutex::new(None::<Rng>));
    let random = state.clone();
    let script = move |api: Api, _: i16, bytes: &mut Vec<u8>| {
        let mut state = random.lock();
        let Some(rng) = state.as_mut().filter(|_| api != Api::ApiVersions) else { return };
        // A changed throttle time, which follows the header, would only make the test slow.
        let at = if rng.one_in(8) { rng.index(9) } else { 13 + rng.index(bytes.len() - 13) };
        match rng.below(4) {
            0 => bytes.truncate(at),
            1 => bytes[at] = 0xff,
            2 => bytes[at] = 0x7f,
            _ => bytes[at] = rng.u64() as u8,
        }
    };
    let source = broker(KAFKA_2_8.to_vec(), Uuid::default(), Arc::new(script)).await;
    source.refresh().await.expect("metadata");
    let (group, partitions) = (source.groups().await.0.remove(0), [("t".to_owned(), 0)]);
    let (mut values, mut errors) = (0, 0);
    for round in 1..=rounds {
        // Changed metadata is parsed and not installed, so that no request goes to a changed address.
        let metadata = source.call(&group.coordinator, metadata::Request::default());
        *state.lock() = Some(Rng::new(round));
        source.0.idle.lock().clear();
        let is_value = match round % 7 {
            0 => metadata.await.map(Layout::new).is_ok_and(|layout| layout.route("t", 0).is_ok()),
            1 => fetch_records(&source).await.is_ok(),
            2 => source.all_offsets(&partitions, Bound::HighWatermark).await.is_ok(),
            3 => source.groups().await.1.is_none(),
            4 => source.committed(&group).await.is_ok(),
            5 => source.acls(None).await.is_ok(),
            _ => source.configs_of("t").await.is_ok(),
        };
        *(if is_value { &mut values } else { &mut errors }) += 1;
        assert_eq!(source.buffered_bytes(), 0, "round {round}");
    }
    assert!(values > 0 && errors > 0, "{values} values, {errors} errors");
}
