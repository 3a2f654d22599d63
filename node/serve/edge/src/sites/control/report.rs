//! Reports an agent's audit entries to a master. It repeats a batch until a master confirms it, and then stores its position.

use std::io;
use std::path::{Path, PathBuf};

use shoal_agent_shell::runtime::Status;
use shoal_api::HostPort;
use shoal_auth::audit::{self, Backlog, Cursor};
use shoal_auth::purpose::Purpose;
use shoal_peer::Identity;
use shoal_peer::masters::{Masters, backoff};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::limits::{AUDIT_REPORT_PAUSE, AUDIT_REPORT_PAUSE_MOST};

/// Runs until the agent stops. `file` holds the position.
pub async fn run(
    me: Identity,
    addresses: watch::Receiver<Vec<HostPort>>,
    mut status: watch::Receiver<Status>,
    file: PathBuf,
) {
    let stored = std::fs::read(&file).unwrap_or_default();
    let mut cursor: Cursor = serde_json::from_slice(&stored).unwrap_or_default();
    let masters = Masters {
        me,
        addresses,
        purpose: Purpose::Audit,
    };
    let mut backoff = backoff(AUDIT_REPORT_PAUSE, AUDIT_REPORT_PAUSE_MOST);
    while status.wait_for(|it| it.connected).await.is_ok() {
        match report(&masters, &mut cursor, &file).await {
            Ok(count) => {
                backoff.reset();
                if count == 0 {
                    audit::backlog_grown().await;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot report audit entries to a master; will retry");
            }
        }
        tokio::time::sleep(backoff.pause()).await;
    }
}

/// Sends one batch, and returns its size.
async fn report(masters: &Masters, cursor: &mut Cursor, file: &Path) -> io::Result<usize> {
    let (from, file) = (*cursor, file.to_owned());
    let Backlog { entries, next } = spawn_blocking(move || audit::backlog(from)).await??;
    if entries.is_empty() {
        *cursor = next;
        return Ok(0);
    }
    let sent = shoal_peer::audit::send(masters, &entries).await;
    sent.map_err(io::Error::other)?;
    *cursor = next;
    spawn_blocking(move || shoal_disk::atomic_write(&file, &serde_json::to_vec(&next)?)).await??;
    Ok(entries.len())
}
