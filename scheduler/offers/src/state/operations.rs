//! Operation feedback: finished operations whose status is not acknowledged yet.

use std::ops::Deref;
use std::sync::Arc;

use shoal_api::operation::OperationStatus;
use shoal_api::{AgentId, FrameworkId, UpdateId};
use shoal_ledger::{Snapshot, SnapshotError, StateHash, Table};

use crate::limits;
use crate::model::{ChangeRow, Context, Dropped, OperationRow, Outcome};
use crate::state::section::{CHANGES, OPERATIONS, VERSION};

/// Keyed by framework and operation id. Every change has an operation; operations from old snapshots may lack a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operations {
    rows: Table<(FrameworkId, Arc<str>), OperationRow>,
    changes: Table<(FrameworkId, Arc<str>), ChangeRow>,
}

impl Deref for Operations {
    type Target = Table<(FrameworkId, Arc<str>), OperationRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Operations {
    pub(super) fn new() -> Operations {
        Operations {
            rows: Table::new(OPERATIONS),
            changes: Table::new(CHANGES),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Operations, SnapshotError> {
        let rows = Table::read_or_empty(OPERATIONS, VERSION, snapshot)?;
        Ok(Operations {
            rows,
            changes: Table::read_or_empty(CHANGES, VERSION, snapshot)?,
        })
    }

    pub(crate) fn changes(&self) -> &Table<(FrameworkId, Arc<str>), ChangeRow> {
        &self.changes
    }

    pub(crate) fn of_framework(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = OperationStatus> {
        let own = framework.clone();
        self.rows
            .range((framework.clone(), Arc::from(""))..)
            .take_while(move |((owner, _), _)| *owner == own)
            .map(|((_, id), row)| row.status(id))
    }

    /// Checks that an operation id can be recorded. The error is the message of the OPERATION_ERROR.
    pub(crate) fn check_id(&self, framework: &FrameworkId, id: &Arc<str>) -> Result<(), String> {
        shoal_api::TaskId::new(id).map_err(|error| format!("Invalid operation ID: {error}"))?;
        let key = (framework.clone(), Arc::clone(id));
        if self.rows.contains(&key) {
            return Err(format!(
                "Operation ID '{id}' is of an operation whose status is not acknowledged"
            ));
        }
        if self.rows.len() >= limits::OPERATIONS {
            return Err(format!(
                "the ledger has {} operations that are not acknowledged",
                limits::OPERATIONS
            ));
        }
        Ok(())
    }

    /// Records a finished operation whose id passed [`Operations::check_id`], and returns its status.
    pub(crate) fn record(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        agent: AgentId,
        id: &Arc<str>,
        change: ChangeRow,
    ) -> OperationStatus {
        let text = format!("{framework} {id} {} {}", context.index, context.position);
        let row = OperationRow {
            agent,
            update: UpdateId(StateHash::of_row(u64::MAX - 1, text.as_bytes()).0),
            finished: context.wall(),
        };
        let status = row.status(id);
        let key = (framework.clone(), Arc::clone(id));
        debug_assert!(!self.rows.contains(&key), "operation {id} is pending");
        self.changes.insert(key.clone(), change);
        self.rows.insert(key, row);
        status
    }

    /// Removes an operation if `update` is its outstanding status.
    pub(crate) fn acknowledge(
        &mut self,
        framework: &FrameworkId,
        id: &Arc<str>,
        update: UpdateId,
    ) -> Outcome {
        let key = (framework.clone(), Arc::clone(id));
        if self.rows.get(&key).map(|row| row.update) != Some(update) {
            return Outcome::Dropped(Dropped::NotOutstanding);
        }
        self.rows.remove(&key);
        self.changes.remove(&key);
        Outcome::Done
    }

    pub(crate) fn remove_framework(&mut self, framework: &FrameworkId) {
        for status in self.of_framework(framework).collect::<Vec<_>>() {
            let key = (framework.clone(), status.operation);
            self.rows.remove(&key);
            self.changes.remove(&key);
        }
    }
}
