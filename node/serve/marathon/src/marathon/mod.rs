//! The Marathon API, `/v2`, on every master: apps, pods, groups, tasks, deployments, the queue and
//! events.
//!
//! `shoal-marathon` defines the JSON format, and the ledger applies changes to services. Source:
//! Marathon.

pub(crate) mod actions;
mod apps;
mod change;
mod events;
mod groups;
mod news;
mod options;
pub mod pods;
mod scope;
mod size;
mod status;

use std::sync::Arc;

use http::header::{
    ALLOW, CACHE_CONTROL, EXPIRES, HeaderName, HeaderValue, LOCATION, PRAGMA, X_FRAME_OPTIONS,
    X_XSS_PROTECTION,
};
use http::{HeaderMap, Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::{Map, Value, json};
use shoal_api::service::Deployed;
use shoal_api::{ServiceId, ServiceRefusal, ServiceSpec};
use shoal_auth::authorize::{Action, Caller, Denied, List, Object, Sight};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Moment, Others, ServiceRow};
use shoal_host::clock;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_marathon::{Problem, Unparsed, resolve};
use shoal_master::{Answer, Refused, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::Review;
use shoal_serve_core::route::marathon::Marathon;
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, authorization, listing, responses};

/// A response, or an error response that ends the request early.
type Outcome = Result<Reply, Box<Reply>>;

/// The header that names the deployment of a change.
const DEPLOYMENT: HeaderName = HeaderName::from_static("marathon-deployment-id");

