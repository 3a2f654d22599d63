//! The table of conditions and the rules for causes, on the ledger of a real master.

mod cases;
mod causes;
mod counts;
mod documents;
#[path = "../../../consequences/src/tests/harness.rs"]
mod harness;
mod incidents;
mod ranges;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::JobName;
use shoal_api::session::{AgentMessage, Hello, TaskReport};
use shoal_api::task::Assignment;
use shoal_api::{AgentInfo, Name, NodeId, Resources, TaskState};
use shoal_auth::authorize::Sight;
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_consequences::Change;
use shoal_master::{Conn, Input, Request, State, View};
use shoal_offers::AgentOrder;
use shoal_pki::ClusterKey;
use shoal_v1::status::{ObjectKind, Problem};

use self::harness::{Harness, NOW, RESOURCES};
use crate::conditions::ORPHANS_RUNNING;
use crate::{Inspector, Observed, Voter};

/// The named volume `/data`.
const VOLUME: &str = "volumes = [{ path = 'data', source = 'data' }]";

/// A ledger, and what its master has observed. Agents have one letter as their name.
struct Cluster {
    harness: Harness,
    observe: Box<dyn Fn(&mut Observed<'_>)>,
    has_leader: bool,
    key: ClusterKey,
}

impl Deref for Cluster {
    type Target = Harness;

    fn deref(&self) -> &Harness {
        &self.harness
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Harness {
        &mut self.harness
    }
}

fn service(name: &str, keys: &str) -> String {
    format!("[service.'{name}']\ncommand = 'x'\n{keys}\n")
}

fn job(keys: &str) -> String {
    format!("[job.dump]\ncommand = 'x'\n{keys}\n")
}

/// The node of an agent.
fn node(agent: &str) -> NodeId {
    NodeId(u128::from(agent.as_bytes()[0] - b'a') + 2)
}

/// The healthy masters `a`, `b` and `c`, of which `c` leads.
fn voters() -> Vec<Voter> {
    let voter = |name: &str| Voter {
        name: name.to_owned(),
        is_alive: true,
        is_leader: name == "c",
        ..Voter::default()
    };
    ["a", "b", "c"].map(voter).into()
}

impl Cluster {
    /// A cluster with the agent `a`, which has these attributes.
    fn new(attributes: &str) -> Cluster {
        let mut harness = Harness::new(&[&format!("a {attributes}")]);
        harness.calendar = Some(NOW);
        harness.run(1);
        Cluster {
            harness,
            observe: Box::new(|_| {}),
            has_leader: true,
            key: ClusterKey::generate(),
        }
    }

    fn state(&self) -> &State {
        self.master.state()
    }

    /// Adds an agent, as in `b site:shop`.
    fn add(&mut self, agent: &str) {
        self.join(agent, node(agent).0 as u64);
        self.run(15);
    }

