//! One agent: its state machine, its disk, its keeper and its connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_agent::frames::{self, Frames, MAGIC};
use shoal_agent::{
    Agent, BootId, Config, ConnectionId, End, Input, KeeperEvent, Output, Record, Recovered, Share,
    Start, Ticket,
};
use shoal_api::check::CheckKind;
use shoal_api::ring::Ring;
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::task::Assignment;
use shoal_api::{
    AgentInfo, Fence, Generation, HostPort, Name, NodeId, Prng, Reason, Resources, Room,
    StatusUpdate, TaskKey, TaskState, UpdateId,
};

use super::gossip::{address, host_of};
use super::processes::Keeper;
use super::{Cluster, Deed, Event, MASTERS, Packet};
use crate::bug::Bug;
use crate::disk::{
    Damage, Disk, FORGETS_SYNC, Honesty, Image, Layout, Loss, Refused, Written, ruin,
};
use crate::invariants::Fact;
use crate::network::{Death, Host, Side, StreamNumber};

/// What an agent's disk holds.
#[derive(Debug, Default)]
pub(super) struct Records(Vec<Record>);

impl Image for Records {
    type Write = (Ticket, Record);

    fn apply(&mut self, (_, record): (Ticket, Record)) {
        self.0.push(record);
    }
}

impl Layout for Records {
    /// At most one frame is in flight, because the next is written only after the last is synced.
    fn survivors(
        synced: &[Written<(Ticket, Record)>],
        under_way: &[Written<(Ticket, Record)>],
        damage: Damage,
        rng: &mut Prng,
    ) -> Result<usize, Refused> {
        let frame = |written: &[Written<(Ticket, Record)>]| {
            let mut frames = Frames::default();
            for written in written {
                frames.push(&written.write.1);
            }
            frames.take()
        };
        let begun = rng.below(under_way.len() as u64 + 1) as usize;
        let each: Vec<Vec<u8>> = synced.chunks(1).map(frame).collect();
        let on_disk = [MAGIC.to_vec(), each.concat()].concat();
        let bytes = ruin(&on_disk, &[frame(&under_way[..begun])], damage, rng);
        let mark = match damage {
            // The mark of synced bytes is not synced itself, so a power cut can lose it.
            Damage::Torn => 0,
            Damage::Rot => on_disk.len() as u64,
        };
        let found = match (frames::read(&bytes, mark), damage) {
            (Ok((records, _)), _) => records.len(),
            (Err(_), Damage::Rot) => return Err(Refused),
            (Err(error), Damage::Torn) => panic!("a torn write was taken for damage: {error}"),
        };
        let kept = found.checked_sub(synced.len());
        Ok(kept.expect("damage to what was on disk is seen"))
    }
}

/// One agent and what belongs to its host.
#[derive(Debug)]
pub(super) struct AgentNode {
    pub(super) node: NodeId,
    pub(super) keeper: Keeper,
    /// The highest fence that it obeyed.
    pub(super) obeyed: Fence,
    pub(super) info: AgentInfo,
    pub(super) lends: Option<Share>,
    pub(super) machine: Option<Agent>,
    /// When its state machine was last started.
    pub(super) started: shoal_api::Instant,
    disk: Disk<Records>,
    /// The updates that are on the disk, as far as the agent knows.
    written: BTreeSet<UpdateId>,
    generation: Generation,
    connections: BTreeMap<ConnectionId, StreamNumber>,
    wake: Option<shoal_api::Instant>,
}

/// The id of the update in a record.
fn update_in(record: &Record) -> Option<UpdateId> {
    match record {
        Record::Updated(update) => Some(update.id),
        Record::Booted(_)
        | Record::Bound { .. }
        | Record::Fenced(_)
        | Record::Launched { .. }
        | Record::Killed { .. }
        | Record::Durable { .. }
        | Record::Forgotten { .. }
        | Record::Standing { .. }
        | Record::Overdue { .. }
        | Record::Preempted { .. }
        | Record::Heard { .. }
        | Record::DiskExceeded { .. }
        | Record::PortTaken { .. }
        | Record::SitePlan { .. }
        | Record::SiteMark { .. }
        | Record::DoubtedMark { .. }
        | Record::Override(_)
        | Record::Followed(..)
        | Record::Definition(..)
        | Record::Generations(_)
        | Record::Dependencies(_)
        | Record::Lease { .. }
        | Record::Time(_) => None,
    }
}

/// The latency between an agent and its keeper. It is constant, so that messages stay in order.
const PIPE: Duration = Duration::from_micros(300);

