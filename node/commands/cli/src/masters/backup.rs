//! `shoal backup`: downloads the ledger of a running cluster. The file gets its final name only
//! after it is verified and synced.

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use serde_json::json;
use shoal_backup::Backup;
use shoal_client::client::Client;
use shoal_durable::create_private;
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::{Progress, Sign};
use shoal_master::State;
use shoal_v1::backups::{self, ScheduledBackup, ScheduledBackups};
use shoal_v1::warning::Code;

use crate::flags::BackupFlags;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, note, print_rows, printable, say};
use crate::response::read;

/// Takes a backup.
///
/// The API refuses, or disk IO failed. No file is created then.
pub fn run(client: &Client, form: OutputForm, flags: &BackupFlags) -> Result<(), Failure> {
    let file = match (&flags.file, &flags.command) {
        (Some(file), None) => file,
        (None, Some(command)) => return crate::masters::offsite::run(client, form, command),
        (Some(_), Some(_)) | (None, None) => {
            let error = "name either a file or a subcommand".to_owned();
            return Err(Failure::new(Exit::Usage, error, ""));
        }
    };
    let backup = store(client, file)?;
    let header = backup.header();
    let document = json!({
        "file": file.display().to_string(),
        "bytes": backup.offset() + 8,
        "cluster": header.cluster.to_string(),
        "incarnation": header.incarnation.0,
        "index": header.index.0,
        "version": header.version,
    });
    let line = format!(
        "{}: cluster {} at index {}, {} bytes\n",
        file.display(),
        header.cluster,
        header.index,
        backup.offset() + 8
    );
    confirm(form, &document, &line)
}

const SCHEDULED: [ColumnOf<ScheduledBackup>; 4] = [
    ColumnOf::new("TAKEN", |row| calendar(Some(row.taken))),
    ColumnOf::new("INDEX", |row| row.index.to_string()),
    ColumnOf::new("BYTES", |row| row.bytes.to_string()),
    ColumnOf::new("FILE", |row| row.file.display().to_string()),
];

/// `shoal cluster backups`: lists the scheduled backups of the master that answers.
///
/// # Errors
/// The API refuses, or the master's last attempt failed.
pub fn scheduled(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get(backups::PATH)?;
    let status: ScheduledBackups = read(&document)?;
    print_rows(form, &document, &status.backups, &SCHEDULED)?;
    let master = status.master;
    if status.interval_seconds.is_none() {
        say(format_args!(
            "scheduled backups are off on {master}; set backup_interval"
        ));
    }
    status.error.map_or(Ok(()), |error| {
        Err(failed(&format!(
            "the last backup on {master} failed: {error}"
        )))
    })
}

/// Downloads a backup into a new file, and verifies it.
///
/// # Errors
/// The API or the file system refuses; then there is no such file.
pub fn store(client: &Client, file: &Path) -> Result<Backup, Failure> {
    if file.exists() {
        return Err(Failure::new(
            Exit::Failed,
            format!("{} already exists", file.display()),
            "choose another name, or move that file away",
        ));
    }
    let mut partial = file.as_os_str().to_owned();
    partial.push(".partial");
    let partial = PathBuf::from(partial);
    let stored = fetch(client, &partial).and_then(|()| check(&partial));
    let backup = match stored {
        Ok(backup) => backup,
        Err(failure) => {
            // The partial file is useless. If it cannot be removed, its name marks it as partial.
            let _ = std::fs::remove_file(&partial);
            return Err(failure);
        }
    };
    // Unlike a rename, a link never replaces a file that another process has created meanwhile.
    let named = std::fs::hard_link(&partial, file).and_then(|()| std::fs::remove_file(&partial));
    named
        .and_then(|()| shoal_portable::sync_directory(folder_of(file)))
        .map_err(|error| failed(&format!("cannot name {}: {error}", file.display())))?;
    Ok(backup)
}

fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string(), "")
}

fn folder_of(file: &Path) -> &Path {
    match file.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        Some(_) | None => Path::new("."),
    }
}

