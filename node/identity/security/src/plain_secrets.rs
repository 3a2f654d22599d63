//! Cluster secrets without TLS, for a master that listens on loopback only (`dev_secrets_key_file`).
//!
//! An agent's id is taken from its handshake, unverified. Every local process can read the secrets through the API
//! of such a master anyway.

use shoal_auth::purpose::Purpose;
use shoal_host::stop::Stop;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_peer::Connection;
use shoal_pki::ClusterKey;
use tokio::sync::mpsc;

use crate::secrets;

/// Delivers secrets to agents until `stop` is set.
pub fn start(
    mailbox: Mailbox,
    key: ClusterKey,
    mut connections: mpsc::Receiver<Connection>,
    mut stop: Stop,
) {
    tokio::spawn(async move {
        let accepting = async {
            while let Some(connection) = connections.recv().await {
                if connection.purpose == Purpose::Secrets {
                    let (mailbox, key, node) = (mailbox.clone(), key.clone(), connection.peer.node);
                    tokio::spawn(async move {
                        secrets::deliver(&mailbox, &key, node, connection).await
                    });
                }
            }
        };
        tokio::select! {
            () = accepting => {}
            () = stop.wanted() => {}
        }
    });
}
