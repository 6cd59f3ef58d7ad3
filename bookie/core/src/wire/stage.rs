//! Staging: records that reach a node ahead of the request that contains them, on a cheaper path (Z6).

use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use esker_types::{Frame, Time};

use super::{ENTRY_BYTES_MAX, WireError};
use crate::recent::Recent;

const AGE_MAX: Duration = Duration::from_secs(10);

/// It is never reused, and no client can influence it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct StageId {
    /// Of the gateway that received the records.
    #[prost(uint64, tag = "1")]
    pub session: u64,
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// STAGE. The payload is the parts, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StageRequest {
    #[prost(uint64, tag = "1")]
    pub session: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub numbers: Vec<u64>,
    #[prost(uint32, repeated, tag = "3")]
    pub lengths: Vec<u32>,
}

/// Records that a payload leaves out.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Omitted {
    /// Their position in the complete payload.
    #[prost(uint32, tag = "1")]
    pub at: u32,
    #[prost(message, required, tag = "2")]
    pub id: StageId,
}

/// Removes ranges, which are in order, from `whole`.
pub fn omit(whole: &Bytes, ranges: &[(Range<usize>, StageId)]) -> (Vec<Bytes>, Vec<Omitted>) {
    let (mut rest, mut at) = (Vec::with_capacity(ranges.len() + 1), 0);
    for (range, _) in ranges {
        rest.push(whole.slice(at..range.start));
        at = range.end;
    }
    rest.extend(Some(whole.slice(at..)).filter(|last| !last.is_empty()));
    (rest, ranges.iter().map(|(range, id)| Omitted { at: range.start as u32, id: *id }).collect())
}

/// The staged records of one node.
pub struct Stage(Recent<StageId>);

impl Stage {
    pub fn new(bytes_max: usize) -> Self {
        Self(Recent::new(bytes_max, AGE_MAX))
    }

    pub fn insert(&mut self, now: Time, id: StageId, records: &[u8]) {
        // A slice would keep its whole request in memory.
        self.0.insert(now, id, Bytes::copy_from_slice(records));
    }

    pub fn on_request(&mut self, now: Time, frame: &Frame) -> Result<(), WireError> {
        let (request, payload): (StageRequest, _) = (frame.decode_control()?, frame.payload_bytes());
        let mut rest = &payload[..];
        for (number, length) in request.numbers.into_iter().zip(request.lengths) {
            let records = rest.split_off(..length as usize).ok_or(WireError::Value(length.into(), "staged length"))?;
            self.insert(now, StageId { session: request.session, number }, records);
        }
        Ok(())
    }

    /// The reverse of [`omit`]. It uses the records up. The caller must verify the result.
    pub fn complete(&mut self, mut rest: &[u8], omitted: &[Omitted]) -> Option<Bytes> {
        let parts: Vec<Bytes> = omitted.iter().map(|part| self.0.take(part.id)).collect::<Option<_>>()?;
        let length = Some(rest.len() + parts.iter().map(Bytes::len).sum::<usize>())
            .filter(|length| *length <= ENTRY_BYTES_MAX)?;
        let mut whole = BytesMut::with_capacity(length);
        for (Omitted { at, .. }, records) in omitted.iter().zip(parts) {
            whole.extend_from_slice(rest.split_off(..(*at as usize).checked_sub(whole.len())?)?);
            whole.extend_from_slice(&records);
        }
        whole.extend_from_slice(rest);
        Some(whole.freeze())
    }

    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_records_return_once_and_wrong_positions_are_rejected() {
        let [a, b] = [1, 2].map(|number| StageId { session: 7, number });
        let staged = |lengths: [u32; 2]| {
            let (mut stage, request) =
                (Stage::new(1 << 20), StageRequest { session: 7, numbers: vec![1, 2], lengths: lengths.into() });
            stage.on_request(Time::ZERO, &Frame::new(0, 0, &request).with_payload("AABBB")).map(|()| stage)
        };
        let (rest, omitted) = omit(&"xAAyBBBz".into(), &[(1..3, a), (4..7, b)]);
        assert_eq!(rest, ["x", "y", "z"]);
        let mut stage = staged([2, 3]).expect("valid");
        assert_eq!([(); 2].map(|()| stage.complete(b"xyz", &omitted)), [Some("xAAyBBBz".into()), None]);
        for at in [0, 2, 6, u32::MAX] {
            assert_eq!(staged([2, 3]).expect("valid").complete(b"xyz", &[omitted[0], Omitted { at, id: b }]), None);
        }
        assert!(staged([2, 4]).is_err());
    }
}
