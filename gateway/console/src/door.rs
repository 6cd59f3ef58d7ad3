//! An HTTP server for the console alone.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::Request;
use esker_net::BoxFuture;
use esker_text::pem;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::RwLock;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::console::Console;

/// Connections at once; more wait.
const CONNECTIONS_MAX: usize = 256;
const HANDSHAKE: Duration = Duration::from_secs(10);
/// For the head of a request, and between two of them.
const HEAD: Duration = Duration::from_secs(30);
/// A browser opens another connection by itself.
const LIFE: Duration = Duration::from_secs(600);
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Why the console can't listen.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("can't listen on {address}: {source}; choose another address, or stop what uses it")]
    Listen { address: String, source: std::io::Error },
    #[error(
        "{0} is reachable from other machines, so the console requires TLS: set a certificate (cert) and its key, \
         or listen on 127.0.0.1"
    )]
    Open(SocketAddr),
    #[error("can't use {path}: {reason}")]
    Certificate { path: PathBuf, reason: String },
}

pub struct Door {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<Tls>,
}

#[derive(Clone)]
struct Tls {
    cert: PathBuf,
    key: PathBuf,
    current: Arc<RwLock<Arc<ServerConfig>>>,
}

impl Door {
    /// `tls` names a certificate and its key, PEM. Beyond loopback it is needed.
    pub async fn open(listen: &str, tls: Option<(&Path, &Path)>) -> Result<Self, OpenError> {
        let failed = |source| OpenError::Listen { address: listen.to_owned(), source };
        let tls = tls.map(|(cert, key)| Tls::load(cert, key)).transpose()?;
        let mut addresses = tokio::net::lookup_host(listen).await.map_err(failed)?;
        let address = addresses.next().ok_or_else(|| failed(std::io::ErrorKind::AddrNotAvailable.into()))?;
        if tls.is_none() && !address.ip().is_loopback() {
            return Err(OpenError::Open(address));
        }
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener, address, tls })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// As [`Console::new`] wants to know it.
    pub fn is_local(&self) -> bool {
        self.address.ip().is_loopback()
    }

    /// `http://127.0.0.1:8084`
    pub fn url(&self) -> String {
        format!("{}://{}", if self.tls.is_some() { "https" } else { "http" }, self.address)
    }

    /// Until cancelled.
    pub fn serve(self, console: Console, cancel: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self { listener, tls, .. } = self;
            if let Some(tls) = tls.clone() {
                let files = vec![tls.cert.clone(), tls.key.clone()];
                tokio::spawn(esker_net::follow_files(files, cancel.clone(), move || tls.renew()));
            }
            let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
            let accept = async {
                loop {
                    let Ok(place) = room.clone().acquire_owned().await else { return };
                    let (stream, peer) = match listener.accept().await {
                        Ok(accepted) => accepted,
                        Err(error) => {
                            tracing::warn!(%error, "the console cannot accept a connection");
                            tokio::time::sleep(Duration::from_secs(1)).await;
                            continue;
                        }
                    };
                    let (console, tls, cancel) = (console.clone(), tls.clone(), cancel.clone());
                    tokio::spawn(async move {
                        cancel.run_until_cancelled(timeout(LIFE, connection(stream, peer, tls, console))).await;
                        drop(place);
                    });
                }
            };
            cancel.run_until_cancelled(accept).await;
        })
    }
}

async fn connection(stream: TcpStream, peer: SocketAddr, tls: Option<Tls>, console: Console) {
    // Small answers to a page that asks every two seconds.
    let _ = stream.set_nodelay(true);
    match tls {
        None => answer(stream, peer, console).await,
        Some(tls) => {
            let acceptor = TlsAcceptor::from(tls.current.read().clone());
            match timeout(HANDSHAKE, acceptor.accept(stream)).await {
                Ok(Ok(stream)) => answer(stream, peer, console).await,
                Ok(Err(error)) => tracing::debug!(%error, "a handshake with the console failed"),
                Err(_) => {}
            }
        }
    }
}

async fn answer(stream: impl AsyncRead + AsyncWrite + Unpin, peer: SocketAddr, console: Console) {
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(peer));
        let console = console.clone();
        async move { Ok::<_, Infallible>(console.answer(request.map(Body::new)).await) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD).max_buf_size(HEAD_BYTES_MAX);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a connection to the console ended");
    }
}

impl Tls {
    fn load(cert: &Path, key: &Path) -> Result<Self, OpenError> {
        let current = Arc::new(RwLock::new(config(cert, key)?));
        Ok(Self { cert: cert.to_owned(), key: key.to_owned(), current })
    }

    /// Takes what the files hold now.
    fn renew(&self) -> Result<(), String> {
        let config = config(&self.cert, &self.key).map_err(|error| error.to_string())?;
        *self.current.write() = config;
        Ok(())
    }
}

fn config(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>, OpenError> {
    let bad = |path: &Path, reason: String| OpenError::Certificate { path: path.to_owned(), reason };
    let chain = pem::certificates(cert).map_err(|error| bad(cert, error.to_string()))?;
    let private = pem::private_key(key).map_err(|error| bad(key, error.to_string()))?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| bad(cert, error.to_string()))?.with_no_client_auth();
    let mut config = builder.with_single_cert(chain, private).map_err(|error| bad(cert, error.to_string()))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