/// A parsed request.
struct Call<'a> {
    api: &'a Arc<Api>,
    caller: &'a Caller,
    master: &'a Mailbox,
    query: Option<&'a str>,
    headers: &'a HeaderMap,
    accepts_events: bool,
    /// Whether the client accepts plain text but not JSON.
    accepts_text: bool,
    /// Whether a native route made the call. Only those can turn an app into a pod, or the reverse.
    is_native: bool,
    review: Review,
    body: &'a [u8],
}

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    which: Marathon,
    methods: &[&str],
    request: Request<Incoming>,
) -> Reply {
    let mut reply = serve(api, caller, master, which, methods, request).await;
    let headers = reply.headers_mut();
    for (name, value) in [
        (X_FRAME_OPTIONS, "DENY"),
        (X_XSS_PROTECTION, "1; mode=block"),
        (CACHE_CONTROL, "no-cache, no-store, must-revalidate"),
        (PRAGMA, "no-cache"),
        (EXPIRES, "0"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    let leader = listing::leader(api).map(|leader| format!("{}://{}", api.scheme(), leader.http));
    if let Some(Ok(leader)) = leader.map(|leader| HeaderValue::from_str(&leader)) {
        headers.insert(HeaderName::from_static("x-marathon-leader"), leader);
    }
    reply
}

async fn serve(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    which: Marathon,
    methods: &[&str],
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let method = match parts.method.clone() {
        Method::HEAD => Method::GET,
        method => method,
    };
    if !methods.contains(&method.as_str()) {
        let mut reply = told(
            StatusCode::METHOD_NOT_ALLOWED,
            "HTTP 405 Method Not Allowed",
        );
        if let Ok(allow) = HeaderValue::from_str(&methods.join(", ")) {
            reply.headers_mut().insert(ALLOW, allow);
        }
        return reply;
    }
    // A caller that may not run tasks as any user can change nothing, whatever the body contains.
    // The leader route has its own check.
    if method != Method::GET && which != Marathon::Leader {
        let (action, any) = (Action::Ruled(List::RunTasks), Object::Something);
        if let Err(denied) = api.policy.authorize(caller, action, any) {
            return told(StatusCode::FORBIDDEN, &denied.to_string());
        }
    }
    let is_list = which == Marathon::Apps && method != Method::POST;
    let bounds = match is_list || matches!(which, Marathon::Group(_)) {
        true => Bounds::BULK,
        false => Bounds::DOCUMENT,
    };
    let bytes = match body::read_text(bounds, &parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return told(error.status(), &error.to_string()),
    };
    let field = if which == Marathon::TasksDelete {
        "ids"
    } else {
        "id"
    };
    audit::name_from_body(&bytes, &[field]);
    let accepts = parts.headers.get(http::header::ACCEPT);
    let accepts = accepts.and_then(|accepts| accepts.to_str().ok());
    let call = Call {
        api,
        caller,
        master,
        query: parts.uri.query(),
        headers: &parts.headers,
        accepts_events: accepts.is_some_and(|kinds| kinds.contains("text/event-stream")),
        accepts_text: accepts
            .is_some_and(|kinds| kinds.contains("text/plain") && !kinds.contains("json")),
        is_native: false,
        review: Review::of(&parts),
        body: &bytes,
    };
    let outcome = call.serve(which, &method).await;
    outcome.unwrap_or_else(|refusal| *refusal)
}

impl Call<'_> {
    async fn serve(&self, which: Marathon, method: &Method) -> Outcome {
        let reads = method == Method::GET;
        self.check_path(&which, method)?;
        match which {
            Marathon::Ping => Ok(reply::text(StatusCode::OK, "pong")),
            Marathon::Info => self.info(),
            Marathon::Leader if reads => self.leader(),
            Marathon::Leader => self.abdicate().await,
            Marathon::Plugins => Ok(reply::json(StatusCode::OK, &json!({ "plugins": [] }))),
            Marathon::Events => self.events(),
            Marathon::Apps if reads => self.apps().await,
            Marathon::Apps if method == Method::POST => self.create().await,
            Marathon::Apps => self.update_all(method == Method::PATCH).await,
            Marathon::App(id) if reads => self.app(&id).await,
            Marathon::App(id) if method == Method::DELETE => self.remove(&id).await,
            Marathon::App(id) => self.update(&id, method == Method::PATCH).await,
            Marathon::AppsBelow(group) => self.apps_below(&group).await,
            Marathon::Restart(id) => self.restart(&id).await,
            Marathon::AppTasks(id) if reads => self.app_tasks(&id).await,
            Marathon::AppTasks(id) => self.kill_of_app(&id, None).await,
            Marathon::AppTask(id, task) => self.kill_of_app(&id, Some(&task)).await,
            Marathon::Versions(id) => self.versions(&id).await,
            Marathon::Version(id, version) => self.version(&id, &version).await,
            Marathon::GroupApps(path) => self.apps_of_group(&path).await,
            Marathon::GroupVersions(path) => self.group_versions(&path).await,
            Marathon::GroupVersion(path, version) if reads => {
                self.group_version(&path, &version).await
            }
            Marathon::GroupVersion(path, version) => self.restore_group(&path, &version).await,
            Marathon::Group(path) if reads => self.group(&path).await,
            Marathon::Group(path) if method == Method::DELETE => self.remove_group(&path).await,
            Marathon::Group(path) => self.write_group(&path, method == Method::POST).await,
            Marathon::Pods(which) => self.pods(which, method).await,
            Marathon::Tasks => self.tasks().await,
            Marathon::TasksDelete => self.kill_named().await,
            Marathon::Deployments => self.deployments().await,
            Marathon::Deployment(id) => self.cancel(&id).await,
            Marathon::Queue => self.queue().await,
            Marathon::QueueDelay(id) => self.end_delay(&id).await,
        }
    }

    /// Parses a boolean query parameter. Source: Marathon.
    fn flag(&self, name: &str, default: Flag) -> Flag {
        match query(self.query, name) {
            None => default,
            Some(text) if text.eq_ignore_ascii_case("true") => Flag::Yes,
            Some(_) => Flag::No,
        }
    }

    async fn view(&self) -> Result<View, Box<Reply>> {
        let view = listing::read(self.master, "There is no leader").await;
        view.map_err(|why| Box::new(unchanged(&why)))
    }

    /// Serializes a listing on a separate thread, so that it blocks neither the state machine nor
    /// other connections.
    async fn written(&self, write: impl FnOnce() -> Value + Send + 'static) -> Outcome {
        let write = move || write().to_string();
        listing::written(self.api, "application/json", write).await
    }

    fn sight(&self) -> Sight {
        self.api.policy.sight(self.caller)
    }

    /// Checks that the caller may run tasks as the user of an app, or as every user of a pod.
    fn may(&self, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Box<Reply>> {
        allowed(authorization::serve(
            &self.api.policy,
            self.caller,
            id,
            spec,
        ))
    }

    fn json(&self) -> Result<Value, Box<Reply>> {
        size::document("the body", self.body)
    }

    fn object(&self) -> Result<Map<String, Value>, Box<Reply>> {
        size::object("the body", self.body)
    }

    fn unparsed(&self) -> Result<Unparsed<'_>, Box<Reply>> {
        Unparsed::new(self.body).map_err(|problem| refused(&problem))
    }

    fn others(&self, default: Flag) -> Others {
        match self.flag("force", default) {
            Flag::Yes => Others::Cancel,
            Flag::No => Others::Respect,
        }
    }

    /// Submits a command to the ledger. The error lets the caller decide whether to retry.
    async fn order(&self, command: ServicesCommand) -> Result<Option<Deployed>, Unchanged> {
        let changes = if let ServicesCommand::Change { changes, .. } = &command {
            Some(&changes[..])
        } else if let ServicesCommand::ChangeIndexes { change, .. } = &command {
            Some(std::slice::from_ref(change))
        } else {
            None
        };
        if let Some(changes) = changes {
            let mut size = size::Size::default();
            for spec in changes.iter().filter_map(|change| change.wanted.spec()) {
                size.add(spec).map_err(Unchanged::Other)?;
            }
            self.may_notify(changes).await.map_err(Unchanged::Other)?;
        }
        self.may_cancel(&command).await.map_err(Unchanged::Other)?;
        match self
            .master
            .ask(shoal_master::Request::ChangeServices(command))
            .await
        {
            Answer::Deployed(deployed) => Ok(Some(deployed)),
            Answer::Done => Ok(None),
            Answer::Refused(Refused::Service(refusal)) => Err(Unchanged::Ledger(refusal)),
            Answer::Refused(refused) if refused.is_disk_full() => {
                Err(Unchanged::Other(Box::new(unchanged(&refused.to_string()))))
            }
            Answer::Refused(refused) => {
                let status = match matches!(refused, Refused::NeedsLevel(_)) {
                    true => StatusCode::CONFLICT,
                    false => responses::status_of(&refused),
                };
                let reply = told(status, &refused.to_string());
                Err(Unchanged::Other(Box::new(reply)))
            }
            Answer::State(_)
            | Answer::RunCreated(_)
            | Answer::Batch(_)
            | Answer::File(_)
            | Answer::Explained(_) => {
                unreachable!("a change of services has no such answer")
            }
        }
    }
}

/// The value of a boolean query parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flag {
    Yes,
    No,
}

