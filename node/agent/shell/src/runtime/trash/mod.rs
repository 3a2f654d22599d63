//! Joins the agent's volumes to its trash and its copies. `shoal_volumes` has their data.

mod inventory;
mod switch;

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use shoal_agent::AgentView;
use shoal_api::named::NamedMount;
use shoal_api::task::Assignment;
use shoal_api::trash::{Disposal, OwnedVolume, VolumeKey, VolumeOwner};
use shoal_api::{TaskKey, TaskSpec};
use shoal_builtin::services::FoundVolume;
use shoal_client::copy::{self, Failure, Fence, Target};
use shoal_client::trash::{Entry, Reason};
use shoal_volumes::archive::{self, Privileges};
use shoal_volumes::copy::{Copies, Location, Origin};
use shoal_volumes::{Claim, Trash, TrashError};

use super::sandbox::layout::Sandboxes;
use crate::lock::lock;

pub use inventory::{InventorySources, InventoryStamp};
pub use switch::is_at_rest;

/// The trash, relative to the agent's data directory or to the root of a disk.
const TRASH: &str = "volumes/trash";

/// The trash, joined to the volumes of an agent. All methods block on the disk.
#[derive(Clone, Debug)]
pub struct VolumeTrash {
    /// The entries.
    pub store: Trash,
    /// Staging and snapshots.
    pub copies: Copies,
    /// What the agent reports to masters about both.
    pub inventory: InventorySources,
    sandboxes: Sandboxes,
}

/// The data of a restore.
#[derive(Debug)]
pub enum Source<R> {
    /// An entry of this agent, which leaves the trash.
    Entry(String),
    /// The archive of an entry on another agent.
    Archive(R),
    /// A user's tar archive.
    Import(R),
}

impl VolumeTrash {
    pub(super) fn new(sandboxes: &Sandboxes, retention: Duration) -> VolumeTrash {
        // Beside the volumes, so that a rename also works if `volumes` is a mount point.
        let root = sandboxes.root.join(TRASH);
        VolumeTrash {
            store: Trash::new(root, retention).recording(sandboxes.known()),
            copies: Copies::new(&sandboxes.root),
            inventory: InventorySources::new(&sandboxes.root),
            sandboxes: sandboxes.clone(),
        }
        .recovered()
    }

    /// The volumes that tasks of services and jobs have used on this agent, and that have not been removed. The
    /// undescribed ones on the root disk and on the disks among `resources` come first, and the host directories last.
    ///
    /// # Errors
    /// An I/O error.
    pub fn volumes(&self, resources: &shoal_api::Resources) -> io::Result<Vec<FoundVolume>> {
        let mut all = self.sandboxes.undescribed_volumes(resources);
        all.extend(self.sandboxes.known().descriptions::<FoundVolume>()?);
        all.extend(
            self.sandboxes
                .known_directories()
                .descriptions::<FoundVolume>()?,
        );
        Ok(all)
    }

    /// Moves a destroyed volume to the trash. Repeating it changes nothing.
    ///
    /// Returns false for a diverged volume that is missing. The caller repeats the request until its disk is back.
    ///
    /// # Errors
    /// An I/O error. The volume is whole.
    pub(super) fn discard(&self, volume: &OwnedVolume, disposal: Disposal) -> io::Result<bool> {
        let reason = match disposal {
            Disposal::Removed => Reason::Removed,
            Disposal::Diverged => Reason::Diverged,
        };
        let (directory, service) = (self.directory(volume)?, &volume.owner.service);
        if let Err(error) = self.copies.abandon(&self.locate(volume)?) {
            tracing::warn!(service, %error, "cannot delete the staging of a volume");
        }
        let held = lock(&self.sandboxes.folders);
        if directory.try_exists()? {
            super::sandbox::tombstones::record(&self.sandboxes.root, &directory)?;
            self.sandboxes.known().forget(&directory)?;
            // The master has printed this id for a removal.
            let id = Entry::id_of(&volume.terms).filter(|_| disposal == Disposal::Removed);
            let id = (self.store_for(volume)).put_as(id, &directory, entry(volume, reason))?;
            tracing::info!(id, service, "moved a volume to the trash");
        } else if self.sandboxes.known().is_missing(&directory) {
            if disposal == Disposal::Diverged {
                return Ok(false);
            }
            super::sandbox::tombstones::record(&self.sandboxes.root, &directory)?;
            tracing::warn!(
                service,
                ?directory,
                "a removed volume is missing; its data stays on its disk"
            );
            self.sandboxes.known().forget(&directory)?;
        }
        let _absent = fs::remove_file(super::sandbox::volumes::carry_marker(&directory));
        if let Some(parent) = directory.parent() {
            // It stays if it holds another volume with the same id.
            let _kept = fs::remove_dir(parent);
        }
        drop(held);
        self.refresh();
        Ok(true)
    }

