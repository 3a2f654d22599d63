//! Container images: which one a name means, what it is made of, what a task runs of it, and which ones are kept.
//!
//! What deliberately does not live here: registries, archives and disks; `node` reads them and asks here what to make
//! of it. All that is read of an image was written by somebody who is not trusted.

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
