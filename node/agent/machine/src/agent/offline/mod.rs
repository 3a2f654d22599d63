//! Starts and stops tasks without a master: restarts, local jobs, lanes and the services of a site.

pub(super) mod follow;
pub(super) mod interim;
pub(super) mod jobs;
pub(super) mod lanes;
pub(super) mod leases;
pub(super) mod manual;
pub(super) mod overrides;
pub(super) mod restart;
pub(super) mod site;
pub(super) mod standby;
pub(super) mod volumes;
