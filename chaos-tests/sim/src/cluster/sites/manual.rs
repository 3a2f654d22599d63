//! An operator starts runs of a site's job at its agents, between the scheduled times.

use shoal_agent::{Input, Manual};

use super::{FIRST, Phase};
use crate::cluster::{Cluster, MASTERS};

/// Seconds from a scheduled time to the manual run. The first agent that holds the job has finished
/// the scheduled run by then, and the second may not start it yet.
const OFFSET: u64 = 5;

impl Cluster {
    /// Runs every second. In every third period, it sends a request twice to the next agent.
    pub(super) fn run_job_manually(&mut self, number: usize) {
        let Some(sites) = self
            .sites
            .as_ref()
            .filter(|it| it.phase == Phase::Operating)
        else {
            return;
        };
        let (site, seconds) = (
            &sites.all[number],
            self.queue.now().max(FIRST).since(FIRST).as_secs(),
        );
        let round = 3 * site.period.as_secs();
        if seconds % round != OFFSET
            || site.picture.has_wrong_clocks
            || !self
                .newest
                .1
                .level()
                .supports(shoal_api::Feature::Overrides)
        {
            return;
        }
        let host = site.hosts[(seconds / round) as usize % site.hosts.len()];
        let mut tasks = self.agents[host.0 - MASTERS]
            .machine
            .iter()
            .flat_map(|it| it.view().tasks);
        let pin = tasks.find(|it| {
            it.assignment
                .spec
                .local_job()
                .is_some_and(|job| job.name == site.job())
        });
        for pin in pin.iter().chain(&pin) {
            self.step_agent(
                host,
                Input::Manual(Manual::RunJob(pin.assignment.key.clone())),
            );
        }
    }
}
