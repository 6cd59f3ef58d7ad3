use esker_client::{Offset, StoredRecord};

/// Bytes that are kept of a key, of a value, and of all headers together. One more than a page shows.
const KEPT: usize = (16 << 10) + 1;
const HEADERS_MAX: usize = 100;

/// A matching record. It is a bounded copy, so that it does not keep its batch in memory.
#[derive(Clone, Debug)]
pub struct Hit {
    pub partition: u32,
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub key: Option<Part>,
    pub value: Option<Part>,
    pub headers: Vec<(Part, Option<Part>)>,
    /// Headers that were left out.
    pub more_headers: usize,
    /// Its place in the merge of partitions.
    pub(super) rank: (i64, usize),
}

#[derive(Clone, Debug)]
pub struct Part {
    /// The first bytes.
    pub bytes: Vec<u8>,
    pub len: usize,
}

impl Hit {
    pub fn of(partition: u32, record: &StoredRecord) -> Self {
        let (mut headers, mut kept) = (Vec::new(), 0);
        for header in record.headers.iter().take(HEADERS_MAX) {
            if kept >= KEPT {
                break;
            }
            kept += header.key.len() + header.value.as_ref().map_or(0, |value| value.len());
            headers.push((Part::of(&header.key), header.value.as_deref().map(Part::of)));
        }
        Self {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref().map(Part::of),
            value: record.value.as_deref().map(Part::of),
            more_headers: record.headers.len() - headers.len(),
            headers,
            rank: (0, 0),
        }
    }
}

impl Part {
    fn of(bytes: &[u8]) -> Self {
        Self { bytes: bytes[..bytes.len().min(KEPT)].to_vec(), len: bytes.len() }
    }
}
