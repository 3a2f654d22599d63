//! Replaces the contents of several volumes together.
//!
//! A journal lists the staged trees before the first rename. An agent that finds it completes the renames before it
//! starts any task, so no task sees a missing volume or a mix of old and new ones.

use std::fs;
use std::io::{self, Read};
use std::path::PathBuf;

use shoal_agent::AgentView;
use shoal_api::trash::OwnedVolume;
use shoal_client::trash::Reason;
use shoal_volumes::TrashError;
use shoal_volumes::copy::Staged;

use super::{VolumeTrash, entry, users};
use crate::lock::lock;

/// Relative to the agent's data directory.
const JOURNAL: &str = "volumes/restore.json";

/// Whether every task that uses one of the volumes is paused and has no process.
pub fn is_at_rest(view: &AgentView, volumes: &[OwnedVolume]) -> bool {
    volumes
        .iter()
        .flat_map(|it| users(view, it))
        .all(|task| view.at_rest.contains(task))
}

impl VolumeTrash {
    /// Receives a snapshot of volumes. They may be in use.
    ///
    /// # Errors
    /// The stream breaks or is damaged, or I/O fails.
    pub fn stage(&self, volumes: &[OwnedVolume], from: &mut dyn Read) -> io::Result<Staged> {
        self.copies.stage_whole(&self.locate_all(volumes)?, from)
    }

    /// Installs staged trees, and returns the trash entries with the previous contents.
    ///
    /// # Errors
    /// After the outer error the volumes are unchanged. After the inner one some may be replaced. No data is lost.
    pub fn switch(
        &self,
        volumes: &[OwnedVolume],
        staged: &Staged,
        view: impl FnOnce() -> Option<AgentView>,
    ) -> io::Result<io::Result<Vec<String>>> {
        let _held = lock(&self.sandboxes.folders);
        // Masters may have moved or removed a volume meanwhile.
        let exist = self
            .locate_all(volumes)?
            .iter()
            .all(|it| it.directory.exists() || self.sandboxes.known().is_missing(&it.directory));
        if !exist || !view().is_some_and(|view| is_at_rest(&view, volumes)) {
            return Err(TrashError::TargetInUse.into());
        }
        let steps = Vec::from_iter(staged.trees().zip(volumes.iter().cloned()));
        self.write_journal(&steps)?;
        Ok(self.complete(&steps))
    }

    pub(super) fn write_journal(&self, steps: &[(PathBuf, OwnedVolume)]) -> io::Result<()> {
        let journal = self.sandboxes.root.join(JOURNAL);
        shoal_disk::atomic_write(&journal, &serde_json::to_vec(steps)?)
            .inspect_err(|_| drop(fs::remove_file(&journal)))
    }

    /// Installs staged trees as copies that no generation names yet. No task can use those, so it needs no journal.
    ///
    /// # Errors
    /// An I/O error. No data is lost.
    pub fn install_spares(&self, volumes: &[OwnedVolume], staged: &Staged) -> io::Result<()> {
        let _held = lock(&self.sandboxes.folders);
        for (tree, volume) in staged.trees().zip(volumes) {
            self.store_for(volume).replace(
                &self.directory(volume)?,
                &tree,
                entry(volume, Reason::Diverged),
            )?;
        }
        Ok(())
    }

    /// Completes a switch that a crash has interrupted.
    pub(super) fn recovered(self) -> VolumeTrash {
        if let Ok(journal) = fs::read(self.sandboxes.root.join(JOURNAL)) {
            let steps = serde_json::from_slice::<Vec<_>>(&journal).map_err(io::Error::from);
            match steps.and_then(|steps| self.complete(&steps)) {
                Ok(replaced) => {
                    tracing::info!(?replaced, "completed an interrupted restore of volumes")
                }
                Err(error) => {
                    tracing::error!(%error, "cannot complete an interrupted restore of volumes; repeat it")
                }
            }
        }
        self
    }

    /// Removes the journal even after an error, because tasks may use the volumes before the next start.
    pub(super) fn complete(&self, steps: &[(PathBuf, OwnedVolume)]) -> io::Result<Vec<String>> {
        let replaced = steps
            .iter()
            .filter(|(tree, _)| tree.exists())
            .map(|(tree, volume)| {
                self.store_for(volume).replace(
                    &self.directory(volume)?,
                    tree,
                    entry(volume, Reason::Replaced),
                )
            });
        let replaced = replaced.filter_map(Result::transpose).collect();
        fs::remove_file(self.sandboxes.root.join(JOURNAL))?;
        shoal_disk::sync_folder(&self.sandboxes.root.join("volumes"))?;
        replaced
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use shoal_api::named::terms;

    use super::*;
    use crate::runtime::trash::Sandboxes;

    #[test]
    fn a_switch_is_completed_after_a_crash_at_any_rename() {
        for renames in 0..=4 {
            let home = tempfile::tempdir().unwrap();
            let start = || VolumeTrash::new(&Sandboxes::new(home.path()), Duration::from_secs(60));
            let trash = start();
            let steps = ["data", "wal"].map(|name| {
                (
                    home.path().join(name),
                    OwnedVolume {
                        terms: terms(name, 1).into(),
                        owner: Default::default(),
                    },
                )
            });
            for (at, (tree, volume)) in steps.iter().enumerate() {
                let directory = trash.directory(volume).unwrap();
                for (path, text) in [(tree, "snapshot"), (&directory, "current")] {
                    fs::create_dir_all(path).unwrap();
                    fs::write(path.join("file"), text).unwrap();
                }
                if renames > 2 * at {
                    trash
                        .store
                        .put(&directory, entry(volume, Reason::Replaced))
                        .unwrap();
                }
                if renames > 2 * at + 1 {
                    fs::rename(tree, &directory).unwrap();
                }
            }
            fs::write(
                home.path().join(JOURNAL),
                serde_json::to_vec(&steps).unwrap(),
            )
            .unwrap();
            let trash = start();
            for (_, volume) in &steps {
                assert_eq!(
                    fs::read(trash.directory(volume).unwrap().join("file")).unwrap(),
                    b"snapshot"
                );
            }
            assert_eq!(trash.store.list().unwrap().len(), 2);
            assert!(!home.path().join(JOURNAL).exists());
        }
    }
}
