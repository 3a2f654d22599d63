//! The invariants, one per file, each with its source. A world reports [`Fact`]s. Each invariant
//! keeps the state that it needs, and reports its own violations.

mod acknowledged_is_durable;
pub(crate) mod addressed_tasks_survive;
mod addresses_are_unique;
mod applied_once;
mod certificates_are_kept;
mod convergence;
mod dark_sites_are_spared;
mod delivery_is_kept;
pub mod directories_keep_their_service;
mod drains_keep_minimum;
mod equal_hashes;
pub(crate) mod evictions_keep_their_order;
mod exclusive_runs_once;
mod given_up_jobs_rest;
mod heals_cause_no_outage;
mod histories_merge;
mod indexes_are_dense;
mod instances_stay;
mod keys_overlap;
mod losses_are_noticed;
mod majorities_run_exclusive;
mod named_volumes_are_shared;
mod no_failed_assertion;
mod no_overcommit;
mod no_stale_command;
mod no_task_twice;
mod no_time_early;
mod notifications_arrive;
mod offers_conserve;
mod offers_disjoint;
mod offers_have_owners;
mod one_current_copy;
mod one_end;
mod one_leader;
mod one_lock_holder;
mod one_system_instance;
mod outputs_are_collected;
mod overrides_hold;
mod past_times_stay_past;
mod picture;
mod ports_have_one_publisher;
mod processes_are_delegated;
mod project_stages_keep_order;
mod quiet_sites_are_covered;
mod reads_are_current;
mod reconciliations_are_current;
mod reports_are_durable;
mod rescinds_are_told;
mod restores_wait_and_adopt;
mod rollouts_keep_their_waves;
mod rollouts_remove_on_request;
mod scaling_keeps_capacity;
mod secrets_reach_instances;
mod secrets_restart_once;
pub(crate) mod serving_members_stay;
mod sessions_keep_order;
mod site_jobs_keep_firing;
mod site_times_run_once;
mod site_volumes_have_one_history;
mod sites_heal;
pub(crate) mod snapshots_are_retained;
mod snapshots_read_back;
mod standbys_start_when_needed;
mod standbys_stay_while_needed;
mod started_runs_are_recorded;
mod takeovers_are_prompt;
mod tasks_have_owners;
mod the_living_are_not_failed;
mod times_are_told;
mod times_run_once;
mod unreplaced_instances_stay;
mod updates_are_kept;
mod updates_are_orderly;
mod upgrades_keep_their_order;
pub(crate) mod used_images_stay;
mod volumes_have_one_user;
mod volumes_keep_their_index;
mod votes_are_kept;
mod writes_are_linearizable;

pub(crate) use addresses_are_unique::NAME as ADDRESSES_ARE_UNIQUE;
use std::fmt;

use shoal_api::call::ReconcileTask;
use shoal_api::job::JobRunId;
use shoal_api::local::LocalRun;
use shoal_api::notice::TaskStatus;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, AgentInfo, Fence, FrameworkId, Index, InstanceId, Instant, NodeId, OfferId, RaftId,
    Resources, TaskKey, Term, Timestamp,
};
use shoal_builtin::jobs::{EndedRow, JobWrite};
use shoal_ledger::StateHash;
use shoal_master::State;

use crate::cluster::controllers::upgrades::Groups;
use crate::report::Violation;

