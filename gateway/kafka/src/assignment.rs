//! What members of classic groups are assigned. Mostly brokers pass it on unread; tools want to see it, and members in a group
//! of the consumer protocol have it from the coordinator.

use bytes::Bytes;

use crate::error::DecodeError;
use crate::reader::{DecodeLimits, Reader};
use crate::writer::Writer;

/// The partitions, by topic, of a member's assignment as consumers write it (`ConsumerProtocolAssignment`, all versions:
/// later ones add only what stands behind). Empty bytes: nothing is assigned.
pub fn member_assignment(bytes: Bytes) -> Result<Vec<(String, Vec<i32>)>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = Reader::new(bytes, DecodeLimits::default());
    let version = reader.i16()?;
    if version < 0 {
        return Err(DecodeError::Version(version));
    }
    partitions(&mut reader)
}

/// The same in the consumers' own form, of the version that the member speaks.
///
/// # Panics
/// If a topic's name is longer than 32 KiB.
pub fn write_member_assignment(version: i16, assigned: &[(String, Vec<i32>)]) -> Bytes {
    let mut writer = Writer::new();
    // There are versions 0 to 3, all with the same fields.
    writer.i16(version.clamp(0, 3));
    writer.count(Some(assigned.len()), false);
    for (topic, partitions) in assigned {
        writer.string(Some(topic), false);
        writer.count(Some(partitions.len()), false);
        partitions.iter().for_each(|partition| writer.i32(*partition));
    }
    // No data of the client's own.
    writer.count(None, false);
    writer.finish(false).concat().into()
}

/// Partitions by topic.
pub(crate) fn partitions(reader: &mut Reader) -> Result<Vec<(String, Vec<i32>)>, DecodeError> {
    // A topic has a length of two bytes and a count of four.
    let topics = reader.array(false, 6, size_of::<(String, Vec<i32>)>())?.unwrap_or(0);
    let mut assigned = Vec::with_capacity(topics);
    for _ in 0..topics {
        let topic = reader.string(false)?.unwrap_or_default();
        let count = reader.array(false, 4, 4)?.unwrap_or(0);
        let partitions: Result<Vec<i32>, DecodeError> = (0..count).map(|_| reader.i32()).collect();
        assigned.push((topic, partitions?));
    }
    Ok(assigned)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 1, topic "t" with partitions 0 and 3, no user data.
    const GOLDEN: &[u8] = &[0, 1, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0xff, 0xff, 0xff, 0xff];

    #[test]
    fn an_assignment_is_read() {
        let assigned = member_assignment(Bytes::from_static(GOLDEN)).expect("well formed");
        assert_eq!(assigned, [("t".to_owned(), vec![0, 3])]);
        assert_eq!(write_member_assignment(1, &assigned), GOLDEN);
        assert_eq!(member_assignment(Bytes::new()).expect("nothing"), []);
    }

    #[test]
    fn lies_are_errors() {
        // Up to the partitions, everything is needed.
        for len in 1..GOLDEN.len() - 4 {
            assert!(member_assignment(Bytes::from_static(&GOLDEN[..len])).is_err(), "cut at {len}");
        }
        let mut huge = GOLDEN.to_vec();
        huge[2..6].copy_from_slice(&i32::MAX.to_be_bytes());
        assert!(member_assignment(huge.into()).is_err());
        assert!(member_assignment(Bytes::from_static(&[0xff, 0xff, 0, 0, 0, 0])).is_err(), "a negative version");
    }
}
