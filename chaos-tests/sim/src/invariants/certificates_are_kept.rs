//! Source: ours. A host in use keeps a certificate. One from ACME stays until it expires, which is after the run.

use std::collections::BTreeMap;

use shoal_api::ServiceId;
use shoal_controllers::certificates::HostRecord;

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "no certificate is deleted while it is needed";

#[derive(Debug, Default)]
pub(super) struct CertificatesAreKept {
    /// The number of the service for which each record was created, and whether its certificate is from ACME.
    hosts: BTreeMap<String, (Option<u64>, bool)>,
    /// The version of the records in `hosts`.
    version: (usize, u64),
}

impl Invariant for CertificatesAreKept {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let version = state.records.version::<HostRecord>();
        if std::mem::replace(&mut self.version, version) == version {
            return Ok(());
        }
        let user = |name: &str| Some(state.services.service(&ServiceId::new(name).ok()?)?.number);
        let mut deleted = std::mem::take(&mut self.hosts);
        for (name, record) in state.records.list::<HostRecord>() {
            let (service, had_acme) = deleted.remove(name).unwrap_or((user(name), false));
            let has_acme = record.issued.is_some_and(|it| it.directory.is_some());
            if had_acme && !has_acme {
                return Err(format!("the ACME certificate of {name} was replaced"));
            }
            self.hosts.insert(name.to_owned(), (service, has_acme));
        }
        for (name, (service, had_acme)) in deleted {
            if had_acme || (service.is_some() && service == user(&name)) {
                return Err(format!("the certificate of {name} was deleted"));
            }
        }
        Ok(())
    }
}
