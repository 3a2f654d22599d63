//! The full cluster: masters, agents, their gossip, the processes that they run, and frameworks.
//!
//! Hosts are numbered in the order masters, agents, frameworks, operator. Each can be partitioned.

mod agent;
mod alone;
mod builtin;
pub(crate) mod controllers;
mod drains;
mod echo;
mod encore;
pub mod framework;
mod gossip;
mod handed;
mod journal;
mod kv;
mod master;
mod operator;
pub mod processes;
mod reboot;
mod restore;
mod services;
mod settle;
mod sites;
mod storage;
pub mod times;
mod traffic;
mod transfers;
mod users;
pub(crate) mod whole;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_agent::{ConnectionId, Signal};
use shoal_api::task::Assignment;
use shoal_api::{ClusterId, Index, Instant, Prng, RaftId, TaskKey};
use shoal_master::{Ask, State};

use crate::aimed::Aimed;
use crate::bug::Bug;
use crate::disk::Loss;
use crate::faults::{self, Fault, Planned, Targets};
use crate::hosts::Hosts;
use crate::invariants::{Fact, Watch};
use crate::network::{Carried, Death, Host, Network, Out, Weather};
use crate::queue::Queue;
use crate::report::{Report, unwound};
use crate::trace::Trace;

use agent::AgentNode;
#[cfg(test)]
pub(crate) use builtin::steady_service;
use framework::Framework;
use gossip::Gossip;
use master::MasterNode;
pub use sites::uplink;
use traffic::Packet;

/// Masters in this world.
const MASTERS: usize = 3;
/// Agents in this world.
const AGENTS: usize = 5;
/// Nodes: masters, then agents.
const NODES: usize = MASTERS + AGENTS;
/// Frameworks in this world.
const FRAMEWORKS: usize = 3;
/// All hosts: nodes, frameworks, and the operator's.
const HOSTS: usize = NODES + FRAMEWORKS + 1;
/// How long the world may take to converge after the faults. An agent that gossip considers alive
/// keeps its lease for 75 s, and a status update is resent after at most 600 s.
const CALM: Duration = Duration::from_secs(900);
/// How often convergence is checked.
const ASK: Duration = Duration::from_secs(5);
/// Events that a second of virtual time may have on average; a busy world has a tenth of them.
const EVENTS_PER_SECOND: u64 = 10_000;
/// The cluster's id.
const CLUSTER: ClusterId = ClusterId(0x0511_70a1);

/// A request to a keeper.
#[derive(Clone, Debug)]
enum Deed {
    Listen {
        life: u64,
    },
    Spawn(Arc<Assignment>),
    Signal(TaskKey, Signal),
    Forget(TaskKey),
    Lease(TaskKey, Instant),
    CheckLease(TaskKey),
    Exit {
        task: TaskKey,
        run: u64,
        end: shoal_agent::End,
    },
}

/// A client that acts on the cluster at intervals.
#[derive(Clone, Copy, Debug)]
enum Driver {
    Operator,
    Times,
    Alone,
    Services,
    Controllers,
    Shells,
    Kv,
    Sites,
    Admin,
    Lanes,
}

/// An event in the simulation's queue.
#[derive(Debug)]
enum Event {
    Carried(Carried<Packet>),
    PowerCycle {
        host: Host,
    },
    WakeMaster {
        host: Host,
        life: u64,
    },
    WakeAgent {
        host: Host,
        life: u64,
    },
    WakeGossip {
        host: Host,
        life: u64,
    },
    Measure {
        host: Host,
        life: u64,
    },
    Disk {
        host: Host,
        life: u64,
        through: u64,
    },
    Imaged {
        host: Host,
        life: u64,
        index: Index,
        image: Arc<State>,
    },
    DialPeer {
        from: Host,
        to: Host,
    },
    DialMaster {
        host: Host,
        life: u64,
        connection: ConnectionId,
        to: Host,
    },
    Subscribe {
        framework: usize,
        attempt: u64,
        to: Host,
    },
    Keeper {
        host: Host,
        deed: Deed,
    },
    KeeperSays {
        host: Host,
        life: u64,
        event: shoal_agent::KeeperEvent,
    },
    Look {
        framework: usize,
    },
    Operate(Driver),
    Start {
        host: Host,
    },
    Strike {
        host: Host,
        life: u64,
    },
    Begin(usize),
    End(usize),
}

