//! Tables for people: columns as wide as their widest cell, and values as people write them.

use std::borrow::Cow;

use esker_display::text;
pub use esker_display::text::bytes;
use esker_types::about::SettingInfo;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Prints rows under a head; numbers are to be formatted by the caller.
pub fn print(head: &[&str], rows: &[Vec<String>]) {
    print!("{}", lines(head, rows));
}

pub fn lines(head: &[&str], rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<Cow<'_, str>>> =
        rows.iter().map(|row| row.iter().map(|cell| text::on_a_line(cell)).collect()).collect();
    let mut widths: Vec<usize> = head.iter().map(|cell| cell.len()).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let line = |cells: Vec<&str>| {
        let padded = cells.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    let lines = rows.iter().map(|row| line(row.iter().map(|cell| &**cell).collect()));
    std::iter::once(line(head.to_vec())).chain(lines).map(|line| line + "\n").collect()
}

/// `1.5 MiB`, for what passes a second; nothing is a dash.
pub fn pace(bytes: u64) -> String {
    if bytes == 0 { "-".to_owned() } else { self::bytes(bytes) }
}

/// Milliseconds since the epoch for people; `-` for none.
pub fn moment(ms: i64) -> String {
    if ms < 0 {
        return "-".to_owned();
    }
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok();
    at.and_then(|at| at.format(&Rfc3339).ok()).unwrap_or_else(|| format!("{ms} ms"))
}

/// `1 record`, `2000 records`: without separators, because scripts read these numbers.
pub fn count(number: impl Into<u64>, noun: &str) -> String {
    let number = number.into();
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// A table for people.
pub fn settings<'a>(settings: impl Iterator<Item = &'a SettingInfo>) -> String {
    let row = |setting: &SettingInfo| {
        let SettingInfo { key, value, source, place, .. } = setting;
        let value = if value.is_empty() { "-" } else { value };
        vec![key.clone(), value.to_owned(), if place.is_empty() { source.clone() } else { place.clone() }]
    };
    lines(&["KEY", "VALUE", "FROM"], &settings.map(row).collect::<Vec<_>>())
}
