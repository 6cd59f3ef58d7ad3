//! How busy gateways and their partitions are, and what the controller makes of it. Told from node to node when asked for; nothing of
//! it is stored.

/// `opcode::gateway::LOAD`, from the metadata leader to a gateway. One of an older version does not know the question.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AskLoad {}

/// What went through a gateway or a partition, a second, averaged over about half a minute.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Traffic {
    /// Of record batches taken from producers.
    #[prost(uint64, tag = "1")]
    pub bytes_in: u64,
    /// Of record batches given to readers.
    #[prost(uint64, tag = "2")]
    pub bytes_out: u64,
    /// Batches taken, and pieces given.
    #[prost(uint64, tag = "3")]
    pub requests: u64,
}

/// The answer to [`AskLoad`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GatewayLoad {
    /// Share of what this gateway can do that it does: of its processors' time, or of the rate that it was set
    /// (`append.rate-max`) if that is more. In thousandths; above 1,000 if the gateway exceeds its CPU request.
    #[prost(uint32, tag = "1")]
    pub busy_permille: u32,
    /// Processors that the process may use, in thousandths.
    #[prost(uint32, tag = "2")]
    pub cores_permille: u32,
    /// Of all its partitions.
    #[prost(message, optional, tag = "3")]
    pub traffic: Option<Traffic>,
    /// The heaviest, at most [`PARTITIONS_MAX`]. The others share what is left.
    #[prost(message, repeated, tag = "4")]
    pub partitions: Vec<PartitionLoad>,
    /// `append.rate-max`: bytes of record batches a second that it takes at most; 0 = no bound.
    #[prost(uint64, tag = "5")]
    pub rate_max: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PartitionLoad {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(message, optional, tag = "2")]
    pub traffic: Option<Traffic>,
    /// For how long it has been measured there.
    #[prost(uint32, tag = "3")]
    pub seconds: u32,
}

/// Partitions that a gateway tells of one by one: some 20 KB.
pub const PARTITIONS_MAX: usize = 1_000;

impl Traffic {
    /// One number for what it costs a gateway, in bytes of appends a second. An append goes out to several bookies, what is read goes
    /// out once, and each request has a price of its own.
    pub fn work(&self) -> u64 {
        const REQUEST_BYTES: u64 = 4 << 10;
        let requests = self.requests.saturating_mul(REQUEST_BYTES);
        self.bytes_in.saturating_add(self.bytes_out / 2).saturating_add(requests)
    }
}

/// What the controller would do now, for people.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Plan {
    /// Load decides; else the numbers of partitions do, because no gateway is busy.
    #[prost(bool, tag = "1")]
    pub by_load: bool,
    /// Why that is so.
    #[prost(string, tag = "2")]
    pub basis: String,
    #[prost(message, repeated, tag = "3")]
    pub gateways: Vec<PlanGateway>,
    /// In the order in which they are made.
    #[prost(message, repeated, tag = "4")]
    pub moves: Vec<PlanMove>,
    /// What is left as it is, and why.
    #[prost(string, repeated, tag = "5")]
    pub notes: Vec<String>,
    /// Moves of the last minute.
    #[prost(uint32, tag = "6")]
    pub moved_lately: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlanGateway {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, tag = "2")]
    pub partitions: u64,
    /// As it told; none if it has not told yet, or is of an older version.
    #[prost(uint32, optional, tag = "3")]
    pub busy_permille: Option<u32>,
    #[prost(message, optional, tag = "4")]
    pub traffic: Option<Traffic>,
    #[prost(bool, tag = "5")]
    pub draining: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlanMove {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    #[prost(string, tag = "3")]
    pub from: String,
    #[prost(string, tag = "4")]
    pub to: String,
    #[prost(string, tag = "5")]
    pub why: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_counts_requests_too_and_never_overflows() {
        let traffic = |bytes_in, bytes_out, requests| Traffic { bytes_in, bytes_out, requests };
        assert_eq!(traffic(1_000, 500, 0).work(), 1_250);
        assert!(traffic(100, 0, 1_000).work() > traffic(1_000_000, 0, 1).work(), "many small ones cost more");
        assert_eq!(traffic(u64::MAX, u64::MAX, u64::MAX).work(), u64::MAX);
    }
}
