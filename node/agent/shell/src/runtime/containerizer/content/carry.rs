//! Carries the data of unmounted `VOLUME` directories over to named volumes, and back after a rollback.
//!
//! The link `NUMBER.carried` beside a volume names the container whose data it has. While the link exists, the volume is
//! the authoritative copy; otherwise the writable layer is. The link changes only after the other copy is synced, so the
//! next launch repeats an interrupted copy.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use shoal_agent::Spawn;
use shoal_api::layer::CarryOver;
use shoal_api::named::NamedMount;
use shoal_api::size;
use shoal_api::task::Assignment;
use shoal_file_tree::remove_tree;
use shoal_host::cancel::Cancel;
use shoal_host::reserve::Reserve;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_images::{Images, KeptRoot, Label, Role};

use super::named;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::containerizer::oci::layer;
use crate::runtime::sandbox::volumes::carry_marker;

/// Precedes the claim in a [`carry_marker`] if the container had not written to the directory.
const UNCHANGED: &str = "unchanged";
const DISCARD: &str = "to discard the data, run `shoal stop` for the service and apply again";

/// Keeps the source of a carry-over beyond the end of its task, and checks that the disk of `volumes` has room for a copy.
///
/// # Errors
/// Why the update must not stop the container.
pub(crate) fn hold(
    context: &AgentContext,
    volumes: &Path,
    live: &[&Assignment],
    carry: &CarryOver,
) -> Result<(), String> {
    let images = &context.images;
    let label = |owner| Label {
        owner,
        index: carry.index,
        config: carry.config,
        instance: carry.source.number,
        role: Role::None,
    };
    let is_source = |it: &Assignment| {
        layer::instance(it) == Some(carry.source) && layer::sidecar(it) == carry.sidecar
    };
    if let Some(task) = live.iter().find(|it| is_source(it)) {
        if let Some(daemon) = context
            .docker
            .as_ref()
            .filter(|it| it.has(task.container()))
        {
            let process = daemon.configuration(task.container())?;
            let mut all = carry.volumes.iter().chain(&carry.existing);
            return all.find(|it| process.overlaps_volume(&it.at)).map_or(Ok(()), |it| {
                Err(format!(
                    "cannot carry {} over from a container of the Docker daemon; save it with `docker cp` for \
                     `shoal volumes import`; {DISCARD}",
                    it.at
                ))
            });
        }
        if images.kept(task.container()).is_none() {
            images
                .keep_running(task.container(), &label(layer::owner(task)))
                .map_err(failed)?;
        }
    }
    let suffix = layer::owner_suffix(carry.source.service, &carry.sidecar);
    let found = images
        .find_kept(|it| it.owner.ends_with(&suffix) && it.continues(&label(it.owner.clone())));
    found.map_or(Ok(()), |it| accept(images, &it, volumes, carry))
}

fn failed(error: io::Error) -> String {
    format!("cannot keep the container's data: {error}")
}

/// Makes a root the source of a carry-over, unless its data would be hidden or does not fit.
fn accept(
    images: &Images,
    source: &KeptRoot,
    volumes: &Path,
    carry: &CarryOver,
) -> Result<(), String> {
    for NamedMount { name, at, .. } in &carry.existing {
        if images
            .volume_directory(source, at)
            .map_err(failed)?
            .is_some_and(|it| it.is_changed())
        {
            return Err(format!(
                "the existing volume {name} would hide the container's data in {at}; to carry the data over, mount a \
                 new volume or run `shoal volumes remove {name}`; {DISCARD}"
            ));
        }
    }
    if source.label.role == Role::Copied {
        return Ok(());
    }
    let mut bytes = 0;
    for NamedMount { at, .. } in &carry.volumes {
        if let Some(directory) = images.volume_directory(source, at).map_err(failed)? {
            bytes += directory.bytes().map_err(failed)?;
            let room = Reserve::of(
                volumes
                    .ancestors()
                    .find(|it| it.exists())
                    .unwrap_or(volumes),
            )
            .take(bytes);
            room.map_err(|error| {
                format!(
                    "carrying {at} over to a volume needs {}, but {error}",
                    size::write(bytes)
                )
            })?;
        }
    }
    if source.label.role == Role::Unclaimed {
        source.sync().map_err(failed)?;
    }
    source.set_role(Role::Source).map_err(failed)
}

