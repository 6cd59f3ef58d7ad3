//! What every process does around its role: signals, an orderly end.

use std::future::Future;

use anyhow::{Result, bail};
use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};

use crate::http::Door;

/// Whoever started the process may want to know, as systemd does for units of type `notify`.
fn tell_service(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

/// The roles are up.
pub fn ready() {
    tell_service(NotifyState::Ready);
}

/// Waits for Ctrl-C or SIGTERM.
pub async fn asked_to_stop() -> Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

/// Waits until the process is told to stop or a role fails; an error if one failed. From then on it is not ready any more,
/// and goes on answering while its roles stop.
pub async fn until_stopped(door: &Door, failed: impl Future<Output = String>) -> Result<()> {
    let reason = tokio::select! {
        biased;
        reason = failed => Some(reason),
        asked = asked_to_stop() => asked.map(|()| None)?,
    };
    door.stopping();
    tell_service(NotifyState::Stopping);
    if let Some(reason) = reason {
        bail!("{reason}");
    }
    tracing::info!("stopping");
    Ok(())
}
