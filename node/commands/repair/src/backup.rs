//! Opens a backup with the recovery key.

use std::path::Path;

use shoal_disk::{Backup, BackupError};
use shoal_host::failure::{Exit, Failure};
use shoal_host::text;
use shoal_pki::ClusterKey;

use crate::limits;
use crate::offline::failed;

/// Where an operator finds the recovery key.
pub const KEY_HINT: &str = "use this cluster's recovery.key, or tls/cluster.key from the data directory of one of its masters";

/// Reads the file of `--recovery-key`.
///
/// # Errors
/// The file cannot be read, or holds no recovery key.
pub fn read_key(path: &Path) -> Result<ClusterKey, Failure> {
    let text = text::read_file(path, limits::KEY_FILE_BYTES)
        .map_err(|error| failed(&format!("cannot read {}: {error}", path.display())))?;
    ClusterKey::parse(&text).map_err(|_| {
        let error = format!("{} holds no recovery key", path.display());
        Failure::new(Exit::Usage, error, KEY_HINT)
    })
}

/// Opens a backup whose chunks can then be read.
///
/// # Errors
/// The file is not a backup, its header is damaged, or it is encrypted and the key is missing or wrong.
pub fn open(file: &Path, key: Option<&ClusterKey>) -> Result<Backup, Failure> {
    let mut backup = Backup::open(file).map_err(|error| failed(&error))?;
    if let Some(key) = key {
        backup.unlock(&key.backup_key()).map_err(|error| {
            if matches!(error, BackupError::WrongKey(_)) {
                return Failure::new(Exit::Usage, error.to_string(), KEY_HINT);
            }
            failed(&error)
        })?;
    } else if backup.is_encrypted() {
        let error = BackupError::NeedsKey(file.to_owned()).to_string();
        let hint = "run `shoal cluster restore` with --recovery-key FILE; for a backup from a migration to TLS, \
                    this command takes that flag too";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    Ok(backup)
}
