//! Notes: what a member sends to the other members of its site, and how a note is split into datagrams.

use bytes::Bytes;
use prost::Message;

use crate::limits;

/// The whole state of one member. Each note replaces the one before it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Note {
    /// The incarnation of the sender's plan.
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    /// The index of that plan.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// All services of that plan.
    #[prost(message, repeated, tag = "3")]
    pub services: Vec<Wanted>,
    /// The sender's instances and standbys.
    #[prost(message, repeated, tag = "4")]
    pub processes: Vec<Process>,
    /// The newest time that the sender took of each job.
    #[prost(message, repeated, tag = "5")]
    pub marks: Vec<Mark>,
    /// The sender's address, which a plan lacks if it changed while the site was dark. Empty in release 0.2.0.
    #[prost(string, tag = "6")]
    pub host: String,
    /// Changes when the sender's machine reboots. 0 in a site without private networks.
    #[prost(fixed64, tag = "7")]
    pub boot: u64,
    /// The local overrides that the sender knows.
    #[prost(message, repeated, tag = "65")]
    pub overrides: Vec<shoal_api::overrides::Override>,
    /// What does not work on the sender.
    #[prost(message, repeated, tag = "50")]
    pub faults: Vec<crate::fault::Fault>,
    /// Absent if the sender knows no volumes.
    #[prost(message, optional, tag = "70")]
    pub volumes: Option<crate::volumes::VolumeNote>,
}

/// What a plan says about a service, as far as takeovers depend on it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Wanted {
    /// The service's id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The wanted number of instances.
    #[prost(uint32, tag = "2")]
    pub instances: u32,
    /// Its current definition.
    #[prost(int64, tag = "3")]
    pub configured: i64,
    /// Its `takeover_after`.
    #[prost(uint64, tag = "4")]
    pub takeover_after_ms: u64,
}

/// An instance or a standby that has not ended.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Process {
    /// The service's id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Its task id.
    #[prost(string, tag = "2")]
    pub task: String,
    /// Its definition, as `SiteTask::configured` in nanoseconds.
    #[prost(int64, tag = "3")]
    pub configured: i64,
    /// Whether it is a standby.
    #[prost(bool, tag = "4")]
    pub is_standby: bool,
    /// Its state.
    #[prost(enumeration = "State", tag = "5")]
    pub state: i32,
    /// Whether it is an idle standby that its member would start. The [`Site`](crate::Site) sets this.
    #[prost(bool, tag = "6")]
    pub is_ready: bool,
    /// Its ports on the member's address.
    #[prost(message, repeated, tag = "7")]
    pub ports: Vec<Port>,
    /// Present if it is in private networks.
    #[prost(message, optional, tag = "8")]
    pub private: Option<Private>,
    /// Why it waits for the lease of its exclusive service. Empty if it does not.
    #[prost(string, tag = "60")]
    pub lease_wait: String,
    /// Absent if its task cannot follow local overrides.
    #[prost(message, optional, tag = "65")]
    pub followed: Option<crate::overrides::Followed>,
    /// Whether it keeps failing, even if it is healthy at the moment. The [`Site`](crate::Site) sets this.
    #[prost(bool, tag = "50")]
    pub is_failing: bool,
}

/// Where a process listens in its private networks.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Private {
    /// Its IPv4 address.
    #[prost(fixed32, tag = "1")]
    pub address: u32,
    /// Its declared ports there.
    #[prost(message, repeated, tag = "2")]
    pub ports: Vec<Port>,
}

/// The state of an instance or a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum State {
    /// A standby that cannot start yet: it lacks its image or files, or its agent lacks a keeper.
    Preparing = 0,
    /// A standby that can start.
    Idle = 1,
    /// Its process is being started.
    Starting = 2,
    /// Its process runs, and has not passed its health and readiness checks, or fails them.
    Unhealthy = 3,
    /// Its process runs and passes its checks, if it has any.
    Healthy = 4,
    /// Its process has ended, and may be restarted.
    Restarting = 5,
    /// It is being killed, or it is a standby that returns to idle.
    Stopping = 6,
}

