//! `shoal reset`: makes a stopped node's data directory start as a new node.

use std::fs::{File, TryLockError};
use std::path::Path;

use shoal_cli::list::confirm;
use shoal_cli::output::OutputForm;
use shoal_disk::{DataDirectory, Minted};
use shoal_host::failure::{Exit, Failure};

/// Moves the identity and the data of the node aside.
///
/// # Errors
/// The node or its tasks run, or `data` is not a node's data directory.
pub fn run(form: OutputForm, data: &Path) -> Result<(), Failure> {
    if has_keeper(data) {
        let error = format!("the node in {} or its tasks still run", data.display());
        let hint = "drain and stop the node; its keeper exits 5 seconds after the last task";
        return Err(Failure::new(Exit::Failed, error, hint));
    }
    let aside = DataDirectory::reset(data).map_err(Failure::of_storage)?;
    let (data, aside) = (data.display().to_string(), aside.display().to_string());
    let line = format!("{data} will start as a new node; its old data is in {aside}\n");
    let document = serde_json::json!({ "data": data, "aside": aside });
    confirm(form, &document, &line)
}

/// Whether a keeper holds the directory. A reset would leave its tasks running without an agent.
fn has_keeper(data: &Path) -> bool {
    let lock = File::open(DataDirectory::agent_of(data).join("keeper/keeper.lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

/// `shoal quorum reset`.
///
/// # Errors
/// The node is running, or its directory cannot be changed.
pub fn master(form: OutputForm, data: &Path) -> Result<(), Failure> {
    let reset = shoal_host::progress::during("reset: moving the ledger aside", || {
        DataDirectory::reset_master(data, Minted::from_entropy(shoal_host::entropy::draw))
    });
    let aside = reset.map_err(|error| Failure::new(Exit::Failed, error.to_string(), ""))?;
    let aside = aside.map(|aside| aside.display().to_string());
    let kept = aside.as_deref().map_or(String::new(), |aside| {
        format!("; its old ledger is in {aside}")
    });
    let document = serde_json::json!({ "data": data.display().to_string(), "aside": aside });
    let line = format!("{} will start as a new master{kept}\n", data.display());
    confirm(form, &document, &line)
}
