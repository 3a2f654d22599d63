//! Translates the native format to the Marathon and Chronos JSON that is stored.
//!
//! The result is checked by the same parsers as any other definition, and their errors are given native keys. A
//! native default is written out where it differs from Marathon's or Chronos'.

mod checks;
mod container;
mod extension;
mod job;
mod lane;
mod messages;
mod output;
mod policy;
mod ports;
mod service;
mod volumes;

use std::fmt;

use serde_json::{Map, Value};
use shoal_api::lane::LaneSpec;

use crate::model::{Job, Lane, Service, Sites};

/// A definition that Marathon's or Chronos' parser accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Translated {
    /// Whether it is a Marathon pod. Otherwise it is an app or a job.
    pub is_pod: bool,
    /// The JSON, with its `id` or `name`. Read a job with [`shoal_chronos::Dialect::Three`].
    pub definition: Map<String, Value>,
}

/// A problem with one key of a service or a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyError {
    /// The keys that lead to it from the service or the job, with list indexes in decimal. It is empty for the object
    /// itself and its name. The last keys can be absent from the file, so report the nearest one that is present.
    pub path: Vec<String>,
    /// The problem and its fix. It does not repeat the path.
    pub message: String,
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.is_empty() {
            true => f.write_str(&self.message),
            false => write!(f, "`{}`: {}", self.path.join("."), self.message),
        }
    }
}

/// Translates a service to a Marathon app, or to a pod if it has `sidecars` or `pod`. Automatic rollback is on unless
/// the service turns it off. The `source` of each template must have been replaced by its `content`.
///
/// # Errors
/// The keys that are invalid.
pub fn service(name: &str, service: &Service) -> Result<Translated, Vec<KeyError>> {
    refuse_sites(service.sites.as_ref())?;
    service::translate(name, service)
}

/// Translates a job to a Chronos job. One without `schedule` and `depends_on` gets a schedule of zero runs.
///
/// # Errors
/// The keys that are invalid.
pub fn job(name: &str, job: &Job) -> Result<Translated, Vec<KeyError>> {
    refuse_sites(job.sites.as_ref())?;
    job::translate(name, job)
}

fn refuse_sites(sites: Option<&Sites>) -> Result<(), Vec<KeyError>> {
    let error = || KeyError {
        path: vec!["sites".to_owned()],
        message: "send a definition for many sites to `POST /shoal/v1/apply-sites`".to_owned(),
    };
    sites.map_or(Ok(()), |_| Err(vec![error()]))
}

/// Translates a lane to the form that the ledger stores.
///
/// # Errors
/// The keys that are invalid.
pub fn lane(name: &str, lane: &Lane) -> Result<LaneSpec, Vec<KeyError>> {
    lane::translate(name, lane)
}

#[cfg(test)]
mod tests;
