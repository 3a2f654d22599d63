//! Keeps the root directories of stopped tasks for later tasks with the same image. Creating one
//! takes longer than persisting a launch.
//!
//! This module tracks the directories and their expiry. `root` manages their content.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::limits;
use crate::root::Root;

/// The pool of reusable roots. It is not persisted: after an agent restart, they are removed with
/// the other temporary files.
#[derive(Debug, Default)]
pub struct Spare(Mutex<Vec<Kept>>);

#[derive(Debug)]
struct Kept {
    root: Root,
    directory: PathBuf,
    until: Instant,
}

impl Spare {
    fn all(&self) -> MutexGuard<'_, Vec<Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a directory. If the pool is then over its limit, evicts and returns the oldest.
    pub fn keep(&self, root: Root, directory: PathBuf, now: Instant) -> Option<PathBuf> {
        let until = now + limits::SPARE_ROOT_TTL;
        let mut all = self.all();
        all.push(Kept {
            root,
            directory,
            until,
        });
        (all.len() > limits::SPARE_ROOTS).then(|| all.remove(0).directory)
    }

    /// Takes the newest directory for this image out of the pool.
    pub fn take(&self, root: &Root, now: Instant) -> Option<PathBuf> {
        let mut all = self.all();
        let fits = |kept: &Kept| kept.root == *root && now < kept.until;
        let at = all.iter().rposition(fits)?;
        Some(all.remove(at).directory)
    }

    /// Takes the expired directories out of the pool.
    pub fn stale(&self, now: Instant) -> Vec<PathBuf> {
        let mut all = self.all();
        let stale = all.extract_if(.., |kept| kept.until <= now);
        stale.map(|kept| kept.directory).collect()
    }
}

#[cfg(test)]
mod tests {
    use shoal_agent::image::Process;

    use super::*;

    fn root(layer: &str) -> Root {
        Root {
            layers: vec![layer.to_owned()],
            process: Process::default(),
            stacked: 2,
        }
    }

    #[test]
    fn each_directory_is_given_out_once_and_only_for_its_image() {
        let (spare, now) = (Spare::default(), Instant::now());
        let directory = |number: usize| PathBuf::from(number.to_string());
        for number in 0..limits::SPARE_ROOTS {
            assert_eq!(spare.keep(root("a"), directory(number), now), None);
        }
        assert_eq!(spare.keep(root("b"), "b".into(), now), Some(directory(0)));
        assert_eq!(spare.take(&root("c"), now), None);
        assert_eq!(spare.take(&root("b"), now), Some("b".into()));
        assert_eq!(spare.take(&root("b"), now), None);
        assert!(spare.stale(now).is_empty());
        let later = now + limits::SPARE_ROOT_TTL;
        assert_eq!(spare.take(&root("a"), later), None);
        assert_eq!(spare.stale(later).len(), limits::SPARE_ROOTS - 1);
        assert_eq!(spare.take(&root("a"), now), None);
    }
}
