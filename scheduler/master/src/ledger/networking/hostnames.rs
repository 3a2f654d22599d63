//! Records which service first used each host name. The record outlives the service.
//!
//! Apply writes it together with the definition, so it does not depend on the API that made the change.

use std::collections::BTreeSet;

use shoal_api::{Feature, ServiceId, ServiceSpec};
use shoal_builtin::Services;
use shoal_builtin::services::{DeploymentEvent, Done};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_workload::Decoded;

use crate::ledger::state::State;

/// The owner of a host name or wildcard, which is the name of the record, in lower case.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HostnameRecord {
    /// The path of the service, which may no longer exist.
    #[prost(string, tag = "1")]
    pub service: String,
}

impl Record for HostnameRecord {
    const KIND: u32 = 95;
}

/// The host names of a definition, in lower case and without paths.
pub fn of(spec: &ServiceSpec) -> BTreeSet<String> {
    let decoded = Decoded::of(spec);
    let entries = decoded.exposures().iter().flat_map(|(_, it)| &it.hostnames);
    entries
        .filter_map(|it| it.split('/').next())
        .map(str::to_ascii_lowercase)
        .collect()
}

/// The current definitions, oldest service first, and then those to which a running deployment can roll back.
pub fn definitions(services: &Services) -> Vec<(&ServiceId, &ServiceSpec)> {
    let mut current = Vec::from_iter(services.services());
    current.sort_by_key(|(_, row)| row.number);
    let running = services
        .deployments()
        .filter(|(_, row)| row.done == Done::Not);
    let former = running
        .flat_map(|(_, row)| &row.before)
        .filter_map(|(id, spec)| Some((id, spec.as_deref()?)));
    current
        .into_iter()
        .map(|(id, row)| (id, &*row.spec))
        .chain(former)
        .collect()
}

/// Gives each name without an owner to the first definition that has it.
pub fn claim<'a>(
    records: &mut Records,
    definitions: impl IntoIterator<Item = (&'a ServiceId, &'a ServiceSpec)>,
) {
    let (mut writes, mut claimed) = (Transaction::new(records), BTreeSet::new());
    for (id, spec) in definitions {
        for name in of(spec) {
            if records.get::<HostnameRecord>(&name).is_none() && claimed.insert(name.clone()) {
                let service = id.as_str().to_owned();
                writes.put(&name, &HostnameRecord { service });
            }
        }
    }
    if !writes.is_empty() {
        let is_applied = records.apply(writes);
        assert!(is_applied, "the transaction has the current revision");
    }
}

impl State {
    /// Claims the names of a new deployment. A former definition lacks a record if a release raced with it.
    pub(crate) fn claim_hostnames(&mut self, story: &DeploymentEvent) {
        if self.level().supports(Feature::HostnameOwners) {
            let former = story
                .before
                .iter()
                .filter_map(|(id, spec)| Some((id, spec.as_deref()?)));
            let new = story.written.iter().map(|(id, spec)| (id, &**spec));
            claim(&mut self.records, former.chain(new));
        }
    }

    /// Claims the names that are in use when the level rises.
    pub(crate) fn claim_all_hostnames(&mut self) {
        if self.level().supports(Feature::HostnameOwners) {
            claim(&mut self.records, definitions(&self.services));
        }
    }
}
