//! The dialer's side of the handshake, within one time limit.

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use prost::Message;
use shoal_api::agent::HostPort;
use shoal_api::site::REMOTE_DIAL;
use shoal_api::{Generation, Name, NodeId};
use shoal_auth::purpose::Purpose;
use shoal_host::roles::NodeRoles;
use shoal_pki::CertificateInfo;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::connection::{Connection, prepare, send_first_frame};
use crate::frame::{Answer, AnswerBody, Handshake};
use crate::identity::{self, HandshakeError, Identity};
use crate::methods::{self, Proof};
use crate::tls::{self, Anchor, ConnectError};
use crate::transport::{Socket, Transport};
use crate::{Proxy, Uplink, admission, limits};

/// Why a dial failed.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The name has no address, or nothing listens there.
    #[error("{to} cannot be reached: {error}")]
    Unreachable {
        /// The dialled address.
        to: HostPort,
        /// The underlying error.
        error: io::Error,
    },
    /// The dial timed out.
    #[error("{to} did not answer within {} s", .limit.as_secs())]
    TooSlow {
        /// The dialled address.
        to: HostPort,
        /// How long the dialer waited.
        limit: Duration,
    },
    /// The listener refused the connection.
    #[error("{to} refused: {why}")]
    Refused {
        /// The dialled address.
        to: HostPort,
        /// The listener's message.
        why: String,
    },
    /// The listener's certificate or handshake is not acceptable.
    #[error("{to} is not a valid peer: {error}")]
    Handshake {
        /// The dialled address.
        to: HostPort,
        /// What is wrong with it.
        error: HandshakeError,
    },
}

/// Opens a connection, with TLS if the node has a trust store. Tries all addresses of the host within one time limit.
/// A remote site reaches a master through a relay if it must.
///
/// # Errors
/// A [`DialError`]. No socket stays open.
pub async fn dial(me: &Identity, to: &HostPort, purpose: Purpose) -> Result<Connection, DialError> {
    let anchor = me.trust.clone().map(Anchor::Store);
    let Some(uplink) = me.uplink.as_ref().filter(|it| it.gateways.can_relay(to)) else {
        return Dial::direct(me, to, purpose).run(anchor).await;
    };
    let attempt = |hop: HostPort| {
        let (me, to, anchor) = (me.clone(), to.clone(), anchor.clone());
        async move {
            let mut dial = Dial::direct(&me, &to, purpose);
            dial.hop = &hop;
            dial.open(anchor).await
        }
    };
    let is_unreachable = |it: &DialError| matches!(it, DialError::Unreachable { .. });
    let preferred = uplink.last_reached.borrow().clone();
    let race = (uplink.gateways).race((to, purpose), preferred.as_ref(), attempt, is_unreachable);
    within(REMOTE_DIAL, to, Box::pin(race)).await
}

async fn within(
    limit: Duration,
    to: &HostPort,
    opening: impl Future<Output = Result<Connection, DialError>>,
) -> Result<Connection, DialError> {
    let opened = tokio::time::timeout(limit, opening).await;
    let to = to.clone();
    opened.unwrap_or(Err(DialError::TooSlow { to, limit }))
}

/// Opens a TCP connection without a proxy. `source` is this node's own address.
pub(crate) async fn connect(source: Option<IpAddr>, to: &HostPort) -> io::Result<TcpStream> {
    match to.ip() {
        Some(ip) => shoal_host::dial::connect(source, (ip, to.port).into()).await,
        None => TcpStream::connect((&*to.host, to.port)).await,
    }
}

/// Opens a connection for [`Purpose::Enroll`] from a machine without a certificate. It succeeds only if the listener
/// is a master under the CA whose SubjectPublicKeyInfo has the SHA-256 digest `ca_pin`, or under a successor of it.
///
/// # Errors
/// A [`DialError`]. No socket stays open.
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
    Dial::direct(me, to, purpose).run(Some(anchor)).await
}

struct Dial<'a> {
    me: &'a Identity,
    to: &'a HostPort,
    /// Where the TCP connection goes: `to`, or a gateway.
    hop: &'a HostPort,
    purpose: Purpose,
}

/// A socket, and the listener's certificate if it uses TLS.
type Secured = (Socket, Option<CertificateInfo>);

/// The result of one handshake.
enum Greeted {
    /// With the listener's advertised address.
    Connection(Box<Connection>, String),
    /// The gateway relays this socket.
    Relayed(TcpStream),
}