pub use acknowledged_is_durable::NAME as ACKNOWLEDGED_IS_DURABLE;
pub use applied_once::NAME as APPLIED_ONCE;
pub(crate) use certificates_are_kept::NAME as CERTIFICATES_ARE_KEPT;
pub use convergence::NAME as CONVERGENCE;
pub use dark_sites_are_spared::NAME as DARK_SITES_ARE_SPARED;
pub use delivery_is_kept::NAME as DELIVERY_IS_KEPT;
pub use drains_keep_minimum::NAME as DRAINS_KEEP_MINIMUM;
pub use equal_hashes::NAME as EQUAL_HASHES;
pub use exclusive_runs_once::NAME as EXCLUSIVE_RUNS_ONCE;
pub use given_up_jobs_rest::NAME as GIVEN_UP_JOBS_REST;
pub use heals_cause_no_outage::NAME as HEALS_CAUSE_NO_OUTAGE;
pub use histories_merge::NAME as HISTORIES_MERGE;
pub use instances_stay::NAME as INSTANCES_STAY;
pub use keys_overlap::NAME as KEYS_OVERLAP;
pub use losses_are_noticed::NAME as LOSSES_ARE_NOTICED;
pub use majorities_run_exclusive::NAME as MAJORITIES_RUN_EXCLUSIVE;
pub use no_failed_assertion::NAME as NO_FAILED_ASSERTION;
pub use no_overcommit::NAME as NO_OVERCOMMIT;
pub use no_stale_command::NAME as NO_STALE_COMMAND;
pub use no_task_twice::NAME as NO_TASK_TWICE;
pub use no_time_early::NAME as NO_TIME_EARLY;
pub(crate) use notifications_arrive::NAME as NOTIFICATIONS_ARRIVE;
pub use offers_conserve::NAME as OFFERS_CONSERVE;
pub use offers_disjoint::NAME as OFFERS_DISJOINT;
pub use offers_have_owners::NAME as OFFERS_HAVE_OWNERS;
pub use one_current_copy::{Access, NAME as ONE_CURRENT_COPY};
pub use one_end::NAME as ONE_END;
pub use one_leader::NAME as ONE_LEADER;
pub use one_lock_holder::NAME as ONE_LOCK_HOLDER;
pub use one_system_instance::NAME as ONE_SYSTEM_INSTANCE;
pub(crate) use outputs_are_collected::NAME as OUTPUTS_ARE_COLLECTED;
pub use overrides_hold::{NAME as OVERRIDES_HOLD, OverriddenProcess};
pub use past_times_stay_past::NAME as PAST_TIMES_STAY_PAST;
pub use picture::{JobPicture, MemberPicture, ServicePicture, SiteEvent, SitePicture, TaskPicture};
pub use ports_have_one_publisher::NAME as PORTS_HAVE_ONE_PUBLISHER;
pub use processes_are_delegated::NAME as PROCESSES_ARE_DELEGATED;
pub use project_stages_keep_order::NAME as PROJECT_STAGES_KEEP_ORDER;
pub use quiet_sites_are_covered::NAME as QUIET_SITES_ARE_COVERED;
pub use reads_are_current::NAME as READS_ARE_CURRENT;
pub use reconciliations_are_current::NAME as RECONCILIATIONS_ARE_CURRENT;
pub use reports_are_durable::NAME as REPORTS_ARE_DURABLE;
pub use rescinds_are_told::NAME as RESCINDS_ARE_TOLD;
pub use restores_wait_and_adopt::NAME as RESTORES_WAIT_AND_ADOPT;
pub use rollouts_keep_their_waves::NAME as ROLLOUTS_KEEP_THEIR_WAVES;
pub use rollouts_remove_on_request::NAME as ROLLOUTS_REMOVE_ON_REQUEST;
pub(crate) use scaling_keeps_capacity::NAME as SCALING_KEEPS_CAPACITY;
pub use secrets_reach_instances::NAME as SECRETS_REACH_INSTANCES;
pub use secrets_restart_once::NAME as SECRETS_RESTART_ONCE;
pub use sessions_keep_order::NAME as SESSIONS_KEEP_ORDER;
pub use site_jobs_keep_firing::NAME as SITE_JOBS_KEEP_FIRING;
pub use site_times_run_once::NAME as SITE_TIMES_RUN_ONCE;
pub use site_volumes_have_one_history::NAME as SITE_VOLUMES_HAVE_ONE_HISTORY;
pub use sites_heal::NAME as SITES_HEAL;
pub use snapshots_read_back::NAME as SNAPSHOTS_READ_BACK;
pub use standbys_start_when_needed::NAME as STANDBYS_START_WHEN_NEEDED;
pub use standbys_stay_while_needed::NAME as STANDBYS_STAY_WHILE_NEEDED;
pub use started_runs_are_recorded::NAME as STARTED_RUNS_ARE_RECORDED;
pub use takeovers_are_prompt::NAME as TAKEOVERS_ARE_PROMPT;
pub use tasks_have_owners::NAME as TASKS_HAVE_OWNERS;
pub use the_living_are_not_failed::NAME as THE_LIVING_ARE_NOT_FAILED;
pub use times_are_told::NAME as TIMES_ARE_TOLD;
pub use times_run_once::NAME as TIMES_RUN_ONCE;
pub use unreplaced_instances_stay::NAME as UNREPLACED_INSTANCES_STAY;
pub use updates_are_kept::NAME as UPDATES_ARE_KEPT;
pub use updates_are_orderly::NAME as UPDATES_ARE_ORDERLY;
pub use upgrades_keep_their_order::NAME as UPGRADES_KEEP_THEIR_ORDER;
pub use volumes_have_one_user::NAME as VOLUMES_HAVE_ONE_USER;
pub use volumes_keep_their_index::NAME as VOLUMES_KEEP_THEIR_INDEX;
pub use votes_are_kept::NAME as VOTES_ARE_KEPT;
pub use writes_are_linearizable::NAME as WRITES_ARE_LINEARIZABLE;

