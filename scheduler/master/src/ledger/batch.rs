//! Changes to services, jobs and records that take effect together or not at all. `shoal apply` commits a file this way.

use serde::{Deserialize, Serialize};
use shoal_api::service::Deployed;
use shoal_builtin::services::{self, Moment};
use shoal_builtin::{Jobs, JobsCommand, Services, ServicesCommand, jobs};
use shoal_ledger::records::{Records, Transaction};
use shoal_ledger::{ModuleNumber, Proto};

use super::apply::Applier;
use super::refusal::Refused;
use super::state::{Outcome, State};

/// The module number of a batch. The module has no tables.
pub(crate) const BATCH_MODULE: ModuleNumber = ModuleNumber(11);

/// One command of a batch. It sees the changes of the steps before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Starts a deployment.
    Services(ServicesCommand),
    /// Writes a job.
    Jobs(JobsCommand),
    /// Writes records, such as lanes.
    Records(Proto<Transaction>),
}

/// Copies of the modules with a batch applied, and the consequences that are still to be carried out.
#[derive(Debug)]
pub struct Staged {
    pub services: Services,
    pub jobs: Jobs,
    records: Records,
    deployed: Vec<Deployed>,
    of_services: Vec<services::Consequence>,
    of_jobs: Vec<jobs::Consequence>,
}

impl State {
    /// Applies a batch to copies of the modules. A dry run discards the result.
    ///
    /// # Errors
    /// The position of the first step that is refused, and the reason.
    pub fn stage(&self, steps: Vec<Step>, now: Moment) -> Result<Staged, (usize, Refused)> {
        let mut staged = Staged {
            services: self.services.clone(),
            jobs: self.jobs.clone(),
            records: self.records.clone(),
            deployed: Vec::new(),
            of_services: Vec::new(),
            of_jobs: Vec::new(),
        };
        let fleet = self.fleet();
        for (position, step) in steps.into_iter().enumerate() {
            let result = match step {
                Step::Services(command) => (staged.services)
                    .apply(now.with(&fleet), command, &mut staged.of_services)
                    .map(|deployed| staged.deployed.extend(deployed))
                    .map_err(Refused::Service),
                Step::Jobs(command) => (staged.jobs)
                    .apply(now, command, &mut staged.of_jobs)
                    .map_err(Refused::Job),
                Step::Records(Proto(writes)) => {
                    let is_applied = staged.records.apply(writes);
                    is_applied.then_some(()).ok_or(Refused::Conflict)
                }
            };
            result.map_err(|refused| (position, refused))?;
        }
        Ok(staged)
    }
}

impl Applier<'_> {
    pub(crate) fn apply_batch(&mut self, steps: Vec<Step>) -> Outcome {
        let staged = match self.state.stage(steps, self.moment()) {
            Ok(staged) => staged,
            Err((_, refused)) => return Outcome::Batch(Err(refused)),
        };
        self.state.services = staged.services;
        self.state.jobs = staged.jobs;
        self.state.records = staged.records;
        self.apply_consequences(staged.of_services);
        self.end_runs(staged.of_jobs);
        Outcome::Batch(Ok(staged.deployed))
    }
}
