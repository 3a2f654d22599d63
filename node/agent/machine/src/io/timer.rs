//! All deadlines of the state machine in one table.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::check::CheckKind;
use shoal_api::{Instant, TaskKey};

/// What a deadline is for. There is at most one of each.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The worker of lanes has a deadline.
    Lanes,
    /// Dial the next master.
    Dial,
    /// The attempt to open a session takes too long.
    Attempt,
    /// The master has been silent for too long.
    Silence,
    /// A task's oldest pending update is resent, or its batching delay ends.
    Resend(TaskKey),
    /// A task gets its next signal.
    Kill(TaskKey),
    /// The shutdown delay of a task is over, or its pre-stop hook takes too long.
    PreStop(TaskKey),
    /// A check is due.
    Check(TaskKey, CheckKind),
    /// A task reaches its maximum run time.
    Completion(TaskKey),
    /// An executor's time to subscribe ends, or a default executor's wait for the rest of a task group.
    Executor(TaskKey),
    /// The schedule of the local job with this pin is evaluated again.
    Job(TaskKey),
    /// A held task restarts locally, or its unhealthy process is stopped.
    Held(TaskKey),
    /// The site machine is due.
    Site,
    /// A phase of the host's shutdown takes too long.
    Shutdown,
    /// The lease machine is due.
    Leases,
    /// The downloads of the site job with this pin are retried.
    JobDownload(TaskKey),
    /// A service stops waiting for its dependencies after a reboot.
    BootOrder,
    /// A service stops waiting for its dependents in a shutdown.
    StopOrder,
    /// The leases from the masters are renewed.
    MasterLeases,
}

/// Deadlines, indexed by timer and by time. Timers with the same deadline fire in the order of their variants.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    at: BTreeMap<Timer, Instant>,
    order: BTreeSet<(Instant, Timer)>,
}

impl Timers {
    /// Sets or moves a deadline.
    pub fn set(&mut self, timer: Timer, at: Instant) {
        self.stop(&timer);
        self.at.insert(timer.clone(), at);
        self.order.insert((at, timer));
    }

    pub fn is_set(&self, timer: &Timer) -> bool {
        self.at.contains_key(timer)
    }

    pub fn stop(&mut self, timer: &Timer) {
        if let Some((timer, at)) = self.at.remove_entry(timer) {
            self.order.remove(&(at, timer));
        }
    }

    /// Takes the earliest deadline that is not after `now`.
    pub fn expired(&mut self, now: Instant) -> Option<Timer> {
        let (at, _) = self.order.first()?;
        if *at > now {
            return None;
        }
        let (_, timer) = self.order.pop_first()?;
        self.at.remove(&timer);
        Some(timer)
    }

    /// The earliest deadline.
    pub fn next(&self) -> Option<Instant> {
        self.order.first().map(|(at, _)| *at)
    }

    pub fn set_or_stop(&mut self, timer: Timer, at: Option<Instant>) {
        match at {
            Some(at) => self.set(timer, at),
            None => self.stop(&timer),
        }
    }
}
