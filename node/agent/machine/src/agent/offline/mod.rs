//! Starts and stops tasks without a master: restarts, local jobs, lanes and the services of a site.

mod follow;
mod interim;
mod jobs;
mod lanes;
mod leases;
mod manual;
mod overrides;
mod restart;
pub(super) mod site;
mod standby;
mod volumes;
