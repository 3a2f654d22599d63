//! A sharded service and a batch, which scale down from the highest index and count failures for each index.

use std::time::Duration;

use shoal_api::policy::{Attempts, Finished};
use shoal_api::supervision::Rule;
use shoal_api::task::Demand;
use shoal_api::{Amount, Resources, ServiceId, ServiceSpec};
use shoal_builtin::services::Wanted;
use shoal_master::Request;

use super::{Feature, Phase};
use crate::cluster::Cluster;
use crate::cluster::builtin::{any, steady_service, template};
use crate::cluster::services::change;

impl Cluster {
    /// Creates, updates or scales one of the two.
    pub(super) fn operate_shards(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || !state.level().supports(shoal_api::Feature::Shards)
        {
            return None;
        }
        let rng = &mut whole.rng;
        let (path, seconds) = any(rng, [("/shards", 15), ("/batch", 2)]);
        let id = ServiceId::new(path).ok()?;
        let (mut spec, row) = (steady_service(rng, 0), state.services.service(&id));
        spec.task = template(rng, Duration::from_secs(seconds));
        spec.task.resources = Resources::scalar_of("cpus", Amount(10));
        spec.demands
            .extend([Rule::HighestIndex, Rule::PerIndex].map(Demand::from));
        spec.restarts.limit = Some(Attempts {
            failures: 2,
            within: Duration::from_secs(60),
        });
        if path == "/batch" {
            spec.restarts.finished = Finished::Done;
            spec.demands
                .extend([Rule::Oneshot, Rule::StaysFinished].map(Demand::from));
        }
        if let Some(row) = row.filter(|it| it.spec.config == spec.config || rng.chance(500)) {
            spec = ServiceSpec::clone(&row.spec);
        }
        spec.instances = 1 + rng.below(4) as u32;
        let update = change(&id, row, Wanted::Kept(Box::new(spec)));
        (row.is_none() || rng.chance(200)).then_some(Request::ChangeServices(update))
    }
}
