//! A position in a schedule that passes many times at once, so that a long absence costs one entry.

use std::time::Duration;

use jiff::SignedDuration;
use jiff::tz::TimeZone;
use shoal_api::Timestamp;
use shoal_api::job::{Schedule, Step};

use super::calendar::{self, Series, just_after};
use super::cron::Cron;
use crate::limits::CALENDAR_STEPS;

/// Within this distance of a clock change, the times of a cron expression are passed one by one.
const NEAR_CHANGE: SignedDuration = SignedDuration::from_hours(2);

/// The times of a schedule that were not taken yet.
#[derive(Clone, Debug)]
pub struct Cursor<'a> {
    schedule: &'a Schedule,
    cron: Option<(Cron, TimeZone)>,
    next: Option<Timestamp>,
    /// How many times remain; unlimited if absent.
    left: Option<u32>,
    /// A walk reached [`CALENDAR_STEPS`]. The cursor takes nothing more, because the outcome of the
    /// next time is unknown.
    is_cut_short: bool,
}

impl<'a> Cursor<'a> {
    pub fn new(schedule: &'a Schedule, next: Option<Timestamp>, left: Option<u32>) -> Self {
        let cron = match &schedule.step {
            Step::Cron(text) => Cron::parse(text).ok(),
            Step::Period { .. } | Step::PeriodFromGap { .. } => None,
        };
        let zone = || calendar::zone(&schedule.zone).unwrap_or(TimeZone::UTC);
        Cursor {
            schedule,
            cron: cron.map(|cron| (cron, zone())),
            next,
            left,
            is_cut_short: false,
        }
    }

    /// The first time that was not taken.
    pub fn upcoming(&self) -> Option<Timestamp> {
        self.next.filter(|_| self.left != Some(0))
    }

    /// Takes the next time, if it is due.
    pub fn take_one(&mut self, now: Timestamp) -> Option<Timestamp> {
        let at = self.upcoming_before(just_after(now))?;
        self.pass(Series::of(at));
        Some(at)
    }

    /// Takes the times that are due, except the latest one.
    pub fn take_all_but_last(&mut self, now: Timestamp) -> Option<Series> {
        let mut probe = self.clone();
        let all = probe.take_before(just_after(now))?;
        if probe.is_cut_short {
            *self = probe;
            return Some(all);
        }
        self.take_before(all.last)
    }

    /// Takes the times before `end`.
    pub fn take_before(&mut self, end: Timestamp) -> Option<Series> {
        let mut taken: Option<Series> = None;
        for _ in 0..CALENDAR_STEPS {
            let Some(first) = self.upcoming_before(end) else {
                return taken;
            };
            let stretch = self.stretch(first, end).unwrap_or(Series::of(first));
            self.pass(stretch);
            taken = Some(taken.map_or(stretch, |taken| Series {
                first: taken.first,
                last: stretch.last,
                times: taken.times.saturating_add(stretch.times),
            }));
        }
        self.is_cut_short = self.upcoming_before(end).is_some();
        taken
    }

    fn upcoming_before(&self, end: Timestamp) -> Option<Timestamp> {
        self.upcoming().filter(|at| *at < end && !self.is_cut_short)
    }

    fn pass(&mut self, series: Series) {
        self.left = self.left.map(|left| left - series.times);
        self.next = match &self.cron {
            Some((cron, zone)) => {
                calendar::following_cron(cron, self.schedule.clocks, zone, series.last)
            }
            None => calendar::following(self.schedule, series.last),
        };
    }

    /// Times from `first` and before `end` that can be counted without visiting each one.
    fn stretch(&self, first: Timestamp, end: Timestamp) -> Option<Series> {
        let most = self.left.unwrap_or(u32::MAX);
        let (more, length) = match self.schedule.step {
            Step::Period {
                months: 0,
                days: 0,
                nanos,
            } => {
                let room = end.as_nanos().abs_diff(first.as_nanos()) - 1;
                let more = room.checked_div(nanos)?.min(u64::from(most - 1));
                (more as u32, Duration::from_nanos(more * nanos))
            }
            Step::Cron(_) => self.rest_of_hour(first)?,
            Step::Period { .. } | Step::PeriodFromGap { .. } => return None,
        };
        let last = calendar::later(first, length);
        (last < end && more < most).then(|| Series {
            first,
            last,
            times: more + 1,
        })
    }

    fn rest_of_hour(&self, first: Timestamp) -> Option<(u32, Duration)> {
        let (cron, zone) = self.cron.as_ref()?;
        let local = calendar::zoned(first, zone)?;
        let earlier = local.timestamp().checked_sub(NEAR_CHANGE).ok()?;
        let later = local.timestamp().checked_add(NEAR_CHANGE).ok()?;
        if zone.to_offset(earlier) != zone.to_offset(later) {
            return None;
        }
        let (more, seconds) = cron.rest_of_hour(local.datetime())?;
        Some((more, Duration::from_secs(seconds)))
    }
}
