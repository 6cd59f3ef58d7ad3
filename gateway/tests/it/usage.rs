//! Who made the traffic, as metrics and calls tell it: each gateway what it served, all together what there was.

use std::time::Duration;

use esker_client::native::UsageBy;
use esker_client::{Admin, Client, ClientConfig};
use esker_kafka::{code, fetch};
use esker_types::Quorum;
use esker_wire::batch::Compression;

use crate::kafka_client::{Kafka, batch, fetch_of};
use crate::world::{World, producer, read_all, send, within};

const GATEWAYS: [&str; 2] = ["gateway-1", "gateway-2"];

async fn world() -> (World, Client) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    for name in GATEWAYS {
        world.start_gateway_with(name, |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    }
    let config = ClientConfig { name: "shop".to_owned(), ..world.client_config(&GATEWAYS) };
    let client = Client::connect(config).await.expect("connects");
    client.admin().create_topic("t", 2, &[]).await.expect("created");
    (world, client)
}

/// Of all gateways together.
fn sum(world: &World, series: &str) -> u64 {
    let of = |name: &&str| {
        let text = world.gateways[*name].metrics();
        text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse::<u64>().ok()).unwrap_or(0)
    };
    GATEWAYS.iter().map(of).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_tell_whose_bytes_came_and_went_by_which_door() {
    let (world, client) = world().await;
    for partition in 0..2 {
        send(&producer(&client), "t", partition, 0..100).await;
        assert_eq!(read_all(&client, "t", partition).await.len(), 100);
    }
    let topic =
        |what: &str, door: &str| sum(&world, &format!(r#"esker_topic_{what}_bytes_total{{topic="t",door="{door}"}}"#));
    let appended = topic("appended", "quic");
    assert!(appended > 200 * "record 0".len() as u64, "{appended}");
    assert_eq!((topic("read", "quic"), topic("appended", "kafka"), topic("read", "kafka")), (appended, 0, 0));

    // Somebody's name stays text in metrics.
    let owner = world.owner("t", 0).expect("owned");
    let mut kafka = Kafka::connect(&world, &owner).await;
    kafka.client = "a\"} 1\nb".to_owned();
    let sent = batch(Compression::None, 7, &["x", "y"], None);
    let stored = kafka.produce(9, "t", 0, sent.bytes().clone()).await;
    assert_eq!((stored.error_code, stored.base_offset), (code::NONE, 100));
    let fetched = kafka.fetch_one("t", 0, 100).await.records.len() as u64;
    let bytes = sent.bytes().len() as u64;
    assert_eq!((topic("appended", "kafka"), topic("read", "kafka"), fetched), (bytes, bytes, bytes));
    let of_client = |name: &str, way: &str| {
        sum(&world, &format!(r#"esker_client_bytes_total{{client="{name}",direction="{way}"}}"#))
    };
    assert_eq!((of_client("shop", "in"), of_client("shop", "out")), (appended, appended));
    assert_eq!((of_client(r#"a\"} 1\nb"#, "in"), of_client(r#"a\"} 1\nb"#, "out")), (bytes, bytes));
    let stored = sum(&world, r#"esker_topic_stored_bytes{topic="t",tier="bookies"}"#);
    assert!(
        (appended + bytes..3 * (appended + bytes)).contains(&stored),
        "{stored}: once, with what the log needs around it"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_gateway_tells_what_passes_everywhere_now() {
    let (world, client) = world().await;
    // Each partition has an owner of its own, so that no gateway knows all of it.
    assert_ne!(world.owner("t", 0), world.owner("t", 1));
    let busy = client.clone();
    let traffic = tokio::spawn(async move {
        let producer = producer(&busy);
        for number in 0.. {
            for partition in 0..2 {
                send(&producer, "t", partition, number..number + 1).await;
                read_all(&busy, "t", partition).await;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    let all_of_it = async |admin: &Admin| loop {
        let gateways = admin.usage(UsageBy::Gateway, false).await.expect("told").rows;
        if gateways.len() == 2 && gateways.iter().all(|row| row.flow.bytes_in > 0 && row.flow.bytes_out > 0) {
            return gateways;
        }
    };
    for name in GATEWAYS {
        let admin = world.client(&[name]).await.admin();
        let gateways = within(all_of_it(&admin)).await;
        let told: Vec<_> = gateways.iter().map(|row| (row.name.name.as_str(), row.partitions)).collect();
        assert_eq!(told, GATEWAYS.map(|name| (name, 1)));
        let told = async |by| within(admin.usage(by, false)).await.expect("told");
        let topics = told(UsageBy::Topic).await;
        let [t] = &topics.rows[..] else { panic!("one topic, not {topics:?}") };
        assert_eq!((t.name.name.as_str(), t.partitions, t.object_bytes, &topics.silent[..]), ("t", 2, 0, &[][..]));
        assert!(t.bookie_bytes > 0 && t.flow.records_in > 0 && t.flow.records_out > 0, "{t:?}");
        let partitions = told(UsageBy::Partition).await.rows;
        let owners: Vec<_> = partitions.iter().map(|row| (row.name.partition, Some(row.gateway.clone()))).collect();
        assert_eq!(owners, [(0, world.owner("t", 0)), (1, world.owner("t", 1))]);
        let clients = told(UsageBy::Client).await.rows;
        let shop = clients.iter().find(|row| row.name.client == "shop").expect("it made all of this");
        assert!(shop.flow.bytes_in > 0 && shop.flow.bytes_out > 0, "{shop:?}");
    }
    traffic.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_answer_is_named() {
    let (world, _client) = world().await;
    // It is gone, and metadata has not noticed.
    world.gateways["gateway-2"].cancel.cancel();
    let admin = world.client(&["gateway-1"]).await.admin();
    within(async {
        while admin.usage(UsageBy::Gateway, false).await.expect("told").silent != ["gateway-2"] {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_and_readers_in_other_zones_are_on_the_bill() {
    let mut world = World::new(3, Quorum { write: 3, ack: 3 }).await;
    for name in GATEWAYS {
        let change = |config: &mut esker_gateway::Config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            config.zone = "zone-1".to_owned();
        };
        world.start_gateway_with(name, change).await;
    }
    Kafka::connect(&world, GATEWAYS[0]).await.create("t", 1, &[]).await;
    let mut kafka = Kafka::connect(&world, &world.owner("t", 0).expect("owned")).await;
    let sent = batch(Compression::None, 7, &[&"x".repeat(10_000)], None).into_bytes();
    let bytes = sent.len() as u64;
    assert_eq!(kafka.produce(9, "t", 0, sent).await.error_code, code::NONE);
    for rack in ["zone-1", "zone-2", ""] {
        kafka.fetch(12, fetch::Request { rack_id: rack.to_owned(), ..fetch_of("t", &[(0, 0)], 20_000) }).await;
    }
    let into = |to: &str| {
        [1, 2, 3].map(|n| sum(&world, &format!(r#"esker_zone_sent_bytes_total{{zone="zone-{n}",to="{to}"}}"#)))
    };
    assert_eq!((into("bookies"), into("readers")), ([bytes; 3], [bytes, bytes, 0]));
    assert_eq!(sum(&world, r#"esker_topic_tier_read_bytes_total{topic="t",tier="memory"}"#), 3 * bytes);
    for name in GATEWAYS {
        let admin = world.client(&[name]).await.admin();
        let bill = admin.bill().await.expect("told");
        let amounts = bill.rows.iter().find(|row| row.topic == "t").expect("its row").amounts;
        let once = admin.usage(UsageBy::Topic, false).await.expect("told").rows[0].bookie_bytes;
        assert!(once > bytes && amounts.disk_bytes == 3 * once && bill.prices.is_none(), "{once}: {bill:?}");
        // Two copies and one reader, in the time that the gateways have run, which is told in whole seconds.
        let month = |seconds: u64| 3 * bytes * 730 * 3_600 / seconds.max(1);
        let expected = month(bill.measured_seconds + 1) * 9 / 10..=month(bill.measured_seconds);
        assert!(expected.contains(&amounts.cross_zone_bytes), "{expected:?}: {bill:?}");
    }
}
