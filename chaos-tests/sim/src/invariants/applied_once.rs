//! Source: ours. A retry has the same request id, so the ledger applies the request once.

use std::collections::BTreeMap;

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a request is applied once";

/// Each write increments a counter, so its value after the n-th write is n if each was applied
/// exactly once. Each subscription has its own stream, so two frameworks with one stream mean that
/// a subscription was applied twice. The same goes for two runs with one name, because each order
/// here uses a new name.
#[derive(Debug)]
pub(super) struct AppliedOnce;

impl Invariant for AppliedOnce {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Counted { key, write, value } = fact
            && value != write
        {
            return Err(format!("counter {key} is {value} after its write {write}"));
        }
        if let Fact::Ledger { index, state } = fact {
            let mut streams = BTreeMap::new();
            for (id, row) in state.offers.frameworks() {
                if let Some((stream, _)) = row.stream()
                    && let Some(other) = streams.insert(stream, id)
                {
                    return Err(format!(
                        "at {index} both {other} and {id} have stream {stream}"
                    ));
                }
            }
        }
        Ok(())
    }
}
