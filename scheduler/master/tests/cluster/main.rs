//! Tests masters with a perfect network and instant disks.
//!
//! The simulator in `chaos-tests` covers random faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::{AgentName, Call, Filters, FrameworkCall, FrameworkUpdate, Launch};
use shoal_api::member::{Member, MemberEvent, MemberStatus};
use shoal_api::notice::Notice;
use shoal_api::session::{AgentMessage, Hello, MasterMessage};
use shoal_api::*;
use shoal_master::{
    Answer, Ask, Config, Conn, EntryEvents, EventKind, Forwarded, Input, LedgerCommand,
    LedgerMessage, Master, Output, PeerMessage, Refused, Request, Tuning, runs_framework,
};
use shoal_offers::{OffersCommand, RemovalCause};

mod commits;
mod declines;
mod disk_full;
mod drains;
mod edge;
mod files;
mod fleet;
mod hoarding;
mod large_commands;
mod outages;
mod placement;
mod redirects;
mod restore;
mod run_starts;
mod session_timeouts;
mod subscriptions;
mod system_services;
mod upgrade;

struct Cluster {
    now: Instant,
    masters: BTreeMap<RaftId, Master>,
    answers: BTreeMap<Ask, Answer>,
    to_agents: Vec<(RaftId, Conn, MasterMessage)>,
    notices: Vec<(RaftId, Conn, Notice)>,
    opened: BTreeMap<Conn, (FrameworkId, StreamId)>,
    events: BTreeMap<RaftId, Vec<EntryEvents>>,
    next: u64,
    /// A master whose messages to the others are lost.
    muted: Option<RaftId>,
    /// A master that receives nothing from the others, and the messages that wait for it.
    delayed: Option<(RaftId, Vec<Input>)>,
}

const CLUSTER: ClusterId = ClusterId(0xc1);

fn config(id: u64) -> Config {
    Config {
        node: NodeId(u128::from(id)),
        generation: Generation(1),
        raft: RaftId(id),
        name: Name::new(&format!("m{id}")).unwrap(),
        cluster: CLUSTER,
        http: HostPort::new("127.0.0.1", 5050),
        peer: HostPort::new("127.0.0.1", 7947),
        pid: 1,
        domain: None,
        seed: id,
        tuning: Tuning::default(),
        bugs: Bugs::NONE,
    }
}

fn tags(id: u64, version: &str) -> member::Tags {
    let tag = |key: &str, value: &str| (Arc::from(key), Arc::from(value));
    BTreeMap::from([tag("raft_id", &id.to_string()), tag("version", version)])
}

impl Cluster {
    fn new(count: u64) -> Cluster {
        Cluster::tuned(count, &Tuning::default())
    }

    fn tuned(count: u64, tuning: &Tuning) -> Cluster {
        Cluster::with_version(count, tuning, env!("CARGO_PKG_VERSION"))
    }

    /// A cluster whose masters see each other in gossip with this version.
    fn with_version(count: u64, tuning: &Tuning, version: &str) -> Cluster {
        Cluster::configured(count, version, |config| config.tuning = tuning.clone())
    }

    fn configured(count: u64, version: &str, change: impl Fn(&mut Config)) -> Cluster {
        let ids: Vec<RaftId> = (1..=count).map(RaftId).collect();
        let now = Instant::from_nanos(1_000_000);
        let masters = ids
            .iter()
            .map(|id| {
                let mut config = config(id.0);
                change(&mut config);
                let founded = shoal_quorum::found(&ids);
                (*id, Master::new(config, now, founded).unwrap())
            })
            .collect();
        let mut cluster = Cluster {
            now,
            masters,
            answers: BTreeMap::new(),
            to_agents: Vec::new(),
            notices: Vec::new(),
            opened: BTreeMap::new(),
            events: BTreeMap::new(),
            next: 0,
            muted: None,
            delayed: None,
        };
        for id in 1..=count {
            for on in &ids {
                let member = Member {
                    id: NodeId(u128::from(id)),
                    generation: Generation(1),
                    name: Some(Name::new(&format!("m{id}")).unwrap()),
                    gossip: "127.0.0.1:7946".parse().unwrap(),
                    status: MemberStatus::Alive,
                    tags: tags(id, version),
                };
                cluster.step(*on, Input::Member(MemberEvent::Joined(member)));
            }
        }
        cluster
    }

