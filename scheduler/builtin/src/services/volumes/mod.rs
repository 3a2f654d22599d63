//! The volumes of services: where they are, how they are placed and resized, and how they reach a trash.

mod disks;
pub(super) mod homes;
pub(super) mod named;
pub(super) mod reserved;
pub(super) mod resize;
pub(super) mod trash;
