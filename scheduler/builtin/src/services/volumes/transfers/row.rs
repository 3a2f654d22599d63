//! The stored rows of transfers.

use shoal_api::service::{parse_uuid, uuid};
use shoal_api::site_volumes::Loss;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentId, InstanceId, Timestamp};

use crate::services::row::AgentRef;

/// What a transfer moves.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The sized volumes of one instance index.
    Home(InstanceId),
    /// A named volume, by its full name.
    Named(String),
}

impl Subject {
    /// The stored form.
    pub fn key(&self) -> String {
        match self {
            Subject::Home(home) => uuid(home.service, home.number),
            Subject::Named(name) => name.clone(),
        }
    }

    /// Reads a [key](Subject::key).
    pub fn parse(key: &str) -> Subject {
        match parse_uuid(key) {
            Some((service, number)) => Subject::Home(InstanceId { service, number }),
            None => Subject::Named(key.to_owned()),
        }
    }

    /// The home, unless this is a named volume.
    pub fn home(&self) -> Option<InstanceId> {
        match self {
            Subject::Home(home) => Some(*home),
            Subject::Named(_) => None,
        }
    }
}

/// The stage of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Phase {
    /// The data is copied while tasks use it.
    Copying = 0,
    /// The tasks that use the source are stopping.
    Stopping = 1,
    /// No task uses the source, and the final pass runs. The restore of lost volumes starts here.
    Finishing = 2,
    /// The target is authoritative.
    Done = 3,
    /// The transfer gave up. The source is authoritative.
    Failed = 4,
    /// An operator cancelled it. The source is authoritative.
    Cancelled = 5,
}

impl Phase {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Copying => "copying",
            Phase::Stopping => "stopping",
            Phase::Finishing => "finishing",
            Phase::Done => "done",
            Phase::Failed => "failed",
            Phase::Cancelled => "cancelled",
        }
    }

    /// Whether the transfer has not ended.
    pub fn is_active(self) -> bool {
        matches!(self, Phase::Copying | Phase::Stopping | Phase::Finishing)
    }
}

/// A move or a restore.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Transfer {
    /// A later transfer has a higher id, even in a restored cluster.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The path of the service, or the name of the volume.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The instance index.
    #[prost(uint32, optional, tag = "3")]
    pub index: Option<u32>,
    #[prost(string, repeated, tag = "4")]
    pub(super) subjects: Vec<String>,
    #[prost(message, required, tag = "5")]
    pub(super) from: AgentRef,
    #[prost(message, required, tag = "6")]
    pub(super) to: AgentRef,
    #[prost(message, required, tag = "7")]
    pub(super) sender: AgentRef,
    /// The snapshot, if this is a restore.
    #[prost(string, optional, tag = "8")]
    pub snapshot: Option<String>,
    #[prost(enumeration = "Phase", tag = "9")]
    pub(super) phase: i32,
    /// Rises with each pass and each phase. The ledger refuses the result of any other attempt.
    #[prost(uint64, tag = "10")]
    pub attempt: u64,
    /// The last failure. It stays while the transfer retries.
    #[prost(string, optional, tag = "11")]
    pub error: Option<String>,
    #[prost(uint32, tag = "12")]
    pub(super) failures: u32,
    #[prost(uint32, tag = "13")]
    pub(super) cutovers: u32,
    /// The progress of the last pass.
    #[prost(uint64, tag = "14")]
    pub copied_bytes: u64,
    /// The size of the data, as the last pass found it.
    #[prost(uint64, tag = "15")]
    pub total_bytes: u64,
    #[prost(int64, tag = "16")]
    pub(super) started_nanos: i64,
    #[prost(int64, optional, tag = "17")]
    pub(super) stopped_nanos: Option<i64>,
    #[prost(int64, optional, tag = "18")]
    pub(super) ended_nanos: Option<i64>,
    /// The row comes from a backup, so the transfer may have ended since. No pass may run.
    #[prost(bool, tag = "19")]
    pub is_in_doubt: bool,
    /// The users of the volumes, for the ACLs of a copy whose service is removed.
    #[prost(string, repeated, tag = "20")]
    pub(super) users: Vec<String>,
    /// The id of the off-site backup, if `snapshot` is a temporary copy of one.
    #[prost(string, optional, tag = "21")]
    pub backup: Option<String>,
    /// The writes that it loses, if it is a failover.
    #[prost(message, optional, tag = "22")]
    pub loss: Option<Loss>,
}

impl Transfer {
    /// Everything that it moves.
    pub fn subjects(&self) -> impl Iterator<Item = Subject> {
        self.subjects.iter().map(|key| Subject::parse(key))
    }

    /// The agent that had the authoritative copy at the start.
    pub fn from(&self) -> AgentId {
        self.from.into()
    }

    /// The target agent.
    pub fn to(&self) -> AgentId {
        self.to.into()
    }

    /// The agent that sends the data. In a restore it is the holder of the snapshot.
    pub fn sender(&self) -> AgentId {
        self.sender.into()
    }

    /// Whether it restores a snapshot on the volumes' own agent.
    pub fn is_in_place(&self) -> bool {
        self.from == self.to
    }

    /// Whether it restores the volumes of an agent that has no session.
    pub fn restores_lost(&self) -> bool {
        self.snapshot.is_some() && !self.is_in_place()
    }

    pub fn started(&self) -> Timestamp {
        Timestamp::from_nanos(self.started_nanos)
    }

    /// When its last cutover began.
    pub fn stopped(&self) -> Option<Timestamp> {
        self.stopped_nanos.map(Timestamp::from_nanos)
    }

    pub fn ended(&self) -> Option<Timestamp> {
        self.ended_nanos.map(Timestamp::from_nanos)
    }

    pub(crate) fn locks(&self) -> bool {
        self.phase().is_active() && (self.is_in_doubt || self.phase() != Phase::Copying)
    }

    /// The number of the target directory of a named volume.
    pub(super) fn created(&self) -> u64 {
        self.id | shoal_api::named::TRANSFERRED
    }
}

/// The volumes of one subject on one agent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VolumeCopy {
    /// The agent's name. A machine that returns after `shoal gone` has the same name and a new id.
    #[prost(string, tag = "1")]
    pub agent_name: String,
    /// A list of [`OwnedVolume`] in postcard's encoding.
    #[prost(bytes = "vec", tag = "2")]
    volumes: Vec<u8>,
    #[prost(bool, tag = "3")]
    pub(super) is_lost: bool,
    /// Whether it may have writes that the authoritative copy lacks.
    #[prost(bool, tag = "70")]
    pub has_diverged: bool,
}

impl VolumeCopy {
    pub(crate) fn new(
        agent: AgentId,
        volumes: &[OwnedVolume],
        fleet: &dyn crate::Fleet,
    ) -> VolumeCopy {
        VolumeCopy {
            agent_name: fleet
                .agent(agent)
                .map(|it| it.name.to_string())
                .unwrap_or_default(),
            volumes: postcard::to_vec(volumes).expect("volumes are plain data"),
            is_lost: false,
            has_diverged: false,
        }
    }

    pub fn volumes(&self) -> Vec<OwnedVolume> {
        postcard::from_bytes(&self.volumes).unwrap_or_default()
    }
}