/// How often an agent measures usage.
const MEASURE: Duration = Duration::from_secs(5);

impl AgentNode {
    pub(super) fn new(at: usize, bug: Option<Bug>) -> AgentNode {
        let node = NodeId(0x2000_0000 + at as u128);
        // Oversubscribed agents are small, so that revocable resources get reclaimed.
        let cpus = if at % 2 == 1 { 1 } else { 2 + at % 3 };
        let text = format!("cpus:{cpus};mem:2048;disk:4096;ports:[31000-31009]");
        let honesty = if bug == Some(Bug::ForgetCheckpoints) {
            FORGETS_SYNC
        } else {
            Honesty::Honest
        };
        let boot = BootId(u128::from(at as u64) << 64 | 1);
        AgentNode {
            node,
            keeper: Keeper::new(boot),
            obeyed: Fence::default(),
            info: AgentInfo {
                node,
                name: Name::new(&format!("agent-{at}")).expect("letters and digits are a name"),
                http: HostPort::new(&address(Host(MASTERS + at)).ip().to_string(), 5051),
                resources: Resources::parse(&text).expect("the text is well formed"),
                attributes: Vec::new(),
                version: Arc::from("0.1.0"),
            },
            // Every second agent oversubscribes, each by a different share.
            lends: Share::new((at % 2 * (20 + 20 * at)) as u8),
            machine: None,
            started: shoal_api::Instant::ZERO,
            written: BTreeSet::new(),
            disk: Disk::new(Records::default(), honesty),
            generation: Generation(0),
            connections: BTreeMap::new(),
            wake: None,
        }
    }

    /// Its total resources.
    pub(super) fn total(&self) -> &Resources {
        &self.info.resources
    }

    /// The stream on which a master commands it.
    pub(super) fn session(&self) -> Option<StreamNumber> {
        let connected = self.machine.as_ref().is_some_and(Agent::is_connected);
        let newest = self.connections.last_key_value();
        newest.filter(|_| connected).map(|(_, stream)| *stream)
    }

    pub(super) fn raise_generation(&mut self) -> Generation {
        self.generation = self.generation.next();
        self.generation
    }
}

impl Cluster {
    fn agent(&mut self, host: Host) -> &mut AgentNode {
        &mut self.agents[host.0 - MASTERS]
    }

    pub(super) fn start_agent(&mut self, host: Host) {
        self.move_agent(host);
        let now = self.hosts.clock(host, self.queue.now());
        let calendar = self.hosts.calendar(host, self.queue.now());
        let life = self.hosts.get(host).life;
        let seed = self.rng.next_u64();
        let bugs = Bug::machine(self.bug);
        let started = self.queue.now();
        let agent = self.agent(host);
        agent.started = started;
        let config = Config {
            info: agent.info.clone(),
            generation: agent.generation,
            boot: agent.keeper.boot,
            lends: agent.lends,
            bugs,
            calendar: shoal_builtin::jobs::local::coming,
            seed,
        };
        let recovered = Recovered {
            records: agent.disk.image().0.clone(),
        };
        agent.written = recovered.records.iter().filter_map(update_in).collect();
        agent.machine = Some(Agent::new(now, config, &recovered));
        self.step_agent(host, Input::Calendar(calendar));
        self.agent_room(host);
        let deed = Deed::Listen { life };
        self.queue
            .push(self.queue.now() + PIPE, Event::Keeper { host, deed });
        self.queue
            .push(self.queue.now() + MEASURE, Event::Measure { host, life });
        self.masters_seen(host);
    }

    /// Reports the tasks' usage to the agent, and schedules the next report.
    pub(super) fn measure(&mut self, host: Host) {
        let now = self.queue.now();
        let life = self.hosts.get(host).life;
        let running = self.agent(host).keeper.processes();
        let running = running.filter(|process| process.runs());
        let used = running.map(|process| (process.assignment.key.clone(), process.uses(now)));
        let used = used.collect();
        self.step_agent(host, Input::Measured(used));
        self.queue
            .push(now + MEASURE, Event::Measure { host, life });
        self.power_off_if(host, Agent::is_ready_for_power_off);
    }

