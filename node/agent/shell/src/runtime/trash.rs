//! Moves the data of volumes into the agent's trash and back. `shoal_trash` has the trash itself.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::Duration;

use shoal_agent::AgentView;
use shoal_api::trash::{OwnedVolume, VolumeKey};
use shoal_client::trash::{Entry, Reason};
use shoal_trash::{Claim, Trash, TrashError, archive};

use super::sandbox::Sandboxes;

/// The trash, relative to the agent's data directory or to the root of a disk.
const TRASH: &str = "volumes/trash";

/// The trash, joined to the volumes of an agent. All methods block on the disk.
#[derive(Clone, Debug)]
pub struct VolumeTrash {
    /// The entries.
    pub store: Trash,
    sandboxes: Sandboxes,
}

/// The data of a restore.
#[derive(Debug)]
pub enum Source<R> {
    /// An entry of this agent, which leaves the trash.
    Entry(String),
    /// The archive of an entry on another agent.
    Archive(R),
}

impl VolumeTrash {
    pub(super) fn new(sandboxes: &Sandboxes, retention: Duration) -> VolumeTrash {
        // Beside the volumes, so that a rename also works if `volumes` is a mount point.
        let root = sandboxes.root.join(TRASH);
        VolumeTrash {
            store: Trash::new(root, retention),
            sandboxes: sandboxes.clone(),
        }
    }

    /// Moves a destroyed volume to the trash. Repeating it changes nothing.
    ///
    /// # Errors
    /// The disk's. The volume is whole.
    pub(super) fn discard(&self, volume: &OwnedVolume) -> io::Result<()> {
        let (directory, service) = (self.directory(volume)?, &volume.owner.service);
        let folders = self.sandboxes.folders.lock();
        let held = folders.unwrap_or_else(PoisonError::into_inner);
        if directory.try_exists()? {
            let id = self
                .store_for(volume)
                .put(&directory, entry(volume, Reason::Removed))?;
            tracing::info!(id, service, "moved a volume to the trash");
        }
        if let Some(parent) = directory.parent() {
            // It stays if it holds another volume with the same id.
            let _kept = fs::remove_dir(parent);
        }
        drop(held);
        self.refresh();
        Ok(())
    }

    /// Replaces the contents of a volume, and returns the entry that holds its previous contents.
    /// `view` returns the agent's tasks at the time of the call.
    ///
    /// # Errors
    /// [`TrashError`]; no data was lost.
    pub fn restore(
        &self,
        source: Source<impl Read>,
        target: &OwnedVolume,
        view: impl FnOnce() -> Option<AgentView>,
    ) -> Result<Option<String>, TrashError> {
        let directory = self.directory(target)?;
        let existed = directory.exists();
        let claim = self.claim(source, target)?;
        let (claim, original) = match claim.is_on_disk() {
            true => (claim, None),
            false => (claim.copy_to_disk()?, Some(claim)),
        };
        // A task starts only after `make_volume`, which takes this lock. So a task that the view lacks
        // finds the restored data.
        let folders = self.sandboxes.folders.lock();
        let held = folders.unwrap_or_else(PoisonError::into_inner);
        let is_free = view().is_some_and(|view| !is_used(&view, target));
        if !is_free || (existed && !directory.exists()) {
            return Err(TrashError::TargetInUse);
        }
        let replaced = claim.install(&directory, entry(target, Reason::Replaced))?;
        drop(held);
        if let Some(Err(error)) = original.map(Claim::purge) {
            tracing::warn!(%error, "cannot purge a trash entry after copying it to another disk");
        }
        let service = &target.owner.service;
        tracing::info!(service, replaced, "restored a volume from the trash");
        self.refresh();
        Ok(replaced)
    }

    /// Deletes an entry permanently.
    ///
    /// # Errors
    /// [`TrashError`].
    pub fn purge(&self, id: &str) -> Result<(), TrashError> {
        self.store.claim(id)?.purge()?;
        tracing::info!(id, "purged a trash entry on request");
        self.refresh();
        Ok(())
    }

