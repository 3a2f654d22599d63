//! The routes of `shoal logs` and `shoal exec` on an agent of a site. They need no master.
//!
//! Each agent authorizes the requests for its own tasks, and passes the others on to its neighbours.

use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, UPGRADE};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use shoal_agent::TaskView;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::Timestamp;
use shoal_api::session::{FileError, FileRead};
use shoal_auth::authorize::{Action, Caller, List, Object, user_of};
use shoal_auth::workload::Workload;
use shoal_client::exec::PROTOCOL;
use shoal_client::resolve::{self, Kind, Resolved, ResolvedTask};
use shoal_host::clock;
use shoal_http::body;
use shoal_http::query::{encode, query};
use shoal_http::reply::{self, Reply};
use shoal_serve_core::exec::{Session, authorize_user};
use shoal_serve_core::forward::PASSED_ON;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::responses::switching_to;
use shoal_serve_core::route::{Door, Ours};
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::logs;
use shoal_site::plan::Member;
use shoal_site::{MemberState, View};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use super::{names, neighbours};
use crate::limits;

pub(super) type Outcome<T = Reply> = Result<T, Box<Reply>>;

/// Answers a request that is otherwise a master's. `None` if this node is in no site, or only masters can answer.
pub async fn tasks(
    api: &Arc<Api>,
    door: Door,
    caller: &Caller,
    ours: Ours,
    mut request: Request<Incoming>,
) -> Option<Reply> {
    let window = api.agent.get()?;
    let site = window.site.borrow().clone()?;
    if site.plan.services.is_empty() && site.plan.jobs.is_empty() {
        return None;
    }
    let upgrade = hyper::upgrade::on(&mut request);
    let (parts, incoming) = request.into_parts();
    let call = Call {
        api,
        caller,
        window,
        site,
        parts,
    };
    let outcome = if let Ours::TaskExec(task) = &ours {
        let lease = Lease::of(api, door, caller);
        call.exec(task, incoming, Client { upgrade, lease }).await
    } else if let Ours::TaskLogs(task) = &ours {
        call.logs(task).await
    } else if ours == Ours::Resolve {
        call.resolve().await
    } else {
        return None;
    };
    Some(outcome.unwrap_or_else(|refusal| *refusal))
}

struct Call<'a> {
    api: &'a Arc<Api>,
    caller: &'a Caller,
    window: &'a AgentHandle,
    site: Arc<View>,
    parts: Parts,
}

/// Where a task is.
enum Location {
    Here(TaskView),
    At(Member),
}

/// The caller's end of an exec session.
struct Client {
    upgrade: OnUpgrade,
    lease: Lease,
}

impl Client {
    /// Connects the caller to a command until either ends, or the caller's token lapses.
    fn join(self, mut command: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Reply {
        tokio::spawn(async move {
            if let Ok(stream) = self.upgrade.await {
                let mut stream = TokioIo::new(stream);
                let copying = tokio::io::copy_bidirectional(&mut stream, &mut command);
                let ended = self.lease.during(copying).await;
                tracing::debug!(?ended, "an exec session in the site closed");
            }
        });
        switching_to(PROTOCOL)
    }
}

pub(super) fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error, "", hint))
}

pub(super) fn unreachable(member: &Member, error: impl std::fmt::Display) -> Box<Reply> {
    let error = format!("agent {} cannot be reached: {error}", member.name);
    let hint = "`shoal site status` shows which agents are up";
    problem(StatusCode::BAD_GATEWAY, error, hint)
}

