//! Controls the log level at runtime: the configured filter, and temporary verbosity levels as in
//! Mesos.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{Registry, reload};

use super::LogFilter;

static PROCESS: OnceLock<Log> = OnceLock::new();

/// A handle that changes this process's log filter at runtime. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Log {
    filter: reload::Handle<Targets, Registry>,
    wanted: Arc<Mutex<Wanted>>,
}

/// The current log settings.
#[derive(Debug)]
struct Wanted {
    configured: LogFilter,
    /// The Mesos verbosity: 0 is the configured filter, 1 adds details, and more adds everything.
    level: u32,
    /// Counts the calls of `set_level`, so that only the latest call's timer resets the level.
    set: u64,
}

impl Log {
    pub(super) fn new(filter: reload::Handle<Targets, Registry>, configured: LogFilter) -> Log {
        let wanted = Wanted {
            configured,
            level: 0,
            set: 0,
        };
        Log {
            filter,
            wanted: Arc::new(Mutex::new(wanted)),
        }
    }

    /// The handle of this process, once logging has started.
    pub fn of_process() -> Option<&'static Log> {
        PROCESS.get()
    }

    /// Makes this the handle of the process, unless there already is one.
    pub(super) fn install(&self) {
        drop(PROCESS.set(self.clone()));
    }

    fn wanted(&self) -> MutexGuard<'_, Wanted> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the configured filter. A temporary verbosity stays in effect.
    pub fn set_filter(&self, filter: &LogFilter) {
        let mut wanted = self.wanted();
        wanted.configured = filter.clone();
        self.apply(&wanted);
    }

    /// The current Mesos verbosity.
    pub fn level(&self) -> u32 {
        self.wanted().level
    }

    /// Sets the Mesos verbosity for `time`. The latest call wins. Source: Mesos, `/logging/toggle`.
    pub fn set_level(&self, level: u32, time: Duration) {
        let mut wanted = self.wanted();
        wanted.level = level;
        wanted.set += 1;
        self.apply(&wanted);
        let set = wanted.set;
        drop(wanted);
        tracing::info!(level, ?time, "the log says more than is configured");
        if level > 0 {
            let log = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(time).await;
                log.end_level(set);
            });
        }
    }

    fn end_level(&self, set: u64) {
        let mut wanted = self.wanted();
        if wanted.set == set {
            wanted.level = 0;
            self.apply(&wanted);
        }
    }

    fn apply(&self, wanted: &Wanted) {
        let targets = match wanted.level {
            0 => wanted.configured.targets(),
            1 => wanted.configured.at_least(LevelFilter::DEBUG),
            2.. => wanted.configured.at_least(LevelFilter::TRACE),
        };
        // An error means that the subscriber was dropped.
        drop(self.filter.reload(targets));
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    /// Advances the clock, and lets the woken tasks run.
    async fn pass(time: Duration) {
        tokio::task::yield_now().await;
        tokio::time::advance(time).await;
        tokio::task::yield_now().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_level_holds_for_its_time_and_the_newest_counts() {
        let _exclusive = super::super::CALLSITES.lock().await;
        let filter = LogFilter::parse("warn,gossip=off").unwrap();
        let (_layer, handle) = reload::Layer::new(filter.targets());
        let log = Log::new(handle, filter);
        let says = |part: &str, level: &Level| {
            let seen = log.filter.with_current(|t| t.would_enable(part, level));
            seen.expect("the log is there")
        };
        let minute = Duration::from_secs(60);
        log.set_level(1, minute);
        assert_eq!(log.level(), 1);
        for part in ["shoal_node::gossip", "shoal_master::lead"] {
            assert!(says(part, &Level::DEBUG) && !says(part, &Level::TRACE));
        }
        assert!(
            !says("hyper", &Level::INFO),
            "others' lines stay as they are"
        );
        log.set_level(2, minute * 2);
        pass(minute + Duration::from_secs(1)).await;
        assert_eq!(log.level(), 2, "the end of the older one changes nothing");
        log.set_filter(&LogFilter::parse("error").unwrap());
        assert!(says("shoal_node::api", &Level::TRACE), "it holds on");
        pass(minute).await;
        assert_eq!(log.level(), 0);
        assert!(!says("shoal_node::api", &Level::WARN) && says("shoal_node::api", &Level::ERROR));
    }
}
