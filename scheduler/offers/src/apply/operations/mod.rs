//! Offer operations: RESERVE, UNRESERVE, CREATE, DESTROY, GROW_VOLUME and SHRINK_VOLUME.
//!
//! An operation takes effect when it is applied, on both the agent's total and the offered or free resources. Agents
//! report only their configured resources, so registration reapplies the results. Messages follow Mesos where it has
//! them.

mod validation;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::AgentName;
use shoal_api::notice::Notice;
use shoal_api::operation::{Change, Operation, OperationState, OperationStatus};
use shoal_api::{
    AgentId, FrameworkId, FrameworkInfo, OfferId, Principal, Resource, Resources, Role, UpdateId,
};
use shoal_ledger::{Sealed, StateHash};

use crate::apply::operations::validation::{Asker, check};
use crate::limits;
use crate::model::{
    AgentRow, ChangeRow, Context, Dropped, Effect, Operated, OperationRow, Outcome, Refusal,
    notices,
};
use crate::resources::{Conversion, resolved};
use crate::state::Offers;

/// The duration of the decline filter on an offer that was rescinded for an operator's operation.
const RESCINDED: Duration = Duration::from_secs(5);

/// Formats an agent as Mesos does in messages.
fn place(agent: AgentId, row: &AgentRow) -> String {
    let http = &row.info.http;
    format!("agent {agent} at slave(1)@{http} ({})", http.host)
}

impl Offers {
    /// Applies one operation of an ACCEPT to the remaining offered resources. Returns the converted resources, and when
    /// they can be used. An error changes nothing.
    pub(crate) fn operate(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        (agent, role): (AgentId, &Role),
        operation: &Operation,
        left: &mut Resources,
        effects: &mut Vec<Effect>,
    ) -> Result<(Resources, Usable), String> {
        let row = self.agents.get(&agent).expect("offers are of known agents");
        let change = operation.change.as_ref();
        let change = change.map_err(|flawed| flawed.why.to_string())?;
        let named = operation.allocated.as_deref().map(Role::new).transpose();
        let named = named.map_err(|error| error.to_string())?;
        let own = named.as_ref().unwrap_or(role);
        let asker = Asker::Framework { info, role: own };
        let checked = check(change, &asker, &row.info.resources)
            .and_then(|()| self.check_unused(agent, change));
        checked.map_err(|why| format!("{why}; on {}", place(agent, row)))?;
        let change = resolved(change, left);
        let number = self.coming_number(context);
        let conversion = Conversion::of(&change, number).map_err(|why| why.to_string())?;
        let usable = Usable::of(&change);
        if own != role || !left.contains(&conversion.consumed) {
            let invalid = match usable {
                Usable::Afterwards => format!("Invalid {} operation: ", operation.kind().as_str()),
                Usable::AtOnce => String::new(),
            };
            return Err(format!(
                "{invalid}{} does not contain {}",
                notices::allocated(left, role),
                notices::allocated(&conversion.consumed, own)
            ));
        }
        self.convert(agent, &conversion)?;
        self.use_number(&change);
        self.drop_volumes(agent, &change, effects);
        let Conversion {
            consumed,
            converted,
        } = conversion;
        left.remove(&consumed)
            .expect("the pool contains the consumed resources");
        if usable == Usable::AtOnce {
            left.add(&converted)
                .expect("converted resources do not overlap existing ones");
        }
        Ok((converted, usable))
    }

    /// Consumes a launch index if the change creates volumes, so that their numbers are unique even after a restore.
    fn use_number(&mut self, change: &Change) {
        if let Change::Create(_) = change {
            self.count(|counters| &mut counters.launch);
        }
    }

