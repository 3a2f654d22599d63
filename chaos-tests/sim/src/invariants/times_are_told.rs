//! Source: docs/reference/scheduling.md: the history has the outcome of each scheduled time of a
//! job, with the reason. An agent without faults started every due run, unless an earlier run was
//! still in progress.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::job::JobRunId;
use shoal_api::{AgentId, Timestamp};
use shoal_builtin::jobs::{EndedRow, Fate};

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "the history has each time of a job once, with a true reason";

/// How late an agent may learn that a process has exited.
const HEARD: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct TimesAreTold {
    /// Every row that was ever in the history of local jobs.
    rows: BTreeMap<JobRunId, EndedRow>,
}

fn ran(row: &EndedRow) -> bool {
    row.local.is_some_and(|local| local.task.is_some())
}

/// Whether a row is the first record of a scheduled time. One row may cover many times.
fn is_of(row: &EndedRow, at: Timestamp) -> bool {
    let last = row.more.map_or(row.due, |(_, last)| last);
    row.attempt == 0 && (row.due..=last).contains(&at)
}

/// Whether a run blocked a scheduled time.
fn holds_up(run: &EndedRow, at: Timestamp) -> bool {
    let ended = run.ended.as_nanos() + HEARD.as_nanos() as i64;
    ran(run) && run.due < at && at.as_nanos() <= ended
}

impl TimesAreTold {
    fn judge(
        &self,
        (job, agent): (u64, AgentId),
        at: Timestamp,
        is_sure: bool,
    ) -> Result<(), String> {
        let id = |number| JobRunId { job, number };
        let rows = self.rows.range(id(0)..=id(u64::MAX)).map(|(_, row)| row);
        let own: Vec<&EndedRow> = rows.filter(|row| row.taker() == Some(agent)).collect();
        let of_it: Vec<&EndedRow> = own.iter().copied().filter(|row| is_of(row, at)).collect();
        let [row] = of_it[..] else {
            let count = of_it.len();
            return Err(format!(
                "the time {at} of job {job} on agent {agent} is {count} times in the history: {of_it:?}"
            ));
        };
        let is_held = || row.fate == Fate::Skipped && own.iter().any(|run| holds_up(run, at));
        if !is_sure || ran(row) || is_held() {
            return Ok(());
        }
        Err(format!(
            "agent {agent} could begin job {job} at {at}, and says of that: {}, {}",
            row.fate.as_str(),
            row.message
        ))
    }
}

impl Invariant for TimesAreTold {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Ledger { state, .. } = fact {
            let jobs = &state.jobs;
            let rows = jobs.locals().flat_map(|job| jobs.ended_of(job));
            for (id, row) in rows.filter(|(_, row)| row.local.is_some()) {
                if self.rows.get(&id) != Some(row) {
                    self.rows.insert(id, row.clone());
                }
            }
        }
        if let Fact::Due {
            job,
            agent,
            at,
            is_sure,
        } = fact
        {
            return self.judge((*job, *agent), *at, *is_sure);
        }
        Ok(())
    }
}
