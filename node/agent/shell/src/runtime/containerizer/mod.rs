//! Turns a task into a request that the keeper executes, as the Mesos containerizer does.
//!
//! `queue` schedules the preparation, and `launcher` performs it: the image, the user, volumes, the sandbox, fetched
//! files, networks and secrets. `docker` delegates a container to a Docker daemon. `exec` and `host_command` describe
//! further processes in a running task.

pub mod command;
pub mod content;
pub mod context;
pub mod dns;
pub mod docker;
pub mod exec;
mod fetch_slots;
pub mod host_command;
mod init;
pub mod launcher;
pub mod oci;
mod overrides;
pub mod queue;
mod site_job;
mod standby;
pub mod trial_task;
