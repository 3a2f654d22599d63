//! The runs of local jobs: which one is active, how far a job is, and how a run is defined.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::Overlap;
use shoal_api::local::{LocalRun, Progress};
use shoal_api::task::{Assignment, Demand};
use shoal_api::{LaunchIndex, Prng, Resources, TaskKey, TaskSpec, Timestamp};
use shoal_site::fault::{Fault, Kind, NO_PORT};

use crate::checkpoint::{StoredState, StoredTask};
use crate::limits::HUNG_RUN;
use crate::store::Store;

/// Marks the launch numbers that the agent generates. The ledger's never reach this bit.
const OWN_LAUNCH: u64 = 1 << 63;

/// The active runs of local jobs.
///
/// # Invariants
/// - A job has at most one run, which stays in the store until it is reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalJobs {
    /// The run of each pin that has one.
    runs: BTreeMap<TaskKey, TaskKey>,
    /// The pins that an untrusted clock has paused, until the times that they missed are claimed.
    paused: BTreeSet<TaskKey>,
    /// The pins for which a scheduled time waits behind the active run.
    queued: BTreeSet<TaskKey>,
    /// The duration of each pin's longest successful run since the agent started.
    longest: BTreeMap<TaskKey, Duration>,
}

impl LocalJobs {
    pub fn recovered(state: &StoredState) -> LocalJobs {
        let runs = state.tasks.iter().filter_map(|(key, stored)| {
            let run = stored.spec().local_run()?;
            Some((run.pin.clone(), key.clone()))
        });
        LocalJobs {
            runs: runs.collect(),
            ..LocalJobs::default()
        }
    }

    pub fn run_of(&self, pin: &TaskKey) -> Option<&TaskKey> {
        self.runs.get(pin)
    }

    pub fn start_run(&mut self, pin: &TaskKey, run: &TaskKey) {
        let previous = self.runs.insert(pin.clone(), run.clone());
        debug_assert_eq!(previous, None);
    }

    pub fn finish_run(&mut self, pin: &TaskKey) {
        self.runs.remove(pin);
        self.queued.remove(pin);
    }

    /// Notes that a scheduled time waits for the active run, if there is one.
    pub fn queue_behind_run(&mut self, pin: &TaskKey) {
        if self.runs.contains_key(pin) {
            self.queued.insert(pin.clone());
        }
    }

    /// Records how long a successful run took.
    pub fn record_success(&mut self, store: &Store, pin: &TaskKey, duration: Duration) {
        self.longest.retain(|it, _| store.live(it).is_some());
        let longest = self.longest.entry(pin.clone()).or_default();
        *longest = duration.max(*longest);
    }

    /// The jobs whose run has kept a later time from starting, and has lasted for [`HUNG_RUN`] and twice as long as any
    /// successful run.
    pub fn faults(&self, store: &Store, now: Timestamp) -> impl Iterator<Item = Fault> {
        self.runs.iter().filter_map(move |(pin, run)| {
            let (job, run) = (store.live(pin)?.spec().local_job()?, store.live(run)?);
            let since = run.started()?;
            let usual = self.longest.get(pin).copied().unwrap_or_default();
            let has_skipped =
                self.stored_progress(store, pin).taken > run.spec().local_run()?.progress.taken;
            let blocks =
                job.spec.overlap != Overlap::Replace && (has_skipped || self.queued.contains(pin));
            (blocks && since + HUNG_RUN.max(2 * usual) < now).then(|| {
                let cause = format!("its run has been active since {since}");
                Fault::new(Kind::JobBlocked, job.name.as_str(), NO_PORT, &cause)
            })
        })
    }

    /// Notes that a job waits for a trusted clock.
    pub fn pause(&mut self, pin: &TaskKey) {
        self.paused.insert(pin.clone());
    }

    /// Returns whether the job was paused.
    pub fn resume(&mut self, pin: &TaskKey) -> bool {
        self.paused.remove(pin)
    }

    /// A job's progress in its newest record.
    pub fn stored_progress(&self, store: &Store, pin: &TaskKey) -> Progress {
        let reported = store[pin].progress().unwrap_or_default();
        let run = self.run_of(pin);
        let run = run.and_then(|run| store[run].spec().local_run());
        match run {
            // Times that were skipped during a run are later than that run's.
            Some(run) if run.progress.taken >= reported.taken => run.progress,
            Some(_) | None => reported,
        }
    }
}

/// A run's assignment: the pin's, with its own id and without resources, which the pin holds.
pub(crate) fn assign_run(
    pin: &StoredTask,
    (due, attempt): (Timestamp, u32),
    progress: Progress,
    rng: &mut Prng,
) -> Assignment {
    let launch = LaunchIndex(OWN_LAUNCH | (rng.next_u64() >> 1));
    let (of, pin) = (&pin.assignment, &pin.assignment.key);
    let job = of.spec.local_job().expect("the task is a pin");
    let id = job.pin.task_id(&job.name, due, attempt);
    let id = id.expect("the bound on names of jobs leaves room for it");
    let variable = |name: &str, value: String| (Arc::from(name), Arc::from(value));
    let millis = due.as_nanos().div_euclid(1_000_000);
    let mut spec = TaskSpec::clone(&of.spec);
    spec.environment.extend([
        variable("CHRONOS_JOB_RUN_TIME", millis.to_string()),
        variable("CHRONOS_JOB_RUN_ATTEMPT", attempt.to_string()),
        variable("mesos_task_id", id.to_string()),
        variable("MESOS_TASK_ID", id.to_string()),
    ]);
    spec.id = id.clone();
    spec.resources = Resources::new();
    spec.demands
        .retain(|demand| !matches!(demand, Demand::Pin(_)));
    spec.demands.push(Demand::Run(Arc::new(LocalRun {
        pin: pin.clone(),
        due,
        attempt,
        progress,
    })));
    Assignment {
        key: TaskKey {
            framework: pin.framework.clone(),
            task: id,
            launch,
        },
        spec: Arc::new(spec),
        ..Assignment::clone(of)
    }
}

/// During a cut, the run of a site job takes the image that the agent has, even with `pull = "always"`.
pub(crate) fn skip_pull(run: &mut TaskSpec) {
    if run.site().is_none() {
        return;
    }
    for demand in run.demands.iter_mut() {
        if let Demand::Image(image) = demand {
            image.fresh = false;
        }
    }
}
