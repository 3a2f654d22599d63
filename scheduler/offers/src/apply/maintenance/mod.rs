//! Machine maintenance. Behaviour and messages follow Mesos.
//!
//! The schedule is advisory: offers carry it, and nothing enforces it. Taking a machine down removes its agents, and
//! none can register there until it is up. Unlike in Mesos, those agents keep their reservations, and a schedule update
//! rescinds offers only on machines whose unavailability changed.

mod address_change;
mod inverse_offers;

use std::sync::Arc;

use shoal_api::session::Hello;
use shoal_api::{AgentId, Epoch, FormatLevel, Machine, Window};

use crate::apply::maintenance::address_change::schedule_keys;
use crate::compat::level2;
use crate::model::{
    AgentRow, Context, DownAgent, Effect, MachineMode, MaintenanceCommand, MaintenanceOrder,
    Outcome, Refusal,
};
use crate::state::Offers;

impl Offers {
    pub(crate) fn maintain(
        &mut self,
        context: &Context<'_>,
        command: MaintenanceCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match command {
            MaintenanceCommand::Ordered(order) => self.order_machines(context, order, effects),
            MaintenanceCommand::Asked { to } => Ok(self.make_inverse_offers(context, to, effects)),
            MaintenanceCommand::Answered {
                framework,
                stream,
                offers,
                answer,
                filters,
            } => {
                self.check_stream(&framework, stream)?;
                self.inverse
                    .respond(context, &framework, &offers, answer, filters);
                Ok(Outcome::Done)
            }
        }
    }

    fn order_machines(
        &mut self,
        context: &Context<'_>,
        order: MaintenanceOrder,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match order {
            MaintenanceOrder::Schedule(windows) => self.schedule_machines(&windows, effects),
            MaintenanceOrder::Plan(window) => {
                let mut windows = self.machines.windows_without(&window.machines);
                windows.push(window);
                self.schedule_machines(&windows, effects)
            }
            MaintenanceOrder::Cancel(machines) => {
                self.machines.check_scheduled(&machines)?;
                let windows = self.machines.windows_without(&machines);
                self.schedule_machines(&windows, effects)
            }
            MaintenanceOrder::Down(machines) => self.take_down(context, &machines, effects),
            MaintenanceOrder::Up(machines) => {
                self.machines.bring_up(&machines, &self.agents)?;
                Ok(Outcome::Done)
            }
        }
    }

    /// Replaces the schedule.
    fn schedule_machines(
        &mut self,
        windows: &[Window],
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        for machine in &self.machines.replace(windows)? {
            self.unavailability_changed(machine, effects);
        }
        Ok(Outcome::Done)
    }

    /// Rescinds the offers and drops the responses that refer to a machine's previous unavailability.
    fn unavailability_changed(&mut self, machine: &Machine, effects: &mut Vec<Effect>) {
        for agent in self.agents_at(machine).collect::<Vec<_>>() {
            self.rescind_offers_on(agent, effects);
            self.inverse.remove_agent(agent);
        }
    }

    fn take_down(
        &mut self,
        context: &Context<'_>,
        machines: &[Machine],
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        self.machines
            .check_mode(machines, MachineMode::Draining, &self.agents)?;
        for machine in machines.iter().map(Machine::canonical) {
            self.machines.mark_down(&machine);
            let agents: Vec<AgentId> = self.agents_at(&machine).collect();
            for agent in agents {
                self.rescind_offers_on(agent, effects);
                let why = "Agent was removed: Operator initiated 'Machine DOWN'";
                self.lose_tasks(context, agent, why, effects);
                let row = self.unregister(agent, effects);
                self.frameworks.notify_agent_lost(agent, effects);
                effects.push(Effect::AgentGone { agent, by: None });
                let down = DownAgent {
                    node: row.info.node,
                    name: row.info.name.clone(),
                    http: row.info.http.clone(),
                    machine: machine.clone(),
                    incarnation: context.incarnation,
                    epoch: match row.incarnation == context.incarnation {
                        true => row.epoch,
                        false => Epoch(0),
                    },
                    resources: row.info.resources.non_revocable(),
                    since: context.wall(),
                    order: self.counters.take(1, |next| &mut next.completed),
                };
                if let Some(oldest) = self.agents.record_down(agent, down) {
                    effects.push(Effect::AgentChanged { agent: oldest });
                }
            }
        }
        Ok(Outcome::Done)
    }

    /// Checks that an agent can be drained. As in Mesos, draining and maintenance exclude each other.
    ///
    /// # Errors
    /// The agent's machine is in the maintenance schedule.
    pub fn check_unscheduled(&self, agent: AgentId) -> Result<(), Refusal> {
        let is_unreachable = self.agent(agent).is_some_and(AgentRow::is_unreachable);
        let Some(row) = self.machine_of(agent).filter(|_| !is_unreachable) else {
            return Ok(());
        };
        let machine = match (&*row.machine.hostname, &*row.machine.ip) {
            (hostname, "") => hostname.to_owned(),
            (hostname, ip) => format!("{hostname} ({ip})").trim_start().to_owned(),
        };
        let why =
            format!("Agent {agent} is part of a maintenance schedule under Machine {machine}");
        Err(Refusal::InvalidOperation(Arc::from(why)))
    }

    /// Whether registration must wait: the agent's machine is down, or the agent still runs tasks that were reported
    /// lost when it went down.
    pub fn must_wait(&self, hello: &Hello, level: FormatLevel) -> bool {
        let keys = match level2::ties_maintenance_to_addresses(level) {
            true => vec![hello.info.machine().canonical()],
            false => schedule_keys(&self.agents, hello),
        };
        let mut rows = keys.iter().filter_map(|key| self.machines.get(key));
        if rows.any(|row| row.mode == MachineMode::Down) {
            return true;
        }
        let down = hello.agent.and_then(|id| self.agents.down().get(&id));
        // After a restore, the agent may have had later sessions that this ledger does not know.
        let fenced = (hello.fence.incarnation, hello.fence.epoch);
        let is_stale = down.is_some_and(|row| fenced <= (row.incarnation, row.epoch));
        is_stale && hello.tasks.iter().any(|report| !report.state.is_terminal())
    }
}
