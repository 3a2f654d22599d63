//! Source: ZooKeeper's guarantees: a read sees the session's earlier writes, and none of its later ones.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a session's requests take effect in order";

#[derive(Debug)]
pub(super) struct SessionsKeepOrder;

impl Invariant for SessionsKeepOrder {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::SessionRead { written, read } = fact
            && *read != Some(*written)
        {
            return Err(format!("a session wrote {written}, and then read {read:?}"));
        }
        Ok(())
    }
}
