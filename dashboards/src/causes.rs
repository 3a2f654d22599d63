//! How alerts relate to each other, so that one cause sends one message.
//!
//! Every alert has the label `cause`. While another alert explains it, it fires with that alert's `cause` and with
//! `effect="true"`, and Alertmanager inhibits it. Prometheus decides this, because Alertmanager can neither compare
//! different labels nor wait for a pending alert.
//!
//! - An effect begins after its cause has fired, and ends before its cause resolves.
//! - An alert that has fired on its own never becomes an effect: Alertmanager would not report its end.
//! - Only a critical alert explains a critical one.

use shoal_catalogue as catalogue;

use crate::alert::{Alert, Severity};
use crate::conditions::{CRITICAL_ALERT, OWN_ALERTS, PROBLEM_ALERT};
use crate::query::select;
use crate::scrape::ANCHOR;

/// The alert for a cluster without a running master.
pub const CLUSTER_DOWN: &str = "ShoalClusterDown";
const NO_LEADER: &str = "ShoalNoLeader";
/// Its metric has a label `cause` of its own, which it keeps.
const PEERS_REFUSED: &str = "ShoalPeersRefused";

/// How long an alert outlasts its condition. It covers the rules of other groups, which are evaluated at other moments.
pub const LINGER: &str = "1m";
/// How long a cause fires before its effects do.
pub const EFFECT_HOLD: &str = "1m";

/// The alerts that a leader outage or the recovery from it would raise. They cannot start firing
/// while `shoal:outage` is set for their cluster.
const OUTAGE_EFFECTS: &[&str] = &[
    "ShoalQuorumAtRisk",
    "ShoalVoterAbsent",
    "ShoalMasterCutOff",
    "ShoalReplicaBehind",
    "ShoalReplicaStale",
    "ShoalRequestsUnavailable",
    "ShoalCommandsDropped",
    "ShoalBackupFailing",
    "ShoalBackupOld",
    "ShoalAgentsUnreachable",
    "ShoalAgentRemovalPaused",
    "ShoalAgentDisconnected",
    "ShoalTasksWaiting",
    "ShoalTasksUnreachable",
    "ShoalUpdatesRepeated",
    "ShoalGossipSplit",
    "ShoalFalseSuspicions",
    "ShoalPeerQueueFull",
    "ShoalNodeDown",
    "ShoalHttpErrors",
    "ShoalHttpSlow",
    "ShoalTrustBundleStale",
    "ShoalSiteDark",
    "ShoalSiteStandbysMissing",
    "ShoalLaneQueueLong",
    "ShoalServiceDown",
    "ShoalServiceDegraded",
    "ShoalServiceCrashLooping",
    "ShoalDeploymentStuck",
    "ShoalJobLate",
    "ShoalJobOverdue",
    PROBLEM_ALERT,
    CRITICAL_ALERT,
];

/// The alerts about the free space of one node, the worst first. Each explains those after it.
const DISK_ALERTS: &[&str] = &[
    "ShoalAgentDiskFull",
    "ShoalDiskFull",
    "ShoalDataDiskAlmostFull",
    "ShoalHostDiskAlmostFull",
    "ShoalHostInodesAlmostFull",
    "ShoalDataDiskFilling",
    "ShoalHostDiskFilling",
    "ShoalHostInodesFilling",
];

/// The recorded series that the rules share, each with its name.
pub fn records() -> [(&'static str, String); 2] {
    let now = active(&format!("{CLUSTER_DOWN}|{NO_LEADER}"));
    let nodes =
        "max by (job, instance) (up{job=~\".*shoal.*\"} == 0 or (up and on (job) shoal:outage))";
    [
        // The clusters that have no leader, or are recovering from that.
        (
            "shoal:outage",
            format!("max by (job) ({now}) or {}", outage_within("1m")),
        ),
        // The clusters and nodes whose series are missing or unreliable.
        ("shoal:unobserved", format!("shoal:outage or {nodes}")),
    ]
}

/// The clusters whose alert about a missing leader has fired within this time.
pub fn outage_within(range: &str) -> String {
    let series =
        format!("ALERTS{{alertname=~\"{CLUSTER_DOWN}|{NO_LEADER}\",alertstate=\"firing\"}}");
    format!("max by (job) (count_over_time({series}[{range}]))")
}

/// The label `cause` of an alert that nothing else explains: its condition in `shoal status`, or else its name.
pub fn cause(alert: &Alert) -> &'static str {
    match alert.name {
        PROBLEM_ALERT | CRITICAL_ALERT => "{{ $labels.condition }}",
        PEERS_REFUSED => "{{ $labels.cause }}",
        CLUSTER_DOWN => "no_leader",
        "ShoalQuorumAtRisk" => "master_missing",
        "ShoalAgentRemovalPaused" => "agent_disconnected",
        name => {
            let own = OWN_ALERTS.iter().find(|(_, own)| *own == Some(name));
            own.map_or(name, |(condition, _)| condition)
        }
    }
}

