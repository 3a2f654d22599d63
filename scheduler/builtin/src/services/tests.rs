//! Tests of services in a simulated cluster.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::Findings;
use shoal_api::offer::Offer;
use shoal_api::operation::Change;
use shoal_api::policy::Restarts;
use shoal_api::reservation::Holding;
use shoal_api::service::{
    Backoff, Constraint, Field, ProbePort, Rule, ServiceHealth, ServiceKind, ServicePort,
    ServiceProbe, Share, TaskTemplate, Trial, Unreachable, Upgrade, Verdict, Victim,
};
use shoal_api::{
    AgentId, AgentInfo, Command, FormatLevel, FrameworkId, HostPort, Name, NodeId, OfferId, Origin,
    Resources, Role, ServiceSpec, TaskState, Terms,
};
use shoal_ledger::{Snapshot, Writer};

use super::scheduling::planner;
use super::*;
use crate::Fleet;

mod directories;
mod indexes;
mod layers;
pub(super) mod sidecars;
mod system;
mod update_bounds;

/// A cluster whose agents start and kill tasks instantly.
pub(super) struct World {
    pub(super) services: Services,
    pub(super) now: Moment,
    pub(super) agents: Agents,
    events: Vec<Turn>,
    most: usize,
}

/// Idle agents, some of them cordoned.
#[derive(Clone)]
pub(crate) struct Agents {
    pub(crate) list: Vec<(AgentId, AgentInfo)>,
    pub(crate) cordoned: BTreeSet<u64>,
}

impl Fleet for Agents {
    fn agents(&self) -> Vec<AgentId> {
        self.list.agents()
    }

    fn agent(&self, id: AgentId) -> Option<&AgentInfo> {
        self.list.agent(id)
    }

    fn is_schedulable(&self, id: AgentId) -> bool {
        !self.cordoned.contains(&id.number)
    }

    fn available(&self, id: AgentId, replaced: Option<InstanceId>) -> Resources {
        self.list.available(id, replaced)
    }

    fn home_region(&self) -> Option<&str> {
        Some("home")
    }
}

/// Applies the reservations and volumes of a placement to the resources of its agent.
pub(super) fn operate(resources: &mut Resources, changes: &[Change]) {
    let undo = |all: &Resources, step: fn(&Terms) -> Terms| {
        all.on_terms(|one| step(one.terms.as_ref().unwrap()))
            .unwrap()
    };
    for change in changes {
        let (before, after) = match change {
            Change::Reserve(all) => (undo(all, Terms::without_top), all.clone()),
            Change::Unreserve(all) => (all.clone(), undo(all, Terms::without_top)),
            Change::Create(all) => (undo(all, Terms::without_volume), all.clone()),
            other => panic!("{other:?}"),
        };
        resources.remove(&before).unwrap();
        resources.add(&after).unwrap();
    }
}

pub(super) fn id(path: &str) -> ServiceId {
    ServiceId::new(path).unwrap()
}

pub(crate) fn spec(instances: u32, config: u64) -> ServiceSpec {
    ServiceSpec {
        instances,
        task: TaskTemplate {
            command: Command::Shell(Arc::from("sleep 1000")),
            context: Vec::new(),
            environment: Vec::new(),
            user: None,
            resources: Resources::parse("cpus:1;mem:32").unwrap(),
            uris: Vec::new(),
            constraints: Vec::new(),
            kill_grace: None,
            image: None,
        },
        ports: vec![ServicePort {
            port: 10_000,
            name: Some(Arc::from("http")),
            fixed: false,
            mapping: None,
        }],
        kind: ServiceKind::Counted,
        health: Vec::new(),
        readiness: None,
        check: None,
        upgrade: Upgrade {
            minimum: 1000,
            surplus: 1000,
        },
        trial: Trial::default(),
        backoff: Backoff {
            first: Duration::from_secs(1),
            factor: 1150,
            most: Duration::from_secs(300),
        },
        unreachable: Unreachable::Replace {
            inactive: Duration::ZERO,
            expunge: Duration::ZERO,
        },
        victim: Victim::Youngest,
        dependencies: Vec::new(),
        config,
        definition: bytes::Bytes::new(),
        decoded: Default::default(),
        pod: None,
        networks: Vec::new(),
        holding: Holding::default(),
        demands: Vec::new(),
        priority: None,
        restarts: Restarts::default(),
    }
}

impl World {
    pub(super) fn new(agents: u64) -> World {
        let agents = (0..agents).map(|number| {
            let info = AgentInfo {
                node: NodeId(u128::from(number) + 1),
                name: Name::new(&format!("agent{number}")).unwrap(),
                http: HostPort::new(&format!("10.0.0.{number}"), 5051),
                resources: Resources::parse("cpus:8;mem:4096;ports:[31000-31099]").unwrap(),
                attributes: Vec::new(),
                version: Arc::from("0"),
            };
            (
                AgentId {
                    origin: Origin(1),
                    number,
                },
                info,
            )
        });
        World {
            services: Services::default(),
            now: Moment::new(
                Instant::from_nanos(1_000_000_000),
                Timestamp::from_nanos(1_700_000_000_000_000_000),
            ),
            agents: Agents {
                list: agents.collect(),
                cordoned: BTreeSet::new(),
            },
            events: Vec::new(),
            most: 0,
        }
    }

