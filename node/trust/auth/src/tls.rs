//! TLS configuration for outgoing connections: which servers are trusted, and which certificate is presented.

pub mod node;
mod verifier;

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use self::verifier::Verifier;

/// The first byte of a TLS connection. Neither an HTTP request nor a plain peer handshake starts with it.
pub const HANDSHAKE_RECORD: u8 = 0x16;

/// The cryptography provider for rustls.
#[expect(
    deprecated,
    reason = "ring is the one provider of this tree, and mail needs the same"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The certificates that a client trusts and presents. The default trusts the machine's CA certificates.
#[derive(Debug, Default)]
pub struct Trust {
    /// Trusted in addition to the machine's: CA certificates, or a server's own certificate.
    pub certificates: Vec<CertificateDer<'static>>,
    /// A client certificate chain and its key.
    pub identity: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
    /// Accepts every server certificate.
    pub skip_verification: bool,
}

impl Trust {
    /// Builds the configuration. The machine's CA certificates are not read before the first handshake.
    ///
    /// # Errors
    /// The client certificate and its key are invalid or do not match.
    pub fn config(self) -> Result<ClientConfig, String> {
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let verifier: Arc<dyn ServerCertVerifier> = match self.skip_verification {
            true => Arc::new(Anybody(algorithms.supported_schemes())),
            false => Arc::new(Verifier::new(self.certificates, algorithms)),
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        match self.identity {
            Some((chain, key)) => builder
                .with_client_auth_cert(chain, key)
                .map_err(|error| format!("the client certificate cannot be used: {error}")),
            None => Ok(builder.with_no_client_auth()),
        }
    }
}

/// Explains why a certificate was rejected. rustls has readable messages only for a wrong name, time or purpose.
pub fn rejection(why: &CertificateError) -> String {
    match why {
        CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYetContext { .. }
        | CertificateError::NotValidForNameContext { .. }
        | CertificateError::InvalidPurposeContext { .. } => why.to_string(),
        _ => "its certificate is not signed by a CA that this machine trusts; add the CA to the machine's \
              ca-certificates or set SSL_CERT_FILE, and start shoal again"
            .to_owned(),
    }
}

/// A configuration without verification, for checks of local tasks, whose certificates name other
/// hosts. A check sends no secret, and learns only that the task responds. Source: Mesos, which
/// runs `curl -k`.
pub fn unverified() -> Arc<ClientConfig> {
    static CONFIG: OnceLock<Arc<ClientConfig>> = OnceLock::new();
    let config = CONFIG.get_or_init(|| {
        let trust = Trust {
            skip_verification: true,
            ..Trust::default()
        };
        Arc::new(trust.config().expect("it has no client certificate"))
    });
    Arc::clone(config)
}

/// Accepts any certificate, even without a valid handshake signature, because some certificates are
/// too old to parse.
#[derive(Debug)]
struct Anybody(Vec<SignatureScheme>);

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_rejection_is_explained() {
        let bytes = CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
            signature_algorithm_id: vec![6, 8],
            public_key_algorithm_id: vec![6, 7],
        };
        for why in [CertificateError::UnknownIssuer, bytes] {
            assert!(rejection(&why).contains("ca-certificates"));
        }
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let (time, not_after) = (at(9), at(2));
        assert!(
            rejection(&CertificateError::ExpiredContext { time, not_after }).contains("expired")
        );
    }
}
