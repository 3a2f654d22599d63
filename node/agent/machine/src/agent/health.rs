//! Checks of running tasks: when each is due, and what a result means.
//!
//! Source: facts 13, which are Mesos' rules. What a check found is part of every later update of its
//! task, and so on disk with it.

use std::time::Duration;

use shoal_api::check::{CheckKind, Findings, Found, Pace, Probe};
use shoal_api::{Instant, Reason, Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::agent::lifecycle::{Runtime, Saying, Stage};
use crate::checkpoint::Record;
use crate::image::HealthTiming;
use crate::io::{Output, Timer};
use crate::limits;
use crate::status::Minted;

/// What the checks of a running task are at.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    /// Its health checks, in order.
    health: Vec<Look>,
    /// When the checks began, and how long the process had run by then.
    began: (Instant, Duration),
    /// Consecutive failures of a continuous readiness check.
    unready: u32,
}

/// What a health check is at.
#[derive(Clone, Copy, Debug)]
struct Look {
    /// Until then failures do not count, unless there was a success.
    grace: Instant,
    /// Failures in a row.
    failures: u32,
    /// What it found last, once that counts.
    good: Option<bool>,
    /// Failures in the grace period.
    early_failures: u32,
    /// Failures since the last success that were checked again before any counted.
    rechecks: u32,
    /// The settings of the image's check, which replace the task's.
    timing: Option<HealthTiming>,
}

impl Agent {
    /// A task's process runs: its checks and its time begin, or go on after a restart of the agent.
    pub(crate) fn begin_watch(&mut self, task: &TaskKey, since: Timestamp) {
        let ran = self.timestamp().as_nanos().saturating_sub(since.as_nanos());
        let ran = Duration::from_nanos(u64::try_from(ran).unwrap_or(0));
        let healthy = self.store[task].findings().healthy;
        let spec = self.store[task].spec();
        let delay = |kind| spec.probe(kind).map(|(_, pace)| (kind, pace.delay));
        let delays: Vec<(CheckKind, Duration)> = spec.checks().filter_map(delay).collect();
        let health = spec.health_checks().map(|check| {
            let grace = check.grace.saturating_sub(ran).min(limits::CHECK_WAIT_MAX);
            Look {
                grace: self.io.now + grace,
                failures: 0,
                // Which of several was bad is not known after a restart: each has to be good again.
                good: healthy,
                early_failures: 0,
                rechecks: 0,
                timing: None,
            }
        });
        let health = health.collect();
        let most = spec.completion_time();
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        if runtime.watch.is_some() || runtime.kill.is_some() {
            return;
        }
        runtime.watch = Some(Watch {
            health,
            began: (self.io.now, ran),
            unready: 0,
        });
        for (kind, delay) in delays {
            let at = self.io.now + delay.saturating_sub(ran).min(limits::CHECK_WAIT_MAX);
            self.io.timers.set(Timer::Check(task.clone(), kind), at);
        }
        if let Some(most) = most {
            let left = most.saturating_sub(ran).min(limits::CHECK_WAIT_MAX);
            self.io.schedule(Timer::Completion(task.clone()), left);
        }
    }

    /// A task ends or is to end: nobody looks at it any more.
    pub(crate) fn end_watch(&mut self, task: &TaskKey) {
        let standing = self.store.get(task);
        let checks = standing.map(|standing| standing.spec().checks().collect());
        let checks: Vec<CheckKind> = checks.unwrap_or_default();
        for kind in &checks {
            self.io.timers.stop(&Timer::Check(task.clone(), *kind));
        }
        self.io.timers.stop(&Timer::Completion(task.clone()));
        let runtime = self.runtime.get_mut(task);
        let watched = runtime.is_some_and(|runtime| runtime.watch.take().is_some());
        if watched && !checks.is_empty() {
            self.io.cancel(task);
        }
    }

    /// A check is due.
    pub(crate) fn check_due(&mut self, task: &TaskKey, kind: CheckKind) {
        if self.watched(task, kind).is_none() {
            return;
        }
        let standing = &self.store[task];
        self.io.emit(Output::Probe {
            task: task.clone(),
            container: standing.container,
            assignment: standing.assignment.clone(),
            kind,
        });
    }

