//! Moves a schedule back after the leader's clock was ahead. From format level 3.
//!
//! When a job fires long after it was due, either the masters were down or the clock has jumped. The ledger cannot tell
//! which, so it records the *gap*: the period in which the job had no run. If the clock later shows a time inside a gap,
//! it had jumped, and the schedule resumes from there. A clock before the gap is behind, and repeats no run.

use std::sync::Arc;

use shoal_api::job::{JobSpec, Switch, Trigger};
use shoal_api::{FormatLevel, Timestamp};
use shoal_calendar::cursor::Cursor;
use shoal_ledger::Proto;

use super::calendar::later;
use super::{JobRow, Jobs, Moment};
use crate::limits::{CLOCK_JUMP, JOB_GAPS};

/// A job's latest gaps, oldest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Gaps {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Gap>,
}

/// A gap, and the job's schedule before it. Times are nanoseconds since 1970.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Gap {
    #[prost(int64, tag = "1")]
    start: i64,
    #[prost(int64, tag = "2")]
    end: i64,
    #[prost(int64, tag = "3")]
    next: i64,
    #[prost(uint32, optional, tag = "4")]
    left: Option<u32>,
    #[prost(bool, tag = "5")]
    was_enabled: bool,
}

/// The leader's decision to resume a schedule inside one of its gaps.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rewind {
    #[prost(uint64, tag = "1")]
    job: u64,
    /// The end of the gap, which identifies it.
    #[prost(int64, tag = "2")]
    gap: i64,
    #[prost(int64, optional, tag = "3")]
    next: Option<i64>,
    #[prost(uint32, optional, tag = "4")]
    left: Option<u32>,
}

impl JobRow {
    /// Whether the job was written, or has run, at a time that this clock has not nearly reached.
    pub fn is_ahead_of(&self, now: Timestamp) -> bool {
        let horizon = Some(later(now, CLOCK_JUMP));
        let is_scheduled = self.next > horizon || self.left == Some(0);
        is_scheduled && (self.taken > horizon || self.next.and(Some(self.written)) > horizon)
    }
}

impl Jobs {
    /// Records a gap if a job that is about to fire has been due for long.
    pub(super) fn note_gap(&mut self, job: u64, due: Timestamp, now: Moment) {
        let is_late = later(due, CLOCK_JUMP) < now.wall && now.level >= FormatLevel(3);
        let Some((_, row)) = self.numbered(job).filter(|_| is_late) else {
            return;
        };
        let gap = Gap {
            start: row.taken.unwrap_or(row.written).as_nanos(),
            end: now.wall.as_nanos(),
            next: due.as_nanos(),
            left: row.left,
            was_enabled: row.spec.switch == Switch::On,
        };
        // A new job with a start in the past is late too, and so is one that makes up for each time after a gap.
        let mut gaps = self.gaps.get(&job).cloned().unwrap_or_default().0;
        let known_until = gaps.all.last().map_or(row.written.as_nanos(), |it| it.end);
        if later(Timestamp::from_nanos(known_until), CLOCK_JUMP) < now.wall {
            gaps.all.push(gap);
            gaps.all.drain(..gaps.all.len().saturating_sub(JOB_GAPS));
            self.gaps.insert(job, Proto(gaps));
        }
    }

    /// What the leader proposes for jobs with a gap around `now`. It reads time zone data, so apply must not call it.
    pub fn find_rewinds(&self, now: Timestamp) -> impl Iterator<Item = Rewind> {
        let horizon = later(now, CLOCK_JUMP).as_nanos();
        self.gaps.iter().filter_map(move |(job, Proto(gaps))| {
            let mut all = gaps.all.iter();
            let gap = all.rfind(|gap| gap.start < now.as_nanos() && horizon < gap.end)?;
            let Trigger::Schedule(schedule) = &self.numbered(*job)?.1.spec.trigger else {
                return None;
            };
            let mut cursor = Cursor::new(schedule, Some(Timestamp::from_nanos(gap.next)), gap.left);
            let passed = cursor.take_before(now).map_or(0, |series| series.times);
            Some(Rewind {
                job: *job,
                gap: gap.end,
                next: cursor.upcoming().map(Timestamp::as_nanos),
                left: gap.left.map(|left| left.saturating_sub(passed)),
            })
        })
    }

    /// Resumes a schedule inside a gap, unless that was done before.
    pub(super) fn rewind(&mut self, rewind: &Rewind, now: Moment) {
        let Some((Proto(mut gaps), (name, _))) =
            (self.gaps.get(&rewind.job).cloned()).zip(self.numbered(rewind.job))
        else {
            return;
        };
        let Some(position) = gaps.all.iter().position(|gap| gap.end == rewind.gap) else {
            return;
        };
        let (name, gap) = (name.clone(), gaps.all[position].clone());
        self.shorten_lost_period(now);
        gaps.all.truncate(position);
        match gaps.all.is_empty() {
            true => self.gaps.remove(&rewind.job),
            false => self.gaps.insert(rewind.job, Proto(gaps)),
        };
        self.set_time(&name, rewind.job, rewind.next.map(Timestamp::from_nanos));
        self.jobs.update(&name, |row| {
            // A schedule that ran out of repetitions in the gap was disabled.
            if row.left == Some(0) && gap.was_enabled && rewind.next.is_some() {
                let switch = Switch::On;
                let spec = JobSpec::clone(&row.spec);
                row.spec = Arc::new(JobSpec { switch, ..spec });
            }
            let start = Timestamp::from_nanos(gap.start);
            row.left = rewind.left;
            row.taken = row.taken.min(Some(start));
            row.written = row.written.min(start);
        });
    }
}
