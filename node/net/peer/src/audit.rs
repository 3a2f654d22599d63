//! Carries audit entries from an agent of a site to a master: a JSON list, which the master confirms once it is on disk.

use std::error::Error;

use shoal_api::HostPort;
use shoal_auth::audit::limits::{REPORT_TIME, REPORTED};
use shoal_auth::audit::{self, Entry};
use shoal_auth::purpose::Purpose;
use tokio::time::timeout;

use crate::{Connection, Identity, dial};

type Failure = Box<dyn Error + Send + Sync>;

/// Sends entries to a master.
///
/// # Errors
/// The master has not confirmed them. It may have stored them.
pub async fn send(me: &Identity, master: &HostPort, entries: &[Entry]) -> Result<(), Failure> {
    let sending = async {
        let mut connection = dial(me, master, Purpose::Audit).await?;
        connection.send(&serde_json::to_vec(entries)?).await?;
        connection.receive::<bool>().await?;
        Ok(())
    };
    timeout(REPORT_TIME, sending).await?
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