impl State {
    /// Whether it has a process that is meant to stay, or is about to get one. A standby in such a state *serves*.
    pub fn is_active(self) -> bool {
        match self {
            State::Starting | State::Unhealthy | State::Healthy | State::Restarting => true,
            State::Preparing | State::Idle | State::Stopping => false,
        }
    }

    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Preparing => "preparing",
            State::Idle => "idle",
            State::Starting => "starting",
            State::Unhealthy => "unhealthy",
            State::Healthy => "healthy",
            State::Restarting => "restarting",
            State::Stopping => "stopping",
        }
    }
}

/// One port of a process.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Port {
    /// Its name, which may be empty.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its number.
    #[prost(uint32, tag = "2")]
    pub number: u32,
}

/// The newest scheduled time of a job that a member took.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Mark {
    /// The job's name.
    #[prost(string, tag = "1")]
    pub job: String,
    /// The time, in nanoseconds since the Unix epoch.
    #[prost(int64, tag = "2")]
    pub taken: i64,
}

/// One part of an encoded [`Note`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Datagram {
    /// The sender's generation.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// Rises each time that generation sends its note. Only a new value shows that the sender is alive.
    #[prost(uint64, tag = "2")]
    pub counter: u64,
    /// Rises when the note changes. Parts of one revision fit together, whenever they were sent.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// The number of this part, from 0.
    #[prost(uint32, tag = "4")]
    pub part: u32,
    /// The number of parts.
    #[prost(uint32, tag = "5")]
    pub parts: u32,
    /// If not 0, the sender's agent stops, and expects to be back within this time.
    #[prost(uint32, tag = "6")]
    pub back_within_ms: u32,
    /// The bytes of this part.
    #[prost(bytes = "bytes", tag = "7")]
    pub content: Bytes,
}

/// The answer to a note from a node that the sender's plan does not list.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Removal {
    /// The sender's site. The tags differ from those of the other datagrams.
    #[prost(string, tag = "70")]
    pub site: String,
    /// With `index`, the version of the sender's plan.
    #[prost(uint64, tag = "71")]
    pub incarnation: u64,
    #[prost(uint64, tag = "72")]
    pub index: u64,
}

impl Note {
    /// The version of the sender's plan.
    pub(crate) fn version(&self) -> (u64, u64) {
        (self.incarnation, self.index)
    }

    /// Its encoded datagrams, each with the generation, counter, revision and absence of `header`.
    pub fn split(&self, header: &Datagram) -> Vec<Bytes> {
        let mut bytes = self.encode_to_vec();
        let most = limits::PARTS * limits::PART_BYTES;
        if bytes.len() > most {
            let (mut shorter, mut excess) = (self.clone(), bytes.len() - most);
            while let Some(last) = shorter.processes.pop_if(|_| excess > 0) {
                excess = excess.saturating_sub(last.encoded_len());
            }
            bytes = shorter.encode_to_vec();
        }
        let bytes = Bytes::from(bytes);
        let parts = bytes.len().div_ceil(limits::PART_BYTES).max(1);
        let datagrams = (0..parts).map(|part| {
            let start = part * limits::PART_BYTES;
            let datagram = Datagram {
                part: part as u32,
                parts: parts as u32,
                content: bytes.slice(start..bytes.len().min(start + limits::PART_BYTES)),
                ..header.clone()
            };
            Bytes::from(datagram.encode_to_vec())
        });
        datagrams.collect()
    }
}

impl Datagram {
    /// Returns `None` if `bytes` are not a datagram within the limits.
    pub(crate) fn parse(bytes: Bytes) -> Option<Datagram> {
        let fits = bytes.len() <= limits::DATAGRAM_BYTES;
        let datagram = fits.then(|| Datagram::decode(bytes).ok())??;
        let is_valid = datagram.part < datagram.parts && datagram.parts as usize <= limits::PARTS;
        is_valid.then_some(datagram)
    }
}
