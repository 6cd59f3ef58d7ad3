//! `esker health`: asks a process's HTTP door, for health checks of containers, which have no other program to do it.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use esker_display::text;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PATIENCE: Duration = Duration::from_secs(5);
const ANSWER_MAX: u64 = 4 << 10;

pub async fn run(http: String, ready: bool) -> Result<()> {
    let asked = tokio::time::timeout(PATIENCE, get(&http, if ready { "/readyz" } else { "/healthz" })).await;
    let answer = asked.unwrap_or_else(|late| Err(late.into()));
    let answer = answer.with_context(|| format!("no response from {http} (--http takes the node's `node.http`)"))?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    let said = text::on_a_line(body.trim());
    match head.split(' ').nth(1) {
        Some("200") => println!("{said}"),
        Some("503") => bail!("not ready: {said}"),
        _ => bail!("the server at {http} is not an Esker node: --http takes the node's `node.http`"),
    }
    Ok(())
}

async fn get(http: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(http).await?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_MAX).read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}
