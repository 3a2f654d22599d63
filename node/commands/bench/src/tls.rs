//! What a benchmark needs to take part in a TLS cluster: as a peer, and as an HTTP client.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::HeaderValue;
use rustls::pki_types::ServerName;
use shoal_host::failure::{Exit, Failure};
use shoal_http::client::Trust;
use shoal_peer::Identity;
use shoal_security::offline::OfflineCa;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub(super) fn failed(what: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, what.to_string(), "")
}

/// How the conditions of a report describe the second cluster.
pub const SETUP: &str = "repeated on a new cluster with mutual TLS, HTTPS and an API token";

/// The credentials of a cluster that `shoal dev --tls` started. A clone is cheap.
#[derive(Clone, Debug)]
pub struct Tls {
    ca: Arc<OfflineCa>,
    directory: PathBuf,
}

impl Tls {
    /// Reads them from the cluster's directory.
    pub fn open(directory: &Path) -> Result<Tls, Failure> {
        Ok(Tls {
            ca: Arc::new(OfflineCa::open(directory)?),
            directory: directory.join("bench"),
        })
    }

    /// Gives a simulated node a certificate.
    pub fn certify(&self, identity: &mut Identity) -> Result<(), Failure> {
        let data = self.directory.join(identity.node.to_string());
        identity.trust = Some(self.ca.issue(&data, identity.node, identity.roles, &[])?);
        Ok(())
    }

    /// The `Authorization` header of an admin.
    pub fn authorization(&self) -> HeaderValue {
        let header = HeaderValue::try_from(format!("Bearer {}", self.ca.admin_token()));
        header.expect("a token is ASCII")
    }

    /// Trusts the cluster's CA.
    pub fn trust(&self) -> Trust {
        let cas = self.ca.authority().trusted();
        Trust {
            certificates: cas.map(|ca| ca.certificate.clone().into()).collect(),
            ..Trust::default()
        }
    }

    /// Starts TLS on a connection to an HTTP port.
    pub async fn connect(&self, stream: TcpStream) -> Result<TlsStream<TcpStream>, Failure> {
        let name = ServerName::from(stream.peer_addr().map_err(failed)?.ip());
        let connector = TlsConnector::from(Arc::new(self.trust().config().map_err(failed)?));
        connector.connect(name, stream).await.map_err(failed)
    }
}
