//! The routes that a master relays to a task's agent: the files of its sandbox, commands and forwarded ports.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, UPGRADE};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, ContainerId, Timestamp};
use shoal_auth::authorize::{Caller, List, Object, Sight, user_of};
use shoal_client::exec;
use shoal_client::port_forward::{self, PortForward};
use shoal_host::clock;
use shoal_http::body;
use shoal_http::query::encode;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::drive::tunnels::TunnelError;
use shoal_serve_core::exec::authorize_user;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::responses::switching_to;
use shoal_serve_core::route::{Door, HostSession, Ours};
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::Seen;
use shoal_v1::tasks::{LogOffset, LogTimes, SandboxListing};
use tokio::sync::mpsc;

use super::task_ports::ports_of;
use super::tasks;
use super::tasks::{Meant, Which};
use super::{Call, Outcome, allowed, names};
use crate::limits;

/// How many agents are asked at once for the resource usage of their tasks.
pub(super) const ASKED_AT_ONCE: usize = 32;

pub(super) fn away(error: &TunnelError) -> Box<Reply> {
    let (status, hint) = match error {
        TunnelError::Silent(_) | TunnelError::Broken(..) => (
            StatusCode::BAD_GATEWAY,
            "retry when the agent has reconnected; `shoal agents` shows its status",
        ),
        TunnelError::Busy => (StatusCode::SERVICE_UNAVAILABLE, ""),
    };
    Box::new(reply::problem(status, error.to_string(), "", hint))
}

/// A request to an agent about a position in one of a task's logs.
fn log_question(
    path: &str,
    task: &Assignment,
    file: &str,
    position: (&str, &str),
) -> Request<Full<Bytes>> {
    let key = task.process();
    let query = [
        ("framework", key.framework.as_str()),
        ("task", key.task.as_str()),
        ("launch", &key.launch.0.to_string()),
        ("file", file),
        position,
    ];
    question(path, &query)
}

/// Builds a request to an agent.
pub(super) fn question(path: &str, query: &[(&str, &str)]) -> Request<Full<Bytes>> {
    let pairs = query.iter();
    let pairs = pairs.map(|(name, value)| format!("{name}={}", encode(value)));
    let uri = format!("{path}?{}", pairs.collect::<Vec<String>>().join("&"));
    let request = Request::get(uri).header(http::header::HOST, "agent");
    request.body(Full::default()).expect("it is well-formed")
}

/// The agent's path for a file in a task's sandbox.
fn path_in(task: &Assignment, path: &str) -> String {
    let key = task.process();
    let container = ContainerId::of(task.agent, key.launch);
    let inside = path.split('/').filter(|part| !matches!(*part, "" | "."));
    let inside: Vec<&str> = inside.collect();
    format!(
        "/frameworks/{}/executors/{}/runs/{container}/{}",
        key.framework,
        key.task.executor(),
        inside.join("/")
    )
}

/// Reads an agent's whole JSON response, or returns its refusal unchanged.
pub(super) async fn document(response: Response<Incoming>) -> Result<Value, Box<Reply>> {
    parsed(response).await
}

/// An agent's JSON response as its type, or the agent's refusal unchanged.
pub(super) async fn parsed<T: DeserializeOwned>(
    response: Response<Incoming>,
) -> Result<T, Box<Reply>> {
    let status = response.status();
    let broken = || {
        let why = "the agent's response was interrupted";
        Box::new(reply::problem(StatusCode::BAD_GATEWAY, why, "", ""))
    };
    let bytes = Limited::new(response.into_body(), limits::HTTP_BODY_BYTES);
    let bytes = bytes.collect().await.map_err(|_| broken())?.to_bytes();
    if !status.is_success() {
        return Err(Box::new(reply::whole(status, "application/json", bytes)));
    }
    serde_json::from_slice(&bytes).map_err(|_| broken())
}

