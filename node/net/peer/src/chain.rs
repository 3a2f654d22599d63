//! Verifies the certificate chain of a peer against the cluster's CAs.
//!
//! webpki verifies the node's certificate. [`shoal_pki::lineage`] follows the endorsements above it.
//! Validity dates are left to the caller.

use std::time::Duration;

use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use shoal_auth::limits::TLS_CHAIN_CAS;
use shoal_pki::certificate::to_seconds;
use shoal_pki::lineage::is_endorsed;
use shoal_pki::token::sha256;
use shoal_pki::{Authority, Ca, CertificateInfo};
use x509_parser::certificate::X509Certificate;

/// The node that a chain names, if the chain leads to a CA that is not retired.
pub fn trusted(chain: &[CertificateDer<'_>], authority: &Authority) -> Option<CertificateInfo> {
    issued_by(chain, authority, authority.trusted())
}

/// The node that a chain names, if the chain leads to any CA that the cluster has ever had.
pub fn known(chain: &[CertificateDer<'_>], authority: &Authority) -> Option<CertificateInfo> {
    issued_by(chain, authority, authority.cas.iter())
}

/// The node that a chain names, if the chain leads to the CA whose public key has this SHA-256 digest.
pub fn pinned(chain: &[CertificateDer<'_>], pin: &[u8]) -> Option<CertificateInfo> {
    let mut cas = chain.iter().skip(1).map(|der| &der[..]);
    let has_pin = |ca: X509Certificate<'_>| sha256(ca.public_key().raw)[..] == *pin;
    let anchor = cas.find(|der| parse(der).is_some_and(has_pin))?;
    verify(chain, &[anchor])
}

fn issued_by<'a>(
    chain: &[CertificateDer<'_>],
    authority: &Authority,
    cas: impl Iterator<Item = &'a Ca>,
) -> Option<CertificateInfo> {
    let anchors: Vec<&[u8]> = cas.map(|ca| &ca.certificate[..]).collect();
    verify(chain, &anchors).filter(|info| info.identity.domain == authority.domain)
}

fn verify(chain: &[CertificateDer<'_>], anchors: &[&[u8]]) -> Option<CertificateInfo> {
    let (leaf, endorsements) = chain.split_first()?;
    let endorsements = &endorsements[..endorsements.len().min(TLS_CHAIN_CAS)];
    let info = CertificateInfo::parse(leaf).ok()?;
    let parsed = ParsedCertificate::try_from(leaf).ok()?;
    // A time at which the certificate is valid, whatever this machine's clock says.
    let valid_at = u64::try_from(to_seconds(info.not_before)).ok()?;
    let valid_at = UnixTime::since_unix_epoch(Duration::from_secs(valid_at));
    let algorithms = shoal_auth::tls::provider().signature_verification_algorithms;
    let is_issued_by = |cas: &[&[u8]]| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(cas.iter().map(|der| CertificateDer::from(*der)));
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], valid_at, algorithms.all)
            .is_ok()
    };
    let is_valid = is_issued_by(anchors)
        || is_endorsed(endorsements, anchors) && is_issued_by(&[&endorsements[0]]);
    is_valid.then_some(info)
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(x509_parser::parse_x509_certificate(der).ok()?.1)
}
