//! Decides which of a member's own processes keep failing. The takeover rule does not count those.

use std::collections::BTreeMap;

use shoal_api::Instant;

use crate::limits;
use crate::machine::Local;
use crate::note::{Process, State};
use crate::plan::Plan;

/// The recent history of the processes of movable services.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// Of each active process, by task id.
    active: BTreeMap<String, History>,
    /// Of the instance that last ended in a failure, by service. Masters may launch its successor here, which inherits it.
    ended: BTreeMap<String, History>,
}

#[derive(Clone, Debug)]
struct History {
    service: String,
    configured: i64,
    is_standby: bool,
    state: State,
    /// When it entered that state.
    since: Instant,
    /// Whether it should have been healthy at the last look.
    is_overdue: bool,
    /// Its exits since it was last stable. An exit after failed checks counts twice.
    exits: u32,
}

impl History {
    fn new(now: Instant, process: &Process) -> History {
        History {
            service: process.service.clone(),
            configured: process.configured,
            is_standby: process.is_standby,
            state: State::Starting,
            since: now,
            is_overdue: false,
            exits: 0,
        }
    }

    fn enter(&mut self, now: Instant, state: State) {
        if state != self.state && state == State::Restarting {
            self.exits = self.exits.saturating_add(1 + u32::from(self.is_overdue));
        }
        (self.state, self.since) = (state, now);
    }

    fn observe(&mut self, now: Instant, process: &Process, fails_checks: bool) {
        let state = process.state();
        if state != self.state || !process.lease_wait.is_empty() {
            self.enter(now, state);
        }
        self.is_overdue =
            fails_checks || (state == State::Starting && self.since + limits::START_WITHIN <= now);
    }
}

impl Failures {
    /// Sets [`Process::is_failing`] in `local`.
    pub fn mark(&mut self, now: Instant, plan: &Plan, local: &mut Local) {
        let stable_after = |id: &str| {
            let service = plan
                .services
                .iter()
                .find(|it| it.id == id && it.is_movable)?;
            Some(
                service
                    .takeover_after()
                    .saturating_mul(limits::STABLE_FACTOR),
            )
        };
        self.ended
            .retain(|id, it| Some(now.since(it.since)) < stable_after(id));
        let mut earlier = std::mem::take(&mut self.active);
        for process in &mut local.processes {
            process.is_failing = false;
            let Some(stable) =
                stable_after(&process.service).filter(|_| process.state().is_active())
            else {
                continue;
            };
            let own = earlier.remove(&process.task);
            let known = own
                .or_else(|| (!process.is_standby).then(|| self.ended.remove(&process.service))?);
            let mut history = known
                .filter(|it| it.configured == process.configured)
                .unwrap_or_else(|| History::new(now, process));
            history.observe(now, process, local.failing_checks.contains(&process.task));
            if history.state == State::Healthy && now.since(history.since) >= stable {
                history.exits = 0;
            }
            process.is_failing = history.is_overdue || history.exits >= limits::FAILING_EXITS;
            self.active.insert(process.task.clone(), history);
        }
        for mut history in earlier.into_values() {
            if !history.is_standby && (history.is_overdue || history.state == State::Restarting) {
                history.enter(now, State::Restarting);
                self.ended.insert(history.service.clone(), history);
            }
        }
    }
}
