//! The conditions that one process holds: logged when they begin and end, told to whoever asks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_metadata_core::conditions::{Code, Condition, Events, Finding, Table, quorum};
use esker_types::condition::{AskConditions, Conditions};
use esker_types::{ConditionInfo, Frame, Severity, Time};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::store::MetadataStore;

/// Between two looks at anything that may become a condition.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Clones are the same board.
#[derive(Clone)]
pub struct Board {
    inner: Arc<Inner>,
}

struct Inner {
    /// The node that tells them.
    node: String,
    origin: Instant,
    /// By who looks: each finds all that it knows of at every look.
    observers: Mutex<BTreeMap<&'static str, Observer>>,
    events: Mutex<Events>,
    full_in: Mutex<BTreeMap<u64, u64>>,
}

#[derive(Default)]
struct Observer {
    table: Table,
    /// What was logged as begun and not as ended.
    logged: BTreeMap<(Code, String), Condition>,
}

impl std::fmt::Debug for Board {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Board").field("node", &self.inner.node).finish_non_exhaustive()
    }
}

impl Board {
    pub fn new(node: impl Into<String>) -> Self {
        let (observers, events, full_in) = Default::default();
        Self { inner: Arc::new(Inner { node: node.into(), origin: Instant::now(), observers, events, full_in }) }
    }

    /// Monotonic.
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.inner.origin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// All that `observer` finds now: what it found before and does not find any more ends.
    pub fn look(&self, observer: &'static str, found: impl IntoIterator<Item = Finding>) {
        self.look_if(true, observer, found);
    }

    /// The same of an observer that is one of several who see the same: only the one that `speaks` tells it. The others
    /// remember since when it is so, for the day that they do.
    pub fn look_if(&self, speaks: bool, observer: &'static str, found: impl IntoIterator<Item = Finding>) {
        self.look_at(self.now(), speaks, observer, found);
    }

    fn look_at(&self, now: Time, speaks: bool, observer: &'static str, found: impl IntoIterator<Item = Finding>) {
        let mut observers = self.inner.observers.lock();
        let observer = observers.entry(observer).or_default();
        observer.table.look(now, found);
        let hold: BTreeMap<(Code, String), Condition> = match speaks {
            true => {
                observer.table.conditions().map(|c| ((c.finding.code, c.finding.subject.clone()), c.clone())).collect()
            }
            false => BTreeMap::new(),
        };
        let logged = std::mem::replace(&mut observer.logged, hold);
        for (key, condition) in &observer.logged {
            if !logged.contains_key(key) {
                log_begin(condition, now);
                let Finding { code, what, .. } = &condition.finding;
                self.inner.events.lock().note(now, "condition", format!("{}: {what}", code.entry().title));
            }
        }
        if speaks {
            let over = logged.iter().filter(|(key, _)| !observer.logged.contains_key(key));
            for ((code, subject), condition) in over {
                log_end(condition, now);
                self.inner.events.lock().note(now, "over", format!("{} ({subject})", code.entry().title));
            }
        }
    }

    /// Those that hold, the heaviest first.
    pub fn conditions(&self) -> Vec<ConditionInfo> {
        self.conditions_at(self.now())
    }

    fn conditions_at(&self, now: Time) -> Vec<ConditionInfo> {
        let observers = self.inner.observers.lock();
        let told = observers.values().flat_map(|observer| observer.logged.values());
        esker_metadata_core::conditions::merge(told.map(|condition| condition.told(now, &self.inner.node)))
    }

    /// Answers `opcode::CONDITIONS`.
    pub fn answer(&self, frame: &Frame) -> Frame {
        frame.answer(&self.tell(frame.decode_control().unwrap_or_default()))
    }

    pub fn tell(&self, ask: AskConditions) -> Conditions {
        let events = if ask.events { self.inner.events.lock().told(self.now(), &self.inner.node) } else { Vec::new() };
        Conditions { conditions: self.conditions(), events, full_in: self.inner.full_in.lock().clone() }
    }

    /// A node came, went or changed.
    pub fn note(&self, what: String) {
        self.inner.events.lock().note(self.now(), "node", what);
    }

    /// See [`Conditions::full_in`].
    pub fn foresee(&self, full_in: BTreeMap<u64, u64>) {
        *self.inner.full_in.lock() = full_in;
    }

    /// Looks each second whether metadata has a quorum, until `cancel`. For processes that keep a session there.
    pub async fn watch_quorum(self, store: Arc<dyn MetadataStore>, cancel: CancellationToken) {
        loop {
            self.look("quorum", quorum(store.quorum_silence()));
            if cancel.run_until_cancelled(tokio::time::sleep(LOOK_EVERY)).await.is_none() {
                return;
            }
        }
    }
}

/// Both ends are warnings at least: whoever saw the beginning must see the end.
fn log_begin(condition: &Condition, now: Time) {
    let told = condition.told(now, "");
    let ConditionInfo { code, subject, harm, .. } = &told;
    match condition.finding.severity {
        Severity::Page => tracing::error!(condition = code, subject, harm, "{told}"),
        Severity::Warn => tracing::warn!(condition = code, subject, harm, "{told}"),
    }
}

fn log_end(condition: &Condition, now: Time) {
    let ConditionInfo { code, subject, title, age_ms, .. } = condition.told(now, "");
    tracing::warn!(condition = code, subject, lasted_ms = age_ms, "over: {title}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocked() -> Finding {
        Finding::new(Code::WritesBlocked, "cluster", "1 of 2 bookies needed")
    }

    fn codes(board: &Board, now: Time) -> Vec<(String, u64)> {
        board.conditions_at(now).into_iter().map(|c| (c.code, c.age_ms)).collect()
    }

    fn at(seconds: u64) -> Time {
        Time::from_millis(seconds * 1_000)
    }

    #[test]
    fn who_takes_over_knows_since_when_it_is_so() {
        let (first, second) = (Board::new("metadata-1"), Board::new("metadata-2"));
        for second_of in 0..=10 {
            first.look_at(at(second_of), true, "cluster", [blocked()]);
            second.look_at(at(second_of), false, "cluster", [blocked()]);
        }
        assert_eq!(codes(&first, at(11)), [("writes-blocked".to_owned(), 11_000)]);
        assert_eq!(codes(&second, at(11)), []);
        first.look_at(at(11), false, "cluster", []);
        second.look_at(at(11), true, "cluster", [blocked()]);
        assert_eq!(codes(&first, at(11)), []);
        assert_eq!(codes(&second, at(11)), [("writes-blocked".to_owned(), 11_000)]);
    }

    #[test]
    fn observers_do_not_end_what_others_see() {
        let board = Board::new("gateway-1");
        let full = || Finding::new(Code::DiskFull, "bookie-1", "it is full");
        for second in 0..=4 {
            board.look_at(at(second), true, "disk", [full()]);
            board.look_at(at(second), true, "quorum", quorum(Duration::from_secs(9)));
        }
        let told: Vec<String> = codes(&board, at(4)).into_iter().map(|(code, _)| code).collect();
        assert_eq!(told, ["quorum-lost", "disk-full"]);
        board.look_at(at(5), true, "quorum", None);
        assert_eq!(codes(&board, at(5)).len(), 1);
        let events = board.tell(AskConditions { events: true }).events;
        let kinds: Vec<&str> = events.iter().map(|event| event.kind.as_str()).collect();
        assert_eq!(kinds, ["condition", "condition", "over"], "each is remembered once");
        assert_eq!(board.tell(AskConditions { events: false }).events, []);
    }
}