    pub(super) fn elapse(&mut self, time: Duration) {
        self.now.time = self.now.time + time;
        let nanos = self.now.wall.as_nanos() + time.as_nanos() as i64;
        self.now.wall = Timestamp::from_nanos(nanos);
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.elapse(time);
        self.apply(ServicesCommand::Tick).unwrap();
    }

    pub(super) fn apply(
        &mut self,
        command: ServicesCommand,
    ) -> Result<Option<Deployed>, ServiceRefusal> {
        let mut out = Vec::new();
        let result = self
            .services
            .apply(self.now.with(&self.agents), command, &mut out);
        self.follow(out);
        result
    }

    /// Carries out side effects. Killed tasks terminate immediately.
    pub(super) fn follow(&mut self, out: Vec<Consequence>) {
        self.services.check().unwrap();
        for consequence in out {
            match consequence {
                Consequence::DeploymentEvent(story) => self.events.push(story.turn),
                Consequence::Kill(task, _) => self.status(&task, TaskState::Killed),
                Consequence::InstanceEvent(_) => {}
                Consequence::Wipe(home, _) => self.services.volumes.remove_home(home),
                Consequence::EndSlot(_) => {}
            }
        }
    }

    pub(super) fn status(&mut self, task: &Arc<str>, state: TaskState) {
        self.status_with(task, state, Findings::default());
    }

    pub(super) fn status_with(&mut self, task: &Arc<str>, state: TaskState, findings: Findings) {
        let seen = Seen {
            reason: None,
            task,
            state,
            findings,
            message: &Arc::from(""),
            networks: &[],
        };
        let mut out = Vec::new();
        let instance = InstanceId::parse(task).unwrap();
        let trigger = self.services.trigger(instance, state);
        if self.services.observe(instance, &seen, self.now, &mut out) {
            let (service, now) = (instance.service, self.now.with(&self.agents));
            self.services.record_directories(instance, now);
            let (mut full, mut expected) = (self.services.clone(), out.clone());
            full.reconcile(service, now, &mut expected);
            self.services
                .reconcile_after(trigger, service, now, &mut out);
            assert_eq!(out, expected, "skipping the reconciliation changes nothing");
            assert!(
                full.instances_of(service)
                    .eq(self.services.instances_of(service))
            );
        }
        self.follow(out);
    }

    pub(super) fn set(
        &mut self,
        changes: &[(&str, ServiceSpec)],
    ) -> Result<Option<Deployed>, ServiceRefusal> {
        let changes = changes.iter().map(|(path, spec)| ServiceChange {
            service: id(path),
            known: self.services.service(&id(path)).map(|row| row.version),
            wanted: Wanted::Spec(Box::new(spec.clone())),
        });
        let changes = changes.collect();
        self.apply(ServicesCommand::Change {
            changes,
            groups: Vec::new(),
            others: Others::Respect,
        })
    }

    fn group(&mut self, path: &str, wanted: GroupWanted) -> Result<(), ServiceRefusal> {
        let group = id(path);
        let command = ServicesCommand::Change {
            changes: Vec::new(),
            groups: vec![GroupChange { group, wanted }],
            others: Others::Respect,
        };
        self.apply(command).map(|_| ())
    }

    /// The services below a group at a version, and the groups.
    fn past(&self, group: &str, version: Timestamp) -> (Vec<String>, Vec<String>) {
        let past = self.services.definitions.group_at(group, version).unwrap();
        let services = past
            .services
            .iter()
            .map(|(id, (_, row))| format!("{id} {}", row.spec.config));
        let groups = past.groups.keys().map(ToString::to_string);
        (services.collect(), groups.collect())
    }

    /// Places the pending instances and reports them as running.
    pub(super) fn place(&mut self) -> Vec<Arc<str>> {
        let tasks = self.claim();
        self.most = self.most.max(self.services.instances.len());
        for task in &tasks {
            self.status(task, TaskState::Running);
        }
        tasks
    }

    /// One offer of all resources from each schedulable agent.
    pub(super) fn offers(&self) -> Vec<Offer> {
        (0..)
            .zip(&self.agents.list)
            .filter(|(_, (agent, _))| self.agents.is_schedulable(*agent))
            .map(|(number, (agent, info))| Offer {
                id: OfferId {
                    origin: Origin(1),
                    number,
                },
                framework: FrameworkId::new("services").unwrap(),
                agent: *agent,
                role: self
                    .services
                    .roles_waiting(self.now.time)
                    .pop_first()
                    .unwrap_or_else(Role::any),
                resources: info.resources.clone(),
            })
            .collect()
    }

