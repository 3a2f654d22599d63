//! Agent removal: MARK_AGENT_GONE, and eviction from a full registry.
//!
//! As in Mesos, the tasks of a gone agent get one update that needs no acknowledgement, and frameworks that miss it
//! must reconcile. Unlike in Mesos, tasks that were already terminal still wait for their acknowledgement.

use std::sync::Arc;

use shoal_api::{AgentId, Reason, Source, TaskKey, TaskState, UpdateId};

use crate::apply::tasks::status_updates::record_status;
use crate::model::{
    AgentRow, Context, Effect, GoneAgent, Outcome, Presence, Refusal, Report, Standing, notices,
};
use crate::state::Offers;

/// Source: Mesos.
const MARKED_GONE: &str = "Agent has been marked gone";

impl Offers {
    /// Removes an agent permanently. Idempotent.
    pub(crate) fn mark_gone(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        if self.agents.gone().contains(&agent) {
            return Ok(Outcome::Done);
        }
        let (node, name, http) = if let Some(down) = self.agents.remove_down(agent) {
            // Its tasks were marked lost when its machine was taken down.
            effects.push(Effect::AgentChanged { agent });
            (down.node, down.name, down.http)
        } else {
            self.agents.registered(agent)?;
            self.rescind_offers_on(agent, effects);
            for key in self.tasks.live_keys_on(agent) {
                self.mark_task_gone(context, &key, effects);
            }
            let row = self.unregister(agent, effects);
            self.frameworks.notify_agent_lost(agent, effects);
            (row.info.node, row.info.name.clone(), row.info.http.clone())
        };
        let gone = GoneAgent {
            node,
            name,
            http,
            since: context.wall(),
            order: self.counters.take(1, |next| &mut next.completed),
        };
        self.agents.record_gone(agent, gone);
        Ok(Outcome::Done)
    }

    /// Completes a task as GONE_BY_OPERATOR.
    fn mark_task_gone(&mut self, context: &Context<'_>, key: &TaskKey, effects: &mut Vec<Effect>) {
        let (state, reason) = (TaskState::GoneByOperator, Reason::AgentRemovedByOperator);
        let report = Report {
            sequence: 0,
            id: UpdateId(0),
            state,
            source: Source::Master,
            reason: Some(reason),
            message: Arc::from(MARKED_GONE),
            timestamp: context.wall(),
            exit: None,
        };
        self.update_task(key, |row| {
            row.unreachable_since = None;
            row.reported = state;
            row.pending.clear();
            record_status(row, &report);
        });
        let row = self.tasks.get(key).expect("the caller found the task");
        let (agent, abandoned) = (row.assignment.agent, row.standing == Standing::Abandoned);
        let status = notices::row_status(row, state, reason, MARKED_GONE, context.wall());
        if !abandoned && !key.task.is_executor() {
            self.frameworks.send_status(&key.framework, status, effects);
        }
        notices::task_changed(agent, key, state, None, effects);
        effects.push(Effect::framework_changed(&key.framework));
        self.tasks.complete(key, context.wall(), &mut self.counters);
        effects.push(Effect::TaskGone {
            task: key.clone(),
            agent,
        });
    }

    /// Removes an agent that has no offers or live tasks, and emits the effects.
    pub(crate) fn unregister(&mut self, agent: AgentId, effects: &mut Vec<Effect>) -> AgentRow {
        let row = self.agents.remove(agent);
        self.inverse.remove_agent(agent);
        effects.push(Effect::SessionChanged { agent });
        effects.push(Effect::AgentChanged { agent });
        row
    }

    /// If the registry has `limit` agents, evicts the longest-unreachable one without tasks. That agent keeps its id if
    /// it returns.
    pub(crate) fn evict_if_full(
        &mut self,
        limit: usize,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        if self.agents.len() < limit {
            return Ok(());
        }
        let idle = |id: AgentId| self.held_on(id).next().is_none();
        let away = self.agents.iter().filter_map(|(id, row)| {
            let Presence::Unreachable { since } = row.presence else {
                return None;
            };
            idle(*id).then_some((since, *id))
        });
        let Some((_, agent)) = away.min() else {
            return Err(Refusal::too_many("agents", limit));
        };
        self.unregister(agent, effects);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{
        Bugs, Epoch, Generation, Incarnation, Index, Instant, Name, NodeId, Origin, RequestId,
        Timestamp,
    };
    use shoal_ledger::Header;

    use super::*;
    use crate::{OffersCommand, sample};

    fn apply(offers: &mut Offers, index: u64, command: OffersCommand) -> Outcome {
        let header = Header {
            version: 1,
            time: Instant::from_nanos(index),
            wall: Timestamp::from_nanos(index as i64),
            principal: None,
            request: RequestId {
                node: NodeId(1),
                generation: Generation(1),
                counter: index,
            },
            lowest: 0,
        };
        let context = Context {
            index: Index(index),
            position: 0,
            header: &header,
            incarnation: Incarnation(1),
            origin: Origin(1),
            bugs: Bugs::NONE,
        };
        let result = offers.apply(&context, command, &mut Vec::new());
        result.expect("the command is valid")
    }

    /// Mesos' RegistryGcByCount.
    #[test]
    fn a_full_registry_evicts_the_longest_unreachable_agent() {
        let mut offers = Offers::new();
        let agents = [1, 2, 3].map(|number: u64| {
            let name = Name::new(&format!("n{number}")).expect("a name");
            let hello = sample::hello(NodeId(number.into()), &name);
            let opened = OffersCommand::SessionOpened {
                hello: Box::new(hello),
                master: NodeId(1),
            };
            match apply(&mut offers, number, opened) {
                Outcome::Session { agent, epoch } => (agent, epoch),
                other => panic!("{other:?}"),
            }
        });
        for (index, (agent, epoch)) in [(10, agents[1]), (20, agents[0])] {
            lose(&mut offers, index, agent, epoch);
        }
        let mut left = |limit| {
            let made = offers.evict_if_full(limit, &mut Vec::new());
            let agents: Vec<AgentId> = offers.agents().map(|(id, _)| id).collect();
            (made.is_ok(), agents)
        };
        let [first, _, third] = agents.map(|(agent, _)| agent);
        assert_eq!(left(4).1.len(), 3);
        assert_eq!(left(3), (true, vec![first, third]));
        assert_eq!(left(2), (true, vec![third]));
        assert_eq!(left(1), (false, vec![third]), "it has a session");
    }

    fn lose(offers: &mut Offers, index: u64, agent: AgentId, epoch: Epoch) {
        let closed = OffersCommand::SessionClosed {
            agent,
            epoch,
            restarting: None,
        };
        apply(offers, index, closed);
        apply(
            offers,
            index + 1,
            OffersCommand::LeaseEnded { agent, epoch },
        );
    }
}
