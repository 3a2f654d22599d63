//! Local control: the actions that an agent of a site carries out without a master.
//!
//! An agent passes an action on if another one has its tasks. The agent that acts authorizes and audits it.

mod jobs;
pub mod report;
mod restore;
pub(super) mod services;
pub mod takeover;
mod usage;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use shoal_agent::AgentView;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::NodeId;
use shoal_api::task::Assignment;
use shoal_auth::audit::{self, Event, LOCAL_ACTION};
use shoal_auth::authorize::{Action, Caller, Denied, List, Object, user_of};
use shoal_auth::workload::Workload;
use shoal_client::resolve::Kind;
use shoal_http::body;
use shoal_http::reply::{self, Reply};
use shoal_serve_core::forward::PASSED_ON;
use shoal_serve_core::root::is_root;
use shoal_serve_core::route::sites::LocalRoute;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::patiently;
use shoal_site::plan::Member;
use shoal_site::{MemberState, View};
use shoal_v1::responses::ErrorBody;

use super::tasks::{Outcome, problem, relay, unreachable};
use super::{names, neighbours, status};
use crate::limits;

/// Marks a response that needs no audit entry here: a neighbour's, or that of a dry run.
#[derive(Clone, Copy)]
struct Unaudited;

struct Control {
    api: Arc<Api>,
    caller: Caller,
    window: AgentHandle,
    site: Arc<View>,
    parts: Parts,
    body: Bytes,
}

/// Answers a request for local control.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    route: LocalRoute,
    request: Request<Incoming>,
) -> Reply {
    let answering = async {
        let (window, site) = status::own_site(api)?;
        let (parts, incoming) = request.into_parts();
        let body = body::read(&parts.headers, incoming).await;
        let body = body.map_err(|error| problem(error.status(), error.to_string(), ""))?;
        let control = Control {
            api: Arc::clone(api),
            caller: caller.clone(),
            window: window.clone(),
            site,
            parts,
            body,
        };
        if control.parts.method == Method::POST || matches!(route, LocalRoute::SnapshotData(_)) {
            control.may_act()?;
        }
        // An action and its audit entry must not end with the caller's connection.
        patiently(async move { control.answer(route).await }).await
    };
    answering.await.unwrap_or_else(|refusal| *refusal)
}

fn allowed(decision: Result<(), Denied>) -> Outcome<()> {
    decision.map_err(|denied| Box::new(reply::forbidden(&denied)))
}

fn conflict(error: impl Into<String>, hint: &str) -> Box<Reply> {
    problem(StatusCode::CONFLICT, error, hint)
}

fn unaudited(mut reply: Reply) -> Reply {
    reply.extensions_mut().insert(Unaudited);
    reply
}

impl Control {
    async fn answer(&self, route: LocalRoute) -> Outcome {
        match route {
            LocalRoute::Act(verb, name) => {
                let object = self.find(Kind::Service, &name).unwrap_or(name);
                self.audited(verb.as_str(), &object, self.act(verb, &object).await)
                    .await
            }
            LocalRoute::Progress(name) => self.progress(&name),
            LocalRoute::RunJob(name) => {
                let object = self.find(Kind::Job, &name).unwrap_or(name);
                self.audited("job run", &object, self.run_job(&object).await)
                    .await
            }
            LocalRoute::Run(task) => self.show_run(&task).await,
            LocalRoute::Volumes => self.list_volumes().await,
            LocalRoute::SnapshotData(id) => self.send_snapshot(id).await,
            LocalRoute::Restore => self.restore().await,
            LocalRoute::AgentHistory => self.agent_history().await,
            LocalRoute::ServiceHistory(name) => self.service_history(&name).await,
            LocalRoute::Audit => {
                Ok(shoal_serve_core::audit::serve_own(self.parts.uri.query()).await)
            }
        }
    }

    /// In a secure cluster, only root acts unless the site allows tokens.
    fn may_act(&self) -> Outcome<()> {
        let plan = &self.site.plan;
        if is_root(&self.caller)
            || self.api.trust.get().is_none()
            || plan.settings.as_ref().is_some_and(|it| it.local_tokens)
        {
            return Ok(());
        }
        let error = format!(
            "site {} does not allow local actions with a token",
            plan.site
        );
        audit::request::deny(&error);
        let hint = format!(
            "run the command as root on one of its machines; `shoal site set {} --local-tokens true` allows tokens",
            plan.site
        );
        Err(problem(StatusCode::FORBIDDEN, error, &hint))
    }

    /// Acting on a task needs the permission to run it, as it does at a master.
    fn may_manage(&self, task: &Assignment) -> Outcome<()> {
        let (framework, id) = (task.key.framework.as_str(), task.key.task.as_str());
        allowed(match task.spec.site_task() {
            Some(own) => self.caller.may_change(own.service.as_str()),
            None => self
                .caller
                .check_prefix(format_args!("change task {id}"), |it| {
                    it.covers_task(framework, id)
                }),
        })?;
        let caller = self.caller.as_manager();
        allowed(caller.may_run(&Workload::of_task(&task.spec, &task.framework_user)))?;
        allowed(self.api.policy.authorize(
            &caller,
            Action::Ruled(List::RunTasks),
            Object::Named(user_of(task)),
        ))
    }

