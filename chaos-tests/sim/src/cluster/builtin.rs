//! The operator's actions on services and jobs: it writes them, changes them during deployments,
//! kills their tasks, and finally removes them all.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::check::Pace;
use shoal_api::job::{
    CatchUp, Clocks, Completion, Delivery, Failure, JobName, JobSpec, News, Overlap, Schedule,
    Step, Switch, Trigger, Urgency,
};
use shoal_api::pod::{Container, Pod};
use shoal_api::policy::{Attempts, Finished, Offline, Priority, Restarts};
use shoal_api::reservation::{Accepts, Holding, KeptVolume};
use shoal_api::scaling::{Measure, Measured, Scaling};
use shoal_api::service::{
    Backoff, Constraint, Field, ProbePort, Readiness, Rule, ServiceKind, ServicePort, ServiceProbe,
    Share, TaskTemplate, Trial, Unreachable, Upgrade, Verdict, Victim,
};
use shoal_api::{Amount, InstanceId, Prng, Resources, Role, ServiceId, ServiceSpec, Timestamp};
use shoal_builtin::jobs::{JobWrite, JobsCommand, Past, RunOrder, WriteMode};
use shoal_builtin::services::{
    Cancel, Measurement, Others, Scale, ServiceChange, ServicesCommand, Steer, Wanted,
};
use shoal_builtin::{Jobs, Services};

use super::processes::Script;

const SERVICES: [&str; 3] = ["/a", "/b/c", "/b/d"];
const JOBS: [&str; 3] = ["one", "two", "three"];

pub(super) fn template(rng: &mut Prng, runs: Duration) -> TaskTemplate {
    let script = Script {
        runs,
        code: u8::from(rng.chance(200)),
        stubborn: rng.chance(100),
    };
    TaskTemplate {
        command: script.command(),
        context: Vec::new(),
        environment: Vec::new(),
        user: None,
        resources: Resources::scalar_of("cpus", Amount(50 + rng.below(200) as i64)),
        uris: Vec::new(),
        constraints: Vec::new(),
        kill_grace: Some(Duration::from_millis(500)),
        image: None,
    }
}

fn spec(rng: &mut Prng) -> ServiceSpec {
    let runs = Duration::from_secs(if rng.chance(300) { 3 } else { 10_000 });
    let mut task = template(rng, runs);
    if rng.chance(200) {
        task.constraints.push(Constraint {
            field: Field::Hostname,
            rule: Rule::MaxPer(2),
        });
    }
    ServiceSpec {
        instances: rng.below(5) as u32,
        task,
        ports: Vec::<ServicePort>::new(),
        kind: match rng.below(10) {
            0 => ServiceKind::Everywhere,
            1 | 2 => ServiceKind::Scaled(Arc::new(scaling(rng))),
            _ => ServiceKind::Counted,
        },
        health: Vec::new(),
        readiness: None,
        check: None,
        trial: trial(rng),
        upgrade: Upgrade {
            minimum: rng.below(1001) as u16,
            surplus: rng.below(1001) as u16,
        },
        backoff: Backoff {
            first: Duration::from_secs(1),
            factor: 1150,
            most: Duration::from_secs(10),
        },
        unreachable: match rng.chance(300) {
            true => Unreachable::Wait,
            false => {
                let timers = [rng.below(5), 5 + rng.below(5)].map(Duration::from_secs);
                let is_default = timers[0] < Duration::from_secs(3);
                let [inactive, expunge] = timers.map(|it| it * u32::from(!is_default));
                Unreachable::Replace { inactive, expunge }
            }
        },
        victim: Victim::Youngest,
        dependencies: match rng.chance(200) {
            true => vec![Arc::from("/b")],
            false => Vec::new(),
        },
        config: rng.below(3),
        definition: Bytes::new(),
        decoded: Default::default(),
        pod: None,
        networks: Vec::new(),
        holding: Holding::default(),
        demands: Vec::new(),
        priority: rng.chance(500).then(|| Priority {
            level: rng.below(5) as i16,
            keep: Share::Count(rng.below(3) as u32),
        }),
        restarts: restarts(rng),
    }
}

/// A service whose instances never exit by themselves, and must all stay available during an
/// update.
pub fn steady_service(rng: &mut Prng, instances: u32) -> ServiceSpec {
    ServiceSpec {
        instances,
        task: template(rng, Duration::from_secs(10_000)),
        kind: ServiceKind::Counted,
        trial: Trial::default(),
        upgrade: Upgrade {
            minimum: 1000,
            surplus: 1000,
        },
        dependencies: Vec::new(),
        restarts: Restarts::default(),
        priority: None,
        ..spec(rng)
    }
}

