//! Autoscaling: changes the instance count once metrics have recommended it for a whole stabilization window, and never
//! during a deployment of the service.
//!
//! It creates no deployment and no version, so it never blocks a user's change.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::scaling::Measured;
use shoal_api::{Instant, ServiceSpec, Timestamp};
use shoal_ledger::Row;

use crate::limits::SERVICE_INSTANCES;
use crate::services::{Consequence, Context, Services};

/// The metrics of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measurement {
    /// The number of the service.
    pub service: u64,
    /// The version that was measured. Apply ignores a measurement of any but the newest.
    pub version: Timestamp,
    /// One result for each metric of the scaling policy, in its order.
    pub measured: Vec<Measured>,
}

/// The autoscaling state of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleRow {
    pub last: Measurement,
    /// When `last` was applied.
    pub at: Timestamp,
    pub leaning: Option<Leaning>,
    /// The last change.
    pub changed: Option<Resized>,
}

/// A recommended instance count whose stabilization window has not passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaning {
    /// Since when all recommendations have had this direction.
    pub since: Instant,
    /// The recommendation in that time that is closest to the current count.
    pub to: u32,
}

/// A change of the instance count by the autoscaler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resized {
    pub from: u32,
    pub to: u32,
    pub at: Timestamp,
}

impl Row for ScaleRow {}

impl Services {
    /// The autoscaling state of a service. `None` before its first measurement.
    pub fn scale(&self, service: u64) -> Option<&ScaleRow> {
        self.scales.get(&service)
    }

    /// Records measurements, and scales the services whose stabilization window has passed.
    pub(crate) fn autoscale(
        &mut self,
        all: Vec<Measurement>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let running = self.deployments.running();
        let actions = running.flat_map(|(_, row)| row.steps.iter().flatten());
        let deployed: BTreeSet<u64> = actions.map(|action| action.number).collect();
        for one in all {
            let service = one.service;
            let row = self.numbered(service);
            let Some(row) = row.filter(|row| row.version == one.version) else {
                continue;
            };
            let Some(scaling) = row.spec.kind.scaling() else {
                continue;
            };
            let has = row.spec.instances;
            let is_settled = !deployed.contains(&service) && row.goal.configured == row.configured;
            let wanted = scaling.wanted(has, &one.measured).filter(|to| {
                // While instances are missing, the metrics of the others do not justify a scale-down.
                let may = *to > has || self.is_reached(row, now);
                has > 0 && is_settled && may && self.has_room(has, *to)
            });
            let before = self.scales.get(&service);
            let old = before.filter(|row| row.last.version == one.version);
            let old = old.and_then(|row| row.leaning);
            let leaning = wanted.map(|to| Leaning::of(old, has, to, now.time));
            let due = leaning
                .filter(|leaning| leaning.since + scaling.patience(has, leaning.to) <= now.time);
            let resized = due.map(|due| Resized {
                from: has,
                to: due.to,
                at: now.wall,
            });
            let row = ScaleRow {
                last: one,
                at: now.wall,
                leaning: leaning.filter(|_| due.is_none()),
                changed: resized.or(before.and_then(|row| row.changed)),
            };
            self.scales.insert(service, row);
            if let Some(resized) = resized {
                self.set_count(service, resized.to, now, out);
            }
        }
    }

    fn has_room(&self, has: u32, to: u32) -> bool {
        let more = u64::from(to.saturating_sub(has));
        self.instances.len() as u64 + more <= SERVICE_INSTANCES
    }

    /// Sets the instance count of a service without a deployment.
    pub(super) fn set_count(
        &mut self,
        service: u64,
        count: u32,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let Some((id, row)) = self.lookup(service) else {
            return;
        };
        let id = id.clone();
        let mut spec = ServiceSpec::clone(&row.spec);
        spec.instances = count;
        let spec = Arc::new(spec);
        self.definitions.update(&id, |row| {
            let goal = &mut row.goal;
            let kind = std::mem::discriminant(&spec.kind);
            if goal.instances > 0 && std::mem::discriminant(&goal.spec.kind) == kind {
                goal.instances = count;
            }
            if goal.spec.config == spec.config {
                goal.spec = Arc::clone(&spec);
            }
            row.spec = spec;
        });
        self.reconcile(service, now, out);
    }
}

impl Leaning {
    /// Merges the recommendation `to` for a service that has `has` instances.
    fn of(before: Option<Leaning>, has: u32, to: u32, now: Instant) -> Leaning {
        match before {
            Some(old) if to > has && old.to > has => Leaning {
                to: old.to.min(to),
                ..old
            },
            Some(old) if to < has && old.to < has => Leaning {
                to: old.to.max(to),
                ..old
            },
            Some(_) | None => Leaning { since: now, to },
        }
    }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use shoal_api::scaling::{Measure, Scaling};
    use shoal_api::service::ServiceKind;

