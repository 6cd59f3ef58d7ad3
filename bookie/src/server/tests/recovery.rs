use esker_bookie_core::wire::{InventoryRequest, InventoryResponse, SurveyRequest, SurveyResponse};
use esker_metadata_core::{Bump, Change, State, restore_commands};
use esker_net::RpcError;
use esker_types::{ErrorCode, WallMs};

use super::*;

/// Waits until the bookie's port is open for this role.
async fn connect(world: &World, role: Role) -> Rpc {
    let (network, address) = (world.network(role, "peer"), "inproc:a".parse().unwrap());
    let dial = async {
        loop {
            if let Ok(link) = network.connect(&address, Role::Bookie).await {
                return Rpc::without_pushes(link);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, dial).await.unwrap()
}

async fn survey(rpc: &Rpc, cluster: ClusterId, fence: u32) -> Result<SurveyResponse, Option<ErrorCode>> {
    let request = SurveyRequest { cluster: cluster.0.to_vec().into(), fence };
    rpc.ask(opcode::SURVEY, &request, TIMEOUT).await.map_err(|error| match error {
        RpcError::Remote(info) => info.error_code(),
        _ => None,
    })
}

async fn entry_counts(rpc: &Rpc) -> Vec<u64> {
    let page: InventoryResponse = rpc.ask(opcode::INVENTORY, &InventoryRequest::default(), TIMEOUT).await.unwrap();
    page.segments.iter().map(|segment| segment.entries).collect()
}

/// R45.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fence_of_a_recovery_survives_restarts_and_keeps_old_metadata_out() {
    let (world, dir) = (Arc::new(World::new()), TempDir::new().unwrap());
    let server = world.start(config(&dir, "a")).await.unwrap();
    let (mut gateway, entries) = (world.gateway(&server).await, chained(SegmentId::new(1, 1), 6, 10));
    gateway.add_all(&entries[..5]).await;
    gateway.acked(5).await;
    let admin = connect(&world, Role::Admin).await;
    assert_eq!(survey(&gateway.rpc, CLUSTER, 1).await, Err(Some(ErrorCode::NotAuthorized)));
    assert_eq!(survey(&admin, ClusterId([2; 16]), 1).await, Err(Some(ErrorCode::WrongCluster)));
    let before = survey(&admin, CLUSTER, 0).await.unwrap();
    assert_eq!((before.has_quorum, before.incarnation), (true, 0));

    world.store.set_unavailable(true);
    assert_eq!(survey(&admin, CLUSTER, 1).await.unwrap().incarnation, 1);
    gateway.add_all(&entries[5..]).await;
    assert_eq!(gateway.status().await.kind, AddStatusKind::Fenced);
    assert_eq!(entry_counts(&admin).await, [5]);
    server.stop().await;
    drop(server);

    // Without metadata it serves admins only.
    let starting = tokio::spawn({
        let (world, config) = (world.clone(), config(&dir, "a"));
        async move { world.start(config).await.map(drop) }
    });
    let admin = connect(&world, Role::Admin).await;
    assert!(world.network(Role::Gateway, "g").connect(&"inproc:a".parse().unwrap(), Role::Bookie).await.is_err());
    let waiting = survey(&admin, CLUSTER, 0).await.unwrap();
    assert_eq!((waiting.has_quorum, waiting.incarnation, waiting.instance), (false, 1, before.instance));
    assert_eq!(entry_counts(&admin).await, [5]);
    world.store.set_unavailable(false);
    let refused = starting.await.unwrap();
    assert!(matches!(refused, Err(StartError::StaleMetadata { fenced: 1, found: 0 })), "{refused:?}");

    // The recovered metadata names no open segment, so only the stored fence stops the old leader.
    let old = world.store.inspect(State::clone);
    let cluster = Bump { from: 0, incarnation: 1 }.cluster(old.cluster().unwrap());
    let state = State::from_rows(0, WallMs(0), old.rows().chain([Change::Cluster(Arc::new(cluster))]));
    let recovered = World { store: MemoryStore::new(), ..World::new() };
    recovered.store.apply(restore_commands(&state));
    let server = recovered.start(config(&dir, "a")).await.unwrap();
    let mut gateway = recovered.gateway(&server).await;
    gateway.add_all(&entries[5..]).await;
    let status = gateway.status().await;
    assert_eq!((status.kind, status.max_epoch), (AddStatusKind::Fenced, Epoch::first(1)));
    server.stop().await;
}
