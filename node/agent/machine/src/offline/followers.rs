//! Tracks how far each task of a site service has followed the local overrides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::overrides::{Fallback, Override};
use shoal_api::task::Assignment;
use shoal_api::{Instant, TaskKey, TaskSpec};
use shoal_site::Site;
use shoal_site::overrides::Followed;

use crate::checkpoint::{StoredState, Ticket};
use crate::limits;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

/// The live tasks that can follow overrides.
#[derive(Debug)]
pub(crate) struct Followers {
    all: BTreeMap<TaskKey, Follower>,
}

/// The state of a task with a [`Fallback`]. None of it is checkpointed.
#[derive(Clone, Debug, Default)]
struct Follower {
    service: String,
    fallback: Fallback,
    phase: Phase,
    /// The end of the backoff that masters have delegated.
    not_before: Instant,
    /// Its last [`crate::Record::Followed`].
    recorded: Ticket,
    /// When to prefetch the previous release. `None` during an attempt and after a success.
    prefetch_at: Option<Instant>,
    /// Why it cannot be rolled back at the moment.
    obstacle: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Ordinary,
    /// Its process or its preparation is being stopped.
    Stopping,
    Parked,
    /// It is parked, and the timer of its start runs.
    Due,
    /// Its current process is the first since it was parked.
    Resumed,
}

impl Follower {
    fn of(spec: &TaskSpec) -> Option<Follower> {
        let mut fallback = spec.fallback()?;
        if spec.rolled_back().is_none() {
            fallback.previous.clear();
        }
        let has_previous = !fallback.previous.is_empty();
        Some(Follower {
            service: spec.site_task()?.service.to_string(),
            prefetch_at: has_previous.then_some(Instant::ZERO),
            obstacle: match has_previous {
                true => "the previous version is still being downloaded".to_owned(),
                false => fallback.obstacle.clone(),
            },
            fallback,
            ..Follower::default()
        })
    }
}

impl Followers {
    pub fn recovered(state: &StoredState) -> Followers {
        let all = state.tasks.iter();
        let all = all.filter_map(|(key, it)| Some((key.clone(), Follower::of(&it.launched.spec)?)));
        Followers { all: all.collect() }
    }

    /// Registers a new task if it can follow overrides. Returns the override that masters knew at its launch.
    pub fn add(&mut self, now: Instant, task: &Assignment) -> Option<Override> {
        let mut follower = Follower::of(&task.spec)?;
        follower.not_before = now + Duration::from_millis(follower.fallback.delay_ms);
        let known = follower.fallback.known.clone();
        self.all.insert(task.key.clone(), follower);
        known
    }

    pub fn remove_ended(&mut self, store: &Store) {
        self.all.retain(|task, _| store.live(task).is_some());
    }

    pub fn contains(&self, task: &TaskKey) -> bool {
        self.all.contains_key(task)
    }

    /// The tasks that may have a step to take, and those that `also` selects.
    pub fn busy(&self, site: &Site, also: impl Fn(&TaskKey) -> bool) -> Vec<TaskKey> {
        let busy = self.all.iter().filter(|(task, it)| {
            it.prefetch_at.is_some()
                || it.phase == Phase::Parked
                || self.override_for(site, task).is_some()
                || also(task)
        });
        busy.map(|(task, _)| task.clone()).collect()
    }

    /// How far a task has followed, without the facts about its pod.
    pub fn progress(&self, store: &Store, task: &TaskKey) -> Option<Followed> {
        let (fallback, stored) = (&self.all.get(task)?.fallback, &store[task]);
        let at_launch = fallback.known.as_ref().map_or(0, |it| it.restart);
        Some(Followed {
            release: fallback.release,
            restart: stored.restart.max(at_launch),
            is_rolled_back: !Arc::ptr_eq(&stored.assignment, &stored.launched),
            has_previous: !fallback.previous.is_empty(),
            ..Followed::default()
        })
    }

    /// Whether its override requires a new process.
    pub fn is_behind(&self, store: &Store, site: &Site, task: &TaskKey) -> bool {
        let known = self.override_for(site, task);
        known.is_some_and(|known| {
            self.progress(store, task)
                .is_some_and(|it| it.is_behind(known))
        })
    }

