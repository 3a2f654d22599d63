//! Chooses a certificate by the server name of each handshake.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use crate::config::{Cause, Certificate, Problem};

/// The current certificates by host name. The default has the empty name.
#[derive(Debug, Default)]
pub(crate) struct Certificates(RwLock<HashMap<String, Arc<CertifiedKey>>>);

impl Certificates {
    /// Replaces all certificates. A host whose new certificate is unusable keeps its previous one.
    pub fn set(&self, certificates: &[Certificate], default: Option<&str>) -> Vec<Problem> {
        let (mut by_host, mut problems) = (HashMap::new(), Vec::new());
        for certificate in certificates {
            let parsed = parse(certificate);
            for host in certificate.hosts.iter().map(|it| it.to_ascii_lowercase()) {
                if let Some(key) = parsed.clone().ok().or_else(|| self.find(&host)) {
                    by_host.entry(host).or_insert(key);
                }
            }
            if let Err(why) = parsed {
                let hosts = certificate.hosts.join(", ");
                let error = format!("cannot use the certificate of {hosts}: {why}");
                problems.push(Problem {
                    port: 0,
                    error,
                    cause: Cause::Certificate.into(),
                });
            }
        }
        let default = default.and_then(|host| find(&by_host, host));
        by_host.extend(default.map(|it| (String::new(), it)));
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = by_host;
        problems
    }

    pub fn find(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        find(&self.0.read().unwrap_or_else(PoisonError::into_inner), host)
    }

    pub fn acceptor(self: Arc<Self>) -> TlsAcceptor {
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_no_client_auth()
            .with_cert_resolver(self);
        config.alpn_protocols = ["h2", "http/1.1", "http/1.0"].map(Vec::from).into();
        if let Ok(ticketer) = ring::Ticketer::new() {
            config.ticketer = ticketer;
        }
        TlsAcceptor::from(Arc::new(config))
    }
}

fn find(by_host: &HashMap<String, Arc<CertifiedKey>>, host: &str) -> Option<Arc<CertifiedKey>> {
    let wildcard = || by_host.get(&format!("*.{}", host.split_once('.')?.1));
    by_host.get(host).or_else(wildcard).cloned()
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.find(hello.server_name().unwrap_or_default())
    }
}

#[expect(deprecated, reason = "the alternative provider needs aws-lc-sys")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The errors of the PEM parser can quote their input, so they are not passed on.
fn parse(certificate: &Certificate) -> Result<Arc<CertifiedKey>, String> {
    let chain = CertificateDer::pem_slice_iter(certificate.chain_pem.as_bytes());
    let chain: Result<Vec<_>, _> = chain.collect();
    let chain = chain.map_err(|_| "its chain is not valid PEM")?;
    let key = PrivateKeyDer::from_pem_slice(certificate.key_pem.as_bytes());
    let key = key.map_err(|_| "its private key is not valid PEM")?;
    let certified = CertifiedKey::from_der(chain, key, &provider());
    certified.map(Arc::new).map_err(|error| error.to_string())
}
