//! `esker consume`: records to stdout. With several partitions, each is in order and they are interleaved.

use std::io::{IsTerminal, Write};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use esker_cli::args::{Consume, Format};
use esker_cli::commands::connect;
use esker_client::{Client, Fetched, History, ReadError, Reader, ReaderConfig, Start};
use esker_display::record;
use esker_replay::Bucket;
use esker_wire::batch::Record;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

mod group;
mod subscription;

/// Batches read ahead of the output, all partitions together.
const AHEAD: usize = 8;

pub async fn run(args: Consume) -> Result<()> {
    let client = connect::connect(&args.connect).await?;
    if let Some(name) = &args.queue.subscription {
        return subscription::run(&args, name, &client).await;
    }
    let topic = client.admin().describe_topic(&args.topic).await?;
    let config = ReaderConfig {
        skip_lost: args.skip_lost,
        history: history(&args).await?,
        decode: record::LIMITS,
        ..ReaderConfig::new(args.from)
    };
    if let Some(group) = &args.group {
        return group::run(&args, group, &client, config).await;
    }
    let partitions = match args.partition {
        Some(partition) if partition >= topic.partition_count => {
            bail!("{} has no partition {partition}: it has {}", args.topic, topic.partition_count)
        }
        Some(partition) => vec![partition],
        None => (0..topic.partition_count).collect(),
    };
    if args.to_end && matches!(args.from, Start::Latest) {
        eprintln!("warning: --from is latest (the default), so --to-end has nothing to read; pass --from earliest");
    }
    let (to, from) = mpsc::channel(AHEAD);
    let bar = progress(args.to_end);
    let mut readers = JoinSet::new();
    for partition in partitions {
        let reader = open(&client, &args, partition, config.clone()).await?;
        if let (true, Some(next)) = (args.to_end, reader.next_offset()) {
            bar.inc_length((reader.high_watermark() - next).max(0).cast_unsigned());
        }
        readers.spawn(pump(reader, partition, to.clone()));
    }
    drop(to);
    let written = write_all(&args, from, &bar).await;
    bar.finish_and_clear();
    written
}

async fn history(args: &Consume) -> Result<Option<Arc<dyn History>>> {
    let Some(url) = &args.bucket else { return Ok(None) };
    Ok(Some(Arc::new(Bucket::open(url, args.bucket_rate).await?)))
}

/// Opens a partition and learns where it ends, so that all partitions end at one moment.
async fn open(client: &Client, args: &Consume, partition: u32, config: ReaderConfig) -> Result<Reader> {
    let mut reader = client.reader_with(&args.topic, partition, config);
    reader.open().await.with_context(|| format!("{}/{partition}", args.topic))?;
    if args.to_end {
        reader.set_end(Some(reader.high_watermark()));
    }
    Ok(reader)
}

/// What a reader has to say.
struct Item {
    partition: u32,
    /// None: it is at its end.
    fetched: Option<Result<Fetched, ReadError>>,
}

async fn pump(mut reader: Reader, partition: u32, to: mpsc::Sender<Item>) {
    loop {
        let fetched = reader.next().await;
        for range in reader.take_lost() {
            eprintln!("partition {partition}: records {} to {} (exclusive) are permanently lost", range.from, range.to);
        }
        let Some(fetched) = fetched else { break };
        let failed = fetched.as_ref().is_err_and(|error| !error.retryable());
        if let Err(error) = &fetched
            && error.retryable()
        {
            eprintln!("partition {partition}: {error}; trying again");
            continue;
        }
        if to.send(Item { partition, fetched: Some(fetched) }).await.is_err() || failed {
            return;
        }
    }
    let _ = to.send(Item { partition, fetched: None }).await;
}

async fn write_all(args: &Consume, mut from: mpsc::Receiver<Item>, bar: &ProgressBar) -> Result<()> {
    esker_runtime::print::enlarge_pipe();
    let mut out = std::io::BufWriter::with_capacity(256 << 10, std::io::stdout().lock());
    let mut left = args.max.unwrap_or(u64::MAX);
    'reading: while left > 0 {
        // A live tail must not sit in our buffer while nothing comes.
        let Item { partition, fetched } = match from.try_recv() {
            Ok(item) => item,
            Err(_) => {
                if !flush(&mut out)? {
                    break;
                }
                match from.recv().await {
                    Some(item) => item,
                    None => break,
                }
            }
        };
        let Some(fetched) = fetched else { continue };
        let fetched = fetched.with_context(|| format!("{}/{partition}", args.topic))?;
        bar.inc(fetched.count());
        for record in fetched.records()? {
            if !write(&mut out, args, partition, &record?)? {
                break 'reading;
            }
            left -= 1;
            if left == 0 {
                break;
            }
        }
    }
    flush(&mut out).map(drop)
}

/// False: whoever read our output has gone, which is no failure of ours (`esker consume t | head`).
fn write(out: &mut impl Write, args: &Consume, partition: u32, record: &Record) -> Result<bool> {
    let value = record.value.as_deref().unwrap_or_default();
    let written = match args.format {
        Format::Raw => out.write_all(value),
        Format::Value => out.write_all(value).and_then(|()| out.write_all(b"\n")),
        Format::Kv => {
            let key = record.key.as_deref().unwrap_or_default();
            [key, b"\t", value, b"\n"].iter().try_for_each(|part| out.write_all(part))
        }
        Format::Json => {
            let mut document = record::fields(record);
            document.insert("partition".to_owned(), partition.into());
            writeln!(out, "{}", Value::Object(document))
        }
    };
    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error).context("can't write to stdout"),
    }
}

/// False: whoever read our output has gone.
fn flush(out: &mut impl Write) -> Result<bool> {
    match out.flush() {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error).context("can't write to stdout"),
    }
}

/// A bar only where it does not disturb: stderr is a terminal, stdout is not, and the end is known.
fn progress(to_end: bool) -> ProgressBar {
    if !to_end || !std::io::stderr().is_terminal() || std::io::stdout().is_terminal() {
        return ProgressBar::hidden();
    }
    let template = "{bar:30} {human_pos}/{human_len} records  {per_sec}  {eta} left";
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(0).with_style(style)
}
