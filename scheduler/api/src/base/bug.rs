//! Injected bugs: deliberate defects in the state machines, which the simulator must detect.
//!
//! A state machine receives its [`Bugs`] at construction. Without the feature `plants` that type is zero-sized, and
//! every test for a bug is a compile-time constant. Only the simulator enables a bug; a node always passes
//! [`Bugs::NONE`].

/// A defect inside a state machine. The simulator defines those that it injects around one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A master answers a caller when its command is queued, not when it is committed.
    AcknowledgeEarly,
    /// A master commands agents whatever session the ledger names.
    IgnoreSessions,
    /// A master generates a new request id for each retry.
    ForgetRequestIds,
    /// A request is applied as often as it is in the log.
    ApplyRetries,
    /// Snapshots of the ledger leave the outcomes of requests out.
    ForgetOutcomes,
    /// Leases never expire.
    LeasesForever,
    /// An unreachable instance is expunged before its replacement serves.
    ExpungeUnreplaced,
    /// A reconciliation is answered from whatever the asked master has applied.
    ReconcileStale,
    /// Offers stay outstanding after their agent's session ends.
    OffersOutliveSession,
    /// The resources of an outstanding offer stay free.
    OfferWithoutReserving,
    /// A declined offer's resources are given back twice.
    DeclineTwice,
    /// An ended task's resources are given back twice.
    FreeTwice,
    /// An ended task's resources are never given back.
    NeverFree,
    /// A removed framework's tasks are not killed.
    TasksOutliveFramework,
    /// A kill overwrites a task's terminal state.
    KillOverwritesEnd,
    /// An acknowledgement removes all pending updates of its task.
    AcknowledgeAll,
    /// Decline filters stay when their framework has gone.
    FiltersOutliveFramework,
    /// Agents start a process before its launch is on their disk.
    SpawnBeforeCheckpoint,
    /// Agents accept commands from any session and any incarnation.
    IgnoreFences,
    /// Agents ignore the incarnation when they compare fences.
    IgnoreIncarnations,
    /// A suspect is declared dead despite its refutation.
    IgnoreRefutations,
    /// Agents send an update before it is on their disk.
    ReportBeforeCheckpoint,
    /// A restarted agent forgets which times of its local jobs it has run.
    ForgetTimes,
    /// A migrating instance stops without waiting for its replacement.
    StopBeforeReplacement,
    /// A new job runs for every time between its start and its creation.
    NewJobsCatchUp,
    /// An edit of a schedule runs the latest past time of the new schedule.
    EditsRunPastTimes,
    /// A job run that started and was lost starts again, whatever its delivery policy.
    RestartStartedRuns,
    /// Reports about a job run are ignored once the run was given up.
    IgnoreLateReports,
    /// A volume loses its index when its instance ends.
    ForgetVolumeIndex,
    /// A service that is created again forgets the agent of its host directories.
    ForgetDirectories,
    /// System services do not follow changes of the agents.
    IgnoreAgentChanges,
    /// Services do not wait for the agents after a restore.
    IgnoreRecoveryHold,
    /// Services do not adopt orphans after a restore.
    IgnoreOrphans,
    /// An adopted orphan gets any free index instead of its own.
    ForgetOrphanIndex,
    /// A lane ticket stays valid after its stream has closed.
    TicketOutlivesStream,
    /// A lane task starts before its launch is on disk.
    LaneSpawnBeforeSync,
    /// A lane's pin ends while its tasks still run.
    PinFreedBeforeTasks,
    /// Masters replace and expunge the instances of a dark site.
    TimersRunInTheDark,
    /// An agent starts standbys before it has had time to hear its neighbours.
    DecideRightAfterBoot,
    /// An agent does not store the job times that its neighbours took.
    ForgetJobMarks,
    /// Snapshots store the dark services in the section of the trash labels.
    ShareSection,
    /// A run that an operator starts at an agent takes the next scheduled time.
    ManualRunTakesTime,
    /// After a pause, an agent renews a floating address that has expired.
    RenewExpiredAddress,
    /// A restarted agent forgets to which task it promised a lease.
    ForgetPromises,
    /// The holder of a lease relies on it for as long as the voters keep their promises.
    IgnoreClockDrift,
    /// An agent follows local overrides only until its uplink returns.
    ForgetOverrides,
    /// The takeover rule counts a process that keeps failing.
    CountFailingProcesses,
    /// A standby that keeps failing returns to idle, and so takes over again.
    StopFailingStandbys,
    /// Masters do not record on which agents instances fail.
    ForgetFailingAgents,
    /// The last agents of a site start nothing, although they reach masters.
    LastBoxStaysIdle,
    /// A member of a site ignores the generations of volumes in its neighbours' notes.
    IgnoreNeighbourGenerations,
}

/// The enabled bugs: none in production, and at most one in a simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bugs(#[cfg(feature = "plants")] Option<Bug>);

impl Bugs {
    pub const NONE: Bugs = Bugs(
        #[cfg(feature = "plants")]
        None,
    );

    /// Enables one bug.
    #[cfg(feature = "plants")]
    pub const fn of(bug: Bug) -> Bugs {
        Bugs(Some(bug))
    }

    /// Whether that bug is enabled.
    #[cfg(feature = "plants")]
    pub fn has(self, bug: Bug) -> bool {
        self.0 == Some(bug)
    }

    /// Always false, so the compiler removes the faulty branch.
    #[cfg(not(feature = "plants"))]
    pub const fn has(self, _: Bug) -> bool {
        false
    }
}
