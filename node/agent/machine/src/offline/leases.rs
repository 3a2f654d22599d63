//! Drives the lease machine of exclusive services, and tracks the starts that wait for a lease.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use shoal_api::site::LEASE_WAIT;
use shoal_api::{Instant, NodeId, TaskKey, TaskState};
use shoal_site::fault::{Fault, Kind};
use shoal_site::lease::{self, Leases, Wait, Want};
use shoal_site::limits::{LEASE_ANSWER, LEASE_GRACE, LEASE_MEMBERS};
use shoal_site::{MemberState, Plan, ProcessView, Site, State};

use crate::checkpoint::{Record, StoredState, StoredTask, Ticket};
use crate::config::Config;
use crate::io::{Io, Output, Spawn, Start, Timer};
use crate::status::Draft;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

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
    pub fn recovered(now: Instant, config: &Config, state: &StoredState) -> Exclusive {
        let own = config.for_site();
        Exclusive {
            leases: Leases::new(now, own, state.site_plan.as_ref().map(|_| &state.leases)),
            reported: None,
            waiting: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            writes: VecDeque::new(),
            contended: BTreeSet::new(),
        }
    }

    /// The plan also binds the tasks of versions without `exclusive`.
    pub fn needs_lease(&self, store: &Store, site: &Site, task: &TaskKey) -> bool {
        let (spec, plan) = (store[task].spec(), site.plan());
        spec.supervision().lease.is_some()
            || spec.site_task().is_some_and(|own| {
                spec.supervision().is_exclusive
                    || self.deadlines.contains_key(task)
                    || plan.is_some_and(|plan| plan.is_exclusive(own.service.as_str()))
            })
    }

    /// Whether a task is in [`Stage::Requested`] although the keeper has not been asked.
    pub fn is_waiting(&self, tasks: &Tasks, task: &TaskKey) -> bool {
        self.waiting.contains_key(task) && tasks[task].stage == Stage::Requested
    }

    /// Why a task waits for its lease. `None` if it does not.
    pub fn wait_reason(&self, task: &TaskKey) -> Option<String> {
        Some(self.waiting.get(task)?.reason.clone())
    }

    /// Turns the end of a process whose lease had expired into a failure that says so.
    pub fn explain_exit(
        &mut self,
        store: &Store,
        io: &mut Io,
        task: &TaskKey,
        end: Draft,
    ) -> Draft {
        let deadline = self.deadlines.remove(task);
        let has_expired = deadline.is_some_and(|it| it <= io.now + LEASE_GRACE);
        // As an interruption, it restarts under every restart policy, also if the process exited with 0. An agent
        // that has restarted knows no deadline, and the keeper may have enforced one meanwhile.
        if (has_expired || deadline.is_none() && !end.is_interruption())
            && end.state() != TaskState::Killed
            && store[task].spec().supervision().lease.is_some()
        {
            io.counters.leases_expired += 1;
            let why =
                "the lease expired, because the agent did not reach a majority of the masters";
            return end.interrupted().with_message(why);
        }
        if !has_expired || end.state() != TaskState::Failed {
            return end;
        }
        io.counters.leases_expired += 1;
        end.with_message(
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

    /// Gives the lease machine an input, and executes its requests.
    pub fn step(&mut self, store: &mut Store, site: &Site, io: &mut Io, input: lease::Input) {
        let holders = site.plan().map(|it| site.volumes().lease_holders(it));
        self.leases.restrict(holders.unwrap_or_default());
        self.leases.step(io.now, input);
        while let Some(output) = self.leases.poll_output() {
            match output {
                lease::Output::Send(to, bytes) => io.emit(Output::Note { to, bytes }),
                lease::Output::Store(service, state) => {
                    let ticket = store.record(
                        io,
                        Record::Lease {
                            service: service.clone(),
                            state,
                        },
                    );
                    self.writes.push_back((ticket, service));
                }
                lease::Output::Contended {
                    task,
                    asks_hand_back,
                } => {
                    self.contended.insert((task, asks_hand_back));
                }
            }
        }
        let deadline = self.leases.next_deadline();
        io.timers.set_or_stop(Timer::Leases, deadline);
    }

    /// Makes a start wait for its lease.
    pub fn defer(&mut self, io: &mut Io, spawn: Spawn) {
        if self.waiting.contains_key(&spawn.task) {
            return;
        }
        let (spec, start) = (&spawn.assignment.spec, spawn.start);
        let has_standbys = spec.site().is_some_and(|policy| policy.standby > 0);
        let is_preparing = start == Start::First && has_standbys && spec.image().is_some();
        let waiting = Waiting {
            start,
            since: io.now,
            is_preparing,
            reason: LEASE_WAIT.to_owned(),
        };
        self.deadlines.remove(&spawn.task);
        self.waiting.insert(spawn.task.clone(), waiting);
        if is_preparing {
            io.emit(Output::Prepare(spawn));
        }
    }

    pub fn waiting(&self) -> Vec<TaskKey> {
        self.waiting.keys().cloned().collect()
    }

    pub fn is_preparing(&self, task: &TaskKey) -> bool {
        self.waiting.get(task).is_some_and(|it| it.is_preparing)
    }

    /// Notes the end of a waiting task's pull. Returns whether there was one.
    pub fn prepared(&mut self, now: Instant, task: &TaskKey) -> bool {
        let Some(waiting) = self.waiting.get_mut(task).filter(|it| it.is_preparing) else {
            return false;
        };
        (waiting.is_preparing, waiting.since) = (false, now);
        true
    }

    pub fn end_wait(&mut self, task: &TaskKey) -> Option<Start> {
        Some(self.waiting.remove(task)?.start)
    }

    /// Drops the waits and deadlines of tasks that have left the stage for them.
    pub fn prune(&mut self, tasks: &Tasks) {
        self.waiting
            .retain(|it, _| tasks.is_in(it, Stage::Requested));
        self.deadlines
            .retain(|it, _| tasks.is_in(it, Stage::Requested) || tasks.is_in(it, Stage::Running));
    }

    /// Whether the lease machine has been given a plan.
    pub fn has_started(&self) -> bool {
        self.reported.is_some()
    }

    /// The lease machine's input for a changed plan or list of pods.
    pub fn set_wants(&mut self, plan: &Arc<Plan>, wants: Vec<Want>) -> Option<lease::Input> {
        let reported = self.reported.as_ref();
        if reported.is_some_and(|(known, earlier)| Arc::ptr_eq(known, plan) && *earlier == wants) {
            return None;
        }
        self.reported = Some((Arc::clone(plan), wants.clone()));
        Some(lease::Input::Local(Arc::clone(plan), wants))
    }

    /// Its input for the next vote that has reached the disk.
    pub fn pop_written(&mut self, store: &Store) -> Option<lease::Input> {
        self.writes.front().filter(|it| store.is_written(it.0))?;
        Some(lease::Input::Stored(self.writes.pop_front()?.1))
    }

    pub fn take_contended(&mut self) -> BTreeSet<(String, bool)> {
        std::mem::take(&mut self.contended)
    }

    /// When a pod must have stopped, unless its lease is renewed.
    pub fn deadline(&self, want: &Want) -> Instant {
        self.leases.deadline(want)
    }

    /// Gives the keeper a task's deadline if that is later than the last one. Returns the start that waited for it.
    pub fn extend(&mut self, io: &mut Io, task: &TaskKey, kill_at: Instant) -> Option<Start> {
        let known = self.deadlines.get(task).copied().unwrap_or_default();
        // The keeper may be stopping the process already, and the old deadline explains why.
        let has_expired = known != Instant::ZERO && known <= io.now;
        if kill_at <= known || has_expired {
            return None;
        }
        self.deadlines.insert(task.clone(), kill_at);
        let (start, task) = (self.end_wait(task), task.clone());
        io.emit(Output::Lease { task, kill_at });
        start
    }

    /// The reason for a wait that outlasts an ordinary vote, if it has not been reported.
    pub fn explain_wait(
        &mut self,
        now: Instant,
        task: &TaskKey,
        want: &Want,
        plan: &Plan,
    ) -> Option<String> {
        let waiting = self.waiting.get_mut(task)?;
        let reason = format!("{LEASE_WAIT}: {}", describe(&self.leases.wait(want), plan)?);
        if now < waiting.since + LEASE_ANSWER || waiting.reason == reason {
            return None;
        }
        waiting.reason.clone_from(&reason);
        Some(reason)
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
fn sound_processes<'a>(site: &'a Site, stored: &StoredTask) -> Vec<&'a ProcessView> {
    let own = stored.spec().site_task();
    let Some((own, view)) = own.zip(site.view()) else {
        return Vec::new();
    };
    let is_sound = |process: &&ProcessView| {
        let fails = |it: &Fault| it.kind() == Kind::TaskFailing && it.subject == process.task;
        let member = view.members.iter().find(|it| it.node == process.node);
        member.is_some_and(|it| it.state == MemberState::Up && !it.faults.iter().any(fails))
    };
    let services = view.services.iter();
    let services = services.filter(|it| it.id == own.service.as_str());
    Vec::from_iter(services.flat_map(|it| &it.processes).filter(is_sound))
}

/// Whether a pod's main process keeps failing while a sound one waits for the lease.
pub(crate) fn is_failing(site: &Site, main: &StoredTask) -> bool {
    let (sound, id) = (sound_processes(site, main), &main.assignment.key.task);
    sound.iter().all(|it| it.task != id.as_str())
        && sound.iter().any(|it| !it.lease_wait.is_empty())
}
