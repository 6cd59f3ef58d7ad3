//! Combines the fetches of partitions into few requests for each broker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::mirror::FetchSize;
use esker_types::Offset;
use esker_types::rate::RateLimiter;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use crate::source::{Fetch, Fetched, Route, STORED_WAIT, Source, SourceError};

const RESPONSE_BYTES: usize = 16 << 20;
/// The lower limit holds a batch of Kafka's default maximum size.
const PARTITION_BYTES: (usize, usize) = ((1 << 20) + 1024, 4 << 20);
/// Lets the partitions of the previous response join the next long poll.
const LINGER: Duration = Duration::from_millis(5);
/// After a response without records, in case the broker does not wait.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// How far a partition is behind the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// At the end, as far as is known. Such partitions share one long poll, which must not delay the others.
    Tail,
    Backlog,
    /// A shared response had nothing for it: its next batch did not fit, or the broker could not read enough in time.
    Alone,
}

struct Want {
    route: Arc<Route>,
    offset: Offset,
    size: FetchSize,
    reply: oneshot::Sender<Fetched>,
}

/// Holds at most one live request of each partition.
#[derive(Default)]
struct Queue {
    wants: VecDeque<Want>,
    workers: usize,
}

pub struct Fetcher {
    source: Source,
    /// By broker address. A queue exists while it has a worker.
    queues: Mutex<BTreeMap<(String, Need), Queue>>,
    limiter: Mutex<RateLimiter<Instant>>,
    response_bytes: usize,
}

impl Need {
    /// Requests in flight to one broker.
    fn workers(self) -> usize {
        match self {
            Self::Tail => 1,
            Self::Backlog => 4,
            Self::Alone => 2,
        }
    }

    /// Partitions in one request.
    fn partitions(self) -> usize {
        match self {
            Self::Tail => 10_000,
            Self::Backlog => RESPONSE_BYTES / PARTITION_BYTES.0,
            Self::Alone => 1,
        }
    }
}

impl Fetcher {
    /// `bytes_per_second` 0 is unlimited.
    pub fn new(source: Source, bytes_per_second: u64) -> Arc<Self> {
        let response_bytes = match usize::try_from(bytes_per_second) {
            Ok(rate @ 1..) => (rate / 4).clamp(1, RESPONSE_BYTES),
            _ => RESPONSE_BYTES,
        };
        let limiter = Mutex::new(RateLimiter::new(bytes_per_second));
        Arc::new(Self { source, queues: Mutex::default(), limiter, response_bytes })
    }

    /// Queues a fetch. Dropping the receiver withdraws it.
    pub fn fetch(
        self: &Arc<Self>,
        route: &Arc<Route>,
        offset: Offset,
        need: Need,
        size: FetchSize,
    ) -> oneshot::Receiver<Fetched> {
        let (reply, fetched) = oneshot::channel();
        let key = (route.address.clone(), need);
        let mut queues = self.queues.lock();
        let queue = queues.entry(key.clone()).or_default();
        queue.wants.push_back(Want { route: route.clone(), offset, size, reply });
        if queue.workers < need.workers() {
            queue.workers += 1;
            tokio::spawn(self.clone().work(key));
        }
        fetched
    }

    /// Ends when the queue is empty.
    async fn work(self: Arc<Self>, key: (String, Need)) {
        loop {
            if key.1 == Need::Tail {
                sleep(LINGER).await;
            }
            let wants = self.take(&key);
            if wants.is_empty() {
                return;
            }
            let started = Instant::now();
            if self.serve(wants, key.1).await == 0 {
                sleep_until(started + POLL_INTERVAL_MIN).await;
            }
        }
    }

    /// Without a result, the caller is no longer a worker.
    fn take(&self, key: &(String, Need)) -> Vec<Want> {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.get_mut(key) else { return Vec::new() };
        let live = std::iter::from_fn(|| queue.wants.pop_front()).filter(|want| !want.reply.is_closed());
        let wants: Vec<Want> = live.take(key.1.partitions()).collect();
        if wants.is_empty() {
            queue.workers -= 1;
            if queue.workers == 0 {
                queues.remove(key);
            }
        }
        wants
    }

    /// Returns the bytes of records that were fetched.
    async fn serve(&self, mut wants: Vec<Want>, need: Need) -> usize {
        if need == Need::Tail {
            wants.sort_by(|a, b| a.route.topic.cmp(&b.route.topic));
        }
        let limits = Fetch {
            wait: if need == Need::Tail { Duration::from_millis(200) } else { STORED_WAIT },
            bytes_max: self.response_bytes,
            partition_bytes_max: match need {
                Need::Alone => wants[0].size.bytes(),
                _ => (RESPONSE_BYTES / wants.len()).clamp(PARTITION_BYTES.0, PARTITION_BYTES.1),
            },
        };
        let wanted: Vec<(&Route, Offset)> = wants.iter().map(|want| (&*want.route, want.offset)).collect();
        let results = self
            .source
            .fetch(&wanted, limits)
            .await
            .unwrap_or_else(|error: SourceError| vec![Err(error); wanted.len()]);
        let bytes: usize = results.iter().flatten().flatten().map(|log| log.records.len()).sum();
        if bytes > 0 {
            let now = Instant::now();
            let slot = self.limiter.lock().reserve(now, bytes as u64);
            if slot.start > now {
                sleep_until(slot.start).await;
            }
        }
        for (want, result) in wants.into_iter().zip(results) {
            // The partition may have been withdrawn meanwhile.
            let _ = want.reply.send(result);
        }
        bytes
    }
}