    /// Replaces the observations.
    fn observe(&mut self, edit: impl Fn(&mut Observed<'_>) + 'static) {
        self.observe = Box::new(edit);
    }

    /// Replaces the observations with [`voters`], after an edit.
    fn observe_voters(&mut self, edit: fn(&mut [Voter])) {
        self.observe(move |it| {
            it.voters = voters();
            edit(&mut it.voters);
        });
    }

    fn send(&mut self, agent: &str, message: AgentMessage) {
        let conn = self.agents[agent];
        self.step(Input::Session { conn, message });
        self.run(1);
    }

    /// Cuts an agent's power, and waits until its instances count as lost. Its lease has not expired by then.
    fn kill(&mut self, agent: &str) {
        let conn = self.agents.remove(agent).unwrap();
        self.step(Input::SessionClosed(conn));
        self.run(4);
    }

    /// The greeting of an agent that still runs its tasks.
    fn hello(&self, agent: &str) -> Hello {
        let (id, offers) = (self.agent(agent), &self.state().offers);
        let tasks = offers.held_on(id).filter(|it| it.row.holds());
        let tasks = tasks.map(|it| TaskReport {
            assignment: Arc::new(Assignment::clone(&it.row.assignment)),
            state: TaskState::Running,
            updates: Vec::new(),
        });
        Hello {
            info: AgentInfo {
                resources: Resources::parse(RESOURCES).unwrap(),
                ..AgentInfo::clone(&offers.agent(id).unwrap().info)
            },
            number: self.now.as_nanos(),
            agent: Some(id),
            tasks: tasks.collect(),
            ..shoal_offers::sample::hello(node(agent), &Name::new(agent).unwrap())
        }
    }

    fn connect(&mut self, hello: Hello) {
        let (name, conn) = (hello.info.name.to_string(), Conn(hello.info.node.0 as u64));
        self.agents.insert(name.clone(), conn);
        self.send(&name, AgentMessage::Hello(Box::new(hello)));
        self.run(15);
    }

    fn revive(&mut self, agent: &str) {
        self.connect(self.hello(agent));
    }

    /// Does what `shoal gone` does to a dead agent.
    fn remove(&mut self, agent: &str) {
        let agent = self.agent(agent);
        self.ask(Request::OrderAgent(AgentOrder::Gone { agent }));
    }

    /// Makes the tasks of a service or a job fail, now and whenever they start.
    fn crash(&mut self, name: &'static str) {
        let failure = (TaskState::Failed, "exit code 1");
        self.first_reports.insert(name, failure);
        for agent in Vec::from_iter(self.agents.keys().cloned()) {
            let tasks = self.state().offers.held_on(self.agent(&agent));
            let own = tasks.filter(|it| it.row.holds() && it.key.task.as_str().contains(name));
            for update in Vec::from_iter(own.map(|it| self.update(it.key.clone(), 2, failure))) {
                self.send(&agent, update);
            }
        }
        self.run(10);
    }

    fn command(&mut self, command: ServicesCommand) {
        self.ask(Request::ChangeServices(command));
    }

    /// Starts a run of [`job`].
    fn start_job(&mut self) {
        self.ask(Request::ChangeJobs(JobsCommand::Start {
            job: JobName::new("dump").unwrap(),
            arguments: None,
        }));
        self.run(3);
    }

    /// Advances only the wall clock.
    fn skip(&mut self, minutes: u64) {
        self.calendar = self
            .calendar
            .map(|it| it + Duration::from_secs(60 * minutes));
        self.run(5);
    }

    fn current_view(&mut self) -> View {
        let mut view = self.view();
        view.leader = view.leader.filter(|_| self.has_leader);
        view
    }

    fn inspector<'a>(&'a self, view: &'a View, sight: &'a Sight) -> Inspector<'a> {
        let mut observed = Observed::at(self.calendar.unwrap());
        (self.observe)(&mut observed);
        observed.key = Some(&self.key);
        Inspector::new(view, sight, observed)
    }

    /// All problems. Asserts that each cause is a listed root, and that the status of a service or a job has its
    /// problems with the same ids and causes.
    fn problems(&mut self) -> Vec<Problem> {
        let (view, sight) = (self.current_view(), Sight::default());
        let all = self.inspector(&view, &sight).problems();
        for problem in &all {
            let is_root = |it: &Problem| it.id == problem.cause && it.cause == it.id;
            assert!(all.iter().any(is_root), "{problem:?} has no root: {all:#?}");
            let name = match problem.objects.first().map(|it| (it.kind, &*it.name)) {
                Some((ObjectKind::Service | ObjectKind::Job, name)) => name,
                Some((ObjectKind::Volume, "/data")) => "/db",
                _ => continue,
            };
            let Some(detail) = self.inspector(&view, &sight).detail(name) else {
                assert_eq!(problem.condition, ORPHANS_RUNNING.name, "{name} is unknown");
                continue;
            };
            let own = detail.problems;
            assert!(
                own.contains(problem) && own.iter().any(is_root),
                "the status of {name} lacks {problem:#?} or its cause: {own:#?}"
            );
        }
        all
    }
}
