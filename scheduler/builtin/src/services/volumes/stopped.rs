//! Keeps the sized volumes of stopped services.
//!
//! [`Wanted::Stopped`] removes a service and leaves its homes. The next service at the same path takes over its number,
//! and with it the homes, their indexes and their snapshots. The leader frees the CPUs and the memory meanwhile.

use std::collections::BTreeSet;

use shoal_api::{FormatLevel, ServiceId, ServiceRefusal, Timestamp};
use shoal_ledger::{Proto, Table};

use crate::limits::STOPPED_SERVICES;
use crate::services::snapshot::tables;
use crate::services::{Consequence, Moment, ServiceChange, ServiceRow, Services, Wanted, section};

const TABLE: u16 = 110;
const TAKEOVERS: u16 = 111;

/// The last rows of the stopped services whose sized volumes remain. Empty below format level 6.
///
/// # Invariants
/// - no existing service has the path or the number of a row.
#[derive(Clone, Debug)]
pub struct Stopped {
    rows: Table<ServiceId, ServiceRow>,
    /// The existing services that have the number of an earlier one, by that number.
    takeovers: Table<u64, Proto<Takeover>>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Takeover {
    /// The first version of the later service, in nanoseconds since 1970.
    #[prost(int64, tag = "1")]
    version: i64,
}

impl Default for Stopped {
    fn default() -> Stopped {
        Stopped {
            rows: Table::new(section(TABLE)),
            takeovers: Table::new(section(TAKEOVERS)),
        }
    }
}

tables!(Stopped: rows = TABLE, takeovers = TAKEOVERS);

impl Stopped {
    /// The stopped service at a path.
    pub fn get(&self, id: &ServiceId) -> Option<&ServiceRow> {
        self.rows.get(id)
    }

    /// All of them, ordered by path.
    pub fn iter(&self) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
        self.rows.iter()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// When an existing service took over this number from a stopped service or from orphans, if it did.
    pub fn taken_over(&self, service: u64) -> Option<Timestamp> {
        let row = self.takeovers.get(&service)?;
        Some(Timestamp::from_nanos(row.0.version))
    }

    pub(crate) fn record_takeover(&mut self, service: u64, version: Timestamp) {
        let version = version.as_nanos();
        self.takeovers.insert(service, Proto(Takeover { version }));
    }

    pub(super) fn forget_takeover(&mut self, service: u64) {
        self.takeovers.remove(&service);
    }

    pub(crate) fn lookup(&self, service: u64) -> Option<(&ServiceId, &ServiceRow)> {
        self.rows.iter().find(|(_, row)| row.number == service)
    }

    /// Refuses changes that could exceed [`STOPPED_SERVICES`].
    pub(crate) fn check_room(&self, changes: &[ServiceChange]) -> Result<(), ServiceRefusal> {
        let added = changes.iter().filter(|it| it.wanted == Wanted::Stopped);
        match self.rows.len() + added.count() > STOPPED_SERVICES {
            true => Err(ServiceRefusal::TooMany {
                what: "stopped services with sized volumes".into(),
                limit: STOPPED_SERVICES as u64,
            }),
            false => Ok(()),
        }
    }
}

impl Services {
    /// The existing or stopped service with this number, to which the homes of that number belong.
    pub fn volume_owner(&self, service: u64) -> Option<(&ServiceId, &ServiceRow)> {
        (self.lookup(service)).or_else(|| self.volumes.stopped.lookup(service))
    }

    /// Records a service that is about to be removed, if it has homes.
    pub(crate) fn keep_homes(&mut self, id: &ServiceId, now: Moment) {
        let row = self.service(id);
        let row = row.filter(|it| self.volumes.live_homes(it.number).next().is_some());
        let Some(row) = row.cloned() else { return };
        // The next instances get these indexes, and not those of an earlier scale-down.
        let active = BTreeSet::from_iter(self.indexes.active(row.number));
        self.volumes.mark_released(row.number, &active, now.wall);
        self.volumes.stopped.rows.insert(id.clone(), row);
    }

    /// The number for a new service that takes over the homes at its path, if there are any.
    pub(crate) fn take_stopped_number(&mut self, id: &ServiceId) -> Option<u64> {
        let number = self.volumes.stopped.rows.remove(id)?.number;
        self.recovery.forget(number);
        Some(number)
    }

    /// Moves the volumes of a stopped service to the trash.
    pub(crate) fn discard_stopped(
        &mut self,
        id: &ServiceId,
        level: FormatLevel,
        out: &mut Vec<Consequence>,
    ) -> Result<(), ServiceRefusal> {
        let row = self.volumes.stopped.get(id);
        let number = row.ok_or(ServiceRefusal::NotFound(id.clone()))?.number;
        self.label_for_trash(number, level);
        self.volumes.retire_homes(number, out);
        self.volumes.stopped.rows.remove(id);
        Ok(())
    }

    /// The first stopped service that breaks the invariant of [`Stopped`].
    pub(crate) fn stray_stopped(&self) -> Option<&ServiceId> {
        let mut all = self.volumes.stopped.iter();
        let stray = all.find(|(id, row)| {
            self.service(id).is_some() || self.definitions.has_number(&row.number)
        });
        stray.map(|(id, _)| id)
    }
}