    fn step(&mut self, on: RaftId, input: Input) {
        self.masters.get_mut(&on).unwrap().step(self.now, input);
        self.settle();
    }

    /// Delivers messages until no master has an output.
    fn settle(&mut self) {
        loop {
            let inputs = self.take_outputs();
            if inputs.is_empty() {
                return;
            }
            for (to, input) in inputs {
                if let Some(master) = self.masters.get_mut(&to) {
                    master.step(self.now, input);
                }
            }
        }
    }

    /// Records the outputs of all masters, and returns the inputs that they cause.
    fn take_outputs(&mut self) -> Vec<(RaftId, Input)> {
        let mut inputs: Vec<(RaftId, Input)> = Vec::new();
        for (id, master) in &mut self.masters {
            while let Some(output) = master.poll_output() {
                match output {
                    Output::Send { .. } if self.muted == Some(*id) => {}
                    Output::Send { to, message } => {
                        let node = NodeId(u128::from(id.0));
                        let input = Input::Peer {
                            from: *id,
                            node,
                            message,
                        };
                        match &mut self.delayed {
                            Some((delayed, waiting)) if *delayed == to => waiting.push(input),
                            Some(_) | None => inputs.push((to, input)),
                        }
                    }
                    Output::Persist { ticket, .. } => {
                        inputs.push((*id, Input::Persisted(ticket)));
                    }
                    Output::SaveSnapshot(snapshot) => {
                        inputs.push((*id, Input::SnapshotSaved(snapshot.index)));
                    }
                    Output::TakeSnapshot { index, image } => {
                        let chunks: Arc<[Bytes]> = image.write();
                        inputs.push((*id, Input::SnapshotReady { index, chunks }));
                    }
                    Output::ToAgent { conn, message } => {
                        self.to_agents.push((*id, conn, message));
                    }
                    Output::StreamOpened {
                        conn,
                        framework,
                        stream,
                    } => {
                        self.opened.insert(conn, (framework, stream));
                    }
                    Output::ToStream { conn, notice } => self.notices.push((*id, conn, notice)),
                    Output::Answer { ask, answer } => {
                        self.answers.insert(ask, answer);
                    }
                    Output::Halt { why } | Output::TooOld { why } => {
                        panic!("master {id} halts: {why}")
                    }
                    Output::StreamRefused { refused, .. } => panic!("refused: {refused}"),
                    Output::Compact(_)
                    | Output::CloseSession(_)
                    | Output::CloseStream(_)
                    | Output::Status(_)
                    | Output::MasterAddresses(_)
                    | Output::EventsSkipped(_)
                    | Output::KvAnswer { .. }
                    | Output::KvApplied(_)
                    | Output::LevelRaised(_)
                    | Output::CommandSkipped { .. }
                    | Output::Stopped => {}
                    Output::Events(entry) => {
                        self.events.entry(*id).or_default().push(entry);
                    }
                }
            }
        }
        inputs
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let due = self
                .masters
                .values()
                .filter_map(Master::next_deadline)
                .min()
                .unwrap();
            self.now = due.max(self.now + Duration::from_micros(1)).min(end);
            for id in self.masters.keys().copied().collect::<Vec<_>>() {
                self.masters
                    .get_mut(&id)
                    .unwrap()
                    .step(self.now, Input::Wake);
            }
            self.settle();
        }
    }

    fn leader(&self) -> RaftId {
        self.masters
            .iter()
            .find(|(_, master)| master.leadership().leading)
            .map(|(id, _)| *id)
            .expect("a leader")
    }

    fn ask(&mut self, on: RaftId, request: Request) -> Answer {
        self.next += 1;
        let ask = Ask(self.next);
        self.step(on, Input::Request { ask, request });
        if !self.answers.contains_key(&ask) {
            self.run(Duration::from_secs(2));
        }
        self.answers
            .remove(&ask)
            .expect("an answer within two seconds")
    }

    fn conn(&mut self) -> Conn {
        self.next += 1;
        Conn(self.next)
    }

    fn agent(&mut self, on: RaftId, node: u128) -> Conn {
        self.agent_with(on, node, Vec::new())
    }

    fn agent_with(&mut self, on: RaftId, node: u128, attributes: Vec<Attribute>) -> Conn {
        let conn = self.conn();
        let info = AgentInfo {
            node: NodeId(node),
            name: Name::new(&format!("a{node}")).unwrap(),
            http: HostPort::new("127.0.0.2", 5051),
            resources: Resources::parse("cpus:4;mem:1024;disk:1024;ports:[31000-32000]").unwrap(),
            attributes,
            version: Arc::from("0.1.0"),
        };
        let hello = Hello {
            info,
            generation: Generation(1),
            number: conn.0,
            cluster: None,
            agent: None,
            fence: Fence::default(),
            tasks: Vec::new(),
        };
        let message = AgentMessage::Hello(Box::new(hello));
        self.step(on, Input::Session { conn, message });
        self.run(Duration::from_millis(300));
        conn
    }

    fn subscribe(&mut self, on: RaftId) -> (Conn, FrameworkId, StreamId) {
        self.subscribe_as(on, |_| {})
    }

    fn subscribe_as(
        &mut self,
        on: RaftId,
        change: impl FnOnce(&mut FrameworkInfo),
    ) -> (Conn, FrameworkId, StreamId) {
        let conn = self.conn();
        self.step(on, subscribing(conn, change));
        self.run(Duration::from_millis(300));
        let (framework, stream) = self.opened.get(&conn).expect("a stream").clone();
        (conn, framework, stream)
    }

    fn status(&self, key: &TaskKey, sequence: u64, state: TaskState) -> StatusUpdate {
        StatusUpdate {
            task: key.clone(),
            sequence,
            id: UpdateId(u128::from(sequence)),
            state,
            source: Source::Executor,
            reason: None,
            message: Arc::from(""),
            timestamp: Timestamp::from_nanos(1),
            exit: None,
        }
    }
}

