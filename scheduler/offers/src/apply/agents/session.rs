//! Agent sessions: registration, disconnection and lease expiry. Frameworks see the same events as in Mesos.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::notice::Notice;
use shoal_api::session::Hello;
use shoal_api::{AgentId, Epoch, NodeId, Plant, Reason, Resources, Room, TaskKey, TaskState};
use shoal_ledger::Sealed;

use crate::compat::level2;
use crate::limits;
use crate::model::{AgentRow, Context, Effect, Outcome, Presence, Refusal, notices};
use crate::state::Offers;

impl Offers {
    pub(crate) fn open_session(
        &mut self,
        context: &Context<'_>,
        hello: Hello,
        master: NodeId,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let merge = self.plan_merge(context, &hello).map_err(Refusal::Session)?;
        let known = merge.agent.is_some_and(|id| self.agents.contains(&id));
        if !known {
            self.make_room_for_agent(effects)?;
        }
        let agent = merge.agent.unwrap_or_else(|| AgentId {
            origin: context.origin,
            number: self.count(|counters| &mut counters.agent),
        });
        let moved = |row: &AgentRow| row.info.http != hello.info.http;
        if !merge.keeps_offers {
            self.rescind_offers_on(agent, effects);
            if self.agents.get(&agent).is_some_and(moved) {
                self.forget_answers_on(agent);
            }
        }
        if !level2::ties_maintenance_to_addresses(context.header.level()) {
            self.move_maintenance(&hello, effects);
        }
        self.keep_lending(agent, &hello, &merge, effects);
        effects.push(Effect::SessionChanged { agent });
        self.merge_known(context, agent, &hello, &merge, effects);
        let Hello {
            mut info,
            generation,
            number,
            tasks,
            ..
        } = hello;
        let epoch = merge.epoch;
        let newcomers = merge.strangers.iter().map(|at| &tasks[*at]);
        info.resources = self.with_borrowed(agent, merge.total, newcomers);
        let row = AgentRow {
            free: self.rest_of(agent, &info.resources),
            info: Sealed::new(Arc::new(info)),
            generation,
            hello: number,
            epoch,
            incarnation: context.incarnation,
            presence: Presence::Connected {
                master,
                since: context.wall(),
            },
            registered: merge.registered,
        };
        self.put_agent(agent, row);
        self.down.remove(&agent);
        self.merge_strangers(context, agent, &tasks, &merge.strangers, effects);
        self.fit_lent(agent);
        self.drain_tasks(agent, effects);
        effects.push(Effect::AgentChanged { agent });
        self.remove_replaced_by(context, agent, effects);
        self.enforce_limits(effects);
        Ok(Outcome::Session { agent, epoch })
    }

    /// `total` minus the resources of the agent's offers and live tasks.
    fn rest_of(&self, agent: AgentId, total: &Resources) -> Resources {
        let mut rest = total.clone();
        let mut without = |held: &Resources| {
            rest.subtract(held)
                .expect("the validated total covers tasks and offers");
        };
        for task in self.held_on(agent).filter(|task| task.row.holds()) {
            without(&task.row.assignment.spec.resources);
        }
        for offer in self.offers_on(agent) {
            without(&offer.offer.resources);
        }
        rest
    }

    /// The agent's row, if it is connected at this epoch.
    pub(crate) fn in_session(&self, agent: AgentId, epoch: Epoch) -> Result<&AgentRow, Refusal> {
        let row = self.agents.get(&agent);
        let row = row.ok_or(Refusal::UnknownAgent(agent))?;
        match row.epoch == epoch && row.is_connected() {
            true => Ok(row),
            false => Err(Refusal::OldSession {
                agent,
                current: row.epoch,
            }),
        }
    }

