//! Creates the process of a task, as an OCI runtime does: namespaces, mounts, root file system, privileges and `exec`.

mod failure;
mod fixtures;
pub(crate) mod launcher;
mod network;
mod overlay;
mod pid_namespace;
pub(crate) mod privileges;
mod rootfs;
mod search_path;
pub(crate) mod spawn;
