//! Binds the processes of exclusive services to their leases.
//!
//! Every start passes [`Agent::defer_for_lease`]. The task then stays in [`Stage::Asked`] until the keeper has been given
//! a deadline for it. The containers of a pod share one lease, which is released when none of them has a process.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use shoal_api::site::LEASE_WAIT;
use shoal_api::{Instant, NodeId, Source, TaskKey, TaskState};
use shoal_site::fault::{Fault, Kind};
use shoal_site::lease::message::Message;
use shoal_site::lease::{self, Leases, Wait, Want};
use shoal_site::limits::{LEASE_ANSWER, LEASE_GRACE, LEASE_MEMBERS, LEASE_RENEWAL};
use shoal_site::{MemberState, Plan, ProcessView, Site, State};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Book, Record, Standing, Ticket};
use crate::config::Config;
use crate::io::{Failure, Io, Output, Process, Start, Timer};
use crate::status::Minted;
use crate::store::Store;
use crate::tasks::{Kill, Stage, Tasks};

/// The lease machine, and the tasks that depend on it.
#[derive(Debug)]
pub(crate) struct Exclusive {
    leases: Leases,
    /// What the lease machine was given last.
    reported: Option<(Arc<Plan>, Vec<Want>)>,
    /// The starts that wait.
    waiting: BTreeMap<TaskKey, Waiting>,
    /// The deadline that the keeper has for each task.
    deadlines: BTreeMap<TaskKey, Instant>,
    /// The services whose state is on its way to the disk.
    writes: VecDeque<(Ticket, String)>,
    /// The pods for whose lease another task waits, each with whether it asks for a hand-back. Empty between steps.
    contended: BTreeSet<(String, bool)>,
}

#[derive(Debug)]
struct Waiting {
    start: Start,
    since: Instant,
    /// Its image is being pulled. A standby keeps serving meanwhile.
    is_preparing: bool,
    /// The reason that was reported last.
    reason: String,
}

impl Exclusive {
    pub fn recovered(now: Instant, config: &Config, book: &Book) -> Exclusive {
        let own = config.for_site();
        Exclusive {
            leases: Leases::new(now, own, book.site_plan.as_ref().map(|_| &book.leases)),
            reported: None,
            waiting: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            writes: VecDeque::new(),
            contended: BTreeSet::new(),
        }
    }

    /// The plan also binds the tasks of versions without `exclusive`.
    pub fn covers(&self, store: &Store, site: &Site, task: &TaskKey) -> bool {
        let spec = store[task].spec();
        spec.site_task().is_some_and(|own| {
            spec.supervision().is_exclusive
                || self.deadlines.contains_key(task)
                || site
                    .plan()
                    .is_some_and(|plan| plan.is_exclusive(own.service.as_str()))
        })
    }

    /// Whether a task is in [`Stage::Asked`] although the keeper has not been asked.
    pub fn is_waiting(&self, tasks: &Tasks, task: &TaskKey) -> bool {
        self.waiting.contains_key(task) && tasks[task].stage == Stage::Asked
    }

    /// Why a task waits for its lease. Empty if it does not.
    pub fn wait_reason(&self, task: &TaskKey) -> String {
        self.waiting
            .get(task)
            .map(|it| it.reason.clone())
            .unwrap_or_default()
    }

    /// Turns the end of a process whose lease had expired into a failure that says so.
    pub fn explain_exit(&mut self, io: &mut Io, task: &TaskKey, end: Minted) -> Minted {
        let deadline = self.deadlines.remove(task);
        if deadline.is_none_or(|it| io.now + LEASE_GRACE < it) || end.state() != TaskState::Failed {
            return end;
        }
        io.counters.leases_expired += 1;
        end.saying(
            "the exclusive lease expired, because the agent did not reach a majority of its site",
        )
    }

    /// Whether a waiting standby is not needed.
    pub fn is_served(&self, now: Instant, store: &Store, site: &Site, task: &TaskKey) -> bool {
        self.waiting[task].since + LEASE_ANSWER <= now
            && sound_processes(site, &store[task])
                .iter()
                .any(|it| it.state == State::Healthy)
    }
}

