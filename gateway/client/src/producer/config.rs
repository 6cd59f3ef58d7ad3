use std::time::Duration;

use esker_wire::batch::Compression;

use crate::error::Error;

/// How records are collected and sent.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    pub compression: Compression,
    /// Maximum batch size before compression, 1 KiB..=50 MiB. The topic's `max.message.bytes` also limits it.
    pub batch_bytes: usize,
    /// How long a partial batch waits for more records while other batches are in flight, 0..=10 s. With none in
    /// flight, it is sent at once.
    pub linger: Duration,
    /// Maximum bytes of unacknowledged records, for all partitions. At the limit, `send` waits. The effective limit
    /// shrinks if the cluster is slower than the producer, to keep latency low.
    pub buffer_bytes: usize,
    /// Timeout from `send` until the acknowledgement, including retries.
    pub delivery_timeout: Duration,
    /// Enable idempotence: each record is stored once and in order, across reconnects and changes of leader. Without
    /// it, a retry can duplicate records.
    pub idempotent: bool,
    /// Maximum batches in flight per partition; 1..=5 if `idempotent` is set.
    pub in_flight: usize,
    /// Wait for acknowledgements (default `true`). `false` is Kafka's `acks=0`: a delivery succeeds when its batch is
    /// sent, and records can be lost without an error. `false` cannot be combined with `idempotent`.
    pub acks: bool,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            compression: Compression::None,
            // The default `max.message.bytes` is a little over 1 MiB: a full batch stays below it.
            batch_bytes: 1 << 20,
            linger: Duration::from_millis(5),
            buffer_bytes: 64 << 20,
            delivery_timeout: Duration::from_secs(120),
            idempotent: true,
            in_flight: 5,
            acks: true,
        }
    }
}

impl ProducerConfig {
    pub(super) fn validate(&self) -> Result<(), Error> {
        let in_flight_max = if self.idempotent { 5 } else { 64 };
        let checks = [
            ((1 << 10..=50 << 20).contains(&self.batch_bytes), "batch_bytes must be 1 KiB to 50 MiB"),
            (self.linger <= Duration::from_secs(10), "linger must be at most 10 s"),
            (self.buffer_bytes >= self.batch_bytes, "buffer_bytes must be at least batch_bytes"),
            (self.buffer_bytes <= 16 << 30, "buffer_bytes must be at most 16 GiB"),
            (self.delivery_timeout >= Duration::from_millis(100), "delivery_timeout must be at least 100 ms"),
            ((1..=in_flight_max).contains(&self.in_flight), "in_flight must be 1 to 5 (64 if not idempotent)"),
            (self.acks || !self.idempotent, "an idempotent producer needs acknowledgements"),
        ];
        match checks.iter().find(|(holds, _)| !holds) {
            Some((_, broken)) => Err(Error::Config((*broken).to_owned())),
            None => Ok(()),
        }
    }
}
