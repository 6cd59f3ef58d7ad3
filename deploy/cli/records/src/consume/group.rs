//! `esker consume --group`. An offset is committed only after its record is written out, so a crash can repeat records but skips none.

use std::io::Write;
use std::time::Duration;

use anyhow::Result;
use esker_cli::args::Consume;
use esker_client::{Client, Consumer, ConsumerConfig, ConsumerError, ConsumerEvent, ReaderConfig};
use esker_runtime::process::asked_to_stop;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{flush, write};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// From the signal to stop to the end of the process.
const LAST_WORDS: Duration = Duration::from_secs(10);

pub async fn run(args: &Consume, group: &str, client: &Client, reader: ReaderConfig) -> Result<()> {
    let mut config = ConsumerConfig::new(group, [args.topic.clone()]);
    (config.reader, config.auto_commit, config.stop_at_end) = (reader, false, args.to_end);
    let mut consumer = client.consumer(config)?;
    let mut out = std::io::BufWriter::with_capacity(1 << 20, std::io::stdout().lock());
    let copied = copy(args, &mut consumer, &mut out).await;
    let closed = consumer.close().await;
    copied.and(closed.map_err(Into::into))
}

/// If the output fails or is closed, nothing more is committed.
async fn copy(args: &Consume, consumer: &mut Consumer, out: &mut impl Write) -> Result<()> {
    let stop = stop_signal();
    let (mut left, mut ended) = (args.max.unwrap_or(u64::MAX), Ok(()));
    let (mut commit_at, mut committed) = (Instant::now(), Vec::new());
    while left > 0 && !stop.is_cancelled() {
        let ready = consumer.next_event().now_or_never();
        // A live tail must not sit in the buffer while nothing arrives.
        if ready.is_none() && !flush(out)? {
            return Ok(());
        }
        let event = match ready {
            Some(event) => Some(event),
            None => tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = sleep_until(commit_at) => None,
                event = consumer.next_event() => Some(event),
            },
        };
        match event {
            None => {}
            Some(None) => break,
            Some(Some(Err(error))) => {
                ended = Err(error.into());
                break;
            }
            Some(Some(Ok(ConsumerEvent::Record(read)))) => {
                if !write(out, args, read.partition.index, &read.record)? {
                    return Ok(());
                }
                left -= 1;
            }
            Some(Some(Ok(ConsumerEvent::Revoking(_)))) => commit_at = Instant::now(),
            Some(Some(Ok(event))) => report(&event),
        }
        if Instant::now() >= commit_at {
            if !flush(out)? {
                return Ok(());
            }
            let positions: Vec<_> = consumer.assignment().map(|at| (at.clone(), consumer.position(at))).collect();
            if positions != committed {
                match commit(consumer).await {
                    Ok(()) => committed = positions,
                    Err(ConsumerError::Client(error)) if error.retryable() => eprintln!("{error}; retrying"),
                    Err(error) => return Err(error.into()),
                }
            }
            commit_at = Instant::now() + COMMIT_INTERVAL;
        }
    }
    let saved = if flush(out)? { commit(consumer).await } else { Ok(()) };
    ended.and(saved.map_err(Into::into))
}

/// A member that the group has removed is told by an event.
async fn commit(consumer: &mut Consumer) -> Result<(), ConsumerError> {
    match consumer.commit().await {
        Err(ConsumerError::NotMember) => Ok(()),
        committed => committed,
    }
}

fn report(event: &ConsumerEvent) {
    match event {
        ConsumerEvent::Lost(_) => {
            eprintln!("the group removed this consumer, which joins again; records may be repeated")
        }
        ConsumerEvent::Skipped { partition, offsets } => {
            let (index, from, to) = (partition.index, offsets.start, offsets.end);
            eprintln!("partition {index}: skipped records {from} to {to} (exclusive), which are deleted or lost");
        }
        ConsumerEvent::Retrying(error) => eprintln!("{error}; retrying"),
        _ => {}
    }
}

/// Cancelled by Ctrl-C and the like. What is left to do then is soon done, unless nobody takes our output.
pub(super) fn stop_signal() -> CancellationToken {
    let stop = CancellationToken::new();
    let told = stop.clone();
    tokio::spawn(async move {
        let _ = asked_to_stop().await;
        told.cancel();
        tokio::time::sleep(LAST_WORDS).await;
        std::process::exit(1);
    });
    stop
}