impl Agent {
    /// Makes the start of an exclusive task wait for [`Agent::settle_leases`].
    pub(crate) fn defer_for_lease(&mut self, task: &TaskKey, start: Start) {
        if self.exclusive.waiting.contains_key(task) {
            return;
        }
        let spec = self.store[task].spec();
        let has_standbys = spec.site().is_some_and(|policy| policy.standby > 0);
        let is_preparing = start == Start::First && has_standbys && spec.image().is_some();
        if is_preparing {
            self.io.emit(Output::Prepare(self.order(task, start)));
        }
        let (since, reason) = (self.io.now, LEASE_WAIT.to_owned());
        self.exclusive.deadlines.remove(task);
        self.exclusive.waiting.insert(
            task.clone(),
            Waiting {
                start,
                since,
                is_preparing,
                reason,
            },
        );
    }

    /// The answer to [`Output::Prepare`], for an instance or a standby.
    pub(crate) fn prepared(&mut self, task: &TaskKey, result: Result<(), Arc<str>>) {
        let Some(waiting) = self
            .exclusive
            .waiting
            .get_mut(task)
            .filter(|it| it.is_preparing)
        else {
            return self.standby_prepared(task, result);
        };
        (waiting.is_preparing, waiting.since) = (false, self.io.now);
        if let Some(why) = result.err().filter(|_| !self.stopping) {
            self.fail_start(task, why);
        }
    }

    /// Passes a datagram from a member to the machine that it is for.
    pub(crate) fn take_datagram(&mut self, from: NodeId, bytes: Bytes) {
        match Message::parse(bytes.clone()) {
            Some(message) => self.step_leases(lease::Input::Message(from, message)),
            None => self.step_site(shoal_site::Input::Note { from, bytes }),
        }
    }

    /// Gives the lease machine an input, and executes its requests.
    pub(crate) fn step_leases(&mut self, input: lease::Input) {
        if self.stopping {
            return;
        }
        let holders = self
            .site
            .plan()
            .map(|it| self.site.volumes().lease_holders(it));
        self.exclusive.leases.restrict(holders.unwrap_or_default());
        self.exclusive.leases.step(self.io.now, input);
        while let Some(output) = self.exclusive.leases.poll_output() {
            match output {
                lease::Output::Send(to, bytes) => self.io.emit(Output::Note { to, bytes }),
                lease::Output::Store(service, state) => {
                    let ticket = self.record(Record::Lease {
                        service: service.clone(),
                        state,
                    });
                    self.exclusive.writes.push_back((ticket, service));
                }
                lease::Output::Contended {
                    task,
                    asks_hand_back,
                } => {
                    self.exclusive.contended.insert((task, asks_hand_back));
                }
            }
        }
        self.io
            .timers
            .set_or_stop(Timer::Leases, self.exclusive.leases.next_deadline());
    }

    /// Claims, renews and releases leases, and starts the tasks that have one. Runs at the end of each step.
    pub(crate) fn settle_leases(&mut self) {
        if self.keeper == Keeper::Unheard || self.stopping {
            return;
        }
        self.cancel_waits();
        let Some(plan) = self.site.plan().cloned() else {
            return;
        };

        if self.exclusive.reported.is_none() && self.config.may_be_downgraded() {
            return;
        }
        let pods = self.report_wants(&plan);
        while self
            .exclusive
            .writes
            .front()
            .is_some_and(|(ticket, _)| self.store.is_written(*ticket))
            && let Some((_, service)) = self.exclusive.writes.pop_front()
        {
            self.step_leases(lease::Input::Stored(service));
        }
        let contended = std::mem::take(&mut self.exclusive.contended);
        for (want, tasks) in &pods {
            for task in tasks {
                self.apply_lease(task, want, &plan);
            }
            if let Some((_, asks_hand_back)) = contended.iter().rfind(|(pod, _)| *pod == want.task)
            {
                self.give_way(&tasks[0], *asks_hand_back);
            }
        }
        if !pods.is_empty() {
            self.report_wants(&plan);
            self.report_to_site();
        }
    }

