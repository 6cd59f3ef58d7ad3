//! Turns the input lines of `esker produce` into records, and warns about bytes that were probably not meant to be in them.

use anyhow::{Result, bail};
use bytes::Bytes;
use esker_cli::commands::table::count;
use esker_client::Record;
use esker_text::{Encoding, UTF8_BOM};

/// Each warning is given once.
pub struct Input<'a> {
    delimiter: Option<&'a [u8]>,
    /// `--text`: remove a byte order mark and the CR of CRLF.
    is_text: bool,
    /// Of the current line, from 1.
    number: u64,
    /// Empty lines since the last line with content.
    blank: u64,
    warned_of_cr: bool,
    warned_of_delimiter: bool,
}

impl<'a> Input<'a> {
    pub fn new(delimiter: Option<&'a [u8]>, is_text: bool) -> Self {
        let delimiter = delimiter.filter(|delimiter| !delimiter.is_empty());
        Self { delimiter, is_text, number: 0, blank: 0, warned_of_cr: false, warned_of_delimiter: false }
    }

    /// The record for the next line.
    pub fn record(&mut self, mut line: Bytes, warn: impl Fn(String)) -> Result<Record> {
        self.number += 1;
        if self.number == 1 {
            line = self.first_line(line, &warn)?;
        }
        if line.ends_with(b"\r") {
            if self.is_text {
                line.truncate(line.len() - 1);
            } else if !std::mem::replace(&mut self.warned_of_cr, true) {
                warn(format!("line {} ends with CR, which stays in the record; pass --text to remove it", self.number));
            }
        }
        self.blank = if matches!(line[..], [] | [b'\r']) { self.blank + 1 } else { 0 };
        let Some(delimiter) = self.delimiter else { return Ok(Record::value(line)) };
        if let Some(at) = line.windows(delimiter.len()).position(|window| window == delimiter) {
            return Ok(Record::key_value(line.slice(..at), line.slice(at + delimiter.len()..)));
        }
        if !std::mem::replace(&mut self.warned_of_delimiter, true) {
            let (number, delimiter) = (self.number, delimiter.escape_ascii());
            warn(format!(
                "line {number} does not contain the key delimiter '{delimiter}'; such lines are sent without a key"
            ));
        }
        Ok(Record::value(line))
    }

    /// After the last line.
    pub fn finish(self, warn: impl Fn(String)) {
        if self.blank > 0 {
            warn(format!("the input ends with {}; blank lines are sent as records", count(self.blank, "blank line")));
        }
    }

    fn first_line(&self, line: Bytes, warn: &impl Fn(String)) -> Result<Bytes> {
        let encoding = Encoding::detect(&line);
        if encoding != Encoding::Utf8 {
            // Without a byte order in its name, iconv takes it from the BOM and drops the BOM.
            let name = encoding.name();
            let name = if matches!(line[0], 0xfe | 0xff) { name.trim_end_matches(['L', 'B', 'E']) } else { name };
            let convert = format!("convert it with `iconv -f {name} -t UTF-8`");
            if self.is_text {
                bail!("the input is {name}, but --text requires UTF-8; {convert}");
            }
            warn(format!("the input looks like {name}, and its bytes are sent unchanged; to send text, {convert}"));
        } else if line.starts_with(UTF8_BOM) {
            if self.is_text {
                return Ok(line.slice(UTF8_BOM.len()..));
            }
            warn("the input starts with a byte order mark (BOM), which stays in the first record; pass --text to remove it".to_owned());
        }
        Ok(line)
    }
}
