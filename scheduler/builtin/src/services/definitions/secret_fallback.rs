//! The version of a secret that a service returns to when a rotation is rolled back. From format level 3.
//!
//! Apply does not read these records. The leader's controller of restarts maintains them.

use std::collections::BTreeSet;

use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_ledger::records::{Record, Records};

use crate::limits::SECRET_FALLBACKS;
use crate::services::{Definitions, ServiceRow};

/// Exists while a service rotates a secret, and after a failure until the secret is set again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SecretFallback {
    /// The number of the service. A later service of the same name ignores the record.
    #[prost(uint64, tag = "1")]
    pub service: u64,
    /// Oldest first. There are several if the secret was set again during a restart.
    #[prost(message, repeated, tag = "2")]
    earlier: Vec<Earlier>,
    /// The version that all launches of the service get, once the rotation has failed.
    #[prost(uint64, optional, tag = "3")]
    pub pinned: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Earlier {
    #[prost(uint64, tag = "1")]
    version: u64,
    /// The version of the service, in nanoseconds, when this version of the secret was replaced.
    #[prost(int64, tag = "2")]
    until: i64,
}

impl Record for SecretFallback {
    const KIND: u32 = 20;
}

impl SecretFallback {
    /// The name of the record: `SERVICE@SECRET`.
    pub fn name(service: &ServiceId, secret: &str) -> String {
        format!("{service}@{}", secret.trim_start_matches('/'))
    }

    /// The record of a service for a secret.
    pub fn of(
        records: &Records,
        (id, row): (&ServiceId, &ServiceRow),
        secret: &str,
    ) -> Option<SecretFallback> {
        let record = records.get::<SecretFallback>(&SecretFallback::name(id, secret));
        record.filter(|it| it.service == row.number)
    }

    /// The record after the version `replaced` of the secret has got a successor.
    #[must_use]
    pub fn rotated(mut self, row: &ServiceRow, replaced: u64) -> SecretFallback {
        let version = self.pinned.take().or(self.in_use(row)).unwrap_or(replaced);
        self.earlier.retain(|it| it.version < version);
        self.earlier.truncate(SECRET_FALLBACKS - 1);
        let until = row.version.as_nanos();
        self.earlier.push(Earlier { version, until });
        SecretFallback {
            service: row.number,
            ..self
        }
    }

    /// The version with which the service's configuration was rolled out, unless that is the latest.
    pub fn in_use(&self, row: &ServiceRow) -> Option<u64> {
        let mut earlier = self.earlier.iter();
        earlier
            .find(|it| row.configured.as_nanos() <= it.until)
            .map(|it| it.version)
    }
}

/// The secrets of running instances, without a leading slash. Registry credentials are not among them.
pub fn secrets_of(spec: &ServiceSpec) -> BTreeSet<&str> {
    let containers = spec.containers().iter().flat_map(|one| &one.demands);
    let mut names = BTreeSet::new();
    for demand in spec.demands.iter().chain(containers) {
        if let Demand::Secrets(all) = demand {
            let used = all.iter().filter(|it| !it.is_pull_config());
            names.extend(used.map(|it| it.name.trim_start_matches('/')));
        }
    }
    names
}

impl Definitions {
    /// The version of a secret that launches of a service get in place of the latest. A rollback takes effect here at
    /// once, before the controller has pinned the version.
    pub fn restored_secret(&self, records: &Records, id: &ServiceId, secret: &str) -> Option<u64> {
        let row = self.service(id)?;
        let record = SecretFallback::of(records, (id, row), secret)?;
        let until = record.earlier.last()?.until;
        let was_tried = self
            .versions(id)
            .any(|(_, it)| until < it.configured.as_nanos());
        let is_undone = was_tried || until < row.version.as_nanos() && self.is_rolled_back(id, row);
        record.pinned.or(record.in_use(row).filter(|_| is_undone))
    }
}
