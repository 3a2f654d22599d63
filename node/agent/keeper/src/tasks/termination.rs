//! The graceful termination of one task: TERM to all of its processes, and KILL to those that outlast the grace period.
//!
//! A terminating task counts as running until its last process has exited, even if its first process exits earlier.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Signal, kill_process_group};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::protocol::{End, Spent};
use crate::sys::{procfs, signals};
use crate::tasks::census::{Census, Family, Member};

/// A termination in progress. Times are on the monotonic clock, so they stay valid across an in-place upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Termination {
    leader: Member,
    state: Leader,
    /// The number of the signal that replaces TERM.
    stop_signal: Option<u8>,
    /// Whether TERM was sent.
    signalled: bool,
    deadline: Duration,
    /// When [`Termination::advance`] is due.
    due: Duration,
    /// The other processes, as of the last census.
    followers: Vec<Member>,
}

/// The state of the task's first process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Leader {
    Running,
    /// It is PID 1 of a namespace and has no handler for TERM. Its exit would kill the namespace, and if it kept running
    /// it could start more commands. It therefore stays stopped until the other processes have exited.
    Stopped,
    Exited(End, Option<Spent>),
}

/// What the caller must do next for a terminating task.
#[derive(Debug)]
pub(crate) enum Progress {
    Wait,
    /// Send KILL to the task.
    Kill,
    /// All processes have exited or were killed. This is how the first one ended.
    Ended(End, Option<Spent>),
}

impl Termination {
    /// Begins a termination. The next [`Termination::advance`] sends TERM, or `stop_signal` in its place.
    pub fn new(leader: Member, grace: Duration, stop_signal: Option<u8>) -> Termination {
        let signal = stop_signal
            .and_then(signals::signal)
            .unwrap_or(Signal::TERM);
        let is_init = || stop_signal.is_some() && procfs::waits_for_signals(leader.pid);
        let state = match procfs::accepts_signal(leader.pid, signal) || is_init() {
            true => Leader::Running,
            false => {
                leader.signal(Signal::STOP);
                Leader::Stopped
            }
        };
        Termination {
            leader,
            state,
            stop_signal,
            signalled: false,
            deadline: now().saturating_add(grace),
            due: Duration::ZERO,
            followers: Vec::new(),
        }
    }

    /// Moves the deadline to `grace` from now, if that is earlier.
    pub fn shorten(&mut self, grace: Duration) {
        self.deadline = self.deadline.min(now().saturating_add(grace));
        self.due = self.due.min(self.deadline);
    }

    /// Records the exit of the first process.
    pub fn leader_exited(&mut self, end: End, spent: Option<Spent>) {
        self.state = Leader::Exited(end, spent);
        self.due = Duration::ZERO;
    }

    /// Whether only other processes than the first are left.
    pub fn has_lost_leader(&self) -> bool {
        matches!(self.state, Leader::Exited(..))
    }

    /// The time until [`Termination::advance`] has something to do.
    pub fn wait(&self) -> Duration {
        self.due.saturating_sub(now())
    }

    /// Sends the signals that are due, and checks whether processes are left.
    pub fn advance(
        &mut self,
        (key, cgroups): (&str, &[PathBuf]),
        census: &Census,
        leaders: &BTreeMap<i32, String>,
    ) -> Progress {
        let now = now();
        if now < self.due {
            return Progress::Wait;
        }
        let is_overdue = now >= self.deadline;
        let any_runs = self.followers.iter().any(|one| one.stat().is_some());
        if is_overdue || !any_runs {
            let family = Family {
                key,
                leader: self.leader,
                cgroups,
                known: &self.followers,
            };
            self.followers = census.followers(family, leaders);
        }
        if !std::mem::replace(&mut self.signalled, true) {
            match self.stop_signal.and_then(signals::signal) {
                // As under Docker, only the first process gets a custom stop signal, which may mean
                // something else to the others.
                Some(signal) if self.state == Leader::Running => self.leader.signal(signal),
                signal => self.signal(signal.unwrap_or(Signal::TERM)),
            }
        }
        let is_over = is_overdue || (self.followers.is_empty() && self.state != Leader::Running);
        if !is_over {
            self.due = match self.state {
                Leader::Running => self.deadline,
                Leader::Stopped | Leader::Exited(..) => {
                    self.deadline.min(now + limits::TERMINATION_POLL)
                }
            };
            return Progress::Wait;
        }
        if is_overdue {
            self.signal(Signal::KILL);
        }
        self.due = Duration::MAX;
        match &self.state {
            Leader::Exited(end, spent) => Progress::Ended(*end, *spent),
            Leader::Running | Leader::Stopped => Progress::Kill,
        }
    }

    /// Signals each process once. The process group is signalled as a whole, which a concurrent fork cannot escape.
    fn signal(&self, signal: Signal) {
        let is_in_group = |member: &Member| {
            let stat = member.stat();
            stat.is_some_and(|stat| stat.group == self.leader.pid)
        };
        let followers = self.followers.iter().copied();
        let (inside, outside): (Vec<Member>, Vec<Member>) = followers.partition(is_in_group);
        for member in outside {
            member.signal(signal);
        }
        // The id of an empty group may belong to another process by now.
        if (!self.has_lost_leader() || !inside.is_empty())
            && let Some(group) = procfs::pid(self.leader.pid)
        {
            let _exited = kill_process_group(group, signal);
        }
    }
}

fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}
