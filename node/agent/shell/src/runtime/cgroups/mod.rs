//! Cgroups v1 and v2: limits, CPU pinning, statistics and the integration with systemd.

pub mod controllers;
pub mod cpuset;
pub mod oversubscription;
pub mod pressure;
pub mod scope;
pub mod stats;
pub mod unit;
pub mod usage;
