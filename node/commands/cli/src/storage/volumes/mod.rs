//! The subcommands of `shoal volumes` that copy data: moves, snapshots, restores and archives.

mod archives;
mod losses;
mod points;
mod restore;
mod snapshots;
mod transfers;

use clap::{Args, Subcommand};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::volumes::{PATH, VolumeSelector};

use crate::output::OutputForm;
pub(crate) use archives::{import_directory, upload};
pub(crate) use losses::describe_loss;
pub(crate) use restore::{Consent, from_backup};

/// The subcommands.
#[derive(Clone, Debug, Subcommand)]
pub enum DataCommand {
    /// Move the volumes of a service to another agent, with a short outage.
    Move(transfers::MoveFlags),
    /// List the moves and restores that are in progress or have ended recently.
    Moves(NameFilter),
    /// Take a crash-consistent snapshot, and store it on another agent.
    Snapshot(Selection),
    /// List snapshots, oldest first.
    Snapshots(NameFilter),
    /// Delete a snapshot permanently.
    DeleteSnapshot(snapshots::DeleteFlags),
    /// List snapshots and off-site backups, oldest first.
    RestorePoints(points::PointsFlags),
    /// Restore a snapshot or a backup: in place, into a new volume, or on another agent after a machine is lost.
    Restore(restore::RestoreFlags),
    /// Acknowledge the writes that failovers have lost, so that the status stops reporting them.
    Acknowledge(Selection),
    /// List or fetch the files in a snapshot or a backup.
    Files(points::FilesFlags),
    /// Write a volume, or a snapshot or a backup of it, as a tar archive.
    Export(archives::ExportFlags),
    /// Fill an unused volume from a tar archive. Its previous contents go to the trash.
    Import(archives::ArchiveFlags),
}

/// The volumes that a command acts on.
#[derive(Clone, Debug, Args)]
pub struct Selection {
    /// A service or a named volume.
    name: String,
    /// The instance index, if several instances have volumes.
    #[arg(long)]
    index: Option<u32>,
}

/// Limits a list.
#[derive(Clone, Debug, Args)]
pub struct NameFilter {
    /// Only those of this service or named volume.
    name: Option<String>,
}

impl Selection {
    fn selector(&self) -> VolumeSelector {
        VolumeSelector {
            name: self.name.clone(),
            index: self.index,
        }
    }
}

/// Runs a subcommand.
///
/// # Errors
/// The API refuses, a transfer fails, or an archive cannot be read or written.
pub fn run(client: &Client, form: OutputForm, command: &DataCommand) -> Result<(), Failure> {
    match command {
        DataCommand::Move(flags) => transfers::start_move(client, form, flags),
        DataCommand::Moves(filter) => transfers::list(client, form, filter),
        DataCommand::Snapshot(selection) => snapshots::take(client, form, selection),
        DataCommand::Snapshots(filter) => snapshots::list(client, form, filter),
        DataCommand::DeleteSnapshot(flags) => snapshots::delete(client, form, flags),
        DataCommand::RestorePoints(flags) => points::list(client, form, flags),
        DataCommand::Restore(flags) => restore::restore(client, form, flags),
        DataCommand::Acknowledge(selection) => losses::acknowledge(client, form, selection),
        DataCommand::Files(flags) => points::files(client, form, flags),
        DataCommand::Export(flags) => archives::export(client, form, flags),
        DataCommand::Import(flags) => archives::import(client, form, flags),
    }
}

/// The path of a route, with the parameters that have a value.
fn route(name: &str, query: &[(&str, Option<&str>)]) -> String {
    let pairs = query
        .iter()
        .filter_map(|(key, value)| Some(format!("{key}={}", encode((*value)?))));
    let path = format!("{PATH}/{name}?{}", Vec::from_iter(pairs).join("&"));
    path.trim_end_matches('?').to_owned()
}

fn bytes(count: u64) -> String {
    crate::tasks::top::size(Some(count as f64))
}
