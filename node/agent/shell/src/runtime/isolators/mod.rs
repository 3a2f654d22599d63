//! What an agent allows a task, and how it restricts the task. `isolation` has the agent's settings, and `selection`
//! chooses the isolators of one task.

mod devices;
pub mod gpus;
pub mod host_access;
pub mod ipc;
pub mod isolation;
pub mod mounts;
pub mod nfs;
pub mod ports;
pub mod restrictions;
pub mod run_as;
pub mod selection;
pub mod user;
