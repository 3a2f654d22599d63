//! The lifecycle of a standby, on one member of a site of two. The tests write the other member's notes.

mod plans;
mod pods;
mod supervision;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_agent::{
    Agent, BootId, Config, ConnectionId, End, Failure, Input, KeeperEvent, KeeperTask, Output,
    Process, Record, Recovered, Start,
};
use shoal_api::check::{CheckKind, Found, HealthCheck, Pace, Probe};
use shoal_api::lifecycle::Lifecycle;
use shoal_api::local::Coming;
use shoal_api::policy::{Offline, RestartPolicy, Restarts};
use shoal_api::service::Backoff;
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::site::SiteTask;
use shoal_api::task::{Assignment, Demand};
use shoal_api::{
    AgentId, AgentInfo, Attribute, AttributeValue, Bugs, ClusterId, Command, Epoch, Exit, Fence,
    FrameworkId, Generation, HostPort, Incarnation, Index, Instant, LaunchIndex, Name, NodeId,
    Origin, Resources, Role, ServiceId, TaskId, TaskKey, TaskSpec, TaskState, Timestamp,
};
use shoal_site::note::{self, Datagram, Note};
use shoal_site::{Plan, State, plan};

const OWN: NodeId = NodeId(1);
const NEIGHBOUR: NodeId = NodeId(2);
const AGENT: AgentId = AgentId {
    origin: Origin(1),
    number: 0,
};
/// Seconds in which a takeover or a stand-down with `takeover_after` of 15 s is complete.
const DECIDED: u64 = 21;

fn key() -> TaskKey {
    TaskKey {
        framework: FrameworkId::new("shoal-pins").unwrap(),
        task: TaskId::new("till.standby-1-1").unwrap(),
        launch: LaunchIndex(1),
    }
}

fn demands() -> Vec<Demand> {
    let second = Duration::from_secs(1);
    let site = SiteTask {
        service: ServiceId::new("/till").unwrap(),
        configured: Timestamp::default(),
        is_standby: true,
        ports: vec![(Arc::from("http"), 31_000)],
        ready_statuses: Vec::new(),
    };
    let restart = RestartPolicy {
        restarts: Restarts {
            offline: Offline::Restart,
            ..Restarts::default()
        },
        backoff: Backoff {
            first: second,
            factor: 1_000,
            most: second,
        },
    };
    let check = HealthCheck {
        probe: Probe::Tcp {
            to: "127.0.0.1:31000".parse().unwrap(),
        },
        pace: Pace {
            delay: second,
            interval: second,
            timeout: second,
        },
        grace: Duration::ZERO,
        failures: 3,
    };
    let lifecycle = Lifecycle {
        templates: Vec::new(),
        init: Vec::new(),
        shutdown_delay: 2 * second,
        pre_stop: None,
        pre_stop_timeout: second,
    };
    vec![
        Demand::SiteTask(Arc::new(site)),
        Demand::Restart(Arc::new(restart)),
        Demand::HealthCheck(check),
        Demand::Lifecycle(Arc::new(lifecycle)),
    ]
}

fn standby() -> Arc<Assignment> {
    Arc::new(Assignment {
        key: key(),
        agent: AGENT,
        role: Role::any(),
        spec: Arc::new(TaskSpec {
            id: key().task,
            name: Arc::from("till"),
            resources: Resources::parse("cpus:1").unwrap(),
            command: Some(Command::Shell(Arc::from("./till"))),
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: Some(Duration::from_secs(60)),
            unsupported: None,
            raw: Bytes::new(),
            demands: demands().into(),
        }),
        framework_user: Arc::from(""),
        framework_name: Arc::from(""),
    })
}

fn plan(site: &str, index: u64) -> Bytes {
    let member = |node: NodeId| plan::Member {
        node: node.into(),
        ..plan::Member::default()
    };
    let plan = Plan {
        site: site.to_owned(),
        index,
        members: vec![member(OWN), member(NEIGHBOUR)],
        services: vec![plan::Service {
            id: "/till".to_owned(),
            instances: 1,
            takeover_after_ms: 15_000,
            ..plan::Service::default()
        }],
        ..Plan::default()
    };
    plan.encode_to_vec().into()
}

fn fence(index: u64) -> Fence {
    Fence {
        incarnation: Incarnation(1),
        epoch: Epoch(1),
        index: Index(index),
    }
}

fn machine(now: Instant, generation: u64, boot: u128, records: Vec<Record>) -> Agent {
    let config = Config {
        info: AgentInfo {
            node: OWN,
            name: Name::new("own").unwrap(),
            http: HostPort::new("own", 5051),
            resources: Resources::parse("cpus:4").unwrap(),
            attributes: vec![Attribute {
                name: Arc::from("site"),
                value: AttributeValue::Text(Arc::from("shop")),
            }],
            version: Arc::from("0.2.0"),
        },
        generation: Generation(generation),
        boot: BootId(boot),
        seed: generation,
        lends: None,
        bugs: Bugs::NONE,
        calendar: |_, _, _| Coming::default(),
    };
    Agent::new(now, config, &Recovered { records })
}

