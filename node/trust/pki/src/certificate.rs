//! A node's private key, and the identity that its certificate carries.

use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PublicKeyData};
use shoal_api::{NodeId, Timestamp};
use shoal_host::roles::NodeRoles;
use x509_parser::extensions::GeneralName;

use crate::error::PkiError;
use crate::limits;
use crate::token::is_hex;

/// Bytes of the random id of a trust domain.
pub(crate) const DOMAIN_BYTES: usize = 8;

/// A P-256 key pair. A node keeps its key for life.
pub struct NodeKey(KeyPair);

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeKey")
    }
}

impl NodeKey {
    /// A new key.
    ///
    /// # Errors
    /// The kernel has no entropy.
    pub fn generate() -> Result<NodeKey, PkiError> {
        Ok(NodeKey(KeyPair::generate_for(
            &rcgen::PKCS_ECDSA_P256_SHA256,
        )?))
    }

    pub(crate) fn from_pem(text: &str) -> Result<NodeKey, PkiError> {
        let key = KeyPair::from_pem(text).map_err(|_| PkiError::Malformed("the node's key"))?;
        Ok(NodeKey(key))
    }

    pub(crate) fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// The private key, as PKCS #8.
    pub fn private_der(&self) -> &[u8] {
        self.0.serialized_der()
    }

    /// The public key, as a DER SubjectPublicKeyInfo.
    pub fn public_key(&self) -> Vec<u8> {
        self.0.subject_public_key_info()
    }
}

/// What a certificate says about a node: `spiffe://DOMAIN/node/ID/ROLES[/site/SITE]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The trust domain, which identifies the cluster across CA rotations.
    pub domain: String,
    /// The node.
    pub node: NodeId,
    /// The roles that it may have.
    pub roles: NodeRoles,
    /// The site that it is limited to.
    pub site: Option<String>,
}

impl NodeIdentity {
    /// The URI in the certificate.
    pub fn uri(&self) -> String {
        let roles = self.roles.to_string().replace(',', "-");
        let site = self.site.as_ref().map(|site| format!("/site/{site}"));
        let (domain, node, site) = (&self.domain, self.node.0, site.unwrap_or_default());
        format!("spiffe://{domain}/node/{node:032x}/{roles}{site}")
    }

    /// Parses the exact form that [`NodeIdentity::uri`] writes.
    pub fn parse(uri: &str) -> Option<NodeIdentity> {
        let segments: Vec<&str> = uri.strip_prefix("spiffe://")?.split('/').collect();
        let (domain, node, roles, site) = match segments[..] {
            [domain, "node", node, roles] => (domain, node, roles, None),
            [domain, "node", node, roles, "site", site] => (domain, node, roles, Some(site)),
            _ => return None,
        };
        let identity = NodeIdentity {
            domain: domain.to_owned(),
            node: NodeId(u128::from_str_radix(node, 16).ok()?),
            roles: NodeRoles::from_tag(&roles.replace('-', ",")),
            site: site.map(str::to_owned),
        };
        let is_valid = is_hex(domain, DOMAIN_BYTES) && site.is_none_or(is_site);
        (is_valid && identity.uri() == uri).then_some(identity)
    }
}

/// Whether a string can name a site: letters, digits, `-`, `_` and `.`, starting with a letter or a digit.
pub fn is_site(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= limits::SITE_CHARACTERS
        && name.chars().all(is_allowed)
}

/// The DNS name that only the certificates of masters carry.
pub fn master_name(domain: &str) -> String {
    format!("master.{domain}.shoal")
}

/// The contents of a node's certificate. Parsing verifies nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The node.
    pub identity: NodeIdentity,
    /// Its DER SubjectPublicKeyInfo.
    pub public_key: Vec<u8>,
    /// Its DNS names and IP addresses, without [`master_name`].
    pub hosts: Vec<String>,
    /// The common name of the issuer; see [`crate::Authority::name_of`].
    pub issuer: String,
    /// The start of its validity.
    pub not_before: Timestamp,
    /// The end of its validity.
    pub expires: Timestamp,
}

impl CertificateInfo {
    /// Parses a DER certificate.
    ///
    /// # Errors
    /// It is not the certificate of a node.
    pub fn parse(der: &[u8]) -> Result<CertificateInfo, PkiError> {
        Self::read(der).ok_or(PkiError::Malformed("the node's certificate"))
    }

    fn read(der: &[u8]) -> Option<CertificateInfo> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = certificate.subject_alternative_name().ok()??;
        let names = &names.value.general_names;
        let identity = names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => NodeIdentity::parse(uri),
            _ => None,
        })?;
        let master = master_name(&identity.domain);
        let hosts = names.iter().filter_map(host).filter(|host| *host != master);
        let issuer = certificate.issuer().iter_common_name().next()?;
        let validity = certificate.validity();
        Some(CertificateInfo {
            public_key: certificate.public_key().raw.to_vec(),
            hosts: hosts.collect(),
            issuer: issuer.as_str().ok()?.to_owned(),
            not_before: from_seconds(validity.not_before.timestamp()),
            expires: from_seconds(validity.not_after.timestamp()),
            identity,
        })
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    }
}

/// A time from seconds since 1970.
pub fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp::from_nanos(seconds.saturating_mul(1_000_000_000))
}

/// Whole seconds since 1970, as records store times.
pub fn to_seconds(time: Timestamp) -> i64 {
    time.as_nanos().div_euclid(1_000_000_000)
}

/// A DER certificate in PEM form.
pub fn pem(der: &[u8]) -> String {
    let encoded = STANDARD.encode(der);
    let lines = encoded.as_bytes().chunks(64).map(String::from_utf8_lossy);
    let body = lines.collect::<Vec<_>>().join("\n");
    format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
}
