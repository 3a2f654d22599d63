//! The text of `shoal why` for a framework, and for a pending task of `shoal run`.

use shoal_v1::why::{FrameworkDiagnosis, OfferObstacles, RoleDiagnosis, TaskDiagnosis};

use crate::names::framework_label;
use crate::output::placement::{self, counted};
use crate::output::printable;

pub(super) fn describe(framework: &FrameworkDiagnosis) -> String {
    let mut text = framework.task.as_ref().map(task).unwrap_or_default();
    let id = &framework.framework;
    let name = match framework_label(id, framework.name.as_deref().unwrap_or_default()) {
        name if name == *id => name,
        name => format!("{name} ({id})"),
    };
    text += &format!(
        "framework {} has {} and {}",
        printable(&name),
        counted(framework.tasks, "task", "tasks"),
        counted(framework.offers, "offer", "offers")
    );
    if !framework.connected {
        text += "; it is disconnected, and gets no offers until it subscribes";
    }
    text.push('\n');
    if let Some(left) = framework.hoarded_for_seconds {
        text += &format!(
            "it held offers while other frameworks waited: the rescinded resources are not offered to it for \
             {left:.0} s, or until it sends REVIVE\n"
        );
    }
    text.extend(framework.roles.iter().map(role));
    if framework.offers_of_others > 0 {
        let held = counted(framework.offers_of_others, "offer", "offers");
        text += &format!("other frameworks hold {held}\n");
    }
    text
}

fn task(task: &TaskDiagnosis) -> String {
    let reasons = task.placement.as_ref().map(placement::describe);
    // A master of release 0.1.0 sends only counts.
    let reasons = reasons.unwrap_or_else(|| {
        let large = counted(task.large_enough, "agent is", "agents are");
        let free = counted(task.free_enough, "has", "have");
        format!("placement: {large} large enough, {free} enough free\n")
    });
    let (id, resources) = (printable(&task.id), printable(&task.resources));
    format!("task {id} is pending and needs {resources}\n{reasons}\n")
}

fn role(role: &RoleDiagnosis) -> String {
    let (name, share) = (printable(&role.role), role.share * 100.0);
    let mut text = format!("\nrole {name}: {share:.1} % of the cluster");
    if role.suppressed {
        text += ", offers are suppressed";
    }
    if role.ahead > 0 {
        text += &format!(", {} ahead in the fair-share order", role.ahead);
    }
    text.push('\n');
    if let Some(quota) = &role.quota {
        text += &format!(
            "  quota of {}: guaranteed {}, at most {}, consumed {}\n",
            printable(&quota.role),
            printable(&quota.guarantees),
            printable(&quota.limits),
            printable(quota.consumed.as_deref().unwrap_or_default())
        );
    }
    if let Some(minimums) = &role.own_minimum {
        text += &match minimums.is_empty() {
            true => "  minimum offer: none\n".to_owned(),
            false => format!("  minimum offer: {}\n", printable(&minimums.join(", or "))),
        };
    }
    let mut declined = "declined by the framework".to_owned();
    if let Some(left) = role.filtered_for_seconds {
        declined += &format!("; the first filter expires in {left:.0} s");
    }
    let reasons = reasons(&role.agents).into_iter();
    for (count, reason) in reasons.chain([(role.agents.filtered, declined.as_str())]) {
        if count > 0 {
            text += &format!("  {}: {reason}\n", counted(count, "agent", "agents"));
        }
    }
    text
}

/// Each count with its meaning, except that of filters.
fn reasons<'a>(agents: &OfferObstacles) -> [(u32, &'a str); 12] {
    [
        (agents.offerable, "can be offered now"),
        (agents.not_connected, "disconnected, cordoned or drained"),
        (agents.being_offered, "an offer is being made"),
        (agents.nothing_free, "too few free resources for an offer"),
        (
            agents.confined_to_site,
            "accepts only services, jobs and lanes that name its site",
        ),
        (
            agents.excluded_by_constraints,
            "excluded by the framework's offer constraints",
        ),
        (
            agents.gpus_not_asked_for,
            "GPUs are present, and the framework lacks GPU_RESOURCES",
        ),
        (
            agents.other_region,
            "outside the masters' region, and the framework lacks REGION_AWARE",
        ),
        (
            agents.reserved_for_others,
            "the free resources are reserved for other roles, or need a capability that the framework lacks",
        ),
        (
            agents.below_own_minimum,
            "less is free than the framework's minimum offer",
        ),
        (agents.quota_limit, "an offer would exceed the role's quota"),
        (
            agents.held_for_guarantees,
            "held back for the guarantees of other roles",
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_lists_its_minimum_offer_and_its_agents() {
        let text = |own: Option<&[&str]>| {
            role(&RoleDiagnosis {
                role: "web".to_owned(),
                own_minimum: own.map(|own| own.iter().copied().map(str::to_owned).collect()),
                agents: OfferObstacles {
                    below_own_minimum: 3,
                    filtered: 1,
                    ..OfferObstacles::default()
                },
                ..RoleDiagnosis::default()
            })
        };
        let expected = "\nrole web: 0.0 % of the cluster\n  minimum offer: cpus:8, or gpus:1; mem:64\n  \
                        3 agents: less is free than the framework's minimum offer\n  \
                        1 agent: declined by the framework\n";
        assert_eq!(text(Some(&["cpus:8", "gpus:1; mem:64"])), expected);
        assert!(text(Some(&[])).contains("  minimum offer: none\n"));
        assert!(!text(None).contains("minimum offer:"));
    }
}
