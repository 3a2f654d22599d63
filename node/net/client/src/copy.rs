//! The orders with which a master copies volumes between agents, and the agents' reports.

use std::io;
use std::num::NonZeroU64;
use std::time::Duration;

use http::StatusCode;
use serde::{Deserialize, Serialize};
use shoal_api::site_volumes::Rank;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_api::{HostPort, NodeId};
use shoal_http::reply::{self, Reply};

pub use crate::limits::SNAPSHOT_FREEZE as FREEZE;

/// The path on an agent's tunnel. The parameter `order` holds an [`Order`] as JSON.
pub const PATH: &str = "/copy";
/// The path on an agent's HTTP port, for other agents.
pub const DIRECT_PATH: &str = "/shoal/copies";

/// Orders the requests for one target volume. Its agent refuses a fence below the highest that it has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fence {
    /// The id of the move or restore.
    pub transfer: u64,
    /// Rises with each pass.
    pub attempt: u64,
}

/// What a copy reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Source {
    /// Volumes of the agent.
    Volumes(Vec<OwnedVolume>),
    /// Volumes in a snapshot that the agent holds.
    Snapshot {
        /// See [`Snapshot::id`].
        id: String,
        /// Elements of [`Snapshot::paths`].
        paths: Vec<String>,
    },
}

/// What a copy writes. `V` names a volume.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "a copy has one target")]
pub enum Target<V = OwnedVolume> {
    /// The staging directories of volumes.
    Volumes(Fence, Vec<V>),
    /// A new snapshot, which a final pass commits.
    Snapshot {
        /// Its description.
        about: Snapshot,
        /// How many snapshots of its series remain after the commit.
        keep: u32,
    },
}

/// The kind of a pass over the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pass {
    /// The source may change meanwhile. The result only shortens later passes.
    Early,
    /// The pass fails if the source changes meanwhile.
    Final,
}

/// The progress of one pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The size of the source without holes. It is an estimate until the pass ends.
    pub total_bytes: u64,
    /// The part that is up to date on the target.
    pub scanned_bytes: u64,
    /// The part that had to be sent.
    pub sent_bytes: u64,
    /// How long tasks were frozen.
    pub frozen_ms: u64,
}

impl Progress {
    /// Whether this early pass of a snapshot was so long that a second one shortens the freeze. Otherwise a second one
    /// would only write the busy blocks once more.
    pub fn was_bulk(&self) -> bool {
        self.sent_bytes > self.total_bytes / 2
    }
}

/// A crash-consistent copy of one or more volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    /// Twelve hexadecimal digits.
    pub id: String,
    /// Snapshots of one series share unchanged files, and count toward one retention limit.
    pub series: String,
    /// The instance that the volumes belong to.
    pub owner: VolumeOwner,
    /// One label for each volume.
    pub paths: Vec<String>,
    /// The name of the volumes' agent.
    pub source: String,
    /// When the final pass began, in seconds since 1970.
    pub taken: u64,
    /// The size of the files without holes.
    pub size_bytes: u64,
    /// How long tasks were frozen.
    pub frozen_ms: u64,
    /// The highest rank among the generations of its volumes.
    pub generation: Rank,
    /// For each volume in `paths`, the number that distinguishes a named volume from others that
    /// have had its name, or 0 for a sized volume. Empty if unknown.
    pub origins: Vec<u64>,
    /// Rises within a series, with gaps. 0 if unknown.
    pub serial: u64,
    /// If its series is thinned, how many of the newest snapshots stay when their holder needs the space. Since level 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_at_least: Option<u32>,
}

impl Snapshot {
    /// Orders the snapshots of the same volumes, oldest first. The clock decides only among those without a serial.
    pub fn order(&self) -> impl Ord + Copy + use<> {
        (self.generation, self.serial, self.taken)
    }
}

/// The source's part of a direct pass. The fields are those of [`Order::Send`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Offer {
    /// What to read.
    pub source: Source,
    /// The kind of pass.
    pub pass: Pass,
    /// How long a final pass may freeze tasks.
    pub freeze: Option<Duration>,
}

/// A random number that entitles its bearer to one [`Offer`], once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ticket(pub u128);

/// The target's part of a direct pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pull {
    /// The node of the source.
    pub node: NodeId,
    /// The HTTP port of its agent.
    pub address: HostPort,
    /// What that agent has issued for this pass.
    pub ticket: Ticket,
    /// What to write.
    pub target: Target,
    /// The kind of pass.
    pub pass: Pass,
    /// The limited uplinks between the agents.
    pub uplinks: Vec<Uplink>,
}

/// The uplink of a site that has a bandwidth limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Uplink {
    /// The site's name.
    pub site: String,
    /// In bytes per second.
    pub bandwidth: NonZeroU64,
}

