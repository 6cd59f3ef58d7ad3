use std::sync::Arc;

use esker_bookie_client::{BookieClient, ClientConfig};
use esker_bookie_core::recovery::RecoveryLimits;
use esker_cache::Budget;
use esker_gateway_core::partition;
use esker_gateway_data::admission::Admission;
use esker_gateway_data::clock::{Ages, Clock};
use esker_gateway_data::cluster::keeper::{Keeper, Registration};
use esker_gateway_data::cluster::load::Meter;
use esker_gateway_data::cluster::round::Round;
use esker_gateway_data::cluster::{Cluster, reborn};
use esker_gateway_data::config::Config;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::ReadPath;
use esker_gateway_data::read::follow::Followers;
use esker_gateway_data::security::{Security, audit_log, rights};
use esker_gateway_data::storage::bucket::Bucket;
use esker_gateway_data::storage::memory::Memory;
use esker_gateway_data::storage::pace::Pace;
use esker_gateway_data::storage::partition::Handles;
use esker_gateway_data::storage::tail::TailCache;
use esker_gateway_data::storage::{Storage, sizes};
use esker_gateway_data::telemetry::Telemetry;
use esker_gateway_data::telemetry::metrics::Metrics;
use esker_gateway_data::telemetry::usage::{CountingDirectory, Everywhere, Usage};
use esker_gateway_data::write::WritePath;
use esker_gateway_data::write::asks::{Asked, Asks};
use esker_gateway_data::write::producer_ids::ProducerIds;
use esker_gateway_data::write::shard::proposer::{self, Proposer};
use esker_gateway_data::write::shard::transfers::Transfers;
use esker_gateway_data::write::shard::{self, Services, Shards};
use esker_gateway_data::write::spool::Spool;
use esker_gateway_services::monitoring::conditions;
use esker_gateway_services::tiering::compaction::passes::Passes;
use esker_gateway_services::tiering::{compaction, offload};
use esker_metadata_client::{Board, MetadataStore, View};
use esker_net::{Network, Pool};
use esker_threads::Bulk;
use esker_types::{GatewayId, SessionId};
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Everything that runs, wired up but not started.
pub struct Parts {
    pub gateway: Arc<Gateway>,
    services: Arc<Services>,
    inboxes: Vec<shard::Inbox>,
    proposals: proposer::ProposerInbox,
    questions: mpsc::Receiver<Asked>,
    registration: watch::Sender<Registration>,
    pub tasks: TaskTracker,
    pub keeping: CancellationToken,
    cancel: CancellationToken,
    network: Network,
}

impl Parts {
    pub fn assemble(
        config: Config,
        network: &Network,
        store: Arc<dyn MetadataStore>,
        view: View,
        (bucket, replay_threads): (Option<Bucket>, Arc<Bulk>),
        registry: &mut Registry,
        cancel: &CancellationToken,
    ) -> Self {
        let (clock, tasks, metrics) = (Clock::default(), TaskTracker::new(), Metrics::register(registry));
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let count = if config.shards == 0 { cores } else { config.shards as usize };
        let (shards, inboxes) = Shards::new(count);
        let billed = bucket.as_ref().map(|bucket| bucket.store.metrics().billed().clone()).unwrap_or_default();
        let usage = Usage::register(view.clone(), &config.zone, billed, registry);
        let bookies = BookieClient::new(
            network.clone(),
            Arc::new(CountingDirectory(view.clone(), usage.zones.clone())),
            Arc::new(shards.clone()),
            ClientConfig {
                read_timeout: config.read.timeout.0,
                read_concurrency: config.read.concurrency as usize,
                connections: config.append.bookie_connections as usize,
                ..ClientConfig::default()
            },
            cancel.clone(),
        );
        let peers = Pool::new(network.clone());
        let handles = Arc::new(Handles::default());
        let tail = Arc::new(TailCache::new(config.tail_cache.as_usize(), count));
        let (proposer, proposals) = Proposer::new();
        let (asks, questions) = Asks::new();
        let (registration, registered) = watch::channel(Registration { gateway: GatewayId(0), session: None });
        let board = Board::new(&config.node_name);
        let (asking, name) = (Pool::new(network.clone()), config.node_name.clone());
        let round = Round::new(asking, store.clone(), view.clone(), board.clone(), name);
        let inflight = config.append.partition_inflight.0;
        let ages = Ages::new(clock, view.clone());
        let services = Arc::new(Services {
            clock,
            ages: ages.clone(),
            view: view.clone(),
            store: store.clone(),
            bookies: bookies.clone(),
            bucket: bucket.clone(),
            proposer,
            asks: asks.clone(),
            transfers: Transfers::new(peers.clone(), view.clone(), clock, tasks.clone(), cancel.clone()),
            shards: shards.clone(),
            handles: handles.clone(),
            tail: tail.clone(),
            metrics: metrics.clone(),
            traffic: usage.zones.clone(),
            // Four times the room that producers have: the core never needs to refuse what was let in.
            core: partition::Config {
                partition_bytes: 4 * inflight,
                in_flight_bytes: inflight,
                has_bucket: bucket.is_some(),
                recovery: RecoveryLimits { member_wait: config.append.recovery_wait.0, ..RecoveryLimits::default() },
                retention_interval: config.retention.interval.0,
                delete_grace: config.retention.replica_grace.0,
                ..partition::Config::default()
            },
            append_timeout: config.append.timeout.0,
            partition_room: config.append.partition_inflight.as_usize(),
            tasks: tasks.clone(),
            cancel: cancel.clone(),
        });
        sizes::register(view.clone(), handles.clone(), registry);
        let everywhere = Everywhere::new(peers.clone(), view.clone(), usage.clone(), config.node_name.clone());
        let config = Arc::new(config);
        let admission = Arc::new(Admission::new(&config.append));
        let security = Arc::new(Security::new(config.clone(), view.clone(), store.clone(), metrics.clone()));
        let own_budget = || Budget::new(config.objects.cache.scan.read_ahead_total.as_usize());
        let storage = Arc::new(Storage {
            handles: handles.clone(),
            tail,
            bookies,
            damaged: parking_lot::Mutex::default(),
            read_ahead: bucket.as_ref().map_or_else(own_budget, Bucket::read_ahead),
            memory: Memory::new(&config),
            bucket,
            replay_threads,
            offload_threads: Bulk::for_offload(),
            pace: Pace::default(),
        });
        let cluster = Arc::new(Cluster {
            boot: network.identity().boot,
            view,
            store,
            registration: registered,
            ages,
            handles,
            peers,
            round,
            meter: Meter::default(),
            fault: watch::Sender::new(None),
        });
        let read = Arc::new(ReadPath {
            followers: Followers::new(tasks.clone(), cancel.clone()),
            config: config.clone(),
            metrics: metrics.clone(),
            storage: storage.clone(),
            cluster: cluster.clone(),
            shards: shards.clone(),
            admission: admission.clone(),
        });
        let write = WritePath {
            spool: Arc::new(Spool::new(
                &config,
                clock,
                cluster.view.clone(),
                cluster.registration.clone(),
                cluster.peers.network(),
                storage.clone(),
                metrics.clone(),
            )),
            delayed: Arc::default(),
            shards,
            asks,
            producer_ids: ProducerIds::default(),
            admission: admission.clone(),
            config: config.clone(),
            clock,
            metrics: metrics.clone(),
        };
        let telemetry = Telemetry { metrics, usage, everywhere, board };
        let gateway =
            Arc::new(Gateway { config, clock, telemetry, storage, admission, write, cluster, security, read });
        Self {
            gateway,
            services,
            inboxes,
            proposals,
            questions,
            registration,
            tasks,
            keeping: cancel.child_token(),
            cancel: cancel.clone(),
            network: network.clone(),
        }
    }

