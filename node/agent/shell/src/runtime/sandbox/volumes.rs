//! Persistent volumes on disk: `volumes/roles/ROLE/ID/NUMBER` below the agent's data or the disk's root, linked into
//! the sandboxes that use them. Slashes in a role become spaces, which no role contains.
//!
//! A volume's directory is created at its first use. It is removed when the ledger records its destruction, never
//! because it is absent from a list. A missing volume directory is never recreated.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, chown, symlink};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use shoal_api::named::NamedMount;
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, Resources, TaskSpec, Terms};
use shoal_builtin::services::FoundVolume;
use shoal_keeper::protocol::Identity;
use shoal_volumes::KnownVolumes;

use super::layout::{Sandboxes, component};
use super::private;
use crate::lock::lock;
use crate::runtime::capabilities::has_capability;

/// The extension of the marker beside a provisional copy that no task has changed.
pub(super) const PROVISIONAL: &str = "provisional";
/// Where sized volumes are, below the agent's data or the root of a disk.
const ROLES: &str = "volumes/roles";

/// A directory that several tasks use.
#[derive(Debug)]
pub(crate) struct Shared {
    pub folder: PathBuf,
    /// Its path in the task's sandbox.
    pub at: Arc<str>,
}

impl Sandboxes {
    /// The directory of a volume. `None` if the resource is not a volume.
    pub(crate) fn volume(&self, terms: &Terms) -> Option<PathBuf> {
        let (volume, role) = (terms.volume()?, terms.role()?);
        let source = terms.disk.as_ref().and_then(|disk| disk.source.as_ref());
        let base = match source {
            Some(source) => PathBuf::from(&**source.root.as_ref()?),
            None => self.root.clone(),
        };
        let group = match role.as_str() {
            "*" => base.join(NAMED),
            role => base.join(ROLES).join(role.replace('/', " ")),
        };
        let id = group.join(component(&volume.id));
        Some(id.join(volume.created.to_string()))
    }

    /// The directories of the volumes that a task uses.
    pub(crate) fn volumes(&self, resources: &Resources) -> Vec<PathBuf> {
        let terms = terms_of(resources);
        terms.filter_map(|terms| self.volume(terms)).collect()
    }

    /// All volumes and shared directories of a running task.
    pub(crate) fn folders(&self, task: &Assignment) -> Vec<PathBuf> {
        let mut folders = self.volumes(&task.spec.resources);
        folders.extend(task.spec.named_volumes().iter().map(|it| self.named(it)));
        // They were created when the task started.
        let shared = self.shared(task).unwrap_or_default();
        folders.extend(shared.into_iter().map(|shared| shared.folder));
        folders
    }

