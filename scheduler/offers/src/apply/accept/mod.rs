//! An accept with operations: its steps in order, on what is left of its offers.
//!
//! An accept that only launches has a way of its own, in `accept`.

mod executors;
mod launch;

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::{Filters, Launch};
use shoal_api::operation::{Operation, Step};
use shoal_api::{
    FrameworkId, FrameworkInfo, OfferId, Reason, Resource, Resources, TaskSpec, TaskState, Terms,
};
use shoal_ledger::Sealed;

use crate::apply::accept::launch::{Pool, Rejection};
use crate::apply::operations::{UNFILTERED, Usable};
use crate::model::{ChangeRow, Context, Effect, Operated, Outcome};
use crate::state::Offers;

/// The state of an ACCEPT between its steps.
struct Progress {
    pool: Pool,
    /// The name and terms of each resource that an operation produced.
    made: BTreeSet<(Arc<str>, Option<Arc<Terms>>)>,
    /// Converted resources that later steps may not use.
    later: Resources,
    refused: u32,
}

impl Offers {
    pub(crate) fn accept_steps(
        &mut self,
        context: &Context<'_>,
        info: &Sealed<FrameworkInfo>,
        offers: &[Result<OfferId, Arc<str>>],
        steps: Vec<Step>,
        filters: Filters,
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        let framework = info.id.clone().expect("a row's framework has an id");
        if let Err(why) = self.check_offers(&framework, offers) {
            self.discard(&framework, offers, effects);
            return self.refuse_steps(context, &framework, &steps, &why, effects);
        }
        let mut progress = Progress {
            pool: self.pool(offers, Offers::take_offer),
            made: BTreeSet::new(),
            later: Resources::new(),
            refused: 0,
        };
        for step in steps {
            match step {
                Step::Launch(launch) => {
                    self.launch_step(context, info, &launch, &mut progress, effects);
                }
                Step::Operation(operation) => {
                    self.operation_step(context, info, &operation, &mut progress, effects);
                }
            }
        }
        let Progress {
            pool:
                Pool {
                    agent,
                    role,
                    left,
                    launched,
                    counted: _,
                },
            made,
            later,
            refused,
        } = progress;
        for task in &launched {
            effects.push(Effect::TaskChanged {
                task: task.clone(),
                agent,
                state: TaskState::Staging,
                running: None,
            });
        }
        let is_made = |r: &Resource| made.contains(&(Arc::clone(&r.name), r.terms.clone()));
        let (fresh, rest) = (left.filter(is_made), left.filter(|r| !is_made(r)));
        self.give_back(&framework, agent, &role, &rest, filters, effects);
        self.give_back(&framework, agent, &role, &fresh, UNFILTERED, effects);
        self.give_back(&framework, agent, &role, &later, UNFILTERED, effects);
        Outcome::Accepted { launched, refused }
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
                    self.operation_failed(framework, operation, None, why, effects);
                }
            }
        }
        Outcome::Accepted {
            launched: Vec::new(),
            refused,
        }
    }

    fn launch_step(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        launch: &Launch,
        progress: &mut Progress,
        effects: &mut Vec<Effect>,
    ) {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let resolved = with_volumes(launch, &progress.pool.left);
        let launch = resolved.as_ref().unwrap_or(launch);
        if let Err(rejection) = self.place(context, info, launch, &mut progress.pool, effects) {
            progress.refused += launch.tasks() as u32;
            self.reject(context, framework, launch, rejection, effects);
        }
    }

    fn operation_step(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        operation: &Operation,
        progress: &mut Progress,
        effects: &mut Vec<Effect>,
    ) {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let pool = &mut progress.pool;
        let known = operation
            .id
            .as_ref()
            .map_or(Ok(()), |id| self.check_operation_id(framework, id));
        let done = known.and_then(|()| {
            let Pool {
                agent, role, left, ..
            } = &mut *pool;
            self.operate(context, info, (*agent, role), operation, left, effects)
        });
        match done {
            Ok((converted, usable)) => {
                if usable == Usable::Afterwards {
                    let later = &mut progress.later;
                    later
                        .add(&converted)
                        .expect("converted resources do not overlap existing ones");
                }
                let made = converted
                    .iter()
                    .map(|r| (Arc::clone(&r.name), r.terms.clone()));
                progress.made.extend(made);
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
                    self.operation_done(context, framework, pool.agent, id, change, effects);
                }
            }
            Err(why) => {
                self.operation_failed(framework, operation, Some(pool.agent), why, effects);
            }
        }
    }
}

/// Replaces the volumes that a launch names with the matching ones in `have`. `None` if it uses no volume.
pub(crate) fn with_volumes(launch: &Launch, have: &Resources) -> Option<Launch> {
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
