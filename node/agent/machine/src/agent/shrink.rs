//! Starting with fewer resources than the recovered tasks were given.
//!
//! Only a running process holds resources. A task without one may be waiting for an offline restart, or for the next
//! run of a local job; it is given up if it does not fit.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::session::TaskReport;
use shoal_api::{Reason, Resources, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::agent::lifecycle::{Saying, Stage};
use crate::status::Minted;

impl Agent {
    /// Whether the tasks that have not ended hold more than the agent has.
    pub(crate) fn is_overcommitted(&self) -> bool {
        let total = &self.config.info.resources;
        !total.contains(&self.allocated.lasting())
    }

    /// The owners of all tasks whose process runs or is being started.
    fn live_owners(&self) -> BTreeSet<TaskKey> {
        let tasks = self.runtime.iter().filter(|(task, runtime)| {
            matches!(
                runtime.stage,
                Stage::Writing | Stage::Asked | Stage::Running
            ) && !self.store.is_stand_in(task)
                && !self.store.is_pin(task)
        });
        tasks.map(|(task, _)| self.store.owner(task)).collect()
    }

    /// What the live owners hold in all, and what each other owner holds.
    fn holdings(&self) -> (Resources, BTreeMap<TaskKey, Resources>) {
        let owners = self.live_owners();
        let (mut live, mut dormant) = (Resources::new(), BTreeMap::new());
        for (task, standing) in self.store.tasks.iter().filter(|(_, one)| !one.is_ended()) {
            let owner = self.store.owner(task);
            let sum = match owners.contains(&owner) {
                true => &mut live,
                false => dormant.entry(owner).or_default(),
            };
            sum.add(&standing.spec().resources.taken().lasting())
                .expect("launched tasks do not overlap");
        }
        (live, dormant)
    }

    /// What the tasks with a process hold.
    pub(crate) fn held_by_live_tasks(&self) -> Resources {
        self.holdings().0
    }

    /// Gives up the tasks without a process that do not fit beside the running ones.
    pub(crate) fn shed_excess(&mut self) {
        if !self.is_overcommitted() {
            return;
        }
        let (live, dormant) = self.holdings();
        let mut free = self.config.info.resources.clone();
        // The agent will refuse to start, and must leave its tasks as they are.
        if free.subtract(&live).is_err() {
            return;
        }
        for (owner, held) in dormant {
            if free.subtract(&held).is_err() {
                self.shed(&owner);
            }
        }
    }

    /// Gives up all tasks without a process. Only a master knows the reservations that they compete with.
    pub(crate) fn shed_dormant(&mut self) {
        for owner in self.holdings().1.into_keys() {
            self.shed(&owner);
        }
    }

    /// Whether a hello with these reports claims resources for a task without a process.
    pub(crate) fn reports_dead_tasks(&self, reports: &[TaskReport]) -> bool {
        let owners = self.live_owners();
        let claiming = reports.iter().filter(|report| !report.state.is_terminal());
        claiming
            .map(|report| &report.assignment.key)
            .any(|task| self.store[task].is_ended() || !owners.contains(&self.store.owner(task)))
    }

    /// Ends a task without a process, together with the tasks that it owns.
    pub(crate) fn shed(&mut self, task: &TaskKey) {
        if self.store.get(task).is_none_or(|one| one.is_ended()) {
            return;
        }
        if self.store.is_pin(task) {
            // A local job ends only after its last run is recorded.
            self.kill(self.store.fence, task, None, Saying::Nothing);
        } else if self.runtime[task].stage == Stage::Down {
            // Releases the update that says how its process ended.
            self.heard_of(task, u64::MAX);
        } else {
            let end = Minted::of(TaskState::Failed, Source::Agent, self.timestamp())
                .because(Reason::AgentRestarted)
                .saying("the agent restarted with fewer resources");
            self.end(task, end);
        }
    }
}
