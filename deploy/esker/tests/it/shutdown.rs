//! Shutdown of a process and of a whole cluster.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use esker_bench::cluster::{Cluster, Signal, Spec};
use rustix::process::{Pid, kill_process};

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

#[test]
fn standalone_serves_metrics_and_handles_sigterm_as_soon_as_it_reports_ready() {
    for scrapes in [true, false] {
        let directory = tempfile::tempdir().expect("temporary directory");
        let mut command = Command::new(ESKER);
        command.args(["standalone", "--quic=127.0.0.1:0", "--kafka=off", "--http=127.0.0.1:0"]);
        let mut server = command.current_dir(&directory).stderr(Stdio::piped()).spawn().expect("the program starts");
        let mut lines = BufReader::new(server.stderr.take().expect("piped")).lines().map_while(Result::ok);
        let ready = lines.find(|line| line.starts_with("esker is ready")).expect("the banner");
        let mut metrics = String::new();
        if scrapes {
            let (_, address) = ready.split_once("http://").expect("the HTTP address");
            let mut stream = TcpStream::connect(address).expect("connected");
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("sent");
            stream.read_to_string(&mut metrics).expect("text");
        }
        kill_process(Pid::from_child(&server), rustix::process::Signal::TERM).expect("signalled");
        let rest: Vec<String> = lines.collect();
        let status = server.wait().expect("exits");
        assert!(status.success(), "{status}: {rest:?}");
        assert_eq!(metrics.contains("\nesker_bookie_adds_total "), scrapes, "{metrics}");
    }
}
