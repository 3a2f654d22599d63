//! Tasks whose end or kill is withheld, and their restart backoff. `agent::offline::restart` has the policy.

use std::time::Duration;

use shoal_api::policy::RestartPolicy;
use shoal_api::{Instant, TaskKey};

use crate::io::{Io, Timer};
use crate::limits;
use crate::status::Draft;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

/// A terminal update or a kill that is withheld until the ledger confirms an earlier update.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    /// The sequence number of that update.
    pub sequence: u64,
    /// `None` if the process still runs and is to be killed.
    end: Option<Draft>,
    /// It is a standby's sidecar that has finished. It runs again in the next takeover.
    pub is_done: bool,
}

/// A task's restart backoff and failure count since the agent started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retries {
    /// The latest backoff, which ends at `until`.
    pub wait: Duration,
    pub until: Instant,
    /// The failures in the policy's window, which opened at `since`.
    failures: u32,
    since: Instant,
}

impl Retries {
    /// Counts a failure. Returns `None` if it reaches the policy's limit.
    pub fn after_failure(
        last: Option<Retries>,
        policy: &RestartPolicy,
        now: Instant,
    ) -> Option<Retries> {
        let RestartPolicy { restarts, backoff } = policy;
        // A long time without failures resets the backoff, as it does in the service scheduler.
        let recent = last.filter(|last| now < last.until + backoff.most);
        let wait = backoff.after(recent.map_or(Duration::ZERO, |last| last.wait));
        let within = restarts.limit.map(|limit| limit.within).unwrap_or_default();
        let counted = last.filter(|last| now < last.since + within);
        let (failures, since) = counted.map_or((1, now), |last| (last.failures + 1, last.since));
        let retries = Retries {
            wait,
            until: now + wait.max(limits::RESTART_HOLD),
            failures,
            since,
        };
        let may = restarts.limit.is_none_or(|limit| failures < limit.failures);
        may.then_some(retries)
    }
}

impl Tasks {
    /// Keeps a task without a process, whatever masters confirm. Only a kill ends it.
    pub fn hold_down(&mut self, io: &mut Io, task: &TaskKey, end: Draft) {
        self.finish_kill(io, task, Stage::Down);
        self[task].held = Some(Box::new(Held {
            sequence: u64::MAX,
            end: Some(end),
            is_done: false,
        }));
    }

    /// Withholds `end`, or else a kill, until the ledger has the latest update. The agent acts alone at `until`.
    pub fn hold_until(
        &mut self,
        store: &Store,
        io: &mut Io,
        task: &TaskKey,
        end: Option<Draft>,
        until: Option<Instant>,
    ) {
        let sequence = store[task].next_sequence() - 1;
        self[task].held = Some(Box::new(Held {
            sequence,
            end,
            is_done: until.is_none(),
        }));
        io.timers.set_or_stop(Timer::Held(task.clone()), until);
    }

    /// Removes a task's hold and its timer. Returns the withheld terminal update, if there is one.
    pub fn release(&mut self, io: &mut Io, task: &TaskKey) -> Option<Draft> {
        let held = self.all.get_mut(task)?.held.take()?;
        io.timers.stop(&Timer::Held(task.clone()));
        held.end
    }
}