    /// Marks an agent as disconnected and rescinds its offers. Its lease keeps running.
    pub(crate) fn close_session(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        epoch: Epoch,
        restarting: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        self.in_session(agent, epoch)?;
        if !context.plants.has(Plant::OffersOutliveSession) {
            self.rescind_offers_on(agent, effects);
        }
        self.agents.update(&agent, |row| {
            row.presence = Presence::Disconnected {
                since: context.now(),
                restarting: restarting.map(|asked| asked.min(limits::RESTART_GRACE)),
            };
        });
        effects.push(Effect::SessionChanged { agent });
        effects.push(Effect::AgentChanged { agent });
        Ok(Outcome::Done)
    }

    /// Records whether an agent can start tasks, and rescinds its offers if it cannot. Running tasks continue.
    pub(crate) fn room(
        &mut self,
        agent: AgentId,
        epoch: Epoch,
        room: Room,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self
            .agents
            .get(&agent)
            .ok_or(Refusal::UnknownAgent(agent))?;
        let session = match row.presence {
            _ if row.epoch != epoch => None,
            Presence::Connected { master, since }
            | Presence::Full { master, since }
            | Presence::ReadOnly { master, since }
            | Presence::ShuttingDown { master, since } => Some((master, since)),
            Presence::Disconnected { .. } | Presence::Unreachable { .. } => None,
        };
        let Some((master, since)) = session else {
            return Err(Refusal::OldSession {
                agent,
                current: row.epoch,
            });
        };
        let presence = match room {
            Room::Free => Presence::Connected { master, since },
            Room::Full => Presence::Full { master, since },
            Room::ShuttingDown => Presence::ShuttingDown { master, since },
            Room::ReadOnly => Presence::ReadOnly { master, since },
        };
        if presence == row.presence {
            return Ok(Outcome::Done);
        }
        if room != Room::Free {
            self.rescind_offers_on(agent, effects);
        }
        self.agents.update(&agent, |row| row.presence = presence);
        effects.push(Effect::AgentRoom { agent, room });
        effects.push(Effect::AgentChanged { agent });
        Ok(Outcome::Done)
    }

    /// Marks an agent and its tasks as unreachable, and notifies all frameworks. Removes the agent if another has
    /// replaced it.
    pub(crate) fn end_lease(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self
            .agents
            .get(&agent)
            .ok_or(Refusal::UnknownAgent(agent))?;
        let waiting = matches!(row.presence, Presence::Disconnected { .. });
        if row.epoch != epoch || !waiting {
            return Err(Refusal::OldSession {
                agent,
                current: row.epoch,
            });
        }
        let since = context.wall();
        self.change_agent(agent, |row| row.presence = Presence::Unreachable { since });
        effects.push(Effect::SessionChanged { agent });
        effects.push(Effect::AgentChanged { agent });
        let running: Vec<TaskKey> = self
            .held_on(agent)
            .filter(|task| task.row.holds())
            .map(|task| task.key.clone())
            .collect();
        for key in running {
            self.change_task(&key, |row| row.unreachable_since = Some(since));
            if key.task.is_executor() {
                continue;
            }
            let state = TaskState::Unreachable;
            let row = self.tasks.get(&key).expect("it was found above");
            let (reason, message) = (Reason::AgentRemoved, "Agent is unreachable");
            let status = notices::row_status(row, state, reason, message, context.wall());
            let framework = self.frameworks.get(&key.framework);
            notices::tell(&key.framework, framework, effects, |info| {
                Notice::Update(notices::seen_by(info, status))
            });
            notices::task_changed(agent, &key, state, None, effects);
        }
        self.tell_failure(agent, effects);
        self.remove_if_replaced(context, agent, effects);
        Ok(Outcome::Done)
    }

    /// Sends every framework a FAILURE event for the agent.
    pub(crate) fn tell_failure(&self, agent: AgentId, effects: &mut Vec<Effect>) {
        for (framework, row) in self.frameworks.iter() {
            notices::tell(framework, Some(row), effects, |_| Notice::Failure { agent });
        }
    }
}
