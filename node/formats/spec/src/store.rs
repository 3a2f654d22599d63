//! The form in which a native workload is written to the ledger.
//!
//! From format level 3 that is the workload itself. Below it, and for a service whose instances stay as they are, it is
//! Marathon's or Chronos' JSON (`level2`).

pub(crate) mod level2;
mod merge;
#[cfg(test)]
mod tests;

pub use merge::{chronos_update, marathon_update};
use shoal_api::job::{Delivery, JobSpec, Switch, Trigger};
use shoal_api::lane::LaneSpec;
use shoal_api::{Feature, FormatLevel, Timestamp};
use shoal_builtin::jobs::JobRow;
use shoal_workload::compile::{self, CompiledJob, CompiledService};
use shoal_workload::{KeyError, Workload};

use crate::model::{Job, Lane, Service, keys_above};
use crate::read::MultiSite;

fn needs_level() -> Vec<KeyError> {
    let message = "it uses keys, or a combination of keys, that need format level 3; upgrade all masters, then run \
                   `shoal upgrade finalize`";
    vec![KeyError {
        path: Vec::new(),
        message: message.to_owned(),
    }]
}

/// Refuses the keys that the masters of this level cannot decode.
fn check_keys(workload: &impl serde::Serialize, level: FormatLevel) -> Result<(), Vec<KeyError>> {
    if level == FormatLevel::NEWEST {
        return Ok(());
    }
    let newer = keys_above(level, &serde_json::json!(workload)).into_iter();
    let errors = Vec::from_iter(newer.map(|(path, needed)| KeyError {
        path: path.split_once('=').map_or(path, |it| it.0).split('.').map(str::to_owned).collect(),
        message: format!(
            "needs format level {needed}; upgrade all masters, then run `shoal upgrade finalize`"
        ),
    }));
    if errors.is_empty() {
        Ok(())
    } else {
        Err(errors)
    }
}

/// A service as a ledger of this level stores it. If it replaces another, call [`crate::export::keep_equivalent`] next.
///
/// # Errors
/// The keys that are invalid, or that the level is too low.
pub fn service(
    name: &str,
    service: &Service,
    level: FormatLevel,
) -> Result<CompiledService, Vec<KeyError>> {
    let (id, mut spec) = compile::service(name, service)?;
    check_keys(service, level)?;
    if !level.supports(Feature::Workloads) {
        spec = level2::service(name, service).ok_or_else(needs_level)?;
    }
    Ok(CompiledService { id, spec })
}

/// A job as a ledger of this level stores it.
///
/// # Errors
/// The keys that are invalid, or that the level is too low.
pub fn job(
    name: &str,
    job: &Job,
    level: FormatLevel,
    now: Timestamp,
) -> Result<CompiledJob, Vec<KeyError>> {
    let mut compiled = compile::job(name, job, now)?;
    check_keys(job, level)?;
    // The compiler gives Chronos' default, which is that of earlier levels too.
    let is_default = job.delivery.is_none() && compiled.spec.delivery == Delivery::Once;
    if is_default && level.supports(Feature::AgentProbes) {
        compiled.spec.delivery = Delivery::AtMostOnce;
    }
    if !level.supports(Feature::Workloads) {
        compiled.spec = level2::job(compiled.name.as_str(), job, now)
            .ok_or_else(needs_level)?
            .spec;
    }
    Ok(compiled)
}

/// Whether a job is disabled although its native definition does not say so.
pub fn is_switched_off(spec: &JobSpec) -> bool {
    spec.switch == Switch::Off && !Job::stored(&spec.definition).is_some_and(|it| it.disabled)
}

/// Keeps a job disabled if a command has disabled it. Call this whenever a job is applied over `old`, before comparing
/// or writing it. A job in Chronos' format replaces the switch, as in Chronos.
pub fn keep_disabled(old: &JobRow, new: &mut JobSpec) {
    // A job whose schedule has ended disables itself, and a new schedule enables it.
    let is_manual = matches!(&old.spec.trigger, Trigger::Schedule(it) if it.times == Some(0));
    let has_ended = old.left == Some(0) && !is_manual;
    if is_switched_off(&old.spec) && !has_ended && Job::stored(&new.definition).is_some() {
        new.switch = Switch::Off;
    }
}

/// A lane as a ledger of this level stores it.
///
/// # Errors
/// The keys that are invalid, or that the level is too low.
pub fn lane(name: &str, lane: &Lane, level: FormatLevel) -> Result<LaneSpec, Vec<KeyError>> {
    let spec = compile::lane(name, lane)?;
    check_keys(lane, level)?;
    job(name, &lane.as_job(), level, compile::VALIDATED_AT)?;
    Ok(spec)
}

/// Checks that a ledger of this level may store a valid definition with `sites`, even if no site matches yet.
///
/// # Errors
/// The keys for which the level is too low.
pub fn check_multi_site(wanted: &MultiSite, level: FormatLevel) -> Result<(), Vec<KeyError>> {
    if level == FormatLevel::NEWEST {
        return Ok(());
    }
    // It is stored as written, so a key counts even with its default value.
    check_keys(&wanted.definition, level)?;
    // A site's variable can hold a table with more keys.
    let samples = wanted.samples().unwrap_or_default();
    samples.iter().try_for_each(|sample| match &sample.spec {
        Workload::Service(own) => check_keys(own, level),
        Workload::Job(own) => check_keys(own, level),
        Workload::Lane(own) => check_keys(own, level),
    })
}
