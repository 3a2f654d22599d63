//! The ledger module of long-running services, their instances and their deployments.
//!
//! Reconciliation runs inside apply, so every replica reacts to a change or a status update in the same way. The leader
//! matches offers to pending instances ([`Planner`]) and reports that time has passed ([`ServicesCommand::Tick`]).
//! Preemptions, metrics and the results of prefetches and verifications also arrive as commands.
//!
//! Start at [`Services::apply`] and [`Services::reconcile`]. Each group imports only from those above it:
//!
//! | Group | Contents | State |
//! | --- | --- | --- |
//! | `compat` | The rules of earlier format levels | |
//! | `definitions` | Services, versions, groups and dependencies | [`Definitions`] |
//! | `instances` | Instances, indexes, status updates and restart backoff | [`Instances`], [`Indexes`], [`Failures`] |
//! | `volumes` | Persistent volumes, writable layers and transfers | [`Volumes`] |
//! | `sites` | Disconnected sites and local overrides | [`Sites`] |
//! | `launch` | The tasks of an instance | |
//! | `scheduling` | Placement, preemption and rebalancing | |
//! | `reconcile` | Which instances to start and to stop; rolling updates | |
//! | `deployment` | Changes, gates, canaries, rollbacks and autoscaling | [`Deployments`], [`Gates`] |
//! | `recovery` | The hold and the orphans after a restore | [`Recovery`] |
//! | `outage` | The wait after many agents have disconnected together | [`Outage`] |
//!
//! A rule that spans several parts is a method of [`Services`], in the group whose job it is.

mod command;
mod compat;
mod consistency;
mod context;
mod counters;
mod definitions;
mod deployment;
mod events;
mod instances;
mod launch;
mod outage;
mod reconcile;
mod recovery;
mod row;
mod scheduling;
mod sites;
mod snapshot;
#[cfg(test)]
pub(crate) mod tests;
mod timers;
mod volumes;

use std::collections::BTreeSet;

use shoal_api::service::{Deployed, DeploymentId};
use shoal_api::{InstanceId, Instant, Role, ServiceId, ServiceRefusal, Timestamp};
use shoal_ledger::{Module, Proto, SectionId, StateHash, Table, TableNumber};

pub use command::{
    Cancel, Claim, Consequence, GroupChange, GroupWanted, Others, Scale, Seen, ServiceChange,
    ServicesCommand, Steer, Wanted,
};
pub use compat::level2;
pub(crate) use compat::supports_level;
pub use compat::texts::is_by_operator;
pub use context::{Context, Moment};
use counters::Counter;
pub use counters::Counters;
pub use definitions::Definitions;
pub use definitions::dependencies::job_named;
pub use definitions::groups::GroupPast;
pub use definitions::history::{Attribution, Revision};
pub use definitions::ports::PORTS;
pub use definitions::secret_fallback::{SecretFallback, secrets_of};
pub use deployment::autoscale::{Leaning, Measurement, Resized, ScaleRow};
use deployment::change::ChangeSet;
pub use deployment::gates::Gates;
pub use deployment::gates::adoption::Adoption;
pub use deployment::gates::prefetch::{Download, Prefetch, Prefetched, Recipient, downloads};
pub use deployment::gates::prerequisites::Prerequisites;
pub use deployment::gates::start::StartObstacle;
pub use deployment::table::Deployments;
use deployment::verify::Verifications;
pub use deployment::verify::{Defect, JudgedUpdate, Path, Verified};
pub use events::{DeploymentEvent, InstanceEvent, InstanceEventKind, MigrationEvent, Part, Turn};
pub use instances::containers::ContainerRow;
use instances::dependents::Retries;
pub use instances::failures::{AgentFailures, Failures};
pub use instances::indexes::Indexes;
use instances::indexes::partial::Scope;
pub use instances::migrate::Move;
pub use instances::table::Instances;
pub use launch::fallback::Delegation;
pub use launch::standby::Standby;
pub use launch::{INDEX_VARIABLE, build_tasks, places};
pub(crate) use launch::{choose_ports, with_ports};
pub use outage::{Outage, OutageCommand, OutagePhase};
pub use reconcile::steady::Trigger;
pub use recovery::found::{FoundVolume, FoundVolumes};
pub use recovery::orphans::Orphan;
pub use recovery::unknown::Unmanaged;
pub use recovery::{Hold, Recovery};
pub use row::{
    Action, ActionKind, Delay, DeploymentRow, Done, Failure, Fate, Former, Goal, GroupRow,
    HealthRow, InstanceRow, Pace, Placed, ServiceRow, Stage, Tries, VersionRow,
};
use row::{Due, Mark};
pub use scheduling::filter::obstacles;
pub use scheduling::forecast::{Forecast, NoPlacement};
pub use scheduling::planner::{Backlog, Planner};
pub use scheduling::preemption::{Eviction, Occupancy, RoomGiven, RoomMade, make_room};
pub use sites::Sites;
use snapshot::tables;
pub use timers::Timers;
pub use volumes::directories::{Directories, LeftDirectories};
pub use volumes::homes::HomeRow;
pub use volumes::layers::keeps_layers;
pub use volumes::named::NamedVolumes;
pub(crate) use volumes::reservations::needs as needs_with_volumes;
pub use volumes::reservations::{kept, volume_id};
pub(crate) use volumes::reserved::{is_open, on_their_terms};
pub use volumes::stopped::Stopped;
pub use volumes::trash::TrashMoves;
pub use volumes::{Volumes, transfers};

