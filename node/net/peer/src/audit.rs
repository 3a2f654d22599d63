//! Carries audit entries from an agent of a site to a master: a JSON list, which the master confirms once it is on disk.

use std::error::Error;

use shoal_auth::audit::limits::{REPORT_TIME, REPORTED};
use shoal_auth::audit::{self, Entry};
use tokio::time::timeout;

use crate::Connection;
use crate::masters::Masters;

type Failure = Box<dyn Error + Send + Sync>;

/// Sends entries to a master.
///
/// # Errors
/// No master has confirmed them. Any may have stored them.
pub async fn send(masters: &Masters, entries: &[Entry]) -> Result<(), Failure> {
    let json = serde_json::to_vec(entries)?;
    Ok(masters.ask(&json, REPORT_TIME, |_: bool| Ok(())).await?)
}

/// Stores the entries that an agent sends.
pub async fn receive(mut connection: Connection) {
    if let Err(error) = store(&mut connection).await {
        tracing::warn!(node = %connection.peer.node, %error, "cannot store the audit entries of an agent");
    }
}

async fn store(connection: &mut Connection) -> Result<(), Failure> {
    let json: Vec<u8> = timeout(REPORT_TIME, connection.receive()).await??;
    let entries: Vec<Entry> = serde_json::from_slice(&json)?;
    if entries.len() > 2 * REPORTED {
        return Err("the report has too many entries".into());
    }
    let node = connection
        .peer
        .name
        .clone()
        .ok_or("the agent has no name")?;
    tokio::task::spawn_blocking(move || audit::import(node.as_str(), entries)).await??;
    Ok(connection.send(&true).await?)
}