fn subscribing(conn: Conn, change: impl FnOnce(&mut FrameworkInfo)) -> Input {
    let mut info = FrameworkInfo {
        id: None,
        name: Arc::from("test"),
        user: Arc::from("root"),
        principal: None,
        roles: BTreeSet::from([Role::any()]),
        suppressed: BTreeSet::new(),
        capabilities: BTreeSet::new(),
        failover_timeout: Duration::from_secs(60),
        raw: Bytes::new(),
    };
    change(&mut info);
    let framework = Box::new(FrameworkUpdate {
        info,
        constraints: Vec::new(),
    });
    Input::Subscribe { conn, framework }
}

fn spec(id: &str) -> Arc<TaskSpec> {
    Arc::new(TaskSpec {
        id: TaskId::new(id).unwrap(),
        name: Arc::from(id),
        resources: Resources::parse("cpus:1;mem:64").unwrap(),
        command: Some(Command::Shell(Arc::from("true"))),
        environment: shoal_api::Environment::default(),
        user: None,
        kill_grace: None,
        unsupported: None,
        raw: Bytes::new(),
        demands: shoal_api::Demands::default(),
    })
}

/// A framework with its stream and the only agent, both at one master.
struct Fixture {
    on: RaftId,
    agent_conn: Conn,
    agent: AgentId,
    framework: FrameworkId,
    stream: StreamId,
    offer: shoal_api::offer::Offer,
}

