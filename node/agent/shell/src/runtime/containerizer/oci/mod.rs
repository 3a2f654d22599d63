//! Containers with an image that the agent runs itself: the root file system and the runtime configuration.

mod cgroup_mounts;
pub mod confine;
pub mod container_user;
mod docker_mounts;
mod etc_files;
mod file_capabilities;
pub mod image;
pub mod layer;
pub mod processes;
pub mod pull;
