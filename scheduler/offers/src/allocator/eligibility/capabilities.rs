//! The framework capabilities that restrict which agents and resources a client is offered.

use shoal_api::job::FRAMEWORK_ID as JOBS;
use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::{Capability, FrameworkId, FrameworkInfo, Resources, Role};

use crate::allocator::bitset::Bitset;

const SITE_AWARE: [&str; 4] = ["shoal-services", "shoal-runs", JOBS, PINS_FRAMEWORK];

/// The clients that have each capability. Source: Mesos.
#[derive(Clone, Debug, Default)]
pub(crate) struct Capabilities {
    gpus: Bitset,
    shared: Bitset,
    revocable: Bitset,
    refined: Bitset,
    regions: Bitset,
    sites: Bitset,
}

impl Capabilities {
    /// Sets a client's capabilities. `info` is `None` while its framework is disconnected.
    pub(crate) fn set(&mut self, client: u32, id: &FrameworkId, info: Option<&FrameworkInfo>) {
        self.sites.set(client, SITE_AWARE.contains(&id.as_str()));
        let sets = [
            (&mut self.gpus, Capability::GpuResources),
            (&mut self.shared, Capability::SharedResources),
            (&mut self.revocable, Capability::RevocableResources),
            (&mut self.refined, Capability::ReservationRefinement),
            (&mut self.regions, Capability::RegionAware),
        ];
        for (clients, capability) in sets {
            clients.set(client, info.is_some_and(|info| info.can(capability)));
        }
    }

    /// Clients that may be offered agents with GPUs.
    pub(crate) fn of_gpus(&self) -> &Bitset {
        &self.gpus
    }

    /// Clients that may be offered agents in other regions.
    pub(crate) fn of_regions(&self) -> &Bitset {
        &self.regions
    }

    /// Clients that may be offered confined agents: the built-in frameworks whose work can name a site.
    pub(crate) fn of_sites(&self) -> &Bitset {
        &self.sites
    }

    /// The part of `free` that the client's role and capabilities allow.
    pub(crate) fn part(&self, client: u32, role: &Role, free: &Resources) -> Resources {
        free.filter(|resource| match &resource.terms {
            None => true,
            Some(terms) => {
                terms.is_for(role)
                    && (!terms.shared || self.shared.contains(client))
                    && (!terms.revocable || self.revocable.contains(client))
                    && (terms.reservations.len() < 2 || self.refined.contains(client))
            }
        })
    }
}
