//! One simulated machine: an agent, its disk and its keeper.

use std::sync::Arc;
use std::time::Duration;

use shoal_agent::{
    Agent, BootId, Config, End, Failure, Input, KeeperEvent, KeeperTask, Output, Process, Record,
    Recovered, Ticket,
};
use shoal_api::task::{Assignment, Exit};
use shoal_api::{AgentInfo, Generation, HostPort, Instant, Name, NodeId, TaskKey, Timestamp};

use super::master::Ledger;
use super::{Event, Lanes, pin};
use crate::cluster::processes::Keeper;

/// What happens on a machine.
#[derive(Debug)]
pub(super) enum HostEvent {
    Start,
    Wake,
    Sync,
    Input(Box<Input>),
    /// A task's sandbox is ready.
    Prepared(Arc<Assignment>),
}

/// How an agent goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    /// Its keeper survives, and its sockets are closed.
    Crash,
    /// Its processes die, and its peers notice nothing.
    PowerCut,
}

#[derive(Debug)]
pub(super) struct Host {
    pub agent: Option<Agent>,
    /// Increases whenever the agent goes down. Events of earlier generations are dropped.
    pub generation: u64,
    pub keeper: Keeper,
    pub ledger: Ledger,
    disk: Vec<Record>,
    unsynced: Vec<(Ticket, Record)>,
    wake: Option<Instant>,
}

impl Host {
    pub fn new() -> Host {
        Host {
            agent: None,
            generation: 1,
            keeper: Keeper::new(BootId(0)),
            ledger: Ledger::default(),
            disk: Vec::new(),
            unsynced: Vec::new(),
            wake: None,
        }
    }
}

impl Lanes {
    fn calendar(&self) -> Timestamp {
        Timestamp::from_nanos(1 << 60) + self.queue.now().since(Instant::ZERO)
    }

    pub(super) fn later(&mut self, host: usize, delay: Duration, event: HostEvent) {
        let event = Event::Host(host, self.hosts[host].generation, event);
        self.queue.push(self.queue.now() + delay, event);
    }

    /// Delivers an input after a fixed delay, so that inputs keep their order.
    pub(super) fn deliver(&mut self, host: usize, input: Input) {
        let delay = Duration::from_micros(300);
        self.later(host, delay, HostEvent::Input(Box::new(input)));
    }

    pub(super) fn host_event(&mut self, host: usize, event: HostEvent) {
        match event {
            HostEvent::Start => self.start_agent(host),
            HostEvent::Wake if self.hosts[host].wake != Some(self.queue.now()) => {}
            HostEvent::Wake => {
                self.hosts[host].wake = None;
                self.step_agent(host, Input::Wake);
            }
            HostEvent::Sync => self.sync(host),
            HostEvent::Input(input) => self.step_agent(host, *input),
            HostEvent::Prepared(task) => self.spawn(host, &task),
        }
    }

    fn start_agent(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let config = Config {
            info: AgentInfo {
                node: NodeId(at as u128),
                name: Name::new(&format!("agent-{at}")).expect("the name is well formed"),
                http: HostPort::new("agent", 5051),
                resources: pin::cpus(100),
                attributes: Vec::new(),
                version: Arc::from("0.2.0"),
            },
            generation: Generation(host.generation),
            boot: host.keeper.boot,
            seed: self.rng.next_u64(),
            lends: None,
            bugs: self.bugs,
            calendar: shoal_builtin::jobs::local::coming,
        };
        let records = host.disk.clone();
        host.agent = Some(Agent::new(self.queue.now(), config, &Recovered { records }));
        let listed = KeeperEvent::Listed(host.keeper.list());
        self.step_agent(at, Input::Calendar(self.calendar()));
        self.deliver(at, Input::Masters(vec![HostPort::new("master", 5052)]));
        self.deliver(at, Input::Keeper(listed));
    }

    /// Takes an agent down, and schedules its restart. Any prefix of its unsynced records survives.
    pub(super) fn stop_agent(&mut self, at: usize, outage: Outage) {
        let calendar = self.calendar();
        let host = &mut self.hosts[at];
        if host.agent.take().is_none() {
            return;
        }
        let kept = self.rng.below(host.unsynced.len() as u64 + 1) as usize;
        let unsynced = host.unsynced.drain(..).take(kept);
        host.disk.extend(unsynced.map(|(_, record)| record));
        (host.generation, host.wake, host.ledger.session) = (host.generation + 1, None, None);
        if outage == Outage::PowerCut {
            let boot = BootId(host.generation.into());
            host.keeper.power_off(boot, calendar);
            // The keeper never syncs its journal.
            if self.rng.chance(500) {
                host.keeper.forget_all();
            }
        }
        self.checks.count(match outage {
            Outage::Crash => "crashes",
            Outage::PowerCut => "power cuts",
        });
        self.drop_streams_of_agent(at, outage);
        let longest = if self.rng.chance(150) { 60_000 } else { 3_000 };
        let down = self.up_to_millis(longest);
        self.later(at, down, HostEvent::Start);
    }

