//! Deployments that wait for downloads and jobs.

use std::time::Duration;

use shoal_api::job::{JobSpec, Trigger};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::{Constraint, Field, Rule, ServiceKind};
use shoal_api::site::SitePolicy;
use shoal_api::task::Demand;
use shoal_api::{
    Attribute, AttributeValue, FormatLevel, Image, InstanceId, Resources, TaskState, supervision,
};

use super::start::StartObstacle;
use super::*;
use crate::extension::WORKLOAD_PREFIX;
use crate::jobs::tests::{every, name, spec as job_spec};
use crate::jobs::{JobWrite, Past, Seen, WriteMode};
use crate::services::tests::{World, id, spec};
use crate::services::{
    Download, Others, Prefetch, Prefetched, ServiceChange, ServicesCommand, Steer, Wanted,
};
use crate::{Jobs, JobsCommand};

const MINUTE: Duration = Duration::from_secs(60);

fn native(config: u64, needs: &[&str]) -> ServiceSpec {
    let mut spec = spec(1, config);
    spec.definition = WORKLOAD_PREFIX.into();
    spec.dependencies = needs.iter().copied().map(Arc::from).collect();
    spec.trial.failures = Some(0);
    spec
}

fn stop_first(config: u64) -> ServiceSpec {
    let mut spec = native(config, &[]);
    spec.task.image = Some(Image::named(&format!("web:{config}")));
    spec.upgrade.minimum = 0;
    spec
}

struct Stack {
    world: World,
    jobs: Jobs,
}

impl Stack {
    fn new() -> Stack {
        let mut stack = Stack {
            world: World::new(2),
            jobs: Jobs::default(),
        };
        stack.define("migrate", every(60, Some(0)));
        stack
    }

    fn define(&mut self, job: &str, trigger: Trigger) {
        let (spec, now) = (
            JobSpec {
                retries: 0,
                ..job_spec(trigger)
            },
            self.world.now,
        );
        let write = JobWrite::new(name(job), spec, Past::default(), WriteMode::Apply, now.wall);
        self.jobs
            .apply(now, JobsCommand::Write(Box::new(write)), &mut Vec::new())
            .unwrap();
    }

    /// Returns the number of instances that started.
    fn place_all(&mut self) -> usize {
        let (world, mut started) = (&mut self.world, 0);
        for _ in 0..4 {
            let mut out = Vec::new();
            world
                .services
                .run_gate_jobs(&mut self.jobs, world.now.with(&world.agents), &mut out);
            world.follow(out);
            started += world.place().len();
        }
        started
    }

    fn change(&mut self, wanted: Wanted) -> usize {
        let known = self
            .world
            .services
            .service(&id("/web"))
            .map(|it| it.version);
        let changes = vec![ServiceChange {
            service: id("/web"),
            known,
            wanted,
        }];
        let command = ServicesCommand::Change {
            changes,
            groups: Vec::new(),
            others: Others::Cancel,
        };
        self.world.apply(command).unwrap();
        self.place_all()
    }

    fn deploy(&mut self, spec: ServiceSpec) -> usize {
        self.change(Wanted::Spec(Box::new(spec)))
    }

    fn finish(&mut self, job: &str, state: TaskState) -> usize {
        assert_eq!(self.jobs.queued(), 1);
        let (number, now) = (self.jobs.job(&name(job)).unwrap().number, self.world.now);
        let (run, _) = self.jobs.runs_of(number).next().unwrap();
        let seen = Seen {
            state,
            reason: None,
            at: now.wall,
            exit: None,
            message: &Arc::from("exit 1"),
        };
        self.jobs.observe(run, &seen, now, &mut Vec::new());
        self.place_all()
    }

    fn prefetches(&self) -> Vec<Prefetch> {
        self.world
            .services
            .prefetches(self.world.now.with(&self.world.agents))
    }

    fn report(&mut self, prefetch: &Prefetch, error: Option<&str>) -> usize {
        let result = Prefetched {
            deployment: prefetch.deployment,
            service: prefetch.service,
            error: error.map(str::to_owned),
        };
        self.world
            .apply(ServicesCommand::Prefetched(Proto(result)))
            .unwrap();
        self.place_all()
    }

    fn web(&self) -> &ServiceRow {
        self.world.services.service(&id("/web")).unwrap()
    }

    fn instances(&self) -> Vec<InstanceId> {
        self.world
            .services
            .instances_of(self.web().number)
            .map(|(id, _)| id)
            .collect()
    }

    fn assert_rolled_back(&self, instances: &[InstanceId]) {
        let services = &self.world.services;
        assert!(services.definitions.is_rolled_back(&id("/web"), self.web()));
        assert!(services.deployments().all(|(_, row)| !row.runs()));
        assert_eq!(
            (self.web().spec.config, &self.instances()[..]),
            (1, instances)
        );
    }
}