/// Identifies a run of a job that an agent schedules itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Firing {
    /// The job's number.
    pub job: u64,
    /// The agent that runs it.
    pub agent: AgentId,
    /// Its scheduled time.
    pub due: Timestamp,
    /// The attempt, starting at 0.
    pub attempt: u32,
}

impl Firing {
    /// The run of an assignment, if it is such a run.
    pub fn of(assignment: &Assignment) -> Option<Firing> {
        let run = assignment.spec.local_run()?;
        Some(Firing {
            job: JobRunId::parse(run.pin.task.as_str())?.job,
            agent: assignment.agent,
            due: run.due,
            attempt: run.attempt,
        })
    }

    /// The run of a history row, if it is such a run.
    pub fn told(id: JobRunId, row: &EndedRow) -> Option<Firing> {
        row.local?.task?;
        Some(Firing {
            job: id.job,
            agent: row.taker()?,
            due: row.due,
            attempt: row.attempt,
        })
    }
}

impl fmt::Display for Firing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Firing {
            job,
            agent,
            due,
            attempt,
        } = self;
        write!(
            f,
            "attempt {attempt} of job {job} for {due} on agent {agent}"
        )
    }
}

/// An observation in a world that invariants can check.
#[derive(Clone, Debug)]
pub enum Fact<'a> {
    /// A replica claims to be the leader.
    Leads {
        /// The replica.
        replica: RaftId,
        /// Its term.
        term: Term,
    },
    /// A replica sends its term, and possibly its vote, to another replica.
    Says {
        /// The sender.
        replica: RaftId,
        /// Its term.
        term: Term,
        /// Its vote.
        vote: Option<RaftId>,
    },
    /// A replica's state at an index.
    Applied {
        /// The replica.
        replica: RaftId,
        /// The last entry applied.
        index: Index,
        /// The hash of its state.
        hash: StateHash,
    },
    /// A client's write of a counter was acknowledged.
    Counted {
        /// The counter. Each has one writer.
        key: u64,
        /// The number of the write, starting at 1.
        write: u64,
        /// The counter's value in the acknowledgement.
        value: u64,
    },
    /// A client asked for a counter and was answered.
    Read {
        /// The counter.
        key: u64,
        /// The last write that was acknowledged before the read started.
        acknowledged: u64,
        /// The value read.
        value: u64,
    },
    /// A replica's value of a counter, after the faults and the time to converge.
    Settled {
        /// The replica.
        replica: RaftId,
        /// The counter.
        key: u64,
        /// Its value.
        value: u64,
    },
    /// Virtual time has reached this instant.
    Time(Instant),
    /// This many ZooKeeper clients believe that they hold the lock.
    LockHolders(usize),
    /// A session has read a node that only it writes.
    SessionRead {
        /// What it wrote last before the read.
        written: i64,
        /// What it read.
        read: Option<i64>,
    },
    /// A write, or a read after `sync`, has returned the version of a node that all clients write.
    SharedVersion {
        /// The lowest version that linearizability allows.
        least: i32,
        /// The returned one.
        version: i32,
    },
    /// Something has not converged in time after the faults.
    Unsettled(String),
    /// A state machine panicked on an impossible state.
    Panicked(String),
    /// After the faults, an agent's death was not detected in time.
    Unnoticed(String),
    /// A responsive member was declared dead.
    DeclaredDead(String),
    /// A framework's stream stays open without a rescind for an offer that no longer exists.
    Unrescinded(String),
    /// A framework asks for the state of tasks.
    Reconciles {
        /// The framework.
        framework: &'a FrameworkId,
        /// The tasks.
        tasks: &'a [ReconcileTask],
    },
    /// A framework asks to kill a task.
    Kills {
        /// The framework.
        framework: &'a FrameworkId,
        /// The task's id.
        task: &'a str,
    },
    /// A master confirmed a call, but its ledger does not have it.
    NotDone(String),
    /// The masters that Raft has removed. The next [`Fact::Ledger`] may still have their rows.
    MastersRemoved(&'a [RaftId]),
    /// The newest ledger, as the first replica had it.
    Ledger {
        /// The last entry applied.
        index: Index,
        /// The ledger's state.
        state: &'a State,
    },
    /// A snapshot of the newest ledger was written.
    Snapshot {
        /// The ledger.
        state: &'a State,
        /// The snapshot.
        chunks: &'a [bytes::Bytes],
    },
    /// All masters were replaced by new ones that start from this backup.
    Restored(&'a State),
    /// This run started before its time, because a clock had jumped. It may run again.
    FiredEarly(Firing),
    /// After the faults, services have had the time to converge.
    Converged {
        /// The newest ledger.
        state: &'a State,
        /// The agents, as they are configured.
        agents: &'a [&'a AgentInfo],
    },
    /// A confirmed accept used these offers.
    Used {
        /// The offers.
        offers: &'a [OfferId],
    },
    /// A process was started.
    Started {
        /// The agent's node.
        node: NodeId,
        /// The process's task.
        task: &'a TaskKey,
        /// Whether the task asks to be restarted while no master learns of its exit.
        restarts: bool,
        /// The resources of each process on the agent, including this one.
        held: &'a [&'a Resources],
        /// The agent's total resources.
        total: &'a Resources,
    },
    /// The leader asks to kill a task because of its private address.
    KillsForAddress(&'a shoal_api::TaskId),
    /// An agent deletes the data of a snapshot of volumes.
    SnapshotDeleted {
        /// The newest ledger.
        state: &'a State,
        /// The snapshot.
        id: &'a str,
        /// How many later snapshots of its volumes are stored.
        newer: usize,
        /// The service's `snapshots.keep`.
        keep: usize,
    },
    /// The leader tells an agent to delete loaded images.
    RetainsImages {
        /// The newest ledger before and after the leader's read.
        states: [&'a State; 2],
        /// The agent.
        agent: AgentId,
        /// The images that it keeps.
        ids: &'a std::collections::BTreeSet<String>,
    },
    /// The controller of evictions makes a request.
    Evicts {
        /// All evictions, once the request is applied.
        evictions: &'a [(NodeId, shoal_controllers::evictions::Stage)],
        /// The voters.
        quorum: &'a [NodeId],
        /// The master or agent that the request removes.
        removed: Option<NodeId>,
    },
    /// An agent accesses its copy of a volume.
    Volume(NodeId, &'a shoal_api::Volume, Access),
    /// An agent accesses a volume of a site's database. Moving diverged data to the trash does not
    /// count.
    SiteVolume(NodeId, &'a shoal_api::Volume, Access),
    /// The leader asks for the output of a run, at this true time.
    OutputRequested(JobRunId, Instant),
    /// The named channel receives a notification.
    Notified(shoal_controllers::notifications::Key, &'a str),
    /// A process exited.
    Stopped {
        /// The process's task.
        task: &'a TaskKey,
    },
    /// An agent persists its claim on a scheduled time of a job that it schedules itself.
    Takes {
        /// The run, and the task through which the agent holds the job.
        run: &'a LocalRun,
        /// The latest time that the agent's clock may legitimately show.
        at: Timestamp,
    },
    /// A process was started for a scheduled time that its agent has claimed.
    Fired(Firing),
    /// A master is asked to create or edit a job.
    JobWritten(&'a JobWrite),
    /// An operator orders instances of services to be killed.
    Unwanted {
        /// The instances.
        instances: &'a [InstanceId],
    },
    /// An agent has persisted that a task must be killed.
    Doomed {
        /// The task.
        task: &'a TaskKey,
    },
    /// After the faults, agents have stopped running local jobs and have reported all runs.
    AllTold,
    /// A local job that was unchanged since its creation had this scheduled time. It is reported
    /// after [`Fact::AllTold`].
    Due {
        /// The job's number.
        job: u64,
        /// The agent.
        agent: AgentId,
        /// The scheduled time.
        at: Timestamp,
        /// Whether the agent was free of faults, and so had to start the run unless another was in
        /// progress.
        is_sure: bool,
    },
    /// An agent obeyed a command, or opened a session.
    Obeyed {
        /// The agent's node.
        node: NodeId,
        /// The command's fence.
        fence: Fence,
    },
    /// An agent lost its disk, including its fence. The node is a new agent.
    Forgot {
        /// The node.
        node: NodeId,
    },
    /// A master commands an agent.
    Commanded {
        /// The master's node.
        master: NodeId,
        /// The agent's node.
        node: NodeId,
        /// The command's fence.
        fence: Fence,
    },
    /// A master sends an agent the confirmation that the ledger has an update.
    Confirmed {
        /// The agent's node.
        node: NodeId,
        /// The update's task.
        task: &'a TaskKey,
        /// The confirmation covers all updates up to this sequence number.
        sequence: u64,
        /// The highest sequence number in the newest ledger. `None` if the task no longer has a
        /// row.
        recorded: Option<u64>,
    },
    /// An agent sends an update to a master.
    Reported {
        /// The agent's node.
        node: NodeId,
        /// The update's task.
        task: &'a TaskKey,
        /// The update's sequence number.
        sequence: u64,
        /// Whether the agent's disk has reported it as durable.
        written: bool,
    },
    /// The true state of a site, and what has just happened in it.
    Site(&'a SitePicture, SiteEvent<'a>),
    /// A process runs on a member that has heard of a local command.
    Overridden(OverriddenProcess<'a>),
    /// A process of an exclusive service has started, and these tasks of the service have one.
    Exclusive(&'a [&'a shoal_api::task::Assignment]),
    /// A framework receives a task's status.
    Told {
        /// The framework.
        framework: &'a FrameworkId,
        /// The status.
        status: &'a TaskStatus,
    },
}

/// A property that must hold in every run.
pub trait Invariant: std::fmt::Debug {
    /// The invariant's name in reports.
    fn name(&self) -> &'static str;

    /// Processes a fact.
    ///
    /// # Errors
    /// A description of the violation.
    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String>;
}

/// A set of invariants that are checked together.
#[derive(Debug)]
pub struct Watch {
    invariants: Vec<Box<dyn Invariant>>,
    violation: Option<Violation>,
}

impl Watch {
    /// The invariants of the quorum and of a ledger.
    pub fn of_replicas() -> Watch {
        Watch {
            invariants: vec![
                Box::new(no_failed_assertion::NoFailedAssertion),
                Box::new(one_leader::OneLeader::default()),
                Box::new(votes_are_kept::VotesAreKept::default()),
                Box::new(equal_hashes::EqualHashes::default()),
                Box::new(applied_once::AppliedOnce),
                Box::new(acknowledged_is_durable::AcknowledgedIsDurable::default()),
                Box::new(reads_are_current::ReadsAreCurrent),
                Box::new(convergence::Convergence),
            ],
            violation: None,
        }
    }

    /// The invariants of the coordination store, and those of the quorum.
    pub fn of_kv() -> Watch {
        let mut watch = Watch::of_replicas();
        watch
            .invariants
            .push(Box::new(one_lock_holder::OneLockHolder));
        watch
            .invariants
            .push(Box::new(sessions_keep_order::SessionsKeepOrder));
        watch
            .invariants
            .push(Box::new(writes_are_linearizable::WritesAreLinearizable));
        watch
    }

    /// The invariants of the leader's controllers, and those of the quorum.
    pub fn of_controllers() -> Watch {
        let mut watch = Watch::of_replicas();
        watch.invariants.push(Box::new(
            volumes_keep_their_index::VolumesKeepTheirIndex::default(),
        ));
        watch.with_controllers(Groups::Pairs)
    }

    fn with_controllers(mut self, groups: Groups) -> Watch {
        let own: [Box<dyn Invariant>; 8] = [
            Box::new(upgrades_keep_their_order::UpgradesKeepTheirOrder::new(
                groups,
            )),
            Box::new(one_current_copy::OneCurrentCopy::default()),
            Box::new(ports_have_one_publisher::PortsHaveOnePublisher),
            Box::new(rollouts_remove_on_request::RolloutsRemoveOnRequest::default()),
            Box::new(secrets_restart_once::SecretsRestartOnce::default()),
            Box::new(keys_overlap::KeysOverlap::default()),
            Box::new(secrets_reach_instances::SecretsReachInstances::default()),
            Box::new(rollouts_keep_their_waves::RolloutsKeepTheirWaves::default()),
        ];
        self.invariants.extend(own);
        self
    }

    /// The invariants of a whole cluster.
    pub fn of_cluster() -> Watch {
        Watch {
            invariants: vec![
                Box::new(no_failed_assertion::NoFailedAssertion),
                Box::new(one_leader::OneLeader::default()),
                Box::new(votes_are_kept::VotesAreKept::default()),
                Box::new(equal_hashes::EqualHashes::default()),
                Box::new(offers_have_owners::OffersHaveOwners),
                Box::new(tasks_have_owners::TasksHaveOwners),
                Box::new(rescinds_are_told::RescindsAreTold),
                Box::new(reconciliations_are_current::ReconciliationsAreCurrent::default()),
                Box::new(the_living_are_not_failed::TheLivingAreNotFailed),
                Box::new(losses_are_noticed::LossesAreNoticed),
                Box::new(offers_conserve::OffersConserve),
                Box::new(offers_disjoint::OffersDisjoint::default()),
                Box::new(acknowledged_is_durable::AcknowledgedIsDurable::default()),
                Box::new(applied_once::AppliedOnce),
                Box::new(no_task_twice::NoTaskTwice::default()),
                Box::new(no_overcommit::NoOvercommit),
                Box::new(one_end::OneEnd::default()),
                Box::new(updates_are_kept::UpdatesAreKept),
                Box::new(reports_are_durable::ReportsAreDurable),
                Box::new(no_stale_command::NoStaleCommand::default()),
                Box::new(instances_stay::InstancesStay::default()),
                Box::new(drains_keep_minimum::DrainsKeepMinimum::default()),
                Box::new(updates_are_orderly::UpdatesAreOrderly::default()),
                Box::new(unreplaced_instances_stay::UnreplacedInstancesStay::default()),
                Box::new(volumes_have_one_user::VolumesHaveOneUser),
                Box::new(volumes_keep_their_index::VolumesKeepTheirIndex::default()),
                Box::new(times_run_once::TimesRunOnce::default()),
                Box::new(no_time_early::NoTimeEarly),
                Box::new(past_times_stay_past::PastTimesStayPast::default()),
                Box::new(delivery_is_kept::DeliveryIsKept::default()),
                Box::new(started_runs_are_recorded::StartedRunsAreRecorded::default()),
                Box::new(given_up_jobs_rest::GivenUpJobsRest::default()),
                Box::new(histories_merge::HistoriesMerge::default()),
                Box::new(times_are_told::TimesAreTold::default()),
                Box::new(convergence::Convergence),
            ],
            violation: None,
        }
    }

    /// The invariants of a cluster that runs only services, and that is restored from backups.
    pub fn of_services() -> Watch {
        let mut watch = Watch::of_cluster();
        let own: [Box<dyn Invariant>; 2] = [
            Box::new(one_system_instance::OneSystemInstance::default()),
            Box::new(restores_wait_and_adopt::RestoresWaitAndAdopt::default()),
        ];
        watch.invariants.extend(own);
        watch
    }

    /// The invariants that hold for every combination of features and faults.
    pub fn of_whole() -> Watch {
        let mut watch = Watch::of_services().with_controllers(Groups::Sites);
        let own: [Box<dyn Invariant>; 11] = [
            Box::new(exclusive_runs_once::ExclusiveRunsOnce),
            Box::new(indexes_are_dense::IndexesAreDense),
            Box::new(directories_keep_their_service::DirectoriesKeepTheirService::default()),
            Box::new(addresses_are_unique::AddressesAreUnique::default()),
            Box::new(snapshots_read_back::SnapshotsReadBack),
            Box::new(named_volumes_are_shared::NamedVolumesAreShared),
            Box::new(one_lock_holder::OneLockHolder),
            Box::new(sessions_keep_order::SessionsKeepOrder),
            Box::new(writes_are_linearizable::WritesAreLinearizable),
            Box::new(dark_sites_are_spared::DarkSitesAreSpared::default()),
            Box::new(processes_are_delegated::ProcessesAreDelegated::default()),
        ];
        watch.invariants.extend(own);
        watch.invariants.push(Box::new(
            outputs_are_collected::OutputsAreCollected::default(),
        ));
        watch
            .invariants
            .push(Box::new(scaling_keeps_capacity::ScalingKeepsCapacity));
        watch.invariants.push(Box::new(
            notifications_arrive::NotificationsArrive::default(),
        ));
        watch.invariants.push(Box::new(
            certificates_are_kept::CertificatesAreKept::default(),
        ));
        let deletions: [Box<dyn Invariant>; 6] = [
            Box::new(project_stages_keep_order::ProjectStagesKeepOrder::default()),
            Box::new(addressed_tasks_survive::AddressedTasksSurvive::default()),
            Box::new(snapshots_are_retained::SnapshotsAreRetained),
            Box::new(used_images_stay::UsedImagesStay::default()),
            Box::new(evictions_keep_their_order::EvictionsKeepTheirOrder),
            Box::new(serving_members_stay::ServingMembersStay::default()),
        ];
        watch.invariants.extend(deletions);
        watch
    }

    /// The invariants of sites, and those of a cluster that concern their tasks.
    pub fn of_sites() -> Watch {
        let mut watch = Watch::of_replicas();
        let own: [Box<dyn Invariant>; 18] = [
            Box::new(overrides_hold::OverridesHold),
            Box::new(offers_conserve::OffersConserve),
            Box::new(tasks_have_owners::TasksHaveOwners),
            Box::new(no_task_twice::NoTaskTwice::default()),
            Box::new(no_overcommit::NoOvercommit),
            Box::new(reports_are_durable::ReportsAreDurable),
            Box::new(times_run_once::TimesRunOnce::default()),
            Box::new(histories_merge::HistoriesMerge::default()),
            Box::new(dark_sites_are_spared::DarkSitesAreSpared::default()),
            Box::new(heals_cause_no_outage::HealsCauseNoOutage),
            Box::new(processes_are_delegated::ProcessesAreDelegated::default()),
            Box::new(quiet_sites_are_covered::QuietSitesAreCovered),
            Box::new(site_jobs_keep_firing::SiteJobsKeepFiring::default()),
            Box::new(site_times_run_once::SiteTimesRunOnce::default()),
            Box::new(standbys_start_when_needed::StandbysStartWhenNeeded::default()),
            Box::new(standbys_stay_while_needed::StandbysStayWhileNeeded::default()),
            Box::new(takeovers_are_prompt::TakeoversArePrompt::default()),
            Box::new(sites_heal::SitesHeal::default()),
        ];
        watch.invariants.extend(own);
        watch
    }

    /// The invariants of sites with exclusive services.
    pub fn of_exclusive() -> Watch {
        let mut watch = Watch::of_replicas();
        let own: [Box<dyn Invariant>; 8] = [
            Box::new(site_volumes_have_one_history::SiteVolumesHaveOneHistory::default()),
            Box::new(offers_conserve::OffersConserve),
            Box::new(tasks_have_owners::TasksHaveOwners),
            Box::new(no_task_twice::NoTaskTwice::default()),
            Box::new(no_overcommit::NoOvercommit),
            Box::new(reports_are_durable::ReportsAreDurable),
            Box::new(exclusive_runs_once::ExclusiveRunsOnce),
            Box::new(majorities_run_exclusive::MajoritiesRunExclusive::default()),
        ];
        watch.invariants.extend(own);
        watch
    }

    /// Resets the invariants that remember the ledger's history, which a restore cuts off. Those that remember
    /// processes and volumes hold across it.
    pub fn forget_ledger(&mut self) {
        let kept = [
            KEYS_OVERLAP,
            ONE_CURRENT_COPY,
            ROLLOUTS_KEEP_THEIR_WAVES,
            NO_TASK_TWICE,
            INSTANCES_STAY,
            VOLUMES_KEEP_THEIR_INDEX,
            ONE_SYSTEM_INSTANCE,
            histories_merge::NAME,
            processes_are_delegated::NAME,
            times_run_once::NAME,
        ];
        // `zip` is safe: the invariants of every world with restores are a prefix of this list.
        let fresh = Watch::of_whole().invariants;
        for (invariant, fresh) in self.invariants.iter_mut().zip(fresh) {
            if !kept.contains(&invariant.name()) {
                *invariant = fresh;
            }
        }
    }

    /// Passes a fact to all invariants.
    pub fn tell(&mut self, at: Instant, fact: &Fact<'_>) {
        if self.violation.is_some() {
            return;
        }
        for invariant in &mut self.invariants {
            if let Err(detail) = invariant.see(fact) {
                self.violation = Some(Violation {
                    at,
                    invariant: invariant.name(),
                    detail,
                });
                return;
            }
        }
    }

    /// The first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }
}
