use esker_bookie_core::journal::FileId;
use esker_metadata_core::FinalizeVersion;

use super::*;

const PARTITIONS: u64 = 8;
const ENTRIES: u64 = 12;

/// Metadata does not know these segments, so garbage collection keeps them.
fn segments() -> impl Iterator<Item = (SegmentId, Vec<Entry>)> {
    let segments = (101..101 + PARTITIONS).map(|partition| SegmentId::new(partition, 1));
    segments.map(|segment| (segment, chained(segment, ENTRIES, 1000)))
}

/// Closes a file of interleaved entries, and returns its id.
async fn write_fragmented(world: &World, server: &Server) -> FileId {
    let mut gateway = world.gateway(server).await;
    let all: Vec<_> = segments().collect();
    for number in 0..ENTRIES as usize {
        for (_, entries) in &all {
            gateway.add_all(&entries[number..=number]).await;
        }
        for _ in 0..PARTITIONS {
            assert_eq!(gateway.status().await.kind, AddStatusKind::Ok);
        }
    }
    server.journal.change(|state| state.roll());
    until(|| first_file(server).is_some()).await;
    first_file(server).unwrap()
}

fn first_file(server: &Server) -> Option<FileId> {
    server.journal.look(|state| state.file_uses().first().map(|file| file.id))
}

async fn assert_holds_all(world: &World, server: &Server) {
    let gateway = world.gateway(server).await;
    for (segment, entries) in segments() {
        assert!(gateway.read(segment, 0).await.entries.iter().eq(entries.iter().map(|entry| &entry.bytes)));
    }
    assert_eq!(server.journal.look(|state| state.limbo_segments().count()), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_sorted_from_cluster_version_10_on_and_survive_crashes() {
    let (world, dir) = (World::at_version(9), TempDir::new().unwrap());
    let server = world.start(config(&dir, "a")).await.unwrap();
    let source = write_fragmented(&world, &server).await;
    // Twenty passes of the sorter. A slow machine can only hide a fault here.
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(first_file(&server), Some(source));

    world.apply(FinalizeVersion { version: 10 });
    until(|| first_file(&server) != Some(source)).await;
    assert_holds_all(&world, &server).await;
    server.kill().await;
    drop(server);

    // No LiveSet names the sorted file yet, unless garbage collection has begun a file. A half-written one is left too.
    let leftover = dir.path().join("spare-sort-0");
    std::fs::write(&leftover, b"ESKJ").unwrap();
    let server = world.start(config(&dir, "a")).await.unwrap();
    assert_holds_all(&world, &server).await;
    until(|| first_file(&server) != Some(source) && !leftover.exists()).await;
    let sorted = first_file(&server);
    server.journal.change(|state| state.roll());
    until(|| !dir.path().join(source.to_string()).exists()).await;
    server.kill().await;
    drop(server);

    let server = world.start(config(&dir, "a")).await.unwrap();
    assert_eq!(first_file(&server), sorted);
    assert_holds_all(&world, &server).await;
    server.stop().await;
}
