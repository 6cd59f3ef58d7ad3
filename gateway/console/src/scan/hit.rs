use esker_client::{Header, Offset, StoredRecord};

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

    /// None: a part of the record was left out.
    pub fn into_record(self) -> Option<StoredRecord> {
        let mut is_whole = self.more_headers == 0;
        let mut bytes = |part: Part| {
            is_whole &= part.bytes.len() == part.len;
            bytes::Bytes::from(part.bytes)
        };
        let (key, value) = (self.key.map(&mut bytes), self.value.map(&mut bytes));
        let headers = self
            .headers
            .into_iter()
            .map(|(key, value)| Header { key: bytes(key), value: value.map(&mut bytes) })
            .collect();
        is_whole.then_some(StoredRecord { offset: self.offset, timestamp_ms: self.timestamp_ms, key, value, headers })
    }
}

impl Part {
    fn of(bytes: &[u8]) -> Self {
        Self { bytes: bytes[..bytes.len().min(KEPT)].to_vec(), len: bytes.len() }
    }
}