/// Writes a small service whose instances exit every few seconds.
pub(super) fn frail_service(rng: &mut Prng) -> ServicesCommand {
    let mut task = template(rng, Duration::from_secs(4));
    task.resources = Resources::scalar_of("cpus", Amount(10));
    let spec = ServiceSpec {
        instances: 3,
        task,
        kind: ServiceKind::Counted,
        trial: Trial::default(),
        dependencies: Vec::new(),
        restarts: Restarts {
            offline: any(rng, [Offline::Keep, Offline::Restart]),
            ..Restarts::default()
        },
        priority: None,
        ..spec(rng)
    };
    ServicesCommand::Change {
        changes: vec![ServiceChange {
            service: ServiceId::new("/frail").expect("it is a path"),
            known: None,
            wanted: Wanted::Spec(Box::new(spec)),
        }],
        groups: Vec::new(),
        others: Others::Cancel,
    }
}

/// The next definition. A new service may be a pod, have a volume, or both. An existing one keeps
/// those properties.
fn spec_after(rng: &mut Prng, old: Option<&ServiceSpec>) -> ServiceSpec {
    let (mut spec, kind) = (spec(rng), rng.below(10));
    let is_pod = old.map_or(kind < 2, ServiceSpec::is_pod);
    if is_pod {
        spec = as_pod(spec, [container_task(rng), container_task(rng)]);
    }
    let is_resident = old.map_or((1..4).contains(&kind), ServiceSpec::is_resident);
    if is_resident {
        spec = with_volume(spec);
        if let Some(old) = old {
            spec.task.resources = old.task.resources.clone();
            spec.pod = old.pod.clone();
        }
    }
    spec
}

/// Turns a service into a pod of these two tasks.
pub(super) fn as_pod(mut spec: ServiceSpec, tasks: [TaskTemplate; 2]) -> ServiceSpec {
    let overhead = Resources::scalar_of("cpus", Amount(10));
    spec.task.resources = overhead.clone();
    let mut containers = Vec::new();
    for (name, task) in ["one", "two"].into_iter().zip(tasks) {
        let sum = spec.task.resources.add(&task.resources);
        sum.expect("amounts add up");
        containers.push(Container {
            name: Arc::from(name),
            task,
            ports: 0,
            health: None,
            check: None,
            demands: Vec::new(),
        });
    }
    spec.pod = Some(Box::new(Pod {
        containers,
        overhead,
    }));
    spec
}

/// Adds a sidecar and a readiness check to a service, or removes them.
pub(super) fn toggle_sidecar(mut spec: ServiceSpec) -> ServiceSpec {
    if let Some(mut pod) = spec.pod.take() {
        let main = pod.containers.remove(0);
        spec.task.resources = main.task.resources;
        (spec.health, spec.readiness) = (Vec::from_iter(main.health), None);
        return spec;
    }
    let tasks = [spec.task.clone(), spec.task.clone()];
    let (mut spec, second) = (as_pod(spec, tasks), Duration::from_secs(1));
    let main = &mut spec.pod.as_mut().expect("it is a pod").containers[0];
    (main.ports, main.health) = (spec.ports.len() as u16, spec.health.pop());
    spec.readiness = Some(Readiness {
        probe: ServiceProbe::Http {
            port: ProbePort::Number(80),
            path: Arc::from("/ready"),
        },
        pace: Pace {
            delay: second,
            interval: 2 * second,
            timeout: second,
        },
        statuses: vec![200],
    });
    spec
}

/// Gives a service a persistent volume, and the settings that the APIs require with one.
pub(super) fn with_volume(mut spec: ServiceSpec) -> ServiceSpec {
    spec.holding = Holding {
        role: Role::new("data").expect("it is a role"),
        accepts: Accepts::Both,
        volumes: vec![KeptVolume {
            path: Arc::from("data"),
            size: Amount(64_000),
        }],
    };
    spec.kind = ServiceKind::Counted;
    spec.upgrade.surplus = 0;
    spec.unreachable = Unreachable::Wait;
    spec
}

fn container_task(rng: &mut Prng) -> TaskTemplate {
    let runs = Duration::from_secs(if rng.chance(200) { 3 } else { 10_000 });
    template(rng, runs)
}

