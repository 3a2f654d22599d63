//! The routes of rollouts across sites.

/// A request about definitions for many sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutRoute {
    /// Lists them.
    List,
    /// Shows the one with this name.
    One(String),
    /// Creates or updates one.
    Apply,
    /// Changes the rollout of the one with this name.
    Steer(RolloutVerb, String),
}

/// What an operator does to a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutVerb {
    /// Starts no further site.
    Pause,
    /// Ends a pause, and retries the failed sites.
    Resume,
    /// Restores the earlier version.
    Rollback,
    /// Removes the definition from all sites.
    Remove,
}
