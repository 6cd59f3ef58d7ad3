//! Where rebuilt metadata goes: the folder of a standalone broker, or metadata nodes that run and know nothing yet.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::slice;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use esker_cli::args::{Quorum, Recover};
use esker_cli::commands::quorum;
use esker_cli::parse;
use esker_metadata::Server;
use esker_metadata_client::admin::{AdminAsk, AdminReply, Identify, InitCluster, ListMembers, QUORUM_SIZES};
use esker_metadata_client::{MetadataStore, ProposeError};
use esker_metadata_core::{Answer, ClusterQuery, Query, State, discard_command, restore_commands};
use esker_net::{Hub, Identity, NetConfig, Network, Pool};
use esker_types::{ClusterId, Role};
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::roles;
use crate::roles::METADATA_LINK;

/// Longest time for one piece of the state: a quorum that was made a moment ago has no leader yet.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
const STAGING: &str = "metadata.restoring";

/// What the command line names.
pub enum Target<'a> {
    /// The folder of a standalone broker.
    Folder(&'a Path),
    /// Metadata nodes that run.
    Voters(Vec<String>, &'a Quorum),
}

/// A target that answered, is empty, and is kept for us as far as it can be.
pub enum Ready<'a> {
    Folder {
        data: &'a Path,
        /// No broker starts there while this lives.
        _lock: File,
    },
    Voters {
        links: Pool,
        voters: Vec<String>,
    },
}

impl<'a> Target<'a> {
    /// # Errors
    /// The folder holds metadata; the voters are not named as such.
    pub fn of(args: &'a Recover) -> Result<Self> {
        if args.voters.is_empty() {
            vacant(&args.data)?;
            return Ok(Self::Folder(&args.data));
        }
        let nodes = args.voters.iter().map(|text| parse::node(text)).collect::<Result<Vec<_>>>()?;
        if !QUORUM_SIZES.contains(&nodes.len()) {
            bail!("--voters: a quorum has 1, 3 or 5 voters, not {}", nodes.len());
        }
        Ok(Self::Voters(nodes.into_iter().map(|(_, address)| address).collect(), &args.quorum))
    }

    /// Makes and locks the folder, or asks the nodes who they are. Nothing is written to either yet.
    ///
    /// # Errors
    /// It can't be had: what was planned for it need not begin.
    pub async fn ready(&self) -> Result<Ready<'a>> {
        match self {
            &Self::Folder(data) => {
                std::fs::create_dir_all(data).with_context(|| format!("can't create {}", data.display()))?;
                let lock = roles::lock(data)?;
                // A broker may have come and gone since the first look.
                vacant(data)?;
                Ok(Ready::Folder { data, _lock: lock })
            }
            Self::Voters(voters, quorum) => {
                let links = quorum::links(quorum, voters, true).await?;
                blank(links.network(), voters).await?;
                Ok(Ready::Voters { links, voters: voters.clone() })
            }
        }
    }
}

impl Ready<'_> {
    pub async fn put(&self, state: &State) -> Result<()> {
        match self {
            Self::Folder { data, .. } => {
                // An interrupted restore leaves nothing that a broker would start from, or that blocks the next restore.
                let staging = data.join(STAGING);
                if staging.exists() {
                    std::fs::remove_dir_all(&staging)
                        .with_context(|| format!("cannot remove {}", staging.display()))?;
                }
                put_in_folder(&staging, state).await?;
                let renamed =
                    std::fs::rename(&staging, data.join("metadata")).and_then(|()| File::open(data)?.sync_all());
                renamed.with_context(|| format!("cannot rename {} to metadata", staging.display()))
            }
            Self::Voters { links, voters } => put(links.network(), voters, state).await,
        }
    }

    pub fn next_step(&self, from: &str) -> String {
        match self {
            Self::Folder { data, .. } => {
                format!("start it: esker standalone --data {} --object-store '{from}'", data.display())
            }
            Self::Voters { .. } => {
                "start bookies and gateways; metadata.objects.url and gateway.objects.url must name \
                                    this bucket"
                    .to_owned()
            }
        }
    }
}

fn vacant(data: &Path) -> Result<()> {
    let metadata = data.join("metadata");
    match metadata.read_dir() {
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => bail!("{} holds metadata already: pass an empty directory to --data", metadata.display()),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("can't look into {}", metadata.display())),
    }
}

