//! The reasons why a task is not placed, as text. Shared by `shoal why`, `shoal plan` and `shoal status`.

use shoal_v1::placement::{Placement, Reason};

use crate::output::printable;

/// What an update does to the instances of a service.
pub fn effect(replaced: u64, (had, count): (u64, u64)) -> String {
    match (replaced.min(count), had == count) {
        (0, true) => String::new(),
        (0, false) => format!("from {had} to {count}"),
        (replaced, true) => format!("{replaced} replaced"),
        (replaced, false) => format!("{replaced} replaced, from {had} to {count}"),
    }
}

/// A number with the singular or the plural of what follows it.
pub fn counted(count: impl Into<u64>, one: &str, several: &str) -> String {
    let count = count.into();
    format!("{count} {}", if count == 1 { one } else { several })
}

/// A heading with the verdict, then the reasons.
pub fn describe(placement: &Placement) -> String {
    let verdict = match (placement.feasible, placement.permanent) {
        (0, true) => "no agent can ever run it; change the definition or add an agent".to_owned(),
        (0, false) => "no agent can run it now".to_owned(),
        (count, _) => format!(
            "{count} of {} can run it",
            counted(placement.agents, "agent", "agents")
        ),
    };
    format!("placement: {verdict}\n{}", reasons(placement))
}

/// One indented line for each reason.
pub fn reasons(placement: &Placement) -> String {
    if placement.agents == 0 {
        return "  the cluster has no agents\n".to_owned();
    }
    let lines = placement
        .reasons
        .iter()
        .map(|reason| line(reason, placement.agents));
    lines
        .map(|line| format!("  {}\n", printable(&line)))
        .collect()
}

fn line(reason: &Reason, all: u32) -> String {
    let (count, names) = (reason.agents, reason.names.join(", "));
    let subject = match (count, (count as usize).saturating_sub(reason.names.len())) {
        (0, _) => reason.kind.clone(),
        (2.., _) if count == all => format!("all {count} agents"),
        _ if names.is_empty() => counted(count, "agent", "agents"),
        (_, 0) => names,
        (_, more) => format!("{names} and {more} more"),
    };
    let note = if reason.permanent { " (permanent)" } else { "" };
    format!("{subject}: {}{note}", reason.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_names_its_agents() {
        let reason = |agents, names: &[&str]| Reason {
            kind: "quota".to_owned(),
            permanent: agents == 9,
            message: "x".to_owned(),
            agents,
            names: names.iter().map(|name| (*name).to_owned()).collect(),
        };
        let placement = Placement {
            agents: 9,
            feasible: 0,
            permanent: false,
            reasons: vec![
                reason(9, &["a"]),
                reason(2, &["a", "b"]),
                reason(7, &["a"]),
                reason(1, &[]),
                reason(0, &[]),
            ],
        };
        let expected = "placement: no agent can run it now\n  all 9 agents: x (permanent)\n  a, b: x\n  \
                        a and 6 more: x\n  1 agent: x\n  quota: x\n";
        assert_eq!(describe(&placement), expected);
    }
}
