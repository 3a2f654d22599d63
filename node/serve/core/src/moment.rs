//! A point-in-time view of the ledger for the Mesos listings.
//!
//! The view is cheap to create, because it shares its structure with the state machine's state. It
//! filters out what the caller may not see, so the listings need no checks of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use shoal_api::maintenance::InverseOffer;
use shoal_api::offer::Offer;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, AgentInfo, Capability, FrameworkId, FrameworkInfo, Quota, Role, Unavailability, Weight,
};
use shoal_auth::authorize::{List, Sight};
use shoal_master::State;
use shoal_mesos::listing::{
    AgentEntry, Allocations, DrainEntry, Entries, FrameworkEntry, OperationEntry, Presence, Source,
    StatusEntry, TaskEntry, Tasks,
};
use shoal_offers::{AgentRow, CompletedTask, DrainState, FrameworkRow, Offers, Report, TaskRef};

/// A point-in-time view of the ledger.
pub struct Moment<'a> {
    offers: &'a Offers,
    /// The completed tasks, by framework.
    completed: BTreeMap<&'a FrameworkId, Vec<&'a CompletedTask>>,
    shown: Shown<'a>,
    scheme: &'static str,
}

/// What the view hides from the caller.
#[derive(Clone, Copy, Debug)]
enum Shown<'a> {
    /// Nothing.
    All,
    /// The frameworks and tasks that the caller may not see.
    Work(&'a Sight),
    /// The roles that the caller may not see. All work in the visible roles is counted.
    Roles(&'a Sight),
    /// The quotas that the caller may not see.
    Quotas(&'a Sight),
}

impl std::fmt::Debug for Moment<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Moment")
    }
}

