//! Named volumes, and updates that change sized ones.

use shoal_api::named::NamedMount;
use shoal_api::reservation::KeptVolume;
use shoal_api::service::Unreachable;
use shoal_api::task::Demand;
use shoal_api::{Amount, Prng, ServiceSpec};
use shoal_builtin::ServicesCommand;
use shoal_builtin::extension::WORKLOAD_PREFIX;
use shoal_master::Request;

use crate::cluster::Cluster;
use crate::cluster::builtin::any;

/// Mounts a named volume in every container of a service.
pub(in crate::cluster) fn with_named(mut spec: ServiceSpec, name: &str) -> ServiceSpec {
    let demand = Demand::NamedVolumes(vec![NamedMount {
        name: name.into(),
        at: "shared".into(),
        read_only: false,
        no_copy: false,
        created: 0,
    }]);
    match &mut spec.pod {
        Some(pod) => pod
            .containers
            .iter_mut()
            .for_each(|it| it.demands.push(demand.clone())),
        None => spec.demands.push(demand),
    }
    (spec.upgrade.surplus, spec.unreachable) = (0, Unreachable::Wait);
    spec
}

/// A native update that resizes the volumes of a service, and may add one in front of them.
pub(in crate::cluster) fn resize(rng: &mut Prng, spec: &mut ServiceSpec) {
    let volumes = &mut spec.holding.volumes;
    if volumes.len() == 1 && rng.chance(500) {
        volumes.insert(
            0,
            KeptVolume {
                path: "journal".into(),
                size: Amount(0),
            },
        );
    }
    for volume in volumes {
        volume.size = Amount(any(rng, [8_000, 16_000, 32_000]));
    }
    spec.definition = format!(r#"{WORKLOAD_PREFIX}{{"service":{{}}}}}}"#).into();
    spec.config += 1;
}

impl Cluster {
    /// Tries to remove some named volumes. The ledger must refuse that for those in use.
    pub(super) fn remove_volumes(&mut self) -> Vec<Request> {
        let all = self.newest.1.services.volumes.named.iter();
        let some = all.filter(|_| self.whole.as_mut().is_some_and(|it| it.rng.chance(100)));
        some.map(|(name, _)| {
            Request::ChangeServices(ServicesCommand::RemoveVolume(name.to_owned()))
        })
        .collect()
    }
}
