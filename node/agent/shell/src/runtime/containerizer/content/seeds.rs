//! Creates a named volume, or a provisional copy of it, with the files of a task's definition.
//!
//! The files are synced in `NUMBER.partial` and then renamed, so a directory that exists is never seeded again. A service
//! that has deleted its files does not get them back.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use shoal_agent::Spawn;
use shoal_api::TaskSpec;
use shoal_api::named::NamedMount;
use shoal_api::secret::SecretPlace;
use shoal_api::seed::Seed;
use shoal_file_tree::remove_tree;
use shoal_keeper::protocol::Identity;

use super::templates;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::sandbox::private::mount_point;
use crate::runtime::sandbox::provisional::{Marker, seed_digest};
use crate::runtime::sandbox::tombstones;
use crate::runtime::sandbox::volumes::inside;

impl Launcher {
    /// Creates the directory of a mount from its seed, unless it exists.
    pub(super) fn seed(
        &self,
        spawn: &Spawn,
        mount: &NamedMount,
        seed: &Seed,
        owner: Option<&Identity>,
    ) -> io::Result<()> {
        let (spec, volume) = (&*spawn.assignment.spec, self.sandboxes.named(mount));
        if volume.is_dir() {
            return Ok(());
        }
        self.sandboxes.known().check(&volume)?;
        tombstones::check(&self.sandboxes.root, &volume)?;
        let (parent, partial) = (
            volume.parent().unwrap_or(&volume),
            volume.with_extension("partial"),
        );
        fs::create_dir_all(&partial)?;
        let lock = File::open(parent)?;
        lock.lock()?;
        remove_tree(&partial)?;
        if volume.is_dir() {
            return Ok(());
        }
        fs::create_dir(&partial)?;
        let is_own = |path: &Path| path.starts_with(&*seed.files);
        templates::write_some(spec, &self.context.isolation, &partial, owner, is_own)
            .map_err(io::Error::other)?;
        let mut tree = partial.join(inside(&seed.files)?);
        let subpath = spec.settings().subpath(&mount.at).map(inside).transpose()?;
        if let Some(subpath) = &subpath {
            let root = Path::new("volume");
            let directory = root.join(subpath.parent().unwrap_or(Path::new("")));
            mount_point(&partial, &directory, true, owner).map_err(io::Error::other)?;
            fs::rename(&tree, partial.join(root).join(subpath))?;
            tree = partial.join(root);
        }
        shoal_volumes::sync::mark_seeded(&tree)?;
        shoal_disk::sync_tree(&tree)?;
        if seed.is_provisional {
            let mount_points = mount_points(spec, &mount.at, &subpath.unwrap_or_default());
            let marker = Marker {
                name: mount.name.to_string(),
                created: mount.created,
                user: spec.user.as_deref().unwrap_or_default().to_owned(),
                container: spawn.container.to_string(),
                seed: seed_digest(&tree, &mount_points)?,
                mount_points,
            };
            self.provisional.watch(&volume, marker)?;
        }
        fs::rename(&tree, &volume)?;
        remove_tree(&partial)?;
        lock.sync_all()
    }
}

/// The targets of a task's mounts below `at`, as paths in the volume whose `subpath` is mounted there.
fn mount_points(spec: &TaskSpec, at: &str, subpath: &Path) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(spec.mounts().iter().map(|it| &*it.at));
    all.extend(spec.named_volumes().iter().map(|it| &*it.at));
    all.extend(spec.settings().bundles.into_iter().map(|it| &*it.at));
    all.extend(shoal_api::nfs::mounts(&spec.demands).map(|it| &*it.at));
    for secret in spec.secrets() {
        if let SecretPlace::File(path) = &secret.place {
            all.push(path);
        }
    }
    let below = all.into_iter().filter(|it| *it != at);
    let below = below.filter_map(|it| Path::new(it).strip_prefix(at).ok());
    below.map(|it| subpath.join(it)).collect()
}
