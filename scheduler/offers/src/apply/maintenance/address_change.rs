//! Keeps an entry of the maintenance schedule with its agent when addresses change.
//!
//! The schedule names machines by address. If another agent takes that address, the entry is *parked*: it has the id
//! of its agent as its hostname, until that agent returns or the maintenance ends.

use std::sync::Arc;

use shoal_api::session::Hello;
use shoal_api::{AgentId, HostPort, Machine};

use crate::model::Effect;
use crate::state::Offers;
use crate::state::agents::Agents;

/// The key of an agent's parked entry.
fn parked(agent: AgentId) -> Machine {
    let (hostname, ip) = (Arc::from(agent.to_string()), Arc::from(""));
    Machine { hostname, ip }.canonical()
}

/// Where the ledger last saw the sender of a hello.
struct Previous {
    agent: AgentId,
    machine: Machine,
    http: HostPort,
}

impl Offers {
    /// Updates the schedule for an accepted hello. The agent's row must still have its previous address.
    pub(crate) fn move_maintenance(&mut self, hello: &Hello, effects: &mut Vec<Effect>) {
        let Some(previous) = last_seen(&self.agents, hello).filter(|_| !self.machines.is_empty())
        else {
            return;
        };
        let current = hello.info.machine();
        if let Some(other) = displaced(&self.agents, hello, &previous) {
            self.rename_machine(&current.canonical(), &parked(other), effects);
        }
        let is_successor = |id: AgentId| {
            let row = self.agents.get(&id).filter(|_| id != previous.agent);
            row.is_some_and(|row| row.info.http == previous.http && !row.is_unreachable())
        };
        // An entry at an address that another agent has taken belongs to that agent.
        let is_taken = self.agents_at(&previous.machine).any(is_successor);
        for from in [parked(previous.agent)]
            .into_iter()
            .chain((!is_taken).then_some(previous.machine))
        {
            if !self.machines.contains(&current.canonical()) {
                self.rename_machine(&from, &current, effects);
            }
        }
    }

    fn rename_machine(&mut self, from: &Machine, to: &Machine, effects: &mut Vec<Effect>) {
        if self.machines.rename(from, to) {
            self.agents.move_down(from, to);
            self.unavailability_changed(from, effects);
            self.unavailability_changed(to, effects);
        }
    }
}

fn last_seen(agents: &Agents, hello: &Hello) -> Option<Previous> {
    let node = hello.info.node;
    let (agent, machine, http) = match agents.on_node(node) {
        Some(agent) => {
            let info = &agents.get(&agent)?.info;
            (agent, info.machine().canonical(), info.http.clone())
        }
        None => {
            let (agent, row) = agents.down().iter().find(|(_, row)| row.node == node)?;
            (*agent, row.machine.clone(), row.http.clone())
        }
    };
    Some(Previous {
        agent,
        machine,
        http,
    })
}

/// The agent whose address the sender of a hello has taken.
fn displaced(agents: &Agents, hello: &Hello, previous: &Previous) -> Option<AgentId> {
    let machine = Some(hello.info.machine().canonical()).filter(|it| *it != previous.machine)?;
    let has_address = |id: &AgentId| {
        agents
            .get(id)
            .is_some_and(|row| row.info.http == hello.info.http)
    };
    let down = agents
        .down()
        .iter()
        .filter(|(_, row)| row.machine == machine);
    let mut all = agents
        .on_machine(&machine)
        .filter(has_address)
        .chain(down.map(|(id, _)| *id));
    all.next()
}

/// The keys under which the schedule may have an entry for the sender of a hello.
pub(crate) fn schedule_keys(agents: &Agents, hello: &Hello) -> Vec<Machine> {
    let current = hello.info.machine().canonical();
    let Some(previous) = last_seen(agents, hello) else {
        return vec![current];
    };
    let current = displaced(agents, hello, &previous)
        .is_none()
        .then_some(current);
    [parked(previous.agent), previous.machine]
        .into_iter()
        .chain(current)
        .collect()
}
