//! Container images: references, manifests, process defaults and garbage collection.
//!
//! The shell accesses registries, archives and disks, and this module interprets the data. All image content is
//! untrusted.

mod challenge;
mod healthcheck;
mod keep;
mod layer;
mod manifest;
mod name;
mod platform;
mod process;
pub mod sharing;
mod user;

pub use challenge::Challenge;
pub use healthcheck::{HealthTiming, ImageHealth};
pub use keep::{Known, Unneeded, unneeded};
pub use layer::{Mark, mark};
pub use manifest::{Config, Descriptor, Document, Naming, Parts, of_name, of_platform};
pub use name::{DOCKER_HUB, Digest, ImageName, LOADED_HOST, Version, is_docker_hub};
pub use platform::Platform;
pub use process::Process;
pub use user::{Owner, find_home, find_user};
