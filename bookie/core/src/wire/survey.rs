//! SURVEY and INVENTORY: how `esker recover` fences a bookie and lists its segments when the metadata quorum is lost.

use bytes::Bytes;
use esker_types::SegmentId;

/// Segments in one [`InventoryResponse`].
pub const INVENTORY_PAGE: usize = 16_384;

#[derive(Clone, PartialEq, prost::Message)]
pub struct SurveyRequest {
    /// The cluster that is being recovered. A bookie of another cluster rejects the request.
    #[prost(bytes = "bytes", tag = "1")]
    pub cluster: Bytes,
    /// Reject all epochs of incarnations below this one, durably, before the response (R45). 0: change nothing.
    #[prost(uint32, tag = "2")]
    pub fence: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct SurveyResponse {
    #[prost(uint64, tag = "1")]
    pub bookie: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub instance: Bytes,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(string, tag = "4")]
    pub zone: String,
    #[prost(uint64, tag = "5")]
    pub durable_lsn: u64,
    /// Highest incarnation that the bookie has seen in any epoch, id or fence.
    #[prost(uint32, tag = "6")]
    pub incarnation: u32,
    /// The journal has lost data and cannot tell which: the inventory may lack whole segments.
    #[prost(bool, tag = "7")]
    pub incomplete: bool,
    /// A metadata leader has just responded to this bookie. Not checked when the request fences.
    #[prost(bool, tag = "8")]
    pub has_quorum: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct InventoryRequest {
    /// With `n`: the first segment to list, inclusive.
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(uint64, tag = "2")]
    pub n: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct InventoryResponse {
    /// In ascending order. Fewer than [`INVENTORY_PAGE`]: this is the last page.
    #[prost(message, repeated, tag = "1")]
    pub segments: Vec<StoredSegment>,
}

/// One bookie's replica of a segment.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StoredSegment {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(uint64, tag = "2")]
    pub n: u64,
    /// Count of durable entries, from entry 0 without a hole.
    #[prost(uint64, tag = "3")]
    pub entries: u64,
    /// The bookie may have acknowledged more than it has.
    #[prost(bool, tag = "4")]
    pub limbo: bool,
}

impl StoredSegment {
    pub fn id(&self) -> SegmentId {
        SegmentId::new(self.partition, self.n)
    }
}
