//! The world of a floating address: elections on one LAN, with the kernels' address lifetimes and a client's ARP cache.
//!
//! A run is a series of episodes. Each injects a fault and repairs it, and checks the address after both steps.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use shoal_api::{Instant, NodeId, Prng};
use shoal_site::floating::{Config, Election, Health, Input, Output};
use shoal_site::limits::FLOATING_RESTART;

use crate::bug::Bug;
use crate::queue::Queue;
use crate::report::{Report, Violation};
use crate::trace::Trace;

/// No machine adds the address while another one in its part of the LAN has had it for longer than a packet takes.
pub const ONE_ADDRESS_HOLDER: &str = "a floating address is not duplicated";
/// Five seconds after a fault, a running agent in each part of the LAN has the address, and the client knows which.
pub const ADDRESS_IS_SERVED: &str = "a healthy agent holds the floating address";
/// A fault of another machine, its return, and a restart of the holder's agent do not move the address.
pub const ADDRESS_STAYS: &str = "a floating address does not move needlessly";

const FAILOVER: Duration = Duration::from_secs(5);
const DELAY: Duration = Duration::from_millis(5);
const HEALTHY: Health = Health::Running {
    ports: 2,
    is_drained: false,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    PowerCut,
    Kill,
    Pause,
    Restart,
    Stop,
    Split,
    /// Gossip loses the machine's datagrams, and ARP works.
    Mute,
    Sick(Health),
}

const FAULTS: [(&str, Fault); 11] = [
    ("power cuts", Fault::PowerCut),
    ("kills", Fault::Kill),
    ("pauses", Fault::Pause),
    ("restarts", Fault::Restart),
    ("stops", Fault::Stop),
    ("splits", Fault::Split),
    ("mutes", Fault::Mute),
    ("pulled cables", Fault::Sick(Health::Unable)),
    ("shutdowns", Fault::Sick(Health::Failing)),
    (
        "drains",
        Fault::Sick(Health::Running {
            ports: 2,
            is_drained: true,
        }),
    ),
    (
        "taken ports",
        Fault::Sick(Health::Running {
            ports: 1,
            is_drained: false,
        }),
    ),
];

#[derive(Debug, Default)]
struct Machine {
    agent: Option<Election>,
    fault: Option<Fault>,
    /// What arrived during a pause.
    backlog: Vec<Input>,
    /// When the kernel got the address, and when it removes it.
    address: Option<(Instant, Instant)>,
}

impl Machine {
    fn is_apart(&self) -> bool {
        self.fault == Some(Fault::Split)
    }

    fn priority(&self) -> u32 {
        match self.fault {
            Some(Fault::PowerCut | Fault::Kill | Fault::Pause | Fault::Stop) => 0,
            Some(Fault::Sick(health)) => health.priority(),
            Some(Fault::Restart | Fault::Split | Fault::Mute) | None => HEALTHY.priority(),
        }
    }
}

/// One run.
#[derive(Debug)]
pub struct Lan {
    rng: Prng,
    bug: Option<Bug>,
    queue: Queue<(usize, Input)>,
    machines: Vec<Machine>,
    /// For the client in each part of the LAN, the machine that announced the address last.
    caches: [Option<usize>; 2],
    /// Lost datagrams per thousand.
    loss: u16,
    /// When a machine last moved between the parts.
    rewired: Instant,
    acquisitions: u64,
    trace: Trace,
    violation: Option<Violation>,
}

impl Lan {
    /// Runs one episode for each second of `faulty`.
    pub fn run(seed: u64, faulty: Duration, bug: Option<Bug>) -> Report {
        let mut rng = Prng::new(seed).child("floating");
        let mut lan = Lan {
            machines: (0..2 + rng.below(4)).map(|_| Machine::default()).collect(),
            rng,
            bug,
            queue: Queue::default(),
            caches: [None; 2],
            loss: 0,
            rewired: Instant::ZERO,
            acquisitions: 0,
            trace: Trace::default(),
            violation: None,
        };
        (0..lan.machines.len()).for_each(|at| lan.start(at));
        lan.settle();
        let mut counts = BTreeMap::new();
        for _ in 0..faulty.as_secs() {
            let (name, fault) = FAULTS[lan.rng.below(FAULTS.len() as u64) as usize];
            *counts.entry(name).or_default() += 1;
            lan.episode(fault);
        }
        counts.insert("acquisitions", lan.acquisitions);
        Report {
            seed,
            trace: lan.trace,
            simulated: lan.queue.now().since(Instant::ZERO),
            counts: counts.into_iter().collect(),
            coverage: crate::coverage::Coverage::default(),
            violation: lan.violation,
        }
    }

