//! The status of jobs.

use std::collections::BTreeMap;

use crate::conditions;
use shoal_agent::OVERLAP_MESSAGE;
use shoal_api::Timestamp;
use shoal_api::job::{Delivery, JobName, Overlap, Schedule, Step, Switch, Trigger};
use shoal_builtin::jobs::site::HistoryEntry;
use shoal_builtin::jobs::{EndedRow, Fate, JobRow, RunRow, Stage, calendar};
use shoal_chronos::show;
use shoal_consequences::visibility::sees;
use shoal_v1::status::{JobStatus, JobSummary, Object, Problem, RunStatus, Severity};

use super::definitions::unreadable;
use super::nodes::subject;
use super::{Inspector, problem};
use crate::inspector::{Examined, blocker, job_name};
use crate::jobs as describe;
use crate::limits::{STATUS_HISTORY, STATUS_HUNG_RUN, STATUS_STALLED};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let all = inspector.examined_jobs().iter();
    all.flat_map(|it| it.problems.clone()).collect()
}

/// The problems that stop the schedules of several jobs.
pub(super) fn schedules(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let is_paused = inspector.view.state.jobs.is_paused() && inspector.jobs().next().is_some();
    let paused = is_paused.then(|| {
        let (message, next) = (
            "all jobs are paused".to_owned(),
            "shoal job resume".to_owned(),
        );
        problem(Severity::Warning, conditions::JOBS_PAUSED, message, next)
    });
    paused.into_iter().chain(inspector.stopped_schedules())
}

