//! Weights and quotas of roles.

mod quota;
mod weights;