    /// Checks that volumes to destroy exist and are unused. A shared volume can be offered while tasks use it.
    fn check_unused(&self, agent: AgentId, change: &Change) -> Result<(), String> {
        let Change::Destroy(volumes) = change else {
            return Ok(());
        };
        let row = self.agents.get(&agent).expect("the caller found the agent");
        let volumes = volumes.resolved(&row.info.resources);
        if !row.info.resources.contains(&volumes) {
            return Err("Persistent volumes not found".to_owned());
        }
        let is_used = |wanted: &Resource| {
            let tasks = self.held_on(agent);
            let mut running = tasks.filter(|task| task.row.holds());
            running.any(|task| {
                let mut held = task.row.assignment.spec.resources.iter();
                held.any(|r| r.terms == wanted.terms)
            })
        };
        if volumes.iter().any(is_used) {
            return Err("Persistent volumes in use".to_owned());
        }
        Ok(())
    }

    /// After a DESTROY, rescinds the offers of shared volumes and has the agent delete the data.
    fn drop_volumes(&mut self, agent: AgentId, change: &Change, effects: &mut Vec<Effect>) {
        let Change::Destroy(volumes) = change else {
            return;
        };
        for volume in volumes {
            if !volume.is_used_up() {
                let offered = self.offers_on(agent).filter(|row| {
                    let mut all = row.offer.resources.iter();
                    all.any(|r| r.terms == volume.terms)
                });
                let offered: Vec<OfferId> = offered.map(|row| row.offer.id).collect();
                for id in offered {
                    self.rescind_one(id, effects);
                }
                let gone = Resources::from_list([volume.clone()]).expect("it is a resource");
                self.agents.update(&agent, |row| {
                    if row.free.contains(&gone) {
                        row.free.remove(&gone).expect("it is contained");
                    }
                });
            }
            if let Some(terms) = volume.terms.clone() {
                effects.push(Effect::VolumeDestroyed { agent, terms });
            }
        }
    }

    /// Applies a conversion to the agent's total resources.
    fn convert(&mut self, agent: AgentId, conversion: &Conversion) -> Result<(), String> {
        let row = self.agents.get(&agent).expect("the caller found the agent");
        let mut info = (**row.info.content()).clone();
        conversion
            .convert(&mut info.resources)
            .map_err(|why| why.to_string())?;
        if info.resources.len() > limits::RESOURCES_PER_AGENT {
            return Err(format!(
                "an agent has at most {} distinct resources",
                limits::RESOURCES_PER_AGENT
            ));
        }
        let info = Sealed::new(Arc::new(info));
        self.change_agent(agent, |row| row.info = info);
        Ok(())
    }

    /// Notes a done operation that has an id, and tells its framework.
    pub(crate) fn operation_done(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        agent: AgentId,
        id: &Arc<str>,
        change: ChangeRow,
        effects: &mut Vec<Effect>,
    ) {
        let text = format!("{framework} {id} {} {}", context.index, context.position);
        let row = OperationRow {
            agent,
            update: UpdateId(StateHash::of_row(u64::MAX - 1, text.as_bytes()).0),
            finished: context.wall(),
        };
        let status = row.status(id);
        let key = (framework.clone(), Arc::clone(id));
        self.changes.insert(key.clone(), change);
        self.operations.insert(key, row);
        let owner = self.frameworks.get(framework);
        notices::tell(framework, owner, effects, |_| Notice::Operation(status));
    }

    /// Checks that an operation id can be recorded. The error is the message of the OPERATION_ERROR.
    pub(crate) fn check_operation_id(
        &self,
        framework: &FrameworkId,
        id: &Arc<str>,
    ) -> Result<(), String> {
        shoal_api::TaskId::new(id).map_err(|error| format!("Invalid operation ID: {error}"))?;
        let key = (framework.clone(), Arc::clone(id));
        if self.operations.contains(&key) {
            return Err(format!(
                "Operation ID '{id}' is of an operation whose status is not acknowledged"
            ));
        }
        if self.operations.len() >= limits::OPERATIONS {
            return Err(format!(
                "the ledger has {} operations that are not acknowledged",
                limits::OPERATIONS
            ));
        }
        Ok(())
    }

