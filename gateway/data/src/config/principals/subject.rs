//! A distinguished name in the RFC 2253 form of Java's `X500Principal.getName()`, which is what Kafka maps to a principal.

use std::fmt::Write;

/// Attribute types with a keyword. Others appear as an OID, with their value in hexadecimal DER.
pub const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

const UTF8_STRING: u8 = 12;
/// PrintableString, TeletexString, IA5String and GeneralString.
const LATIN1_STRINGS: [u8; 4] = [19, 20, 22, 27];
const BMP_STRING: u8 = 30;

/// One DER element.
struct Element<'a> {
    tag: u8,
    content: &'a [u8],
    encoded: &'a [u8],
}

/// `der` is an X.501 Name. None: it is malformed.
pub fn rfc2253(der: &[u8]) -> Option<String> {
    let rdn =
        |set: &Element<'_>| Some(elements(set.content)?.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    let rdns = elements(elements(der)?.first()?.content)?;
    Some(rdns.iter().rev().map(rdn).collect::<Option<Vec<_>>>()?.join(","))
}

fn elements(mut rest: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (&[tag, first], after) = rest.split_first_chunk()?;
        let (length, after) = after.split_at_checked(if first < 0x80 { 0 } else { usize::from(first & 0x7f) })?;
        let length = match length {
            [] => usize::from(first & 0x7f),
            _ => length.iter().try_fold(0usize, |sum, byte| sum.checked_mul(256)?.checked_add(usize::from(*byte)))?,
        };
        let (content, after) = after.split_at_checked(length)?;
        found.push(Element { tag, content, encoded: &rest[..rest.len() - after.len()] });
        rest = after;
    }
    Some(found)
}

fn attribute(sequence: &Element<'_>) -> Option<String> {
    let [kind, value] = &elements(sequence.content)?[..] else { return None };
    let oid = dotted(kind.content)?;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    Some(match keyword.zip(text(value)) {
        Some((keyword, text)) => format!("{keyword}={}", escaped(&text)),
        None => value.encoded.iter().fold(format!("{}=#", keyword.unwrap_or(&oid)), |mut out, byte| {
            let _ = write!(out, "{byte:02x}");
            out
        }),
    })
}

/// Arcs have up to 128 bits, as in the UUID-based OIDs under 2.25.
fn dotted(oid: &[u8]) -> Option<String> {
    let arc =
        |bytes: &[u8]| bytes.iter().try_fold(0u128, |sum, byte| Some(sum.checked_mul(128)? | u128::from(byte & 0x7f)));
    let mut arcs = oid.split_inclusive(|byte| *byte < 0x80).map(arc);
    let first = arcs.next()??;
    let root = (first / 40).min(2);
    arcs.try_fold(format!("{root}.{}", first - root * 40), |out, arc| Some(format!("{out}.{}", arc?)))
}

fn text(value: &Element<'_>) -> Option<String> {
    match value.tag {
        UTF8_STRING => Some(String::from_utf8_lossy(value.content).into_owned()),
        tag if LATIN1_STRINGS.contains(&tag) => Some(value.content.iter().copied().map(char::from).collect()),
        BMP_STRING => {
            let unit = |pair: &[u8]| pair.try_into().map_or(0xfffd, u16::from_be_bytes);
            Some(String::from_utf16_lossy(&value.content.chunks(2).map(unit).collect::<Vec<_>>()))
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\0' => out.push_str(r"\00"),
            _ if !inner.contains(&at) || r#",=+<>#;"\"#.contains(c) => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out
}
