//! The framework registry, and the delivery of events to subscribed frameworks.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use shoal_api::call::AgentName;
use shoal_api::constraint::OfferConstraints;
use shoal_api::notice::{Notice, TaskStatus};
use shoal_api::operation::{Operation, OperationState, OperationStatus};
use shoal_api::{AgentId, FrameworkId, FrameworkInfo, Instant, Role, StreamId};
use shoal_ledger::{Snapshot, SnapshotError, Sorted, Table};

use crate::limits;
use crate::model::{
    CompletedFramework, Connection, ConstraintsRow, Context, Effect, FrameworkRow, Operated,
    Refusal, notices,
};
use crate::state::counters::IdCounters;
use crate::state::section::{COMPLETED_FRAMEWORKS, CONSTRAINTS, FRAMEWORKS, VERSION, evict_oldest};

/// Subscribed and disconnected frameworks, and the records of removed ones.
///
/// # Invariants
/// - a row's info has the row's id, and its suppressed roles are among its roles;
/// - no framework is both registered and completed;
/// - only registered frameworks have offer constraints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frameworks {
    rows: Table<FrameworkId, FrameworkRow>,
    completed: Table<FrameworkId, CompletedFramework>,
    constraints: Table<FrameworkId, ConstraintsRow>,
    index: Index,
}

