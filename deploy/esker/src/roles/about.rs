//! What this process tells of itself to other nodes, whatever its roles.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result};
use esker_cli::machine;
use esker_net::{BoxFuture, ConnectionCtx, Network, Service, refusal};
use esker_runtime::build;
use esker_runtime::http::Door;
use esker_runtime::recent::Recent;
use esker_types::about::{About, AskAbout, SettingInfo};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, Role, opcode};
use flate2::Compression;
use flate2::write::GzEncoder;

/// Compressed series that are longer would not fit into an answer with the rest.
const METRICS_MAX: usize = 700 << 10;

/// Clones are the same process.
#[derive(Clone)]
pub struct Process {
    inner: Arc<Inner>,
}

struct Inner {
    settings: Vec<SettingInfo>,
    recent: Recent,
    door: Door,
}

impl Process {
    pub fn new(settings: Vec<SettingInfo>, recent: Recent, door: Door) -> Self {
        Self { inner: Arc::new(Inner { settings, recent, door }) }
    }

    /// Other nodes that reach this one by `network` may ask from now on.
    pub fn answer_on(&self, network: &Network) {
        let identity = network.identity();
        let service = Told { process: self.clone(), role: identity.role, boot: identity.boot.0.to_vec() };
        network.answer_aside(opcode::ABOUT, Arc::new(service));
    }

    fn tell(&self, role: Role, boot: Vec<u8>, ask: AskAbout) -> About {
        let Inner { settings, recent, door } = &*self.inner;
        let settings = settings.iter().filter(|setting| concerns(role, &setting.key)).cloned().collect();
        let metrics = if ask.metrics { door.metrics().ok().and_then(|text| packed(&text).ok()) } else { None };
        About {
            build: build::get().title.to_owned(),
            process: boot,
            settings,
            machine: machine::facts(),
            metrics: metrics.filter(|packed| packed.len() <= METRICS_MAX).unwrap_or_default(),
            events: if ask.events { recent.events() } else { Vec::new() },
        }
    }
}

/// Of a process with several roles each is told with its own table, and with what is there for all.
fn concerns(role: Role, key: &str) -> bool {
    let roles = [Role::Gateway, Role::Bookie, Role::Metadata];
    let table = key.split('.').next().unwrap_or_default();
    table == role.as_str() || roles.iter().all(|other| table != other.as_str())
}

fn packed(text: &str) -> std::io::Result<Vec<u8>> {
    let mut out = GzEncoder::new(Vec::new(), Compression::fast());
    out.write_all(text.as_bytes())?;
    out.finish()
}

struct Told {
    process: Process,
    role: Role,
    boot: Vec<u8>,
}

impl Service for Told {
    fn handle<'a>(&'a self, ctx: &'a ConnectionCtx, frame: Frame) -> BoxFuture<'a, Option<Frame>> {
        Box::pin(async move {
            match self.answer(ctx.peer.role, &frame).await {
                Ok(about) => Some(frame.answer(&about)),
                Err(error) => refusal(&frame, &error),
            }
        })
    }
}

impl Told {
    async fn answer(&self, asks: Role, frame: &Frame) -> Result<About, ErrorInfo> {
        if asks == Role::Client {
            return Err(ErrorInfo::new(ErrorCode::NotAuthorized, "clients are not allowed to send this request"));
        }
        let ask: AskAbout = frame.decode_control().map_err(|error| {
            ErrorInfo::new(ErrorCode::InvalidRequest, format!("the request does not parse: {error}"))
        })?;
        let (process, role, boot) = (self.process.clone(), self.role, self.boot.clone());
        // Thousands of series take milliseconds, in which others want this thread.
        let told = tokio::task::spawn_blocking(move || process.tell(role, boot, ask)).await;
        told.context("the request was dropped").map_err(|error| ErrorInfo::new(ErrorCode::Internal, error.to_string()))
    }
}