impl Fixture {
    fn new(cluster: &mut Cluster, on: RaftId) -> Fixture {
        let agent_conn = cluster.agent(on, 100);
        let agent = cluster
            .to_agents
            .iter()
            .find_map(|(_, conn, message)| match message {
                MasterMessage::Welcome { agent, .. } if *conn == agent_conn => Some(*agent),
                _ => None,
            });
        let agent = agent.expect("a welcome");
        let (conn, framework, stream) = cluster.subscribe(on);
        cluster.run(Duration::from_secs(2));
        let mut heard = cluster
            .notices
            .iter()
            .filter(|(_, at, _)| *at == conn)
            .map(|(_, _, notice)| notice);
        assert!(matches!(heard.next(), Some(Notice::Subscribed { .. })));
        assert_eq!(heard.next(), Some(&Notice::Heartbeat));
        let Some(Notice::Offers(offers)) = heard.next() else {
            panic!("no offers")
        };
        assert_eq!(offers.len(), 1);
        let offer = (*offers[0].offer).clone();
        assert_eq!(offer.agent, agent);
        Fixture {
            on,
            agent_conn,
            agent,
            framework,
            stream,
            offer,
        }
    }

    /// Advances time while the agent answers pings.
    fn live(&self, cluster: &mut Cluster, seconds: u64) {
        for _ in 0..seconds {
            cluster.run(Duration::from_secs(1));
            let (conn, message) = (self.agent_conn, AgentMessage::Pong);
            cluster.step(self.on, Input::Session { conn, message });
        }
    }

    /// Launches the task `t1` on this offer.
    fn accept(&self, offer: shoal_api::OfferId) -> Request {
        self.call(Call::Accept {
            offers: vec![Ok(offer)],
            launches: vec![Launch::Task {
                agent: AgentName::Id(self.agent),
                spec: spec("t1"),
            }],
            filters: Filters::default(),
        })
    }

    fn call(&self, call: Call) -> Request {
        let (framework, stream) = (self.framework.clone(), self.stream);
        Request::Call(FrameworkCall {
            framework,
            stream,
            call,
        })
    }

    /// Sends a status update, and has the framework acknowledge it.
    fn report(&self, cluster: &mut Cluster, key: &TaskKey, sequence: u64, state: TaskState) {
        let message = AgentMessage::Update(cluster.status(key, sequence, state));
        cluster.step(
            self.on,
            Input::Session {
                conn: self.agent_conn,
                message,
            },
        );
        cluster.run(Duration::from_millis(50));
        let sent = cluster.notices.iter().any(
            |(_, _, notice)| matches!(notice, Notice::Update(status) if status.state == state),
        );
        assert!(sent, "the framework receives {state}");
        let acknowledge = self.call(Call::Acknowledge {
            agent: AgentName::Id(self.agent),
            task: Arc::from(key.task.as_str()),
            update: UpdateId(u128::from(sequence)),
        });
        assert!(matches!(cluster.ask(self.on, acknowledge), Answer::Done));
    }
}

#[test]
fn a_task_runs_from_offer_to_acknowledgement() {
    for masters in [1, 3] {
        let mut cluster = Cluster::new(masters);
        cluster.run(Duration::from_secs(5));
        let leader = cluster.leader();
        let other = *cluster
            .masters
            .keys()
            .find(|id| **id != leader)
            .unwrap_or(&leader);
        let fixture = Fixture::new(&mut cluster, other);
        let accept = fixture.accept(fixture.offer.id);
        let answer = cluster.ask(leader, accept);
        assert!(matches!(answer, Answer::Done), "{answer:?}");
        let launched = cluster
            .to_agents
            .iter()
            .find_map(|(_, _, message)| match message {
                MasterMessage::Launch { assignment, .. } => Some(assignment.key.clone()),
                _ => None,
            });
        let key = launched.expect("the launch reaches the agent");
        fixture.report(&mut cluster, &key, 1, TaskState::Running);
        fixture.report(&mut cluster, &key, 2, TaskState::Finished);
        let forgotten = cluster
            .to_agents
            .iter()
            .any(|(_, _, m)| matches!(m, MasterMessage::Forget { task, .. } if *task == key));
        assert!(forgotten, "the agent may forget the task");
        let Answer::State(view) = cluster.ask(other, Request::Read) else {
            panic!("no state")
        };
        assert_eq!(view.state.offers.tasks().count(), 0);
        view.state.check().unwrap();
        for master in cluster.masters.values() {
            assert_eq!(master.state().hash(), view.state.hash());
        }
        check_events(&cluster, &key);
    }
}

