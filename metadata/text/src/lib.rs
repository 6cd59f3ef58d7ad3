//! Reads the text files that users supply (configuration, passwords, tokens, key sets, [PEM](pem)) as editors and shells save them.
//!
//! A file may be UTF-8 or UTF-16, with or without a byte order mark (BOM), with LF or CRLF line ends. Callers get UTF-8 without a BOM
//! and with LF. An error says what is wrong with the content; the caller adds the path.

pub mod pem;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// No such file comes near this size. The limit stops a read of a device or of the wrong file.
const BYTES_MAX: u64 = 16 << 20;
/// The byte order mark in UTF-8.
pub const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The encoding of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
    Utf32,
}

impl Encoding {
    /// Detects the encoding from the first bytes: by a BOM, or by the zero bytes of two ASCII characters.
    pub fn detect(start: &[u8]) -> Self {
        match start {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Self::Utf32,
            [0xff, 0xfe, ..] | [b'\t'..=b'~', 0, b'\t'..=b'~', 0, ..] => Self::Utf16Le,
            [0xfe, 0xff, ..] | [0, b'\t'..=b'~', 0, b'\t'..=b'~', ..] => Self::Utf16Be,
            _ => Self::Utf8,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16Le => "UTF-16LE",
            Self::Utf16Be => "UTF-16BE",
            Self::Utf32 => "UTF-32",
        }
    }
}

/// Reads a text file.
///
/// # Errors
/// Those of the file system and of [`read_from`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    read_from(File::open(path)?)
}

/// Reads a text to its end.
///
/// # Errors
/// Those of `input`, and `InvalidData` if the text is too large or is neither UTF-8 nor UTF-16.
pub fn read_from(input: impl Read) -> io::Result<String> {
    String::from_utf8(decode(input)?).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        invalid(format!("line {line} is not valid UTF-8; save the file as UTF-8"))
    })
}

/// Like [`read`], but replaces invalid UTF-8. For formats whose content is ASCII and whose comments may be in any encoding.
///
/// # Errors
/// As for [`read`], except for invalid UTF-8.
pub fn read_lossy(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&decode(File::open(path)?)?).into_owned())
}

/// Explains a syntax error at byte `position` if its line has a character that web pages substitute for an ASCII one.
pub fn pasted_hint(text: &str, position: usize) -> Option<String> {
    let line = text.lines().nth(text.bytes().take(position).filter(|byte| *byte == b'\n').count())?;
    line.chars().take_while(|found| *found != '#').zip(1..).find_map(|(found, column): (char, usize)| {
        let (name, remedy) = match found {
            '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}' => ("an invisible character", "delete it"),
            '\u{2018}'..='\u{201f}' => ("a typographic quote", "replace it with \""),
            '\u{2010}'..='\u{2015}' => ("a typographic dash", "replace it with -"),
            _ if found.is_whitespace() && !found.is_ascii() => {
                ("a no-break or typographic space", "replace it with a space")
            }
            _ => return None,
        };
        Some(format!("column {column} is {name} (U+{:04X}); {remedy}", u32::from(found)))
    })
}

/// Converts UTF-16 to UTF-8, and removes the BOM and the CR of each CRLF.
fn decode(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(invalid(format!("the file is larger than {} MiB", BYTES_MAX >> 20)));
    }
    let bytes = match Encoding::detect(&bytes) {
        Encoding::Utf8 => bytes,
        Encoding::Utf16Le => from_utf16(&bytes, u16::from_le_bytes)?,
        Encoding::Utf16Be => from_utf16(&bytes, u16::from_be_bytes)?,
        Encoding::Utf32 => return Err(invalid("the file is UTF-32; save it as UTF-8")),
    };
    let text = bytes.strip_prefix(UTF8_BOM).unwrap_or(&bytes);
    let is_kept = |(at, byte): &(usize, &u8)| **byte != b'\r' || text.get(at + 1) != Some(&b'\n');
    Ok(text.iter().enumerate().filter(is_kept).map(|(_, byte)| *byte).collect())
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    match char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>() {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes()),
        _ => Err(invalid("the file starts as UTF-16 but is not valid UTF-16; save it as UTF-8")),
    }
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text as editors and shells save it.
    pub fn saved_forms(text: &str) -> Vec<Vec<u8>> {
        let crlf = text.replace('\n', "\r\n");
        let texts = [text.to_owned(), format!("\u{feff}{text}"), format!("\u{feff}{crlf}"), crlf];
        let forms = |text: &String| {
            let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
            [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        };
        texts.iter().flat_map(forms).collect()
    }

    #[test]
    fn every_saved_form_gives_the_same_text() {
        for text in ["name = \"Zoë 🦀\"\n\nkeeps\ra lone CR \n", "no line end", ""] {
            for form in saved_forms(text) {
                assert_eq!(read_from(&form[..]).expect("text"), text, "{form:?}");
            }
        }
    }

    #[test]
    fn an_error_names_the_cause() {
        for (bytes, cause) in [
            (&b"one\r\nZo\xeb\n"[..], "line 2 is not valid UTF-8"),
            (b"\xff\xfea\0b", "not valid UTF-16"),
            (b"\xff\xfea\0\0\xd8", "not valid UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        ] {
            let error = read_from(bytes).expect_err(cause).to_string();
            assert!(error.contains(cause), "{error}");
        }
        assert!(read_from(io::repeat(b'a')).expect_err("endless").to_string().contains("16 MiB"));
    }
}
