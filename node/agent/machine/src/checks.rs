//! Schedules the health and readiness checks of running tasks, and interprets their results.
//!
//! The rules are those of Mesos. Every later status update repeats a result, which is how it is checkpointed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::{CheckKind, Findings, Found, Pace};
use shoal_api::{Instant, TaskKey, TaskSpec};

use crate::checkpoint::StoredTask;
use crate::image::HealthTiming;
use crate::io::{Io, Output, Timer};
use crate::limits;

/// The checks and run time limits of running tasks.
///
/// # Invariants
/// - A task has a [`Timer::Check`] or a [`Timer::Completion`] only between [`Checks::start`] and [`Checks::stop`].
#[derive(Debug, Default)]
pub(crate) struct Checks {
    tasks: BTreeMap<TaskKey, Checker>,
}

/// The checks of one process.
#[derive(Debug)]
struct Checker {
    /// A task's definition changes only while it has no process.
    spec: Arc<TaskSpec>,
    /// In the order of the definition.
    health: Vec<Health>,
    /// When the checks began, and how long the process had run by then.
    began: (Instant, Duration),
    /// Consecutive failures of a continuous readiness check.
    unready: u32,
}

/// The state of one health check.
#[derive(Debug, Default)]
struct Health {
    /// Until then failures do not count, unless there was a success.
    grace: Instant,
    /// Consecutive failures.
    failures: u32,
    /// The latest result that counts.
    passed: Option<bool>,
    /// Failures in the grace period.
    early_failures: u32,
    /// Failures since the last success that were checked again before any counted.
    rechecks: u32,
    /// The settings of the image's check, which replace the task's.
    timing: Option<HealthTiming>,
}

/// A result that needs a status update.
#[derive(Debug)]
pub(crate) struct Verdict {
    pub findings: Findings,
    pub message: String,
    /// Whether a health check has reached its limit of failures.
    pub is_fatal: bool,
}

impl Verdict {
    fn new(findings: Findings, message: &str) -> Verdict {
        Verdict {
            findings,
            message: message.to_owned(),
            is_fatal: false,
        }
    }
}

/// The rest of a period that began when the process started.
fn remaining(period: Duration, ran: Duration) -> Duration {
    period.saturating_sub(ran).min(limits::CHECK_WAIT_MAX)
}

impl Checks {
    /// Starts the checks and the time limit of a process that has run for `ran`, unless they have started.
    pub fn start(&mut self, io: &mut Io, stored: &StoredTask, ran: Duration) {
        let (task, spec) = (&stored.assignment.key, &stored.assignment.spec);
        if self.tasks.contains_key(task) {
            return;
        }
        debug_assert!(!io.timers.is_set(&Timer::Completion(task.clone())));
        for (kind, (_, pace)) in spec.checks().filter_map(|it| Some((it, spec.probe(it)?))) {
            io.schedule(Timer::Check(task.clone(), kind), remaining(pace.delay, ran));
        }
        if let Some(limit) = spec.completion_time() {
            io.schedule(Timer::Completion(task.clone()), remaining(limit, ran));
        }
        let health = spec.health_checks().map(|check| Health {
            grace: io.now + remaining(check.grace, ran),
            // A restarted agent does not know which check failed, so each must pass again.
            passed: stored.findings().healthy,
            ..Health::default()
        });
        let checker = Checker {
            spec: Arc::clone(spec),
            health: health.collect(),
            began: (io.now, ran),
            unready: 0,
        };
        self.tasks.insert(task.clone(), checker);
    }

    /// Stops a task's checks and time limit, and cancels the checks in progress.
    pub fn stop(&mut self, io: &mut Io, task: &TaskKey) {
        let Some(Checker { spec, .. }) = self.tasks.remove(task) else {
            return;
        };
        for kind in spec.checks() {
            io.timers.stop(&Timer::Check(task.clone(), kind));
        }
        io.timers.stop(&Timer::Completion(task.clone()));
        if spec.checks().next().is_some() {
            io.cancel(task);
        }
    }

    /// The timing of a check, if it is active.
    fn pace(&self, task: &TaskKey, kind: CheckKind) -> Option<Pace> {
        Some(self.tasks.get(task)?.spec.probe(kind)?.1)
    }

    /// Reschedules a check that the agent could not run. The task keeps its health and its count of failures.
    pub fn retry(&self, io: &mut Io, task: &TaskKey, kind: CheckKind) {
        if let Some(pace) = self.pace(task, kind) {
            let wait = (pace.interval).clamp(limits::CHECK_WAIT_MIN, limits::CHECK_RETRY);
            io.schedule(Timer::Check(task.clone(), kind), wait);
        }
    }

    /// Replaces the settings of a health check with those of the task's image.
    pub fn adopt(&mut self, task: &TaskKey, kind: CheckKind, timing: HealthTiming) {
        if let CheckKind::Health(index) = kind
            && let Some(checker) = self.tasks.get_mut(task)
            && let Some(check) = checker.health.get_mut(usize::from(index))
        {
            let (began, ran) = checker.began;
            (check.grace, check.timing) = (began + remaining(timing.grace, ran), Some(timing));
        }
    }

