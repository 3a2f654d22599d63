//! Injected bugs, which prove that the simulator detects defects. They are off unless a run
//! requests one.
//!
//! A bug inside a state machine is a [`Defect`]. All others are injected at its boundary, by
//! changing its inputs and outputs.

pub use shoal_api::Bug as Defect;
use shoal_api::Bugs;

use crate::feed::{CHANGES_ARE_CHEAP, REPORTS_MOVE_FORWARD, TABLES_MOVE_FORWARD};
use crate::floating::ONE_ADDRESS_HOLDER;
use crate::invariants::EXCLUSIVE_RUNS_ONCE;
use crate::invariants::{
    ACKNOWLEDGED_IS_DURABLE, APPLIED_ONCE, CONVERGENCE, DELIVERY_IS_KEPT, DRAINS_KEEP_MINIMUM,
    EQUAL_HASHES, LOSSES_ARE_NOTICED, NO_FAILED_ASSERTION, NO_OVERCOMMIT, NO_STALE_COMMAND,
    NO_TASK_TWICE, OFFERS_CONSERVE, OFFERS_HAVE_OWNERS, ONE_END, ONE_LEADER, ONE_SYSTEM_INSTANCE,
    PAST_TIMES_STAY_PAST, READS_ARE_CURRENT, RECONCILIATIONS_ARE_CURRENT, REPORTS_ARE_DURABLE,
    RESCINDS_ARE_TOLD, RESTORES_WAIT_AND_ADOPT, STARTED_RUNS_ARE_RECORDED, TASKS_HAVE_OWNERS,
    THE_LIVING_ARE_NOT_FAILED, TIMES_ARE_TOLD, TIMES_RUN_ONCE, UPDATES_ARE_KEPT,
    VOLUMES_KEEP_THEIR_INDEX, VOTES_ARE_KEPT,
};
use crate::invariants::{
    DARK_SITES_ARE_SPARED, SITE_JOBS_KEEP_FIRING, SITE_TIMES_RUN_ONCE, STANDBYS_START_WHEN_NEEDED,
};
use crate::invariants::{
    KEYS_OVERLAP, ROLLOUTS_KEEP_THEIR_WAVES, SECRETS_REACH_INSTANCES, UPGRADES_KEEP_THEIR_ORDER,
};
use crate::invariants::{ONE_CURRENT_COPY, SITES_HEAL, SNAPSHOTS_READ_BACK};
use crate::invariants::{ONE_LOCK_HOLDER, SESSIONS_KEEP_ORDER, WRITES_ARE_LINEARIZABLE};
use crate::lanes::checks::{ATTEMPTS_START_ONCE, RESULTS_ARE_TRUE, SLOTS_ARE_RESERVED};
use crate::worlds::World;

