//! `esker cluster`: the birth of a cluster, its state, and the way to its metadata nodes.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use esker_client::native::ClusterStatus;
use esker_metadata_client::admin::{self, AdminAsk, AdminReply, InitCluster, ListMembers};
use esker_net::{Address, ConnectError, Network, Pool, Probe, RpcError};
use esker_runtime::node::{NodeConfig, TlsPaths};
use esker_types::{ClusterId, Role};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::releases::Releases;
use super::{bill, check, connect, events, plan, table, tls, voters};
use crate::args::{Cluster, Quorum};
use crate::parse;

/// Nodes that were started a moment ago may still be opening their ports.
const PATIENCE: Duration = Duration::from_secs(20);
/// A new member is answered only when it has caught up.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(330);
const PAUSE: Duration = Duration::from_millis(100);

pub async fn cluster(command: Cluster) -> Result<()> {
    match command {
        Cluster::Init { voters, if_needed, auto_create_topics, default_partitions, quorum, output } => {
            let nodes = voters.iter().map(|text| parse::node(text)).collect::<Result<Vec<_>>>()?;
            let voters: Vec<String> = nodes.into_iter().map(|(_, address)| address).collect();
            let ask = AdminAsk::Init(InitCluster {
                voters: voters.clone(),
                auto_create_topics,
                default_partitions,
                ..InitCluster::default()
            });
            let answer = asked(&quorum, &voters[..1], ask, true).await;
            let known = match &answer {
                Err(_) if if_needed => cluster_of(&quorum, &voters).await,
                _ => None,
            };
            let id = match (known, answer) {
                (Some(id), _) => id,
                (None, Ok(AdminReply::Born(born))) => {
                    ClusterId::from_slice(&born.cluster).context("the node returned no cluster id")?
                }
                (None, Ok(_)) => bail!("unexpected response from the node"),
                (None, Err(error)) => return Err(error),
            };
            if output.json {
                println!("{}", json!({ "cluster_id": id.to_string() }));
            } else if known.is_some() {
                eprintln!("cluster {id} already exists");
            } else {
                eprintln!("bootstrapped cluster {id} with {} voters", voters.len());
            }
        }
        Cluster::Status { connect, output } => status(&connect, output.json).await?,
        Cluster::Plan { connect, output } => plan::run(&connect, output.json).await?,
        Cluster::Bill { connect, output } => bill::run(&connect, output.json).await?,
        Cluster::ReclaimBucket { connect } => super::bucket::reclaim(&connect).await?,
        Cluster::Events { connect, output } => events::run(&connect, output.json).await?,
        Cluster::Check(args) => check::run(args).await?,
        Cluster::Verify(args) => super::verify::run(args).await?,
        Cluster::RecoveryPoint(args) => super::recovery_point::run(args).await?,
        Cluster::Flush(args) => super::recovery_point::flush(args).await?,
        Cluster::Finalize { reach } => voters::finalize(&reach).await?,
    }
    Ok(())
}

/// The cluster that any of `nodes` belongs to: one that lost its disk knows of none.
async fn cluster_of(quorum: &Quorum, nodes: &[String]) -> Option<ClusterId> {
    for node in nodes {
        let reply = asked(quorum, std::slice::from_ref(node), AdminAsk::Members(ListMembers {}), false).await;
        if let Ok(AdminReply::Members(members)) = reply
            && let Some(id) = ClusterId::from_slice(&members.cluster)
        {
            return Some(id);
        }
    }
    None
}

