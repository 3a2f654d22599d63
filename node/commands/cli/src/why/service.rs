//! The text of `shoal why` for a service.

use shoal_v1::why::{AgentObstacles, OutageWait, RestoreHold, ServiceDiagnosis};

use crate::output::page::Page;
use crate::output::placement::{self, counted};
use crate::output::style::Style;
use crate::output::{calendar, printable};
use crate::services::deployments::how_far;
use crate::services::scaling;

pub(super) fn describe(service: &ServiceDiagnosis) -> String {
    let mut text = counts(service);
    text.extend(service.outage.map(outage));
    text.extend(service.hold.map(hold));
    text.extend(
        service
            .exhaustion
            .iter()
            .map(|it| format!("  {}\n", printable(it))),
    );
    if let Some(other) = service.awaited_check.as_deref().map(printable) {
        text +=
            &format!("  it failed before {other} passed its check, and starts again after that\n");
    }
    if let Some(given_up) = service.given_up {
        text += &format!(
            "  restarts were given up after {} failures; run `shoal restart`, or `shoal resume` if its deployment is \
             paused\n",
            given_up.failures
        );
    } else if let Some(left) = service.delay_seconds {
        text += &format!("  backing off after failures: the next instance starts in {left:.0} s\n");
    }
    let is_delayed = service.given_up.is_some()
        || service.awaited_check.is_some()
        || service.delay_seconds.is_some();
    match &service.placement {
        Some(found) if is_delayed && found.feasible > 0 => {}
        Some(found) => text += &placement::describe(found),
        None if is_delayed => {}
        None => text.extend(service.agents.as_ref().map(agent_counts)),
    }
    if let Some(deployment) = &service.deployment {
        let (step, steps) = (deployment.step, deployment.steps);
        let progress = printable(&how_far(deployment));
        text += &format!("deployment, step {step} of {steps}: {progress}\n");
    }
    text.extend(
        service
            .lease_wait
            .iter()
            .map(|it| format!("an instance is {}\n", printable(it))),
    );
    text += &priority(service);
    text.extend(service.scaling.as_ref().map(scaling::describe));
    if let Some(failure) = &service.last_failure {
        text += &format!(
            "last failure, at {}: {} on {}: {}\n",
            calendar(Some(failure.time)),
            printable(&failure.state),
            printable(&failure.host),
            printable(&failure.message)
        );
    }
    text
}

fn counts(service: &ServiceDiagnosis) -> String {
    let health = match service.state.as_str() {
        "dark" => "were healthy before its site went dark",
        _ => "are healthy",
    };
    let mut text = format!(
        "{}: {} of {} instances {health}\n",
        printable(&service.service),
        service.serving,
        service.wanted.unwrap_or(service.instances)
    );
    for (count, state) in [
        (service.not_serving, "running but not healthy or not ready"),
        (service.starting, "starting"),
        (service.unreachable, "unreachable"),
        (service.waiting, "pending"),
    ] {
        if count > 0 {
            text += &format!("  {count} {state}\n");
        }
    }
    text
}

/// What a master of release 0.1.0 reports: the first reason of each connected agent.
fn agent_counts(agents: &AgentObstacles) -> String {
    let connected = counted(agents.connected, "agent is", "agents are");
    let mut text = format!("placement: {connected} connected\n");
    for (key, reason) in [
        ("free_enough", "enough free resources"),
        ("quota_limit", "the role's quota is used up"),
        ("excluded_by_constraints", "excluded by a constraint"),
        ("cpus", "not enough free CPUs"),
        ("mem", "not enough free memory"),
        ("disk", "not enough free disk space"),
        ("gpus", "not enough free GPUs"),
        ("ports", "the ports are not free"),
        ("volumes", "the instance's volumes are on another agent"),
    ] {
        if let Some(count) = agents.counts.get(key) {
            text += &format!("  {}: {reason}\n", counted(*count, "agent", "agents"));
        }
    }
    text
}

fn outage(wait: OutageWait) -> String {
    let rule = match wait.stateless {
        true => {
            "; a replacement starts earlier only if gossip reports the machine as failed, and most agents are \
                 connected or most instances are down"
        }
        false => ", because the service is not stateless",
    };
    format!(
        "  Shoal is waiting for {} until {}\n    not replaced yet: {}{rule}\n    \
         `shoal agents --end-wait` ends the wait\n",
        counted(wait.agents, "disconnected agent", "disconnected agents"),
        Page::new(Style::PLAIN).moment(wait.until),
        counted(wait.instances, "instance", "instances"),
    )
}

fn hold(RestoreHold { agents, seconds }: RestoreHold) -> String {
    format!(
        "  on hold after a restore: no instance starts or stops until all known agents have reported \
         ({agents} missing), for at most {seconds:.0} s more\n"
    )
}

/// The service's priority, and its last preemption in either direction.
fn priority(service: &ServiceDiagnosis) -> String {
    let mut text = String::new();
    if let Some(priority) = service.priority {
        text += &format!("priority: {priority}\n");
    }
    if let Some(made) = &service.room {
        let tasks = counted(made.ended, "task", "tasks");
        let host = printable(made.host.as_deref().unwrap_or_default());
        let time = calendar(Some(made.time));
        text += &format!("  it preempted {tasks} on {host}, at {time}\n");
    }
    if let Some(suffered) = &service.gave_room {
        let instances = counted(suffered.ended, "instance was", "instances were");
        let (by, time) = (printable(&suffered.by), calendar(Some(suffered.time)));
        text += &format!("  {instances} preempted by {by}, at {time}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shoal_v1::why::Diagnosis;

    use super::*;
    use crate::response::parse;

    #[test]
    fn the_counts_of_a_dark_site_are_not_presented_as_current() {
        let service = ServiceDiagnosis {
            service: "/till".to_owned(),
            state: "dark".to_owned(),
            wanted: Some(3),
            serving: 2,
            ..ServiceDiagnosis::default()
        };
        let expected = "/till: 2 of 3 instances were healthy before its site went dark\n";
        assert_eq!(describe(&service), expected);
    }

    #[test]
    fn an_old_master_gives_counts_without_figures() {
        let response = json!({
            "service": "/a", "instances": 1, "kept": { "instances": 1, "old": 0 },
            "serving": 0, "not_serving": 0, "starting": 0, "unreachable": 0, "waiting": 1,
            "agents": { "connected": 3, "quota_limit": 2, "mem": 1 },
        });
        let Ok(Diagnosis::Service(service)) = parse(response) else {
            panic!("the response describes a service");
        };
        let expected = "/a: 0 of 1 instances are healthy\n  1 pending\nplacement: 3 agents are connected\n  \
                        2 agents: the role's quota is used up\n  1 agent: not enough free memory\n";
        assert_eq!(describe(&service), expected);
    }
}
