//! `POST /shoal/v1/apply`: creates and updates services, jobs and lanes from their native definitions.
//!
//! A [`Planner`] turns a request into ledger commands, and tries them on a copy of the ledger. `apply` then commits them,
//! and `plan` describes them, so both refuse the same requests.

mod deployments;
mod draft;
mod plan;
mod preview;
mod project;
mod refusal;
pub mod rollback;

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::service::Deployed;
use shoal_api::{Feature, FormatLevel, ServiceRefusal};
use shoal_auth::authorize::Caller;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_master::batch::Step;
use shoal_master::{Answer, Refused};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::limits::RECORD_ATTEMPTS;
use shoal_serve_core::review::Review;
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, listing, page};
use shoal_spec::apply::{Applied, Apply};

pub use deployments::check_anonymous;
pub use draft::Planner;
pub(super) use draft::may_deploy;
pub use plan::{Foreign, aside, describe};
pub use project::Definitions;
pub use refusal::Refusal;

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    match apply(api, caller, master, request).await {
        Ok(applied) => reply::json(StatusCode::OK, &applied),
        Err(refusal) => *refusal,
    }
}

async fn apply(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Result<Applied, Box<Reply>> {
    let (parts, incoming) = request.into_parts();
    let review = Review::of(&parts);
    draft::may_deploy(api, caller).map_err(|denied| reply::forbidden(&denied))?;
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| reply::problem(error.status(), error.to_string(), "", ""))?;
    let wanted = serde_json::from_slice::<Apply>(&bytes).map(Arc::new);
    let wanted = wanted.map_err(|error| Refusal::invalid("invalid request", &error))?;
    for name in wanted.service.keys() {
        audit::name_object(&shoal_marathon::absolute("", name));
    }
    (wanted.job.keys().chain(wanted.lane.keys())).for_each(|name| audit::name_object(name));
    for _ in 0..RECORD_ATTEMPTS {
        let view = listing::read(master, "no leader can be reached").await;
        let view = view.map_err(|why| reply::unchanged(why, ""))?;
        let (level, mut wanted) = (view.state.level(), Arc::clone(&wanted));
        if let Some(old) = super::projects::OldClient::of(&parts.headers) {
            old.correct_all(
                api,
                caller,
                &view.state,
                &mut Arc::make_mut(&mut wanted).service,
            );
        }
        let planner = Planner::new(api, caller, view, review.clone());
        let draft = tokio::task::spawn_blocking(move || {
            let mut draft = planner.draft(&wanted, Vec::new(), &[])?;
            let findings = planner.review(std::mem::take(&mut draft.change))?;
            Ok::<_, Refusal>((draft, findings))
        });
        let (mut draft, findings) = draft
            .await
            .map_err(|error| reply::unchanged(error.to_string(), ""))??;
        draft.outcomes.findings = review.conclude(findings)?;
        draft.outcomes.warnings = shoal_v1::warning::warnings(&draft.outcomes.findings);
        let steps = draft.steps.drain(..).map(|(_, step)| step).collect();
        match commit(master, level, steps).await {
            Ok(started) => {
                shoal_serve_core::changes::attribute(master, caller, level, &started).await;
                return Ok(draft.applied(&started));
            }
            Err(Refused::Conflict | Refused::Service(ServiceRefusal::Changed(_))) => {}
            Err(refused) => return Err(Refusal::from(refused).into()),
        }
    }
    Err(Refusal::from(Refused::Conflict).into())
}

/// Commits the steps, and returns the deployments that they started. Below level 3, each step is a command of its own.
///
/// # Errors
/// The ledger's refusal.
pub async fn commit(
    master: &Mailbox,
    level: FormatLevel,
    steps: Vec<Step>,
) -> Result<Vec<Deployed>, Refused> {
    let requests = match level.supports(Feature::Batches) && steps.len() > 1 {
        true => vec![shoal_master::Request::Batch(steps)],
        false => steps.into_iter().map(Step::into).collect(),
    };
    let mut started = Vec::new();
    for request in requests {
        match master.ask(request).await {
            Answer::Batch(all) => started = all,
            Answer::Deployed(one) => started.push(one),
            Answer::Done => {}
            Answer::Refused(refused) => return Err(refused),
            Answer::State(_) | Answer::RunCreated(_) | Answer::File(_) | Answer::Explained(_) => {
                unreachable!("a change has no such answer")
            }
        }
    }
    Ok(started)
}
