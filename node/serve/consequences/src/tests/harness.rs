//! A real master whose agents start and stop tasks at once. The tests of `shoal-status` include this file too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::member::{Member, MemberEvent, MemberStatus};
use shoal_api::notice::Notice;
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::*;
use shoal_builtin::ServicesCommand;
use shoal_builtin::jobs::WriteMode;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_ledger::records::{Record, Transaction};
use shoal_master::{Answer, Ask, Config, Conn, Input, Master, Output, Request, Tuning, View};
use shoal_proxy::setup::Settings;
use shoal_quorum::Recovered;
use shoal_workload::model::Document;

use super::Change;

pub(super) const NOW: Timestamp = Timestamp::from_nanos(1_800_000_000_000_000_000);
/// What each agent offers.
pub(super) const RESOURCES: &str = "cpus:4;mem:4096;disk:4096;ports:[31000-32000]";
const STEP: Duration = Duration::from_millis(100);

/// The state and the message of a status update.
type Report = (TaskState, &'static str);

pub(super) struct Harness {
    pub master: Master,
    pub now: Instant,
    /// The master's wall clock, if it has one.
    pub calendar: Option<Timestamp>,
    /// The agents with power, by name.
    pub agents: BTreeMap<String, Conn>,
    /// What new tasks report instead of running, by a part of their id.
    pub first_reports: BTreeMap<&'static str, Report>,
    /// What frameworks have received.
    pub notices: Vec<Notice>,
    answer: Option<Answer>,
}

/// A master whose node and Raft ids are `number`, and which gossip has found.
pub(super) fn master(number: u64, now: Instant, disk: Recovered) -> Master {
    let (name, node) = (Name::new("m").unwrap(), NodeId(number.into()));
    let config = Config {
        node,
        generation: Generation(1),
        raft: RaftId(number),
        name: name.clone(),
        cluster: ClusterId(1),
        http: HostPort::new("127.0.0.1", 5050),
        peer: HostPort::new("127.0.0.1", 7947),
        pid: 1,
        domain: None,
        seed: 1,
        tuning: Tuning::default(),
        bugs: Bugs::NONE,
    };
    let raft = number.to_string();
    let tags = [("raft_id", &*raft), ("version", env!("CARGO_PKG_VERSION"))];
    let member = Member {
        id: node,
        generation: Generation(1),
        name: Some(name),
        gossip: "127.0.0.1:7946".parse().unwrap(),
        status: MemberStatus::Alive,
        tags: tags
            .map(|(key, value)| (Arc::from(key), Arc::from(value)))
            .into(),
    };
    let mut master = Master::new(config, now, disk).unwrap();
    master.step(now, Input::Member(MemberEvent::Joined(member)));
    master
}

pub(super) fn id(name: &str) -> ServiceId {
    ServiceId::new(name).unwrap()
}

/// The change that applies a native file.
pub(super) fn file(text: &str) -> Change {
    let (document, mut change) = (toml::from_str::<Document>(text).unwrap(), Change::default());
    for (name, service) in &document.service {
        let own = shoal_spec::store::service(name, service, FormatLevel::NEWEST).unwrap();
        change.services.insert(own.id, Some(Arc::new(own.spec)));
    }
    for (name, job) in &document.job {
        let own = shoal_spec::store::job(name, job, FormatLevel::NEWEST, NOW).unwrap();
        change.jobs.insert(own.name, Some((own.spec, own.demands)));
    }
    change
}

/// An ingress on the agents whose names match `on`.
pub(super) fn ingress(on: &str) -> Settings {
    let mut settings = Settings {
        is_enabled: true,
        ..Settings::default()
    };
    (settings.setup.http_port, settings.setup.https_port) = (80, 443);
    let words = ["hostname", "LIKE", on].map(str::to_owned).into();
    settings.on.push(shoal_proxy::protocol::Selector { words });
    settings
}

impl Harness {
    /// One master, and an agent with 4 CPUs for each entry: its name, and attributes as in `a site:shop`.
    pub(super) fn new(agents: &[&str]) -> Harness {
        let (now, disk) = (
            Instant::from_nanos(1_000_000),
            shoal_quorum::found(&[RaftId(1)]),
        );
        let mut harness = Harness {
            master: master(1, now, disk),
            now,
            calendar: None,
            agents: BTreeMap::new(),
            first_reports: BTreeMap::new(),
            notices: Vec::new(),
            answer: None,
        };
        harness.run(5);
        agents
            .iter()
            .zip(2..)
            .for_each(|(agent, number)| harness.join(agent, number));
        harness.run(2);
        harness
    }

    pub(super) fn join(&mut self, agent: &str, number: u64) {
        let mut words = agent.split(' ');
        let name = words.next().unwrap();
        let mut hello =
            shoal_offers::sample::hello(NodeId(number.into()), &Name::new(name).unwrap());
        // An agent that joins again supersedes its earlier session.
        hello.number = self.now.as_nanos();
        hello.info.http = HostPort::new(name, 5051);
        hello.info.resources = Resources::parse(RESOURCES).unwrap();
        hello
            .info
            .attributes
            .extend(
                words
                    .filter_map(|it| it.split_once(':'))
                    .map(|(name, value)| Attribute {
                        name: name.into(),
                        value: AttributeValue::Text(value.into()),
                    }),
            );
        self.agents.insert(name.to_owned(), Conn(number));
        let message = AgentMessage::Hello(Box::new(hello));
        self.step(Input::Session {
            conn: Conn(number),
            message,
        });
    }

    pub(super) fn step(&mut self, input: Input) {
        self.master.step(self.now, input);
        while let Some(output) = self.master.poll_output() {
            if let Output::Persist { ticket, .. } = output {
                self.master.step(self.now, Input::Persisted(ticket));
            } else if let Output::Answer { answer, .. } = output {
                self.answer = Some(answer);
            } else if let Output::ToStream { notice, .. } = output {
                self.notices.push(notice);
            } else if let Output::ToAgent { message, .. } = output {
                assert!(!matches!(message, MasterMessage::Refused(_)), "{message:?}");
            }
        }
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.now = self.now + STEP;
            if let Some(wall) = self.calendar {
                self.calendar = Some(wall + STEP);
                self.step(Input::Calendar(wall + STEP));
            }
            self.step(Input::Wake);
            for conn in Vec::from_iter(self.agents.values().copied()) {
                for message in self.updates(conn).into_iter().chain([AgentMessage::Pong]) {
                    self.step(Input::Session { conn, message });
                }
            }
        }
    }

    /// The status updates that start an agent's new tasks, and end those that are killed.
    fn updates(&self, conn: Conn) -> Vec<AgentMessage> {
        let offers = &self.master.state().offers;
        let tasks = offers
            .agent_of(NodeId(conn.0.into()))
            .into_iter()
            .flat_map(|it| offers.held_on(it));
        let updates = tasks.filter(|it| it.row.holds()).filter_map(|task| {
            let mut all = self.first_reports.iter();
            let first = all.find(|(name, _)| task.key.task.as_str().contains(**name));
            let (sequence, report) = match task.row.state_seen() {
                TaskState::Staging if task.row.assignment.spec.is_standby() => {
                    (1, (TaskState::Starting, ""))
                }
                TaskState::Staging => (1, first.map_or((TaskState::Running, ""), |it| *it.1)),
                _ => task
                    .row
                    .kill_order()
                    .map(|_| (2, (TaskState::Killed, "")))?,
            };
            Some(self.update(task.key.clone(), sequence, report))
        });
        updates.collect()
    }

    pub(super) fn update(
        &self,
        task: TaskKey,
        sequence: u64,
        (state, message): Report,
    ) -> AgentMessage {
        AgentMessage::Update(StatusUpdate {
            task,
            sequence,
            id: UpdateId(sequence.into()),
            state,
            source: Source::Executor,
            reason: None,
            message: message.into(),
            timestamp: self.calendar.unwrap_or(NOW),
            exit: None,
        })
    }

    pub(super) fn ask(&mut self, request: Request) -> Answer {
        self.answer = None;
        self.step(Input::Request {
            ask: Ask(self.now.as_nanos()),
            request,
        });
        self.run(1);
        let answer = self.answer.take().expect("an answer");
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    pub(super) fn view(&mut self) -> View {
        let Answer::State(view) = self.ask(Request::Read) else {
            panic!("a read returns the state")
        };
        view
    }

    pub(super) fn commit(&mut self, change: Change) {
        let state = self.master.state().clone();
        let changes = change
            .services
            .into_iter()
            .map(|(service, spec)| ServiceChange {
                known: state.services.service(&service).map(|it| it.version),
                wanted: spec.map_or(Wanted::Nothing, |it| {
                    Wanted::Kept(Box::new(ServiceSpec::clone(&it)))
                }),
                service,
            });
        let (changes, groups, others) = (Vec::from_iter(changes), Vec::new(), Others::Cancel);
        if !changes.is_empty() {
            self.ask(Request::ChangeServices(ServicesCommand::Change {
                changes,
                groups,
                others,
            }));
        }
        for (name, (spec, demands)) in change.jobs.into_iter().filter_map(|it| Some((it.0, it.1?)))
        {
            let write = shoal_chronos::Job::from(shoal_workload::compile::CompiledJob {
                name,
                spec,
                demands,
            })
            .into_write(WriteMode::Apply, NOW);
            self.ask(Request::ChangeJobs(
                state.jobs.write_command(write, state.level(), NOW).unwrap(),
            ));
        }
        self.run(15);
    }

    pub(super) fn apply(&mut self, text: &str) {
        self.commit(file(text));
    }

    pub(super) fn put<R: Record>(&mut self, name: &str, record: &R) {
        let mut writes = Transaction::new(&self.master.state().records);
        writes.put(name, record);
        self.ask(Request::ChangeRecords(writes));
    }

    pub(super) fn agent(&self, name: &str) -> AgentId {
        let mut all = self.master.state().offers.agents();
        all.find(|it| it.1.info.name.as_str() == name).unwrap().0
    }

    /// The agents with power that run a service.
    pub(super) fn agents_of(&self, service: &str) -> Vec<String> {
        let state = self.master.state();
        let instances = state
            .services
            .instances_of(state.services.service(&id(service)).unwrap().number);
        let running = instances
            .filter_map(|it| it.1.placed())
            .filter(|it| it.state == TaskState::Running);
        running
            .map(|it| state.agent_label(it.agent))
            .filter(|it| self.agents.contains_key(it))
            .collect()
    }

    pub(super) fn snapshot(&mut self, volume: &str, holder: &str, age: u64) {
        let part = Part {
            subject: volume.to_owned(),
            origin: self.master.state().services.volumes.named.origin(volume),
            ..Part::default()
        };
        let record = SnapshotRecord {
            id: format!("{age:012}"),
            holder: self.agent(holder).to_string(),
            taken: 1_800_000_000 - age,
            parts: vec![part],
            ..SnapshotRecord::default()
        };
        self.put(&record.id.clone(), &record);
    }
}