    /// Emits a failed operation, and notifies the framework if the operation has an id.
    pub(crate) fn operation_failed(
        &self,
        framework: &FrameworkId,
        operation: &Operation,
        agent: Option<AgentId>,
        why: String,
        effects: &mut Vec<Effect>,
    ) {
        let why: Arc<str> = Arc::from(why);
        effects.push(Effect::Operated(Operated {
            framework: Some(framework.clone()),
            agent,
            kind: operation.kind(),
            id: operation.id.clone(),
            refused: Some(Arc::clone(&why)),
        }));
        let Some(id) = &operation.id else {
            return;
        };
        let status = OperationStatus {
            operation: Arc::clone(id),
            state: OperationState::Error,
            message: why,
            agent: agent.map(AgentName::Id),
            update: None,
        };
        let owner = self.frameworks.get(framework);
        notices::tell(framework, owner, effects, |_| Notice::Operation(status));
    }

    /// Removes an operation if `update` is its outstanding status.
    pub(crate) fn acknowledge_operation(
        &mut self,
        framework: &FrameworkId,
        id: &Arc<str>,
        update: UpdateId,
    ) -> Outcome {
        let key = (framework.clone(), Arc::clone(id));
        if self.operations.get(&key).map(|row| row.update) != Some(update) {
            return Outcome::Dropped(Dropped::NotOutstanding);
        }
        self.operations.remove(&key);
        self.changes.remove(&key);
        Outcome::Done
    }

    /// Applies an operator's operation, and rescinds the offers that hold the resources.
    pub(crate) fn operate_agent(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        change: &Change,
        principal: Option<&Principal>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self
            .agents
            .get(&agent)
            .ok_or(Refusal::UnknownAgent(agent))?;
        if !row.is_connected() && matches!(change, Change::Destroy(_)) {
            let why = "the agent has no session, so that the data could not be removed; ask again";
            return Err(Refusal::Conflict(Arc::from(why)));
        }
        let kind = change.kind();
        let name = kind.as_str();
        let bad = |why: String| {
            let text = match change {
                Change::Unreserve(_) | Change::Destroy(_) => {
                    format!("Invalid {name} operation: {why}")
                }
                Change::Reserve(_)
                | Change::Exchange { .. }
                | Change::Create(_)
                | Change::Grow { .. }
                | Change::Shrink { .. } => {
                    format!("Invalid {name} operation on {}: {why}", place(agent, row))
                }
            };
            Refusal::InvalidOperation(Arc::from(text))
        };
        check(change, &Asker::Operator(principal), &row.info.resources)
            .and_then(|()| self.check_unused(agent, change))
            .map_err(bad)?;
        let change = &resolved(change, &row.info.resources);
        let conversion = Conversion::of(change, self.coming_number(context))
            .map_err(|error| bad(error.to_string()))?;
        let wanted = &conversion.consumed;
        let offers = self.offers_needed(agent, wanted)?;
        let conflict = |why: String| Refusal::Conflict(Arc::from(why));
        self.convert(agent, &conversion).map_err(conflict)?;
        for id in offers {
            self.take_back(id, effects);
        }
        self.agents
            .update(&agent, |row| conversion.convert(&mut row.free))
            .expect("the agent was found")
            .expect("the conflicting offers were rescinded");
        self.use_number(change);
        self.drop_volumes(agent, change, effects);
        effects.push(Effect::Operated(Operated {
            framework: None,
            agent: Some(agent),
            kind,
            id: None,
            refused: None,
        }));
        effects.push(Effect::AgentChanged { agent });
        self.enforce_limits(effects);
        Ok(Outcome::Done)
    }

