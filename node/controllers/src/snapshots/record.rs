//! The ledger's list of snapshots. A snapshot is recorded after its agent has stored it, and deleted there after its
//! record is removed.

use prost::Message;
use shoal_api::AgentId;
use shoal_api::site_volumes::Rank;
use shoal_api::trash::OwnedVolume;
use shoal_builtin::services::transfers::Subject;
use shoal_ledger::records::Record;
use shoal_master::State;

/// A complete snapshot, named by its id.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotRecord {
    /// Twelve hexadecimal digits.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The revision of the records that its commit was based on.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The id of the agent that stores it.
    #[prost(string, tag = "3")]
    pub holder: String,
    /// In seconds since 1970.
    #[prost(uint64, tag = "4")]
    pub taken: u64,
    /// The size of its files without holes.
    #[prost(uint64, tag = "5")]
    pub size_bytes: u64,
    /// How long tasks were frozen.
    #[prost(uint64, tag = "6")]
    pub frozen_ms: u64,
    /// Its volumes.
    #[prost(message, repeated, tag = "7")]
    pub parts: Vec<Part>,
    /// See [`SnapshotRecord::rank`]. Empty below level 4.
    #[prost(uint64, repeated, tag = "81")]
    pub generation: Vec<u64>,
    /// Orders the snapshots of one generation, whatever the clocks say. 0 below level 4.
    #[prost(uint64, tag = "82")]
    pub serial: u64,
    /// Whether masters know it only from its holder's inventory.
    #[prost(bool, tag = "83")]
    pub is_learned: bool,
    /// Whether its holder's inventory lacks it.
    #[prost(bool, tag = "84")]
    pub is_missing: bool,
    /// The id of the off-site backup of which it is a temporary copy, for one restore. From level 5.
    #[prost(string, optional, tag = "85")]
    pub backup: Option<String>,
    /// Whether no service of its volumes had the key `snapshots`. From level 6.
    #[prost(bool, tag = "86")]
    pub lacks_policy: bool,
}

impl Record for SnapshotRecord {
    const KIND: u32 = 17;
}

/// One volume of a snapshot. It repeats its owner, because a snapshot outlives its service.
#[derive(Clone, PartialEq, Message)]
pub struct Part {
    /// The key of its [`Subject`].
    #[prost(string, tag = "1")]
    pub subject: String,
    /// The mount point.
    #[prost(string, tag = "2")]
    pub path: String,
    /// The service or the named volume.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The instance index.
    #[prost(uint32, optional, tag = "4")]
    pub index: Option<u32>,
    /// The users of the tasks that wrote it.
    #[prost(string, repeated, tag = "5")]
    pub users: Vec<String>,
    /// Distinguishes a named volume from earlier and later ones of the same name.
    #[prost(uint64, optional, tag = "6")]
    pub origin: Option<u64>,
}

/// Why the latest scheduled snapshot failed, named by the key of its [`Subject`].
#[derive(Clone, PartialEq, Message)]
pub struct FailureRecord {
    /// The message.
    #[prost(string, tag = "1")]
    pub error: String,
}

impl Record for FailureRecord {
    const KIND: u32 = 18;
}

impl Part {
    /// Describes a volume of a subject.
    pub fn of(subject: &Subject, volume: &OwnedVolume) -> Part {
        let path = volume
            .terms
            .volume()
            .map(|it| it.container_path.to_string());
        Part {
            subject: subject.key(),
            path: path.unwrap_or_default(),
            name: volume.owner.service.clone(),
            index: volume.owner.index,
            users: volume.owner.users.clone(),
            origin: None,
        }
    }

    /// Its name within the snapshot on the agent.
    pub fn label(&self) -> String {
        format!("{}:{}", self.subject, self.path)
    }
}

impl SnapshotRecord {
    /// All snapshots, oldest first, except the temporary copies of backups.
    pub fn all(state: &State) -> Vec<SnapshotRecord> {
        let mut all: Vec<SnapshotRecord> = state.records.list().map(|(_, it)| it).collect();
        all.retain(|it| it.backup.is_none());
        all.sort_by_key(SnapshotRecord::order);
        all
    }

    /// The generation of the volumes that it was taken of.
    pub fn rank(&self) -> Rank {
        <[u64; 3]>::try_from(&self.generation[..])
            .map(Rank::from)
            .unwrap_or_default()
    }

    /// Its position among the snapshots of its volumes. The revision stands in for a missing serial number.
    pub fn order(&self) -> (Rank, u64, u64, u64) {
        let revision = if self.serial == 0 { self.revision } else { 0 };
        (self.rank(), self.serial, revision, self.taken)
    }

    /// Whether it can be read now.
    pub fn is_available(&self, state: &State) -> bool {
        !self.is_missing && state.has_session(self.agent())
    }

    /// Whether its data or its holder is gone.
    pub fn is_lost(&self, state: &State) -> bool {
        self.is_missing || crate::volumes::known_agent(state, self.agent()).is_none()
    }

    /// Whether it has the present volumes of a subject, and not earlier ones of the same name.
    pub fn is_of_present(&self, state: &State, subject: &Subject) -> bool {
        let key = subject.key();
        self.parts
            .iter()
            .any(|it| it.subject == key && it.origin == state.services.volumes.named.origin(&key))
    }

    /// The subject of each part.
    pub fn subjects(&self) -> impl Iterator<Item = Subject> {
        self.parts.iter().map(|it| Subject::parse(&it.subject))
    }

    /// Whether it has the volumes of a subject.
    pub fn covers(&self, subject: &Subject) -> bool {
        self.subjects().any(|it| it == *subject)
    }

    /// Whether it has a copy of the same volume, and not only of one with the same name.
    pub fn has_copy_of(&self, part: &Part) -> bool {
        self.parts
            .iter()
            .any(|it| it.subject == part.subject && it.origin == part.origin)
    }

    /// The agent that stores it.
    pub fn agent(&self) -> AgentId {
        self.holder.parse().expect("a master wrote the id")
    }

    /// Whether a restore reads it.
    pub fn is_being_restored(&self, state: &State) -> bool {
        let mut active = state.services.volumes.transfers.active();
        active.any(|it| it.snapshot.as_ref() == Some(&self.id))
    }
}
