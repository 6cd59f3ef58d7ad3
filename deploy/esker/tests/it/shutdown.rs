//! Shutdown of a whole cluster.

use esker_bench::cluster::{Cluster, Signal, Spec};

use crate::support::{ESKER, client, ok};

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_does_not_wait_for_a_handover_without_a_metadata_quorum() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let settings = ["bookie.journal.file-bytes=64MiB", "gateway.drain-timeout=1h"].map(str::to_owned).to_vec();
    let data = directory.path().join("cluster");
    let spec = Spec { metadata: 1, bookies: 1, gateways: 2, data, esker: ESKER.into(), settings };
    let mut cluster = Cluster::start(spec).await.expect("the cluster starts");
    let create = ["topic", "create", "orders", "--partitions", "4", "--replication-factor", "1"];
    ok(client(&cluster.servers().join(","), &cluster.ca(), &create).output().expect("the program starts"), &create);
    cluster.signal("metadata-1", Signal::Kill).await.expect("killed");
    cluster.stop("gateway-1").await.expect("exits long before the drain timeout");
}
