//! The password files of basic authentication, which reach the ingress together with its certificates.
//!
//! An invalid secret closes its routes. An earlier version could admit a user whom the operator has just removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::ServiceSpec;
use shoal_ingress::config::PasswordFile;
use shoal_ingress::limits::BCRYPT_COST;
use shoal_ledger::records::Records;
use shoal_master::State;
use shoal_pki::ClusterKey;
use shoal_secrets::{references, store};

use crate::limits::PASSWORD_BYTES;

/// The content of each secret or its problem, by its name as routes spell it.
type Files = BTreeMap<String, Result<String, String>>;

/// The files of each site, and of the services outside all sites.
#[derive(Default)]
pub struct Passwords(BTreeMap<Option<Arc<str>>, Files>);

impl std::fmt::Debug for Passwords {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Passwords").finish_non_exhaustive()
    }
}

impl Passwords {
    /// Reads the secrets that services name. Older services count first towards [`PASSWORD_BYTES`].
    pub fn of(state: &State, key: Option<&ClusterKey>) -> Passwords {
        let mut rows = Vec::from_iter(state.services.services().map(|(_, row)| row));
        rows.sort_by_key(|row| row.number);
        let mut all = Passwords::default();
        for row in rows {
            for name in references::password_files(&row.spec) {
                let files = all.0.entry(site_of(&row.spec)).or_default();
                let used: usize = files.values().flatten().map(String::len).sum();
                files
                    .entry(name)
                    .or_insert_with_key(|name| load(&state.records, key, name, used));
            }
        }
        all
    }

    /// Why agents do not receive a secret of this service.
    pub fn error(&self, spec: &ServiceSpec, name: &str) -> Option<&String> {
        self.0.get(&site_of(spec))?.get(name)?.as_ref().err()
    }

    /// The valid files of one site, or of the services outside all sites.
    pub(crate) fn of_site(&self, site: Option<Arc<str>>) -> Vec<PasswordFile> {
        let files = self.0.get(&site).into_iter().flatten();
        let valid = files.filter_map(|(name, file)| {
            Some(PasswordFile {
                name: name.clone(),
                htpasswd: file.clone().ok()?,
            })
        });
        valid.collect()
    }
}

fn site_of(spec: &ServiceSpec) -> Option<Arc<str>> {
    spec.site().map(|it| Arc::clone(&it.site))
}

/// The content of a password file, after `used` bytes of other ones.
///
/// # Errors
/// Why the ingress cannot use it.
pub fn load(
    records: &Records,
    key: Option<&ClusterKey>,
    name: &str,
    used: usize,
) -> Result<String, String> {
    let key =
        key.ok_or("a cluster without TLS stores no secrets; see docs/how-to/migrate-to-tls.md")?;
    let name = name
        .parse()
        .map_err(|why| format!("invalid `basic_auth`: {why}"))?;
    let secret = store::get(records, key, &name, None).map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(secret.value.expose()).into_owned();
    if !shoal_ingress::is_password_file(&text) {
        return Err(format!(
            "secret {name} is not the output of `htpasswd`, with MD5, SHA-1, or bcrypt of a cost up to {BCRYPT_COST}"
        ));
    }
    if used + text.len() > PASSWORD_BYTES {
        return Err(format!(
            "with secret {name}, the password files exceed {PASSWORD_BYTES} bytes"
        ));
    }
    Ok(text)
}
