//! `shoal restore`: creates the data directory of a new incarnation's first master from a backup.
//!
//! The identity is written last. So an interrupted restore leaves no usable node, and its directory
//! is rejected as not empty.

use std::path::Path;

use serde_json::json;
use shoal_api::Index;
use shoal_cli::flags::RestoreFlags;
use shoal_cli::list::confirm;
use shoal_cli::output::{OutputForm, say, warn};
use shoal_disk::Minted;
use shoal_disk::{Backup, BackupHeader, DataDirectory, SnapshotFile, System, append, recover};
use shoal_host::clock;
use shoal_host::entropy;
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::{Progress, Sign};
use shoal_ledger::records::Records;
use shoal_master::State;
use shoal_master::incarnation::{self, Replayed};
use shoal_pki::Authority;
use shoal_quorum::{Batch, EntryKind, HardState, LogEntry, Membership};
use shoal_v1::warning::Code;

use crate::backup::{open, read_key};
use crate::offline::{Life, ago, contents, failed, finalize_note, refuse_living, settle};

/// Restores a backup.
///
/// # Errors
/// The file is not a valid backup, its key is missing or wrong, the directory is not empty, or the cluster is running.
pub fn run(form: OutputForm, flags: &RestoreFlags) -> Result<(), Failure> {
    let key = flags.recovery_key.as_deref().map(read_key).transpose()?;
    let backup = open(&flags.file, key.as_ref())?;
    let header = backup.header().clone();
    let asked = refuse_living(header.cluster, header.masters.clone())?;
    for (name, http, life) in asked {
        if life == Life::Leaderless {
            say(format_args!(
                "master {name} at {http} is running without a leader: it will halt when this node becomes the \
                 leader"
            ));
        }
    }
    let replayed = write_directory(backup, flags.data.path(), |state| {
        if Authority::of(&state.records).is_ok_and(|authority| !authority.permissive) {
            let error = format!("{} is a backup of a TLS cluster", flags.file.display());
            let hint = "run `shoal cluster restore` with the cluster's recovery key";
            return Err(Failure::new(Exit::Usage, error, hint));
        }
        Ok(())
    })?;
    tell(form, flags, &header, &replayed)
}

/// Creates a master's data directory from a backup, unless `check` rejects the restored ledger.
///
/// # Errors
/// The backup is damaged, the directory is not empty, or `check` fails. Nothing is left then.
pub fn write_directory(
    mut backup: Backup,
    data: &Path,
    check: impl FnOnce(&State) -> Result<(), Failure>,
) -> Result<Replayed, Failure> {
    let (header, file) = (backup.header().clone(), backup.path().to_owned());
    let minted = Minted::from_entropy(entropy::draw)().map_err(|error| failed(&error))?;
    let mut replayed = None;
    DataDirectory::bootstrap(data, minted, header.cluster, |directory| {
        let filled =
            replayed.insert(fill(directory, &mut backup, &header, &file).map_err(Aborted)?);
        check(&filled.state).map_err(Aborted)
    })
    .map_err(|Aborted(failure)| failure)?;
    let replayed = replayed.expect("a directory that was filled has a ledger");
    DataDirectory::raise_level(data, replayed.state.level()).map_err(Failure::of_storage)?;
    if let Some(warning) = unenforced(&replayed.state.records) {
        warn(Code::NotEnforced, warning);
    }
    Ok(replayed)
}

/// Warns of a backup that was taken during a migration to TLS.
fn unenforced(records: &Records) -> Option<&'static str> {
    Authority::of(records).ok()?.permissive.then_some(
        "the backup is from a migration to TLS, so the restored cluster accepts callers without a token; \
         run `shoal cluster enforce`, then repeat the revocations and evictions made after the backup",
    )
}

/// Why a new data directory was not completed.
struct Aborted(Failure);

impl From<shoal_disk::DirectoryError> for Aborted {
    fn from(error: shoal_disk::DirectoryError) -> Aborted {
        Aborted(Failure::of_storage(error))
    }
}

