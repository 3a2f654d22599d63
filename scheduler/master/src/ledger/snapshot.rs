//! Writes the ledger as a snapshot, reads one back, and verifies one without building a ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use shoal_api::{Bug, Bugs};
use shoal_builtin::services::level2;
use shoal_builtin::{Jobs, Runs, Services};
use shoal_kv::Kv;
use shoal_ledger::records::Records;
use shoal_ledger::{
    Module, ModuleNumber, Outcomes, SectionId, Snapshot, SnapshotError, StateHash, Writer,
};
use shoal_offers::Offers;

use super::batch::BATCH_MODULE;
use super::built_in::pins::PINS_MODULE;
use super::built_in::placed::PLACED_MODULE;
use super::drains::Drains;
use super::format::Format;
use super::metadata::Charter;
use super::state::State;

/// The number and the name of every module.
pub const MODULES: [(ModuleNumber, &str); 13] = [
    (Outcomes::NUMBER, "outcomes"),
    (Offers::NUMBER, "offers"),
    (Runs::NUMBER, "runs"),
    (Charter::NUMBER, "charter"),
    (Services::NUMBER, "services"),
    (Jobs::NUMBER, "jobs"),
    (Format::NUMBER, "format"),
    (Drains::NUMBER, "drains"),
    (Records::NUMBER, "records"),
    (PINS_MODULE, "pins"),
    (Kv::NUMBER, "kv"),
    (BATCH_MODULE, "batch"),
    (PLACED_MODULE, "placed"),
];

const _: () = {
    let mut position = 0;
    while position < MODULES.len() {
        assert!(
            MODULES[position].0.0 as usize == position,
            "a module's number is its position in MODULES, so that no two modules share one"
        );
        position += 1;
    }
};

impl State {
    /// Serializes the state.
    pub fn write(&self) -> Arc<[Bytes]> {
        self.write_with(Writer::new())
    }

    /// Serializes the state, and passes each chunk to `sink` as soon as it is full.
    pub fn write_into(&self, sink: impl FnMut(Bytes) + 'static) {
        self.write_with(Writer::into_sink(sink));
    }

    /// The number of rows of every table, empty ones included. This costs as much as a snapshot.
    pub fn tables(&self) -> BTreeMap<SectionId, usize> {
        let mut writer = Writer::into_sink(drop);
        self.write_tables(&mut writer);
        writer.tables().clone()
    }

    fn write_with(&self, writer: Writer) -> Arc<[Bytes]> {
        if self.bugs.has(Bug::ForgetOutcomes) && !self.outcomes.is_empty() {
            let mut bare = self.clone();
            bare.outcomes = Outcomes::new();
            return bare.write_with(writer);
        }
        let mut writer = writer.at_level(self.level());
        if self.bugs.has(Bug::ShareSection) {
            writer.alias(level2::DARK, level2::SHARED);
        }
        self.write_tables(&mut writer);
        writer.finish(self.hash())
    }

    fn write_tables(&self, writer: &mut Writer) {
        self.outcomes.write(writer);
        self.offers.write(writer);
        self.runs.write(writer);
        self.services.write(writer);
        self.jobs.write(writer);
        self.charter.write(writer);
        self.format.write(writer);
        self.drains.write(writer);
        self.records.write(writer);
        self.kv.write(writer);
    }

    /// Reads a snapshot.
    ///
    /// # Errors
    /// [`SnapshotError`] names the damaged section.
    pub fn read(chunks: &[Bytes], bugs: Bugs) -> Result<State, SnapshotError> {
        State::read_tables(Snapshot::open(chunks)?, bugs)
    }

    /// Checks that every row of a snapshot decodes and that the rows have the recorded hash, which it returns.
    /// It runs the code of [`State::read`], but holds one row at a time.
    ///
    /// # Errors
    /// [`SnapshotError`] names the damaged section.
    pub fn verify(chunks: &[Bytes]) -> Result<StateHash, SnapshotError> {
        let snapshot = Snapshot::open(chunks)?.discarding_rows();
        Ok(State::read_tables(snapshot, Bugs::NONE)?.hash())
    }

    fn read_tables(mut snapshot: Snapshot, bugs: Bugs) -> Result<State, SnapshotError> {
        let mut state = State::new(bugs);
        // First, so that a snapshot of a newer level is not reported as damaged.
        state.format = Format::read(&mut snapshot)?;
        if level2::shares_section(state.level()) {
            level2::separate(&mut snapshot);
        }
        state.outcomes = Outcomes::read(&mut snapshot)?;
        state.offers = Offers::read(&mut snapshot)?;
        state.runs = Runs::read(&mut snapshot)?;
        state.services = Services::read(&mut snapshot)?;
        state.jobs = Jobs::read(&mut snapshot)?;
        state.charter = Charter::read(&mut snapshot)?;
        state.drains = Drains::read(&mut snapshot)?;
        state.records = Records::read(&mut snapshot)?;
        state.kv = Kv::read(&mut snapshot)?;
        snapshot.finish(state.hash())?;
        Ok(state)
    }

    /// Whether release 0.2 may have written a snapshot of this state that it cannot read.
    pub(crate) fn may_be_unreadable_by_0_2(&self) -> bool {
        level2::shares_section(self.level()) && self.services.sites.dark_services().next().is_some()
    }
}