impl Deref for Frameworks {
    type Target = Table<FrameworkId, FrameworkRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Frameworks {
    pub(super) fn new() -> Frameworks {
        Frameworks {
            rows: Table::new(FRAMEWORKS),
            completed: Table::new(COMPLETED_FRAMEWORKS),
            constraints: Table::new(CONSTRAINTS),
            index: Index::default(),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Frameworks, SnapshotError> {
        let rows = Table::read(FRAMEWORKS, VERSION, snapshot)?;
        Ok(Frameworks {
            index: Index::of(&rows),
            rows,
            completed: Table::read(COMPLETED_FRAMEWORKS, VERSION, snapshot)?,
            constraints: Table::read_or_empty(CONSTRAINTS, VERSION, snapshot)?,
        })
    }

    pub(super) fn is_indexed(&self) -> bool {
        self.index == Index::of(&self.rows)
    }

    pub(crate) fn completed(&self) -> &Table<FrameworkId, CompletedFramework> {
        &self.completed
    }

    pub(crate) fn constraints(&self) -> &Table<FrameworkId, ConstraintsRow> {
        &self.constraints
    }

    pub(crate) fn check_stream(
        &self,
        framework: &FrameworkId,
        stream: StreamId,
    ) -> Result<&FrameworkRow, Refusal> {
        let row = self.rows.get(framework).ok_or(Refusal::UnknownFramework)?;
        let (own, _) = row.stream().ok_or(Refusal::NotSubscribed)?;
        if own != stream {
            return Err(Refusal::OtherStream(framework.clone()));
        }
        Ok(row)
    }

    /// Validates the caller: the framework on its current stream, or an operator, which has no stream.
    pub(crate) fn check_caller(
        &self,
        framework: &FrameworkId,
        stream: Option<StreamId>,
    ) -> Result<(), Refusal> {
        match stream {
            Some(stream) => self.check_stream(framework, stream).map(|_| ()),
            None if self.rows.contains(framework) => Ok(()),
            None => Err(Refusal::UnknownFramework),
        }
    }

    pub(crate) fn failover_deadlines(&self) -> impl Iterator<Item = (Instant, &FrameworkId)> {
        self.index.deadlines.iter().map(|((at, id), ())| (*at, id))
    }

    /// Whether any framework has this role or a descendant of it.
    pub(crate) fn is_subscribed(&self, role: &Role) -> bool {
        let below = |own: &Role| own == role || shoal_api::terms::is_below(own, role);
        let mut frameworks = self.rows.iter();
        frameworks.any(|(_, row)| row.info.roles.iter().any(below))
    }

    /// A new id. Skips those that frameworks chose for themselves.
    pub(crate) fn assign_id(
        &self,
        context: &Context<'_>,
        counters: &mut IdCounters,
    ) -> FrameworkId {
        loop {
            let number = counters.take(1, |next| &mut next.framework);
            let text = format!("{}-{number:04}", context.origin);
            let id = FrameworkId::new(&text).expect("an assigned id is well formed");
            let taken = self.rows.contains(&id) || self.completed.contains(&id);
            if !taken {
                return id;
            }
        }
    }

    pub(crate) fn insert(&mut self, id: &FrameworkId, row: FrameworkRow) {
        debug_assert!(row.info.id.as_ref() == Some(id) && !self.completed.contains(id));
        debug_assert!(row.suppressed.is_subset(&row.info.roles));
        if let Some(before) = self.rows.get(id) {
            self.index.remove(id, before);
        }
        self.index.add(id, &row);
        self.rows.insert(id.clone(), row);
    }

    pub(crate) fn set_constraints(
        &mut self,
        framework: &FrameworkId,
        constraints: OfferConstraints,
    ) {
        if constraints.is_empty() {
            self.constraints.remove(framework);
        } else {
            let row = ConstraintsRow { constraints };
            self.constraints.insert(framework.clone(), row);
        }
    }

    /// Adds to a framework's suppressed roles. Empty means all of its roles.
    pub(crate) fn suppress(&mut self, id: &FrameworkId, roles: BTreeSet<Role>) {
        self.rows.update(id, |row| match roles.is_empty() {
            true => row.suppressed = row.info.roles.clone(),
            false => row.suppressed.extend(roles),
        });
    }

    /// Removes from a framework's suppressed roles. Empty means all of them.
    pub(crate) fn revive(&mut self, id: &FrameworkId, roles: &BTreeSet<Role>) {
        let stays = |role: &Role| !roles.is_empty() && !roles.contains(role);
        self.rows.update(id, |row| row.suppressed.retain(stays));
    }

    pub(crate) fn remove(&mut self, id: &FrameworkId) -> Option<FrameworkRow> {
        let row = self.rows.remove(id)?;
        self.index.remove(id, &row);
        self.constraints.remove(id);
        Some(row)
    }

    pub(crate) fn record_completed(&mut self, id: &FrameworkId, row: CompletedFramework) {
        debug_assert!(!self.rows.contains(id), "{id} is still registered");
        self.completed.insert(id.clone(), row);
        let limit = limits::COMPLETED_FRAMEWORKS;
        evict_oldest(&mut self.completed, limit, |row| row.order);
    }

    /// Sends an event on a framework's stream. Does nothing if the framework is unknown or disconnected.
    pub(crate) fn notify(
        &self,
        id: &FrameworkId,
        effects: &mut Vec<Effect>,
        notice: impl FnOnce(&FrameworkInfo) -> Notice,
    ) {
        if let Some(row) = self.rows.get(id)
            && let Some((stream, holder)) = row.stream()
        {
            effects.push(Effect::Notice {
                framework: id.clone(),
                stream,
                holder,
                notice: Box::new(notice(&row.info)),
            });
        }
    }

    /// Sends a status that the master generated, in a state that the framework understands.
    pub(crate) fn send_status(
        &self,
        id: &FrameworkId,
        status: TaskStatus,
        effects: &mut Vec<Effect>,
    ) {
        self.notify(id, effects, |info| {
            Notice::Update(notices::seen_by(info, status))
        });
    }

    /// Sends every framework a FAILURE event for the agent.
    pub(crate) fn notify_agent_lost(&self, agent: AgentId, effects: &mut Vec<Effect>) {
        for (framework, _) in self.rows.iter() {
            self.notify(framework, effects, |_| Notice::Failure { agent });
        }
    }

    /// Emits a failed operation, and notifies the framework if the operation has an id.
    pub(crate) fn operation_failed(
        &self,
        framework: &FrameworkId,
        operation: &Operation,
        agent: Option<AgentId>,
        why: String,
        effects: &mut Vec<Effect>,
    ) {
        let why: Arc<str> = Arc::from(why);
        effects.push(Effect::Operated(Operated {
            framework: Some(framework.clone()),
            agent,
            kind: operation.kind(),
            id: operation.id.clone(),
            refused: Some(Arc::clone(&why)),
        }));
        let Some(id) = &operation.id else {
            return;
        };
        let status = OperationStatus {
            operation: Arc::clone(id),
            state: OperationState::Error,
            message: why,
            agent: agent.map(AgentName::Id),
            update: None,
        };
        self.notify(framework, effects, |_| Notice::Operation(status));
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Index {
    /// The failover deadlines of disconnected frameworks.
    deadlines: Sorted<(Instant, FrameworkId), ()>,
}

impl Index {
    fn of(rows: &Table<FrameworkId, FrameworkRow>) -> Index {
        let mut index = Index::default();
        rows.iter().for_each(|(id, row)| index.add(id, row));
        index
    }

    fn add(&mut self, id: &FrameworkId, row: &FrameworkRow) {
        if let Connection::Disconnected { deadline, .. } = row.connection {
            self.deadlines.insert((deadline, id.clone()), ());
        }
    }

    fn remove(&mut self, id: &FrameworkId, row: &FrameworkRow) {
        if let Connection::Disconnected { deadline, .. } = row.connection {
            self.deadlines.remove(&(deadline, id.clone()));
        }
    }
}