/// Why a change to services was not made.
#[derive(Debug)]
enum Unchanged {
    /// The ledger rejected it.
    Ledger(ServiceRefusal),
    /// It did not reach the ledger.
    Other(Box<Reply>),
}

impl From<Unchanged> for Box<Reply> {
    fn from(refusal: Unchanged) -> Box<Reply> {
        match refusal {
            Unchanged::Ledger(refusal) => {
                let mut reply = by_ledger(&refusal);
                // A native route rewords the refusal.
                reply.extensions_mut().insert(refusal);
                Box::new(reply)
            }
            Unchanged::Other(reply) => reply,
        }
    }
}

fn allowed(asked: Result<(), Denied>) -> Result<(), Box<Reply>> {
    asked.map_err(|denied| {
        Box::new(told(
            StatusCode::FORBIDDEN,
            &authorization::explain(&denied),
        ))
    })
}

/// A JSON response with a message. Source: Marathon.
fn told(status: StatusCode, message: &str) -> Reply {
    reply::json(status, &json!({ "message": message }))
}

/// A 503 for a request that changed nothing, so that the CLI tries the next master.
fn unchanged(message: &str) -> Reply {
    let document = json!({ "message": message, "unchanged": true });
    reply::json(StatusCode::SERVICE_UNAVAILABLE, &document)
}

