//! The text of `shoal why` for a framework, and for a pending task of `shoal run`.

use serde_json::Value;

use super::placement_in;
use crate::output::{printable, text_at};
use crate::placement::{self, counted};

/// The keys under which the API counts agents, with their meaning.
const REASONS: &[(&str, &str)] = &[
    ("offerable", "can be offered now"),
    ("not_connected", "disconnected, cordoned or drained"),
    ("being_offered", "an offer is being made"),
    ("nothing_free", "too few free resources for an offer"),
    (
        "confined_to_site",
        "accepts only services, jobs and lanes that name its site",
    ),
    (
        "excluded_by_constraints",
        "excluded by the framework's offer constraints",
    ),
    (
        "gpus_not_asked_for",
        "GPUs are present, and the framework lacks GPU_RESOURCES",
    ),
    (
        "other_region",
        "outside the masters' region, and the framework lacks REGION_AWARE",
    ),
    (
        "reserved_for_others",
        "the free resources are reserved for other roles, or need a capability that the framework lacks",
    ),
    (
        "below_own_minimum",
        "less is free than the framework's minimum offer",
    ),
    ("quota_limit", "an offer would exceed the role's quota"),
    (
        "held_for_guarantees",
        "held back for the guarantees of other roles",
    ),
    ("filtered", "declined by the framework"),
];

pub(super) fn describe(document: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(document, pointer));
    let number = |key: &str| document[key].as_u64().unwrap_or_default();
    let mut text = task(&document["task"]);
    text += &format!(
        "framework {} ({}) has {} and {}",
        at("/name"),
        at("/framework"),
        counted(number("tasks"), "task", "tasks"),
        counted(number("offers"), "offer", "offers")
    );
    if document["connected"] == false {
        text += "; it is disconnected, and gets no offers until it subscribes";
    }
    text.push('\n');
    if let Some(left) = document["hoarded_for_seconds"].as_f64() {
        text += &format!(
            "it held offers while other frameworks waited: the rescinded resources are not offered to it for \
             {left:.0} s, or until it sends REVIVE\n"
        );
    }
    for one in document["roles"].as_array().into_iter().flatten() {
        text += &role(one);
    }
    if let held @ 1.. = number("offers_of_others") {
        text += &format!(
            "other frameworks hold {}\n",
            counted(held, "offer", "offers")
        );
    }
    text
}

fn task(task: &Value) -> String {
    if !task.is_object() {
        return String::new();
    }
    let at = |pointer: &str| printable(&text_at(task, pointer));
    let number = |key: &str| task[key].as_u64().unwrap_or_default();
    let reasons = placement_in(task).as_ref().map(placement::describe);
    let reasons = reasons.unwrap_or_else(|| {
        let large = counted(number("large_enough"), "agent is", "agents are");
        let free = counted(number("free_enough"), "has", "have");
        format!("placement: {large} large enough, {free} enough free\n")
    });
    format!(
        "task {} is pending and needs {}\n{reasons}\n",
        at("/id"),
        at("/resources")
    )
}

fn role(role: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(role, pointer));
    let share = role["share"].as_f64().unwrap_or_default() * 100.0;
    let mut text = format!("\nrole {}: {share:.1} % of the cluster", at("/role"));
    if role["suppressed"] == true {
        text += ", offers are suppressed";
    }
    if let Some(ahead @ 1..) = role["ahead"].as_u64() {
        text += &format!(", {ahead} ahead in the fair-share order");
    }
    text.push('\n');
    if role["quota"].is_object() {
        text += &format!(
            "  quota of {}: guaranteed {}, at most {}, consumed {}\n",
            at("/quota/role"),
            at("/quota/guarantees"),
            at("/quota/limits"),
            at("/quota/consumed")
        );
    }
    if let Some(minimums) = role["own_minimum"].as_array() {
        let minimums: Vec<String> = minimums
            .iter()
            .filter_map(Value::as_str)
            .map(printable)
            .collect();
        text += &match minimums.is_empty() {
            true => "  minimum offer: none\n".to_owned(),
            false => format!("  minimum offer: {}\n", minimums.join(", or ")),
        };
    }
    for (key, reason) in REASONS {
        let Some(count @ 1..) = role["agents"][*key].as_u64() else {
            continue;
        };
        text += &format!("  {}: {reason}", counted(count, "agent", "agents"));
        if let (true, Some(left)) = (*key == "filtered", role["filtered_for_seconds"].as_f64()) {
            text += &format!("; the first filter expires in {left:.0} s");
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_role_lists_its_minimum_offer_and_its_agents() {
        let text = |own: Value| {
            let agents = json!({ "below_own_minimum": 3, "offerable": 0, "filtered": 1 });
            role(&json!({ "role": "web", "own_minimum": own, "agents": agents }))
        };
        let expected = "\nrole web: 0.0 % of the cluster\n  minimum offer: cpus:8, or gpus:1; mem:64\n  \
                        3 agents: less is free than the framework's minimum offer\n  \
                        1 agent: declined by the framework\n";
        assert_eq!(text(json!(["cpus:8", "gpus:1; mem:64"])), expected);
        assert!(text(json!([])).contains("  minimum offer: none\n"));
        assert!(!text(Value::Null).contains("minimum offer:"));
    }
}