/// Checks that all masters emitted the same events, with the task's in lifecycle order.
fn check_events(cluster: &Cluster, key: &TaskKey) {
    let mut sent = cluster.events.values();
    let first = sent.next().expect("masters emit events");
    for other in sent {
        assert_eq!(other, first);
    }
    assert!(first.windows(2).all(|pair| pair[0].index < pair[1].index));
    let all: Vec<&EventKind> = first
        .iter()
        .flat_map(|entry| entry.events.iter().map(|event| &event.what))
        .collect();
    for name in ["leader_elected", "cluster_founded", "agent_connected"] {
        assert!(all.iter().any(|what| what.name() == name), "{name}");
    }
    let of_task = all
        .iter()
        .filter(|what| what.task() == Some(key.task.as_str()));
    let names: Vec<String> = of_task
        .map(|what| match what {
            EventKind::TaskStatus {
                state,
                report: Some(report),
                ..
            } => format!("{state} {}", report.update.0),
            EventKind::TaskAcknowledged { update, .. } => format!("acknowledged {}", update.0),
            other => other.name().to_owned(),
        })
        .collect();
    assert_eq!(
        names,
        [
            "task_launched",
            "TASK_RUNNING 1",
            "acknowledged 1",
            "TASK_FINISHED 2",
            "acknowledged 2"
        ]
    );
    let accepted = all.iter().find_map(|what| match what {
        EventKind::OffersAccepted {
            offers, launched, ..
        } => Some((offers, launched)),
        _ => None,
    });
    let (offers, launched) = accepted.expect("an event for the accept");
    assert_eq!((offers.len(), *launched), (1, 1));
    let made = all
        .iter()
        .any(|what| matches!(what, EventKind::OfferMade(offer) if offer.id == offers[0]));
    assert!(made, "the accepted offer has an event");
}

fn run_of_three() -> Request {
    Request::CreateRun(Box::new(RunSpec {
        name: Arc::from("hello"),
        command: Command::Shell(Arc::from("true")),
        environment: Vec::new(),
        resources: Resources::parse("cpus:0.5;mem:32").unwrap(),
        user: None,
        kill_grace: None,
        count: 3,
        image: None,
        priority: None,
    }))
}

#[test]
fn an_agent_cannot_report_the_task_of_another() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let accept = fixture.accept(fixture.offer.id);
    assert!(matches!(cluster.ask(leader, accept), Answer::Done));
    let mut sent = cluster.to_agents.iter();
    let key = sent.find_map(|(_, _, message)| match message {
        MasterMessage::Launch { assignment, .. } => Some(assignment.key.clone()),
        _ => None,
    });
    let (key, conn) = (key.unwrap(), cluster.agent(leader, 101));
    cluster.run(Duration::from_secs(1));
    let message = AgentMessage::Update(cluster.status(&key, 1, TaskState::Failed));
    cluster.step(leader, Input::Session { conn, message });
    cluster.run(Duration::from_millis(50));
    let is_update = |(_, _, notice): &(_, _, Notice)| matches!(notice, Notice::Update(_));
    assert!(!cluster.notices.iter().any(is_update));
    fixture.report(&mut cluster, &key, 1, TaskState::Running);
}

