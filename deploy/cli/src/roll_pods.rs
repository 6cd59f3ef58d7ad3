//! `esker roll-pods`: the Helm chart's rolling update. [`crate::rollout`] decides each step.

mod api;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use api::Api;
use axum::http::StatusCode;
use reqwest::Method;
use serde_json::{Value, json};

use crate::rollout::{Health, Pod, Step, next_step};

const POLL_BUSY: Duration = Duration::from_secs(1);
const POLL_IDLE: Duration = Duration::from_secs(10);
const REPLICAS_MAX: u64 = 10_000;

#[derive(clap::Args)]
pub struct Options {
    /// StatefulSets in this pod's namespace, with the update strategy OnDelete
    #[arg(required = true)]
    stateful_sets: Vec<String>,
    /// Act only while a StatefulSet's annotation esker/rollout has this value
    #[arg(long, value_name = "ID")]
    rollout: String,
    /// Address of /readyz, which succeeds after all pods were up to date and ready
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8080")]
    http: String,
    /// Directory with the service account's token, ca.crt and namespace
    #[arg(long, value_name = "DIR", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
}

pub async fn run(options: Options) -> Result<()> {
    let stop = esker_runtime::process::stop_signal()?;
    let api = Api::new(&options.service_account)?;
    esker_runtime::logging::start("info");
    let listener = tokio::net::TcpListener::bind(&options.http).await;
    let listener = listener.with_context(|| format!("cannot listen on {}", options.http))?;
    let is_done = Arc::new(AtomicBool::new(false));
    let probed = is_done.clone();
    let ready = move || {
        std::future::ready(if probed.load(Ordering::Relaxed) {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        })
    };
    let routes = axum::Router::new().route("/readyz", axum::routing::get(ready));
    tokio::select! {
        served = axum::serve(listener, routes).into_future() => Ok(served?),
        () = roll(&api, &options, &is_done) => Ok(()),
        () = stop => Ok(()),
    }
}

/// Never returns: `kubectl rollout restart` can outdate the pods at any time.
async fn roll(api: &Api, options: &Options, is_done: &AtomicBool) {
    let mut sets: Vec<_> = options.stateful_sets.iter().map(|name| Set { name, ..Set::default() }).collect();
    loop {
        let mut is_idle = true;
        for set in &mut sets {
            let outcome = set.advance(api, &options.rollout).await;
            is_idle &= matches!(outcome, Ok(None));
            set.log(outcome);
        }
        // A later pod failure does not undo the rollout, but a new one does.
        if is_idle || sets.iter().any(|set| set.is_rolling) {
            is_done.store(is_idle, Ordering::Relaxed);
        }
        tokio::time::sleep(if is_idle { POLL_IDLE } else { POLL_BUSY }).await;
    }
}

#[derive(Default)]
struct Set<'a> {
    name: &'a str,
    /// When each pod was first seen in its current readiness. The kubelets' clocks may differ from this one.
    seen: HashMap<String, Instant>,
    /// It has outdated pods, or belongs to another rollout.
    is_rolling: bool,
    logged: String,
}

