//! Stores the credentials of the off-site target, and downloads the ledger from it.

use std::io::{self, Write};

use shoal_controllers::offsite::LEDGER;
pub use shoal_controllers::offsite::TargetRecord;
use shoal_pki::ClusterKey;
use shoal_repository::Repository;
pub use shoal_repository::TargetAccess;

const CONTEXT: &str = "backup target";

/// Encrypts a target and stores it in its record.
pub fn set_target(record: &mut TargetRecord, target: &TargetAccess, key: &ClusterKey) {
    record.location.clone_from(&target.target.location);
    record.encrypted = key.seal(
        CONTEXT,
        &serde_json::to_vec(target).expect("it is plain data"),
    );
}

/// The target of a record.
///
/// # Errors
/// The key is not the cluster's.
pub fn target_of(record: &TargetRecord, key: &ClusterKey) -> io::Result<TargetAccess> {
    let text = key
        .open(CONTEXT, &record.encrypted)
        .map_err(|it| io::Error::other(it.to_string()))?;
    Ok(serde_json::from_slice(&text)?)
}

/// Writes the newest backup of the ledger, after skipping `skip` intact ones.
///
/// # Errors
/// The target cannot be read. Without `skip`, damage is an error, and never selects an older
/// backup.
pub fn download(
    target: &TargetAccess,
    key: &ClusterKey,
    skip: Option<usize>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let repository = Repository::open(&target.open()?, LEDGER, &key.text())?;
    if skip.is_none() {
        repository.check_list()?;
    }
    let backup = repository.backups().nth(skip.unwrap_or(0));
    let backup =
        backup.ok_or_else(|| io::Error::other("the target has no such backup of the ledger"))?;
    for file in repository.files(backup)? {
        repository.read(&file, out)?;
    }
    Ok(())
}