    /// The full name of a service or a job of the site.
    fn find(&self, kind: Kind, name: &str) -> Outcome<String> {
        let (word, mark) = if kind == Kind::Job {
            ("job", "job:")
        } else {
            ("service", "")
        };
        let (plan, sight) = (&self.site.plan, self.api.policy.sight(&self.caller));
        let found = names::subject(plan, &sight, &format!("{mark}{name}"));
        if found.kind == kind && found.index.is_none() {
            return Ok(found.name);
        }
        let path = format!("/{}", name.trim_matches('/'));
        allowed(
            self.caller
                .check_prefix(format_args!("change {name}"), |it| {
                    it.covers(&path) || it.covers_name(name)
                }),
        )?;
        let error = format!("site {} has no {word} named '{name:.200}'", plan.site);
        Err(problem(
            StatusCode::NOT_FOUND,
            error,
            "`shoal site status` lists the site's work",
        ))
    }

    async fn view(&self) -> Outcome<AgentView> {
        self.window
            .view()
            .await
            .ok_or_else(|| problem(StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping", ""))
    }

    /// Waits until `find` has a result in the agent's view.
    async fn wait_for<T>(
        &self,
        limit: Duration,
        find: impl Fn(&AgentView) -> Option<T>,
    ) -> Option<T> {
        let polling = async {
            loop {
                if let Some(found) = find(&self.window.view().await?) {
                    return Some(found);
                }
                tokio::time::sleep(limits::LOCAL_POLL).await;
            }
        };
        tokio::time::timeout(limit, polling).await.ok()?
    }

    fn name(&self) -> String {
        self.window.info.name.to_string()
    }

    /// A request from a neighbour is not passed on again.
    fn is_direct(&self) -> bool {
        !self.parts.headers.contains_key(PASSED_ON)
    }

    fn member_up(&self, node: NodeId) -> Option<&Member> {
        let mut members = self.site.plan.members.iter().zip(&self.site.members);
        Some(
            members
                .find(|(_, seen)| seen.node == node && seen.state == MemberState::Up)?
                .0,
        )
    }

    fn member_named(&self, name: &str) -> Outcome<&Member> {
        let found = self.site.plan.members.iter().find(|it| it.name == name);
        found.ok_or_else(|| {
            problem(
                StatusCode::NOT_FOUND,
                format!("the site has no agent named '{name:.200}'"),
                "",
            )
        })
    }

    /// A GET request to a member, on behalf of the caller.
    fn request(&self, member: &Member, target: String, timeout: Duration) -> neighbours::Request {
        let request = neighbours::Request {
            method: Method::GET,
            target,
            headers: self.parts.headers.clone(),
            body: Bytes::new(),
            timeout,
        };
        request.on_behalf(&self.api, &self.caller, member)
    }

    async fn pass_on(&self, member: &Member, timeout: Duration) -> Outcome {
        let target = self.parts.uri.path_and_query().map(ToString::to_string);
        let mut request = self.request(member, target.unwrap_or_default(), timeout);
        (request.method, request.body) = (self.parts.method.clone(), self.body.clone());
        let answer = neighbours::send(&self.api, member, request).await;
        Ok(unaudited(relay(
            answer.map_err(|error| unreachable(member, error))?.0,
        )))
    }

    /// Records the outcome of an action. The dispatcher records a 403.
    async fn audited(&self, action: &str, object: &str, outcome: Outcome) -> Outcome {
        let reply = outcome.unwrap_or_else(|refusal| *refusal);
        let status = reply.status();
        if status == StatusCode::FORBIDDEN || reply.extensions().get::<Unaudited>().is_some() {
            return Ok(reply);
        }
        let Ok(body) = reply.collect().await.map(|it| it.to_bytes());
        let why = serde_json::from_slice::<ErrorBody>(&body)
            .unwrap_or_default()
            .error;
        let result = match status.as_u16() {
            ..400 => audit::Outcome::Ok,
            400..500 => audit::Outcome::Failed,
            500.. => audit::Outcome::Unknown,
        };
        self.record(action, object, result, &why).await;
        Ok(reply::whole(status, "application/json", body))
    }

    /// Returns once the entry is on disk.
    async fn record(&self, action: &str, object: &str, result: audit::Outcome, detail: &str) {
        let mut event = Event::new(&format!("{LOCAL_ACTION}{action}"), result);
        if let Some(principal) = &self.caller.principal {
            event = event.principal(principal.as_str());
        }
        event
            .source(self.caller.from.ip())
            .object(object)
            .detail(detail)
            .record();
        let _stopping = tokio::task::spawn_blocking(audit::flush).await;
    }
}