impl Call<'_> {
    fn require_method(&self, method: &'static str) -> Outcome<()> {
        let own = &self.parts.method;
        match own == method || (own == Method::HEAD && method == "GET") {
            true => Ok(()),
            false => Err(Box::new(reply::method_not_allowed(method))),
        }
    }

    fn may(&self, list: List, task: &TaskView) -> Outcome<()> {
        let user = Object::Named(user_of(&task.assignment));
        let allowed = (self.api.policy).authorize(self.caller, Action::Ruled(list), user);
        allowed.map_err(|denied| Box::new(reply::forbidden(&denied)))
    }

    /// A master may know the name, so a client with several addresses tries the next one.
    fn unknown(&self, name: &str) -> Box<Reply> {
        let site = &self.site.plan.site;
        Box::new(reply::unchanged(
            format!("{} of site {site} is named '{name:.200}'", resolve::UNKNOWN),
            "`shoal site status` lists the site's work; for other work, send the request to a master",
        ))
    }

    async fn own_tasks(&self) -> Outcome<Vec<TaskView>> {
        let stopping = || problem(StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping", "");
        Ok(self.window.view().await.ok_or_else(stopping)?.tasks)
    }

    /// The other members that are up. A request from a neighbour is not passed on again.
    fn neighbours(&self) -> impl Iterator<Item = &Member> {
        let is_direct = !self.parts.headers.contains_key(PASSED_ON);
        let members = self.site.plan.members.iter().zip(&self.site.members);
        let asked = members.filter(move |(_, seen)| {
            is_direct && seen.node != self.site.node && seen.state == MemberState::Up
        });
        asked.map(|(member, _)| member)
    }

    /// Asks each neighbour for its tasks of a name.
    fn ask_neighbours(&self, name: &str) -> JoinSet<Option<(Member, Vec<ResolvedTask>)>> {
        let request = neighbours::Request {
            method: Method::GET,
            target: format!("{}?name={}", resolve::PATH, encode(name)),
            headers: self.parts.headers.clone(),
            body: Bytes::new(),
            timeout: limits::NEIGHBOUR_LOOKUP,
        };
        let lookups = self.neighbours().map(|member| {
            let (api, member, mut request) = (
                Arc::clone(self.api),
                member.clone(),
                request.clone().on_behalf(self.api, self.caller, member),
            );
            request.headers.remove(UPGRADE);
            async move {
                let (response, _) = neighbours::send(&api, &member, request).await.ok()?;
                let resolved: Resolved = serde_json::from_slice(response.body()).ok()?;
                Some((member, resolved.tasks))
            }
        });
        lookups.collect()
    }

    async fn resolve(&self) -> Outcome {
        self.require_method("GET")?;
        let name = query(self.parts.uri.query(), "name").unwrap_or_default();
        let (plan, sight) = (&self.site.plan, self.api.policy.sight(self.caller));
        let mut resolved = names::subject(plan, &sight, &name);
        let lookups = self.ask_neighbours(&resolved.qualified());
        resolved.tasks = names::tasks_of(&resolved, (plan, &sight), &self.own_tasks().await?);
        for (_, tasks) in lookups.join_all().await.into_iter().flatten() {
            resolved.tasks.extend(tasks);
        }
        names::sort(&mut resolved.tasks);
        resolved.containers = resolved
            .tasks
            .iter()
            .filter_map(|task| task.container.clone())
            .collect();
        resolved.containers.sort();
        resolved.containers.dedup();
        // The plan does not name the users by which ACLs hide a service or a job.
        let may_be_hidden = resolved.kind == Kind::Task || !sight.sees_all(List::ViewTasks);
        if resolved.tasks.is_empty() && may_be_hidden {
            return Err(self.unknown(&name));
        }
        let document = serde_json::to_value(resolved).expect("the document is plain data");
        Ok(reply::json(StatusCode::OK, &document))
    }

    async fn locate(&self, id: &str) -> Outcome<Location> {
        let own = self.own_tasks().await?.into_iter().find(|task| {
            let key = &task.assignment.key;
            let prefix = self.caller.prefix();
            key.task.as_str() == id
                && names::is_of_site(&self.site.plan, task)
                && prefix.is_none_or(|prefix| prefix.covers_task(key.framework.as_str(), id))
        });
        if let Some(task) = own {
            return Ok(Location::Here(task));
        }
        // The site's view lists the current tasks of services. For the runs of jobs and for ended
        // tasks, the neighbours must be asked.
        let mut processes = self.site.services.iter().flat_map(|one| &one.processes);
        let node = processes.find(|one| one.task == id).map(|one| one.node);
        if let Some(member) = (self.neighbours()).find(|member| Some(member.node.into()) == node) {
            return Ok(Location::At(member.clone()));
        }
        let mut lookups = self.ask_neighbours(id);
        while let Some(found) = lookups.join_next().await {
            if let Ok(Some((member, tasks))) = found
                && tasks.iter().any(|task| task.id == id)
            {
                return Ok(Location::At(member));
            }
        }
        Err(self.unknown(id))
    }

    async fn pass_on(&self, member: &Member, body: Bytes) -> Outcome<neighbours::Answer> {
        let target = self.parts.uri.path_and_query();
        let request = neighbours::Request {
            method: self.parts.method.clone(),
            target: target.map(ToString::to_string).unwrap_or_default(),
            headers: self.parts.headers.clone(),
            body,
            timeout: limits::NEIGHBOUR_RESPONSE,
        };
        let request = request.on_behalf(self.api, self.caller, member);
        let response = neighbours::send(self.api, member, request).await;
        response.map_err(|error| unreachable(member, error))
    }

    async fn logs(&self, id: &str) -> Outcome {
        self.require_method("GET")?;
        let wanted = logs::Query::parse(self.parts.uri.query())?;
        let task = match self.locate(id).await? {
            Location::Here(task) => task,
            Location::At(member) => return Ok(relay(self.pass_on(&member, Bytes::new()).await?.0)),
        };
        self.may(List::AccessSandboxes, &task)?;
        let window = self.window.clone();
        let read = tokio::task::spawn_blocking(move || read_log(&window, &task, &wanted)).await;
        read.map_err(|error| problem(StatusCode::INTERNAL_SERVER_ERROR, error.to_string(), ""))?
    }

    async fn exec(&self, id: &str, incoming: Incoming, client: Client) -> Outcome {
        self.require_method("POST")?;
        let protocol = self.parts.headers.get(UPGRADE);
        if protocol.is_none_or(|protocol| protocol != PROTOCOL) {
            let error = format!("this route needs the header 'Upgrade: {PROTOCOL}'");
            let hint = "use `shoal exec`";
            return Err(problem(StatusCode::UPGRADE_REQUIRED, error, hint));
        }
        let body = body::read(&self.parts.headers, incoming).await;
        let body = body.map_err(|error| problem(error.status(), error.to_string(), ""))?;
        let task = match self.locate(id).await? {
            Location::Here(task) => task,
            Location::At(member) => {
                let (response, upgrade) = self.pass_on(&member, body).await?;
                if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                    return Ok(relay(response));
                }
                let stream = upgrade.await.map_err(|error| unreachable(&member, error))?;
                return Ok(client.join(TokioIo::new(stream)));
            }
        };
        self.may(List::EnterTasks, &task)?;
        self.may(List::EnterTasksAs, &task)?;
        let assignment = &task.assignment;
        let workload = Workload::of_task(&assignment.spec, &assignment.framework_user);
        let allowed = self.caller.may_run(&workload);
        allowed.map_err(|denied| Box::new(reply::forbidden(&denied)))?;
        let user = authorize_user(&self.api.policy, self.caller, assignment, &body);
        let user = user.map_err(|denied| Box::new(reply::forbidden(&denied)))?;
        let key = &assignment.key;
        let session = Session::prepare(self.api, self.window, key, &body, user.as_deref()).await?;
        let (near, far) = tokio::io::duplex(limits::SITE_EXEC_BYTES);
        tokio::spawn(session.run(far));
        Ok(client.join(near))
    }
}

