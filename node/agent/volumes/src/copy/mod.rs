//! Incremental, verified copies of volumes, for moves, snapshots and exports.
//!
//! A pass has three steps: the target describes what it has, the source sends the difference, and the target receives
//! it. The caller connects their streams. `docs/internals/volume-copies.md` has the design.
//!
//! - `send` decides which files are read and which blocks are sent. Start at `Sender::node`.
//! - `replica` stores a received tree, and `pooled` does so for snapshots.
//! - Snapshots share unchanged blocks in one `pool` for each volume. `Pooled::prepare` starts a
//!   snapshot from the `manifest` of the previous one.
//! - A snapshot becomes durable in two steps: `Pooled::save` syncs its blocks and manifest, and `Snapshots::commit`
//!   writes its record and renames it out of the staging directory.

mod archives;
mod blocks;
mod budget;
mod frame;
mod manifest;
mod pass;
mod pool;
mod pooled;
mod replica;
mod restore;
mod send;
mod snapshots;
mod stage;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use shoal_client::copy::{Failure, Fence, Pass, Progress, Target};
use shoal_file_tree::remove_read_only_tree;

use self::blocks::{Index, key};
pub use self::frame::{HEARTBEAT, fail};
pub use self::pass::{Origin, Quiesce};
use self::replica::Replica;
pub use self::restore::Staged;
pub use self::snapshots::Snapshots;
use self::stage::Stage;
use crate::{archive, limits};

/// Relative to the agent's data directory or to the root of a disk.
const STAGING: &str = "volumes/staging";
/// Relative to the agent's data directory.
const SNAPSHOTS: &str = "volumes/snapshots";

/// Where a volume is on its agent.
#[derive(Clone, Debug)]
pub struct Location {
    /// The directory, which need not exist.
    pub directory: PathBuf,
    /// The root of its PATH or MOUNT disk.
    pub disk: Option<PathBuf>,
}

impl Location {
    fn key(&self) -> String {
        key(self.directory.as_os_str().as_encoded_bytes())
    }
}

/// The copies of one agent. All methods block, and their errors convert to a `CopyError`.
#[derive(Clone, Debug)]
pub struct Copies {
    staging: PathBuf,
    /// The snapshots that the agent holds.
    pub snapshots: Snapshots,
}

impl Copies {
    /// The copies in an agent's data directory.
    pub fn new(data: &Path) -> Copies {
        Copies {
            staging: data.join(STAGING),
            snapshots: Snapshots(data.join(SNAPSHOTS)),
        }
    }

    /// Writes the block hashes of what the target already has.
    pub fn describe(&self, target: &Target<Location>, out: &mut dyn Write) -> io::Result<()> {
        let (_stages, replicas) = self.open(target)?;
        replicas
            .iter()
            .try_for_each(|replica| replica.check()?.write(out))
    }

    /// Reads a description, and writes the difference. With `quiesce`, the pass is final.
    pub fn send(
        &self,
        origin: &Origin,
        quiesce: Option<&dyn Quiesce>,
        from: &mut dyn Read,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        if quiesce.is_some_and(|quiesce| quiesce.limit().is_some()) {
            create_staging(&self.staging)?;
        }
        let known = origin.trees.iter().map(|_| Index::read(from));
        origin.send(
            known.collect::<io::Result<_>>()?,
            quiesce,
            &self.staging,
            out,
        )
    }

    /// Applies a difference, durably. A final pass commits a snapshot, or prepares volumes for [`Copies::install`].
    pub fn receive(
        &self,
        target: &Target<Location>,
        pass: Pass,
        from: &mut dyn Read,
        report: &mut dyn FnMut(Progress) -> io::Result<()>,
    ) -> io::Result<Progress> {
        // Until the difference starts, `describe` may hold the locks.
        let total = pass::total(from)?;
        let (mut stages, replicas) = self.open(target)?;
        let received = pass::receive(&replicas, total, from, report);
        if received.as_ref().is_err_and(shoal_durable::is_full) {
            // Frees the space on a full disk: tasks need it more than a resumed copy does.
            replicas
                .iter()
                .try_for_each(|replica| snapshots::discard(&replica.0))?;
            // The retry may then fit.
            self.snapshots.make_room(total)?;
        }
        let progress = received?;
        for stage in &mut stages {
            match (pass, target) {
                (Pass::Early, _) => {}
                (Pass::Final, Target::Volumes(..)) => {
                    stage.replica().build(&stage.tree())?;
                    stage.record.is_complete = true;
                }
                (Pass::Final, Target::Snapshot { about, keep }) => {
                    let mut about = about.clone();
                    (about.size_bytes, about.frozen_ms) =
                        (progress.total_bytes, progress.frozen_ms);
                    self.snapshots.commit(&stage.work(), about, *keep)?;
                    continue;
                }
            }
            stage.save()?;
        }
        Ok(progress)
    }