/// The agent with its disk, its keeper, its neighbour, and a master that confirms every update that reaches it.
struct World {
    agent: Agent,
    now: Instant,
    generation: u64,
    boot: u128,
    disk: Vec<Record>,
    /// The steps that wrote an urgent record.
    syncs: usize,
    /// What the keeper knows about the standby.
    process: Option<Process>,
    /// What the keeper knows about the standby's sidecar.
    sidecar: Option<Process>,
    connection: ConnectionId,
    /// Whether the neighbour sends notes, in which it has a healthy instance.
    is_neighbour_up: bool,
    passes_check: bool,
    /// Why no process can start.
    obstacle: Option<&'static str>,
    /// The requests for preparations, processes and signals since the last [`World::expect`].
    requests: Vec<String>,
    last_note: Datagram,
}

impl World {
    /// An agent with a session and a plan.
    fn new() -> World {
        let mut world = World {
            agent: machine(Instant::ZERO, 1, 1, Vec::new()),
            now: Instant::ZERO,
            generation: 1,
            boot: 1,
            disk: Vec::new(),
            syncs: 0,
            process: None,
            sidecar: None,
            connection: ConnectionId(0),
            is_neighbour_up: true,
            passes_check: true,
            obstacle: None,
            requests: Vec::new(),
            last_note: Datagram::default(),
        };
        world.list();
        world.connect();
        let (fence, plan) = (fence(5), plan("shop", 5));
        world.command(MasterMessage::SitePlan { fence, plan });
        world
    }

    fn preparing() -> World {
        let (mut world, fence, assignment) = (World::new(), fence(5), standby());
        world.command(MasterMessage::Launch { fence, assignment });
        world.expect(20, &["prepare"], TaskState::Staging);
        world
    }

    fn idle() -> World {
        let mut world = World::preparing();
        world.prepared(Ok(()));
        world.expect(60, &[], TaskState::Starting);
        world
    }

    fn serving() -> World {
        let mut world = World::idle();
        world.is_neighbour_up = false;
        world.expect(DECIDED, &["spawn"], TaskState::Running);
        world
    }

    fn standing_down() -> World {
        let mut world = World::serving();
        world.is_neighbour_up = true;
        world.expect(DECIDED, &["Term"], TaskState::Running);
        world
    }

    fn step(&mut self, input: Input) {
        self.agent.step(self.now, input);
        let outputs: Vec<Output> = std::iter::from_fn(|| self.agent.poll_output()).collect();
        let is_urgent =
            |it: &Output| matches!(it, Output::Checkpoint { record, .. } if record.is_urgent());
        self.syncs += usize::from(outputs.iter().any(is_urgent));
        let answers = outputs.into_iter().filter_map(|one| self.answer(one));
        for answer in answers.collect::<Vec<Input>>() {
            self.step(answer);
        }
    }

