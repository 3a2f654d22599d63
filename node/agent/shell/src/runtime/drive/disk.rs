//! Executes the state machine's file operations on blocking threads.

use std::sync::Arc;

use shoal_agent::{ConnectionId, Input};
use shoal_api::session::{FileError, FileRead};
use shoal_api::trash::{Disposal, OwnedVolume, VolumeKey};
use shoal_api::{AgentId, Terms};

use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::trash::VolumeTrash;

pub(crate) fn remove_volume(launcher: &Launcher, terms: &Arc<Terms>) {
    let (sandboxes, terms) = (launcher.sandboxes.clone(), Arc::clone(terms));
    tokio::task::spawn_blocking(move || match sandboxes.remove_volume(&terms) {
        Ok(()) => tracing::info!(%terms, "removed a destroyed volume"),
        Err(error) => tracing::error!(%terms, %error, "cannot remove a destroyed volume"),
    });
}

pub(super) fn trash_volume(
    launcher: &Launcher,
    trash: VolumeTrash,
    volume: OwnedVolume,
    disposal: Disposal,
) {
    let events = launcher.events.clone();
    tokio::task::spawn_blocking(move || {
        let terms = &volume.terms;
        // The master repeats the request until it is confirmed.
        let is_done = trash.discard(&volume, disposal).unwrap_or_else(|error| {
            tracing::error!(%terms, %error, "cannot move a volume to the trash");
            false
        });
        if is_done && let Some(key) = terms.volume().map(VolumeKey::of) {
            let _stopped = events.blocking_send(Input::VolumeTrashed(key));
        }
    });
}

pub(super) fn read_file(
    launcher: &Launcher,
    agent: Option<AgentId>,
    connection: ConnectionId,
    read: FileRead,
    complete: bool,
) {
    let (sandboxes, events) = (launcher.sandboxes.clone(), launcher.events.clone());
    tokio::task::spawn_blocking(move || {
        let piece = sandboxes.read(agent, &read, complete);
        // A new task may not have its sandbox yet. One that never ran will never have it.
        let piece = match piece {
            Err(FileError::NoSuchTask(task)) if !complete => {
                tracing::debug!(%task, "a sandbox was requested before it was created");
                Err(FileError::NoSuchFile(Arc::clone(&read.file)))
            }
            other => other,
        };
        let _stopped = events.blocking_send(Input::FileRead {
            connection,
            request: read.request,
            piece,
        });
    });
}
