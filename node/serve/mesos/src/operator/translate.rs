//! Translates ledger events to the events of the Mesos operator stream.
//!
//! A ledger event only names its object. The details are read from the current ledger, which may be
//! newer than the event.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, Capability, ContainerId, FrameworkId, FrameworkInfo, Reason, Source, TaskKey,
    TaskState,
};
use shoal_auth::authorize::{List, Sight};
use shoal_master::{Event, EventKind, Reported, State};
use shoal_mesos::listing::StatusEntry;
use shoal_mesos::operator::events;
use shoal_mesos::operator::show::{self, Whose};
use shoal_mesos::proto::v1::master::Event as Told;
use shoal_offers::{CompletedTask, TaskRef};
use shoal_serve_core::moment::Moment;

/// The current ledger, for one batch of events.
pub struct Rows<'a> {
    state: &'a State,
    moment: Moment<'a>,
    /// The newest completed task for each key. It is built only when a task no longer has a row.
    completed: OnceCell<BTreeMap<&'a TaskKey, &'a CompletedTask>>,
}

impl<'a> Rows<'a> {
    /// Wraps a state for a client with this visibility filter.
    pub fn new(state: &'a State, sight: &'a Sight) -> Rows<'a> {
        Rows {
            state,
            moment: Moment::of_work(state, sight),
            completed: OnceCell::new(),
        }
    }

    /// The event for a launched task, unless the task has already been pruned.
    fn added(&self, task: &TaskKey, sight: &Sight) -> Option<Told> {
        if let Some(row) = self.state.offers.task(task) {
            let key = &row.assignment.key;
            let entry = self.moment.task(&TaskRef { key, row });
            let is_seen = self.is_seen(&row.assignment, sight);
            return is_seen.then(|| events::task_added(&entry));
        }
        let ended = self.ended(task)?;
        let is_seen = self.is_seen(&ended.assignment, sight);
        is_seen.then(|| events::task_added(&self.moment.completed(ended)))
    }

    /// Whether a client may see a task. The owner of a pruned task is unknown.
    fn shows(&self, task: &TaskKey, sight: &Sight) -> bool {
        if let Some(row) = self.state.offers.task(task) {
            return self.is_seen(&row.assignment, sight);
        }
        let ended = self.ended(task);
        ended.is_some_and(|ended| self.is_seen(&ended.assignment, sight))
    }

    /// The assignment of a task.
    fn assignment(&self, task: &TaskKey) -> Option<&'a Assignment> {
        let live = self.state.offers.task(task).map(|row| &*row.assignment);
        live.or_else(|| self.ended(task).map(|ended| &*ended.assignment))
    }

    fn is_seen(&self, task: &Assignment, sight: &Sight) -> bool {
        sight.sees(List::ViewFrameworks, &task.framework_user) && sight.task(task)
    }

    fn ended(&self, task: &TaskKey) -> Option<&'a CompletedTask> {
        let completed = self.completed.get_or_init(|| {
            let all = self.state.offers.completed_tasks();
            all.map(|task| (&task.assignment.key, task)).collect()
        });
        completed.get(task).copied()
    }
}

/// The ids that identify a task in its status updates.
fn whose<'a>(task: &'a TaskKey, agent: AgentId, known: Option<&Assignment>) -> Whose<'a> {
    Whose {
        task: &task.task,
        agent,
        container: known.map_or_else(
            || ContainerId::of(agent, task.launch),
            Assignment::container,
        ),
        within: known.and_then(Assignment::within),
    }
}

/// Tracks the objects that have been announced to one client.
#[derive(Debug, Default)]
pub struct Translator {
    sight: Sight,
    agents: BTreeSet<AgentId>,
    addresses: BTreeMap<AgentId, IpAddr>,
    frameworks: BTreeMap<FrameworkId, Arc<FrameworkInfo>>,
}

