//! Lists named volumes, moves them to the trash, and finds the one that a restore replaces.

use http::StatusCode;
use shoal_api::AgentId;
use shoal_api::trash::OwnedVolume;
use shoal_builtin::ServicesCommand;
use shoal_client::trash::Entry;
use shoal_consequences::Change;
use shoal_http::reply::Reply;
use shoal_master::{Refused, Request, View};
use shoal_serve_core::review::made;
use shoal_serve_core::visibility;
use shoal_v1::named_volumes::{NamedVolume, NamedVolumeList};

use super::super::volume_data::lost;
use super::super::volume_data::select::agent_name;
use super::problem;
use super::volumes::Destination;
use crate::v1::{Call, Outcome, agent_list, allowed, done, refusal};

pub(super) fn full_name(text: &str) -> String {
    format!("/{}", text.trim_matches('/'))
}

pub(super) fn describe(
    view: &View,
    name: &str,
    agent: AgentId,
    used_by: Vec<String>,
) -> NamedVolume {
    let offers = &view.state.offers;
    let absent = if offers.is_down(agent) {
        "down"
    } else {
        "gone"
    };
    NamedVolume {
        name: name.to_owned(),
        agent: agent_name(&view.state, agent),
        agent_id: agent.to_string(),
        agent_status: offers
            .agent(agent)
            .map_or(absent, agent_list::status)
            .to_owned(),
        used_by,
    }
}

pub(in crate::v1) fn named_volumes(call: &Call<'_>, view: &View) -> NamedVolumeList {
    let (state, sight) = (&view.state, call.sight());
    let (named, mut users) = (&state.services.volumes.named, state.all_volume_users());
    let sees = |volume: OwnedVolume| volume.owner.users.iter().all(|it| sight.built_in(Some(it)));
    let visible = named
        .iter()
        .filter(|(name, _)| sight.covers(name) && named.owned(name).is_some_and(sees));
    let all = visible.map(|(name, binding)| {
        let mut own = users.remove(name).unwrap_or_default();
        own.services.retain(|id| {
            state
                .services
                .service(id)
                .is_some_and(|row| sight.service(id, &row.spec))
        });
        own.jobs.retain(|job| {
            state
                .jobs
                .job(job)
                .is_some_and(|row| visibility::sees(&sight, job, row))
        });
        let services = own.services.iter().map(ToString::to_string);
        let used_by = services.chain(own.jobs.iter().map(ToString::to_string));
        describe(view, name, binding.agent, used_by.collect())
    });
    NamedVolumeList {
        named_volumes: all.collect(),
        kept_volumes: super::stopped::list(call, view),
    }
}

/// A volume that the caller may remove or replace, and its agent.
pub(in crate::v1) fn own_named(
    call: &Call<'_>,
    view: &View,
    name: &str,
) -> Result<(AgentId, OwnedVolume), Box<Reply>> {
    allowed(call.caller.may_change(name))?;
    let named = &view.state.services.volumes.named;
    let Some((binding, volume)) = named.get(name).zip(named.owned(name)) else {
        let hint =
            "a named volume is created when its first user starts; `shoal volumes` lists them";
        return Err(problem(
            StatusCode::NOT_FOUND,
            format!("volume {name} does not exist"),
            hint,
        ));
    };
    super::may_remove(
        call,
        &Entry {
            users: volume.owner.users.clone(),
            role: "*".to_owned(),
            ..Entry::default()
        },
    )?;
    Ok((binding.agent, volume))
}

pub(super) async fn remove_named(call: &Call<'_>, view: &View, name: &str) -> Outcome {
    let name = full_name(name);
    let stopped = super::stopped::named(&view.state, &name);
    let is_removable = || {
        view.state.services.volumes.named.get(&name).is_some()
            && view.state.check_unused(&name).is_ok()
    };
    if !stopped.is_empty() && !is_removable() {
        return super::stopped::discard(call, view, &name, &stopped).await;
    }
    let lost = lost::of_service(&view.state, &name);
    if !lost.is_empty() && view.state.services.volumes.named.get(&name).is_none() {
        return crate::v1::volume_data::lost::give_up(call, view, name, &lost).await;
    }
    let (agent, _) = own_named(call, view, &name)?;
    let removed = describe(view, &name, agent, Vec::new());
    view.state
        .check_unused(&name)
        .map_err(|it| refusal(&Refused::Service(it)))?;
    let change = Change {
        removed_volumes: [name.clone()].into(),
        ..Change::default()
    };
    let findings = call.check(view, change).await?;
    let command = ServicesCommand::RemoveVolume(name);
    done(&call.master.ask(Request::ChangeServices(command)).await)?;
    Ok(made(removed, findings))
}

/// A volume that no task and no move uses.
pub(super) fn idle_named(
    call: &Call<'_>,
    view: &View,
    name: &str,
) -> Result<Destination, Box<Reply>> {
    let (state, name) = (&view.state, full_name(name));
    let (agent, volume) = own_named(call, view, &name)?;
    if !state.volume_tasks(&name).is_empty()
        || state
            .services
            .volumes
            .named
            .get(&name)
            .is_some_and(|it| it.is_locked)
    {
        let hint = "scale its services to 0, and wait for its jobs and moves";
        return Err(problem(
            StatusCode::CONFLICT,
            format!("volume {name} is in use"),
            hint,
        ));
    }
    Ok(Destination {
        agent,
        agent_name: agent_name(&view.state, agent),
        volume,
    })
}
