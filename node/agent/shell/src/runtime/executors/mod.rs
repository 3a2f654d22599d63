//! The connections and the authentication of custom Mesos executors.

pub mod callers;
pub mod tokens;