    /// The trash, set to keep contents on the disk of a volume, where they can be renamed.
    fn store_for(&self, volume: &OwnedVolume) -> Trash {
        let source = volume
            .terms
            .disk
            .as_ref()
            .and_then(|disk| disk.source.as_ref());
        let root = source.and_then(|source| source.root.as_deref());
        self.store
            .on_disk(root.map(|root| Path::new(root).join(TRASH)))
    }

    fn claim(&self, source: Source<impl Read>, target: &OwnedVolume) -> Result<Claim, TrashError> {
        let store = self.store_for(target);
        match source {
            Source::Entry(id) => store.claim(&id),
            Source::Archive(stream) => {
                let claim = store.create()?;
                archive::unpack(stream, &claim.scratch())?;
                Ok(claim)
            }
        }
    }

    fn directory(&self, volume: &OwnedVolume) -> io::Result<PathBuf> {
        let directory = self.sandboxes.volume(&volume.terms);
        directory.ok_or_else(|| io::Error::other("the resource is not a persistent volume"))
    }

    /// Updates the gauges, which a listing sets.
    fn refresh(&self) {
        if let Err(error) = self.store.list() {
            tracing::warn!(%error, "cannot list the trash");
        }
    }
}

fn entry(OwnedVolume { terms, owner }: &OwnedVolume, reason: Reason) -> Entry {
    let path = terms.volume().map(|volume| &*volume.container_path);
    Entry {
        service: owner.service.clone(),
        index: owner.index,
        users: owner.users.clone(),
        path: path.unwrap_or_default().to_owned(),
        role: terms.role().map(ToString::to_string).unwrap_or_default(),
        reason,
        ..Entry::default()
    }
}

fn is_used(view: &AgentView, volume: &OwnedVolume) -> bool {
    let wanted = volume.terms.volume().map(VolumeKey::of);
    let tasks = view.tasks.iter().filter(|task| !task.state.is_terminal());
    let resources = tasks.flat_map(|task| task.assignment.spec.resources.iter());
    let mut volumes = resources.filter_map(|resource| resource.terms.as_ref()?.volume());
    volumes.any(|used| Some(VolumeKey::of(used)) == wanted)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_agent::TaskView;
    use shoal_api::trash::VolumeOwner;
    use shoal_api::{ContainerId, Resources, TaskState};

    use super::super::sample;
    use super::super::volumes::tests::volume;
    use super::*;

    fn view(resources: Resources, state: TaskState) -> Option<AgentView> {
        let mut task = sample::assignment(None, &[]);
        Arc::make_mut(&mut task.spec).resources = resources;
        let task = TaskView {
            assignment: Arc::new(task),
            container: ContainerId(1),
            state,
            updates: Vec::new(),
            forgotten: false,
        };
        Some(AgentView {
            agent: None,
            tasks: vec![task],
            lent: Resources::new(),
        })
    }

    #[test]
    fn a_discarded_volume_is_restored_only_into_a_volume_that_no_task_uses() {
        let home = tempfile::tempdir().unwrap();
        let trash = VolumeTrash::new(&Sandboxes::new(home.path()), Duration::from_secs(60));
        let [old, new] = [1, 2].map(|created| {
            let resources = volume("data", created);
            let terms = resources.iter().next().unwrap().terms.clone().unwrap();
            let owner = VolumeOwner::default();
            OwnedVolume { terms, owner }
        });
        let file = |volume| trash.directory(volume).unwrap().join("file");
        fs::create_dir_all(trash.directory(&old).unwrap()).unwrap();
        fs::write(file(&old), "rows").unwrap();
        trash.discard(&old).unwrap();
        trash.discard(&old).unwrap();
        let [entry] = &trash.store.list().unwrap()[..] else {
            panic!("the trash does not have exactly one entry");
        };
        assert_eq!((&*entry.path, &*entry.role), ("data", "a/b"));

        let restore = |state| {
            let source = Source::<io::Empty>::Entry(entry.id.clone());
            trash.restore(source, &new, || view(volume("data", 2), state))
        };
        let refused = restore(TaskState::Staging);
        assert!(matches!(refused, Err(TrashError::TargetInUse)));
        assert_eq!(restore(TaskState::Killed).unwrap(), None);
        assert_eq!(fs::read(file(&new)).unwrap(), b"rows");
    }
}