/// The instances of an alert that fire on their own, with the labels of its expression.
pub fn firing(name: &str) -> String {
    let series = format!("ALERTS{{alertname=\"{name}\",alertstate=\"firing\",effect=\"\"}}");
    let cause = if name == PEERS_REFUSED { "" } else { ", cause" };
    format!("max without (alertname, alertstate, severity{cause}) ({series})")
}

/// The expression of an alert's main rule.
pub fn own_expression(alert: &Alert) -> String {
    let (mut text, firing) = (format!("({})", alert.expression), firing(alert.name));
    if [CLUSTER_DOWN, NO_LEADER].contains(&alert.name) {
        // Whichever of these two alerts fires first keeps firing until there is a leader. Otherwise
        // they would alternate while masters start or stop one by one.
        let leading = select(&catalogue::RAFT_LEADING, &[]);
        return format!("{text}\nor ({firing} and on (job) up unless on (job) {leading} == 1)");
    }
    if let Some(explained) = explained(alert, "") {
        text += &format!("\nunless on ({}) {}", explained.keys, explained.causes);
    }
    if OUTAGE_EFFECTS.contains(&alert.name) {
        text += "\nunless on (job) shoal:outage";
    }
    format!("{text}\nor ({firing} and on (job, instance) shoal:unobserved)")
}

/// The expression of the rule that fires in place of the main one while another alert explains it.
pub fn effect_expression(alert: &Alert) -> Option<String> {
    let Explanation { keys, causes } = explained(alert, ",alertstate=\"firing\"")?;
    Some(format!(
        "({})\n* on ({keys}) group_left (cause) topk by ({keys}) (1, {causes})",
        alert.expression
    ))
}

/// What explains the instances of an alert.
struct Explanation {
    /// The labels that identify an instance.
    keys: &'static str,
    /// Series with those labels and with `cause`.
    causes: String,
}

/// The instances of `alert` that another active alert explains. `state` is a further label matcher
/// for that other alert.
fn explained(alert: &Alert, state: &str) -> Option<Explanation> {
    let Explanation { keys, causes } = candidates(alert.name)?;
    let severity = match alert.severity {
        Severity::Critical => ",severity=\"critical\"",
        Severity::Warning => "",
    };
    let causes = format!(
        "(\n  ({causes})\n  and on (job, cause) ALERTS{{effect=\"\"{severity}{state}}}\n  unless on ({keys}) {}\n)",
        firing(alert.name)
    );
    Some(Explanation { keys, causes })
}

