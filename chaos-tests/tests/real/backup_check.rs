//! The check with which every test of a cluster ends: a backup decodes to the live ledger.

use std::process::Command;

use shoal_api::Plants;
use shoal_disk::Backup;
use shoal_master::State;
use tempfile::TempDir;

use crate::cluster::said;
use crate::nodes::SOON;
use crate::wait::{check, until};

/// The exit code of a command that reaches no master with a ledger.
const UNREACHABLE: i32 = 3;

/// Takes a backup with this `shoal` command line, and builds a ledger from it. That must have the hash which the running
/// master has computed and appended to the backup.
pub fn decodes(mut shoal: Command) {
    let directory = TempDir::new().expect("a directory can be created");
    let file = directory.path().join("backup");
    shoal.arg("backup").arg(&file);
    let output = until("a master answers for the final backup", SOON, || {
        let output = shoal.output().expect("shoal runs");
        check(output.status.code() != Some(UNREACHABLE), || said(&output))?;
        Ok(output)
    });
    assert!(
        output.status.success(),
        "the final backup: {}",
        said(&output)
    );
    let mut backup = Backup::open(&file).expect("the final backup opens");
    let chunks = std::iter::from_fn(|| backup.next_chunk().expect("its chunks are whole"));
    let state = State::read(&chunks.collect::<Vec<_>>(), Plants::NONE);
    let state = state.expect("the final backup decodes to the live hash");
    assert_eq!(state.check(), Ok(()), "the ledger of the final backup");
}
