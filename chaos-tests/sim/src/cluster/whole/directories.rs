//! Services with host directories, of which one stays on its agent. Both are removed and created again.

use std::time::Duration;

use shoal_api::isolation::{Mount, Mounted};
use shoal_api::task::Demand;
use shoal_api::{Amount, Resources, ServiceId};
use shoal_builtin::services::Wanted;
use shoal_master::Request;

use super::{Feature, Phase};
use crate::cluster::Cluster;
use crate::cluster::builtin::{any, steady_service, template};
use crate::cluster::services::change;
use crate::invariants::directories_keep_their_service::SERVICE;

impl Cluster {
    /// Creates, updates or removes one of the two.
    pub(super) fn operate_directories(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || !state.level().supports(shoal_api::Feature::HostDirectories)
        {
            return None;
        }
        let rng = &mut whole.rng;
        let path = any(rng, [SERVICE, "/scratch"]);
        let id = ServiceId::new(path).ok()?;
        let (mut spec, row) = (steady_service(rng, 1), state.services.service(&id));
        spec.task = template(rng, Duration::from_secs(10_000));
        spec.task.resources = Resources::scalar_of("cpus", Amount(10));
        spec.demands.push(Demand::Mounts(vec![Mounted {
            at: "/data".into(),
            read_only: false,
            what: Mount::Host(format!("/srv{path}").into()),
        }]));
        if path == SERVICE {
            spec.definition = r#"{"workload":{"service":{"stay_on_agent":true}}}"#.into();
        }
        let wanted = match row.is_some() && rng.chance(300) {
            true => Wanted::Nothing,
            false => Wanted::Spec(Box::new(spec)),
        };
        (row.is_none() || rng.chance(300))
            .then(|| Request::ChangeServices(change(&id, row, wanted)))
    }
}
