//! Decides whether a dialer has proved enough for its purpose, and when an open connection must end.

use rustls::pki_types::CertificateDer;
use shoal_api::Timestamp;
use shoal_auth::purpose::Purpose;
use shoal_host::roles::NodeRoles;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_pki::{Bundle, CertificateInfo, TrustStore};

use crate::chain;
use crate::identity::{HandshakeError, PeerIdentity};
use crate::methods::{self, Proof};

/// The certificates that a dialer presented. `None` without TLS.
pub type Presented<'a> = Option<&'a [CertificateDer<'static>]>;

/// Checks a dialer of a TLS cluster, and records its certificate in `peer`.
///
/// # Errors
/// It has not proved what the purpose requires, or its handshake claims more than its certificate.
pub fn admit(
    bundle: &Bundle,
    presented: Presented<'_>,
    purpose: Purpose,
    peer: &mut PeerIdentity,
    now: Timestamp,
) -> Result<(), HandshakeError> {
    let (proof, authority) = (methods::proof(purpose), &bundle.authority);
    match presented {
        None if proof == Proof::Certificate && authority.permissive => {}
        None => return Err(HandshakeError::TlsRequired),
        Some(_) if proof == Proof::JoinToken => {
            (peer.roles, peer.raft) = (NodeRoles::default(), None);
            return Ok(());
        }
        Some([]) => return Err(HandshakeError::NoCertificate),
        Some(presented) => {
            let trusted = chain::trusted(presented, authority);
            let is_trusted = trusted.is_some();
            let info = match trusted {
                Some(info) => info,
                None => chain::known(presented, authority).ok_or(HandshakeError::Untrusted)?,
            };
            let is_verified = is_trusted && now <= info.expires;
            if !is_verified && proof != Proof::KnownKey {
                return Err(HandshakeError::Outdated);
            }
            certify(peer, info)?;
            peer.is_verified = is_verified;
        }
    }
    match bundle.is_evicted(peer.node) {
        // Admit an evicted node here, so that it learns of its eviction. It receives nothing else.
        true if proof == Proof::KnownKey => peer.is_verified = false,
        true => return Err(HandshakeError::Evicted(peer.node)),
        false => {}
    }
    Ok(())
}

/// Records a peer's certificate.
///
/// # Errors
/// The peer's handshake names another node, or a role that the certificate lacks.
pub fn certify(peer: &mut PeerIdentity, info: CertificateInfo) -> Result<(), HandshakeError> {
    let (node, roles) = (info.identity.node, info.identity.roles);
    if peer.node != node || peer.roles.bits() & !roles.bits() != 0 {
        return Err(HandshakeError::Mismatch { node, roles });
    }
    peer.certificate = Some(info);
    Ok(())
}

/// Completes when the bundle evicts the peer, or when it stops allowing a connection without a certificate.
pub fn revocation(
    trust: &TrustStore,
    peer: &PeerIdentity,
) -> impl Future<Output = &'static str> + use<> {
    let (trust, node, is_plain) = (trust.clone(), peer.node, peer.certificate.is_none());
    async move {
        let mut states = trust.watch();
        let (cause, reason) = loop {
            let state = states.borrow_and_update().clone();
            if state.bundle.is_evicted(node) {
                break ("evicted", "the peer was evicted from the cluster");
            }
            if is_plain && !state.bundle.authority.permissive {
                break ("plain", "the cluster now requires TLS");
            }
            drop(state);
            states.changed().await.expect("this task holds the store");
        };
        tracing::info!(peer = %node, reason, "closing a peer connection");
        counter(&catalogue::PEER_REVOKED, &[cause]).increment(1);
        reason
    }
}
