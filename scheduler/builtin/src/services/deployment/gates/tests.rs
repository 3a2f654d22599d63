//! Deployments that wait for downloads and jobs.

use std::time::Duration;

use shoal_api::job::{JobSpec, Trigger};
use shoal_api::service::ServiceKind;
use shoal_api::{FormatLevel, Image, InstanceId, TaskState};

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
