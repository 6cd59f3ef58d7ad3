//! Serves `esker recover` when the metadata quorum is lost: identity, fence and inventory (R45).
//!
//! A running bookie responds from its journal. A bookie that was restarted cannot register and would keep its port closed,
//! so while it waits for metadata it listens for admins only, and reads its journal without writing to it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::bookie::{BookieState, BootFacts, Limits, ReadPlan};
use esker_bookie_core::journal::Lsn;
use esker_bookie_core::wire::{InventoryRequest, InventoryResponse, Read, SurveyRequest, SurveyResponse};
use esker_metadata_client::MetadataStore;
use esker_metadata_core::{Answer, ClusterQuery, Query};
use esker_net::{Address, BoxFuture, ConnectionCtx, Network, Service, refusal, serve, unknown_opcode};
use esker_types::error::ErrorInfo;
use esker_types::opcode::bookie as opcode;
use esker_types::{AllRules, ErrorCode, Frame, Role, SegmentId};
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::register::Directory;
use super::{StartError, boot};
use crate::config::Config;
use crate::cookie::Cookie;
use crate::disk::{JournalFiles, dir};
use crate::journal::Journal;

/// The file that holds the incarnation of the last recovery that fenced this bookie, as a decimal number.
const FENCE_FILE: &str = "recovered";
/// Metadata that has not responded for so long counts as unreachable.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// The incarnation of the last recovery that fenced this directory; 0 if none has.
pub(super) fn read_fence(data_dir: &Path) -> io::Result<u8> {
    let Some(bytes) = dir::read_file(&data_dir.join(FENCE_FILE), 16)? else { return Ok(0) };
    let incarnation = String::from_utf8(bytes).ok().and_then(|text| text.trim().parse().ok());
    incarnation
        .ok_or_else(|| io::Error::other(format!("the file `{FENCE_FILE}` does not contain a number from 0 to 255")))
}

/// Returns when metadata has a cluster. If that takes long, serves `esker recover` in the meantime.
pub(super) async fn wait_for_metadata(
    config: &Config,
    directory: &Directory,
    network: &Network,
    listen: &Address,
) -> Result<(), StartError> {
    let mut cluster = std::pin::pin!(async { directory.cluster().await.map(drop).map_err(StartError::from) });
    if let Ok(result) = timeout(QUORUM_TIMEOUT, &mut cluster).await {
        return result;
    }
    let Some(cookie) = Cookie::read(&config.data_dir)?.filter(|cookie| cookie.bookie.0 != 0) else {
        return cluster.await;
    };
    let listener = network.admitting_only(Role::Admin).listen(listen).await?;
    tracing::info!(address = %listener.local_address(), "metadata is unreachable; serving only `esker recover` until it responds");
    let survey = Survey::new(Arc::new(config.clone()), cookie, Journals::Waiting(Box::default()));
    let stop = CancellationToken::new();
    let waiting = async {
        let _stop = stop.clone().drop_guard();
        cluster.await
    };
    tokio::join!(waiting, serve(listener, Arc::new(survey), stop.clone())).0
}

pub(super) struct Survey {
    config: Arc<Config>,
    cookie: Cookie,
    journals: Journals,
    /// Serialises writes of the fence file.
    fencing: tokio::sync::Mutex<()>,
}

pub(super) enum Journals {
    Running {
        journal: Journal,
        store: Arc<dyn MetadataStore>,
        incarnation: u8,
    },
    /// Scanned at the first request.
    Waiting(Box<OnceCell<Scanned>>),
}

pub(super) struct Scanned {
    state: BookieState<AllRules>,
    files: JournalFiles,
    incomplete: bool,
}

impl Service for Survey {
    fn handle<'a>(&'a self, ctx: &'a ConnectionCtx, frame: Frame) -> BoxFuture<'a, Option<Frame>> {
        Box::pin(async move {
            let response = match frame.opcode {
                _ if ctx.peer.role != Role::Admin => {
                    Err(ErrorInfo::new(ErrorCode::NotAuthorized, "surveying a bookie requires the admin role"))
                }
                opcode::SURVEY => self.survey(&frame).await,
                opcode::INVENTORY => self.inventory(&frame).await,
                opcode::READ => self.read(&frame).await,
                _ => return unknown_opcode(&frame),
            };
            response.map_or_else(|error| refusal(&frame, &error), Some)
        })
    }
}

impl Survey {
    pub fn new(config: Arc<Config>, cookie: Cookie, journals: Journals) -> Self {
        Self { config, cookie, journals, fencing: tokio::sync::Mutex::default() }
    }

