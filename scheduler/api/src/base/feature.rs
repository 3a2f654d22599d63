//! The features that need a format level. This is the only file that names a level by its number.

use super::level::{FormatLevel, Protocol};

/// Something that masters or agents of earlier releases cannot store, decode or apply.
///
/// Ask [`FormatLevel::supports`] for the ledger, [`AgentInfo::supports`](crate::AgentInfo::supports) for an agent, and
/// [`Protocol::supports`](crate::Protocol::supports) for a connection. The level of a released feature never changes.
/// The variants are ordered by level, so a new one goes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    // Level 2.
    /// The apply rules of level 2. Each `level1.rs` has the earlier ones.
    Rules2,
    /// The coordination store.
    CoordinationStore,
    /// Drains that start replacements first.
    Drains,
    /// The process id in a status update.
    ExecutorPids,
    /// Automatic rollback of a failed update.
    GuardedUpdates,
    /// Updates of chosen instances, and system services that follow the set of agents.
    IndexedUpdates,
    /// Job writes with demands, run arguments and periods that start in a daylight saving gap.
    JobOptions,
    /// The notification settings of a service.
    Notifications,
    /// Published TCP ports, and masters that serve routes.
    PublishedPorts,
    /// Generic records, such as tokens and secrets.
    Records,
    /// The region of the masters.
    Regions,
    /// Secrets that the cluster stores.
    Secrets,
    /// Sites, lanes and their pins.
    Sites,
    /// Terminals, IPC modes, seccomp profiles, lifecycle hooks, disk selectors and relative mounts.
    TaskOptions,
    /// The trash for volumes.
    Trash,

    // Level 3.
    /// The apply rules of level 3. Each `level2.rs` has the earlier ones.
    Rules3,
    /// Several commands that apply atomically.
    Batches,
    /// Upgrades that the cluster distributes.
    BinaryUpgrades,
    /// Schedules that recover from a wrong clock.
    ClockRewind,
    /// Container settings, named volumes, roles and constraints of tasks.
    Containers,
    /// An offer and its launch in one entry.
    DirectPlacement,
    /// The HTTP ingress.
    Ingress,
    /// Images that are loaded without a registry.
    LoadedImages,
    /// Local overrides and lease votes in a site.
    Overrides,
    /// Downloads before a deployment stops an instance.
    Prefetch,
    /// Private networks.
    PrivateNetworks,
    /// Published UDP ports, `publish_address` and `proxy_protocol`.
    PublishOptions,
    /// Agents and reservations that a restored ledger does not know.
    RestoreRecovery,
    /// SASL users, their ACL scheme and the limits that a write to the coordination store carries.
    SaslUsers,
    /// The previous version of a secret, for a rollback.
    SecretFallback,
    /// An agent reports that its machine shuts down.
    ShutdownNotice,
    /// The settings of a site, and the order of its rollouts.
    SiteSettings,
    /// Readiness, sidecar and lease rules of a service.
    Supervision,
    /// Teams.
    Teams,
    /// Several status updates in one message.
    UpdateBatches,
    /// Moves, snapshots and restores of volumes.
    VolumeCopies,
    /// Native definitions in the ledger.
    Workloads,

    // Level 4.
    /// The apply rules of level 4. Each `level3.rs` has the earlier ones.
    Rules4,
    /// Directories that are delivered as images.
    Bundles,
    /// Agents start and stop tasks in the order of their dependencies.
    DependencyOrder,
    /// Docker's container rules, and the inspection of images.
    DockerRules,
    /// Agents receive routes and site plans as differences.
    Feed,
    /// The `host_ports` resource.
    HostPorts,
    /// Owners of host names.
    HostnameOwners,
    /// Named certificate issuers and wildcard grants.
    Issuers,
    /// A choice among the default ranges of private networks.
    NetworkRanges,
    /// NFS volumes.
    Nfs,
    /// Off-site backups.
    OffsiteBackups,
    /// The package version and link in the upgrade report of a node.
    PackageReports,
    /// The author of each version of a service.
    ReleaseAuthors,
    /// The options and the statistics of ingress routes.
    RouteOptions,
    /// Rules for each index of a service.
    Shards,
    /// Single sign-on.
    SingleSignOn,
    /// Backups have format 1, whatever their level.
    StableBackupFormat,
    /// The data plane's unsynced route file.
    UnsyncedRoutes,
    /// Agents connect to the new instances of an update.
    UpdateProbes,
    /// Local edits to the files of a volume.
    VolumeBaselines,
    /// Generations of volumes, which a site can switch.
    VolumeGenerations,

    // Level 5.
    /// The reason of a status update says that a process has failed within its running task.
    ProcessExitReasons,
    /// A service that fails before a dependency has passed its check starts again afterwards.
    DependentRetries,
    /// Agents advertise whether they permit `pid = "host"`, and a Compose service can lose that key.
    HostPidPermissions,
    /// Operations on a project that the leader carries out in stages.
    ProjectOperations,
    /// The ledger records where services write to host directories, and placement keeps related services together.
    HostDirectories,
    /// An update that cannot start fails before it stops an instance.
    StartChecks,
    /// Agents report the database files in named volumes, and definitions say which volumes need protection.
    DataSafeguards,
    /// The ledger stores notification channels, heartbeats and the problems that were reported.
    StoredChannels,
    /// The ledger remembers plain members, and a join token can grant the role `member`.
    KnownMembers,
    /// Agents keep a history of their host and its services.
    HostHistory,
    /// Agents report failed connections inside private networks, and which ports never had a listener.
    NeighbourFailures,
    /// A system service can stop a whole batch at once.
    WholeBatches,
    /// The range of private networks is larger, grows in place, and gives the subnets of absent agents to others.
    SubnetReuse,
    /// The ledger records a mass outage, and an unreachable instance is kept until its replacement serves.
    MassOutages,
    /// Restores in place and into new volumes, their rehearsals, and the retention of backups by periods.
    RestorePoints,
    /// The ledger keeps the periods of lost writes until an operator acknowledges them.
    LostWrites,
    /// Masters grant the lease of a service with failover outside sites.
    MasterLeases,
    /// The PROXY protocol, unknown clients and the default certificate of the ingress.
    LoadBalancers,
    /// Path patterns, priorities, rewrites and closed routes, and Traefik's labels.
    RouteRules,
    /// Wildcards that reserve their names.
    ReservedWildcards,
    /// A second client, UserInfo and the email settings of a sign-on provider.
    ProviderOptions,
    /// Renewal information, external account binding and DNS-01 through a CNAME.
    AcmeExtensions,
    /// Agents advertise the architectures that they run, and placement matches images with them.
    ImagePlatforms,
    /// Enrollment tokens, whose machines join only after an approval.
    Approvals,
    /// API tokens with the permission to open sessions on hosts.
    HostAccess,
    /// Rollouts of reboots.
    Reboots,
    /// The sets and the revisions of `shoal apply`.
    ApplySets,
    /// Of two instances of one index, one that has no process stops first. An adopted orphan triggers a reconciliation,
    /// which drops the pending instance of its index if the two cannot overlap.
    ProcessAwareReturns,
    /// An update keeps an instance while the agent with its data takes no new tasks.
    StrandedInstances,

    // Level 6.
    /// The apply rules of level 6. Each `level5.rs` has the earlier ones.
    Rules6,
    /// Old snapshots of volumes are thinned, and give way on a full disk.
    ThinnedSnapshots,
    /// A native job's default `delivery` is `at-most-once`, and the leader probes an agent before such a run.
    AgentProbes,
    /// A local override covers the releases that were applied before masters recorded it.
    RecordedOverrides,
    /// Subpaths of named volumes, and volumes that start with the files of their definition.
    SeededVolumes,
}

impl Feature {
    /// The first level that has this feature.
    pub const fn level(self) -> FormatLevel {
        FormatLevel(match self as u8 {
            at if at < Self::Rules3 as u8 => 2,
            at if at < Self::Rules4 as u8 => 3,
            at if at < Self::ProcessExitReasons as u8 => 4,
            at if at < Self::Rules6 as u8 => 5,
            _ => 6,
        })
    }

    /// The newest level that lacks this feature.
    pub const fn last_level_without(self) -> FormatLevel {
        FormatLevel(self.level().0 - 1)
    }

    /// The first protocol that has the messages of this feature.
    pub const fn protocol(self) -> Protocol {
        self.level().protocol()
    }
}

impl FormatLevel {
    /// Whether a ledger or a node at this level has a feature.
    pub const fn supports(self, feature: Feature) -> bool {
        self.0 >= feature.level().0
    }
}

impl Protocol {
    /// Whether both ends of a connection can decode the messages of a feature.
    pub const fn supports(self, feature: Feature) -> bool {
        self.0 >= feature.protocol().0
    }
}