/// One deliberate defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A defect inside a state machine. `World::Replicas` runs Raft without the master's state
    /// machine, so it reproduces the defect in its own clients and ledger.
    Machine(Defect),
    /// Masters' disks report writes as durable too early, so votes, terms and entries can be lost.
    ForgetSync,
    /// The same, but only the last write or two can be lost.
    SyncLate,
    /// A vote is not synced on its own, so a restarted master may have forgotten its vote and its
    /// term.
    VoteWithoutSync,
    /// A restart treats the end of an intact log as torn, and truncates it.
    CutTail,
    /// A master that lost its disk returns with its old voter id.
    WipedKeepsId,
    /// A leader answers reads from its own state, without asking the others.
    ReadLocally,
    /// Any replica answers reads from its own state.
    ReadAnywhere,
    /// A snapshot is marked with an index that its content has not reached.
    SnapshotIndexWrong,
    /// A restarted master keeps its previous generation.
    GenerationNotRaised,
    /// The fences of commands to agents have the session, but not the ledger index.
    FencesLackIndex,
    /// Frameworks are not notified of rescinded offers.
    RescindLost,
    /// Masters are not notified of failed members.
    FailuresUnheard,
    /// The keeper's journal is lost when its agent restarts.
    KeeperForgets,
    /// The keeper does not stop a task whose lease has expired.
    KeeperIgnoresLeases,
    /// Agents' disks report writes as durable too early, so launches and updates can be lost.
    ForgetCheckpoints,
    /// A master confirms an update as durable as soon as it receives it.
    ConfirmUpdatesEarly,
    /// A master answers a new subscriber without a linearizable read.
    FeedSkipsRead,
    /// A master treats the report that arrives last as the newest.
    FeedNumbersByArrival,
    /// A publisher remembers no change.
    FeedForgetsHistory,
    /// An agent keeps following a master that gossip has removed.
    FeedKeepsFrozenMaster,
    /// A master renews ZooKeeper sessions without asking the leader.
    KvRenewLocally,
    /// A master answers `sync` without asking the quorum.
    KvSyncLocally,
    /// A write is answered before the server's copy of the store has it.
    KvAnswerBeforeChange,
    /// Two agents get one subnet of the private networks.
    SubnetGivenTwice,
    /// The output of a run counts as empty if its agent does not answer.
    SilentAgentHasNoOutput,
    /// The autoscaler treats the instances on a silent agent as idle.
    SilentAgentIsIdle,
    /// A notification that a channel rejects is recorded as delivered.
    FailedSendCountsAsDelivered,
    /// The issuer overlooks the host names of a service with a pending instance.
    PendingServiceNeedsNoCertificate,
    /// The leader compares the addresses of tasks with another agent's subnet.
    KillsByWrongSubnet,
    /// Older snapshots are deleted although the commit of the new one was refused.
    RefusedSnapshotReplacesOlder,
    /// The collection of bundles sees no service and no task.
    ImageUsersIgnored,
    /// An evicted master is revoked while it still votes.
    RevokeBeforeRemoval,
    /// The leader forgets a failed member as if it had left.
    FailedMembersCountAsLeft,
    /// An update of the serversets sees no instance.
    ServersetsForgetInstances,
    /// A controller acts on a transaction that lost a conflict.
    ControllersIgnoreConflicts,
    /// The controllers of a later leader do not start.
    ControllersMissFailover,
    /// The controllers' timers follow the calendar, which can jump.
    ControllersUseCalendar,
    /// An upgrade treats each box of a site as a site.
    UpgradeIgnoresSites,
    /// An upgrade treats masters as agents.
    UpgradeIgnoresMasters,
    /// The record of a restart is deleted although the master refused the restart.
    RefusedRestartCountsAsDone,
    /// A service is restarted twice for one version of a secret.
    SecretRestartsTwice,
    /// A stage of a project operation starts while the one before it is in progress.
    ProjectStagesOverlap,
    /// A rollout removes its service from a site where an update has failed.
    RolloutRemovesFailedSites,
    /// The port check of a rollout sees no other service.
    RolloutIgnoresPorts,
    /// The final pass of a move installs what was copied while the service ran.
    FinalPassCopiesNothing,
    /// Agents miss the answers to their ARP probes.
    ProbesUnanswered,
}

/// A bug in a world, and the invariants that must catch it.
#[derive(Clone, Copy, Debug)]
pub struct Injection {
    /// The world in which it can show up.
    pub world: World,
    /// The injected bug.
    pub bug: Bug,
    /// One of these invariants must catch it.
    pub breaks: &'static [&'static str],
}

const fn injection(world: World, bug: Bug, breaks: &'static [&'static str]) -> Injection {
    Injection { world, bug, breaks }
}

const LOST: &[&str] = &[
    VOTES_ARE_KEPT,
    EQUAL_HASHES,
    ONE_LEADER,
    ACKNOWLEDGED_IS_DURABLE,
    CONVERGENCE,
    NO_FAILED_ASSERTION,
];

const STARTED_TWICE: &[&str] = &[ATTEMPTS_START_ONCE, RESULTS_ARE_TRUE];

const CONSERVED: &[&str] = &[OFFERS_CONSERVE, NO_FAILED_ASSERTION];

