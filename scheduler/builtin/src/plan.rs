//! The answer of a planner to its offers, and the planner of runs. Writes nothing.

use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::offer::Offer;
use shoal_api::operation::Change;
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{OfferId, Resources, Role, Slot, TaskSpec, host_ports};

use crate::fleet::Fleet;
use crate::limits::PLACEMENTS_PER_PLAN;
use crate::placement::{ANY_INSTANCE, Candidate, Needs, Search, Target};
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
    /// Further rows and their resources. [`crate::services::build_tasks`] moves them to `claims` and `launches`.
    pub unbuilt: Vec<(Claim, Resources)>,
    /// Offer operations that precede the launch. With any, there is at most one launch.
    pub changes: Vec<Change>,
}

impl<Claim> Placement<Claim> {
    /// Whether it uses nothing of its offer.
    pub fn is_empty(&self) -> bool {
        self.launches.is_empty() && self.unbuilt.is_empty() && self.changes.is_empty()
    }
}

/// The accepts to send, and counts of the work that remains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan<Claim> {
    /// Offers to accept.
    pub placements: Vec<Placement<Claim>>,

    /// Searches that found no offer.
    pub unplaced: usize,
    /// Nonzero if the plan reached its size limit before the end of the queue.
    pub deferred: usize,
}

/// An offer, with what the plan has left of it and placed on it so far.
pub(crate) struct Open<'a, Claim> {
    role: &'a Role,
    pub(crate) target: Target<'a>,
    pub(crate) placement: Placement<Claim>,
}

impl<'a, Claim> Open<'a, Claim> {
    /// The offers whose agents are known.
    pub(crate) fn all(
        offers: impl IntoIterator<Item = &'a Offer>,
        fleet: &'a dyn Fleet,
    ) -> Vec<Self> {
        let open = offers.into_iter().filter_map(|offer| {
            let agent = offer.agent;
            let free = match fleet.has_host_ports() {
                true => offer.resources.clone(),
                false => host_ports::without(&offer.resources),
            };
            let info = fleet.agent(agent)?;
            Some(Open {
                role: &offer.role,
                target: Target { agent, info, free },
                placement: Placement {
                    offer: offer.id,
                    claims: Vec::new(),
                    launches: Vec::new(),
                    unbuilt: Vec::new(),
                    changes: Vec::new(),
                },
            })
        });
        open.collect()
    }

    /// Adds a single task to the accept.
    pub(crate) fn launch(&mut self, claim: Claim, spec: TaskSpec) {
        let (agent, spec) = (AgentName::Id(self.target.agent), Arc::new(spec));
        self.placement.launches.push(Launch::Task { agent, spec });
        self.placement.claims.push(claim);
    }
}

impl<Claim> Candidate for Open<'_, Claim> {
    fn target(&self) -> &Target<'_> {
        &self.target
    }

    fn is_open_to(&self, role: &Role) -> bool {
        self.placement.changes.is_empty() && self.role == role
    }
}

impl<Claim> Default for Plan<Claim> {
    fn default() -> Plan<Claim> {
        Plan {
            placements: Vec::new(),

            unplaced: 0,
            deferred: 0,
        }
    }
}

impl<Claim> Plan<Claim> {
    /// Accepts the offers that have tasks or changes.
    pub(crate) fn finish(mut self, open: Vec<Open<'_, Claim>>) -> Self {
        let all = open.into_iter().map(|it| it.placement);
        self.placements.extend(all.filter(|it| !it.is_empty()));
        self
    }
}

/// Places the waiting slots, oldest run first.
pub fn plan<'a>(
    runs: &Runs,
    fleet: &'a dyn Fleet,
    offers: impl IntoIterator<Item = &'a Offer>,
) -> Plan<Slot> {
    let (mut plan, mut open) = (Plan::default(), Open::all(offers, fleet));
    let (mut placed, mut search) = (0, Search::new(&open));
    for (run, row) in runs.waiting_runs() {
        if search.is_exhausted(&Needs::run(&row.spec, runs.demands_of(run))) {
            plan.unplaced += 1;
            continue;
        }
        let mut filter = runs.filter(run, row, fleet);
        for slot in runs.waiting_slots(run) {
            if placed == PLACEMENTS_PER_PLAN {
                plan.deferred += 1;
                return plan.finish(open);
            }
            let Some((at, fit)) = search.find(&open, &mut filter, ANY_INSTANCE, |_, _| true) else {
                plan.unplaced += 1;
                break;
            };
            open[at].target.take(&fit, &mut filter);
            if let Some(spec) = task_spec(row, runs.secrets(run), slot, fit.resources) {
                open[at].launch(slot, spec);
                placed += 1;
            }
        }
    }
    plan.finish(open)
}

fn task_spec(
    row: &RunRow,
    secrets: &[Secret],
    slot: Slot,
    resources: Resources,
) -> Option<TaskSpec> {
    let id = slot.task_id(&row.spec.name).ok()?;
    let image = row.spec.image.clone().map(Demand::Image);
    let secrets = (!secrets.is_empty()).then(|| Demand::Secrets(secrets.to_vec()));
    Some(TaskSpec {
        id,
        name: Arc::clone(&row.spec.name),
        resources,
        command: Some(row.spec.command.clone()),
        environment: row.spec.environment.clone().into(),
        user: row.spec.user.clone(),
        kill_grace: row.spec.kill_grace,
        unsupported: None,
        raw: bytes::Bytes::new(),
        demands: image.into_iter().chain(secrets).collect(),
    })
}
