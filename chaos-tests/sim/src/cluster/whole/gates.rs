//! A service whose deployments wait for a download and a job. Both can fail. Also a chain of services that start and
//! stop in order.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::{Delivery, JobName, Trigger};
use shoal_api::supervision::Rule;
use shoal_api::task::Uri;
use shoal_api::{Amount, Prng, Resources, ServiceId, Timestamp};
use shoal_builtin::extension::WORKLOAD_PREFIX;
use shoal_builtin::jobs::{JobWrite, Past, WriteMode};
use shoal_builtin::services::{Others, ServiceChange, Services, Wanted};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_master::Request;

use super::{Feature, Phase};
use crate::cluster::builtin::{steady_service, template, toggle_sidecar};
use crate::cluster::operator::DESK;
use crate::cluster::services::change;
use crate::cluster::{Cluster, alone};

impl Cluster {
    /// The next request of the service's owner.
    pub(super) fn operate_gates(&mut self) -> Option<Request> {
        let (whole, state, time) = (self.whole.as_mut()?, &self.newest.1, self.queue.now());
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || !state.level().supports(shoal_api::Feature::Prefetch)
        {
            return None;
        }
        let (rng, now) = (&mut whole.rng, self.hosts.calendar(DESK, time));
        if state.level().supports(shoal_api::Feature::DependencyOrder) && rng.chance(100) {
            return Some(chain(rng, &state.services));
        }
        let (id, job) = (
            ServiceId::new("/gated").ok()?,
            JobName::new("migrate").ok()?,
        );
        if state.jobs.job(&job).is_none() || rng.chance(50) {
            return Some(migration(rng, job, now));
        }
        let mut spec = steady_service(rng, 1);
        spec.task.resources = Resources::scalar_of("cpus", Amount(10));
        spec.task.uris.push(Uri {
            value: Arc::from("http://files.test/app"),
            file: Arc::from("app"),
            executable: true,
            extract: false,
        });
        spec.definition = format!(r#"{WORKLOAD_PREFIX}{{"service":{{}}}}}}"#).into();
        spec.dependencies.push(Arc::from("/migrate"));
        (spec.upgrade.minimum, spec.trial.failures) = (0, Some(0));
        let row = state.services.service(&id);
        let update = change(&id, row, Wanted::Spec(Box::new(spec)));
        (row.is_none() || rng.chance(150)).then_some(Request::ChangeServices(update))
    }
}

/// Creates, updates or removes three services. The second needs the start of the first, and the third needs both.
/// Sometimes the second exits before the first is ready.
fn chain(rng: &mut Prng, services: &Services) -> Request {
    let paths = ["/first", "/second", "/third"].map(Arc::<str>::from);
    let (removes, is_slow) = (rng.chance(400), rng.chance(400));
    let changes = paths.iter().enumerate().map(|(at, path)| {
        let service = ServiceId::new(path).expect("it is a path");
        let known = services.service(&service).map(|it| it.version);
        let mut spec = steady_service(rng, 1);
        spec.task.resources = Resources::scalar_of("cpus", Amount(10));
        if is_slow && at == 0 {
            spec.readiness = toggle_sidecar(spec.clone()).readiness;
            spec.readiness
                .iter_mut()
                .for_each(|it| it.pace.delay = Duration::from_secs(20));
        } else if is_slow && at == 1 {
            spec.task.command = template(rng, Duration::from_secs(1)).command;
        }
        spec.dependencies = paths[..at].to_vec();
        spec.demands
            .push(Rule::Ordered(paths[..at.min(1)].to_vec()).into());
        let wanted = match removes && known.is_some() {
            true => Wanted::Nothing,
            false => Wanted::Spec(Box::new(spec)),
        };
        ServiceChange {
            service,
            known,
            wanted,
        }
    });
    Request::ChangeServices(ServicesCommand::Change {
        changes: changes.collect(),
        groups: Vec::new(),
        others: Others::Cancel,
    })
}

fn migration(rng: &mut Prng, job: JobName, now: Timestamp) -> Request {
    let mut trigger = alone::trigger(now, Duration::from_secs(30));
    if let Trigger::Schedule(schedule) = &mut trigger {
        schedule.times = Some(0);
    }
    let mut spec = alone::spec(rng, trigger);
    spec.delivery = Delivery::Once;
    spec.task.resources = Resources::scalar_of("cpus", Amount(10));
    let write = JobWrite::new(job, spec, Past::default(), WriteMode::Apply, now);
    Request::ChangeJobs(JobsCommand::Write(Box::new(write)))
}