    /// The plan for [`World::offers`], with all tasks built.
    pub(super) fn plan(&self) -> crate::Plan<Claim> {
        let (offers, now) = (self.offers(), self.now.with(&self.agents));
        let mut plan = planner::place(&self.services, now, &offers);
        for placement in &mut plan.placements {
            let offer = offers.iter().find(|it| it.id == placement.offer).unwrap();
            build_tasks(&self.services, now, offer.agent, placement);
        }
        plan
    }

    /// Places the pending instances on one round of offers.
    pub(super) fn claim(&mut self) -> Vec<Arc<str>> {
        let offers = self.offers();
        let agents = self.agents.clone();
        let plan = self.plan();
        let mut tasks = Vec::new();
        for placement in plan.placements {
            assert!(self.services.can_claim(&placement.claims));
            let offer = offers
                .iter()
                .find(|offer| offer.id == placement.offer)
                .unwrap();
            let host = Arc::clone(&agents.agent(offer.agent).unwrap().http.host);
            let (_, info) = self
                .agents
                .list
                .iter_mut()
                .find(|it| it.0 == offer.agent)
                .unwrap();
            operate(&mut info.resources, &placement.changes);
            for claim in &placement.claims {
                let mut out = Vec::new();
                self.services
                    .placed(claim, offer.agent, &host, self.now, &mut out);
                assert!(matches!(&out[..], [Consequence::InstanceEvent(_)]));
                let (service, _) = self.services.service_of(claim.instance).unwrap();
                let row = self.services.instance(claim.instance).unwrap();
                tasks.extend(row.placed().unwrap().tasks(claim.instance, service));
            }
        }
        tasks
    }

    fn running(&self, path: &str) -> Vec<Timestamp> {
        let row = self.services.service(&id(path)).unwrap();
        let all = self.services.instances_of(row.number);
        let running = all.filter(|(_, row)| row.placed().is_some());
        running.map(|(_, row)| row.configured).collect()
    }
}

#[test]
fn a_service_starts_and_replaces_lost_instances() {
    let mut world = World::new(3);
    let deployed = world.set(&[("/web", spec(3, 1))]).unwrap().unwrap();
    assert!(world.services.wants_offers(world.now.time));
    assert_eq!(world.set(&[("/web", spec(4, 1))]), {
        let running = vec![deployed.deployment];
        Err(ServiceRefusal::Locked(running))
    });
    let tasks = world.place();
    assert_eq!(tasks.len(), 3);
    assert_eq!(world.events.last(), Some(&Turn::Succeeded));
    assert!(!world.services.wants_offers(world.now.time));
    assert_eq!(
        world.services.deployments().count(),
        1,
        "a successful deployment stays listed briefly"
    );
    world.pass(Duration::from_secs(1));
    assert_eq!(world.services.deployments().count(), 0);
    // A failed instance is replaced after a backoff, and a killed one immediately.
    world.status(&tasks[0], TaskState::Failed);
    assert!(!world.services.wants_offers(world.now.time));
    let row = world.services.service(&id("/web")).unwrap();
    assert_eq!(row.failure.as_ref().unwrap().task, tasks[0]);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.place().len(), 1);
    world.status(&tasks[1], TaskState::Killed);
    assert_eq!(world.place().len(), 1);
    // An unreachable instance is replaced immediately, and killed when it returns.
    world.status(&tasks[2], TaskState::Unreachable);
    assert_eq!(world.place().len(), 1);
    assert_eq!(world.running("/web").len(), 3);
    let mut out = Vec::new();
    let seen = Seen {
        reason: None,
        task: &tasks[2],
        state: TaskState::Running,
        findings: Findings::default(),
        message: &Arc::from(""),
        networks: &[],
    };
    let instance = InstanceId::parse(&tasks[2]).unwrap();
    if world.services.observe(instance, &seen, world.now, &mut out) {
        world
            .services
            .reconcile(instance.service, world.now.with(&world.agents), &mut out);
    }
    assert!(matches!(&out[..], [Consequence::Kill(..)]));
}

#[test]
fn a_crash_loop_does_not_delay_other_services() {
    let mut world = World::new(20);
    let names: Vec<String> = (0..100).map(|number| format!("/app{number}")).collect();
    let all = names.iter().map(|name| (name.as_str(), spec(1, 1)));
    let all: Vec<_> = all.chain([("/bad", spec(1, 1))]).collect();
    world.set(&all).unwrap();
    let mut tasks = world.place();
    assert_eq!(tasks.len(), 101);
    for round in 0..5 {
        let bad = tasks.iter().position(|task| task.starts_with("bad."));
        let bad = tasks.remove(bad.unwrap());
        world.status(&bad, TaskState::Failed);
        assert!(!world.services.wants_offers(world.now.time), "in backoff");
        let other = tasks.remove(round);
        world.status(&other, TaskState::Killed);
        let placed = world.place();
        assert_eq!(placed.len(), 1, "{placed:?} for {other}");
        tasks.extend(placed);
        world.pass(Duration::from_secs(3600));
        let placed = world.place();
        assert_eq!(placed.len(), 1, "it is tried again");
        tasks.extend(placed);
    }
}