    use super::*;
    use crate::services::tests::{World, id, spec};
    use crate::services::{Others, ServiceChange, ServicesCommand, Wanted};

    const INTERVAL: Duration = Duration::from_secs(10);

    fn scaled(instances: u32, config: u64) -> ServiceSpec {
        let scaling = Scaling {
            least: 2,
            most: 9,
            measures: vec![Measure::Cpu(500)],
            window: Duration::from_secs(60),
            tolerance: 100,
            pace: 1000,
        };
        ServiceSpec {
            kind: ServiceKind::Scaled(Arc::new(scaling)),
            ..spec(instances, config)
        }
    }

    fn set(world: &mut World, wanted: Wanted) {
        let known = world.services.service(&id("/web")).map(|row| row.version);
        let command = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: id("/web"),
                known,
                wanted,
            }],
            groups: Vec::new(),
            others: Others::Respect,
        };
        world.apply(command).unwrap();
    }

    fn count(world: &World) -> u32 {
        let row = world.services.service(&id("/web")).unwrap();
        assert_eq!(row.spec.instances, row.goal.instances);
        row.spec.instances
    }

    /// Recommends `instances` in `samples` measurements, and returns the resulting count.
    fn need(world: &mut World, instances: u64, samples: u32) -> u32 {
        for _ in 0..samples {
            world.pass(INTERVAL);
            let row = world.services.service(&id("/web")).unwrap();
            let need = instances * 1000;
            let measurement = Measurement {
                service: row.number,
                version: row.version,
                measured: vec![Measured::Need {
                    least: need,
                    most: need,
                }],
            };
            let command = ServicesCommand::Measured(vec![measurement]);
            world.apply(command).unwrap();
            world.place();
        }
        count(world)
    }

    #[test]
    fn a_service_scales_only_after_its_stabilization_window() {
        let mut world = World::new(4);
        set(&mut world, Wanted::Spec(Box::new(scaled(1, 1))));
        world.place();
        assert_eq!(count(&world), 2, "there is a floor");
        world.pass(INTERVAL);
        assert_eq!(need(&mut world, 3, 6), 2);
        assert_eq!(need(&mut world, 2, 1), 2, "the window restarts");
        assert_eq!(need(&mut world, 9, 6), 2);
        // After a whole window, it scales to the most conservative recommendation.
        assert_eq!(need(&mut world, 3, 1), 3);
        assert_eq!(need(&mut world, 9, 7), 6);
        assert_eq!(need(&mut world, 99, 7), 9, "there is a ceiling");
        assert_eq!(need(&mut world, 2, 30), 9, "down takes five times as long");
        assert_eq!(need(&mut world, 2, 1), 4);
        let row = world.services.service(&id("/web")).unwrap();
        let resized = world.services.scale(row.number).unwrap().changed.unwrap();
        assert_eq!((resized.from, resized.to), (9, 4));
        let versions = world.services.versions(&id("/web")).count();
        assert_eq!(versions, 1, "autoscaling creates no version");
    }

    #[test]
    fn an_autoscaled_count_survives_an_update() {
        let mut world = World::new(4);
        set(&mut world, Wanted::Spec(Box::new(scaled(2, 1))));
        world.place();
        world.pass(INTERVAL);
        assert_eq!(need(&mut world, 4, 7), 4);
        // It does not scale during a deployment.
        set(&mut world, Wanted::Kept(Box::new(scaled(2, 2))));
        assert_eq!(count(&world), 4);
        let row = world.services.service(&id("/web")).unwrap();
        let (service, version) = (row.number, row.version);
        for _ in 0..9 {
            world.pass(INTERVAL);
            let measured = vec![Measured::Need {
                least: 8_000,
                most: 8_000,
            }];
            let measurement = Measurement {
                service,
                version,
                measured,
            };
            let command = ServicesCommand::Measured(vec![measurement]);
            world.apply(command).unwrap();
        }
        assert!(world.services.scale(service).unwrap().leaning.is_none());
        while !world.place().is_empty() {}
        world.pass(INTERVAL);
        // An explicit count applies within the bounds, and 0 suspends the service.
        set(&mut world, Wanted::Spec(Box::new(scaled(3, 2))));
        assert_eq!(count(&world), 3);
        world.pass(INTERVAL);
        set(&mut world, Wanted::Spec(Box::new(scaled(0, 2))));
        world.pass(INTERVAL);
        assert_eq!(need(&mut world, 8, 9), 0);
        set(&mut world, Wanted::Kept(Box::new(scaled(50, 2))));
        assert_eq!(count(&world), 9);
        world.place();
        world.pass(INTERVAL);
        set(&mut world, Wanted::Nothing);
        assert!(world.services.scale(service).is_none());
    }
}
