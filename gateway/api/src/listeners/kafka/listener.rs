use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use esker_gateway_data::config::ListenerConfig;
use esker_gateway_data::config::principals::{self, Names};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::Scheduler;
use esker_gateway_services::coordinators::groups::Groups;
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_gateway_services::queues::Queues;
use esker_net::{BoxFuture, follow_files};
use esker_text::pem;
use parking_lot::Mutex;
use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{connection, fetch_size, proxy};

/// After a failure to accept, which comes from the system having no more to give.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Between two looks at whether the gateway is ready.
const READY_PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, thiserror::Error)]
pub enum ListenerError {
    #[error("can't listen for Kafka clients on {address} ({name}.listen): {source}")]
    Bind { name: String, address: String, source: std::io::Error },
    #[error("{name}.{why}")]
    Tls { name: String, why: String },
}

/// The port, bound and with its certificate read.
pub struct KafkaListener {
    /// Other gateways have one of the same name.
    pub name: String,
    pub config: ListenerConfig,
    pub address: SocketAddr,
    listener: TcpListener,
    /// Replaced when the files change.
    pub(super) tls: Option<ArcSwap<rustls::ServerConfig>>,
    names: Names,
}

/// One address of the Kafka door. All share their limits.
pub struct KafkaDoor {
    pub gateway: Arc<Gateway>,
    /// Coordinators of consumer groups.
    pub groups: Groups,
    pub transactions: Transactions,
    pub queues: Queues,
    pub tasks: TaskTracker,
    pub cancel: CancellationToken,
    pub listener: KafkaListener,
    /// `kafka.total-inflight`.
    pub requests: Arc<Semaphore>,
    /// `kafka.total-decoded`.
    pub decoded: Arc<Semaphore>,
    /// `kafka.fetch-total`.
    pub fetches: Arc<Semaphore>,
    /// `kafka.fetch-sessions-total`.
    pub fetch_sessions: Arc<Semaphore>,
    /// For batches on their way from this entry gateway to their leaders: `kafka.total-inflight` once more.
    pub forwarded: Arc<Semaphore>,
    pub scheduler: Arc<Scheduler>,
    open: Arc<Open>,
}

impl KafkaDoor {
    pub fn new(
        gateway: Arc<Gateway>,
        (groups, transactions, queues): (Groups, Transactions, Queues),
        listener: KafkaListener,
        tasks: TaskTracker,
        cancel: CancellationToken,
    ) -> Self {
        let config = &gateway.config.kafka;
        let room = |bytes: usize| Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS)));
        let scheduler = Scheduler::new(gateway.read.clone());
        tasks.spawn(scheduler.clone().run(cancel.clone()));
        Self {
            requests: room(config.total_inflight.as_usize()),
            forwarded: room(config.total_inflight.as_usize()),
            decoded: room(config.total_decoded.as_usize()),
            fetches: room(config.fetch_total.as_usize()),
            fetch_sessions: room(config.fetch_sessions_total.as_usize()),
            scheduler,
            open: Arc::default(),
            gateway,
            groups,
            transactions,
            queues,
            tasks,
            cancel,
            listener,
        }
    }

    /// Counts a connection against the limits. None: one is reached.
    pub(super) fn admit(&self, from: SocketAddr) -> Option<OpenConnection> {
        let config = &self.gateway.config.kafka;
        let counted =
            self.open.enter(from.ip(), (config.connections_max as usize, config.connections_per_address as usize));
        if counted.is_none() {
            self.gateway.telemetry.metrics.kafka_connections_refused.inc();
            self.gateway.security.strangers.relieve(from.ip());
            tracing::debug!(%from, "too many Kafka connections");
        }
        counted
    }

    /// Another address beside this one.
    pub fn beside(&self, listener: KafkaListener) -> Self {
        Self {
            gateway: self.gateway.clone(),
            groups: self.groups.clone(),
            transactions: self.transactions.clone(),
            queues: self.queues.clone(),
            tasks: self.tasks.clone(),
            cancel: self.cancel.clone(),
            listener,
            requests: self.requests.clone(),
            forwarded: self.forwarded.clone(),
            decoded: self.decoded.clone(),
            fetches: self.fetches.clone(),
            fetch_sessions: self.fetch_sessions.clone(),
            scheduler: self.scheduler.clone(),
            open: self.open.clone(),
        }
    }
}

