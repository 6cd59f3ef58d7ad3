//! A record as JSON. Text stays text; bytes that are none come a second time, in base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use esker_client::{DecodeLimits, StoredRecord as Record};
use serde_json::{Map, Value, json};

/// What one batch may be once it is decompressed: the most that Java's consumers could hold of it. Gateways take what they
/// are sent without looking into it, and whoever asks for it here wants all of it.
pub const LIMITS: DecodeLimits = DecodeLimits { bytes_max: i32::MAX as usize };

/// The fields of a record. `key`, `value` and `headers` are text, with U+FFFD for what is not UTF-8: then `key_base64`,
/// `value_base64` and `headers_base64` (all of them) hold the very bytes.
pub fn fields(record: &Record) -> Map<String, Value> {
    let mut fields = Map::new();
    fields.insert("offset".to_owned(), record.offset.into());
    fields.insert("timestamp".to_owned(), record.timestamp_ms.into());
    for (name, bytes) in [("key", &record.key), ("value", &record.value)] {
        fields.insert(name.to_owned(), optional(bytes, text));
        if !bytes.as_ref().is_none_or(is_text) {
            fields.insert(format!("{name}_base64"), optional(bytes, base64));
        }
    }
    let headers = |shown: fn(&Bytes) -> String| -> Value {
        record.headers.iter().map(|h| json!([shown(&h.key), optional(&h.value, shown)])).collect()
    };
    fields.insert("headers".to_owned(), headers(text));
    if !record.headers.iter().all(|h| is_text(&h.key) && h.value.as_ref().is_none_or(is_text)) {
        fields.insert("headers_base64".to_owned(), headers(base64));
    }
    fields
}

fn optional(bytes: &Option<Bytes>, shown: fn(&Bytes) -> String) -> Value {
    bytes.as_ref().map_or(Value::Null, |bytes| shown(bytes).into())
}

fn is_text(bytes: &Bytes) -> bool {
    std::str::from_utf8(bytes).is_ok()
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn base64(bytes: &Bytes) -> String {
    STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use esker_client::Header;

    use super::*;

    fn record(key: Option<&'static [u8]>, value: Option<&'static [u8]>, header: &'static [u8]) -> Record {
        let headers = vec![Header { key: Bytes::from_static(b"h"), value: Some(Bytes::from_static(header)) }];
        Record { offset: 5, timestamp_ms: 7, key: key.map(Bytes::from), value: value.map(Bytes::from), headers }
    }

    #[test]
    fn text_comes_as_text_alone() {
        let shown = Value::Object(fields(&record(None, Some("grün".as_bytes()), b"x")));
        let expected = json!({ "offset": 5, "timestamp": 7, "key": null, "value": "grün", "headers": [["h", "x"]] });
        assert_eq!(shown, expected);
    }

    #[test]
    fn no_byte_is_lost() {
        let shown = fields(&record(Some(b"\xff\x00"), Some(b""), b"\x80"));
        assert_eq!((&shown["key"], &shown["key_base64"]), (&json!("\u{fffd}\0"), &json!("/wA=")));
        assert_eq!((&shown["value"], shown.get("value_base64")), (&json!(""), None));
        assert_eq!(
            (&shown["headers"], &shown["headers_base64"]),
            (&json!([["h", "\u{fffd}"]]), &json!([["aA==", "gA=="]]))
        );
    }
}