    /// A check of a task whose checks go on.
    fn watched(&self, task: &TaskKey, kind: CheckKind) -> Option<(&Probe, Pace)> {
        let runtime = self.runtime.get(task)?;
        if runtime.stage != Stage::Running || runtime.watch.is_none() {
            return None;
        }
        self.store[task].spec().probe(kind)
    }

    /// What a check found.
    pub(crate) fn probed(&mut self, task: &TaskKey, kind: CheckKind, found: Found, why: &str) {
        let Some((_, pace)) = self.watched(task, kind) else {
            return;
        };
        let interval = match kind {
            CheckKind::State => pace.interval,
            CheckKind::Health(place) => {
                let (now, look) = (self.io.now, self.look(task, place));
                let is_starting = look.good.is_none() && now < look.grace && !found.is_good();
                let own = look.timing.map_or(pace.interval, |it| it.interval);
                // An image's long interval must not delay the first success.
                if is_starting {
                    own.min(pace.interval)
                } else {
                    own
                }
            }
        };
        // A check without a pause would do nothing else.
        let wait = interval.clamp(limits::CHECK_WAIT_MIN, limits::CHECK_WAIT_MAX);
        self.io.schedule(Timer::Check(task.clone(), kind), wait);
        match kind {
            CheckKind::State => self.state_found(task, found, why),
            CheckKind::Health(place) if found.is_good() => self.health_good(task, place, why),
            CheckKind::Health(place) if self.needs_recheck(task, place) => {
                self.look(task, place).rechecks += 1;
                let at = self.io.now + wait.min(limits::HEALTH_RECHECK_WAIT);
                self.io.timers.set(Timer::Check(task.clone(), kind), at);
            }
            CheckKind::Health(place) => self.health_bad(task, place, why),
        }
    }

    /// Whether a failure must be confirmed before it counts. Docker tolerates single failures, so the checks of Compose
    /// files have short timeouts, and one stall of a host would take all its instances out of the routes.
    fn needs_recheck(&mut self, task: &TaskKey, place: u8) -> bool {
        let look = *self.look(task, place);
        self.store[task].spec().settings().docker_rules
            && look.good == Some(true)
            && look.rechecks < limits::HEALTH_RECHECKS
    }

    /// The agent could not run a check. The task keeps its health and its count of failures.
    pub(crate) fn not_probed(&mut self, task: &TaskKey, kind: CheckKind) {
        if let Some((_, pace)) = self.watched(task, kind) {
            let wait = (pace.interval).clamp(limits::CHECK_WAIT_MIN, limits::CHECK_RETRY);
            self.io.schedule(Timer::Check(task.clone(), kind), wait);
        }
    }

    /// Replaces the settings of a health check with those of the task's image.
    pub(crate) fn adopt_timing(&mut self, task: &TaskKey, kind: CheckKind, timing: HealthTiming) {
        if let CheckKind::Health(place) = kind
            && self.watched(task, kind).is_some()
        {
            let (began, ran) = self.watch(task).began;
            let look = self.look(task, place);
            look.grace = began + timing.grace.saturating_sub(ran).min(limits::CHECK_WAIT_MAX);
            look.timing = Some(timing);
        }
    }

    fn state_found(&mut self, task: &TaskKey, found: Found, why: &str) {
        let findings = self.store[task].findings();
        if self.stays_ready(task, findings.check, found) {
            return;
        }
        let explains = explains_checks(task) && !found.is_good();
        // The ledger keeps only a task's last message, so another update hides the cause.
        let is_hidden = explains && !why.is_empty() && self.last_message(task) == Some("");
        if findings.check != Some(found) || is_hidden {
            let findings = Findings {
                check: Some(found),
                ..findings
            };
            let message = if found.is_good() || explains { why } else { "" };
            self.say_found(task, findings, Reason::CheckStatusUpdated, message);
        }
    }

    /// Counts the failures of a continuous readiness check. Returns whether there are too few to report this one.
    fn stays_ready(&mut self, task: &TaskKey, reported: Option<Found>, found: Found) -> bool {
        let Some(rule) = self.store[task].spec().supervision().readiness else {
            return false;
        };
        let counts = reported.is_some_and(|it| rule.accepts(it)) && !rule.accepts(found);
        let limit = rule.failures;
        let watch = self.watch(task);
        watch.unready = if counts { watch.unready + 1 } else { 0 };
        counts && watch.unready < limit
    }

