//! Local overrides: what an operator has decided about a service inside its site, and what masters delegate for that.
//!
//! A *release* is a run of versions with one definition, so scaling and restarts stay within it. The `configured` time of its
//! first version identifies it, in nanoseconds. `docs/internals/overrides.md` explains the design.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::base::time::Timestamp;
use crate::limits::OVERRIDE_AUTHOR_BYTES;
use crate::workload::task::{Demand, TaskSpec};

/// What an operator does to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Restarts each process once.
    Restart,
    /// Runs the previous release in place of the newest.
    Rollback,
    /// Stops all processes.
    Suspend,
    /// Lifts a suspension.
    Resume,
    /// Lifts a suspension and a rollback.
    Clear,
}

impl Action {
    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Action::Restart => "restart",
            Action::Rollback => "rollback",
            Action::Suspend => "suspend",
            Action::Resume => "resume",
            Action::Clear => "clear",
        }
    }
}

/// A request to one agent of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The service's id.
    pub service: String,
    pub action: Action,
    /// The operator, for display.
    pub by: String,
}

/// Why a [`Command`] was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The site has no service with this id.
    #[error("this site has no service {0:.200}")]
    NoService(String),
    /// The site cannot do it. Nothing has changed.
    #[error("{0}")]
    Impossible(String),
    /// A later attempt, or one on another agent, may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// The last decision about one service. Members and masters each hold a copy, and [merge](Override::merged) those of others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Override {
    /// The service's id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Orders decisions: the wall clock, but above the revision that it replaces.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// The newest release in the site at that time.
    #[prost(int64, tag = "3")]
    pub release: i64,
    /// Whether the releases that it covers have no processes.
    #[prost(bool, tag = "4")]
    pub is_suspended: bool,
    /// Whether the tasks of that release, and of newer ones that it covers, run the previous one.
    #[prost(bool, tag = "5")]
    pub is_rolled_back: bool,
    /// The operator.
    #[prost(string, tag = "6")]
    pub by: String,
    /// When it was decided, in nanoseconds since the Unix epoch.
    #[prost(int64, tag = "7")]
    pub at: i64,
    /// It also covers the releases up to this one, which masters had when they recorded it. [`Override::UNRECORDED`]
    /// until then, and 0 below level 6. It precedes `restart`, so that a recorded copy wins a merge.
    #[prost(int64, tag = "9")]
    pub through: i64,
    /// Rises with each restart. It merges separately, so a restart on an outdated member undoes nothing.
    #[prost(int64, tag = "8")]
    pub restart: i64,
}

impl Override {
    /// The [`Override::through`] of a decision that no master has heard of. It covers every release.
    pub const UNRECORDED: i64 = -1;

    /// Returns `None` if `bytes` are not an encoded override.
    pub fn parse(bytes: &[u8]) -> Option<Override> {
        Override::decode(bytes).ok()
    }

    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Whether it changes what a release does.
    pub fn governs(&self, release: i64) -> bool {
        self.suspends(release) || self.rolls_back(release)
    }

    /// Whether a release was applied without knowledge of this decision.
    fn covers(&self, release: i64) -> bool {
        self.through == Self::UNRECORDED || release <= self.release.max(self.through)
    }

    /// Whether a release is the one that it was decided about, or was queued behind that one.
    pub fn is_about(&self, release: i64) -> bool {
        release >= self.release && self.covers(release)
    }

    /// Whether the tasks of a release run the previous one.
    pub fn rolls_back(&self, release: i64) -> bool {
        self.is_rolled_back && self.is_about(release)
    }

    /// Whether it suspends a release.
    pub fn suspends(&self, release: i64) -> bool {
        self.is_suspended && self.covers(release)
    }

    /// Its effect, for display.
    pub fn state(&self) -> &'static str {
        match (self.is_rolled_back, self.is_suspended) {
            (true, true) => "rolled back and suspended",
            (true, false) => "rolled back",
            (false, true) => "suspended",
            (false, false) => "none",
        }
    }

    /// What `known` becomes on hearing this copy. `None` if it stays as it is. The order of merges does not matter.
    pub fn merged(&self, known: Option<&Override>) -> Option<Override> {
        let other = known.unwrap_or(self);
        let restart = self.restart.max(other.restart);
        let merged = Override {
            restart,
            ..self.max(other).clone()
        };
        (Some(&merged) != known && merged.by.len() <= OVERRIDE_AUTHOR_BYTES).then_some(merged)
    }

    /// Its successor after an action. `newest` is the newest release in the site.
    #[must_use]
    pub fn after(mut self, action: Action, newest: i64, by: &str, now: Timestamp) -> Override {
        let next = |last: i64| now.as_nanos().max(last.saturating_add(1));
        match action {
            Action::Restart => {
                return Override {
                    restart: next(self.restart),
                    ..self
                };
            }
            Action::Rollback | Action::Suspend => {
                self.is_suspended = action == Action::Suspend || self.suspends(newest);
                if !self.rolls_back(newest) {
                    (self.is_rolled_back, self.release) = (action == Action::Rollback, newest);
                }
                self.through = Self::UNRECORDED;
            }
            Action::Resume => self.is_suspended = false,
            Action::Clear => (self.is_suspended, self.is_rolled_back) = (false, false),
        }
        Override {
            revision: next(self.revision),
            by: by[..by.floor_char_boundary(OVERRIDE_AUTHOR_BYTES)].to_owned(),
            at: now.as_nanos(),
            ..self
        }
    }
}

