//! Decides whether a caller may see an object of the ledger: a framework, a task, a run or an
//! event.
//!
//! If an object no longer exists, its owner is unknown, so only callers that see everything may see
//! it.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use shoal_api::job::JobName;
use shoal_api::task::Assignment;
use shoal_api::{FrameworkId, RunId, ServiceId, TaskId};
use shoal_auth::authorize::{List, Sight};
use shoal_auth::prefix::Prefix;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::{DeploymentEvent, DeploymentRow, GroupChange, GroupWanted};
use shoal_master::{EventKind, OfServices, State};

/// The ledger at one moment, as one caller sees it.
#[derive(Debug)]
pub struct Seen<'a> {
    state: &'a State,
    sight: &'a Sight,
    /// The newest ended task of each name. It is built only when a task has no row.
    ended: OnceLock<BTreeMap<(&'a FrameworkId, &'a str), &'a Assignment>>,
}

impl<'a> Seen<'a> {
    /// Combines a state with a caller's visibility filter.
    pub fn new(state: &'a State, sight: &'a Sight) -> Seen<'a> {
        Seen {
            state,
            sight,
            ended: OnceLock::new(),
        }
    }

    /// Whether it sees a framework, which may have been removed.
    pub fn framework(&self, id: &FrameworkId) -> bool {
        if !self.sight.is_limited() {
            return true;
        }
        let offers = &self.state.offers;
        if let Some(row) = offers.framework(id) {
            return self.sight.framework(&row.info);
        }
        let mut removed = offers.completed_frameworks();
        let row = removed.find(|(ended, _)| *ended == id);
        row.is_some_and(|(_, row)| self.sight.framework(&row.info))
    }

    /// Whether it sees a task.
    pub fn task(&self, framework: &FrameworkId, task: &str) -> bool {
        if !self.sight.is_limited() {
            return true;
        }
        if let Some(prefix) = self.sight.prefix() {
            return prefix.covers_task(framework.as_str(), task);
        }
        match self.assignment(framework, task) {
            Some(found) => self.assigned(found),
            None => {
                self.sight.sees_all(List::ViewFrameworks) && self.sight.sees_all(List::ViewTasks)
            }
        }
    }

    /// Whether it sees the task of this assignment.
    pub fn assigned(&self, task: &Assignment) -> bool {
        self.sight.sees(List::ViewFrameworks, &task.framework_user) && self.sight.task(task)
    }

    /// Whether it sees a run.
    pub fn run(&self, run: RunId) -> bool {
        if !self.sight.is_limited() {
            return true;
        }
        let run = self.state.runs.run(run);
        let user = run.and_then(|row| row.spec.user.as_deref());
        let name = run.map_or("", |row| &row.spec.name);
        self.sight.built_in(user) && self.sight.covers_name(name)
    }

    /// Whether it sees all services that a deployment changes.
    fn deployment(&self, story: &DeploymentEvent) -> bool {
        let mut services = story.steps.iter().flatten().map(|action| &action.service);
        let mut changed = story.before.iter().map(|(id, _)| id.as_str());
        let is_anonymous = story.steps.is_empty() && story.before.is_empty();
        services.all(|service| self.service(service))
            && changed.all(|path| self.sight.covers(path))
            && !(is_anonymous && self.sight.prefix().is_some())
    }

    /// Whether its prefix, if it has one, covers all services and groups that a deployment changes.
    pub fn covers(&self, row: &DeploymentRow) -> bool {
        let prefix = self.sight.prefix();
        prefix.is_none_or(|prefix| covers_deployment(prefix, row))
    }

    /// Whether it sees everything that a stored deployment changes.
    pub fn deployment_row(&self, row: &DeploymentRow) -> bool {
        let mut actions = row.steps.iter().flatten();
        actions.all(|action| self.service(&action.service)) && self.covers(row)
    }

    /// Whether it sees a service.
    pub fn service(&self, id: &ServiceId) -> bool {
        if !self.sight.is_limited() {
            return true;
        }
        match self.state.services.service(id) {
            Some(row) => self.sight.service(id, &row.spec),
            None => {
                self.sight.covers(id.as_str())
                    && self.sight.sees_all(List::ViewFrameworks)
                    && self.sight.sees_all(List::ViewTasks)
            }
        }
    }

    /// Whether it may receive an event.
    pub fn event(&self, what: &EventKind) -> bool {
        if !self.sight.is_limited() {
            return true;
        }
        if let EventKind::RunCreated { run, .. } | EventKind::RunKillOrdered { run } = what {
            return self.run(*run);
        }
        match what.of_services() {
            Some(OfServices::Deployment(story)) => return self.deployment(story),
            Some(OfServices::Instance(news)) => return self.service(&news.service),
            None => {}
        }
        match (what.framework(), what.task()) {
            (Some(framework), Some(task)) => self.task(framework, task),
            (_, _) if self.sight.prefix().is_some() => false,
            (Some(framework), None) => self.framework(framework),
            (None, _) => true,
        }
    }

    /// The assignment of the newest task with this name.
    pub fn assignment(&self, framework: &FrameworkId, task: &str) -> Option<&'a Assignment> {
        let offers = &self.state.offers;
        let id = TaskId::new(task).ok()?;
        if let Some(live) = offers.find_task(framework, &id) {
            return Some(&*live.row.assignment);
        }
        let ended = self.ended.get_or_init(|| {
            let all = offers.completed_tasks().map(|ended| &*ended.assignment);
            let named = all.map(|task| ((&task.key.framework, task.key.task.as_str()), task));
            named.collect()
        });
        ended.get(&(framework, task)).copied()
    }
}

/// Whether a caller sees a job.
pub fn sees(sight: &Sight, name: &JobName, row: &JobRow) -> bool {
    sight.built_in(row.spec.task.user.as_deref()) && sight.covers_name(name.as_str())
}

/// Whether a prefix covers all services and groups that a deployment changes, and that its rollback would change.
pub fn covers_deployment(prefix: &Prefix, row: &DeploymentRow) -> bool {
    let services = row.before.iter().map(|(id, _)| id);
    let acted_on = row.steps.iter().flatten().map(|action| &action.service);
    // A deployment creates the missing groups above a service, and its rollback removes them if they are empty.
    let is_above = |one: &&GroupChange| {
        one.wanted == GroupWanted::Nothing && prefix.is_below(one.group.as_str())
    };
    let groups = row.groups.iter().filter(|one| !is_above(one));
    let mut all = services.chain(acted_on).chain(groups.map(|one| &one.group));
    all.all(|id| prefix.covers(id.as_str()))
}
