//! Decides which HTTP requests enter the audit log, finds the objects that they name, and reads this node's entries.

use std::collections::BTreeMap;

use http::{Method, Request, StatusCode};
use serde_json::value::RawValue;
use shoal_auth::audit::query::{Query, Report};
use shoal_auth::audit::request;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};

use crate::route::chaos::ChaosRoute;
use crate::route::chronos::Chronos;
use crate::route::kv::KvRoute;
use crate::route::marathon::{Marathon, Pods};
use crate::route::orders::TrashRoute;
use crate::route::security::{SecretRoute, SecurityRoute};
use crate::route::{self, Door, Endpoint, KeyringRoute, Ours, Own};

pub use shoal_auth::audit::request::name_object;

/// Notes the caller of a request, and whether the request is recorded if it is not refused.
pub fn begin<Body>(caller: &Caller, endpoint: &Endpoint, request: &Request<Body>) {
    if let Some(principal) = &caller.principal {
        request::identify(principal.as_str());
    }
    if is_audited(endpoint, request.method(), request.uri().query()) {
        request::keep();
    }
}

/// Marks a response with status 200 that rejects a framework's subscription.
#[derive(Clone, Copy, Debug)]
pub struct Rejected;

/// Marks a WebSocket handshake that succeeds only to deliver a refusal with this status.
#[derive(Clone, Copy, Debug)]
pub struct RefusedWith(pub StatusCode);

/// Notes the result of a request.
pub fn finish(reply: &Reply) {
    if reply.extensions().get::<Rejected>().is_some() {
        request::deny("the subscription was rejected");
    }
    let refused = reply.extensions().get::<RefusedWith>();
    request::finish(refused.map_or(reply.status(), |refused| refused.0));
}

fn is_audited(endpoint: &Endpoint, method: &Method, query: Option<&str>) -> bool {
    // The handlers of these decide by the call in the body.
    let has_calls = matches!(
        endpoint,
        Endpoint::Scheduler
            | Endpoint::Operator
            | Endpoint::Driver(_)
            | Endpoint::Own(Own::Operator | Own::Executor)
    );
    let is_sensitive = matches!(
        endpoint,
        Endpoint::Keyring(KeyringRoute::List)
            | Endpoint::Ours(
                Ours::Backup
                    | Ours::TaskTerminal(_)
                    | Ours::Trash(TrashRoute::Archive(_))
                    | Ours::Security(SecurityRoute::Secrets(SecretRoute::Get(_)))
            )
    );
    let is_write = || method != Method::GET && endpoint.methods().contains(&method.as_str());
    // A plan is sent by POST and changes nothing. A fault has its own entries on the master and on each node.
    let is_query = matches!(
        endpoint,
        Endpoint::Ours(Ours::Status(_))
            | Endpoint::Editor(_)
            | Endpoint::Kv(KvRoute::Renew)
            | Endpoint::Chaos(ChaosRoute::Guard | ChaosRoute::Node)
    );
    !has_calls
        && !is_query
        && (is_sensitive || is_write() || (*endpoint == Endpoint::Logging && query.is_some()))
}

/// The service, job, task or other object in a path.
pub fn object_of(path: &str) -> Option<String> {
    let endpoint = route::route(Door::Node, path)?;
    if let Endpoint::Marathon(which) = endpoint {
        return of_marathon(which);
    }
    if let Endpoint::Chronos((_, which)) = endpoint {
        return of_chronos(which);
    }
    route::name_in(path)
}

fn of_marathon(which: Marathon) -> Option<String> {
    match which {
        Marathon::App(id)
        | Marathon::AppsBelow(id)
        | Marathon::Restart(id)
        | Marathon::AppTasks(id)
        | Marathon::AppTask(_, id)
        | Marathon::Versions(id)
        | Marathon::Version(id, _)
        | Marathon::Group(id)
        | Marathon::GroupApps(id)
        | Marathon::GroupVersions(id)
        | Marathon::GroupVersion(id, _)
        | Marathon::Deployment(id)
        | Marathon::QueueDelay(id)
        | Marathon::Pods(
            Pods::One(id)
            | Pods::Status(id)
            | Pods::Versions(id)
            | Pods::Version(id, _)
            | Pods::Instances(id)
            | Pods::Instance(_, id)
            | Pods::Restart(id)
            | Pods::Scale(id),
        ) => Some(id),
        Marathon::Ping
        | Marathon::Info
        | Marathon::Leader
        | Marathon::Plugins
        | Marathon::Events
        | Marathon::Apps
        | Marathon::Pods(Pods::All | Pods::Statuses)
        | Marathon::Tasks
        | Marathon::TasksDelete
        | Marathon::Deployments
        | Marathon::Queue => None,
    }
}

fn of_chronos(which: Chronos) -> Option<String> {
    match which {
        Chronos::Job(name)
        | Chronos::Statistics(name)
        | Chronos::Succeed(name)
        | Chronos::Kill(name)
        | Chronos::Finish(name)
        | Chronos::Progress(name, _) => Some(name),
        Chronos::Jobs
        | Chronos::Search
        | Chronos::Summary
        | Chronos::Figure(_)
        | Chronos::Dot
        | Chronos::Csv
        | Chronos::Write
        | Chronos::Depend
        | Chronos::KillAll
        | Chronos::Leader => None,
    }
}