    /// A task's shared directories in its executor's sandbox, which is created on first use. The agent owns that
    /// sandbox, so no task can replace a directory with a link.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn shared(&self, assignment: &Assignment) -> io::Result<Vec<Shared>> {
        let folders = assignment.spec.shared();
        let Some(host) = assignment.host().filter(|_| !folders.is_empty()) else {
            return Ok(Vec::new());
        };
        let container = ContainerId::of(assignment.agent, host.launch);
        let sandbox = self.make(assignment.agent, &host, container)?;
        let shared = folders.iter().map(|shared| {
            let folder = resolve_shared(&sandbox, &inside(&shared.path)?)?;
            Ok(Shared {
                // A volume of the executor has a link there.
                folder: fs::read_link(&folder).map_or(folder, |link| self.resolve_link(&link)),
                at: Arc::clone(&shared.at),
            })
        });
        shared.collect()
    }

    /// Links the executor's volumes that a task shares into the executor's sandbox.
    ///
    /// # Errors
    /// An I/O error, or a shared path contains a volume.
    pub(crate) fn link_host_volumes(
        &self,
        assignment: &Assignment,
        volumes: &Resources,
        owner: Option<&Identity>,
    ) -> io::Result<()> {
        let Some(host) = assignment.host().filter(|_| !volumes.is_empty()) else {
            return Ok(());
        };
        let container = ContainerId::of(assignment.agent, host.launch);
        let sandbox = self.make(assignment.agent, &host, container)?;
        let shared = assignment.spec.shared().iter();
        let shared = shared.map(|shared| inside(&shared.path));
        let shared = shared.collect::<io::Result<Vec<PathBuf>>>()?;
        shared.iter().try_for_each(|path| refuse_private(path))?;
        for terms in terms_of(volumes) {
            let (Some(volume), Some(folder)) = (terms.volume(), self.volume(terms)) else {
                continue;
            };
            let at = inside(&volume.container_path)?;
            if let Some(enclosing) = shared.iter().find(|path| is_within(&at, path)) {
                return Err(io::Error::other(format!(
                    "the task shares '{}', which contains a volume: share '{}' directly",
                    enclosing.display(),
                    at.display()
                )));
            }
            if !shared.iter().any(|path| path.starts_with(&at)) {
                continue;
            }
            self.make_volume(&folder, owner)?;
            let link = link_path(&links(&sandbox, &at), &at)?;
            let parent = link.parent().unwrap_or(&sandbox);
            let linked = symlink(self.link_target(parent, &folder), &link);
            // Another task of the executor may have created the link.
            if !link.is_symlink() {
                linked?;
            }
        }
        Ok(())
    }

    /// Creates a task's new volumes, and links all of them into its sandbox.
    ///
    /// # Errors
    /// An I/O error, or a path leaves the sandbox.
    pub(crate) fn link_volumes(
        &self,
        sandbox: &Path,
        resources: &Resources,
        shared: &[Shared],
        owner: Option<&Identity>,
    ) -> io::Result<()> {
        let mut wanted = Vec::new();
        let mut want = |inside: PathBuf, folder: PathBuf| {
            let first = inside.components().next().map(Component::as_os_str);
            let first = sandbox.join(first.unwrap_or_default());
            // An existing entry may belong to the task, and all volumes were linked before it started.
            if fs::symlink_metadata(&first).is_err() {
                wanted.push((inside, folder));
            }
        };
        for folder in shared {
            want(inside(&folder.at)?, folder.folder.clone());
        }
        for terms in terms_of(resources) {
            let (Some(volume), Some(folder)) = (terms.volume(), self.volume(terms)) else {
                continue;
            };
            want(inside(&volume.container_path)?, folder);
        }
        for (inside, folder) in wanted {
            self.make_volume(&folder, owner)?;
            let link = link_path(sandbox, &inside)?;
            let parent = link.parent().unwrap_or(sandbox);
            symlink(self.link_target(parent, &folder), &link)?;
        }
        Ok(())
    }

    /// The link target for a volume. It is relative within the agent's data, because the task's user may be unable
    /// to search the directories above.
    fn link_target(&self, from: &Path, folder: &Path) -> PathBuf {
        let within = (
            from.strip_prefix(&self.root),
            folder.strip_prefix(&self.root),
        );
        let (Ok(from), Ok(folder)) = within else {
            return folder.to_owned();
        };
        let up: PathBuf = from.components().map(|_| Component::ParentDir).collect();
        up.join(folder)
    }

    /// The directory that a link of [`Sandboxes::link_target`] leads to.
    fn resolve_link(&self, link: &Path) -> PathBuf {
        let parts = link.components();
        let down: PathBuf = parts
            .skip_while(|part| *part == Component::ParentDir)
            .collect();
        self.root.join(down)
    }

    /// The volumes that this agent has created or received.
    pub(crate) fn known(&self) -> KnownVolumes {
        KnownVolumes::new(&self.root)
    }

    /// The host directories with which this agent has launched services.
    pub(crate) fn known_directories(&self) -> KnownVolumes {
        KnownVolumes::of_directories(&self.root)
    }

    /// Stores what a restored cluster needs to return a service to the host directories of a task.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn describe_directories(&self, task: &TaskSpec) -> io::Result<()> {
        let Some((service, found)) = FoundVolume::of_directories(task, |it| Path::new(it).exists())
        else {
            return Ok(());
        };
        let (known, key) = (self.known_directories(), service.as_str().replace('/', "+"));
        known.record(Path::new(&key))?;
        known.describe(Path::new(&key), &found)?;
        known.keep_newest(shoal_volumes::limits::KNOWN_DIRECTORIES)
    }

    /// Stores what a restored cluster needs to find the volumes of a task. `held` has the sized ones.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn describe_volumes(&self, task: &TaskSpec, held: &Resources) -> io::Result<()> {
        for (terms, found) in FoundVolume::of_task(task, held) {
            if let Some(folder) = self.volume(&terms) {
                self.known().describe(&folder, &found)?;
            }
        }
        Ok(())
    }

    /// The directories of the volumes on the root disk and on the disks among `resources`.
    fn all_volumes(&self, resources: &Resources) -> Vec<PathBuf> {
        let disks = resources.iter().filter_map(|it| {
            let source = it.terms.as_ref()?.disk.as_ref()?.source.as_ref()?;
            source.root.as_deref().map(Path::new)
        });
        let roles = disks
            .chain([self.root.as_path()])
            .flat_map(|it| subdirectories(it.join(ROLES)));
        let groups = roles.chain([self.root.join(NAMED)]);
        let all = groups.flat_map(subdirectories).flat_map(subdirectories);
        all.filter(|it| it.extension().is_none()).collect()
    }

    /// The volumes with data that no task has described: a transfer has filled them, or an earlier release.
    pub(crate) fn undescribed_volumes(&self, resources: &Resources) -> Vec<FoundVolume> {
        let all = self.all_volumes(resources).into_iter().filter(|volume| {
            !self.known().is_described::<FoundVolume>(volume)
                && !volume.with_extension(PROVISIONAL).exists()
                && !fs::read_dir(volume).is_ok_and(|mut it| it.next().is_none())
        });
        let ids = all.filter_map(|it| Some(it.parent()?.file_name()?.to_str()?.to_owned()));
        ids.map(FoundVolume::undescribed).collect()
    }

    /// Records all volumes. Releases before 0.4 recorded none.
    pub(crate) fn record_volumes(&self, resources: &Resources) {
        for volume in self.all_volumes(resources) {
            if let Err(error) = self.known().record(&volume) {
                tracing::warn!(volume = %volume.display(), %error, "cannot record a volume");
            }
        }
    }

    /// Creates a volume at its first use. Every start of a process calls it.
    ///
    /// # Errors
    /// The volume is missing or went to the trash, or I/O fails.
    pub(crate) fn make_volume(&self, folder: &Path, owner: Option<&Identity>) -> io::Result<()> {
        let held = lock(&self.folders);
        if !folder.is_dir() {
            self.known().check(folder)?;
            super::tombstones::check(&self.root, folder)?;
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o755);
            builder.create(folder)?;
            if let Some(owner) = owner {
                chown(folder, Some(owner.uid), Some(owner.gid))?;
            }
        }
        drop(held);
        // The scratch directory of a pod is not persistent.
        match folder.starts_with(self.root.join("slaves")) {
            true => Ok(()),
            false => self.known().record(folder),
        }
    }

    /// Deletes a volume. An unused one has no directory.
    ///
    /// # Errors
    /// An I/O error. Some data may remain.
    pub(crate) fn remove_volume(&self, terms: &Terms) -> io::Result<()> {
        let Some(folder) = self.volume(terms) else {
            return Ok(());
        };
        let _held = lock(&self.folders);
        match fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        if let Some(id) = folder.parent() {
            // Another volume with the same id may still be there.
            let _kept = fs::remove_dir(id);
        }
        self.known().forget(&folder)
    }
}

