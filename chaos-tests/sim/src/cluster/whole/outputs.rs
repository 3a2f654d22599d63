//! Agents that return the output of job runs. Every run has written something.

use std::time::Duration;

use shoal_builtin::jobs::OutputRow;
use shoal_controllers::outputs::Outputs;

use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::invariants::Fact;

impl Simulated for Outputs {
    fn perform(world: &mut Cluster, batch: Self::Effect, tasks: &mut Tasks<Self::Report>) {
        let mut report = Vec::new();
        for (run, task) in batch {
            world.count_effect("output fetches");
            world.tell(&Fact::OutputRequested(run, world.queue.now()));
            let mut output = OutputRow::default();
            // Some agents stay silent until the faults end.
            let is_silent = world.injects(if run.number % 4 == 1 { 1000 } else { 200 });
            if !is_silent {
                output.stdout.text = task.as_str().into();
            }
            let is_read = !is_silent || world.bug == Some(Bug::SilentAgentHasNoOutput);
            report.push((run, is_read.then_some(output)));
        }
        tasks.spawn(world, Duration::from_secs(2), |_| report);
    }
}
