//! Binds the processes of exclusive services to their leases.
//!
//! Every start passes `Exclusive::defer`. The task then stays in [`Stage::Requested`] until the keeper has been given
//! a deadline for it. The containers of a pod share one lease, which is released when none of them has a process.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::session::{AgentMessage, LeaseRenewal};
use shoal_api::{Instant, NodeId, Source, TaskKey, TaskState};
use shoal_site::Plan;
use shoal_site::lease::message::Message;
use shoal_site::lease::{self, Want};
use shoal_site::limits::{LEASE_DRIFT_DIVISOR, LEASE_GRACE, LEASE_MARGIN, LEASE_RENEWAL};

use crate::agent::{Agent, Keeper};
use crate::io::{Failure, Output, Process};
use crate::offline::leases::is_failing;
use crate::offline::master_leases::{Step, duration_of};
use crate::tasks::{Kill, Stage};

impl Agent {
    /// The answer to [`Output::Prepare`], for an instance or a standby.
    pub(crate) fn prepared(&mut self, task: &TaskKey, result: Result<(), Arc<str>>) {
        if !self.exclusive.prepared(self.io.now, task) {
            return self.standby_prepared(task, result);
        }
        if let Some(why) = result.err().filter(|_| !self.stopping) {
            self.fail_start(task, why);
        }
    }

    /// Passes a datagram from a member to the state machine that it is for.
    pub(crate) fn take_datagram(&mut self, from: NodeId, bytes: Bytes) {
        match Message::parse(bytes.clone()) {
            Some(_) if self.stopping => {}
            Some(message) => {
                let input = lease::Input::Message(from, message);
                self.exclusive
                    .step(&mut self.store, &self.site, &mut self.io, input);
            }
            None => self.step_site(shoal_site::Input::Note { from, bytes }),
        }
    }

    /// Claims, renews and releases leases, and starts the tasks that have one. Runs at the end of each step.
    pub(crate) fn reconcile_leases(&mut self) {
        if self.keeper == Keeper::Unlisted || self.stopping {
            return;
        }
        self.cancel_waits();
        self.renew_master_leases();
        let Some(plan) = self.site.plan().cloned() else {
            return;
        };
        if !self.exclusive.has_started() && self.config.may_be_downgraded() {
            return;
        }
        let pods = self.report_wants(&plan);
        while let Some(input) = self.exclusive.pop_written(&self.store) {
            self.exclusive
                .step(&mut self.store, &self.site, &mut self.io, input);
        }
        let contended = self.exclusive.take_contended();
        for (want, tasks) in &pods {
            for task in tasks {
                self.apply_lease(task, want, &plan);
            }
            if let Some((_, asks_hand_back)) = contended.iter().rfind(|(pod, _)| *pod == want.task)
            {
                self.yield_lease(&tasks[0], *asks_hand_back);
            }
        }
        if !pods.is_empty() {
            self.report_wants(&plan);
            self.report_to_site();
        }
    }

    fn renew_master_leases(&mut self) {
        if !self.is_connected() {
            return;
        }
        match self
            .master_leases
            .next(&self.store, &self.tasks, &mut self.io)
        {
            Some(Step::Request(it)) => self
                .session
                .send(&mut self.io, AgentMessage::RenewLeases(it)),
            Some(Step::ChangeMaster) => self.abandon_session("the master does not renew leases"),
            None => {}
        }
    }

    /// As in a site, a lease counts from its request, less a margin for drift and for the kill.
    pub(crate) fn leases_granted(&mut self, granted: &LeaseRenewal) {
        self.master_leases.answered();
        for task in &granted.tasks {
            let has_process = self
                .tasks
                .get(task)
                .is_some_and(|it| it.stage.may_have_process());
            let Some(duration) = duration_of(&self.store, task).filter(|_| has_process) else {
                continue;
            };
            let kill_at = granted.sent.min(self.io.now)
                + (duration - duration / LEASE_DRIFT_DIVISOR).saturating_sub(LEASE_MARGIN);
            if !self.exclusive.is_waiting(&self.tasks, task)
                || self.io.now + LEASE_GRACE + LEASE_RENEWAL < kill_at
            {
                self.extend_lease(task, kill_at);
            }
        }
    }

    /// Gives the keeper a later deadline, and starts the task if it waits.
    fn extend_lease(&mut self, task: &TaskKey, kill_at: Instant) {
        if self.keeper == Keeper::Known
            && !(self.exclusive.is_waiting(&self.tasks, task) && self.store[task].is_killed())
            && let Some(start) = self.exclusive.extend(&mut self.io, task, kill_at)
        {
            self.io.emit(Output::Spawn(self.spawn_request(task, start)));
        }
    }