fn candidates(name: &str) -> Option<Explanation> {
    let (keys, causes) = match name {
        "ShoalNodeDown" => ("job, node", vec![failed_nodes(), relayed_nodes()]),
        "ShoalAgentDisconnected" | "ShoalTrustBundleStale" => ("job, node", vec![failed_nodes()]),
        "ShoalAgentsUnreachable" => {
            let paused = active("ShoalAgentRemovalPaused");
            let agents = problems("agent_disconnected");
            let all = vec![
                effects("agent_disconnected"),
                escalated(),
                format!("({agents} and on (job) {paused})"),
            ];
            ("job, condition, object", all)
        }
        "ShoalTasksUnreachable" => ("job", vec![problems("~agent_disconnected|site_dark")]),
        "ShoalQuorumAtRisk" => ("job", vec![only_effects("master_missing")]),
        "ShoalVoterAbsent" => {
            let at_risk = active("ShoalQuorumAtRisk");
            ("job", vec![only_effects("master_missing"), at_risk])
        }
        "ShoalReplicaStale" => ("job, instance", vec![active("ShoalMasterCutOff")]),
        "ShoalBackupFailing" => (
            "job, instance",
            vec![active("ShoalAgentDiskFull|ShoalDiskFull|ShoalMasterCutOff")],
        ),
        "ShoalBackupOld" => (
            "job, instance",
            vec![active(
                "ShoalAgentDiskFull|ShoalDiskFull|ShoalMasterCutOff|ShoalBackupFailing",
            )],
        ),
        "ShoalSiteStandbysMissing" => ("job", vec![only_effects("standbys_missing")]),
        "ShoalServiceDown" => ("job, service", vec![of_services("service_down")]),
        "ShoalServiceDegraded" => ("job, service", vec![of_services("service_degraded")]),
        "ShoalServiceCrashLooping" => ("job, service", vec![active("ShoalServiceDown")]),
        "ShoalDeploymentStuck" => (
            "job, service",
            ["service_unplaceable", "rollout_waiting"]
                .map(of_services)
                .into(),
        ),
        "ShoalJobFailed" => ("job, job_name", vec![of_jobs("job_failed")]),
        "ShoalJobOverdue" => ("job, job_name", vec![of_jobs("job_unplaceable")]),
        PROBLEM_ALERT => {
            let all = select(&catalogue::PROBLEM, &[]);
            let effects = format!(
                "({all} unless on (job, condition, object, cause) {})",
                roots(&all)
            );
            ("job, condition, object", vec![effects, escalated()])
        }
        _ => {
            let rank = DISK_ALERTS.iter().position(|it| *it == name);
            let worse = &DISK_ALERTS[..rank.filter(|rank| *rank > 0)?];
            ("job, instance", vec![active(&worse.join("|"))])
        }
    };
    let causes = causes.join("\n  or ");
    Some(Explanation { keys, causes })
}

/// The pending and firing instances of these alerts, except effects.
pub fn active(names: &str) -> String {
    format!("ALERTS{{alertname=~\"{names}\",effect=\"\"}}")
}

/// The objects of these problems, with `cause` equal to `condition`. Only a root cause has such a series of its own.
pub fn roots(problems: &str) -> String {
    let each = format!("max by (job, condition, object) ({problems})");
    copy(&each, "condition", "cause")
}

fn copy(series: &str, from: &str, to: &str) -> String {
    format!("label_replace({series}, \"{to}\", \"$1\", \"{from}\", \"(.*)\")")
}

fn escalated() -> String {
    active(CRITICAL_ALERT)
}

fn problems(conditions: &str) -> String {
    select(&catalogue::PROBLEM, &[("condition", conditions)])
}

/// The problems of a condition that have another cause.
pub fn effects(condition: &str) -> String {
    let other = format!("!{condition}");
    select(
        &catalogue::PROBLEM,
        &[("condition", condition), ("cause", &other)],
    )
}

/// As [`effects`], for an alert that does not name the object. The result is empty if any problem
/// of this condition in the cluster is a root cause, so the alert then fires on its own.
fn only_effects(condition: &str) -> String {
    let own = select(
        &catalogue::PROBLEM,
        &[("condition", condition), ("cause", condition)],
    );
    format!("({} unless on (job) {own})", effects(condition))
}

fn of_services(condition: &str) -> String {
    copy(&effects(condition), "object", "service")
}

fn of_jobs(condition: &str) -> String {
    copy(&effects(condition), "object", "job_name")
}

fn failed_nodes() -> String {
    let failed = problems("~agent_disconnected|master_missing|member_failed");
    copy(&failed, "object", "node")
}

/// The agents of remote sites, while their site is dark or the master that relays them is missing.
fn relayed_nodes() -> String {
    let relayed = "up{instance=~\".+/.+\"}";
    let by_site =
        format!("label_replace({relayed}, \"object\", \"$1\", \"instance\", \"(.+)/.+\")");
    let (dark, missing) = (problems("site_dark"), problems("master_missing"));
    let no_relay = format!("{missing} and on (job) up{{instance=\"{ANCHOR}\"}} == 0");
    format!(
        "({by_site} * on (job, object) group_left (cause) topk by (job, object) (1, {dark}))\n  \
         or ({relayed} * on (job) group_left (cause) topk by (job) (1, {no_relay}))"
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_alert_that_is_named_here_exists() {
        let all = crate::alerts::all();
        let names: Vec<_> = all
            .iter()
            .flat_map(|it| &it.alerts)
            .map(|it| it.name)
            .collect();
        let source = include_str!("causes.rs");
        let words = source.split(|it: char| !it.is_ascii_alphanumeric());
        for word in words.filter(|it| it.len() > 5 && it.starts_with("Shoal")) {
            assert!(names.contains(&word), "no alert is called {word}");
        }
    }
}