    async fn survey(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let request: SurveyRequest = frame.decode_control().map_err(invalid)?;
        if request.cluster[..] != self.cookie.cluster.0 {
            let text = format!("bookie {} belongs to cluster {}", self.config.node_name, self.cookie.cluster);
            return Err(ErrorInfo::new(ErrorCode::WrongCluster, text));
        }
        let fence = u8::try_from(request.fence).map_err(invalid)?;
        let fenced = self.fence(fence).await?;
        let (seen, durable_lsn) = self.look(|state| (state.incarnation_seen(), state.durable_lsn().0)).await?;
        let (registered, incomplete, has_quorum) = match &self.journals {
            Journals::Running { store, incarnation, .. } => {
                (*incarnation, false, fence == 0 && has_cluster(store.as_ref()).await)
            }
            Journals::Waiting(cell) => (0, self.scanned(cell).await?.incomplete, false),
        };
        Ok(frame.answer(&SurveyResponse {
            bookie: self.cookie.bookie.0,
            instance: Bytes::copy_from_slice(&self.cookie.instance.0),
            name: self.config.node_name.clone(),
            zone: self.config.zone.clone(),
            durable_lsn,
            incarnation: seen.max(fenced).max(registered).into(),
            incomplete,
            has_quorum,
        }))
    }

    /// Raises the fence to `incarnation`, unless that is 0. Returns the fence that is on disk.
    async fn fence(&self, incarnation: u8) -> Result<u8, ErrorInfo> {
        let _fencing = self.fencing.lock().await;
        let data_dir = self.config.data_dir.clone();
        let raise = move || -> io::Result<u8> {
            let stored = read_fence(&data_dir)?;
            if incarnation > stored {
                dir::replace_file(&data_dir, FENCE_FILE, format!("{incarnation}\n").as_bytes())?;
                tracing::warn!(incarnation, "`esker recover` has fenced this bookie");
            }
            Ok(stored.max(incarnation))
        };
        let fenced = tokio::task::spawn_blocking(raise).await.map_err(internal)?.map_err(internal)?;
        if let Journals::Running { journal, .. } = &self.journals
            && incarnation > 0
        {
            let mut durable = journal.durable();
            let queued = journal.change(|state| state.begin_recovery(fenced));
            while journal.look(|state| state.seqs().1) < queued {
                durable.changed().await.map_err(internal)?;
            }
        }
        Ok(fenced)
    }

    async fn inventory(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let InventoryRequest { partition, n } = frame.decode_control().map_err(invalid)?;
        let segments = self.look(|state| state.inventory(SegmentId::new(partition, n))).await?;
        Ok(frame.answer(&InventoryResponse { segments }))
    }

    /// A running bookie serves READ as usual and does not route it here.
    async fn read(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let Journals::Waiting(cell) = &self.journals else { return Err(invalid("not a survey request")) };
        let (read, scanned) = (Read::from_frame(frame).map_err(invalid)?, self.scanned(cell).await?);
        let response = match scanned.state.plan_read(&read) {
            ReadPlan::Answer(response) => response,
            ReadPlan::Fetch(fetch) => {
                let files = scanned.files.clone();
                tokio::task::spawn_blocking(move || fetch.run(&files).response).await.map_err(internal)?
            }
        };
        Ok(response.to_frame(frame))
    }

    async fn look<T>(&self, look: impl FnOnce(&BookieState<AllRules>) -> T) -> Result<T, ErrorInfo> {
        match &self.journals {
            Journals::Running { journal, .. } => Ok(journal.look(look)),
            Journals::Waiting(cell) => Ok(look(&self.scanned(cell).await?.state)),
        }
    }

    async fn scanned<'a>(&self, cell: &'a OnceCell<Scanned>) -> Result<&'a Scanned, ErrorInfo> {
        let (config, cookie) = (self.config.clone(), self.cookie.clone());
        cell.get_or_try_init(|| async move {
            tokio::task::spawn_blocking(move || scan(&config, cookie)).await.map_err(internal)?.map_err(internal)
        })
        .await
    }
}

fn scan(config: &Config, cookie: Cookie) -> Result<Scanned, StartError> {
    let ids = boot::ids(&cookie);
    // `esker recover` compares the journal's end with the position in its own source.
    let identified = boot::Identified { cookie, replaces: None, boot_no: 0, reported_lsn: Lsn(0), incarnation: 0 };
    let restored = boot::load(config, ids, &boot::evidence(config, &identified)?)?;
    let incomplete = restored.needs_names();
    let state = BookieState::boot(ids, Limits::default(), restored, BootFacts::default());
    let files = JournalFiles::for_serving(&config.data_dir, config.read.index_cache.as_usize());
    Ok(Scanned { state, files, incomplete })
}

/// Whether a metadata leader responds, and has a cluster.
pub(super) async fn has_cluster(store: &dyn MetadataStore) -> bool {
    let read = timeout(QUORUM_TIMEOUT, store.read(Query::Cluster(ClusterQuery {}))).await;
    matches!(read, Ok(Ok(Answer::Cluster(answer))) if answer.cluster.is_some())
}

fn invalid(error: impl ToString) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, error.to_string())
}

fn internal(error: impl ToString) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::Internal, error.to_string())
}