    /// Ends the waits of tasks that must not start, or that need no lease.
    fn cancel_waits(&mut self) {
        for task in Vec::from_iter(self.exclusive.waiting.keys().cloned()) {
            let Some(runtime) = self.tasks.get(&task).filter(|it| it.stage == Stage::Asked) else {
                continue;
            };
            if self.store[&task].is_killed() {
                if runtime
                    .kill
                    .is_none_or(|kill| self.store.is_written(kill.recorded))
                {
                    self.end_unlaunched(&task);
                }
            } else if self.is_standby(&task)
                && (self.is_shutting_down()
                    || self
                        .exclusive
                        .is_served(self.io.now, &self.store, &self.site, &task))
            {
                self.executors
                    .pod_of(&self.store, &task)
                    .iter()
                    .for_each(|one| self.stand_down(one));
            } else if self.is_shutting_down() {
                self.fail_start(&task, Arc::from("the machine is shutting down"));
            } else if !self.exclusive.covers(&self.store, &self.site, &task)
                && !self.exclusive.waiting[&task].is_preparing
            {
                let start = self.exclusive.waiting[&task].start;
                self.exclusive.waiting.remove(&task);
                self.io.emit(Output::Spawn(self.order(&task, start)));
            }
        }
        let stage = |task: &TaskKey| self.tasks.get(task).map(|it| it.stage);
        self.exclusive
            .waiting
            .retain(|task, _| stage(task) == Some(Stage::Asked));
        self.exclusive
            .deadlines
            .retain(|task, _| matches!(stage(task), Some(Stage::Asked | Stage::Running)));
    }

    fn fail_start(&mut self, task: &TaskKey, why: Arc<str>) {
        let (failure, at) = (Failure::Setup(why), self.timestamp());
        self.observe(task, Process::NotStarted { failure, at });
    }

    /// Whether a pod's main process has exited, or keeps failing while a sound one waits.
    fn is_broken(&self, main: &TaskKey) -> bool {
        let sound = sound_processes(&self.site, &self.store[main]);
        let is_failing = sound.iter().all(|it| it.task != main.task.as_str());
        self.tasks[main].stage == Stage::Down
            || (is_failing && sound.iter().any(|it| !it.lease_wait.is_empty()))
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
        let reported = self.exclusive.reported.as_ref();
        if reported.is_none_or(|(known, earlier)| !Arc::ptr_eq(known, plan) || *earlier != wants) {
            self.exclusive.reported = Some((Arc::clone(plan), wants.clone()));
            self.step_leases(lease::Input::Local(Arc::clone(plan), wants));
        }
        pods
    }

    fn want(&self, task: &TaskKey, plan: &Plan) -> Option<Want> {
        match self.tasks.get(task)?.stage {
            Stage::Recovered | Stage::Asked | Stage::Running => self
                .exclusive
                .covers(&self.store, &self.site, task)
                .then_some(())?,
            Stage::Writing | Stage::Down | Stage::Dormant | Stage::Ended => return None,
        }
        let waiting = self.exclusive.waiting.get(task);
        let is_preparing = |one: &TaskKey| {
            self.exclusive
                .waiting
                .get(one)
                .is_some_and(|it| it.is_preparing)
        };
        if waiting.is_some()
            && self
                .executors
                .pod_of(&self.store, task)
                .iter()
                .any(is_preparing)
        {
            return None;
        }
        let assignment = &self.store[task].assignment;
        let (own, pod) = (
            assignment.spec.site_task()?,
            assignment.host().unwrap_or_else(|| task.clone()),
        );
        let planned = plan
            .services
            .iter()
            .find(|it| it.id == own.service.as_str());
        let declared = assignment.spec.site().map(|policy| policy.takeover_after);
        Some(Want {
            service: own.service.to_string(),
            task: format!("{}@{}", pod.task, pod.launch.0),
            duration: planned
                .map(shoal_site::plan::Service::takeover_after)
                .or(declared)
                .unwrap_or_default(),
            has_process: waiting.is_none(),
            // A hand-back is an outage, and only masters need it.
            asks_hand_back: !own.is_standby && self.is_connected(),
        })
    }

