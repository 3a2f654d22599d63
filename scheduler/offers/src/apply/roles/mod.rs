//! Weights and quotas of roles.

pub(crate) mod quota;
mod weights;