impl Set<'_> {
    /// Replaces at most one pod. Returns the status, or None if all pods are up to date and ready.
    async fn advance(&mut self, api: &Api, rollout: &str) -> Result<Option<String>> {
        let set = api.stateful_set(self.name).await?;
        let (metadata, spec, status) = (&set["metadata"], &set["spec"], &set["status"]);
        // During a Helm command, the processes of two rollouts run side by side.
        if metadata["annotations"]["esker/rollout"] != rollout || spec["updateStrategy"]["type"] != "OnDelete" {
            self.is_rolling = true;
            return Ok(Some("skipped: it belongs to another rollout, whose pod replaces this one".to_owned()));
        }
        if status["observedGeneration"] != metadata["generation"] {
            return Ok(Some("waiting for the StatefulSet controller".to_owned()));
        }
        let found = self.pods(api, spec).await?;
        let pods = self.observe(&found, &status["updateRevision"]);
        self.is_rolling = pods.iter().any(|pod| pod.is_outdated && pod.health != Health::Absent);
        let step = next_step(&pods, Duration::from_secs(spec["minReadySeconds"].as_u64().unwrap_or(0)));
        let ordinal = match step {
            Step::Done => return Ok(None),
            Step::WaitFor(ordinal) => return Ok(Some(format!("waiting until {}-{ordinal} is available", self.name))),
            Step::Evict(ordinal) | Step::Delete(ordinal) => ordinal,
        };
        let (name, pod) = (format!("{}-{ordinal}", self.name), &found[ordinal]["metadata"]);
        if step == Step::Evict(ordinal) {
            // The disruption budget also counts the evictions of a concurrent node drain.
            let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name },
                "deleteOptions": { "preconditions": { "uid": pod["uid"] } } });
            api.pods(Method::POST, &format!("/{name}/eviction"), Some(eviction)).await?;
        } else {
            let unchanged =
                json!({ "preconditions": { "uid": pod["uid"], "resourceVersion": pod["resourceVersion"] } });
            api.pods(Method::DELETE, &format!("/{name}"), Some(unchanged)).await?;
        }
        Ok(Some(format!("replacing {name}")))
    }

    /// By ordinal; null for a pod that does not exist.
    async fn pods(&self, api: &Api, spec: &Value) -> Result<Vec<Value>> {
        let replicas = spec["replicas"].as_u64().context("the StatefulSet has no replica count")?;
        ensure!(replicas <= REPLICAS_MAX, "the StatefulSet has more than {REPLICAS_MAX} replicas");
        let labels = spec["selector"]["matchLabels"].as_object().into_iter().flatten();
        let labels: Vec<_> =
            labels.map(|(key, value)| format!("{key}%3D{}", value.as_str().unwrap_or_default())).collect();
        let list = api.pods(Method::GET, &format!("?labelSelector={}", labels.join(",")), None).await?;
        let named =
            |name: String| list["items"].as_array()?.iter().find(|pod| pod["metadata"]["name"] == name).cloned();
        Ok((0..replicas).map(|ordinal| named(format!("{}-{ordinal}", self.name)).unwrap_or_default()).collect())
    }

    fn observe(&mut self, found: &[Value], revision: &Value) -> Vec<Pod> {
        let before = std::mem::take(&mut self.seen);
        let observe = |pod: &Value| {
            let (metadata, status) = (&pod["metadata"], &pod["status"]);
            let ready =
                status["conditions"].as_array().into_iter().flatten().find(|condition| condition["type"] == "Ready");
            let ready = ready.unwrap_or(&Value::Null);
            let is_waiting = |container: &Value| container["state"]["waiting"].is_object();
            let health = if pod.is_null() || !metadata["deletionTimestamp"].is_null() {
                Health::Absent
            } else if ready["status"] == "True" {
                Health::Ready
            } else if status["phase"] == "Pending"
                || status["containerStatuses"].as_array().is_some_and(|all| all.iter().all(is_waiting))
            {
                Health::NotRunning
            } else {
                Health::Unready
            };
            let key = format!("{} {} {}", metadata["uid"], ready["status"], ready["lastTransitionTime"]);
            let since = before.get(&key).copied().unwrap_or_else(Instant::now);
            self.seen.insert(key, since);
            Pod {
                is_outdated: metadata["labels"]["controller-revision-hash"] != *revision,
                health,
                stable_for: since.elapsed(),
            }
        };
        found.iter().map(observe).collect()
    }

    /// Logs only changes.
    fn log(&mut self, outcome: Result<Option<String>>) {
        let line = match &outcome {
            Ok(status) => status.as_deref().unwrap_or("all pods are up to date and ready").to_owned(),
            Err(error) => format!("{error:#}; retrying"),
        };
        match outcome {
            _ if line == self.logged => {}
            Ok(_) => tracing::info!("{}: {line}", self.name),
            Err(_) => tracing::warn!("{}: {line}", self.name),
        }
        self.logged = line;
    }
}
