//! Verifies server certificates against the machine's CA certificates and additional ones.

use std::sync::OnceLock;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Like rustls' own verifier, with two differences. It reads the machine's certificates at the first handshake, so
/// plain HTTP needs none. It also accepts a server certificate that is itself trusted, as Go and curl do: the
/// self-signed certificates of `openssl req -x509` are marked as CAs, which rustls rejects for a server.
#[derive(Debug)]
pub struct Verifier {
    additional: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(
        additional: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Verifier {
        Verifier {
            additional,
            algorithms,
        }
    }
}

/// The machine's certificates. They are read again while there are none.
fn installed() -> &'static [CertificateDer<'static>] {
    static INSTALLED: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    if let Some(installed) = INSTALLED.get() {
        return installed;
    }
    match rustls_native_certs::load_native_certs().certs {
        found if found.is_empty() => &[],
        found => INSTALLED.get_or_init(|| found),
    }
}

/// Whether an error concerns only the chain. webpki reports these after it has checked the validity period.
fn concerns_chain(error: &Error) -> bool {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => true,
        // rustls has no variant for this error of webpki.
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            format!("{other:?}").contains("CaUsedAsEndEntity")
        }
        _ => false,
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trusted = || installed().iter().chain(&self.additional);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted().map(|root| CertificateDer::from(&**root)));
        let parsed = ParsedCertificate::try_from(certificate)?;
        let all = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, all) {
            Err(error) if concerns_chain(&error) && trusted().any(|it| it == certificate) => {}
            verified => verified?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    /// The certificate is marked as a CA, and is valid from December 2026 for ten years.
    #[test]
    fn a_self_signed_certificate_must_be_trusted_current_and_for_the_name() {
        let own = CertificateDer::from_pem_slice(include_bytes!("self_signed.pem")).unwrap();
        let accepts = |trusted: &[CertificateDer<'static>], name: &str, year: u64| {
            let algorithms = crate::tls::provider().signature_verification_algorithms;
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_556_952));
            let name = name.try_into().unwrap();
            let verifier = Verifier::new(trusted.to_vec(), algorithms);
            (verifier.verify_server_cert(&own, &[], &name, &[], now)).is_ok()
        };
        let trusted = std::slice::from_ref(&own);
        assert!(accepts(trusted, "registry.test", 2030));
        assert!(!accepts(&[], "registry.test", 2030));
        assert!(!accepts(trusted, "other.test", 2030));
        assert!(!accepts(trusted, "registry.test", 2040));
    }
}
