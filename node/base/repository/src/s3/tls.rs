//! The certificates that a bucket's server may present.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Trusts the system's certificates and those in `extra`, which is PEM. Plain HTTP loads none.
pub(super) fn config(is_https: bool, extra: &str) -> io::Result<ClientConfig> {
    #[expect(deprecated, reason = "the alternative provider needs aws-lc-sys")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    let mut roots = RootCertStore::empty();
    if !is_https {
        return Ok(builder.with_root_certificates(roots).with_no_client_auth());
    }
    let parsed = CertificateDer::pem_slice_iter(extra.as_bytes()).collect::<Result<Vec<_>, _>>();
    let mut trusted = parsed
        .ok()
        .filter(|it| extra.is_empty() || !it.is_empty())
        .ok_or_else(|| io::Error::other("the CA file has no valid certificate in PEM"))?;
    trusted.extend(rustls_native_certs::load_native_certs().certs);
    roots.add_parsable_certificates(trusted.iter().cloned());
    let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|it| {
            io::Error::other(format!(
                "no certificate is trusted ({it}); set AWS_CA_BUNDLE"
            ))
        })?;
    let verifier = Arc::new(Verifier { chains, trusted });
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

/// Also accepts a trusted certificate as the server's own. `openssl req -x509` marks a self-signed one as a CA, which the
/// standard verifier refuses there.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self
            .chains
            .verify_server_cert(own, intermediates, name, ocsp, now)
        {
            // Expiry is still checked: the standard verifier reports it first, as another error.
            Err(Error::InvalidCertificate(rustls::CertificateError::Other(_)))
                if self.trusted.iter().any(|it| it == own) =>
            {
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
