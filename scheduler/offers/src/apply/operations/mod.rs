//! Offer operations: RESERVE, UNRESERVE, CREATE, DESTROY, GROW_VOLUME and SHRINK_VOLUME.
//!
//! An operation takes effect when it is applied, on both the agent's total and the offered or free resources. Agents
//! report only their configured resources, so registration reapplies the results. Messages follow Mesos where it has
//! them.

mod validation;

use std::sync::Arc;
use std::time::Duration;

use shoal_api::offer::Offer;
use shoal_api::operation::{Change, Operation};
use shoal_api::{AgentId, FrameworkInfo, OfferId, Principal, Resource, Resources, Role};

use crate::apply::operations::validation::{Caller, check};
use crate::model::{AgentRow, Context, Effect, Operated, Outcome, Refusal, notices};
use crate::resources::{Conversion, resolved};
use crate::state::Offers;
use crate::state::offers::offer_ids;

/// The duration of the decline filter on an offer that was rescinded for an operator's operation.
const RESCIND_FILTER: Duration = Duration::from_secs(5);

/// Formats an agent as Mesos does in messages.
fn describe_agent(agent: AgentId, row: &AgentRow) -> String {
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
        let caller = Caller::Framework { info, role: own };
        let checked = check(change, &caller, &row.info.resources)
            .and_then(|()| self.check_unused(agent, change));
        checked.map_err(|why| format!("{why}; on {}", describe_agent(agent, row)))?;
        let change = resolved(change, left);
        let number = self.counters.peek_launch(context);
        let conversion = Conversion::of(&change, number).map_err(|why| why.to_string())?;
        let usable = Usable::of(&change);
        if own != role || !left.contains(&conversion.consumed) {
            let invalid = match usable {
                Usable::NextOffer => format!("Invalid {} operation: ", operation.kind().as_str()),
                Usable::Immediately => String::new(),
            };
            return Err(format!(
                "{invalid}{} does not contain {}",
                notices::allocated(left, role),
                notices::allocated(&conversion.consumed, own)
            ));
        }
        self.agents.convert(agent, &conversion)?;
        self.counters.take_for_volumes(&change);
        self.drop_volumes(agent, &change, effects);
        let (consumed, converted) = (conversion.consumed, conversion.converted);
        left.remove(&consumed)
            .expect("the pool contains the consumed resources");
        if usable == Usable::Immediately {
            left.add(&converted)
                .expect("converted resources do not overlap existing ones");
        }
        Ok((converted, usable))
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
            self.tasks.live_on(agent).any(|task| {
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
            if !volume.is_consumable() {
                let has_volume = |it: &Offer| it.resources.iter().any(|r| r.terms == volume.terms);
                for id in offer_ids(self.offers_on(agent), has_volume) {
                    self.rescind_one(id, effects);
                }
                let gone = Resources::from_list([volume.clone()]).expect("it is a resource");
                self.agents.update(agent, |row| {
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

    /// Applies an operator's operation, and rescinds the offers that hold the resources.
    pub(crate) fn operate_agent(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        change: &Change,
        principal: Option<&Principal>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self.agents.registered(agent)?;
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
                    format!(
                        "Invalid {name} operation on {}: {why}",
                        describe_agent(agent, row)
                    )
                }
            };
            Refusal::InvalidOperation(Arc::from(text))
        };
        check(change, &Caller::Operator(principal), &row.info.resources)
            .and_then(|()| self.check_unused(agent, change))
            .map_err(bad)?;
        let change = &resolved(change, &row.info.resources);
        let conversion = Conversion::of(change, self.counters.peek_launch(context))
            .map_err(|error| bad(error.to_string()))?;
        let wanted = &conversion.consumed;
        let offers = self.offers.needed_for(agent, row.free.clone(), wanted)?;
        let conflict = |why: String| Refusal::Conflict(Arc::from(why));
        self.agents.convert(agent, &conversion).map_err(conflict)?;
        for id in offers {
            self.rescind_and_filter(id, effects);
        }
        self.agents
            .update(agent, |row| conversion.convert(&mut row.free))
            .expect("the agent was found")
            .expect("the conflicting offers were rescinded");
        self.counters.take_for_volumes(change);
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

    /// Gives an agent the volumes that it has on its disk, with their reservations and their numbers. Returns false, and
    /// changes nothing, if it lacks the room.
    pub fn reinstate(
        &mut self,
        agent: AgentId,
        volumes: Resources,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let conversion = Conversion {
            consumed: volumes.as_configured().into_owned(),
            converted: volumes,
        };
        let free = self.agents.get(&agent).map(|row| row.free.clone());
        let offers =
            free.and_then(|it| self.offers.needed_for(agent, it, &conversion.consumed).ok());
        let Some(offers) = offers.filter(|_| self.agents.convert(agent, &conversion).is_ok())
        else {
            return false;
        };
        for id in offers {
            self.rescind_one(id, effects);
        }
        self.agents
            .update(agent, |row| conversion.convert(&mut row.free))
            .expect("the agent was found")
            .expect("the conflicting offers were rescinded");
        effects.push(Effect::AgentChanged { agent });
        self.enforce_limits(effects);
        true
    }

    fn rescind_and_filter(&mut self, id: OfferId, effects: &mut Vec<Effect>) {
        let row = self.offers.get(&id).expect("the offer is outstanding");
        let offer = row.offer.clone();
        self.rescind_one(id, effects);
        effects.push(Effect::Refused {
            framework: offer.framework,
            role: offer.role,
            agent: offer.agent,
            resources: offer.resources,
            refuse: RESCIND_FILTER,
        });
    }
}

/// When the result of an operation can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usable {
    /// By the next step of the same accept.
    Immediately,
    /// When it is offered again. Mesos does this for resized volumes.
    NextOffer,
}

impl Usable {
    fn of(change: &Change) -> Usable {
        match change {
            Change::Grow { .. } | Change::Shrink { .. } => Usable::NextOffer,
            Change::Reserve(_)
            | Change::Unreserve(_)
            | Change::Create(_)
            | Change::Destroy(_)
            | Change::Exchange { .. } => Usable::Immediately,
        }
    }
}
