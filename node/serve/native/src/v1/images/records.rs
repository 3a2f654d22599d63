//! The ledger's list of loaded images. Agents store their contents.

use shoal_agent::image::{ImageName, LOADED_HOST};
use shoal_api::{AgentId, TaskSpec};
use shoal_auth::prefix::Prefix;
use shoal_ledger::records::{Record, Records};
use shoal_master::State;
use shoal_v1::images::{ImageList, LoadedImage};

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

    /// Whether `name` is a spelling of its name.
    pub fn is_named(&self, name: &str) -> bool {
        self.name == name || ImageName::parse(name).is_ok_and(|it| it.is_named(&self.name))
    }

    /// Its reference, and the names that resolve to it.
    fn names(&self) -> Option<(String, Vec<String>)> {
        if self.is_bundle {
            return Some((format!("{}@{}", self.name, self.id), Vec::new()));
        }
        let name = ImageName::parse(&self.name).ok()?;
        let tag = name.reference();
        let mut aliases = Vec::from_iter(name.spellings().iter().map(|it| format!("{it}:{tag}")));
        if tag == "latest" {
            aliases.extend(name.spellings());
        }
        Some((
            format!("{LOADED_HOST}/{}:{tag}@{}", name.repository, self.id),
            aliases,
        ))
    }

    /// The image as the API shows it.
    pub fn describe(self, state: &State) -> Option<LoadedImage> {
        let (reference, aliases) = self.names()?;
        let connected = self.agents().filter(|it| state.has_session(*it));
        let agents = connected
            .filter_map(|it| Some(state.offers.agent(it)?.info.name.to_string()))
            .collect();
        Some(LoadedImage {
            reference,
            name: self.name,
            aliases,
            id: self.id,
            prefix: self.prefix,
            size_bytes: self.size_bytes,
            loaded: self.loaded,
            agents,
        })
    }
}

/// The images that the workloads of a caller with this prefix can name.
pub fn visible(state: &State, caller: Option<&Prefix>) -> ImageList {
    let all = state.records.list::<ImageRecord>().map(|(_, it)| it);
    let all = all.filter(|it| {
        caller
            .zip(it.prefix.as_deref())
            .is_none_or(|(own, it)| own.covers(it) || own.is_below(it))
    });
    ImageList {
        images: all.filter_map(|it| it.describe(state)).collect(),
    }
}

/// The id in the reference of a loaded image.
pub fn id_in(reference: &str) -> Option<&str> {
    Some(
        reference
            .strip_prefix(LOADED_HOST)?
            .strip_prefix('/')?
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
