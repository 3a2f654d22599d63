//! Reports an agent's audit entries to a master. It repeats a batch until a master confirms it, and then stores its position.

use std::io;
use std::path::{Path, PathBuf};

use shoal_agent_shell::runtime::Status;
use shoal_api::HostPort;
use shoal_auth::audit::{self, Backlog, Cursor};
use shoal_peer::Identity;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::limits::{AUDIT_REPORT_PAUSE, AUDIT_REPORT_PAUSE_MOST};

/// Runs until the agent stops. `file` holds the position.
pub async fn run(
    me: Identity,
    masters: watch::Receiver<Vec<HostPort>>,
    mut status: watch::Receiver<Status>,
    file: PathBuf,
) {
    let stored = std::fs::read(&file).unwrap_or_default();
    let mut cursor: Cursor = serde_json::from_slice(&stored).unwrap_or_default();
    let mut pause = AUDIT_REPORT_PAUSE;
    while status.wait_for(|it| it.connected).await.is_ok() {
        let masters = masters.borrow().clone();
        match report(&me, &masters, &mut cursor, &file).await {
            Ok(0) => audit::backlog_grown().await,
            Ok(_) => pause = AUDIT_REPORT_PAUSE,
            Err(error) => {
                tracing::warn!(%error, "cannot report audit entries to a master; will retry");
                pause = (pause * 2).min(AUDIT_REPORT_PAUSE_MOST);
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Sends one batch, and returns its size.
async fn report(
    me: &Identity,
    masters: &[HostPort],
    cursor: &mut Cursor,
    file: &Path,
) -> io::Result<usize> {
    let (from, file) = (*cursor, file.to_owned());
    let Backlog { entries, next } = spawn_blocking(move || audit::backlog(from)).await??;
    if entries.is_empty() {
        *cursor = next;
        return Ok(0);
    }
    let mut sent = Err("no master is known".into());
    for master in masters {
        sent = shoal_peer::audit::send(me, master, &entries).await;
        if sent.is_ok() {
            break;
        }
    }
    sent.map_err(io::Error::other)?;
    *cursor = next;
    spawn_blocking(move || shoal_disk::atomic_write(&file, &serde_json::to_vec(&next)?)).await??;
    Ok(entries.len())
}
