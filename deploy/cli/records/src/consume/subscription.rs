//! `esker consume --subscription`. A record is acknowledged only after it is written out.

use std::io::Write;

use anyhow::Result;
use esker_cli::args::Consume;
use esker_client::{Client, Message, Subscriber, SubscriberConfig};
use esker_display::record;
use futures_util::FutureExt;

use super::group::stop_signal;
use super::{flush, write};

/// Records that are written and not yet acknowledged.
const UNFLUSHED_MAX: usize = 1_000;

pub async fn run(args: &Consume, name: &str, client: &Client) -> Result<()> {
    let mut config = SubscriberConfig::new(&args.topic, name);
    config.decode = record::LIMITS;
    let mut subscriber = client.subscribe_with(config).await?;
    let mut out = std::io::BufWriter::with_capacity(1 << 20, std::io::stdout().lock());
    let copied = copy(args, name, client, &mut subscriber, &mut out).await;
    let closed = subscriber.close().await;
    copied.and(closed.map_err(Into::into))
}

async fn copy(
    args: &Consume,
    name: &str,
    client: &Client,
    subscriber: &mut Subscriber,
    out: &mut impl Write,
) -> Result<()> {
    let (stop, admin) = (stop_signal(), client.admin());
    let (mut left, mut written) = (args.max.unwrap_or(u64::MAX), Vec::new());
    let mut caught_up = std::pin::pin!(admin.wait_until_acked(&args.topic, name));
    while left > 0 && !stop.is_cancelled() {
        let ready = subscriber.next().now_or_never();
        if (ready.is_none() || written.len() >= UNFLUSHED_MAX) && !settle(args, out, &mut written)? {
            return Ok(());
        }
        let next = match ready {
            Some(next) => next,
            // Cancel-safe: all three only wait.
            None => tokio::select! {
                biased;
                () = stop.cancelled() => break,
                done = &mut caught_up, if args.to_end => return Ok(done?),
                next = subscriber.next() => next,
            },
        };
        let message = match next {
            None => break,
            Some(Ok(message)) => message,
            Some(Err(error)) if error.retryable() => {
                eprintln!("{error}; retrying");
                continue;
            }
            Some(Err(error)) => return Err(error.into()),
        };
        let is_open = write(out, args, message.partition(), message.record())?;
        written.push(message);
        if !is_open {
            written.drain(..).for_each(|message| drop(message.release()));
            return Ok(());
        }
        left -= 1;
    }
    settle(args, out, &mut written).map(drop)
}

/// Flushes the output, then acknowledges. If the output is closed, releases the records and returns false.
fn settle(args: &Consume, out: &mut impl Write, written: &mut Vec<Message>) -> Result<bool> {
    let is_open = flush(out)?;
    for message in written.drain(..) {
        match &args.queue.reject {
            _ if !is_open => message.release(),
            Some(reason) => message.reject(reason),
            None if args.queue.nack => message.nack(),
            None => message.ack(),
        };
    }
    Ok(is_open)
}