/// None if the directory cannot be read.
pub(super) fn subdirectories(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|it| it.path()).filter(|it| it.is_dir())
}

/// Whether a path is below another one.
fn is_within(path: &Path, enclosing: &Path) -> bool {
    path != enclosing && path.starts_with(enclosing)
}

/// The base for the link to an executor's volume. A nested path goes below the private directory, because tasks
/// might share and modify its parents.
fn links(sandbox: &Path, at: &Path) -> PathBuf {
    match at.iter().count() {
        1 => sandbox.to_owned(),
        _ => sandbox.join(private::DIRECTORY).join("volumes"),
    }
}

/// Creates the parents of a volume's link, and returns its path. Rejects a path inside another volume, where tasks
/// can plant links.
fn link_path(base: &Path, inside: &Path) -> io::Result<PathBuf> {
    let mut enclosing = inside.ancestors().skip(1);
    if let Some(outer) = enclosing.find(|part| base.join(part).is_symlink()) {
        let (inside, outer) = (inside.display(), outer.display());
        let why = format!("'{inside}' is inside '{outer}', which is also a volume");
        return Err(io::Error::other(why));
    }
    let link = base.join(inside);
    fs::create_dir_all(link.parent().unwrap_or(base))?;
    Ok(link)
}

/// Rejects the private directory, which holds the agent's links to volumes.
fn refuse_private(inside: &Path) -> io::Result<()> {
    match inside.starts_with(private::DIRECTORY) {
        true => {
            let why = format!("'{}' is reserved for the agent", private::DIRECTORY);
            Err(io::Error::other(why))
        }
        false => Ok(()),
    }
}