/// All injections.
pub const INJECTIONS: &[Injection] = {
    use Bug::*;
    use Defect::*;
    use World::{Alone as A, Cluster as C, Lanes as L, Replicas as R, Services as S};
    &[
        injection(R, ForgetSync, LOST),
        injection(R, SyncLate, LOST),
        injection(R, VoteWithoutSync, &[VOTES_ARE_KEPT, ONE_LEADER]),
        injection(R, CutTail, LOST),
        injection(R, WipedKeepsId, LOST),
        injection(
            R,
            Machine(AcknowledgeEarly),
            &[ACKNOWLEDGED_IS_DURABLE, APPLIED_ONCE],
        ),
        injection(R, Machine(ApplyRetries), &[APPLIED_ONCE]),
        injection(R, Machine(ForgetOutcomes), &[EQUAL_HASHES, APPLIED_ONCE]),
        injection(R, ReadLocally, &[READS_ARE_CURRENT]),
        injection(R, ReadAnywhere, &[READS_ARE_CURRENT]),
        injection(R, SnapshotIndexWrong, &[EQUAL_HASHES, NO_FAILED_ASSERTION]),
        injection(L, Machine(TicketOutlivesStream), STARTED_TWICE),
        injection(L, Machine(LaneSpawnBeforeSync), STARTED_TWICE),
        injection(L, Machine(PinFreedBeforeTasks), &[SLOTS_ARE_RESERVED]),
        injection(
            World::Floating,
            Machine(RenewExpiredAddress),
            &[ONE_ADDRESS_HOLDER],
        ),
        injection(World::Feed, FeedSkipsRead, &[TABLES_MOVE_FORWARD]),
        injection(
            World::Feed,
            FeedNumbersByArrival,
            &[REPORTS_MOVE_FORWARD, CONVERGENCE],
        ),
        injection(World::Feed, FeedForgetsHistory, &[CHANGES_ARE_CHEAP]),
        injection(World::Feed, FeedKeepsFrozenMaster, &[CONVERGENCE]),
        injection(World::Floating, ProbesUnanswered, &[ONE_ADDRESS_HOLDER]),
        injection(C, ForgetSync, LOST),
        injection(C, Machine(AcknowledgeEarly), &[ACKNOWLEDGED_IS_DURABLE]),
        injection(C, Machine(ApplyRetries), &[APPLIED_ONCE, RESCINDS_ARE_TOLD]),
        // If the ledger applies an agent's hello twice, the agent loses its session.
        injection(C, Machine(ForgetRequestIds), &[APPLIED_ONCE, CONVERGENCE]),
        injection(C, Machine(IgnoreSessions), &[NO_STALE_COMMAND, CONVERGENCE]),
        injection(C, Machine(ForgetOutcomes), &[EQUAL_HASHES, APPLIED_ONCE]),
        injection(C, SnapshotIndexWrong, &[EQUAL_HASHES, NO_FAILED_ASSERTION]),
        injection(
            C,
            GenerationNotRaised,
            // A message of the restarted master may be mistaken for one from before the restart.
            &[ACKNOWLEDGED_IS_DURABLE, CONVERGENCE, LOSSES_ARE_NOTICED],
        ),
        injection(C, Machine(LeasesForever), &[LOSSES_ARE_NOTICED]),
        injection(C, FailuresUnheard, &[LOSSES_ARE_NOTICED]),
        injection(C, Machine(IgnoreRefutations), &[THE_LIVING_ARE_NOT_FAILED]),
        injection(C, Machine(ReconcileStale), &[RECONCILIATIONS_ARE_CURRENT]),
        injection(C, RescindLost, &[RESCINDS_ARE_TOLD]),
        injection(C, Machine(OffersOutliveSession), &[OFFERS_HAVE_OWNERS]),
        injection(C, Machine(OfferWithoutReserving), CONSERVED),
        injection(C, Machine(DeclineTwice), CONSERVED),
        injection(C, Machine(FreeTwice), CONSERVED),
        injection(C, Machine(NeverFree), CONSERVED),
        injection(C, Machine(TasksOutliveFramework), &[TASKS_HAVE_OWNERS]),
        injection(C, Machine(KillOverwritesEnd), &[ONE_END]),
        injection(C, Machine(AcknowledgeAll), &[CONVERGENCE, OFFERS_CONSERVE]),
        injection(C, Machine(FiltersOutliveFramework), &[CONVERGENCE]),
        injection(C, FencesLackIndex, &[NO_STALE_COMMAND, CONVERGENCE]),
        injection(
            C,
            ForgetCheckpoints,
            &[NO_TASK_TWICE, ONE_END, NO_OVERCOMMIT],
        ),
        injection(
            C,
            Machine(SpawnBeforeCheckpoint),
            &[NO_TASK_TWICE, NO_OVERCOMMIT, CONVERGENCE],
        ),
        injection(C, Machine(IgnoreFences), &[NO_STALE_COMMAND, NO_TASK_TWICE]),
        injection(
            C,
            Machine(IgnoreIncarnations),
            &[NO_STALE_COMMAND, NO_TASK_TWICE],
        ),
        injection(C, KeeperForgets, &[NO_TASK_TWICE, NO_OVERCOMMIT]),
        injection(C, ConfirmUpdatesEarly, &[UPDATES_ARE_KEPT]),
        injection(C, Machine(ReportBeforeCheckpoint), &[REPORTS_ARE_DURABLE]),
        injection(C, Machine(StopBeforeReplacement), &[DRAINS_KEEP_MINIMUM]),
        injection(
            C,
            Machine(Defect::ExpungeUnreplaced),
            &[crate::invariants::UNREPLACED_INSTANCES_STAY],
        ),
        injection(C, Machine(NewJobsCatchUp), &[PAST_TIMES_STAY_PAST]),
        injection(C, Machine(EditsRunPastTimes), &[PAST_TIMES_STAY_PAST]),
        injection(C, Machine(RestartStartedRuns), &[DELIVERY_IS_KEPT]),
        injection(C, Machine(IgnoreLateReports), &[STARTED_RUNS_ARE_RECORDED]),
        injection(A, Machine(ForgetTimes), &[TIMES_RUN_ONCE, TIMES_ARE_TOLD]),
        injection(
            World::Sites,
            Machine(TimersRunInTheDark),
            &[DARK_SITES_ARE_SPARED],
        ),
        injection(
            World::Sites,
            Machine(DecideRightAfterBoot),
            &[STANDBYS_START_WHEN_NEEDED],
        ),
        injection(
            World::Sites,
            Machine(ForgetJobMarks),
            &[SITE_TIMES_RUN_ONCE],
        ),
        injection(
            World::Sites,
            Machine(ManualRunTakesTime),
            &[SITE_JOBS_KEEP_FIRING],
        ),
        injection(
            World::SiteData,
            Machine(shoal_api::Bug::IgnoreNeighbourGenerations),
            &[crate::invariants::SITE_VOLUMES_HAVE_ONE_HISTORY],
        ),
        injection(
            World::Exclusive,
            KeeperIgnoresLeases,
            &[EXCLUSIVE_RUNS_ONCE],
        ),
        injection(
            World::Exclusive,
            Machine(ForgetPromises),
            &[EXCLUSIVE_RUNS_ONCE],
        ),
        injection(
            World::Exclusive,
            Machine(IgnoreClockDrift),
            &[EXCLUSIVE_RUNS_ONCE],
        ),
        injection(
            World::Sites,
            Machine(shoal_api::Bug::ForgetOverrides),
            &[crate::invariants::OVERRIDES_HOLD],
        ),
        injection(World::Sites, Machine(CountFailingProcesses), &[SITES_HEAL]),
        // A standby that keeps taking over is held for an hour, so its service does not converge either.
        injection(
            World::Sites,
            Machine(StopFailingStandbys),
            &[SITES_HEAL, CONVERGENCE],
        ),
        injection(World::Sites, Machine(ForgetFailingAgents), &[SITES_HEAL]),
        injection(World::Sites, Machine(LastBoxStaysIdle), &[SITES_HEAL]),
        injection(World::Kv, KvRenewLocally, &[ONE_LOCK_HOLDER]),
        injection(World::Kv, KvSyncLocally, &[WRITES_ARE_LINEARIZABLE]),
        injection(World::Kv, KvAnswerBeforeChange, &[SESSIONS_KEEP_ORDER]),
        injection(
            World::Controllers,
            ControllersIgnoreConflicts,
            &[
                ROLLOUTS_KEEP_THEIR_WAVES,
                crate::invariants::ROLLOUTS_REMOVE_ON_REQUEST,
            ],
        ),
        injection(
            World::Controllers,
            SecretRestartsTwice,
            &[crate::invariants::SECRETS_RESTART_ONCE],
        ),
        injection(
            World::Controllers,
            RolloutRemovesFailedSites,
            &[crate::invariants::ROLLOUTS_REMOVE_ON_REQUEST],
        ),
        injection(
            World::Controllers,
            RolloutIgnoresPorts,
            &[crate::invariants::PORTS_HAVE_ONE_PUBLISHER],
        ),
        injection(
            World::Whole,
            UpgradeIgnoresSites,
            &[UPGRADES_KEEP_THEIR_ORDER],
        ),
        injection(
            World::Whole,
            Bug::ProjectStagesOverlap,
            &[crate::invariants::PROJECT_STAGES_KEEP_ORDER],
        ),
        injection(World::Whole, FinalPassCopiesNothing, &[ONE_CURRENT_COPY]),
        injection(World::Controllers, ControllersMissFailover, &[CONVERGENCE]),
        injection(World::Controllers, ControllersUseCalendar, &[KEYS_OVERLAP]),
        injection(
            World::Controllers,
            UpgradeIgnoresSites,
            &[UPGRADES_KEEP_THEIR_ORDER],
        ),
        injection(
            World::Controllers,
            UpgradeIgnoresMasters,
            &[UPGRADES_KEEP_THEIR_ORDER],
        ),
        injection(
            World::Controllers,
            RefusedRestartCountsAsDone,
            &[SECRETS_REACH_INSTANCES],
        ),
        injection(
            World::Controllers,
            FinalPassCopiesNothing,
            &[ONE_CURRENT_COPY],
        ),
        injection(
            World::Whole,
            Bug::SilentAgentHasNoOutput,
            &[crate::invariants::OUTPUTS_ARE_COLLECTED],
        ),
        injection(
            World::Whole,
            Bug::SilentAgentIsIdle,
            &[crate::invariants::SCALING_KEEPS_CAPACITY],
        ),
        injection(
            World::Whole,
            Bug::FailedSendCountsAsDelivered,
            &[crate::invariants::NOTIFICATIONS_ARRIVE],
        ),
        injection(
            World::Whole,
            Bug::PendingServiceNeedsNoCertificate,
            &[crate::invariants::CERTIFICATES_ARE_KEPT],
        ),
        injection(World::Whole, Machine(ShareSection), &[SNAPSHOTS_READ_BACK]),
        injection(
            World::Whole,
            Bug::SubnetGivenTwice,
            &[crate::invariants::ADDRESSES_ARE_UNIQUE],
        ),
        injection(
            World::Whole,
            Bug::KillsByWrongSubnet,
            &[crate::invariants::addressed_tasks_survive::NAME],
        ),
        injection(
            World::Whole,
            Bug::RefusedSnapshotReplacesOlder,
            &[crate::invariants::snapshots_are_retained::NAME],
        ),
        injection(
            World::Whole,
            Bug::ImageUsersIgnored,
            &[crate::invariants::used_images_stay::NAME],
        ),
        injection(
            World::Whole,
            Bug::RevokeBeforeRemoval,
            &[crate::invariants::evictions_keep_their_order::NAME],
        ),
        injection(World::Whole, Bug::FailedMembersCountAsLeft, &[CONVERGENCE]),
        injection(
            World::Whole,
            Bug::ServersetsForgetInstances,
            &[crate::invariants::serving_members_stay::NAME],
        ),
        injection(
            World::Whole,
            Machine(ForgetDirectories),
            &[crate::invariants::directories_keep_their_service::NAME],
        ),
        injection(S, Machine(ForgetVolumeIndex), &[VOLUMES_KEEP_THEIR_INDEX]),
        injection(S, Machine(ForgetOrphanIndex), &[VOLUMES_KEEP_THEIR_INDEX]),
        injection(
            S,
            Machine(IgnoreAgentChanges),
            &[ONE_SYSTEM_INSTANCE, CONVERGENCE],
        ),
        injection(S, Machine(IgnoreRecoveryHold), &[RESTORES_WAIT_AND_ADOPT]),
        injection(S, Machine(IgnoreOrphans), &[RESTORES_WAIT_AND_ADOPT]),
    ]
};

impl Bug {
    /// Its name on the command line.
    pub fn name(self) -> String {
        match self {
            Bug::Machine(defect) => format!("{defect:?}"),
            around => format!("{around:?}"),
        }
    }

    /// The bug of that name.
    pub fn named(name: &str) -> Option<Bug> {
        let bugs = INJECTIONS.iter().map(|injection| injection.bug);
        bugs.into_iter().find(|bug| bug.name() == name)
    }

    /// The part of a run's bug that is passed to a state machine.
    pub fn machine(bug: Option<Bug>) -> Bugs {
        match bug {
            Some(Bug::Machine(defect)) => Bugs::of(defect),
            Some(_) | None => Bugs::NONE,
        }
    }
}
