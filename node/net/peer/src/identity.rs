//! The identities at both ends of a peer connection, and the validation of handshakes.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use shoal_api::{ClusterId, Generation, Name, NodeId, Protocol, RaftId};
use shoal_auth::purpose::Purpose;
use shoal_host::roles::NodeRoles;
use shoal_pki::{CertificateInfo, ClusterKey, TrustStore};

use crate::frame::{Handshake, MAGIC, PROTOCOL_MAX};
use crate::level::SharedLevel;
use crate::methods::{self, Proof};
use crate::uplink::Uplink;

/// This node's identity in handshakes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The node's id.
    pub node: NodeId,
    /// The node's generation.
    pub generation: Generation,
    /// Its Raft id, if it is a master.
    pub raft: Option<RaftId>,
    /// Its roles.
    pub roles: NodeRoles,
    /// Its name.
    pub name: Name,
    /// Its cluster, once it has one.
    pub cluster: Arc<OnceLock<ClusterId>>,
    /// The format level of its ledger.
    pub level: SharedLevel,
    /// Its certificate and trusted CAs, if it uses TLS.
    pub trust: Option<TrustStore>,
    /// The key of the secrets of a development cluster, which has no TLS and listens on loopback only.
    pub dev_secrets_key: Option<ClusterKey>,
    /// Its link to the masters, if it is in a remote site.
    pub uplink: Option<Uplink>,
    /// Its own address, which is the source of its connections on loopback.
    pub address: Option<std::net::IpAddr>,
}

impl Identity {
    /// Whether this node has no TLS and may use a connection for this purpose all the same.
    pub(crate) fn works_without_tls(&self, purpose: Purpose) -> bool {
        let is_exempt = purpose == Purpose::Secrets && self.dev_secrets_key.is_some();
        self.trust.is_none() && (methods::proof(purpose) == Proof::Certificate || is_exempt)
    }

    /// The handshake for a purpose.
    pub fn handshake(&self, purpose: Purpose) -> Handshake {
        let cluster = self.cluster.get();
        Handshake {
            magic: MAGIC,
            protocol_min: self.level.oldest_protocol(purpose).0,
            protocol_max: newest_protocol(),
            cluster: cluster.map_or_else(Bytes::new, |id| bytes_of(id.0)),
            node: bytes_of(self.node.0),
            generation: self.generation.0,
            raft_id: self.raft.map_or(0, |raft| raft.0),
            roles: self.roles.bits(),
            auth: Bytes::new(),
            purpose: purpose.number(),
            name: self.name.to_string(),
            is_remote: self.uplink.is_some(),
            master: String::new(),
        }
    }
}

/// An unconfirmed binary speaks the protocol of the previous one, so it receives nothing newer to store.
fn newest_protocol() -> u32 {
    shoal_host::trial::level().protocol().0
}

fn bytes_of(bits: u128) -> Bytes {
    Bytes::copy_from_slice(&bits.to_be_bytes())
}

fn bits_of(bytes: &Bytes) -> Option<u128> {
    Some(u128::from_be_bytes(bytes.as_ref().try_into().ok()?))
}

/// The remote node's identity, from its handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The node's id.
    pub node: NodeId,
    /// The node's generation.
    pub generation: Generation,
    /// Its Raft id, if it claims to be a master.
    pub raft: Option<RaftId>,
    /// The roles that it claims.
    pub roles: NodeRoles,
    /// Its name. `None` if the name is invalid.
    pub name: Option<Name>,
    /// Its cluster, if it has one.
    pub cluster: Option<ClusterId>,
    /// The newest protocol that both ends speak.
    pub protocol: Protocol,
    /// The certificate whose key it proved to hold. `None` on a plain connection and for [`Purpose::Enroll`].
    pub certificate: Option<CertificateInfo>,
    /// Whether that certificate is unexpired, signed by a trusted CA and not evicted. Only [`Purpose::Trust`] admits
    /// one that is not, and its service must then check the node's record.
    pub is_verified: bool,
    /// Whether it is in a remote site, and wants fewer heartbeats.
    pub is_remote: bool,
}