fn fetch(client: &Client, partial: &Path) -> Result<(), Failure> {
    let refused = |error| failed(&format!("cannot write {}: {error}", partial.display()));
    let file = create_private(partial).map_err(refused)?;
    let mut out = BufWriter::new(file);
    let mut progress = Progress::new("backup");
    client.download("/shoal/v1/backup", &mut out, |bytes| {
        progress.show(bytes, None);
    })?;
    out.flush().map_err(refused)?;
    out.get_ref().sync_all().map_err(refused)
}

/// Reads the file back and decodes every row of its ledger. The master has decoded its rows itself, so the
/// checksums of the file suffice for a ledger that is encrypted, or that this version cannot read.
fn check(partial: &Path) -> Result<Backup, Failure> {
    let mut backup = Backup::open(partial).map_err(|error| failed(&error))?;
    let _sign = Sign::of("backup: verifying the file");
    if backup.is_encrypted() {
        backup.skip_chunks().map_err(|error| failed(&error))?;
        return Ok(backup);
    }
    let chunks = std::iter::from_fn(|| backup.next_chunk().transpose());
    let chunks: Result<Vec<_>, _> = chunks.collect();
    match State::verify(&chunks.map_err(|error| failed(&error))?) {
        Ok(_) => {}
        Err(error) if error.needs_newer_build() => note(
            Code::NeedsUpgrade,
            format!(
                "the master has verified this backup; restoring it needs Shoal {} or later",
                printable(&backup.header().version)
            ),
        ),
        Err(error) => {
            let error = format!("the backup could not be restored, so it was discarded: {error}");
            let hint = "take the backup from another master with --addr";
            return Err(Failure::new(Exit::Failed, error, hint));
        }
    }
    Ok(backup)
}

#[cfg(test)]
mod tests {
    use shoal_api::{ClusterId, FormatLevel, Incarnation, Index, RaftId, Term, Timestamp};
    use shoal_backup::{BackupBytes, BackupHeader};
    use shoal_ledger::snapshot::{SectionId, Writer};
    use shoal_ledger::{ModuleNumber, StateHash, TableNumber};
    use shoal_quorum::Membership;

    use super::*;

    /// A backup whose ledger has only the section of its level.
    fn backup_at(level: FormatLevel, mut encoder: BackupBytes) -> Vec<u8> {
        let mut writer = Writer::new();
        let section = SectionId {
            module: ModuleNumber(6),
            table: TableNumber(1),
        };
        writer.begin(section, level.0);
        let mut pieces = vec![encoder.head(&BackupHeader {
            cluster: ClusterId(7),
            incarnation: Incarnation(1),
            index: Index(9),
            term: Term(2),
            taken: Timestamp::from_nanos(5),
            version: "9.0.0".to_owned(),
            membership: Membership::of(&[RaftId(1)]),
            masters: Vec::new(),
        })];
        for chunk in writer.finish(StateHash(0)).iter() {
            pieces.extend(encoder.chunk(chunk.clone()));
        }
        pieces.push(encoder.end());
        pieces.concat()
    }

    #[test]
    fn an_undecodable_backup_is_kept_only_if_it_is_whole_and_newer_or_encrypted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let is_kept = |bytes: &[u8]| {
            std::fs::write(file.path(), bytes).unwrap();
            check(file.path()).is_ok()
        };
        let plain = |level| backup_at(level, BackupBytes::new(level));
        assert!(!is_kept(&plain(FormatLevel::NEWEST)));
        for mut bytes in [plain(FormatLevel(FormatLevel::NEWEST.0 + 1)), encrypted()] {
            assert!(is_kept(&bytes));
            assert!(!is_kept(&bytes[..bytes.len() - 8]));
            *bytes.iter_mut().nth_back(12).unwrap() ^= 1;
            assert!(!is_kept(&bytes));
        }
    }

    fn encrypted() -> Vec<u8> {
        let level = FormatLevel::NEWEST;
        backup_at(level, BackupBytes::secure(level, &[7; 32], 1))
    }

    /// The command lines of 0.4 and 0.5 decode the frames after the header as a ledger.
    #[test]
    fn an_encrypted_backup_looks_newer_to_an_older_command_line() {
        let bytes = encrypted();
        let mut frames = shoal_backup::frames::Frames::new(&bytes[12..], 12);
        let frames = Vec::from_iter(std::iter::from_fn(|| frames.read(1).unwrap()));
        assert!(State::verify(&frames[1..]).unwrap_err().needs_newer_build());
    }
}
