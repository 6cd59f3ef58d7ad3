use std::sync::Arc;

use esker_bookie_client::{BookieClient, ClientConfig};
use esker_gateway_core::partition;
use esker_metadata_client::{Board, MetadataStore, View};
use esker_net::{Network, Pool};
use esker_types::{GatewayId, SessionId};
use prometheus_client::registry::Registry;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::asks::{Asked, Asks};
use crate::audit::Audit;
use crate::audit_log;
use crate::bucket::Bucket;
use crate::clock::{Ages, Clock};
use crate::compaction;
use crate::compaction::passes::Passes;
use crate::conditions;
use crate::config::Config;
use crate::gateway::Gateway;
use crate::keeper::{Keeper, Registration};
use crate::load::Meter;
use crate::login::Passwords;
use crate::metrics::Metrics;
use crate::offload;
use crate::pace::Pace;
use crate::partition::Handles;
use crate::producer_ids::ProducerIds;
use crate::quotas::Quotas;
use crate::rate::Rate;
use crate::reborn;
use crate::rights;
use crate::round::Round;
use crate::shard::proposer::{self, Proposer};
use crate::shard::transfers::Transfers;
use crate::shard::{self, Services, Shards};
use crate::sizes;
use crate::strangers::Strangers;
use crate::tail::TailCache;
use crate::throttle::Throttle;
use crate::unpacking::Unpacking;
use crate::usage::{Everywhere, Usage};
use esker_threads::Bulk;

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
        let bookies = BookieClient::new(
            network.clone(),
            Arc::new(view.clone()),
            Arc::new(shards.clone()),
            ClientConfig {
                read_timeout: config.read.timeout.0,
                read_concurrency: config.read.concurrency as usize,
                ..ClientConfig::default()
            },
            cancel.clone(),
        );
        let peers = Pool::new(network.clone());
        let handles = Arc::new(Handles::default());
        let tail = Arc::new(TailCache::new(config.tail_cache.as_usize(), count));
        let (proposer, proposals) = Proposer::new();
        let (asks, questions) = Asks::new();
        let room = config.append.total_inflight.as_usize().min(Semaphore::MAX_PERMITS);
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
            // Four times the room that producers have: the core never needs to refuse what was let in.
            core: partition::Config {
                partition_bytes: 4 * inflight,
                in_flight_bytes: inflight,
                ..partition::Config::default()
            },
            append_timeout: config.append.timeout.0,
            partition_room: config.append.partition_inflight.as_usize(),
            tasks: tasks.clone(),
            cancel: cancel.clone(),
        });
        let passwords = Passwords::new(view.clone(), &config.tokens);
        let billed = bucket.as_ref().map(|bucket| bucket.store.metrics().billed().clone()).unwrap_or_default();
        let usage = Usage::register(view.clone(), &config.zone, billed, registry);
        sizes::register(view.clone(), handles.clone(), registry);
        let everywhere = Everywhere::new(peers.clone(), view.clone(), usage.clone(), config.node_name.clone());
        let gateway = Arc::new(Gateway {
            boot: network.identity().boot,
            clock,
            ages,
            view,
            store,
            shards,
            handles,
            tail,
            bookies,
            bucket,
            replay_threads,
            offload_threads: Bulk::for_offload(),
            peers,
            passwords,
            quotas: Quotas::default(),
            strangers: Strangers::default(),
            audit: Audit::new(metrics.audit_forgotten.clone()),
            rights: watch::Sender::new(0),
            metrics,
            registration: registered,
            room: Arc::new(Semaphore::new(room)),
            unpacking: Unpacking::new(config.append.recompressions),
            pace: Pace::new(),
            board,
            round,
            throttle: Throttle::default(),
            rate: Rate::new(config.append.rate_max.0),
            meter: Meter::default(),
            usage,
            everywhere,
            producer_ids: ProducerIds::default(),
            asks,
            fault: watch::Sender::new(None),
            config,
        });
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
        shard::start(&services, inboxes, &gateway.fault);
        let proposing =
            proposer::run(proposals, gateway.store.clone(), gateway.shards.clone(), tasks.clone(), cancel.clone());
        tasks.spawn(proposing);
        let keeper = Keeper {
            store: gateway.store.clone(),
            view: gateway.view.clone(),
            shards: gateway.shards.clone(),
            bookies: gateway.bookies.clone(),
            boot: gateway.boot,
            metrics: gateway.metrics.clone(),
            registration,
            fault: gateway.fault.clone(),
            cancel: keeping,
        };
        tasks.spawn(keeper.run(id, session));
        tasks.spawn(gateway.passwords.clone().follow_keys(cancel.clone()));
        tasks.spawn(rights::watch(gateway.clone(), cancel.clone()));
        tasks.spawn(reborn::watch(gateway.view.clone(), gateway.fault.clone(), cancel.clone()));
        tasks.spawn(conditions::watch(gateway.clone(), cancel.clone()));
        tasks.spawn(gateway.usage.clone().follow(cancel.clone()));
        tasks.spawn(audit_log::run(gateway.clone(), cancel.clone()));
        tasks.spawn(gateway.board.clone().watch_quorum(gateway.store.clone(), cancel.clone()));
        // Topics that stay on bookies are few where there is a bucket.
        let memory = gateway.config.objects.clean_memory.as_usize();
        let on_bookies = if gateway.bucket.is_some() { memory / 8 } else { memory };
        let passes = Passes::new(on_bookies);
        let compactor = Arc::new(compaction::Compactor::new(gateway.clone(), &network, cancel.clone()));
        tasks.spawn(compaction::run(compactor.clone(), passes, cancel.clone()));
        if let Some(bucket) = gateway.bucket.clone() {
            let passes = Passes::new(memory - on_bookies);
            tasks.spawn(offload::run(gateway, bucket, compactor, passes, tasks.clone(), cancel));
        }
        questions
    }
}