#[test]
fn a_run_is_refused_until_the_cluster_is_bootstrapped() {
    let mut cluster = Cluster::new(1);
    let answer = cluster.ask(RaftId(1), run_of_three());
    assert!(matches!(answer, Answer::Refused(Refused::Unavailable)));
    cluster.run(Duration::from_secs(5));
    let answer = cluster.ask(RaftId(1), run_of_three());
    assert!(matches!(answer, Answer::RunCreated(_)), "{answer:?}");
}

#[test]
fn ledger_time_advances_without_writes() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let masters: Vec<RaftId> = cluster.masters.keys().copied().collect();
    for id in masters {
        let mut read = || {
            let Answer::State(view) = cluster.ask(id, Request::Read) else {
                panic!("no state")
            };
            cluster.run(Duration::from_secs(20));
            view.time
        };
        let (first, second) = (read(), read());
        let seconds = second.since(first).as_secs();
        assert!((20..23).contains(&seconds), "{seconds} s at {id:?}");
    }
}

#[test]
fn a_run_is_placed_and_ends() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let conn = cluster.agent(leader, 100);
    let Answer::RunCreated(run) = cluster.ask(leader, run_of_three()) else {
        panic!("the run is not created");
    };
    cluster.run(Duration::from_secs(1));
    let keys: Vec<TaskKey> = cluster
        .to_agents
        .iter()
        .filter_map(|(_, _, message)| match message {
            MasterMessage::Launch { assignment, .. } => Some(assignment.key.clone()),
            _ => None,
        })
        .collect();
    assert_eq!(keys.len(), 3);
    for key in &keys {
        let message = AgentMessage::Update(cluster.status(key, 1, TaskState::Finished));
        cluster.step(leader, Input::Session { conn, message });
    }
    cluster.run(Duration::from_secs(1));
    let Answer::State(view) = cluster.ask(leader, Request::Read) else {
        panic!("no state")
    };
    assert_eq!(view.state.runs.run(run).unwrap().unfinished, 0);
    assert_eq!(view.state.offers.tasks().count(), 0);
    assert_eq!(
        view.state.offers.offers().count(),
        0,
        "no offers without pending runs"
    );
    view.state.check().unwrap();
}

/// Its id and its stream id are predictable.
#[test]
fn calls_in_the_name_of_a_built_in_framework_are_refused() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let framework = runs_framework();
    for call in [Call::Teardown, Call::Revive(BTreeSet::new())] {
        let call = FrameworkCall {
            framework: framework.clone(),
            stream: StreamId(0),
            call,
        };
        let answer = cluster.ask(leader, Request::Call(call));
        assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    }
    // Apply refuses the command if it is forwarded.
    let cause = RemovalCause::Operator;
    let command = OffersCommand::FrameworkRemoved { framework, cause };
    let (module, body) = LedgerCommand::Offers(command).encode();
    let forwarded = Forwarded {
        request: RequestId {
            node: NodeId(99),
            generation: Generation(1),
            counter: 1,
        },
        principal: None,
        module,
        body,
    };
    let message = LedgerMessage::Forward {
        lowest: 1,
        commands: vec![forwarded],
    };
    cluster.step(
        leader,
        Input::Peer {
            from: RaftId(99),
            node: NodeId(99),
            message: PeerMessage::Ledger(message),
        },
    );
    cluster.run(Duration::from_secs(1));
    let spec = RunSpec {
        name: Arc::from("hello"),
        command: Command::Shell(Arc::from("true")),
        environment: Vec::new(),
        resources: Resources::parse("cpus:0.5;mem:32").unwrap(),
        user: None,
        kill_grace: None,
        count: 1,
        image: None,
        priority: None,
    };
    let answer = cluster.ask(leader, Request::CreateRun(Box::new(spec)));
    assert!(matches!(answer, Answer::RunCreated(_)), "{answer:?}");
}

