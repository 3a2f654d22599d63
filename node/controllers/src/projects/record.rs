//! The ledger record of a project operation.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::service::{Deployed, DeploymentId};
use shoal_api::{Instant, ServiceId, Timestamp};
use shoal_builtin::Services;
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::View;
use shoal_master::batch::Step;
use shoal_spec::operations::{Action, Kind, State, Verb};

/// An operation that has more than one stage, or a stage that the leader performs itself.
///
/// # Invariants
/// - the started stages precede the others;
/// - an operation that has ended never runs again, and holds no definitions, secrets or files.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Operation {
    /// The revision of the records that created it.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The absolute path of the project.
    #[prost(string, tag = "2")]
    pub project: String,
    /// A [`Verb`].
    #[prost(enumeration = "Verb", tag = "3")]
    pub verb: i32,
    /// A [`State`].
    #[prost(enumeration = "State", tag = "4")]
    pub state: i32,
    /// Why it failed.
    #[prost(string, optional, tag = "5")]
    pub error: Option<String>,
    /// The principal that requested it.
    #[prost(string, optional, tag = "6")]
    pub author: Option<String>,
    /// The prefix of that principal's token.
    #[prost(string, optional, tag = "7")]
    pub prefix: Option<String>,
    /// The incarnation of the cluster that accepted it. A restored cluster must not continue it.
    #[prost(uint64, tag = "8")]
    pub incarnation: u64,
    /// While it runs, the ledger time after which a stage in progress fails. Afterwards, when it ended. In nanoseconds.
    #[prost(uint64, tag = "9")]
    pub time: u64,
    /// The newest version of any service when it ended, in nanoseconds.
    #[prost(int64, tag = "10")]
    pub last_version: i64,
    /// In order.
    #[prost(message, repeated, tag = "11")]
    pub stages: Vec<Stage>,
}

impl Record for Operation {
    const KIND: u32 = 80;
}

/// Changes that are made together.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Stage {
    /// One for each object.
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<Change>,
    /// The encoded [`Step`]s for services and jobs without `sites`, until the stage starts.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    steps: Vec<Bytes>,
    /// Once it has started, the newest deployment before that, or 0.
    #[prost(uint64, optional, tag = "3")]
    pub after: Option<u64>,
    /// If the stage only orders a removal, the ledger time after which the next one starts anyway, in nanoseconds.
    #[prost(uint64, optional, tag = "4")]
    pub patience: Option<u64>,
    /// Why the next stage started before this one had succeeded.
    #[prost(string, optional, tag = "5")]
    pub overtaken: Option<String>,
    /// The volumes and NFS exports that the stage takes over. It fails if a task of a removed service still writes to one.
    #[prost(string, repeated, tag = "6")]
    pub inherited: Vec<String>,
    /// The lanes and the encrypted secrets that it writes, until it starts.
    #[prost(message, optional, tag = "7")]
    writes: Option<Transaction>,
    /// The revisions of those records that the request saw.
    #[prost(uint64, repeated, tag = "8")]
    revisions: Vec<u64>,
    /// The names of those secrets, each with the version that a rollback restores, or 0.
    #[prost(btree_map = "string, uint64", tag = "9")]
    pub secrets: BTreeMap<String, u64>,
}

