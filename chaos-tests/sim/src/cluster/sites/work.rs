//! The services, jobs and lanes of sites, defined as the APIs would store them.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::Pace;
use shoal_api::job::{CatchUp, JobName, JobSpec, Overlap};
use shoal_api::lane::LaneSpec;
use shoal_api::policy::Offline;
use shoal_api::service::{
    Constraint, Field, ProbePort, Rule, ServiceHealth, ServicePort, ServiceProbe, TaskTemplate,
    Unreachable,
};
use shoal_api::site::{ATTRIBUTE, SitePolicy};
use shoal_api::task::Demand;
use shoal_api::{Amount, Prng, Resources, Role, ServiceSpec, Timestamp};
use shoal_builtin::jobs::{JobWrite, JobsCommand, Past, WriteMode};
use shoal_builtin::services::Wanted;
use shoal_lanes::LaneRecord;

use super::SECOND;
use crate::cluster::alone;
use crate::cluster::builtin::{any, steady_service};
use crate::cluster::processes::Script;

/// Where the instances of a service may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Anywhere, without a port or a health check.
    Worker,
    /// Anywhere, on a free port.
    DynamicPort,
    /// At most one per agent, because of its port.
    FixedPort,
    /// At most one per agent, because of a constraint.
    UniqueHostname,
    /// On a free port, and only under the lease of its site.
    Exclusive,
}

impl Shape {
    /// The request for a definition of this shape.
    pub(super) fn wanted(self, mut spec: ServiceSpec) -> Wanted {
        if self == Shape::Exclusive {
            super::exclusive::make_exclusive(&mut spec);
        }
        Wanted::Spec(Box::new(spec))
    }

    /// Random numbers of instances and standbys that fit a site of that size.
    pub(super) fn counts(self, rng: &mut Prng, members: usize) -> (u32, u32) {
        let (instances, standby) = match self {
            Shape::Exclusive => (1, rng.below(4).min(2)),
            Shape::Worker | Shape::DynamicPort => (1 + rng.below(3), rng.below(3)),
            Shape::FixedPort | Shape::UniqueHostname => {
                let instances = 1 + rng.below(members as u64 - 1);
                (instances, 1 + rng.below(members as u64 - instances))
            }
        };
        (instances as u32, standby as u32)
    }
}

pub(super) fn demand(site: &Arc<str>, standby: u32, takeover_after: Duration) -> Demand {
    Demand::Site(Arc::new(SitePolicy {
        site: Arc::clone(site),
        standby,
        takeover_after,
    }))
}

/// A small task that runs only in the site, and for that long.
fn task(site: &Arc<str>, runs: Duration, template: TaskTemplate) -> TaskTemplate {
    let script = Script {
        runs,
        code: 0,
        stubborn: false,
    };
    TaskTemplate {
        command: script.command(),
        resources: Resources::scalar_of("cpus", Amount(20)),
        constraints: vec![Constraint {
            field: Field::Attribute(Arc::from(ATTRIBUTE)),
            rule: Rule::Is(Arc::clone(site)),
        }],
        ..template
    }
}

pub(super) fn service(
    rng: &mut Prng,
    site: &Arc<str>,
    shape: Shape,
    (instances, standby): (u32, u32),
    takeover_after: Duration,
) -> ServiceSpec {
    let mut spec = steady_service(rng, instances);
    spec.task = task(site, 1_000_000 * SECOND, spec.task);
    spec.demands = vec![demand(site, standby, takeover_after)];
    spec.restarts.offline = Offline::Restart;
    // The APIs require an hour until the expunge. A shorter time lets a run reach it.
    spec.unreachable = Unreachable::Replace {
        inactive: 60 * SECOND,
        expunge: any(rng, [120 * SECOND, 3_600 * SECOND]),
    };
    if shape == Shape::UniqueHostname {
        spec.task.constraints.push(Constraint {
            field: Field::Hostname,
            rule: Rule::Unique,
        });
    }
    if shape != Shape::Worker {
        spec.ports = vec![ServicePort {
            port: 31_000,
            name: Some(Arc::from("http")),
            fixed: shape == Shape::FixedPort,
            mapping: None,
        }];
        spec.health = vec![ServiceHealth {
            probe: ServiceProbe::Tcp {
                port: ProbePort::Index(0),
            },
            host: Ipv4Addr::LOCALHOST.into(),
            pace: Pace {
                delay: SECOND,
                interval: 4 * SECOND,
                timeout: SECOND,
            },
            grace: 20 * SECOND,
            failures: 3,
        }];
    }
    spec
}

/// Creates a job that is due every `period` from `first` on.
pub(super) fn job(
    rng: &mut Prng,
    (site, name): (&Arc<str>, JobName),
    (first, period): (Timestamp, Duration),
    now: Timestamp,
) -> JobsCommand {
    let spec = alone::spec(rng, alone::trigger(first, period));
    let spec = JobSpec {
        task: task(site, SECOND, spec.task),
        lateness: any(rng, [None, Some(30 * SECOND)]),
        catch_up: any(rng, [CatchUp::None, CatchUp::Last]),
        overlap: Overlap::Skip,
        ..spec
    };
    let mut write = JobWrite::new(name, spec, Past::default(), WriteMode::Apply, now);
    write.demands = vec![demand(site, 0, 30 * SECOND)];
    JobsCommand::Write(Box::new(write))
}

/// A lane with slots on every agent of the site.
pub(super) fn lane(rng: &mut Prng, site: &Arc<str>, version: u64) -> LaneRecord {
    let spec = LaneSpec {
        slots: 2,
        task: task(site, SECOND, steady_service(rng, 1).task),
        is_command_fixed: false,
        demands: vec![demand(site, 0, 30 * SECOND)],
        role: Role::any(),
        timeout: 60 * SECOND,
    };
    LaneRecord::new(version, &spec, String::new())
}