impl Translator {
    /// Creates a translator for a client that has received the visible part of this state.
    pub fn new(state: &State, sight: Sight) -> Translator {
        let mut translator = Translator {
            sight,
            ..Translator::default()
        };
        for (id, row) in state.offers.agents() {
            if !row.is_unreachable() {
                translator.agents.insert(id);
            }
            translator.locate(state, id);
        }
        for (id, row) in state.offers.frameworks() {
            let info = Arc::clone(row.info.content());
            if !translator.sight.framework(&info) {
                continue;
            }
            translator.frameworks.insert(id.clone(), info);
        }
        translator
    }

    /// The client's visibility filter.
    pub fn sight(&self) -> &Sight {
        &self.sight
    }

    /// Whether translating an event needs the ledger's rows.
    pub fn needs_rows(&self, event: &Event) -> bool {
        match &event.what {
            EventKind::TaskLaunched { .. }
            | EventKind::AgentConnected { .. }
            | EventKind::FrameworkSubscribed { .. }
            | EventKind::FrameworkUpdated { .. }
            | EventKind::FrameworkDisconnected { .. }
            | EventKind::MasterRestarted { .. } => true,
            // The task's user and executor are in its row.
            EventKind::TaskStatus { .. } => true,
            EventKind::AgentUnreachable { .. }
            | EventKind::AgentRoom { .. }
            | EventKind::AgentRemoved { .. }
            | EventKind::AgentGone { .. }
            | EventKind::AgentOrdered { .. }
            | EventKind::FrameworkRemoved { .. }
            | EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::AgentDisconnected { .. }
            | EventKind::FrameworkSuppressed { .. }
            | EventKind::FrameworkRevived { .. }
            | EventKind::OfferMade(_)
            | EventKind::OffersAccepted { .. }
            | EventKind::OffersDeclined { .. }
            | EventKind::OfferRescinded { .. }
            | EventKind::TaskRefused { .. }
            | EventKind::TaskAcknowledged { .. }
            | EventKind::TaskKillOrdered { .. }
            | EventKind::RunCreated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_)
            | EventKind::Instance(_)
            | EventKind::Operation(_) => false,
        }
    }

    /// Reports the frameworks that a master's restart has disconnected. The ledger has no event for
    /// each of them.
    fn cut_off(&mut self, rows: &Rows<'_>, told: &mut Vec<Told>) {
        let all = rows.state.offers.frameworks();
        for (id, _) in all.filter(|(_, row)| row.stream().is_none()) {
            told.extend(self.framework(id, rows));
        }
    }

    /// Translates an event for the client. `rows` is present if the event needs it.
    pub fn tell(&mut self, event: &Event, rows: Option<&Rows<'_>>, told: &mut Vec<Told>) {
        match &event.what {
            EventKind::TaskLaunched { task, .. } => {
                told.extend(rows.and_then(|rows| rows.added(task, &self.sight)));
            }
            EventKind::AgentConnected { agent, .. } => {
                told.extend(rows.and_then(|rows| self.agent(*agent, rows)));
            }
            EventKind::FrameworkSubscribed { framework, .. }
            | EventKind::FrameworkUpdated { framework }
            | EventKind::FrameworkDisconnected { framework, .. } => {
                told.extend(rows.and_then(|rows| self.framework(framework, rows)));
            }
            EventKind::MasterRestarted { .. } => {
                rows.into_iter().for_each(|rows| self.cut_off(rows, told));
            }
            // As in Mesos, an unreachable agent is not removed. For an agent that is marked gone,
            // Mesos reports only its tasks.
            EventKind::AgentUnreachable { agent } | EventKind::AgentGone { agent } => {
                self.agents.remove(agent);
            }
            EventKind::AgentRemoved { agent, .. } => {
                self.agents.remove(agent);
                self.addresses.remove(agent);
                told.push(events::agent_removed(*agent));
            }
            EventKind::FrameworkRemoved { framework, .. } => {
                if let Some(info) = self.frameworks.remove(framework) {
                    told.push(events::framework_removed(framework, &info));
                }
            }
            EventKind::TaskStatus { state, .. } if *state == TaskState::Staging => {}
            EventKind::TaskStatus { task, .. } if !self.sees(task, rows) => {}
            EventKind::TaskStatus {
                task,
                agent,
                state,
                report,
            } => {
                let known = rows.and_then(|rows| rows.assignment(task));
                let whose = whose(task, *agent, known);
                told.push(self.updated(event, task, &whose, *state, report.as_deref()));
            }
            EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::AgentDisconnected { .. }
            | EventKind::AgentRoom { .. }
            | EventKind::AgentOrdered { .. }
            | EventKind::FrameworkSuppressed { .. }
            | EventKind::FrameworkRevived { .. }
            | EventKind::OfferMade(_)
            | EventKind::OffersAccepted { .. }
            | EventKind::OffersDeclined { .. }
            | EventKind::OfferRescinded { .. }
            | EventKind::TaskRefused { .. }
            | EventKind::TaskAcknowledged { .. }
            | EventKind::TaskKillOrdered { .. }
            | EventKind::RunCreated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_)
            | EventKind::Instance(_)
            | EventKind::Operation(_) => {}
        }
    }

    fn sees(&self, task: &TaskKey, rows: Option<&Rows<'_>>) -> bool {
        !self.sight.is_limited() || rows.is_some_and(|rows| rows.shows(task, &self.sight))
    }

    /// The event for an agent that opened a session. The agent is either new to this client or
    /// reconnected.
    fn agent(&mut self, id: AgentId, rows: &Rows<'_>) -> Option<Told> {
        self.locate(rows.state, id);
        let row = rows.state.offers.agent(id)?;
        let entry = || events::agent_added(&rows.moment.agent(id, row));
        self.agents.insert(id).then(entry)
    }

    fn locate(&mut self, state: &State, agent: AgentId) {
        let row = state.offers.agent(agent);
        if let Some(ip) = row.and_then(|row| row.info.http.ip()) {
            self.addresses.insert(agent, ip);
        }
    }

    /// The event for a framework that subscribed or lost its stream. If it has been removed since,
    /// a later event reports that.
    fn framework(&mut self, id: &FrameworkId, rows: &Rows<'_>) -> Option<Told> {
        let row = rows.state.offers.framework(id)?;
        let info = Arc::clone(row.info.content());
        if !self.sight.framework(&info) {
            return None;
        }
        let known = self.frameworks.insert(id.clone(), info).is_some();
        let entry = rows.moment.framework(row.info.id.as_ref()?, row);
        Some(match known {
            true => events::framework_updated(&entry),
            false => events::framework_added(&entry),
        })
    }

    fn updated(
        &self,
        event: &Event,
        task: &TaskKey,
        whose: &Whose<'_>,
        state: TaskState,
        report: Option<&Reported>,
    ) -> Told {
        let framework = self.frameworks.get(&task.framework);
        let aware = framework.is_none_or(|info| info.can(Capability::PartitionAware));
        let gone = state == TaskState::GoneByOperator;
        let state = state.seen_by(aware);
        let entry = match report {
            Some(report) => StatusEntry {
                state,
                source: report.source.clone(),
                reason: report.reason,
                message: &report.message,
                timestamp: report.timestamp,
                update: (report.source != Source::Master).then_some(report.update),
                exit: report.exit,
            },
            None if gone => StatusEntry {
                state,
                source: Source::Master,
                reason: Some(Reason::AgentRemovedByOperator),
                message: "Agent has been marked gone",
                timestamp: event.wall.unwrap_or_default(),
                update: None,
                exit: None,
            },
            // A master inferred this status because the agent was unresponsive.
            None => StatusEntry {
                state,
                source: Source::Master,
                reason: Some(Reason::AgentRemoved),
                message: "Agent is unreachable",
                timestamp: event.wall.unwrap_or_default(),
                update: None,
                exit: None,
            },
        };
        let address = self.addresses.get(&whose.agent).copied();
        let status = show::status(&entry, whose, address);
        events::task_updated(&task.framework, status, state)
    }
}
