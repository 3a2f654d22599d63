//! Turns readings into samples, writes them in batches, and answers queries.

use std::path::{Path, PathBuf};

use prost::Message as _;
use shoal_api::Feature;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_v1::usage_history::{AgentHistory, ServiceHistory};

use crate::batch::Batch;
use crate::limits;
use crate::reading::{Clock, Reading, minute_of};
use crate::report::Report;
use crate::store::{self, Store};
use crate::timeline::{Timeline, time_of};
use crate::window::Window;

/// The usage of one host and its services. Its methods block on the disk, and no error of the disk stops it.
///
/// It keeps only the previous reading and the unwritten samples in memory.
#[derive(Debug)]
pub struct History {
    store: Store,
    previous: Option<Reading>,
    open: Option<Batch>,
    /// Whether the last write failed.
    is_failing: bool,
}

impl History {
    /// Continues the history in a directory, which the first write creates.
    pub fn new(directory: PathBuf) -> History {
        for cause in ["write", "dropped", "crowded"] {
            counter(&catalogue::HISTORY_FAILURES, &[cause]).increment(0);
        }
        History {
            store: Store::new(directory),
            previous: None,
            open: None,
            is_failing: false,
        }
    }

    /// The size of the history in a directory.
    pub fn bytes_in(directory: &Path) -> u64 {
        store::bytes_in(directory)
    }

    /// Records the time since the previous reading, which is of the same boot. Further readings within a minute
    /// refine its sample, and cause no further write.
    pub fn record(&mut self, now: Reading) {
        let uptime = now.clock.uptime;
        if let Some(before) = &self.previous {
            if uptime < before.clock.uptime + limits::READING_PAUSE {
                return;
            }
            let batch = self
                .open
                .get_or_insert_with(|| Batch::starting(before, &now));
            if !batch.add(before, &now) {
                counter(&catalogue::HISTORY_FAILURES, &["crowded"]).increment(1);
            }
            if minute_of(uptime) - batch.header.first >= minute_of(limits::BATCH) {
                self.flush();
            }
        }
        self.previous = Some(now);
    }

    /// Writes the samples that are only in memory. After an error, the next call tries again.
    pub fn flush(&mut self) {
        if let Some(batch) = self.open.take() {
            self.store.push(&batch);
        }
        if !shoal_host::trial::level().supports(Feature::HostHistory) {
            return;
        }
        let written = self.store.write();
        if let Err(error) = &written {
            counter(&catalogue::HISTORY_FAILURES, &["write"]).increment(1);
            if !self.is_failing {
                tracing::warn!(%error, "cannot write the usage history; keeping it in memory");
            }
        }
        self.is_failing = written.is_err();
    }

    /// The history of the host, for the agent with this name.
    pub fn of_agent(&self, agent: &str, window: Window) -> AgentHistory {
        self.report(window, None).of_agent(agent)
    }

    /// This agent's part of the history of a service.
    pub fn of_service(&self, agent: &str, service: &str, window: Window) -> ServiceHistory {
        self.report(window, Some(service)).of_service(agent)
    }

    /// The latest reading counts as the window's present.
    fn report<'a>(&self, window: Window, only: Option<&'a str>) -> Report<'a> {
        let mut report = Report::new(window, only);
        let Some(latest) = &self.previous else {
            return report;
        };
        let mut timeline = Timeline::default();
        self.store.scan(|header, _| timeline.push(header));
        self.open.iter().for_each(|it| timeline.push(it.header));
        let clock = Clock {
            time: window.now,
            ..latest.clock
        };
        let epochs = timeline.epochs(clock);
        self.store.scan(|header, body| {
            if let Some(epoch) = epochs.get(&header.boot)
                && time_of(*epoch, header.last) >= window.start()
                && let Ok(batch) = Batch::decode(body)
            {
                report.add(*epoch, batch);
            }
        });
        if let Some(batch) = &self.open {
            report.add(clock.epoch(), batch.clone());
        }
        report
    }
}
