//! The endpoints of every node: health, metrics, version.

use std::net::SocketAddr;
use std::sync::Arc;

use http::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, StatusCode};
use shoal_agent_shell::metrics::tasks::of_tasks;
use shoal_agent_shell::runtime::{self, AgentSnapshot};
use shoal_host::telemetry::metrics::{Form, Samples, registry, render_with};
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, View};
use shoal_master_shell::metrics::Cluster;
use shoal_mesos::listing::Build;
use shoal_proxy::traffic;

use crate::route::Door;
use crate::state::Api;
use crate::{limits, listing};

/// Whether the node works. A master with a full disk does not; the agent's port ignores that.
pub fn health(api: &Api, door: Door) -> Reply {
    match door == Door::Node && api.board.is_disk_full() {
        true => disk_full(),
        false => reply::empty(StatusCode::OK),
    }
}

/// The answer to a health check of a master whose disk is full.
pub fn disk_full() -> Reply {
    let why = shoal_master::Refused::NoRoom.to_string();
    reply::text(StatusCode::SERVICE_UNAVAILABLE, why)
}

/// Mesos' `/version`.
pub fn version(asked: Option<&str>) -> Reply {
    listing::document(asked, shoal_mesos::listing::version(&Build::default()))
}

/// Refuses a v0 driver on a node without `--libprocess`. The reason is logged, because drivers discard responses.
pub fn driver(door: Door, from: SocketAddr) -> Reply {
    let path = match door {
        Door::Node => "/api/v1/scheduler",
        Door::Agent => "/api/v1/executor",
    };
    let why = format!(
        "Drivers of libmesos (version 0) are not enabled: start this node with --libprocess, or use the HTTP API, {path}"
    );
    tracing::warn!(%from, why, "rejected an unsupported client");
    reply::text(StatusCode::NOT_IMPLEMENTED, why)
}

/// The metrics without the series of services and jobs.
pub async fn node_metrics(api: &Arc<Api>, headers: &HeaderMap) -> Reply {
    metrics(api, headers, |_| Samples::default()).await
}

/// The metrics, in the format that the client accepts. On a master, `workloads` adds the series of
/// services and jobs.
pub async fn metrics(
    api: &Arc<Api>,
    headers: &HeaderMap,
    workloads: impl FnOnce(&View) -> Samples + Send + 'static,
) -> Reply {
    let form = metrics_form(headers);
    let Some(text) = scrape(api, form, workloads).await else {
        let why = "Cannot render the metrics; try again";
        return reply::text(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    match form {
        Form::Json => reply::whole(StatusCode::OK, "application/json", text),
        Form::Text => {
            let mut reply = reply::whole(StatusCode::OK, "text/plain", text);
            let content_type = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            reply.headers_mut().insert(CONTENT_TYPE, content_type);
            reply
        }
    }
}

/// The body of [`metrics()`].
pub async fn scrape(
    api: &Arc<Api>,
    form: Form,
    workloads: impl FnOnce(&View) -> Samples + Send + 'static,
) -> Option<String> {
    let view = ledger(api).await;
    let seen = tasks_seen(api).await;
    // Counting a large ledger is slow, so it runs on a limited number of blocking threads.
    let room = Arc::clone(&api.scrapes).acquire_owned().await;
    let for_writer = Arc::clone(api);
    let written = tokio::task::spawn_blocking(move || {
        let _room = room;
        let samples = view.map(|view| {
            show_cluster(&for_writer, &view);
            workloads(&view)
        });
        if let Some(seen) = seen {
            of_tasks().show(&seen.view.tasks, &runtime::measure(&seen.pids));
        }
        let mut samples = samples.unwrap_or_default();
        if let Some(usage) = for_writer.usage.get() {
            usage.export(&mut samples);
        }
        let site = for_writer.agent.get().and_then(|it| it.info.site());
        traffic::export(&traffic::latest(), site.as_deref(), &mut samples);
        render_with(registry(), samples, form)
    });
    written.await.ok()
}

/// The ledger of a master. If the state machine does not respond in time, the other metrics are
/// still served.
async fn ledger(api: &Api) -> Option<View> {
    let asked = api.master.get()?.ask(shoal_master::Request::ReadStale);
    let Ok(Answer::State(view)) = tokio::time::timeout(limits::SCRAPE, asked).await else {
        return None;
    };
    Some(view)
}

/// The tasks of an agent, with the same timeout. Returns `None` until the keeper has reported the
/// running tasks. Otherwise their usage from before an agent restart would appear as new usage in
/// the next scrape.
async fn tasks_seen(api: &Api) -> Option<AgentSnapshot> {
    let agent = api.agent.get();
    let agent = agent.filter(|agent| agent.status.borrow().keeper)?;
    let seen = tokio::time::timeout(limits::SCRAPE, agent.snapshot()).await;
    seen.ok().flatten()
}

/// Updates the metrics that are computed only at scrape time.
fn show_cluster(api: &Api, view: &View) {
    let (masters, members) = (api.board.masters(), api.board.members());
    let cluster = api.cluster.get_or_init(Cluster::handles);
    cluster.show(view, &masters, &members);
    shoal_edge_shell::site::ledger::export(&view.state);
}

/// Chooses JSON if the client prefers it, and for old clients that send no `Accept` header.
fn metrics_form(headers: &HeaderMap) -> Form {
    let Some(accept) = headers.get(ACCEPT).and_then(|value| value.to_str().ok()) else {
        return Form::Json;
    };
    let mut best = (0_u32, Form::Text);
    for part in accept.split(',') {
        let mut fields = part.split(';').map(str::trim);
        let kind = fields.next().unwrap_or_default();
        let form = match kind {
            "application/json" => Form::Json,
            "text/plain" | "text/*" | "*/*" | "application/openmetrics-text" => Form::Text,
            _ => continue,
        };
        let quality = fields
            .find_map(|field| field.strip_prefix("q="))
            .map_or(1.0, |q| q.parse::<f32>().unwrap_or(0.0));
        let quality = (quality.clamp(0.0, 1.0) * 1000.0) as u32;
        if quality > best.0 {
            best = (quality, form);
        }
    }
    best.1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_take_the_form_that_is_asked_for() {
        for (accept, form) in [
            (None, Form::Json),
            (Some("application/json"), Form::Json),
            (Some("application/json, text/plain, */*"), Form::Json),
            (Some("*/*"), Form::Text),
            (Some("text/plain"), Form::Text),
            (Some("text/html"), Form::Text),
            (Some("application/json;q=0.5, text/plain"), Form::Text),
            (
                Some("application/openmetrics-text;version=1.0.0,text/plain;q=0.5,*/*;q=0.1"),
                Form::Text,
            ),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(accept) = accept {
                headers.insert(ACCEPT, HeaderValue::from_static(accept));
            }
            assert_eq!(metrics_form(&headers), form, "{accept:?}");
        }
    }
}
