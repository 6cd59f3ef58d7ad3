//! Bytes of records for people: as text if they are some, as lines of hexadecimal digits if not.

use std::fmt::Write;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::scan::Part;

/// Of one key, value or header; the rest is for the download.
const TEXT_MAX: usize = 16 << 10;
const HEX_MAX: usize = 2 << 10;
/// Characters in the row of a record that is not expanded.
const PREVIEW: usize = 200;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum View {
    /// JSON on several lines, other text as it is, the rest in hexadecimal digits.
    #[default]
    Auto,
    Text,
    Hex,
}

impl View {
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Text => "text",
            Self::Hex => "hex",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown {
    pub text: String,
    /// The beginning, on one line.
    pub preview: String,
    /// Of all, in bytes.
    pub len: usize,
    pub is_cut: bool,
    pub is_hex: bool,
}

impl Shown {
    pub fn of(bytes: &[u8], view: View) -> Self {
        let text = match view {
            View::Hex => None,
            View::Text => Some(String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_MAX)]).into_owned()),
            View::Auto => as_text(bytes),
        };
        let len = bytes.len();
        match text {
            Some(text) => {
                let start = String::from_utf8_lossy(&bytes[..len.min(4 * PREVIEW)]);
                let preview = start.chars().take(PREVIEW).map(|c| if c == '\n' { ' ' } else { c }).collect();
                Self { text, preview, len, is_cut: len > TEXT_MAX, is_hex: false }
            }
            None => {
                let preview =
                    bytes.iter().take(PREVIEW / 3).map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ");
                Self { text: hex(&bytes[..len.min(HEX_MAX)]), preview, len, is_cut: len > HEX_MAX, is_hex: true }
            }
        }
    }

    pub fn of_part(part: &Part, view: View) -> Self {
        Self { len: part.len, ..Self::of(&part.bytes, view) }
    }
}

fn as_text(bytes: &[u8]) -> Option<String> {
    let part = &bytes[..bytes.len().min(TEXT_MAX)];
    let text = match std::str::from_utf8(part) {
        Ok(text) => text,
        // Cut in the middle of a character.
        Err(error) if error.error_len().is_none() && part.len() < bytes.len() => {
            std::str::from_utf8(&part[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_json = part.len() == bytes.len()
        && text.trim_start().starts_with(['{', '['])
        && serde_json::from_str::<IgnoredAny>(text).is_ok();
    Some(if is_json { indented(text) } else { text.to_owned() })
}

/// JSON with its parts on lines of their own. Numbers and the order of keys stay as they were written.
fn indented(json: &str) -> String {
    let (mut out, mut depth, mut in_quotes, mut escaped) =
        (String::with_capacity(2 * json.len()), 0_usize, false, false);
    let mut last = ' ';
    let line = |out: &mut String, depth: usize| {
        out.push('\n');
        // Nobody reads what is deeper, and thousands of brackets must not make millions of blanks.
        (0..depth.min(20)).for_each(|_| out.push_str("  "));
    };
    for c in json.chars() {
        if in_quotes {
            out.push(c);
            in_quotes = escaped || c != '"';
            escaped = !escaped && c == '\\';
            continue;
        }
        if c.is_ascii_whitespace() {
            continue;
        }
        if matches!(last, '{' | '[') && !matches!(c, '}' | ']') {
            depth += 1;
            line(&mut out, depth);
        } else if matches!(c, '}' | ']') && !matches!(last, '{' | '[') {
            depth = depth.saturating_sub(1);
            line(&mut out, depth);
        }
        out.push(c);
        match c {
            '"' => in_quotes = true,
            ',' => line(&mut out, depth),
            ':' => out.push(' '),
            _ => {}
        }
        last = c;
    }
    out
}

/// `0000  68 65 6c 6c 6f …  hello`
fn hex(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() * 5);
    for (line, part) in bytes.chunks(16).enumerate() {
        let digits: Vec<String> = part.iter().map(|byte| format!("{byte:02x}")).collect();
        let text: String =
            part.iter().map(|byte| if (0x20..0x7f).contains(byte) { char::from(*byte) } else { '.' }).collect();
        // Writing to a string can't fail.
        let _ = writeln!(out, "{:04x}  {:47}  {text}", line * 16, digits.join(" "));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_as_what_they_are() {
        let shown = |bytes: &[u8]| Shown::of(bytes, View::Auto);
        assert_eq!(shown("grün".as_bytes()).text, "grün");
        assert_eq!(
            shown(br#"{"b":1.10,"a":["x, \"y",{}],"c":{}}"#).text,
            "{\n  \"b\": 1.10,\n  \"a\": [\n    \"x, \\\"y\",\n    {}\n  ],\n  \"c\": {}\n}"
        );
        assert_eq!(shown(b"{not json}").text, "{not json}");
        let binary = shown(b"\xffhello, hexadecimal");
        assert!(
            binary.is_hex && binary.text.starts_with("0000  ff 68 65") && binary.text.contains(".hello, hexadeci\n")
        );
        let deep = [vec![b'['; 8_000], vec![b']'; 8_000]].concat();
        assert!(shown(&deep).text.len() < 1 << 20);
    }

    #[test]
    fn long_values_are_cut_between_characters() {
        let long = shown_of(&"ü".repeat(20_000));
        assert!(long.is_cut && !long.is_hex && long.text.len() <= TEXT_MAX && long.len == 40_000);
        let odd = shown_of(&format!("x{}", "ü".repeat(20_000)));
        assert!(odd.is_cut && !odd.is_hex && odd.preview.chars().count() == PREVIEW);
        assert!(Shown::of(&[0; 5_000], View::Hex).is_cut);
    }

    fn shown_of(text: &str) -> Shown {
        Shown::of(text.as_bytes(), View::Auto)
    }
}
