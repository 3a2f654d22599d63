//! Where a task is found that is in networks of its own: part of all that is said of it while it runs.

use std::sync::Arc;

use shoal_api::check::Findings;
use shoal_api::network::{Attached, Joined};
use shoal_api::{Source, TaskKey};

use crate::machine::Agent;

impl Agent {
    /// A task that is about to be seen running is in these.
    pub(crate) fn joined(&mut self, task: &TaskKey, networks: Vec<Joined>) {
        if let Some(runtime) = self.runtime.get_mut(task) {
            runtime.networks = networks;
        }
    }

    /// The networks that a task has for itself, with its addresses in them.
    pub fn networks_of(&self, task: &TaskKey) -> &[Joined] {
        let runtime = self.runtime.get(task);
        runtime.map_or(&[], |runtime| &runtime.networks)
    }

    /// The source of an update with what is part of all that follows once it is known: what checks found, and where the
    /// task is.
    pub(crate) fn complete(&self, task: &TaskKey, source: Source) -> Source {
        let findings = match source {
            Source::Executor => self.findings(task),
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
            // An earlier life of the agent may have said it.
            [] => self.book.tasks[task]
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
