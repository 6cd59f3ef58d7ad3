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

/// Installs the handlers for Ctrl-C and SIGTERM. The future waits for either signal.
pub fn stop_signal() -> Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Waits for Ctrl-C or SIGTERM.
pub async fn asked_to_stop() -> Result<()> {
    stop_signal()?.await;
    Ok(())
}

/// The roles are up.
pub fn ready() {
    tell_service(NotifyState::Ready);
}

/// Reports that the process is ready, to the service manager and with `banner` on standard error, and waits as [`until_stopped`]
/// does. Call it after [`Door::tell`]: a script may request metrics or send a signal as soon as it has read the report.
pub async fn serve(door: &Door, banner: &[String], failed: impl Future<Output = String>) -> Result<()> {
    let signalled = stop_signal()?;
    ready();
    banner.iter().for_each(|line| eprintln!("{line}"));
    until_stopped(door, signalled, failed).await
}

/// Waits until the process is told to stop or a role fails; an error if one failed. From then on it is not ready any more,
/// and goes on answering while its roles stop.
pub async fn until_stopped(
    door: &Door,
    signalled: impl Future<Output = ()>,
    failed: impl Future<Output = String>,
) -> Result<()> {
    let reason = tokio::select! {
        biased;
        reason = failed => Some(reason),
        () = signalled => None,
    };
    door.stopping();
    tell_service(NotifyState::Stopping);
    if let Some(reason) = reason {
        bail!("{reason}");
    }
    tracing::info!("stopping");
    Ok(())
}
