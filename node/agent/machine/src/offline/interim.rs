//! Tracks interim tasks, and decides which stored definitions the site still wants. See `agent::offline::interim`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::container::Setting;
use shoal_api::policy::Finished;
use shoal_api::site::SiteTask;
use shoal_api::site_volumes::VolumeGroup;
use shoal_api::task::{Assignment, Demand};
use shoal_api::{Fence, InstanceId, Instant, NodeId, TaskKey, TaskState};
use shoal_site::Site;
use shoal_site::volumes::Access;

use crate::checkpoint::{StoredState, StoredTask};
use crate::config::Config;
use crate::limits;
use crate::offline::volumes::copies;
use crate::store::Store;

/// The executor of a pod, if there is one, and then the main container and the sidecars.
pub(crate) type Definition = [Arc<Assignment>];

/// The interim tasks, and the launches that wait for them.
#[derive(Debug)]
pub(crate) struct Interim {
    /// Those in the store.
    tasks: BTreeSet<TaskKey>,
    /// At most [`limits::TASKS`], in the order of their arrival.
    deferred: Vec<(Fence, Arc<Assignment>)>,
    not_before: Instant,
    /// By definition: since when masters have moved its volumes away, without a task on the target.
    moved: BTreeMap<String, Instant>,
}

impl Interim {
    pub fn recovered(now: Instant, state: &StoredState) -> Interim {
        let tasks = state.tasks.keys().filter(|it| it.is_interim());
        Interim {
            tasks: tasks.cloned().collect(),
            deferred: Vec::new(),
            moved: BTreeMap::new(),
            not_before: now + limits::INTERIM_AFTER,
        }
    }

    /// The next session decides again about the deferred launches.
    pub fn session_closed(&mut self, now: Instant) {
        self.deferred.clear();
        self.not_before = now + limits::INTERIM_AFTER;
    }

    /// Drops the deferred launch of a task that masters have killed.
    pub fn cancel(&mut self, task: &TaskKey) {
        self.deferred.retain(|(_, it)| it.key != *task);
    }

    pub fn is_concluded(&self, store: &Store, definition: &Definition) -> bool {
        main_of(definition).is_none_or(|(main, _)| {
            let keys = self.tasks.iter().filter(|it| it.repeats(&main.key));
            let keys = keys.chain([&main.key]);
            keys.filter_map(|it| store.get(it)).any(has_concluded)
        })
    }

    pub fn track_moves(&mut self, now: Instant, config: &Config, store: &Store, site: &Site) {
        let node = config.info.node;
        let has_left = |group: &VolumeGroup| {
            group.owner() != Some(node) && site.volumes().may_have_left(group, node)
        };
        let all = store.definitions.iter();
        let moved = all.filter(|(_, it)| wanted_group(node, site, it).is_some_and(has_left));
        let since = |name| self.moved.get(name).copied().unwrap_or(now);
        self.moved = moved.map(|(name, _)| (name.clone(), since(name))).collect();
    }

    pub fn may_repeat(
        &self,
        config: &Config,
        store: &Store,
        site: &Site,
        definition: &Definition,
    ) -> bool {
        let (node, volumes) = (config.info.node, site.volumes());
        let access = |(subject, copy)| volumes.access(site.plan()?, node, subject, copy);
        let mut accesses = copies_in(definition).into_iter().filter_map(access);
        self.tasks.iter().all(|it| !store[it].is_ended())
            && wanted_group(node, site, definition)
                .is_some_and(|it| !volumes.may_have_left(it, node))
            && accesses.all(|it| it == Access::Open)
    }

    pub fn tasks(&self) -> &BTreeSet<TaskKey> {
        &self.tasks
    }

    pub fn add(&mut self, task: &TaskKey) {
        debug_assert!(task.is_interim());
        self.tasks.insert(task.clone());
    }

    /// Removes a task that has ended, and delays the next one.
    pub fn remove(&mut self, now: Instant, task: &TaskKey) {
        self.tasks.remove(task);
        self.not_before = now + limits::INTERIM_AFTER;
    }

    /// Whether the delay after the last session or interim task is over.
    pub fn is_due(&self, now: Instant) -> bool {
        self.not_before <= now
    }

    pub fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Queues a master's launch, or drops it at the limit.
    pub fn defer(&mut self, fence: Fence, launch: Arc<Assignment>) {
        if self.deferred.len() < limits::TASKS {
            self.deferred.push((fence, launch));
        }
    }

