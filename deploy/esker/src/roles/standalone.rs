//! All roles in one process: the same servers as in a cluster, joined by links inside the process.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use esker_bookie::Server as Bookie;
use esker_cli::args::Standalone;
use esker_cli::certificate::certificate;
use esker_cli::config::{Layers, in_force, load};
use esker_client::Trust;
use esker_gateway::Server as Gateway;
use esker_metadata::{Birth, Server as Metadata};
use esker_metadata_client::{RemoteStore, View};
use esker_net::{Hub, Identity, NetConfig, Network, TlsConfig};
use esker_runtime::http::{Door, Readiness};
use esker_runtime::metadata_client::{boot_id, metadata_store, tls};
use esker_runtime::node::TlsPaths;
use esker_runtime::{huge_pages, limits, logging, process};
use esker_types::about::SettingInfo;
use esker_types::{BootId, Quorum, Role};
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;

use super::about::Process;
use super::certificates::Certificates;
use super::files::StandaloneFile;
use super::{console, sizing};

pub const METADATA_LINK: &str = "inproc:metadata";
const GATEWAY_LINK: &str = "inproc:gateway";
/// Below the data folder.
const AUTHORITY: &str = "tls/ca.pem";
/// What Kafka's own test suites expect of a broker that creates topics by itself.
const AUTO_CREATED_PARTITIONS: u32 = 4;
/// Given instead of an address: no door for Kafka clients.
const OFF: &str = "off";
/// A bucket that takes longer to respond is compared with the metadata while the broker runs.
const COMPARE_WAIT: Duration = Duration::from_secs(2);

pub async fn standalone(args: Standalone) -> Result<()> {
    let layers = Layers::new(None, args.sets.clone());
    let config: StandaloneFile = load(&layers)?;
    let recent = logging::start("warn");
    limits::raise();
    let huge_pages = huge_pages::disable();
    std::fs::create_dir_all(&args.data).with_context(|| format!("can't create {}", args.data.display()))?;
    let _lock = lock(&args.data)?;
    certificate(&args.data, &args.quic, &config.gateway.quic.advertised)?;
    let door = Door::open(&args.http, "standalone", Box::new(|| Err("is starting".to_owned())))?;
    let mut config = with_bucket(config, &args)?;
    let mut settings = settings(&layers, &config, &args)?;
    sizing::default_ssd_dir(&mut config.gateway, &mut settings, &args.data.join("cache"));
    sizing::apply(&mut config.gateway, &mut settings);
    let process = Process::new(settings, recent, door.clone());
    let public_url = console::public_url(&config.gateway.console.public_url)?;
    let roles = Roles::start(&args, config, process).await?;
    tokio::spawn(huge_pages.enable_under_load(roles.gateway.traffic()));
    let mut banner = vec![format!(
        "esker is ready: clients at {}, health and metrics at http://{}",
        roles.gateway.addresses().quic,
        door.address()
    )];
    if let Some(kafka) = roles.gateway.addresses().kafka {
        banner.push(format!("Kafka clients: bootstrap.servers={kafka}"));
    }
    if door.address().ip().is_loopback() {
        let ca = args.data.join(AUTHORITY);
        let console = console::of_gateway(&[], &roles.gateway, Trust::CaFile(ca), true, public_url)?;
        door.show(Arc::new(move |request| {
            let console = console.clone();
            Box::pin(async move { console.answer(request).await })
        }));
        banner.push(format!("console: open http://{} in a browser", door.address()));
    }
    banner.push(format!("data and certificates are in {}; stop with Ctrl-C", args.data.display()));
    roles.run(&door, &banner).await
}

/// One process per data folder. The lock goes with the process, however it ends.
pub fn lock(data: &Path) -> Result<File> {
    let path = data.join("lock");
    let file = File::create(&path).with_context(|| format!("can't write {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!("{} is in use by another process; choose another directory with --data", data.display())
        }
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("can't lock {}", path.display())),
    }
}

struct Roles {
    metadata: Arc<Metadata>,
    bookies: Vec<Arc<Bookie>>,
    gateway: Gateway,
    registry: Registry,
    cancel: CancellationToken,
}

/// What the links of all roles have in common.
struct Inside {
    hub: Hub,
    boot: BootId,
    process: Process,
}

impl Inside {
    fn network(&self, role: Role, name: &str) -> Network {
        self.certified(role, name, None)
    }

    fn certified(&self, role: Role, name: &str, tls: Option<TlsConfig>) -> Network {
        let config = NetConfig { tls, ..NetConfig::default() };
        let network = Network::with_hub(Identity::new(role, name, self.boot), config, self.hub.clone());
        self.process.answer_on(&network);
        network
    }