    /// Moves a directory with the previous contents of a task's named volume to the trash.
    pub(super) fn put_replaced(
        &self,
        directory: &Path,
        mount: &NamedMount,
        task: &TaskSpec,
    ) -> io::Result<()> {
        let owner = VolumeOwner {
            service: mount.name.to_string(),
            index: None,
            users: vec![task.user.as_deref().unwrap_or_default().to_owned()],
        };
        let volume = OwnedVolume {
            terms: mount.terms().into(),
            owner,
        };
        self.store
            .put(directory, entry(&volume, Reason::Replaced))?;
        self.refresh();
        Ok(())
    }

    /// The directory of the named volumes. It may not exist yet.
    pub(super) fn named_directory(&self) -> PathBuf {
        self.sandboxes.root.join(super::sandbox::volumes::NAMED)
    }

    /// Replaces the contents of a volume, and returns the entry that holds its previous contents.
    /// `view` returns the agent's tasks at the time of the call.
    ///
    /// Importing an empty archive into a missing volume makes it new, so that its next task sets its owner.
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
        let is_import = matches!(source, Source::Import(_));
        let claim = self.claim(source, target)?;
        let (claim, original) = match claim.is_on_disk() {
            true => (claim, None),
            false => (claim.copy_to_disk()?, Some(claim)),
        };
        // A task starts only after `make_volume`, which takes this lock. So a task that the view lacks
        // finds the restored data.
        let held = lock(&self.sandboxes.folders);
        let is_free = view().is_some_and(|view| !is_used(&view, target));
        if !is_free || (existed && !directory.exists()) {
            return Err(TrashError::TargetInUse);
        }
        if is_import
            && self.sandboxes.known().is_missing(&directory)
            && super::sandbox::tombstones::check(&self.sandboxes.root, &directory).is_ok()
            && fs::read_dir(claim.scratch())?.next().is_none()
        {
            self.sandboxes.known().forget(&directory)?;
            tracing::warn!(?directory, "a missing volume starts empty on request");
            return Ok(None);
        }
        let replaced = claim.install(&directory, entry(target, Reason::Replaced))?;
        drop(held);
        if let Some(Err(error)) = original.map(Claim::purge) {
            tracing::warn!(%error, "cannot purge a trash entry after copying it to another disk");
        }
        let service = &target.owner.service;
        tracing::info!(service, replaced, "replaced the contents of a volume");
        self.refresh();
        Ok(replaced)
    }

    /// Replaces the contents of all `targets` with the result of the final copy pass of the attempt
    /// `fence`. It is idempotent.
    ///
    /// # Errors
    /// The fence is superseded or has no final pass, a task uses a volume, or I/O fails. No data was lost.
    pub fn install(
        &self,
        fence: Fence,
        targets: &[OwnedVolume],
        view: impl FnOnce() -> Option<AgentView>,
    ) -> io::Result<()> {
        self.copies
            .install(fence, &self.locate_all(targets)?, |trees| {
                let steps = trees.into_iter().zip(targets);
                let steps =
                    Vec::from_iter(steps.filter_map(|(tree, it)| Some((tree?, it.clone()))));
                if steps.is_empty() {
                    return Ok(());
                }
                // As in a restore, no task can start meanwhile.
                let _held = lock(&self.sandboxes.folders);
                if view().is_none_or(|view| steps.iter().any(|it| is_used(&view, &it.1))) {
                    return Err(TrashError::TargetInUse.into());
                }
                self.write_journal(&steps)?;
                let (replaced, service) = (self.complete(&steps)?, &targets[0].owner.service);
                tracing::info!(service, ?replaced, "installed the copies of volumes");
                Ok(())
            })
    }

    /// Locates the source of a copy.
    ///
    /// # Errors
    /// Its data is not on this agent.
    pub fn origin(&self, source: &copy::Source) -> io::Result<Origin> {
        let volumes = match source {
            copy::Source::Snapshot { id, paths } => return self.copies.snapshots.open(id, paths),
            copy::Source::Volumes(volumes) => self.locate_all(volumes)?,
        };
        for Location { directory, .. } in volumes.iter().filter(|it| !it.directory.is_dir()) {
            self.sandboxes.known().check(directory)?;
            super::sandbox::tombstones::check(&self.sandboxes.root, directory)?;
        }
        // A missing directory may be that of an unused volume, or of a disk that is not mounted. So
        // another volume must exist on the same disk.
        let is_mounted = |disk: &Option<PathBuf>| {
            volumes
                .iter()
                .any(|it| it.disk == *disk && it.directory.exists())
        };
        if let Some(Location { directory, .. }) = volumes.iter().find(|it| !is_mounted(&it.disk)) {
            let why = format!(
                "{directory:?} does not exist: no task has used the volume yet, or its disk is not mounted"
            );
            return Err(Failure::NotFound.error(why));
        }
        Ok(Origin::directories(
            volumes.into_iter().map(|it| it.directory).collect(),
        ))
    }

    /// Locates the target of a copy.
    ///
    /// # Errors
    /// A resource is not a persistent volume.
    pub fn target(&self, target: Target) -> io::Result<Target<Location>> {
        Ok(match target {
            Target::Volumes(fence, volumes) => Target::Volumes(fence, self.locate_all(&volumes)?),
            Target::Snapshot { about, keep } => Target::Snapshot { about, keep },
        })
    }

    /// The file that lists the tasks that are frozen for a copy.
    pub fn freeze_record(&self) -> PathBuf {
        self.sandboxes.root.join("volumes/frozen.json")
    }

    fn locate_all(&self, volumes: &[OwnedVolume]) -> io::Result<Vec<Location>> {
        volumes.iter().map(|volume| self.locate(volume)).collect()
    }

    fn locate(&self, volume: &OwnedVolume) -> io::Result<Location> {
        let (directory, disk) = (self.directory(volume)?, disk(volume).map(Path::to_owned));
        Ok(Location { directory, disk })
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
        self.store
            .on_disk(disk(volume).map(|root| root.join(TRASH)))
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
            Source::Import(stream) => {
                // A set-uid file would make the user of any other service root.
                let privileges = match target.owner.users.iter().any(|user| user == "root") {
                    true => Privileges::Keep,
                    false => Privileges::Drop,
                };
                let claim = store.create()?;
                archive::import(
                    stream,
                    &claim.scratch(),
                    &self.directory(target)?,
                    privileges,
                )?;
                Ok(claim)
            }
        }
    }

    /// Where the data of a volume is.
    ///
    /// # Errors
    /// The resource is not a persistent volume.
    pub fn directory(&self, volume: &OwnedVolume) -> io::Result<PathBuf> {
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

/// The root of a volume's PATH or MOUNT disk.
fn disk(volume: &OwnedVolume) -> Option<&Path> {
    let source = volume.terms.disk.as_ref()?.source.as_ref()?;
    source.root.as_deref().map(Path::new)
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
    !users(view, volume).is_empty()
}

/// The live tasks that can write to a volume: those that hold it, and all tasks of the same executor or pod.
pub fn users<'a>(view: &'a AgentView, volume: &OwnedVolume) -> Vec<&'a TaskKey> {
    let wanted = volume.terms.volume().map(VolumeKey::of);
    let live = view
        .tasks
        .iter()
        .filter(|task| !task.state.is_terminal())
        .map(|task| &*task.assignment);
    let group = |task: &Assignment| task.host().unwrap_or_else(|| task.key.clone());
    let holders = live.clone().filter(|task| {
        task.spec
            .volume_terms()
            .any(|terms| terms.volume().map(VolumeKey::of) == wanted)
    });
    let groups: Vec<TaskKey> = holders.map(group).collect();
    live.filter(|task| groups.contains(&group(task)))
        .map(|task| &task.key)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_agent::TaskView;
    use shoal_api::trash::VolumeOwner;
    use shoal_api::{ContainerId, Resources, TaskState};

    use super::*;
    use crate::runtime::sample;
    use crate::runtime::sandbox::volumes::tests::volume;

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
            at_rest: Vec::new(),
            agent: None,
            tasks: vec![task],
            lent: Resources::new(),
        })
    }

    struct Stopped;

    impl shoal_volumes::copy::Quiesce for Stopped {
        fn limit(&self) -> Option<Duration> {
            None
        }

        fn during(&self, capture: &mut dyn FnMut() -> io::Result<()>) -> io::Result<Duration> {
            capture().map(|()| Duration::ZERO)
        }
    }

    #[test]
    fn a_copy_needs_source_data_and_is_installed_only_into_an_unused_volume() {
        let home = tempfile::tempdir().unwrap();
        let trash = VolumeTrash::new(&Sandboxes::new(home.path()), Duration::from_secs(60));
        let [old, new, unused, still_unused] = [1, 2, 3, 4].map(|created| OwnedVolume {
            terms: volume("data", created)
                .iter()
                .next()
                .unwrap()
                .terms
                .clone()
                .unwrap(),
            owner: VolumeOwner::default(),
        });
        let source = copy::Source::Volumes(vec![old.clone(), unused]);
        assert!(trash.origin(&source).is_err());
        let file = |volume| trash.directory(volume).unwrap().join("file");
        for (volume, text) in [(&old, "rows"), (&new, "previous")] {
            fs::create_dir_all(trash.directory(volume).unwrap()).unwrap();
            fs::write(file(volume), text).unwrap();
        }
        let fence = Fence {
            transfer: 1,
            attempt: 1,
        };
        let target = Target::Volumes(fence, vec![new.clone(), still_unused.clone()]);
        let (origin, target) = (
            trash.origin(&source).unwrap(),
            trash.target(target).unwrap(),
        );
        let (copies, mut hashes, mut sent) = (&trash.copies, Vec::new(), Vec::new());
        copies.describe(&target, &mut hashes).unwrap();
        copies
            .send(&origin, Some(&Stopped), &mut &hashes[..], &mut sent)
            .unwrap();
        copies
            .receive(&target, copy::Pass::Final, &mut &sent[..], &mut |_| Ok(()))
            .unwrap();

        let install = |target, state| {
            trash.install(fence, std::slice::from_ref(target), || {
                view(volume("data", 2), state)
            })
        };
        assert!(install(&new, TaskState::Running).is_err());
        assert_eq!(fs::read(file(&new)).unwrap(), b"previous");
        install(&new, TaskState::Killed).unwrap();
        assert_eq!(fs::read(file(&new)).unwrap(), b"rows");
        assert_eq!(trash.store.list().unwrap().len(), 1);
        install(&still_unused, TaskState::Killed).unwrap();
        assert!(!trash.directory(&still_unused).unwrap().exists());
    }

    #[test]
    fn a_discarded_volume_is_never_created_again_empty() {
        let home = tempfile::tempdir().unwrap();
        let trash = VolumeTrash::new(&Sandboxes::new(home.path()), Duration::from_secs(60));
        let [old, new] = [1, 2].map(|created| OwnedVolume {
            terms: volume("data", created)
                .iter()
                .next()
                .unwrap()
                .terms
                .clone()
                .unwrap(),
            owner: VolumeOwner::default(),
        });
        let launch = |volume| {
            trash
                .sandboxes
                .make_volume(&trash.directory(volume).unwrap(), None)
        };
        launch(&old).unwrap();
        trash.discard(&old, Disposal::Removed).unwrap();
        assert!(
            launch(&old)
                .unwrap_err()
                .to_string()
                .contains("moved or removed")
        );
        launch(&new).unwrap();

        let entry = Source::<io::Empty>::Entry(trash.store.list().unwrap().remove(0).id);
        trash
            .restore(entry, &old, || view(volume("data", 1), TaskState::Failed))
            .unwrap();
        launch(&old).unwrap();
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
        trash.discard(&old, Disposal::Removed).unwrap();
        trash.discard(&old, Disposal::Removed).unwrap();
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

    fn named(name: &str) -> OwnedVolume {
        OwnedVolume {
            terms: shoal_api::named::terms(name, 1).into(),
            owner: VolumeOwner::default(),
        }
    }

    #[test]
    fn a_missing_volume_is_neither_started_nor_copied_until_it_returns_or_is_imported() {
        let (home, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let trash = VolumeTrash::new(&Sandboxes::new(home.path()), Duration::from_secs(60));
        let (db, wal) = (named("/db"), named("/wal"));
        let directory = trash.directory(&db).unwrap();
        let launch = || trash.sandboxes.make_volume(&directory, None);
        let import = |target: &OwnedVolume| {
            let mut tar = Vec::new();
            archive::pack(files.path(), &mut tar).unwrap();
            let idle = || view(Resources::new(), TaskState::Killed);
            trash
                .restore(Source::Import(&tar[..]), target, idle)
                .unwrap();
        };
        import(&db);
        import(&wal);
        let away = home.path().join("away");
        fs::rename(&directory, &away).unwrap();
        assert!(launch().unwrap_err().to_string().contains("mount its disk"));
        assert!(
            trash
                .origin(&copy::Source::Volumes(vec![db.clone(), wal]))
                .is_err()
        );
        fs::rename(&away, &directory).unwrap();
        launch().unwrap();

        for count in [0, 1] {
            fs::remove_dir_all(home.path().join("volumes")).unwrap();
            assert!(launch().is_err());
            import(&db);
            launch().unwrap();
            assert_eq!(fs::read_dir(&directory).unwrap().count(), count);
            fs::write(files.path().join("rows"), "").unwrap();
        }
    }

    #[test]
    fn a_volume_is_reported_until_it_enters_the_trash_under_the_announced_id() {
        let home = tempfile::tempdir().unwrap();
        let trash = VolumeTrash::new(&Sandboxes::new(home.path()), Duration::from_secs(60));
        let (db, known) = (named("/db"), trash.sandboxes.known());
        let directory = trash.directory(&db).unwrap();
        trash.sandboxes.make_volume(&directory, None).unwrap();
        assert!(known.descriptions::<String>().unwrap().is_empty());
        for text in ["a long description", "short"] {
            known.describe(&directory, &text.to_owned()).unwrap();
            assert_eq!(known.descriptions::<String>().unwrap(), [text]);
        }
        assert!(trash.discard(&db, Disposal::Removed).unwrap());
        assert!(known.descriptions::<String>().unwrap().is_empty());
        let entry = trash.store.list().unwrap().remove(0);
        assert_eq!(Some(entry.id), Entry::id_of(&db.terms));
    }

    #[test]
    fn diverged_data_waits_for_its_disk_and_never_expires() {
        let home = tempfile::tempdir().unwrap();
        let trash = VolumeTrash::new(&Sandboxes::new(home.path()), Duration::ZERO);
        let (db, other) = (named("/db"), named("/other"));
        for volume in [&db, &other] {
            let directory = trash.directory(volume).unwrap();
            trash.sandboxes.make_volume(&directory, None).unwrap();
        }
        let (disk, away) = (home.path().join("volumes"), home.path().join("away"));
        fs::rename(&disk, &away).unwrap();
        assert!(!trash.discard(&db, Disposal::Diverged).unwrap());
        fs::rename(&away, &disk).unwrap();
        for _ in 0..2 {
            assert!(trash.discard(&db, Disposal::Diverged).unwrap());
        }
        assert!(trash.discard(&other, Disposal::Removed).unwrap());
        trash.store.sweep().unwrap();

        let mut entry = trash.store.list().unwrap().remove(0);
        assert_eq!(
            (entry.reason, entry.expires),
            (Reason::Diverged, Entry::NEVER)
        );
        entry.publish();
        assert_eq!(
            (entry.reason, entry.diverged),
            (Reason::Replaced, Some(true))
        );
        trash.purge(&entry.id).unwrap();
        assert!(trash.store.list().unwrap().is_empty());
    }
}
