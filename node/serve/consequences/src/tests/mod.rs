//! The four models, on the ledger of a real master whose agents start and stop tasks at once.

mod connections;
mod data;
mod exposure;
mod needs;
mod scope;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use shoal_api::member::{Member, MemberEvent, MemberStatus};
use shoal_api::session::AgentMessage;
use shoal_api::*;
use shoal_auth::authorize::Sight;
use shoal_builtin::ServicesCommand;
use shoal_builtin::jobs::WriteMode;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_ledger::records::{Record, Transaction};
use shoal_master::{Answer, Ask, Config, Conn, Input, Master, Output, Request, Tuning, View};
use shoal_v1::warning::{Code, Warning};
use shoal_workload::model::Document;

use crate::{Change, Context, Departure, Exit, Index, Reports, analyze};

const NOW: Timestamp = Timestamp::from_nanos(1_800_000_000_000_000_000);

struct Cluster {
    master: Master,
    now: Instant,
    /// The agents with power, by name.
    agents: BTreeMap<String, Conn>,
    answer: Option<Answer>,
    index: Mutex<Index>,
    /// The volumes that hold a database.
    databases: Vec<&'static str>,
}

impl Reports for Cluster {
    fn database_in(&self, _: NodeId, volume: &str) -> Option<String> {
        self.databases
            .contains(&volume)
            .then(|| "PostgreSQL".to_owned())
    }

    fn has_secret_file(&self, name: &str) -> bool {
        name == "/file"
    }
}

fn id(name: &str) -> ServiceId {
    ServiceId::new(name).unwrap()
}

/// The change that applies a native file.
fn file(text: &str) -> Change {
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

fn removal(names: &[&str]) -> Change {
    let mut change = Change::default();
    change.remove(names.iter().map(|it| id(it)));
    change
}

/// Each finding as its severity, its code and its objects.
fn brief(all: &[Warning]) -> Vec<String> {
    let line = |it: &Warning| {
        let objects = Vec::from_iter(it.objects.iter().map(|it| it.name.as_str()));
        format!("{:?} {:?} {}", it.severity, it.code, objects.join(" "))
            .trim_end()
            .to_owned()
    };
    for one in all
        .iter()
        .filter(|it| it.severity != shoal_v1::warning::Severity::Note)
    {
        assert!(!one.remedy.is_empty() && one.code != Code::Other, "{one}");
    }
    all.iter().map(line).collect()
}

impl Cluster {
    /// One master, and an agent with 4 CPUs for each entry: its name, and attributes as in `a site:shop`.
    fn new(agents: &[&str]) -> Cluster {
        let (name, now) = (Name::new("m").unwrap(), Instant::from_nanos(1_000_000));
        let config = Config {
            node: NodeId(1),
            generation: Generation(1),
            raft: RaftId(1),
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
        let mut cluster = Cluster {
            master: Master::new(config, now, shoal_quorum::found(&[RaftId(1)])).unwrap(),
            now,
            agents: BTreeMap::new(),
            answer: None,
            index: Mutex::default(),
            databases: Vec::new(),
        };
        let tags = [("raft_id", "1"), ("version", env!("CARGO_PKG_VERSION"))];
        cluster.step(Input::Member(MemberEvent::Joined(Member {
            id: NodeId(1),
            generation: Generation(1),
            name: Some(name),
            gossip: "127.0.0.1:7946".parse().unwrap(),
            status: MemberStatus::Alive,
            tags: tags
                .map(|(key, value)| (Arc::from(key), Arc::from(value)))
                .into(),
        })));
        cluster.run(5);
        agents
            .iter()
            .zip(2..)
            .for_each(|(agent, number)| cluster.join(agent, number));
        cluster.run(2);
        cluster
    }

    fn join(&mut self, agent: &str, number: u64) {
        let mut words = agent.split(' ');
        let name = words.next().unwrap();
        let mut hello =
            shoal_offers::sample::hello(NodeId(number.into()), &Name::new(name).unwrap());
        hello.info.http = HostPort::new(name, 5051);
        hello.info.resources =
            Resources::parse("cpus:4;mem:4096;disk:4096;ports:[31000-32000]").unwrap();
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

    fn step(&mut self, input: Input) {
        self.master.step(self.now, input);
        while let Some(output) = self.master.poll_output() {
            if let Output::Persist { ticket, .. } = output {
                self.master.step(self.now, Input::Persisted(ticket));
            } else if let Output::Answer { answer, .. } = output {
                self.answer = Some(answer);
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.now = self.now + Duration::from_millis(100);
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
            let (sequence, state) = match task.row.state_seen() {
                TaskState::Staging if task.row.assignment.spec.is_standby() => {
                    (1, TaskState::Starting)
                }
                TaskState::Staging => (1, TaskState::Running),
                _ => task.row.kill_order().map(|_| (2, TaskState::Killed))?,
            };
            Some(AgentMessage::Update(StatusUpdate {
                task: task.key.clone(),
                sequence,
                id: UpdateId(sequence.into()),
                state,
                source: Source::Executor,
                reason: None,
                message: "".into(),
                timestamp: NOW,
                exit: None,
            }))
        });
        updates.collect()
    }

    fn ask(&mut self, request: Request) -> Answer {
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

    fn view(&mut self) -> View {
        let Answer::State(view) = self.ask(Request::Read) else {
            panic!("a read returns the state")
        };
        view
    }

    fn commit(&mut self, change: Change) {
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

    fn apply(&mut self, text: &str) {
        self.commit(file(text));
    }

    fn put<R: Record>(&mut self, name: &str, record: &R) {
        let mut writes = Transaction::new(&self.master.state().records);
        writes.put(name, record);
        self.ask(Request::ChangeRecords(writes));
    }

    fn with<T>(&mut self, sight: &Sight, work: impl FnOnce(&Context<'_>) -> T) -> T {
        let (view, key) = (self.view(), shoal_pki::ClusterKey::generate());
        work(&Context::new(
            (&view, NOW),
            sight,
            self,
            Some(&key),
            &self.index,
        ))
    }

    fn findings(&mut self, change: &Change) -> Vec<Warning> {
        self.with(&Sight::default(), |it| analyze(it, change))
    }

    fn of(&mut self, change: &Change) -> Vec<String> {
        brief(&self.findings(change))
    }

    fn plan(&mut self, text: &str) -> Vec<String> {
        self.of(&file(text))
    }

    fn standing(&mut self, service: &str) -> Vec<String> {
        brief(&self.with(&Sight::default(), |it| crate::standing(it, &id(service))))
    }

    fn agent(&self, name: &str) -> AgentId {
        let mut all = self.master.state().offers.agents();
        all.find(|it| it.1.info.name.as_str() == name).unwrap().0
    }

    /// The agents with power that run a service.
    fn agents_of(&self, service: &str) -> Vec<String> {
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

    fn departure(&self, names: &[&str], exit: Exit) -> Departure {
        let agents = names.iter().map(|it| self.agent(it)).collect();
        Departure {
            agents,
            nodes: Default::default(),
            exit,
        }
    }

    fn without(&mut self, name: &str, exit: Exit) -> Vec<String> {
        self.of(&Change::of_agent(self.agent(name), exit))
    }
}

const DRAIN: Exit = Exit::Drain {
    migrates: true,
    moves_volumes: false,
    is_permanent: false,
};