#[test]
fn an_update_respects_the_minimum_healthy_count_and_the_surge() {
    for (minimum, surplus, most) in [(1000, 1000, 8), (1000, 0, 5), (500, 0, 4), (0, 0, 4)] {
        let mut world = World::new(4);
        let upgrade = Upgrade { minimum, surplus };
        let with = |config| ServiceSpec {
            upgrade,
            ..spec(4, config)
        };
        world.set(&[("/web", with(1))]).unwrap();
        world.place();
        world.pass(Duration::from_secs(2));
        let deployed = world.set(&[("/web", with(2))]).unwrap().unwrap();
        for _ in 0..20 {
            let running = world.running("/web").len();
            assert!(running >= usize::from(minimum) * 4 / 1000, "{running}");
            world.place();
        }
        assert!(world.most <= most, "{} of {most}", world.most);
        assert_eq!(world.running("/web"), vec![deployed.version; 4]);
        assert_eq!(world.events.last(), Some(&Turn::Succeeded));
    }
}

#[test]
fn dependencies_are_deployed_first() {
    let mut world = World::new(2);
    let web = ServiceSpec {
        dependencies: vec![Arc::from("/data")],
        ..spec(1, 1)
    };
    world
        .set(&[("/web", web.clone()), ("/data/db", spec(1, 1))])
        .unwrap();
    assert_eq!(world.place().len(), 1);
    assert_eq!(world.running("/data/db").len(), 1);
    assert_eq!(world.place().len(), 1);
    assert_eq!(world.running("/web").len(), 1);
    world.pass(Duration::from_secs(2));
    let cycle = ServiceSpec {
        dependencies: vec![Arc::from("/web")],
        ..spec(1, 1)
    };
    let refused = world.set(&[("/data/db", cycle)]).unwrap_err();
    let message = "/web needs /data, which needs it";
    assert_eq!(refused, ServiceRefusal::Cycle(Arc::from(message)));
    let needs = |path: &str| ServiceSpec {
        dependencies: vec![Arc::from(path)],
        ..spec(1, 1)
    };
    let both = [("/a", needs("/b")), ("/b", needs("/a"))];
    let refused = world.set(&both).unwrap_err().to_string();
    let message = ["/a needs /b, which needs it", "/b needs /a, which needs it"];
    assert!(
        message.iter().any(|message| refused.ends_with(*message)),
        "{refused}"
    );
}

#[test]
fn a_scale_down_completes_once_the_surplus_has_stopped() {
    let mut world = World::new(2);
    world.set(&[("/web", spec(3, 1))]).unwrap();
    assert_eq!(world.place().len(), 3);
    world.pass(Duration::from_secs(2));
    let change = ServiceChange {
        service: id("/web"),
        known: world.services.service(&id("/web")).map(|row| row.version),
        wanted: Wanted::Spec(Box::new(spec(1, 1))),
    };
    let command = ServicesCommand::Change {
        changes: vec![change],
        groups: Vec::new(),
        others: Others::Respect,
    };
    let running = |world: &World| {
        let all = world.services.deployments();
        all.filter(|(_, row)| row.runs()).count()
    };
    let mut out = Vec::new();
    world
        .services
        .apply(world.now.with(&world.agents), command, &mut out)
        .unwrap();
    assert_eq!(running(&world), 1, "two instances are still stopping");
    world.follow(out);
    assert_eq!(running(&world), 0);
    assert_eq!(world.running("/web").len(), 1);
}

impl World {
    /// The number of serving instances of each `config`, in ascending order of `config`.
    fn configs(&self, path: &str) -> Vec<(u64, usize)> {
        let row = self.services.service(&id(path)).unwrap();
        let mut counts = std::collections::BTreeMap::new();
        for (_, one) in self.services.instances_of(row.number) {
            if one.placed().is_some_and(Placed::serves) {
                let config = row.goal.definition(one.configured).config;
                *counts.entry(config).or_default() += 1;
            }
        }
        counts.into_iter().collect()
    }

    fn steer(&mut self, deployment: DeploymentId, how: Steer) -> Result<(), ServiceRefusal> {
        self.apply(ServicesCommand::Steer { deployment, how })
            .map(|_| ())
    }

    /// Places instances until no more can be placed.
    fn place_all(&mut self) -> Vec<Arc<str>> {
        let mut all = Vec::new();
        loop {
            let placed = self.place();
            if placed.is_empty() {
                return all;
            }
            all.extend(placed);
        }
    }
}

