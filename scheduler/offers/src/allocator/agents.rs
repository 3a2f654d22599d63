//! The allocator's cache of agents, indexed by slot.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{AgentId, AgentInfo, Amount, Resources};

use super::drf::share::Scalars;
use super::limits::{MIN_CPUS, MIN_MEM};
use super::view::AgentView;

#[derive(Clone, Debug)]
pub(super) struct Agent {
    pub(super) id: AgentId,
    pub(super) info: Arc<AgentInfo>,
    pub(super) connected: bool,
    /// Its contribution to the cluster totals. Boxed because no pass reads it, so more agents fit in the CPU cache.
    pub(super) counted: Box<Scalars>,
    /// May be empty while an offer is pending.
    pub(super) free: Resources,
    pub(super) free_scalars: Scalars,
    /// Whether the ledger's free resources meet the default minimum for an offer.
    pub(super) is_offerable: bool,
    pub(super) has_gpus: bool,
    /// Whether it is in another region than the leader.
    pub(super) is_remote: bool,
    /// Whether it receives only work that names its site.
    pub(super) is_confined: bool,
    /// Whether the free resources have no terms, so that any client can use all of them.
    pub(super) is_plain: bool,
    /// The unreserved, non-revocable part of `free_scalars`; `None` if that is all of it.
    pub(super) unreserved_part: Option<Box<Scalars>>,
    pub(super) pending: Option<PendingOffer>,
}

impl Agent {
    /// The free resources that are neither reserved nor revocable.
    pub(super) fn unreserved(&self) -> &Scalars {
        self.unreserved_part
            .as_deref()
            .unwrap_or(&self.free_scalars)
    }

    /// Its contribution to the quota headroom: zero unless it can be offered, and excluding a pending offer.
    pub(super) fn headroom(&self) -> Scalars {
        if !self.connected {
            return Scalars::default();
        }
        match &self.pending {
            None => *self.unreserved(),
            Some(offer) => self.unreserved().less(offer.unreserved()),
        }
    }
}

/// An offer that is planned but not yet applied by the ledger.
#[derive(Clone, Debug)]
pub(super) struct PendingOffer {
    pub(super) client: u32,
    pub(super) all: Scalars,
    /// The unreserved, non-revocable part of `all`; `None` if that is all of it.
    pub(super) unreserved_part: Option<Box<Scalars>>,
}

impl PendingOffer {
    /// The part that is neither reserved nor revocable.
    pub(super) fn unreserved(&self) -> &Scalars {
        self.unreserved_part.as_deref().unwrap_or(&self.all)
    }
}

/// Whether resources meet the default minimum for an offer. Source: Mesos, `--min_allocatable_resources`.
pub(super) fn is_offerable(resources: &Resources) -> bool {
    resources.scalar("cpus") >= Amount(MIN_CPUS) || resources.scalar("mem") >= Amount(MIN_MEM)
}

/// Whether an agent is known to be in another region.
pub(super) fn is_remote(region: Option<&str>, agent: &AgentInfo) -> bool {
    let both = region.zip(agent.domain());
    both.is_some_and(|(region, domain)| *domain.region != *region)
}

/// All agents by slot.
#[derive(Clone, Debug, Default)]
pub(super) struct Agents {
    slots: Vec<Option<Agent>>,
    free: Vec<u32>,
    by_id: BTreeMap<AgentId, u32>,
}

impl Agents {
    pub(super) fn find(&self, id: AgentId) -> Option<u32> {
        self.by_id.get(&id).copied()
    }

    pub(super) fn get(&self, slot: u32) -> Option<&Agent> {
        self.slots.get(slot as usize)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut Agent> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    /// All slots in use.
    pub(super) fn slots(&self) -> impl Iterator<Item = u32> + '_ {
        self.by_id.values().copied()
    }

    pub(super) fn infos(&self) -> impl Iterator<Item = (u32, &AgentInfo)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(slot, agent)| Some((slot as u32, &*agent.as_ref()?.info)))
    }

    /// Adds a new agent and returns its slot.
    pub(super) fn add(&mut self, id: AgentId, view: &AgentView<'_>) -> u32 {
        let agent = Agent {
            id,
            info: Arc::clone(view.info),
            connected: false,
            counted: Box::default(),
            free: Resources::new(),
            free_scalars: Scalars::default(),
            is_offerable: false,
            has_gpus: false,
            is_remote: false,
            is_confined: false,
            is_plain: true,
            unreserved_part: None,
            pending: None,
        };
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize] = Some(agent);
                slot
            }
            None => {
                self.slots.push(Some(agent));
                self.slots.len() as u32 - 1
            }
        };
        self.by_id.insert(id, slot);
        slot
    }

    pub(super) fn remove(&mut self, slot: u32) -> Agent {
        let agent = self.slots[slot as usize]
            .take()
            .expect("a slot in use has an agent");
        self.by_id.remove(&agent.id);
        self.free.push(slot);
        agent
    }
}
