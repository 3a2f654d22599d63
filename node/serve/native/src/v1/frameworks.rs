//! Lists frameworks and their offers, and removes a framework.

use http::StatusCode;
use shoal_api::FrameworkId;
use shoal_auth::authorize::Sight;
use shoal_http::reply;
use shoal_master::{Answer, Request, State, View, is_built_in};
use shoal_offers::{FrameworkRow, OfferRow};
use shoal_serve_core::authorization;
use shoal_serve_core::visibility::Seen;
use shoal_v1::frameworks::{
    FrameworkList, FrameworkSummary, OfferList, OfferSummary, RemovedFramework,
};

use super::names::{agent_named, framework_named};
use super::paging::Paging;
use super::{Call, Outcome, allowed, done};

pub(super) async fn frameworks(call: &Call<'_>) -> Outcome {
    let paging = Paging::of(call.query)?;
    let (view, sight) = (call.view().await?, call.sight());
    call.written(view, move |view| {
        let matching = view.state.offers.frameworks().filter(|(id, row)| {
            sight.framework(&row.info) && paging.matches(&[&row.info.name, id.as_str()])
        });
        let (page, total) = paging.page(matching);
        let rows = page.into_iter();
        let rows = rows.map(|(id, row)| framework(&view.state, id, row));
        FrameworkList {
            frameworks: rows.collect(),
            total,
        }
    })
    .await
}

pub(super) async fn offers(call: &Call<'_>) -> Outcome {
    let paging = Paging::of(call.query)?;
    let (view, sight) = (call.view().await?, call.sight());
    let (agent, framework) = (call.parameter("agent"), call.parameter("framework"));
    let agent = agent.map(|name| agent_named(&view.state, &name));
    let framework = framework.map(|name| framework_named(&view.state, &sight, &name));
    let (agent, framework) = (agent.transpose()?, framework.transpose()?);
    call.written(view, move |view| {
        let seen = Seen::new(&view.state, &sight);
        let matching = view.state.offers.offers().filter(|row| {
            let (offer, (holder, place)) = (&row.offer, names_of(&view.state, row));
            agent.is_none_or(|only| only == offer.agent)
                && (framework.as_ref()).is_none_or(|only| *only == offer.framework)
                && seen.framework(&offer.framework)
                && paging.matches(&[holder, place.unwrap_or_default()])
        });
        let (page, total) = paging.page(matching);
        let offers = page.into_iter().map(|row| offer(view, row)).collect();
        OfferList { offers, total }
    })
    .await
}

pub(super) async fn teardown(call: &Call<'_>, framework: &str) -> Outcome {
    let view = call.view().await?;
    // A caller that may remove a framework need not be allowed to view it.
    let framework = framework_named(&view.state, &Sight::default(), framework)?;
    let policy = &call.api.policy;
    allowed(authorization::teardown(
        policy,
        call.caller,
        &view.state,
        &framework,
    ))?;
    let tasks = view.state.offers.tasks_of_framework(&framework);
    let removed = RemovedFramework {
        framework: framework.as_str().to_owned(),
        tasks: tasks.filter(|task| task.row.holds()).count(),
    };
    let request = Request::RemoveFramework(framework.clone());
    match call.master.ask(request).await {
        Answer::Done => Ok(reply::json(StatusCode::OK, &removed)),
        answer => done(&answer),
    }
}

pub(super) fn framework(state: &State, id: &FrameworkId, row: &FrameworkRow) -> FrameworkSummary {
    let status = match row.stream() {
        Some(_) => "connected",
        None => "disconnected",
    };
    let roles = row.info.roles.iter().map(|role| role.as_str().to_owned());
    FrameworkSummary {
        id: id.as_str().to_owned(),
        name: row.info.name.to_string(),
        status: status.to_owned(),
        built_in: is_built_in(id),
        principal: row.info.principal.as_ref().map(ToString::to_string),
        roles: roles.collect(),
        registered: row.registered.as_seconds(),
        failover_timeout: row.info.failover_timeout.as_secs_f64(),
        tasks: state.offers.tasks_of_framework(id).count(),
        offers: state.offers.offers_of(id).count(),
    }
}

/// The names of an offer's framework and agent.
fn names_of<'a>(state: &'a State, row: &'a OfferRow) -> (&'a str, Option<&'a str>) {
    let framework = state.offers.framework(&row.offer.framework);
    let agent = state.offers.agent(row.offer.agent);
    (
        framework.map_or(row.offer.framework.as_str(), |row| &*row.info.name),
        agent.map(|row| row.info.name.as_str()),
    )
}

fn offer(view: &View, row: &OfferRow) -> OfferSummary {
    let (offer, (framework_name, agent_name)) = (&row.offer, names_of(&view.state, row));
    OfferSummary {
        id: offer.id.to_string(),
        framework: offer.framework.as_str().to_owned(),
        framework_name: framework_name.to_owned(),
        agent: offer.agent.to_string(),
        agent_name: agent_name.map(str::to_owned),
        role: offer.role.as_str().to_owned(),
        resources: offer.resources.to_string(),
        age_seconds: view.time.since(row.made).as_secs_f64(),
    }
}