    pub(super) fn step_agent(&mut self, host: usize, input: Input) {
        let Some(agent) = &mut self.hosts[host].agent else {
            return;
        };
        agent.step(self.queue.now(), input);
        let outputs: Vec<Output> = std::iter::from_fn(|| agent.poll_output()).collect();
        let deadline = agent.next_deadline().map(|at| at.max(self.queue.now()));
        if deadline != std::mem::replace(&mut self.hosts[host].wake, deadline)
            && let Some(at) = deadline
        {
            self.later(host, at.since(self.queue.now()), HostEvent::Wake);
        }
        for output in outputs {
            self.perform(host, output);
        }
    }

    fn perform(&mut self, host: usize, output: Output) {
        if let Output::Checkpoint { ticket, record } = output {
            let delay = match record.is_urgent() {
                true => self.up_to_millis(20),
                false => Duration::from_secs(1),
            };
            self.hosts[host].unsynced.push((ticket, record));
            self.later(host, delay, HostEvent::Sync);
        } else if let Output::Spawn(spawn) = output {
            let delay = self.up_to_millis(10);
            self.later(host, delay, HostEvent::Prepared(spawn.assignment));
        } else if let Output::Signal { task, signal } = output {
            if let Some((run, exit, delay)) = self.hosts[host].keeper.signal(&task, signal) {
                let exit = Event::Exit(host, task, run, exit);
                self.queue.push(self.queue.now() + delay, exit);
            }
        } else if let Output::Forget { task } = output {
            self.hosts[host].keeper.forget(&task);
        } else if let Output::Lane(output) = output {
            self.worker_output(host, output);
        } else if let Output::Dial { connection, .. } = output {
            self.master_dialled(host, connection);
        } else if let Output::Send {
            connection,
            message,
        } = output
        {
            self.master_receives(host, connection, message);
        }
    }

    fn sync(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let (Some(&(ticket, _)), Some(agent)) = (host.unsynced.last(), &host.agent) else {
            return;
        };
        (host.disk).extend(host.unsynced.drain(..).map(|(_, record)| record));
        if host.disk.len() > 200 {
            host.disk = agent.image();
        }
        self.step_agent(at, Input::Checkpointed { ticket });
    }

    fn spawn(&mut self, at: usize, assignment: &Arc<Assignment>) {
        let (calendar, task) = (self.calendar(), assignment.key.clone());
        if self.is_faulty() && self.rng.chance(20) {
            let failure = Failure::Setup(Arc::from("cannot create the sandbox"));
            let process = Process::NotStarted {
                failure,
                at: calendar,
            };
            let event = KeeperEvent::Task(KeeperTask { task, process });
            self.deliver(at, Input::Keeper(event));
            return self.maybe_stop_soon(at, 100);
        }
        let (host, run) = (&mut self.hosts[at], self.trace.events());
        if host.keeper.spawn(run, assignment, calendar) {
            let slots = host.ledger.slots_for(assignment);
            self.checks.spawned(assignment, &host.keeper, slots);
            let script = host.keeper.running(&task).expect("it has started").script;
            let exit = Event::Exit(at, task.clone(), run, Exit::Code(script.code));
            self.queue.push(self.queue.now() + script.runs, exit);
        }
        self.report_process(at, &task);
        self.maybe_stop_soon(at, 5);
    }

    /// Aims an outage at the moment around a launch, which random faults rarely hit.
    fn maybe_stop_soon(&mut self, host: usize, per_mille: u16) {
        if self.is_faulty() && self.rng.chance(per_mille) {
            let at = self.queue.now() + self.up_to_millis(3);
            self.queue.push(at, Event::Outage(host));
        }
    }

    pub(super) fn exit(&mut self, host: usize, task: &TaskKey, run: u64, exit: Exit) {
        let calendar = self.calendar();
        if (self.hosts[host].keeper).end(task, run, End::Exit(exit), calendar) {
            self.report_process(host, task);
        }
    }

    fn report_process(&mut self, at: usize, task: &TaskKey) {
        let host = &self.hosts[at];
        if let Some(task) = host.keeper.tell(task).filter(|_| host.agent.is_some()) {
            self.deliver(at, Input::Keeper(KeeperEvent::Task(task)));
        }
    }
}
