//! The latest warnings and errors of this process, kept in memory: whoever asks a node for its state gets them too, wherever its log goes.

use std::collections::VecDeque;
use std::fmt::{Debug, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use esker_types::about::LoggedEvent;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

const EVENTS_MAX: usize = 200;
const TEXT_MAX: usize = 1_000;

/// Clones are the same list.
#[derive(Clone, Default)]
pub struct Recent {
    events: Arc<Mutex<VecDeque<Kept>>>,
}

struct Kept {
    at_ms: i64,
    level: Level,
    text: String,
    /// How often it was logged; `at_ms` is the last time.
    times: u64,
}

impl Recent {
    /// The oldest first.
    pub fn events(&self) -> Vec<LoggedEvent> {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let told = events.iter().map(|kept| LoggedEvent {
            at_ms: kept.at_ms,
            level: kept.level.to_string(),
            text: match kept.times {
                1 => kept.text.clone(),
                times => format!("{} ({times} times)", kept.text),
            },
        });
        told.collect()
    }

    /// One that comes again takes no more room, so that it drives nothing else out.
    fn keep(&self, at_ms: i64, level: Level, text: String) {
        let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let before = events.iter().position(|kept| kept.level == level && kept.text == text);
        let times = before.and_then(|at| events.remove(at)).map_or(0, |kept| kept.times);
        if events.len() >= EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(Kept { at_ms, level, text, times: times + 1 });
    }
}

impl<S: Subscriber> Layer<S> for Recent {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let level = *event.metadata().level();
        if level > Level::WARN {
            return;
        }
        let mut line = Line::default();
        event.record(&mut line);
        let mut text = format!("{}: {}{}", event.metadata().target(), line.message, line.fields);
        text.truncate(text.floor_char_boundary(TEXT_MAX));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        self.keep(i64::try_from(now).unwrap_or(i64::MAX), level, text);
    }
}

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn the_latest_warnings_are_kept_and_repeated_ones_once() {
        let recent = Recent::default();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(recent.clone()), || {
            tracing::info!("all is well");
            tracing::error!(bookie = "b-1", free = 0, "the disk is full");
            (0..5).for_each(|_| tracing::warn!("again"));
        });
        let told: Vec<_> = recent.events().into_iter().map(|event| (event.level, event.text)).collect();
        let target = module_path!();
        let expected = [
            ("ERROR".to_owned(), format!("{target}: the disk is full bookie=\"b-1\" free=0")),
            ("WARN".to_owned(), format!("{target}: again (5 times)")),
        ];
        assert_eq!(told, expected);
        for n in 0..1_000 {
            recent.keep(n, Level::WARN, "é".repeat(usize::try_from(n).expect("small")));
        }
        let told = recent.events();
        assert_eq!((told.len(), told[0].at_ms), (EVENTS_MAX, 800));
    }
}
