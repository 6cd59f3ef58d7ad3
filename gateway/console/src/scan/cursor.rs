use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use esker_client::Offset;

/// Partitions in one view. Their offsets have to fit into a URL.
pub const PARTITIONS_MAX: usize = 1_000;

/// Offsets of one partition. A missing bound is taken from the scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub partition: u32,
    pub from: Option<Offset>,
    /// Exclusive.
    pub to: Option<Offset>,
}

/// What a scan has still to read. In a URL: `0-17-250_3-0-`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor(pub Vec<Span>);

impl Cursor {
    /// Parses a selection such as `0,3,10-19`. An empty one is all partitions, up to [`PARTITIONS_MAX`].
    pub fn select(selection: &str, count: u32) -> Result<Self, String> {
        let mut selected = BTreeSet::new();
        for part in selection.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = first.trim().parse::<u32>().ok().zip(last.trim().parse::<u32>().ok());
            let Some((first, last)) = range.filter(|(first, last)| first <= last) else {
                return Err(format!("{part:?} is not a partition or a range: write for example 0,3,10-19"));
            };
            if last >= count {
                return Err(format!("the topic has no partition {last}: its last one is {}", count.saturating_sub(1)));
            }
            selected.extend((first..=last).take(PARTITIONS_MAX + 1));
            if selected.len() > PARTITIONS_MAX {
                return Err(format!("select at most {PARTITIONS_MAX} partitions"));
            }
        }
        if selected.is_empty() {
            selected.extend((0..count).take(PARTITIONS_MAX));
        }
        Ok(Self(selected.into_iter().map(|partition| Span { partition, from: None, to: None }).collect()))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = |offset: Option<Offset>| offset.map(|offset| offset.to_string()).unwrap_or_default();
        let span = |span: &Span| format!("{}-{}-{}", span.partition, bound(span.from), bound(span.to));
        f.write_str(&self.0.iter().map(span).collect::<Vec<_>>().join("_"))
    }
}

impl FromStr for Cursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bound = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
        let mut seen = BTreeSet::new();
        let span = |text: &str| {
            let [partition, from, to] = text.split('-').collect::<Vec<_>>()[..] else { return None };
            let partition = partition.parse::<u32>().ok().filter(|partition| seen.insert(*partition))?;
            (seen.len() <= PARTITIONS_MAX).then_some(Span { partition, from: bound(from)?, to: bound(to)? })
        };
        let spans: Option<Vec<Span>> = text.split('_').map(span).collect();
        spans.map(Self).ok_or_else(|| "the link's cursor is invalid: start the search again".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_a_url() {
        for text in ["0-17-250_3-0-_7--", "4294967295-9223372036854775807-"] {
            assert_eq!(text.parse::<Cursor>().map(|cursor| cursor.to_string()), Ok(text.to_owned()));
        }
        let too_many = (0..=PARTITIONS_MAX).map(|index| format!("{index}--")).collect::<Vec<_>>().join("_");
        for invalid in ["", "0", "0-1", "0--1-2", "x--", "0-x-", "1--_1--", &too_many] {
            assert!(invalid.parse::<Cursor>().is_err(), "{invalid:.20}");
        }
    }

    #[test]
    fn partitions_are_selected_by_lists_and_ranges() {
        let select = |text, count| Cursor::select(text, count).map(|cursor| cursor.to_string());
        assert_eq!(select(" 3, 0 - 1,1", 4), Ok("0--_1--_3--".to_owned()));
        assert_eq!(select("", 2), Ok("0--_1--".to_owned()));
        assert_eq!(Cursor::select("", 5_000).map(|cursor| cursor.0.len()), Ok(PARTITIONS_MAX));
        for invalid in ["5000", "2-1", "-1", "all", "0-1000"] {
            assert!(select(invalid, 5_000).is_err(), "{invalid}");
        }
    }
}