impl Inspector<'_> {
    /// The summary, the placement and the problems of each job in scope.
    pub(crate) fn examined_jobs(&self) -> &[Examined<JobSummary>] {
        let examine = |(name, row)| self.examine_job(name, row);
        self.examined_jobs
            .get_or_init(|| self.jobs().map(examine).collect())
    }

    /// The schedules that wait for the clock, and those that the leader does not advance.
    fn stopped_schedules(&self) -> impl Iterator<Item = Problem> {
        let (jobs, now) = (&self.view.state.jobs, self.observed.now);
        let subject_of = |is_stopped: &dyn Fn(&JobRow) -> bool| {
            let enabled = jobs.jobs().filter(|(_, row)| row.spec.switch == Switch::On);
            let stopped =
                enabled.filter(|(name, row)| is_stopped(row) && sees(self.sight, name, row));
            let names: Vec<&str> = stopped.map(|(name, _)| name.as_str()).collect();
            Some((shell_word(names.first()?), subject("job", names)))
        };
        let is_ahead = |row: &JobRow| jobs.waits_for_clock(row, now) && !self.misses_no_time(row);
        let ahead = subject_of(&is_ahead).map(|(first, subject)| {
            let message = format!(
                "{subject} scheduled ahead of the clock, which says {now}; if the clock is right, remove and apply \
                 each job again"
            );
            let next = format!("shoal job next {first}");
            problem(Severity::Error, conditions::CLOCK_BEHIND, message, next)
        });
        let is_stalled = |row: &JobRow| {
            // A new job with a start in the past is due from the time at which it was written.
            let due = row.next.map(|next| next.max(row.written));
            self.view.leader.is_some() && due.is_some_and(|due| due + STATUS_STALLED < now)
        };
        let stalled = subject_of(&is_stalled).map(|(first, subject)| {
            let message =
                format!("{subject} overdue: the leader cannot start runs, or its clock is behind");
            let next = format!("shoal job next {first}");
            problem(
                Severity::Error,
                conditions::SCHEDULES_STALLED,
                message,
                next,
            )
        });
        ahead.into_iter().chain(stalled)
    }

    /// Whether a cron job is due at the next time of its expression, whichever clock it was written or has run under.
    fn misses_no_time(&self, row: &JobRow) -> bool {
        let Trigger::Schedule(schedule) = &row.spec.trigger else {
            return false;
        };
        let pins = self.view.state.jobs.pins_of(row.number);
        let mut taken = pins.map(|(_, pin)| pin.progress.taken).chain([row.taken]);
        matches!(schedule.step, Step::Cron(_))
            && row.next == calendar::following(schedule, self.observed.now)
            && taken.all(|it| it < row.next)
    }

    fn blocked_schedule(&self, name: &JobName, row: &JobRow) -> Option<Problem> {
        let jobs = &self.view.state.jobs;
        let waits = matches!(row.spec.overlap, Overlap::Skip | Overlap::Queue);
        let due = row
            .taken
            .filter(|_| waits && row.spec.switch == Switch::On)?;
        let successes = || {
            jobs.ended_of(row.number).filter_map(|(_, run)| {
                let place = run.place.as_ref().filter(|_| run.fate == Fate::Succeeded)?;
                Some(run.ended.as_seconds() - place.staged.as_seconds())
            })
        };
        let hangs = |since: Timestamp| is_hung(due.as_seconds() - since.as_seconds(), successes());
        let message = if row.spec.delivery == Delivery::Local {
            let (since, place) = self.longest_local_wait(row).filter(|it| hangs(it.0))?;
            format!(
                "job {name} has finished no run on {place} since {since}; if one hangs, kill it \
                 and set `timeout`"
            )
        } else {
            let since = jobs
                .runs_of(row.number)
                .find_map(|(_, run)| match run.stage {
                    Stage::Placed { staged, .. } => run.is_blocking().then_some(staged),
                    Stage::Paused | Stage::Behind | Stage::Waiting => None,
                })
                .filter(|it| hangs(*it))?;
            format!(
                "job {name} has been running since {since}, which blocks its schedule; if it \
                 hangs, kill it and set `timeout`"
            )
        };
        let next = format!("shoal logs {}", shell_word(name.as_str()));
        Some(
            problem(Severity::Warning, conditions::JOB_BLOCKED, message, next)
                .about(Object::job(name)),
        )
    }

    /// The oldest time of a local job that waits for a run to end, and its agent or site. Agents do not report starts.
    fn longest_local_wait(&self, row: &JobRow) -> Option<(Timestamp, String)> {
        let (jobs, offers) = (&self.view.state.jobs, &self.view.state.offers);
        let Trigger::Schedule(schedule) = &row.spec.trigger else {
            return None;
        };
        let connected = |agent| offers.agent(agent).filter(|it| it.is_connected());
        // The holders of a site job share one schedule, which a disconnected one may be advancing.
        let site = jobs.site_of(row.number);
        if site.is_some() && jobs.pins_of(row.number).any(|it| connected(it.0).is_none()) {
            return None;
        }
        let mut latest = BTreeMap::new();
        for (_, run) in jobs.ended_of(row.number) {
            latest.insert(run.taker().filter(|_| site.is_none()), run);
        }
        let waits = jobs.pins_of(row.number).filter_map(|(agent, pin)| {
            let run = jobs
                .run(pin.run?)
                .filter(|run| run.pin.is_some_and(|it| !it.ends))?;
            let Stage::Placed { staged, .. } = run.stage else {
                return None;
            };
            let reached = pin.progress.taken.max(pin.progress.again.map(|it| it.at));
            let last = latest.get(&site.is_none().then_some(agent)).copied();
            Some((
                waits_since(schedule, staged, reached, last)?,
                connected(agent)?,
            ))
        });
        let (since, agent) = waits.min_by_key(|it| it.0)?;
        let site = site.map(|it| format!("site {}", it.site));
        Some((since, site.unwrap_or_else(|| agent.info.name.to_string())))
    }

    /// Describes the job with this name, if it is visible.
    pub fn job(&self, name: &str) -> Option<JobStatus> {
        let (jobs, name) = (&self.view.state.jobs, job_name(name)?);
        let row = jobs.job(&name).filter(|row| sees(self.sight, &name, row))?;
        let Examined {
            summary, placement, ..
        } = self.examine_job(&name, row);
        let hopeless = || self.placement_of_job(row).filter(|found| found.permanent);
        let mut runs: Vec<RunStatus> = jobs.history_of(row.number).iter().map(ended).collect();
        runs.drain(..runs.len().saturating_sub(STATUS_HISTORY));
        runs.extend(
            jobs.runs_of(row.number)
                .take(STATUS_HISTORY)
                .map(|(_, run)| open(run)),
        );
        runs.reverse();
        let schedule = match &row.spec.trigger {
            // A schedule without repetitions stands for a job that is started manually.
            Trigger::Schedule(schedule) => Some(schedule).filter(|it| it.times != Some(0)),
            Trigger::Parents(_) => None,
        };
        let expression = |schedule| {
            show::stored_schedule(schedule)["expression"]
                .as_str()
                .map(str::to_owned)
        };
        Some(JobStatus {
            summary,
            schedule: schedule.and_then(expression),
            timezone: schedule.map(|schedule| schedule.zone.to_string()),
            depends_on: row.parents().iter().map(ToString::to_string).collect(),
            site: jobs
                .site_of(row.number)
                .map(|policy| policy.site.to_string()),
            runs,
            placement: placement.or_else(hopeless),
        })
    }

    /// The summary, the placement and the problems of one job.
    pub fn examine_job(&self, name: &JobName, row: &JobRow) -> Examined<JobSummary> {
        let mut problems = Vec::new();
        let definition = shoal_workload::Decoded::of_job(&row.spec);
        problems.extend(unreadable(Object::job(name), &definition));
        let jobs = &self.view.state.jobs;
        let stages = || jobs.runs_of(row.number).map(|(_, run)| &run.stage);
        let is_unheld = describe::lacks_holder(jobs, row);
        let is_pending = is_unheld || stages().any(|stage| *stage == Stage::Waiting);
        let placement = is_pending.then(|| self.placement_of_job(row)).flatten();
        let last = jobs.history_of(row.number).last().map(ended);
        let is_enabled = row.spec.switch == Switch::On;
        let argument = shell_word(name.as_str());
        if let Some(reason) = placement.as_ref().and_then(blocker) {
            let message = format!("job {name} cannot be placed: {reason}");
            problems.push(
                problem(
                    Severity::Error,
                    conditions::JOB_UNPLACEABLE,
                    message,
                    format!("shoal why {argument}"),
                )
                .about(Object::job(name)),
            );
        }
        if row.errors_since > 0 {
            let mut message = match row.errors_since {
                1 => format!("job {name} failed"),
                count => format!("job {name} failed {count} times in a row"),
            };
            if let Some(last) = last.as_ref().filter(|last| !last.message.is_empty()) {
                message += &format!(": {}", last.message);
            }
            let severity = if is_enabled {
                Severity::Error
            } else {
                Severity::Warning
            };
            problems.push(
                problem(
                    severity,
                    conditions::JOB_FAILED,
                    message,
                    format!("shoal logs {argument}"),
                )
                .about(Object::job(name)),
            );
        }
        problems.extend(self.blocked_schedule(name, row));
        let next = row.next.filter(|_| is_enabled && !jobs.is_paused());
        let summary = JobSummary {
            job: name.to_string(),
            state: describe::state(jobs, row).to_owned(),
            last,
            next: next.map(Timestamp::as_seconds),
        };
        Examined {
            summary,
            placement,
            problems,
        }
    }
}

