//! What needs a person, as nodes tell it each other and clients. Its texts travel along, so that an old program can show a
//! condition that it does not know. `esker-metadata-core` has the list of those that there are.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Whom it concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Severity {
    /// Somebody, within days.
    Warn = 0,
    /// Whoever is on call, now.
    Page = 1,
}

impl Severity {
    /// In logs, metrics and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Warn => "warn",
            Self::Page => "page",
        }
    }
}

/// One condition that holds now.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConditionInfo {
    /// `writes-blocked`: also the heading in RUNBOOKS.md.
    #[prost(string, tag = "1")]
    pub code: String,
    #[prost(enumeration = "Severity", tag = "2")]
    pub severity: i32,
    /// What is concerned: a node, a topic, `cluster`. A code holds at most once for a subject.
    #[prost(string, tag = "3")]
    pub subject: String,
    /// For how long already. Clocks of nodes may differ, so no moment is told.
    #[prost(uint64, tag = "4")]
    pub age_ms: u64,
    /// `NOT WRITABLE`
    #[prost(string, tag = "5")]
    pub title: String,
    /// `1 of 2 bookies needed`
    #[prost(string, tag = "6")]
    pub what: String,
    /// What it costs while it lasts.
    #[prost(string, tag = "7")]
    pub harm: String,
    /// What to do first.
    #[prost(string, tag = "8")]
    pub next: String,
    /// The node that says so.
    #[prost(string, tag = "9")]
    pub node: String,
}

/// `opcode::CONDITIONS`, to any node.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AskConditions {
    /// What has happened lately too.
    #[prost(bool, tag = "1")]
    pub events: bool,
}

/// Its answer: those that the node knows of itself, and if it leads the metadata quorum those of the cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Conditions {
    #[prost(message, repeated, tag = "1")]
    pub conditions: Vec<ConditionInfo>,
    #[prost(message, repeated, tag = "2")]
    pub events: Vec<EventInfo>,
    /// From metadata nodes: seconds until the disk of a bookie is full, by its id. Those that do not fill are left out.
    #[prost(btree_map = "uint64, uint64", tag = "3")]
    pub full_in: BTreeMap<u64, u64>,
}

/// Something that a node saw happen.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EventInfo {
    /// How long ago.
    #[prost(uint64, tag = "1")]
    pub age_ms: u64,
    /// `condition`: one began; `over`: one ended; `node`: one came, went or changed.
    #[prost(string, tag = "2")]
    pub kind: String,
    #[prost(string, tag = "3")]
    pub what: String,
    /// Who saw it.
    #[prost(string, tag = "4")]
    pub node: String,
}

/// The line for a person: `NOT WRITABLE for 41 s: 1 of 2 bookies needed. Start bookie-2`.
impl fmt::Display for ConditionInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.title)?;
        if self.age_ms >= 1_000 {
            write!(f, " for {}", Spoken(Duration::from_millis(self.age_ms)))?;
        }
        write!(f, ": {}. {}", self.what, self.next)
    }
}

/// A time as people say it: one number, rounded down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spoken(pub Duration);

impl fmt::Display for Spoken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_secs() {
            seconds @ 0..=119 => write!(f, "{seconds} s"),
            seconds @ 120..=7_199 => write!(f, "{} min", seconds / 60),
            seconds @ 7_200..=172_799 => write!(f, "{} h", seconds / 3_600),
            seconds => write!(f, "{} days", seconds / 86_400),
        }
    }
}

/// Milliseconds since the Unix epoch, displayed as `2026-01-31 12:00:00 UTC`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Utc(pub i64);

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DAYS_IN_400_YEARS: i64 = 146_097;
        let (days, second) = (self.0.div_euclid(86_400_000), self.0.rem_euclid(86_400_000) / 1_000);
        let (mut year, mut day) = (1970 + 400 * days.div_euclid(DAYS_IN_400_YEARS), days.rem_euclid(DAYS_IN_400_YEARS));
        let leap_days = |year: i64| i64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
        while day >= 365 + leap_days(year) {
            (day, year) = (day - 365 - leap_days(year), year + 1);
        }
        let (lengths, mut month) = ([31, 28 + leap_days(year), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31], 0);
        while day >= lengths[month] {
            (day, month) = (day - lengths[month], month + 1);
        }
        let (hour, minute) = (second / 3_600, second / 60 % 60);
        write!(f, "{year}-{:02}-{:02} {hour:02}:{minute:02}:{:02} UTC", month + 1, day + 1, second % 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_a_date() {
        for (ms, text) in [
            (-1, "1969-12-31 23:59:59 UTC"),
            (951_782_400_000, "2000-02-29 00:00:00 UTC"),
            (4_107_542_400_000, "2100-03-01 00:00:00 UTC"),
            (i64::MAX, "292278994-08-17 07:12:55 UTC"),
        ] {
            assert_eq!(Utc(ms).to_string(), text);
        }
    }

    #[test]
    fn a_condition_is_one_line_that_says_what_to_do() {
        let mut blocked = ConditionInfo {
            title: "NOT WRITABLE".to_owned(),
            what: "1 of 2 bookies needed".to_owned(),
            next: "Start bookie-2".to_owned(),
            age_ms: 41_999,
            ..ConditionInfo::default()
        };
        assert_eq!(blocked.to_string(), "NOT WRITABLE for 41 s: 1 of 2 bookies needed. Start bookie-2");
        blocked.age_ms = 0;
        assert_eq!(blocked.to_string(), "NOT WRITABLE: 1 of 2 bookies needed. Start bookie-2");
        let spoken = [0, 119, 120, 7_199, 7_200, 172_799, 172_800].map(|s| Spoken(Duration::from_secs(s)).to_string());
        assert_eq!(spoken, ["0 s", "119 s", "2 min", "119 min", "2 h", "47 h", "2 days"]);
    }
}
