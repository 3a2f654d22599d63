//! The accept loop of the peer port.

use std::net::SocketAddr;
use std::sync::Arc;

use shoal_auth::authorize::Policy;
use shoal_host::stop::Stop;
use shoal_host::{descriptors, socket_owner};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::connection::Connection;
use crate::handshake::Acceptor;
use crate::identity::Identity;
use crate::limits;
use crate::relay::Relay;
use crate::slots::{Slot, Slots};

/// Accepts until `stop` is set, and forwards each connection after its handshake.
///
/// Handshakes are limited in number and time. A full receiver blocks them, which is this port's
/// back-pressure.
pub async fn serve(
    listener: TcpListener,
    me: Identity,
    policy: Policy,
    relay: Option<Relay>,
    accepted: mpsc::Sender<Connection>,
    mut stop: Stop,
) {
    let user = policy.local_user;
    let acceptor = match Acceptor::new(me, policy, relay) {
        Ok(acceptor) => Arc::new(acceptor),
        Err(error) => return tracing::error!(%error, "cannot use the node's key on the peer port"),
    };
    let mut slots = Slots::new(limits::PEER_HANDSHAKES.min(descriptors::limit() / 4));
    let accepting = async {
        loop {
            match listener.accept().await {
                Ok((stream, _)) if !socket_owner::admits(user, &stream) => {}
                Ok((stream, from)) => {
                    let slot = slots.take(from.ip()).await;
                    let (acceptor, accepted) = (Arc::clone(&acceptor), accepted.clone());
                    tokio::spawn(admit(acceptor, stream, from, slot, accepted));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    tokio::time::sleep(limits::ACCEPT_PAUSE).await;
                }
            }
        }
    };
    tokio::select! {
        () = accepting => {}
        () = stop.wanted() => {}
    }
}

async fn admit(
    acceptor: Arc<Acceptor>,
    stream: TcpStream,
    from: SocketAddr,
    mut slot: Slot,
    accepted: mpsc::Sender<Connection>,
) {
    let handshake = tokio::time::timeout(acceptor.time_limit(), acceptor.accept(stream, from));
    let connection = tokio::select! {
        result = handshake => match result {
            Ok(Some(connection)) => connection,
            Ok(None) => return,
            Err(_) => return acceptor.count("timeout"),
        },
        () = slot.displaced() => return acceptor.count("displaced"),
    };
    let _slot = acceptor.supervise(&connection, slot);
    // An error means that the node is stopping, which closes the connection.
    drop(accepted.send(connection).await);
}
