//! A Kafka client for the source cluster. Responses are untrusted: their size, decoding cost and duration are bounded.

mod admin;
mod buffers;
mod call;
mod certificate;
mod connection;
mod error;
mod fetch;
mod groups;
mod layout;
mod offsets;
mod permissions;
mod sasl;
#[cfg(test)]
mod tests;
mod tls;
mod token;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use esker_kafka::{Api, Request, Response, metadata};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::config::Endpoint;
use crate::error::Error;
use buffers::Buffers;
use call::Call;
use connection::Connection;
use token::TokenCache;

pub use admin::{Acl, Configs, acl};
pub use error::{SECURITY_DISABLED, SourceError, accepted, printable};
pub use fetch::{Fetch, Fetched, STORED_WAIT};
pub use groups::{Committed, SourceGroup};
pub use layout::{Layout, Route};
pub use offsets::Bound;

const IDLE_PER_BROKER: usize = 8;
/// The shortest time between two Metadata requests, however many partitions need one.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// The head start of one broker over the next for a Metadata request.
const STAGGER: Duration = Duration::from_millis(500);
const BROKERS_TRIED_MAX: usize = 16;

type Refreshed = Result<Arc<Layout>, SourceError>;

/// Cheap to clone. Clones share connections, metadata and buffers.
#[derive(Clone)]
pub struct Source(Arc<Shared>);

struct Shared {
    endpoint: Endpoint,
    tokens: TokenCache,
    buffers: Buffers,
    idle: Mutex<BTreeMap<String, Vec<Connection>>>,
    layout: Mutex<Arc<Layout>>,
    /// The start and result of the newest Metadata request. Locked while one is in flight.
    refreshed: tokio::sync::Mutex<Option<(Instant, Refreshed)>>,
    up: AtomicBool,
}

impl Source {
    /// Checks the certificate files, and connects to nothing yet.
    pub fn new(endpoint: Endpoint) -> Result<Self, Error> {
        endpoint.tls.as_ref().map(tls::client_config).transpose().map_err(Error::Config)?;
        Ok(Self(Arc::new(Shared {
            endpoint,
            tokens: TokenCache::default(),
            buffers: Buffers::default(),
            idle: Mutex::default(),
            layout: Mutex::default(),
            refreshed: tokio::sync::Mutex::default(),
            up: AtomicBool::new(false),
        })))
    }

    /// The newest metadata. Empty before the first [`Source::refresh`].
    pub fn layout(&self) -> Arc<Layout> {
        self.0.layout.lock().clone()
    }

    /// Whether the newest Metadata request succeeded.
    pub fn is_up(&self) -> bool {
        self.0.up.load(Ordering::Relaxed)
    }

    pub fn buffered_bytes(&self) -> usize {
        self.0.buffers.used()
    }

    /// Returns metadata that was requested after this call began. Concurrent callers share one request.
    pub async fn refresh(&self) -> Refreshed {
        let called = Instant::now();
        let mut newest = self.0.refreshed.lock().await;
        match &*newest {
            Some((started, result)) if *started > called => return result.clone(),
            Some((started, _)) => sleep_until(*started + REFRESH_INTERVAL_MIN).await,
            None => {}
        }
        let started = Instant::now();
        let request = metadata::Request { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let result = self.call_any(request).await.map(|response| Arc::new(Layout::new(response)));
        self.0.up.store(result.is_ok(), Ordering::Relaxed);
        if let Ok(layout) = &result {
            *self.0.layout.lock() = layout.clone();
        }
        *newest = Some((started, result.clone()));
        result.map_err(|error| self.with_sasl_hint(error))
    }

    fn with_sasl_hint(&self, error: SourceError) -> SourceError {
        match error {
            // A SASL listener responds to ApiVersions, and closes the connection at any other request.
            SourceError::Unreachable { address, during: during @ Some(Api::Metadata), reason }
                if self.0.endpoint.sasl.is_none() =>
            {
                SourceError::Unreachable {
                    address,
                    during,
                    reason: format!("{reason}; if the listener uses SASL, set `login`"),
                }
            }
            other => other,
        }
    }

    /// Sends a request that changes nothing to the bootstrap servers, then to the other brokers, until one responds.
    pub async fn call_any<C: Call>(&self, request: C) -> Result<C::Response, SourceError> {
        let response = self.exchange_any(&request.into_request(), C::VERSIONS).await?;
        Ok(C::from_response(response).expect("a response is decoded as the API of its request"))
    }

    pub async fn call<C: Call>(&self, address: &str, request: C) -> Result<C::Response, SourceError> {
        let response = self.exchange(address, &request.into_request(), C::VERSIONS).await?;
        Ok(C::from_response(response).expect("a response is decoded as the API of its request"))
    }

    async fn exchange_any(&self, request: &Request, versions: RangeInclusive<i16>) -> Result<Response, SourceError> {
        let (layout, servers) = (self.layout(), &self.0.endpoint.servers);
        let others = layout.brokers.values().filter(|address| !servers.contains(address));
        let addresses: Vec<&String> = servers.iter().chain(others).take(BROKERS_TRIED_MAX).collect();
        let (mut pending, mut tried, mut first_error) = (FuturesUnordered::new(), 0, None);
        loop {
            if let Some(address) = addresses.get(tried) {
                pending.push(self.exchange(address, request, versions.clone()));
                tried += 1;
            }
            // Cancel safe: the requests stay in `pending`.
            tokio::select! {
                biased;
                done = pending.next() => match done {
                    Some(Ok(response)) => return Ok(response),
                    Some(Err(error)) => first_error = first_error.or(Some(error)),
                    None => return Err(first_error.expect("the configuration has a server")),
                },
                () = sleep(STAGGER), if tried < addresses.len() => {}
            }
        }
    }

    /// Never repeats a request. Boxed, so that the connection's code is compiled once.
    fn exchange<'a>(
        &'a self,
        address: &'a str,
        request: &'a Request,
        versions: RangeInclusive<i16>,
    ) -> BoxFuture<'a, Result<Response, SourceError>> {
        Box::pin(async move {
            let idle = self.0.idle.lock().get_mut(address).and_then(|idle| {
                idle.retain(Connection::is_reusable);
                idle.pop()
            });
            let mut connection = match idle {
                Some(connection) => connection,
                None => self.connect(address).await?,
            };
            let result = connection.exchange(request, versions).await;
            let mut idle = self.0.idle.lock();
            idle.retain(|_, connections| connections.iter().any(Connection::is_reusable));
            let connections = idle.entry(address.to_owned()).or_default();
            match &result {
                Ok(_) if connections.len() < IDLE_PER_BROKER => connections.push(connection),
                // If the broker restarted, the other connections are broken too.
                Err(SourceError::Unreachable { .. }) => connections.clear(),
                _ => {}
            }
            result
        })
    }

    async fn connect(&self, address: &str) -> Result<Connection, SourceError> {
        let Shared { endpoint, tokens, buffers, .. } = &*self.0;
        let mut connection = Connection::open(address, endpoint.tls.as_ref(), buffers.clone()).await?;
        if let Some(sasl) = &endpoint.sasl
            && let Some(lifetime) = sasl::authenticate(&mut connection, sasl, tokens).await?
        {
            connection.limit_lifetime(lifetime);
        }
        Ok(connection)
    }
}
