//! The text of `shoal why` for a service.

use serde_json::Value;

use super::placement_in;
use crate::output::{calendar, printable, text_at};
use crate::placement::{self, counted};
use crate::services::deployments::how_far;
use crate::services::scaling;

pub(super) fn describe(document: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(document, pointer));
    let count = |key: &str| document[key].as_u64().unwrap_or_default();
    let mut text = format!(
        "{}: {} of {} instances are healthy\n",
        at("/service"),
        count("serving"),
        count("instances")
    );
    for (key, state) in [
        ("not_serving", "running but not healthy or not ready"),
        ("starting", "starting"),
        ("unreachable", "unreachable"),
        ("waiting", "pending"),
    ] {
        if count(key) > 0 {
            text += &format!("  {} {state}\n", count(key));
        }
    }
    text += &hold(&document["hold"]);
    if document["given_up"].is_object() {
        text += &format!(
            "  restarts were given up after {} failures; run `shoal restart`, or `shoal resume` if its deployment is \
             paused\n",
            at("/given_up/failures")
        );
    } else if let Some(left) = document["delay_seconds"].as_f64() {
        text += &format!("  backing off after failures: the next instance starts in {left:.0} s\n");
    }
    let is_delayed = document["given_up"].is_object() || document["delay_seconds"].is_number();
    match placement_in(document) {
        Some(found) if is_delayed && found.feasible > 0 => {}
        Some(found) => text += &placement::describe(&found),
        None if !is_delayed && document["agents"].is_object() => {
            text += &agent_counts(&document["agents"])
        }
        None => {}
    }
    if document["deployment"].is_object() {
        let (step, steps) = (at("/deployment/step"), at("/deployment/steps"));
        let progress = printable(&how_far(&document["deployment"]));
        text += &format!("deployment, step {step} of {steps}: {progress}\n");
    }
    text += &priority(document);
    text += &scaling::tell(&document["scaling"]);
    if document["last_failure"].is_object() {
        text += &format!(
            "last failure, at {}: {} on {}: {}\n",
            calendar(document["last_failure"]["time"].as_f64()),
            at("/last_failure/state"),
            at("/last_failure/host"),
            at("/last_failure/message")
        );
    }
    text
}

/// What a master of release 0.1.0 reports: the first reason of each connected agent.
fn agent_counts(agents: &Value) -> String {
    let count = |key: &str| agents[key].as_u64().unwrap_or_default();
    let mut text = format!(
        "placement: {}\n",
        counted(
            count("connected"),
            "agent is connected",
            "agents are connected"
        )
    );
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
        if count(key) > 0 {
            text += &format!("  {}: {reason}\n", counted(count(key), "agent", "agents"));
        }
    }
    text
}

/// The hold on all services after a restore, if there is one.
fn hold(hold: &Value) -> String {
    let (Some(agents), Some(left)) = (hold["agents"].as_u64(), hold["seconds"].as_f64()) else {
        return String::new();
    };
    format!(
        "  on hold after a restore: no instance starts or stops until all known agents have reported \
         ({agents} missing), for at most {left:.0} s more\n"
    )
}

/// The service's priority, and its last preemption in either direction.
fn priority(document: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(document, pointer));
    let when = |key: &str| calendar(document[key]["time"].as_f64());
    let ended = |key: &str| document[key]["ended"].as_u64().unwrap_or_default();
    let mut text = String::new();
    if document["priority"].is_i64() {
        text += &format!("priority: {}\n", at("/priority"));
    }
    if document["room"].is_object() {
        let tasks = counted(ended("room"), "task", "tasks");
        text += &format!(
            "  it preempted {tasks} on {}, at {}\n",
            at("/room/host"),
            when("room")
        );
    }
    if document["gave_room"].is_object() {
        let instances = counted(ended("gave_room"), "instance was", "instances were");
        text += &format!(
            "  {instances} preempted by {}, at {}\n",
            at("/gave_room/for"),
            when("gave_room")
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_old_master_gives_counts_without_figures() {
        let agents = json!({ "connected": 3, "quota_limit": 2, "mem": 1 });
        let text =
            describe(&json!({ "service": "/a", "instances": 1, "waiting": 1, "agents": agents }));
        let expected = "/a: 0 of 1 instances are healthy\n  1 pending\nplacement: 3 agents are connected\n  \
                        2 agents: the role's quota is used up\n  1 agent: not enough free memory\n";
        assert_eq!(text, expected);
    }
}