fn with_trial(config: u64, trial: Trial) -> ServiceSpec {
    ServiceSpec {
        trial,
        ..spec(4, config)
    }
}

#[test]
fn a_failed_update_rolls_back_once() {
    let mut world = World::new(4);
    let trial = Trial {
        failures: Some(1),
        ..Trial::default()
    };
    let both = [("/web", with_trial(1, trial.clone())), ("/db", spec(1, 1))];
    world.set(&both).unwrap();
    world.place_all();
    world.pass(Duration::from_secs(2));
    let both = [("/web", with_trial(2, trial.clone())), ("/db", spec(1, 2))];
    let broken = world.set(&both).unwrap().unwrap().deployment;
    let mut failed = 0;
    while world.services.deployment(broken).unwrap().runs() {
        let new = world.claim();
        let new = new.iter().find(|task| task.starts_with("web"));
        world.status(new.unwrap(), TaskState::Failed);
        failed += 1;
        world.pass(Duration::from_secs(5));
    }
    assert_eq!(failed, 2);
    let Done::Failed(why) = &world.services.deployment(broken).unwrap().done else {
        panic!("it has not failed");
    };
    assert_eq!(&**why, "2 instances of /web failed");
    world.place_all();
    assert_eq!(world.configs("/web"), [(1, 4)]);
    assert_eq!(world.configs("/db"), [(1, 1)]);
    assert_eq!(world.events.last(), Some(&Turn::Succeeded));
    // A rollback would remove a new service, so its deployment pauses until it is resumed.
    world.pass(Duration::from_secs(2));
    let trial = Trial {
        failures: Some(0),
        ..trial
    };
    let new = world.set(&[("/new", with_trial(1, trial))]);
    let new = new.unwrap().unwrap().deployment;
    let tasks = world.claim();
    for task in &tasks[1..] {
        world.status(task, TaskState::Running);
    }
    world.status(&tasks[0], TaskState::Failed);
    world.pass(Duration::from_secs(5));
    assert!(world.services.deployment(new).unwrap().paused.is_some());
    assert_eq!(
        (world.place().len(), world.configs("/new")),
        (0, vec![(1, 3)])
    );
    world.steer(new, Steer::Resume).unwrap();
    world.place_all();
    assert_eq!(world.configs("/new"), [(1, 4)]);
}

#[test]
fn a_canary_step_waits_for_promotion() {
    let mut world = World::new(4);
    let trial = Trial {
        stops: vec![Share::Count(1), Share::Part(500)],
        ..Trial::default()
    };
    world
        .set(&[("/web", with_trial(1, trial.clone()))])
        .unwrap();
    world.place_all();
    assert_eq!(world.configs("/web"), [(1, 4)], "no canary step at first");
    world.pass(Duration::from_secs(2));
    let deployment = world.set(&[("/web", with_trial(2, trial))]);
    let deployment = deployment.unwrap().unwrap().deployment;
    let tasks = world.place_all();
    assert_eq!(world.configs("/web"), [(1, 3), (2, 1)]);
    assert!(world.services.awaits_promotion(deployment));
    // During the pause, a lost instance is replaced with the same definition.
    let row = world.services.service(&id("/web")).unwrap();
    let old = world.services.instances_of(row.number);
    let old = old.filter(|(_, one)| one.configured != row.configured);
    let (old, _) = old.last().unwrap();
    let old: Arc<str> = old.task_id(&id("/web")).unwrap().as_str().into();
    for lost in [&tasks[0], &old] {
        world.status(lost, TaskState::Lost);
        world.pass(Duration::from_secs(5));
        assert_eq!(world.place_all().len(), 1);
        assert_eq!(world.configs("/web"), [(1, 3), (2, 1)]);
    }
    world.steer(deployment, Steer::Resume).unwrap();
    world.place_all();
    assert_eq!(world.configs("/web"), [(1, 2), (2, 2)]);
    world.steer(deployment, Steer::Pause).unwrap();
    assert!(world.steer(deployment, Steer::Pause).is_err());
    world.steer(deployment, Steer::Resume).unwrap();
    world.place_all();
    assert_eq!(world.configs("/web"), [(2, 4)]);
    let ended = world.steer(deployment, Steer::Resume);
    assert!(matches!(ended, Err(ServiceRefusal::NoDeployment(_))));
}

