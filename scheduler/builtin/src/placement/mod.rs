//! The one pipeline that chooses an agent for a task. It writes nothing.
//!
//! 1. [`Needs`] is what one task of a service, a job, a run or a lane requires.
//! 2. A [`Filter`] adds where the workload's other tasks are. For one agent it returns a [`Fit`] or the [`Obstacle`]s.
//! 3. A [`Search`] ranks the [`Candidate`]s that pass the filter.
//!
//! The planners run it on offers. Standbys, drains, `shoal plan` and `shoal why` run it on the agents' free resources.
//! Quota and fair shares are not part of it: the allocator applies them when it makes offers.

mod filter;
mod fixed_ports;
mod needs;
mod obstacle;
mod platforms;
mod search;
pub(crate) mod spread;
mod subnets;
#[cfg(test)]
mod tests;
mod volumes;

pub(crate) use filter::Affinity;
pub use filter::Filter;
pub use fixed_ports::FixedPorts;
pub use needs::{Fit, Needs, role_in};
pub use obstacle::{Cause, Obstacle, Scope, Unavailable, VolumeState};
pub(crate) use platforms::Platforms;
pub(crate) use search::Progress;
pub use search::{Candidate, Search, Target};
pub use subnets::Subnets;

/// Stands for a task that is not a particular instance.
pub const ANY_INSTANCE: shoal_api::InstanceId = shoal_api::InstanceId {
    service: 0,
    number: 0,
};
