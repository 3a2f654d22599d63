//! Reads a request, and commits the first stage of its operation.

use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::ServiceRefusal;
use shoal_auth::authorize::Caller;
use shoal_controllers::projects::record::Operation;
use shoal_http::reply::{self, Reply};
use shoal_master::Refused;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::Review;
use shoal_serve_core::route::services::ProjectRoute;
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, listing};
use shoal_serve_native::v1::apply::{Refusal, commit};
use shoal_v1::project_operations::{
    AlterProject, ApplyProject, DEFAULT_TIMEOUT, ProjectOperations, StartedOperation, StopProject,
    Verb,
};

use super::describe::{describe, is_visible};
use super::plan::{Plan, Project, problem};
use super::request::{body_of, parse, read};
use super::sets;
use crate::limits::{OPERATION_TIMEOUT, ROLLOUT_COMMIT_ATTEMPTS};

type Outcome = Result<Reply, Box<Reply>>;

/// The body of a request.
enum Wanted {
    Apply(Box<ApplyProject>),
    Restart(AlterProject),
    Suspend(AlterProject),
    Resume(AlterProject),
    Rollback(AlterProject),
    Stop(StopProject),
}

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: ProjectRoute,
    request: Request<Incoming>,
) -> Reply {
    let outcome = match route {
        ProjectRoute::Start(verb, name) => start(api, caller, master, (verb, &name), request).await,
        ProjectRoute::Operations(id) => show(api, caller, master, id).await,
        ProjectRoute::Set(name) => sets::show(api, caller, master, &name).await,
        ProjectRoute::Prune(name) => sets::prune(api, caller, master, &name, request).await,
        ProjectRoute::Label => sets::label(api, caller, master, request).await,
    };
    outcome.unwrap_or_else(|refusal| *refusal)
}

async fn show(api: &Api, caller: &Caller, master: &Mailbox, id: Option<String>) -> Outcome {
    let view = read(master).await?;
    let (state, sight) = (&view.state, api.policy.sight(caller));
    let visible =
        |it: Operation| is_visible(state, caller, &sight, &it).then(|| describe(state, &it, true));
    let Some(id) = id else {
        let operations = Operation::all(&state.records).filter_map(visible).collect();
        return Ok(reply::json(
            StatusCode::OK,
            &ProjectOperations { operations },
        ));
    };
    let found = id
        .parse()
        .ok()
        .and_then(|id| visible(state.records.get(&Operation::key(id))?));
    let missing = || {
        problem(
            StatusCode::NOT_FOUND,
            format!("project operation '{id:.100}' does not exist"),
            "",
        )
    };
    Ok(reply::json(StatusCode::OK, &found.ok_or_else(missing)?))
}

async fn start(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    (verb, name): (Verb, &str),
    request: Request<Incoming>,
) -> Outcome {
    let (parts, incoming) = request.into_parts();
    let wanted = Arc::new(Wanted::read(verb, &parts, incoming).await?);
    let (timeout, review) = (wanted.timeout()?, Review::of(&parts));
    wanted.name_objects();
    for _ in 0..ROLLOUT_COMMIT_ATTEMPTS {
        let view = read(master).await?;
        let (level, wanted) = (view.state.level(), Arc::clone(&wanted));
        let project = Project::new(
            api,
            caller,
            master,
            view,
            (verb, name),
            (timeout, review.clone()),
        )?;
        // Planning compiles definitions and can wait for agents, which the threads that serve Raft must not do.
        let planned = tokio::task::spawn_blocking(move || wanted.plan(&project)).await;
        let plan = planned.map_err(|error| reply::unchanged(error.to_string(), ""))??;
        let Plan {
            operation,
            is_stored,
            steps,
            sites,
            findings,
        } = plan;
        for change in operation.stages.iter().flat_map(|it| &it.changes) {
            audit::name_object(&change.name);
        }
        let findings = review.conclude(findings)?;
        match commit(master, level, steps).await {
            Ok(started) => {
                shoal_serve_core::changes::attribute(master, caller, level, &started).await
            }
            Err(Refused::Conflict | Refused::Service(ServiceRefusal::Changed(_))) => continue,
            Err(refused) => return Err(Refusal::from(refused).into()),
        }
        // The change is made, so this failure must not invite a retry.
        let after = listing::read(master, "")
            .await
            .map_err(|_| Refusal::from(Refused::Unanswered))?;
        let operation = describe(&after.state, &operation, is_stored);
        return Ok(reply::json(
            StatusCode::OK,
            &StartedOperation {
                operation,
                sites,
                findings,
            },
        ));
    }
    Err(Refusal::from(Refused::Conflict).into())
}

impl Wanted {
    async fn read(verb: Verb, parts: &Parts, incoming: Incoming) -> Result<Wanted, Box<Reply>> {
        let bytes = body_of(parts, incoming).await?;
        Ok(match verb {
            Verb::Apply => Wanted::Apply(parse(&bytes)?),
            Verb::Restart => Wanted::Restart(parse(&bytes)?),
            Verb::Suspend => Wanted::Suspend(parse(&bytes)?),
            Verb::Resume => Wanted::Resume(parse(&bytes)?),
            Verb::Rollback => Wanted::Rollback(parse(&bytes)?),
            Verb::Stop => Wanted::Stop(parse(&bytes)?),
        })
    }

    fn timeout(&self) -> Result<Duration, Box<Reply>> {
        let given = match self {
            Wanted::Apply(it) => it.timeout_seconds,
            Wanted::Restart(it)
            | Wanted::Suspend(it)
            | Wanted::Resume(it)
            | Wanted::Rollback(it) => it.timeout_seconds,
            Wanted::Stop(it) => it.timeout_seconds,
        };
        let timeout = given.map_or(Ok(DEFAULT_TIMEOUT), |it| {
            Duration::try_from_secs_f64(it.min(OPERATION_TIMEOUT.as_secs_f64()))
        });
        timeout.map_err(|_| problem(StatusCode::BAD_REQUEST, "`timeout_seconds` is negative", ""))
    }

    /// Names in the audit log what a refused apply wanted to change.
    fn name_objects(&self) {
        if let Wanted::Apply(request) = self {
            let services = request
                .apply
                .service
                .keys()
                .map(|it| shoal_marathon::absolute("", it));
            let others = request
                .apply
                .job
                .keys()
                .chain(request.secrets.keys())
                .cloned();
            services
                .chain(others)
                .for_each(|it| audit::name_object(&it));
        }
    }

    fn plan(&self, project: &Project) -> Result<Plan, Box<Reply>> {
        let draft = match self {
            Wanted::Apply(request) => return super::apply::plan(project, request),
            Wanted::Restart(it) => super::alter::restart(project, it.force),
            Wanted::Suspend(it) => super::alter::suspend(project, it.force),
            Wanted::Resume(it) => super::alter::resume(project, it.force),
            Wanted::Rollback(it) => super::rollback::draft(project, it.force),
            Wanted::Stop(it) => super::stop::draft(project, it),
        };
        project.plan(draft?)
    }
}