    /// The offers to rescind so that an agent's `free` resources contain `wanted`.
    fn offers_needed(&self, agent: AgentId, wanted: &Resources) -> Result<Vec<OfferId>, Refusal> {
        let row = self.agents.get(&agent).expect("the caller found the agent");
        let mut free = row.free.clone();
        let kinds: BTreeSet<_> = wanted.iter().map(|r| (&r.name, &r.terms)).collect();
        let mut needed = Vec::new();
        for row in self.offers_on(agent) {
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

    fn take_back(&mut self, id: OfferId, effects: &mut Vec<Effect>) {
        let row = self.offers.get(&id).expect("the offer is outstanding");
        let offer = row.offer.clone();
        self.rescind_one(id, effects);
        effects.push(Effect::Refused {
            framework: offer.framework,
            role: offer.role,
            agent: offer.agent,
            resources: offer.resources,
            refuse: RESCINDED,
        });
    }

    /// A framework's unacknowledged operation statuses.
    pub fn pending_operations(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = OperationStatus> {
        let own = framework.clone();
        self.operations
            .range((framework.clone(), Arc::from(""))..)
            .take_while(move |((owner, _), _)| *owner == own)
            .map(|((_, id), row)| row.status(id))
    }

    /// The status of one operation, if it is not acknowledged.
    pub fn pending_operation(
        &self,
        framework: &FrameworkId,
        id: &Arc<str>,
    ) -> Option<OperationStatus> {
        let row = self.operations.get(&(framework.clone(), Arc::clone(id)))?;
        Some(row.status(id))
    }

    /// All operations whose status is not acknowledged, with what they changed where that is known.
    pub fn operations(
        &self,
    ) -> impl Iterator<Item = (&FrameworkId, &Arc<str>, &OperationRow, Option<&ChangeRow>)> {
        let rows = self.operations.iter();
        rows.map(|(key, row)| (&key.0, &key.1, row, self.changes.get(key)))
    }

    /// Explicit reconciliation of `asked`, or implicit reconciliation of all known operations if it is empty.
    pub fn reconcile_operations(
        &self,
        framework: &FrameworkId,
        asked: &[shoal_api::operation::ReconcileOperation],
    ) -> Vec<OperationStatus> {
        let unconfirmed = |status| OperationStatus {
            update: None,
            ..status
        };
        if asked.is_empty() {
            return self
                .pending_operations(framework)
                .map(unconfirmed)
                .collect();
        }
        let one = |asked: &shoal_api::operation::ReconcileOperation| {
            let key = (framework.clone(), Arc::clone(&asked.operation));
            if let Some(row) = self.operations.get(&key) {
                return unconfirmed(row.status(&asked.operation));
            }
            let id = match &asked.agent {
                Some(AgentName::Id(id)) => Some(id),
                Some(AgentName::Foreign(_)) | None => None,
            };
            let agent = id.and_then(|id| self.agents.get(id));
            let gone = id.is_some_and(|id| self.gone.contains(id));
            let (state, message) = if gone {
                let state = OperationState::GoneByOperator;
                (state, "Reconciliation: Agent marked gone by operator")
            } else if agent.is_some_and(AgentRow::is_unreachable) {
                let state = OperationState::Unreachable;
                (state, "Reconciliation: Agent is unreachable")
            } else {
                let state = OperationState::Unknown;
                (state, "Reconciliation: Operation is unknown")
            };
            OperationStatus {
                operation: Arc::clone(&asked.operation),
                state,
                message: Arc::from(message),
                agent: asked.agent.clone(),
                update: None,
            }
        };
        asked.iter().map(one).collect()
    }

    pub(crate) fn forget_operations(&mut self, framework: &FrameworkId) {
        let own = self.pending_operations(framework);
        let ids: Vec<Arc<str>> = own.map(|status| status.operation).collect();
        for id in ids {
            let key = (framework.clone(), id);
            self.operations.remove(&key);
            self.changes.remove(&key);
        }
    }
}

/// When the result of an operation can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usable {
    /// By the next step of the same accept.
    AtOnce,
    /// When it is offered again. Mesos does this for resized volumes.
    Afterwards,
}

impl Usable {
    fn of(change: &Change) -> Usable {
        match change {
            Change::Grow { .. } | Change::Shrink { .. } => Usable::Afterwards,
            Change::Reserve(_)
            | Change::Unreserve(_)
            | Change::Create(_)
            | Change::Destroy(_)
            | Change::Exchange { .. } => Usable::AtOnce,
        }
    }
}