    fn answer(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Checkpoint { ticket, record } => {
                self.disk.push(Record::decode(&record.encode()).unwrap());
                return Some(Input::Checkpointed { ticket });
            }
            Output::Spawn(spawn) => {
                assert!(spawn.start == Start::Again || !spawn.assignment.spec.is_standby());
                assert_eq!(*self.process_of(&spawn.task), None);
                self.requests.push("spawn".to_owned());
                let at = self.wall();
                return Some(self.report(
                    spawn.task,
                    match self.obstacle {
                        None => Process::Running { since: at },
                        Some(why) => Process::NotStarted {
                            failure: Failure::Setup(Arc::from(why)),
                            at,
                        },
                    },
                ));
            }
            Output::Probe { task, kind, .. } => return Some(self.probe(task, kind)),
            Output::Send {
                connection,
                message: message @ (AgentMessage::Update(_) | AgentMessage::Updates(_)),
            } => {
                let update = message.updates().last()?;
                let (task, sequence) = (update.task.clone(), update.sequence);
                return Some(Input::Message {
                    connection,
                    message: MasterMessage::UpdateDurable { task, sequence },
                });
            }
            Output::Prepare(_) => self.requests.push("prepare".to_owned()),
            Output::Signal { signal, .. } => self.requests.push(format!("{signal:?}")),
            Output::Forget { task } => *self.process_of(&task) = None,
            Output::Dial { connection, .. } => self.connection = connection,
            Output::Note { bytes, .. } => self.last_note = Datagram::decode(bytes).unwrap(),
            _ => {}
        }
        None
    }

    fn probe(&self, task: TaskKey, kind: CheckKind) -> Input {
        Input::Probed {
            task,
            kind,
            found: match kind {
                CheckKind::Health(_) => Found::Tcp(Some(self.passes_check)),
                CheckKind::State => Found::Http(Some(if self.passes_check { 200 } else { 503 })),
            },
            why: Arc::from(""),
        }
    }

    fn wall(&self) -> Timestamp {
        Timestamp::from_nanos(self.now.as_nanos().try_into().unwrap())
    }

    fn process_of(&mut self, task: &TaskKey) -> &mut Option<Process> {
        match *task == key() {
            true => &mut self.process,
            false => &mut self.sidecar,
        }
    }

    fn report(&mut self, task: TaskKey, process: Process) -> Input {
        *self.process_of(&task) = Some(process.clone());
        Input::Keeper(KeeperEvent::Task(KeeperTask { task, process }))
    }

    fn exit(&mut self) {
        self.exit_with(key(), 1);
    }

    fn exit_with(&mut self, task: TaskKey, code: u8) {
        let (end, at) = (End::Exit(Exit::Code(code)), self.wall());
        let ended = self.report(task, Process::Ended { end, at });
        self.step(ended);
    }

    fn list(&mut self) {
        self.step(Input::Calendar(self.wall()));
        let known = [
            (key(), self.process.clone()),
            (pods::sidecar(), self.sidecar.clone()),
        ];
        let known = known
            .into_iter()
            .filter_map(|(task, process)| process.map(|process| KeeperTask { task, process }));
        self.step(Input::Keeper(KeeperEvent::Listed(Vec::from_iter(known))));
    }

    fn restart(&mut self) {
        self.generation += 1;
        self.agent = machine(self.now, self.generation, self.boot, self.disk.clone());
        self.list();
    }

    /// Also replaces the log with a snapshot.
    fn reboot(&mut self) {
        (self.boot, self.process, self.disk) = (self.boot + 1, None, self.agent.image());
        self.sidecar = None;
        self.restart();
    }

    fn connect(&mut self) {
        self.step(Input::Masters(vec![HostPort::new("master", 7947)]));
        let connection = self.connection;
        self.step(Input::Connected { connection });
        self.command(MasterMessage::Welcome {
            cluster: ClusterId(1),
            agent: AGENT,
            fence: fence(5),
        });
    }

    fn command(&mut self, message: MasterMessage) {
        let connection = self.connection;
        self.step(Input::Message {
            connection,
            message,
        });
    }

    fn prepared(&mut self, result: Result<(), Arc<str>>) {
        let task = key();
        self.step(Input::Prepared { task, result });
    }

    fn kill(&mut self) {
        let (fence, task, grace) = (fence(6), key(), None);
        self.command(MasterMessage::Kill { fence, task, grace });
    }

    fn send_note(&mut self) {
        let note = Note {
            processes: vec![note::Process {
                service: "/till".to_owned(),
                state: State::Healthy.into(),
                ..note::Process::default()
            }],
            ..Note::default()
        };
        let header = Datagram {
            generation: 1,
            counter: self.now.as_nanos(),
            ..Datagram::default()
        };
        let (from, bytes) = (NEIGHBOUR, note.split(&header).remove(0));
        self.step(Input::Note { from, bytes });
    }

    /// After `seconds`, the agent has made these requests, and the standby is in this state.
    #[track_caller]
    fn expect(&mut self, seconds: u64, requests: &[&str], state: TaskState) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            self.step(Input::Wake);
            if self.is_neighbour_up {
                self.send_note();
            }
            if self.agent.is_connected() {
                self.command(MasterMessage::Ping);
            }
        }
        assert_eq!(std::mem::take(&mut self.requests), requests);
        assert_eq!(self.agent.tasks().next().unwrap().1, state);
    }

    /// The standby in the agent's last note.
    fn announced(&self) -> State {
        let note = Note::decode(self.last_note.content.clone()).unwrap();
        assert_eq!(note.processes.len(), 1);
        note.processes[0].state()
    }
}

#[test]
fn a_standby_alternates_between_idle_and_serving() {
    let mut world = World::serving();
    assert_eq!(world.announced(), State::Healthy);
    world.is_neighbour_up = true;
    world.expect(17, &[], TaskState::Running);
    assert_eq!(world.announced(), State::Stopping);
    world.expect(2, &["Term"], TaskState::Running);
    world.exit();
    world.expect(120, &[], TaskState::Starting);
    assert_eq!(world.announced(), State::Idle);
    assert_eq!(world.agent.allocated(), &standby().spec.resources);

    (world.is_neighbour_up, world.passes_check) = (false, false);
    world.expect(17, &["spawn"], TaskState::Running);
    assert_eq!(world.announced(), State::Unhealthy);
}

