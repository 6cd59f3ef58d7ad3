//! `esker wait-for-dns`: delays the start of a node whose host name has moved to a new IP address.
//!
//! A node that starts earlier can connect to the others while they still dial its previous address. It could then lead partitions or
//! the metadata quorum without being reachable.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep, timeout};

/// Time allowed between the start of this command and the publication of the new DNS record.
const PUBLICATION: Duration = Duration::from_secs(5);
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub struct Options {
    /// Host name that this node advertises
    host: String,
    /// Longest time for which a DNS cache keeps an old answer, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    cache_seconds: u16,
    /// Fail if the name does not resolve to this machine after this many seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    timeout_seconds: u16,
}

pub async fn run(options: Options) -> Result<()> {
    let Options { host, cache_seconds, timeout_seconds } = options;
    let (started, cache) = (Instant::now(), Duration::from_secs(cache_seconds.into()));
    println!("waiting until {host} resolves to this machine and DNS caches ({cache_seconds} s) have expired");
    while let Err(problem) = resolves_here(&host).await {
        if started.elapsed() >= Duration::from_secs(timeout_seconds.into()) {
            bail!("{host} {problem} after {timeout_seconds} s; check the DNS record and this machine's resolver");
        }
        sleep(LOOKUP_INTERVAL).await;
    }
    // One correct answer says nothing about the caches that other machines use.
    let resolved = started.elapsed();
    let was_published_late = resolved > PUBLICATION + cache;
    let published = if was_published_late { resolved } else { resolved.clamp(Duration::ZERO, PUBLICATION) };
    sleep((published + cache).saturating_sub(started.elapsed())).await;
    println!("{host} resolves to this machine");
    Ok(())
}

async fn resolves_here(host: &str) -> Result<(), String> {
    let addresses: Vec<IpAddr> = match timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, 0))).await {
        Ok(Ok(found)) => found.map(|address| address.ip()).collect(),
        Ok(Err(error)) => return Err(format!("does not resolve ({error})")),
        Err(_) => return Err("does not resolve (the lookup timed out)".to_owned()),
    };
    // Only an address of this machine can be bound.
    if addresses.iter().any(|address| UdpSocket::bind((*address, 0)).is_ok()) {
        return Ok(());
    }
    Err(format!("resolves to {addresses:?}, not to this machine,"))
}
