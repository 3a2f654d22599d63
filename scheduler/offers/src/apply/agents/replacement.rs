//! Removes an unreachable agent once another has its name and address.
//!
//! Absence alone does not remove an agent, because its tasks may still run. Mesos compares only the address. Shoal also
//! compares the name, because agents behind NAT share addresses.

use std::sync::Arc;

use shoal_api::{AgentId, Reason, Source, TaskState};

use crate::apply::tasks::status_updates::terminal_report;
use crate::compat::level2;
use crate::model::{Context, Effect, Report};
use crate::state::Offers;

impl Offers {
    /// Removes the agents that a newly registered agent replaces.
    pub(crate) fn remove_replaced_by(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.agents.get(&agent).expect("it has a session");
        let duplicates = self.agents.duplicates_of(agent, row);
        let (name, http) = (&row.info.name, &row.info.http);
        // An agent that lost its disk during maintenance returns under a new id, so its old record is obsolete.
        let machine = row.info.machine().canonical();
        let by_node = !level2::ties_maintenance_to_addresses(context.header.level());
        let down = self.agents.down().iter().filter(|(_, own)| {
            (own.machine == machine && own.name == *name && own.http == *http)
                || (by_node && own.node == row.info.node)
        });
        let down: Vec<AgentId> = down.map(|(id, _)| *id).collect();
        for other in down {
            self.agents.remove_down(other);
            effects.push(Effect::AgentChanged { agent: other });
        }
        for (other, is_unreachable) in duplicates {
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
        let duplicates = self.agents.duplicates_of(agent, row);
        if let Some((by, _)) = duplicates
            .iter()
            .find(|(_, is_unreachable)| !is_unreachable)
        {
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
        self.agents.remove(agent);
        self.inverse.remove_agent(agent);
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
        for key in self.tasks.live_keys_on(agent) {
            self.update_task(&key, |row| row.unreachable_since = None);
            let end = Report {
                source: Source::Master,
                reason: Some(Reason::AgentRemoved),
                message: Arc::from(why),
                ..terminal_report(context, &key, TaskState::Lost)
            };
            self.advance(context, &key, end, effects);
        }
    }
}
