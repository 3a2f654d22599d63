//! The cryptography for the certificates in the ledger, and the ACME account.

use rcgen::KeyPair;
pub use shoal_controllers::certificates::HostRecord;
use shoal_controllers::certificates::{EncryptedKey, Issued};
use shoal_ledger::records::Record;
use shoal_pki::ClusterKey;

use crate::pem;

/// The current time, in seconds since 1970.
pub fn now() -> i64 {
    shoal_pki::certificate::to_seconds(shoal_host::clock::calendar())
}

/// Creates and decrypts an [`EncryptedKey`].
pub(crate) trait PrivateKey {
    fn generate(key: &ClusterKey, owner: &str) -> Result<EncryptedKey, String>;
    fn encrypt(key: &ClusterKey, owner: &str, pair: &KeyPair) -> EncryptedKey;
    fn pem(&self, key: &ClusterKey, owner: &str) -> Result<String, String>;
    fn pair(&self, key: &ClusterKey, owner: &str) -> Result<KeyPair, String>;
}

impl PrivateKey for EncryptedKey {
    fn generate(key: &ClusterKey, owner: &str) -> Result<EncryptedKey, String> {
        // An ACME account needs this curve, and it makes the fastest handshakes.
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(|error| error.to_string())?;
        Ok(EncryptedKey::encrypt(key, owner, &pair))
    }

    fn encrypt(key: &ClusterKey, owner: &str, pair: &KeyPair) -> EncryptedKey {
        let ciphertext = key.seal(&format!("ingress {owner}"), pair.serialize_pem().as_bytes());
        EncryptedKey { ciphertext }
    }

    fn pem(&self, key: &ClusterKey, owner: &str) -> Result<String, String> {
        let text = key.open(&format!("ingress {owner}"), &self.ciphertext);
        let text = text.map_err(|_| {
            format!("this master's cluster key does not decrypt the key of {owner}")
        })?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    fn pair(&self, key: &ClusterKey, owner: &str) -> Result<KeyPair, String> {
        KeyPair::from_pem(&self.pem(key, owner)?).map_err(|error| error.to_string())
    }
}

/// The key of the cluster's account at an ACME server, named by the directory's URL and the id of any external account.
#[derive(Clone, prost::Message)]
pub(crate) struct AccountRecord {
    #[prost(message, required, tag = "1")]
    pub key: EncryptedKey,
}

impl Record for AccountRecord {
    const KIND: u32 = 30;
}

/// Checks a new chain against its host and its key.
pub(crate) fn verify(
    cluster_key: &ClusterKey,
    host: &str,
    chain: String,
    key: EncryptedKey,
    directory: Option<String>,
) -> Result<Issued, String> {
    let validity = pem::check(host, &chain, &key.pem(cluster_key, host)?);
    let validity = validity.map_err(|why| format!("the issued chain {why}"))?;
    Ok(Issued::new(chain, key, validity, directory))
}
