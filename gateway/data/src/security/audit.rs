//! What is to be remembered of logins, refusals and changes of rights, until [`crate::security::audit_log`] has written it down. What happens
//! again and again is folded; what changes rights is kept whole, in room of its own.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use tokio::time::Instant;

use crate::telemetry::log_limit::LogLimit;

/// Equal events within this time are one.
const FOLD: Duration = Duration::from_secs(10);
/// Bytes that wait, of each kind. More are counted and forgotten.
const ROOM: usize = 1 << 20;
/// Longer names are cut: they come from whoever wants to be let in.
const TEXT_MAX: usize = 255;
/// Distinct authentication failures that are logged per minute.
const WARNINGS_MAX: usize = 30;
/// Characters of an operation's description, which can list many configs.
const OPERATION_TEXT_MAX: usize = 1_024;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Event {
    /// `login`, `login-refused`, `refused`, `changed` (users, ACLs, quotas) or `operation` (all other changes).
    pub event: &'static str,
    /// As rules name it.
    pub who: String,
    pub from: String,
    pub what: String,
}

/// An event with when it happened, and how often since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Noted {
    #[serde(skip)]
    pub at_ms: i64,
    #[serde(flatten)]
    pub event: Event,
    pub times: u32,
}

/// Somebody wants to log in.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    pub door: &'a str,
    pub mechanism: &'a str,
    pub from: IpAddr,
}

#[derive(Debug)]
pub struct Audit {
    waiting: Mutex<Waiting>,
    /// Events for which there was no room.
    forgotten: Counter,
    warnings: LogLimit,
}

#[derive(Debug, Default)]
struct Waiting {
    folded: BTreeMap<Event, (Instant, i64, u32)>,
    changes: Vec<Noted>,
    folded_bytes: usize,
    changes_bytes: usize,
    operations_bytes: usize,
}

impl Audit {
    pub fn new(forgotten: Counter) -> Self {
        Self { waiting: Mutex::default(), forgotten, warnings: LogLimit::new(WARNINGS_MAX) }
    }

    pub fn logged_in(&self, attempt: Attempt<'_>, user: &str) {
        self.login("login", attempt, user, "");
    }

    /// `user`: whom it said it is, if it came to that.
    pub fn login_refused(&self, attempt: Attempt<'_>, user: Option<&str>, reason: &str) {
        let (user, reason) = (cut(user.unwrap_or_default()), cut(reason));
        if self.warnings.admits(&reason, Instant::now()) {
            let Attempt { door, mechanism, from } = attempt;
            tracing::warn!(listener = door, mechanism, %from, user, reason, "authentication failed");
        }
        self.login("login-refused", attempt, &user, &format!(": {reason}"));
    }

    fn login(&self, event: &'static str, Attempt { door, mechanism, from }: Attempt<'_>, user: &str, detail: &str) {
        let what = format!("{door} by {mechanism}{detail}");
        self.fold(Event {
            event,
            who: format!("User:{}", cut(user)),
            from: from.to_canonical().to_string(),
            what: cut(&what),
        });
    }

    pub fn logged_in_by_certificate(&self, listener: &str, from: IpAddr, user: &str) {
        self.logged_in(Attempt { door: listener, mechanism: "certificate", from }, user);
    }

    /// `what`: the operation, and on what.
    pub fn refused(&self, who: &str, from: IpAddr, what: &str) {
        let from = from.to_canonical().to_string();
        self.fold(Event { event: "refused", who: cut(who), from, what: cut(what) });
    }

    pub fn changed(&self, who: &str, from: &str, what: String) {
        let event = Event { event: "changed", who: who.to_owned(), from: from.to_owned(), what };
        let (bytes, mut waiting) = (weight(&event), self.waiting.lock());
        if waiting.changes_bytes + bytes > ROOM {
            self.forgotten.inc();
            return;
        }
        waiting.changes_bytes += bytes;
        waiting.changes.push(Noted { at_ms: now_ms(), event, times: 1 });
    }

    /// Operations have their own buffer space, so that a flood of them cannot displace a change of users or ACLs.
    pub fn operation(&self, who: &str, from: &str, what: &str) {
        let what = what.chars().take(OPERATION_TEXT_MAX).collect();
        let event = Event { event: "operation", who: who.to_owned(), from: from.to_owned(), what };
        let (bytes, mut waiting) = (weight(&event), self.waiting.lock());
        if waiting.operations_bytes + bytes > ROOM {
            self.forgotten.inc();
            return;
        }
        waiting.operations_bytes += bytes;
        waiting.changes.push(Noted { at_ms: now_ms(), event, times: 1 });
    }

    fn fold(&self, event: Event) {
        let (bytes, mut waiting) = (weight(&event), self.waiting.lock());
        if let Some((_, _, times)) = waiting.folded.get_mut(&event) {
            *times = times.saturating_add(1);
        } else if waiting.folded_bytes + bytes > ROOM {
            self.forgotten.inc();
        } else {
            waiting.folded_bytes += bytes;
            waiting.folded.insert(event, (Instant::now(), now_ms(), 1));
        }
    }

    /// What is to be written down now.
    pub fn take(&self, now: Instant) -> Vec<Noted> {
        let mut waiting = self.waiting.lock();
        let mut taken = std::mem::take(&mut waiting.changes);
        (waiting.changes_bytes, waiting.operations_bytes) = (0, 0);
        let due = waiting.folded.extract_if(.., |_, (since, ..)| now.saturating_duration_since(*since) >= FOLD);
        let due: Vec<Noted> = due.map(|(event, (_, at_ms, times))| Noted { at_ms, event, times }).collect();
        waiting.folded_bytes -= due.iter().map(|noted| weight(&noted.event)).sum::<usize>();
        taken.extend(due);
        taken.sort_by_key(|noted| noted.at_ms);
        taken
    }

    /// They could not be written for too long.
    pub fn forget(&self, events: usize) {
        self.forgotten.inc_by(events as u64);
    }
}

fn weight(event: &Event) -> usize {
    size_of::<Noted>() + event.who.len() + event.from.len() + event.what.len()
}

fn cut(text: &str) -> String {
    text.chars().take(TEXT_MAX).collect()
}

fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_events_are_one_and_changes_have_room_of_their_own() {
        let (forgotten, from) = (Counter::default(), IpAddr::from([10, 0, 0, 1]));
        let audit = Audit::new(forgotten.clone());
        for _ in 0..1_000 {
            audit.refused("User:ann", from, "Read topic:orders");
        }
        assert!(audit.take(Instant::now()).is_empty(), "more of the same may come");
        let later = Instant::now() + FOLD;
        let noted = audit.take(later);
        assert_eq!((noted.len(), noted[0].times), (1, 1_000));
        let line = serde_json::to_string(&noted[0]).expect("JSON");
        assert_eq!(
            line,
            r#"{"event":"refused","who":"User:ann","from":"10.0.0.1","what":"Read topic:orders","times":1000}"#
        );
        for n in 0..100_000 {
            audit.refused(&format!("User:{n}"), from, &"x".repeat(100_000));
        }
        audit.changed("User:root", "::1", "user ann: admin".to_owned());
        assert!(forgotten.get() > 90_000, "{}", forgotten.get());
        let noted = audit.take(later);
        assert_eq!((noted.len(), noted[0].event.event), (1, "changed"), "at once");
        assert!(!audit.take(later + FOLD).is_empty());
        assert_eq!(audit.waiting.lock().folded_bytes, 0);
    }
}
