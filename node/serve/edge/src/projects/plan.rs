//! What all project operations share: the project's members, the order of its stages, and the first commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use shoal_api::{Feature, ServiceId};
use shoal_auth::authorize::{Caller, Denied};
use shoal_builtin::ServicesCommand;
use shoal_builtin::limits::DEPLOYMENTS;
use shoal_builtin::services::{Others, ServiceChange, ServiceRow, Wanted};
use shoal_consequences::Consents;
use shoal_controllers::limits::RUNNING_OPERATIONS;
use shoal_controllers::projects::record::{Change, Operation, Stage};
use shoal_controllers::projects::{Obstacle, order, start};
use shoal_controllers::rollouts::record::Rollout;
use shoal_http::reply::{self, ErrorCode, Reply};
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{Refused, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::changes::{self, LOCKED_HINT};
use shoal_serve_core::review::Review;
use shoal_serve_core::state::Api;
use shoal_serve_core::{authorization, publishing};
use shoal_serve_native::v1::apply::{Planner, Refusal};
use shoal_spec::operations::{Action, Kind, State, Verb, contains};
use shoal_spec::read::{self, MultiSite};
use shoal_spec::site_rollouts::AppliedSites;
use shoal_v1::warning::{Code, Warning};

use super::stop::Removal;
use crate::rollouts::permit::{Permit, sees};

/// One request about a project, and the ledger on which it is planned.
pub(super) struct Project {
    pub api: Arc<Api>,
    pub caller: Caller,
    pub master: Mailbox,
    pub view: View,
    pub planner: Planner,
    /// Its absolute path.
    pub path: String,
    pub timeout: Duration,
    verb: Verb,
    review: Review,
}

/// The authorized stages of an operation.
#[derive(Default)]
pub(super) struct Draft {
    pub stages: Vec<Stage>,
    pub findings: Vec<Warning>,
    /// What the request's own options consent to.
    pub consents: Consents,
}

/// An operation whose first stage has started on a copy of the ledger.
pub(super) struct Plan {
    pub operation: Operation,
    /// Whether `steps` store the operation, because the leader has work left.
    pub is_stored: bool,
    /// What to commit.
    pub steps: Vec<Step>,
    pub sites: BTreeMap<String, AppliedSites>,
    pub findings: Vec<Warning>,
}

pub(super) fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error, "", hint))
}

pub(super) fn allowed(asked: Result<(), Denied>) -> Result<(), Box<Reply>> {
    asked.map_err(|denied| Box::new(reply::forbidden(&denied)))
}

pub(super) fn others(force: bool) -> Others {
    if force {
        Others::Cancel
    } else {
        Others::Respect
    }
}

impl Project {
    pub fn new(
        api: &Arc<Api>,
        caller: &Caller,
        master: &Mailbox,
        view: View,
        (verb, name): (Verb, &str),
        (timeout, review): (Duration, Review),
    ) -> Result<Project, Box<Reply>> {
        let path = shoal_marathon::resolve("", name)
            .map_err(|_| unknown(name))?
            .to_string();
        // An apply is authorized for each of its definitions, so a token for one service of the project can apply that.
        if verb != Verb::Apply || caller.prefix().is_none_or(|it| !it.is_below(&path)) {
            allowed(caller.may_change(&path))?;
        }
        let planner = Planner::new(api, caller, view.clone(), review.clone());
        Ok(Project {
            api: Arc::clone(api),
            caller: caller.clone(),
            master: master.clone(),
            view,
            planner,
            path,
            timeout,
            verb,
            review,
        })
    }

