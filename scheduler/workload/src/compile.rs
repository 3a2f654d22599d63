//! Validates a workload, and derives what the schedulers need to place it and to build its tasks.
//!
//! Each function checks the keys that it reads, and continues after an error so that one pass reports all of them.

mod checks;
mod container;
pub mod context;
mod digests;
mod exclusive;
pub mod extension;
mod files;
mod job;
mod key;
mod lane;
mod named;
mod network;
mod nfs;
mod policy;
mod private_network;
mod route;
mod runtime;
mod service;
mod supervision;
mod task;
#[cfg(test)]
mod tests;
mod volumes;

pub use job::{CompiledJob, VALIDATED_AT, job};
pub use key::KeyError;
pub use lane::lane;
pub use named::is_volume_name;
pub use service::{CompiledService, service, together};
pub use volumes::{components, mount_point};

use crate::Workload;

impl Workload {
    /// Validates the workload under this name.
    ///
    /// # Errors
    /// The keys that are invalid.
    pub fn validate(&self, name: &str) -> Result<(), Vec<KeyError>> {
        match self {
            Workload::Service(own) => service(name, own).map(drop),
            Workload::Job(own) => job(name, own, VALIDATED_AT).map(drop),
            Workload::Lane(own) => lane(name, own).map(drop),
        }
    }
}
