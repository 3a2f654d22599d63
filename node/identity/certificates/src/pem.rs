//! Reads certificate chains and private keys in PEM.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
pub use shoal_controllers::certificates::Validity;

use crate::limits::CHAIN_BYTES;

/// The certificates in a PEM string. Other sections are skipped.
///
/// # Errors
/// It has none, a malformed one, or too many bytes.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    if text.len() > CHAIN_BYTES {
        return Err(format!("has more than {CHAIN_BYTES} bytes"));
    }
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| "contains no certificate in PEM format".to_owned())
}

/// Checks that a server can present a chain with a key for a host. An error quotes neither.
pub(crate) fn check(host: &str, chain: &str, key: &str) -> Result<Validity, String> {
    const MALFORMED: &str = "has a certificate that is not valid X.509 version 3";
    let chain = certificates(chain)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes());
    let key = key.map_err(|_| "contains no unencrypted private key in PEM format")?;
    let key = shoal_auth::tls::provider()
        .key_provider
        .load_private_key(key);
    let key = key.map_err(
        |_| "has an unsupported private key; use ECDSA P-256 or RSA with 2048 to 4096 bits",
    )?;
    let leaf = ParsedCertificate::try_from(&chain[0]).map_err(|_| MALFORMED)?;
    let matches = CertifiedKey::new(chain.clone(), key).keys_match();
    matches.map_err(|_| "has a private key that does not match its first certificate")?;
    let covers = |name: ServerName<'_>| rustls::client::verify_server_name(&leaf, &name).is_ok();
    // No host name has an underscore, so only a wildcard covers this label.
    let example = host.replace('*', "any_name");
    if !ServerName::try_from(example.as_str()).is_ok_and(covers) {
        return Err(format!("has no subject alternative name for {host}"));
    }
    let (_, parsed) = x509_parser::parse_x509_certificate(&chain[0]).map_err(|_| MALFORMED)?;
    Ok(Validity {
        start: parsed.validity().not_before.timestamp(),
        end: parsed.validity().not_after.timestamp(),
    })
}

/// Whether a chain is from the staging server of Let's Encrypt, which marks the names of its CAs.
pub(crate) fn is_staging(chain: &str) -> bool {
    certificates(chain).is_ok_and(|all| {
        x509_parser::parse_x509_certificate(&all[0])
            .is_ok_and(|(_, leaf)| leaf.issuer().to_string().contains("(STAGING)"))
    })
}
