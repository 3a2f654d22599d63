//! Offers that are neither accepted, declined nor rescinded.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::Arc;

use shoal_api::offer::Offer;
use shoal_api::{AgentId, FrameworkId, OfferId, Resources};
use shoal_ledger::{Snapshot, SnapshotError, Sorted, Table};

use crate::limits;
use crate::model::{OfferRow, Refusal};
use crate::state::section::{OFFERS, VERSION};

/// Outstanding offers, indexed by agent and by framework. No offer is empty, and no id is reused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OutstandingOffers {
    rows: Table<OfferId, OfferRow>,
    index: Index,
}

impl Deref for OutstandingOffers {
    type Target = Table<OfferId, OfferRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl OutstandingOffers {
    pub(super) fn new() -> OutstandingOffers {
        OutstandingOffers {
            rows: Table::new(OFFERS),
            index: Index::default(),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<OutstandingOffers, SnapshotError> {
        let rows = Table::read(OFFERS, VERSION, snapshot)?;
        Ok(OutstandingOffers {
            index: Index::of(&rows),
            rows,
        })
    }

    pub(super) fn is_indexed(&self) -> bool {
        self.index == Index::of(&self.rows)
    }

    pub(crate) fn of_framework(&self, framework: &FrameworkId) -> impl Iterator<Item = &OfferRow> {
        let from = (framework.clone(), first_offer());
        let own = framework.clone();
        self.index
            .by_framework
            .range(from..)
            .take_while(move |((framework, _), ())| *framework == own)
            .map(|((_, id), ())| self.rows.get(id).expect("indexed offers exist"))
    }

    pub(crate) fn on_agent(&self, agent: AgentId) -> impl Iterator<Item = &OfferRow> {
        let ids = self.index.by_agent.get(&agent);
        ids.into_iter()
            .flatten()
            .map(|id| self.rows.get(id).expect("indexed offers exist"))
    }

    /// An offer, if it was made to this framework.
    pub(crate) fn owned(&self, framework: &FrameworkId, id: &OfferId) -> Option<&Offer> {
        Some(&self.rows.get(id)?.offer).filter(|offer| offer.framework == *framework)
    }

    pub(crate) fn insert(&mut self, row: OfferRow) {
        debug_assert!(!row.offer.resources.is_empty());
        self.index.add(&row.offer);
        self.rows.insert(row.offer.id, row);
    }

    pub(crate) fn remove(&mut self, id: OfferId) -> Option<OfferRow> {
        let row = self.rows.remove(&id)?;
        self.index.remove(&row.offer);
        Some(row)
    }

    /// Validates the offers of an ACCEPT: at least one, no duplicates, all outstanding, and all for this framework, one
    /// role and one agent. Returns Mesos's message for the first violation.
    pub(crate) fn validate(
        &self,
        framework: &FrameworkId,
        offers: &[Result<OfferId, Arc<str>>],
    ) -> Result<(), String> {
        let find = |id: &Result<OfferId, Arc<str>>| {
            let row = id.as_ref().ok().and_then(|id| self.rows.get(id))?;
            Some(&row.offer)
        };
        if let [one] = offers
            && find(one).is_some_and(|offer| offer.framework == *framework)
        {
            return Ok(());
        }
        if offers.is_empty() {
            return Err("No offers specified".to_owned());
        }
        if offers.len() > limits::OFFERS_PER_CALL {
            return Err(format!("More than {} offers", limits::OFFERS_PER_CALL));
        }
        let mut sorted: Vec<&Result<OfferId, Arc<str>>> = offers.iter().collect();
        sorted.sort_unstable();
        if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("Duplicate offer {} in offer list", text(twice[0])));
        }
        if let Some(gone) = offers.iter().find(|id| find(id).is_none()) {
            return Err(format!("Offer {} is no longer valid", text(gone)));
        }
        let mut all = offers.iter().filter_map(find);
        if let Some(offer) = all.clone().find(|offer| offer.framework != *framework) {
            return Err(format!(
                "Offer {} has invalid framework {} while framework {framework} is expected",
                offer.id, offer.framework
            ));
        }
        let first = all.next().expect("there is at least one offer");
        if let Some(offer) = all.clone().find(|offer| offer.role != first.role) {
            return Err(format!(
                "Aggregated offers must be allocated to the same role. Offer {} uses role '{}' but another is \
                 using role '{}'",
                offer.id, offer.role, first.role
            ));
        }
        match all.find(|offer| offer.agent != first.agent) {
            None => Ok(()),
            Some(offer) => Err(format!(
                "Aggregated offers must belong to one single agent. Offer {} uses agent {} and agent {}",
                offer.id, offer.agent, first.agent
            )),
        }
    }

    /// The offers to rescind so that an agent's `free` resources contain `wanted`.
    pub(crate) fn needed_for(
        &self,
        agent: AgentId,
        mut free: Resources,
        wanted: &Resources,
    ) -> Result<Vec<OfferId>, Refusal> {
        let kinds: BTreeSet<_> = wanted.iter().map(|r| (&r.name, &r.terms)).collect();
        let mut needed = Vec::new();
        for row in self.on_agent(agent) {
            if free.contains(wanted) {
                break;
            }
            let offered = &row.offer.resources;
            if offered.iter().any(|r| kinds.contains(&(&r.name, &r.terms))) {
                free.add(offered)
                    .expect("offers of one agent do not overlap");
                needed.push(row.offer.id);
            }
        }
        if free.contains(wanted) {
            return Ok(needed);
        }
        let have = if free.is_empty() {
            "{}".to_owned()
        } else {
            free.to_string()
        };
        let why = format!("{have} does not contain {wanted}");
        Err(Refusal::Conflict(Arc::from(why)))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Index {
    /// In order of id. Most agents have one offer.
    by_agent: Sorted<AgentId, VecDeque<OfferId>>,
    by_framework: Sorted<(FrameworkId, OfferId), ()>,
}

impl Index {
    fn of(rows: &Table<OfferId, OfferRow>) -> Index {
        let mut index = Index::default();
        rows.iter().for_each(|(_, row)| index.add(&row.offer));
        index
    }

    fn add(&mut self, offer: &Offer) {
        let (agent, id) = (offer.agent, offer.id);
        self.by_framework.insert((offer.framework.clone(), id), ());
        match self.by_agent.get_mut(&agent) {
            Some(ids) => {
                // A new id sorts last, unless the cluster has a new incarnation.
                let at = match ids.back() {
                    Some(last) if *last < id => ids.len(),
                    Some(_) | None => ids.partition_point(|other| *other < id),
                };
                ids.insert(at, id);
            }
            None => {
                self.by_agent.insert(agent, VecDeque::from([id]));
            }
        }
    }

    fn remove(&mut self, offer: &Offer) {
        let (agent, id) = (offer.agent, offer.id);
        self.by_framework.remove(&(offer.framework.clone(), id));
        let Some(ids) = self.by_agent.get_mut(&agent) else {
            return;
        };
        let at = match ids.front() == Some(&id) {
            true => Ok(0),
            false => ids.binary_search(&id),
        };
        if let Ok(at) = at {
            ids.remove(at);
        }
        if ids.is_empty() {
            self.by_agent.remove(&agent);
        }
    }
}

/// The ids of the matching offers, collected so that the caller can remove them.
pub(crate) fn offer_ids<'a>(
    rows: impl Iterator<Item = &'a OfferRow>,
    matches: impl Fn(&Offer) -> bool,
) -> Vec<OfferId> {
    let rows = rows.filter(|row| matches(&row.offer));
    rows.map(|row| row.offer.id).collect()
}

fn first_offer() -> OfferId {
    OfferId {
        origin: shoal_api::Origin(0),
        number: 0,
    }
}

fn text(id: &Result<OfferId, Arc<str>>) -> String {
    match id {
        Ok(id) => id.to_string(),
        Err(text) => text.to_string(),
    }
}
