//! Finds a service's volumes in the ledger: the target of a restore, and those that a removal affects.

use http::StatusCode;
use shoal_api::member::Member;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentId, FormatLevel, InstanceId, ServiceId};
use shoal_builtin::services::transfers::Subject;
use shoal_builtin::services::{HomeRow, ServiceRow, kept};
use shoal_client::trash::{Fate, PreviewVolume};
use shoal_http::reply::Reply;
use shoal_master::View;
use shoal_master::upgrade::Process;

use super::super::volume_data::select::{agent_name, is_moving};
use super::problem;

/// The volume of a stopped instance on a connected agent.
pub(super) struct Destination {
    pub agent: AgentId,
    pub agent_name: String,
    pub volume: OwnedVolume,
}

/// What removing the service would do to each of its volumes.
pub(super) fn preview(view: &View, members: &[Member], service: &ServiceRow) -> Vec<PreviewVolume> {
    let (services, offers) = (&view.state.services, &view.state.offers);
    let mut volumes = Vec::new();
    let homes = services.homes_of(service.number);
    for (home, row) in homes.filter(|(_, row)| !row.doomed) {
        let agent = offers.agent(row.agent);
        let member = agent.and_then(|agent| members.iter().find(|it| it.id == agent.info.node));
        let fate = if view.state.level() == FormatLevel::FIRST {
            Fate::Deleted
        } else if member.is_some_and(|member| Process::of(member).level == FormatLevel::FIRST) {
            Fate::TrashOnUpgrade
        } else if agent.is_some_and(|agent| agent.is_connected()) {
            Fate::Trash
        } else {
            Fate::TrashOnReturn
        };
        volumes.extend(
            service
                .spec
                .holding
                .volumes
                .iter()
                .map(|volume| PreviewVolume {
                    index: services.volumes.index_of_home(home),
                    path: volume.path.to_string(),
                    agent: agent_name(&view.state, row.agent),
                    fate,
                }),
        );
    }
    volumes
}

/// The volume at `path` of a stopped instance. Without an index, the service must have one instance.
pub(super) fn stopped(
    view: &View,
    (name, service): (&ServiceId, &ServiceRow),
    index: Option<u32>,
    path: &str,
) -> Result<Destination, Box<Reply>> {
    let (home, row) = home(view, (name, service), index)?;
    if is_moving(&view.state, &Subject::Home(home)) {
        let why = format!("a move or a restore of the volumes of {name} is in progress");
        return Err(problem(StatusCode::CONFLICT, why, "wait until it ends"));
    }
    if row.tenant.is_some() {
        let why = format!("the instance of {name} that uses this volume is still running");
        let hint = format!("stop it first: `shoal scale --wait {name} 0`");
        return Err(problem(StatusCode::CONFLICT, why, &hint));
    }
    let agent_name = agent_name(&view.state, row.agent);
    let agent = view.state.offers.agent(row.agent);
    let Some(agent) = agent.filter(|agent| agent.is_connected()) else {
        let why = format!("the volume's agent {agent_name} is not connected");
        let hint = "restore again when the agent has returned";
        return Err(problem(StatusCode::CONFLICT, why, hint));
    };
    let resources = kept(&agent.info.resources, home);
    let mut terms = resources.iter().filter_map(|it| it.terms.clone());
    let terms = terms.find(|it| it.volume().is_some_and(|it| &*it.container_path == path));
    let Some((terms, owner)) = terms.zip(view.state.services.owner_of(home)) else {
        let paths = service.spec.holding.volumes.iter();
        let paths: Vec<&str> = paths.map(|volume| &*volume.path).collect();
        let why = format!("{name} has no volume at '{path}'");
        let hint = format!("set the path to one of: {}", paths.join(", "));
        return Err(problem(StatusCode::NOT_FOUND, why, &hint));
    };
    Ok(Destination {
        agent: row.agent,
        agent_name,
        volume: OwnedVolume { terms, owner },
    })
}

fn home(
    view: &View,
    (name, service): (&ServiceId, &ServiceRow),
    index: Option<u32>,
) -> Result<(InstanceId, HomeRow), Box<Reply>> {
    let services = &view.state.services;
    let homes = services.homes_of(service.number);
    let homes: Vec<_> = homes.filter(|(_, row)| !row.doomed).collect();
    let is_wanted = |home: InstanceId| match index {
        Some(_) => services.volumes.index_of_home(home) == index,
        None => homes.len() == 1,
    };
    if let Some((home, row)) = homes.iter().find(|(home, _)| is_wanted(*home)) {
        return Ok((*home, **row));
    }
    let known = homes
        .iter()
        .map(|(home, _)| services.volumes.index_of_home(*home));
    let mut known: Vec<u32> = known.flatten().collect();
    known.sort_unstable();
    let known: Vec<String> = known.iter().map(u32::to_string).collect();
    let why = match index {
        _ if homes.is_empty() => format!("{name} has no persistent volume"),
        Some(index) => format!("{name} has no volume with instance index {index}"),
        None => format!("the entry has no instance index, and {name} has several instances"),
    };
    let hint = match known.is_empty() {
        true => {
            "an instance's volumes are created when it first starts; scale up, then to 0".into()
        }
        false => format!("set the index to one of: {}", known.join(", ")),
    };
    Err(problem(StatusCode::NOT_FOUND, why, &hint))
}
