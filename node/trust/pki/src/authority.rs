//! The cluster's certificate authority: its succession of CAs, and the certificates that they sign.

use std::net::IpAddr;
use std::time::Duration;

use prost::Message;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SubjectPublicKeyInfo,
};
use shoal_api::Timestamp;
use shoal_ledger::records::{Record, Records};
use time::OffsetDateTime;

use crate::certificate::{DOMAIN_BYTES, NodeIdentity, master_name, pem, to_seconds};
use crate::cluster_key::ClusterKey;
use crate::error::PkiError;
use crate::limits;
use crate::token::{hex, random, sha256};

/// One CA of the succession.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Ca {
    /// Its position in the succession, from 1.
    #[prost(uint32, tag = "1")]
    pub generation: u32,
    /// Its self-signed certificate, in DER.
    #[prost(bytes = "vec", tag = "2")]
    pub certificate: Vec<u8>,
    /// Its name and key in a certificate signed by its predecessor. Empty for the first CA.
    #[prost(bytes = "vec", tag = "3")]
    pub endorsement: Vec<u8>,
    /// Its private key, sealed with the cluster key. Empty in a bundle, and once the CA has a successor.
    #[prost(bytes = "vec", tag = "4")]
    pub sealed_key: Vec<u8>,
    /// The SHA-256 digest of its SubjectPublicKeyInfo, which join tokens pin.
    #[prost(bytes = "vec", tag = "5")]
    pub pin: Vec<u8>,
    /// When it was created, in seconds since 1970.
    #[prost(int64, tag = "6")]
    pub created: i64,
    /// Whether the certificates that it signed are no longer trusted.
    #[prost(bool, tag = "7")]
    pub retired: bool,
}

/// The record that makes a cluster a TLS cluster. There is one, named [`Authority::NAME`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Authority {
    /// The trust domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// All CAs, oldest first. The last one issues certificates.
    #[prost(message, repeated, tag = "2")]
    pub cas: Vec<Ca>,
    /// Whether nodes still accept plain connections and callers without a token, during a migration.
    #[prost(bool, tag = "3")]
    pub permissive: bool,
    /// Whether agents confine every container that they start.
    #[prost(bool, tag = "40")]
    pub confine_images: bool,
}

impl Record for Authority {
    const KIND: u32 = 1;
}

impl Authority {
    /// The name of the record.
    pub const NAME: &str = "";

    /// The authority in the ledger.
    ///
    /// # Errors
    /// The cluster has none.
    pub fn of(records: &Records) -> Result<Authority, PkiError> {
        records.get(Authority::NAME).ok_or(PkiError::NoAuthority)
    }

    /// A new trust domain with its first CA.
    ///
    /// # Errors
    /// The certificate cannot be created.
    pub fn create(key: &ClusterKey, now: Timestamp) -> Result<Authority, PkiError> {
        let mut authority = Authority {
            domain: hex(&random::<DOMAIN_BYTES>()),
            ..Authority::default()
        };
        authority.rotate(key, now)?;
        Ok(authority)
    }

