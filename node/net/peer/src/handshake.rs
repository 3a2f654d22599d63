//! The listener's side of the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use metrics::Counter;
use prost::Message;
use shoal_auth::audit::{Event, Outcome};
use shoal_auth::authorize::{Action, Caller, Object, Policy};
use shoal_auth::purpose::Purpose;
use shoal_auth::tls::HANDSHAKE_RECORD;
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_pki::CertificateInfo;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::admission::{self, Presented};
use crate::connection::{Connection, ReadError, next_frame, prepare, send_first_frame};
use crate::frame::{Answer, AnswerBody, Handshake};
use crate::identity::{self, HandshakeError, Identity, PeerIdentity};
use crate::methods::{self, Proof};
use crate::relay::{self, Relay};
use crate::slots::Slot;
use crate::transport::{Socket, Transport};
use crate::{limits, tls};

/// What all handshakes of one listener share.
pub struct Acceptor {
    me: Identity,
    policy: Policy,
    relay: Option<Relay>,
    tls: Option<TlsAcceptor>,
    connections: Arc<Semaphore>,
    refusals: Vec<(&'static str, Counter)>,
}

impl Acceptor {
    /// For this node.
    ///
    /// # Errors
    /// TLS does not support the node's key.
    pub fn new(
        me: Identity,
        policy: Policy,
        relay: Option<Relay>,
    ) -> Result<Acceptor, rustls::Error> {
        let handle = |label: &&'static str| (*label, counter(&catalogue::PEER_REFUSED, &[label]));
        Ok(Acceptor {
            tls: me.trust.as_ref().map(tls::acceptor).transpose()?,
            me,
            policy,
            relay,
            connections: Arc::new(Semaphore::new(limits::PEER_CONNECTIONS)),
            refusals: HandshakeError::LABELS.iter().map(handle).collect(),
        })
    }

    /// How long a handshake may take. With TLS it needs round trips, possibly to a remote site.
    pub fn time_limit(&self) -> std::time::Duration {
        match self.tls {
            Some(_) => shoal_api::site::REMOTE_DIAL,
            None => limits::PEER_HANDSHAKE,
        }
    }

    /// Counts a refusal.
    pub fn count(&self, label: &'static str) {
        let of = self.refusals.iter().find(|(known, _)| *known == label);
        of.expect("every label is listed").1.increment(1);
    }

    /// Answers a new connection. `None` if it is refused, broken or relayed. The caller limits the time.
    pub async fn accept(&self, stream: TcpStream, from: SocketAddr) -> Option<Connection> {
        prepare(&stream).ok()?;
        let mut first = [0];
        stream.peek(&mut first).await.ok()?;
        let wants_tls = first == [HANDSHAKE_RECORD];
        let (socket, presented) = match self.tls.as_ref().filter(|_| wants_tls) {
            Some(acceptor) => match tls::accept(acceptor, stream).await {
                Ok(socket) => {
                    let chain = socket.peer_chain().to_vec();
                    (socket, Some(chain))
                }
                Err(error) => {
                    tracing::debug!(%from, %error, "a peer's TLS handshake failed");
                    self.count("tls");
                    audit_refusal(from, "the TLS handshake failed", None);
                    return None;
                }
            },
            None => (Socket::Plain(stream), None),
        };
        let mut transport = Transport::new(socket);
        let handshake = match first_frame(&mut transport).await {
            Ok(frame) => Handshake::decode(frame).map_err(|_| HandshakeError::Malformed),
            Err(ReadError::Malformed) if wants_tls && self.tls.is_none() => {
                Err(HandshakeError::NoTls)
            }
            Err(ReadError::Malformed) => Err(HandshakeError::Malformed),
            Err(ReadError::Broken(_)) => return None,
        };
        let checked = handshake.and_then(|handshake| {
            let checked = self.check(&handshake, presented.as_deref(), from)?;
            let slot = Arc::clone(&self.connections).try_acquire_owned();
            transport.occupy(slot.map_err(|_| HandshakeError::Busy)?);
            Ok((checked, handshake.master))
        });
        match checked {
            Ok(((peer, purpose), wanted)) => {
                let relay = self.relay.as_ref();
                match relay.filter(|it| !wanted.is_empty() && wanted != it.own.to_string()) {
                    Some(relay) => {
                        self.relay(relay, transport, (&peer, purpose), &wanted)
                            .await
                    }
                    None => self.welcome(transport, peer, purpose).await,
                }
            }
            Err(error) => {
                tracing::debug!(%from, %error, "refused a peer connection");
                self.count(error.label());
                audit_refusal(from, &error.to_string(), presented.as_deref());
                let body = Some(AnswerBody::Refused(error.to_string()));
                let sent = send_first_frame(&mut transport, &Answer { body }).await;
                if sent.is_ok() && error == HandshakeError::NoTls {
                    // A close with an unread ClientHello would reset the connection and discard the answer.
                    let mut unread = transport.take(limits::PEER_HANDSHAKE_BYTES as u64);
                    drop(unread.read_to_end(&mut Vec::new()).await);
                }
                None
            }
        }
    }