/// A call in flight, as the simulator sees it.
#[derive(Clone, Debug)]
struct Asked {
    framework: usize,
    number: u64,
    call: Box<shoal_api::call::FrameworkCall>,
    /// Whether the master's ledger had the call's task when the call arrived.
    had_task: bool,
}

/// The world.
#[derive(Debug)]
pub struct Cluster {
    queue: Queue<Event>,
    network: Network<Packet>,
    hosts: Hosts,
    masters: Vec<MasterNode>,
    agents: Vec<AgentNode>,
    gossips: Vec<Gossip>,
    frameworks: Vec<Framework>,
    operator: operator::Operator,
    users: Vec<users::Line>,
    asks: BTreeMap<Ask, Asked>,
    last_ask: u64,
    last_run: u64,
    /// The tasks whose revocable resources were reclaimed.
    preempted: u64,
    /// Processes that agents started again by themselves.
    restarted: u64,
    /// The newest ledger that any replica has applied.
    newest: (Index, State),
    plan: Vec<Planned>,
    bug: Option<Bug>,
    watch: Watch,
    trace: Trace,
    rng: Prng,
    crash_rng: Prng,
    wiped: Option<RaftId>,
    happened: u64,
    aimed: Aimed,
    handed: handed::Handed,
    echoes: echo::Echoes,
    /// The workload of a cluster that only runs scheduled jobs.
    times: Option<times::Times>,
    /// The workload of a cluster that only runs local jobs, which agents schedule themselves.
    alone: Option<alone::Alone>,
    /// The operator of a cluster that runs only services.
    workload: Option<services::Workload>,
    /// The sites that the agents form, if they do.
    sites: Option<sites::Sites>,
    /// ZooKeeper clients, if only they use the cluster.
    kv: Option<kv::Coordination>,
    /// The leader's controllers, if masters run them.
    shells: Option<controllers::shell::Shells>,
    /// The workload of rollouts, secrets, keys, transfers and upgrades.
    controllers: Option<controllers::Controllers>,
    /// The features of a run of the whole system.
    whole: Option<whole::Whole>,
    lanes: whole::LaneClients,
    /// The masters that were wiped or replaced by a restore. A restored quorum lists them as removed.
    lost_masters: Vec<shoal_api::RaftId>,
    /// The number of active faults, and when the last one began or ended.
    trouble: (usize, Instant),
    settled_at: Instant,
    seed: u64,
}

impl Cluster {
    /// A bootstrapped cluster, with faults for the duration `faulty`.
    pub fn new(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        Cluster::build(seed, Cluster::plan(seed, faulty), bug, (None, None, None))
    }

    fn plan(seed: u64, faulty: Duration) -> Vec<Planned> {
        let rng = Prng::new(seed).child("cluster");
        let targets = Targets {
            hosts: HOSTS,
            nodes: NODES,
            wipeable: MASTERS,
        };
        let begin = Instant::ZERO + Duration::from_secs(5);
        faults::draw(
            &mut rng.child("faults"),
            targets,
            begin,
            Instant::ZERO + faulty,
        )
    }

    fn build(
        seed: u64,
        plan: Vec<Planned>,
        bug: Option<Bug>,
        (times, alone, workload): (
            Option<times::Times>,
            Option<alone::Alone>,
            Option<services::Workload>,
        ),
    ) -> Cluster {
        let mut world = Cluster::assemble(seed, plan, bug, AGENTS);
        (world.times, world.alone, world.workload) = (times, alone, workload);
        world.begin();
        world
    }

