//! The maintenance schedule and its validation. Messages follow Mesos.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;

use shoal_api::{Machine, Window};
use shoal_ledger::{Snapshot, SnapshotError, Table};

use crate::limits;
use crate::model::{MachineMode, MachineRow, Refusal};
use crate::state::agents::Agents;
use crate::state::section::{MACHINES, VERSION};

/// Scheduled machines, keyed by their case-folded form. A machine that is down stays until it is brought up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Schedule {
    rows: Table<Machine, MachineRow>,
}

impl Deref for Schedule {
    type Target = Table<Machine, MachineRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Schedule {
    pub(super) fn new() -> Schedule {
        Schedule {
            rows: Table::new(MACHINES),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Schedule, SnapshotError> {
        let rows = Table::read_or_empty(MACHINES, VERSION, snapshot)?;
        Ok(Schedule { rows })
    }

    /// The windows in schedule order, omitting `machines`.
    pub(crate) fn windows_without(&self, machines: &[Machine]) -> Vec<Window> {
        let without: BTreeSet<Machine> = machines.iter().map(Machine::canonical).collect();
        let rows = self.rows.iter();
        let mut rows: Vec<&MachineRow> = rows
            .filter(|(key, _)| !without.contains(key))
            .map(|(_, row)| row)
            .collect();
        rows.sort_unstable_by_key(|row| (row.window, row.place));
        let same = |a: &&MachineRow, b: &&MachineRow| a.window == b.window;
        rows.chunk_by(same)
            .map(|window| Window {
                machines: window.iter().map(|row| row.machine.clone()).collect(),
                unavailability: window[0].unavailability,
            })
            .collect()
    }

    /// Replaces the schedule, and returns the machines whose unavailability changed.
    pub(crate) fn replace(&mut self, windows: &[Window]) -> Result<BTreeSet<Machine>, Refusal> {
        let rows = self.rows_of(windows)?;
        let mut changed = BTreeSet::new();
        for (key, before) in self.rows.iter() {
            match rows.get(key) {
                Some(row) if row.unavailability == before.unavailability => {}
                None if before.mode == MachineMode::Down => {
                    return invalid(format!(
                        "Machine '{}' is deactivated and cannot be removed from the schedule",
                        before.machine
                    ));
                }
                Some(_) | None => {
                    changed.insert(key.clone());
                }
            }
        }
        for key in changed.iter().filter(|key| !rows.contains_key(key)) {
            self.rows.remove(key);
        }
        for (key, row) in rows {
            let before = self.rows.insert(key.clone(), row);
            if before.is_none() {
                changed.insert(key);
            }
        }
        Ok(changed)
    }

    /// Validates a schedule and returns its rows. Machines that are down stay down.
    fn rows_of(&self, windows: &[Window]) -> Result<BTreeMap<Machine, MachineRow>, Refusal> {
        let mut rows = BTreeMap::new();
        for (window, at) in windows.iter().zip(0..) {
            if window.machines.is_empty() {
                return invalid("List of machines in the maintenance window is empty");
            }
            for (machine, place) in window.machines.iter().zip(0..) {
                check_machine(machine)?;
                let key = machine.canonical();
                let before = self.rows.get(&key);
                let row = MachineRow {
                    machine: machine.clone(),
                    window: at,
                    place,
                    unavailability: window.unavailability,
                    mode: before.map_or(MachineMode::Draining, |row| row.mode),
                };
                if rows.insert(key, row).is_some() {
                    return invalid(twice(machine));
                }
            }
        }
        if rows.len() > limits::MACHINES {
            return Err(Refusal::too_many("machines to maintain", limits::MACHINES));
        }
        Ok(rows)
    }

    pub(crate) fn check_scheduled(&self, machines: &[Machine]) -> Result<(), Refusal> {
        check_list(machines)?;
        let unknown = machines
            .iter()
            .find(|it| !self.rows.contains(&it.canonical()));
        unknown.map_or(Ok(()), |machine| invalid(not_scheduled(machine)))
    }

    /// Checks that all machines are in `mode`. An unscheduled machine is up if it has an agent, and otherwise unknown.
    pub(crate) fn check_mode(
        &self,
        machines: &[Machine],
        mode: MachineMode,
        agents: &Agents,
    ) -> Result<(), Refusal> {
        check_list(machines)?;
        let mode_of = |machine: &Machine| self.rows.get(&machine.canonical()).map(|row| row.mode);
        let Some(machine) = machines.iter().find(|it| mode_of(it) != Some(mode)) else {
            return Ok(());
        };
        if mode_of(machine).is_none() && agents.on_machine(machine).next().is_none() {
            return invalid(not_scheduled(machine));
        }
        invalid(match mode {
            MachineMode::Draining => {
                format!("Machine '{machine}' is not in DRAINING mode and cannot be brought down")
            }
            MachineMode::Down => {
                format!("Machine '{machine}' is not in DOWN mode and cannot be brought up")
            }
        })
    }

    pub(crate) fn mark_down(&mut self, key: &Machine) {
        self.rows.update(key, |row| row.mode = MachineMode::Down);
    }

    pub(crate) fn bring_up(
        &mut self,
        machines: &[Machine],
        agents: &Agents,
    ) -> Result<(), Refusal> {
        self.check_mode(machines, MachineMode::Down, agents)?;
        for machine in machines {
            self.rows.remove(&machine.canonical());
        }
        Ok(())
    }

    /// Moves an entry to another machine. Returns false if `from` has none.
    pub(crate) fn rename(&mut self, from: &Machine, to: &Machine) -> bool {
        let Some(mut row) = self.rows.remove(from) else {
            return false;
        };
        row.machine = to.clone();
        self.rows.insert(to.canonical(), row);
        true
    }
}

fn invalid<T>(why: impl Into<Arc<str>>) -> Result<T, Refusal> {
    Err(Refusal::InvalidOperation(why.into()))
}

fn not_scheduled(machine: &Machine) -> String {
    format!("Machine '{machine}' is not part of a maintenance schedule")
}

fn twice(machine: &Machine) -> String {
    format!("Machine '{machine}' appears more than once in the schedule")
}

/// Checks that a request names at least one machine, each valid and only once.
fn check_list(machines: &[Machine]) -> Result<(), Refusal> {
    if machines.is_empty() {
        return invalid("List of machines is empty");
    }
    let mut seen = BTreeSet::new();
    for machine in machines {
        check_machine(machine)?;
        if !seen.insert(machine.canonical()) {
            return invalid(twice(machine));
        }
    }
    Ok(())
}

fn check_machine(machine: &Machine) -> Result<(), Refusal> {
    if machine.hostname.is_empty() && machine.ip.is_empty() {
        return invalid("Both 'hostname' and 'ip' for a machine are empty");
    }
    if !machine.ip.is_empty() && machine.ip.parse::<IpAddr>().is_err() {
        return invalid(format!("Failed to parse IPv4: {}", machine.ip));
    }
    Ok(())
}
