//! What topics consume of things that a cloud charges for. Told from gateway to gateway when somebody asks for a bill.

use std::ops::{AddAssign, Mul};

/// Amounts in some stretch of time.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Consumed {
    /// Sent to bookies and readers in another zone than the gateway's.
    #[prost(double, tag = "1")]
    pub cross_zone_bytes: f64,
    /// Requests that write or list.
    #[prost(double, tag = "2")]
    pub bucket_writes: f64,
    #[prost(double, tag = "3")]
    pub bucket_reads: f64,
}

impl AddAssign for Consumed {
    fn add_assign(&mut self, more: Self) {
        self.cross_zone_bytes += more.cross_zone_bytes;
        self.bucket_writes += more.bucket_writes;
        self.bucket_reads += more.bucket_reads;
    }
}

impl Mul<f64> for Consumed {
    type Output = Self;

    fn mul(self, times: f64) -> Self {
        Self {
            cross_zone_bytes: self.cross_zone_bytes * times,
            bucket_writes: self.bucket_writes * times,
            bucket_reads: self.bucket_reads * times,
        }
    }
}

/// `opcode::gateway::CONSUMED`. Answers come in the order of topics' ids, a part at a time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AskConsumed {
    /// Only topics with a higher id. Empty: from the first.
    #[prost(bytes = "vec", tag = "1")]
    pub after: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ToldConsumed {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicConsumed>,
    /// There are others behind the last one.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// The time that the amounts stand for.
    #[prost(double, tag = "3")]
    pub seconds: f64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct TopicConsumed {
    /// 16 bytes; all zero for what is no single topic's.
    #[prost(bytes = "vec", tag = "1")]
    pub topic: Vec<u8>,
    #[prost(message, required, tag = "2")]
    pub consumed: Consumed,
}