    /// A world with that many agents in which nothing is scheduled yet.
    fn assemble(seed: u64, plan: Vec<Planned>, bug: Option<Bug>, agents: usize) -> Cluster {
        let rng = Prng::new(seed).child("cluster");
        let hosts = HOSTS - AGENTS + agents;
        let ids: Vec<RaftId> = (0..MASTERS).map(|at| RaftId(at as u64 + 1)).collect();
        Cluster {
            queue: Queue::default(),
            network: Network::new(hosts, rng.child("network")),
            hosts: Hosts::new(hosts, rng.child("hosts")),
            masters: (0..MASTERS)
                .map(|at| MasterNode::founder(at, &ids, bug))
                .collect(),
            agents: (0..agents).map(|at| AgentNode::new(at, bug)).collect(),
            gossips: (0..MASTERS + agents).map(|_| Gossip::default()).collect(),
            frameworks: (0..FRAMEWORKS)
                .map(|at| Framework::new(at, MASTERS, rng.child(&format!("framework {at}"))))
                .collect(),
            operator: operator::Operator::new(rng.child("operator")),
            users: vec![users::Line::default(); FRAMEWORKS],
            asks: BTreeMap::new(),
            last_ask: 0,
            last_run: 0,
            preempted: 0,
            restarted: 0,
            newest: (Index(0), State::new(shoal_api::Bugs::NONE)),
            plan,
            bug,
            watch: Watch::of_cluster(),
            trace: Trace::default(),
            rng: rng.child("world"),
            crash_rng: rng.child("crashes"),
            wiped: None,
            happened: 0,
            handed: handed::Handed::default(),
            echoes: echo::Echoes::new(rng.child("echoes")),
            times: None,
            alone: None,
            workload: None,
            sites: None,
            shells: None,
            controllers: None,
            kv: None,
            whole: None,
            lanes: whole::LaneClients::default(),
            lost_masters: Vec::new(),
            trouble: (0, Instant::ZERO),
            settled_at: Instant::ZERO,
            aimed: Aimed::new(rng.child("ambushes")),
            seed,
        }
    }

    /// The number of masters and agents.
    fn nodes(&self) -> usize {
        MASTERS + self.agents.len()
    }

    /// Whether frameworks use the cluster, rather than only jobs.
    fn has_frameworks(&self) -> bool {
        if let Some(whole) = &self.whole {
            return whole.features.has(whole::Feature::Frameworks);
        }
        self.times.is_none()
            && self.alone.is_none()
            && self.workload.is_none()
            && self.sites.is_none()
            && self.controllers.is_none()
            && self.kv.is_none()
    }

    fn begin(&mut self) {
        if !self.has_frameworks() || self.whole.is_some() {
            self.hosts.let_calendars_agree();
        }
        for host in 0..self.nodes() {
            let at = Instant::ZERO + Duration::from_millis(self.rng.below(300));
            self.queue.push(at, Event::Start { host: Host(host) });
        }
        for to in 0..MASTERS {
            for from in 0..to {
                self.queue.push(
                    Instant::ZERO,
                    Event::DialPeer {
                        from: Host(from),
                        to: Host(to),
                    },
                );
            }
        }
        for framework in 0..FRAMEWORKS {
            self.hosts.start(Host(self.nodes() + framework));
            if self.has_frameworks() {
                self.queue.push(Instant::ZERO, Event::Look { framework });
            }
        }
        self.hosts.start(Host(self.nodes() + FRAMEWORKS));
        for (driver, is_present) in [
            (
                Driver::Operator,
                self.has_frameworks() || self.whole.is_some(),
            ),
            (Driver::Times, self.times.is_some()),
            (Driver::Alone, self.alone.is_some()),
            (Driver::Services, self.workload.is_some()),
            (Driver::Controllers, self.controllers.is_some()),
            (Driver::Shells, self.shells.is_some()),
            (Driver::Kv, self.kv.is_some()),
            (Driver::Sites, self.sites.is_some()),
            (Driver::Admin, self.whole.is_some()),
            (Driver::Lanes, self.whole.is_some()),
        ] {
            if is_present {
                self.queue.push(Instant::ZERO + ASK, Event::Operate(driver));
            }
        }
        for (number, planned) in self.plan.iter().enumerate() {
            self.queue.push(planned.at, Event::Begin(number));
            self.queue
                .push(planned.at + planned.lasts, Event::End(number));
        }
    }