/// A job name as one word of a shell command.
fn shell_word(name: &str) -> String {
    match name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    }
}

fn ended(entry: &HistoryEntry<'_>) -> RunStatus {
    let (run, place) = (entry.run, entry.run.place.as_ref());
    RunStatus {
        due: run.due.as_seconds(),
        state: run.fate.as_str().to_owned(),
        host: place.map(|place| place.host.to_string()),
        started: place
            .and_then(|place| place.started)
            .map(Timestamp::as_seconds),
        ended: Some(run.ended.as_seconds()),
        message: run.message.to_string(),
        duplicate: entry.is_duplicate,
    }
}

fn open(run: &RunRow) -> RunStatus {
    let (host, started) = match &run.stage {
        Stage::Placed { host, started, .. } => (Some(host.to_string()), *started),
        Stage::Paused | Stage::Behind | Stage::Waiting => (None, None),
    };
    RunStatus {
        due: run.due.as_seconds(),
        state: describe::status(&run.stage).to_owned(),
        host,
        started: started.map(Timestamp::as_seconds),
        ..RunStatus::default()
    }
}

/// The first scheduled time that an agent skipped because a run was active, or else the first
/// scheduled time after the agent's last report.
fn waits_since(
    schedule: &Schedule,
    assigned: Timestamp,
    reached: Option<Timestamp>,
    last: Option<&EndedRow>,
) -> Option<Timestamp> {
    if let Some(skipped) = last.filter(|it| &*it.message == OVERLAP_MESSAGE && it.due > assigned) {
        return Some(skipped.due);
    }
    let reported = reached.max(last.map(|it| it.ended)).unwrap_or(assigned);
    let from = calendar::just_after(reported.max(assigned)).max(schedule.first);
    calendar::between(schedule, from, calendar::END, 1).pop()
}

/// Compares a run's age at the latest scheduled time with the durations of earlier runs, in seconds.
fn is_hung(age: f64, mut successes: impl Iterator<Item = f64>) -> bool {
    age > STATUS_HUNG_RUN.as_secs_f64() && successes.all(|it| age > 2.0 * it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_hangs_after_an_hour_and_twice_the_longest_success() {
        assert!(is_hung(3_601.0, [5.0, 1_800.0].into_iter()));
        assert!(!is_hung(3_601.0, [5.0, 1_801.0].into_iter()));
        assert!(!is_hung(3_599.0, [5.0].into_iter()));
    }

    #[test]
    fn a_local_job_waits_from_its_first_skipped_or_unreported_time() {
        let hour = |it: i64| Timestamp::from_nanos(it * 3_600_000_000_000);
        let keys = serde_json::json!({ "command": ["true"], "schedule": "0 * * * *" });
        let job = serde_json::from_value(keys).unwrap();
        let job = shoal_workload::compile::job("a", &job, hour(1)).unwrap();
        let Trigger::Schedule(schedule) = &job.spec.trigger else {
            panic!("it has a schedule")
        };
        let since = |assigned, message: &str| {
            let last = EndedRow {
                due: hour(5),
                more: Some((4, hour(9))),
                attempt: 0,
                cause: shoal_builtin::jobs::Cause::Time,
                place: None,
                ended: hour(9),
                exit: None,
                fate: Fate::Skipped,
                message: message.into(),
                elements: 0,
                local: None,
            };
            waits_since(schedule, hour(assigned), Some(hour(9)), Some(&last))
        };
        assert_eq!(since(2, OVERLAP_MESSAGE), Some(hour(5)));
        assert_eq!(since(2, "the agent was down"), Some(hour(10)));
        assert_eq!(since(20, OVERLAP_MESSAGE), Some(hour(21)));
        assert_eq!(waits_since(schedule, hour(2), None, None), Some(hour(3)));
    }
}
