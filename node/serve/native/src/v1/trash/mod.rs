//! `/shoal/v1/trash`: lists, downloads, restores and purges the trash entries of all agents.
//!
//! Only agents know their entries, so each request is relayed through tunnels.

pub(super) mod named;
mod relay;
mod stopped;
mod volumes;

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body_util::BodyExt as _;
use serde::Serialize;
use shoal_api::{AgentId, ServiceId};
use shoal_auth::authorize::{List, Object};
use shoal_client::trash::{Entry, Listing, Preview, Restored, Target};
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master::View;
use shoal_serve_core::authorization;
use shoal_serve_core::route::orders::TrashRoute;
use tokio::sync::mpsc;
use tokio::time::timeout;

use self::relay::Relay;
use super::inside::passed_on;
use super::{Call, Outcome, allowed};
use crate::limits;

pub(super) async fn trash(call: &Call<'_>, route: TrashRoute) -> Outcome {
    let view = call.view().await?;
    match route {
        TrashRoute::List => list_trash(call, &view).await,
        TrashRoute::ListNamed => Ok(document(&named::named_volumes(call, &view))),
        TrashRoute::RemoveNamed(name) => named::remove_named(call, &view, &name).await,
        TrashRoute::Preview => preview_removal(call, &view),
        TrashRoute::Archive(id) => {
            let (agent, entry) = find_entry(call, &view, &id).await?;
            may_read(call, &entry)?;
            Ok(passed_on(relay(call).archive(agent, &id).await?))
        }
        TrashRoute::Purge(id) => {
            let (agent, entry) = find_entry(call, &view, &id).await?;
            may_remove(call, &entry)?;
            let relay = relay(call);
            patiently(async move {
                relay.purge(agent, &id).await?;
                Ok(document(&entry))
            })
            .await
        }
        TrashRoute::Restore(id) => restore_entry(call, &view, &id).await,
    }
}

fn relay(call: &Call<'_>) -> Relay {
    Relay {
        api: Arc::clone(call.api),
        master: call.master.clone(),
    }
}

/// The entries that the caller may see, on the agent in the parameter `agent` or on all.
async fn entries(call: &Call<'_>, view: &View) -> Result<relay::Found, Box<Reply>> {
    let only = call.parameter("agent");
    let mut found = relay(call).entries(view, only.as_deref()).await?;
    let sight = call.sight();
    let sees = |user: &String| sight.built_in(Some(user));
    (found.entries)
        .retain(|(_, entry)| entry.users.iter().all(sees) && sight.covers(&entry.service));
    for (_, entry) in &mut found.entries {
        entry.publish();
    }
    Ok(found)
}

async fn list_trash(call: &Call<'_>, view: &View) -> Outcome {
    let service = call.parameter("service");
    let service = service.as_deref().map(named::full_name);
    let found = entries(call, view).await?;
    let entries = found.entries.into_iter().map(|(_, entry)| entry);
    let is_wanted = |entry: &Entry| {
        let service = service.as_ref();
        service.is_none_or(|service| service.as_str() == entry.service)
    };
    Ok(document(&Listing {
        entries: entries.filter(is_wanted).collect(),
        unreachable: found.unreachable,
    }))
}

async fn find_entry(
    call: &Call<'_>,
    view: &View,
    id: &str,
) -> Result<(AgentId, Entry), Box<Reply>> {
    let found = entries(call, view).await?;
    let mut entries = found.entries.into_iter();
    entries.rfind(|(_, entry)| entry.id == id).ok_or_else(|| {
        let why = match found.unreachable.join(", ").as_str() {
            "" => format!("trash entry {id} does not exist"),
            names => format!("trash entry {id} was not found; unreachable agents: {names}"),
        };
        let hint = "`shoal trash list` shows the entries";
        problem(StatusCode::NOT_FOUND, why, hint)
    })
}

fn may_read(call: &Call<'_>, entry: &Entry) -> Result<(), Box<Reply>> {
    let mut users = entry.users.iter();
    users.try_for_each(|user| call.may(List::AccessSandboxes, Object::Named(user)))
}

/// Removing an entry needs the permissions that removing its service needed.
fn may_remove(call: &Call<'_>, entry: &Entry) -> Result<(), Box<Reply>> {
    let mut users = entry.users.iter();
    users.try_for_each(|user| {
        allowed(call.caller.may_use_data_of(user))?;
        call.may(List::RunTasks, Object::Named(user))
    })?;
    let (policy, lists) = (&call.api.policy, authorization::VOLUME_LISTS);
    allowed(authorization::use_role(
        policy,
        call.caller,
        lists,
        &entry.role,
    ))
}