    /// Runs the faults, and then continues until the cluster converges or times out.
    pub fn run(mut self, faulty: Duration) -> Report {
        let calm = Instant::ZERO + faulty;
        if let Err(why) = unwound(|| self.live(calm)) {
            self.tell(&Fact::Panicked(why));
        }
        self.note_ledger();
        self.report(calm)
    }

    fn live(&mut self, calm: Instant) {
        if self.whole.is_some() {
            return self.live_whole(calm);
        }
        if self.alone.is_some() {
            return self.live_alone(calm);
        }
        if self.workload.is_some() {
            return self.live_with_services(calm);
        }
        if self.controllers.is_some() {
            return self.live_with_controllers(calm);
        }
        if self.kv.is_some() {
            return self.live_with_kv(calm);
        }
        if self.sites.is_some() {
            return self.live_in_sites(calm);
        }
        self.run_until(calm);
        self.network.set_weather(Weather::FAIR);
        for framework in &mut self.frameworks {
            framework.calm_down();
        }
        self.operator.calm_down();
        if let Some(what) = self.settle(calm + CALM) {
            self.tell(&Fact::Unsettled(what));
        }
        self.settled_at = self.queue.now();
        if self.watch.violation().is_none() {
            self.encore();
        }
    }

    fn report(self, calm: Instant) -> Report {
        let launched = self
            .frameworks
            .iter()
            .map(|framework| framework.launched)
            .sum();
        let ended = self
            .frameworks
            .iter()
            .flat_map(|framework| framework.ended.values())
            .sum();
        let mut counts = vec![
            ("events", self.trace.events()),
            ("faults", self.plan.len() as u64),
            ("index", self.newest.0.0),
            ("launched", launched),
            ("ended", ended),
            ("processes", self.last_run),
            ("preempted", self.preempted),
            ("restarted", self.restarted),
            ("settled after", self.settled_at.since(calm).as_secs()),
        ];
        counts.extend(self.alone.map(|alone| ("begun alone", alone.begun)));
        counts.extend(self.workload.map(|own| ("restores", own.restores)));
        counts.extend(self.kv.iter().flat_map(kv::Coordination::counts));
        counts.extend(self.shells.into_iter().flat_map(|own| own.counts));
        let of_lanes = self.lanes.checks.violation;
        let mut violation = of_lanes.or_else(|| self.watch.violation().cloned());
        let mut coverage = crate::coverage::Coverage::default();
        if let Some(whole) = self.whole {
            counts.push(("snapshots", whole.snapshots));
            let succeeded = self.lanes.checks.counts.get("succeeded");
            counts.extend(succeeded.map(|count| ("lane tasks", *count)));
            coverage = whole.coverage;
            if let Some(violation) = &mut violation {
                violation.detail += &format!("\n  features: {:?}", whole.features);
            }
        } else if let Some(sites) = &self.sites {
            counts.retain(|(name, _)| ["events", "faults", "index", "processes"].contains(name));
            counts.extend(sites.counts());
            if let Some(violation) = &mut violation {
                violation.detail += &sites.timeline(&self.plan, violation.at);
            }
        }
        Report {
            seed: self.seed,
            trace: self.trace,
            simulated: self.queue.now().since(Instant::ZERO),
            counts,
            coverage,
            violation,
        }
    }

    fn run_until(&mut self, end: Instant) {
        while self.watch.violation().is_none()
            && let Some(event) = self.queue.pop(end)
        {
            self.happen(event);
            self.bound();
        }
    }

    /// Reports a violation and stops if the event rate runs away, because such a world never
    /// converges.
    fn bound(&mut self) {
        self.happened += 1;
        let seconds = self.queue.now().since(Instant::ZERO).as_secs() + 10;
        if self.happened > seconds * EVENTS_PER_SECOND * self.nodes().div_ceil(NODES) as u64 {
            let detail = format!(
                "{} events in {seconds} s: it does not come to rest",
                self.happened
            );
            self.tell(&Fact::Unsettled(detail));
        }
    }

    fn tell(&mut self, fact: &Fact<'_>) {
        self.watch.tell(self.queue.now(), fact);
    }