impl<'a> Moment<'a> {
    /// A view that filters frameworks and tasks by `sight`. It indexes the completed tasks once.
    pub fn new(state: &'a State, sight: &'a Sight) -> Moment<'a> {
        let mut completed: BTreeMap<&FrameworkId, Vec<&CompletedTask>> = BTreeMap::new();
        for task in state.offers.completed_tasks() {
            let framework = &task.assignment.key.framework;
            completed.entry(framework).or_default().push(task);
        }
        Moment {
            offers: &state.offers,
            completed,
            shown: Shown::Work(sight),
            scheme: "http",
        }
    }

    /// A view for looking up single rows. It omits completed tasks.
    pub fn of_rows(state: &'a State) -> Moment<'a> {
        Moment {
            offers: &state.offers,
            completed: BTreeMap::new(),
            shown: Shown::All,
            scheme: "http",
        }
    }

    /// Sets the scheme of the URLs in offers.
    #[must_use]
    pub fn with_scheme(self, scheme: &'static str) -> Moment<'a> {
        Moment { scheme, ..self }
    }

    /// A view for looking up single rows, filtered by `sight`.
    pub fn of_work(state: &'a State, sight: &'a Sight) -> Moment<'a> {
        Moment {
            shown: Shown::Work(sight),
            ..Moment::of_rows(state)
        }
    }

    /// A view that filters roles by `sight`.
    pub fn of_roles(state: &'a State, sight: &'a Sight) -> Moment<'a> {
        Moment {
            shown: Shown::Roles(sight),
            ..Moment::of_rows(state)
        }
    }

    /// A view that filters quotas by `sight`.
    pub fn of_quotas(state: &'a State, sight: &'a Sight) -> Moment<'a> {
        Moment {
            shown: Shown::Quotas(sight),
            ..Moment::of_rows(state)
        }
    }

    /// The roles in an agent's resources that the caller may not see.
    fn hidden(&self, row: &AgentRow, allocations: [&Allocations; 2]) -> BTreeSet<Role> {
        let Shown::Work(sight) = self.shown else {
            return BTreeSet::new();
        };
        if !sight.is_limited() {
            return BTreeSet::new();
        }
        let terms = row.info.resources.iter().filter_map(|r| r.terms.as_ref());
        let reserved = terms.filter_map(|terms| terms.role());
        let allocated = allocations.into_iter().flat_map(Allocations::iter);
        let all = reserved.chain(allocated.map(|(role, _)| role));
        all.filter(|role| !sight.role(role)).cloned().collect()
    }

    fn shows_framework(&self, info: &FrameworkInfo) -> bool {
        match self.shown {
            Shown::Work(sight) => sight.framework(info),
            Shown::All | Shown::Roles(_) | Shown::Quotas(_) => true,
        }
    }

    fn shows_task(&self, task: &Assignment) -> bool {
        match self.shown {
            Shown::Work(sight) => sight.task(task),
            Shown::All | Shown::Roles(_) | Shown::Quotas(_) => true,
        }
    }

    fn hides_values(&self) -> bool {
        match self.shown {
            Shown::Work(sight) | Shown::Roles(sight) | Shown::Quotas(sight) => sight.hides_values(),
            Shown::All => false,
        }
    }

    fn address(&self, agent: AgentId) -> Option<IpAddr> {
        self.offers.agent(agent)?.info.http.ip()
    }

    /// Whether a framework is partition-aware. A removed framework counts as aware.
    fn aware(&self, framework: &FrameworkId) -> bool {
        let row = self.offers.framework(framework);
        row.is_none_or(|row| row.info.can(Capability::PartitionAware))
    }

    /// The listing entry of a task.
    pub fn task(&self, task: &TaskRef<'a>) -> TaskEntry<'a> {
        let aware = self.aware(&task.key.framework);
        // The pin of a lane has no process, so service discovery must not take it for a running task.
        let is_slots = task.key.framework.as_str() == shoal_api::site::PINS_FRAMEWORK
            && !task.row.assignment.spec.is_standby();
        let mut state = task.row.state_seen();
        if is_slots && state == shoal_api::TaskState::Running {
            state = shoal_api::TaskState::Starting;
        }
        TaskEntry {
            framework: &task.key.framework,
            spec: &task.row.assignment.spec,
            agent: task.row.assignment.agent,
            address: self.address(task.row.assignment.agent),
            container: task.row.assignment.container(),
            role: &task.row.assignment.role,
            state: state.seen_by(aware),
            statuses: statuses(&task.row.statuses, aware),
            launched: task.row.launched,
            hides_values: self.hides_values(),
        }
    }

    /// The listing entry of a completed task.
    pub fn completed(&self, task: &'a CompletedTask) -> TaskEntry<'a> {
        let aware = self.aware(&task.assignment.key.framework);
        TaskEntry {
            framework: &task.assignment.key.framework,
            spec: &task.assignment.spec,
            agent: task.assignment.agent,
            address: self.address(task.assignment.agent),
            container: task.assignment.container(),
            role: &task.assignment.role,
            state: task.state.seen_by(aware),
            statuses: statuses(&task.statuses, aware),
            launched: task.ended,
            hides_values: self.hides_values(),
        }
    }

    /// The listing entry of an agent.
    pub fn agent(&self, id: AgentId, row: &'a AgentRow) -> AgentEntry<'a> {
        let (mut used, mut offered) = (Allocations::default(), Allocations::default());
        for task in self.offers.held_on(id).filter(|t| t.row.holds()) {
            let assignment = &task.row.assignment;
            used.add(&assignment.role, &assignment.spec.resources);
        }
        for row in self.offers.offers_on(id) {
            offered.add(&row.offer.role, &row.offer.resources);
        }
        let (presence, since) = match row.presence {
            shoal_offers::Presence::Connected { since, .. }
            | shoal_offers::Presence::Full { since, .. }
            | shoal_offers::Presence::ReadOnly { since, .. }
            | shoal_offers::Presence::ShuttingDown { since, .. } => {
                (Presence::Connected, Some(since))
            }
            shoal_offers::Presence::Disconnected { .. } => (Presence::Disconnected, None),
            shoal_offers::Presence::Unreachable { .. } => (Presence::Unreachable, None),
        };
        let drain = self.offers.orders(id).and_then(|orders| orders.drain);
        AgentEntry {
            hidden: self.hidden(row, [&used, &offered]),
            deactivated: self.offers.orders(id).is_some(),
            drain: drain.map(|drain| DrainEntry {
                is_over: self.offers.drain_state(id) == Some(DrainState::Drained),
                grace: drain.grace,
                mark_gone: drain.mark_gone,
                since: drain.since,
            }),
            id,
            info: &row.info,
            presence,
            registered: row.registered,
            reregistered: since.filter(|since| *since != row.registered),
            used,
            offered,
        }
    }

    /// The listing entry of a framework.
    pub fn framework(&self, id: &'a FrameworkId, row: &'a FrameworkRow) -> FrameworkEntry<'a> {
        let (mut used, mut offered) = (Allocations::default(), Allocations::default());
        for task in self.offers.held_by(id).filter(|task| task.row.holds()) {
            let assignment = &task.row.assignment;
            used.add(&assignment.role, &assignment.spec.resources);
        }
        for row in self.offers.offers_of(id) {
            offered.add(&row.offer.role, &row.offer.resources);
        }
        FrameworkEntry {
            id,
            info: &row.info,
            constraints: self.offers.constraints_of(id),
            connected: row.stream().is_some(),
            registered: row.registered,
            reregistered: (row.subscribed != row.registered).then_some(row.subscribed),
            unregistered: None,
            used,
            offered,
        }
    }
}

/// Operations whose status is not acknowledged, in roles that the caller sees.
pub fn operations<'a>(
    state: &'a State,
    sight: &'a Sight,
) -> impl Iterator<Item = OperationEntry<'a>> {
    let rows = state.offers.operations();
    let seen = rows.filter(|(.., change)| change.is_none_or(|row| sight.role(&row.role)));
    seen.map(|(framework, id, row, change)| OperationEntry {
        framework,
        id,
        agent: row.agent,
        update: row.update,
        change: change.map(|row| (&row.role, &row.change)),
    })
}

fn statuses(reports: &[Report], aware: bool) -> Vec<StatusEntry<'_>> {
    reports.iter().map(|report| status(report, aware)).collect()
}