/// What happens to one object.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Change {
    /// A [`Kind`].
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// The id of a service or a volume, or the name of a job or a lane.
    #[prost(string, tag = "2")]
    pub name: String,
    /// An [`Action`].
    #[prost(enumeration = "Action", tag = "3")]
    pub action: i32,
    /// The instances of a scaling, or the version that a rollback restores.
    #[prost(uint64, tag = "4")]
    pub number: u64,
    /// Whether the object is a definition with `sites`.
    #[prost(bool, tag = "5")]
    pub has_sites: bool,
    /// Whether the object needs no change, or is kept.
    #[prost(bool, tag = "6")]
    pub is_unchanged: bool,
    /// What the request saw: the version of a definition with `sites`, when a job was written, or the generation of a
    /// volume's files. 0 if the object did not exist.
    #[prost(uint64, tag = "7")]
    pub known: u64,
    /// The definition with `sites` as JSON, or the stream of edited files.
    #[prost(bytes = "bytes", tag = "8")]
    pub payload: Bytes,
    /// The service whose deployment it shares, if that is another one.
    #[prost(string, optional, tag = "9")]
    pub follows: Option<String>,
    /// The earlier deployment of an unchanged service.
    #[prost(uint64, optional, tag = "10")]
    deployment: Option<u64>,
    /// The version that it created, in nanoseconds.
    #[prost(int64, tag = "11")]
    version: i64,
    /// Whether the leader has finished with a volume.
    #[prost(bool, tag = "12")]
    pub is_done: bool,
    /// Why a volume is kept, or else why its change failed.
    #[prost(string, optional, tag = "13")]
    pub message: Option<String>,
    /// The revisions of the local overrides that the request saw. It may end only those. From format level 6.
    #[prost(int64, repeated, tag = "14")]
    pub overrides: Vec<i64>,
}

impl Change {
    /// A change without details.
    pub fn new(kind: Kind, name: impl ToString, action: Action) -> Change {
        Change {
            kind: kind.into(),
            name: name.to_string(),
            action: action.into(),
            ..Change::default()
        }
    }

    /// Reports this earlier deployment in place of a new one.
    pub fn set_earlier(&mut self, earlier: Option<Deployed>) {
        self.deployment = earlier.map(|it| it.deployment.0);
        self.version = earlier.map_or(0, |it| it.version.as_nanos());
    }

    /// The id of a service without `sites`.
    pub fn service(&self) -> Option<ServiceId> {
        ServiceId::new(&self.name)
            .ok()
            .filter(|_| self.kind() == Kind::Service && !self.has_sites)
    }

    /// The removal of the sized volumes of a service, once it has stopped. `number` is that of the service.
    pub fn of_sized_volumes(id: &ServiceId, number: u64) -> Change {
        Change {
            known: number,
            ..Change::new(Kind::Volume, id, Action::Remove)
        }
    }

    /// The service whose sized volumes it removes.
    pub fn sized_volumes(&self) -> Option<ServiceId> {
        let is_sized =
            self.kind() == Kind::Volume && self.action() == Action::Remove && self.known > 0;
        ServiceId::new(&self.name).ok().filter(|_| is_sized)
    }

    /// Whether the leader has yet to write to this volume or to remove it.
    pub(super) fn is_open_task(&self) -> bool {
        self.kind() == Kind::Volume && !self.is_unchanged && !self.is_done
    }

    /// Whether the leader could not write to this volume or remove it.
    pub fn has_failed(&self) -> bool {
        self.is_done && self.message.is_some()
    }
}

impl Stage {
    /// Adds a command for services or jobs.
    pub fn push(&mut self, step: &Step) {
        self.steps
            .push(postcard::to_vec(step).expect("a step is plain data").into());
    }

    /// Its commands, until it starts.
    pub fn steps(&self) -> impl Iterator<Item = Step> {
        self.steps
            .iter()
            .filter_map(|it| postcard::from_bytes(it).ok())
    }

    /// Removes the commands, and returns them. `None` if one is unreadable.
    pub(super) fn take_steps(&mut self) -> Option<Vec<Step>> {
        self.steps
            .drain(..)
            .map(|it| postcard::from_bytes(&it).ok())
            .collect()
    }

    /// Adds writes that are based on these records.
    pub fn write(&mut self, records: &Records, writes: &Transaction) {
        self.writes.get_or_insert_default().append(writes);
        self.revisions.extend(records.revisions(writes));
    }

    /// Removes the writes, and returns them. `None` if one of their records has changed since they were added.
    pub(super) fn take_writes(&mut self, records: &Records) -> Option<Transaction> {
        let writes = self.writes.take().unwrap_or_default();
        (records.revisions(&writes) == std::mem::take(&mut self.revisions)).then_some(writes)
    }