    /// Crashes the agent's process. An agent that then finds its checkpoint damaged moves it away,
    /// and starts as a new agent.
    pub(super) fn crash_agent(&mut self, host: Host, death: Death, loss: Loss) {
        let at = self.hosts.calendar(host, self.queue.now());
        let boot = BootId(self.crash_rng.next_u128());
        let index = host.0 - MASTERS;
        let agent = &mut self.agents[index];
        agent.machine = None;
        agent.wake = None;
        agent.connections.clear();
        let lost = agent.disk.lose(loss, &mut self.crash_rng).is_err();
        agent.keeper.listener = None;
        if death == Death::Machine {
            for task in agent.keeper.power_off(boot, at) {
                self.watch
                    .tell(self.queue.now(), &Fact::Stopped { task: &task });
            }
        }
        if lost {
            let agent = &mut self.agents[index];
            agent.keeper.forget_all();
            agent.disk = Disk::new(Records::default(), Honesty::Honest);
            let node = agent.node;
            self.tell(&Fact::Forgot { node });
        }
    }

    /// Sends an agent the masters that its gossip knows, its home master first.
    pub(super) fn masters_seen(&mut self, host: Host) {
        let mut masters = self.masters_in_gossip(host);
        if masters.is_empty() {
            return;
        }
        let ring = Ring::new(masters.iter().map(|(node, _)| *node));
        let home = ring.home(self.agent(host).node);
        masters.sort_by_key(|(node, _)| (Some(*node) != home, *node));
        let masters = masters.into_iter().map(|(_, peer)| peer).collect();
        self.step_agent(host, Input::Masters(masters));
    }

    pub(super) fn wake_agent(&mut self, host: Host) {
        let now = self.queue.now();
        if self.agent(host).wake.is_some_and(|at| at <= now) {
            self.agent(host).wake = None;
            let calendar = self.hosts.calendar(host, now);
            self.step_agent(host, Input::Calendar(calendar));
            self.step_agent(host, Input::Wake);
        }
    }

    pub(super) fn agent_disk_done(&mut self, host: Host, through: u64) {
        let done = self.agent(host).disk.complete(through);
        let updates = done.iter().filter_map(|(_, record)| update_in(record));
        self.agents[host.0 - MASTERS].written.extend(updates);
        for (_, record) in &done {
            if let Record::Killed { task, .. } = record {
                self.tell(&Fact::Doomed { task });
            }
        }
        if let Some((ticket, _)) = done.last() {
            let ticket = *ticket;
            self.step_agent(host, Input::Checkpointed { ticket });
        }
    }

    pub(super) fn dial_master(&mut self, host: Host, connection: ConnectionId, to: Host) {
        if !self.hosts.get(to).up || !self.network.is_connected(host, to) {
            let why = Arc::from("there is nobody");
            self.step_agent(host, Input::Disconnected { connection, why });
            return;
        }
        let stream = self.network.open(self.queue.now(), host, to);
        self.agent(host).connections.insert(connection, stream);
        if self.sites.is_some() || self.whole.is_some() || self.controllers.is_some() {
            let (conn, protocol) = (shoal_master::Conn(stream.0), shoal_api::Protocol::NEWEST);
            self.step_master(to, shoal_master::Input::SessionConnected { conn, protocol });
        }
        self.step_agent(host, Input::Connected { connection });
    }

    fn connection_of(&mut self, host: Host, stream: StreamNumber) -> Option<ConnectionId> {
        let connections = &self.agent(host).connections;
        connections
            .iter()
            .find(|(_, number)| **number == stream)
            .map(|(id, _)| *id)
    }

    pub(super) fn master_lost(&mut self, host: Host, stream: StreamNumber) {
        if let Some(connection) = self.connection_of(host, stream) {
            self.agent(host).connections.remove(&connection);
            let why = Arc::from("the stream broke");
            self.step_agent(host, Input::Disconnected { connection, why });
        }
    }

    pub(super) fn master_said(&mut self, host: Host, stream: StreamNumber, bytes: &Bytes) {
        self.trace.content(bytes);
        let message: MasterMessage =
            postcard::from_bytes(bytes).expect("a master sends well-formed messages");
        if let Some(connection) = self.connection_of(host, stream) {
            self.step_agent(
                host,
                Input::Message {
                    connection,
                    message,
                },
            );
        }
    }

    /// An update must be in the newest ledger when a master confirms it. By the time that the confirmation arrives, a
    /// restore may have replaced that ledger.
    pub(super) fn check_durable(&mut self, stream: StreamNumber, message: &MasterMessage) {
        if let MasterMessage::UpdateDurable { task, sequence } = message
            && let Some(host) = self.network.end(stream, Side::Dialler)
        {
            let node = self.agent(host).node;
            let recorded = self.newest.1.offers.task(task).map(|row| row.sequence);
            let fact = Fact::Confirmed {
                node,
                task,
                sequence: *sequence,
                recorded,
            };
            self.watch.tell(self.queue.now(), &fact);
        }
    }