    fn episode(&mut self, fault: Fault) {
        let before = self.acquisitions;
        self.loss = self.rng.below(600) as u16;
        self.run_up_to(FAILOVER);
        self.loss = 0;
        self.settle();
        self.require(
            self.acquisitions == before,
            ADDRESS_STAYS,
            "lost datagrams moved it",
        );
        let victims: Vec<usize> = (0..self.machines.len())
            .filter(|_| self.rng.chance(500))
            .collect();
        let is_harmless = matches!(fault, Fault::Restart | Fault::Mute)
            || !victims.iter().any(|at| self.has_address(*at));
        for at in &victims {
            self.run_up_to(FAILOVER / 2);
            self.inject(*at, fault);
        }
        if fault == Fault::Stop {
            self.run_for(FLOATING_RESTART);
        }
        let is_brief = self.rng.chance(300);
        match is_brief {
            true => self.run_up_to(FAILOVER),
            false => self.settle(),
        }
        let (during, has_moved) = (
            self.acquisitions,
            !is_brief && victims.len() < self.machines.len(),
        );
        for at in victims {
            self.run_up_to(FAILOVER / 10);
            self.repair(at);
        }
        self.settle();
        if fault != Fault::Split {
            self.require(
                !is_harmless || self.acquisitions == before,
                ADDRESS_STAYS,
                "a harmless fault moved it",
            );
            self.require(
                !has_moved || self.acquisitions == during,
                ADDRESS_STAYS,
                "a repair moved it",
            );
        }
    }

    fn inject(&mut self, at: usize, fault: Fault) {
        self.machines[at].fault = Some(fault);
        match fault {
            Fault::PowerCut => (self.machines[at].agent, self.machines[at].address) = (None, None),
            Fault::Kill => self.machines[at].agent = None,
            Fault::Restart | Fault::Stop => {
                self.step(at, Input::Restart);
                self.machines[at].agent = None;
            }
            Fault::Sick(health) => self.step(at, Input::Health(health)),
            Fault::Split => self.rewired = self.queue.now(),
            Fault::Pause | Fault::Mute => {}
        }
    }

    fn repair(&mut self, at: usize) {
        if self.machines[at].fault.take() == Some(Fault::Split) {
            self.rewired = self.queue.now();
        }
        if self.machines[at].agent.is_none() {
            return self.start(at);
        }
        // A process that resumes reads its timer and its sockets in any order.
        let mut backlog = std::mem::take(&mut self.machines[at].backlog);
        backlog.insert(
            self.rng.below(backlog.len() as u64 + 1) as usize,
            Input::Wake,
        );
        backlog.push(Input::Health(HEALTHY));
        backlog.into_iter().for_each(|input| self.step(at, input));
    }

    fn start(&mut self, at: usize) {
        let config = Config {
            node: NodeId(at as u128),
            address: Ipv4Addr::new(192, 0, 2, 100),
            bugs: Bug::machine(self.bug),
        };
        let agent = Election::new(self.queue.now(), config);
        self.queue.push(agent.next_deadline(), (at, Input::Wake));
        self.machines[at].agent = Some(agent);
        self.step(
            at,
            Input::Peers((0..self.machines.len() as u128).map(NodeId).collect()),
        );
        self.step(at, Input::Health(HEALTHY));
        if self.has_address(at) {
            self.step(at, Input::Inherited);
        }
    }

    fn step(&mut self, at: usize, input: Input) {
        let machine = &mut self.machines[at];
        let Some(agent) = &mut machine.agent else {
            return;
        };
        if machine.fault == Some(Fault::Pause) {
            return machine.backlog.push(input);
        }
        let deadline = agent.next_deadline();
        agent.step(self.queue.now(), input);
        if agent.next_deadline() != deadline {
            self.queue.push(agent.next_deadline(), (at, Input::Wake));
        }
        let outputs: Vec<Output> = std::iter::from_fn(|| agent.poll_output()).collect();
        outputs
            .into_iter()
            .for_each(|output| self.execute(at, output));
    }