/// The current or latest launch of the named task, or its executor if only that has a process and a
/// sandbox.
pub(super) async fn launched(
    call: &Call<'_>,
    task: &str,
    which: Which,
    list: List,
) -> Result<(View, Assignment), Box<Reply>> {
    let meant = tasks::resolve(call, task, which).await?;
    tasks::may_touch(call, list, &meant).await?;
    let view = call.view().await?;
    let all = Sight::default();
    let found = match &meant {
        Meant::Task(framework, task) => {
            let seen = Seen::new(&view.state, &all);
            seen.assignment(framework, task.as_str()).cloned()
        }
        Meant::NoTask(_) => None,
    };
    let Some(found) = found else {
        return Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            format!("task {task} does not exist, or has no sandbox"),
            "",
            "`shoal tasks --all` lists tasks; a task that is waiting for resources has no \
             sandbox yet",
        )));
    };
    let process = found.process();
    // An executor that has ended has no row, but its sandbox may remain.
    let executor = view.state.offers.task(&process);
    let Some(executor) = executor.filter(|_| process != found.key) else {
        return Ok((view, found));
    };
    let executor = Assignment::clone(&executor.assignment);
    call.may(list, Object::Named(user_of(&executor)))?;
    Ok((view, executor))
}

async fn ask_agent(
    call: &Call<'_>,
    agent: AgentId,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, Box<Reply>> {
    let asked = call.api.tunnels.ask(call.master, agent, request).await;
    asked.map_err(|error| away(&error))
}

/// Lists a directory of a sandbox.
pub(super) async fn task_files(call: &Call<'_>, task: &str) -> Outcome {
    let (_, task) = launched(call, task, Which::Any, List::AccessSandboxes).await?;
    let path = call.parameter("path").unwrap_or_default();
    let request = question("/files", &[("path", &path_in(&task, &path))]);
    let answer: SandboxListing = parsed(ask_agent(call, task.agent, request).await?).await?;
    Ok(reply::json(StatusCode::OK, &answer))
}

/// Streams a whole file of a sandbox.
pub(super) async fn task_file(call: &Call<'_>, task: &str) -> Outcome {
    let (_, task) = launched(call, task, Which::Any, List::AccessSandboxes).await?;
    let path = call.parameter("path").unwrap_or_default();
    allowed(call.caller.may_read_sandbox_file(&path))?;
    let request = question("/file", &[("path", &path_in(&task, &path))]);
    let response = ask_agent(call, task.agent, request).await?;
    Ok(passed_on(response))
}

/// When the output of a log was written, from `offset` on.
pub(super) async fn log_times(call: &Call<'_>, task: &str, file: &str, offset: u64) -> Outcome {
    let (_, task) = launched(call, task, Which::Any, List::AccessSandboxes).await?;
    let request = log_question("/log-times", &task, file, ("offset", &offset.to_string()));
    let times: LogTimes = parsed(ask_agent(call, task.agent, request).await?).await?;
    Ok(reply::json(StatusCode::OK, &times))
}

/// The offset in a task's log at which the output of the last given seconds begins.
pub(super) async fn offset_of(
    call: &Call<'_>,
    task: &Assignment,
    file: &str,
    seconds: f64,
) -> Result<u64, Box<Reply>> {
    let then = clock::calendar().as_nanos() as f64 - seconds * 1e9;
    let then = Timestamp::from_nanos(then.max(0.0) as i64);
    let request = log_question("/since", task, file, ("then", &then.as_nanos().to_string()));
    let response = ask_agent(call, task.agent, request).await?;
    Ok(parsed::<LogOffset>(response).await?.offset)
}

/// Relays an agent's response: its status, its content type and its streamed body.
pub(super) fn passed_on(response: Response<Incoming>) -> Reply {
    let (parts, mut incoming) = response.into_parts();
    let (pieces, stream) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    tokio::spawn(async move {
        while let Some(Ok(frame)) = incoming.frame().await {
            if let Ok(piece) = frame.into_data()
                && pieces.send(piece).await.is_err()
            {
                return;
            }
        }
    });
    let mut reply = Reply::new(ReplyBody::Stream(stream));
    *reply.status_mut() = parts.status;
    for name in [CONTENT_TYPE, CONTENT_LENGTH, CONTENT_DISPOSITION] {
        if let Some(value) = parts.headers.get(&name) {
            reply.headers_mut().insert(name, value.clone());
        }
    }
    reply
}

/// What an upgraded connection to a task carries. Both need the same authorization.
#[derive(Clone, Copy, Debug)]
pub enum Session {
    /// The input and output of a command.
    Exec,
    /// A TCP connection to a port.
    PortForward,
}

/// Where a session runs.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// In the task with this id.
    Task(&'a str),
    /// On the host of the agent with this name or id.
    Host(&'a str),
}

impl Session {
    /// The session that an endpoint opens.
    pub fn of(ours: &Ours) -> Option<(Session, Target<'_>)> {
        if let Ours::TaskExec(task) = ours {
            Some((Session::Exec, Target::Task(task)))
        } else if let Ours::TaskPortForward(task) = ours {
            Some((Session::PortForward, Target::Task(task)))
        } else if let Ours::OnHost(HostSession::Exec, agent) = ours {
            Some((Session::Exec, Target::Host(agent)))
        } else if let Ours::OnHost(HostSession::PortForward, agent) = ours {
            Some((Session::PortForward, Target::Host(agent)))
        } else {
            None
        }
    }

    fn protocol(self) -> &'static str {
        match self {
            Session::Exec => exec::PROTOCOL,
            Session::PortForward => port_forward::PROTOCOL,
        }
    }
}

impl Target<'_> {
    /// Logs the start of a session.
    pub(super) fn log(self, session: Session, caller: &Caller) {
        let (from, who) = (
            caller.from,
            caller.principal.as_ref().map(ToString::to_string),
        );
        match (self, session) {
            (Target::Task(task), Session::Exec) => {
                tracing::info!(%from, who, task, "runs a command in a task")
            }
            (Target::Task(task), Session::PortForward) => {
                tracing::info!(%from, who, task, "forwards a port")
            }
            (Target::Host(agent), _) => {
                tracing::info!(%from, who, agent, ?session, "opened a session on a host")
            }
        }
    }
}

