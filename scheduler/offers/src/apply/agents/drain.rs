//! DRAIN_AGENT, DEACTIVATE_AGENT and REACTIVATE_AGENT. Behaviour and messages follow Mesos.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::limits::KILL_GRACE;
use shoal_api::{AgentId, TaskKey};

use crate::model::{
    AgentOrder, Context, Drain, Effect, KillOrder, Outcome, Refusal, TaskRow, notices,
};
use crate::state::Offers;
use crate::state::query::DrainState;

impl Offers {
    pub(crate) fn order(
        &mut self,
        context: &Context<'_>,
        order: AgentOrder,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match order {
            AgentOrder::Gone { agent } => self.mark_gone(context, agent, effects),
            AgentOrder::GoneDrained { agent } => {
                let marked = self
                    .agents
                    .drain_of(agent)
                    .is_some_and(|drain| drain.mark_gone);
                if !marked || self.drain_state(agent) != Some(DrainState::Drained) {
                    return Err(Refusal::OldTimer);
                }
                self.mark_gone(context, agent, effects)
            }
            AgentOrder::Drain {
                agent,
                grace,
                mark_gone,
            } => {
                self.agents.registered(agent)?;
                self.check_unscheduled(agent)?;
                self.drain(context, agent, grace, mark_gone, effects);
                Ok(Outcome::Done)
            }
            AgentOrder::FinishDrain { agent, mark_gone } => {
                self.agents.registered(agent)?;
                self.drain(context, agent, None, mark_gone, effects);
                Ok(Outcome::Done)
            }
            AgentOrder::CancelDrain { agent } => {
                self.agents.reactivate(agent);
                effects.push(Effect::AgentChanged { agent });
                Ok(Outcome::Done)
            }
            AgentOrder::Deactivate { agent } => {
                self.agents.registered(agent)?;
                if !self.agents.orders().contains(&agent) {
                    self.agents.deactivate(agent, None);
                    self.rescind_offers_on(agent, effects);
                    effects.push(Effect::AgentChanged { agent });
                }
                Ok(Outcome::Done)
            }
            AgentOrder::Reactivate { agent } => {
                let invalid = |why| Err(Refusal::InvalidOperation(Arc::from(why)));
                if !self.agents.orders().contains(&agent) {
                    return invalid("Agent is not deactivated");
                }
                if self.drain_state(agent) == Some(DrainState::Draining) {
                    return invalid("Agent is still in the DRAINING state");
                }
                self.agents.reactivate(agent);
                effects.push(Effect::AgentChanged { agent });
                Ok(Outcome::Done)
            }
        }
    }

    fn drain(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        grace: Option<Duration>,
        mark_gone: bool,
        effects: &mut Vec<Effect>,
    ) {
        let since = self.agents.drain_of(agent).map(|before| before.since);
        let drain = Drain {
            grace,
            mark_gone,
            since: since.unwrap_or(context.wall()),
        };
        self.agents.deactivate(agent, Some(drain));
        self.rescind_offers_on(agent, effects);
        self.drain_tasks(agent, effects);
        effects.push(Effect::AgentChanged { agent });
    }

    /// Kills the agent's live tasks if it is draining.
    pub(crate) fn drain_tasks(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let Some(drain) = self.agents.drain_of(agent) else {
            return;
        };
        let tasks: Vec<(TaskKey, KillOrder)> = self
            .tasks_of_agent(agent)
            .filter(|task| task.row.holds())
            .map(|task| (task.key.clone(), drain_kill(&drain, task.row)))
            .filter(|(key, kill)| {
                let ordered = self.tasks.get(key).and_then(TaskRow::kill_order);
                ordered != Some(*kill)
            })
            .collect();
        for (key, kill) in tasks {
            self.update_task(&key, |row| row.kill = Some(Box::new(kill)));
            notices::runs_changed(agent, key, effects);
        }
    }
}

/// The kill order for a task on a draining agent. An earlier order keeps its time, and so its reason, but the drain
/// still caps its grace period.
fn drain_kill(drain: &Drain, row: &TaskRow) -> KillOrder {
    let ordered = row.kill_order();
    let own = ordered.and_then(|kill| kill.grace);
    let grace = match drain.grace {
        None => own,
        Some(most) => {
            let usual = own.or(row.assignment.spec.kill_grace);
            Some(usual.unwrap_or(KILL_GRACE).min(most))
        }
    };
    KillOrder {
        grace,
        since: ordered.map_or(drain.since, |kill| kill.since),
    }
}
