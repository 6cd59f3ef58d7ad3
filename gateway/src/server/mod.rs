//! A gateway as a whole: what is started, in which order, and how it is stopped.

mod parts;
mod shared_address;
mod stop;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_api::listeners::internal::Internal;
use esker_gateway_api::listeners::kafka::{self, KafkaDoor};
use esker_gateway_api::listeners::native::{self, ClientCertificates, Door, EndpointError};
use esker_gateway_data::cluster::keeper::{self, RegisterError};
use esker_gateway_data::config::{Config, KAFKA, Rights};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::bucket::{Bucket, Guard};
use esker_gateway_services::coordinators::groups::{GroupMetrics, Groups};
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_gateway_services::monitoring::{conditions, memory, restored, subscriptions};
use esker_gateway_services::queues::{QueueMetrics, Queues};
use esker_gateway_services::tiering::points::Points;
use esker_metadata_client::{Board, MetadataStore, View};
use esker_metadata_core::{GatewayAddresses, ListenerAddress};
use esker_net::{Address, ListenError, Network, follow_files};
use esker_threads::Bulk;
use esker_types::{ClusterId, GatewayId, SessionId};
use futures_util::future::BoxFuture;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::parts::Parts;

/// What a gateway is given.
pub struct Deps<'a> {
    /// Identity and links to other nodes. Its boot id is the process's.
    pub network: Network,
    pub store: Arc<dyn MetadataStore>,
    /// Fed by `store`.
    pub view: View,
    pub registry: &'a mut Registry,
    /// Stops everything at once; [`Server::stop`] is the graceful way.
    pub cancel: CancellationToken,
}