fn preview_removal(call: &Call<'_>, view: &View) -> Outcome {
    let id = service_id(&call.parameter("service").unwrap_or_default())?;
    let service = view.state.services.service(&id);
    let service = service.filter(|row| call.sight().service(&id, &row.spec));
    let volumes = service.map(|row| volumes::preview(view, &call.api.board.members(), row));
    Ok(document(&Preview {
        volumes: volumes.unwrap_or_default(),
    }))
}

/// The sized volume that a restore replaces.
fn stopped_instance(
    call: &Call<'_>,
    view: &View,
    name: &str,
    index: Option<u32>,
    path: &str,
) -> Result<volumes::Destination, Box<Reply>> {
    let name = service_id(name)?;
    allowed(call.caller.may_change(name.as_str()))?;
    let Some(service) = view.state.services.service(&name) else {
        let hint = "apply the service, scale it to 0, and restore again";
        let why = format!("service {name} does not exist");
        return Err(problem(StatusCode::NOT_FOUND, why, hint));
    };
    let policy = &call.api.policy;
    allowed(authorization::serve(
        policy,
        call.caller,
        &name,
        &service.spec,
    ))?;
    volumes::stopped(view, (&name, service), index, path)
}

async fn restore_entry(call: &Call<'_>, view: &View, id: &str) -> Outcome {
    let target: Target = call.json()?;
    let (from, entry) = find_entry(call, view, id).await?;
    may_read(call, &entry)?;
    may_remove(call, &entry)?;
    // Finding the entry can take seconds, in which the service may have changed.
    let view = call.ask_for_view(shoal_master::Request::Read).await?;
    let name = target.service.as_ref().unwrap_or(&entry.service);
    let path = target.path.unwrap_or(entry.path);
    let to = match path == shoal_api::named::PATH {
        true => named::idle_named(call, &view, name)?,
        false => stopped_instance(call, &view, name, target.index.or(entry.index), &path)?,
    };
    let relay = relay(call);
    patiently(async move {
        let installed = relay.restore((from, &entry.id), &to).await?;
        Ok(document(&Restored {
            entry: entry.id,
            service: to.volume.owner.service,
            index: to.volume.owner.index,
            path,
            agent: to.agent_name,
            copied: from != to.agent,
            replaced: installed.replaced,
        }))
    })
    .await
}

fn problem(status: StatusCode, why: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, why, "", hint))
}

fn document(document: &impl Serialize) -> Reply {
    reply::json(StatusCode::OK, document)
}

fn service_id(text: &str) -> Result<ServiceId, Box<Reply>> {
    ServiceId::new(&format!("/{}", text.trim_matches('/'))).map_err(|why| {
        let why = format!("'{text}' is not a valid service id: {why}");
        problem(StatusCode::BAD_REQUEST, why, "")
    })
}

/// Runs an operation to its end, even if the caller disconnects. A slow one answers 200 early, sends
/// newlines to keep the connection alive, and ends with its result or its error.
pub async fn patiently(operation: impl Future<Output = Outcome> + Send + 'static) -> Outcome {
    let mut running = tokio::spawn(operation);
    let crashed = |_| Err(Box::new(super::unexpected()));
    if let Ok(ended) = timeout(limits::TRASH_KEEPALIVE, &mut running).await {
        return ended.unwrap_or_else(crashed);
    }
    let (pieces, stream) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    tokio::spawn(async move {
        let ended = loop {
            match timeout(limits::TRASH_KEEPALIVE, &mut running).await {
                Ok(ended) => break ended.unwrap_or_else(crashed),
                Err(_) => drop(pieces.try_send(Bytes::from_static(b"\n"))),
            }
        };
        let Ok(body) = ended.unwrap_or_else(|refusal| *refusal).collect().await;
        let _disconnected = pieces.send(body.to_bytes()).await;
    });
    let mut reply = Reply::new(ReplyBody::Stream(stream));
    let json = HeaderValue::from_static("application/json");
    reply.headers_mut().insert(CONTENT_TYPE, json);
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_operation_keeps_the_connection_alive_and_ends_with_its_error() {
        let slow = patiently(async {
            let _elapsed = timeout(
                limits::TRASH_KEEPALIVE * 7 / 2,
                std::future::pending::<()>(),
            )
            .await;
            Err(problem(StatusCode::CONFLICT, "too late".to_owned(), ""))
        });
        let reply = slow.await.unwrap();
        assert_eq!(reply.status(), StatusCode::OK);
        let Ok(body) = reply.collect().await;
        let body = body.to_bytes();
        assert!(body.starts_with(b"\n\n{"));
        let document: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(document["error"], "too late");
    }
}
