//! The record of the origin that has created a project. From format level 6.
//!
//! It holds while the project has a service or a named volume. A stale record is deleted with the next write, so there are
//! never more records than there have been projects at one time.

use prost::Message;
use shoal_api::Feature;
use shoal_ledger::records::{Record, Transaction};
use shoal_master::State;
use shoal_spec::operations::contains;
use shoal_spec::origin::Origin;

use crate::rollouts::record::Rollout;

/// The record's name is the project's path.
#[derive(Clone, PartialEq, Message)]
struct OriginRecord {
    #[prost(string, optional, tag = "1")]
    repository: Option<String>,
    #[prost(string, tag = "2")]
    directory: String,
}

impl Record for OriginRecord {
    const KIND: u32 = 110;
}

fn exists(state: &State, project: &str) -> bool {
    let (services, is_inside) = (&state.services, |name: &str| contains(project, name));
    let mut below = services.definitions.services_below(project);
    below.any(|it| is_inside(it.0.as_str()))
        || services.volumes.named.iter().any(|it| is_inside(it.0))
        || state.records.list::<Rollout>().any(|it| is_inside(it.0))
}

/// The origin that owns a project. One that an earlier release or the console has created has none until its next apply.
pub fn of(state: &State, project: &str) -> Option<Origin> {
    let own = state.records.get::<OriginRecord>(project)?;
    exists(state, project).then(|| Origin {
        project: project.to_owned(),
        repository: own.repository,
        directory: own.directory,
        names_project: false,
    })
}

/// Records the origin of an apply, and returns whether it wrote anything.
///
/// A project that is named after another directory changes its owner, so commit that only with the caller's consent.
pub fn record(state: &State, origin: &Origin, writes: &mut Transaction) -> bool {
    let is_new = of(state, &origin.project).is_none_or(|old| match old.is_same(origin) {
        true => {
            old.repository.is_none()
                && origin.repository.is_some()
                && old.directory == origin.directory
        }
        false => origin.names_project,
    });
    if !is_new || !state.level().supports(Feature::Rules6) {
        return false;
    }
    for (name, _) in state.records.list::<OriginRecord>() {
        if name != origin.project && !exists(state, name) {
            writes.delete::<OriginRecord>(name);
        }
    }
    let own = OriginRecord {
        repository: origin.repository.clone(),
        directory: origin.directory.clone(),
    };
    writes.put(&origin.project, &own);
    true
}