impl Launcher {
    /// Brings the data of an unfinished carry-over to where a task expects it.
    ///
    /// # Errors
    /// Why the task cannot start. The authoritative copy is intact.
    pub(crate) fn carry(&self, spawn: &Spawn, cancel: &Cancel) -> Result<(), String> {
        let (task, images) = (&*spawn.assignment, &self.context.images);
        let Some(carry) = task
            .spec
            .settings()
            .kept_layer
            .and_then(|it| it.carry.as_ref())
        else {
            return Ok(());
        };
        let (owner, mounts) = (layer::owner(task), task.spec.named_volumes());
        let (mounted, mut others): (Vec<_>, Vec<_>) = (carry.volumes.iter()).partition(|it| {
            mounts
                .iter()
                .any(|own| (&own.name, &own.at, own.created) == (&it.name, &it.at, it.created))
        });
        let source = images.find_kept(|it| {
            it.owner == owner
                && matches!(it.role, Role::Source | Role::Copied)
                && it.instance >= carry.source.number
        });
        let source = source.filter(|_| !mounted.is_empty());
        if source
            .as_ref()
            .is_some_and(|it| !images.await_unused(it, spawn.container, cancel))
        {
            return Err(
                "cannot carry data over, because the previous container still runs".to_owned(),
            );
        }
        // Parents come first, because copying a directory back replaces everything below it.
        others.sort_by_key(|it| &it.at);
        for mount @ NamedMount { name, at, .. } in others {
            // If another volume now has this path, the data returns to `source`, from which that
            // volume is filled afterwards.
            let target = source
                .clone()
                .filter(|_| mounted.iter().any(|it| it.at == *at));
            let Some(target) = target.or_else(|| images.kept(spawn.container)) else {
                continue;
            };
            let copied = self.copy_back(&target, mount, cancel);
            copied.map_err(|error| {
                format!(
                    "cannot copy the volume {name} back to {at}: {error}; the volume keeps the data"
                )
            })?;
        }
        let Some(source) = source else { return Ok(()) };
        for mount @ NamedMount { name, at, .. } in mounted {
            self.fill(task, &source, mount, cancel).map_err(|error| {
                format!("cannot carry {at} over to the volume {name}: {error}; the previous container's data is kept")
            })?;
        }
        source
            .set_role(Role::Copied)
            .map_err(|error| format!("cannot record a carry-over: {error}"))
    }

    fn fill(
        &self,
        task: &Assignment,
        source: &KeptRoot,
        mount: &NamedMount,
        cancel: &Cancel,
    ) -> io::Result<()> {
        let Some(directory) = self.context.images.volume_directory(source, &mount.at)? else {
            return Ok(());
        };
        let (volume, claim) = (self.sandboxes.named(mount), claim(source, mount));
        let lock = named::create(&self.sandboxes, &volume, None)?;
        let is_empty = fs::read_dir(&volume)?.next().is_none();
        let no_copy = task
            .spec
            .named_volumes()
            .iter()
            .any(|it| it.at == mount.at && it.no_copy);
        match fs::read_link(carry_marker(&volume)) {
            // The volume holds only the image's files, so this container's data may replace them.
            Ok(other) if other.starts_with(UNCHANGED) && directory.is_changed() => {
                fs::remove_file(carry_marker(&volume))?;
            }
            Ok(other) if other != claim && directory.is_changed() => {
                return Err(io::Error::other(
                    "it already has the data of another directory; give each its own volume",
                ));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if directory.is_changed() || (is_empty && !no_copy) => {}
            Ok(_) | Err(_) => return Ok(()),
        }
        let [partial, seed, replaced] =
            ["partial", "seed", "replaced"].map(|it| volume.with_extension(it));
        remove_tree(&partial)?;
        remove_tree(&seed)?;
        fs::create_dir(&partial)?;
        let copied = directory
            .copy(&partial, cancel)
            .and_then(|()| shoal_disk::sync_tree(&partial));
        copied.inspect_err(|_| drop(remove_tree(&partial)))?;
        // Existing files go to the trash. They are from an earlier attempt, or from another task
        // that uses the volume and has started first.
        if !is_empty || replaced.exists() {
            fs::create_dir_all(&replaced)?;
            named::move_entries(&volume, &replaced)?;
            let trash = self
                .trash
                .get()
                .expect("the agent sets it before its first launch");
            trash.put_replaced(&replaced, mount, &task.spec)?;
        }
        named::move_entries(&partial, &volume)?;
        remove_tree(&partial)?;
        let prefix = if directory.is_changed() {
            ""
        } else {
            UNCHANGED
        };
        symlink(Path::new(prefix).join(claim), carry_marker(&volume))?;
        tracing::info!(
            volume = &*mount.name,
            path = &*mount.at,
            "carried a container's data over to a volume"
        );
        counter(&catalogue::AGENT_WRITABLE_LAYERS, &["carried"]).increment(1);
        lock.sync_all()
    }

    fn copy_back(&self, target: &KeptRoot, mount: &NamedMount, cancel: &Cancel) -> io::Result<()> {
        let volume = self.sandboxes.named(mount);
        if !volume.exists() {
            return self.sandboxes.known().check(&volume);
        }
        let lock = named::create(&self.sandboxes, &volume, None)?;
        let found = match fs::read_link(carry_marker(&volume)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        if found.strip_prefix(UNCHANGED).unwrap_or(&found) != claim(target, mount) {
            return Ok(());
        }
        self.context
            .images
            .replace_directory(target, &mount.at, &volume, cancel)?;
        target.set_role(Role::Source)?;
        fs::remove_file(carry_marker(&volume))?;
        tracing::info!(
            volume = &*mount.name,
            path = &*mount.at,
            "copied a volume back into a container"
        );
        counter(&catalogue::AGENT_WRITABLE_LAYERS, &["returned"]).increment(1);
        lock.sync_all()
    }
}

/// The content of a [`carry_marker`]: one directory of one container.
fn claim(root: &KeptRoot, mount: &NamedMount) -> PathBuf {
    format!("from {} {}", root.label.owner, mount.at).into()
}