    fn execute(&mut self, at: usize, output: Output) {
        let (now, is_apart) = (self.queue.now(), self.machines[at].is_apart());
        let mut others = self.part(is_apart);
        others.retain(|other| *other != at);
        let rival = others
            .iter()
            .filter_map(|other| self.held_since(*other))
            .min();
        match output {
            Output::Assign(lifetime) => {
                let since = self.held_since(at);
                if since.is_none() {
                    self.acquisitions += 1;
                    // ARP probes from before two parts of the LAN joined cannot find a rival.
                    let is_excused =
                        |since| now.since(since) <= DELAY || now < self.rewired + FAILOVER / 10;
                    self.require(
                        rival.is_none_or(is_excused),
                        ONE_ADDRESS_HOLDER,
                        "a second machine added it",
                    );
                }
                // The kernel's timer may be late.
                let end = now + lifetime + self.up_to(FAILOVER / 10);
                self.machines[at].address = Some((since.unwrap_or(now), end));
            }
            Output::Remove => self.machines[at].address = None,
            Output::Probe if rival.is_some() && self.bug != Some(Bug::ProbesUnanswered) => {
                self.deliver(at, Input::Answered)
            }
            Output::Probe => {}
            Output::Announce => {
                self.caches[usize::from(is_apart)] = Some(at);
                others
                    .into_iter()
                    .for_each(|other| self.deliver(other, Input::Answered));
            }
            Output::Send(NodeId(to), message) => {
                let to = to as usize;
                let is_mute = [at, to]
                    .iter()
                    .any(|it| self.machines[*it].fault == Some(Fault::Mute));
                if others.contains(&to) && !is_mute && !self.rng.chance(self.loss) {
                    self.deliver(to, Input::Message(NodeId(at as u128), message));
                }
            }
        }
    }

    fn deliver(&mut self, to: usize, input: Input) {
        let arrival = self.queue.now() + self.up_to(DELAY);
        self.queue.push(arrival, (to, input));
    }

    /// Waits for a failover, and checks its result.
    fn settle(&mut self) {
        self.run_for(FAILOVER);
        for is_apart in [false, true] {
            let part = self.part(is_apart);
            let best = part
                .iter()
                .map(|at| self.machines[*at].priority())
                .max()
                .unwrap_or(0);
            let holders: Vec<usize> = part
                .into_iter()
                .filter(|at| self.has_address(*at))
                .collect();
            let cache = self.caches[usize::from(is_apart)];
            let is_served = match holders[..] {
                [] => best == 0,
                [only] => best > 0 && self.machines[only].priority() == best && cache == Some(only),
                [_, _, ..] => false,
            };
            self.require(
                is_served,
                ADDRESS_IS_SERVED,
                &format!("{holders:?} have it, and the client sends to {cache:?}"),
            );
        }
    }

    fn run_up_to(&mut self, most: Duration) {
        let time = self.up_to(most);
        self.run_for(time);
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.queue.now() + time;
        while self.violation.is_none()
            && let Some((at, input)) = self.queue.pop(end)
        {
            self.trace.event(&[self.queue.now().as_nanos(), at as u64]);
            self.step(at, input);
        }
    }

    fn up_to(&mut self, most: Duration) -> Duration {
        Duration::from_nanos(self.rng.below(most.as_nanos() as u64))
    }

    fn part(&self, is_apart: bool) -> Vec<usize> {
        (0..self.machines.len())
            .filter(|at| self.machines[*at].is_apart() == is_apart)
            .collect()
    }

    fn held_since(&self, at: usize) -> Option<Instant> {
        let (since, end) = self.machines[at].address?;
        (self.queue.now() < end).then_some(since)
    }

    fn has_address(&self, at: usize) -> bool {
        self.held_since(at).is_some()
    }

    fn require(&mut self, holds: bool, invariant: &'static str, detail: &str) {
        if !holds && self.violation.is_none() {
            let faults: Vec<_> = self.machines.iter().map(|it| it.fault).collect();
            let detail = format!("{detail}; the faults are {faults:?}");
            self.violation = Some(Violation {
                at: self.queue.now(),
                invariant,
                detail,
            });
        }
    }
}
