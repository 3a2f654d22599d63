//! The alerts that cover the conditions of `shoal status`.

/// The alert for the conditions that have no metric of their own.
pub const PROBLEM_ALERT: &str = "ShoalProblem";
/// The alert for a cause that keeps users from being served, unless the cause has a critical alert of its own.
pub const CRITICAL_ALERT: &str = "ShoalCriticalProblem";

/// The conditions whose errors mean that users are not served.
pub const NOT_SERVING: &[&str] = &[
    "service_down",
    "service_unreachable",
    "port_taken",
    "floating_address_failed",
    "private_network_failing",
    "nfs_failing",
    "volume_lost",
    "store_full",
];

/// The causes that [`CRITICAL_ALERT`] ignores: their own alert is critical, or an operator has chosen them.
pub const NOT_ESCALATED: &[&str] = &[
    "no_leader",
    "master_disk_full",
    "agent_disk_full",
    "service_down",
    "agent_cordoned",
    "jobs_paused",
];

/// The conditions that [`PROBLEM_ALERT`] does not cover, each with its alert. A state that an operator has chosen has none.
pub const OWN_ALERTS: &[(&str, Option<&str>)] = &[
    ("no_leader", Some("ShoalNoLeader")),
    ("master_missing", Some("ShoalVoterAbsent")),
    ("master_stalled", Some("ShoalMasterCutOff")),
    ("master_disk_full", Some("ShoalDiskFull")),
    ("backup_failing", Some("ShoalBackupFailing")),
    ("certificate_expiring", Some("ShoalCertificateExpiring")),
    ("ca_expiring", Some("ShoalCaExpiring")),
    ("agent_disconnected", Some("ShoalAgentsUnreachable")),
    ("agent_removal_paused", Some("ShoalAgentRemovalPaused")),
    ("agent_disk_full", Some("ShoalAgentDiskFull")),
    ("agent_cordoned", None),
    ("site_dark", Some("ShoalSiteDark")),
    ("standbys_missing", Some("ShoalSiteStandbysMissing")),
    ("service_down", Some("ShoalServiceDown")),
    ("service_degraded", Some("ShoalServiceDegraded")),
    ("service_unplaceable", Some("ShoalDeploymentStuck")),
    ("rollout_waiting", Some("ShoalDeploymentStuck")),
    ("job_failed", Some("ShoalJobFailed")),
    ("job_unplaceable", Some("ShoalJobOverdue")),
    ("jobs_paused", None),
];

/// The alert that fires if a condition lasts.
pub fn alert_of(condition: &str) -> Option<&'static str> {
    let own = OWN_ALERTS.iter().find(|(name, _)| *name == condition);
    own.map_or(Some(PROBLEM_ALERT), |(_, alert)| *alert)
}

/// Every condition that a rule names.
pub fn named() -> Vec<String> {
    let rules = crate::rules::rules(&crate::alerts::all(), "");
    let selectors = rules.split("shoal_problem{").skip(1);
    let matchers = selectors.flat_map(|it| it.split('}').take(1).flat_map(|it| it.split(',')));
    let values = matchers
        .filter(|it| it.starts_with("condition") || it.starts_with("cause"))
        .filter_map(|it| it.split('"').nth(1));
    values
        .flat_map(|it| it.split('|'))
        .map(str::to_owned)
        .collect()
}