#[test]
fn an_update_can_be_cancelled_or_rolled_back_at_a_canary_step() {
    let part = vec![(1, 2), (2, 2)];
    for (how, left) in [(Cancel::Stop, part.clone()), (Cancel::Revert, vec![(1, 4)])] {
        let mut world = World::new(4);
        let trial = Trial {
            stops: vec![Share::Count(2)],
            ..Trial::default()
        };
        world
            .set(&[("/web", with_trial(1, trial.clone()))])
            .unwrap();
        world.place_all();
        world.pass(Duration::from_secs(2));
        let deployment = world.set(&[("/web", with_trial(2, trial))]);
        let deployment = deployment.unwrap().unwrap().deployment;
        world.place_all();
        assert_eq!(world.configs("/web"), part);
        let cancel = ServicesCommand::Cancel { deployment, how };
        world.apply(cancel).unwrap();
        world.place_all();
        world.pass(Duration::from_secs(60));
        assert_eq!((world.place_all().len(), world.configs("/web")), (0, left));
        if how == Cancel::Stop {
            world
                .set(&[("/web", with_trial(2, Trial::default()))])
                .unwrap();
            assert_eq!(world.place_all().len(), 2, "updated instances stay");
            assert_eq!(world.configs("/web"), [(2, 4)]);
        }
    }
}

#[test]
fn an_instance_counts_after_its_watch_time() {
    let mut world = World::new(4);
    let trial = Trial {
        watch: Duration::from_secs(10),
        limit: Some(Duration::from_secs(60)),
        verdict: Verdict::Pause,
        ..Trial::default()
    };
    world
        .set(&[("/web", with_trial(1, trial.clone()))])
        .unwrap();
    world.place_all();
    world.pass(Duration::from_secs(9));
    assert_ne!(world.events.last(), Some(&Turn::Succeeded));
    world.pass(Duration::from_secs(1));
    assert_eq!(world.events.last(), Some(&Turn::Succeeded));
    let deployment = world.set(&[("/web", with_trial(2, trial))]);
    let deployment = deployment.unwrap().unwrap().deployment;
    world.place_all();
    world.pass(Duration::from_secs(9));
    assert_eq!(world.configs("/web"), [(1, 4), (2, 4)]);
    // Each replacement restarts the watch time, until the deadline passes.
    while world
        .services
        .deployment(deployment)
        .unwrap()
        .paused
        .is_none()
    {
        let row = world.services.service(&id("/web")).unwrap();
        let (last, _) = world.services.instances_of(row.number).last().unwrap();
        let last: Arc<str> = last.task_id(&id("/web")).unwrap().as_str().into();
        world.status(&last, TaskState::Killed);
        world.place_all();
        world.pass(Duration::from_secs(9));
        assert!(world.now.time < Instant::from_nanos(200_000_000_000));
    }
}

#[test]
fn at_level_1_a_system_service_is_a_count() {
    let mut world = World::new(3);
    let with = |config, instances| ServiceSpec {
        kind: ServiceKind::Everywhere,
        instances,
        ..spec(4, config)
    };
    world.now.level = FormatLevel::FIRST;
    world.set(&[("/log", with(1, 1))]).unwrap();
    world.place_all();
    let number = world.services.service(&id("/log")).unwrap().number;
    let resize = |count| ServicesCommand::Resize(vec![(number, count)]);
    world.apply(resize(3)).unwrap();
    world.place_all();
    let agents = |world: &World| {
        let placed = world.services.instances_of(number);
        let agents = placed.filter_map(|(_, one)| Some(one.placed()?.agent.number));
        let mut agents: Vec<u64> = agents.collect();
        agents.sort_unstable();
        agents
    };
    assert_eq!(agents(&world), [0, 1, 2]);
    world.pass(Duration::from_secs(2));
    // An update keeps the count, and replaces the instances one by one on their agents.
    world.set(&[("/log", with(2, 1))]).unwrap();
    world.place_all();
    assert_eq!(
        (agents(&world), world.configs("/log")),
        (vec![0, 1, 2], vec![(2, 3)])
    );
    assert_eq!(world.most, 3);
    world.pass(Duration::from_secs(2));
    world.set(&[("/log", with(2, 0))]).unwrap();
    world.apply(resize(3)).unwrap();
    assert_eq!(agents(&world), [0; 0], "the service is suspended");
}

#[test]
fn groups_have_dependencies_and_share_no_path_with_a_service() {
    let mut world = World::new(2);
    world
        .group("/shop", GroupWanted::There(vec![Arc::from("/data")]))
        .unwrap();
    let both = [("/shop/a/web", spec(1, 1)), ("/data/db", spec(1, 1))];
    world.set(&both).unwrap();
    assert_eq!(world.place().len(), 1);
    assert_eq!(world.running("/data/db").len(), 1);
    assert_eq!(world.place().len(), 1);
    world.pass(Duration::from_secs(2));
    let needs = GroupWanted::There(vec![Arc::from("/shop/a")]);
    let refused = world.group("/data", needs).unwrap_err();
    // This change deploys nothing, but the next deployment of either group would deadlock.
    assert!(matches!(refused, ServiceRefusal::Cycle(_)), "{refused:?}");
    for path in ["/shop", "/shop/a", "/data/db/x"] {
        let refused = world.set(&[(path, spec(1, 1))]);
        let clash = matches!(refused, Err(ServiceRefusal::Clash(_)));
        assert!(clash, "{path}: {refused:?}");
    }
    let refused = world.group("/data/db", GroupWanted::There(Vec::new()));
    assert!(matches!(refused, Err(ServiceRefusal::Clash(_))));
    // A group that is not empty is not removed.
    world.group("/shop/a", GroupWanted::Nothing).unwrap();
    assert!(world.services.definitions.group(&id("/shop/a")).is_some());
    world
        .group("/empty", GroupWanted::There(Vec::new()))
        .unwrap();
    world.set(&[("/empty", spec(1, 1))]).unwrap();
    assert!(world.services.definitions.group(&id("/empty")).is_none());
}

