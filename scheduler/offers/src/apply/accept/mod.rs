//! ACCEPT: merges the offers into a pool, applies launches and operations to it in order, and frees the rest.
//!
//! - The dispatcher refuses a call that is not on the framework's current stream, and nothing changes.
//! - If `OutstandingOffers::validate` rejects the offers, every launch and operation fails. Those of the offers that
//!   the framework holds are declined without a filter.
//! - Otherwise, an invalid launch (see `validation`) or operation fails alone, and the later steps still run.
//!
//! Behaviour and messages follow Mesos.

mod executors;
mod launch;
mod validation;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::{Filters, Launch};
use shoal_api::notice::Notice;
use shoal_api::operation::{Operation, Step};
use shoal_api::{
    FrameworkId, FrameworkInfo, OfferId, Reason, Resource, Resources, TaskSpec, TaskState, Terms,
};

use crate::apply::accept::validation::{Pool, Rejection};
use crate::apply::operations::Usable;
use crate::model::{AgentRow, ChangeRow, Context, Effect, Operated, Outcome};
use crate::state::Offers;

/// Lets the resources be offered again immediately.
const UNFILTERED: Filters = Filters {
    refuse: Duration::ZERO,
};

/// The resources that the operations of one ACCEPT produced. They get no decline filter.
#[derive(Default)]
struct Converted {
    /// The name and terms of each resource that an operation produced.
    made: BTreeSet<(Arc<str>, Option<Arc<Terms>>)>,
    /// Converted resources that later steps may not use.
    later: Resources,
}

impl Converted {
    /// Splits the unused resources into those that were offered and those that operations produced.
    fn split(&self, left: Resources) -> (Resources, Resources) {
        if self.made.is_empty() {
            return (left, Resources::new());
        }
        let is_made = |r: &Resource| self.made.contains(&(Arc::clone(&r.name), r.terms.clone()));
        (left.filter(|r| !is_made(r)), left.filter(is_made))
    }
}

impl Offers {
    pub(crate) fn accept(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        offers: &[Result<OfferId, Arc<str>>],
        steps: &[Step],
        filters: Filters,
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        if let Err(why) = self.offers.validate(framework, offers) {
            for id in offers.iter().flatten() {
                if self.offers.owned(framework, id).is_some() {
                    self.decline_one(*id, UNFILTERED, effects);
                }
            }
            return self.refuse_steps(context, framework, steps, &why, effects);
        }
        let mut pool = self.pool(offers, steps);
        let (mut converted, mut refused) = (Converted::default(), 0);
        for step in steps {
            match step {
                Step::Launch(launch) => {
                    let resolved = with_volumes(launch, &pool.left);
                    let launch = resolved.as_ref().unwrap_or(launch);
                    if let Err(rejection) =
                        self.apply_launch(context, info, launch, &mut pool, effects)
                    {
                        refused += launch.tasks() as u32;
                        self.reject(context, framework, launch, rejection, effects);
                    }
                }
                Step::Operation(step) => {
                    self.operation_step(context, info, step, &mut pool, &mut converted, effects);
                }
            }
        }
        let (agent, role, launched) = (pool.agent, &pool.role, pool.launched);
        for task in &launched {
            effects.push(Effect::TaskChanged {
                task: task.clone(),
                agent,
                state: TaskState::Staging,
                running: None,
            });
        }
        if let Some(surplus) = pool.surplus {
            self.allocations
                .discharge(framework, role, &pool.left, surplus);
        }
        let (rest, fresh) = converted.split(pool.left);
        self.recover(framework, agent, role, &rest, filters, effects);
        for resources in [fresh, converted.later] {
            self.recover(framework, agent, role, &resources, UNFILTERED, effects);
        }
        Outcome::Accepted { launched, refused }
    }

    /// Removes validated offers and merges their resources.
    ///
    /// For launches on plain resources, the offers stay charged to the framework and the charge is adjusted at the end,
    /// which usually changes nothing. Other resources cannot take this shortcut, because a volume can be shared.
    fn pool(&mut self, offers: &[Result<OfferId, Arc<str>>], steps: &[Step]) -> Pool {
        let is_plain = |id| {
            self.offers
                .get(id)
                .is_some_and(|row| row.offer.resources.is_plain())
        };
        let stay_charged = steps.iter().all(|step| matches!(step, Step::Launch(_)))
            && offers.iter().flatten().all(is_plain);
        let mut pool: Option<Pool> = None;
        for id in offers.iter().flatten() {
            let row = match stay_charged {
                true => self.offers.remove(*id),
                false => self.take_offer(*id),
            };
            let offer = row.expect("the offers were checked").offer;
            match &mut pool {
                None => {
                    pool = Some(Pool {
                        agent: offer.agent,
                        role: offer.role,
                        left: offer.resources,
                        launched: Vec::with_capacity(steps.len()),
                        surplus: stay_charged.then_some(offers.len() as i64),
                    });
                }
                Some(pool) => pool
                    .left
                    .add(&offer.resources)
                    .expect("offers of one agent do not overlap"),
            }
        }
        let pool = pool.expect("at least one offer was checked");
        // `invariants` checks this too. In release builds it would cost a lookup for every ACCEPT.
        debug_assert!(
            self.agents
                .get(&pool.agent)
                .is_some_and(AgentRow::is_connected),
            "disconnected agent {} has an outstanding offer",
            pool.agent
        );
        pool
    }