    /// Calls `rename` with each volume's tree from the final pass of the attempt `fence`. A tree
    /// that an earlier call has renamed is `None`.
    pub fn install(
        &self,
        fence: Fence,
        volumes: &[Location],
        rename: impl FnOnce(Vec<Option<PathBuf>>) -> io::Result<()>,
    ) -> io::Result<()> {
        let stages = volumes.iter().map(|it| self.stage(&it.key()));
        let stages = stages.collect::<io::Result<Vec<_>>>()?;
        rename(
            stages
                .iter()
                .map(|it| it.result(fence))
                .collect::<io::Result<_>>()?,
        )
    }

    /// Deletes the staging of a volume, and refuses all further attempts of its transfer.
    pub fn abandon(&self, volume: &Location) -> io::Result<()> {
        match self.staging.join(volume.key()).try_exists()? {
            true => self.stage(&volume.key())?.clear(u64::MAX),
            false => Ok(()),
        }
    }

    /// Writes a consistent tar archive of a single tree. It is copied first, so a slow reader delays no task.
    pub fn export(
        &self,
        origin: &Origin,
        quiesce: &dyn Quiesce,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let [tree] = &origin.trees[..] else {
            return Err(Failure::Invalid.error("an export has exactly one volume"));
        };
        let stage = self.stage(&format!(
            "export-{}",
            key(tree.as_os_str().as_encoded_bytes())
        ))?;
        let mut export = || {
            if quiesce.limit().is_some() {
                origin.copy_to(&stage.replica(), None)?;
            }
            origin.copy_to(&stage.replica(), Some(quiesce))?;
            stage.replica().build(&stage.tree())?;
            fs::create_dir_all(stage.tree())?;
            archive::pack(&stage.tree(), &mut *out)
        };
        export().and(stage.remove())
    }

    /// Deletes the staging that no pass has used for the time `idle`, and the thinned snapshots that crowd the disk.
    pub fn sweep(&self, idle: Duration) -> io::Result<()> {
        let mut outcome = self.snapshots.sweep().and(self.snapshots.make_room(0));
        for directory in snapshots::directories(&self.staging)? {
            let is_snapshot = snapshots::is_staging(&directory);
            let used = directory.metadata().and_then(|about| about.modified());
            if used.is_ok_and(|used| used.elapsed().is_ok_and(|age| age >= idle))
                && let Ok(stage) = Stage::open(directory, Duration::ZERO)
            {
                if is_snapshot {
                    outcome = outcome.and(snapshots::discard_all(&stage.work()));
                }
                outcome = outcome.and(stage.remove());
            }
        }
        outcome
    }

    fn stage(&self, name: &str) -> io::Result<Stage> {
        create_staging(&self.staging)?;
        Stage::open(self.staging.join(name), limits::COPY_LOCK)
    }

    fn open(&self, target: &Target<Location>) -> io::Result<(Vec<Stage>, Vec<Replica>)> {
        match target {
            Target::Volumes(fence, volumes) => volumes
                .iter()
                .map(|volume| self.open_volume(*fence, volume))
                .collect(),
            Target::Snapshot { about, .. } => {
                let stage = self.stage(&snapshots::staging_name(&about.series))?;
                stage.save()?;
                let replicas = self.snapshots.prepare(&stage.work(), about)?;
                Ok((vec![stage], replicas))
            }
        }
    }

    fn open_volume(&self, fence: Fence, volume: &Location) -> io::Result<(Stage, Replica)> {
        let mut stage = self.stage(&volume.key())?;
        let work = volume
            .disk
            .as_ref()
            .map(|disk| disk.join(STAGING).join(format!("work-{}", volume.key())));
        stage.admit(fence, &volume.directory, work.as_deref())?;
        if let Some(disk) = &volume.disk {
            create_staging(&disk.join(STAGING))?;
        }
        let replica = stage.replica();
        // A final pass has consumed the replica. A local copy of its result saves a transfer.
        let earlier = [stage.tree(), volume.directory.clone()]
            .into_iter()
            .find(|tree| tree.is_dir());
        if let Some(tree) = earlier.filter(|_| !replica.0.exists())
            && let Err(error) = Origin::directories(vec![tree]).copy_to(&replica, None)
        {
            tracing::warn!(%error, "cannot reuse an earlier copy of a volume");
        }
        remove_read_only_tree(&stage.tree())?;
        Ok((stage, replica))
    }
}

/// Only the staging itself is private: tasks reach their volumes through its parent.
fn create_staging(staging: &Path) -> io::Result<()> {
    let parent = staging.parent().unwrap_or(staging);
    DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(parent)?;
    shoal_durable::create_private_directory(staging)
}