#[test]
fn a_shared_job_runs_once_after_the_database_and_not_for_scaling() {
    let (mut stack, web) = (Stack::new(), native(1, &["/db", "/migrate"]));
    let all = [
        ("/db", native(1, &[])),
        ("/web", web.clone()),
        ("/worker", native(1, &["/web", "/migrate"])),
    ];
    stack.world.set(&all).unwrap();
    assert_eq!(stack.world.services.gate(stack.web().number), None);
    assert_eq!(stack.place_all(), 1);
    assert_eq!(stack.finish("migrate", TaskState::Finished), 2);
    assert_eq!(
        stack.deploy(ServiceSpec {
            instances: 2,
            ..web
        }),
        1
    );
    assert_eq!(stack.jobs.queued(), 0);
}

#[test]
fn a_failed_job_rolls_back_to_what_runs() {
    let mut stack = Stack::new();
    stack.deploy(native(1, &["/migrate"]));
    stack.finish("migrate", TaskState::Finished);
    let old = stack.instances();
    stack.deploy(native(2, &["/migrate"]));
    stack.deploy(native(3, &["/migrate"]));
    // The run of the superseded deployment does not count.
    assert_eq!(stack.finish("migrate", TaskState::Finished), 0);
    stack.finish("migrate", TaskState::Failed);
    stack.assert_rolled_back(&old);
    stack.change(Wanted::Restart);
    stack.finish("migrate", TaskState::Failed);
    stack.assert_rolled_back(&old);
    assert_eq!(stack.jobs.queued(), 0);
}

#[test]
fn a_new_service_never_starts_before_its_chain_of_jobs_has_succeeded() {
    let mut stack = Stack::new();
    stack.define("shop_seed", Trigger::Parents(vec![name("migrate")]));
    stack.define("nightly", every(60, None));
    for _ in 0..2 {
        assert_eq!(
            stack.deploy(native(1, &["/shop/seed", "/nightly", "/unknown"])),
            0
        );
        assert_eq!(stack.finish("migrate", TaskState::Failed), 0);
    }
    let (deployment, row) = stack.world.services.deployments().last().unwrap();
    assert_eq!(
        row.paused.as_deref(),
        Some("/web was not deployed: the job migrate failed: exit 1")
    );
    stack
        .world
        .apply(ServicesCommand::Steer {
            deployment,
            how: Steer::Resume,
        })
        .unwrap();
    assert_eq!(
        stack.place_all() + stack.finish("migrate", TaskState::Finished),
        0
    );
    assert_eq!(stack.finish("shop_seed", TaskState::Finished), 1);
}

#[test]
fn instances_stop_only_after_the_prefetch_of_their_deployment() {
    for (kind, count) in [(ServiceKind::Counted, 1), (ServiceKind::Everywhere, 2)] {
        let (mut stack, version) = (Stack::new(), |config| ServiceSpec {
            kind: kind.clone(),
            ..stop_first(config)
        });
        assert_eq!(stack.deploy(version(1)), count);
        let old = stack.instances();
        stack.deploy(version(2));
        let first = stack.prefetches().remove(0);
        assert_eq!(
            first.downloads,
            [Download::Image(Image::named("web:2"), None)]
        );
        assert_eq!(first.agents.len(), 2);
        stack.report(&first, Some("no such image"));
        stack.assert_rolled_back(&old);
        stack.deploy(version(3));
        stack.report(&first, None);
        assert_eq!(stack.instances(), old);
        assert_eq!(stack.report(&stack.prefetches()[0], None), count);
    }
}

#[test]
fn a_gate_times_out_and_does_not_exist_at_level_2() {
    let (mut stack, mut update) = (Stack::new(), stop_first(2));
    stack.deploy(stop_first(1));
    let old = stack.instances();
    update.trial.limit = Some(MINUTE);
    stack.deploy(update.clone());
    stack.world.pass(MINUTE);
    stack.assert_rolled_back(&old);
    stack.world.now.level = FormatLevel(2);
    assert_eq!(stack.deploy(update), 1);
}

/// A stop-first definition without downloads.
fn plain(config: u64) -> ServiceSpec {
    let mut spec = native(config, &[]);
    spec.upgrade.minimum = 0;
    spec
}

fn on_host(config: u64, host: &str) -> ServiceSpec {
    let mut spec = plain(config);
    spec.task.constraints.push(Constraint {
        field: Field::Hostname,
        rule: Rule::Is(host.into()),
    });
    spec
}

