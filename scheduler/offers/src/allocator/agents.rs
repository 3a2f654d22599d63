//! The agents as the allocator remembers them, each in a slot of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{AgentId, AgentInfo, Amount, Resources};

use super::limits::{MIN_CPUS, MIN_MEM};
use super::share::Scalars;
use super::view::AgentView;

/// One agent.
#[derive(Clone, Debug)]
pub(super) struct Agent {
    pub(super) id: AgentId,
    pub(super) info: Arc<AgentInfo>,
    pub(super) connected: bool,
    /// What it adds to the totals. It stands elsewhere, as no pass reads it: the less an agent takes, the more
    /// of them are at hand.
    pub(super) counted: Box<Scalars>,
    /// Empty while a plan has given it away.
    pub(super) free: Resources,
    pub(super) free_scalars: Scalars,
    /// Whether what the ledger says is free is worth an offer by the rule for all.
    pub(super) is_offerable: bool,
    pub(super) has_gpus: bool,
    /// Whether it is in another region than the leader.
    pub(super) is_remote: bool,
    /// Whether it receives only work that names its site.
    pub(super) is_confined: bool,
    /// Whether anybody may have all that is free.
    pub(super) is_plain: bool,
    /// Of what is free neither reserved nor to be taken back, if that is not all.
    pub(super) unreserved_part: Option<Box<Scalars>>,
    /// Of a plan that is not settled.
    pub(super) promised: Option<Promise>,
}

impl Agent {
    /// Of what is free neither reserved nor to be taken back.
    pub(super) fn unreserved(&self) -> &Scalars {
        self.unreserved_part
            .as_deref()
            .unwrap_or(&self.free_scalars)
    }

    /// What of that counts as free for guarantees: nothing while it cannot be offered, without what is promised.
    pub(super) fn headroom(&self) -> Scalars {
        if !self.connected {
            return Scalars::default();
        }
        match &self.promised {
            None => *self.unreserved(),
            Some(promise) => self.unreserved().less(promise.unreserved()),
        }
    }
}

/// What a plan gives away that the ledger has not answered to.
#[derive(Clone, Debug)]
pub(super) struct Promise {
    pub(super) client: u32,
    pub(super) all: Scalars,
    /// Of that neither reserved nor to be taken back, if that is not all.
    pub(super) unreserved_part: Option<Box<Scalars>>,
}

impl Promise {
    /// What of it is neither reserved nor to be taken back.
    pub(super) fn unreserved(&self) -> &Scalars {
        self.unreserved_part.as_deref().unwrap_or(&self.all)
    }
}

/// Whether resources are worth an offer. Source: Mesos, `--min_allocatable_resources`.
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

    /// What each agent is, by slot.
    pub(super) fn infos(&self) -> impl Iterator<Item = (u32, &AgentInfo)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(slot, agent)| Some((slot as u32, &*agent.as_ref()?.info)))
    }

    /// A slot for an agent that has none.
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
            promised: None,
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
