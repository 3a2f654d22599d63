//! `GET /shoal/v1/jobs`: a page of jobs, optionally with a timeline of each.

use shoal_api::Timestamp;
use shoal_builtin::Jobs;
use shoal_builtin::jobs::{Cause, EndedRow, JobRow, RunRow, Stage};
use shoal_host::clock;
use shoal_serve_core::visibility::sees;
use shoal_v1::jobs::{JobList, JobRunSpan, JobTimeline, ListedJob};

use super::super::paging::Paging;
use super::super::{Call, Outcome};
use super::{bad, describe};
use crate::limits::{JOB_TIMELINE_RUNS, JOB_TIMELINES};

pub(in super::super) async fn jobs(call: &Call<'_>) -> Outcome {
    let (paging, state) = (Paging::of(call.query)?, call.parameter("state"));
    let window = call.parameter("window").map(|text| {
        let error = format!("`window` must be a whole number of seconds, not '{text:.40}'");
        text.parse::<u32>().map_err(|_| bad(error))
    });
    let window = window.transpose()?.map(f64::from);
    let (view, sight) = (call.view().await?, call.sight());
    call.written(view, move |view| {
        let (jobs, now) = (&view.state.jobs, clock::calendar().as_seconds());
        let has_state = |row: &JobRow| {
            let wanted = state.as_deref();
            wanted.is_none_or(|wanted| describe::state(jobs, row) == wanted)
        };
        let (mut page, total) = paging.page(jobs.jobs().filter(|(name, row)| {
            sees(&sight, name, row) && paging.matches(&[name.as_str()]) && has_state(row)
        }));
        page.truncate(window.map_or(usize::MAX, |_| JOB_TIMELINES));
        let listed = page.into_iter().map(|(name, row)| ListedJob {
            job: describe::job(jobs, name, row),
            timeline: window.map(|window| timeline(jobs, row, now, window)),
        });
        JobList {
            jobs: listed.collect(),
            paused: jobs.is_paused(),
            total,
            now: window.map(|_| now),
        }
    })
    .await
}

fn timeline(jobs: &Jobs, row: &JobRow, now: f64, window: f64) -> JobTimeline {
    let history = jobs.history_of(row.number).into_iter();
    let ended = history.map(|entry| ended_span(entry.id.number, entry.run));
    let recent = ended.filter(|span| span.end >= Some(now - window));
    let mut runs: Vec<JobRunSpan> = recent.collect();
    runs.drain(..runs.len().saturating_sub(JOB_TIMELINE_RUNS));
    let open = jobs.runs_of(row.number).take(JOB_TIMELINE_RUNS);
    runs.extend(open.map(|(id, run)| open_span(id.number, run, now)));
    let mut upcoming = describe::upcoming(row, JOB_TIMELINE_RUNS + 1);
    upcoming.retain(|at| *at <= now + window && !jobs.is_paused());
    let has_more = upcoming.len() > JOB_TIMELINE_RUNS;
    upcoming.truncate(JOB_TIMELINE_RUNS);
    JobTimeline {
        runs,
        upcoming,
        has_more,
    }
}

fn ended_span(number: u64, run: &EndedRow) -> JobRunSpan {
    let (start, end) = match (&run.place, run.cause) {
        (Some(place), _) => (place.started.unwrap_or(place.staged), run.ended),
        (None, Cause::Time) => (run.due, run.more.map_or(run.due, |(_, last)| last)),
        // The due time of a backfill can be long before it was requested.
        (None, Cause::Hand | Cause::Parents | Cause::Backfill) => (run.ended, run.ended),
    };
    JobRunSpan {
        number,
        status: run.fate.as_str().to_owned(),
        start: start.as_seconds(),
        end: Some(end.as_seconds()),
    }
}

fn open_span(number: u64, run: &RunRow, now: f64) -> JobRunSpan {
    let start = match &run.stage {
        Stage::Placed {
            started, staged, ..
        } => Some(started.unwrap_or(*staged)),
        Stage::Paused | Stage::Behind | Stage::Waiting => {
            let is_first = run.attempt == 0 && matches!(run.cause, Cause::Time | Cause::Hand);
            is_first.then_some(run.due)
        }
    };
    JobRunSpan {
        number,
        status: describe::status(&run.stage).to_owned(),
        start: start.map_or(now, Timestamp::as_seconds),
        end: None,
    }
}

#[cfg(test)]
mod tests {
    use shoal_builtin::jobs::Fate;

    use super::*;

    #[test]
    fn a_run_that_never_started_is_drawn_where_it_should_have() {
        let at = Timestamp::from_seconds;
        let span = |cause, more| {
            let run = EndedRow {
                due: at(10.0),
                more,
                attempt: 0,
                cause,
                place: None,
                ended: at(90.0),
                exit: None,
                fate: Fate::Missed,
                message: "".into(),
                elements: 0,
                local: None,
            };
            let span = ended_span(1, &run);
            (span.start, span.end)
        };
        assert_eq!(span(Cause::Time, None), (10.0, Some(10.0)));
        assert_eq!(span(Cause::Time, Some((2, at(30.0)))), (10.0, Some(30.0)));
        assert_eq!(span(Cause::Backfill, None), (90.0, Some(90.0)));
    }
}