    fn store(&self, network: &Network) -> Result<Arc<RemoteStore>> {
        Ok(Arc::new(metadata_store(network, &[METADATA_LINK.to_owned()])?))
    }
}

impl Roles {
    /// Metadata first, then what needs it. What runs already is stopped again if a later one can't start: its threads
    /// and tasks may not talk over the one line that says why.
    async fn start(args: &Standalone, config: StandaloneFile, process: Process) -> Result<Self> {
        let inside = Inside { hub: Hub::new(), boot: boot_id()?, process };
        let (mut registry, cancel) = (Registry::default(), CancellationToken::new());
        let metadata = start_metadata(args, config.metadata.clone(), &inside, &mut registry, &cancel).await?;
        if let Ok(Some(backup)) = tokio::time::timeout(COMPARE_WAIT, metadata.bucket_ahead()).await {
            stop_stores(&[], &metadata, &cancel).await;
            bail!(
                "the bucket is ahead of {}, which does not include backup {backup} and may be an old snapshot: use the \
                 current data directory, or run `esker recover --from URL --data NEW-DIRECTORY --give-up-bookies`",
                args.data.display()
            );
        }
        let mut bookies = Vec::new();
        match start_rest(args, config, &inside, &mut registry, &cancel, &mut bookies).await {
            Ok(gateway) => Ok(Self { metadata, bookies, gateway, registry, cancel }),
            Err(error) => {
                stop_stores(&bookies, &metadata, &cancel).await;
                Err(error)
            }
        }
    }

