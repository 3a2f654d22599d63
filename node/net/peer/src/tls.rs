//! The TLS 1.3 handshakes of the peer port. Sessions are never resumed, so every connection presents a certificate.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    InvalidMessage, OtherError, PeerIncompatible, ServerConfig, SignatureScheme,
};
use shoal_api::NodeId;
use shoal_auth::tls::node::NodeCertificate;
use shoal_auth::tls::provider;
use shoal_pki::{CertificateInfo, TrustStore};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::chain;
use crate::identity::HandshakeError;
use crate::transport::Socket;

/// What a dialer verifies the listener against.
#[derive(Clone, Debug)]
pub enum Anchor {
    /// The CAs of this node, which also presents its own certificate.
    Store(TrustStore),
    /// The SHA-256 digest of a CA's public key.
    Pin(Vec<u8>),
}

/// Why a dialer's TLS handshake failed.
#[derive(Debug)]
pub enum ConnectError {
    /// The listener answered without TLS.
    Plain,
    /// The listener's certificate is not acceptable.
    Rejected(HandshakeError),
    /// The connection broke.
    Broken(io::Error),
}

/// Dials with TLS, and returns the listener's verified certificate. A rejected listener receives no data, and no
/// certificate either.
pub async fn connect(
    anchor: &Anchor,
    stream: TcpStream,
) -> Result<(Socket, CertificateInfo), ConnectError> {
    let invalid = |error: Error| ConnectError::Broken(io::Error::other(error));
    let verifier = NodeVerifier(anchor.clone(), algorithms(), None);
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(invalid)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match anchor {
        Anchor::Store(trust) => builder
            .with_client_cert_resolver(Arc::new(NodeCertificate::new(trust).map_err(invalid)?)),
        Anchor::Pin(_) => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    let address = stream.peer_addr().map_err(ConnectError::Broken)?;
    let connector = TlsConnector::from(Arc::new(config));
    let connecting = connector.connect(address.ip().into(), unbuffered(stream));
    let socket = Socket::Tls(Box::new(connecting.await.map_err(classify)?.into()));
    let leaf = socket.peer_chain().first();
    let info = leaf.and_then(|leaf| CertificateInfo::parse(leaf).ok());
    let info = info.ok_or(ConnectError::Rejected(HandshakeError::Untrusted))?;
    Ok((socket, info))
}

/// Dials the HTTPS port of one agent. Another node at that address receives no data.
///
/// # Errors
/// The handshake fails, or the certificate is not that of an agent on `node`.
pub async fn connect_node(
    trust: &TrustStore,
    node: NodeId,
    stream: TcpStream,
) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
    let verifier = NodeVerifier(Anchor::Store(trust.clone()), algorithms(), Some(node));
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    // An operator's certificate does not cover this name, so the node presents its own.
    let name = ServerName::try_from("node.shoal.invalid").map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(name, stream).await
}

fn classify(error: io::Error) -> ConnectError {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => ConnectError::Plain,
        Some(Error::InvalidCertificate(CertificateError::Other(OtherError(other)))) => {
            let why = other.downcast_ref().cloned();
            ConnectError::Rejected(why.unwrap_or(HandshakeError::Untrusted))
        }
        _ => ConnectError::Broken(error),
    }
}

/// The listener's side. It asks for a certificate and checks that the dialer holds its key. Whether the certificate
/// is acceptable depends on the purpose, which [`crate::admission`] decides before any payload is read.
///
/// # Errors
/// TLS does not support the node's key.
pub fn acceptor(trust: &TrustStore) -> Result<TlsAcceptor, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(KeyHolder(algorithms())))
        .with_cert_resolver(Arc::new(NodeCertificate::new(trust)?));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// Completes the listener's TLS handshake.
pub async fn accept(acceptor: &TlsAcceptor, stream: TcpStream) -> io::Result<Socket> {
    let stream = acceptor.accept(unbuffered(stream)).await?;
    Ok(Socket::Tls(Box::new(stream.into())))
}

/// Wraps a stream in a one-byte buffer, which every read bypasses. Connections between masters get
/// a real buffer once their purpose is known.
fn unbuffered(stream: TcpStream) -> BufReader<TcpStream> {
    BufReader::with_capacity(1, stream)
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// Accepts the given agent, or else any master, unless it is evicted. The address and the time do not matter.
#[derive(Debug)]
struct NodeVerifier(Anchor, WebPkiSupportedAlgorithms, Option<NodeId>);

impl NodeVerifier {
    fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), HandshakeError> {
        let info = match &self.0 {
            Anchor::Store(trust) => {
                let state = trust.current();
                let info = chain::trusted(chain, &state.bundle.authority);
                let info = info.ok_or(HandshakeError::Untrusted)?;
                if state.bundle.is_evicted(info.identity.node) {
                    return Err(HandshakeError::Evicted(info.identity.node));
                }
                // A site's machine must not receive the work of other sites, whatever it announces in gossip.
                let site = &info.identity.site;
                if self.2.is_some() && site.is_some() && *site != state.info.identity.site {
                    return Err(HandshakeError::Untrusted);
                }
                info
            }
            Anchor::Pin(pin) => chain::pinned(chain, pin).ok_or(HandshakeError::OtherPin)?,
        };
        match self.2 {
            // Any member can announce itself as an agent in gossip.
            Some(node) if node == info.identity.node && info.identity.roles.agent => Ok(()),
            Some(_) => Err(HandshakeError::Untrusted),
            None if info.identity.roles.master => Ok(()),
            None => Err(HandshakeError::NoMaster(info.identity.node)),
        }
    }
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        cas: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain: Vec<_> = std::iter::once(leaf).chain(cas).cloned().collect();
        match self.verify(&chain) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            Err(why) => Err(CertificateError::Other(OtherError(Arc::new(why))).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}

/// Accepts no certificate, or any certificate whose key the dialer holds.
#[derive(Debug)]
struct KeyHolder(WebPkiSupportedAlgorithms);

impl ClientCertVerifier for KeyHolder {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _leaf: &CertificateDer<'_>,
        _cas: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
