//! Uploads of bundles, some of which a service uses. The others must be collected, and lost copies replaced.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use shoal_api::{AgentId, Bugs, ServiceId};
use shoal_builtin::services::Wanted;
use shoal_controllers::images::record::ImageRecord;
use shoal_controllers::images::{Effect, Images, Pulls, Report, candidates, users};
use shoal_controllers::limits::{IMAGE_COPIES, IMAGE_SWEEP};
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{Answer, Request, State};

use super::{Feature, Phase};
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::builtin::any;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::services::change;
use crate::invariants::Fact;
use crate::network::Host;

/// The service, and the name of the bundle that it runs as its image.
const SERVICE: &str = "/reap-images";
/// The interval of image collection. A run is too short for the real `IMAGE_SWEEP`.
const SWEEP: Duration = Duration::from_secs(8);
/// The longest time that a request to an agent takes.
const LATENCY: Duration = Duration::from_secs(2);

/// Simulated prefetches need no blobs.
#[derive(Debug)]
struct NoPulls;

impl Pulls for NoPulls {
    fn running(&self) -> Vec<(AgentId, String)> {
        Vec::new()
    }
}

/// The image controller. It uses the short [`SWEEP`] interval only in the world of the whole
/// system.
pub(in crate::cluster) fn controller(world: &Cluster) -> impl Simulated + use<> {
    Images::new(NoPulls, world.whole.as_ref().map_or(IMAGE_SWEEP, |_| SWEEP))
}

impl Simulated for Images<NoPulls> {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Report>) {
        match effect {
            Effect::Deliver(need, sources) => tasks.spawn(world, LATENCY, move |world| {
                world.count_effect("image deliveries");
                match sources.is_empty() || world.injects(200) {
                    true => Report::Failed(need),
                    false => Report::Delivered(need),
                }
            }),
            Effect::Retain(agent, ids) => {
                if let Some(before) = world
                    .whole
                    .as_ref()
                    .and_then(|it| it.image_rounds[tasks.host.0].as_ref())
                {
                    let fact = Fact::RetainsImages {
                        states: [before, &world.newest.1],
                        agent,
                        ids: &ids,
                    };
                    world.watch.tell(world.queue.now(), &fact);
                }
                tasks.spawn(world, LATENCY, move |world| {
                    Report::Swept(agent, (!world.injects(100)).then_some(ids.len()))
                });
            }
        }
    }

    fn requested(world: &mut Cluster, host: Host, request: &Request) {
        if let (Some(whole), Request::Read) = (&mut world.whole, request) {
            whole.image_rounds[host.0] = Some(world.newest.1.clone());
        }
    }

    fn inject(_: &mut Cluster, bug: Bug, answer: &mut Answer) {
        if let (Bug::ImageUsersIgnored, Answer::State(view)) = (bug, answer) {
            let (state, empty) = (Arc::make_mut(&mut view.state), State::new(Bugs::NONE));
            (state.services, state.offers) = (empty.services, empty.offers);
        }
    }
}

impl Cluster {
    /// Sometimes records an image or a bundle with one holder, and deploys the service's.
    pub(super) fn operate_images(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        let is_active = whole.phase == Phase::Operating && whole.features.has(Feature::Services);
        if !is_active
            || !state.level().supports(shoal_api::Feature::Bundles)
            || !whole.rng.chance(120)
        {
            return None;
        }
        let name = any(&mut whole.rng, [SERVICE, SERVICE, "/unused", "tool:1"]);
        let image = ImageRecord {
            name: name.to_owned(),
            id: format!("sha256:{:064x}", whole.rng.next_u64()),
            holders: vec![candidates(state).last()?.to_string()],
            is_bundle: name.starts_with('/'),
            ..ImageRecord::default()
        };
        let mut writes = Transaction::new(&state.records);
        writes.put(&format!("{:016x}", state.records.revision()), &image);
        let mut steps = vec![Step::Records(Proto(writes))];
        if name == SERVICE {
            let (id, image) = (
                ServiceId::new(name).ok()?,
                format!("shoal.internal/shop:1@{}", image.id),
            );
            let keys = json!({ "command": "1000000000 0 0", "cpus": 0.01, "memory": "32MiB", "image": image });
            let service = serde_json::from_value(keys).expect("it is a service");
            let stored =
                shoal_spec::store::service(name, &service, state.level()).expect("it is valid");
            steps.push(Step::Services(change(
                &id,
                state.services.service(&id),
                Wanted::Spec(Box::new(stored.spec)),
            )));
        }
        Some(Request::Batch(steps))
    }

    /// A bundle that is left although nothing uses any, or an image that lacks a copy.
    pub(super) fn unconverged_images(&self) -> Option<String> {
        let state = &self.newest.1;
        let (_, image) = state.records.list::<ImageRecord>().find(|(_, it)| {
            let copies = it
                .agents()
                .filter(|it| state.offers.agent(*it).is_some())
                .count();
            (it.is_bundle && users(state).is_empty()) || (1..IMAGE_COPIES).contains(&copies)
        })?;
        Some(format!("{image:?} is not collected, or not copied"))
    }
}
