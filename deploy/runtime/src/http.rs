//! The HTTP door of a process: `/healthz`, `/readyz` and `/metrics` for whatever roles run in it.
//!
//! It answers from the first moment of the process to the last, on a thread of its own: while a role waits for others, reads
//! its journal or stops, and when all other threads are busy. Whoever asks `/healthz` learns that the process lives and
//! nothing else, so that nobody ends one that would recover.
//!
//! Every other path belongs to the console, where there is one. That works on the threads of the roles, so that it keeps nobody waiting
//! here.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, OnceLock, RwLock};

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use esker_metadata_client::Board;
use esker_metadata_core::conditions::Code;
use esker_net::BoxFuture;
use esker_types::{ConditionInfo, Severity};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use tokio::runtime::Handle;

use crate::build;
use crate::exposition::Format;

/// Answers `Ok` when a role can do its work, else one line that says what it waits for.
pub type Readiness = Box<dyn Fn() -> Result<(), String> + Send + Sync>;

/// Responds to the console's requests.
pub type Console = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// What the door tells of. Replaced as the process gets on.
struct Told {
    registry: Registry,
    ready: Vec<(&'static str, Readiness)>,
    boards: Vec<Board>,
}

/// Clones are the same door.
#[derive(Clone)]
pub struct Door {
    told: Arc<RwLock<Told>>,
    /// With the threads that answer for it.
    console: Arc<OnceLock<(Console, Handle)>>,
    address: SocketAddr,
}

impl Door {
    /// Binds early, so that a port in use is known before a role takes up work, and answers from now on. Until
    /// [`Door::tell`] the process is not ready: `starting` says why.
    pub fn open(address: &str, role: &'static str, starting: Readiness) -> Result<Self> {
        let bound = TcpListener::bind(address).and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
        let listener = bound.with_context(|| {
            format!(
                "can't listen on {address} for HTTP; choose another with --http or the key `http`, or stop what uses it"
            )
        })?;
        let told = Told { registry: Registry::default(), ready: vec![(role, starting)], boards: Vec::new() };
        let address = listener.local_addr().context("the HTTP listener has no address")?;
        let door = Self { told: Arc::new(RwLock::new(told)), console: Arc::default(), address };
        let app = Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(readyz))
            .route("/metrics", get(metrics))
            .fallback(others)
            .with_state(door.clone());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("can't start the HTTP listener")?;
        let serve = async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener, app.into_make_service_with_connect_info::<SocketAddr>()).await
        };
        let thread = std::thread::Builder::new().name("http".to_owned());
        let answering = thread.spawn(move || {
            if let Err(error) = runtime.block_on(serve) {
                tracing::error!(%error, "the HTTP listener failed");
            }
        });
        // It ends with the process.
        answering.context("can't start the thread of the HTTP listener").map(|_| door)
    }

    /// The roles are up, with their conditions on `boards`.
    pub fn tell(&self, registry: Registry, ready: Vec<(&'static str, Readiness)>, boards: Vec<Board>) {
        *self.told.write().unwrap_or_else(|poisoned| poisoned.into_inner()) = Told { registry, ready, boards };
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The console answers from now on, by the threads of whoever calls this.
    pub fn show(&self, console: Console) {
        // The first stays.
        let _ = self.console.set((console, Handle::current()));
    }

    /// From now on the process is not ready any more. Everything else is told as before.
    pub fn stopping(&self) {
        let mut told = self.told.write().unwrap_or_else(|poisoned| poisoned.into_inner());
        for (_, ready) in &mut told.ready {
            *ready = Box::new(|| Err("is stopping".to_owned()));
        }
    }

    /// The text of `/metrics`.
    pub fn metrics(&self) -> Result<String, fmt::Error> {
        self.read(|told| {
            let mut text = String::new();
            encode_registry(&mut text, &own(told))?;
            encode_registry(&mut text, &told.registry)?;
            encode_eof(&mut text)?;
            Ok(text)
        })
    }

    fn read<T>(&self, look: impl FnOnce(&Told) -> T) -> T {
        look(&self.told.read().unwrap_or_else(|poisoned| poisoned.into_inner()))
    }
}

async fn others(State(door): State<Door>, request: Request) -> Response {
    let Some((console, threads)) = door.console.get().cloned() else { return StatusCode::NOT_FOUND.into_response() };
    let answer = threads.spawn(console(request)).await;
    answer.unwrap_or_else(|_| StatusCode::SERVICE_UNAVAILABLE.into_response())
}

async fn readyz(State(door): State<Door>) -> Response {
    let waiting: Vec<String> = door.read(|told| {
        told.ready.iter().filter_map(|(role, ready)| Some(format!("{role}: {}\n", ready().err()?))).collect()
    });
    if waiting.is_empty() {
        return "ready\n".into_response();
    }
    (StatusCode::SERVICE_UNAVAILABLE, waiting.concat()).into_response()
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfRole {
    role: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Built {
    version: &'static str,
    commit: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfCode {
    code: &'static str,
    severity: &'static str,
}

/// What is the same in every process, whatever its roles.
fn own(told: &Told) -> Registry {
    let (roles, conditions) = (Family::<OfRole, Gauge>::default(), Family::<OfCode, Gauge>::default());
    let mut all_ready = BTreeMap::new();
    for (role, ready) in &told.ready {
        *all_ready.entry(*role).or_insert(true) &= ready().is_ok();
    }
    for (role, ready) in all_ready {
        roles.get_or_create(&OfRole { role }).set(ready.into());
    }
    let held: Vec<ConditionInfo> = told.boards.iter().flat_map(Board::conditions).collect();
    for code in Code::all().filter(|_| !told.boards.is_empty()) {
        for severity in [Severity::Page, Severity::Warn] {
            let of = held.iter().filter(|c| c.code == code.name() && c.severity() == severity).count();
            // A severity other than the usual one is there while it holds.
            if of > 0 || severity == code.entry().severity {
                let labels = OfCode { code: code.name(), severity: severity.name() };
                conditions.get_or_create(&labels).set(i64::try_from(of).unwrap_or(i64::MAX));
            }
        }
    }
    let mut registry = Registry::default();
    crate::resources::register(&mut registry);
    let built = Info::new(Built { version: build::get().version, commit: build::get().commit });
    registry.register("esker_build", "The release and the commit of this process", built);
    registry.register("esker_ready", "1 while the role is ready, as in /readyz", roles);
    registry.register("esker_condition", "Number of nodes or topics affected by each condition", conditions);
    registry
}

async fn metrics(State(door): State<Door>, headers: HeaderMap) -> Response {
    let format = Format::accepted(headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or(""));
    match door.metrics() {
        Ok(text) => ([(header::CONTENT_TYPE, format.content_type())], format.render(&text)).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