/// Joins the caller's connection to a command or a port.
pub async fn run(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    (session, target): (Session, Target<'_>),
    mut request: Request<Incoming>,
) -> Reply {
    let upgrade = hyper::upgrade::on(&mut request);
    let (parts, incoming) = request.into_parts();
    let asks = parts.headers.get(UPGRADE);
    let protocol = session.protocol();
    if asks.is_none_or(|asks| asks != protocol) {
        let why = format!("this route needs the header 'Upgrade: {protocol}'");
        let hint = "use `shoal exec` or `shoal port-forward`";
        return reply::problem(StatusCode::UPGRADE_REQUIRED, why, "", hint);
    }
    let bytes = match body::read(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::problem(error.status(), error.to_string(), "", ""),
    };
    let call = &Call {
        api,
        caller,
        master,
        query: parts.uri.query(),
        review: Default::default(),
        headers: &parts.headers,
        body: &bytes,
    };
    let begun = match begin(call, session, target, bytes.clone()).await {
        Ok(begun) => begun,
        Err(refusal) => return *refusal,
    };
    target.log(session, caller);
    let lease = Lease::of(api, Door::Node, caller);
    tokio::spawn(async move {
        let (Ok(caller), Ok(agent)) = tokio::join!(upgrade, hyper::upgrade::on(begun)) else {
            return;
        };
        let (mut caller, mut agent) = (TokioIo::new(caller), TokioIo::new(agent));
        // When either side closes, the other is closed too.
        let ended = tokio::io::copy_bidirectional(&mut caller, &mut agent);
        let ended = lease.during(ended).await;
        tracing::debug!(?ended, ?session, "session with a task closed");
        if ended.is_none() {
            // Without a TLS close_notify, the client would report a truncated connection.
            drop(agent);
            let closing = tokio::io::AsyncWriteExt::shutdown(&mut caller);
            drop(tokio::time::timeout(limits::TOKEN_CLOSE, closing).await);
        }
    });
    switching_to(protocol)
}

/// Starts the session on the agent, whose response upgrades to the connection.
pub(super) async fn begin(
    call: &Call<'_>,
    session: Session,
    target: Target<'_>,
    wanted: Bytes,
) -> Result<Response<Incoming>, Box<Reply>> {
    let (agent, mut request) = match target {
        Target::Task(id) => task_session(call, session, id, wanted).await?,
        Target::Host(name) => host_session(call, session, name, wanted).await?,
    };
    *request.method_mut() = Method::POST;
    let headers: &mut HeaderMap = request.headers_mut();
    headers.insert(UPGRADE, http::HeaderValue::from_static(session.protocol()));
    headers.insert(
        http::header::CONNECTION,
        http::HeaderValue::from_static("upgrade"),
    );
    let response = ask_agent(call, agent, request).await?;
    match response.status() {
        StatusCode::SWITCHING_PROTOCOLS => Ok(response),
        _ => Err(match document(response).await {
            Err(refusal) => refusal,
            Ok(_) => Box::new(super::unexpected()),
        }),
    }
}

/// The route has checked the token, and the agent checks its own configuration.
async fn host_session(
    call: &Call<'_>,
    session: Session,
    name: &str,
    wanted: Bytes,
) -> Result<(AgentId, Request<Full<Bytes>>), Box<Reply>> {
    let agent = names::agent_named(&call.view().await?.state, name)?;
    let principal = call.caller.principal.as_ref().map_or("", |it| it.as_str());
    let source = call.caller.from.ip().to_string();
    let [who, from] = [("principal", principal), ("source", &source)];
    let request = match session {
        Session::Exec => question("/host/exec", &[who, from]).map(|_| Full::new(wanted)),
        Session::PortForward => {
            let port = call.json::<PortForward>()?.on_host();
            let port = port.map_err(|why| reply::problem(StatusCode::BAD_REQUEST, why, "", ""))?;
            question(
                "/host/port-forward",
                &[who, from, ("port", &port.to_string())],
            )
        }
    };
    Ok((agent, request))
}

async fn task_session(
    call: &Call<'_>,
    session: Session,
    id: &str,
    wanted: Bytes,
) -> Result<(AgentId, Request<Full<Bytes>>), Box<Reply>> {
    let (view, task) = launched(call, id, Which::Running, List::EnterTasks).await?;
    call.may(List::EnterTasksAs, Object::Named(user_of(&task)))?;
    tasks::may_manage(call, &task)?;
    let key = &task.key;
    let launch = key.launch.0.to_string();
    let mut query = vec![
        ("framework", key.framework.as_str()),
        ("task", key.task.as_str()),
        ("launch", &launch),
    ];
    let request = match session {
        Session::Exec => {
            let user = authorize_user(&call.api.policy, call.caller, &task, &wanted);
            let user = user.map_err(|denied| Box::new(reply::forbidden(&denied)))?;
            query.extend(user.as_deref().map(|it| ("user", it)));
            question("/exec", &query).map(|_| Full::new(wanted))
        }
        Session::PortForward => {
            let (network, port) = declared_port(call, &view, &task, id)?;
            let port = port.to_string();
            query.push((network, &port));
            question("/port-forward", &query)
        }
    };
    Ok((task.agent, request))
}

/// The requested port as the agent's query names it. `process` is the task `id`, or the executor that runs it.
fn declared_port(
    call: &Call<'_>,
    view: &View,
    process: &Assignment,
    id: &str,
) -> Result<(&'static str, u16), Box<Reply>> {
    let request: PortForward = call.json()?;
    let all = Sight::default();
    let task = Seen::new(&view.state, &all).assignment(&process.key.framework, id);
    let ports = ports_of(&view.state, task.unwrap_or(process));
    let port = request.select(&format!("task {id}"), &ports);
    let port = port.map_err(|why| reply::problem(StatusCode::NOT_FOUND, why, "", ""))?;
    Ok(match port.container {
        Some(number) => ("container", number),
        None => ("host", port.host.unwrap_or_default()),
    })
}
