//! The rules of persistent volumes that span services, jobs and agents.

mod homes;
pub(crate) mod named;
pub mod transfers;
