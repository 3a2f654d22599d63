//! Restarts a site's instance with volumes when a cut has kept its successor from arriving.
//!
//! An update, a move and a crash all end the old task before masters launch the next. The agent keeps the *definition*
//! of the last task that ran, and repeats it as an *interim task*. That task is never reported. It stops before a launch
//! that replaces it or needs its resources, so masters remain the only allocator.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{Fence, Room, TaskState, Terms};
use shoal_site::volumes::{Mount, MountState};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::Record;
use crate::offline::interim::{
    Definition, copies_in, main_of, name_of, repeat, service_view, wanted_group,
};
use crate::offline::volumes::mounts;
use crate::tasks::Stage;

impl Agent {
    /// The stored [`Record::Definition`]s.
    pub fn definitions(&self) -> impl Iterator<Item = (&String, &Vec<Arc<Assignment>>)> {
        self.store.definitions.iter()
    }

    /// Launches a master's task, once the interim tasks in its way have stopped.
    pub(crate) fn launch_or_defer(&mut self, fence: Fence, new: Arc<Assignment>) {
        if self.interim.tasks().is_empty() || self.store.tasks.contains_key(&new.key) {
            return self.launch(fence, new);
        }
        let service = |task: &Assignment| task.spec.site_task().map(|it| it.service.clone());
        let lacks_room = self
            .refusal(&new)
            .is_some_and(|it| it.state() == TaskState::Dropped);
        let replaced = service(&new).filter(|_| !new.spec.is_standby());
        let in_the_way = self.interim.tasks().iter().filter(|it| {
            lacks_room || (replaced.is_some() && service(&self.store[*it].assignment) == replaced)
        });
        let in_the_way = Vec::from_iter(in_the_way.cloned());
        in_the_way.iter().for_each(|it| self.kill_once(it));
        if in_the_way.is_empty() && !self.interim.has_deferred() {
            self.launch(fence, new);
        } else {
            self.interim.defer(fence, new);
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
    pub(crate) fn reconcile_interim(&mut self) {
        let has_volumes = self.site.plan().is_some_and(|it| !it.volumes.is_empty());
        let has_work =
            has_volumes || !self.store.definitions.is_empty() || !self.interim.tasks().is_empty();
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
        for task in self.interim.tasks().clone() {
            let mut defined = self.store.definitions.values().flatten();
            if !defined.any(|it| task.repeats(&it.key)) {
                self.kill_once(&task);
            }
            let stored = &self.store[&task];
            if stored.is_ended() && self.status.is_written(&self.store, &task) {
                self.interim.remove(self.io.now, &task);
                self.forget(self.store.fence, &task);
            }
        }
        if self.is_shutting_down() {
            return;
        }
        for (fence, new) in self.interim.take_deferred(&self.store) {
            self.launch_or_defer(fence, new);
        }
        let (config, store, site) = (&self.config, &self.store, &self.site);
        let may_repeat = |it: &&Vec<_>| self.interim.may_repeat(config, store, site, it);
        let due = self.interrupted().find(may_repeat).cloned();
        if let Some(definition) = due.filter(|_| self.admission() == Room::Free) {
            let random = self.launch_rng.next_u64();
            for task in definition.iter().map(|it| repeat(it, random)) {
                self.launch(self.store.fence, Arc::clone(&task));
                if self.store.get(&task.key).is_some() {
                    self.interim.add(&task.key);
                }
            }
        }
    }

    /// Replaces a definition only with one that has run, because that may have converted the data for its version. The
    /// first is stored at its launch: from then on, the target of a move no longer lets the source take the volumes back.
    fn store_definitions(&mut self) {
        let node = self.config.info.node;
        let keys = self.site_tasks.keys();
        let live = keys.filter(|it| !it.is_interim() && self.store.live(it).is_some());
        let new = live.filter_map(|key| {
            let has_run = self.tasks.is_in(key, Stage::Running);
            if !has_run && self.is_standby(key) {
                return None;
            }
            let task = &self.store[key].launched;
            let pod = Vec::from_iter(self.executors.launched_pod(&self.store, key).cloned());
            let group = task.spec.host().and_then(|it| it.group);
            let size = group.map_or(1, |it| it.tasks as usize + 1);
            let name = wanted_group(node, &self.site, &pod).and_then(|_| name_of(task))?;
            let stored = self.store.definitions.get(&name).and_then(|it| main_of(it));
            let is_new = stored.is_none_or(|(it, _)| {
                has_run && (it.key.launch < key.launch || !self.store.tasks.contains_key(&it.key))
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
            && self.interim.is_due(self.io.now)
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
        let stalled = self.interim.stalled(self.io.now);
        self.interrupted()
            .chain(stalled.filter_map(|name| self.store.definitions.get(name)))
            .flat_map(|it| mounts("", copies_in(it), MountState::Interrupted))
    }
}