/// Writes the snapshot and the log, and reads both back as a starting node would.
fn fill(
    directory: &DataDirectory,
    backup: &mut Backup,
    header: &BackupHeader,
    file: &Path,
) -> Result<Replayed, Failure> {
    let refused = |error| {
        failed(&format!(
            "cannot write {}: {error}",
            directory.folder().display()
        ))
    };
    let incarnation = incarnation::next(header.incarnation, clock::calendar());
    let id = directory.identity().raft;
    let folder = directory.master();
    let old = header.membership.members();
    let mut membership = Membership::of(&[id]);
    membership.removed = [&header.membership.removed[..], &old].concat();
    std::fs::create_dir(&folder).map_err(refused)?;
    let (index, term) = (header.index, header.term);
    let snapshot = SnapshotFile::create(&System, &folder, index, term, &membership);
    let mut snapshot = snapshot.map_err(refused)?;
    let mut progress = Progress::new("restore");
    let size = std::fs::metadata(file).map(|file| file.len()).ok();
    while let Some(chunk) = backup.next_chunk().map_err(|error| failed(&error))? {
        snapshot.chunk(&chunk).map_err(refused)?;
        progress.show(backup.offset(), size);
    }
    snapshot.finish().map_err(refused)?;
    // Clear the progress line before the next message.
    drop(progress);
    settle(incarnation);
    let wall = clock::calendar();
    let (next, term) = (Index(index.0 + 1), term.next());
    let batch = Batch {
        hard_state: Some(HardState {
            term,
            vote: None,
            commit: next,
        }),
        entries: vec![LogEntry {
            index: next,
            term,
            kind: EntryKind::Data,
            data: incarnation::entry(incarnation, None, wall),
        }],
        snapshot: None,
    };
    let sign = Sign::of("restore: verifying the written data");
    append(&folder, &batch).map_err(|error| failed(&error))?;
    let recovered = recover(&folder).map_err(|error| failed(&error))?;
    let replayed = incarnation::replay(&recovered.unwrap_or_default(), id);
    drop(sign);
    let replayed = replayed.map_err(|error| unreadable(file, header, &error))?;
    match replayed.state.charter.identity() {
        Some(now) if now.cluster == header.cluster && now.incarnation == incarnation => {
            Ok(replayed)
        }
        Some(_) | None => Err(unreadable(
            file,
            header,
            &"its header does not match its ledger",
        )),
    }
}

fn unreadable(file: &Path, header: &BackupHeader, why: &dyn std::fmt::Display) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("{} cannot be restored: {why}", file.display()),
        format!(
            "the backup is from version {}, and this is {}; nothing was written",
            header.version,
            env!("CARGO_PKG_VERSION")
        ),
    )
}

fn tell(
    form: OutputForm,
    flags: &RestoreFlags,
    header: &BackupHeader,
    replayed: &Replayed,
) -> Result<(), Failure> {
    let life = replayed.state.incarnation().0;
    let data = flags.data.path().display();
    let document = json!({
        "data": data.to_string(),
        "cluster": header.cluster.to_string(),
        "index": header.index.0,
        "incarnation_before": header.incarnation.0,
        "incarnation": life,
    });
    let taken = ago(header.taken, clock::calendar());
    let text = format!(
        "{data} holds cluster {} as of index {}, taken {taken}, and starts incarnation {life}:\n{}\n1. Start the \
         first master with the cluster's gossip key: `shoal node --roles master --data {data} --gossip-key-file \
         FILE`. Add --join with nodes that are still running.\n2. Start the other masters in empty directories \
         with --join; `shoal quorum promote NAME` makes each a voter.\nAgents reconnect automatically. Tasks \
         newer than the backup keep running and are shown as orphans. Tasks in the backup that no longer run are \
         not launched again.\nServices wait up to 60 s for the agents, then replace their orphans by a rolling \
         update.\n{}",
        header.cluster,
        header.index,
        contents(&replayed.state),
        finalize_note(&replayed.state),
    );
    confirm(form, &document, &text)
}

#[cfg(test)]
mod tests {
    use shoal_ledger::records::Transaction;

    use super::*;

    #[test]
    fn only_a_backup_from_a_migration_is_unenforced() {
        let mut records = Records::default();
        assert_eq!(unenforced(&records), None);
        for permissive in [true, false] {
            let authority = Authority {
                permissive,
                ..Authority::default()
            };
            let mut transaction = Transaction::new(&records);
            transaction.put(Authority::NAME, &authority);
            assert!(records.apply(transaction));
            assert_eq!(unenforced(&records).is_some(), permissive);
        }
    }
}
