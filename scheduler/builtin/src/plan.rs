//! Answers offers for waiting slots: first fit, in order of the runs. Writes nothing.

use std::sync::Arc;

use shoal_api::call::{AgentName, Filters, Launch};
use shoal_api::offer::Offer;
use shoal_api::operation::Change;
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{OfferId, Resources, Slot, TaskSpec};

use crate::limits::PLACEMENTS_PER_PLAN;
use crate::runs::{RunRow, Runs};

/// One accept to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement<Claim> {
    /// The offer that it uses.
    pub offer: OfferId,
    /// The rows that it claims, in the order of the launches.
    pub claims: Vec<Claim>,
    /// The tasks.
    pub launches: Vec<Launch>,
    /// For what is left of the offer.
    pub filters: Filters,
    /// What is done to the resources before; then there is one launch.
    pub changes: Vec<Change>,
}

/// What to answer, and what was left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan<Claim> {
    /// Offers to accept.
    pub placements: Vec<Placement<Claim>>,
    /// Offers that nothing was found for.
    pub declines: Vec<OfferId>,
    /// Slots that fit no offer at hand.
    pub unplaced: usize,
    /// Slots that were not looked at, because the plan is full.
    pub deferred: usize,
}

/// What found no room in any offer: who wants as much finds none either, as offers only get smaller. So a long queue that
/// nothing fits is not held against every offer.
#[derive(Debug, Default)]
pub(crate) struct Excess<'a>(Vec<&'a Resources>);

impl<'a> Excess<'a> {
    /// Whether it is known that there is no room for these.
    pub(crate) fn covers(&self, wanted: &Resources) -> bool {
        self.0.iter().any(|least| wanted.contains(least))
    }

    /// No offer has room for these.
    pub(crate) fn add(&mut self, wanted: &'a Resources) {
        if !self.covers(wanted) {
            self.0.push(wanted);
        }
    }
}

impl<Claim> Placement<Claim> {
    /// Of an offer that nothing uses so far.
    pub(crate) fn new(offer: OfferId) -> Placement<Claim> {
        Placement {
            offer,
            claims: Vec::new(),
            launches: Vec::new(),
            filters: Filters {
                refuse: std::time::Duration::ZERO,
            },
            changes: Vec::new(),
        }
    }
}

impl<Claim> Default for Plan<Claim> {
    fn default() -> Plan<Claim> {
        Plan {
            placements: Vec::new(),
            declines: Vec::new(),
            unplaced: 0,
            deferred: 0,
        }
    }
}

impl<Claim> Plan<Claim> {
    /// Takes in what became of an offer.
    pub(crate) fn push(&mut self, placement: Placement<Claim>) {
        if placement.launches.is_empty() {
            self.declines.push(placement.offer);
        } else {
            self.placements.push(placement);
        }
    }
}

/// Plans for `offers` as the ledger stands. Every offer is in the plan exactly once.
pub fn plan<'a>(runs: &Runs, offers: impl IntoIterator<Item = &'a Offer>) -> Plan<Slot> {
    let mut plan = Plan::default();
    let mut open: Vec<(&Offer, Resources, Placement<Slot>)> = offers
        .into_iter()
        .map(|offer| (offer, offer.resources.clone(), Placement::new(offer.id)))
        .collect();
    let mut placed = 0;
    let mut full_run = None;
    // Slots of one run ask for the same, so offers before the cursor are known to be too small.
    let mut cursor = 0;
    for slot in runs.waiting() {
        if placed == PLACEMENTS_PER_PLAN {
            plan.deferred += 1;
            break;
        }
        if full_run == Some(slot.run) {
            plan.unplaced += 1;
            continue;
        }
        let Some(row) = runs.run(slot.run) else {
            continue;
        };
        if slot.number == 0 || full_run.is_some_and(|run| run != slot.run) {
            cursor = 0;
        }
        let wanted = &row.spec.resources;
        let fit = open[cursor..]
            .iter()
            .position(|(_, free, _)| free.contains(wanted));
        let Some(at) = fit.map(|at| at + cursor) else {
            full_run = Some(slot.run);
            cursor = 0;
            plan.unplaced += 1;
            continue;
        };
        cursor = at;
        let (offer, free, placement) = &mut open[at];
        free.subtract(wanted)
            .expect("what is contained can be taken");
        let Some(spec) = task_spec(row, runs.secrets(slot.run), slot) else {
            continue;
        };
        placement.launches.push(Launch::Task {
            agent: AgentName::Id(offer.agent),
            spec,
        });
        placement.claims.push(slot);
        placed += 1;
    }
    for (_, _, placement) in open {
        plan.push(placement);
    }
    plan
}

fn task_spec(row: &RunRow, secrets: &[Secret], slot: Slot) -> Option<Arc<TaskSpec>> {
    let id = slot.task_id(&row.spec.name).ok()?;
    let image = row.spec.image.clone().map(Demand::Image);
    let secrets = (!secrets.is_empty()).then(|| Demand::Secrets(secrets.to_vec()));
    Some(Arc::new(TaskSpec {
        id,
        name: Arc::clone(&row.spec.name),
        resources: row.spec.resources.clone(),
        command: Some(row.spec.command.clone()),
        environment: row.spec.environment.clone().into(),
        user: row.spec.user.clone(),
        kill_grace: row.spec.kill_grace,
        unsupported: None,
        raw: bytes::Bytes::new(),
        demands: image.into_iter().chain(secrets).collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_wants_more_than_what_found_no_room_finds_none() {
        let read = |text| Resources::parse(text).unwrap();
        let (large, other) = (read("cpus:4;mem:64"), read("cpus:1;mem:4096"));
        let mut excess = Excess::default();
        excess.add(&large);
        excess.add(&other);
        for (wanted, is_covered) in [
            ("cpus:4;mem:64", true),
            ("cpus:5;mem:64;disk:1", true),
            ("cpus:2;mem:5000", true),
            ("cpus:3;mem:64", false),
            ("cpus:4;mem:32", false),
        ] {
            assert_eq!(excess.covers(&read(wanted)), is_covered, "{wanted}");
        }
    }
}
