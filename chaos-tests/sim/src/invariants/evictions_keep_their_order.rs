//! Source: docs/how-to/certificates.md: an eviction removes only its node, and a master leaves the quorum before it is
//! revoked.

use shoal_controllers::evictions::Stage;

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "an eviction removes only its node, and revokes no voter";

#[derive(Debug)]
pub(super) struct EvictionsKeepTheirOrder;

impl Invariant for EvictionsKeepTheirOrder {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Evicts {
            evictions,
            quorum,
            removed,
        } = fact
        {
            if let Some(node) = removed.filter(|node| evictions.iter().all(|it| it.0 != *node)) {
                return Err(format!("{node} is removed without an eviction"));
            }
            if let Some(node) = quorum
                .iter()
                .find(|it| evictions.contains(&(**it, Stage::Revoked)))
            {
                return Err(format!("{node} is revoked while it votes"));
            }
        }
        Ok(())
    }
}