    /// The host whose process handles an event. The event waits while that host is paused.
    fn runner(&self, event: &Event) -> Option<Host> {
        match event {
            Event::Carried(Carried::Datagram { to, .. }) => Some(*to),
            Event::Carried(
                Carried::Stream { stream, side, .. }
                | Carried::Flush { stream, side }
                | Carried::Lost { stream, side },
            ) => self.network.end(*stream, *side),
            Event::WakeMaster { host, .. }
            | Event::WakeAgent { host, .. }
            | Event::WakeGossip { host, .. }
            | Event::Measure { host, .. }
            | Event::Disk { host, .. }
            | Event::Imaged { host, .. }
            | Event::DialMaster { host, .. }
            | Event::KeeperSays { host, .. } => Some(*host),
            Event::Look { framework } | Event::Subscribe { framework, .. } => {
                Some(Host(NODES + framework))
            }
            Event::Carried(Carried::GiveUp { .. })
            | Event::DialPeer { .. }
            | Event::Keeper { .. }
            | Event::Operate(_)
            | Event::Start { .. }
            | Event::PowerCycle { .. }
            | Event::Strike { .. }
            | Event::Begin(_)
            | Event::End(_) => None,
        }
    }

    /// The host and the generation that an event is for. A later generation ignores it.
    fn life(event: &Event) -> Option<(Host, u64)> {
        match event {
            Event::WakeMaster { host, life }
            | Event::WakeAgent { host, life }
            | Event::WakeGossip { host, life }
            | Event::Measure { host, life }
            | Event::Disk { host, life, .. }
            | Event::Imaged { host, life, .. }
            | Event::KeeperSays { host, life, .. }
            | Event::Strike { host, life }
            | Event::DialMaster { host, life, .. } => Some((*host, *life)),
            Event::Carried(_)
            | Event::DialPeer { .. }
            | Event::Subscribe { .. }
            | Event::Keeper { .. }
            | Event::Look { .. }
            | Event::Operate(_)
            | Event::Start { .. }
            | Event::PowerCycle { .. }
            | Event::Begin(_)
            | Event::End(_) => None,
        }
    }

    fn happen(&mut self, event: Event) {
        if Cluster::life(&event).is_some_and(|(host, life)| !self.hosts.lives(host, life)) {
            return;
        }
        if let Some(host) = self.runner(&event) {
            let resumes = self.hosts.get(host).paused_until;
            if resumes > self.queue.now() {
                self.queue.push(resumes, event);
                return;
            }
        }
        match event {
            Event::Carried(carried) => self.carried(carried),
            Event::WakeMaster { host, .. } => self.wake_master(host),
            Event::WakeAgent { host, .. } => self.wake_agent(host),
            Event::WakeGossip { host, .. } => self.wake_gossip(host),
            Event::Measure { host, .. } => self.measure(host),
            Event::Disk { host, through, .. } => self.disk_done(host, through),
            Event::Imaged {
                host, index, image, ..
            } => self.imaged(host, index, &image),
            Event::KeeperSays { host, event, .. } => self.keeper_says(host, event),
            Event::DialMaster {
                host,
                connection,
                to,
                ..
            } => {
                self.dial_master(host, connection, to);
            }
            Event::DialPeer { from, to } => self.dial_peer(from, to),
            Event::Subscribe {
                framework,
                attempt,
                to,
            } => self.subscribe(framework, attempt, to),
            Event::Keeper { host, deed } => self.keeper_does(host, deed),
            Event::Look { framework } => self.look(framework),
            Event::Operate(driver) => self.drive(driver),
            Event::Start { host } => self.start(host),
            Event::PowerCycle { host } => self.power_cycle(host),
            Event::Strike { host, .. } => self.ambushed(host),
            Event::Begin(number) => self.fault(number, true),
            Event::End(number) => self.fault(number, false),
        }
    }

