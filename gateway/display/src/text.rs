//! Text of others on our pages: it stays text, and what can't be seen or turns other text around is shown as an escape.

use std::borrow::Cow;
use std::time::Duration;

use esker_client::DeadLetters;
use esker_types::condition::Spoken;
use time::OffsetDateTime;

/// Controls but line ends and tabs; marks of direction; characters of no width but those that join; tags.
pub fn hides(c: char) -> bool {
    match c {
        '\n' | '\t' => false,
        '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}' => true,
        '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}' => true,
        c => c.is_control(),
    }
}

/// Text of others on a terminal's line, where a control character would do more than be seen.
pub fn on_a_line(text: &str) -> Cow<'_, str> {
    let is_unseen = |c: char| c.is_control() || hides(c);
    if !text.contains(is_unseen) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match is_unseen(c) {
            true => shown.extend(c.escape_default()),
            false => shown.push(c),
        }
    }
    shown.into()
}

/// Numbers of all kinds, and references to them: templates give the one or the other.
pub trait Number {
    fn value(&self) -> i128;
}

macro_rules! numbers {
    ($($kind:ty)*) => {
        $(impl Number for $kind {
            fn value(&self) -> i128 {
                *self as i128
            }
        })*
    };
}

numbers!(u32 u64 usize i64);

impl<T: Number> Number for &T {
    fn value(&self) -> i128 {
        (**self).value()
    }
}

/// `1.5 GiB`
pub fn bytes(n: impl Number) -> String {
    esker_types::format_bytes(n.value() as f64)
}

/// `1,234,567`
pub fn number(n: impl Number) -> String {
    let n = n.value();
    let digits = n.unsigned_abs().to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3 + 1);
    if n < 0 {
        text.push('-');
    }
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1 topic`, `2 topics`
pub fn count(n: impl Number, one: &str) -> String {
    if n.value() == 1 { format!("1 {one}") } else { format!("{} {one}s", number(n)) }
}

/// `12`, or `at least 12` if the count is incomplete.
pub fn dead_letters(count: &DeadLetters) -> String {
    format!("{}{}", if count.is_complete { "" } else { "at least " }, number(count.records))
}

/// Seconds as people say them: `4 min`.
pub fn spoken(seconds: impl Number) -> String {
    Spoken(Duration::from_secs(u64::try_from(seconds.value()).unwrap_or(0))).to_string()
}

/// [`moment`] without the milliseconds.
pub fn second(ms: impl Number) -> String {
    moment(ms).split('.').next().unwrap_or_default().to_owned()
}

/// Milliseconds since the epoch, as `2026-01-31 12:00:00.123`, in UTC; a dash for none.
pub fn moment(ms: impl Number) -> String {
    let ms = ms.value();
    let at = OffsetDateTime::from_unix_timestamp_nanos(ms * 1_000_000).ok();
    match at.filter(|_| ms > 0) {
        Some(at) => format!(
            "{:04}-{:02}-{:02} {:02}:{:02}:{:02}.{:03}",
            at.year(),
            u8::from(at.month()),
            at.day(),
            at.hour(),
            at.minute(),
            at.second(),
            at.millisecond()
        ),
        None => "–".to_owned(),
    }
}

/// A setting's number as people say it; empty if it says itself.
pub fn meaning(key: &str, value: &str) -> String {
    if key.starts_with("flush.") {
        return "ignored: every record is fsynced".to_owned();
    }
    let Ok(number) = value.parse::<u64>() else {
        let is_unbounded = value == "-1" && (key.ends_with(".ms") || key.ends_with(".bytes"));
        return if is_unbounded { "no limit".to_owned() } else { String::new() };
    };
    match key.rsplit('.').next() {
        Some("ms") if number >= i64::MAX as u64 => "never".to_owned(),
        Some("ms") if number >= 1_000 => Spoken(Duration::from_millis(number)).to_string(),
        Some("bytes") if number >= 1 << 10 => bytes(number),
        _ => String::new(),
    }
}

/// For a part of a link: everything but letters, digits and `-._` by its bytes.
pub fn link(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_hides_on_a_line() {
        assert_eq!(on_a_line("<gr\u{fc}n>"), "<gr\u{fc}n>");
        assert_eq!(on_a_line("a\u{1b}[2J\n\u{202e}b"), "a\\u{1b}[2J\\n\\u{202e}b");
    }

    #[test]
    fn numbers_and_moments_are_for_people() {
        let numbers = [0, 12, 999, 1_000, 1_234_567, -12_345].map(|n: i64| number(n));
        assert_eq!(numbers, ["0", "12", "999", "1,000", "1,234,567", "-12,345"]);
        assert_eq!(
            (bytes(1023_u64), bytes(1536_u64), bytes(3_u64 << 40)),
            ("1023 B".into(), "1.5 KiB".into(), "3.0 TiB".into())
        );
        assert_eq!(moment(1_500_i64), "1970-01-01 00:00:01.500");
        assert_eq!((moment(-1_i64), moment(i64::MAX)), ("–".to_owned(), "–".to_owned()));
        let settings = [("retention.ms", "604800000"), ("retention.ms", "-1"), ("segment.bytes", "1073741824")];
        assert_eq!(settings.map(|(key, value)| meaning(key, value)), ["7 days", "no limit", "1.0 GiB"]);
        assert_eq!(
            (meaning("flush.ms", "9223372036854775807"), meaning("a", "5")),
            ("ignored: every record is fsynced".to_owned(), String::new())
        );
        assert_eq!(link("a/b c?<\u{e4}"), "a%2Fb%20c%3F%3C%C3%A4");
        assert_eq!(
            (count(1_u64, "topic"), count(1_000_usize, "topic")),
            ("1 topic".to_owned(), "1,000 topics".to_owned())
        );
    }
}
