//! The table of every condition that makes a cluster less than healthy, and its detectors.
//!
//! `shoal status`, the console, the notifications and the metrics report a problem only as one of these conditions.

mod capacity;
mod checks;
mod cluster;
mod deadlines;
mod definitions;
mod directories;
mod floating;
mod forwarding;
mod images;
mod ingress;
mod jobs;
mod networks;
mod nfs;
pub(crate) mod nodes;
mod offsite;
mod paths;
mod projects;
mod reboots;
mod routes;
mod services;
pub(crate) mod site_rollouts;
mod sites;
mod standing;
mod upgrade;
mod volumes;

use shoal_v1::status::{Problem, Severity};

use crate::inspector::Inspector;

/// One kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its name in the API and in metrics.
    pub name: &'static str,
    /// The kind of object that has it.
    pub kind: &'static str,
    /// What it means.
    pub help: &'static str,
}

/// Which requests run a row's detectors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Only the status of the cluster.
    Cluster,
    /// Also that of one service or job, which these problems can concern or harm.
    Workloads,
}

/// The callers that may see a row's problems.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visibility {
    Everyone,
    /// A caller that sees the problem's object. The detectors check that.
    Owners,
    /// A caller without a prefix.
    Operators,
}

/// Conditions that share their detectors.
struct Row {
    detect: fn(&Inspector<'_>) -> Vec<Problem>,
    scope: Scope,
    visibility: Visibility,
    conditions: &'static [Condition],
}

macro_rules! table {
    ($([$($detector:path),+], $scope:ident, $visibility:ident {
        $($constant:ident = $name:literal, $kind:literal, $help:literal;)+
    })+) => {
        $($(
            #[doc = $help]
            pub const $constant: Condition = Condition { name: $name, kind: $kind, help: $help };
        )+)+
        /// All conditions.
        pub const ALL: &[Condition] = &[$($($constant),+),+];
        const TABLE: &[Row] = &[$(Row {
            detect: |inspector| std::iter::empty()$(.chain($detector(inspector)))+.collect(),
            scope: Scope::$scope,
            visibility: Visibility::$visibility,
            conditions: &[$($constant),+],
        }),+];
    };
}

table! {
    [nodes::no_leader], Workloads, Everyone {
        NO_LEADER = "no_leader", "leader",
            "The masters have no leader.";
    }
    [nodes::masters], Cluster, Operators {
        MASTER_MISSING = "master_missing", "masters",
            "A voting master is not alive.";
        MASTER_STALLED = "master_stalled", "masters",
            "A voting master is alive, but has not answered the leader or stored its log entries for 10 seconds.";
        MASTER_DISK_FULL = "master_disk_full", "masters",
            "A master cannot write its log.";
        BACKUP_FAILING = "backup_failing", "masters",
            "A master's last scheduled backup failed.";
        CONTROLLER_FAILING = "controller_failing", "masters",
            "A controller of the leader has crashed in the last 30 seconds.";
    }
    [nodes::agents], Workloads, Operators {
        NO_AGENTS = "no_agents", "agents",
            "The cluster has no agents.";
        AGENT_DISCONNECTED = "agent_disconnected", "agents",
            "An agent has no session with a master.";
        AGENT_DISK_FULL = "agent_disk_full", "agents",
            "An agent accepts no tasks because its disk is full or read-only.";
        AGENT_CORDONED = "agent_cordoned", "agents",
            "An agent is cordoned, draining, drained or shutting down.";
    }
    [nodes::awaited_agents], Workloads, Owners {
        AGENT_REMOVAL_PAUSED = "agent_removal_paused", "agents",
            "Many agents disconnected together, and the masters wait for them before they replace most of their work.";
    }
    [nodes::failed_members], Cluster, Operators {
        MEMBER_FAILED = "member_failed", "members",
            "A node that is neither an agent nor in the quorum has failed, and has not returned or been removed.";
    }
    [cluster::expiring_credentials, deadlines::expiring_frameworks], Cluster, Operators {
        CERTIFICATE_EXPIRING = "certificate_expiring", "certificate",
            "The certificate of the master that answers expires within 30 days.";
        CA_EXPIRING = "ca_expiring", "certificate",
            "The CA expires within 90 days.";
        TOKEN_EXPIRING = "token_expiring", "token",
            "An API token with a lifetime of more than 28 days expires within 14 days, or the last token of a framework with tasks is about to.";
    }
    [cluster::unavailable_providers], Cluster, Operators {
        SSO_UNAVAILABLE = "sso_unavailable", "token",
            "A master cannot use a provider of single sign-on. Existing tokens still work.";
    }
    [cluster::unmanaged_tasks], Workloads, Operators {
        ORPHANS_RUNNING = "orphans_running", "service",
            "After a restore, tasks of a service run that no service manages.";
    }
    [deadlines::disconnected_frameworks], Cluster, Operators {
        FRAMEWORK_DISCONNECTED = "framework_disconnected", "framework",
            "A framework with tasks is disconnected.";
    }
    [deadlines::delayed_notifications], Cluster, Operators {
        NOTIFICATIONS_DELAYED = "notifications_delayed", "masters",
            "A notification is undelivered after 15 minutes.";
    }
    [deadlines::failing_heartbeats], Cluster, Operators {
        HEARTBEAT_FAILING = "heartbeat_failing", "masters",
            "The leader has failed five times in a row to call a heartbeat URL.";
    }
    [upgrade::stopped], Cluster, Operators {
        UPGRADE_HALTED = "upgrade_halted", "upgrade",
            "A new binary failed on a node, which runs its previous one.";
        UPGRADE_STALLED = "upgrade_stalled", "upgrade",
            "A node refuses a new binary, or has not reported since it was told to restart.";
    }
    [reboots::stopped], Cluster, Operators {
        REBOOT_PAUSED = "reboot_paused", "agents",
            "A machine has not returned from `shoal maintenance reboot`, or a step before its reboot failed.";
        REBOOT_BLOCKED = "reboot_blocked", "agents",
            "A machine cannot reboot without downtime that was not accepted, or its drain does not end.";
    }
    [offsite::problems], Workloads, Operators {
        OFFSITE_STALE = "offsite_stale", "masters",
            "The latest off-site backup of an item failed, or is older than two intervals.";
        OFFSITE_PAUSED = "offsite_paused", "masters",
            "The cluster does not write to its backup target, after a restore or `shoal backup pause`.";
        OFFSITE_DAMAGED = "offsite_damaged", "masters",
            "The last verification or pruning of the backup target failed, or the last rehearsal of a restore.";
        OFFSITE_FULL = "offsite_full", "masters",
            "The backup target has no room, although retention has deleted all that its settings allow.";
    }
    [networks::problems], Cluster, Operators {
        PRIVATE_NETWORK_FAILING = "private_network_failing", "network",
            "An agent cannot repair its bridge, join the private networks or reach a peer, or their address range is exhausted.";
    }
    [capacity::problems], Cluster, Operators {
        SIZE_LIMIT = "size_limit", "masters",
            "The ledger's snapshot, the ingress's certificates, a trash or a site is near or beyond its size limit.";
    }
    [forwarding::problems], Cluster, Operators {
        FORWARDING_FAILING = "forwarding_failing", "agents",
            "An agent has failed for 30 seconds to forward logs or metrics.";
        FORWARDING_DROPPING = "forwarding_dropping", "agents",
            "An agent has dropped logs or metrics in the last 15 minutes.";
    }
    [nfs::problems], Cluster, Operators {
        NFS_FAILING = "nfs_failing", "agents",
            "The NFS server of a running task has not answered for 30 seconds, or has dropped the export.";
    }
    [floating::problems], Cluster, Operators {
        FLOATING_ADDRESS_FAILED = "floating_address_failed", "port",
            "An agent cannot hold its floating address.";
    }
    [cluster::full_store], Cluster, Everyone {
        STORE_FULL = "store_full", "store",
            "The key-value store uses at least 90 % of `kv_quota`.";
    }
    [routes::oversized_tables, paths::taken_ports, paths::broken_paths, ingress::problems, routes::problems], Workloads, Owners {
        PORT_TAKEN = "port_taken", "port",
            "An agent cannot listen on a published port.";
        SERVICE_UNREACHABLE = "service_unreachable", "service",
            "A published port or the ingress cannot reach a healthy instance, or gets only errors from it. Or its neighbours cannot connect to it.";
        INGRESS_CERTIFICATE_FAILING = "ingress_certificate_failing", "certificate",
            "The certificate of a host name cannot be issued, renewed or read from its secret.";
        INGRESS_CERTIFICATE_EXPIRING = "ingress_certificate_expiring", "certificate",
            "The certificate of a host name has less than a sixth of its lifetime and less than 30 days left.";
        INGRESS_WITHOUT_AGENTS = "ingress_without_agents", "port",
            "The ingress is enabled, but no agent runs it.";
        ROUTE_AUTH_UNAVAILABLE = "route_auth_unavailable", "port",
            "A route answers 503, because its password file or its authentication service is unavailable.";
        ROUTE_CLOSED = "route_closed", "port",
            "A host name answers 503, because one of its Traefik labels cannot be translated, or a middleware that it uses has changed.";
        ROUTE_CLIENT_UNKNOWN = "route_client_unknown", "port",
            "An allowlist refuses the requests of a trusted proxy, because the proxy sends no client address.";
        ROUTE_UNSUPPORTED = "route_unsupported", "port",
            "A route has `http` options or needs the PROXY protocol, but the ingress is disabled or runs on an agent of an earlier release.";
    }
    [volumes::problems], Workloads, Owners {
        VOLUME_MOVE_STALLED = "volume_move_stalled", "volume",
            "A move or a restore of volumes is failing, or waits for an agent.";
        SNAPSHOT_FAILING = "snapshot_failing", "volume",
            "The latest scheduled snapshot of a service's volumes failed, or none succeeded for two intervals.";
        SNAPSHOT_UNAVAILABLE = "snapshot_unavailable", "volume",
            "A volume has snapshots, but none can be read on another agent.";
        VOLUME_DIVERGED = "volume_diverged", "volume",
            "An agent's trash has a superseded copy of a volume, which may contain writes that the current copy lacks.";
        VOLUME_WRITES_LOST = "volume_writes_lost", "volume",
            "A failover or a site replaced a volume with a snapshot in the last 24 hours.";
        VOLUME_LOSS_UNACKNOWLEDGED = "volume_loss_unacknowledged", "volume",
            "A volume has lost writes in an earlier failover, and no operator has acknowledged that.";
        FAILOVER_BLOCKED = "failover_blocked", "volume",
            "No other agent could take over a service that has `snapshots.failover` and no site.";
        VOLUME_LOST = "volume_lost", "volume",
            "The agent of a sized volume, or of a named one with snapshots, is gone, and its service waits for a restore.";
    }
    [images::unavailable], Cluster, Owners {
        IMAGE_UNAVAILABLE = "image_unavailable", "image",
            "No connected agent stores a loaded image.";
    }
    [projects::incomplete_operations], Workloads, Owners {
        PROJECT_INCOMPLETE = "project_incomplete", "service",
            "An operation on a project failed in the last 24 hours, and has left some of its services, jobs or volumes unchanged.";
    }
    [images::data_at_risk], Workloads, Owners {
        DATA_AT_RISK = "data_at_risk", "service",
            "A single instance has no volume for a VOLUME of its image.";
    }
    [standing::problems], Workloads, Owners {
        NEIGHBOUR_CUT_OFF = "neighbour_cut_off", "service",
            "A site or another agent separates a service from one that it uses.";
        ROUTE_BYPASSED = "route_bypassed", "service",
            "A protected port in a private network also has a host port.";
    }
    [sites::dark_sites], Workloads, Owners {
        SITE_DARK = "site_dark", "site",
            "Fewer than half of a site's agents are connected.";
    }
    [sites::site_faults], Workloads, Owners {
        SITE_INSTANCE_UNREACHABLE = "site_instance_unreachable", "site",
            "An agent of a site cannot connect to a healthy instance behind a port that it publishes.";
        SITE_JOB_UNPREPARED = "site_job_unprepared", "site",
            "An agent cannot download the image or the files of a site job.";
    }
    [site_rollouts::problems], Workloads, Owners {
        SITE_ROLLOUT_PAUSED = "site_rollout_paused", "rollout",
            "A rollout across sites is paused by failures or by an operator, or waits to be promoted.";
        SITE_ROLLOUT_FAILED = "site_rollout_failed", "rollout",
            "A rollout across sites has ended, and has failed at some of them.";
    }
    [services::problems, jobs::problems], Workloads, Owners {
        SERVICE_DOWN = "service_down", "service",
            "A service has no healthy instance.";
        SERVICE_DEGRADED = "service_degraded", "service",
            "A service lacks healthy instances, or they keep crashing.";
        SERVICE_UNPLACEABLE = "service_unplaceable", "service",
            "A healthy service cannot place a new instance.";
        STANDBYS_MISSING = "standbys_missing", "site",
            "A service's standbys are serving or missing.";
        LEASE_WAITING = "lease_waiting", "service",
            "An instance of an exclusive service cannot get the lease of its site.";
        LOCAL_OVERRIDE = "local_override", "service",
            "An operator has suspended or rolled back a service inside its site.";
        HOST_DIRECTORY_LEFT = "host_directory_left", "service",
            "An instance has moved to another agent, and its data in a local host directory has not.";
        ROLLOUT_UNMEASURED = "rollout_unmeasured", "service",
            "An update has `max_error_rate`, but some or all of its requests cannot be counted.";
        ROLLOUT_WAITING = "rollout_waiting", "rollout",
            "A deployment is paused, or waits for its canaries to be promoted.";
        ROLLOUT_FAILED = "rollout_failed", "rollout",
            "A service's latest deployment has recently failed or was rolled back.";
        DEFINITION_UNREADABLE = "definition_unreadable", "service",
            "A master cannot decode the stored definition of a service or a job.";
        JOB_FAILED = "job_failed", "job",
            "A job's last run failed.";
        JOB_UNPLACEABLE = "job_unplaceable", "job",
            "No agent can start a job's run.";
        JOB_BLOCKED = "job_blocked", "job",
            "An unusually long run, of over an hour, blocks its schedule.";
    }
    [jobs::schedules], Cluster, Owners {
        JOBS_PAUSED = "jobs_paused", "job",
            "All jobs are paused.";
        SCHEDULES_STALLED = "schedules_stalled", "job",
            "A job has been due for a minute, and the leader has not acted on it.";
        CLOCK_BEHIND = "clock_behind", "job",
            "A job waits because it was written or has run at a time that the clock has not reached.";
    }
}

/// The problems that the caller may see, in the order of the table. They have no cause yet.
pub(crate) fn detect(inspector: &Inspector<'_>) -> Vec<Problem> {
    let rows = TABLE.iter().filter(|row| {
        (row.scope == Scope::Workloads || inspector.only.is_none())
            && (row.visibility != Visibility::Operators || inspector.sees_nodes())
    });
    let problems = rows.flat_map(|row| {
        let found = (row.detect)(inspector);
        let is_own = |it: &Problem| row.conditions.iter().any(|own| own.name == it.condition);
        debug_assert!(found.iter().all(is_own), "{found:?}");
        found
    });
    problems.collect()
}

fn problem(severity: Severity, condition: Condition, message: String, next: String) -> Problem {
    Problem {
        severity,
        kind: condition.kind.to_owned(),
        condition: condition.name.to_owned(),
        object: None,
        message,
        next,
        objects: Vec::new(),
        id: String::new(),
        cause: String::new(),
    }
}