/// A neighbour's response as this agent's.
pub(super) fn relay(response: Response<Bytes>) -> Reply {
    let (parts, body) = response.into_parts();
    let mut reply = reply::whole(parts.status, "application/json", body);
    for (name, value) in &parts.headers {
        if name == CONTENT_TYPE || name.as_str().starts_with("shoal-") {
            reply.headers_mut().insert(name, value.clone());
        }
    }
    reply
}

/// Reads a piece of a log. It blocks.
fn read_log(window: &AgentHandle, task: &TaskView, wanted: &logs::Query) -> Outcome {
    if wanted.times {
        let sizes = window.log_times(task.assignment.agent, &task.assignment.key, &wanted.file);
        let times = shoal_v1::tasks::LogTimes::after(wanted.offset, &sizes);
        return Ok(reply::json(StatusCode::OK, &times));
    }
    let offset = wanted.since.map_or(wanted.offset, |seconds| {
        let then = (clock::calendar().as_nanos() as f64 - seconds * 1e9).max(0.0);
        let logs = window.logs.lock().unwrap_or_else(PoisonError::into_inner);
        logs.since(
            task.container,
            &wanted.file,
            Timestamp::from_nanos(then as i64),
        )
    });
    let read = FileRead {
        request: 0,
        task: task.assignment.key.clone(),
        file: Arc::from(wanted.file.as_str()),
        offset,
        length: wanted.length,
    };
    match window.read_log(task, &read) {
        // A task that is starting may have no sandbox yet.
        Err(FileError::NoSuchTask(_)) if !task.state.is_terminal() => {
            logs::respond(Err(FileError::NoSuchFile(read.file)))
        }
        piece => logs::respond(piece),
    }
}
