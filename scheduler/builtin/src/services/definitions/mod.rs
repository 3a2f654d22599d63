//! The desired state: service definitions, their versions, their groups and their dependencies.

pub(super) mod dependencies;
pub(super) mod groups;
pub(super) mod history;
pub(super) mod ports;
pub(super) mod secret_fallback;
