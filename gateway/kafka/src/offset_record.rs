//! Offset commits as Kafka writes them to `__consumer_offsets`, for lag monitors that consume that topic.

use bytes::Bytes;

use crate::writer::Writer;

const KEY_VERSION: i16 = 1;
const VALUE_VERSION: i16 = 3;

/// The record key of a group's offset in one partition. None if a name is too long for the format.
pub fn offset_key(group: &str, topic: &str, partition: i32) -> Option<Bytes> {
    let mut out = Writer::new();
    out.i16(KEY_VERSION);
    out.string(Some(fitting(group)?), false);
    out.string(Some(fitting(topic)?), false);
    out.i32(partition);
    Some(out.finish(false).concat().into())
}

/// The record value of a commit. Metadata that is too long for the format is left out.
pub fn offset_value(offset: i64, leader_epoch: i32, metadata: &str, committed_ms: i64) -> Bytes {
    let mut out = Writer::new();
    out.i16(VALUE_VERSION);
    out.i64(offset);
    out.i32(leader_epoch);
    out.string(Some(fitting(metadata).unwrap_or_default()), false);
    out.i64(committed_ms);
    out.finish(false).concat().into()
}

fn fitting(text: &str) -> Option<&str> {
    i16::try_from(text.len()).is_ok().then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_have_the_layout_of_kafka() {
        assert_eq!(offset_key("g", "to", 3).expect("short names"), b"\0\x01\0\x01g\0\x02to\0\0\0\x03"[..]);
        let value = b"\0\x03\0\0\0\0\0\0\0\x3c\xff\xff\xff\xff\0\x01m\0\0\0\0\0\0\0\x09";
        assert_eq!(offset_value(60, -1, "m", 9), value[..]);
    }

    #[test]
    fn text_above_the_limit_of_the_format_does_not_panic() {
        let long = "x".repeat(1 << 15);
        assert_eq!(offset_key(&long, "t", 0), None);
        assert_eq!(offset_value(1, 2, &long, 3), offset_value(1, 2, "", 3));
    }
}
