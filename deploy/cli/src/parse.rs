//! Words that users write on the command line and that mean more than text.

use std::convert::Infallible;
use std::time::SystemTime;

use anyhow::{Error, Result, anyhow};
use esker_client::Start;
use esker_display::start;
use esker_types::Quorum;

/// Where reading starts, as of now; see [`start::starting_point`].
pub fn starting_point(text: &str) -> Result<Start> {
    start::starting_point(text, SystemTime::now()).map_err(Error::msg)
}

/// What stands between key and value. `\t`, `\n`, `\r`, `\0`, `\\` and `\x1f` each mean one byte, any other backslash
/// itself.
pub fn delimiter(text: &str) -> Result<Box<[u8]>, Infallible> {
    let hex = |digits: [u8; 2]| u8::from_str_radix(std::str::from_utf8(&digits).ok()?, 16).ok();
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, ..] = *rest {
        let (byte, len) = match *rest {
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b'0', ..] => (0, 2),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', b'x', high, low, ..] => hex([high, low]).map_or((first, 1), |byte| (byte, 4)),
            _ => (first, 1),
        };
        bytes.push(byte);
        rest = &rest[len..];
    }
    Ok(bytes.into())
}

/// `TOPIC/PARTITION`; the topic itself may not hold a slash.
pub fn partition(text: &str) -> Result<(String, u32)> {
    let parts = text.rsplit_once('/').and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    let (topic, index) = parts.ok_or_else(|| anyhow!("{text}: write TOPIC/PARTITION, for example logs/0"))?;
    Ok((topic.to_owned(), index))
}

/// `KEY=VALUE` pairs.
pub fn settings(pairs: &[String]) -> Result<Vec<(String, String)>> {
    let pair = |text: &String| {
        let (key, value) = text.split_once('=').ok_or_else(|| anyhow!("--config {text}: write KEY=VALUE"))?;
        Ok((key.trim().to_owned(), value.trim().to_owned()))
    };
    pairs.iter().map(pair).collect()
}

/// `NAME=ADDRESS` of a metadata node.
pub fn node(text: &str) -> Result<(String, String)> {
    let (name, address) = text.split_once('=').ok_or_else(|| anyhow!("{text}: write NAME=HOST:PORT"))?;
    Ok((name.trim().to_owned(), address.trim().to_owned()))
}

/// `W/A`: copies, and how many must be on disk before the ack.
pub fn quorum_of_topics(text: &str) -> Result<Quorum> {
    let wrong = || anyhow!("{text}: expected WRITE/ACK quorums, for example 3/2 or 1/1");
    let (write, ack) = text.split_once('/').ok_or_else(wrong)?;
    let quorum = Quorum { write: write.parse().map_err(|_| wrong())?, ack: ack.parse().map_err(|_| wrong())? };
    if quorum.is_valid() { Ok(quorum) } else { Err(wrong()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delimiters_may_be_written_as_shells_pass_them() {
        for (text, bytes) in [
            ("\\t", "\t"),
            (":", ":"),
            ("\\x1f", "\x1f"),
            ("=>", "=>"),
            ("\\", "\\"),
            ("\\\\t", "\\t"),
            ("\\xg1", "\\xg1"),
            ("", ""),
        ] {
            assert_eq!(&*delimiter(text).expect("any will do"), bytes.as_bytes(), "{text}");
        }
    }

    #[test]
    fn names_of_partitions() {
        assert_eq!(partition("logs/3").expect("well formed"), ("logs".to_owned(), 3));
        for bad in ["logs", "logs/", "logs/x", "logs/-1"] {
            assert!(partition(bad).is_err(), "{bad}");
        }
    }
}
