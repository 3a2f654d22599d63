//! Starts a master's security services, and passes each peer connection to its service.

use shoal_auth::purpose::Purpose;
use shoal_host::stop::Stop;
use shoal_peer::Connection;
use tokio::sync::mpsc;

use crate::master::Master;
use crate::seed;

/// Runs the services until `stop` is set.
pub fn start(master: Master, mut connections: mpsc::Receiver<Connection>, mut stop: Stop) {
    tokio::spawn(async move {
        let serving = async {
            seed::commit(&master).await;
            while let Some(connection) = connections.recv().await {
                tokio::spawn(answer(master.clone(), connection));
            }
        };
        tokio::select! {
            () = serving => {}
            () = stop.wanted() => {}
        }
    });
}

async fn answer(_master: Master, connection: Connection) {
    match connection.purpose {
        Purpose::Enroll => {}

        Purpose::Trust => {}

        Purpose::Secrets => {}

        Purpose::Raft
        | Purpose::Forward
        | Purpose::Session
        | Purpose::Bootstrap
        | Purpose::Tunnel => {}
    }
}
