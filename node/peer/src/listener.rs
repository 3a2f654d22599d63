//! The accept loop of the peer port.

use std::sync::Arc;

use shoal_auth::authorize::Policy;
use shoal_host::stop::Stop;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};

use crate::connection::Connection;
use crate::handshake::{Refusals, accept};
use crate::identity::Identity;
use crate::limits;

/// Accepts until `stop` is set, and hands connections on whose handshake is done.
///
/// Handshakes are bounded in number and time; a receiver that is full holds them up, which is the
/// back-pressure of this port.
pub async fn serve(
    listener: TcpListener,
    me: Identity,
    policy: Policy,
    accepted: mpsc::Sender<Connection>,
    mut stop: Stop,
) {
    let room = Arc::new(Semaphore::new(limits::PEER_HANDSHAKES));
    let places = Arc::new(Semaphore::new(limits::PEER_CONNECTIONS));
    let refusals = Arc::new(Refusals::new());
    loop {
        let permit = Arc::clone(&room).acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let stream = tokio::select! {
            result = listener.accept() => match result {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    tokio::time::sleep(limits::ACCEPT_PAUSE).await;
                    continue;
                }
            },
            () = stop.wanted() => return,
        };
        let (me, refusals, accepted) = (me.clone(), Arc::clone(&refusals), accepted.clone());
        let (places, policy) = (Arc::clone(&places), policy.clone());
        tokio::spawn(async move {
            if let Some(connection) = accept(&me, &policy, &refusals, &places, stream).await {
                // An error means that the node is ending; the connection ends with it.
                drop(accepted.send(connection).await);
            }
            drop(permit);
        });
    }
}