    /// Why a pod cannot be rolled back. Empty if it can.
    pub fn obstacle(&self, pod: &[TaskKey]) -> String {
        let all = pod.iter().filter_map(|it| self.all.get(it));
        let last = all.map(|it| &it.obstacle).max();
        last.cloned().unwrap_or_default()
    }

    /// Whether a change of a task's definition has yet to reach the disk.
    pub fn is_switching(&self, store: &Store, task: &TaskKey) -> bool {
        (self.all.get(task)).is_some_and(|it| !store.is_written(it.recorded))
    }

    /// Notes the record that changes a task's definition.
    pub fn switched(&mut self, task: &TaskKey, ticket: Ticket) {
        self.follower(task).recorded = ticket;
    }

    pub fn set_phase(&mut self, task: &TaskKey, phase: Phase) {
        self.follower(task).phase = phase;
    }

    /// Returns `true` once for each attempt to prefetch the previous release.
    pub fn take_prefetch(&mut self, now: Instant, task: &TaskKey) -> bool {
        let due = &mut self.follower(task).prefetch_at;
        due.take_if(|at| *at <= now).is_some()
    }

    fn follower(&mut self, task: &TaskKey) -> &mut Follower {
        self.all.get_mut(task).expect("the task has a fallback")
    }

    pub fn phase(&self, task: &TaskKey) -> Phase {
        self.all.get(task).map(|it| it.phase).unwrap_or_default()
    }

    /// Whether a task has no process because of an override, or of a backoff that masters have delegated.
    pub fn is_parked(&self, tasks: &Tasks, task: &TaskKey) -> bool {
        matches!(self.phase(task), Phase::Parked | Phase::Due) && tasks[task].stage == Stage::Down
    }

    /// Whether a task's process is being stopped for an override.
    pub fn is_parking(&self, task: &TaskKey) -> bool {
        self.phase(task) == Phase::Stopping
    }

    /// The last local decision about a task's service.
    pub fn override_for<'a>(&self, site: &'a Site, task: &TaskKey) -> Option<&'a Override> {
        site.overrides().get(&self.all.get(task)?.service)
    }

    /// The instances of the suspended release stay stopped while a new release replaces them. An instance of a queued
    /// release waits too if masters launched it before they knew of a rollback: its previous release is the rejected one.
    pub fn is_suspended(&self, store: &Store, site: &Site, task: &TaskKey) -> bool {
        self.override_for(site, task).is_some_and(|known| {
            let fallback = &self.all[task].fallback;
            let (release, is_instance) = (fallback.release, !store.is_standby(task));
            let is_uninformed = release > known.release
                && known.rolls_back(release)
                && !(fallback.known.as_ref()).is_some_and(|it| it.rolls_back(release));
            let is_current = || {
                site.overrides()
                    .suspends(site.plan().map(|it| &**it), &known.service)
            };
            is_uninformed && is_instance
                || known.suspends(release)
                    && (is_current() || (known.is_about(release) && is_instance))
        })
    }

    /// A command after the launch ends the backoff.
    pub fn not_before(&self, site: &Site, task: &TaskKey) -> Instant {
        let own = &self.all[task];
        if self.override_for(site, task) == own.fallback.known.as_ref() {
            own.not_before
        } else {
            Instant::ZERO
        }
    }

    /// A sidecar follows its main container.
    pub fn has_turn(&self, store: &Store, site: &Site, task: &TaskKey, pod: &[TaskKey]) -> bool {
        let (overrides, service) = (site.overrides(), &self.all[task].service);
        pod.first().is_some_and(|main| {
            !self.is_behind(store, site, main) || overrides.has_turn(service, main.task.as_str())
        })
    }

    /// Takes the result of a prefetch. The site's timer drives the retries.
    pub fn prefetched(&mut self, now: Instant, task: &TaskKey, result: Result<(), String>) {
        let Some(follower) = self.all.get_mut(task) else {
            return;
        };
        follower.prefetch_at = result.is_err().then_some(now + limits::PREFETCH_RETRY);
        let describe = |why| format!("the previous version is not on the agent: {why:.200}");
        follower.obstacle = result.err().map(describe).unwrap_or_default();
    }
}
