//! Source: docs/how-to/site-data.md. A site's database finds all earlier writes, unless it failed over. Nothing fails back,
//! and writes that a failover has left behind never reach an expiring trash.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{NodeId, Volume};

use super::{Access, Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "the volumes of a site have one history";

#[derive(Debug, Default)]
pub(super) struct SiteVolumesHaveOneHistory(BTreeMap<Arc<str>, Data>);

/// The number of the restore from which a copy descends, and the number of writes since.
type Contents = (u64, u64);

#[derive(Debug, Default)]
struct Data {
    copies: BTreeMap<(NodeId, u64), Contents>,
    passes: BTreeMap<u64, Contents>,
    restores: u64,
    /// What the last write has left.
    newest: Contents,
    /// The number of writes after each restore.
    writes: BTreeMap<u64, u64>,
}

impl Invariant for SiteVolumesHaveOneHistory {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::SiteVolume(node, Volume { id, created, .. }, access) = fact else {
            return Ok(());
        };
        let data = self.0.entry(Arc::clone(id)).or_default();
        let copy = data.copies.entry((*node, *created)).or_default();
        match access {
            Access::Write if *copy < data.newest => {
                return Err(format!(
                    "a task on {node} finds {copy:?} in {id}, and the last write left {:?}",
                    data.newest
                ));
            }
            Access::Write => {
                copy.1 += 1;
                data.newest = *copy;
                data.writes.insert(copy.0, copy.1);
            }
            Access::Read(pass) => _ = data.passes.insert(*pass, *copy),
            Access::Install(pass) => *copy = data.passes[pass],
            Access::Restore => {
                data.restores += 1;
                *copy = (data.restores, 0);
            }
            Access::Trash => {
                let lost = std::mem::take(copy);
                if data.writes.get(&lost.0) == Some(&lost.1)
                    && data.copies.values().all(|it| *it != lost)
                {
                    return Err(format!(
                        "the only copy of {lost:?} in {id} expires on {node}"
                    ));
                }
            }
        }
        Ok(())
    }
}