    fn drive(&mut self, driver: Driver) {
        match driver {
            Driver::Operator => self.operate(),
            Driver::Times => self.keep_adding(),
            Driver::Alone => self.look_after_jobs(),
            Driver::Services => self.operate_services(),
            Driver::Controllers => self.operate_controllers(),
            Driver::Shells => self.run_controllers(),
            Driver::Kv => self.operate_kv(),
            Driver::Sites => self.operate_sites(),
            Driver::Admin => self.administer(),
            Driver::Lanes => self.operate_lanes(),
        }
    }

    fn disk_done(&mut self, host: Host, through: u64) {
        self.trace
            .event(&[2, self.queue.now().as_nanos(), host.0 as u64, through]);
        if self.hosts.get(host).disk_broken {
            self.sync_failed(host);
            return;
        }
        if host.0 < MASTERS {
            self.master_disk_done(host, through);
        } else {
            self.agent_disk_done(host, through);
        }
    }

    fn start(&mut self, host: Host) {
        if self.hosts.get(host).up {
            return;
        }
        self.hosts.start(host);
        self.trouble.1 = self.queue.now();
        self.trace
            .event(&[11, self.queue.now().as_nanos(), host.0 as u64]);
        if host.0 < MASTERS {
            self.start_gossip(host);
            self.start_master(host);
        } else {
            self.start_gossip(host);
            self.start_agent(host);
        }
    }

    fn fault(&mut self, number: usize, begins: bool) {
        let now = self.queue.now();
        let planned = self.plan[number].clone();
        self.note(format_args!("fault (begins: {begins}) {:?}", planned.fault));
        self.trace
            .event(&[6, now.as_nanos(), number as u64, u64::from(begins)]);
        self.trouble.0 = if begins {
            self.trouble.0 + 1
        } else {
            self.trouble.0 - 1
        };
        self.trouble.1 = now;
        let mut out = Out::new();
        planned.strike(begins, now, &mut self.network, &mut self.hosts, &mut out);
        let leader = self.leader();
        self.aimed.strike(
            (number, &planned, begins),
            (leader, MASTERS),
            now,
            &mut self.network,
            &mut out,
        );
        self.carry(out);
        match planned.fault {
            Fault::Crash {
                host,
                death: Death::Machine,
                wipe: false,
            } if self.is_clean_reboot(host, number) => self.reboot(host, begins),
            Fault::Crash { host, death, wipe } if begins => {
                let loss = if wipe { Loss::All } else { Loss::UnderWay };
                self.crash(host, death, loss);
            }
            Fault::Crash { host, .. } => self.start(host),
            Fault::Storage { host, what } => self.storage(host, what, begins),
            Fault::Echo { host } if begins => self.echo(host),
            Fault::Echo { .. } => {}
            Fault::Pause { .. }
            | Fault::Split { .. }
            | Fault::Deaf { .. }
            | Fault::Storm { .. }
            | Fault::SlowDisk { .. }
            | Fault::Reset { .. }
            | Fault::Clock { .. }
            | Fault::Depose
            | Fault::Ambush
            | Fault::AmbushAgents => {}
        }
    }

    fn leader(&self) -> Option<Host> {
        let leads = |master: &MasterNode| {
            let machine = master.machine.as_ref();
            machine.is_some_and(|machine| machine.leadership().leading)
        };
        self.masters.iter().position(leads).map(Host)
    }

    /// Crashes a host that ran into an ambush, and schedules its restart.
    fn ambushed(&mut self, host: Host) {
        self.crash(host, Death::Process, Loss::UnderWay);
        let back = self.queue.now() + self.aimed.back(host.0 >= MASTERS);
        self.queue.push(back, Event::Start { host });
    }

    fn crash(&mut self, host: Host, death: Death, loss: Loss) {
        if !self.hosts.get(host).up {
            return;
        }
        let now = self.queue.now();
        self.trouble.1 = now;
        self.note(format_args!("{host:?} crashes: {death:?}, {loss:?}"));
        self.hosts.stop(host);
        self.hosts.disk_idle(host);
        let mut out = Out::new();
        self.network.down(now, host, death, &mut out);
        self.carry(out);
        self.gossips[host.0].stop();
        if host.0 < MASTERS {
            self.crash_master(host, loss);
        } else {
            self.crash_agent(host, death, loss);
        }
    }
}