/// Why a handshake is refused. The connection is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The handshake is not Shoal's, or has invalid fields.
    #[error("the handshake is malformed")]
    Malformed,
    /// The nodes have no protocol version in common.
    #[error(
        "the peer speaks protocols {min} to {max}, this node {oldest} to {PROTOCOL_MAX}; upgrade the older node"
    )]
    Protocol {
        /// The peer's oldest protocol.
        min: u32,
        /// The peer's newest protocol.
        max: u32,
        /// The oldest that this node accepts.
        oldest: u32,
    },
    /// The nodes belong to different clusters.
    #[error("the peer belongs to cluster {theirs}, this node to {ours}")]
    OtherCluster {
        /// The peer's cluster.
        theirs: ClusterId,
        /// This node's cluster.
        ours: ClusterId,
    },
    /// Its role does not allow the purpose.
    #[error("a node with the roles {roles} may not open a connection for {purpose} to this node")]
    NotAllowed {
        /// The peer's roles.
        roles: NodeRoles,
        /// The requested purpose.
        purpose: Purpose,
    },
    /// Too many connections are open already.
    #[error("this node has too many peer connections open")]
    Busy,
    /// One side has no TLS, and the other requires it.
    #[error(
        "the cluster requires TLS; run `shoal cluster join` on the dialling node, which sets `tls = true`"
    )]
    TlsRequired,
    /// The dialer uses TLS, and the listener does not.
    #[error(
        "the peer port does not use TLS; check the address, and that the master has `tls = true`"
    )]
    NoTls,
    /// The dialer presented no certificate.
    #[error("this connection needs a node certificate; run `shoal cluster join`")]
    NoCertificate,
    /// The chain does not lead to a trusted CA.
    #[error(
        "the certificate is not from a CA that this cluster trusts; check that both nodes joined the same cluster"
    )]
    Untrusted,
    /// The chain does not lead to the pinned CA.
    #[error(
        "its certificate is not from the CA that the join token pins; use a current token of this cluster"
    )]
    OtherPin,
    /// The certificate has expired, or its CA is retired.
    #[error("the certificate has expired or its CA is retired; the node renews it automatically")]
    Outdated,
    /// The bundle lists the node.
    #[error("node {0} was evicted from the cluster; reset it and join it again")]
    Evicted(NodeId),
    /// The listener's certificate lacks the master role.
    #[error("its certificate is for node {0}, which is not a master")]
    NoMaster(NodeId),
    /// The handshake claims more than the certificate grants.
    #[error(
        "the certificate is for node {node} with the roles {roles}, which the handshake contradicts; a `tls` directory works only in the data directory that joined"
    )]
    Mismatch {
        /// The node in the certificate.
        node: NodeId,
        /// The roles in the certificate.
        roles: NodeRoles,
    },
}

impl HandshakeError {
    /// The label in the metrics.
    pub fn label(&self) -> &'static str {
        match self {
            HandshakeError::Malformed => "malformed",
            HandshakeError::Protocol { .. } => "protocol",
            HandshakeError::OtherCluster { .. } => "other_cluster",
            HandshakeError::NotAllowed { .. } => "not_allowed",
            HandshakeError::Busy => "busy",
            HandshakeError::TlsRequired => "tls_required",
            HandshakeError::NoTls => "no_tls",
            HandshakeError::NoCertificate => "no_certificate",
            HandshakeError::Untrusted | HandshakeError::OtherPin => "untrusted",
            HandshakeError::Outdated => "outdated",
            HandshakeError::Evicted(_) => "evicted",
            HandshakeError::NoMaster(_) | HandshakeError::Mismatch { .. } => "mismatch",
        }
    }

    /// All labels.
    pub const LABELS: &'static [&'static str] = &[
        "malformed",
        "protocol",
        "other_cluster",
        "not_allowed",
        "busy",
        "timeout",
        "displaced",
        "tls",
        "tls_required",
        "no_tls",
        "no_certificate",
        "untrusted",
        "outdated",
        "evicted",
        "mismatch",
        "relay",
    ];
}

