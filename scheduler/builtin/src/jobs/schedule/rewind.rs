//! Moves a schedule back after the leader's clock was ahead. From format level 3.
//!
//! When a job fires long after it was due, either the masters were down or the clock has jumped. The ledger cannot tell
//! which, so it records the *gap*: the period in which the job had no run. If the clock later shows a time inside a gap,
//! it had jumped, and the schedule resumes from there. A clock before the gap is behind, and repeats no run.
//!
//! The agents of a local job or a site job keep their own position in the schedule. They resume with a new pin.

use shoal_api::job::{Switch, Trigger};
use shoal_api::{AgentId, Feature, Timestamp};
use shoal_calendar::cursor::Cursor;
use shoal_ledger::Proto;

use crate::jobs::calendar::{Due, later};
use crate::jobs::{Consequence, JobRow, Jobs, Moment, level2};
use crate::limits::{CLOCK_AHEAD, CLOCK_JUMP, JOB_GAPS, PIN_AGAIN};

/// A job's latest gaps, oldest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Gaps {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Gap>,
    /// The latest time that a clock had reached before it was corrected.
    #[prost(int64, optional, tag = "2")]
    reached: Option<i64>,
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
    /// Whether a job, or one of its agents, waits for a time that this clock has not nearly reached.
    pub fn waits_for_clock(&self, row: &JobRow, now: Timestamp) -> bool {
        row.is_ahead_of(now) || !self.agents_ahead(row.number, now).is_empty()
    }

    fn agents_ahead(&self, job: u64, now: Timestamp) -> Vec<AgentId> {
        let horizon = Some(later(now, CLOCK_JUMP));
        let ahead = (self.pins_of(job)).filter(|(_, pin)| pin.progress.taken > horizon);
        ahead.map(|(agent, _)| agent).collect()
    }

    /// Whether a job was moved back from a time that is still in the future.
    pub(crate) fn is_rewound(&self, job: u64, now: Timestamp) -> bool {
        (self.gaps.get(&job)).is_some_and(|gaps| gaps.0.reached > Some(now.as_nanos()))
    }

    /// The latest time of a job that an agent may report before its clock counts as wrong.
    pub(crate) fn latest_plausible(&self, row: &JobRow, now: Timestamp) -> Timestamp {
        // A restore may have lost the record of a jump.
        let is_recently_restored =
            self.is_restoring() || now < later(self.restored_until(), CLOCK_AHEAD);
        let tolerance = match is_recently_restored || self.is_rewound(row.number, now) {
            true => CLOCK_JUMP,
            false => CLOCK_AHEAD,
        };
        // If the leader's clock is behind, the agent is right.
        later(row.taken.map_or(now, |taken| taken.max(now)), tolerance)
    }

    /// Restarts the pins that are implausibly far ahead, when the format level is raised. Level 2 accepts reports that
    /// later levels refuse, and a restore can lower the level just after a jump.
    pub fn recheck_pins(&mut self, now: Moment, out: &mut Vec<Consequence>) {
        if level2::judges_reports_in_isolation(now.level) {
            return;
        }
        let mut ahead = Vec::new();
        for (_, row) in self.locals().filter_map(|job| self.numbered(job)) {
            let latest = Some(self.latest_plausible(row, now.wall));
            let pins = (self.pins_of(row.number)).filter(|(_, pin)| pin.progress.taken > latest);
            ahead.extend(pins.map(|(agent, _)| (row.number, agent)));
        }
        for key in ahead {
            self.restart_pin(key, PIN_AGAIN, now, out);
        }
    }

    /// Records a gap if a job that is about to fire has been due for long.
    ///
    /// The times in `found` can be later than `now`: the clock may have been corrected since the leader chose them, or
    /// since it ended the lost period of a restore.
    pub(crate) fn record_gap(&mut self, job: u64, due: Timestamp, found: &Due, now: Moment) {
        let end = found.last().map_or(now.wall, |last| last.max(now.wall));
        let is_late = later(due, CLOCK_JUMP) < end && now.level.supports(Feature::ClockRewind);
        let Some((_, row)) = self.numbered(job).filter(|_| is_late) else {
            return;
        };
        let gap = Gap {
            start: row.taken.unwrap_or(row.written).as_nanos(),
            end: end.as_nanos(),
            next: due.as_nanos(),
            left: row.left,
            was_enabled: row.spec.switch == Switch::On,
        };
        // A new job with a start in the past is late too, and so is one that makes up for each time after a gap.
        let mut gaps = self.gaps.get(&job).cloned().unwrap_or_default().0;
        let known_until = gaps.all.last().map_or(row.written.as_nanos(), |it| it.end);
        if later(Timestamp::from_nanos(known_until), CLOCK_JUMP) < end {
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
    pub(crate) fn rewind(&mut self, rewind: &Rewind, now: Moment, out: &mut Vec<Consequence>) {
        let Some((Proto(mut gaps), (_, row))) =
            (self.gaps.get(&rewind.job).cloned()).zip(self.numbered(rewind.job))
        else {
            return;
        };
        let Some(position) = gaps.all.iter().position(|gap| gap.end == rewind.gap) else {
            return;
        };
        let gap = gaps.all[position].clone();
        let reached = row.taken.map(Timestamp::as_nanos).max(Some(gap.end));
        gaps.reached = gaps.reached.max(reached);
        self.shorten_lost_period(now);
        gaps.all.truncate(position);
        self.gaps.insert(rewind.job, Proto(gaps));
        self.catalog.update(rewind.job, |row| {
            row.next = rewind.next.map(Timestamp::from_nanos);
            // A schedule that ran out of repetitions in the gap was disabled.
            if row.left == Some(0) && gap.was_enabled && rewind.next.is_some() {
                row.set_switch(Switch::On);
            }
            let start = Timestamp::from_nanos(gap.start);
            row.left = rewind.left;
            row.taken = row.taken.min(Some(start));
            row.written = row.written.min(start);
            row.beginning.written = row.beginning.written.min(now.wall);
            row.beginning.taken = row.beginning.taken.min(Some(now.wall));
        });
        for agent in self.agents_ahead(rewind.job, now.wall) {
            // The delay lets the agent learn the corrected time.
            self.restart_pin((rewind.job, agent), PIN_AGAIN, now, out);
        }
    }
}
