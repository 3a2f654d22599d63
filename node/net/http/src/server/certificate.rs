//! Chooses the certificate of an HTTPS connection: the node's, or one that the operator supplies.

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use shoal_auth::tls::node::NodeCertificate;
use shoal_auth::tls::provider;
use shoal_pki::TrustStore;
use x509_parser::extensions::GeneralName;

use crate::limits;

/// An operator's certificate chain and key.
#[derive(Debug)]
pub struct CustomCertificate {
    key: Arc<CertifiedKey>,
    /// Whether it names an IP address. Clients that connect to an address send no server name.
    has_address: bool,
}

impl CustomCertificate {
    /// Reads two PEM files, which may be the same file.
    ///
    /// # Errors
    /// A file cannot be read, or the two do not form a pair. The message names the file.
    pub fn load(certificate: &Path, key: &Path) -> Result<CustomCertificate, String> {
        let read = |path: &Path| {
            let text = shoal_host::text::read_file(path, limits::HTTPS_PEM_BYTES);
            text.map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        let (chain_text, key_text) = (read(certificate)?, read(key)?);
        let (certificate, key) = (certificate.display(), key.display());
        let chain = CertificateDer::pem_slice_iter(chain_text.as_bytes());
        let chain: Vec<_> = chain.collect::<Result<_, _>>().unwrap_or_default();
        let leaf = chain.first();
        let leaf = leaf.and_then(|leaf| x509_parser::parse_x509_certificate(leaf).ok());
        let (_, leaf) = leaf.ok_or(format!("{certificate} contains no valid PEM certificate"))?;
        let Ok(Some(names)) = leaf.subject_alternative_name() else {
            return Err(format!(
                "the first certificate in {certificate} has no subjectAltName; it must name the server"
            ));
        };
        let mut names = names.value.general_names.iter();
        let has_address = names.any(|name| matches!(name, GeneralName::IPAddress(_)));
        let private = PrivateKeyDer::from_pem_slice(key_text.as_bytes());
        let private = private.map_err(|_| format!("{key} contains no unencrypted PEM key"))?;
        match CertifiedKey::from_der(chain, private, &provider()) {
            Ok(key) => Ok(CustomCertificate {
                key: Arc::new(key),
                has_address,
            }),
            Err(rustls::Error::InconsistentKeys(_)) => Err(format!(
                "{key} is not the key of the first certificate in {certificate}"
            )),
            Err(error) => Err(format!("cannot use {key} with {certificate}: {error}")),
        }
    }

    fn covers(&self, server_name: Option<&str>) -> bool {
        let Some(name) = server_name else {
            return self.has_address;
        };
        let leaf = ParsedCertificate::try_from(&self.key.cert[0]);
        let both = leaf.ok().zip(ServerName::try_from(name).ok());
        both.is_some_and(|(leaf, name)| verify_server_name(&leaf, &name).is_ok())
    }
}

/// The operator's current certificate, if there is one. A clone shares it.
#[derive(Clone, Debug, Default)]
pub struct CertificateCell(Arc<RwLock<Option<CustomCertificate>>>);

impl From<Option<CustomCertificate>> for CertificateCell {
    fn from(certificate: Option<CustomCertificate>) -> CertificateCell {
        CertificateCell(Arc::new(RwLock::new(certificate)))
    }
}

impl CertificateCell {
    /// Applies to all later connections.
    pub fn set(&self, certificate: Option<CustomCertificate>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = certificate;
    }

    fn covering(&self, server_name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let current = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let custom = current.as_ref().filter(|it| it.covers(server_name))?;
        Some(Arc::clone(&custom.key))
    }
}

/// Presents the operator's certificate for the names that it covers, unless the client asks for the cluster's CA.
#[derive(Debug)]
pub(super) struct Resolver {
    node: NodeCertificate,
    custom: CertificateCell,
    /// The trust domain, which is part of the name of each of the cluster's CAs.
    domain: String,
}

impl Resolver {
    pub(super) fn new(
        trust: &TrustStore,
        custom: CertificateCell,
    ) -> Result<Resolver, rustls::Error> {
        Ok(Resolver {
            node: NodeCertificate::new(trust)?,
            custom,
            domain: trust.current().info.identity.domain.clone(),
        })
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // Source: RFC 8446 section 4.2.4.
        let mut wanted = hello.certificate_authorities().unwrap_or_default().iter();
        let wants_cluster =
            wanted.any(|ca| String::from_utf8_lossy(ca.as_ref()).contains(&self.domain));
        let custom = self.custom.covering(hello.server_name());
        let custom = custom.filter(|_| !wants_cluster);
        Some(custom.unwrap_or_else(|| self.node.current()))
    }
}
