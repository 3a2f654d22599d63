//! The ledger's records of loaded images, bundles and file baselines. Agents store the contents.

use std::collections::BTreeMap;

use shoal_api::{AgentId, TaskSpec};
use shoal_ledger::records::{Record, Records};

/// One version of an image. The names of the records sort by age.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ImageRecord {
    /// Its name and tag, as in the archive.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The digest of its manifest.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The prefix of the token that loaded it.
    #[prost(string, optional, tag = "3")]
    pub prefix: Option<String>,
    /// The size of its layers.
    #[prost(uint64, tag = "4")]
    pub size_bytes: u64,
    /// In seconds since 1970.
    #[prost(uint64, tag = "5")]
    pub loaded: u64,
    /// The ids of the agents that keep it even without a task.
    #[prost(string, repeated, tag = "6")]
    pub holders: Vec<String>,
    /// Whether it is a bundle. Its name is then a path, which is also its prefix.
    #[prost(bool, tag = "45")]
    pub is_bundle: bool,
}

impl Record for ImageRecord {
    const KIND: u32 = 33;
}

impl ImageRecord {
    /// All records with their names, oldest first.
    pub fn all(records: &Records) -> Vec<(String, ImageRecord)> {
        records
            .list()
            .map(|(key, it)| (key.to_owned(), it))
            .collect()
    }

    /// The agents that keep it.
    pub fn agents(&self) -> impl Iterator<Item = AgentId> {
        self.holders.iter().filter_map(|it| it.parse().ok())
    }
}

/// The id in the reference of a loaded image.
pub fn id_in(reference: &str) -> Option<&str> {
    Some(
        reference
            .strip_prefix("shoal.internal/")?
            .split_once('@')?
            .1,
    )
}

/// The ids of a task's loaded image and bundles.
pub fn ids_of(task: &TaskSpec) -> impl Iterator<Item = String> {
    task.image_names()
        .filter_map(|it| id_in(&it).map(str::to_owned))
}

/// An agent, and the id of an image that it needs.
pub type Need = (AgentId, String);

/// What a local directory contained at each `shoal apply`. The record has the name of its volume.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Baseline {
    /// The newest generation.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// By path.
    #[prost(btree_map = "string, message", tag = "2")]
    pub files: BTreeMap<String, History>,
    /// Since when the volume does not exist, in seconds since 1970.
    #[prost(uint64, optional, tag = "3")]
    pub orphaned: Option<u64>,
}

/// The recent versions of one file.
#[derive(Clone, PartialEq, prost::Message)]
pub struct History {
    /// Fingerprints, by the generation that introduced them.
    #[prost(btree_map = "uint64, fixed64", tag = "1")]
    pub versions: BTreeMap<u64, u64>,
}

impl Record for Baseline {
    const KIND: u32 = 55;
}
