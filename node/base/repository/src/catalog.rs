//! The descriptions of a repository's backups, including those that restic has written or rewritten.

use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::format::{Backup, Id};

/// The hexadecimal digits by which users name a backup. A snapshot's id has as many.
const SHORT_ID: usize = 12;

/// When a backup was taken, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// By the wall clock.
    pub taken: u64,
    /// By a clock that never jumps. Retention counts its periods by this one.
    pub steady: u64,
}

/// A backup, and what its repository knows about it.
#[derive(Clone, Debug)]
pub struct StoredBackup {
    /// When it was taken.
    pub moment: Moment,
    /// Whether restic wrote its description, as `restic tag` does. Retention never deletes it.
    pub is_foreign: bool,
    pub(crate) id: Id,
    pub(crate) backup: Backup,
}

/// What Shoal writes. Release 0.4.0 writes no `shoal_steady`.
#[derive(Serialize, Deserialize)]
pub(crate) struct OwnDescription {
    #[serde(flatten)]
    pub backup: Backup,
    pub shoal_steady: Option<u64>,
}

/// The fields that restic keeps when it rewrites a description.
#[derive(Deserialize)]
pub(crate) struct ForeignDescription {
    #[serde(default)]
    hostname: String,
    time: String,
    tree: Id,
}

/// An object in `snapshots/`.
#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Description {
    Own(OwnDescription),
    Foreign(ForeignDescription),
}

impl Deref for StoredBackup {
    type Target = Backup;

    fn deref(&self) -> &Backup {
        &self.backup
    }
}

impl StoredBackup {
    pub(crate) fn new(id: Id, description: Description) -> StoredBackup {
        let is_foreign = matches!(description, Description::Foreign(_));
        let (backup, steady) = match description {
            Description::Own(own) => (own.backup, own.shoal_steady),
            Description::Foreign(other) => {
                let backup = Backup {
                    series: other.hostname,
                    note: Vec::new(),
                    sequence: 0,
                    time: other.time,
                    tree: other.tree,
                    paths: Vec::new(),
                };
                (backup, None)
            }
        };
        let time = backup.time.parse::<jiff::Timestamp>().unwrap_or_default();
        let taken = time.as_second().try_into().unwrap_or_default();
        StoredBackup {
            moment: Moment {
                taken,
                steady: steady.unwrap_or(taken),
            },
            is_foreign,
            id,
            backup,
        }
    }

    /// The beginning of the id that restic shows.
    pub fn short_id(&self) -> String {
        self.id.to_string()[..SHORT_ID].to_owned()
    }
}

/// Sorts backups, oldest first. Restic drops Shoal's fields, so a foreign backup takes them from its neighbours in time.
pub(crate) fn arrange(all: &mut Vec<StoredBackup>) {
    let mut foreign = Vec::from_iter(all.extract_if(.., |it| it.is_foreign));
    all.sort_by_key(|it| it.sequence);
    for one in &mut foreign {
        let siblings = Vec::from_iter(all.iter().filter(|it| it.series == one.series));
        let earlier = siblings
            .iter()
            .rfind(|it| it.moment.taken <= one.moment.taken);
        one.backup.sequence = earlier.map_or(0, |it| it.sequence);
        if let Some(sibling) = earlier.or(siblings.first()) {
            one.backup.note.clone_from(&sibling.note);
        }
    }
    all.extend(foreign);
    all.sort_by_key(|it| (it.sequence, it.moment.taken));
}