#[test]
fn only_a_prepared_standby_starts() {
    let mut world = World::preparing();
    world.is_neighbour_up = false;
    world.restart();
    world.expect(60, &["prepare"], TaskState::Staging);
    world.prepared(Ok(()));
    world.expect(0, &["spawn"], TaskState::Running);

    let mut world = World::preparing();
    world.prepared(Err(Arc::from("no such image")));
    world.expect(0, &[], TaskState::Failed);
    assert_eq!(world.agent.last_message(&key()), Some("no such image"));
}

#[test]
fn a_serving_standby_is_restarted_with_and_without_a_master() {
    let mut world = World::serving();
    for is_connected in [true, false] {
        assert_eq!(world.agent.is_connected(), is_connected);
        world.exit();
        world.expect(8, &["spawn"], TaskState::Running);
        world.passes_check = false;
        world.expect(12, &["Term"], TaskState::Running);
        world.passes_check = true;
        world.exit();
        world.expect(8, &["spawn"], TaskState::Running);
        assert_eq!(world.announced(), State::Healthy);
        world.restart();
    }
}

#[test]
fn a_failed_takeover_is_retried_until_it_is_not_needed() {
    let mut world = World::idle();
    (world.is_neighbour_up, world.obstacle) = (false, Some("the port is in use"));
    world.expect(23, &["spawn", "spawn"], TaskState::Running);
    world.is_neighbour_up = true;
    world.expect(DECIDED, &["spawn"; 3], TaskState::Starting);
}

#[test]
fn an_agent_restart_changes_nothing() {
    let mut world = World::idle();
    world.restart();
    world.expect(60, &[], TaskState::Starting);
    world.is_neighbour_up = false;
    world.expect(DECIDED, &["spawn"], TaskState::Running);
    world.restart();
    world.expect(60, &[], TaskState::Running);
    assert_eq!(world.announced(), State::Healthy);

    let mut world = World::standing_down();
    world.restart();
    world.expect(DECIDED, &["Term"], TaskState::Running);
    world.exit();
    world.expect(0, &[], TaskState::Starting);
}

#[test]
fn after_a_reboot_a_standby_starts_only_if_it_is_still_needed() {
    let mut world = World::serving();
    world.reboot();
    world.expect(14, &[], TaskState::Starting);
    world.expect(7, &["spawn"], TaskState::Running);
    world.reboot();
    world.is_neighbour_up = true;
    world.expect(120, &[], TaskState::Starting);
}

#[test]
fn a_takeover_waits_for_the_keeper() {
    let mut world = World::idle();
    world.step(Input::Keeper(KeeperEvent::Lost));
    world.is_neighbour_up = false;
    world.expect(60, &[], TaskState::Starting);
    world.list();
    world.expect(0, &["spawn"], TaskState::Running);
}

#[test]
fn a_kill_ends_a_standby_in_each_state() {
    let mut crashed = World::serving();
    crashed.exit();
    for mut world in [World::preparing(), World::idle(), crashed] {
        world.kill();
        world.prepared(Ok(()));
        world.is_neighbour_up = false;
        world.expect(60, &[], TaskState::Killed);
        assert!(world.agent.allocated().is_empty());
    }
    for (mut world, signals) in [(World::serving(), 1), (World::standing_down(), 0)] {
        world.kill();
        world.expect(3, &vec!["Term"; signals], TaskState::Running);
        assert_eq!(world.announced(), State::Stopping);
        world.exit();
        world.expect(60, &[], TaskState::Killed);
    }
}

#[test]
fn a_stored_kill_ends_a_standby_after_a_restart() {
    let mut world = World::idle();
    world.kill();
    world
        .disk
        .pop_if(|last| matches!(last, Record::Durable { .. }));
    assert!(matches!(world.disk.pop(), Some(Record::Updated(_))));
    world.restart();
    world.expect(0, &[], TaskState::Killed);
}

#[test]
fn plans_that_are_fenced_older_or_foreign_are_ignored() {
    let mut world = World::idle();
    for (index, plan, kept) in [
        (4, plan("shop", 9), 5),
        (6, plan("shop", 4), 5),
        (6, plan("depot", 9), 5),
        (6, Bytes::from_static(b"\xff"), 5),
        (6, plan("shop", 6), 6),
    ] {
        let fence = fence(index);
        world.command(MasterMessage::SitePlan { fence, plan });
        assert_eq!(world.agent.site().unwrap().plan.index, kept);
    }
    world.restart();
    assert_eq!(world.agent.site().unwrap().plan.index, 6);
}

#[test]
fn the_last_note_announces_a_planned_restart() {
    let mut world = World::idle();
    let restarting = Some(Duration::from_secs(60));
    world.step(Input::Shutdown { restarting });
    assert_eq!(world.last_note.back_within_ms, 60_000);
}
