//! The cluster's account at an ACME server, with external account binding (RFC 8555, section 7.3.4).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use instant_acme::{Account, AccountBuilder, Error, ExternalAccountKey, Key, NewAccount};
use rcgen::KeyPair;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use shoal_controllers::certificates::EncryptedKey;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::update;
use shoal_pki::ClusterKey;
use shoal_proxy::setup::{AccountBinding, Acme};

use crate::records::{AccountRecord, PrivateKey};
use crate::transport::{Transport, other};

/// Binds an encrypted key to its purpose.
const CONTEXT: &str = "ingress external account";

/// Encrypts the HMAC key of an external account for the ledger.
///
/// # Errors
/// The key is not Base64, or the cluster has no key. The error does not quote it.
pub fn bind(id: &str, text: &str, key: Option<&ClusterKey>) -> Result<AccountBinding, String> {
    let text = text
        .trim()
        .trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_");
    let secret = URL_SAFE_NO_PAD
        .decode(text)
        .ok()
        .filter(|it| !it.is_empty());
    let secret = secret.ok_or("an external account needs its HMAC key, in Base64")?;
    let key = key.ok_or("an external account needs a cluster with TLS")?;
    Ok(AccountBinding {
        id: id.to_owned(),
        key: key.seal(CONTEXT, &secret),
    })
}

/// Finds or creates the account for one attempt.
pub(crate) struct Registrar<'a> {
    pub key: &'a ClusterKey,
    pub acme: &'a Acme,
    pub mailbox: &'a Mailbox,
    pub transport: &'a Transport,
}

impl Registrar<'_> {
    pub async fn account(&self) -> Result<Account, Error> {
        let account = match &self.acme.binding {
            Some(binding) => self.bound(binding).await?,
            None => self.unbound().await?,
        };
        if let Some(email) = &self.acme.email {
            account
                .update_contacts(&[&format!("mailto:{email}")])
                .await?;
        }
        Ok(account)
    }

    fn builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.transport.clone()))
    }

    fn decrypt(
        &self,
        record: &AccountRecord,
        name: &str,
    ) -> Result<(Key, PrivateKeyDer<'static>), Error> {
        let pair = record.key.pair(self.key, name).map_err(other)?;
        let der = PrivatePkcs8KeyDer::from(pair.serialize_der());
        Ok((Key::from_pkcs8_der(der.clone_key())?, der.into()))
    }

    /// The server returns the existing account of a key, so only the key is stored.
    async fn unbound(&self) -> Result<Account, Error> {
        let directory = &self.acme.directory;
        let record = update(self.mailbox, |records, writes| {
            if let Some(record) = records.get(directory) {
                return Ok::<AccountRecord, String>(record);
            }
            let record = AccountRecord {
                key: EncryptedKey::generate(self.key, directory)?,
            };
            writes.put(directory, &record);
            Ok(record)
        });
        let key = self.decrypt(&record.await.map_err(other)?.map_err(other)?, directory)?;
        Ok(self
            .builder()
            .create_from_key(key, directory.clone())
            .await?
            .0)
    }

    /// Some servers accept a binding only once, so it is sent only while the server knows no stored account.
    async fn bound(&self, binding: &AccountBinding) -> Result<Account, Error> {
        let directory = &self.acme.directory;
        let name = format!("{directory} {}", binding.id);
        let stored = update(self.mailbox, |records, _| {
            Ok::<_, String>(records.get::<AccountRecord>(&name))
        });
        if let Some(record) = stored.await.map_err(other)?.map_err(other)? {
            match self
                .builder()
                .from_key(self.decrypt(&record, &name)?, directory.clone())
                .await
            {
                Err(error) if has_type(&error, "accountDoesNotExist") => {}
                found => return Ok(found?.0),
            }
        }
        let secret = self.key.open(CONTEXT, &binding.key);
        let secret = secret.map_err(|_| {
            other("this master's cluster key does not decrypt the external account's key")
        })?;
        let contact = self.acme.email.as_ref().map(|it| format!("mailto:{it}"));
        let contact = contact.as_deref();
        let new = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let external = ExternalAccountKey::new(binding.id.clone(), &secret);
        let (account, credentials) = self
            .builder()
            .create(&new, directory.clone(), Some(&external))
            .await?;
        let pair = KeyPair::try_from(credentials.private_key()).map_err(other)?;
        let record = AccountRecord {
            key: EncryptedKey::encrypt(self.key, &name, &pair),
        };
        let stored = update(self.mailbox, |_, writes| {
            writes.put(&name, &record);
            Ok::<_, String>(account.clone())
        });
        stored.await.map_err(other)?.map_err(other)
    }
}

/// Whether the server has reported a problem of this type (RFC 8555, section 6.7).
pub(crate) fn has_type(error: &Error, name: &str) -> bool {
    let Error::Api(problem) = error else {
        return false;
    };
    problem.r#type.as_ref().and_then(|it| it.rsplit(':').next()) == Some(name)
}
