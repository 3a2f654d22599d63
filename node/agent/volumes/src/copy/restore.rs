//! Copies a whole snapshot next to the volumes that it will replace. It has its own staging
//! directories, so it does not change the fences of transfers that a master ordered.

use std::fs;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use shoal_file_tree::remove_read_only_tree;

use super::blocks::Index;
use super::stage::Stage;
use super::{Copies, Location, Origin, STAGING, create_staging, pass};

/// Verified directory trees on the disks of their volumes. Dropping it deletes those that were not renamed.
#[derive(Debug)]
pub struct Staged(Vec<Stage>);

impl Staged {
    /// One tree for each volume.
    pub fn trees(&self) -> impl Iterator<Item = PathBuf> {
        self.0.iter().map(Stage::tree)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        for stage in self.0.drain(..) {
            if let Err(error) = stage.remove() {
                tracing::warn!(%error, "cannot delete the staging of a restore");
            }
        }
    }
}

impl Copies {
    /// Writes all data of a snapshot, for [`Copies::stage_whole`].
    pub fn send_whole(&self, snapshot: &Origin, out: &mut dyn Write) -> io::Result<()> {
        let known = snapshot.trees.iter().map(|_| Index::default()).collect();
        snapshot.send(known, None, &self.staging, out)
    }

    /// Receives one tree for each volume, durably.
    pub fn stage_whole(&self, volumes: &[Location], from: &mut dyn Read) -> io::Result<Staged> {
        let mut staged = Staged(Vec::new());
        for volume in volumes {
            let name = format!("restore-{}", volume.key());
            let mut stage = self.stage(&name)?;
            if let Some(disk) = &volume.disk {
                create_staging(&disk.join(STAGING))?;
                stage.record.work = Some(
                    disk.join(STAGING)
                        .join(name)
                        .into_os_string()
                        .into_encoded_bytes(),
                );
            }
            stage.save()?;
            remove_read_only_tree(&stage.work())?;
            stage.replica().check()?;
            staged.0.push(stage);
        }
        let replicas = Vec::from_iter(staged.0.iter().map(Stage::replica));
        pass::receive(&replicas, pass::total(from)?, from, &mut |_| Ok(()))?;
        for stage in &staged.0 {
            stage.replica().build(&stage.tree())?;
            fs::create_dir_all(stage.tree())?;
            shoal_durable::sync_path(&stage.tree())?;
        }
        Ok(staged)
    }
}
