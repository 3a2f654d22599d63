//! A member's copy of the local overrides: checks commands, and decides when a process may stop to follow one.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::overrides::{Action, Command, Override, Refusal};
use shoal_api::{Instant, NodeId, Timestamp};

use crate::limits;
use crate::note::{Process, State};
use crate::plan::Plan;
use crate::takeover::Entry;
use crate::view::MemberState;

/// How far a task has followed the overrides of its service.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Followed {
    /// The release with which it was launched.
    #[prost(int64, tag = "1")]
    pub release: i64,
    /// The last [`Override::restart`] that it has carried out.
    #[prost(int64, tag = "2")]
    pub restart: i64,
    /// Whether it runs the previous release.
    #[prost(bool, tag = "3")]
    pub is_rolled_back: bool,
    /// Whether it has no process because of a suspension.
    #[prost(bool, tag = "4")]
    pub is_suspended: bool,
    /// Whether masters gave it a previous release.
    #[prost(bool, tag = "5")]
    pub has_previous: bool,
    /// Why it cannot be rolled back at the moment. Empty if it can, and if it has no earlier version at all.
    #[prost(string, tag = "6")]
    pub obstacle: String,
}

impl Followed {
    /// Whether it should run the previous release. A decision about another release leaves it as it is.
    pub fn wants_previous(&self, known: &Override) -> bool {
        match known.is_about(self.release) {
            true => known.is_rolled_back && self.has_previous,
            false => self.is_rolled_back,
        }
    }

    /// Whether it needs a new process.
    pub fn is_behind(&self, known: &Override) -> bool {
        self.restart < known.restart || self.is_rolled_back != self.wants_previous(known)
    }
}

/// The overrides of a site, at most one for each service.
#[derive(Debug, Default)]
pub struct Overrides {
    known: BTreeMap<String, Override>,
    /// Since when each service has had a process that is behind.
    rolling_since: BTreeMap<String, Instant>,
    /// The task ids of the processes that may stop, by service.
    turns: BTreeMap<String, BTreeSet<String>>,
}

impl Overrides {
    /// The last decision about a service, in force or not.
    pub fn get(&self, service: &str) -> Option<&Override> {
        self.known.get(service)
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Override> {
        self.known.values()
    }

    /// Whether a process that is behind may stop now.
    pub fn has_turn(&self, service: &str, task: &str) -> bool {
        self.turns
            .get(service)
            .is_some_and(|all| all.contains(task))
    }

    /// Whether a service is suspended, and `plan` has no newer release of it.
    pub fn suspends(&self, plan: Option<&Plan>, service: &str) -> bool {
        self.get(service).is_some_and(|it| {
            it.suspends(plan.and_then(|plan| planned(plan, service)).unwrap_or(0))
        })
    }

    /// Merges a copy.
    pub fn merge(&mut self, heard: &Override) {
        if let Some(merged) = heard.merged(self.get(&heard.service)) {
            self.known.insert(merged.service.clone(), merged);
        }
    }

    /// Merges the copies in a plan and in notes, for the services of that plan and of the member's `own` processes.
    pub(crate) fn hear<'a>(
        &mut self,
        plan: &'a Plan,
        own: &[Process],
        noted: impl Iterator<Item = &'a Override>,
    ) {
        for heard in plan
            .services
            .iter()
            .flat_map(|it| &it.overridden)
            .chain(noted)
        {
            if self.get(&heard.service) != Some(heard) && is_relevant(plan, own, &heard.service) {
                self.merge(heard);
            }
        }
    }

    /// Forgets the other services.
    pub(crate) fn prune(&mut self, plan: &Plan, own: &[Process]) {
        self.known
            .retain(|service, _| is_relevant(plan, own, service));
        self.turns
            .retain(|service, _| self.known.contains_key(service));
        self.rolling_since
            .retain(|service, _| self.known.contains_key(service));
    }

