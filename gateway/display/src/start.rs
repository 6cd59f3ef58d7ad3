//! Where in a log to begin, as people write it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use esker_client::Start;
use esker_types::Interval;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// `earliest`, `latest`, `offset:N`, `time:2026-01-31T12:00:00Z` or `time:-2h`.
///
/// # Errors
/// One line that says how to write it.
pub fn starting_point(text: &str, now: SystemTime) -> Result<Start, String> {
    let wrong = || {
        format!(
            "{text:?} is not a valid start position: write earliest, latest, offset:N, time:2026-01-31T12:00:00Z or time:-2h"
        )
    };
    match text.split_once(':') {
        None if text == "earliest" => Ok(Start::Earliest),
        None if text == "latest" => Ok(Start::Latest),
        Some(("offset", number)) => match number.parse::<i64>() {
            Ok(offset) if offset < 0 => Err(format!("{text}: offsets begin at 0")),
            Ok(offset) => Ok(Start::Offset(offset)),
            Err(_) => Err(wrong()),
        },
        Some(("time", moment)) => match moment.strip_prefix('-') {
            Some(ago) => {
                let ago: Interval = ago.parse().map_err(|why| format!("{text}: {why}"))?;
                Ok(Start::TimeMs(since_epoch(now.checked_sub(Duration::from(ago)).unwrap_or(UNIX_EPOCH))))
            }
            None => {
                let moment = OffsetDateTime::parse(moment, &Rfc3339).map_err(|_| wrong())?;
                let ms = i64::try_from(moment.unix_timestamp_nanos() / 1_000_000).map_err(|_| wrong())?;
                Ok(Start::TimeMs(ms))
            }
        },
        _ => Err(wrong()),
    }
}

/// What people type into a field: `oldest`, `newest`, `17`, `2026-01-31 12:00` in UTC, `-2h`, or any [`starting_point`]. None stands for
/// the newest records, and so does an empty field.
///
/// # Errors
/// One line that says how to write it.
pub fn typed(text: &str, now: SystemTime) -> Result<Option<Start>, String> {
    let text = text.trim();
    let point = match text {
        "" | "newest" => return Ok(None),
        "oldest" => "earliest".to_owned(),
        _ if text.bytes().all(|byte| byte.is_ascii_digit()) => format!("offset:{text}"),
        _ if text.starts_with('-') => format!("time:{text}"),
        _ if text.starts_with(|c: char| c.is_ascii_digit()) => {
            format!("time:{}", date(text).unwrap_or_else(|| text.to_owned()))
        }
        _ => text.to_owned(),
    };
    let wrong = |_| format!("{text:?} is not a valid position: write newest, oldest, 17, 2026-01-31 12:00 or -2h");
    starting_point(&point, now).map(Some).map_err(wrong)
}

/// `2026-01-31`, with hours, minutes and seconds or without, as RFC 3339.
fn date(text: &str) -> Option<String> {
    let (day, time) = text.split_once([' ', 'T']).unwrap_or((text, ""));
    let is_day = day.len() == 10 && day.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    let rest = "00:00:00".get(time.len()..).unwrap_or_default();
    // Whoever names a zone has written all of it.
    let is_time = time.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
    (is_day && is_time).then(|| format!("{day}T{time}{rest}Z"))
}

fn since_epoch(moment: SystemTime) -> i64 {
    moment.duration_since(UNIX_EPOCH).map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_people_type() {
        let now = UNIX_EPOCH + Duration::from_secs(10_000);
        for (text, start) in [
            ("", None),
            (" newest ", None),
            ("oldest", Some(Start::Earliest)),
            ("latest", Some(Start::Latest)),
            ("17", Some(Start::Offset(17))),
            ("-1h", Some(Start::TimeMs(6_400_000))),
            ("1970-01-02", Some(Start::TimeMs(86_400_000))),
            ("1970-01-01 00:01", Some(Start::TimeMs(60_000))),
            ("1970-01-01T00:00:02.5", Some(Start::TimeMs(2_500))),
            ("1970-01-01T01:00:00+01:00", Some(Start::TimeMs(0))),
            ("offset:5", Some(Start::Offset(5))),
        ] {
            assert_eq!(typed(text, now), Ok(start), "{text}");
        }
        for bad in ["now", "99999999999999999999", "-2", "1970-13-01", "1970-01-01 x"] {
            assert!(typed(bad, now).expect_err(bad).contains("write newest"), "{bad}");
        }
    }

    #[test]
    fn starting_points() {
        let now = UNIX_EPOCH + Duration::from_secs(10_000);
        for (text, start) in [
            ("earliest", Start::Earliest),
            ("latest", Start::Latest),
            ("offset:17", Start::Offset(17)),
            ("time:-1h", Start::TimeMs(6_400_000)),
            ("time:1970-01-01T00:00:01.5Z", Start::TimeMs(1_500)),
        ] {
            assert_eq!(starting_point(text, now), Ok(start), "{text}");
        }
        let why = starting_point("time:-100y", now).expect_err("no unit");
        assert!(why.contains("time:-100y") && why.contains("ms, s, m, h or d"), "{why}");
        for bad in ["", "soon", "offset:x", "offset:-1", "time:yesterday", "time:-2", "earliest:1"] {
            assert!(starting_point(bad, now).is_err(), "{bad}");
        }
    }
}
