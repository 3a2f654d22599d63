//! The built-in framework of *pins*: standbys and lane slots, which hold resources without a process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::{FrameworkId, Role, StreamId};
use shoal_ledger::ModuleNumber;
use shoal_offers::TaskRef;

use crate::ledger::apply::Applier;
use crate::ledger::state::{Outcome, State};

/// The module number of [`crate::LedgerCommand::PinsWanted`]. The module has no tables.
pub(crate) const PINS_MODULE: ModuleNumber = ModuleNumber(9);

/// The framework's stream.
pub(crate) const PINS_STREAM: StreamId = StreamId(3);

/// The framework of standbys and of the pins of lanes.
pub fn pins_framework() -> FrameworkId {
    FrameworkId::new(PINS_FRAMEWORK).expect("the id is well formed")
}

impl Applier<'_> {
    /// The framework asks for offers in exactly these roles.
    pub(crate) fn want_pins(&mut self, roles: BTreeSet<Role>) -> Outcome {
        self.ensure_subscribed(pins_framework(), "pins", PINS_STREAM);
        match roles.is_empty() {
            true => self.want_offers(pins_framework(), PINS_STREAM, false),
            false => self.want_roles(pins_framework(), PINS_STREAM, roles),
        }
        Outcome::Charter
    }
}

impl State {
    /// The pins of each lane that hold resources, including those that are being killed.
    pub fn lane_pins(&self) -> BTreeMap<Arc<str>, Vec<TaskRef<'_>>> {
        let mut lanes = BTreeMap::<_, Vec<_>>::new();
        for task in self.offers.tasks_of_framework(&pins_framework()) {
            let pin = task.row.assignment.spec.lane_pin();
            if let Some(pin) = pin.filter(|_| task.row.holds()) {
                lanes.entry(Arc::clone(&pin.lane)).or_default().push(task);
            }
        }
        lanes
    }
}