    pub fn permit(&self) -> Permit<'_> {
        Permit {
            api: &self.api,
            caller: &self.caller,
            review: &self.review,
        }
    }

    /// Its services that the caller can see, including those of each site.
    pub fn services(&self) -> BTreeMap<&ServiceId, &ServiceRow> {
        let (all, sight) = (
            self.view
                .state
                .services
                .definitions
                .services_below(&self.path),
            self.api.policy.sight(&self.caller),
        );
        all.filter(|(id, row)| contains(&self.path, id.as_str()) && sight.service(id, &row.spec))
            .collect()
    }

    /// Its definitions with `sites` that the caller can see.
    pub fn rollouts(&self) -> Vec<(Rollout, MultiSite)> {
        let (all, sight) = (
            self.view.state.records.list::<Rollout>(),
            self.api.policy.sight(&self.caller),
        );
        let own = all.filter(|(name, _)| contains(&self.path, name));
        own.filter_map(|(_, it)| {
            it.target
                .read()
                .filter(|own| sees(&sight, own))
                .map(|own| (it, own))
        })
        .collect()
    }

    /// The 404 for a project without services.
    pub fn unknown(&self) -> Box<Reply> {
        unknown(&self.path)
    }

    /// The 404 for a project on which the operation has nothing to work. `command` lists its services.
    pub fn lacks(&self, what: &str, command: &str) -> Box<Reply> {
        let hint = format!(
            "name one of the services in `shoal {command} {}`",
            self.path
        );
        problem(
            StatusCode::NOT_FOUND,
            format!("{} has no {what}", self.path),
            &hint,
        )
    }

    /// Its services, unless it has none, or one with `sites`.
    pub fn ordinary_services(&self) -> Result<BTreeMap<&ServiceId, &ServiceRow>, Box<Reply>> {
        let (path, services) = (&self.path, self.services());
        if let Some((_, one)) = self
            .rollouts()
            .iter()
            .find(|it| it.1.kind == read::Kind::Service)
        {
            let hint = format!("name one of the services in `shoal status {path}`");
            return Err(problem(
                StatusCode::NOT_FOUND,
                format!("cannot change {path} as a whole: {} has `sites`", one.name),
                &hint,
            ));
        }
        if services.is_empty() {
            Err(self.unknown())
        } else {
            Ok(services)
        }
    }

    /// Whether a deployment in progress changes services both inside and outside it.
    pub fn shares_deployment(&self) -> bool {
        let mut running = self
            .view
            .state
            .services
            .deployments()
            .filter(|it| it.1.runs());
        running.any(|(_, row)| {
            let inside = || {
                row.steps
                    .iter()
                    .flatten()
                    .map(|it| contains(&self.path, it.service.as_str()))
            };
            inside().any(|it| it) && !inside().all(|it| it)
        })
    }

    /// A deployment of one service, if the caller may make it.
    pub fn deployment(
        &self,
        change: Change,
        (id, row): (&ServiceId, &ServiceRow),
        wanted: Wanted,
        others: Others,
    ) -> Result<Stage, Box<Reply>> {
        let changes = vec![ServiceChange {
            service: id.clone(),
            known: Some(row.version),
            wanted,
        }];
        allowed(changes::may_change_service(
            &self.api.policy,
            &self.caller,
            &self.view.state,
            &changes[0],
        ))?;
        let checked = publishing::check(&self.api, &self.caller, &self.view.state, &changes);
        checked.map_err(|it| problem(StatusCode::UNPROCESSABLE_ENTITY, it.error, it.hint))?;
        let mut stage = Stage::default();
        stage.changes.push(change);
        stage.push(&Step::Services(ServicesCommand::Change {
            changes,
            groups: Vec::new(),
            others,
        }));
        Ok(stage)
    }

    /// Merges the parts for single services into stages, each after those of its direct and indirect dependencies.
    pub fn in_order(&self, mut parts: BTreeMap<&str, Stage>) -> Vec<Stage> {
        let dependencies = self.services().into_iter().map(|(id, row)| {
            (
                id.to_string(),
                Vec::from_iter(row.spec.dependencies.iter().map(ToString::to_string)),
            )
        });
        let (dependencies, mut stages) = (dependencies.collect(), Vec::new());
        for mut layer in order::layers(&dependencies) {
            layer.retain(|it| parts.contains_key(it));
            // The number of deployments in progress is limited.
            for some in layer.chunks(DEPLOYMENTS / 2) {
                let mut stage = Stage::default();
                some.iter()
                    .filter_map(|it| parts.remove(*it))
                    .for_each(|it| stage.merge(it));
                stages.push(stage);
            }
        }
        stages
    }

    /// What all stages change together.
    pub fn change_of(&self, stages: &[Stage]) -> shoal_consequences::Change {
        let mut all = shoal_consequences::Change::default();
        stages
            .iter()
            .flat_map(Stage::steps)
            .for_each(|it| all.add_step(&it));
        let removals = stages
            .iter()
            .flat_map(|it| &it.changes)
            .filter(|it| it.action() == Action::Remove && !it.is_unchanged);
        for change in removals {
            if let Some(id) = change.sized_volumes() {
                all.discarded.insert(id);
            } else if change.kind() == Kind::Volume {
                all.removed_volumes.insert(change.name.clone());
            } else if change.has_sites {
                let own = self.view.state.records.get::<Rollout>(&change.name);
                let rollouts =
                    Vec::from_iter(own.and_then(|it| it.target.read().map(|wanted| (it, wanted))));
                all.remove(Removal::of_sites(rollouts).ids());
            }
        }
        all
    }

    /// Starts the first stage on a copy of the ledger.
    pub fn plan(&self, draft: Draft) -> Result<Plan, Box<Reply>> {
        let (
            view,
            Draft {
                stages,
                mut findings,
                consents,
            },
        ) = (&self.view, draft);
        if self.verb != Verb::Apply {
            let mut change = self.change_of(&stages);
            change.consents = consents;
            findings.extend(self.planner.review(change)?);
        }
        let mut operation = Operation::new(view, &self.path, self.verb, self.timeout);
        operation.stages = stages;
        operation.author = self.caller.principal.as_ref().map(ToString::to_string);
        operation.prefix = self.caller.prefix().map(ToString::to_string);
        let (mut writes, mut steps) = (Transaction::new(&view.state.records), Vec::new());
        match operation.stages.is_empty() {
            true => operation.end(view, State::Finished),
            false => steps = start(&mut operation, view, &mut writes).map_err(|it| refusal(&it))?,
        }
        let (running, is_stored) = (
            self.supersede(&mut writes, &mut findings)?,
            operation.state() == State::Running,
        );
        if is_stored {
            if !view.state.level().supports(Feature::ProjectOperations) {
                return Err(
                    Refusal::from(Refused::NeedsLevel(Feature::ProjectOperations.level())).into(),
                );
            }
            if running >= RUNNING_OPERATIONS {
                let error = format!(
                    "{RUNNING_OPERATIONS} project operations are in progress, which is the limit"
                );
                return Err(problem(
                    StatusCode::CONFLICT,
                    error,
                    "wait until some of them have finished",
                ));
            }
            writes.put(&Operation::key(operation.id), &operation);
        }
        if !writes.is_empty() {
            steps.insert(0, Step::Records(Proto(writes)));
        }
        self.planner
            .stage(steps.clone())
            .map_err(|(_, refused)| Refusal::from(refused))?;
        findings.sort_by_key(Warning::rank);
        Ok(Plan {
            operation,
            is_stored,
            steps,
            sites: BTreeMap::new(),
            findings,
        })
    }

    /// Ends the earlier operations on the same services, and returns how many others are in progress.
    fn supersede(
        &self,
        writes: &mut Transaction,
        findings: &mut Vec<Warning>,
    ) -> Result<usize, Box<Reply>> {
        let mut running = 0;
        for mut earlier in Operation::all(&self.view.state.records) {
            let (other, is_running) = (&earlier.project, earlier.state() == State::Running);
            let mut changes = earlier.stages.iter().flat_map(|it| &it.changes);
            let overlaps = changes.any(|it| contains(&self.path, &it.name));
            // A restart skips the services that an apply replaces, so both can complete.
            let is_compatible =
                is_running && self.verb == Verb::Apply && earlier.verb() == Verb::Restart;
            if !overlaps || is_compatible || !(is_running || earlier.state() == State::Failed) {
                running += usize::from(is_running);
                continue;
            }
            match earlier.remaining().try_for_each(|it| self.may_cancel(it)) {
                Ok(()) => {}
                Err(_) if is_running => {
                    let error = format!(
                        "an operation that this caller may not cancel is changing {}",
                        self.path
                    );
                    return Err(problem(StatusCode::CONFLICT, error, "wait until it ends"));
                }
                Err(_) => continue,
            }
            if is_running {
                let message = format!(
                    "the {} of {other} was still in progress; its remaining stages are cancelled",
                    earlier.verb().noun()
                );
                findings.push(Warning::note(Code::Unchanged, message));
            }
            earlier.end(&self.view, State::Superseded);
            writes.put(&Operation::key(earlier.id), &earlier);
        }
        Ok(running)
    }

    fn may_cancel(&self, change: &Change) -> Result<(), Denied> {
        if let Some(id) = change.service()
            && let Some(row) = self.view.state.services.service(&id)
        {
            return authorization::serve(&self.api.policy, &self.caller, &id, &row.spec);
        }
        self.caller.check_prefix(
            "cancel an operation on this project",
            |prefix| match change.kind() {
                Kind::Service | Kind::Volume => prefix.covers(&change.name),
                Kind::Job | Kind::Lane => prefix.covers_name(&change.name),
            },
        )
    }
}

fn unknown(name: &str) -> Box<Reply> {
    problem(
        StatusCode::NOT_FOUND,
        format!("project {name:.200} has no services"),
        "`shoal services` lists the services",
    )
}

pub(super) fn refusal(obstacle: &Obstacle) -> Box<Reply> {
    let (code, hint) = match obstacle {
        Obstacle::Locked(..) => (ErrorCode::Locked, LOCKED_HINT),
        Obstacle::Changed(_)
        | Obstacle::Overridden(_)
        | Obstacle::InUse(_)
        | Obstacle::Unreadable => (ErrorCode::Conflict, ""),
    };
    Box::new(reply::coded(
        code,
        StatusCode::CONFLICT,
        obstacle.to_string(),
        "",
        hint,
    ))
}
