//! An operator at the command line, who creates and kills one-off runs, and schedules and performs
//! maintenance, at any master.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Amount, Prng, Resources, RunId, RunSpec, Timestamp, Unavailability, Window};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_master::{Answer, Ask, Input, Request, State};
use shoal_offers::{MachineMode, MaintenanceOrder, Offers};

use super::processes::Script;
use super::{Cluster, Driver, Event, FRAMEWORKS, MASTERS, NODES, Packet, builtin, drains};
use crate::invariants::Fact;
use crate::network::Host;

/// The longest pause between two of the operator's actions.
const PACE: Duration = Duration::from_secs(6);

/// A command of the operator.
#[derive(Clone, Debug)]
pub(super) enum Order {
    Create(Box<RunSpec>),
    Kill(RunId),
    Maintain(MaintenanceOrder),
    Services(ServicesCommand),
    Jobs(JobsCommand),
    Drains(Box<Request>),
    /// The name of a file, and its changes.
    File(String, Vec<shoal_master::batch::Step>),
}

/// The operator.
#[derive(Debug)]
pub(super) struct Operator {
    rng: Prng,
    drain_rng: Prng,
    orders: u64,
    asked: BTreeMap<Ask, Order>,
    calm: bool,
}

/// The operator's host.
pub(super) const DESK: Host = Host(NODES + FRAMEWORKS);

impl Operator {
    pub(super) fn new(rng: Prng) -> Operator {
        Operator {
            drain_rng: rng.child("drains"),
            rng,
            orders: 0,
            asked: BTreeMap::new(),
            calm: false,
        }
    }

    pub(super) fn calm_down(&mut self) {
        self.calm = true;
    }

    pub(super) fn spec(&mut self) -> RunSpec {
        let script = Script {
            runs: Duration::from_millis(20 + self.rng.below(9_000)),
            code: self.rng.below(3) as u8,
            stubborn: self.rng.chance(100),
        };
        let mut resources = Resources::scalar_of("cpus", Amount(50 + self.rng.below(300) as i64));
        resources
            .add(&Resources::scalar_of("mem", Amount(32_000)))
            .expect("one of each kind adds up");
        RunSpec {
            name: Arc::from(format!("run-{}", self.orders)),
            command: script.command(),
            environment: Vec::new(),
            resources,
            user: None,
            kill_grace: Some(Duration::from_millis(500)),
            count: 1 + self.rng.below(4) as u32,
            image: None,
            priority: self.rng.chance(300).then_some(1),
        }
    }
}

impl Operator {
    /// The next maintenance order. No machine stays down for long, and at the end all are up.
    fn maintain(&mut self, offers: &Offers) -> Option<MaintenanceOrder> {
        let down = offers.machines().find(|row| row.mode == MachineMode::Down);
        let hurries = self.calm || self.rng.chance(300);
        if let Some(row) = down.filter(|_| hurries) {
            return Some(MaintenanceOrder::Up(vec![row.machine.clone()]));
        }
        let planned = offers
            .machines()
            .find(|row| row.mode == MachineMode::Draining);
        if self.calm {
            return planned.map(|_| MaintenanceOrder::Schedule(Vec::new()));
        }
        if !self.rng.chance(100) {
            return None;
        }
        match planned {
            Some(row) if self.rng.chance(300) => {
                Some(MaintenanceOrder::Cancel(vec![row.machine.clone()]))
            }
            Some(row) => Some(MaintenanceOrder::Down(vec![row.machine.clone()])),
            None => {
                let agents: Vec<_> = offers.agents().collect();
                let at = self.rng.below(agents.len().max(1) as u64) as usize;
                let (_, row) = agents.get(at)?;
                Some(MaintenanceOrder::Plan(Window {
                    machines: vec![row.info.machine()],
                    unavailability: Unavailability {
                        start: Timestamp::from_nanos(self.orders as i64),
                        duration: None,
                    },
                }))
            }
        }
    }
}

impl Operator {
    /// The next command for services or jobs.
    fn build(&mut self, state: &State, wall: Timestamp) -> Option<Order> {
        let (rng, calm) = (&mut self.rng, self.calm);
        let services = |rng: &mut Prng| {
            let command = builtin::of_services(rng, &state.services, calm);
            command.map(Order::Services)
        };
        let jobs = |rng: &mut Prng| {
            let command = builtin::of_jobs(rng, &state.jobs, wall, calm);
            command.map(Order::Jobs)
        };
        match rng.chance(500) {
            true => services(rng).or_else(|| jobs(rng)),
            false => jobs(rng).or_else(|| services(rng)),
        }
    }
}