const fn section(table: u16) -> SectionId {
    SectionId {
        module: Services::NUMBER,
        table: TableNumber(table),
    }
}

/// The state of the module. A clone is cheap, because it shares all rows.
///
/// # Invariants
///
/// Each part lists its own. [`Module::check`] also verifies those that span parts:
///
/// - a pending instance has the goal's definition, or the one that is being replaced;
/// - the tenant of a home (a reservation with volumes) is an existing instance;
/// - autoscaling state, retries, indexes and layers belong to existing services;
/// - gates and verifications belong to running deployments.
///
/// Instances and homes can outlive their service.
#[derive(Clone, Debug)]
pub struct Services {
    pub definitions: Definitions,
    pub instances: Instances,
    pub volumes: Volumes,
    pub indexes: Indexes,
    pub recovery: Recovery,
    pub deployments: Deployments,
    pub gates: Gates,
    pub sites: Sites,
    pub failures: Failures,
    pub counters: Counters,
    pub timers: Timers,
    scales: Table<u64, ScaleRow>,
    verifications: Verifications,
    retries: Retries,
    /// The services that [`Trigger::Progress`] need not reconcile.
    steady: Table<u64, Mark>,
    outage: Table<(), Proto<Outage>>,
}

impl Default for Services {
    fn default() -> Services {
        Services {
            definitions: Definitions::default(),
            instances: Instances::default(),
            volumes: Volumes::default(),
            indexes: Indexes::default(),
            recovery: Recovery::default(),
            deployments: Deployments::default(),
            gates: Gates::default(),
            sites: Sites::default(),
            failures: Failures::default(),
            counters: Counters::default(),
            timers: Timers::default(),
            scales: Table::new(section(11)),
            verifications: Table::new(section(70)),
            retries: Table::new(section(73)),
            steady: Table::new(section(54)),
            outage: Table::new(section(91)),
        }
    }
}

tables!(
    Services: scales = 11, steady = 54, verifications = 70, retries = 73, outage = 91; definitions,
    instances, volumes, indexes, recovery, deployments, gates, sites, failures, counters, timers
);

impl Services {
    /// The service of an instance. `None` once the service is removed.
    pub fn service_of(&self, instance: InstanceId) -> Option<(&ServiceId, &ServiceRow)> {
        self.lookup(instance.service)
    }

    /// The service with that number.
    pub fn numbered(&self, service: u64) -> Option<&ServiceRow> {
        Some(self.lookup(service)?.1)
    }

    pub fn instance(&self, id: InstanceId) -> Option<&InstanceRow> {
        self.instances.get(&id)
    }

    pub fn deployment(&self, id: DeploymentId) -> Option<&DeploymentRow> {
        self.deployments.get(&id.0)
    }

    /// Whether a pending instance is ready for placement.
    pub fn wants_offers(&self, now: Instant) -> bool {
        self.waiting(now).next().is_some()
    }