    /// The deferred launches, once no interim task is stopping.
    pub fn take_deferred(&mut self, store: &Store) -> Vec<(Fence, Arc<Assignment>)> {
        match self.tasks.iter().any(|it| store[it].is_killed()) {
            true => Vec::new(),
            false => std::mem::take(&mut self.deferred),
        }
    }

    /// The names of the definitions whose move has stalled.
    pub fn stalled(&self, now: Instant) -> impl Iterator<Item = &String> {
        let moved = self.moved.iter();
        moved
            .filter_map(move |(name, since)| (*since + limits::MOVE_STALLED <= now).then_some(name))
    }
}

/// The service and the index of a task. A standby stands for the only instance.
pub(crate) fn name_of(task: &Assignment) -> Option<String> {
    let index = InstanceId::parse(task.key.task.as_str())
        .and(task.spec.environment.get("SHOAL_INSTANCE_INDEX"));
    let service = &task.spec.site_task()?.service;
    Some(format!("{service} {}", index.unwrap_or("0")))
}

pub(crate) fn main_of(definition: &Definition) -> Option<(&Assignment, &SiteTask)> {
    definition
        .iter()
        .find_map(|it| Some((&**it, &**it.spec.site_task()?)))
}

/// The interim task that repeats a task. It uses the cached image, and continues the writable layer.
pub(crate) fn repeat(original: &Assignment, random: u64) -> Arc<Assignment> {
    let mut task = Assignment {
        key: original.key.interim(random),
        ..original.clone()
    };
    let offset = task.key.launch.0 - original.key.launch.0;
    for demand in Arc::make_mut(&mut task.spec).demands.iter_mut() {
        if let Demand::Host(host) = demand {
            host.launch.0 += offset;
            host.group.iter_mut().for_each(|it| it.first.0 += offset);
        } else if let Demand::Image(image) = demand {
            image.fresh = false;
        } else if let Demand::SiteTask(own) = demand {
            Arc::make_mut(own).is_standby = false;
        } else if let Demand::Container(settings) = demand {
            for setting in settings {
                if let Setting::KeptLayer(layer) = setting {
                    layer.predecessor =
                        InstanceId::parse(original.key.task.as_str()).map(|it| it.number);
                }
            }
        } else if let Demand::Fallback(_) = demand
            && let Some(mut fallback) = original.spec.fallback()
        {
            fallback.delay_ms = 0;
            *demand = fallback.into();
        }
    }
    Arc::new(task)
}

/// The volumes of a definition, if the plan wants its service on them and this agent has them or may get them back.
pub(crate) fn wanted_group<'a>(
    node: NodeId,
    site: &'a Site,
    tasks: &Definition,
) -> Option<&'a VolumeGroup> {
    let (plan, volumes) = (site.plan()?, site.volumes());
    let (subject, copy) = copies_in(tasks).pop_first()?;
    let (group, service) = (plan.volume_group(subject)?, &main_of(tasks)?.1.service);
    let is_own = volumes
        .generation(plan, subject)
        .is_some_and(|it| (it.owner, it.copy) == (node.into(), copy));
    let view = service_view(site, service.as_str())?;
    let others = view.processes.iter().filter(|it| it.node != node);
    let runs_elsewhere = others.filter(|it| it.state.is_active()).count() >= view.wanted as usize;
    let is_wanted = group.services.iter().any(|it| it == service.as_str());
    (is_wanted && (is_own || (volumes.may_have_left(group, node) && !runs_elsewhere)))
        .then_some(group)
}

pub(crate) fn service_view<'a>(site: &'a Site, id: &str) -> Option<&'a shoal_site::ServiceView> {
    site.view()?.services.iter().find(|it| it.id == id)
}

pub(crate) fn copies_in(definition: &Definition) -> BTreeSet<(&str, u64)> {
    copies(definition.iter().map(|it| &**it))
}

/// Whether a task ended by itself in a way after which its service may want no successor.
fn has_concluded(task: &StoredTask) -> bool {
    let rules = task.spec().restart_policy().map(|it| it.restarts);
    let is_done = |finished| finished == Finished::Done && task.state() == TaskState::Finished;
    task.is_ended()
        && task.kill.is_none()
        && rules.is_none_or(|it| it.limit.is_some() || is_done(it.finished))
}
