//! Streams one volume out as a tar archive, or an archive into one volume.

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::AgentId;
use shoal_api::trash::OwnedVolume;
use shoal_auth::authorize::{Caller, List, Object};
use shoal_builtin::services::transfers::Subject;
use shoal_client::copy::{FREEZE, Source};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::read;
use shoal_serve_core::lease::{Lease, lapsed};
use shoal_serve_core::route::Door;
use shoal_serve_core::route::orders::VolumeRoute;
use shoal_serve_core::state::Api;
use shoal_v1::volumes::VolumeImport;
use shoal_workload::defaults::volume_name;

use super::super::inside::passed_on;
use super::super::trash::patiently;
use super::super::{Call, Outcome, refusal};
use super::contents;
use super::leader::count;
use super::records::Part;
use super::select::{self, full_name};
use super::snapshots;
use super::sync;
use super::{conflict, invalid, not_found};

/// Answers a request whose body is too large to be read first.
pub async fn upload(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: &VolumeRoute,
    request: Request<Incoming>,
) -> Reply {
    let (parts, archive) = request.into_parts();
    let call = &Call {
        api,
        caller,
        master,
        query: parts.uri.query(),
        review: Default::default(),
        headers: &parts.headers,
        body: &[],
    };
    let outcome = match *route == VolumeRoute::Import {
        true => import_volume(call, archive).await,
        false => sync::write_files(call, archive).await,
    };
    outcome.unwrap_or_else(|it| *it)
}

pub(super) async fn export_volume(call: &Call<'_>) -> Outcome {
    let (name, state) = (archive_name(call)?, super::volume_view(call).await?.state);
    if call.parameter("at").is_some() {
        return contents::export_point(call, &state).await;
    }
    let path = call.parameter("path");
    let (agent, users, source) = match call.parameter("snapshot") {
        Some(id) => {
            let mut record = snapshots::find_snapshot(call, &state, &id)?;
            let (own, index) = (
                select::subjects(&state, &name),
                super::typed_parameter::<u32>(call, "index")?,
            );
            record.parts.retain(|it| {
                (it.name == name || own.contains(&Subject::parse(&it.subject)))
                    && it.index.zip(index).is_none_or(|(a, b)| a == b)
            });
            let part = &record.parts[choose_part(&state, &name, &record.parts, path.as_deref())?];
            super::select::may_change_data(call, &part.name, &part.users)?;
            let paths = vec![part.label()];
            (
                record.agent(),
                part.users.clone(),
                Source::Snapshot { id, paths },
            )
        }
        None => {
            let (_, agent, volume) = one_volume(call, &state, &name)?;
            (
                agent,
                volume.owner.users.clone(),
                Source::Volumes(vec![volume]),
            )
        }
    };
    users
        .iter()
        .try_for_each(|user| call.may(List::AccessSandboxes, Object::Named(user)))?;
    let response = super::copier(call).export((agent, &source), FREEZE).await;
    Ok(passed_on(response.map_err(|error| error.reply())?))
}

async fn import_volume(call: &Call<'_>, archive: Incoming) -> Outcome {
    let (name, state) = (archive_name(call)?, super::volume_view(call).await?.state);
    let (subject, agent, volume) = one_volume(call, &state, &name)?;
    let is_used = match &subject {
        Subject::Home(home) => state
            .services
            .volumes
            .home(*home)
            .is_some_and(|it| it.tenant.is_some()),
        Subject::Named(name) => !state.volume_tasks(name).is_empty(),
    };
    if is_used {
        let services = select::services_of(&state, &subject);
        let stops = Vec::from_iter(
            services
                .iter()
                .map(|id| format!(" `shoal scale --wait {id} 0`")),
        );
        let hint = format!("stop its tasks first:{}", stops.join(","));
        return Err(conflict(
            format!("the volume of {name} is in use"),
            hint.trim_end_matches(':'),
        ));
    }
    let mut result = VolumeImport {
        agent: select::agent_name(&state, agent),
        replaced: None,
    };
    if super::typed_parameter(call, "dry_run")? == Some(true) {
        return Ok(reply::json(StatusCode::OK, &result));
    }
    let (copier, lease) = (
        super::copier(call),
        Lease::of(call.api, Door::Node, call.caller),
    );
    patiently(async move {
        let installed = lease
            .during(copier.import((agent, &volume), archive))
            .await
            .ok_or_else(lapsed)?;
        count("import", &installed);
        result.replaced = installed.map_err(|error| error.reply())?.replaced;
        let state = read(&copier.master).await.map_err(|it| refusal(&it))?;
        if select::is_moving(&state, &subject)
            || !state
                .services
                .volumes_of(&subject, &state.fleet())
                .contains(&volume)
        {
            let why = format!("the volume of {name} was moved or changed during the import");
            return Err(conflict(why, "import the archive again"));
        }
        Ok(reply::json(StatusCode::OK, &result))
    })
    .await
}

pub(super) fn archive_name(call: &Call<'_>) -> Result<String, Box<Reply>> {
    let name = call.parameter("name").as_deref().map(full_name);
    let name = name.ok_or_else(|| invalid("the parameter `name` is missing".to_owned(), ""))?;
    shoal_auth::audit::request::name_object(&name);
    Ok(name)
}

fn one_volume(
    call: &Call<'_>,
    state: &State,
    name: &str,
) -> Result<(Subject, AgentId, OwnedVolume), Box<Reply>> {
    let mut all = Vec::new();
    for subject in
        super::select::select_volumes(call, state, name, super::typed_parameter(call, "index")?)?
    {
        let agent = select::settled_agent(state, &subject).map_err(|why| conflict(why, ""))?;
        let volumes = state.services.volumes_of(&subject, &state.fleet());
        all.extend(volumes.into_iter().map(|it| (subject.clone(), agent, it)));
    }
    let parts = Vec::from_iter(all.iter().map(|(subject, _, it)| Part::of(subject, it)));
    Ok(all.swap_remove(choose_part(
        state,
        name,
        &parts,
        call.parameter("path").as_deref(),
    )?))
}

/// The position of the only volume that has the `wanted` path.
pub(super) fn choose_part(
    state: &State,
    name: &str,
    parts: &[Part],
    wanted: Option<&str>,
) -> Result<usize, Box<Reply>> {
    let path_of = |part: &Part| {
        let mut mounts = select::service(state, name)
            .into_iter()
            .flat_map(|row| row.spec.named_volumes());
        let mount = mounts.find(|it| Subject::Named(it.name.to_string()).key() == part.subject);
        mount.map_or_else(|| part.path.clone(), |it| it.at.to_string())
    };
    let matches = |path: String| wanted.is_none_or(|it| it == path || volume_name(it) == path);
    let choices = parts.iter().map(|it| match it.index {
        Some(index) => format!("--index {index} --path {}", path_of(it)),
        None => format!("--path {}", path_of(it)),
    });
    let hint = format!("choose one of: {}", Vec::from_iter(choices).join(", "));
    match Vec::from_iter((0..parts.len()).filter(|at| matches(path_of(&parts[*at]))))[..] {
        [only] => Ok(only),
        [] if parts.is_empty() => Err(not_found(format!("no volume of {name:.200} matches"), "")),
        [] => Err(not_found(
            format!("{name} has no volume at that path"),
            &hint,
        )),
        [_, _, ..] => Err(invalid(format!("{name} has several volumes"), &hint)),
    }
}