impl<'a> Dial<'a> {
    fn direct(me: &'a Identity, to: &'a HostPort, purpose: Purpose) -> Dial<'a> {
        Dial {
            me,
            to,
            hop: to,
            purpose,
        }
    }

    async fn run(self, anchor: Option<Anchor>) -> Result<Connection, DialError> {
        // Boxed, or every task that dials would reserve memory for a TLS handshake.
        let opening = Box::pin(self.open(anchor));
        // A machine that enrolls may be in a remote site.
        let limit = match self.me.uplink.is_some() || self.purpose == Purpose::Enroll {
            true => REMOTE_DIAL,
            false => limits::PEER_HANDSHAKE,
        };
        within(limit, self.to, opening).await
    }

    async fn open(&self, anchor: Option<Anchor>) -> Result<Connection, DialError> {
        let anchor = anchor.as_ref();
        let secured = match self.secure(anchor, self.connect().await?).await {
            Err(DialError::Handshake {
                error: HandshakeError::NoTls,
                ..
            }) if self.allows_plain() => (Socket::Plain(self.connect().await?), None),
            secured => secured?,
        };
        let (greeted, is_relayed) = match self.greet(secured).await? {
            Greeted::Relayed(stream) => {
                (self.greet(self.secure(anchor, stream).await?).await?, true)
            }
            greeted @ Greeted::Connection(..) => (greeted, false),
        };
        let Greeted::Connection(connection, master) = greeted else {
            return Err(self.rejected(HandshakeError::Malformed));
        };
        if let Some(uplink) = self
            .me
            .uplink
            .as_ref()
            .filter(|_| connection.peer.roles.master)
        {
            uplink.last_reached.send_replace(Some(self.hop.clone()));
            match is_relayed {
                true => uplink.gateways.relayed(self.to, self.hop),
                false => uplink.gateways.reached(master, self.hop),
            }
        }
        Ok(*connection)
    }

    async fn secure(
        &self,
        anchor: Option<&Anchor>,
        stream: TcpStream,
    ) -> Result<Secured, DialError> {
        match anchor {
            None if self.allows_plain() => Ok((Socket::Plain(stream), None)),
            None => Err(self.rejected(HandshakeError::TlsRequired)),
            Some(anchor) => match tls::connect(anchor, stream).await {
                Ok((socket, certificate)) => Ok((socket, Some(certificate))),
                Err(ConnectError::Plain) => Err(self.rejected(HandshakeError::NoTls)),
                Err(ConnectError::Rejected(error)) => Err(self.rejected(error)),
                Err(ConnectError::Broken(error)) => Err(self.unreachable(error)),
            },
        }
    }

    async fn greet(&self, (socket, certificate): Secured) -> Result<Greeted, DialError> {
        let mut transport = Transport::new(socket);
        if let Some(uplink) = &self.me.uplink {
            transport.route_over(uplink.clone());
            let relaxed = transport.relax_timeouts(self.purpose);
            relaxed.map_err(|error| self.unreachable(error))?;
        }
        let Some(welcome) = self.introduce(&mut transport).await? else {
            let (stream, _) = transport.into_tcp().map_err(|it| self.unreachable(it))?;
            return Ok(Greeted::Relayed(stream));
        };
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
        let connection = Connection::new(transport, peer, purpose, limits::PEER_FRAME_BYTES);
        let connection = connection.map_err(|error| self.unreachable(error))?;
        Ok(Greeted::Connection(Box::new(connection), welcome.master))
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
        let stream = match proxy {
            Some(proxy) => proxy.connect(self.hop).await,
            None => connect(self.me.address, self.hop).await,
        };
        let stream = stream.and_then(|stream| prepare(&stream).map(|()| stream));
        stream.map_err(|error| self.unreachable(error))
    }

    /// Sends this node's handshake and returns the listener's, or `None` if the listener relays.
    async fn introduce(&self, transport: &mut Transport) -> Result<Option<Handshake>, DialError> {
        let (mut own, is_direct) = (self.me.handshake(self.purpose), self.hop == self.to);
        if !is_direct {
            own.master = self.to.to_string();
        }
        let sent = send_first_frame(transport, &own).await;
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
            Some(AnswerBody::Welcome(welcome)) if is_direct || welcome.master == own.master => {
                Ok(Some(welcome))
            }
            Some(AnswerBody::Welcome(_)) => Err(DialError::Refused {
                to: self.to.clone(),
                why: format!("the master at {} is too old to relay", self.hop),
            }),
            Some(AnswerBody::Relayed(())) if !is_direct => Ok(None),
            Some(AnswerBody::Refused(why)) => Err(DialError::Refused {
                to: self.to.clone(),
                why: why.chars().filter(|c| !c.is_control()).take(300).collect(),
            }),
            Some(AnswerBody::Relayed(())) | None => Err(self.rejected(HandshakeError::Malformed)),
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