/// Reads a handshake and checks what does not depend on roles.
///
/// # Errors
/// A [`HandshakeError`] if it is malformed or incompatible.
pub fn read(me: &Identity, handshake: &Handshake) -> Result<PeerIdentity, HandshakeError> {
    if handshake.magic != MAGIC || handshake.generation == 0 {
        return Err(HandshakeError::Malformed);
    }
    let (min, max) = (handshake.protocol_min, handshake.protocol_max);
    let purpose = Purpose::from_number(handshake.purpose);
    let oldest = purpose
        .map_or(Protocol::FIRST, |purpose| me.level.oldest_protocol(purpose))
        .0;
    if max < oldest || min > newest_protocol() {
        return Err(HandshakeError::Protocol { min, max, oldest });
    }
    let node = NodeId(bits_of(&handshake.node).ok_or(HandshakeError::Malformed)?);
    let cluster = match handshake.cluster.is_empty() {
        true => None,
        false => Some(ClusterId(
            bits_of(&handshake.cluster).ok_or(HandshakeError::Malformed)?,
        )),
    };
    if let (Some(theirs), Some(ours)) = (cluster, me.cluster.get().copied())
        && theirs != ours
    {
        return Err(HandshakeError::OtherCluster { theirs, ours });
    }
    Ok(PeerIdentity {
        node,
        generation: Generation(handshake.generation),
        raft: (handshake.raft_id != 0).then_some(RaftId(handshake.raft_id)),
        roles: NodeRoles::from_bits(handshake.roles),
        name: Name::new(&handshake.name).ok(),
        certificate: None,
        is_verified: false,
        is_remote: handshake.is_remote,
        cluster,
        protocol: Protocol(max.min(newest_protocol())),
    })
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// An identity for tests.
    pub fn identity(node: u128, roles: NodeRoles, cluster: Option<u128>) -> Identity {
        let id = Arc::new(OnceLock::new());
        if let Some(cluster) = cluster {
            id.set(ClusterId(cluster)).unwrap();
        }
        Identity {
            node: NodeId(node),
            generation: Generation(1),
            raft: roles.master.then_some(RaftId(node as u64)),
            roles,
            name: Name::new(&format!("n{node}")).unwrap(),
            cluster: id,
            level: SharedLevel::default(),
            trust: None,
            dev_secrets_key: None,
            address: None,
            uplink: None,
        }
    }

    #[test]
    fn an_introduction_round_trips() {
        let roles = NodeRoles::from_bits(3);
        let (a, b) = (identity(1, roles, Some(7)), identity(2, roles, Some(7)));
        let read = read(&b, &a.handshake(Purpose::Raft)).unwrap();
        assert_eq!((read.node, read.raft), (NodeId(1), Some(RaftId(1))));
        assert_eq!((read.roles, read.cluster), (roles, Some(ClusterId(7))));
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let roles = NodeRoles::from_bits(1);
        let (me, other) = (identity(1, roles, Some(7)), identity(2, roles, Some(8)));
        let good = identity(2, roles, None).handshake(Purpose::Raft);
        assert!(read(&me, &good).is_ok());
        let error = read(&me, &other.handshake(Purpose::Raft)).unwrap_err();
        assert!(matches!(error, HandshakeError::OtherCluster { .. }));
        let newer = Handshake {
            protocol_min: 9,
            protocol_max: 9,
            ..good.clone()
        };
        assert!(matches!(
            read(&me, &newer),
            Err(HandshakeError::Protocol { .. })
        ));
        for bad in [
            Handshake {
                magic: 1,
                ..good.clone()
            },
            Handshake {
                generation: 0,
                ..good.clone()
            },
            Handshake {
                node: Bytes::from_static(b"short"),
                ..good.clone()
            },
            Handshake {
                cluster: Bytes::from_static(b"short"),
                ..good
            },
        ] {
            assert_eq!(read(&me, &bad), Err(HandshakeError::Malformed));
        }
    }

    #[test]
    fn level_2_shuts_out_old_masters_and_keeps_old_agents() {
        let roles = NodeRoles::from_bits(3);
        let (me, peer) = (identity(1, roles, Some(7)), identity(2, roles, Some(7)));
        let negotiate = |purpose, protocol_max| {
            let handshake = Handshake {
                protocol_max,
                ..peer.handshake(purpose)
            };
            read(&me, &handshake).ok().map(|peer| peer.protocol.0)
        };
        assert_eq!(negotiate(Purpose::Raft, 1), Some(1));
        assert_eq!(me.handshake(Purpose::Raft).protocol_min, 1);

        me.level.raise(shoal_api::FormatLevel(2));
        for purpose in Purpose::ALL {
            let of_agents = !matches!(
                purpose,
                Purpose::Raft | Purpose::Forward | Purpose::Bootstrap
            );
            assert_eq!(negotiate(purpose, 1), of_agents.then_some(1), "{purpose}");
            assert_eq!(
                me.handshake(purpose).protocol_min == 1,
                of_agents,
                "{purpose}"
            );
            assert_eq!(negotiate(purpose, 99), Some(PROTOCOL_MAX), "{purpose}");
        }
    }
}