#[test]
fn earlier_versions_of_groups_are_retained() {
    let mut world = World::new(2);
    let mut versions = Vec::new();
    let first = [("/a/x", spec(1, 1)), ("/a/b/y", spec(1, 1))];
    versions.push(world.set(&first).unwrap().unwrap().version);
    world.place();
    versions.push(world.set(&[("/a/x", spec(1, 2))]).unwrap().unwrap().version);
    world.place();
    world.pass(Duration::from_secs(2));
    let removal = ServicesCommand::Change {
        changes: vec![ServiceChange {
            service: id("/a/b/y"),
            known: world.services.service(&id("/a/b/y")).map(|row| row.version),
            wanted: Wanted::Nothing,
        }],
        groups: vec![GroupChange {
            group: id("/a/b"),
            wanted: GroupWanted::Nothing,
        }],
        others: Others::Cancel,
    };
    versions.push(world.apply(removal).unwrap().unwrap().version);
    world.pass(Duration::from_secs(2));
    versions.push(world.set(&[("/c/z", spec(0, 1))]).unwrap().unwrap().version);
    let contents = |services: &[&str], groups: &[&str]| {
        let owned = |all: &[&str]| all.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>();
        (owned(services), owned(groups))
    };
    let expected = [
        contents(&["/a/b/y 1", "/a/x 1"], &["/a", "/a/b"]),
        contents(&["/a/b/y 1", "/a/x 2"], &["/a", "/a/b"]),
        contents(&["/a/x 2"], &["/a"]),
    ];
    for (version, expected) in versions.iter().zip(&expected) {
        assert_eq!(world.past("/a", *version), *expected);
    }
    assert_eq!(
        world.services.definitions.group_versions("/a"),
        versions[..3]
    );
    assert_eq!(world.services.definitions.group_versions("/a/b").len(), 2);
    assert_eq!(world.services.definitions.group_versions("").len(), 4);
    // Pruning eventually drops all versions of a removed service.
    for config in 0..crate::limits::ROOT_VERSIONS as u64 {
        world.pass(Duration::from_secs(2));
        world.set(&[("/c/z", spec(0, config))]).unwrap();
    }
    assert!(
        world
            .services
            .definitions
            .group_at("/a", versions[0])
            .is_none()
    );
    assert_eq!(world.services.versions(&id("/a/b/y")).count(), 0);
    assert_eq!(world.services.versions(&id("/a/x")).count(), 2);
}

#[test]
fn a_cancelled_deployment_is_rolled_back_or_left_in_place() {
    let mut world = World::new(2);
    let deployed = world.set(&[("/web", spec(100, 1))]).unwrap().unwrap();
    world.place();
    let cancel = |how| ServicesCommand::Cancel {
        deployment: deployed.deployment,
        how,
    };
    let mut left = World {
        services: world.services.clone(),
        agents: world.agents.clone(),
        events: Vec::new(),
        ..World::new(0)
    };
    world.apply(cancel(Cancel::Revert)).unwrap().unwrap();
    assert!(world.services.service(&id("/web")).is_none());
    assert_eq!(world.services.instances.len(), 0);
    assert!(left.apply(cancel(Cancel::Stop)).unwrap().is_none());
    assert_eq!(left.events, [Turn::Failed]);
    assert_eq!(left.running("/web").len(), 16);
    let again = left.apply(cancel(Cancel::Stop));
    assert!(matches!(again, Err(ServiceRefusal::NoDeployment(_))));
}

#[test]
fn killing_may_scale_down() {
    let mut world = World::new(2);
    world.set(&[("/web", spec(3, 1))]).unwrap();
    let tasks = world.place();
    let instances: Vec<InstanceId> = tasks
        .iter()
        .filter_map(|id| InstanceId::parse(id))
        .collect();
    let kill = |scale| ServicesCommand::Kill {
        instances: vec![instances[0], instances[0]],
        scale,
    };
    let deployed = world.apply(kill(Scale::Down)).unwrap();
    assert!(deployed.is_some());
    assert_eq!(
        world.services.service(&id("/web")).unwrap().spec.instances,
        2
    );
    assert_eq!((world.place().len(), world.running("/web").len()), (0, 2));
}

