//! A service whose volume begins when one of its tasks writes to a provisional copy.

use shoal_api::container::Setting;
use shoal_api::named::NamedMount;
use shoal_api::seed::Seed;
use shoal_api::task::Demand;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_api::{Amount, Resources, ServiceId};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::Wanted;
use shoal_master::{Request, State};

use super::{Feature, Phase};
use crate::cluster::Cluster;
use crate::cluster::builtin::steady_service;
use crate::cluster::services::change;

const VOLUME: &str = "/settings";

/// The reports that the agents would send if their tasks wrote to their provisional copies.
fn writes(state: &State) -> Vec<ServicesCommand> {
    let tasks = state.offers.tasks().filter(|it| it.row.holds());
    let all = tasks.filter_map(|task| {
        let (agent, spec) = (task.row.assignment.agent, &task.row.assignment.spec);
        let mount = spec
            .named_volumes()
            .iter()
            .find(|it| spec.is_provisional(it))?;
        let owner = VolumeOwner {
            service: VOLUME.to_owned(),
            ..VolumeOwner::default()
        };
        let terms = mount.terms().into();
        let volume = OwnedVolume { terms, owner };
        Some(ServicesCommand::VolumeWritten { agent, volume })
    });
    all.collect()
}

impl Cluster {
    /// The next request of the service's owner, or the report of a write.
    pub(super) fn operate_seeds(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || !whole.features.has(Feature::Volumes)
            || !state.level().supports(shoal_api::Feature::SeededVolumes)
        {
            return None;
        }
        let (rng, id) = (&mut whole.rng, ServiceId::new("/panel").ok()?);
        if let Some(write) = writes(state).into_iter().find(|_| rng.chance(80)) {
            return Some(Request::ChangeServices(write));
        }
        let (mut spec, row) = (steady_service(rng, 1), state.services.service(&id));
        spec.task.resources = Resources::scalar_of("cpus", Amount(10));
        spec.demands
            .push(Demand::Container(vec![Setting::Seed(Seed {
                mount: NamedMount {
                    name: VOLUME.into(),
                    at: VOLUME.into(),
                    read_only: false,
                    no_copy: true,
                    created: 0,
                },
                files: "files-0".into(),
                is_provisional: false,
            })]));
        let wanted = Wanted::Spec(Box::new(spec));
        (row.is_none() || rng.chance(150))
            .then(|| Request::ChangeServices(change(&id, row, wanted)))
    }
}
