//! `POST /teardown` of the Mesos v0 API: permanently removes a framework and its tasks.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::FrameworkId;
use shoal_auth::authorize::Caller;
use shoal_http::body;
use shoal_http::reply::{self, Reply};
use shoal_master::Request as Order;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::operator::form;
use shoal_serve_core::responses::{self, not_allowed};
use shoal_serve_core::state::Api;
use shoal_serve_core::{authorization, listing};

/// Answers the request, with the messages of Mesos.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    if parts.method != Method::POST {
        return not_allowed(&["POST"], &parts.method);
    }
    let bytes = match body::read(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::text(error.status(), error.to_string()),
    };
    match form::framework(&bytes) {
        Ok(framework) => remove(api, caller, master, &framework).await,
        Err(why) => reply::text(StatusCode::BAD_REQUEST, why),
    }
}

/// Removes the framework with this id. It also serves the v1 call TEARDOWN.
pub async fn remove(api: &Api, caller: &Caller, master: &Mailbox, framework: &str) -> Reply {
    let bad = |why: &str| reply::text(StatusCode::BAD_REQUEST, why);
    shoal_auth::audit::request::name_object(framework);
    let view = match listing::view(master).await {
        Ok(view) => view,
        Err(refusal) => return *refusal,
    };
    let known = FrameworkId::new(framework).ok();
    let known = known.filter(|id| view.state.offers.framework(id).is_some());
    let Some(framework) = known else {
        return bad("No framework found with specified ID");
    };
    if let Err(denied) = authorization::teardown(&api.policy, caller, &view.state, &framework) {
        return reply::forbidden(&denied);
    }
    let removed = master.ask(Order::RemoveFramework(framework)).await;
    responses::changed(removed, StatusCode::OK)
}