    /// Ends the waits of tasks that must not start, or that need no lease.
    fn cancel_waits(&mut self) {
        for task in self.exclusive.waiting() {
            if !self.tasks.is_in(&task, Stage::Requested) {
                continue;
            }
            let (now, store, site) = (self.io.now, &self.store, &self.site);
            if self.store[&task].is_killed() {
                if self.tasks.is_kill_written(store, &task) {
                    self.end_unlaunched(&task);
                }
            } else if self.is_standby(&task)
                && (self.is_shutting_down() || self.exclusive.is_served(now, store, site, &task))
            {
                self.pod_of(&task)
                    .iter()
                    .for_each(|one| self.stand_down(one));
            } else if self.is_shutting_down() {
                self.fail_start(&task, Arc::from("the machine is shutting down"));
            } else if !self.exclusive.needs_lease(store, site, &task)
                && !self.exclusive.is_preparing(&task)
                && let Some(start) = self.exclusive.end_wait(&task)
            {
                self.io
                    .emit(Output::Spawn(self.spawn_request(&task, start)));
            }
        }
        self.exclusive.prune(&self.tasks);
    }

    fn fail_start(&mut self, task: &TaskKey, why: Arc<str>) {
        let (failure, at) = (Failure::Setup(why), self.timestamp());
        self.observe(task, Process::NotStarted { failure, at });
    }

    /// Reports the pods that need a lease if they have changed. Returns each with its tasks that need it.
    fn report_wants(&mut self, plan: &Arc<Plan>) -> Vec<(Want, Vec<TaskKey>)> {
        let mut pods: Vec<(Want, Vec<TaskKey>)> = Vec::new();
        for task in self.site_tasks.keys() {
            let Some(want) = self.want(task, plan) else {
                continue;
            };
            match pods.iter_mut().find(|(known, _)| known.task == want.task) {
                Some((known, tasks)) => {
                    known.has_process |= want.has_process;
                    tasks.push(task.clone());
                }
                None => pods.push((want, vec![task.clone()])),
            }
        }
        let wants = Vec::from_iter(pods.iter().map(|(want, _)| want.clone()));
        if let Some(input) = self.exclusive.set_wants(plan, wants) {
            self.exclusive
                .step(&mut self.store, &self.site, &mut self.io, input);
        }
        pods
    }

    fn want(&self, task: &TaskKey, plan: &Plan) -> Option<Want> {
        if !self.tasks.get(task)?.stage.may_have_process()
            || !self.exclusive.needs_lease(&self.store, &self.site, task)
        {
            return None;
        }
        let is_waiting = self.exclusive.wait_reason(task).is_some();
        let is_preparing = |one| self.exclusive.is_preparing(one);
        let pod = self.pod_of(task);
        if is_waiting && pod.iter().any(is_preparing) {
            return None;
        }
        let assignment = &self.store[task].assignment;
        let own = assignment.spec.site_task()?;
        let pod = assignment.host().unwrap_or_else(|| task.clone());
        let mut services = plan.services.iter();
        let planned = services.find(|it| it.id == own.service.as_str());
        let planned = planned.map(|it| it.takeover_after());
        let declared = assignment.spec.site().map(|policy| policy.takeover_after);
        Some(Want {
            service: own.service.to_string(),
            task: format!("{}@{}", pod.task, pod.launch.0),
            duration: planned.or(declared).unwrap_or_default(),
            has_process: !is_waiting,
            // A hand-back is an outage, and only masters need it.
            asks_hand_back: !own.is_standby && self.is_connected(),
        })
    }

    /// Applies the site's vote, or reports why the task waits.
    fn apply_lease(&mut self, task: &TaskKey, want: &Want, plan: &Plan) {
        let (now, kill_at) = (self.io.now, self.exclusive.deadline(want));
        let is_waiting = self.exclusive.is_waiting(&self.tasks, task);
        if is_waiting && kill_at <= now + LEASE_GRACE + LEASE_RENEWAL {
            if let Some(reason) = self.exclusive.explain_wait(now, task, want, plan) {
                // The ledger keeps no message of a STAGING update.
                let state = match self.store[task].state() == TaskState::Running {
                    true => TaskState::Running,
                    false => TaskState::Starting,
                };
                self.report(
                    task,
                    self.draft(state, Source::Executor).with_message(&reason),
                );
            }
        } else {
            self.extend_lease(task, kill_at);
        }
    }

    /// Stops a standby for an instance, and a broken pod for any task.
    fn yield_lease(&mut self, task: &TaskKey, asks_hand_back: bool) {
        let pod = self.pod_of(task);
        if pod
            .iter()
            .any(|one| self.tasks[one].stage == Stage::Requested)
        {
            return;
        }
        let is_broken = pod.first().is_some_and(|main| {
            self.tasks[main].stage == Stage::Down || is_failing(&self.site, &self.store[main])
        });
        for one in &pod {
            if asks_hand_back && self.is_standby(one) {
                self.stand_down(one);
            } else if is_broken && self.tasks[one].stage == Stage::Running {
                let kill = Kill::quiet(self.io.now + self.store[one].grace(None));
                self.tasks[one].kill.get_or_insert(kill);
                self.advance_process(one);
            }
        }
    }
}
