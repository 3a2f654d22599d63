//! The state of the work that the agent does without a master. `agent::offline` applies it to tasks.

pub(crate) mod clock;
pub(crate) mod downloads;
pub(crate) mod followers;
pub(crate) mod interim;
pub(crate) mod jobs;
pub(crate) mod lanes;
pub(crate) mod leases;
pub(crate) mod master_leases;
pub(crate) mod overrides;
pub(crate) mod plan_feed;
pub(crate) mod site_jobs;
pub(crate) mod stop_order;
pub(crate) mod turn;
pub(crate) mod volumes;
