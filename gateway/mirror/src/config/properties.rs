//! Java's properties format.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

/// Reads UTF-8 or UTF-16, and otherwise ISO 8859-1, which is Java's encoding for these files.
pub fn read(path: &Path) -> Result<String, String> {
    let failed = |error| format!("cannot read the file: {error}");
    match esker_text::read(path) {
        Err(error) if error.kind() == ErrorKind::InvalidData && esker_text::read_lossy(path).is_ok() => {
            Ok(std::fs::read(path).map_err(failed)?.into_iter().map(char::from).collect())
        }
        other => other.map_err(failed),
    }
}

/// Values are trimmed, as Kafka does. The last of two equal keys applies.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let text = text.replace("\r\n", "\n");
    let lines = text.split(['\n', '\r']).map(|line| line.trim_start_matches('\u{feff}').trim());
    let mut lines = (1..).zip(lines);
    let mut found = BTreeMap::new();
    while let Some((number, first)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut line = first.to_owned();
        while line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1 {
            line.pop();
            line.push_str(lines.next().map_or("", |(_, next): (usize, &str)| next));
        }
        let (key, value) = split(&line);
        let decode = |text| unescape(text).ok_or_else(|| format!("line {number} has a malformed \\u escape"));
        found.insert(decode(key)?, decode(value)?.trim().to_owned());
    }
    Ok(found)
}

/// The key ends at the first `=`, `:` or space that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (c == '=' || c == ':' || c.is_whitespace());
        escaped = !escaped && c == '\\';
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start();
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest))
}

fn unescape(text: &str) -> Option<String> {
    // An escape is one UTF-16 unit, so a character can take two of them.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match (c, if c == '\\' { chars.next() } else { None }) {
            (_, Some('u')) => {
                let digits: String = chars.by_ref().take(4).collect();
                units.push(u16::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4)?);
                continue;
            }
            (_, Some('t')) => '\t',
            (_, Some('n')) => '\n',
            (_, Some('r')) => '\r',
            (_, Some('f')) => '\x0c',
            (_, Some(other)) | (other, None) => other,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}
