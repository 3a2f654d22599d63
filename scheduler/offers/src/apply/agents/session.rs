//! Agent sessions: registration, disconnection and lease expiry. Frameworks see the same events as in Mesos.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::Hello;
use shoal_api::{
    AgentId, AgentInfo, Bug, Epoch, Feature, NodeId, Reason, Resources, Room, TaskKey, TaskState,
    Timestamp,
};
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
        let plan = self.plan_hello(context, &hello).map_err(Refusal::Session)?;
        let known = plan.agent.is_some_and(|id| self.agents.contains(&id));
        if !known {
            self.evict_if_full(limits::AGENTS, effects)?;
        }
        let agent = plan.agent.unwrap_or_else(|| AgentId {
            origin: context.origin,
            number: self.counters.take(1, |next| &mut next.agent),
        });
        let moved = |row: &AgentRow| row.info.http != hello.info.http;
        if !plan.keeps_offers {
            self.rescind_offers_on(agent, effects);
            if self.agents.get(&agent).is_some_and(moved) {
                self.inverse.remove_agent(agent);
            }
        }
        if !level2::ties_maintenance_to_addresses(context.header.level()) {
            self.move_maintenance(&hello, effects);
        }
        self.expire_estimate(agent, &hello, &plan, effects);
        effects.push(Effect::SessionChanged { agent });
        self.merge_known(context, agent, &hello, &plan, effects);
        let (mut info, tasks) = (hello.info, hello.tasks);
        let epoch = plan.epoch;
        let unknown = plan.unknown.iter().map(|at| &tasks[*at]);
        info.resources = self.with_revocable(agent, plan.total, unknown);
        let row = AgentRow {
            free: self.free_after(agent, &info.resources),
            info: Sealed::new(Arc::new(info)),
            generation: hello.generation,
            hello: hello.number,
            epoch,
            incarnation: context.incarnation,
            presence: Presence::Connected {
                master,
                since: context.wall(),
            },
            registered: plan.registered,
        };
        self.agents.register(agent, row);
        self.merge_unknown(context, agent, &tasks, &plan.unknown, effects);
        self.agents.sync_revocable(agent);
        self.drain_tasks(agent, effects);
        effects.push(Effect::AgentChanged { agent });
        self.remove_replaced_by(context, agent, effects);
        self.enforce_limits(effects);
        Ok(Outcome::Session { agent, epoch })
    }

    /// `total` minus the resources of the agent's offers and live tasks.
    fn free_after(&self, agent: AgentId, total: &Resources) -> Resources {
        let mut rest = total.clone();
        for held in self.held_resources(agent) {
            rest.subtract(held)
                .expect("the validated total covers tasks and offers");
        }
        rest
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
        self.agents.in_session(agent, epoch)?;
        if !context.bugs.has(Bug::OffersOutliveSession) {
            self.rescind_offers_on(agent, effects);
        }
        self.agents.update(agent, |row| {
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
        let row = self.agents.in_session(agent, epoch)?;
        let (Presence::Connected { master, since }
        | Presence::Full { master, since }
        | Presence::ReadOnly { master, since }
        | Presence::ShuttingDown { master, since }) = row.presence
        else {
            unreachable!("the agent has a session");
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
        self.agents.update(agent, |row| row.presence = presence);
        effects.push(Effect::AgentRoom { agent, room });
        effects.push(Effect::AgentChanged { agent });
        Ok(Outcome::Done)
    }

    /// Records that an agent which is too old to advertise its permissions has refused `pid = "host"`. Its next hello
    /// erases this, because its settings may have changed.
    pub fn record_host_pid_refusal(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let old = self.agents.get(&agent).map(|row| &*row.info);
        let old = old.filter(|it| !it.supports(Feature::HostPidPermissions));
        if let Some(info) = old.filter(|it| it.permits_host_pid()) {
            let info = Sealed::new(Arc::new(AgentInfo::clone(info).with_host_pid(false)));
            self.agents.update(agent, |row| row.info = info);
            effects.push(Effect::AgentChanged { agent });
        }
    }

    /// Reports a task to its framework as unreachable, without changing its row. This is only for built-in frameworks,
    /// because the agent's lease still runs.
    pub fn presume_unreachable(&self, key: &TaskKey, wall: Timestamp, effects: &mut Vec<Effect>) {
        if let Some(row) = self.tasks.get(key) {
            let (reason, message) = (Reason::AgentRemoved, "Gossip reports the agent as failed");
            let status = notices::row_status(row, TaskState::Unreachable, reason, message, wall);
            self.frameworks.send_status(&key.framework, status, effects);
        }
    }

    /// Sends a task's framework the task's state, after its agent has returned.
    pub fn report_return(&self, key: &TaskKey, wall: Timestamp, effects: &mut Vec<Effect>) {
        if let Some(row) = self.tasks.get(key) {
            let (reason, message) = (Reason::AgentReregistered, "Agent is back");
            let status = notices::row_status(row, row.reported, reason, message, wall);
            self.frameworks.send_status(&key.framework, status, effects);
        }
    }

    /// Marks an agent and its tasks as unreachable, and notifies all frameworks. Removes the agent if another has
    /// replaced it.
    pub(crate) fn expire_lease(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self.agents.registered(agent)?;
        let waiting = matches!(row.presence, Presence::Disconnected { .. });
        if row.epoch != epoch || !waiting {
            return Err(Refusal::OldSession {
                agent,
                current: row.epoch,
            });
        }
        let since = context.wall();
        self.agents
            .update(agent, |row| row.presence = Presence::Unreachable { since });
        effects.push(Effect::SessionChanged { agent });
        effects.push(Effect::AgentChanged { agent });
        for key in self.tasks.live_keys_on(agent) {
            self.update_task(&key, |row| row.unreachable_since = Some(since));
            if key.task.is_executor() {
                continue;
            }
            let state = TaskState::Unreachable;
            let row = self.tasks.get(&key).expect("it was found above");
            let (reason, message) = (Reason::AgentRemoved, "Agent is unreachable");
            let status = notices::row_status(row, state, reason, message, context.wall());
            self.frameworks.send_status(&key.framework, status, effects);
            notices::task_changed(agent, &key, state, None, effects);
        }
        self.frameworks.notify_agent_lost(agent, effects);
        self.remove_if_replaced(context, agent, effects);
        Ok(Outcome::Done)
    }
}
