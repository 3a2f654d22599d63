//! Every condition that makes a cluster less than healthy.
//!
//! `shoal status` and the console report a problem only as one of these conditions. Masters export the same problems as
//! `shoal_problems`, and each condition names the alert that covers it.

/// One kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its name in the API and in metrics.
    pub name: &'static str,
    /// The kind of object that has it.
    pub kind: &'static str,
    /// The alert that fires if it lasts. A state that an operator has chosen has none.
    pub alert: Option<&'static str>,
    /// What it means.
    pub help: &'static str,
}

/// The alert for the conditions that have no metric of their own.
pub const PROBLEM_ALERT: &str = "ShoalProblem";
/// A node certificate with fewer days left is about to expire.
pub const CERTIFICATE_DAYS: i64 = 30;
/// The same for the CA.
pub const CA_DAYS: i64 = 90;
/// The same for an API token that was created for more than twice as long.
pub const TOKEN_DAYS: i64 = 14;

macro_rules! conditions {
    ($($constant:ident = $name:literal, $kind:literal, $alert:expr, $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $constant: Condition = Condition { name: $name, kind: $kind, alert: $alert, help: $help };
        )*
        /// All conditions.
        pub const ALL: &[Condition] = &[$($constant),*];
    };
}

conditions! {
    NO_LEADER = "no_leader", "leader", Some("ShoalNoLeader"),
        "The masters have no leader.";
    MASTER_MISSING = "master_missing", "masters", Some("ShoalVoterAbsent"),
        "A voting master is not alive.";
    MASTER_DISK_FULL = "master_disk_full", "masters", Some("ShoalDiskFull"),
        "A master cannot write its log.";
    BACKUP_FAILING = "backup_failing", "masters", Some("ShoalBackupFailing"),
        "A master's last scheduled backup failed.";
    OFFSITE_STALE = "offsite_stale", "masters", Some(PROBLEM_ALERT),
        "The latest off-site backup of an item failed, or is older than two intervals.";
    OFFSITE_PAUSED = "offsite_paused", "masters", Some(PROBLEM_ALERT),
        "The cluster does not write to its backup target, after a restore or `shoal backup pause`.";
    OFFSITE_DAMAGED = "offsite_damaged", "masters", Some(PROBLEM_ALERT),
        "The last verification or pruning of the backup target failed.";
    CONTROLLER_FAILING = "controller_failing", "masters", Some(PROBLEM_ALERT),
        "A controller of the leader has crashed in the last 30 seconds.";
    CERTIFICATE_EXPIRING = "certificate_expiring", "certificate", Some("ShoalCertificateExpiring"),
        "The certificate of the master that answers expires within 30 days.";
    CA_EXPIRING = "ca_expiring", "certificate", Some("ShoalCaExpiring"),
        "The CA expires within 90 days.";
    SSO_UNAVAILABLE = "sso_unavailable", "token", Some(PROBLEM_ALERT),
        "A master cannot use a provider of single sign-on. Existing tokens still work.";
    TOKEN_EXPIRING = "token_expiring", "token", Some(PROBLEM_ALERT),
        "An API token with a lifetime of more than 28 days expires within 14 days, or the last token of a framework with tasks is about to.";
    STORE_FULL = "store_full", "store", Some(PROBLEM_ALERT),
        "The key-value store uses at least 90 % of `kv_quota`.";
    SIZE_LIMIT = "size_limit", "masters", Some(PROBLEM_ALERT),
        "The ledger's snapshot, the ingress's certificates, a trash or a site is near or beyond its size limit.";
    NO_AGENTS = "no_agents", "agents", Some(PROBLEM_ALERT),
        "The cluster has no agents.";
    AGENT_DISCONNECTED = "agent_disconnected", "agents", Some("ShoalAgentsUnreachable"),
        "An agent has no session with a master.";
    AGENT_DISK_FULL = "agent_disk_full", "agents", Some("ShoalAgentDiskFull"),
        "An agent accepts no tasks because its disk is full or read-only.";
    FORWARDING_FAILING = "forwarding_failing", "agents", Some(PROBLEM_ALERT),
        "An agent has failed for 30 seconds to forward logs or metrics.";
    FORWARDING_DROPPING = "forwarding_dropping", "agents", Some(PROBLEM_ALERT),
        "An agent has dropped logs or metrics in the last 15 minutes.";
    NFS_FAILING = "nfs_failing", "agents", Some(PROBLEM_ALERT),
        "The NFS server of a running task has not answered for 30 seconds, or has dropped the export.";
    AGENT_CORDONED = "agent_cordoned", "agents", None,
        "An agent is cordoned, draining, drained or shutting down.";
    SITE_DARK = "site_dark", "site", Some("ShoalSiteDark"),
        "Fewer than half of a site's agents are connected.";
    SITE_INSTANCE_UNREACHABLE = "site_instance_unreachable", "site", Some(PROBLEM_ALERT),
        "An agent of a site cannot connect to a healthy instance behind a port that it publishes.";
    SITE_JOB_UNPREPARED = "site_job_unprepared", "site", Some(PROBLEM_ALERT),
        "An agent cannot download the image or the files of a site job.";
    STANDBYS_MISSING = "standbys_missing", "site", Some("ShoalSiteStandbysMissing"),
        "A service's standbys are serving or missing.";
    LEASE_WAITING = "lease_waiting", "service", Some("ShoalProblem"),
        "An instance of an exclusive service cannot get the lease of its site.";
    LOCAL_OVERRIDE = "local_override", "service", Some("ShoalProblem"),
        "An operator has suspended or rolled back a service inside its site.";
    SERVICE_DOWN = "service_down", "service", Some("ShoalServiceDown"),
        "A service has no healthy instance.";
    SERVICE_UNREACHABLE = "service_unreachable", "service", Some(PROBLEM_ALERT),
        "A published port or the ingress cannot reach a healthy instance, or gets only errors from it.";
    SERVICE_DEGRADED = "service_degraded", "service", Some("ShoalServiceDegraded"),
        "A service lacks healthy instances, or they keep crashing.";
    SERVICE_UNPLACEABLE = "service_unplaceable", "service", Some("ShoalDeploymentStuck"),
        "A healthy service cannot place a new instance.";
    ORPHANS_RUNNING = "orphans_running", "service", Some(PROBLEM_ALERT),
        "After a restore, tasks of a service run that no service manages.";
    PROJECT_INCOMPLETE = "project_incomplete", "service", Some(PROBLEM_ALERT),
        "An operation on a project failed in the last 24 hours, and has left some of its services, jobs or volumes unchanged.";
    DEFINITION_UNREADABLE = "definition_unreadable", "service", Some(PROBLEM_ALERT),
        "A master cannot decode the stored definition of a service or a job.";
    IMAGE_UNAVAILABLE = "image_unavailable", "image", Some(PROBLEM_ALERT),
        "No connected agent stores a loaded image.";
    DATA_AT_RISK = "data_at_risk", "service", Some(PROBLEM_ALERT),
        "A Compose service has no volume for a VOLUME of its image.";
    HOST_DIRECTORY_LEFT = "host_directory_left", "service", Some(PROBLEM_ALERT),
        "An instance has moved to another agent, and its data in a local host directory has not.";
    NEIGHBOUR_CUT_OFF = "neighbour_cut_off", "service", Some(PROBLEM_ALERT),
        "A site or another agent separates a service from one that it uses.";
    ROUTE_BYPASSED = "route_bypassed", "service", Some(PROBLEM_ALERT),
        "A protected port in a private network also has a host port.";
    UPGRADE_HALTED = "upgrade_halted", "upgrade", Some(PROBLEM_ALERT),
        "A new binary failed on a node, which runs its previous one.";
    UPGRADE_STALLED = "upgrade_stalled", "upgrade", Some(PROBLEM_ALERT),
        "A node refuses a new binary, or has not reported since it was told to restart.";
    INGRESS_CERTIFICATE_FAILING = "ingress_certificate_failing", "certificate", Some(PROBLEM_ALERT),
        "The certificate of a host name cannot be issued, renewed or read from its secret.";
    INGRESS_CERTIFICATE_EXPIRING = "ingress_certificate_expiring", "certificate", Some(PROBLEM_ALERT),
        "The certificate of a host name has less than a sixth of its lifetime and less than 30 days left.";
    ROUTE_AUTH_UNAVAILABLE = "route_auth_unavailable", "port", Some(PROBLEM_ALERT),
        "A route answers 503, because its password file or its authentication service is unavailable.";
    ROUTE_UNSUPPORTED = "route_unsupported", "port", Some(PROBLEM_ALERT),
        "A route has `http` options, but the ingress is disabled or runs on an agent of an earlier release.";
    INGRESS_WITHOUT_AGENTS = "ingress_without_agents", "port", Some(PROBLEM_ALERT),
        "The ingress is enabled, but no agent runs it.";
    PRIVATE_NETWORK_FAILING = "private_network_failing", "network", Some(PROBLEM_ALERT),
        "An agent cannot repair its bridge, join the private networks or reach a peer, or their address range is exhausted.";
    VOLUME_MOVE_STALLED = "volume_move_stalled", "volume", Some(PROBLEM_ALERT),
        "A move or a restore of volumes is failing, or waits for an agent.";
    SNAPSHOT_FAILING = "snapshot_failing", "volume", Some(PROBLEM_ALERT),
        "The latest scheduled snapshot of a service's volumes failed, or none succeeded for two intervals.";
    SNAPSHOT_UNAVAILABLE = "snapshot_unavailable", "volume", Some(PROBLEM_ALERT),
        "A volume has snapshots, but none can be read on another agent.";
    VOLUME_DIVERGED = "volume_diverged", "volume", Some(PROBLEM_ALERT),
        "An agent's trash has a superseded copy of a volume, which may contain writes that the current copy lacks.";
    VOLUME_WRITES_LOST = "volume_writes_lost", "volume", Some(PROBLEM_ALERT),
        "A site replaced a volume with a snapshot in the last 24 hours.";
    VOLUME_LOST = "volume_lost", "volume", Some(PROBLEM_ALERT),
        "The agent of a volume with snapshots is gone, and its service waits for `shoal volumes restore`.";
    PORT_TAKEN = "port_taken", "port", Some(PROBLEM_ALERT),
        "An agent cannot listen on a published port.";
    FLOATING_ADDRESS_FAILED = "floating_address_failed", "port", Some(PROBLEM_ALERT),
        "An agent cannot hold its floating address.";
    ROLLOUT_UNMEASURED = "rollout_unmeasured", "service", Some(PROBLEM_ALERT),
        "An update has `max_error_rate`, but some or all of its requests cannot be counted.";
    ROLLOUT_WAITING = "rollout_waiting", "rollout", Some("ShoalDeploymentStuck"),
        "A deployment is paused, or waits for its canaries to be promoted.";
    ROLLOUT_FAILED = "rollout_failed", "rollout", Some(PROBLEM_ALERT),
        "A service's latest deployment has recently failed or was rolled back.";
    JOB_FAILED = "job_failed", "job", Some("ShoalJobFailed"),
        "A job's last run failed.";
    JOB_UNPLACEABLE = "job_unplaceable", "job", Some("ShoalJobOverdue"),
        "No agent can start a job's run.";
    JOBS_PAUSED = "jobs_paused", "job", None,
        "All jobs are paused.";
    SCHEDULES_STALLED = "schedules_stalled", "job", Some(PROBLEM_ALERT),
        "A job has been due for a minute, and the leader has not acted on it.";
    CLOCK_BEHIND = "clock_behind", "job", Some(PROBLEM_ALERT),
        "A job waits because it was written or has run at a time that the clock has not reached.";
    JOB_BLOCKED = "job_blocked", "job", Some(PROBLEM_ALERT),
        "An unusually long run, of over an hour, blocks its schedule.";
    FRAMEWORK_DISCONNECTED = "framework_disconnected", "framework", Some(PROBLEM_ALERT),
        "A framework with tasks is disconnected.";
    NOTIFICATIONS_DELAYED = "notifications_delayed", "masters", Some(PROBLEM_ALERT),
        "A notification is undelivered after 15 minutes.";
}