/// A status update of a task, in the states that its framework understands.
pub fn status(report: &Report, aware: bool) -> StatusEntry<'_> {
    StatusEntry {
        state: report.state.seen_by(aware),
        source: report.source.clone(),
        reason: report.reason,
        message: &report.message,
        timestamp: report.timestamp,
        // Updates that the master generates also have an id, but Mesos shows none for those.
        update: (report.source != shoal_api::Source::Master).then_some(report.id),
        exit: report.exit,
    }
}

impl Source for Moment<'_> {
    fn scheme(&self) -> &'static str {
        self.scheme
    }

    fn agents(&self) -> Entries<'_, AgentEntry<'_>> {
        Box::new(self.offers.agents().map(|(id, row)| self.agent(id, row)))
    }

    fn agent_counts(&self) -> [u64; 3] {
        let mut counts = [0; 3];
        for (id, row) in self.offers.agents() {
            let at = match (row.is_connected(), row.is_unreachable()) {
                (true, _) if self.offers.orders(id).is_none() => 0,
                (_, false) => 1,
                (_, true) => 2,
            };
            counts[at] += 1;
        }
        counts
    }

    fn agent_info(&self, agent: AgentId) -> Option<&AgentInfo> {
        let row = self.offers.agent(agent)?;
        Some(&row.info)
    }

    fn frameworks(&self) -> Entries<'_, FrameworkEntry<'_>> {
        let rows = self.offers.frameworks();
        let shown = rows.filter(|(_, row)| self.shows_framework(&row.info));
        Box::new(shown.map(|(id, row)| self.framework(id, row)))
    }

    fn completed_frameworks(&self) -> Entries<'_, FrameworkEntry<'_>> {
        let rows = self.offers.completed_frameworks();
        let shown = rows.filter(|(_, row)| self.shows_framework(&row.info));
        Box::new(shown.map(|(id, row)| FrameworkEntry {
            id,
            info: &row.info,
            constraints: &[],
            connected: false,
            registered: row.registered,
            reregistered: None,
            unregistered: Some(row.ended),
            used: Allocations::default(),
            offered: Allocations::default(),
        }))
    }

    fn tasks<'a>(&'a self, framework: &'a FrameworkId, tasks: Tasks) -> Entries<'a, TaskEntry<'a>> {
        let of = |lost: bool| {
            self.offers
                .tasks_of_framework(framework)
                .filter(move |task| task.row.unreachable_since.is_some() == lost)
                .filter(|task| self.shows_task(&task.row.assignment))
                .map(|task| self.task(&task))
        };
        match tasks {
            Tasks::Live => Box::new(of(false)),
            Tasks::Unreachable => Box::new(of(true)),
            Tasks::Completed => {
                let ended = self.completed.get(framework).into_iter().flatten();
                let shown = ended.filter(|task| self.shows_task(&task.assignment));
                Box::new(shown.map(|task| self.completed(task)))
            }
        }
    }

    fn executors<'a>(&'a self, framework: &'a FrameworkId) -> Entries<'a, TaskEntry<'a>> {
        let held = self.offers.held_by(framework);
        let all = held.filter(|held| !held.is_task() && self.shows_task(&held.row.assignment));
        Box::new(all.map(|executor| self.task(&executor)))
    }

    fn quotas(&self) -> Entries<'_, (&Role, &Quota)> {
        let shown = |role: &Role| match self.shown {
            Shown::Quotas(sight) | Shown::Work(sight) => sight.sees(List::GetQuotas, role.as_str()),
            Shown::All | Shown::Roles(_) => true,
        };
        Box::new(self.offers.quotas().filter(move |(role, _)| shown(role)))
    }

    fn weights(&self) -> Entries<'_, (&Role, Weight)> {
        let weights = self.offers.weights();
        Box::new(weights.filter(|(role, _)| self.shows_role(role)))
    }

    fn shows_role(&self, role: &Role) -> bool {
        match self.shown {
            Shown::Roles(sight) | Shown::Work(sight) => sight.role(role),
            Shown::All | Shown::Quotas(_) => true,
        }
    }

    fn offers<'a>(&'a self, framework: &'a FrameworkId) -> Entries<'a, &'a Offer> {
        let rows = self.offers.offers_of(framework);
        Box::new(rows.map(|row| &row.offer))
    }

    fn unavailability(&self, agent: AgentId) -> Option<Unavailability> {
        self.offers.unavailability(agent)
    }

    fn inverse_offers<'a>(&'a self, framework: &'a FrameworkId) -> Entries<'a, InverseOffer> {
        let rows = self.offers.inverse_offers();
        let own = rows.filter(move |(_, to, _)| *to == framework);
        Box::new(own.filter_map(|(agent, framework, row)| {
            Some(InverseOffer {
                id: row.out?,
                framework: framework.clone(),
                agent,
                http: self.offers.agent(agent)?.info.http.clone(),
                unavailability: self.offers.unavailability(agent)?,
            })
        }))
    }
}
