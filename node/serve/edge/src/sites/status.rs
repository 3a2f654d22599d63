//! `GET /shoal/v1/sites[/NAME]` on masters, and `GET /shoal/v1/site` on the agents of a site.

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use serde::Serialize;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_auth::authorize::{Caller, Sight};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, View};
use shoal_serve_core::listing;
use shoal_serve_core::route::sites::SiteRoute;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::paging::Paging;
use shoal_status::AgentReports;
use shoal_status::floating::Reported;
use shoal_v1::sites::{SiteStatus, Sites};

use super::{from_agent, from_ledger};

/// Answers a request for the status of sites.
pub async fn status(
    api: &Arc<Api>,
    caller: &Caller,
    route: SiteRoute,
    request: Request<Incoming>,
) -> Reply {
    let is_stale = query(request.uri().query(), "stale").as_deref() == Some("ok");
    let sight = api.policy.sight(caller);
    let outcome = match route {
        SiteRoute::List => list(api, sight, request.uri().query(), is_stale).await,
        SiteRoute::One(name) => one(api, &sight, &name, is_stale).await,
        SiteRoute::Set(name) => super::settings::set(api, &name, request).await,
        SiteRoute::Clear(name) => {
            super::control::services::clear_at_master(api, caller, &name).await
        }
        SiteRoute::Own => own(api, &sight),
    };
    outcome.unwrap_or_else(|refusal| *refusal)
}

fn text(document: &impl Serialize) -> String {
    serde_json::to_string(document).expect("the document is plain data") + "\n"
}

fn not_found(error: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", hint))
}

pub(super) fn unknown(name: &str) -> Box<Reply> {
    not_found(
        format!("no site is named '{name:.200}'"),
        "`shoal site list` lists them",
    )
}

pub(super) async fn ledger(api: &Api, is_stale: bool) -> Result<View, Box<Reply>> {
    let no_master = || {
        let hint = "send the request to a master; an agent reports its own site at /shoal/v1/site";
        Box::new(reply::not_master(hint))
    };
    let request = match is_stale {
        true => shoal_master::Request::ReadStale,
        false => shoal_master::Request::Read,
    };
    match api.master.get().ok_or_else(no_master)?.ask(request).await {
        Answer::State(view) => Ok(view),
        Answer::Refused(refused) => Err(Box::new(shoal_serve_native::v1::refusal(&refused))),
        Answer::Done
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => unreachable!("a read has no such answer"),
    }
}

async fn list(
    api: &Api,
    sight: Sight,
    parameters: Option<&str>,
    is_stale: bool,
) -> Result<Reply, Box<Reply>> {
    let (paging, wanted) = (Paging::of(parameters)?, query(parameters, "state"));
    let view = ledger(api, is_stale).await?;
    let floating = Reported::of(&AgentReports::of(&api.routes, &view.state), &view.state);
    let hub = Arc::clone(&api.routes);
    let write = move || {
        let sites = view.state.sites().into_iter();
        let (page, total) = paging.page(sites.filter(|(name, site)| {
            paging.matches(&[name])
                && (wanted.as_ref()).is_none_or(|state| state == from_ledger::state_of(site))
                && from_ledger::is_visible(&sight, site)
        }));
        let sites = (page.iter())
            .map(|(name, site)| from_ledger::describe(&view.state, &hub, &sight, name, site));
        let sites = sites
            .map(|site| floating.complete(&view.state, site))
            .collect();
        text(&Sites { sites, total })
    };
    listing::written(api, "application/json", write).await
}

async fn one(api: &Api, sight: &Sight, name: &str, is_stale: bool) -> Result<Reply, Box<Reply>> {
    let view = ledger(api, is_stale).await?;
    let site = view.state.sites().remove(name);
    let site = site.filter(|site| from_ledger::is_visible(sight, site));
    let site = site.map(|site| from_ledger::describe(&view.state, &api.routes, sight, name, &site));
    let site = site.map(|site| {
        Reported::of(&AgentReports::of(&api.routes, &view.state), &view.state)
            .complete(&view.state, site)
    });
    let document = text(&site.ok_or_else(|| unknown(name))?);
    Ok(reply::whole(StatusCode::OK, "application/json", document))
}

/// This node's agent and its site.
pub(super) fn own_site(api: &Api) -> Result<(&AgentHandle, Arc<shoal_site::View>), Box<Reply>> {
    let window = api.agent.get();
    let Some((window, name)) = window.and_then(|window| Some((window, window.info.site()?))) else {
        let hint = "send the request to an agent of the site, or ask a master for /shoal/v1/sites";
        return Err(not_found(
            "this node is not an agent of a site".to_owned(),
            hint,
        ));
    };
    let Some(view) = window.site.borrow().clone() else {
        let error = format!("this agent has not received the plan of site {name} yet");
        return Err(not_found(error, "it must connect to a master once"));
    };
    Ok((window, view))
}

fn own(api: &Api, sight: &Sight) -> Result<Reply, Box<Reply>> {
    let (window, view) = own_site(api)?;
    let is_connected = window.status.borrow().connected;
    let site = from_agent::describe(&view, sight, is_connected, shoal_host::clock::now());
    let report = api.routes.floating.own.borrow().clone();
    let floating = report.map(|it| from_agent::floating(&view, &it));
    let site = SiteStatus { floating, ..site };
    Ok(reply::whole(
        StatusCode::OK,
        "application/json",
        text(&site),
    ))
}