    /// Until a signal or a failure; then stops in reverse order.
    async fn run(self, door: &Door, banner: &[String]) -> Result<()> {
        let Self { metadata, bookies, gateway, registry, cancel } = self;
        let mut ready: Vec<(&'static str, Readiness)> = vec![("gateway", Box::new(gateway.readiness()))];
        for bookie in bookies.clone() {
            ready.push(("bookie", Box::new(move || bookie.ready())));
        }
        let server = metadata.clone();
        ready.push(("metadata", Box::new(move || server.ready())));
        let boards = bookies.iter().map(|bookie| bookie.conditions().clone());
        let boards = boards.chain([metadata.conditions().clone(), gateway.conditions().clone()]);
        door.tell(registry, ready, boards.collect());
        let bookie_failed = futures_util::future::select_all(bookies.iter().map(|bookie| Box::pin(bookie.failed())));
        let ended = tokio::select! {
            ended = process::serve(door, banner, metadata.failed()) => ended,
            (reason, ..) = bookie_failed => {
                door.stopping();
                Err(anyhow::anyhow!(reason))
            }
        };
        gateway.stop().await;
        stop_stores(&bookies, &metadata, &cancel).await;
        ended
    }
}

/// Bookies before the metadata that they report to.
async fn stop_stores(bookies: &[Arc<Bookie>], metadata: &Metadata, cancel: &CancellationToken) {
    for bookie in bookies.iter().rev() {
        bookie.stop().await;
    }
    metadata.stop().await;
    cancel.cancel();
}

async fn start_rest(
    args: &Standalone,
    config: StandaloneFile,
    inside: &Inside,
    registry: &mut Registry,
    cancel: &CancellationToken,
    bookies: &mut Vec<Arc<Bookie>>,
) -> Result<Gateway> {
    for number in 1..=args.bookies {
        bookies.push(start_bookie(args, &config.bookie, number, inside, registry, cancel).await?);
    }
    start_gateway(args, config.gateway, inside, registry, cancel).await
}

/// Copies of each record with so many storage nodes: as many as there are, three at most, two of them fsynced before the ack.
fn quorum_of(bookies: u8) -> Quorum {
    Quorum { write: bookies.clamp(1, 3), ack: bookies.clamp(1, 2) }
}

async fn start_metadata(
    args: &Standalone,
    mut config: esker_metadata::Config,
    inside: &Inside,
    registry: &mut Registry,
    cancel: &CancellationToken,
) -> Result<Arc<Metadata>> {
    (config.listen, config.advertised) = (METADATA_LINK.to_owned(), String::new());
    config.data_dir = args.data.join("metadata");
    let quorum = quorum_of(args.bookies);
    let default_partitions =
        args.default_partitions.unwrap_or(if args.auto_create_topics { AUTO_CREATED_PARTITIONS } else { 1 });
    let birth = Birth { cluster: None, quorum, auto_create_topics: args.auto_create_topics, default_partitions };
    let deps = esker_metadata::Deps {
        network: inside.network(Role::Metadata, &config.node_name),
        registry,
        cancel: cancel.child_token(),
        birth: Some(birth),
    };
    Ok(Arc::new(Metadata::start(config, deps).await?))
}

async fn start_bookie(
    args: &Standalone,
    config: &esker_bookie::Config,
    number: u8,
    inside: &Inside,
    registry: &mut Registry,
    cancel: &CancellationToken,
) -> Result<Arc<Bookie>> {
    let name = format!("bookie-{number}");
    let mut config = config.clone();
    config.data_dir = args.data.join(&name);
    (config.listen, config.advertised) = (format!("inproc:{name}"), String::new());
    let network = inside.network(Role::Bookie, &name);
    let store = inside.store(&network)?;
    config.node_name = name.clone();
    let labels = [("bookie".into(), name.into())].into_iter();
    let registry = if args.bookies > 1 { registry.sub_registry_with_labels(labels) } else { registry };
    let deps = esker_bookie::Deps { network, store, registry, cancel: cancel.child_token(), hooks: None };
    Ok(Arc::new(Bookie::start(config, deps).await?))
}

async fn start_gateway(
    args: &Standalone,
    mut config: esker_gateway::Config,
    inside: &Inside,
    registry: &mut Registry,
    cancel: &CancellationToken,
) -> Result<Gateway> {
    let folder = args.data.join("tls");
    let paths =
        TlsPaths { ca: folder.join("ca.pem"), cert: folder.join("gateway.pem"), key: folder.join("gateway.key") };
    (config.quic.listen, config.quic.cert, config.quic.key) =
        (args.quic.clone(), paths.cert.clone(), paths.key.clone());
    config.kafka.listen = if args.kafka == OFF { String::new() } else { args.kafka.clone() };
    (config.internal.listen, config.internal.advertised) = (GATEWAY_LINK.to_owned(), String::new());
    // Links inside the process need no certificates; by them the gateway knows its administrators.
    let network = inside.certified(Role::Gateway, &config.node_name, Some(tls(&paths)?));
    let store = inside.store(&network)?;
    let view = View::follow(store.as_ref(), cancel.child_token());
    let certificates = Certificates::default().with("node.tls.ca", &paths.ca).with_gateway(&config);
    let deps = esker_gateway::Deps { network, store, view, registry: &mut *registry, cancel: cancel.child_token() };
    let gateway = Gateway::start(config, deps).await?;
    certificates.watch("gateway".to_owned(), gateway.conditions().clone(), registry, cancel.clone());
    Ok(gateway)
}

/// One bucket for old segments and for copies of the metadata.
fn with_bucket(mut config: StandaloneFile, args: &Standalone) -> Result<StandaloneFile> {
    let set = &mut config.gateway.objects.url;
    match args.object_store.as_deref() {
        Some("none") => set.clear(),
        Some(url) => url.clone_into(set),
        None if set.is_empty() => *set = own_folder(&args.data)?,
        None => {}
    }
    config.metadata.objects.url.clone_from(set);
    Ok(config)
}

/// Those in force, the flags among them: they have the last word on doors and folders.
fn settings(layers: &Layers, config: &StandaloneFile, args: &Standalone) -> Result<Vec<SettingInfo>> {
    let mut settings = in_force(layers, config)?;
    let url = settings.iter_mut().filter(|setting| setting.key == "gateway.objects.url");
    if args.object_store.is_some() {
        url.for_each(|url| (url.source, url.place) = ("flag".to_owned(), "--object-store".to_owned()));
    }
    let flags = [
        ("--data", args.data.display().to_string(), "esker-data"),
        ("--bookies", args.bookies.to_string(), "1"),
        ("--quic", args.quic.clone(), "127.0.0.1:4433"),
        ("--kafka", args.kafka.clone(), "127.0.0.1:9092"),
        ("--http", args.http.clone(), "127.0.0.1:8080"),
    ];
    settings.extend(flags.map(|(flag, value, default)| {
        let (source, place) = if value == default { ("default", "") } else { ("flag", flag) };
        SettingInfo { key: flag.to_owned(), value, source: source.to_owned(), place: place.to_owned(), ranked: true }
    }));
    Ok(settings)
}

/// `DATA/objects` as a URL.
fn own_folder(data: &Path) -> Result<String> {
    let folder = data.join("objects");
    std::fs::create_dir_all(&folder).with_context(|| format!("can't create {}", folder.display()))?;
    let folder = folder.canonicalize().with_context(|| format!("can't find {}", folder.display()))?;
    Ok(format!("file://{}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_bookies_or_more_make_three_copies_of_which_two_count() {
        let quorums = (0..=7).map(|bookies| quorum_of(std::hint::black_box(bookies)));
        let written: Vec<(u8, u8)> = quorums.map(|quorum| (quorum.write, quorum.ack)).collect();
        assert_eq!(written, [(1, 1), (1, 1), (2, 2), (3, 2), (3, 2), (3, 2), (3, 2), (3, 2)]);
    }
}
