//! Source: docs/how-to/services.md: a system service has one instance on each agent that matches its constraints. An
//! agent never runs two at once, and after convergence it runs exactly one if it matches and none otherwise.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::{Field, Rule, ServiceKind};
use shoal_api::{AgentInfo, AttributeValue, InstanceId, NodeId, ServiceId, ServiceSpec, TaskKey};
use shoal_builtin::services::ServiceRow;
use shoal_master::State;

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "one system instance per matching agent";

#[derive(Debug, Default)]
pub(super) struct OneSystemInstance {
    /// For each service's number, whether it has always been a system service.
    is_system: BTreeMap<u64, bool>,
    /// The running processes of services.
    running: BTreeMap<TaskKey, (NodeId, InstanceId)>,
}

impl OneSystemInstance {
    fn on(&self, node: NodeId, service: u64) -> BTreeSet<InstanceId> {
        let all = self.running.values();
        let own = all.filter(|(at, instance)| *at == node && instance.service == service);
        own.map(|(_, instance)| *instance).collect()
    }

    fn converged(&self, state: &State, agents: &[&AgentInfo]) -> Result<(), String> {
        for (id, row) in system_services(state) {
            for agent in agents {
                let (has, wants) = (self.on(agent.node, row.number), matches(&row.spec, agent));
                if has.len() != usize::from(wants) {
                    return Err(format!(
                        "agent {} with attributes {:?} runs {has:?} of {id}",
                        agent.name, agent.attributes
                    ));
                }
            }
        }
        Ok(())
    }
}

fn system_services(state: &State) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
    let all = state.services.services();
    all.filter(|(_, row)| row.spec.kind == ServiceKind::Everywhere)
}

/// Evaluates the only kind of constraint that the workload uses: an attribute is unlike a literal.
fn matches(spec: &ServiceSpec, agent: &AgentInfo) -> bool {
    spec.task.constraints.iter().all(|constraint| {
        let (Field::Attribute(name), Rule::Unlike(text)) = (&constraint.field, &constraint.rule)
        else {
            unreachable!("the workload has no constraint like {constraint:?}");
        };
        let excluded = AttributeValue::Text(text.clone());
        let mut attributes = agent.attributes.iter();
        !attributes.any(|own| own.name == *name && own.value == excluded)
    })
}

impl Invariant for OneSystemInstance {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Ledger { state, .. } = fact {
            for (_, row) in state.services.services() {
                let is_system = self.is_system.entry(row.number).or_insert(true);
                *is_system &= row.spec.kind == ServiceKind::Everywhere;
            }
        }
        if let Fact::Stopped { task } = fact {
            self.running.remove(*task);
        }
        if let Fact::Started { node, task, .. } = fact
            && let Some(instance) = InstanceId::parse(task.task.as_str())
        {
            self.running.insert((*task).clone(), (*node, instance));
            let there = self.on(*node, instance.service);
            if self.is_system.get(&instance.service) == Some(&true) && there.len() > 1 {
                return Err(format!("node {node} runs {there:?} at once"));
            }
        }
        if let Fact::Converged { state, agents } = fact {
            return self.converged(state, agents);
        }
        Ok(())
    }
}