fn restarts(rng: &mut Prng) -> Restarts {
    let limit = rng.chance(200).then(|| Attempts {
        failures: 1 + rng.below(3) as u32,
        within: Duration::from_secs(60),
    });
    Restarts {
        finished: any(rng, [Finished::Again, Finished::Again, Finished::Done]),
        offline: any(rng, [Offline::Wait, Offline::Keep, Offline::Restart]),
        limit,
    }
}

fn scaling(rng: &mut Prng) -> Scaling {
    Scaling {
        least: 1,
        most: 1 + rng.below(5) as u32,
        measures: vec![Measure::Cpu(500)],
        window: Duration::from_secs(rng.below(3)),
        tolerance: 100,
        pace: 1000,
    }
}

/// A usage measurement of an autoscaled service, as the leader would commit it. It need not be
/// accurate.
fn measured(rng: &mut Prng, services: &Services) -> Option<ServicesCommand> {
    let (_, row, _) = services
        .definitions
        .autoscaled()
        .find(|(_, row, _)| !super::whole::autoscaler::has_load(row))?;
    let least = rng.below(6_000);
    let need = Measured::Need {
        least,
        most: least + rng.below(1_000),
    };
    Some(ServicesCommand::Measured(vec![Measurement {
        service: row.number,
        version: row.version,
        measured: vec![need],
    }]))
}

fn trial(rng: &mut Prng) -> Trial {
    let seconds = |rng: &mut Prng| Duration::from_secs(rng.below(20));
    Trial {
        failures: rng.chance(300).then(|| rng.below(3) as u32),
        limit: rng.chance(200).then(|| seconds(rng)),
        watch: match rng.chance(300) {
            true => seconds(rng),
            false => Duration::ZERO,
        },
        verdict: match rng.chance(500) {
            true => Verdict::Undo,
            false => Verdict::Pause,
        },
        stops: match rng.chance(200) {
            true => vec![Share::Count(1), Share::Part(500)],
            false => Vec::new(),
        },
        batch: rng.chance(200).then_some(Share::Count(2)),
    }
}

/// The next command for services. At the end, it removes them.
pub(super) fn of_services(
    rng: &mut Prng,
    services: &Services,
    calm: bool,
) -> Option<ServicesCommand> {
    let row = |id: &ServiceId| services.service(id).map(|row| row.version);
    let change = |service: ServiceId, wanted| {
        let known = row(&service);
        ServicesCommand::Change {
            changes: vec![ServiceChange {
                service,
                known,
                wanted,
            }],
            groups: Vec::new(),
            others: Others::Cancel,
        }
    };
    if calm {
        let (id, _) = services.services().next()?;
        return Some(change(id.clone(), Wanted::Nothing));
    }
    let id = SERVICES[rng.below(SERVICES.len() as u64) as usize];
    let id = ServiceId::new(id).expect("it is a path");
    let there = services.service(&id).map(|row| row.number);
    if rng.chance(300)
        && let Some(command) = measured(rng, services)
    {
        return Some(command);
    }
    Some(match (rng.below(9), there) {
        (0, Some(_)) => change(id, Wanted::Nothing),
        (1, Some(_)) => change(id, Wanted::Restart),
        (2, Some(number)) => {
            let all = services.instances_of(number).map(|(one, _)| one);
            let some: Vec<InstanceId> = all.filter(|_| rng.chance(500)).collect();
            let scale = if rng.chance(500) {
                Scale::Down
            } else {
                Scale::Keep
            };
            ServicesCommand::Kill {
                instances: some,
                scale,
            }
        }
        (3, _) => {
            let (deployment, _) = services.deployments().next()?;
            let how = if rng.chance(500) {
                Cancel::Revert
            } else {
                Cancel::Stop
            };
            ServicesCommand::Cancel { deployment, how }
        }
        (4, _) => {
            let (deployment, _) = services.deployments().next()?;
            let how = if rng.chance(700) {
                Steer::Resume
            } else {
                Steer::Pause
            };
            ServicesCommand::Steer { deployment, how }
        }
        (_, _) => {
            let old = services.service(&id).map(|row| &*row.spec);
            change(id, Wanted::Spec(Box::new(spec_after(rng, old))))
        }
    })
}

