//! The participants of a cluster: members, agents, their machines, and frameworks.

pub mod agent;
pub mod framework;
pub mod maintenance;
pub mod member;
pub mod zone;