/// Why a gateway did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("gateway config: {0}")]
    Config(String),
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    #[error("objects.url: {0}")]
    Objects(#[from] esker_cache::Error),
    #[error(transparent)]
    Kafka(#[from] kafka::ListenerError),
    #[error("internal.listen: {0}")]
    Listen(#[from] ListenError),
    #[error("internal.listen is not an address: {0}")]
    Address(#[from] esker_net::BadAddress),
    #[error(transparent)]
    Register(#[from] RegisterError),
}

/// Where the gateway is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    pub quic: SocketAddr,
    /// None: there is no door for Kafka clients.
    pub kafka: Option<SocketAddr>,
    /// More addresses of it, by name.
    pub listeners: BTreeMap<String, SocketAddr>,
    pub internal: Address,
}

/// A running gateway. Dropping it stops it hard; other gateways take over.
pub struct Server {
    gateway: Arc<Gateway>,
    endpoint: quinn::Endpoint,
    identity: (GatewayId, SessionId),
    addresses: Addresses,
    /// Doors and streams; cancelled first.
    doors: CancellationToken,
    /// The session's keeper; cancelled before the session is ended on purpose.
    keeping: CancellationToken,
    /// Everything else.
    cancel: CancellationToken,
    tasks: TaskTracker,
    _stop: tokio_util::sync::DropGuard,
}

/// Until a start that has no metadata yet says so.
const METADATA_WAIT: Duration = Duration::from_secs(10);
/// How long a start waits for the session of a former process to end.
const REGISTER_WAIT: Duration = Duration::from_secs(20);

impl Server {
    /// Opens the doors and registers. At return the gateway is in metadata and will be given partitions.
    ///
    /// The future is boxed so that it is compiled once, and not in each caller.
    #[inline(never)]
    pub fn start(
        config: Config,
        deps: Deps<'_>,
    ) -> Pin<Box<dyn Future<Output = Result<Self, StartError>> + Send + '_>> {
        Box::pin(Self::start_unboxed(config, deps))
    }

    async fn start_unboxed(config: Config, deps: Deps<'_>) -> Result<Self, StartError> {
        config.validate().map_err(StartError::Config)?;
        let Deps { network, store, view, registry, cancel } = deps;
        let cancel = cancel.child_token();
        let stop = cancel.clone().drop_guard();
        let cluster = cluster_of(&view).await;
        network.set_cluster(cluster);
        view.read(|state| restored::check_access_control(&config, state)).map_err(StartError::Config)?;
        view.read(|state| shared_address::check(&config, state)).map_err(StartError::Config)?;
        let key = config.objects.credentials_key().map_err(StartError::Config)?;
        let bucket = Bucket::open(&config.objects, cluster, Guard::new(store.clone(), view.clone()), registry).await?;
        if let Some(bucket) = bucket.as_ref().filter(|_| view.read(|state| state.is_read_only())) {
            bucket.store.forbid_writes();
        }
        let replay_threads = Bulk::for_replays(config.read.replays_yield.then_some(config.read.replay_threads));
        let certificates = ClientCertificates::new(&config.quic, network.config().tls.clone());
        let certificates = Arc::new(certificates.map_err(EndpointError::Clients)?);
        let endpoint = native::open(&config.quic, &certificates, replay_threads.clone())?;
        if !config.kafka.is_on() && !config.listeners.is_empty() {
            return Err(StartError::Config("listeners need kafka.listen, whose limits they share".to_owned()));
        }
        let mut kafka = Vec::new();
        if config.kafka.is_on() {
            kafka.push(kafka::open(KAFKA, KAFKA, config.kafka.listener()).await?);
            for (name, listener) in &config.listeners {
                kafka.push(kafka::open(name, &format!("listeners.{name}"), listener.clone()).await?);
            }
        }
        let listener = network.listen(&config.internal.listen.parse()?).await?;
        let quic = endpoint.local_addr().map_err(|source| {
            StartError::Endpoint(EndpointError::Bind { address: config.quic.listen.clone(), source })
        })?;
        let addresses = Addresses {
            quic,
            kafka: kafka.first().map(|kafka| kafka.address),
            listeners: kafka.iter().skip(1).map(|kafka| (kafka.name.clone(), kafka.address)).collect(),
            internal: listener.local_address().clone(),
        };
        let group_metrics = GroupMetrics::register(registry);
        let transaction_metrics = Transactions::metrics(registry);
        let queue_metrics = QueueMetrics::register(registry);
        let monitor = subscriptions::Monitor::register(registry);
        let parts = Parts::assemble(config, &network, store, view, (bucket, replay_threads), registry, &cancel);
        memory::register(&parts.gateway, registry);
        conditions::check_bucket(&parts.gateway).await;
        let request = keeper::request(
            &parts.gateway.config.node_name,
            parts.gateway.cluster.boot,
            advertised(&parts.gateway.config, &addresses),
            &parts.gateway.config.zone,
        );
        let identity = keeper::register(&*parts.gateway.cluster.store, request, REGISTER_WAIT).await?;
        let (doors, keeping) = (cancel.child_token(), parts.keeping.clone());
        let server = Self {
            gateway: parts.gateway.clone(),
            endpoint,
            identity,
            addresses,
            doors,
            keeping,
            cancel,
            tasks: parts.tasks.clone(),
            _stop: stop,
        };
        let groups =
            Groups::new(server.gateway.clone(), group_metrics, server.tasks.clone(), server.cancel.child_token());
        let transactions = Transactions::new(
            server.gateway.clone(),
            groups.clone(),
            transaction_metrics,
            server.tasks.clone(),
            server.cancel.child_token(),
        );
        let gateway = server.gateway.clone();
        let queues = Queues::new(gateway.clone(), queue_metrics, server.tasks.clone(), server.cancel.child_token());
        let points =
            Points { gateway: gateway.clone(), groups: groups.clone(), transactions: transactions.clone(), key };
        let mut listeners: Vec<Arc<KafkaDoor>> = Vec::new();
        for listener in kafka {
            let coordinators = (groups.clone(), transactions.clone(), queues.clone());
            listeners.push(Arc::new(match listeners.first() {
                Some(first) => first.beside(listener),
                None => {
                    KafkaDoor::new(gateway.clone(), coordinators, listener, server.tasks.clone(), server.doors.clone())
                }
            }));
        }
        let internal = Internal {
            relayed: kafka::Relayed::new(listeners.clone()),
            gateway,
            transactions: transactions.clone(),
            points: points.clone(),
            queues: queues.clone(),
            followers: Default::default(),
        };
        server.tasks.spawn(internal.serve(listener, server.cancel.child_token()));
        let questions = parts.run(identity);
        server.tasks.spawn(transactions.clone().run(questions));
        server.tasks.spawn(groups.clone().run());
        server.tasks.spawn(groups.clone().follow_lag());
        server.tasks.spawn(queues.clone().run());
        server.tasks.spawn(monitor.run(server.gateway.clone(), queues.clone(), server.cancel.clone()));
        if let Some(bucket) = server.gateway.storage.bucket.clone() {
            server.tasks.spawn(queues.clone().back_up(bucket.clone()));
            server.tasks.spawn(points.run(bucket.clone(), server.cancel.child_token()));
            server.tasks.spawn(groups.clone().copy_offsets(bucket));
        }
        let door = Door::new(
            server.gateway.clone(),
            (groups.clone(), transactions.clone(), queues.clone()),
            (server.endpoint.clone(), certificates.clone()),
            server.tasks.clone(),
            server.doors.clone(),
        );
        server.tasks.spawn(native::accept(Arc::new(door)));
        for listener in listeners {
            server.tasks.spawn(kafka::accept(listener));
        }
        server.follow_certificates(certificates);
        warn_of_open_doors(&server.gateway.config, &server.addresses);
        tracing::info!(gateway = %identity.0, session = %identity.1, quic = %server.addresses.quic, internal = %server.addresses.internal, "gateway started");
        Ok(server)
    }

    /// The native door takes new ones when there are some. Connections that stand keep theirs.
    fn follow_certificates(&self, certificates: Arc<ClientCertificates>) {
        let (gateway, endpoint) = (self.gateway.clone(), self.endpoint.clone());
        let files = gateway.config.quic.files();
        let watched = certificates.clone();
        let renew =
            move || native::renew(&endpoint, &gateway.config.quic, &certificates).map_err(|error| error.to_string());
        self.tasks.spawn(native::follow_cluster_ca(watched, self.doors.clone(), renew.clone()));
        self.tasks.spawn(follow_files(files, self.doors.clone(), renew));
    }

    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// For `/readyz`: what is missing, if anything.
    pub fn ready(&self) -> Result<(), String> {
        shared_address::ready(&self.gateway)
    }

    /// [`Server::ready`] for whoever outlives the server's owner, such as an HTTP door.
    pub fn readiness(&self) -> impl Fn() -> Result<(), String> + Send + Sync + 'static {
        let gateway = self.gateway.clone();
        move || shared_address::ready(&gateway)
    }

    /// Counts the bytes of records that are produced, consumed or offloaded.
    pub fn traffic(&self) -> impl Fn() -> u64 + Send + Sync + use<> {
        let metrics = &self.gateway.telemetry.metrics;
        let counters = [&metrics.appended_bytes, &metrics.read_bytes, &metrics.offloaded_bytes].map(Clone::clone);
        move || counters.iter().fold(0u64, |sum, counter| sum.wrapping_add(counter.get()))
    }

    /// For this process's console: issues the proof with which it connects on behalf of a user at an address.
    pub fn address_prover(
        &self,
    ) -> impl Fn(IpAddr) -> BoxFuture<'static, Result<Option<Vec<u8>>, String>> + Send + Sync + use<> {
        let gateway = self.gateway.clone();
        move |address| {
            let gateway = gateway.clone();
            Box::pin(async move { gateway.security.prove_address(address).await.map_err(|error| error.message) })
        }
    }

    /// What needs a person, as far as this gateway knows.
    pub fn conditions(&self) -> &Board {
        &self.gateway.telemetry.board
    }

    /// Resolves if the gateway can't go on, with the reason: the process should end, so that others take over.
    pub async fn failed(&self) -> String {
        let mut fault = self.gateway.cluster.fault.subscribe();
        match fault.wait_for(Option::is_some).await.map(|fault| fault.clone()) {
            Ok(Some(reason)) => reason,
            // The sender lives as long as the gateway does.
            _ => std::future::pending().await,
        }
    }

    /// Partitions that this gateway has now.
    pub fn partitions(&self) -> usize {
        self.gateway.storage.handles.count()
    }
}

