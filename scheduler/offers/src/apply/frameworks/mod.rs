//! The lifecycle of a framework, from subscription to removal.

mod subscription;
mod teardown;
mod update;