    fn refuse_steps(
        &self,
        context: &Context<'_>,
        framework: &FrameworkId,
        steps: &[Step],
        why: &str,
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        let mut refused = 0;
        for step in steps {
            match step {
                Step::Launch(launch) => {
                    refused += launch.tasks() as u32;
                    let rejection = Rejection {
                        state: TaskState::Dropped,
                        reason: Reason::InvalidOffers,
                        message: format!("Task launched with invalid offers: {why}"),
                    };
                    self.reject(context, framework, launch, rejection, effects);
                }
                Step::Operation(operation) => {
                    let why = format!("Operation attempted with invalid offers: {why}");
                    self.frameworks
                        .operation_failed(framework, operation, None, why, effects);
                }
            }
        }
        Outcome::Accepted {
            launched: Vec::new(),
            refused,
        }
    }

    fn operation_step(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        operation: &Operation,
        pool: &mut Pool,
        results: &mut Converted,
        effects: &mut Vec<Effect>,
    ) {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let known = operation
            .id
            .as_ref()
            .map_or(Ok(()), |id| self.operations.check_id(framework, id));
        let done = known.and_then(|()| {
            let (target, left) = ((pool.agent, &pool.role), &mut pool.left);
            self.operate(context, info, target, operation, left, effects)
        });
        match done {
            Ok((converted, usable)) => {
                if usable == Usable::NextOffer {
                    let later = &mut results.later;
                    later
                        .add(&converted)
                        .expect("converted resources do not overlap existing ones");
                }
                let made = converted
                    .iter()
                    .map(|r| (Arc::clone(&r.name), r.terms.clone()));
                results.made.extend(made);
                effects.push(Effect::Operated(Operated {
                    framework: Some(framework.clone()),
                    agent: Some(pool.agent),
                    kind: operation.kind(),
                    id: operation.id.clone(),
                    refused: None,
                }));
                if let (Some(id), Ok(change)) = (&operation.id, &operation.change) {
                    let change = ChangeRow {
                        role: pool.role.clone(),
                        change: change.clone(),
                    };
                    let status = self
                        .operations
                        .record(context, framework, pool.agent, id, change);
                    self.frameworks
                        .notify(framework, effects, |_| Notice::Operation(status));
                }
            }
            Err(why) => {
                self.frameworks.operation_failed(
                    framework,
                    operation,
                    Some(pool.agent),
                    why,
                    effects,
                );
            }
        }
    }
}

/// Replaces the volumes that a launch names with the matching ones in `have`. `None` if it uses no volume.
fn with_volumes(launch: &Launch, have: &Resources) -> Option<Launch> {
    let (specs, executor) = match launch {
        Launch::Task { spec, .. } | Launch::TaskIn { spec, .. } => {
            (std::slice::from_ref(spec), None)
        }
        Launch::Hosted(hosted) => (&hosted.tasks[..], Some(&hosted.executor)),
        Launch::Invalid { .. } | Launch::InvalidGroup { .. } | Launch::Unauthorized { .. } => {
            return None;
        }
    };
    let volume = |r: &Resource| r.terms.as_ref().is_some_and(|t| t.volume().is_some());
    let mut all = specs.iter().chain(executor);
    if !all.any(|spec| spec.resources.iter().any(volume)) {
        return None;
    }
    let mut with = launch.clone();
    let resolve = |spec: &mut Arc<TaskSpec>| {
        let spec = Arc::make_mut(spec);
        spec.resources = spec.resources.resolved(have);
    };
    match &mut with {
        Launch::Task { spec, .. } | Launch::TaskIn { spec, .. } => resolve(spec),
        Launch::Hosted(hosted) => {
            hosted.tasks.iter_mut().for_each(resolve);
            resolve(&mut hosted.executor);
        }
        Launch::Invalid { .. } | Launch::InvalidGroup { .. } | Launch::Unauthorized { .. } => {}
    }
    Some(with)
}
