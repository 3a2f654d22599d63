//! The volumes of services: where they are, how they are reserved and resized, and how they reach a trash.

pub(super) mod carry;
pub(super) mod directories;
mod disks;
mod generations;
pub(super) mod homes;
pub(super) mod layers;
pub(super) mod named;
pub(super) mod reservations;
pub(super) mod reserved;
pub(super) mod resize;
mod seeds;
pub(super) mod stopped;
pub mod transfers;
pub(super) mod trash;

use std::collections::BTreeSet;

use shoal_api::InstanceId;
use shoal_api::site_volumes::VolumeGeneration;
use shoal_ledger::{Proto, Table};

use super::section;
use super::snapshot::tables;
use carry::CarryRow;
use directories::Directories;
use homes::{HomeIndexRow, HomeRow};
use layers::LayersRow;
use named::NamedVolumes;
use stopped::Stopped;
use transfers::{Subject, Transfers};
use trash::TrashMoves;

/// The persistent data of services: homes, named volumes, host directories and writable layers, and their transfers.
///
/// # Invariants
/// - only existing homes have an index;
/// - only existing subjects have a generation;
/// - a subject is in at most one active transfer;
/// - a named volume is locked only by an active transfer.
#[derive(Clone, Debug)]
pub struct Volumes {
    homes: Table<InstanceId, HomeRow>,
    /// Empty at format level 1.
    home_indexes: Table<InstanceId, Proto<HomeIndexRow>>,
    /// Keyed by service number and index.
    kept_layers: Table<(u64, u32), Proto<LayersRow>>,
    /// Keyed by service number.
    carries: Table<u64, Proto<CarryRow>>,
    /// Keyed by subject. The location of the copy is in the home or the binding, not in this row.
    generations: Table<String, Proto<VolumeGeneration>>,
    pub named: NamedVolumes,
    pub directories: Directories,
    /// The stopped services whose homes remain.
    pub stopped: Stopped,
    /// Moves and restores.
    pub transfers: Transfers,
    /// The volumes that are on their way to a trash.
    pub trash: TrashMoves,
}

impl Default for Volumes {
    fn default() -> Volumes {
        Volumes {
            homes: Table::new(section(13)),
            home_indexes: Table::new(section(16)),
            kept_layers: Table::new(section(62)),
            carries: Table::new(section(63)),
            generations: Table::new(section(71)),
            named: NamedVolumes::default(),
            directories: Directories::default(),
            stopped: Stopped::default(),
            transfers: Transfers::default(),
            trash: TrashMoves::default(),
        }
    }
}

tables!(
    Volumes: homes = 13, home_indexes = 16, kept_layers = 62, carries = 63, generations = 71; named,
    directories, stopped, transfers, trash
);

impl Volumes {
    /// The first invariant that does not hold, and the subject that breaks it.
    pub(super) fn violation(&self) -> Option<(&'static str, String)> {
        let mut indexed = self.home_indexes.iter();
        if let Some((home, _)) = indexed.find(|(home, _)| !self.homes.contains(home)) {
            return Some(("index rows have owners", format!("{home:?}")));
        }
        if let Some((stray, _)) = self.generations.iter().find(|(key, _)| !self.exists(key)) {
            return Some(("a generation belongs to a volume", stray.clone()));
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

    fn exists(&self, key: &str) -> bool {
        match Subject::parse(key) {
            Subject::Home(home) => self.homes.contains(&home),
            Subject::Named(name) => self.named.get(&name).is_some(),
        }
    }

    /// Drops the layers, the carry-over and the takeover of a removed service.
    pub(super) fn remove_service(&mut self, service: u64) {
        self.carries.remove(&service);
        self.stopped.forget_takeover(service);
        self.remove_layers(service);
    }

    /// The numbers of the services that have a layer or a carry-over.
    pub(super) fn services_with_layers(&self) -> impl Iterator<Item = &u64> {
        let carried = self.carries.iter().map(|(service, _)| service);
        carried.chain(self.kept_layers.iter().map(|((service, _), _)| service))
    }

    #[cfg(test)]
    pub(super) fn carry_count(&self) -> usize {
        self.carries.len()
    }
}
