//! Restarts a site's instance with volumes when a cut has kept its successor from arriving.
//!
//! An update, a move and a crash all end the old task before masters launch the next. The agent keeps the *definition*
//! of the last task that ran, and repeats it as an *interim task*. That task is never reported. It stops before a launch
//! that replaces it or needs its resources, so masters remain the only allocator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::container::Setting;
use shoal_api::site::SiteTask;
use shoal_api::site_volumes::VolumeGroup;
use shoal_api::standing::Finished;
use shoal_api::task::{Assignment, Demand};
use shoal_api::{Fence, InstanceId, Instant, NodeId, Room, TaskKey, TaskState, Terms};
use shoal_site::Site;
use shoal_site::volumes::{Access, Mount, MountState};

use crate::agent::offline::volumes::{copies, mounts};
use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Book, Record, Standing};
use crate::config::Config;
use crate::limits;
use crate::store::Store;
use crate::tasks::Stage;

/// The executor of a pod, if there is one, and then the main container and the sidecars.
type Definition = [Arc<Assignment>];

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
    pub fn recovered(now: Instant, book: &Book) -> Interim {
        let tasks = book.tasks.keys().filter(|it| it.is_interim());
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
}

/// The service and the index of a task. A standby stands for the only instance.
fn name_of(task: &Assignment) -> Option<String> {
    let index = InstanceId::parse(task.key.task.as_str())
        .and(task.spec.environment.get("SHOAL_INSTANCE_INDEX"));
    let service = &task.spec.site_task()?.service;
    Some(format!("{service} {}", index.unwrap_or("0")))
}

fn main_of(definition: &Definition) -> Option<(&Assignment, &SiteTask)> {
    definition
        .iter()
        .find_map(|it| Some((&**it, &**it.spec.site_task()?)))
}

fn service_view<'a>(site: &'a Site, id: &str) -> Option<&'a shoal_site::ServiceView> {
    site.view()?.services.iter().find(|it| it.id == id)
}

fn copies_in(definition: &Definition) -> BTreeSet<(&str, u64)> {
    copies(definition.iter().map(|it| &**it))
}

/// Whether a task ended by itself in a way after which its service may want no successor.
fn has_concluded(task: &Standing) -> bool {
    let rules = task.spec().restart_policy().map(|it| it.restarts);
    let is_done = |finished| finished == Finished::Done && task.state() == TaskState::Finished;
    task.is_ended()
        && task.kill.is_none()
        && rules.is_none_or(|it| it.limit.is_some() || is_done(it.finished))
}