/// `key`: of the table that `config` is.
pub async fn open(name: &str, key: &str, config: ListenerConfig) -> Result<KafkaListener, ListenerError> {
    let bind = |source| ListenerError::Bind { name: key.to_owned(), address: config.listen.clone(), source };
    let wrong = |why| ListenerError::Tls { name: key.to_owned(), why };
    let listener = TcpListener::bind(&config.listen).await.map_err(bind)?;
    let address = listener.local_addr().map_err(bind)?;
    let tls = config.has_tls().then(|| tls_config(&config)).transpose().map_err(wrong)?;
    let names = Names::new(&config.principal).map_err(|why| wrong(format!("principal: {why}")))?;
    Ok(KafkaListener { name: name.to_owned(), config, address, listener, tls: tls.map(ArcSwap::from_pointee), names })
}

fn tls_config(config: &ListenerConfig) -> Result<rustls::ServerConfig, String> {
    let certificates =
        |key: &str, path: &Path| pem::certificates(path).map_err(|error| format!("{key} {}: {error}", path.display()));
    let chain = certificates("cert", &config.cert)?;
    let key = pem::private_key(&config.key);
    let key = key.map_err(|error| format!("key {}: {error}", config.key.display()))?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider.clone());
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| format!("cert: {error}"))?;
    let builder = match config.client_ca.as_os_str().is_empty() {
        true => builder.with_no_client_auth(),
        false => {
            let mut roots = RootCertStore::empty();
            for root in certificates("client-ca", &config.client_ca)? {
                roots.add(root).map_err(|error| format!("client-ca: {error}"))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
            builder.with_client_cert_verifier(verifier.map_err(|error| format!("client-ca: {error}"))?)
        }
    };
    builder.with_single_cert(chain, key).map_err(|error| format!("cert and key: {error}"))
}

impl KafkaListener {
    /// Takes new certificates when there are some, until `cancel`.
    async fn follow_certificates(&self, cancel: CancellationToken) {
        let Some(tls) = &self.tls else { return };
        let renew = || tls_config(&self.config).map(|config| tls.store(Arc::new(config)));
        follow_files(self.config.files(), cancel, renew).await;
    }
}

/// Until this gateway finds itself among the brokers. It would name none, and librdkafka forgets those that it knew.
async fn until_ready(gateway: &Gateway) {
    while gateway.cluster.ready().is_err() {
        tokio::time::sleep(READY_PAUSE).await;
    }
}

/// Takes connections until cancelled.
pub fn accept(door: Arc<KafkaDoor>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if door.cancel.run_until_cancelled(until_ready(&door.gateway)).await.is_none() {
            return;
        }
        let following = door.clone();
        door.tasks.spawn(async move { following.listener.follow_certificates(following.cancel.clone()).await });
        let mut failures = 0u32;
        loop {
            let Some(accepted) = door.cancel.run_until_cancelled(door.listener.listener.accept()).await else { return };
            let (stream, from) = match accepted {
                Ok(accepted) => accepted,
                // Without a descriptor to give, every try fails until a connection closes.
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures.is_power_of_two() {
                        tracing::warn!(%error, failures, "cannot accept Kafka connections; retrying");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            failures = 0;
            let Some(counted) = door.admit(from) else { continue };
            let (running, cancel) = (door.clone(), door.cancel.clone());
            door.tasks.spawn(async move {
                running.gateway.telemetry.metrics.kafka_connections.inc();
                cancel.run_until_cancelled(identify_and_serve(&running, stream, from, counted)).await;
                running.gateway.telemetry.metrics.kafka_connections.dec();
            });
        }
    })
}