/// Links to the metadata nodes at `servers`. Certificates that are not named are those of the authority in `--tls-dir`, if
/// there is one and the nodes want any. With `patient` also nodes that are still starting are asked.
pub async fn links(quorum: &Quorum, servers: &[String], patient: bool) -> Result<Pool> {
    if servers.is_empty() {
        bail!("the profile names no metadata nodes");
    }
    let network =
        |tls| esker_runtime::metadata_client::links(Role::Admin, "admin", &NodeConfig { tls, ..NodeConfig::default() });
    let authority = &quorum.tls_dir;
    let tls = match (&quorum.tls_ca, &quorum.tls_cert, &quorum.tls_key) {
        (Some(ca), Some(cert), Some(key)) => Some(TlsPaths { ca: ca.clone(), cert: cert.clone(), key: key.clone() }),
        (None, None, None) if tls::admin_is_there(authority) => {
            match takes_anyone(&network(None)?, servers, patient).await? {
                true => None,
                false => Some(tls::admin(authority)?),
            }
        }
        (None, None, None) => None,
        _ => bail!("--tls-ca, --tls-cert and --tls-key go together"),
    };
    Ok(Pool::new(network(tls)?))
}

/// A cluster on one machine may have certificates for its clients alone.
async fn takes_anyone(plain: &Network, servers: &[String], patient: bool) -> Result<bool> {
    let servers = addresses(servers)?;
    let deadline = Instant::now() + if patient { PATIENCE } else { Duration::ZERO };
    loop {
        let mut refused = false;
        for server in servers.iter().filter(|server| is_here(server)) {
            match plain.probe(server, Role::Metadata).await {
                Probe::Alive(_) => return Ok(true),
                Probe::Refused => refused = true,
                Probe::Unknown => return Ok(false),
            }
        }
        if !refused || Instant::now() >= deadline {
            return Ok(false);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The first node of `servers` that answers; with `patient` also one that is still starting.
pub async fn asked(quorum: &Quorum, servers: &[String], ask_what: AdminAsk, patient: bool) -> Result<AdminReply> {
    ask(links(quorum, servers, patient).await?.network(), servers, ask_what, patient).await
}

fn is_here(server: &Address) -> bool {
    match server {
        Address::Tcp { host, .. } => {
            let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
            host == "localhost" || address.is_ok_and(|address| address.is_loopback())
        }
        Address::InProcess(_) => true,
    }
}

fn addresses(servers: &[String]) -> Result<Vec<Address>> {
    let parse = |text: &String| text.parse::<Address>().with_context(|| format!("metadata address {text:?}"));
    servers.iter().map(parse).collect()
}

/// [`asked`] over links that stand already.
pub async fn ask(network: &Network, servers: &[String], ask: AdminAsk, patient: bool) -> Result<AdminReply> {
    let pool = Pool::new(network.clone());
    let servers = addresses(servers)?;
    let deadline = Instant::now() + if patient { PATIENCE } else { Duration::ZERO };
    loop {
        match admin::ask_any(&pool, &servers, ask.clone(), CALL_TIMEOUT).await {
            Ok(reply) => return Ok(reply),
            // Nobody listened, so nothing was done.
            Err(RpcError::NotSent(_)) if Instant::now() < deadline => {
                for server in &servers {
                    turned_away(network, server).await?;
                }
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(anyhow!(error)),
        }
    }
}

/// A node that is there and does not want us will not want us later.
async fn turned_away(network: &Network, server: &Address) -> Result<()> {
    let hint = match network.config().tls {
        Some(_) => "use certificates from the cluster's CA",
        None => {
            "if the node has certificates, run this where `esker tls init` was run, or pass --tls-ca, --tls-cert and --tls-key"
        }
    };
    match network.connect(server, Role::Metadata).await {
        Err(error @ (ConnectError::Rejected { .. } | ConnectError::WrongPeer { .. } | ConnectError::Tls { .. })) => {
            Err(anyhow!("{error}; {hint}"))
        }
        _ => Ok(()),
    }
}

async fn status(connect: &crate::args::Connect, json: bool) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let status = admin.cluster_status().await?;
    let releases = Releases::of(&admin, &status).await;
    if json {
        let mut document = document(&status);
        releases.add_to(&mut document);
        println!("{document}");
        return Ok(());
    }
    let id = cluster_id(&status);
    if status.checked {
        let silence = status.silence().filter(|_| status.conditions.is_empty());
        println!("{}", silence.unwrap_or_else(|| check::headline(&status.conditions)));
    }
    println!("cluster {id}, version {}, revision {}", status.version, status.revision);
    let (topics, partitions) = (table::count(status.topics, "topic"), table::count(status.partitions, "partition"));
    println!("{topics}, {partitions} ({} without a leader), including internal ones", status.ownerless);
    println!(
        "{} on bookies, {} in objects before compression",
        table::bytes(status.bookie_bytes),
        table::bytes(status.object_bytes)
    );
    let mut rows = Vec::new();
    for m in &status.metadata {
        let state = if m.leader {
            "leader"
        } else if m.live {
            "live"
        } else {
            "unknown"
        };
        rows.push(vec!["metadata".to_owned(), m.name.clone(), state.to_owned(), m.address.clone(), String::new()]);
    }
    for b in &status.bookies {
        rows.push(vec![
            "bookie".to_owned(),
            b.name.clone(),
            b.state.clone(),
            b.address.clone(),
            format!("{} segments", b.segments),
        ]);
    }
    for g in &status.gateways {
        let state = if !g.live {
            "down"
        } else if g.draining {
            "draining"
        } else {
            "live"
        };
        rows.push(vec![
            "gateway".to_owned(),
            g.name.clone(),
            state.to_owned(),
            match g.kafka.is_empty() {
                true => g.addresses.join(" "),
                false => format!("{}, Kafka {}", g.addresses.join(" "), g.kafka),
            },
            table::count(g.partitions, "partition"),
        ]);
    }
    for row in &mut rows {
        row.push(releases.cell(&row[0], &row[1]));
    }
    let zones = status.metadata.iter().map(|_| "").chain(status.bookies.iter().map(|b| b.zone.as_str()));
    let zones = zones.chain(status.gateways.iter().map(|g| g.zone.as_str()));
    super::zones::print_table(&["ROLE", "NAME", "STATE", "ADDRESS", "HAS", "RELEASE"], rows, zones);
    if let Some(summary) = super::zones::summary(&status.bookies) {
        println!("{summary}");
    }
    for (gateway, memory) in &releases.memory {
        println!("memory of {gateway}: {memory}");
    }
    for warning in &status.warnings {
        println!("warning: {warning}");
    }
    Ok(())
}

fn cluster_id(status: &ClusterStatus) -> String {
    ClusterId::from_slice(&status.cluster_id).map(|id| id.to_string()).unwrap_or_default()
}

pub fn document(status: &ClusterStatus) -> Value {
    let metadata: Vec<_> = status
        .metadata
        .iter()
        .map(|m| {
            json!({ "name": m.name, "address": m.address,
        "leader": m.leader, "voter": m.voter, "live": m.live })
        })
        .collect();
    let bookies: Vec<_> = status
        .bookies
        .iter()
        .map(|b| {
            json!({ "id": b.id, "name": b.name, "address": b.address,
        "zone": b.zone, "state": b.state, "segments": b.segments })
        })
        .collect();
    let gateways: Vec<_> = status
        .gateways
        .iter()
        .map(|g| {
            json!({ "id": g.id, "name": g.name,
        "addresses": g.addresses, "kafka": g.kafka, "zone": g.zone, "live": g.live, "draining": g.draining,
        "partitions": g.partitions })
        })
        .collect();
    json!({ "cluster_id": cluster_id(status), "version": status.version, "revision": status.revision,
    "metadata": metadata, "bookies": bookies, "gateways": gateways, "topics": status.topics,
    "partitions": status.partitions, "ownerless": status.ownerless,
    "bytes": { "bookies": status.bookie_bytes, "objects": status.object_bytes },
    "degraded_segments": status.degraded_segments, "warnings": status.warnings,
    "conditions": status.conditions.iter().map(check::as_json).collect::<Vec<_>>() })
}
