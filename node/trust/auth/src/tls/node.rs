//! The certificate that a node of a TLS cluster presents, on every port and in both directions.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{Error, SignatureScheme};
use shoal_pki::TrustStore;
use shoal_pki::store::TrustState;

use crate::limits;

/// Presents the trust store's current certificate, so a renewal needs no restart.
#[derive(Debug)]
pub struct NodeCertificate {
    trust: TrustStore,
    key: Arc<dyn SigningKey>,
}

impl NodeCertificate {
    /// Loads the node's key.
    ///
    /// # Errors
    /// TLS does not support the key.
    pub fn new(trust: &TrustStore) -> Result<NodeCertificate, Error> {
        let key = PrivatePkcs8KeyDer::from(trust.key().private_der().to_vec());
        let key = super::provider()
            .key_provider
            .load_private_key(key.into())?;
        let trust = trust.clone();
        Ok(NodeCertificate { trust, key })
    }

    /// The current chain and the key.
    pub fn current(&self) -> Arc<CertifiedKey> {
        let chain = chain(&self.trust.current());
        Arc::new(CertifiedKey::new(chain, Arc::clone(&self.key)))
    }
}

/// The node's certificate, then the endorsements from its issuer back to the first CA, then that CA. A verifier can
/// start from any of these CAs, and needs only the pin of one.
fn chain(state: &TrustState) -> Vec<CertificateDer<'static>> {
    let authority = &state.bundle.authority;
    let mut cas = authority.cas.iter();
    let issuer = cas.position(|ca| authority.name_of(ca.generation) == state.info.issuer);
    let lineage = &authority.cas[..issuer.map_or(0, |at| at + 1)];
    let links = lineage.iter().rev().take(limits::TLS_CHAIN_CAS);
    let links = links.map(|ca| match ca.endorsement.is_empty() {
        true => &ca.certificate,
        false => &ca.endorsement,
    });
    let all = std::iter::once(&state.certificate).chain(links);
    all.map(|der| der.clone().into()).collect()
}

impl ResolvesServerCert for NodeCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

impl ResolvesClientCert for NodeCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
