//! The saved state of detached nested containers, which survive a restart of the agent.
//!
//! Each has a private directory with its record and, after its exit, its outcome. The supervisor writes the outcome,
//! so none is lost while the agent is down.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shoal_client::exec::Outcome;
use shoal_disk::atomic_write_private;
use shoal_host::entropy;
use shoal_host::process_stat::Stat;

/// The file with the [`Kept`] record.
const RECORD: &str = "container";
/// The file with the outcome.
const OUTCOME: &str = "end";
/// The outcome of a container whose supervisor recorded none.
pub const KILLED: Outcome = Outcome::Signal(9);

/// The record of a detached container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The path of container ids, starting with the task's.
    pub names: Vec<String>,
    /// The user, if the launch named one.
    pub user: Option<String>,
    /// The working directory, in its mount namespace.
    pub folder: String,
    /// Its first process.
    pub process: u32,
    /// The pid of its supervisor.
    pub parent: u32,
    /// The supervisor's start time, which detects a reused pid.
    pub started: u64,
}

impl Kept {
    /// Whether the supervisor is still alive.
    pub fn is_supervised(&self) -> bool {
        Stat::of(self.parent).is_some_and(|stat| stat.lives && stat.started == self.started)
    }

    /// Writes the record atomically.
    ///
    /// # Errors
    /// An I/O error.
    pub fn write(&self, place: &Path) -> io::Result<()> {
        let text = serde_json::to_vec(self).expect("it is JSON");
        atomic_write_private(&place.join(RECORD), &text)
    }
}

/// Creates a state directory with a random name.
///
/// # Errors
/// An I/O error.
pub fn create(all: &Path) -> io::Result<PathBuf> {
    let place = all.join(format!("{:032x}", entropy::bits()));
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700).create(&place)?;
    Ok(place)
}

/// The file to which the supervisor writes the outcome.
pub fn end_file(place: &Path) -> PathBuf {
    place.join(OUTCOME)
}

/// The recorded outcome, or else [`KILLED`].
pub fn end(place: &Path) -> Outcome {
    let text = fs::read(end_file(place)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or(KILLED)
}

/// Recovers all records, and removes the directories without a valid one.
pub fn all(folder: &Path) -> Vec<(PathBuf, Kept)> {
    let places = fs::read_dir(folder).into_iter().flatten().flatten();
    let known = places.filter_map(|entry| {
        let place = entry.path();
        let text = fs::read(place.join(RECORD)).unwrap_or_default();
        match serde_json::from_slice::<Kept>(&text) {
            Ok(kept) => Some((place, kept)),
            Err(_) => {
                forget(&place);
                None
            }
        }
    });
    known.collect()
}

/// Removes a state directory.
pub fn forget(place: &Path) {
    if let Err(error) = fs::remove_dir_all(place) {
        tracing::debug!(%error, place = %place.display(), "cannot remove the saved state of a nested container");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_and_the_outcome_are_recovered() {
        let folder = tempfile::tempdir().unwrap();
        let place = create(folder.path()).unwrap();
        let own = std::process::id();
        let kept = Kept {
            names: vec!["task".to_owned(), "inner".to_owned()],
            user: None,
            folder: "/".to_owned(),
            process: own,
            parent: own,
            started: Stat::of(own).unwrap().started,
        };
        kept.write(&place).unwrap();
        fs::create_dir(folder.path().join("begun")).unwrap();
        assert_eq!(all(folder.path()), [(place.clone(), kept.clone())]);
        assert!(kept.is_supervised());
        // Simulates a reused pid.
        assert!(!Kept { started: 1, ..kept }.is_supervised());
        assert_eq!(end(&place), KILLED);
        let text = serde_json::to_vec(&Outcome::Code(3)).unwrap();
        fs::write(end_file(&place), text).unwrap();
        assert_eq!(end(&place), Outcome::Code(3));
        forget(&place);
        assert!(all(folder.path()).is_empty());
    }
}
