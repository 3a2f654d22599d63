//! The dialer's side of the handshake, within one time limit.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use prost::Message;
use shoal_api::agent::HostPort;
use shoal_api::site::REMOTE_DIAL;
use shoal_api::{Generation, Name, NodeId};
use shoal_auth::purpose::Purpose;
use shoal_host::roles::NodeRoles;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::connection::{Connection, prepare, send_first_frame};
use crate::frame::{Answer, AnswerBody, Handshake};
use crate::identity::{self, HandshakeError, Identity};
use crate::methods::{self, Proof};
use crate::tls::{self, Anchor, ConnectError};
use crate::transport::{Socket, Transport};
use crate::{Proxy, Uplink, admission, limits};

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The name has no address, or nothing listens there.
    #[error("{to} cannot be reached: {error}")]
    Unreachable {
        /// Where to.
        to: HostPort,
        /// Why.
        error: io::Error,
    },
    /// It took too long.
    #[error("{to} did not answer within {} s", .limit.as_secs())]
    TooSlow {
        /// Where to.
        to: HostPort,
        /// How long the dialer waited.
        limit: Duration,
    },
    /// The listener refused the connection.
    #[error("{to} refused: {why}")]
    Refused {
        /// Where to.
        to: HostPort,
        /// The listener's message.
        why: String,
    },
    /// The listener's certificate or handshake is not acceptable.
    #[error("{to} is not a valid peer: {error}")]
    Handshake {
        /// Where to.
        to: HostPort,
        /// Why.
        error: HandshakeError,
    },
}

/// Opens a connection, with TLS if the node has a trust store. Tries all addresses of the host within one time limit.
///
/// # Errors
/// [`DialError`] says why not; nothing is left open.
pub async fn dial(me: &Identity, to: &HostPort, purpose: Purpose) -> Result<Connection, DialError> {
    let anchor = me.trust.clone().map(Anchor::Store);
    let connection = Dial { me, to, purpose }.run(anchor).await?;
    if let Some(uplink) = me.uplink.as_ref().filter(|_| connection.peer.roles.master) {
        uplink.last_reached.send_replace(Some(to.clone()));
    }
    Ok(connection)
}

/// Opens a connection for [`Purpose::Enroll`] from a machine without a certificate. It succeeds only if the listener
/// is a master under the CA whose SubjectPublicKeyInfo has the SHA-256 digest `ca_pin`, or under a successor of it.
///
/// # Errors
/// [`DialError`] says why not; nothing is left open.
pub async fn dial_enroll(
    to: &HostPort,
    ca_pin: &[u8],
    proxy: Option<Proxy>,
) -> Result<Connection, DialError> {
    let me = &Identity {
        node: NodeId(0),
        generation: Generation(1),
        raft: None,
        roles: NodeRoles::default(),
        name: Name::new("enrolling").expect("the name is well formed"),
        cluster: Default::default(),
        level: Default::default(),
        trust: None,
        dev_secrets_key: None,
        address: None,
        uplink: proxy.is_some().then(|| Uplink::new(proxy)),
    };
    let (purpose, anchor) = (Purpose::Enroll, Anchor::Pin(ca_pin.to_vec()));
    Dial { me, to, purpose }.run(Some(anchor)).await
}

struct Dial<'a> {
    me: &'a Identity,
    to: &'a HostPort,
    purpose: Purpose,
}

