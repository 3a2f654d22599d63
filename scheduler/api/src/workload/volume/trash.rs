//! The request to move a volume of a removed service to its agent's trash.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::resource::terms::{Terms, Volume};

/// The service instance that a persistent volume belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOwner {
    /// The path of the service or pod.
    pub service: String,
    /// The instance index, if one was assigned.
    pub index: Option<u32>,
    /// The users that the service's tasks run as, for ACLs. An unset user is the empty string.
    pub users: Vec<String>,
}

/// A persistent volume of a service instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnedVolume {
    /// Locates the volume on its agent.
    pub terms: Arc<Terms>,
    /// The instance that it belongs to.
    pub owner: VolumeOwner,
}

/// Why a volume goes to the trash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposal {
    /// It was removed or moved. Its entry expires.
    Removed,
    /// It may have writes that the current copy lacks. Only a user purges its entry.
    Diverged,
}

/// Identifies a volume on one agent. No later volume has the same key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeKey {
    created: u64,
    id: Arc<str>,
}

impl VolumeKey {
    /// The key of a volume.
    pub fn of(volume: &Volume) -> VolumeKey {
        VolumeKey {
            created: volume.created,
            id: Arc::clone(&volume.id),
        }
    }
}
