//! Streams the log to clients that follow it over the API.
//!
//! A filter at the most verbose level of any follower comes first, so unwanted lines are never
//! formatted. It is independent of the node's own log filter.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use serde_json::{Value, json};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Filter};

use super::LogFilter;
use super::json::Told;
use crate::telemetry::limits;

/// Levels, from none to all.
const LEVELS: [LevelFilter; 6] = [
    LevelFilter::OFF,
    LevelFilter::ERROR,
    LevelFilter::WARN,
    LevelFilter::INFO,
    LevelFilter::DEBUG,
    LevelFilter::TRACE,
];

static TAIL: LazyLock<Tail> = LazyLock::new(|| Tail {
    lines: broadcast::channel(limits::LOG_LINES).0,
    followers: Mutex::new([0; LEVELS.len()]),
    most: AtomicU8::new(0),
});

/// The followers of this process's log.
#[derive(Debug)]
struct Tail {
    lines: broadcast::Sender<Arc<Line>>,
    /// The number of followers per maximum level.
    followers: Mutex<[usize; LEVELS.len()]>,
    /// The most verbose level of any follower, as an index into [`LEVELS`].
    most: AtomicU8,
}

impl Tail {
    fn most(&self) -> LevelFilter {
        LEVELS[usize::from(self.most.load(Ordering::Relaxed))]
    }

    fn count(&self, level: LevelFilter, change: impl Fn(usize) -> usize) {
        let mut followers = self
            .followers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let place = LEVELS.iter().position(|known| *known == level);
        let place = place.expect("all levels are there");
        followers[place] = change(followers[place]);
        let most = followers.iter().rposition(|count| *count > 0).unwrap_or(0);
        let most = u8::try_from(most).expect("there are few levels");
        let before = self.most.swap(most, Ordering::Relaxed);
        drop(followers);
        if before != most {
            tracing::callsite::rebuild_interest_cache();
        }
    }
}

/// A line of the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    level: Level,
    target: &'static str,
    /// `type` (`log`), `time` in seconds, `level`, `target`, `message` and `fields`.
    pub document: Value,
}

/// An item that a follower receives.
#[derive(Clone, Debug)]
pub enum Followed {
    /// A line.
    Line(Arc<Line>),
    /// The follower lagged, and missed this many lines of any level.
    Missed(u64),
}

/// A subscription to new log lines. Up to [`limits::LOG_LINES`] are queued.
#[derive(Debug)]
pub struct Follower {
    lines: broadcast::Receiver<Arc<Line>>,
    wanted: Targets,
    most: LevelFilter,
}

/// Follows the log.
pub fn follow(filter: &LogFilter) -> Follower {
    let lines = TAIL.lines.subscribe();
    let most = filter.most();
    TAIL.count(most, |count| count + 1);
    Follower {
        lines,
        wanted: filter.targets(),
        most,
    }
}

impl Follower {
    /// Waits for the next line that passes its filter.
    pub async fn next(&mut self) -> Followed {
        loop {
            match self.lines.recv().await {
                Ok(line) if self.wanted.would_enable(line.target, &line.level) => {
                    return Followed::Line(line);
                }
                Ok(_) => {}
                Err(RecvError::Lagged(missed)) => return Followed::Missed(missed),
                Err(RecvError::Closed) => unreachable!("the log lasts as long as the process"),
            }
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        TAIL.count(self.most, |count| count - 1);
    }
}

/// Passes lines on to the followers.
#[derive(Debug)]
pub(super) struct Teller;

impl<S: Subscriber> Layer<S> for Teller {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut told = Told::default();
        event.record(&mut told);
        let metadata = event.metadata();
        let mut document = json!({
            "type": "log",
            "time": crate::clock::calendar().as_seconds(),
            "level": metadata.level().as_str().to_lowercase(),
            "target": metadata.target(),
            "message": told.message,
            "fields": told.fields,
        });
        if document.to_string().len() > limits::LOG_LINE_BYTES {
            let message: String = told
                .message
                .chars()
                .take(limits::LOG_LINE_BYTES / 4)
                .collect();
            document["message"] = message.into();
            document["fields"] = json!({ "cut": true });
        }
        let line = Line {
            level: *metadata.level(),
            target: metadata.target(),
            document,
        };
        // The last follower may have just disconnected.
        let _nobody = TAIL.lines.send(Arc::new(line));
    }
}

/// The filter that passes the levels that any follower wants.
#[derive(Debug)]
pub(super) struct Wanted;

impl<S> Filter<S> for Wanted {
    fn enabled(&self, metadata: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        *metadata.level() <= TAIL.most()
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        match *metadata.level() <= TAIL.most() {
            true => Interest::always(),
            false => Interest::never(),
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(TAIL.most())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt;

    // A single test, because the log and its cached filters are global to the process.
    #[tokio::test]
    async fn a_follower_gets_what_it_wants_and_is_told_what_it_missed() {
        let _exclusive = super::super::CALLSITES.lock().await;
        let subscriber = tracing_subscriber::registry().with(Teller.with_filter(Wanted));
        let _guard = tracing::subscriber::set_default(subscriber);
        let mut all = follow(&LogFilter::parse("trace").unwrap());
        let mut few = follow(&LogFilter::parse("off,shoal_node::log=warn").unwrap());
        tracing::debug!(count = 3_u64, "a detail");
        tracing::warn!("a warning");
        tracing::warn!(target: "elsewhere", "not for few");
        let Followed::Line(line) = all.next().await else {
            panic!("nothing was missed");
        };
        assert_eq!(line.document["message"], "a detail");
        assert_eq!(line.document["fields"]["count"], 3);
        assert_eq!(line.document["level"], "debug");
        let Followed::Line(line) = few.next().await else {
            panic!("nothing was missed");
        };
        assert_eq!(line.document["message"], "a warning");
        for _ in 0..limits::LOG_LINES + 5 {
            tracing::error!("flood");
        }
        tracing::error!("{}", "x".repeat(10 * limits::LOG_LINE_BYTES));
        let Followed::Missed(missed) = few.next().await else {
            panic!("it was too slow");
        };
        assert!(missed >= 6, "{missed}");
        let mut last = None;
        for _ in 0..limits::LOG_LINES {
            last = Some(few.next().await);
        }
        let Some(Followed::Line(line)) = last else {
            panic!("the rest is there");
        };
        assert!(line.document.to_string().len() <= limits::LOG_LINE_BYTES);
        assert_eq!(line.document["fields"]["cut"], true);
        drop(all);
        drop(few);
        assert!(!tracing::enabled!(Level::ERROR), "nobody wants anything");
    }
}
