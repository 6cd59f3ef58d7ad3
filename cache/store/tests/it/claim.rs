//! Whose bucket it is, also when the store says the wrong thing.

use std::time::Duration;

use bytes::Bytes;
use esker_cache_core::claim::{Claim, Standing};
use esker_s3stub::{Fault, Rule};
use esker_store::{Class, Kind, Store};
use esker_types::{BootId, ClusterId};

use crate::support::{open, stub};

fn claim(cluster: u8, incarnation: u8, by: u8) -> Claim {
    Claim { cluster: ClusterId([cluster; 16]), incarnation, by: BootId([by; 16]) }
}

async fn story(store: &Store) {
    assert_eq!(store.newest_claim().await, Ok(None));
    assert_eq!(store.claim(&claim(1, 0, 1)).await, Ok(Standing::Ours));
    assert_eq!(store.claim(&claim(1, 0, 2)).await, Ok(Standing::Ours), "another process of the same cluster");
    assert_eq!(store.newest_claim().await, Ok(Some(claim(1, 0, 1))), "the first one's stays");
    assert_eq!(store.claim(&claim(2, 0, 3)).await, Ok(Standing::Foreign(ClusterId([1; 16]))));
    assert_eq!(store.claim(&claim(2, 9, 3)).await, Ok(Standing::Foreign(ClusterId([1; 16]))));
    assert_eq!(store.claim(&claim(1, 10, 4)).await, Ok(Standing::Ours), "rebuilt");
    assert_eq!(store.claim(&claim(1, 0, 1)).await, Ok(Standing::Superseded(10)));
}

#[tokio::test]
async fn a_bucket_belongs_to_the_newest_incarnation_of_one_cluster() {
    story(&open("memory:")).await;
    let dir = tempfile::tempdir().expect("temporary folder");
    story(&open(&format!("file://{}", dir.path().display()))).await;
    let (_stub, store) = stub().await;
    story(&store).await;
}

#[tokio::test]
async fn a_claim_is_made_once_whatever_the_answers_say() {
    for fault in [
        Fault::StatusAfter(503, "SlowDown"),
        Fault::Status(409, "ConditionalRequestConflict"),
        Fault::Status(412, "PreconditionFailed"),
        Fault::OkButNothing,
    ] {
        let (stub, store) = stub().await;
        stub.fail(Rule::new("PUT", "p/claims", 1, fault.clone()));
        assert_eq!(store.claim(&claim(1, 0, 1)).await, Ok(Standing::Ours), "{fault:?}");
        assert_eq!(stub.keys(), ["p/claims/0"], "{fault:?}");
    }
}

#[tokio::test]
async fn a_damaged_claim_lets_nobody_write() {
    let (stub, store) = stub().await;
    stub.set("p/claims/0", "something else");
    assert_eq!(store.claim(&claim(1, 0, 1)).await.expect_err("whose?").kind, Kind::Damaged);
    assert_eq!(stub.keys(), ["p/claims/0"]);
}

#[tokio::test]
async fn a_reclaim_supersedes_the_restored_cluster_and_hides_what_it_wrote() {
    let store = open("memory:");
    let (original, restored) = (claim(1, 0, 1), claim(1, 1, 2));
    for mine in [original, restored] {
        assert_eq!(store.claim(&mine).await, Ok(Standing::Ours));
    }
    let known = store.current_claim(None).await.expect("readable");
    assert_eq!(store.reclaim(&claim(2, 0, 3)).await.expect_err("another cluster").kind, Kind::Invalid);
    assert_eq!(store.reclaim(&original).await, Ok(Some(1)));
    assert_eq!(store.reclaim(&original).await, Ok(None));
    assert_eq!(store.current_claim(known).await.expect("readable").map(|claim| claim.holder), Some(0));
    assert_eq!(store.claim(&original).await, Ok(Standing::Ours));
    assert_eq!(store.claim(&restored).await, Ok(Standing::Superseded(0)));

    let keys = |n: u8| {
        let (backup, offsets) = (format!("{n:03}-{:020}-{:016x}", 5, 1), format!("{n:03}-{:010}-{:020}", 1, 5));
        [format!("{n}/7/1/1-1"), format!("groups/7/{offsets}"), format!("metadata/{backup}")]
    };
    for key in [keys(0), keys(1)].concat() {
        store.put(&key, Bytes::from_static(b"x"), Class::Foreground).await.expect("written");
    }
    let history = store.without_incarnations(store.abandoned_incarnations().await.expect("readable"));
    let listed = history.list_all("", Class::Foreground).await.expect("listed");
    assert!(listed.into_iter().map(|object| object.key).filter(|key| !key.starts_with("claims/")).eq(keys(0)));
    assert_eq!(store.backed_up_revision(0).await, Ok(Some(5)), "although a higher incarnation has a backup");

    assert_eq!(store.reclaim(&restored).await, Ok(Some(0)));
    assert_eq!(store.abandoned_incarnations().await, Ok(vec![2, 3]));
}

#[tokio::test]
async fn a_read_only_store_sends_no_request_that_changes_the_bucket() {
    let (stub, store) = stub().await;
    let (clone, bytes, class) = (store.clone(), Bytes::from_static(b"x"), Class::Foreground);
    stub.set("p/there", "x");
    store.forbid_writes();
    let results = [
        clone.put("new", bytes.clone(), class).await,
        clone.create("new", bytes.clone(), class).await,
        clone.delete("there", class).await,
        clone.upload("new", class).map(drop),
        clone.sweep_abandoned(Duration::ZERO, false).await.map(drop),
        clone.claim(&claim(1, 0, 1)).await.map(drop),
    ];
    for result in results {
        assert!(result.expect_err("rejected").to_string().contains("--read-only"));
    }
    assert_eq!(["PUT", "POST", "DELETE"].map(|method| stub.requests(method)), [0; 3]);
    assert_eq!(clone.read_whole("there", 1, class).await, Ok(bytes));
}

#[tokio::test]
async fn a_probe_gets_a_reply_from_a_running_cluster_alone() {
    let (store, timeout) = (open("memory:"), Duration::from_secs(60));
    store.put("liveness/reply", Bytes::from_static(b"left over\n"), Class::Foreground).await.expect("written");
    assert_eq!(store.probe_cluster(BootId([1; 16]), Duration::ZERO).await, Ok(None));
    let leader = async {
        let mut answered = None;
        loop {
            answered = store.answer_probe("metadata-1", answered.as_ref()).await.expect("works");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let probes = async {
        tokio::join!(store.probe_cluster(BootId([2; 16]), timeout), store.probe_cluster(BootId([3; 16]), timeout))
    };
    let replies = tokio::select! { replies = probes => replies, replies = leader => replies };
    let reply = Ok(Some("metadata-1".to_owned()));
    assert_eq!(replies, (reply.clone(), reply));
    assert_eq!(store.list_all("", Class::Foreground).await, Ok(Vec::new()));
}

#[tokio::test]
async fn the_leaders_periodic_check_costs_two_requests() {
    let (stub, store) = stub().await;
    store.claim(&claim(1, 0, 1)).await.expect("claimed");
    let known = store.current_claim(None).await.expect("read");
    let before = stub.requests("");
    assert_eq!(store.current_claim(known).await, Ok(known));
    assert_eq!(store.answer_probe("metadata-1", None).await, Ok(None));
    assert_eq!(stub.requests("") - before, 2);
}