#[test]
fn without_surge_a_replacement_waits_for_its_predecessor_to_stop() {
    let mut world = World::new(2);
    let upgrade = Upgrade {
        minimum: 0,
        surplus: 0,
    };
    let one = ServiceSpec {
        upgrade,
        ..spec(1, 1)
    };
    world.set(&[("/one", one)]).unwrap();
    let tasks = world.place();
    let kill = ServicesCommand::Kill {
        instances: vec![InstanceId::parse(&tasks[0]).unwrap()],
        scale: Scale::Keep,
    };
    let mut out = Vec::new();
    world
        .services
        .apply(world.now.with(&world.agents), kill, &mut out)
        .unwrap();
    assert_eq!(
        world.services.instances.pending_count(),
        0,
        "the predecessor is stopping"
    );
    world.follow(out);
    assert_eq!(world.place().len(), 1);
}

#[test]
fn a_kill_after_failed_health_checks_reports_their_cause() {
    let mut world = World::new(1);
    let port = ProbePort::Index(0);
    let check = ServiceHealth {
        probe: ServiceProbe::Tcp { port },
        host: std::net::Ipv4Addr::LOCALHOST.into(),
        pace: shoal_api::check::Pace {
            delay: Duration::ZERO,
            interval: Duration::from_secs(1),
            timeout: Duration::from_secs(1),
        },
        grace: Duration::ZERO,
        failures: 2,
    };
    let web = ServiceSpec {
        health: vec![check],
        ..spec(1, 1)
    };
    world.set(&[("/web", web)]).unwrap();
    let task = Arc::clone(&world.place()[0]);
    let instance = InstanceId::parse(&task).unwrap();
    let seen = |state, healthy, message| Seen {
        reason: None,
        task: &task,
        state,
        findings: Findings {
            healthy,
            check: None,
        },
        message,
        networks: &[],
    };
    let (refused, ended): (Arc<str>, Arc<str>) = (Arc::from("refused"), Arc::from("signal 15"));
    let (now, mut out) = (world.now, Vec::new());
    for healthy in [true, false, false] {
        let seen = seen(TaskState::Running, Some(healthy), &refused);
        world.services.record_health(instance, &seen, now, &mut out);
    }
    let row = world.services.instances.health(instance).unwrap();
    assert_eq!((row.failures, row.last_good), (2, Some(now.wall)));
    assert_eq!(out.len(), 2, "each failure emits an event");
    let killed = seen(TaskState::Killed, Some(false), &ended);
    let why = world
        .services
        .health_kill_reason(instance, &killed, &mut out);
    assert!(why.unwrap().ends_with("Reason: refused"));
    let killed = seen(TaskState::Killed, Some(true), &ended);
    assert!(
        world
            .services
            .health_kill_reason(instance, &killed, &mut out)
            .is_none()
    );
    world.services.observe(instance, &killed, now, &mut out);
    assert!(world.services.instances.health(instance).is_none());
}

#[test]
fn placement_respects_constraints() {
    let placed = |rule: Rule, instances| {
        let mut world = World::new(3);
        let constraint = Constraint {
            field: Field::Hostname,
            rule,
        };
        let mut wanted = spec(instances, 1);
        wanted.task.constraints.push(constraint);
        world.set(&[("/web", wanted)]).unwrap();
        world.place();
        let mut hosts: Vec<u64> = vec![0; 3];
        for (_, row) in world.services.instances.iter() {
            if let Some(placed) = row.placed() {
                hosts[placed.agent.number as usize] += 1;
            }
        }
        hosts.sort_unstable();
        hosts
    };
    assert_eq!(placed(Rule::Unique, 5), [1, 1, 1]);
    assert_eq!(placed(Rule::Cluster(None), 5), [0, 0, 5]);
    assert_eq!(placed(Rule::Cluster(Some("10.0.0.1".into())), 5), [0, 0, 5]);
    assert_eq!(placed(Rule::GroupBy(3), 6), [2, 2, 2]);
    assert_eq!(placed(Rule::MaxPer(2), 9), [2, 2, 2]);
    assert_eq!(placed(Rule::Like(r"10\.0\.0\.[01]".into()), 4), [0, 2, 2]);
    assert_eq!(placed(Rule::Unlike(r"10\.0\.0\.[01]".into()), 4), [0, 0, 4]);
    assert_eq!(placed(Rule::Is("10.0.0.2".into()), 2), [0, 0, 2]);
}

#[test]
fn a_snapshot_restores_the_same_state() {
    let mut world = World::new(2);
    world
        .set(&[("/web", spec(3, 1)), ("/db", spec(20, 1))])
        .unwrap();
    world.place();
    let mut writer = Writer::new();
    world.services.write(&mut writer);
    let chunks = writer.finish(world.services.hash());
    let mut snapshot = Snapshot::open(&chunks).unwrap();
    let read = Services::read(&mut snapshot).unwrap();
    snapshot.finish(read.hash()).unwrap();
    read.check().unwrap();
}