    /// The services with pending instances that are ready for placement.
    pub fn waiting(&self, now: Instant) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
        let all = self.instances.pending_services();
        let all = all.filter_map(|service| self.lookup(service));
        all.filter(move |(_, row)| row.delay.until <= now || self.sites.launches_early(row))
    }

    /// The roles of the instances that are ready for placement. Empty if no service has ever had a role.
    pub fn roles_waiting(&self, now: Instant) -> BTreeSet<Role> {
        if self.counters.get(Counter::Roles) == 0 {
            return BTreeSet::new();
        }
        let waiting = self.pending_definitions(now);
        waiting
            .map(|(_, _, definition)| definition.spec.holding.role.clone())
            .collect()
    }

    /// Applies a command.
    ///
    /// # Errors
    /// [`ServiceRefusal`]; nothing changed.
    pub fn apply(
        &mut self,
        now: Context<'_>,
        command: ServicesCommand,
        out: &mut Vec<Consequence>,
    ) -> Result<Option<Deployed>, ServiceRefusal> {
        match command {
            ServicesCommand::Change {
                changes,
                groups,
                others,
            } => {
                let set = ChangeSet::new(changes, groups, others);
                return self.change(now, set, out).map(Some);
            }
            ServicesCommand::ChangeIndexes {
                change,
                others,
                indexes,
            } => {
                let mut order = ChangeSet::new(vec![change], Vec::new(), others);
                order.scope = Scope::Only(indexes);
                return self.change(now, order, out).map(Some);
            }
            ServicesCommand::SyncAgents(services) => self.sync_all_agents(services, now, out),
            ServicesCommand::SetDark(services) => {
                for (service, is_dark) in services {
                    self.set_dark(service, is_dark, now, out);
                }
            }
            ServicesCommand::Cancel { deployment, how } => {
                return self.cancel(now, deployment, how, out);
            }
            ServicesCommand::Steer { deployment, how } => self.steer(now, deployment, how, out)?,
            ServicesCommand::Resize(sizes) => self.resize(sizes, now, out),
            ServicesCommand::Kill { instances, scale } => {
                return Ok(self.kill(now, &instances, scale, out));
            }
            ServicesCommand::EndDelay(service) => {
                let ended = self.definitions.update(&service, |row| {
                    row.delay = Delay::default();
                    row.number
                });
                let number = ended.ok_or(ServiceRefusal::NotFound(service))?;
                self.clear_index_delays(number, now.time);
            }
            ServicesCommand::VolumeTrashed { agent, volume } => {
                self.volumes.trash.confirm(agent, volume)
            }
            ServicesCommand::VolumeWritten { .. } => {} // It needs the tasks, so the master applies it.
            ServicesCommand::Prefetched(result) => self.prefetched(result.0, now, out),
            ServicesCommand::RemoveVolume(name) => self.volumes.remove_named(&name)?,
            ServicesCommand::DiscardStopped(id) => self.discard_stopped(&id, now.level, out)?,
            ServicesCommand::AdoptVolumes(_) => {
                let why = "volumes cannot be adopted in a batch";
                return Err(ServiceRefusal::Volume(why.into()));
            }
            ServicesCommand::Transfer(it) => self.apply_transfer(it.0, now, out)?,
            ServicesCommand::AdoptGenerations(it) => self.adopt_generations(it.0, now, out),
            ServicesCommand::Override(it) => self.merge_override(&it.0, now, out),
            ServicesCommand::ExpectOverride(id, revision) => self.check_override(id, revision)?,
            ServicesCommand::Attribute(it) => self.definitions.attribute(&it.0),
            ServicesCommand::Verified(it) => self.verified(it.0, now, out),
            ServicesCommand::Outage(it) => self.apply_outage(&it, *now),
            ServicesCommand::Tick => self.tick(now, out),
            ServicesCommand::Measured(all) => self.autoscale(all, now, out),
            ServicesCommand::MakeRoom(eviction) => self.evict(eviction, now, out),
        }
        Ok(None)
    }

    fn tick(&mut self, now: Context<'_>, out: &mut Vec<Consequence>) {
        while let Some(due) = self.timers.pop(now.time) {
            match due {
                Due::Service(number) => self.reconcile(number, now, out),
                Due::Deployment(number) => self.deployments.unlist(number),
                Due::Hold => {
                    self.recovery.end_grace(now.time);
                    self.release_hold(now, out);
                }
                Due::Home(home) => self.volumes.wipe_home(home, out),
            }
        }
    }

    pub fn homes_of(&self, service: u64) -> impl Iterator<Item = (InstanceId, &HomeRow)> {
        self.volumes.homes_of(service)
    }

    pub fn service(&self, id: &ServiceId) -> Option<&ServiceRow> {
        self.definitions.service(id)
    }

    /// All services, ordered by path.
    pub fn services(&self) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
        self.definitions.services()
    }

    /// The path and the row of the service with this number.
    fn lookup(&self, service: u64) -> Option<(&ServiceId, &ServiceRow)> {
        self.definitions.lookup(service)
    }

    /// The retained versions of a service, oldest first.
    pub fn versions(&self, id: &ServiceId) -> impl Iterator<Item = (Timestamp, &VersionRow)> {
        self.definitions.versions(id)
    }

    /// A hash that changes whenever a service is added, changed or removed.
    pub fn definitions_hash(&self) -> StateHash {
        self.definitions.hash()
    }

    /// The instances of a service, oldest first.
    pub fn instances_of(&self, service: u64) -> impl Iterator<Item = (InstanceId, &InstanceRow)> {
        self.instances.of_service(service)
    }

    /// The index of an instance. `None` at format level 1.
    pub fn index_of(&self, instance: InstanceId) -> Option<u32> {
        self.instances.index_of(instance)
    }

    /// The deployments that are running or have just succeeded, oldest first.
    pub fn deployments(&self) -> impl Iterator<Item = (DeploymentId, &DeploymentRow)> {
        self.deployments.listed()
    }

    /// The hold, while it lasts.
    pub fn hold(&self) -> Option<Hold> {
        self.recovery.hold()
    }
}
