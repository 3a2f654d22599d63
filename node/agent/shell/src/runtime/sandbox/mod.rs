//! Sandboxes and persistent volumes on disk: layout, permissions, durability, quotas and file access.

pub mod access;
pub mod durability;
pub mod files;
pub mod layout;
pub mod permissions;
pub mod private;
pub mod provisional;
pub mod quota;
mod set_id;
pub mod tombstones;
pub mod volumes;
