//! Verifies a server against given CAs. A node is recognized by the role in its certificate, not by its address, so
//! NAT and tunnels work.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use shoal_auth::tls;
use shoal_pki::{CertificateInfo, lineage};

/// Trusted CA certificates. There is at least one.
#[derive(Clone, Debug)]
pub struct Anchors(Arc<[CertificateDer<'static>]>);

/// The servers that a connection accepts, among those that the CAs have signed. A master is always accepted.
#[derive(Clone, Copy, Debug)]
pub struct Accepted {
    /// Any node, whatever its roles and names.
    pub any_node: bool,
    /// A node whose certificate has the name in the address.
    pub named_node: bool,
    /// A server that is not a node, such as a proxy, whose certificate has the name in the address.
    pub named_proxy: bool,
}

/// The result of a verification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Accepted, with the master role.
    Master,
    /// Accepted, without the master role.
    Other,
    /// Rejected: a node of the cluster without the master role.
    NotMaster,
    /// Rejected: the CAs have not signed the certificate.
    UnknownCa,
    /// Rejected: the certificate is expired, not yet valid, or for another name.
    Invalid(String),
}

/// Verifies one connection and keeps the verdict.
#[derive(Debug)]
pub struct Verifier {
    anchors: Anchors,
    accepted: Accepted,
    algorithms: WebPkiSupportedAlgorithms,
    /// The names of the cluster's CAs. They make a node present its own certificate instead of the operator's.
    hint: Vec<DistinguishedName>,
    verdict: OnceLock<Verdict>,
}

impl Anchors {
    /// Parses PEM, which may be indented.
    pub fn parse(pem: &str) -> Result<Anchors, &'static str> {
        let pem = pem.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        let parsed = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
        let is_usable =
            |it: &CertificateDer<'static>| RootCertStore::empty().add(it.clone()).is_ok();
        match parsed {
            Ok(none) if none.is_empty() => Err("contains no PEM certificate"),
            Ok(all) if all.iter().all(is_usable) => Ok(Anchors(all.into())),
            Ok(_) | Err(_) => Err("contains a damaged certificate"),
        }
    }

    /// The certificates.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.0
    }

    /// The trust domains of those that are the CA of a cluster.
    pub fn domains(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|ca| lineage::domain_of(ca))
    }
}

impl Verifier {
    pub fn new(anchors: Anchors, accepted: Accepted) -> Arc<Verifier> {
        let mut own = RootCertStore::empty();
        let of_cluster = anchors
            .0
            .iter()
            .filter(|ca| lineage::domain_of(ca).is_some());
        own.add_parsable_certificates(of_cluster.cloned());
        Arc::new(Verifier {
            hint: own.subjects(),
            anchors,
            accepted,
            algorithms: tls::provider().signature_verification_algorithms,
            verdict: OnceLock::new(),
        })
    }

    pub fn config(self: &Arc<Verifier>) -> ClientConfig {
        ClientConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(self) as _)
            .with_no_client_auth()
    }

    /// `None` if no server presented a certificate.
    pub fn verdict(&self) -> Option<Verdict> {
        self.verdict.get().cloned()
    }

    fn judge(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<Verdict, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let node = CertificateInfo::parse(certificate).ok();
        // Only a cluster's own CA can confer a role.
        let node = node.filter(|node| self.anchors.domains().any(|it| it == node.identity.domain));
        if node.is_none() && !self.accepted.named_proxy {
            return Ok(Verdict::UnknownCa);
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.anchors.0.iter().cloned());
        let mut intermediates = others;
        if node.is_some() {
            let is_endorsed = lineage::is_endorsed(others, &self.anchors.0);
            roots.add_parsable_certificates(others.first().filter(|_| is_endorsed).cloned());
            intermediates = &[];
        }
        // A proxy's self-signed certificate can be its own anchor.
        if !self.anchors.0.iter().any(|it| it == certificate) {
            let all = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, all)?;
        }
        let named = verify_server_name(&parsed, name);
        Ok(match node {
            Some(node) if node.identity.roles.master => Verdict::Master,
            Some(_) if self.accepted.any_node => Verdict::Other,
            Some(_) if self.accepted.named_node && named.is_ok() => Verdict::Other,
            Some(_) => Verdict::NotMaster,
            None => named.map(|()| Verdict::Other)?,
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = match self.judge(certificate, others, name, now) {
            Ok(verdict) => verdict,
            Err(Error::InvalidCertificate(
                why @ (CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYetContext { .. }
                | CertificateError::NotValidForNameContext { .. }),
            )) => Verdict::Invalid(why.to_string()),
            Err(_) => Verdict::UnknownCa,
        };
        let is_accepted = matches!(verdict, Verdict::Master | Verdict::Other);
        self.verdict.get_or_init(|| verdict);
        match is_accepted {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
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

    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        Some(&self.hint[..]).filter(|names| !names.is_empty())
    }
}