/// Names the objects in a JSON body: an object, or a list of objects. Only the top-level `fields` are read.
pub fn name_from_body(body: &[u8], fields: &[&str]) {
    visit_ids(body, fields, &mut name_object);
}

fn visit_ids(json: &[u8], fields: &[&str], visit: &mut dyn FnMut(&str)) {
    match json.trim_ascii_start().first() {
        Some(b'"') if fields.is_empty() => serde_json::from_slice::<String>(json)
            .iter()
            .for_each(|id| visit(id)),
        Some(b'{') if !fields.is_empty() => {
            let object: BTreeMap<String, &RawValue> =
                serde_json::from_slice(json).unwrap_or_default();
            for value in fields.iter().filter_map(|field| object.get(*field)) {
                visit_ids(value.get().as_bytes(), &[], visit);
            }
        }
        Some(b'[') => {
            let list: Vec<&RawValue> = serde_json::from_slice(json).unwrap_or_default();
            // Nested lists are skipped, which bounds the recursion.
            for value in list.iter().filter(|value| !value.get().starts_with('[')) {
                visit_ids(value.get().as_bytes(), fields, visit);
            }
        }
        Some(_) | None => {}
    }
}

/// Parses the query of a request for entries.
///
/// # Errors
/// The response: 400.
pub fn parse_query(parameters: Option<&str>) -> Result<Query, Box<Reply>> {
    let parsed = Query::parse(|name| shoal_http::query::query(parameters, name));
    parsed.map_err(|why| Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", "")))
}

/// Reads this node's entries.
///
/// # Errors
/// The reason why its files cannot be read.
pub async fn read_own(query: Query) -> Result<Report, String> {
    let read = tokio::task::spawn_blocking(move || shoal_auth::audit::read(&query)).await;
    let read = read.unwrap_or_else(|error| Err(error.into()));
    read.map_err(|error| format!("cannot read the audit log: {error}"))
}

/// Answers a master that asks for this node's entries.
pub async fn serve_own(parameters: Option<&str>) -> Reply {
    let query = match parse_query(parameters) {
        Ok(query) => query,
        Err(refusal) => return *refusal,
    };
    match read_own(query).await {
        Ok(report) => respond(&report),
        Err(why) => reply::problem(StatusCode::INTERNAL_SERVER_ERROR, why, "", ""),
    }
}

/// A report as a response.
pub fn respond(report: &Report) -> Reply {
    let json = serde_json::to_vec(report).expect("a report is plain data");
    reply::whole(StatusCode::OK, "application/json", json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_and_sensitive_reads_are_audited_with_their_objects() {
        for (method, path, expected) in [
            ("GET", "/v2/apps/shop/web", None),
            ("POST", "/health", None),
            ("POST", "/api/v1/scheduler", None),
            ("POST", "/v2/apps", Some("")),
            ("POST", "/shoal/v1/apply", Some("")),
            ("POST", "/shoal/v1/plan-toml", None),
            ("POST", "/shoal/v1/services/a%2Fb/stop", Some("a/b")),
            ("POST", "/v2/apps/shop/web/restart", Some("/shop/web")),
            ("PUT", "/v1/scheduler/job/night%20ly", Some("night ly")),
            ("POST", "/shoal/v1/agents/a1/drain", Some("a1")),
            ("GET", "/shoal/v1/secrets/shop%2Fdb", Some("shop/db")),
            ("GET", "/shoal/v1/secrets", None),
            ("GET", "/shoal/v1/backup", Some("")),
            ("GET", "/shoal/v1/tasks/t1/terminal", Some("t1")),
        ] {
            let endpoint = route::route(Door::Node, path).unwrap();
            let is_audited = is_audited(&endpoint, &method.parse().unwrap(), None);
            let object = is_audited.then(|| object_of(path).unwrap_or_default());
            assert_eq!(object.as_deref(), expected, "{method} {path}");
        }
    }

    #[test]
    fn only_ids_are_taken_from_a_body() {
        for (body, expected) in [
            (
                r#" {"cmd": "hush", "env": {"id": "hush"}, "id": "/w\u0065b"}"#,
                "/web ",
            ),
            (r#"[{"id": "/a"}, {"id": "/b"}, [{"id": "/c"}]]"#, "/a /b "),
            (
                r#"{"ids": ["t1", 2, "t3"], "id": {"id": "hush"}}"#,
                "t1 t3 ",
            ),
            (r#"{"id": "/decoy", "ids": 1, "id": "/web"}"#, "/web "),
            ("{hush", ""),
        ] {
            let mut found = String::new();
            visit_ids(body.as_bytes(), &["id", "ids"], &mut |id| {
                found.extend([id, " "])
            });
            assert_eq!(found, expected, "{body}");
        }
    }
}
