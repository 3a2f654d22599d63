//! The rules of persistent volumes that span services, jobs and agents.

mod homes;
mod leases;
pub(crate) mod named;
mod seeds;
pub mod transfers;
