//! Lets the tasks of a site use only the current copy of a volume, and reports generations to masters.
//!
//! The site machine decides. A task that may not start is parked, as it is for a local override.

use std::collections::BTreeSet;

use shoal_api::TaskKey;
use shoal_site::State;
use shoal_site::volumes::{self, Access, MountState, Usage};

use crate::agent::{Agent, Keeper};
use crate::offline::volumes::{copies, mounts};

impl Agent {
    fn copies_of(&self, task: &TaskKey) -> BTreeSet<(&str, u64)> {
        let pod = self.executors.launched_pod(&self.store, task);
        copies(pod.map(|it| &**it))
    }

    /// What a task may do with the volumes of its pod.
    pub(crate) fn volume_access(&self, task: &TaskKey) -> Access {
        let copies = self.store.get(task).map(|_| self.copies_of(task));
        let Some(copies) = copies.filter(|it| !it.is_empty() && self.config.knows_generations())
        else {
            return Access::Open;
        };
        let (node, is_standby) = (self.config.info.node, self.is_standby(task));
        let all = copies.into_iter().map(|(subject, copy)| {
            let plan = self.site.plan();
            match plan.and_then(|it| self.site.volumes().access(it, node, subject, copy)) {
                Some(access) => access,
                None if is_standby => {
                    Access::Wait("the standby has no copy of its volumes".to_owned())
                }
                None => Access::Open,
            }
        });
        let is_taken = !is_standby
            && self
                .siblings(task)
                .any(|it| self.is_standby(it) && self.may_have_process(it));
        let taken =
            is_taken.then(|| Access::Wait("a standby is handing over its volumes".to_owned()));
        all.chain(taken).max().unwrap_or(Access::Open)
    }

    pub(crate) fn may_use_volumes(&self, task: &TaskKey) -> bool {
        self.volume_access(task) == Access::Open
    }

    pub(crate) fn is_superseded(&self, task: &TaskKey) -> bool {
        let is_removed = |plan: &_| self.site.volumes().is_removed(plan);
        (self.store.generations.is_some() || self.site.plan().is_some_and(|it| is_removed(it)))
            && matches!(self.volume_access(task), Access::Superseded(_))
    }

    /// The live tasks of the same service that have a copy in common with a task.
    fn siblings(&self, task: &TaskKey) -> impl Iterator<Item = &TaskKey> {
        let service = |key: &TaskKey| {
            let live = self.store.live(key);
            Some(&live?.spec().site_task()?.service)
        };
        let (own, copies) = (service(task), self.copies_of(task));
        self.site_tasks.keys().filter(move |it| {
            own.is_some() && service(it) == own && !self.copies_of(it).is_disjoint(&copies)
        })
    }

    fn may_have_process(&self, task: &TaskKey) -> bool {
        match self.store.is_pin(task) {
            true => self.jobs.run_of(task).is_some(),
            false => self.tasks[task].stage.may_have_process(),
        }
    }

    /// What the site machine needs to know about the agent's volumes.
    pub(crate) fn volume_usage(&self) -> Option<Usage> {
        let tasks = self.site_tasks.keys().map(|it| (it, self.copies_of(it)));
        let mut tasks = Vec::from_iter(tasks.filter(|it| !it.1.is_empty()));
        tasks.sort_by_key(|(task, _)| task.launch);
        let live = tasks.into_iter().filter_map(|(task, copies)| {
            let stored = &self.store[task];
            let is_unprepared =
                self.is_standby(task) && self.pod_state(&self.pod_of(task)) == State::Preparing;
            let state = match self.may_have_process(task) {
                true => MountState::Active,
                false if is_unprepared || stored.kill.is_some() => return None,
                false => MountState::Waiting,
            };
            let own = stored.spec().site_task();
            let service = own.map_or("", |it| it.service.as_str());
            Some(mounts(service, copies, state))
        });
        self.config.knows_generations().then(|| Usage {
            mounts: live.flatten().chain(self.interrupted_mounts()).collect(),
            has_fresh_plan: self.plan_feed.is_fresh(),
            is_shutting_down: self.is_shutting_down(),
        })
    }

    /// Starts and stops standbys according to their volumes' generations, and reports the generations.
    /// Runs at the end of each step.
    pub(crate) fn follow_generations(&mut self) {
        if self.volumes.take_written(&self.store) {
            self.step_site(shoal_site::Input::Volumes(volumes::Input::Stored));
        }
        let plan = self.site.plan().filter(|it| !it.volumes.is_empty());
        let is_active = self.keeper == Keeper::Known && !self.stopping;
        let Some(plan) = plan.filter(|_| is_active).cloned() else {
            return;
        };
        let keys = self.site_tasks.keys();
        let standbys = keys.filter(|it| self.is_standby(it) && !self.copies_of(it).is_empty());
        for task in Vec::from_iter(standbys.cloned()) {
            if self.siblings(&task).any(|it| !self.is_standby(it)) {
                self.stand_down(&task);
            } else if !self.is_suspended(&task)
                && self.pod_state(&self.pod_of(&task)) == State::Idle
            {
                self.pod_of(&task).iter().for_each(|it| self.take_over(it));
            }
        }
        let pins = self.site_tasks.keys().filter(|it| self.store.is_pin(it));
        let blocked = pins.filter(|it| !self.may_use_volumes(it)).count();
        if self.volumes.set_blocked_jobs(blocked) {
            self.evaluate_jobs();
        }
        let generations = self.site.volumes().unreported(&plan);
        if let Some(connection) = self
            .session
            .connection()
            .filter(|_| self.plan_feed.is_fresh())
        {
            self.volumes.report(&mut self.io, connection, generations);
        }
    }
}
