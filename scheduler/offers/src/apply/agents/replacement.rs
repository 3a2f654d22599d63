//! Removes an unreachable agent once another has its name and address.
//!
//! Absence alone does not remove an agent, because its tasks may still run. Mesos compares only the address. Shoal also
//! compares the name, because agents behind NAT share addresses.

use std::ops::Bound;
use std::sync::Arc;

use shoal_api::{AgentId, Origin, Reason, Source, TaskKey, TaskState};

use crate::apply::tasks::status_updates::ending;
use crate::compat::level2;
use crate::model::{AgentRow, Context, Effect, Report};
use crate::state::Offers;

impl Offers {
    /// Other agents with the same name, address and remote site, each with whether it is unreachable.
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

    /// Removes the agents that a newly registered agent replaces.
    pub(crate) fn remove_replaced_by(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.agents.get(&agent).expect("it has a session");
        let twins = self.twins(agent, row);
        let (name, http) = (&row.info.name, &row.info.http);
        // An agent that lost its disk during maintenance returns under a new id, so its old record is obsolete.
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

    /// Removes an agent whose lease has just expired, if another has replaced it.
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

    /// Marks the live tasks of an agent as LOST before its removal. The updates are delivered reliably.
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
                ..ending(context, &key, TaskState::Lost)
            };
            self.advance(context, &key, end, effects);
        }
    }
}
