//! What is kept on disk of containers that go on without their agent: each has a folder with who it is, and, once it
//! has ended, what became of it.
//!
//! Nobody but the agent looks into these folders. What stands over a container writes the second file, which is why
//! nothing is lost while there is no agent.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shoal_client::exec::Outcome;
use shoal_disk::atomic_write_private;
use shoal_host::entropy;
use shoal_host::process_stat::Stat;

/// Who a container is.
const SELF: &str = "container";
/// What became of it.
const END: &str = "end";
/// The end of what was killed before anybody could write that down.
pub const KILLED: Outcome = Outcome::Signal(9);

/// Who a container is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// Its name after those of the containers around it, the task's own first.
    pub names: Vec<String>,
    /// Under whom it runs, if that was said.
    pub user: Option<String>,
    /// Where it began, as it sees that.
    pub folder: String,
    /// Its first process.
    pub process: u32,
    /// What stands over that.
    pub parent: u32,
    /// When that was started, as the kernel counts.
    pub started: u64,
}

impl Kept {
    /// Whether what stands over it is there still.
    pub fn is_held(&self) -> bool {
        Stat::of(self.parent).is_some_and(|stat| stat.lives && stat.started == self.started)
    }

    /// Writes it into its folder.
    ///
    /// # Errors
    /// The disk's.
    pub fn write(&self, place: &Path) -> io::Result<()> {
        let text = serde_json::to_vec(self).expect("it is JSON");
        atomic_write_private(&place.join(SELF), &text)
    }
}

/// A folder for one more.
///
/// # Errors
/// The disk's.
pub fn place(all: &Path) -> io::Result<PathBuf> {
    let place = all.join(format!("{:032x}", entropy::bits()));
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700).create(&place)?;
    Ok(place)
}

/// The file that says what became of the container with this folder.
pub fn end_file(place: &Path) -> PathBuf {
    place.join(END)
}

/// What became of it.
pub fn end(place: &Path) -> Outcome {
    let text = fs::read(end_file(place)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or(KILLED)
}

/// All that are kept; what is damaged, or never began, is removed.
pub fn all(folder: &Path) -> Vec<(PathBuf, Kept)> {
    let places = fs::read_dir(folder).into_iter().flatten().flatten();
    let known = places.filter_map(|entry| {
        let place = entry.path();
        let text = fs::read(place.join(SELF)).unwrap_or_default();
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

/// Nobody asks for it any more.
pub fn forget(place: &Path) {
    if let Err(error) = fs::remove_dir_all(place) {
        tracing::debug!(%error, place = %place.display(), "cannot remove the saved state of a nested container");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_it_is_and_how_it_ended_is_found_again() {
        let folder = tempfile::tempdir().unwrap();
        let place = place(folder.path()).unwrap();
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
        assert!(kept.is_held());
        // The number is another process' by now.
        assert!(!Kept { started: 1, ..kept }.is_held());
        assert_eq!(end(&place), KILLED);
        let text = serde_json::to_vec(&Outcome::Code(3)).unwrap();
        fs::write(end_file(&place), text).unwrap();
        assert_eq!(end(&place), Outcome::Code(3));
        forget(&place);
        assert!(all(folder.path()).is_empty());
    }
}