    /// Healthy processes stop in the order of their task ids, each once those before it are healthy again. Each of those
    /// delays it by at most [`limits::TURN`]. Other processes stop at once.
    pub(crate) fn take_turns(&mut self, now: Instant, service: &str, entries: &[Entry<'_>]) {
        let Some(known) = self.known.get(service) else {
            return;
        };
        let is_behind = |it: &Process| it.followed.as_ref().is_some_and(|it| it.is_behind(known));
        let up = entries
            .iter()
            .filter(|it| it.member == MemberState::Up)
            .map(|it| it.process);
        let mut all =
            Vec::from_iter(up.filter(|it| !matches!(it.state(), State::Idle | State::Preparing)));
        all.sort_by_key(|it| (it.state() == State::Healthy, &it.task));
        let since = self.rolling_since.remove(service).unwrap_or(now);
        if all.iter().any(|it| is_behind(it)) {
            self.rolling_since.insert(service.to_owned(), since);
        }
        let due = all.iter().enumerate().filter(|(at, it)| {
            let is_next = || {
                all[..*at]
                    .iter()
                    .all(|it| it.state() == State::Healthy && !is_behind(it))
            };
            is_behind(it)
                && (it.state() != State::Healthy
                    || is_next()
                    || since + limits::TURN * *at as u32 <= now)
        });
        self.turns.insert(
            service.to_owned(),
            due.map(|(_, it)| it.task.clone()).collect(),
        );
    }

    /// The override of a service, if it has an effect on the plan's release or on a task.
    pub(crate) fn in_force(
        &self,
        plan: &Plan,
        service: &str,
        entries: &[Entry<'_>],
    ) -> Option<&Override> {
        let known = self.get(service)?;
        let left = releases(entries).find(|release| known.is_about(*release));
        known
            .governs(left.or(planned(plan, service))?)
            .then_some(known)
    }

    /// The number of processes that have not followed yet.
    pub(crate) fn behind(&self, plan: &Plan, service: &str, entries: &[Entry<'_>]) -> u32 {
        let Some(known) = self.get(service) else {
            return 0;
        };
        let behind = entries.iter().map(|it| it.process).filter(|process| {
            let is_idle = matches!(process.state(), State::Idle | State::Preparing);
            !is_idle
                && process.followed.as_ref().is_some_and(|it| {
                    !it.is_suspended && (self.suspends(Some(plan), service) || it.is_behind(known))
                })
        });
        behind.count() as u32
    }

    /// The override that a command results in. `entries` are the service's processes on members that are not down.
    pub(crate) fn decide(
        &self,
        plan: &Plan,
        entries: &[Entry<'_>],
        command: &Command,
        wall: Timestamp,
    ) -> Result<Override, Refusal> {
        let Command {
            service,
            action,
            by,
        } = command;
        let release = planned(plan, service).ok_or_else(|| Refusal::NoService(service.clone()))?;
        let newest = releases(entries).fold(release, i64::max);
        let blank = || Override {
            service: service.clone(),
            ..Override::default()
        };
        let known = self.get(service).cloned().unwrap_or_else(blank);
        let first = |obstacle: &dyn Fn(&Followed) -> Option<String>| {
            entries.iter().find_map(|entry| {
                let old = || Some("its task predates the upgrade to 0.3; restart the service through the masters once".to_owned());
                let why = entry.process.followed.as_ref().map_or_else(old, obstacle)?;
                let member = plan.members.iter().find(|it| NodeId::from(it.node) == entry.node)?;
                Some(format!("{why} (agent {})", member.name))
            })
        };
        let obstacle = match action {
            _ if release == 0 => {
                Some("it needs format level 3; run `shoal upgrade finalize`".to_owned())
            }
            Action::Resume | Action::Clear => None,
            Action::Restart if known.suspends(newest) => {
                Some("it is suspended; resume it instead".to_owned())
            }
            Action::Restart | Action::Rollback if entries.is_empty() => {
                Some("no agent that is up holds an instance or a standby of it".to_owned())
            }
            Action::Restart | Action::Suspend => first(&|_| None),
            Action::Rollback => first(&|it| match it.obstacle.as_str() {
                _ if it.release != newest || it.is_rolled_back => None,
                "" => {
                    (!it.has_previous).then(|| "it has no earlier version that worked".to_owned())
                }
                why => Some(why.to_owned()),
            }),
        };
        match obstacle {
            Some(why) => Err(Refusal::Impossible(format!(
                "cannot {} {service}: {why}",
                action.as_str().replace("rollback", "roll back")
            ))),
            None => Ok(known.after(*action, newest, by, wall)),
        }
    }
}

fn planned(plan: &Plan, service: &str) -> Option<i64> {
    plan.services
        .iter()
        .find(|it| it.id == service)
        .map(|it| it.release)
}

fn releases(entries: &[Entry<'_>]) -> impl Iterator<Item = i64> {
    entries
        .iter()
        .flat_map(|it| &it.process.followed)
        .map(|it| it.release)
}

/// A plan from restored masters may lack a service whose tasks still run.
fn is_relevant(plan: &Plan, own: &[Process], service: &str) -> bool {
    planned(plan, service).is_some() || own.iter().any(|it| it.service == service)
}
