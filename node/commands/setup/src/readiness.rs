//! Waits until the agent of a first master can take work.

use std::time::Instant;

use shoal_client::target::Target;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::agents::{self, AgentList};

use crate::launch::Launch;
use crate::limits;
use crate::plan::{Plan, Stage};

/// Returns at once if the node has no agent, or if the operator has yet to start it.
pub(crate) fn await_agent(plan: &Plan, launch: Launch) -> Result<(), Failure> {
    if !plan.node.roles.agent || !matches!(launch, Launch::Service | Launch::Running) {
        return Ok(());
    }
    let (start, name) = (Instant::now(), plan.node.name.as_str());
    loop {
        let why = match list_agents(plan) {
            Ok(list) => obstacle(&list, name),
            // The operator may have moved the admin context, or revoked its token, since the first run.
            Err(_) if matches!(plan.stage, Stage::Enrolled(_)) => None,
            Err(failure) => Some(failure.error),
        };
        let Some(why) = why else { return Ok(()) };
        if start.elapsed() > limits::SERVICE_START {
            let error = format!("agent {name} cannot take work: {why}");
            let hint =
                "the node is running; read `shoal status`, fix the cause and run the command again";
            return Err(Failure::new(Exit::Failed, error, hint));
        }
        std::thread::sleep(limits::SERVICE_POLL);
    }
}

fn list_agents(plan: &Plan) -> Result<AgentList, Failure> {
    let target = Target {
        context: Some(plan.layout.admin_context().display().to_string()),
        ..Target::default()
    };
    let clients = target
        .local_node(plan.node.http.bind)?
        .each(limits::LOCAL_REQUEST);
    shoal_cli::response::read(&clients[0].get(agents::PATH)?)
}

/// A cordon or a drain is the operator's choice, and no obstacle.
fn obstacle(list: &AgentList, name: &str) -> Option<String> {
    let own = list.agents.iter().filter(|it| it.name == name);
    let Some(agent) = own.max_by_key(|it| it.status == "connected") else {
        return Some("it has not registered".to_owned());
    };
    let is_settled = matches!(&*agent.state, "ready" | "cordoned" | "draining" | "drained");
    (!is_settled).then(|| format!("its state is `{}`", agent.state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_ready_agent_ends_the_wait() {
        for (name, state, waits) in [
            ("a", "ready", false),
            ("b", "ready", true),
            ("a", "disk_full", true),
        ] {
            let agent = agents::AgentSummary {
                name: name.to_owned(),
                state: state.to_owned(),
                ..Default::default()
            };
            let list = AgentList {
                agents: vec![agent],
                total: 1,
                gone: None,
                volumes: None,
            };
            assert_eq!(obstacle(&list, "a").is_some(), waits, "{name} {state}");
        }
    }
}