    /// Checks that an update is on the agent's disk before it is reported. The exception is the
    /// report that an unknown task will not run, which needs no record.
    fn check_written(&mut self, host: Host, message: &AgentMessage) {
        let updates: Vec<&StatusUpdate> = match message {
            AgentMessage::Update(_) | AgentMessage::Updates(_) => {
                message.updates().iter().collect()
            }
            AgentMessage::Hello(hello) => hello.tasks.iter().flat_map(|t| &t.updates).collect(),
            AgentMessage::Pong
            | AgentMessage::Stale { .. }
            | AgentMessage::Restarting { .. }
            | AgentMessage::Room { .. }
            | AgentMessage::Lends { .. }
            | AgentMessage::VolumeTrashed(_)
            | AgentMessage::VolumeWritten(_)
            | AgentMessage::Override(_)
            | AgentMessage::SitePlanHeld(_)
            | AgentMessage::Generations(_)
            | AgentMessage::RenewLeases(_)
            | AgentMessage::Words(_)
            | AgentMessage::FilePiece { .. } => return,
        };
        let own = |update: &&StatusUpdate| {
            let turned_away = update.state == TaskState::Dropped
                && update.reason == Some(Reason::ContainerLaunchFailed);
            update.reason != Some(Reason::TaskKilledDuringLaunch) && !turned_away
        };
        for update in updates.into_iter().filter(own) {
            let agent = self.agent(host);
            let fact = Fact::Reported {
                node: agent.node,
                task: &update.task,
                sequence: update.sequence,
                written: agent.written.contains(&update.id),
            };
            self.watch.tell(self.queue.now(), &fact);
        }
    }

    /// An injected bug: a master confirms an update as soon as it receives it.
    pub(super) fn confirm_early(&mut self, stream: StreamNumber, message: &AgentMessage) {
        for update in message.updates() {
            let durable = MasterMessage::UpdateDurable {
                task: update.task.clone(),
                sequence: update.sequence,
            };
            self.check_durable(stream, &durable);
            let bytes = postcard::to_vec(&durable).expect("messages are encodable");
            self.send_stream(stream, Side::Listener, Packet::ToAgent(Bytes::from(bytes)));
        }
    }

    pub(super) fn keeper_says(&mut self, host: Host, event: KeeperEvent) {
        self.step_agent(host, Input::Keeper(event));
    }

    pub(super) fn step_agent(&mut self, host: Host, input: Input) {
        let now = self.hosts.clock(host, self.queue.now());
        let calendar = self.hosts.calendar(host, self.queue.now());
        if let Some(machine) = &mut self.agent(host).machine {
            // A node reads its wall clock on every event.
            machine.step(now, Input::Calendar(calendar));
            machine.step(now, input);
        }
        while let Some(output) = self
            .agent(host)
            .machine
            .as_mut()
            .and_then(Agent::poll_output)
        {
            self.agent_wants(host, output);
        }
        let life = self.hosts.get(host).life;
        let agent = &mut self.agents[host.0 - MASTERS];
        let Some(deadline) = agent.machine.as_ref().and_then(Agent::next_deadline) else {
            return;
        };
        let at = self.hosts.when(host, deadline).max(self.queue.now());
        if agent.wake.is_none_or(|planned| at < planned) {
            agent.wake = Some(at);
            self.queue.push(at, Event::WakeAgent { host, life });
        }
    }

    fn agent_dials(&mut self, host: Host, connection: ConnectionId, to: &HostPort) {
        let Some(to) = host_of(to) else { return };
        let wait = if let Some(wait) = self.slow_dial() {
            wait
        } else if self.network.is_connected(host, to) {
            self.network.delay() * 2
        } else {
            Duration::from_secs(3)
        };
        let event = Event::DialMaster {
            host,
            life: self.hosts.get(host).life,
            connection,
            to,
        };
        self.queue.push(self.queue.now() + wait, event);
    }

