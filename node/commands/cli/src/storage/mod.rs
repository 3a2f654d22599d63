//! The commands for images, secrets and volumes.

pub mod images;
pub(crate) mod named_volumes;
pub mod secret;
pub mod trash;
pub mod volumes;
