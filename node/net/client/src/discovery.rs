//! Keeps a context file current. A master reports the other masters and the trusted CAs in response headers.

use std::fs::{self, OpenOptions};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue};
use shoal_api::agent::HostPort;
use shoal_pki::Authority;
use shoal_pki::certificate::pem;
use shoal_portable::MetadataExt as _;

use crate::context::Context;
use crate::limits::DISCOVERED_MASTERS;
use crate::transport::Endpoint;

/// The request header that asks a master for a [`Discovery`].
pub const REQUEST_HEADER: &str = "shoal-discover";
const MASTER_HEADER: &str = "shoal-master";
const CA_HEADER: &str = "shoal-ca";

/// What a master reports about its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovery {
    /// The API addresses of the masters, as `HOST:PORT`.
    masters: Vec<String>,
    /// The trusted CA certificates, in DER.
    cas: Vec<Vec<u8>>,
}

impl Discovery {
    /// The report of a master.
    pub fn new<'a>(
        masters: impl Iterator<Item = &'a HostPort>,
        authority: &Authority,
    ) -> Discovery {
        Discovery {
            masters: masters.map(HostPort::to_string).collect(),
            cas: authority
                .trusted()
                .map(|ca| ca.certificate.clone())
                .collect(),
        }
    }

    /// Adds it to the headers of a response.
    pub fn write(&self, headers: &mut HeaderMap) {
        let masters = self.masters.iter().map(|it| (MASTER_HEADER, it.clone()));
        // Send only the newest CAs, because a client accepts a limited number of headers.
        let newest = &self.cas[self.cas.len().saturating_sub(DISCOVERED_MASTERS)..];
        let cas = newest.iter().map(|it| (CA_HEADER, STANDARD.encode(it)));
        for (name, value) in masters.chain(cas) {
            if let Ok(value) = HeaderValue::try_from(value) {
                headers.append(name, value);
            }
        }
    }

    pub(crate) fn read(headers: &HeaderMap) -> Option<Discovery> {
        let values = |name| headers.get_all(name).iter().flat_map(HeaderValue::to_str);
        let masters = values(MASTER_HEADER).take(DISCOVERED_MASTERS);
        let cas = values(CA_HEADER).map(|text| STANDARD.decode(text).ok());
        let discovery = Discovery {
            masters: masters.map(str::to_owned).collect(),
            cas: cas.collect::<Option<_>>()?,
        };
        (!discovery.masters.is_empty() && !discovery.cas.is_empty()).then_some(discovery)
    }

    /// Updates the file that `used` was loaded from. `answered` is the master that made this report.
    ///
    /// The file stays as it is if it has changed since, is read-only or belongs to another user.
    pub(crate) fn save(&self, path: &Path, used: &Context, answered: &Endpoint) -> Option<()> {
        let updated = self.applied(used, answered).filter(|new| new != used)?;
        let path = fs::canonicalize(path).ok()?;
        let file = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        let is_writable =
            is_replaceable(&file) && OpenOptions::new().write(true).open(&path).is_ok();
        let is_unchanged = Context::load(&path).ok()? == *used;
        (is_writable && is_unchanged).then_some(())?;
        updated.write(&path, file.mode() & 0o777).ok()
    }

    fn applied(&self, used: &Context, answered: &Endpoint) -> Option<Context> {
        let own = used.addresses.iter().flat_map(|text| used.endpoint(text));
        let own: Vec<Endpoint> = own.collect();
        let masters = self.masters.iter().flat_map(|text| used.endpoint(text));
        let others = masters.filter(|master| !own.contains(master));
        let mut updated = used.clone();
        updated.discovered = others.map(|master| master.to_string()).collect();
        updated.discovered.sort();
        updated.preferred = (Some(answered) != own.first()).then(|| answered.to_string());
        let known = used.anchors().ok()??;
        if !known.certificates().iter().map(|it| &it[..]).eq(&self.cas) {
            updated.ca = Some(self.cas.iter().map(|ca| pem(ca)).collect());
        }
        updated.validate().ok().map(|()| updated)
    }
}

/// Whether a new file of this user would have the same readers as `file`.
#[cfg(unix)]
fn is_replaceable(file: &fs::Metadata) -> bool {
    let is_own = file.uid() == rustix::process::geteuid().as_raw() && file.mode() & 0o200 != 0;
    // A new file would get the user's group, and lock out the members of the old one.
    let is_shared = file.mode() & 0o070 != 0 && file.gid() != rustix::process::getegid().as_raw();
    is_own && !is_shared
}

#[cfg(windows)]
fn is_replaceable(file: &fs::Metadata) -> bool {
    !file.permissions().readonly()
}