#[test]
fn an_update_that_no_agent_can_start_keeps_the_old_instances() {
    let mut large = plain(2);
    large.task.resources = Resources::parse("cpus:1;mem:5000").unwrap();
    let mut newer = plain(2);
    newer.demands.push(supervision::Rule::StartsOnApply.into());
    for (update, cause) in [
        (
            on_host(2, "agent7"),
            "violates its constraint on `hostname`",
        ),
        (large, "has 4096 MiB of memory, and an instance needs 5000"),
        (newer, "is too old"),
    ] {
        let mut stack = Stack::new();
        stack.deploy(plain(1));
        let old = stack.instances();
        stack.deploy(update);
        assert_eq!(stack.web().spec.config, 2, "a plan sees the new definition");
        stack.world.pass(Duration::ZERO);
        stack.assert_rolled_back(&old);
        let (_, rollback) = stack.world.services.deployments.all().last().unwrap();
        let why = rollback.undoes.as_deref().unwrap();
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn only_permanent_obstacles_to_checked_updates_of_running_services_count() {
    let mut unchecked = on_host(2, "agent7");
    (unchecked.demands).push(supervision::Rule::NoStartCheck.into());
    let mut foreign = on_host(2, "agent7");
    foreign.definition.clear();
    let scaled = ServiceSpec {
        instances: 99,
        ..plain(1)
    };
    let newest = FormatLevel::NEWEST;
    for (old, update, level) in [
        (plain(1), on_host(2, "agent1"), newest),
        (plain(1), unchecked, newest),
        (plain(1), foreign, newest),
        (plain(1), scaled, newest),
        (plain(1), on_host(2, "agent7"), FormatLevel(4)),
        (on_host(1, "agent8"), on_host(2, "agent7"), newest),
    ] {
        let mut stack = Stack::new();
        stack.world.now.level = level;
        stack.world.agents.cordoned.insert(1);
        stack.deploy(old);
        stack.deploy(update.clone());
        stack.world.pass(Duration::ZERO);
        assert_eq!(*stack.web().goal.spec, update);
    }
}

#[test]
fn a_blocked_update_holds_its_dependencies_until_an_agent_fits() {
    let mut stack = Stack::new();
    let all = |config, mut web: ServiceSpec| {
        web.dependencies.push("/db".into());
        web.trial.verdict = Verdict::Pause;
        [("/db", plain(config)), ("/web", web)]
    };
    stack.world.set(&all(1, plain(1))).unwrap();
    assert_eq!(stack.place_all(), 2);
    let deployed = stack.world.set(&all(2, on_host(2, "agent2"))).unwrap();
    let (deployment, how) = (deployed.unwrap().deployment, Steer::Resume);
    for is_last in [false, true] {
        stack.world.pass(Duration::ZERO);
        assert_eq!(stack.place_all(), 0);
        let row = stack.world.services.deployment(deployment).unwrap();
        let why = row.paused.as_deref().unwrap();
        assert!(why.starts_with("/web was not deployed: no agent"), "{why}");
        if is_last {
            stack.world.agents = World::new(3).agents;
        }
        let resume = ServicesCommand::Steer { deployment, how };
        stack.world.apply(resume).unwrap();
    }
    stack.world.pass(Duration::ZERO);
    assert_eq!(stack.place_all(), 2);
    assert!(!stack.world.services.deployment(deployment).unwrap().runs());
}

#[test]
fn an_exclusive_service_needs_three_agents_in_its_site() {
    let mut spec = plain(1);
    let policy = SitePolicy {
        site: "shop".into(),
        standby: 0,
        takeover_after: MINUTE,
    };
    spec.demands = vec![
        Demand::Site(policy.into()),
        supervision::Rule::Exclusive.into(),
    ];
    let obstacle = |members| {
        let mut world = World::new(4);
        for (_, info) in world.agents.list.iter_mut().take(members) {
            info.version = env!("CARGO_PKG_VERSION").into();
            info.attributes.push(Attribute {
                name: shoal_api::site::ATTRIBUTE.into(),
                value: AttributeValue::Text("shop".into()),
            });
        }
        (world.services).start_obstacle(&id("/db"), &spec, &world.agents)
    };
    let expected = StartObstacle::SiteTooSmall {
        site: "shop".to_owned(),
        agents: 2,
        needed: 3,
    };
    assert_eq!((obstacle(2), obstacle(3)), (Some(expected), None));
}

#[test]
fn an_agent_confirms_the_secrets_of_an_instance_that_it_replaces_in_place() {
    let secret = Secret {
        name: "db".into(),
        place: SecretPlace::Template,
    };
    let newest = FormatLevel::NEWEST;
    for (kind, level, is_checked, is_asked) in [
        (ServiceKind::Everywhere, newest, true, true),
        (ServiceKind::Everywhere, newest, false, false),
        (ServiceKind::Everywhere, FormatLevel(4), true, false),
        (ServiceKind::Counted, newest, true, false),
    ] {
        let [old, mut new] = [1, 2].map(|config| ServiceSpec {
            kind: kind.clone(),
            ..plain(config)
        });
        new.demands.push(Demand::Secrets(vec![secret.clone()]));
        (new.demands).extend((!is_checked).then(|| supervision::Rule::NoStartCheck.into()));
        let mut stack = Stack::new();
        stack.world.now.level = level;
        for (_, info) in &mut stack.world.agents.list {
            info.version = env!("CARGO_PKG_VERSION").into();
        }
        stack.deploy(old);
        let old = stack.instances();
        stack.deploy(new);
        assert_eq!(stack.web().goal.spec.config == 1, is_asked);
        if is_asked {
            let prefetch = stack.prefetches().remove(0);
            let [Download::Prerequisites(needed)] = &prefetch.downloads[..] else {
                panic!("{prefetch:?}");
            };
            assert_eq!(needed.secrets, std::slice::from_ref(&secret));
            stack.report(&prefetch, Some("no such secret"));
            stack.assert_rolled_back(&old);
        }
    }
}