fn refused(problem: &Problem) -> Box<Reply> {
    let status = StatusCode::from_u16(problem.status()).unwrap_or(StatusCode::BAD_REQUEST);
    Box::new(reply::json(status, &problem.to_json()))
}

/// A refusal with Marathon's message, which its clients match.
fn by_ledger(refusal: &ServiceRefusal) -> Reply {
    let missing = |what: String| told(StatusCode::NOT_FOUND, &format!("{what} does not exist"));
    let invalid = |why: String| told(StatusCode::UNPROCESSABLE_ENTITY, &why);
    match refusal {
        ServiceRefusal::NotFound(id) => missing(format!("App '{id}'")),
        ServiceRefusal::NoDeployment(id) => missing(format!("DeploymentPlan {id}")),
        ServiceRefusal::Changed(_) | ServiceRefusal::NotSo(..) => {
            told(StatusCode::CONFLICT, &refusal.to_string())
        }
        ServiceRefusal::Cycle(path) => {
            invalid(format!("Dependency graph has cyclic dependencies: {path}"))
        }
        ServiceRefusal::Clash(id) => invalid(format!(
            "Groups and Applications may not have the same identifier: {id}"
        )),
        ServiceRefusal::OtherKind(id) => invalid(format!(
            "Applications and Pods may not share the same id: {id}"
        )),
        ServiceRefusal::Resident(_) | ServiceRefusal::Exclusive(_) | ServiceRefusal::Volume(_) => {
            invalid(refusal.to_string())
        }
        ServiceRefusal::TooMany { .. } => told(StatusCode::FORBIDDEN, &refusal.to_string()),
        ServiceRefusal::Locked(deployments) => {
            let ids = deployments.iter().map(|id| json!({ "id": id.to_string() }));
            let document = json!({
                "message": "App is locked by one or more deployments. Override with the option '?force=true'. View details at '/v2/deployments/<DEPLOYMENT_ID>'.",
                "deployments": ids.collect::<Vec<_>>(),
            });
            reply::json(StatusCode::CONFLICT, &document)
        }
    }
}

/// The answer to a change: its version and its deployment.
fn deployed(status: StatusCode, deployed: Deployed) -> Reply {
    let document = json!({
        "version": deployed.version.to_string(),
        "deploymentId": deployed.deployment.to_string(),
    });
    with_deployment(reply::json(status, &document), deployed)
}

fn with_deployment(mut reply: Reply, deployed: Deployed) -> Reply {
    if let Ok(id) = HeaderValue::from_str(&deployed.deployment.to_string()) {
        reply.headers_mut().insert(DEPLOYMENT, id);
    }
    reply
}

fn with_location(mut reply: Reply, path: &str) -> Reply {
    if let Ok(path) = HeaderValue::from_str(path) {
        reply.headers_mut().insert(LOCATION, path);
    }
    reply
}

/// The current time, as the ledger would apply a command.
fn moment(view: &View) -> Moment {
    Moment::new(view.time, clock::calendar())
}

fn id_of(path: &str) -> Result<ServiceId, Box<Reply>> {
    resolve("", path).map_err(|_| no_app(path))
}

fn no_app(path: &str) -> Box<Reply> {
    let path: String = path.chars().take(200).collect();
    let why = format!("App '{path}' does not exist");
    Box::new(told(StatusCode::NOT_FOUND, &why))
}

/// Whether a caller may see an app or a pod.
fn sees(sight: &Sight, id: &ServiceId, row: &ServiceRow) -> bool {
    sight.service(id, &row.spec)
}

/// Whether a service is an app, and the caller may see it.
fn sees_app(sight: &Sight, id: &ServiceId, row: &ServiceRow) -> bool {
    !row.spec.is_pod() && sees(sight, id, row)
}
