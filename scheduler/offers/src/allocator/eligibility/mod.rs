//! The rules that decide which clients may be offered an agent's resources.

pub(crate) mod capabilities;
pub(crate) mod constraints;
pub(crate) mod filters;
pub(crate) mod minimums;
pub(crate) mod quotas;