async fn identify_and_serve(
    door: &Arc<KafkaDoor>,
    mut stream: TcpStream,
    mut from: SocketAddr,
    mut counted: OpenConnection,
) -> Option<()> {
    let gateway = &door.gateway;
    if door.listener.config.is_proxy(from.ip()) {
        match tokio::time::timeout(gateway.config.kafka.first_request_timeout.0, proxy::client_address(&mut stream))
            .await
            .ok()?
        {
            Ok(client) => from = client.unwrap_or(from),
            Err(error) => {
                // A health check closes the connection without a header.
                if error.kind() == std::io::ErrorKind::Other {
                    gateway.telemetry.metrics.kafka_unsupported.log_invalid(from, &error);
                }
                return None;
            }
        }
        drop(counted);
        counted = door.admit(from)?;
    }
    let address = from.ip().to_canonical().to_string();
    let wait = gateway.cluster.view.read(|state| gateway.security.quotas.connected(state, &address));
    // Even an empty sleep lasts until the timer's next millisecond.
    if !wait.is_zero() {
        tokio::time::sleep(wait).await;
    }
    serve(door, stream, from).await;
    drop(counted);
    Some(())
}

async fn serve(door: &Arc<KafkaDoor>, stream: TcpStream, from: SocketAddr) {
    // Answers are written whole; waiting for more to send would only delay them.
    let _ = stream.set_nodelay(true);
    let round_trip = fetch_size::round_trip(&stream);
    let stranger = door.gateway.security.strangers.enter(from.ip());
    match &door.listener.tls {
        None => {
            let (read, write) = stream.into_split();
            connection::serve(door, (from, None, stranger), round_trip, read, write).await;
        }
        Some(tls) => {
            let limit = door.gateway.config.kafka.first_request_timeout.0;
            let accepting = tokio::time::timeout(limit, TlsAcceptor::from(tls.load_full()).accept(stream));
            let accepted = tokio::select! {
                accepted = accepting => accepted,
                () = stranger.displaced() => return,
            };
            match accepted {
                Ok(Ok(stream)) => {
                    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                    let certified =
                        match shown.map(|leaf| door.listener.names.of(leaf, &door.gateway.cluster.view)).transpose() {
                            Ok(certified) => certified,
                            Err(reason) => {
                                return door.gateway.security.certificate_rejected(&door.listener.name, from, &reason);
                            }
                        };
                    let (read, write) = tokio::io::split(stream);
                    connection::serve(door, (from, certified, stranger), round_trip, read, write).await;
                }
                Ok(Err(error)) => match principals::rejection(&error.to_string()) {
                    Some(reason) => door.gateway.security.certificate_rejected(&door.listener.name, from, &reason),
                    None => tracing::debug!(%from, %error, "TLS handshake of a Kafka client failed"),
                },
                Err(_) => tracing::debug!(%from, "TLS handshake of a Kafka client took too long"),
            }
        }
    }
}

/// Connections by address.
#[derive(Default)]
struct Open {
    by_address: Mutex<HashMap<IpAddr, usize>>,
}

/// One of the connections that may be open at once, until it is dropped.
pub(super) struct OpenConnection {
    open: Arc<Open>,
    address: IpAddr,
}

impl Open {
    fn enter(self: &Arc<Self>, address: IpAddr, (max, per_address): (usize, usize)) -> Option<OpenConnection> {
        let mut by_address = self.by_address.lock();
        let all: usize = by_address.values().sum();
        let here = by_address.get(&address).copied().unwrap_or(0);
        if all >= max || here >= per_address {
            return None;
        }
        by_address.insert(address, here + 1);
        Some(OpenConnection { open: self.clone(), address })
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let mut by_address = self.open.by_address.lock();
        match by_address.get_mut(&self.address) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_bounded_by_address_and_given_back() {
        let open = Arc::new(Open::default());
        let (a, b) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let first = open.enter(a, (3, 2)).expect("room");
        let _second = open.enter(a, (3, 2)).expect("room");
        assert!(open.enter(a, (3, 2)).is_none(), "two of one address");
        let _third = open.enter(b, (3, 2)).expect("room for another");
        assert!(open.enter(b, (3, 2)).is_none(), "three in all");
        drop(first);
        assert!(open.enter(a, (3, 2)).is_some());
    }
}