/// Each node must answer, and belong to no quorum but the one that an interrupted restore has formed.
async fn blank(network: &Network, voters: &[String]) -> Result<()> {
    let (mut met, mut joined) = (BTreeSet::new(), None);
    for voter in voters {
        let asked = quorum::ask(network, slice::from_ref(voter), AdminAsk::Identify(Identify {}), true).await;
        let AdminReply::Identity(found) = asked.with_context(|| format!("cannot query {voter}"))? else {
            bail!("unexpected response from {voter}")
        };
        if !found.cluster.is_empty() {
            return Err(occupied(voter));
        }
        if !found.blank {
            joined = Some(voter);
        }
        if !met.insert(found.node) {
            bail!("--voters: {voter} is the same node as another of them");
        }
    }
    let Some(voter) = joined else { return Ok(()) };
    let listed = quorum::ask(network, slice::from_ref(voter), AdminAsk::Members(ListMembers {}), true).await?;
    let AdminReply::Members(listed) = listed else { bail!("unexpected response from {voter}") };
    let members: BTreeSet<u64> = listed.members.iter().map(|member| member.node).collect();
    // A node that has just started may not have applied its log yet.
    if members != met || born(&esker_runtime::metadata_client::metadata_store(network, voters)?).await?.is_some() {
        return Err(occupied(voter));
    }
    Ok(())
}

fn occupied(voter: &str) -> anyhow::Error {
    anyhow!("{voter} belongs to a quorum already: stop it, empty its data directory, and start it again")
}

/// The same server as in a standalone broker, for as long as it takes.
async fn put_in_folder(directory: &Path, state: &State) -> Result<()> {
    let (hub, boot) = (Hub::new(), esker_runtime::metadata_client::boot_id()?);
    let network =
        |role, name: &str| Network::with_hub(Identity::new(role, name, boot), NetConfig::default(), hub.clone());
    let config = esker_metadata::Config {
        listen: METADATA_LINK.to_owned(),
        data_dir: directory.to_owned(),
        ..esker_metadata::Config::default()
    };
    let links = network(Role::Metadata, &config.node_name);
    let (mut registry, cancel) = (Registry::default(), CancellationToken::new());
    let deps = esker_metadata::Deps { network: links, registry: &mut registry, cancel, birth: None };
    let server = Server::start(config, deps).await?;
    let done = put(&network(Role::Admin, "recover"), &[METADATA_LINK.to_owned()], state).await;
    server.stop().await;
    done
}

/// Makes a quorum of blank nodes and gives it the state, a piece at a time.
async fn put(network: &Network, voters: &[String], state: &State) -> Result<()> {
    let init = InitCluster { voters: voters.to_vec(), restore: true, ..InitCluster::default() };
    let AdminReply::Born(_) = quorum::ask(network, &voters[..1], AdminAsk::Init(init), true).await? else {
        bail!("unexpected response from the node")
    };
    let store = esker_runtime::metadata_client::metadata_store(network, voters)?;
    let expected = state.cluster().map(|cluster| (cluster.id, cluster.incarnation));
    for command in discard_command(state).into_iter().chain(restore_commands(state)) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match store.propose(vec![command.clone()]).await {
                Ok(done) => match done.single() {
                    Ok(_) => break,
                    // The last piece proposed again after an unknown outcome, when the cluster had begun to work.
                    Err(reject) if born(&store).await? != expected => bail!("{}", reject.reason),
                    Err(_) => break,
                },
                // The same again is harmless.
                Err(ProposeError::NotApplied(reason) | ProposeError::Unknown(reason)) => {
                    if Instant::now() > deadline {
                        bail!("{reason}; check the metadata nodes, and run this again");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }
    match born(&store).await? == expected {
        true => Ok(()),
        false => bail!("the metadata quorum holds another cluster than was put into it"),
    }
}

async fn born(store: &impl MetadataStore) -> Result<Option<(ClusterId, u8)>> {
    match store.read(Query::Cluster(ClusterQuery {})).await.map_err(|error| anyhow!(error))? {
        Answer::Cluster(answer) => Ok(answer.cluster.map(|cluster| (cluster.id, cluster.incarnation))),
        _ => bail!("unexpected response from the node"),
    }
}