    /// Takes a check's result, and schedules its next run.
    pub fn evaluate(
        &mut self,
        io: &mut Io,
        stored: &StoredTask,
        kind: CheckKind,
        found: Found,
        why: &str,
    ) -> Option<Verdict> {
        let task = &stored.assignment.key;
        let (mut wait, checker) = (self.pace(task, kind)?.interval, self.tasks.get_mut(task)?);
        let verdict = match kind {
            CheckKind::State => checker.readiness_result(stored, found, why),
            CheckKind::Health(index) => {
                let index = usize::from(index);
                let check = &mut checker.health[index];
                let is_starting =
                    check.passed.is_none() && io.now < check.grace && !found.is_good();
                let own = check.timing.map_or(wait, |it| it.interval);
                // An image's long interval must not delay the first success.
                wait = if is_starting { own.min(wait) } else { own };
                if found.is_good() {
                    checker.health_passed(stored.findings(), index, why)
                } else if is_starting {
                    check.failed_in_grace(stored, why)
                } else if checker.spec.settings().docker_rules && check.take_recheck() {
                    wait = wait.min(limits::HEALTH_RECHECK_WAIT);
                    None
                } else {
                    Some(checker.health_failed(stored.findings(), index, why))
                }
            }
        };
        // The lower bound prevents a busy loop.
        let wait = wait.clamp(limits::CHECK_WAIT_MIN, limits::CHECK_WAIT_MAX);
        io.schedule(Timer::Check(task.clone(), kind), wait);
        verdict
    }

    /// Whether a process has had its time to pass its checks.
    pub fn is_past_grace(&self, now: Instant, stored: &StoredTask) -> bool {
        let is_over = |checker: &Checker| {
            let (began, ran) = checker.began;
            ran + now.since(began) >= limits::READY_WITHIN
                && (checker.health.iter()).all(|it| it.passed.is_some() && it.grace <= now)
        };
        let checker = self.tasks.get(&stored.assignment.key);
        stored.findings().healthy == Some(false) || checker.is_some_and(is_over)
    }

    /// Asks the shell to run a check that is due.
    pub fn probe(&self, io: &mut Io, stored: &StoredTask, kind: CheckKind) {
        let task = stored.assignment.key.clone();
        debug_assert!(self.pace(&task, kind).is_some());
        io.emit(Output::Probe {
            task,
            container: stored.container,
            assignment: Arc::clone(&stored.assignment),
            kind,
        });
    }
}

impl Checker {
    /// Reports a changed result. With continuous readiness, a ready task must first fail often enough.
    fn readiness_result(
        &mut self,
        stored: &StoredTask,
        found: Found,
        why: &str,
    ) -> Option<Verdict> {
        let mut findings = stored.findings();
        let reported = findings.check.replace(found);
        if let Some(rule) = self.spec.supervision().readiness {
            let counts = reported.is_some_and(|it| rule.accepts(it)) && !rule.accepts(found);
            self.unready = if counts { self.unready + 1 } else { 0 };
            if counts && self.unready < rule.failures {
                return None;
            }
        }
        let explains = explains_checks(&stored.assignment.key) && !found.is_good();
        // The ledger keeps only a task's last message, so another update hides the cause.
        let is_hidden = explains && !why.is_empty() && stored.message() == Some("");
        let message = if found.is_good() || explains { why } else { "" };
        (reported != Some(found) || is_hidden).then(|| Verdict::new(findings, message))
    }

    /// Reports a success only if it makes the task healthy, for which all its checks must pass.
    fn health_passed(
        &mut self,
        mut findings: Findings,
        index: usize,
        why: &str,
    ) -> Option<Verdict> {
        let check = &mut self.health[index];
        (check.failures, check.rechecks, check.passed) = (0, 0, Some(true));
        let was_healthy = findings.healthy.replace(true) == Some(true);
        let is_healthy = self.health.iter().all(|it| it.passed == Some(true));
        (is_healthy && !was_healthy).then(|| Verdict::new(findings, why))
    }

    fn health_failed(&mut self, mut findings: Findings, index: usize, why: &str) -> Verdict {
        let declared = self.spec.health_checks().nth(index).expect("it was probed");
        let check = &mut self.health[index];
        let limit = check.timing.map_or(declared.failures, |it| it.failures);
        (check.passed, findings.healthy) = (Some(false), Some(false));
        check.failures += 1;
        let failures = check.failures;
        let which = match self.health.len() {
            1 => String::new(),
            _ => format!(" {}", index + 1),
        };
        let message = match limit {
            u32::MAX => format!("the health check{which} failed: {why}"),
            _ => format!("the health check{which} failed, {failures} of {limit} times: {why}"),
        };
        Verdict {
            findings,
            message,
            is_fatal: failures >= limit,
        }
    }
}

impl Health {
    /// A failure in the grace period does not count. Only failure number `REPORTED_EARLY_FAILURE` may be reported.
    fn failed_in_grace(&mut self, stored: &StoredTask, why: &str) -> Option<Verdict> {
        self.early_failures = self.early_failures.saturating_add(1);
        let findings = stored.findings();
        let is_due = self.early_failures == limits::REPORTED_EARLY_FAILURE;
        let message = format!("the health check has not passed yet: {why}");
        (is_due && findings.healthy.is_none() && explains_checks(&stored.assignment.key))
            .then(|| Verdict::new(findings, &message))
    }

    /// Whether a failure must be confirmed before it counts. Docker tolerates single failures, so the checks of Compose
    /// files have short timeouts, and one stall of a host would take all its instances out of the routes.
    fn take_recheck(&mut self) -> bool {
        let is_needed = self.passed == Some(true) && self.rechecks < limits::HEALTH_RECHECKS;
        self.rechecks += u32::from(is_needed);
        is_needed
    }
}

/// Whether a task's updates carry the output of failing checks. An external framework gets the updates that Mesos sends.
pub fn explains_checks(task: &TaskKey) -> bool {
    task.framework.as_str() == "shoal-services"
}
