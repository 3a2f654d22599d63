//! Source: ZooKeeper's lock recipe: a holder doubts its session before another client can get the lock.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a lock has one holder";

#[derive(Debug)]
pub(super) struct OneLockHolder;

impl Invariant for OneLockHolder {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::LockHolders(holders @ 2..) = fact {
            return Err(format!("{holders} connected clients hold the lock"));
        }
        Ok(())
    }
}
