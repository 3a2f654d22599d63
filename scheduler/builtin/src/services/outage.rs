//! The record of a mass outage: many agents have disconnected together, so the leader lets no lease expire for a time.
//!
//! The leader makes all decisions, in `shoal_master`. The record lets every master report the wait, lets an operator end
//! it, and keeps its deadline through a change of leader.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::{InstanceId, Instant, Timestamp};
use shoal_ledger::Proto;

use super::{Moment, Services};

/// A command about a mass outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutageCommand {
    /// The leader starts, changes or removes the record.
    Record(Option<Proto<Outage>>),
    /// An operator ends the wait. It has no effect without one.
    End,
    /// The leader presumes these instances of disconnected agents unreachable, so that they are replaced.
    Replace(Vec<InstanceId>),
}

/// What a mass outage waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum OutagePhase {
    /// Many agents are disconnected.
    Paused = 0,
    /// Most of them have returned, and the others get time to follow.
    Healing = 1,
    /// An operator has ended the wait.
    Ended = 2,
}

/// A mass outage. The record outlasts the wait, until each of its agents has reconnected or become unreachable.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Outage {
    /// The start, in nanoseconds of ledger time. It identifies the outage.
    #[prost(uint64, tag = "1")]
    since: u64,
    /// The start, in nanoseconds of wall-clock time.
    #[prost(int64, tag = "2")]
    since_wall: i64,
    /// The end of the wait, in nanoseconds of ledger time.
    #[prost(uint64, tag = "3")]
    until: u64,
    #[prost(enumeration = "OutagePhase", tag = "4")]
    phase: i32,
    /// The expected end of the wait, in nanoseconds of wall-clock time.
    #[prost(int64, tag = "5")]
    until_wall: i64,
}

impl Outage {
    /// An outage that begins now, and waits for `wait`.
    pub fn new(now: Moment, wait: Duration) -> Outage {
        Outage {
            since: now.time.as_nanos(),
            since_wall: now.wall.as_nanos(),
            until: (now.time + wait).as_nanos(),
            phase: OutagePhase::Paused.into(),
            until_wall: (now.wall + wait).as_nanos(),
        }
    }

    /// The same outage in another phase, which lasts until a ledger time.
    #[must_use]
    pub fn in_phase(self, phase: OutagePhase, until: Instant) -> Outage {
        Outage {
            until: until.as_nanos(),
            phase: phase.into(),
            ..self
        }
    }

    /// The same outage, with the wall-clock time of its end as it is expected now.
    #[must_use]
    pub fn dated(self, now: Moment) -> Outage {
        let overdue = now.time.since(self.until()).as_nanos() as i64;
        let until_wall = (now.wall + self.until().since(now.time)).as_nanos() - overdue;
        Outage { until_wall, ..self }
    }

    /// The start, in ledger time.
    pub fn since(&self) -> Instant {
        Instant::from_nanos(self.since)
    }

    /// The end of the wait, in ledger time.
    pub fn until(&self) -> Instant {
        Instant::from_nanos(self.until)
    }

    /// The start, in wall-clock time.
    pub fn began(&self) -> Timestamp {
        Timestamp::from_nanos(self.since_wall)
    }

    /// The expected end of the wait, in wall-clock time.
    pub fn ends(&self) -> Timestamp {
        Timestamp::from_nanos(self.until_wall)
    }

    /// Whether the wait still lasts at a ledger time.
    pub fn is_waiting(&self, time: Instant) -> bool {
        self.phase() != OutagePhase::Ended && time < self.until()
    }

    /// Whether an operator has ended the wait of the outage that `other` describes.
    pub fn has_ended(&self, other: &Outage) -> bool {
        self.since == other.since && self.phase() == OutagePhase::Ended
    }
}

impl Services {
    /// The current mass outage.
    pub fn outage(&self) -> Option<&Outage> {
        self.outage.get(&()).map(|row| &row.0)
    }

    pub(super) fn apply_outage(&mut self, command: &OutageCommand, now: Moment) {
        let current = self.outage().copied();
        match command {
            // The leader proposed this before it had seen the operator's command.
            OutageCommand::Record(Some(new)) if current.is_some_and(|it| it.has_ended(&new.0)) => {}
            OutageCommand::Record(Some(new)) => {
                self.outage.insert((), new.clone());
            }
            OutageCommand::Record(None) => {
                self.outage.remove(&());
            }
            OutageCommand::End => {
                if let Some(outage) = current.filter(|it| it.phase() != OutagePhase::Ended) {
                    let until = outage.until().min(now.time);
                    let ended = outage.in_phase(OutagePhase::Ended, until);
                    self.outage.insert((), Proto(ended.dated(now)));
                }
            }
            // The master applies it, because it needs the rows of tasks.
            OutageCommand::Replace(_) => {}
        }
    }
}
