//! Definitions as TOML, for an editor: `/shoal/v1/specs/{name}/toml` and `/shoal/v1/plan-toml`.
//!
//! The routes live in this crate because a definition can have `sites`. They change nothing.

mod compose;
mod export;
mod file;
mod plan;
mod project;
mod slot;

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_auth::authorize::Caller;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::route::services::EditorRoute;
use shoal_serve_core::state::Api;
use shoal_serve_core::{listing, page};
use shoal_serve_native::v1::apply::aside;
use shoal_v1::services::TomlPlanRequest;

type Outcome = Result<Reply, Box<Reply>>;

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: EditorRoute,
    request: Request<Incoming>,
) -> Reply {
    let outcome = match route {
        EditorRoute::Export(name) => export(api, caller, master, name, request).await,
        EditorRoute::Plan => plan(api, caller, master, request).await,
    };
    outcome.unwrap_or_else(|refusal| *refusal)
}

async fn export(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    name: String,
    request: Request<Incoming>,
) -> Outcome {
    let parameters = request.uri().query();
    let selection = export::Selection::of(name, parameters)?;
    let is_stale = query(parameters, "stale").as_deref() == Some("ok");
    let (view, sight) = (view(master, is_stale).await?, api.policy.sight(caller));
    aside(api, move || selection.export(&view, &sight)).await
}

async fn plan(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Outcome {
    let (parts, incoming) = request.into_parts();
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| reply::problem(error.status(), error.to_string(), "", ""))?;
    let request: TomlPlanRequest = serde_json::from_slice(&bytes).map_err(|error| {
        let (error, detail) = ("the request body is invalid", reply::excerpt(&error));
        reply::problem(StatusCode::BAD_REQUEST, error, detail, "")
    })?;
    let slot = slot::Slot::take(api).await;
    let slot = slot.map_err(|why| reply::unchanged(why, "retry in a moment"))?;
    let (view, own, caller) = (view(master, false).await?, Arc::clone(api), caller.clone());
    let master = master.clone();
    let work = move || {
        Ok(plan::plan(
            &own,
            &caller,
            &master,
            &view,
            &request.toml,
            slot,
        ))
    };
    aside(api, work).await
}

async fn view(master: &Mailbox, is_stale: bool) -> Result<View, Box<Reply>> {
    if is_stale
        && let shoal_master::Answer::State(view) =
            master.ask(shoal_master::Request::ReadStale).await
    {
        return Ok(view);
    }
    let view = listing::read(master, "no leader can be reached").await;
    view.map_err(|why| Box::new(reply::unchanged(why, "")))
}
