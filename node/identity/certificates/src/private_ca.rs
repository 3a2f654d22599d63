//! The private CA of the ingress. Nodes do not trust it, so a host name cannot impersonate a node.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose,
};
use shoal_controllers::certificates::{EncryptedKey, Issued};
use shoal_ledger::records::Record;
use shoal_pki::ClusterKey;
use shoal_pki::token::random;
use time::OffsetDateTime;

use crate::limits::{PRIVATE_BACKDATING, PRIVATE_LIFETIME};
use crate::records::{PrivateKey, verify};

/// The name to which the CA's encrypted key is bound. It is not a valid host name, so it cannot
/// collide with that of a host's key.
const OWNER: &str = "the private CA";

/// The CA. It does not expire, because clients install it by hand.
#[derive(Clone, prost::Message)]
pub struct PrivateCa {
    /// Its certificate, in PEM.
    #[prost(string, tag = "1")]
    pub certificate: String,
    #[prost(message, required, tag = "2")]
    key: EncryptedKey,
}

impl Record for PrivateCa {
    const KIND: u32 = 28;
}

impl PrivateCa {
    /// The name of the only record.
    pub const NAME: &str = "";

    /// Creates a CA with a new key and a unique name.
    ///
    /// # Errors
    /// The key or the certificate cannot be created.
    pub fn create(cluster_key: &ClusterKey) -> Result<PrivateCa, String> {
        let key = EncryptedKey::generate(cluster_key, OWNER)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(&format!(
            "Shoal ingress CA {:08x}",
            u32::from_be_bytes(random())
        ));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let signed = params.self_signed(&key.pair(cluster_key, OWNER)?);
        let certificate = signed.map_err(|error| error.to_string())?.pem();
        Ok(PrivateCa { certificate, key })
    }

    pub(crate) fn issue(
        &self,
        cluster_key: &ClusterKey,
        host: &str,
        now: i64,
    ) -> Result<Issued, String> {
        let text = |error: rcgen::Error| error.to_string();
        let now = OffsetDateTime::from_unix_timestamp(now).map_err(|error| error.to_string())?;
        let mut params = CertificateParams::new([host.to_owned()]).map_err(text)?;
        params.distinguished_name = subject(host);
        (params.not_before, params.not_after) = (now - PRIVATE_BACKDATING, now + PRIVATE_LIFETIME);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let issuer =
            Issuer::from_ca_cert_pem(&self.certificate, self.key.pair(cluster_key, OWNER)?)
                .map_err(text)?;
        let key = EncryptedKey::generate(cluster_key, host)?;
        let signed = params
            .signed_by(&key.pair(cluster_key, host)?, &issuer)
            .map_err(text)?;
        verify(cluster_key, host, signed.pem(), key, None)
    }
}

/// RFC 5280 limits a common name to 64 characters.
fn subject(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, format!("{name:.64}"));
    subject
}
