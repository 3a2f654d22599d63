//! A service that keeps its writable layer, and whose updates carry data over to a named volume.

use shoal_api::container::Setting;
use shoal_api::named::mounts_mut;
use shoal_api::task::Demand;
use shoal_api::{Amount, Resources, ServiceId};
use shoal_builtin::services::Wanted;
use shoal_master::Request;

use super::volumes::with_named;
use super::{Feature, Phase};
use crate::cluster::Cluster;
use crate::cluster::builtin::steady_service;
use crate::cluster::services::change;

impl Cluster {
    /// The next request of the service's owner.
    pub(super) fn operate_layers(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || !state.level().supports(shoal_api::Feature::DockerRules)
        {
            return None;
        }
        let (rng, id) = (&mut whole.rng, ServiceId::new("/blog").ok()?);
        let (mut spec, row) = (steady_service(rng, 1), state.services.service(&id));
        spec.task.resources = Resources::scalar_of("cpus", Amount(10));
        spec.trial.failures = Some(0);
        spec.demands.push(Demand::Container(vec![
            Setting::ImageEnvironment,
            Setting::DockerRules,
        ]));
        if row.is_some_and(|it| !it.spec.has_volumes()) {
            spec = with_named(spec, "/uploads");
            mounts_mut(&mut spec.demands)[0].at = "/uploads".into();
        }
        let wanted = match row.is_some() && rng.chance(250) {
            true => Wanted::Restart,
            false => Wanted::Spec(Box::new(spec)),
        };
        (row.is_none() || rng.chance(150))
            .then(|| Request::ChangeServices(change(&id, row, wanted)))
    }
}