/// Waits for a first copy of the metadata, however long that takes: nodes may be started in any order, and a quorum may be away
/// for hours.
async fn cluster_of(view: &View) -> ClusterId {
    let mut seen = 0;
    loop {
        // The revision is taken before the look: news that come in between are not slept through.
        if let Some(cluster) = view.read(|state| state.cluster().map(|cluster| cluster.id)) {
            return cluster;
        }
        match tokio::time::timeout(METADATA_WAIT, view.changed(seen)).await {
            Ok(revision) => seen = revision,
            Err(_) => {
                tracing::warn!("the gateway waits for metadata: is the quorum up, and reachable at node.metadata?")
            }
        }
    }
}

/// Whoever wants it so says `rights = "all"`, and hears nothing.
fn warn_of_open_doors(config: &Config, bound: &Addresses) {
    let quic = (config.quic.rights, config.quic.knows_callers());
    let kafka = (config.kafka.rights, config.kafka.listener().knows_callers());
    let mut doors = vec![("quic".to_owned(), Some(bound.quic), quic), (KAFKA.to_owned(), bound.kafka, kafka)];
    doors.extend(config.listeners.iter().map(|(name, listener)| {
        let asks = (listener.rights, listener.knows_callers());
        (format!("listeners.{name}"), bound.listeners.get(name).copied(), asks)
    }));
    for (door, address, (rights, knows_callers)) in doors {
        let address = address.filter(|address| !address.ip().is_loopback());
        if let Some(address) = address.filter(|_| rights == Rights::Auto && !knows_callers) {
            tracing::warn!(
                "any client that can connect to {address} has full access: set {door}.login and create users, or \
                 set {door}.rights=all to accept this"
            );
        }
    }
}

fn advertised(config: &Config, bound: &Addresses) -> GatewayAddresses {
    let quic = match config.quic.advertised.is_empty() {
        true => bound.quic.to_string(),
        false => config.quic.advertised.join(","),
    };
    let internal = match config.internal.advertised.is_empty() {
        true => bound.internal.to_string(),
        false => config.internal.advertised.clone(),
    };
    let kafka = match (bound.kafka, config.kafka.advertised.is_empty()) {
        (None, _) => String::new(),
        (Some(bound), true) => bound.to_string(),
        (Some(_), false) => config.kafka.advertised.clone(),
    };
    let listeners = bound.listeners.iter().map(|(name, bound)| {
        let advertised = config.listeners.get(name).map(|listener| listener.advertised.clone());
        let address = advertised.filter(|address| !address.is_empty()).unwrap_or_else(|| bound.to_string());
        ListenerAddress { name: name.clone(), address }
    });
    GatewayAddresses { quic, kafka, http: String::new(), internal, listeners: listeners.collect() }
}
