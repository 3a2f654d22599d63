//! Source: ours. Nodes that are two stages of a rotation apart cannot communicate.

use std::collections::BTreeMap;

use shoal_api::Instant;
use shoal_controllers::limits::{CA_GRACE, GOSSIP_KEY_STAGE};

use super::{Fact, Invariant};
use crate::cluster::controllers::records::Keys;

/// The invariant's name in reports.
pub const NAME: &str = "a key is replaced only after nodes had time to receive its successor";

#[derive(Debug, Default)]
pub(super) struct KeysOverlap {
    now: Instant,
    keys: Keys,
    /// When the current stage of the gossip keys began.
    staged: Instant,
    /// When each CA was created.
    created: BTreeMap<u32, Instant>,
}

impl Invariant for KeysOverlap {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Time(now) = fact {
            self.now = *now;
        }
        if let Fact::Restored(state) = fact {
            (self.keys, self.staged) = (Keys::of(&state.records), self.now);
            self.created.retain(|it, _| *it <= self.keys.generation);
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let (now, keys) = (self.now, Keys::of(&state.records));
        let old = std::mem::replace(&mut self.keys, keys);
        let lasted = now.since(self.staged);
        if keys.stage != old.stage && (keys.stage != old.stage + 1 || lasted < GOSSIP_KEY_STAGE) {
            return Err(format!("{old:?} became {keys:?} after {lasted:?}"));
        }
        if keys.stage != old.stage || old.stage == old.last_stage {
            self.staged = now;
        }
        for generation in old.generation..=keys.generation {
            self.created.entry(generation).or_insert(now);
        }
        let age = now.since(self.created[&keys.oldest]);
        if keys.oldest != old.oldest && age < CA_GRACE {
            return Err(format!(
                "a CA was retired {age:?} after its successor was created"
            ));
        }
        Ok(())
    }
}