    /// Appends a CA, endorsed by the current one, whose key is then dropped. Older CAs stay trusted until retired.
    ///
    /// # Errors
    /// The cluster key is wrong.
    pub fn rotate(&mut self, key: &ClusterKey, now: Timestamp) -> Result<(), PkiError> {
        let generation = self.cas.last().map_or(1, |ca| ca.generation + 1);
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut params = params(&self.name_of(generation), now, limits::CA_LIFETIME)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&pair)?.der().to_vec();
        let mut endorsement = Vec::new();
        if generation > 1 {
            params.serial_number = Some(serial_number());
            endorsement = params.signed_by(&pair, &self.issuer(key)?)?.der().to_vec();
        }
        self.cas.iter_mut().for_each(|ca| ca.sealed_key.clear());
        self.cas.push(Ca {
            generation,
            certificate,
            endorsement,
            sealed_key: key.seal(&self.name_of(generation), pair.serialized_der()),
            pin: sha256(&pair.subject_public_key_info()).to_vec(),
            created: to_seconds(now),
            retired: false,
        });
        Ok(())
    }

    /// Signs a certificate for a node's public key, and returns it in DER. The caller decides which `hosts` the node
    /// may have. Those that are not valid names, or that lie in the trust domain's own zone, are omitted.
    ///
    /// # Errors
    /// The cluster key is wrong, or the public key or the identity is malformed.
    pub fn issue(
        &self,
        key: &ClusterKey,
        identity: &NodeIdentity,
        public_key: &[u8],
        hosts: &[String],
        now: Timestamp,
    ) -> Result<Vec<u8>, PkiError> {
        let uri = identity.uri();
        if identity.domain != self.domain || NodeIdentity::parse(&uri).as_ref() != Some(identity) {
            return Err(PkiError::Malformed("the node's identity"));
        }
        let public_key = SubjectPublicKeyInfo::from_der(public_key);
        let public_key = public_key.map_err(|_| PkiError::Malformed("the public key"))?;
        let name = format!("Shoal node {}", identity.node);
        let mut params = params(&name, now, limits::CERTIFICATE_LIFETIME)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let names = &mut params.subject_alt_names;
        names.push(SanType::URI(uri.try_into()?));
        if identity.roles.master {
            names.push(SanType::DnsName(master_name(&self.domain).try_into()?));
        }
        let hosts = hosts.iter().take(limits::CERTIFICATE_HOSTS);
        names.extend(hosts.filter_map(|host| self.host_name(host)));
        let certificate = params.signed_by(&public_key, &self.issuer(key)?)?;
        Ok(certificate.der().to_vec())
    }

    /// The CA that issues certificates.
    ///
    /// # Errors
    /// The record is empty.
    pub fn current(&self) -> Result<&Ca, PkiError> {
        self.cas.last().ok_or(PkiError::NoAuthority)
    }

    /// The CAs that are not retired.
    pub fn trusted(&self) -> impl Iterator<Item = &Ca> {
        self.cas.iter().filter(|ca| !ca.retired)
    }

    /// The certificates of the trusted CAs, in PEM.
    pub fn trusted_pem(&self) -> String {
        self.trusted().map(|ca| pem(&ca.certificate)).collect()
    }

    /// The common name of a CA.
    pub fn name_of(&self, generation: u32) -> String {
        format!("Shoal CA {} {generation}", self.domain)
    }

    /// A copy without private keys.
    pub fn public(&self) -> Authority {
        let mut public = self.clone();
        public.cas.iter_mut().for_each(|ca| ca.sealed_key.clear());
        public
    }

    /// Whether the current CA was encrypted with this cluster key.
    pub fn accepts(&self, key: &ClusterKey) -> bool {
        !matches!(self.issuer(key), Err(PkiError::WrongKey))
    }

    fn issuer(&self, key: &ClusterKey) -> Result<Issuer<'static, KeyPair>, PkiError> {
        let ca = self.current()?;
        let private = key.open(&self.name_of(ca.generation), &ca.sealed_key)?;
        let pair = KeyPair::try_from(&private[..])?;
        Ok(Issuer::from_ca_cert_der(&ca.certificate[..].into(), pair)?)
    }

    fn host_name(&self, host: &str) -> Option<SanType> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Some(SanType::IpAddress(address));
        }
        let name = host.to_ascii_lowercase();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let is_label = |it: &str| (1..64).contains(&it.len()) && it.chars().all(is_allowed);
        let is_reserved = name.ends_with(&format!("{}.shoal", self.domain));
        let is_valid = name.len() < 254 && name.split('.').all(is_label) && !is_reserved;
        Some(SanType::DnsName(name.try_into().ok().filter(|_| is_valid)?))
    }
}

fn params(name: &str, now: Timestamp, lifetime: Duration) -> Result<CertificateParams, PkiError> {
    let now = OffsetDateTime::from_unix_timestamp(to_seconds(now));
    let now = now.map_err(|_| PkiError::Malformed("the system time"))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial_number());
    // Valid from 1970, so that clients accept it even if the issuing master's clock is far ahead.
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = now + lifetime;
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn serial_number() -> rcgen::SerialNumber {
    rcgen::SerialNumber::from_slice(&random::<16>())
}
