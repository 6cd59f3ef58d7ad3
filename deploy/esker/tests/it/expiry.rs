//! Every certificate and CA that a process uses has an expiry gauge and raises the `certificate` condition.

use std::path::Path;

use esker_bench::cluster::metrics::by_label;
use esker_bench::cluster::{Cluster, Spec, ports};
use esker_bench::wait::until_ok;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use tokio::task::block_in_place;

use crate::support::{ESKER, client, get};

/// 1 January of 2001 and of 2200.
const PAST: f64 = 978_307_200.0;
const FUTURE: f64 = 7_258_118_400.0;

/// Writes `NAME.pem` with one certificate for each year of expiry, and `NAME.key` for the first of them.
fn write(folder: &Path, name: &str, years: &[i32]) -> (String, String) {
    let key = KeyPair::generate().expect("a key");
    let certificate = |year: &i32| {
        let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
        params.not_after = date_time_ymd(*year, 1, 1);
        if name.ends_with("ca") {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        params.self_signed(&key).expect("signed").pem()
    };
    let [pem, key_file] = ["pem", "key"].map(|kind| folder.join(format!("{name}.{kind}")));
    std::fs::write(&pem, years.iter().map(certificate).collect::<String>()).expect("written");
    std::fs::write(&key_file, key.serialize_pem()).expect("written");
    (pem.display().to_string(), key_file.display().to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn listeners_the_console_and_cas_are_watched() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let (kafka, kafka_key) = write(folder.path(), "kafka", &[2001]);
    let (good, good_key) = write(folder.path(), "good", &[2200]);
    let (bundle, _) = write(folder.path(), "client-ca", &[2200, 2001]);
    let console = ports::free(1).expect("a free port")[0];
    let settings = vec![
        "bookie.journal.file-bytes=32MiB".to_owned(),
        format!("gateway.kafka.cert={kafka}"),
        format!("gateway.kafka.key={kafka_key}"),
        "gateway.listeners.outside.listen=127.0.0.1:0".to_owned(),
        format!("gateway.listeners.outside.cert={good}"),
        format!("gateway.listeners.outside.key={good_key}"),
        format!("gateway.listeners.outside.client-ca={bundle}"),
        format!("gateway.console.listen=127.0.0.1:{console}"),
        format!("gateway.console.cert={good}"),
        format!("gateway.console.key={good_key}"),
    ];
    let data = folder.path().join("cluster");
    let spec = Spec { metadata: 1, bookies: 1, gateways: 1, data, esker: ESKER.into(), settings };
    let cluster = Cluster::start(spec).await.expect("the cluster starts");
    block_in_place(|| {
        let what = until_ok("the condition pages", || {
            let mut check = client(&cluster.servers()[0], &cluster.ca(), &["cluster", "check", "--json"]);
            let output = check.output().expect("the program starts");
            let checked: serde_json::Value = serde_json::from_slice(&output.stdout).map_err(|e| e.to_string())?;
            let mut conditions = checked["conditions"].as_array().into_iter().flatten();
            let page = conditions.find(|c| c["code"] == "certificate" && c["severity"] == "page");
            page.map(|page| page["what"].to_string()).ok_or_else(|| checked.to_string())
        });
        assert!(what.contains(&kafka) && what.contains(&bundle) && !what.contains(&good), "{what}");
        for role in cluster.describe().roles {
            let expiry = until_ok("the gauges are there", || {
                let text = get(&role.addresses["http"], "/metrics").expect("metrics");
                let expiry = by_label(&text, "esker_certificate_expiry_timestamp_seconds", "key");
                if expiry.contains_key("node.tls.cert") && expiry.contains_key("node.tls.ca") {
                    Ok(expiry)
                } else {
                    Err(text)
                }
            });
            if role.role == "gateway" {
                let keys = ["kafka.cert", "listeners.outside.client-ca", "listeners.outside.cert", "console.cert"];
                assert_eq!(keys.map(|key| expiry[&format!("gateway.{key}")]), [PAST, PAST, FUTURE, FUTURE]);
                assert!(expiry.contains_key("gateway.quic.cert"), "{expiry:?}");
            }
        }
    });
}
