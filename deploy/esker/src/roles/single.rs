//! One role in a process, from its configuration file.

use std::sync::Arc;

use anyhow::Result;
use esker_cli::args::Role;
use esker_cli::config::{Layers, RoleConfig, in_force, load};
use esker_metadata_client::{RemoteStore, View};
use esker_runtime::http::{Door, Readiness};
use esker_runtime::metadata_client::{follow_certificates, links, metadata_store};
use esker_runtime::node::NodeConfig;
use esker_runtime::process::{self, until_stopped};
use esker_runtime::{huge_pages, limits, logging};
use esker_types::Role as NodeRole;
use esker_types::about::SettingInfo;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;

use super::about::Process;
use super::certificates::Certificates;
use super::files::{BookieFile, GatewayFile, MetadataFile};
use super::{console, sizing};

/// A role's configuration, and whence each setting comes.
pub struct Configured<C> {
    file: C,
    settings: Vec<SettingInfo>,
}

/// Read before there are threads, because it says how they are scheduled.
pub fn configured<C: RoleConfig>(args: Role, node: fn(&C) -> &NodeConfig) -> Result<Configured<C>> {
    let layers = Layers::new(args.config, args.sets);
    let file = load(&layers)?;
    let settings = in_force(&layers, &file)?;
    if !node(&file).thread_priorities {
        esker_threads::treat_alike();
    }
    Ok(Configured { file, settings })
}

/// While a voter is down, openraft logs every attempt to reach it, 30 lines a second. The condition `no-spare` reports that once.
const LOG_FILTER: &str = "info,openraft=warn,openraft::replication=off,openraft::engine::handler::replication_handler=error,\
                          foyer_storage=warn";

pub async fn metadata(configured: Configured<MetadataFile>) -> Result<()> {
    let Configured { file, settings } = configured;
    let recent = logging::start(LOG_FILTER);
    limits::raise();
    huge_pages::disable();
    let door = Door::open(&file.node.http, "metadata", Box::new(|| Err("reads its log".to_owned())))?;
    let network = links(NodeRole::Metadata, &file.metadata.node_name, &file.node)?;
    Process::new(settings, recent, door.clone()).answer_on(&network);
    let cancel = CancellationToken::new();
    tokio::spawn(follow_certificates(network.clone(), file.node.clone(), cancel.clone()));
    let mut registry = Registry::default();
    let deps = esker_metadata::Deps { network, registry: &mut registry, cancel: cancel.clone(), birth: None };
    let (certificates, name) = (Certificates::of_node(&file.node), file.metadata.node_name.clone());
    let server = Arc::new(esker_metadata::Server::start(file.metadata, deps).await?);
    let (ready, board) = (server.clone(), server.conditions().clone());
    certificates.watch(name, board.clone(), &mut registry, cancel);
    door.tell(registry, vec![("metadata", Box::new(move || ready.ready()))], vec![board]);
    let ended = process::serve(&door, &[], server.failed()).await;
    server.stop().await;
    ended
}

pub async fn bookie(configured: Configured<BookieFile>) -> Result<()> {
    let Configured { file, settings } = configured;
    let recent = logging::start("info,openraft=warn,foyer_storage=warn");
    limits::raise();
    let network = links(NodeRole::Bookie, &file.bookie.node_name, &file.node)?;
    let cancel = CancellationToken::new();
    tokio::spawn(follow_certificates(network.clone(), file.node.clone(), cancel.clone()));
    let store = Arc::new(metadata_store(&network, &file.node.metadata)?);
    let door = Door::open(&file.node.http, "bookie", waits(&store, &file.node.metadata, "reads its journal"))?;
    Process::new(settings, recent, door.clone()).answer_on(&network);
    let mut registry = Registry::default();
    let deps = esker_bookie::Deps { network, store, registry: &mut registry, cancel: cancel.clone(), hooks: None };
    let (certificates, name) = (Certificates::of_node(&file.node), file.bookie.node_name.clone());
    // A bookie waits for the metadata quorum as long as it takes: a signal must end that wait too.
    let starting = esker_bookie::Server::start(file.bookie, deps);
    let Some(server) = started(starting, &door, &cancel).await? else { return Ok(()) };
    let server = Arc::new(server);
    let (ready, board) = (server.clone(), server.conditions().clone());
    certificates.watch(name, board.clone(), &mut registry, cancel);
    door.tell(registry, vec![("bookie", Box::new(move || ready.ready()))], vec![board]);
    let ended = process::serve(&door, &[], server.failed()).await;
    server.stop().await;
    ended
}

pub async fn gateway(configured: Configured<GatewayFile>) -> Result<()> {
    let Configured { mut file, mut settings } = configured;
    let recent = logging::start("info,openraft=warn,foyer_storage=warn");
    sizing::apply(&mut file.gateway, &mut settings);
    limits::raise();
    let huge_pages = huge_pages::disable();
    let network = links(NodeRole::Gateway, &file.gateway.node_name, &file.node)?;
    let cancel = CancellationToken::new();
    tokio::spawn(follow_certificates(network.clone(), file.node.clone(), cancel.clone()));
    let store = Arc::new(metadata_store(&network, &file.node.metadata)?);
    let door = Door::open(&file.node.http, "gateway", waits(&store, &file.node.metadata, "registers"))?;
    Process::new(settings, recent, door.clone()).answer_on(&network);
    let console = console::open(&file).await?;
    let mut registry = Registry::default();
    let view = View::follow(store.as_ref(), cancel.clone());
    let deps = esker_gateway::Deps { network, store, view, registry: &mut registry, cancel: cancel.clone() };
    let name = file.gateway.node_name.clone();
    let certificates = Certificates::of_node(&file.node).with_gateway(&file.gateway);
    let starting = esker_gateway::Server::start(file.gateway, deps);
    let Some(server) = started(starting, &door, &cancel).await? else { return Ok(()) };
    tokio::spawn(huge_pages.enable_under_load(server.traffic()));
    if let Some(console) = console {
        console.serve(&server, cancel.clone())?;
    }
    let (ready, board) = (server.readiness(), server.conditions().clone());
    certificates.watch(name, board.clone(), &mut registry, cancel.clone());
    door.tell(registry, vec![("gateway", Box::new(ready))], vec![board]);
    let ended = process::serve(&door, &[], server.failed()).await;
    server.stop().await;
    cancel.cancel();
    ended
}

/// Why a node that needs metadata is not up yet: it waits for that, or does `work` after it.
fn waits(store: &Arc<RemoteStore>, servers: &[String], work: &'static str) -> Readiness {
    let (store, servers) = (store.clone(), servers.join(", "));
    Box::new(move || match store.leader() {
        Some(_) => Err(work.to_owned()),
        None => Err(format!("waits for a leader of the metadata quorum (node.metadata: {servers})")),
    })
}

/// None: told to stop before it was up.
async fn started<S, E: Into<anyhow::Error>>(
    starting: impl Future<Output = Result<S, E>>,
    door: &Door,
    cancel: &CancellationToken,
) -> Result<Option<S>> {
    let never = std::future::pending();
    tokio::select! {
        biased;
        started = starting => Ok(Some(started.map_err(Into::into)?)),
        stopped = until_stopped(door, process::stop_signal()?, never) => {
            cancel.cancel();
            stopped.map(|()| None)
        }
    }
}
