//! Creates the process of a task, as an OCI runtime does: namespaces, mounts, root file system, privileges and `exec`.

pub(crate) mod failure;
pub(crate) mod fixtures;
pub(crate) mod network;
pub(crate) mod overlay;
pub(crate) mod pid_namespace;
pub(crate) mod privileges;
mod rootfs;
mod search_path;
pub(crate) mod spawn;