    fn agent_wants(&mut self, host: Host, output: Output) {
        let (now, life) = (self.queue.now(), self.hosts.get(host).life);
        match output {
            Output::Dial { connection, to } => self.agent_dials(host, connection, &to),
            Output::Close { connection } => {
                if let Some(stream) = self.agent(host).connections.remove(&connection) {
                    self.close_stream(stream, Side::Dialler);
                }
            }
            Output::Send {
                connection,
                message,
            } => {
                self.check_written(host, &message);
                self.check_freed_slots(host, &message);
                if let Some(&stream) = self.agent(host).connections.get(&connection) {
                    let bytes = postcard::to_vec(&message).expect("messages are encodable");
                    self.send_stream(stream, Side::Dialler, Packet::ToMaster(Bytes::from(bytes)));
                }
            }
            Output::Checkpoint { ticket, record } => self.checkpoint(host, ticket, record),
            Output::Spawn(spawn) => {
                self.restarted += u64::from(spawn.start == Start::Again);
                self.ask_keeper(host, Deed::Spawn(spawn.assignment));
                if let Some(at) = self.aimed.started(now) {
                    self.queue.push(at, Event::Strike { host, life });
                }
            }
            Output::Signal { task, signal } => self.ask_keeper(host, Deed::Signal(task, signal)),
            Output::Probe {
                kind, assignment, ..
            } => self.probe(host, assignment.key.clone(), kind, &assignment),
            Output::PostStart(task, since) => {
                self.step_agent(host, Input::PostStarted(task.key.clone(), since, Ok(())))
            }
            Output::PreStop { task, .. } => self.step_agent(host, Input::PreStopped { task }),
            Output::TrashVolume(volume, disposal) => {
                self.trash_volume(host, &volume.terms, disposal)
            }
            // No data is simulated, and nothing takes long to prepare.
            Output::RemoveVolume { .. }
            | Output::Expect(_)
            | Output::Cancel { .. }
            | Output::OpenTunnel(_) => {}
            Output::Lane(output) => self.worker_output(output),
            Output::Prepare(spawn) => self.finish_preparation(host, spawn.assignment.key.clone()),
            Output::Override(output) => self.override_output(host, output),
            Output::Note { to, bytes } => {
                self.step_gossip(host, shoal_membership::Input::Direct { to, bytes });
            }
            // No executor programs are simulated. For pods, the agent acts as the executor.
            Output::Answer { .. }
            | Output::ToExecutor { .. }
            | Output::CloseStream { .. }
            | Output::Resize { .. } => {}
            Output::Lease { task, kill_at } => self.renew_lease(host, task, kill_at),
            Output::Forget { task } => self.ask_keeper(host, Deed::Forget(task)),
            Output::ReadFile { .. } | Output::Session(_) | Output::Stopped => {}
            Output::Fatal(refusal) => {
                let detail = format!("agent on host {} gives up: {refusal}", host.0);
                self.tell(&Fact::Unsettled(detail));
            }
        }
    }

    fn finish_preparation(&mut self, host: Host, task: TaskKey) {
        self.step_agent(
            host,
            Input::Prepared {
                task,
                result: Ok(()),
            },
        );
    }

    fn probe(&mut self, host: Host, task: TaskKey, kind: CheckKind, assignment: &Assignment) {
        let (probe, _) = assignment.spec.probe(kind).expect("it has such a check");
        let probed = Input::Probed {
            found: self.health_of(&task, probe).unwrap_or(probe.nothing()),
            task,
            kind,
            why: Arc::from("nobody looks"),
        };
        self.step_agent(host, probed);
    }

    fn checkpoint(&mut self, host: Host, ticket: Ticket, record: Record) {
        let now = self.queue.now();
        if let Record::Fenced(fence)
        | Record::Launched { fence, .. }
        | Record::Killed { fence, .. }
        | Record::Forgotten { fence, .. } = &record
        {
            let agent = self.agent(host);
            agent.obeyed = agent.obeyed.max(*fence);
            let (node, fence) = (agent.node, *fence);
            // An agent's autonomous actions use the fence of the last command that it remembers.
            if agent.machine.as_ref().is_some_and(Agent::is_connected) {
                self.watch.tell(now, &Fact::Obeyed { node, fence });
            }
        }
        if let Record::Launched { assignment, .. } = &record {
            self.lanes.launched(assignment);
        }
        self.takes_time(host, &record);
        self.site_records(host, &record);
        self.preempted += u64::from(matches!(record, Record::Preempted { .. }));
        let through = self.agent(host).disk.write((ticket, record));
        if !self.hosts.get(host).disk_full {
            self.sync_soon(host, through);
        }
    }

    /// Reports to the agent whether its disk has space.
    pub(super) fn agent_room(&mut self, host: Host) {
        let room = match self.hosts.get(host).disk_full {
            true => Room::Full,
            false => Room::Free,
        };
        self.step_agent(host, Input::Room(room));
    }

