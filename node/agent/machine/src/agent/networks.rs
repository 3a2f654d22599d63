//! Where a task is found that is in networks of its own: part of all that is said of it while it runs.

use std::sync::Arc;

use shoal_api::check::Findings;
use shoal_api::network::{Attached, Joined};
use shoal_api::{Source, TaskKey};

use crate::agent::Agent;

impl Agent {
    /// A task that is about to be seen running is in these.
    pub(crate) fn joined(&mut self, task: &TaskKey, networks: Vec<Joined>) {
        if let Some(runtime) = self.runtime.get_mut(task) {
            runtime.networks = networks;
        }
    }

    /// A task's container networks, with its addresses in them.
    pub fn networks_of(&self, task: &TaskKey) -> &[Joined] {
        let runtime = self.runtime.get(task);
        runtime.map_or(&[], |runtime| &runtime.networks)
    }

    /// Adds the check results and the addresses, which every update repeats once they are known.
    pub(crate) fn complete(&self, task: &TaskKey, source: Source) -> Source {
        let findings = match source {
            Source::Executor => self.store[task].findings(),
            Source::Checked(findings) => findings,
            Source::Master
            | Source::Agent
            | Source::Told(_)
            | Source::Attached(_)
            | Source::Ran(_)
            | Source::Measured(_)
            | Source::Process(_) => return source,
        };
        let networks = match &self.runtime[task].networks[..] {
            // The task may have joined before the agent restarted.
            [] => self.store[task]
                .latest()
                .map_or(&[][..], |latest| latest.source.networks()),
            known => known,
        };
        if !networks.is_empty() {
            let networks = networks.to_vec();
            return Source::Attached(Arc::new(Attached { findings, networks }));
        }
        match findings == Findings::default() {
            true => source,
            false => Source::Checked(findings),
        }
    }
}
