//! Machine maintenance. Behaviour and messages follow Mesos.
//!
//! The schedule is advisory: offers carry it, and nothing enforces it. Taking a machine down removes its agents, and
//! none can register there until it is up. Unlike in Mesos, those agents keep their reservations, and a schedule update
//! rescinds offers only on machines whose unavailability changed.

mod address_change;
mod inverse_offers;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use shoal_api::session::Hello;
use shoal_api::{AgentId, Epoch, FormatLevel, Machine, Origin, Unavailability, Window};

use crate::compat::level2;
use crate::limits;
use crate::model::{
    Context, DownAgent, Effect, MachineMode, MachineRow, MaintenanceCommand, MaintenanceOrder,
    Outcome, Refusal,
};
use crate::state::Offers;

fn invalid<T>(why: impl Into<Arc<str>>) -> Result<T, Refusal> {
    Err(Refusal::InvalidOperation(why.into()))
}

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
            } => self.answer_inverse_offers(context, &framework, stream, &offers, answer, filters),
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
                let mut windows = self.windows_without(&window.machines);
                windows.push(window);
                self.schedule_machines(&windows, effects)
            }
            MaintenanceOrder::Cancel(machines) => {
                check_list(&machines)?;
                let unknown = |machine: &&Machine| !self.machines.contains(&machine.folded());
                if let Some(machine) = machines.iter().find(unknown) {
                    return invalid(not_scheduled(machine));
                }
                let windows = self.windows_without(&machines);
                self.schedule_machines(&windows, effects)
            }
            MaintenanceOrder::Down(machines) => self.take_down(context, &machines, effects),
            MaintenanceOrder::Up(machines) => {
                check_list(&machines)?;
                for machine in &machines {
                    self.check_mode(machine, MachineMode::Down)?;
                }
                for machine in &machines {
                    self.machines.remove(&machine.folded());
                }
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
        let rows = self.rows_of(windows)?;
        let mut changed = BTreeSet::new();
        for (key, before) in self.machines.iter() {
            match rows.get(key) {
                Some(row) if row.unavailability == before.unavailability => {}
                None if before.mode == MachineMode::Down => {
                    return invalid(format!(
                        "Machine '{}' is deactivated and cannot be removed from the schedule",
                        before.machine
                    ));
                }
                Some(_) | None => {
                    changed.insert(key.clone());
                }
            }
        }
        for key in changed.iter().filter(|key| !rows.contains_key(key)) {
            self.machines.remove(key);
        }
        for (key, row) in rows {
            let before = self.machines.insert(key.clone(), row);
            if before.is_none() {
                changed.insert(key);
            }
        }
        for machine in &changed {
            let agents: Vec<AgentId> = self.agents_at(machine).collect();
            for agent in agents {
                self.rescind_offers_on(agent, effects);
                self.forget_answers_on(agent);
            }
        }
        Ok(Outcome::Done)
    }

    /// Validates a schedule and returns its rows. Machines that are down stay down.
    fn rows_of(&self, windows: &[Window]) -> Result<BTreeMap<Machine, MachineRow>, Refusal> {
        let mut rows = BTreeMap::new();
        for (window, at) in windows.iter().zip(0..) {
            if window.machines.is_empty() {
                return invalid("List of machines in the maintenance window is empty");
            }
            for (machine, place) in window.machines.iter().zip(0..) {
                check_machine(machine)?;
                let key = machine.folded();
                let before = self.machines.get(&key);
                let row = MachineRow {
                    machine: machine.clone(),
                    window: at,
                    place,
                    unavailability: window.unavailability,
                    mode: before.map_or(MachineMode::Draining, |row| row.mode),
                };
                if rows.insert(key, row).is_some() {
                    return invalid(twice(machine));
                }
            }
        }
        if rows.len() > limits::MACHINES {
            return Err(Refusal::too_many("machines to maintain", limits::MACHINES));
        }
        Ok(rows)
    }

    /// The schedule, in its order.
    pub fn windows(&self) -> Vec<Window> {
        self.windows_without(&[])
    }

    fn windows_without(&self, machines: &[Machine]) -> Vec<Window> {
        let without: BTreeSet<Machine> = machines.iter().map(Machine::folded).collect();
        let rows = self.machines.iter();
        let mut rows: Vec<&MachineRow> = rows
            .filter(|(key, _)| !without.contains(key))
            .map(|(_, row)| row)
            .collect();
        rows.sort_unstable_by_key(|row| (row.window, row.place));
        let same = |a: &&MachineRow, b: &&MachineRow| a.window == b.window;
        rows.chunk_by(same)
            .map(|window| Window {
                machines: window.iter().map(|row| row.machine.clone()).collect(),
                unavailability: window[0].unavailability,
            })
            .collect()
    }

    fn take_down(
        &mut self,
        context: &Context<'_>,
        machines: &[Machine],
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        check_list(machines)?;
        for machine in machines {
            self.check_mode(machine, MachineMode::Draining)?;
        }
        for machine in machines.iter().map(Machine::folded) {
            self.machines
                .update(&machine, |row| row.mode = MachineMode::Down);
            let agents: Vec<AgentId> = self.agents_at(&machine).collect();
            for agent in agents {
                self.rescind_offers_on(agent, effects);
                let why = "Agent was removed: Operator initiated 'Machine DOWN'";
                self.lose_tasks(context, agent, why, effects);
                let row = self.forget_agent(agent, effects);
                self.tell_failure(agent, effects);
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
                    resources: row.info.resources.lasting(),
                    since: context.wall(),
                    order: self.count(|counters| &mut counters.completed),
                };
                if let Some(oldest) = self.remember_down(agent, down) {
                    effects.push(Effect::AgentChanged { agent: oldest });
                }
            }
        }
        Ok(Outcome::Done)
    }

    /// Checks a machine's mode. An unscheduled machine is up if it has an agent, and otherwise unknown.
    fn check_mode(&self, machine: &Machine, mode: MachineMode) -> Result<(), Refusal> {
        let key = machine.folded();
        let row = self.machines.get(&key);
        if row.is_some_and(|row| row.mode == mode) {
            return Ok(());
        }
        if row.is_none() && self.agents_at(&key).next().is_none() {
            return invalid(not_scheduled(machine));
        }
        invalid(match mode {
            MachineMode::Draining => {
                format!("Machine '{machine}' is not in DRAINING mode and cannot be brought down")
            }
            MachineMode::Down => {
                format!("Machine '{machine}' is not in DOWN mode and cannot be brought up")
            }
        })
    }

    /// Checks that an agent can be drained. As in Mesos, draining and maintenance exclude each other.
    ///
    /// # Errors
    /// The agent's machine is in the maintenance schedule.
    pub fn check_unscheduled(&self, agent: AgentId) -> Result<(), Refusal> {
        match self.machine_of(agent) {
            Some(row)
                if !self
                    .agents
                    .get(&agent)
                    .is_some_and(|row| row.is_unreachable()) =>
            {
                let machine = match (&*row.machine.hostname, &*row.machine.ip) {
                    (hostname, "") => hostname.to_owned(),
                    (hostname, ip) => format!("{hostname} ({ip})").trim_start().to_owned(),
                };
                invalid(format!(
                    "Agent {agent} is part of a maintenance schedule under Machine {machine}"
                ))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether registration must wait: the agent's machine is down, or the agent still runs tasks that were reported
    /// lost when it went down.
    pub fn must_wait(&self, hello: &Hello, level: FormatLevel) -> bool {
        let keys = match level2::ties_maintenance_to_addresses(level) {
            true => vec![hello.info.machine().folded()],
            false => self.schedule_keys(hello),
        };
        let mut rows = keys.iter().filter_map(|key| self.machines.get(key));
        if rows.any(|row| row.mode == MachineMode::Down) {
            return true;
        }
        let down = hello.agent.and_then(|id| self.down.get(&id));
        // After a restore, the agent may have had later sessions that this ledger does not know.
        let obeyed = (hello.fence.incarnation, hello.fence.epoch);
        let owes = down.is_some_and(|row| obeyed <= (row.incarnation, row.epoch));
        owes && hello.tasks.iter().any(|report| !report.state.is_terminal())
    }

    /// The machines of the schedule.
    pub fn machines(&self) -> impl Iterator<Item = &MachineRow> {
        self.machines.iter().map(|(_, row)| row)
    }

    /// Agents that were removed with their machine and have not come back, in order of id.
    pub fn down_agents(&self) -> impl Iterator<Item = (AgentId, &DownAgent)> {
        self.down.iter().map(|(id, row)| (*id, row))
    }

    /// Whether an agent was removed for maintenance. Its reservations are retained.
    pub fn is_down(&self, agent: AgentId) -> bool {
        self.down.contains(&agent)
    }

    /// The scheduled maintenance of an agent's machine.
    pub fn unavailability(&self, agent: AgentId) -> Option<Unavailability> {
        Some(self.machine_of(agent)?.unavailability)
    }

    fn machine_of(&self, agent: AgentId) -> Option<&MachineRow> {
        if self.machines.is_empty() {
            return None;
        }
        let row = self.agents.get(&agent)?;
        self.machines.get(&row.info.machine().folded())
    }

    /// The agents on a machine, in order of id.
    pub fn agents_at(&self, machine: &Machine) -> impl Iterator<Item = AgentId> {
        let machine = machine.folded();
        let first = AgentId {
            origin: Origin(0),
            number: 0,
        };
        let from = (machine.clone(), first);
        let agents = self.derived.machines.range(from..);
        agents
            .take_while(move |((own, _), ())| *own == machine)
            .map(|((_, agent), ())| *agent)
    }
}

fn not_scheduled(machine: &Machine) -> String {
    format!("Machine '{machine}' is not part of a maintenance schedule")
}

fn twice(machine: &Machine) -> String {
    format!("Machine '{machine}' appears more than once in the schedule")
}

/// Checks that a request names at least one machine, each valid and only once.
fn check_list(machines: &[Machine]) -> Result<(), Refusal> {
    if machines.is_empty() {
        return invalid("List of machines is empty");
    }
    let mut seen = BTreeSet::new();
    for machine in machines {
        check_machine(machine)?;
        if !seen.insert(machine.folded()) {
            return invalid(twice(machine));
        }
    }
    Ok(())
}

fn check_machine(machine: &Machine) -> Result<(), Refusal> {
    if machine.hostname.is_empty() && machine.ip.is_empty() {
        return invalid("Both 'hostname' and 'ip' for a machine are empty");
    }
    if !machine.ip.is_empty() && machine.ip.parse::<IpAddr>().is_err() {
        return invalid(format!("Failed to parse IPv4: {}", machine.ip));
    }
    Ok(())
}