    /// The disk has space again, so the pending writes proceed.
    pub(super) fn agent_has_room(&mut self, host: Host) {
        let last = self.agent(host).disk.last();
        self.sync_soon(host, last);
    }

    fn renew_lease(&mut self, host: Host, task: TaskKey, kill_at: shoal_api::Instant) {
        self.ask_keeper(host, Deed::Lease(task, self.hosts.when(host, kill_at)));
    }

    fn ask_keeper(&mut self, host: Host, deed: Deed) {
        self.queue
            .push(self.queue.now() + PIPE, Event::Keeper { host, deed });
    }

    /// The keeper executes a request, even if the agent has died since.
    pub(super) fn keeper_does(&mut self, host: Host, deed: Deed) {
        let now = self.queue.now();
        let at = self.hosts.calendar(host, now);
        match deed {
            Deed::Listen { life } => {
                let forgets = self.bug == Some(Bug::KeeperForgets);
                let keeper = &mut self.agent(host).keeper;
                if forgets {
                    keeper.forget_all();
                }
                keeper.listener = Some(life);
                let event = KeeperEvent::Listed(keeper.list());
                self.queue
                    .push(now + PIPE, Event::KeeperSays { host, life, event });
            }
            Deed::Lease(task, kill_at) => self.set_lease(host, task, kill_at),
            Deed::CheckLease(task) => self.check_lease(host, task),
            Deed::Spawn(task) if self.has_lease_expired(host, &task.key) => {
                self.refuse_spawn(host, task.key.clone());
            }
            Deed::Spawn(assignment) => {
                let key = assignment.key.clone();
                let run = self.last_run + 1;
                if self.agent(host).keeper.spawn(run, &assignment, at) {
                    self.last_run = run;
                    self.spawned(host, &key);
                    self.check_lane_slots(host, &assignment);
                    self.fires(host, &assignment);
                    self.site_process_starts(host, &assignment);
                    self.check_leased(&assignment);
                }
                self.attach(host, &assignment);
                self.keeper_tells(host, &key);
            }
            Deed::Signal(task, signal) => {
                self.site_process_stops(host, &task);
                if let Some((run, exit, wait)) = self.agent(host).keeper.signal(&task, signal) {
                    let deed = Deed::Exit {
                        task,
                        run,
                        end: End::Exit(exit),
                    };
                    self.queue.push(now + wait, Event::Keeper { host, deed });
                }
            }
            Deed::Forget(task) => self.agent(host).keeper.forget(&task),
            Deed::Exit { task, run, end } => {
                if self.agent(host).keeper.end(&task, run, end.clone(), at) {
                    self.trace.event(&[13, now.as_nanos(), run]);
                    if let Some(times) = &mut self.times {
                        times.ended(run, &end, at);
                    }
                    self.watch.tell(now, &Fact::Stopped { task: &task });
                    self.keeper_tells(host, &task);
                }
            }
        }
    }

    fn spawned(&mut self, host: Host, key: &TaskKey) {
        let now = self.queue.now();
        let agent = &self.agents[host.0 - MASTERS];
        let process = agent.keeper.running(key).expect("it was just started");
        let (run, script) = (process.run, process.script);
        self.trace.event(&[12, now.as_nanos(), host.0 as u64, run]);
        if let Some(times) = &mut self.times {
            times.began(run, key, self.hosts.calendar(host, now));
        }
        let held: Vec<&Resources> = agent
            .keeper
            .processes()
            .filter(|process| process.runs())
            .map(|process| &process.assignment.spec.resources)
            .collect();
        let fact = Fact::Started {
            node: agent.node,
            task: key,
            restarts: process.assignment.spec.restart_policy().is_some(),
            held: &held,
            total: agent.total(),
        };
        self.watch.tell(now, &fact);
        let exit = shoal_api::task::Exit::Code(script.code);
        let deed = Deed::Exit {
            task: key.clone(),
            run,
            end: End::Exit(exit),
        };
        self.queue
            .push(now + script.runs, Event::Keeper { host, deed });
    }

    fn keeper_tells(&mut self, host: Host, task: &TaskKey) {
        let keeper = &self.agent(host).keeper;
        if let (Some(life), Some(told)) = (keeper.listener, keeper.tell(task)) {
            let event = KeeperEvent::Task(told);
            self.queue.push(
                self.queue.now() + PIPE,
                Event::KeeperSays { host, life, event },
            );
        }
    }
}
