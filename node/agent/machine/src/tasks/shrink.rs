//! Selects the tasks to give up when the agent restarts with fewer resources.
//!
//! Only a running process needs its resources. A task without one may be waiting for an offline restart, or for the
//! next run of a local job; it is given up if it does not fit.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::session::TaskReport;
use shoal_api::{Resources, TaskKey};

use crate::config::Config;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

impl Tasks {
    /// Whether the tasks that have not ended hold more than the agent has.
    pub fn is_overcommitted(&self, config: &Config) -> bool {
        let total = &config.info.resources;
        !total.contains(&self.allocated.non_revocable())
    }

    /// The owners without a process that do not fit beside the running ones.
    pub fn excess(&self, config: &Config, store: &Store) -> Vec<TaskKey> {
        if !self.is_overcommitted(config) {
            return Vec::new();
        }
        let (live, mut dormant) = self.holdings(store);
        let mut free = config.info.resources.clone();
        // If the running tasks do not fit, the agent refuses to start, and must leave its tasks as they are.
        let can_start = free.subtract(&live).is_ok();
        dormant.retain(|_, held| can_start && free.subtract(held).is_err());
        dormant.into_keys().collect()
    }

    /// What the live owners hold in all, and what each other owner holds.
    pub fn holdings(&self, store: &Store) -> (Resources, BTreeMap<TaskKey, Resources>) {
        let owners = self.live_owners(store);
        let (mut live, mut dormant) = (Resources::new(), BTreeMap::new());
        for (task, stored) in store.tasks.iter().filter(|(_, one)| !one.is_ended()) {
            let owner = store.owner(task);
            let sum = match owners.contains(&owner) {
                true => &mut live,
                false => dormant.entry(owner).or_default(),
            };
            sum.add(&stored.spec().resources.taken().non_revocable())
                .expect("launched tasks do not overlap");
        }
        (live, dormant)
    }

    /// Whether a hello with these reports claims resources for a task without a process.
    pub fn reports_dead_tasks(&self, store: &Store, reports: &[TaskReport]) -> bool {
        let owners = self.live_owners(store);
        let claiming = reports.iter().filter(|report| !report.state.is_terminal());
        claiming
            .map(|report| &report.assignment.key)
            .any(|task| store[task].is_ended() || !owners.contains(&store.owner(task)))
    }

    /// The owners of all tasks whose process runs or is being started.
    fn live_owners(&self, store: &Store) -> BTreeSet<TaskKey> {
        let tasks = self.all.iter().filter(|(task, runtime)| {
            matches!(
                runtime.stage,
                Stage::Writing | Stage::Requested | Stage::Running
            ) && !store.is_default_executor(task)
                && !store.is_pin(task)
        });
        tasks.map(|(task, _)| store.owner(task)).collect()
    }
}
