//! The ledger module for migrating drains and rebalancing, from format level 2.
//!
//! A migrating drain cordons an agent, migrates its service instances and then stops the remaining tasks. This file
//! holds the stored rows. `apply` joins them with the offers and services modules, and `progress` derives what each
//! instance waits for. The leader's part is `leader::drains`. The services module performs each single migration.

mod apply;
pub(crate) mod command;
pub(crate) mod progress;
pub(crate) mod volumes;

use prost::Message;
use shoal_api::{AgentId, Instant, Timestamp};
use shoal_ledger::{
    Module, ModuleNumber, Proto, SectionId, Snapshot, SnapshotError, StateHash, Table, TableNumber,
    Violation, Writer,
};

use super::state::State;

pub use command::{DrainCommand, DrainOptions};
pub use progress::{InstanceProgress, Step, below_minimum, progress, rebalance};

pub use volumes::{VolumeStep, volume_step, volumes_on};

const DRAINS: SectionId = SectionId {
    module: Drains::NUMBER,
    table: TableNumber(1),
};
const VERSION: u16 = 1;

/// A migrating drain. It exists until the agent is reactivated or removed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DrainRow {
    #[prost(int64, tag = "1")]
    since_nanos: i64,
    #[prost(uint64, tag = "2")]
    deadline_nanos: u64,
    /// Whether the drain outlasts its deadline rather than take a service below its minimum.
    #[prost(bool, tag = "3")]
    pub safe: bool,
    /// Whether the agent is marked gone once it is empty.
    #[prost(bool, tag = "4")]
    pub mark_gone: bool,
    /// The instances that were stopped without a healthy replacement, up to [`crate::limits::UNMOVED_INSTANCES`].
    #[prost(message, repeated, tag = "5")]
    pub unmoved: Vec<Unmoved>,
    /// Whether the drain moves volumes to other agents.
    #[prost(bool, tag = "6")]
    pub move_volumes: bool,
}

/// An instance that a drain stops without a healthy replacement.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Unmoved {
    /// The path of its service.
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(string, tag = "2")]
    pub instance: String,
    /// Why it did not migrate.
    #[prost(string, tag = "3")]
    pub reason: String,
}

impl DrainRow {
    /// When the drain began.
    pub fn since(&self) -> Timestamp {
        Timestamp::from_nanos(self.since_nanos)
    }

    /// The ledger time at which the remaining tasks stop.
    pub fn deadline(&self) -> Instant {
        Instant::from_nanos(self.deadline_nanos)
    }
}

/// The migrating drains, by agent.
///
/// # Invariants
/// - every agent with a row is cordoned in the offers module;
/// - a drain migrates until the offers module has a drain order for its agent.
#[derive(Clone, Debug)]
pub struct Drains {
    rows: Table<AgentId, Proto<DrainRow>>,
}

impl Default for Drains {
    fn default() -> Drains {
        Drains {
            rows: Table::new(DRAINS),
        }
    }
}

impl Drains {
    /// The drain of an agent, at any stage.
    pub fn get(&self, agent: AgentId) -> Option<&DrainRow> {
        self.rows.get(&agent).map(|row| &row.0)
    }
}

impl State {
    /// The drain of an agent, while it migrates instances.
    pub fn migrating_drain(&self, agent: AgentId) -> Option<&DrainRow> {
        let row = self.drains.get(agent)?;
        self.offers.drain_state(agent).is_none().then_some(row)
    }

    /// All drains that migrate instances, by agent.
    pub fn migrating_drains(&self) -> impl Iterator<Item = (AgentId, &DrainRow)> {
        let agents = self.drains.rows.iter().map(|(agent, _)| *agent);
        agents.filter_map(|agent| Some((agent, self.migrating_drain(agent)?)))
    }

    /// Those of `agents` that are drained or being drained.
    pub fn drained_nodes<'a>(
        &self,
        agents: impl Iterator<Item = (AgentId, &'a shoal_offers::AgentRow)>,
    ) -> Vec<shoal_site::plan::Node> {
        let drained = agents.filter(|(id, _)| {
            self.drains.get(*id).is_some() || self.offers.drain_state(*id).is_some()
        });
        drained.map(|(_, row)| row.info.node.into()).collect()
    }

    /// Checks the invariant of [`Drains`] that spans modules.
    pub(crate) fn check_drains(&self) -> Result<(), Violation> {
        let mut agents = self.drains.rows.iter().map(|(agent, _)| *agent);
        match agents.find(|agent| self.offers.orders(*agent).is_none()) {
            None => Ok(()),
            Some(agent) => Err(Violation {
                module: Drains::NUMBER,
                invariant: "a draining agent is cordoned",
                detail: agent.to_string(),
            }),
        }
    }
}

impl Module for Drains {
    const NUMBER: ModuleNumber = ModuleNumber(7);

    fn hash(&self) -> StateHash {
        self.rows.hash()
    }

    fn write(&self, writer: &mut Writer) {
        self.rows.write_unless_empty(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Drains, SnapshotError> {
        let rows = Table::read_or_empty(DRAINS, VERSION, snapshot)?;
        Ok(Drains { rows })
    }

    fn check(&self) -> Result<(), Violation> {
        Ok(())
    }
}
