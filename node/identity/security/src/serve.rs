//! Starts a master's security services, and passes each peer connection to its service.

use shoal_auth::purpose::Purpose;
use shoal_host::stop::Stop;
use shoal_peer::Connection;
use tokio::sync::{mpsc, watch};

use crate::master::Master;
use crate::seed;
use crate::trust::publisher::{self, Feed};
use crate::trust::{self, Local};

/// Runs the services until `stop` is set.
pub fn start(
    master: Master,
    local: Local,
    mut connections: mpsc::Receiver<Connection>,
    mut stop: Stop,
) {
    tokio::spawn(async move {
        let serving = async {
            seed::commit(&master).await;
            let (published, feed) = watch::channel(None);
            let accepting = async {
                while let Some(connection) = connections.recv().await {
                    tokio::spawn(answer(master.clone(), feed.clone(), connection));
                }
            };
            tokio::select! {
                () = accepting => {}
                () = publisher::run(&master, &local, published) => {}
            }
        };
        tokio::select! {
            () = serving => {}
            () = stop.wanted() => {}
        }
    });
}

async fn answer(master: Master, feed: Feed, connection: Connection) {
    match connection.purpose {
        Purpose::Enroll => crate::enroll::serve(&master, connection).await,

        Purpose::Trust => trust::service::serve(&master, feed, connection).await,

        Purpose::Secrets => crate::secrets::answer(&master, connection).await,

        Purpose::Raft
        | Purpose::Forward
        | Purpose::Session
        | Purpose::Bootstrap
        | Purpose::Routes
        | Purpose::Ingress
        | Purpose::Upgrade
        | Purpose::Inventory
        | Purpose::Audit
        | Purpose::Tunnel => {}
    }
}