/// Resolves a shared directory in an executor's sandbox or volume. Rejects links in the components that tasks
/// control.
fn resolve_shared(sandbox: &Path, inside: &Path) -> io::Result<PathBuf> {
    refuse_private(inside)?;
    let prefixes: Vec<&Path> = inside.ancestors().collect();
    // From the shortest prefix, which is empty, to the whole path.
    let linked = prefixes.iter().rev().skip(2).find(|part| {
        let link = links(sandbox, part).join(part);
        link.is_symlink()
    });
    let (base, trusted) = match linked {
        Some(volume) => (links(sandbox, volume), volume.iter().count()),
        None => (sandbox.to_owned(), 1),
    };
    let mut below = prefixes.iter().filter(|part| part.iter().count() > trusted);
    match below.any(|part| base.join(part).is_symlink()) {
        true => Err(io::Error::other(format!(
            "a task has placed a symbolic link in the path '{}'",
            inside.display()
        ))),
        false => Ok(base.join(inside)),
    }
}

/// A path in a sandbox: relative, without `..`.
pub(crate) fn inside(path: &str) -> io::Result<PathBuf> {
    let mut inside = PathBuf::new();
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => inside.push(name),
            Component::CurDir => {}
            Component::Prefix(_) | Component::RootDir | Component::ParentDir => {
                let why = format!("'{path}' is not a path inside the sandbox");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
        }
    }
    if inside.as_os_str().is_empty() {
        let why = format!("'{path}' is the sandbox itself");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    Ok(inside)
}

/// Where named volumes are, below the agent's data.
pub(crate) const NAMED: &str = "volumes/named";

/// Whether a task gets a symbolic link to a volume instead of a mount.
pub(crate) fn is_linked(spec: &TaskSpec, mount: &NamedMount) -> bool {
    spec.image().is_none()
        && !mount.read_only
        && !mount.at.starts_with('/')
        && !has_capability("SYS_ADMIN")
}

/// Whether a directory is a named volume that tasks may reach only through their mounts, which can be read-only.
pub(crate) fn is_mounted(data: &Path, directory: &Path) -> bool {
    directory.starts_with(data.join(NAMED)) && has_capability("SYS_ADMIN")
}

impl Sandboxes {
    /// The directory of a named volume.
    pub(crate) fn named(&self, mount: &NamedMount) -> PathBuf {
        self.volume(&mount.terms())
            .expect("these are the terms of a volume")
    }

    /// The named volumes that are linked into the sandbox of a task.
    pub(crate) fn linked(&self, spec: &TaskSpec) -> impl Iterator<Item = Shared> {
        let linked = spec.named_volumes().iter().filter(|it| is_linked(spec, it));
        linked.map(|it| Shared {
            folder: self.named(it),
            at: it.at.clone(),
        })
    }
}

/// The link that marks a volume as filled by a carry-over.
pub(crate) fn carry_marker(volume: &Path) -> PathBuf {
    volume.with_extension("carried")
}

