//! Runs the leader's scans of all services and jobs only when their inputs have changed or a deadline is due.
//!
//! A scan reads the ledger and the clocks. [`crate::State::scheduling_hash`] covers the ledger, and the scan registers each of
//! its waits in [`Deadlines`].

use std::time::Duration;

use shoal_api::{Instant, Timestamp};
use shoal_ledger::StateHash;

use super::Leader;
use super::job_pins::pin_jobs;
use super::orphans::{free_ownerless_reservations, kill_duplicate_orphans};
use super::services::sync_system_services;
use crate::replication::Replica;

/// In order: jobs are pinned according to the timers that the scan of sites starts.
const SCANS: [fn(&mut Leader, &mut Replica, &mut Deadlines); 6] = [
    |_, replica, due| sync_system_services(replica, due),
    |it, replica, due| it.migrations.supervise(replica, due),
    |_, replica, due| kill_duplicate_orphans(replica, due),
    |_, replica, _| free_ownerless_reservations(replica),
    |it, replica, due| it.edge.supervise(replica, &mut it.scheduler, due),
    |it, replica, due| pin_jobs(replica, &it.edge, due),
];

/// The inputs and the deadlines of the last run of each scan. A new leader has none.
#[derive(Debug, Default)]
pub(crate) struct Scans([Option<(StateHash, Deadlines)>; SCANS.len()]);

/// The clocks during a scan, and the earliest times at which its result can change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadlines {
    now: Instant,
    pub ledger_time: Instant,
    wall: Timestamp,
    next: Instant,
    next_wall: Option<Timestamp>,
}

impl Deadlines {
    /// Whether the monotonic clock has reached `at`. If not, the scan runs again then.
    pub fn has_passed(&mut self, at: Instant) -> bool {
        if self.now < at {
            self.next = self.next.min(at);
        }
        at <= self.now
    }

    /// As [`shoal_builtin::has_elapsed`]. The scan runs again when the wall clock reaches the end of the wait.
    pub fn has_elapsed(&mut self, start: Timestamp, wait: Duration) -> bool {
        let end = start + wait;
        if self.wall < end {
            self.next_wall = Some(self.next_wall.map_or(end, |it| it.min(end)));
        }
        shoal_builtin::has_elapsed(start, wait, self.wall)
    }

    /// Runs the scan again at this ledger time, unless it has passed.
    pub fn wake_at_ledger_time(&mut self, at: Instant) {
        if self.ledger_time < at {
            self.next = self.next.min(self.now + at.since(self.ledger_time));
        }
    }

    /// Runs the scan again in the next round, because its work is in progress.
    pub fn repeat(&mut self) {
        self.next = self.now;
    }

    /// A wall clock that was set back can end a wait, too.
    fn is_due(&self, now: Instant, wall: Timestamp) -> bool {
        self.next <= now || wall < self.wall || self.next_wall.is_some_and(|it| it <= wall)
    }
}

impl Leader {
    /// Runs the scans that are due.
    pub(super) fn scan(&mut self, replica: &mut Replica, time: Instant) {
        let mut scans = std::mem::take(&mut self.scans);
        let inputs = replica.state.scheduling_hash();
        let none = Deadlines {
            now: replica.now,
            ledger_time: time,
            wall: replica.wall,
            next: Instant::NEVER,
            next_wall: None,
        };
        for (scan, last) in SCANS.iter().zip(&mut scans.0) {
            if last
                .is_some_and(|(seen, it)| seen == inputs && !it.is_due(replica.now, replica.wall))
            {
                continue;
            }
            let (mut deadlines, submitted) = (none, replica.proposals.submitted());
            replica.stats.scans += 1;
            scan(self, replica, &mut deadlines);
            // A decision that is dropped or refused leaves the inputs unchanged.
            if replica.proposals.submitted() != submitted || !replica.proposals.has_room() {
                deadlines.repeat();
            }
            *last = Some((inputs, deadlines));
        }
        self.scans = scans;
    }
}
