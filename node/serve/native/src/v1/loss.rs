//! `GET /shoal/v1/loss/{selector}`: what would happen if some machines lost their power.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::{AgentId, AgentInfo};
use shoal_consequences::{Departure, Exit, loss};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_proxy::exposure::Selection;
use shoal_serve_core::review::with_context;

use super::apply::aside;
use super::{Call, Outcome, put_age};

pub(super) async fn predict(call: &Call<'_>, selectors: &str) -> Outcome {
    let (view, sight, api) = (call.view().await?, call.sight(), Arc::clone(call.api));
    let (selectors, age) = (selectors.to_owned(), (view.index, view.age));
    let predict = move || {
        let (departure, names) = select(&view.state, &selectors)?;
        Ok(with_context(&api, &view, &sight, |it| {
            loss(it, departure, names)
        }))
    };
    let mut reply = aside(call.api, predict).await?;
    put_age(&mut reply, age);
    Ok(reply)
}

/// The machines that selectors name, and their names. A master stops with the agent on its node.
pub(super) fn select(
    state: &State,
    selectors: &str,
) -> Result<(Departure, Vec<String>), Box<Reply>> {
    let (mut agents, mut nodes, mut names) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for selector in selectors.split(',').map(str::trim) {
        let masters = state
            .charter
            .masters()
            .filter(|it| it.name.as_str() == selector);
        let mut found = Vec::from_iter(masters.map(|it| (it.node, it.name.to_string())));
        for (id, info) in agents_of(state, selector, found.is_empty()) {
            agents.insert(id);
            found.push((info.node, info.name.to_string()));
        }
        if found.is_empty() {
            let error = format!("'{selector:.200}' selects no agent and no master");
            let hint = "name a machine or a site, or an attribute as in rack=a; `shoal agents` lists the agents";
            return Err(Box::new(reply::problem(
                StatusCode::NOT_FOUND,
                error,
                "",
                hint,
            )));
        }
        nodes.extend(found.iter().map(|it| it.0));
        names.extend(found.into_iter().map(|it| it.1));
    }
    let exit = Exit::Outage;
    Ok((
        Departure {
            agents,
            nodes,
            exit,
        },
        names.into_iter().collect(),
    ))
}

/// The agents with this name or id, else those of this site, or those with an attribute as in `rack=a`.
fn agents_of<'a>(
    state: &'a State,
    selector: &str,
    may_be_site: bool,
) -> Vec<(AgentId, &'a AgentInfo)> {
    let all = || state.offers.agents().map(|(id, row)| (id, &*row.info));
    let named = Vec::from_iter(
        all().filter(|(id, info)| info.name.as_str() == selector || id.to_string() == selector),
    );
    if !named.is_empty() || !may_be_site {
        return named;
    }
    let (field, value) = selector.split_once('=').unwrap_or(("site", selector));
    let words = [field.trim(), "IS", value.trim_start_matches('=').trim()].map(str::to_owned);
    let selection = Selection::of([&words.to_vec()]);
    let selects = selection.filter();
    all().filter(|it| selects(it.1)).collect()
}