    /// Gives the keeper a later deadline, and starts the task if it waits.
    fn apply_lease(&mut self, task: &TaskKey, want: &Want, plan: &Plan) {
        let kill_at = self.exclusive.leases.deadline(want);
        let is_waiting = self.exclusive.is_waiting(&self.tasks, task);
        if is_waiting && kill_at <= self.io.now + LEASE_GRACE + LEASE_RENEWAL {
            return self.explain_wait(task, &self.exclusive.leases.wait(want), plan);
        }
        let known = self
            .exclusive
            .deadlines
            .get(task)
            .copied()
            .unwrap_or_default();
        // The keeper may be stopping the process already, and the old deadline explains why.
        let has_expired = known != Instant::ZERO && known <= self.io.now;
        let is_killed = is_waiting && self.store[task].is_killed();
        if self.keeper != Keeper::Known || kill_at <= known || has_expired || is_killed {
            return;
        }
        self.exclusive.deadlines.insert(task.clone(), kill_at);
        self.io.emit(Output::Lease {
            task: task.clone(),

            kill_at,
        });
        if let Some(waiting) = self.exclusive.waiting.remove(task) {
            self.io.emit(Output::Spawn(self.order(task, waiting.start)));
        }
    }

    /// Reports the reason of a wait that outlasts an ordinary vote.
    fn explain_wait(&mut self, task: &TaskKey, wait: &Wait, plan: &Plan) {
        let waiting = self
            .exclusive
            .waiting
            .get_mut(task)
            .expect("the task waits");
        let Some(reason) = describe(wait, plan).map(|it| format!("{LEASE_WAIT}: {it}")) else {
            return;
        };
        if self.io.now < waiting.since + LEASE_ANSWER || waiting.reason == reason {
            return;
        }
        waiting.reason.clone_from(&reason);
        // The ledger keeps no message of a STAGING update.
        let has_run = self.store[task].state() == TaskState::Running;
        let state = if has_run {
            TaskState::Running
        } else {
            TaskState::Starting
        };
        let minted = Minted::of(state, Source::Executor, self.timestamp()).saying(&reason);
        self.mint(task, minted);
    }

    /// Stops a standby for an instance, and a broken pod for any task.
    fn give_way(&mut self, task: &TaskKey, asks_hand_back: bool) {
        let pod = self.executors.pod_of(&self.store, task);
        if pod.iter().any(|one| self.tasks[one].stage == Stage::Asked) {
            return;
        }
        let is_broken = pod.first().is_some_and(|main| self.is_broken(main));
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

fn describe(wait: &Wait, plan: &Plan) -> Option<String> {
    let name = |node: &NodeId| plan.name_of(*node);
    let names = |nodes: &[NodeId]| Vec::from_iter(nodes.iter().map(name)).join(", ");
    Some(match wait {
        Wait::TooFewMembers => format!(
            "it needs {LEASE_MEMBERS} agents, and site {} has {}",
            plan.site,
            plan.members.len()
        ),
        Wait::Unconfirmed(silent) => format!(
            "every agent must confirm it once; start, upgrade or remove {}",
            names(silent)
        ),
        Wait::NoMajority(silent) if silent.is_empty() => return None,
        Wait::NoMajority(silent) => format!("there is no majority without {}", names(silent)),
        Wait::Held(node) => format!("{} holds it", name(node)),
        Wait::Voting => return None,
    })
}

/// The processes of a task's service on members that are up, except those that keep failing.
fn sound_processes<'a>(site: &'a Site, standing: &Standing) -> Vec<&'a ProcessView> {
    let own = standing.spec().site_task();
    let Some((own, view)) = own.zip(site.view()) else {
        return Vec::new();
    };
    let is_sound = |process: &&ProcessView| {
        let fails = |it: &Fault| it.kind() == Kind::TaskFailing && it.subject == process.task;
        let member = view.members.iter().find(|it| it.node == process.node);
        member.is_some_and(|it| it.state == MemberState::Up && !it.faults.iter().any(fails))
    };
    let services = view
        .services
        .iter()
        .filter(|it| it.id == own.service.as_str());
    services
        .flat_map(|it| &it.processes)
        .filter(is_sound)
        .collect()
}
