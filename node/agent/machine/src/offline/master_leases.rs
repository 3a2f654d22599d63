//! Tracks the requests for the leases that masters grant.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::session::LeaseRenewal;
use shoal_api::{Instant, TaskKey};

use crate::io::{Io, Timer};
use crate::limits::{LEASE_PATIENCE_DIVISOR, LEASE_RENEWALS};
use crate::store::Store;
use crate::tasks::Tasks;

/// The tasks that need such a lease. None of it is checkpointed, because the keeper has the deadlines.
#[derive(Debug, Default)]
pub(crate) struct MasterLeases {
    tasks: BTreeSet<TaskKey>,
    due: Instant,
    /// When the oldest unanswered request of this session was sent.
    unanswered: Option<Instant>,
}

/// What the agent does for its leases.
#[derive(Debug)]
pub(crate) enum Step {
    Request(LeaseRenewal),
    /// Its master may be cut off from the others.
    ChangeMaster,
}

pub(crate) fn duration_of(store: &Store, task: &TaskKey) -> Option<Duration> {
    store.get(task)?.spec().supervision().lease
}

impl MasterLeases {
    pub fn recovered(store: &Store) -> MasterLeases {
        let tasks = store.keys().filter(|it| duration_of(store, it).is_some());
        MasterLeases {
            tasks: tasks.cloned().collect(),
            ..MasterLeases::default()
        }
    }

    /// Notes that a task waits to start.
    pub fn add(&mut self, store: &Store, task: &TaskKey) {
        if duration_of(store, task).is_some() {
            self.tasks.insert(task.clone());
            self.due = Instant::ZERO;
        }
    }

    pub fn answered(&mut self) {
        self.unanswered = None;
    }

    pub fn session_opened(&mut self) {
        (self.due, self.unanswered) = (Instant::ZERO, None);
    }

    /// Call it only during a session.
    pub fn next(&mut self, store: &Store, tasks: &Tasks, io: &mut Io) -> Option<Step> {
        (self.tasks).retain(|it| tasks.get(it).is_some_and(|it| it.stage.may_have_process()));
        let Some(shortest) = self
            .tasks
            .iter()
            .filter_map(|it| duration_of(store, it))
            .min()
        else {
            self.unanswered = None;
            return None;
        };
        if io.now < self.due {
            return None;
        }
        if *self.unanswered.get_or_insert(io.now) + shortest / LEASE_PATIENCE_DIVISOR <= io.now {
            return Some(Step::ChangeMaster);
        }
        self.due = io.now + shortest / LEASE_RENEWALS;
        io.timers.set(Timer::MasterLeases, self.due);
        let (sent, tasks) = (io.now, self.tasks.iter().cloned().collect());
        Some(Step::Request(LeaseRenewal { sent, tasks }))
    }
}
