//! Finalizes the upgrade of a development cluster whose data an older release wrote.

use std::path::{Path, PathBuf};

use shoal_cli::{say, setup::upgrade};
use shoal_client::client::Client;
use shoal_host::failure::Failure;

/// Raises the cluster to the newest format level, after one backup into its data directory.
#[derive(Clone, Debug)]
pub struct Finalizer {
    directory: PathBuf,
    backup: Option<PathBuf>,
}

impl Finalizer {
    /// For the cluster whose nodes keep their data below this directory.
    pub fn new(directory: &Path) -> Finalizer {
        Finalizer {
            directory: directory.to_owned(),
            backup: None,
        }
    }

    /// Finalizes if that is needed. Call it again after an error: the masters may still be starting.
    ///
    /// # Errors
    /// A master blocks finalizing, or the backup cannot be written.
    pub fn attempt(&mut self, client: &Client) -> Result<(), Failure> {
        let status = upgrade::status(client)?;
        if status.is_finalized() {
            return Ok(());
        }
        let backup = match &self.backup {
            Some(file) => file,
            None => {
                let file = self.directory.join(upgrade::backup_name(&status));
                upgrade::back_up(client, &status, &file)?;
                self.backup.insert(file)
            }
        };
        let level = upgrade::finalize(client)?.level;
        say(format_args!(
            "shoal: upgraded the data to format level {level}; the backup of level {} is {}",
            status.level,
            backup.display()
        ));
        Ok(())
    }
}