    /// Gives what others ask about transactions.
    pub fn run(self, (id, session): (GatewayId, SessionId)) -> mpsc::Receiver<Asked> {
        let Self { gateway, services, inboxes, proposals, questions, registration, tasks, keeping, cancel, network } =
            self;
        shard::start(&services, inboxes, &gateway.cluster.fault);
        let proposing = proposer::run(
            proposals,
            gateway.cluster.store.clone(),
            gateway.write.shards.clone(),
            tasks.clone(),
            cancel.clone(),
        );
        tasks.spawn(proposing);
        let keeper = Keeper {
            store: gateway.cluster.store.clone(),
            view: gateway.cluster.view.clone(),
            shards: gateway.write.shards.clone(),
            bookies: gateway.storage.bookies.clone(),
            boot: gateway.cluster.boot,
            metrics: gateway.telemetry.metrics.clone(),
            registration,
            fault: gateway.cluster.fault.clone(),
            cancel: keeping,
        };
        tasks.spawn(keeper.run(id, session));
        tasks.spawn(gateway.security.passwords.clone().follow_keys(cancel.clone()));
        tasks.spawn(rights::watch(gateway.security.clone(), cancel.clone()));
        tasks.spawn(reborn::watch(gateway.cluster.view.clone(), gateway.cluster.fault.clone(), cancel.clone()));
        let (storage, limit) = (gateway.storage.clone(), gateway.config.memory_limit.0);
        tasks.spawn(cancel.clone().run_until_cancelled_owned(async move { storage.memory.watch(limit).await }));
        tasks.spawn(conditions::watch_damage(gateway.clone(), cancel.clone()));
        tasks.spawn(conditions::watch(gateway.clone(), cancel.clone()));
        tasks.spawn(gateway.telemetry.usage.clone().follow(cancel.clone()));
        let (auditing, stop) = (gateway.clone(), cancel.clone());
        tasks.spawn(
            async move { audit_log::run(&auditing.security.audit, &auditing.cluster, &auditing.write, stop).await },
        );
        tasks.spawn(gateway.telemetry.board.clone().watch_quorum(gateway.cluster.store.clone(), cancel.clone()));
        tasks.spawn(esker_gateway_services::tiering::release::run(gateway.clone(), cancel.clone()));
        tasks.spawn(esker_gateway_services::tiering::purge::run(gateway.clone(), cancel.clone()));
        // Topics that stay on bookies are few where there is a bucket.
        let memory = gateway.config.objects.clean_memory.as_usize();
        let on_bookies = if gateway.storage.bucket.is_some() { memory / 8 } else { memory };
        let passes = Passes::new(on_bookies);
        let compactor = Arc::new(compaction::Compactor::new(gateway.clone(), &network, cancel.clone()));
        tasks.spawn(compaction::erase::run(compactor.clone(), cancel.clone()));
        tasks.spawn(compaction::run(compactor.clone(), passes, cancel.clone()));
        if let Some(bucket) = gateway.storage.bucket.clone() {
            let passes = Passes::new(memory - on_bookies);
            tasks.spawn(offload::run(gateway, bucket, compactor, passes, tasks.clone(), cancel));
        }
        questions
    }
}