    /// Told once, and again after failures.
    fn health_good(&mut self, task: &TaskKey, place: u8, warning: &str) {
        let findings = self.store[task].findings();
        let look = self.look(task, place);
        (look.failures, look.rechecks, look.good) = (0, 0, Some(true));
        let healthy = self.healthy(task);
        if healthy == Some(true) && findings.healthy != healthy {
            let findings = Findings {
                healthy,
                ..findings
            };
            self.say_found(task, findings, Reason::HealthCheckStatusUpdated, warning);
        }
    }

    fn health_bad(&mut self, task: &TaskKey, place: u8, why: &str) {
        let findings = self.store[task].findings();
        let spec = self.store[task].spec();
        let count = spec.health_checks().count();
        let check = spec.health_checks().nth(usize::from(place));
        let most = check.expect("it was probed").failures;
        let now = self.io.now;
        let look = self.look(task, place);
        if look.good.is_none() && now < look.grace {
            look.early_failures = look.early_failures.saturating_add(1);
            let is_due = look.early_failures == limits::REPORTED_EARLY_FAILURE;
            if is_due && findings.healthy.is_none() && explains_checks(task) {
                let message = format!("the health check has not passed yet: {why}");
                self.say_found(task, findings, Reason::HealthCheckStatusUpdated, &message);
            }
            return;
        }
        let most = look.timing.map_or(most, |it| it.failures);
        look.good = Some(false);
        look.failures += 1;
        let failures = look.failures;
        let findings = Findings {
            healthy: Some(false),
            ..findings
        };
        let which = match count {
            1 => String::new(),
            _ => format!(" {}", place + 1),
        };
        let message = match most {
            u32::MAX => format!("the health check{which} failed: {why}"),
            _ => format!("the health check{which} failed, {failures} of {most} times: {why}"),
        };
        self.say_found(task, findings, Reason::HealthCheckStatusUpdated, &message);
        if failures >= most {
            self.kill_or_hold(task);
        }
    }

    /// Whether a process has had its time to pass its checks.
    pub(crate) fn is_past_grace(&self, task: &TaskKey) -> bool {
        let is_over = |watch: &Watch| {
            let (began, ran) = watch.began;
            ran + self.io.now.since(began) >= limits::READY_WITHIN
                && watch
                    .health
                    .iter()
                    .all(|look| look.good.is_some() && look.grace <= self.io.now)
        };
        self.store[task].findings().healthy == Some(false)
            || self.runtime[task].watch.as_ref().is_some_and(is_over)
    }

    /// By all health checks; `None` before each has said something that counts.
    fn healthy(&self, task: &TaskKey) -> Option<bool> {
        let watch = self
            .runtime
            .get(task)
            .and_then(|runtime| runtime.watch.as_ref());
        let mut all = watch.into_iter().flat_map(|watch| &watch.health);
        all.try_fold(true, |healthy, look| Some(healthy && look.good?))
    }

    fn watch(&mut self, task: &TaskKey) -> &mut Watch {
        let watch = self
            .runtime
            .get_mut(task)
            .and_then(|runtime| runtime.watch.as_mut());
        watch.expect("the caller found it watched")
    }

    fn look(&mut self, task: &TaskKey, place: u8) -> &mut Look {
        &mut self.watch(task).health[usize::from(place)]
    }

    fn say_found(&mut self, task: &TaskKey, findings: Findings, reason: Reason, message: &str) {
        let source = Source::Checked(findings);
        let minted = Minted::of(TaskState::Running, source, self.timestamp())
            .because(reason)
            .saying(message);
        self.mint(task, minted);
    }

    /// A task ran for as long as it may: it fails. A job's run gets its grace period. As in Mesos, the task of an
    /// external framework gets none.
    pub(crate) fn completion_due(&mut self, task: &TaskKey) {
        let running = |runtime: &Runtime| runtime.stage == Stage::Running;
        if self.runtime.get(task).is_some_and(running) {
            self.record(Record::Overdue { task: task.clone() });
            let is_job = task.framework.as_str() == shoal_api::job::FRAMEWORK_ID;
            let grace = (!is_job).then_some(Duration::ZERO);
            self.kill(self.store.fence, task, grace, Saying::Nothing);
        }
    }
}

/// Whether a task's updates carry the output of failing checks. An external framework gets the updates that Mesos sends.
pub fn explains_checks(task: &TaskKey) -> bool {
    task.framework.as_str() == "shoal-services"
}