/// A request to an agent. Unless stated otherwise, the response is lines of [`Report`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Order {
    /// The response is the block hashes of what the target already has.
    Describe(Target),
    /// The body is the response to `Describe`, and the response is the difference.
    Send {
        /// What to read.
        source: Source,
        /// The kind of pass.
        pass: Pass,
        /// How long a final pass may freeze tasks. Without it, no task may use the volumes.
        freeze: Option<Duration>,
    },
    /// The body is the response to `Send`.
    Receive(Target, Pass),
    /// Renames the result of a final pass into the volumes.
    Install(Fence, Vec<OwnedVolume>),
    /// Lists the snapshots.
    List,
    /// Deletes the snapshot with this id.
    Delete(String),
    /// The response is a tar archive of one volume. Its tasks are frozen for at most the given time.
    Export(Source, Duration),
    /// The body is a tar archive that replaces the contents of the volume.
    Import(OwnedVolume),
    /// The body is an archive of images. The result lists the name, the id and the size of each.
    LoadImages,
    /// Lists the blobs that the agent lacks of the loaded image with this id, and their sizes.
    MissingBlobs(String),
    /// The response is a range of the blob with this digest.
    GetBlob(String, std::ops::Range<u64>),
    /// The body is a JSON list of the ids of the loaded images to keep. The result is the number of blobs left.
    RetainImages,
    /// The body is an [`Inspection`]. The result is an [`InspectedImage`].
    InspectImage,
    /// The body is the layer of the bundle with this name. The result is as for `LoadImages`.
    LoadBundle(String),
    /// The body is a JSON list of paths in the volume. The result is [`crate::sync::Found`].
    Fingerprints(OwnedVolume),
    /// The body is a stream of files for the volume, which then has this generation.
    WriteFiles(OwnedVolume, u64),
    /// The body is a JSON list of instances as `HOST:PORT`. The agent opens and closes a TCP connection to each. The
    /// result lists their errors.
    Connect,
    /// The result is a [`Ticket`]. Since level 4.
    Offer(Offer),
    /// The result is the [`Progress`], or `None` if the source cannot be reached. Since level 4.
    Pull(Box<Pull>),
    /// The result is a [`Snapshot::serial`] above this one, and above all that the agent has issued. Since level 4.
    NextSerial(u64),
    /// The body lists the chunks that a backup repository has. The response has the others, at this many bytes per
    /// second unless that is 0.
    Upload(Upload, u64),
    /// The body is tar archives of these sizes, which become a snapshot.
    Download(Snapshot, Vec<u64>),
    /// The result is what the ingress has counted for this service, or `None` without a route. Since level 4.
    Traffic(String),
}

/// What an off-site backup reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Upload {
    /// Volumes, with a label for each.
    Volumes(Source, Vec<String>),
    /// The loaded image with this id.
    Image(String),
}

/// The image whose configuration an agent reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Inspection {
    /// The image, with the credentials for its registry.
    pub image: shoal_api::Image,
    /// Whether the agent must not contact any source.
    pub cached_only: bool,
    /// Whether the agent asks its sources although it has the image. An image that a Docker daemon has may be a local
    /// build, so that also needs `image.fresh`.
    pub resolves: bool,
}

/// The result of an [`Inspection`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct InspectedImage {
    /// The digest of the configuration.
    pub id: String,
    /// Its `USER`.
    pub user: String,
    /// The paths of its `VOLUME`s.
    pub volumes: Vec<String>,
    /// The retries of its `HEALTHCHECK`, if it has one.
    pub retries: Option<u32>,
    /// The digest under which a registry serves it to all platforms.
    pub manifest: Option<String>,
    /// Whether the agent's cache has the same build under this name.
    pub matches_cache: bool,
    /// The lowest TCP port of its `EXPOSE`.
    #[serde(default)]
    pub lowest_port: Option<u16>,
    /// The architectures that it has. Empty if they are unknown.
    #[serde(default)]
    pub architectures: Vec<String>,
}

/// One line of a response. An empty line is a heartbeat.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Report<T> {
    /// The order is running.
    Progress(Progress),
    /// The last line.
    Ended(Result<T, CopyError>),
}

/// Why an order failed. No data was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct CopyError {
    /// What the caller can do.
    pub kind: Failure,
    /// The cause.
    pub message: String,
}

/// The kind of a [`CopyError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// An agent is unreachable, or the data is in use. A retry may succeed.
    Unavailable,
    /// A later attempt has superseded this one.
    Fenced,
    /// The snapshot, the source directory or the final pass does not exist.
    NotFound,
    /// The archive is malformed, or the agent does not support the order.
    Invalid,
    /// A disk is full or has failed, the data is damaged, or the freeze took too long.
    #[serde(other)]
    Failed,
}

impl Failure {
    /// An I/O error that converts to a [`CopyError`] of this kind.
    pub fn error(self, message: impl Into<String>) -> io::Error {
        let (kind, message) = (self, message.into());
        io::Error::other(CopyError { kind, message })
    }
}

impl From<io::Error> for CopyError {
    fn from(error: io::Error) -> CopyError {
        error.downcast().unwrap_or_else(|error| CopyError {
            kind: match error.kind() {
                io::ErrorKind::InvalidData => Failure::Invalid,
                _ => Failure::Failed,
            },
            message: error.to_string(),
        })
    }
}

impl CopyError {
    /// The error as a response of the API.
    pub fn reply(&self) -> Reply {
        let status = match self.kind {
            Failure::Unavailable | Failure::Fenced => StatusCode::CONFLICT,
            Failure::NotFound => StatusCode::NOT_FOUND,
            Failure::Invalid => StatusCode::BAD_REQUEST,
            Failure::Failed => StatusCode::INTERNAL_SERVER_ERROR,
        };
        reply::problem(status, &self.message, "", "")
    }
}
