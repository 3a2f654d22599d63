//! The volumes of services: where they are, how they are placed and resized, and how they reach a trash.

pub(super) mod carry;
mod disks;
mod generations;
pub(super) mod homes;
pub(super) mod layers;
pub(super) mod named;
pub(super) mod reservations;
pub(super) mod reserved;
pub(super) mod resize;
pub mod transfers;
pub(super) mod trash;

use std::collections::BTreeSet;

use shoal_api::InstanceId;

use super::snapshot::tables;
use generations::Generations;
use homes::Homes;
use named::NamedVolumes;
use transfers::{Subject, Transfers};
use trash::TrashMoves;

/// All tables about volumes. `Services` writes them, because snapshots interleave them with its other tables.
///
/// # Invariants
/// - a subject is in at most one active transfer;
/// - only existing subjects have a generation;
/// - a named volume is locked only by an active transfer.
#[derive(Clone, Debug, Default)]
pub struct Volumes {
    pub(super) homes: Homes,
    pub(super) generations: Generations,
    pub named: NamedVolumes,
    /// Moves and restores.
    pub transfers: Transfers,
    /// The volumes that are on their way to a trash.
    pub trash: TrashMoves,
}

tables!(Volumes: ; homes, generations, named, transfers, trash);

impl Volumes {
    /// Drops the rows of a home that has been dismantled.
    fn forget_home(&mut self, home: InstanceId) {
        self.homes.remove(home);
        self.generations.forget(&Subject::Home(home));
        self.trash.unlabel(home);
        self.transfers.forget(&Subject::Home(home));
    }

    /// The first invariant that does not hold, and the subject that breaks it.
    pub(super) fn violation(&self) -> Option<(&'static str, String)> {
        let is_removed = |subject: &Subject| match subject {
            Subject::Home(home) => self.homes.get(home).is_none(),
            Subject::Named(name) => self.named.get(name).is_none(),
        };
        if let Some(stray) = self.generations.subjects().find(is_removed) {
            return Some(("a generation belongs to a volume", stray.key()));
        }
        let mut moving = BTreeSet::new();
        let mut subjects = self.transfers.active().flat_map(|it| it.subjects());
        if let Some(twice) = subjects.find(|it| !moving.insert(it.key())) {
            return Some(("a volume is in one transfer", twice.key()));
        }
        let (name, _) = self
            .named
            .iter()
            .find(|(name, it)| it.is_locked && !moving.contains(*name))?;
        Some(("only a transfer locks a volume", name.to_owned()))
    }
}
