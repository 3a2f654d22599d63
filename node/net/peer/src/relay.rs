//! Relays a remote site's connection to another master, which the site may be unable to reach.
//!
//! The agent authenticates, and names the master that it wants. Both ends then leave TLS, and the agent repeats the
//! handshake with that master. The relay copies bytes that it cannot read, and grants no right.

use std::fmt;
use std::io;

use shoal_api::HostPort;
use shoal_auth::purpose::Purpose;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use tokio::net::TcpStream;

use crate::connection::{prepare, send_first_frame};
use crate::frame::{Answer, AnswerBody};
use crate::limits;
use crate::transport::{Transport, relax_timeouts};

/// What a master needs in order to relay.
pub struct Relay {
    /// Its advertised peer address.
    pub own: HostPort,
    /// The peer addresses of all masters. Nothing else is ever dialled.
    pub masters: Box<dyn Fn() -> Vec<HostPort> + Send + Sync>,
}

impl fmt::Debug for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Relay").field(&self.own).finish()
    }
}

impl Relay {
    /// Connects to the master with this peer address. `source` is this node's own address.
    pub(crate) async fn connect(
        &self,
        wanted: &str,
        source: Option<std::net::IpAddr>,
    ) -> io::Result<TcpStream> {
        let mut masters = (self.masters)().into_iter();
        let to = masters.find(|it| it.to_string() == wanted);
        let to = to.ok_or_else(|| io::Error::other("no master has that address"))?;
        let connecting = crate::dialer::connect(source, &to);
        let stream = tokio::time::timeout(limits::PEER_HANDSHAKE, connecting).await??;
        prepare(&stream)?;
        rustix::net::sockopt::set_socket_recv_buffer_size(&stream, limits::RELAY_BUFFER_BYTES)?;
        Ok(stream)
    }
}

/// Answers the agent's handshake, and copies in both directions until the connection ends.
pub(crate) async fn splice(
    mut agent: Transport,
    mut master: TcpStream,
    purpose: Purpose,
) -> io::Result<()> {
    agent.relax_timeouts(purpose)?;
    relax_timeouts(&master, purpose)?;
    let body = Some(AnswerBody::Relayed(()));
    send_first_frame(&mut agent, &Answer { body }).await?;
    let (mut agent, _slot) = agent.into_tcp()?;
    let open = gauge(&catalogue::PEER_RELAYED, &[]);
    open.increment(1.0);
    let copied = tokio::io::copy_bidirectional(&mut agent, &mut master).await;
    open.decrement(1.0);
    copied.map(drop)
}