/// The interim task that repeats a task. It uses the cached image, and continues the writable layer.
fn repeat(original: &Assignment, random: u64) -> Arc<Assignment> {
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

impl Agent {
    /// The stored [`Record::Definition`]s.
    pub fn definitions(&self) -> impl Iterator<Item = (&String, &Vec<Arc<Assignment>>)> {
        self.store.definitions.iter()
    }

    /// Launches a master's task, once the interim tasks in its way have stopped.
    pub(crate) fn launch_or_defer(&mut self, fence: Fence, new: Arc<Assignment>) {
        if self.interim.tasks.is_empty() || self.store.tasks.contains_key(&new.key) {
            return self.launch(fence, new);
        }
        let service = |task: &Assignment| task.spec.site_task().map(|it| it.service.clone());
        let lacks_room = self
            .refusal(&new)
            .is_some_and(|it| it.state() == TaskState::Dropped);
        let replaced = service(&new).filter(|_| !new.spec.is_standby());
        let in_the_way = self.interim.tasks.iter().filter(|it| {
            lacks_room || (replaced.is_some() && service(&self.store[*it].assignment) == replaced)
        });
        let in_the_way = Vec::from_iter(in_the_way.cloned());
        in_the_way.iter().for_each(|it| self.kill_once(it));
        if in_the_way.is_empty() && self.interim.deferred.is_empty() {
            self.launch(fence, new);
        } else if self.interim.deferred.len() < limits::TASKS {
            self.interim.deferred.push((fence, new));
        }
    }

    /// Forgets the definitions that mount a volume which goes to the trash.
    pub(crate) fn drop_definitions_with(&mut self, terms: &Terms) {
        self.drop_definitions(|_, tasks| {
            let mut mounted = tasks.iter().flat_map(|it| it.spec.volume_terms());
            mounted.any(|it| *it == *terms)
        });
    }

    fn drop_definitions(&mut self, is_obsolete: impl Fn(&Agent, &Definition) -> bool) {
        let obsolete = self.definitions().filter(|(_, it)| is_obsolete(self, it));
        for name in Vec::from_iter(obsolete.map(|(name, _)| name.clone())) {
            self.record(Record::Definition(name, Vec::new()));
        }
    }

    /// Keeps the definitions current, and starts, stops and forgets interim tasks. Runs at the end of each step.
    pub(crate) fn settle_interim(&mut self) {
        let has_volumes = self.site.plan().is_some_and(|it| !it.volumes.is_empty());
        let has_work =
            has_volumes || !self.store.definitions.is_empty() || !self.interim.tasks.is_empty();
        if !has_work
            || self.keeper != Keeper::Known
            || self.stopping
            || !self.config.knows_generations()
        {
            return;
        }
        self.drop_definitions(|agent, it| {
            wanted_group(agent.config.info.node, &agent.site, it).is_none()
                || agent.interim.is_concluded(&agent.store, it)
        });
        self.store_definitions();
        self.interim
            .track_moves(self.io.now, &self.config, &self.store, &self.site);
        for task in self.interim.tasks.clone() {
            let mut stored = self.store.definitions.values().flatten();
            if !stored.any(|it| task.repeats(&it.key)) {
                self.kill_once(&task);
            }
            let standing = &self.store[&task];
            if standing.is_ended() && self.status.is_written(&self.store, &task) {
                self.interim.tasks.remove(&task);
                self.interim.not_before = self.io.now + limits::INTERIM_AFTER;
                self.forget(self.store.fence, &task);
            }
        }
        if self.is_shutting_down() {
            return;
        }
        let is_killed = |it| self.store[it].is_killed();
        if !self.interim.tasks.iter().any(is_killed) {
            for (fence, new) in std::mem::take(&mut self.interim.deferred) {
                self.launch_or_defer(fence, new);
            }
        }
        let (config, store, site) = (&self.config, &self.store, &self.site);
        let may_repeat = |it: &&Vec<_>| self.interim.may_repeat(config, store, site, it);
        let due = self.interrupted().find(may_repeat).cloned();
        if let Some(definition) = due.filter(|_| self.admission() == Room::Free) {
            let random = self.run_dice.next_u64();
            for task in definition.iter().map(|it| repeat(it, random)) {
                self.launch(self.store.fence, Arc::clone(&task));
                if self.store.get(&task.key).is_some() {
                    self.interim.tasks.insert(task.key.clone());
                }
            }
        }
    }

    /// Stores a definition only once it has run, because it may have converted the data for its version.
    fn store_definitions(&mut self) {
        let node = self.config.info.node;
        let keys = self.site_tasks.keys();
        let running = keys.filter(|it| !it.is_interim() && self.tasks.is_in(it, Stage::Running));
        let new = running.filter_map(|key| {
            let task = &self.store[key].launched;
            let pod = Vec::from_iter(self.executors.launched_pod(&self.store, key).cloned());
            let group = task.spec.host().and_then(|it| it.group);
            let size = group.map_or(1, |it| it.tasks as usize + 1);
            let name = wanted_group(node, &self.site, &pod).and_then(|_| name_of(task))?;
            let stored = self.store.definitions.get(&name).and_then(|it| main_of(it));
            let is_new = stored.is_none_or(|(it, _)| {
                it.key.launch < key.launch || !self.store.tasks.contains_key(&it.key)
            });
            (is_new
                && pod.len() == size
                && !task.is_sidecar()
                && !task.spec.supervision().is_oneshot)
                .then_some(Record::Definition(name, pod))
        });
        for record in Vec::from_iter(new) {
            self.record(record);
        }
    }

    /// The definitions without a task, while no master can be asked for one.
    fn interrupted(&self) -> impl Iterator<Item = &Vec<Arc<Assignment>>> {
        let is_cut = !self.is_connected()
            && self.interim.not_before <= self.io.now
            && self.session.gone().is_none()
            && !self.evicted;
        let all = self
            .definitions()
            .filter(move |(name, it)| is_cut && self.is_vacant(name, it) == Some(true));
        all.map(|(_, it)| it)
    }

    fn is_vacant(&self, name: &str, definition: &Definition) -> Option<bool> {
        let service = &main_of(definition)?.1.service;
        let wanted = service_view(&self.site, service.as_str())?.wanted;
        let live = self.site_tasks.keys().filter_map(|it| self.store.live(it));
        let live = live.filter(|task| {
            let Assignment { key, spec, .. } = &*task.assignment;
            let is_spare = || spec.is_standby() && definition.iter().all(|it| it.key != *key);
            spec.site_task().is_some_and(|it| it.service == *service) && !is_spare()
        });
        let names = BTreeSet::from_iter(live.filter_map(|it| name_of(&it.assignment)));
        Some(!names.contains(name) && names.len() < wanted as usize)
    }

    /// The volumes of the definitions that should run. A move also stalls if only its target has lost the masters.
    pub(crate) fn interrupted_mounts(&self) -> impl Iterator<Item = Mount> {
        let moved = self.interim.moved.iter();
        let stalled = moved.filter(|(_, since)| **since + limits::MOVE_STALLED <= self.io.now);
        self.interrupted()
            .chain(stalled.filter_map(|(name, _)| self.store.definitions.get(name)))
            .flat_map(|it| mounts("", copies_in(it), MountState::Interrupted))
    }
}

/// The volumes of a definition, if the plan wants its service on them and this agent has them or may get them back.
fn wanted_group<'a>(node: NodeId, site: &'a Site, tasks: &Definition) -> Option<&'a VolumeGroup> {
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
