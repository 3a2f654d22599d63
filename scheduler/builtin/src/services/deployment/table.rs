//! The running deployments, and the most recent ended ones.

use shoal_api::service::DeploymentId;
use shoal_api::{ServiceId, ServiceRefusal, ServiceSpec};
use shoal_ledger::Table;

use super::too_many;
use crate::limits::{DEPLOYMENTS, ENDED_DEPLOYMENTS};
use crate::services::snapshot::tables;
use crate::services::{Action, ActionKind, DeploymentRow, Done, Others, ServiceChange, section};

/// Deployments by number.
///
/// # Invariants
/// - a deployment that has ended never runs again;
/// - a deployment never returns to an earlier step.
#[derive(Clone, Debug)]
pub struct Deployments {
    rows: Table<u64, DeploymentRow>,
}

impl Default for Deployments {
    fn default() -> Deployments {
        Deployments {
            rows: Table::new(section(6)),
        }
    }
}

tables!(Deployments: rows = 6);

impl Deployments {
    pub(crate) fn listed(&self) -> impl Iterator<Item = (DeploymentId, &DeploymentRow)> {
        let all = self.all();
        all.filter(|(_, row)| matches!(row.done, Done::Not | Done::Now))
    }

    /// The running deployments and the retained ended ones, oldest first.
    pub fn all(&self) -> impl Iterator<Item = (DeploymentId, &DeploymentRow)> {
        let all = self.rows.iter();
        all.map(|(id, row)| (DeploymentId(*id), row))
    }

    /// The deployments that a change supersedes. Fails if they lock its services, or if too many are running.
    pub(super) fn admit(
        &self,
        changes: &[ServiceChange],
        others: Others,
    ) -> Result<Vec<DeploymentId>, ServiceRefusal> {
        let locked = self.locked_by(changes);
        match others {
            Others::Respect if !locked.is_empty() => return Err(ServiceRefusal::Locked(locked)),
            Others::Respect | Others::Cancel => {}
        }
        let running = self.running();
        match running.count() - locked.len() >= DEPLOYMENTS {
            true => Err(too_many(
                crate::limits::RUNNING_DEPLOYMENTS,
                DEPLOYMENTS as u64,
            )),
            false => Ok(locked),
        }
    }

    /// The running deployments that change any of these services.
    pub(super) fn locked_by(&self, changes: &[ServiceChange]) -> Vec<DeploymentId> {
        let mut ids: Vec<&ServiceId> = changes.iter().map(|change| &change.service).collect();
        ids.sort_unstable();
        let running = self.running();
        let touching = running.filter(|(_, row)| {
            let mut touched = row.before.iter().map(|(id, _)| id);
            touched.any(|id| ids.binary_search(&id).is_ok())
        });
        touching.map(|(id, _)| DeploymentId(*id)).collect()
    }

    /// The removed services whose instances run until their dependents have stopped.
    pub fn lingering(&self) -> impl Iterator<Item = (&ServiceId, &ServiceSpec)> {
        self.listed().flat_map(|(_, row)| {
            let later = row.steps.iter().skip(row.current as usize + 1).flatten();
            later
                .take_while(|it| it.kind == ActionKind::Stop)
                .filter_map(|action| {
                    let (id, spec) = row.before.iter().find(|(id, _)| *id == action.service)?;
                    Some((id, spec.as_deref()?))
                })
        })
    }

    /// Stops listing a successful deployment as running, and drops its rollback data.
    pub(crate) fn unlist(&mut self, number: u64) {
        self.update(&number, |row| {
            if row.done == Done::Now {
                row.done = Done::All;
                row.before = Vec::new();
                row.groups = Vec::new();
            }
        });
        self.prune();
    }

    /// Prunes the oldest ended deployments beyond [`ENDED_DEPLOYMENTS`].
    pub(super) fn prune(&mut self) {
        let ended = self.rows.iter().filter(|(_, row)| !row.runs());
        let ended: Vec<u64> = ended.map(|(number, _)| *number).collect();
        let over = ended.len().saturating_sub(ENDED_DEPLOYMENTS);
        for number in &ended[..over] {
            self.rows.remove(number);
        }
    }

    pub(crate) fn get(&self, number: &u64) -> Option<&DeploymentRow> {
        self.rows.get(number)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = (&u64, &DeploymentRow)> {
        self.rows.iter().filter(|(_, row)| row.runs())
    }

    /// The actions of the current step. Empty unless the deployment is running.
    pub(crate) fn step(&self, number: u64) -> &[Action] {
        self.get(&number).map_or(&[], DeploymentRow::step)
    }

    pub(crate) fn insert(&mut self, number: u64, row: DeploymentRow) {
        let replaced = self.rows.insert(number, row);
        debug_assert!(replaced.is_none(), "deployment {number} exists");
    }

    pub(crate) fn update<R>(
        &mut self,
        number: &u64,
        change: impl FnOnce(&mut DeploymentRow) -> R,
    ) -> Option<R> {
        self.rows.update(number, |row| {
            let (ran, step, result) = (row.runs(), row.current, change(row));
            debug_assert!((ran || !row.runs()) && step <= row.current);
            result
        })
    }

    /// The deployment, if it exists and is not paused.
    pub(super) fn unpaused(&self, number: u64) -> Option<&DeploymentRow> {
        self.get(&number).filter(|row| row.paused.is_none())
    }
}