    /// Adds the changes and the commands of another stage, which writes no records.
    pub fn merge(&mut self, other: Stage) {
        self.changes.extend(other.changes);
        self.steps.extend(other.steps);
    }

    /// The deployment of a change, unless it has none or that has been pruned.
    ///
    /// The stage's batch required the versions that it had read, so no other deployment of the service lies between
    /// [`Stage::after`] and its own.
    pub fn deployment(&self, change: &Change, services: &Services) -> Option<Deployed> {
        let after = self.after?;
        if let Some(earlier) = change.deployment {
            let version = Timestamp::from_nanos(change.version);
            return Some(Deployed {
                deployment: DeploymentId(earlier),
                version,
            });
        }
        let id = match &change.follows {
            Some(other) => ServiceId::new(other).ok()?,
            None => change.service().filter(|_| !change.is_unchanged)?,
        };
        let mut later = services.deployments.all().filter(|(it, _)| it.0 > after);
        let (deployment, row) = later.find(|(_, row)| {
            row.steps.iter().flatten().any(|it| it.service == id)
                || services.versions(&id).any(|(at, _)| at == row.version)
        })?;
        Some(Deployed {
            deployment,
            version: row.version,
        })
    }
}

impl Operation {
    /// An operation without stages, whose stages fail if they are still in progress after `timeout`.
    pub fn new(view: &View, project: &str, verb: Verb, timeout: Duration) -> Operation {
        Operation {
            id: view.state.records.revision() + 1,
            project: project.to_owned(),
            verb: verb.into(),
            incarnation: view.state.incarnation().0,
            time: (view.time + timeout).as_nanos(),
            ..Operation::default()
        }
    }

    /// The name of its record. Names sort by age.
    pub fn key(id: u64) -> String {
        format!("{id:020}")
    }

    /// All operations, oldest first.
    pub fn all(records: &Records) -> impl Iterator<Item = Operation> {
        records.list::<Operation>().map(|(_, it)| it)
    }

    /// Its deadline, or when it ended.
    pub fn time(&self) -> Instant {
        Instant::from_nanos(self.time)
    }

    /// The number of stages that have started.
    pub fn started(&self) -> usize {
        self.stages
            .iter()
            .take_while(|it| it.after.is_some())
            .count()
    }

    /// The changes that have not been made, and those that failed.
    pub fn remaining(&self) -> impl Iterator<Item = &Change> {
        self.stages.iter().flat_map(|stage| {
            let all = stage.changes.iter().filter(|it| !it.is_unchanged);
            all.filter(|it| stage.after.is_none() || it.is_open_task() || it.has_failed())
        })
    }

    /// The remaining changes of a failed operation, except those of objects that have been changed or removed since.
    pub fn left_over<'a>(&'a self, services: &'a Services) -> impl Iterator<Item = &'a Change> {
        self.remaining().filter(move |change| {
            let is_untouched = match (change.service(), change.kind()) {
                (Some(id), _) => match services.service(&id) {
                    Some(row) => row.version.as_nanos() <= self.last_version,
                    None => change.action() == Action::Write,
                },
                (None, Kind::Volume) => services.volumes.named.get(&change.name).is_some(),
                (None, Kind::Service | Kind::Job | Kind::Lane) => true,
            };
            self.state() == State::Failed && is_untouched
        })
    }

    /// Ends it, and drops what the remaining stages would have written.
    pub fn end(&mut self, view: &View, state: State) {
        self.set_state(state);
        self.time = view.time.as_nanos();
        self.last_version = view
            .state
            .services
            .definitions
            .root_version()
            .map_or(0, Timestamp::as_nanos);
        for stage in &mut self.stages {
            stage.steps.clear();
            stage.writes = None;
            stage.changes.iter_mut().for_each(|it| it.payload.clear());
        }
    }
}
