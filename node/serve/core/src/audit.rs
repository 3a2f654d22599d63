//! Records HTTP requests in the audit log with the objects that they name, and reads this node's entries.

use std::collections::BTreeMap;

use http::{Request, StatusCode};
use serde_json::value::RawValue;
use shoal_auth::audit::query::{Query, Report};
use shoal_auth::audit::request;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};

use crate::review::IsDryRun;
use crate::route::chronos::Chronos;
use crate::route::marathon::{Marathon, Pods};
use crate::route::{self, Door, Endpoint, Route};

pub use shoal_auth::audit::request::name_object;

/// Records the caller of a request, and whether the request is audited when it is permitted.
pub fn begin<Body>(caller: &Caller, route: &Route, request: &Request<Body>) {
    if let Some(principal) = &caller.principal {
        request::identify(principal.as_str());
    }
    let is_dry_run = request.extensions().get::<IsDryRun>().is_some();
    if !is_dry_run && route.is_audited(request.method(), request.uri().query()) {
        request::keep();
    }
}

/// Marks a response with status 200 that rejects a framework's subscription.
#[derive(Clone, Copy, Debug)]
pub struct Rejected;

/// Marks a WebSocket handshake that succeeds only to deliver a refusal with this status.
#[derive(Clone, Copy, Debug)]
pub struct RefusedWith(pub StatusCode);

/// Records the result of a request.
pub fn finish(reply: &Reply) {
    if reply.extensions().get::<Rejected>().is_some() {
        request::deny("the subscription was rejected");
    }
    let refused = reply.extensions().get::<RefusedWith>();
    request::finish(refused.map_or(reply.status(), |refused| refused.0));
}

/// The service, job, task or other object in a path. With few exceptions, it is the first name.
pub fn object_of(path: &str) -> Option<String> {
    let found = route::route(Door::Node, path)?;
    if let Endpoint::Marathon(
        Marathon::AppTask(_, id)
        | Marathon::Pods(Pods::Instance(_, id))
        | Marathon::AppsBelow(id)
        | Marathon::GroupVersion(id, _),
    ) = found.endpoint
    {
        return Some(id);
    }
    let has_none = matches!(found.endpoint, Endpoint::Chronos((_, Chronos::Figure(_))));
    (!has_none).then_some(found.name)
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
            ("DELETE", "/v2/apps/shop/web/tasks/t1", Some("t1")),
            ("DELETE", "/v2/pods/web::instances/i1", Some("i1")),
            ("PUT", "/v2/groups/versions/1", Some("")),
            ("PUT", "/v1/scheduler/job/night%20ly", Some("night ly")),
            ("POST", "/shoal/v1/agents/a1/drain", Some("a1")),
            ("GET", "/shoal/v1/secrets/shop%2Fdb", Some("shop/db")),
            ("GET", "/shoal/v1/secrets", None),
            ("GET", "/shoal/v1/backup", Some("")),
            ("GET", "/shoal/v1/tasks/t1/terminal", Some("t1")),
            ("GET", "/shoal/v1/agents/a1/terminal", Some("a1")),
        ] {
            let row = route::route(Door::Node, path).unwrap().route;
            let is_audited = row.is_audited(&method.parse().unwrap(), None);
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