/// The next command for jobs. At the end, it removes them.
pub(super) fn of_jobs(
    rng: &mut Prng,
    jobs: &Jobs,
    wall: Timestamp,
    calm: bool,
) -> Option<JobsCommand> {
    if calm {
        let (name, _) = jobs.jobs().next()?;
        return Some(JobsCommand::Remove(name.clone()));
    }
    let name = JOBS[rng.below(JOBS.len() as u64) as usize];
    let job = JobName::new(name).expect("it is a name");
    let is_there = jobs.job(&job).is_some();
    let switch = any(rng, [Switch::Off, Switch::On]);
    Some(match rng.below(12) {
        8 => JobsCommand::Pause(switch),
        9 if is_there => JobsCommand::Turn { job, switch },
        10 if is_there => {
            let times = (1..4).map(|at| Timestamp::from_nanos(wall.as_nanos() - at));
            let times = times.collect();
            JobsCommand::Backfill { job, times }
        }
        11 => JobsCommand::Runs(RunOrder::Drop(jobs.waiting().collect())),
        0 if is_there => JobsCommand::Remove(job),
        1 if is_there => JobsCommand::Stop(job),
        2 if is_there => JobsCommand::Succeed(job),
        3 if is_there => {
            let arguments = None;
            JobsCommand::Start { job, arguments }
        }
        _ => {
            let spec = job_spec(rng, jobs, &job, wall);
            let mode = any(rng, [WriteMode::Replace, WriteMode::Apply]);
            let mut write = JobWrite::new(job, spec, Past::default(), mode, wall);
            if rng.chance(250) {
                let role = Role::new(any(rng, ["batch", "data"])).expect("it is a role");
                write.demands.push(shoal_api::task::Demand::Role(role));
            }
            JobsCommand::Write(Box::new(write))
        }
    })
}

pub(super) fn any<T: Copy, const N: usize>(rng: &mut Prng, of: [T; N]) -> T {
    of[rng.below(N as u64) as usize]
}

/// A random job. Few have a local job as a parent, because the ledger refuses that.
fn job_spec(rng: &mut Prng, jobs: &Jobs, job: &JobName, wall: Timestamp) -> JobSpec {
    let parents = jobs
        .jobs()
        .filter(|(_, row)| row.spec.delivery != Delivery::Local || rng.chance(20));
    let parents = parents.map(|(name, _)| name.clone());
    let parents: Vec<JobName> = parents.filter(|parent| parent != job).collect();
    let trigger = match !parents.is_empty() && rng.chance(300) {
        true => Trigger::Parents(parents),
        false => {
            let past = Timestamp::from_nanos(wall.as_nanos() - rng.below(20_000_000_000) as i64);
            let schedule = Schedule {
                first: any(
                    rng,
                    [Schedule::empty_start(wall), Schedule::written_start(past)],
                ),
                times: rng.chance(300).then(|| rng.below(4) as u32),
                zone: Arc::from("Europe/Berlin"),
                step: Step::Period {
                    months: 0,
                    days: 0,
                    nanos: (500 + rng.below(9_000)) * 1_000_000,
                },
                clocks: Clocks::default(),
            };
            Trigger::Schedule(schedule)
        }
    };
    let runs = Duration::from_millis(rng.below(3_000));
    JobSpec {
        task: template(rng, runs),
        trigger,
        retries: rng.below(3) as u32,
        retry_wait: Backoff {
            first: Duration::from_secs(1),
            factor: 2000,
            most: Duration::from_secs(3),
        },
        lateness: rng
            .chance(500)
            .then(|| Duration::from_secs(any(rng, [2, 30]))),
        catch_up: any(rng, [CatchUp::None, CatchUp::Last, CatchUp::All]),
        overlap: any(
            rng,
            [
                Overlap::Skip,
                Overlap::Queue,
                Overlap::Replace,
                Overlap::Allow,
            ],
        ),
        delivery: any(
            rng,
            [Delivery::Once, Delivery::AtMostOnce, Delivery::AtLeastOnce],
        ),
        limit: None,
        failure: Failure::Soft,
        urgency: match rng.chance(300) {
            true => Urgency::High,
            false => Urgency::Normal,
        },
        switch: Switch::On,
        news: News::ALL.to_vec(),
        definition: Bytes::new(),
        decoded: Default::default(),
        completion: Completion::Task,
        untrusted_clock: shoal_api::job::UntrustedClock::Run,
        kept_uris: Vec::new(),
        secrets: Vec::new(),
    }
}