/// A cluster of three whose third master died before it registered, and a new master with the given name.
fn without_the_third(newcomer: &str) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.masters.remove(&RaftId(3));
    let spare = Config {
        name: Name::new(newcomer).unwrap(),
        ..config(4)
    };
    let spare = Master::new(spare, cluster.now, shoal_quorum::Recovered::default()).unwrap();
    cluster.masters.insert(RaftId(4), spare);
    let seen = |id: u64, name: &str, status| Member {
        id: NodeId(u128::from(id)),
        generation: Generation(1),
        name: Some(Name::new(name).unwrap()),
        gossip: "127.0.0.1:7946".parse().unwrap(),
        status,
        tags: tags(id, env!("CARGO_PKG_VERSION")),
    };
    for on in cluster.masters.keys().copied().collect::<Vec<_>>() {
        let dead = seen(3, "m3", MemberStatus::Failed);
        cluster.step(on, Input::Member(MemberEvent::StatusChanged(dead)));
        let new = seen(4, newcomer, MemberStatus::Alive);
        cluster.step(on, Input::Member(MemberEvent::Joined(new)));
    }
    cluster
}

fn voters(cluster: &Cluster) -> Vec<u64> {
    let membership = &cluster.masters[&cluster.leader()].leadership().membership;
    membership.voters.iter().map(|raft| raft.0).collect()
}

#[test]
fn a_master_wiped_before_it_registered_regains_its_vote() {
    let mut cluster = without_the_third("m3");
    cluster.run(Duration::from_secs(10));
    assert_eq!(voters(&cluster), [1, 2, 4]);
}

#[test]
fn a_spare_replaces_a_dead_master_after_its_time() {
    let mut cluster = without_the_third("spare");
    cluster.run(Duration::from_secs(300));
    assert_eq!(voters(&cluster), [1, 2, 3], "too early");
    // Neither gossip reaping the dead node nor a change of leader restarts the timer.
    for on in [RaftId(1), RaftId(2)] {
        cluster.step(on, Input::Member(MemberEvent::Reaped(NodeId(3))));
    }
    let leader = cluster.leader();
    cluster.ask(leader, Request::TransferLeadership(None));
    cluster.run(Duration::from_secs(310));
    assert_eq!(voters(&cluster), [1, 2, 4]);
    let replaced = cluster.masters.values().map(|m| m.stats().voters_replaced);
    assert_eq!(replaced.sum::<u64>(), 1);
}

#[test]
fn only_a_learner_can_be_promoted() {
    let mut cluster = without_the_third("spare");
    cluster.run(Duration::from_secs(10));
    let leader = cluster.leader();
    let unknown = cluster.ask(leader, Request::PromoteMaster(RaftId(77)));
    assert!(matches!(unknown, Answer::Refused(_)), "{unknown:?}");
    let promoted = cluster.ask(leader, Request::PromoteMaster(RaftId(4)));
    assert!(matches!(promoted, Answer::Done), "{promoted:?}");
    assert_eq!(voters(&cluster), [1, 2, 3, 4]);
}

#[test]
fn an_unknown_peer_cannot_halt_a_master_that_has_a_leader() {
    let one = RaftId(1);
    let sent = || Input::Peer {
        from: RaftId(99),
        node: NodeId(99),
        message: PeerMessage::Ledger(LedgerMessage::Removed {
            raft: one,
            incarnation: Incarnation(1 << 20),
        }),
    };
    // This avoids `settle`, which panics on a halt.
    let halted = |cluster: &mut Cluster| {
        let master = cluster.masters.get_mut(&one).unwrap();
        master.step(cluster.now, sent());
        master.halted().is_some()
    };
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(90));
    cluster.leader();
    assert!(!halted(&mut cluster), "it has a leader");
    cluster.masters.retain(|id, _| *id == one);
    cluster.run(Duration::from_secs(30));
    assert!(!halted(&mut cluster), "there may only be an election");
    cluster.run(Duration::from_secs(60));
    assert!(halted(&mut cluster), "its incarnation is obsolete");
}
