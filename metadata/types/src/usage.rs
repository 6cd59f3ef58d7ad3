//! What passes through gateways, for people who want to know whose it is. Told from gateway to gateway when somebody asks.

use std::ops::Add;

/// Record batches and their records, a second, averaged over the last few seconds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Flow {
    /// Acknowledged to producers.
    #[prost(uint64, tag = "1")]
    pub bytes_in: u64,
    #[prost(uint64, tag = "2")]
    pub records_in: u64,
    /// Sent to readers.
    #[prost(uint64, tag = "3")]
    pub bytes_out: u64,
    #[prost(uint64, tag = "4")]
    pub records_out: u64,
}

impl Flow {
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes_in.saturating_add(self.bytes_out)
    }
}

impl Add for Flow {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes_in: self.bytes_in.saturating_add(other.bytes_in),
            records_in: self.records_in.saturating_add(other.records_in),
            bytes_out: self.bytes_out.saturating_add(other.bytes_out),
            records_out: self.records_out.saturating_add(other.records_out),
        }
    }
}

/// A client as it is known without looking at its address. What is longer than [`ClientName::MAX`] is cut.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct ClientName {
    /// Without a login it is empty.
    #[prost(string, tag = "1")]
    pub user: String,
    /// What it calls itself: a Kafka client's `client.id`, a native one's name.
    #[prost(string, tag = "2")]
    pub client: String,
}

impl ClientName {
    /// Bytes of each part.
    pub const MAX: usize = 128;

    pub fn new(user: &str, client: &str) -> Self {
        let cut = |text: &str| text[..text.floor_char_boundary(Self::MAX)].to_owned();
        Self { user: cut(user), client: cut(client) }
    }
}

/// `opcode::gateway::USAGE`: what passes through the gateway that is asked, by partition or by client. Answers come in the order of
/// names, a part at a time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AskUsage {
    #[prost(bool, tag = "1")]
    pub by_client: bool,
    /// Only partitions above this one.
    #[prost(uint64, tag = "2")]
    pub after_partition: u64,
    /// Only clients behind this one.
    #[prost(message, optional, tag = "3")]
    pub after_client: Option<ClientName>,
}

/// Those of whom nothing passed lately are left out.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ToldUsage {
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionFlow>,
    #[prost(message, repeated, tag = "2")]
    pub clients: Vec<ClientFlow>,
    /// There are others behind the last one.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// With the first part by partition: of the groups that are coordinated there.
    #[prost(message, repeated, tag = "4")]
    pub lags: Vec<TopicLag>,
}

/// How far the slowest groups of a topic are behind.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicLag {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(uint64, tag = "2")]
    pub records: u64,
    /// If set, `records` is this subscription's backlog in the partitions of one gateway.
    #[prost(string, tag = "3")]
    pub subscription: String,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PartitionFlow {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(message, required, tag = "2")]
    pub flow: Flow,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClientFlow {
    #[prost(message, required, tag = "1")]
    pub client: ClientName,
    #[prost(message, required, tag = "2")]
    pub flow: Flow,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_cut_between_characters() {
        let name = ClientName::new("ann", &"é".repeat(100));
        assert_eq!((name.user.as_str(), name.client.len()), ("ann", 128));
        let name = ClientName::new("", &format!("x{}", "é".repeat(100)));
        assert_eq!(name.client.len(), 127);
    }
}