impl Dial<'_> {
    async fn run(self, anchor: Option<Anchor>) -> Result<Connection, DialError> {
        // On the heap, or every task that dials would keep room for a TLS handshake.
        let opening = Box::pin(self.open(anchor));
        // A machine that enrolls may be in a remote site.
        let limit = match self.me.uplink.is_some() || self.purpose == Purpose::Enroll {
            true => REMOTE_DIAL,
            false => limits::PEER_HANDSHAKE,
        };
        let opened = tokio::time::timeout(limit, opening).await;
        let to = self.to.clone();
        opened.unwrap_or(Err(DialError::TooSlow { to, limit }))
    }

    async fn open(&self, anchor: Option<Anchor>) -> Result<Connection, DialError> {
        let stream = self.connect().await?;
        let (socket, certificate) = match &anchor {
            None if self.allows_plain() => (Socket::Plain(stream), None),
            None => return Err(self.rejected(HandshakeError::TlsRequired)),
            Some(anchor) => match tls::connect(anchor, stream).await {
                Ok((socket, certificate)) => (socket, Some(certificate)),
                Err(ConnectError::Plain) if self.allows_plain() => {
                    (Socket::Plain(self.connect().await?), None)
                }
                Err(ConnectError::Plain) => return Err(self.rejected(HandshakeError::NoTls)),
                Err(ConnectError::Rejected(error)) => return Err(self.rejected(error)),
                Err(ConnectError::Broken(error)) => return Err(self.unreachable(error)),
            },
        };
        let mut transport = Transport::new(socket);
        if let Some(uplink) = &self.me.uplink {
            transport.route_over(uplink.clone());
            let relaxed = transport.relax_timeouts(self.purpose);
            relaxed.map_err(|error| self.unreachable(error))?;
        }
        let welcome = self.introduce(&mut transport).await?;
        let mut peer = identity::read(self.me, &welcome).map_err(|error| self.rejected(error))?;
        if let Some(certificate) = certificate {
            admission::certify(&mut peer, certificate).map_err(|error| self.rejected(error))?;
            peer.is_verified = true;
        }
        let (roles, purpose) = (peer.roles, self.purpose);
        if !methods::allows(purpose, self.me.roles, roles) {
            return Err(self.rejected(HandshakeError::NotAllowed { roles, purpose }));
        }
        if let Some(trust) = &self.me.trust {
            transport.revoke_when(admission::revocation(trust, &peer));
        }
        Connection::new(transport, peer, purpose, limits::PEER_FRAME_BYTES)
            .map_err(|error| self.unreachable(error))
    }

    fn allows_plain(&self) -> bool {
        let Some(trust) = &self.me.trust else {
            return self.me.works_without_tls(self.purpose);
        };
        methods::proof(self.purpose) == Proof::Certificate
            && trust.current().bundle.authority.permissive
    }

    async fn connect(&self) -> Result<TcpStream, DialError> {
        if let Some(uplink) = &self.me.uplink {
            poll_fn(|context| uplink.poll_up(context)).await;
        }
        let proxy = self.me.uplink.as_ref().and_then(|it| it.proxy.as_ref());
        let stream = match (proxy, self.to.ip()) {
            (Some(proxy), _) => proxy.connect(self.to).await,
            (None, Some(ip)) => {
                shoal_host::dial::connect(self.me.address, (ip, self.to.port).into()).await
            }
            (None, None) => TcpStream::connect((&*self.to.host, self.to.port)).await,
        };
        let stream = stream.and_then(|stream| prepare(&stream).map(|()| stream));
        stream.map_err(|error| self.unreachable(error))
    }

    /// Sends this node's handshake and returns the listener's.
    async fn introduce(&self, transport: &mut Transport) -> Result<Handshake, DialError> {
        let sent = send_first_frame(transport, &self.me.handshake(self.purpose)).await;
        sent.map_err(|error| self.unreachable(error))?;
        // Nothing beyond the answer is read here, because the listener may send a payload right behind it.
        let length = transport.read_u32().await;
        let length = length.map_err(|error| self.unreachable(error))? as usize;
        if length > limits::PEER_HANDSHAKE_BYTES {
            return Err(self.rejected(HandshakeError::Malformed));
        }
        let mut answer = vec![0; length];
        let read = transport.read_exact(&mut answer).await;
        read.map_err(|error| self.unreachable(error))?;
        match Answer::decode(&answer[..]).ok().and_then(|it| it.body) {
            Some(AnswerBody::Welcome(welcome)) => Ok(welcome),
            Some(AnswerBody::Refused(why)) => Err(DialError::Refused {
                to: self.to.clone(),
                why: why.chars().filter(|c| !c.is_control()).take(300).collect(),
            }),
            None => Err(self.rejected(HandshakeError::Malformed)),
        }
    }

    fn unreachable(&self, error: io::Error) -> DialError {
        let to = self.to.clone();
        DialError::Unreachable { to, error }
    }

    fn rejected(&self, error: HandshakeError) -> DialError {
        let to = self.to.clone();
        DialError::Handshake { to, error }
    }
}