    fn check(
        &self,
        handshake: &Handshake,
        presented: Presented<'_>,
        from: SocketAddr,
    ) -> Result<(PeerIdentity, Purpose), HandshakeError> {
        let mut peer = identity::read(&self.me, handshake)?;
        let purpose = Purpose::from_number(handshake.purpose).ok_or(HandshakeError::Malformed)?;
        match &self.me.trust {
            Some(trust) => {
                let bundle = &trust.current().bundle;
                admission::admit(bundle, presented, purpose, &mut peer, clock::calendar())?;
            }
            None if self.me.works_without_tls(purpose) => {}
            None => return Err(HandshakeError::NoTls),
        }
        let roles = peer.roles;
        let not_allowed = HandshakeError::NotAllowed { roles, purpose };
        if !methods::allows(purpose, roles, self.me.roles) {
            return Err(not_allowed);
        }
        if roles.master && peer.raft.is_none() {
            return Err(HandshakeError::Malformed);
        }
        let caller = Caller {
            grant: None,
            principal: None,
            from,
        };
        match self
            .policy
            .authorize(&caller, Action::Connect(purpose), Object::Everything)
        {
            Ok(()) => Ok((peer, purpose)),
            Err(_) => Err(not_allowed),
        }
    }

    /// Whether an admitted peer has the full rights of a node. One that enrolls or renews has not.
    fn is_trusted(&self, peer: &PeerIdentity, purpose: Purpose) -> bool {
        peer.is_verified
            || methods::proof(purpose) == Proof::Certificate
            || self.me.works_without_tls(purpose)
    }

    /// Connects an agent to the master that it wants, or refuses. This node gets no connection.
    async fn relay(
        &self,
        relay: &Relay,
        mut transport: Transport,
        (peer, purpose): (&PeerIdentity, Purpose),
        wanted: &str,
    ) -> Option<Connection> {
        let master = match self.is_trusted(peer, purpose) {
            true => relay.connect(wanted, self.me.address).await,
            false => Err(io::Error::other("a relay needs a valid node certificate")),
        };
        match master {
            Ok(master) => drop(tokio::spawn(relay::splice(transport, master, purpose))),
            Err(error) => {
                tracing::debug!(node = %peer.node, ?wanted, %error, "cannot relay to a master");
                self.count("relay");
                let body = Some(AnswerBody::Refused(format!("cannot relay: {error}")));
                drop(send_first_frame(&mut transport, &Answer { body }).await);
            }
        }
        None
    }

    async fn welcome(
        &self,
        mut transport: Transport,
        peer: PeerIdentity,
        purpose: Purpose,
    ) -> Option<Connection> {
        if peer.is_remote {
            transport.relax_timeouts(purpose).ok()?;
        }
        let mut welcome = self.me.handshake(purpose);
        if let Some(relay) = self.relay.as_ref().filter(|_| peer.is_remote) {
            welcome.master = relay.own.to_string();
        }
        let body = Some(AnswerBody::Welcome(welcome));
        let sent = send_first_frame(&mut transport, &Answer { body }).await;
        sent.ok()?;
        let frame_bytes = match self.is_trusted(&peer, purpose) {
            true => limits::PEER_FRAME_BYTES,
            false => limits::PEER_UNVERIFIED_FRAME_BYTES,
        };
        Connection::new(transport, peer, purpose, frame_bytes).ok()
    }

    /// Arranges for an accepted connection to end when its peer loses the right to it. A peer without any identity
    /// keeps its handshake slot, and has a time limit.
    pub fn supervise(&self, connection: &Connection, mut slot: Slot) -> Option<Slot> {
        if methods::proof(connection.purpose) == Proof::JoinToken {
            connection.revoke_when(async move {
                let _elapsed = tokio::time::timeout(limits::PEER_ENROLL, slot.displaced()).await;
                "the enrollment timed out"
            });
            return None;
        }
        if let Some(trust) = &self.me.trust {
            let revocation = admission::revocation(trust, &connection.peer);
            let gets_notice = methods::proof(connection.purpose) == Proof::KnownKey;
            connection.revoke_when(async move {
                let reason = revocation.await;
                if gets_notice {
                    tokio::time::sleep(limits::PEER_EVICTION_NOTICE).await;
                }
                reason
            });
        }
        Some(slot)
    }
}

/// The dialer's first frame. It is short, and nothing may follow it before the answer.
async fn first_frame(transport: &mut Transport) -> Result<Bytes, ReadError> {
    let mut buffer = BytesMut::new();
    let frame = next_frame(transport, &mut buffer, limits::PEER_HANDSHAKE_BYTES).await?;
    if !buffer.is_empty() {
        return Err(ReadError::Malformed);
    }
    frame.ok_or_else(|| ReadError::Broken(io::ErrorKind::UnexpectedEof.into()))
}

/// Records a refused connection. The node in the certificate is logged as the object rather than
/// the principal, because it is not authenticated.
fn audit_refusal(from: SocketAddr, why: &str, presented: Presented<'_>) {
    let certificate = presented.and_then(|chain| CertificateInfo::parse(chain.first()?).ok());
    let node = certificate.map(|info| info.identity.node.to_string());
    let event = Event::new("peer connect", Outcome::Refused).source(from.ip());
    event.object(&node.unwrap_or_default()).detail(why).record();
}
