use esker_client::StoredRecord;

/// What a record must have. An empty field matches every record.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// In lower case.
    text: String,
    key: String,
    header: String,
}

impl Filter {
    /// `text` is contained in the key, the value or a header, ignoring ASCII case. `key` is the whole key. `header` is
    /// `NAME` or `NAME=VALUE`.
    pub fn new(text: &str, key: &str, header: &str) -> Self {
        Self { text: text.to_ascii_lowercase(), key: key.to_owned(), header: header.to_owned() }
    }

    pub fn is_empty(&self) -> bool {
        self.text.is_empty() && self.key.is_empty() && self.header.is_empty()
    }

    pub fn matcher(&self) -> Matcher<'_> {
        Matcher { filter: self, lowered: Vec::new() }
    }
}

/// A filter with its buffer.
pub struct Matcher<'a> {
    filter: &'a Filter,
    lowered: Vec<u8>,
}

impl Matcher<'_> {
    pub fn matches(&mut self, record: &StoredRecord) -> bool {
        let Filter { text, key, header } = self.filter;
        if !key.is_empty() && record.key.as_deref() != Some(key.as_bytes()) {
            return false;
        }
        let (name, value) = header.split_once('=').map_or((header.as_str(), None), |(name, value)| (name, Some(value)));
        let has_header = record.headers.iter().any(|header| {
            header.key == name.as_bytes()
                && value.is_none_or(|value| header.value.as_deref().unwrap_or_default() == value.as_bytes())
        });
        if !header.is_empty() && !has_header {
            return false;
        }
        let headers = record.headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
        let mut parts = [record.key.as_ref(), record.value.as_ref()].into_iter().chain(headers).flatten();
        text.is_empty() || parts.any(|part| self.contains(part))
    }

    /// Also finds text inside binary formats such as Avro and Protobuf.
    fn contains(&mut self, bytes: &[u8]) -> bool {
        self.lowered.clear();
        self.lowered.extend(bytes.iter().map(u8::to_ascii_lowercase));
        let text = self.filter.text.as_str();
        match std::str::from_utf8(&self.lowered) {
            Ok(whole) => whole.contains(text),
            Err(_) => self.lowered.utf8_chunks().any(|chunk| chunk.valid().contains(text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use esker_client::Header;

    use super::*;

    #[test]
    fn every_given_field_must_match() {
        let header = Header { key: Bytes::from_static(b"trace"), value: Some(Bytes::from_static(b"a=1")) };
        let (key, value) = (Some(Bytes::from_static(b"user-17")), Some(Bytes::from_static(b"\xff\x02Green Tea\x80")));
        let record = StoredRecord { offset: 0, timestamp_ms: 0, key, value, headers: vec![header] };
        for (text, key, header, matches) in [
            ("", "", "", true),
            ("gREEN t", "", "", true),
            ("USER", "", "", true),
            ("a=1", "user-17", "trace", true),
            ("", "", "trace=a=1", true),
            ("coffee", "user-17", "trace", false),
            ("", "user-1", "", false),
            ("", "", "trac", false),
            ("", "", "trace=", false),
            ("\u{fffd}", "", "", false),
        ] {
            assert_eq!(Filter::new(text, key, header).matcher().matches(&record), matches, "{text} {key} {header}");
        }
    }
}
