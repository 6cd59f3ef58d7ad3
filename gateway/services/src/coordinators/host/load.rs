//! Reading the log into a new machine.

use std::sync::Arc;

use esker_gateway_core::machine::{LogError, Machine, batch, replay};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::{Chunk, ColdReader, ReadSource};
use esker_gateway_data::storage::partition::{Handle, News};
use esker_types::error::ErrorInfo;

use super::Guest;
use super::append::append;

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// Worth another try.
    #[error("{}", .0.message)]
    Read(ErrorInfo),
    /// Another try finds the same.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// A machine that has read all of its log and is ready to start. `sent_before`: an append of ours may still be on its way.
pub async fn load<G: Guest>(
    guest: &G,
    gateway: &Arc<Gateway>,
    handle: &Arc<Handle>,
    news: News,
    sent_before: bool,
) -> Result<G::Machine, LoadError> {
    let mut machine = guest.machine();
    read_log(&mut machine, G::WHAT, gateway, handle, news, sent_before).await?;
    guest.prepare(handle.id, &mut machine).await.map_err(LoadError::Read)?;
    Ok(machine)
}

/// Replays the whole log into a new machine. `what` names its state in log lines.
pub async fn read_log<M: Machine>(
    machine: &mut M,
    what: &str,
    gateway: &Arc<Gateway>,
    handle: &Arc<Handle>,
    news: News,
    sent_before: bool,
) -> Result<(), LoadError> {
    let mut end = news.high_watermark;
    if sent_before {
        // What we sent and never heard of may still come into the log. It comes before this.
        let barrier = batch(gateway.clock.wall_ms(), [&machine.barrier()]);
        let at = append(gateway.clone(), handle.clone(), barrier).await;
        end = at.map_err(|e| LoadError::Read(ErrorInfo::new(e.code, e.reason)))? + 1;
    }
    let offsets = handle.news().log_start..end;
    let mut reader = ColdReader::new(gateway.read.clone(), ReadSource::Leader(handle.clone()));
    let mut offset = offsets.start;
    while offset < offsets.end {
        match reader.read(offset).await.map_err(LoadError::Read)? {
            Chunk::Entries(entries) => {
                for entry in &entries {
                    replay(machine, entry.batches.clone(), &offsets)?;
                    offset = entry.end_offset.max(offset);
                }
            }
            Chunk::Lost { from, to } => {
                tracing::warn!(partition = %handle.id, from, to, "records of {what} are permanently lost");
                machine.on_loss();
                offset = to;
            }
            Chunk::End => break,
        }
    }
    Ok(())
}