/// What a task of a site service carries, so that its agent can follow overrides without a master.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Fallback {
    /// The task's release.
    #[prost(int64, tag = "1")]
    pub release: i64,
    /// The same task in the previous release, as a `TaskSpec` in postcard. Empty if there is none that fits.
    #[prost(bytes = "bytes", tag = "2")]
    pub previous: Bytes,
    /// Why the previous release does not fit.
    #[prost(string, tag = "3")]
    pub obstacle: String,
    /// Whether the previous release gets a sandbox of its own, for its fetched files.
    #[prost(bool, tag = "4")]
    pub has_own_files: bool,
    /// The rest of the service's backoff, for which the agent delays the first process.
    #[prost(uint64, tag = "5")]
    pub delay_ms: u64,
    /// The masters' copy of the override. The launch may reach a member before any plan or note does.
    #[prost(message, optional, tag = "6")]
    pub known: Option<Override>,
    /// Whether the task that carries this is a result of [`TaskSpec::rolled_back`].
    #[prost(bool, tag = "7")]
    pub is_active: bool,
}

impl From<Fallback> for Demand {
    fn from(fallback: Fallback) -> Demand {
        Demand::Fallback(fallback.encode_to_vec().into())
    }
}

impl TaskSpec {
    /// Present on the tasks of site services from format level 3.
    pub fn fallback(&self) -> Option<Fallback> {
        self.demands.iter().find_map(|demand| {
            let Demand::Fallback(bytes) = demand else {
                return None;
            };
            Fallback::decode(bytes.clone()).ok()
        })
    }

    /// This task with the previous release. It keeps its id, its resources and what the ledger bound at its launch.
    pub fn rolled_back(&self) -> Option<TaskSpec> {
        let fallback = self.fallback()?;
        let mut task: TaskSpec = postcard::from_bytes(&fallback.previous).ok()?;
        (task.id, task.resources) = (self.id.clone(), self.resources.clone());
        for demand in task.demands.iter_mut() {
            if let Demand::NamedVolumes(mounts) = demand {
                for mount in mounts {
                    mount.created = self
                        .named_volumes()
                        .iter()
                        .find(|it| it.name == mount.name)?
                        .created;
                }
            } else if let Demand::Image(image) = demand {
                image.fresh = false;
            } else if let Demand::SiteTask(own) = demand {
                Arc::make_mut(own).configured = self.site_task()?.configured;
            }
        }
        task.demands.extend(self.host().cloned().map(Demand::Host));
        task.demands.push(
            Fallback {
                is_active: true,
                ..fallback
            }
            .into(),
        );
        Some(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result of an action, as masters record it if they have no newer release.
    fn after(known: &Override, action: Action, release: i64, at: i64) -> Override {
        let now = Timestamp::from_nanos(at);
        Override {
            through: release,
            ..known.clone().after(action, release, "root", now)
        }
    }

    #[test]
    fn a_decision_covers_every_release_until_masters_record_it() {
        let now = Timestamp::from_nanos(1);
        for action in [Action::Suspend, Action::Rollback] {
            let local = Override::default().after(action, 2, "root", now);
            assert!(local.governs(99));
            let recorded = Override {
                through: 4,
                ..local.clone()
            };
            let restarted = local.after(Action::Restart, 2, "root", now);
            let merged = restarted.merged(Some(&recorded)).unwrap();
            assert_eq!([2, 4, 5].map(|it| merged.governs(it)), [true, true, false]);
            let suspended = merged.after(Action::Suspend, 4, "root", now);
            assert_eq!(suspended.rolls_back(2), action == Action::Rollback);
        }
    }

    #[test]
    fn a_restart_on_an_outdated_member_keeps_a_rollback() {
        let rollback = after(&Override::default(), Action::Rollback, 2, 10);
        let restart = after(&Override::default(), Action::Restart, 1, 20);
        let merged = restart.merged(Some(&rollback)).unwrap();
        assert_eq!((merged.state(), merged.restart), ("rolled back", 20));
        assert_eq!(rollback.merged(Some(&restart)), Some(merged));
    }

    #[test]
    fn a_successor_wins_although_its_clock_is_behind() {
        let suspended = after(&Override::default(), Action::Suspend, 2, 1_000);
        let resumed = after(&suspended, Action::Resume, 2, 5);
        assert_eq!(suspended.merged(Some(&resumed)), None);
    }

    #[test]
    fn a_decision_about_a_newer_release_inherits_nothing() {
        let rollback = after(&Override::default(), Action::Rollback, 2, 10);
        let both = after(&rollback, Action::Suspend, 2, 11);
        assert_eq!(
            [1, 2, 3].map(|release| both.governs(release)),
            [true, true, false]
        );
        assert_eq!(after(&both, Action::Resume, 2, 12).state(), "rolled back");
        assert_eq!(after(&both, Action::Suspend, 3, 12).state(), "suspended");
        assert_eq!(after(&both, Action::Rollback, 3, 12).state(), "rolled back");
    }
}
