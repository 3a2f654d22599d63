//! Source: docs/how-to/move-volumes.md. Whichever agent or leader dies during a move, a task finds everything that
//! earlier tasks wrote, and the last copy of that never goes to the trash.
//!
//! The data of a copy is the number of writes that it contains.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{NodeId, Volume};

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "tasks use the one current copy of a volume";

/// What happens to one copy of a volume.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// A task writes to it.
    Write,
    /// The pass with this number reads it.
    Read(u64),
    /// It is replaced by what that pass has read.
    Install(u64),
    /// It is replaced by a snapshot, after its agent was lost.
    Restore,
    /// It goes to the trash.
    Trash,
}

#[derive(Debug, Default)]
pub(super) struct OneCurrentCopy {
    volumes: BTreeMap<Arc<str>, Data>,
}

#[derive(Debug, Default)]
struct Data {
    writes: u64,
    copies: BTreeMap<(NodeId, u64), u64>,
    passes: BTreeMap<u64, u64>,
}

impl Invariant for OneCurrentCopy {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Volume(node, Volume { id, created, .. }, access) = fact else {
            return Ok(());
        };
        let data = self.volumes.entry(Arc::clone(id)).or_default();
        let (writes, copy) = (
            data.writes,
            data.copies.entry((*node, *created)).or_default(),
        );
        match access {
            Access::Write if *copy != writes => {
                return Err(format!(
                    "a task on {node} finds {copy} of the {writes} writes to {id}"
                ));
            }
            Access::Write => (*copy, data.writes) = (writes + 1, writes + 1),
            Access::Read(pass) => _ = data.passes.insert(*pass, *copy),
            Access::Install(pass) => *copy = data.passes[pass],
            Access::Restore => *copy = writes,
            Access::Trash => *copy = 0,
        }
        match data.copies.values().any(|it| *it == data.writes) {
            true => Ok(()),
            false => Err(format!("{access:?} on {node} loses the last copy of {id}")),
        }
    }
}