/// The terms of the resources that have any. Those of volumes are among them.
pub(crate) fn terms_of(resources: &Resources) -> impl Iterator<Item = &Terms> {
    resources.iter().filter_map(|one| one.terms.as_deref())
}
#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use shoal_api::executor::Host;
    use shoal_api::task::{Demand, SharedFolder};
    use shoal_api::{
        Amount, Disk, ExecutorId, LaunchIndex, Reservation, Resource, Role, Value, Volume,
    };

    use super::*;
    use crate::runtime::sample;

    pub fn volume(path: &str, created: u64) -> Resources {
        let terms = Terms {
            reservations: vec![Reservation::fixed(Role::new("a/b").unwrap())],
            disk: Some(Disk {
                source: None,
                volume: Some(Volume {
                    id: Arc::from("v"),
                    principal: None,
                    container_path: Arc::from(path),
                    created,
                }),
            }),
            ..Terms::default()
        };
        let value = Value::Scalar(Amount(1_000));
        Resources::from_list([Resource::on(Arc::from("disk"), value, terms)]).unwrap()
    }

    fn terms(resources: &Resources) -> Terms {
        (**resources.iter().next().unwrap().terms.as_ref().unwrap()).clone()
    }

    #[test]
    fn data_outlives_tasks_and_is_deleted_with_its_volume() {
        let folder = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(folder.path());
        let run = |name: &str, resources: &Resources| {
            let sandbox = folder.path().join(name);
            fs::create_dir(&sandbox).unwrap();
            sandboxes
                .link_volumes(&sandbox, resources, &[], None)
                .unwrap();
            sandboxes
                .link_volumes(&sandbox, resources, &[], None)
                .unwrap();
            sandbox
        };
        let one = volume("in/data", 7);
        let first = run("first", &one);
        fs::write(first.join("in/data/file"), "kept").unwrap();
        fs::remove_dir_all(&first).unwrap();
        let second = run("second", &one);
        assert_eq!(
            fs::read_to_string(second.join("in/data/file")).unwrap(),
            "kept"
        );
        let other = run("other", &volume("data", 8));
        assert!(
            !other.join("data/file").exists(),
            "another volume of that id is empty"
        );
        sandboxes.remove_volume(&terms(&one)).unwrap();
        sandboxes.remove_volume(&terms(&one)).unwrap();
        assert!(!second.join("in/data/file").exists());
        assert!(folder.path().join("volumes/roles/a b/v/8").is_dir());
    }

    #[test]
    fn sibling_volumes_are_all_linked() {
        let folder = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(folder.path());
        let sandbox = folder.path().join("task");
        fs::create_dir(&sandbox).unwrap();
        let both = [volume("data/db", 1), volume("data/wal", 2)];
        let both = both.iter().flat_map(|one| one.iter().cloned());
        let both = Resources::from_list(both).unwrap();
        sandboxes.link_volumes(&sandbox, &both, &[], None).unwrap();
        fs::write(sandbox.join("data/db/a"), "1").unwrap();
        fs::write(sandbox.join("data/wal/b"), "2").unwrap();
        assert!(folder.path().join("volumes/roles/a b/v/1/a").exists());
        assert!(folder.path().join("volumes/roles/a b/v/2/b").exists());
    }

    #[test]
    fn no_volume_is_linked_into_another_one() {
        let folder = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(folder.path());
        let (data, outside) = (
            folder.path().join("volumes/roles/a b/v/1"),
            folder.path().join("outside"),
        );
        // An earlier task has left a link in the volume.
        fs::create_dir_all(&data).unwrap();
        fs::create_dir(&outside).unwrap();
        symlink(&outside, data.join("x")).unwrap();
        let sandbox = folder.path().join("task");
        fs::create_dir(&sandbox).unwrap();
        let both = [volume("data", 1), volume("data/x/y", 2)];
        let both = both.iter().flat_map(|one| one.iter().cloned());
        let both = Resources::from_list(both).unwrap();
        let linked = sandboxes.link_volumes(&sandbox, &both, &[], None);
        assert!(linked.is_err());
        assert!(!outside.join("y").is_symlink());
    }

    #[test]
    fn a_volume_of_an_executor_may_be_deep_in_its_sandbox() {
        let folder = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(folder.path());
        let found_of = |volumes: &Resources, path: &str| {
            let mut task = sample::assignment(None, &[]);
            let host = Host {
                executor: ExecutorId::new("e").unwrap(),
                launch: LaunchIndex(9),
                group: None,
            };
            let shared = SharedFolder {
                path: Arc::from(path),
                at: Arc::from("in"),
            };
            let spec = Arc::make_mut(&mut task.spec);
            *spec.demands = vec![Demand::Host(host), Demand::Shared(vec![shared])];
            sandboxes.link_host_volumes(&task, volumes, None)?;
            let mut shared = sandboxes.shared(&task)?;
            Ok::<_, io::Error>(shared.remove(0).folder)
        };
        let volumes = volume("a/b/c", 7);
        let found = |path: &str| found_of(&volumes, path);
        let data = folder.path().join("volumes/roles/a b/v/7");
        // The second task reuses the link of the first.
        assert_eq!(found("a/b/c").unwrap(), data);
        assert_eq!(found("a/b/c").unwrap(), data);
        fs::create_dir(data.join("d")).unwrap();
        let inner = fs::canonicalize(found("a/b/c/d").unwrap()).unwrap();
        assert_eq!(inner, fs::canonicalize(data.join("d")).unwrap());
        symlink("/etc", data.join("link")).unwrap();
        for bad in ["a/b/c/link", "a", "a/b", ".private/volumes"] {
            assert!(found(bad).is_err(), "{bad}");
        }
        assert!(found_of(&volume(".private", 8), ".private").is_err());
        assert!(!folder.path().join("volumes/roles/a b/v/8").exists());
    }

    #[test]
    fn a_link_in_a_shared_directory_is_rejected() {
        let sandbox = tempfile::tempdir().unwrap();
        let path = sandbox.path();
        fs::create_dir(path.join("a")).unwrap();
        symlink("/etc", path.join("a/link")).unwrap();
        symlink("/volume", path.join("volume")).unwrap();
        for good in ["a", "a/b", "volume", "volume/b"] {
            assert_eq!(
                resolve_shared(path, Path::new(good)).unwrap(),
                path.join(good)
            );
        }
        for bad in ["a/link", "a/link/b"] {
            assert!(resolve_shared(path, Path::new(bad)).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_path_that_leads_out_of_the_sandbox_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(folder.path());
        for bad in ["/etc", "../x", "a/../../x", ".", ""] {
            let linked = sandboxes.link_volumes(folder.path(), &volume(bad, 1), &[], None);
            assert!(linked.is_err(), "{bad}");
        }
    }

    #[test]
    fn a_volume_with_data_and_no_description_is_reported_by_its_id() {
        let data = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(data.path());
        let [old, described, empty] =
            ["shop+db/2", "new/3", "idle/4"].map(|it| data.path().join(NAMED).join(it));
        for volume in [old.join("d"), described.join("d"), empty] {
            fs::create_dir_all(volume).unwrap();
        }
        let seeded = data.path().join(NAMED).join("conf/5");
        fs::create_dir_all(seeded.join("d")).unwrap();
        fs::write(seeded.with_extension(PROVISIONAL), "").unwrap();
        sandboxes.record_volumes(&Resources::new());
        let found = FoundVolume::undescribed("shop+db".to_owned());
        sandboxes.known().describe(&described, &found).unwrap();
        assert_eq!(sandboxes.undescribed_volumes(&Resources::new()), [found]);
    }

    #[test]
    fn volumes_of_an_earlier_release_are_recorded() {
        let data = tempfile::tempdir().unwrap();
        let sandboxes = Sandboxes::new(data.path());
        let all =
            ["volumes/roles/a b/v/1", "volumes/named/shop+db/2"].map(|it| data.path().join(it));
        for volume in &all {
            fs::create_dir_all(volume).unwrap();
        }
        sandboxes.record_volumes(&Resources::new());
        fs::remove_dir_all(data.path().join("volumes")).unwrap();
        for volume in &all {
            assert!(sandboxes.make_volume(volume, None).is_err());
            assert!(!volume.exists());
        }
    }
}
