//! Source: ZooKeeper's guarantees: a write, or a read after `sync`, follows everything that completed before it began.

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "the store's writes are linearizable";

#[derive(Debug)]
pub(super) struct WritesAreLinearizable;

impl Invariant for WritesAreLinearizable {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::SharedVersion { least, version } = fact
            && version < least
        {
            return Err(format!(
                "a request saw version {version}, and must see {least} or later"
            ));
        }
        Ok(())
    }
}