impl Cluster {
    /// Performs the operator's next action.
    pub(super) fn operate(&mut self) {
        let open: Vec<RunId> = self
            .newest
            .1
            .runs
            .runs()
            .filter(|(_, row)| row.unfinished > 0 && !row.killed)
            .map(|(id, _)| *id)
            .collect();
        let wall = self.hosts.calendar(Host(0), self.queue.now());
        let operator = &mut self.operator;
        operator.orders += 1;
        let kills = operator.calm || operator.rng.chance(150);
        let maintains = operator.maintain(&self.newest.1.offers);
        let calm = operator.calm;
        let builds = operator.rng.below(1000) < if calm { 1000 } else { 500 };
        let built = builds
            .then(|| operator.build(&self.newest.1, wall))
            .flatten();
        let built = built.filter(|order| self.permits(order));
        let operator = &mut self.operator;
        let order = match open.first() {
            _ if built.is_some() => built,
            _ if maintains.is_some() => maintains.map(Order::Maintain),
            Some(run) if kills => Some(Order::Kill(*run)),
            Some(_) | None if !operator.calm => Some(Order::Create(Box::new(operator.spec()))),
            Some(_) | None => None,
        };
        let to = Host(operator.rng.below(MASTERS as u64) as usize);
        let pace = if operator.calm { PACE / 6 } else { PACE };
        let wait = Duration::from_nanos(operator.rng.below(pace.as_nanos() as u64));
        let drain = drains::next_request(&mut operator.drain_rng, &self.newest.1, calm);
        let drain = drain.map(|request| Order::Drains(Box::new(request)));
        for order in [drain, order].into_iter().flatten() {
            if self.permits(&order) {
                self.send_datagram(DESK, to, Packet::Order(order));
            }
        }
        self.queue
            .push(self.queue.now() + wait, Event::Operate(Driver::Operator));
    }

    pub(super) fn ordered(&mut self, host: Host, order: Order) {
        self.last_ask += 1;
        let ask = Ask(self.last_ask);
        if let Order::Services(ServicesCommand::Kill { instances, .. }) = &order {
            self.tell(&Fact::Unwanted { instances });
        }
        if let Order::Jobs(JobsCommand::Write(write)) = &order {
            self.tell(&Fact::JobWritten(write));
        }
        let request = match &order {
            Order::Create(spec) => Request::CreateRun(spec.clone()),
            Order::Kill(run) => Request::KillRun(*run),
            Order::Maintain(order) => Request::Maintain(order.clone()),
            Order::Services(command) => Request::ChangeServices(command.clone()),
            Order::Jobs(command) => Request::ChangeJobs(command.clone()),
            Order::File(_, steps) => Request::Batch(steps.clone()),
            Order::Drains(request) => Request::clone(request),
        };
        self.operator.asked.insert(ask, order);
        self.step_master(host, Input::Request { ask, request });
    }

    /// Checks a master's answer to the operator against that master's ledger. Returns false if the
    /// answer is for another client.
    pub(super) fn operator_answered(&mut self, host: Host, ask: Ask, answer: &Answer) -> bool {
        let Some(order) = self.operator.asked.remove(&ask) else {
            return false;
        };
        if let (Some(times), Order::Jobs(command)) = (&mut self.times, &order) {
            times.answered(command, answer);
            return true;
        }
        let Some(machine) = &self.masters[host.0].machine else {
            return true;
        };
        let runs = &machine.state().runs;
        let broken = match (&order, answer) {
            (Order::Create(spec), Answer::RunCreated(id)) => {
                runs.run(*id).is_none_or(|row| row.spec.name != spec.name)
            }
            (Order::File(file, _), _) => super::whole::is_torn(machine.state(), file, answer),
            (Order::Kill(id), Answer::Done) => runs
                .run(*id)
                .is_some_and(|row| row.unfinished > 0 && !row.killed),
            (
                Order::Create(_)
                | Order::Kill(_)
                | Order::Maintain(_)
                | Order::Drains(_)
                | Order::Services(_)
                | Order::Jobs(_),
                _,
            ) => false,
        };
        if broken {
            let detail = format!("{order:?} is done, but the ledger does not have it");
            self.tell(&Fact::NotDone(detail));
        }
        true
    }
}
