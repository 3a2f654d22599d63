//! Agents that are gone for good: a new one has their name and their address.
//!
//! That alone removes an agent. One that only stays away keeps its row, however long, as its tasks may
//! run on. Source: facts 6.6 and 4.5; the name is ours, as fleets behind NAT have addresses in common.

use std::ops::Bound;
use std::sync::Arc;

use shoal_api::{AgentId, Origin, Reason, Source, TaskKey, TaskState};

use crate::apply::Context;
use crate::effect::Effect;
use crate::level2;
use crate::report as reports;
use crate::row::{AgentRow, Report};
use crate::state::Offers;

impl Offers {
    /// Other agents with the name and the address of this one, and in the same remote site.
    fn twins(&self, agent: AgentId, row: &AgentRow) -> Vec<(AgentId, bool)> {
        let (name, http) = (&row.info.name, &row.info.http);
        let machine = row.info.machine();
        let first = AgentId {
            origin: Origin(0),
            number: 0,
        };
        let from = Bound::Included((name.clone(), first));
        let named = self.derived.names.range((from, Bound::Unbounded));
        named
            .take_while(|((own, _), ())| own == name)
            .filter(|((_, other), ())| *other != agent)
            .filter_map(|((_, other), ())| {
                let row = self.agents.get(other)?;
                (row.info.http == *http && row.info.machine() == machine)
                    .then(|| (*other, row.is_unreachable()))
            })
            .collect()
    }

    /// Removes those whose place an agent took that has just opened a session.
    pub(crate) fn remove_replaced_by(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.agents.get(&agent).expect("it has a session");
        let twins = self.twins(agent, row);
        let (name, http) = (&row.info.name, &row.info.http);
        // Who lost its disk while its machine was down is another one, and what waited for it waits in vain.
        let machine = row.info.machine().folded();
        let by_node = !level2::ties_maintenance_to_addresses(context.header.level());
        let down = self.down.iter().filter(|(_, own)| {
            (own.machine == machine && own.name == *name && own.http == *http)
                || (by_node && own.node == row.info.node)
        });
        let down: Vec<AgentId> = down.map(|(id, _)| *id).collect();
        for other in down {
            self.down.remove(&other);
            effects.push(Effect::AgentChanged { agent: other });
        }
        for (other, is_unreachable) in twins {
            if is_unreachable {
                self.remove_agent(context, other, agent, effects);
            }
        }
    }

    /// Removes an agent whose lease has just ended, if another has its place.
    pub(crate) fn remove_if_replaced(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.agents.get(&agent).expect("it had a lease");
        let twins = self.twins(agent, row);
        if let Some((by, _)) = twins.iter().find(|(_, is_unreachable)| !is_unreachable) {
            self.remove_agent(context, agent, *by, effects);
        }
    }

    fn remove_agent(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        by: AgentId,
        effects: &mut Vec<Effect>,
    ) {
        let why = format!("Agent was removed: {by} has its name and its address");
        self.lose_tasks(context, agent, &why, effects);
        self.take_agent(agent);
        let by = Some(by);
        effects.push(Effect::AgentGone { agent, by });
    }

    /// The tasks of an agent whose row is about to go are lost, which is told as reliably as an agent's
    /// word.
    pub(crate) fn lose_tasks(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        let held: Vec<TaskKey> = self
            .held_on(agent)
            .filter(|task| task.row.holds())
            .map(|task| task.key.clone())
            .collect();
        for key in held {
            self.change_task(&key, |row| row.unreachable_since = None);
            let end = Report {
                source: Source::Master,
                reason: Some(Reason::AgentRemoved),
                message: Arc::from(why),
                ..reports::ending(context, &key, TaskState::Lost)
            };
            self.advance(context, &key, end, effects);
        }
    }
}
