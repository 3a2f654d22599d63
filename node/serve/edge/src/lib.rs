//! The `/shoal/v1` routes of sites, lanes and rollouts across sites.

pub mod lanes;
pub mod limits;
