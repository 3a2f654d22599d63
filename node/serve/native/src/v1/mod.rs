//! Shoal's native JSON API, `/shoal/v1`. Each error has a message, a cause and a hint.
//!
//! A request enters at [`answer`], and `serve` passes it to its handler with a `Call`.
//!
//! # Modules
//!
//! - `apply`, `specs`, `projects`, `deployments`, `rollouts`, `scaling`: definitions and services.
//! - `jobs`, `runs`, `tasks`, `task_list`, `timeline`, `logs`: jobs and tasks.
//! - `inside`, `terminal`: requests that are relayed to a task's agent.
//! - `agents`, `agent_list`, `drains`, `rebalance`, `maintenance`, `reboots`: agents.
//! - `security`: secrets, tokens, teams, single sign-on, certificates and the audit log.
//! - `volumes`, `volume_data`, `trash`, `images`, `copy`: storage. `volume_data::select` authorizes
//!   access to volumes.
//! - `quorum`, `backup`, `offsite`, `upgrade`, `upgrade_rollout`: the masters, backups and
//!   upgrades.
//! - `status`, `why`, `loss`, `events`, `usage`, `usage_history`, `targets`: monitoring.
//! - `networks`, `published`, `traffic`, `access_log`, `traefik`: networking.
//! - `frameworks`, `roles`: frameworks, weights and quotas.
//! - `call`, `names`, `paging`: shared by the handlers.

mod access_log;
mod agent_list;
mod agent_metrics;
mod agents;
pub mod apply;
mod backup;
mod call;
pub mod copy;
mod deployments;
mod drains;
mod events;
mod frameworks;
mod images;
mod inside;
mod jobs;
pub mod logs;
mod loss;
mod maintenance;
mod names;
mod networks;
mod offsite;
pub mod paging;
pub mod projects;
mod published;
mod quorum;
mod rebalance;
mod reboots;
mod resolve;
mod roles;
mod rollouts;
mod runs;
mod scaling;
mod security;
mod session;
pub mod specs;
mod status;
mod targets;
mod task_list;
mod task_ports;
mod tasks;
mod terminal;
mod timeline;
mod traefik;
mod traffic;
mod trash;
mod updates;
mod upgrade;
mod upgrade_rollout;
mod usage;
mod usage_history;
mod volume_data;
mod volumes;
mod why;
mod why_service;

use std::sync::Arc;
use std::time::Duration;

use http::header::HeaderValue;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde::Serialize;
use shoal_api::job::JobRefusal;
use shoal_api::{Index, RunRefusal, ServiceRefusal};
use shoal_auth::authorize::{Caller, Denied};
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Refused, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::Review;
use shoal_serve_core::route::orders::{ImageRoute, VolumeRoute};
use shoal_serve_core::route::security::SecurityRoute;
use shoal_serve_core::route::{Deployments, Ours};
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, page, responses};
use shoal_v1::responses::Empty;

use call::Call;
pub use images::leader::{run as run_image_inspections, run_images};
pub use images::records::visible as loaded_images;
use inside::Session;
pub use offsite::leader::run as run_offsite_backups;
pub use quorum::leader;
pub use reboots::leader::run as run_reboots;
#[cfg(feature = "fuzzing")]
pub use runs::read_run;
pub use security::sso::watch_providers;
pub use status::{metrics, observe, watch};
pub use trash::patiently;
pub use updates::run_updates;
pub use usage::used_on;
pub use volume_data::leader::run_transfers;
pub use volume_data::snapshots::run as run_snapshots;
pub use volume_data::sync::write_edits;

/// A handler's response. `Err` is a refusal, so that `?` returns it early.
type Outcome = Result<Reply, Box<Reply>>;

/// Answers a request to an endpoint that needs a master.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    ours: Ours,
    request: Request<Incoming>,
) -> Reply {
    if let Some(session) = Session::of(&ours) {
        return inside::run(api, caller, master, session, request).await;
    }
    if let Some(target) = terminal::target_of(&ours) {
        return terminal::open(api, caller, master, target, request).await;
    }
    if let Ours::Images(ImageRoute::Load) = &ours {
        return images::load(api, caller, master, request)
            .await
            .unwrap_or_else(|it| *it);
    }
    if let Ours::UpgradeUpload = &ours {
        let stored = upgrade_rollout::upload(api, request.into_body());
        return stored.await.unwrap_or_else(|it| *it);
    }
    if let Ours::Volumes(route @ (VolumeRoute::Import | VolumeRoute::WriteFiles)) = &ours {
        return volume_data::upload(api, caller, master, route, request).await;
    }
    let (parts, incoming) = request.into_parts();
    let mut bounds = Bounds::DOCUMENT;
    if let Ours::Security(SecurityRoute::Sso(_)) = &ours {
        bounds.bytes = shoal_sso::limits::REQUEST_BYTES;
    }
    let bytes = match body::read_text(bounds, &parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::problem(error.status(), error.to_string(), "", ""),
    };
    if parts.method == Method::POST
        && !bytes.is_empty()
        && let Err(refused) = page::refuse_form(&parts.headers)
    {
        return *refused;
    }
    audit::name_from_body(&bytes, &["name", "master", "service"]);
    let call = &Call {
        api,
        caller,
        master,
        query: parts.uri.query(),
        review: Review::of(&parts),
        headers: &parts.headers,
        body: &bytes,
    };
    let outcome = serve(call, ours).await;
    outcome.unwrap_or_else(|refusal| *refusal)
}

/// [`answer`] has already handled the requests whose body or connection is a stream.
async fn serve(call: &Call<'_>, ours: Ours) -> Outcome {
    match ours {
        Ours::Session => Ok(session::session(call)),
        Ours::Events => events::events(call).await,
        Ours::Agents => agent_list::agents(call).await,
        Ours::Agent(agent) => agent_list::agent(call, &agent).await,
        Ours::AgentMap => agent_list::agent_map(call).await,
        Ours::AgentOrder(verb, agent) => agents::order_agent(call, verb, &agent).await,
        Ours::Migrate(agent) => drains::migrate(call, &agent).await,
        Ours::Loss(selectors) => loss::predict(call, &selectors).await,
        Ours::Migrations => drains::migrations(call).await,
        Ours::EndWait => agents::end_wait(call).await,
        Ours::Rebalance => rebalance::spread_evenly(call).await,
        Ours::Reboots(route) => reboots::reboots(call, route).await,
        Ours::Maintenance => maintenance::maintenance(call).await,
        Ours::Maintain(verb, machine) => maintenance::maintain(call, verb, &machine).await,
        Ours::Frameworks => frameworks::frameworks(call).await,
        Ours::Teardown(framework) => frameworks::teardown(call, &framework).await,
        Ours::Offers => frameworks::offers(call).await,
        Ours::Tasks => task_list::tasks(call).await,
        Ours::Task(task) => tasks::task(call, &task).await,
        Ours::TaskLogs(task) => tasks::task_logs(call, &task).await,
        Ours::AccessLog(service) => access_log::access_log(call, &service).await,
        Ours::TaskFiles(task) => inside::task_files(call, &task).await,
        Ours::TaskFile(task) => inside::task_file(call, &task).await,
        Ours::Usage(task) => usage::usage(call, task.as_deref()).await,
        Ours::AgentHistory(agent) => usage_history::agent_history(call, &agent).await,
        Ours::ServiceHistory(name) => usage_history::service_history(call, &name).await,
        Ours::TaskExec(_) | Ours::TaskTerminal(_) | Ours::TaskPortForward(_) => unreachable!(),
        Ours::Resolve => resolve::resolve_name(call).await,
        Ours::Names => resolve::list_names(call).await,
        Ours::Timeline(task) => timeline::timeline(call, &task).await,
        Ours::TaskKill(task) => tasks::task_kill(call, &task).await,
        Ours::Jobs => jobs::list::jobs(call).await,
        Ours::JobGraph => jobs::graph::job_graph(call).await,
        Ours::PauseJobs(switch) => jobs::pause_jobs(call, switch).await,
        Ours::JobRuns(job) => jobs::job_runs(call, &job).await,
        Ours::JobOrder(verb, job) => jobs::order_job(call, verb, &job).await,
        Ours::Runs => runs::create_run(call).await,
        Ours::Run(run) => runs::run(call, &run).await,
        Ours::RunKill(run) => runs::kill_run(call, &run).await,
        Ours::Specs(name) => specs::specs(call, name).await,
        Ours::Roles => roles::roles(call).await,
        Ours::AgentMetrics(agent) => agent_metrics::agent_metrics(call, &agent).await,
        Ours::Targets => targets::targets(call).await,
        Ours::Published => published::published(call).await,
        Ours::Networks => networks::networks(call).await,
        Ours::NetworkRange => networks::set_network_range(call).await,
        Ours::Traefik => traefik::traefik(call).await,
        Ours::RoleWeight(role) => roles::set_weight(call, &role).await,
        Ours::RoleQuota(role) => roles::set_quota(call, &role).await,
        Ours::Deployments(route) => serve_deployments(call, route).await,
        Ours::Why(name) => why::why(call, &name).await,
        Ours::Status(route) => status::status(call, route).await,
        Ours::Images(route) => images::images(call, route).await,
        Ours::Volumes(route) => volume_data::volume_data(call, route).await,
        Ours::Trash(route) => trash::trash(call, route).await,
        Ours::Security(route) => security::security(call, route).await,
        Ours::Quorum => quorum::quorum(call).await,
        Ours::Backup => backup::backup(call).await,
        Ours::QuorumRemove => quorum::quorum_remove(call).await,
        Ours::QuorumTransfer => quorum::quorum_transfer(call).await,
        Ours::QuorumPromote => quorum::quorum_promote(call).await,
        Ours::Upgrade => upgrade::upgrade_status(call).await,
        Ours::UpgradeFinalize => upgrade::finalize_upgrade(call).await,
        Ours::UpgradeUpload | Ours::OnHost(..) => unreachable!("it is a stream"),
        Ours::UpgradeApply => upgrade_rollout::apply_upgrade(call).await,
        Ours::UpgradeCancel => upgrade_rollout::cancel_upgrade(call).await,
    }
}

async fn serve_deployments(call: &Call<'_>, route: Deployments) -> Outcome {
    match route {
        Deployments::List => deployments::deployments(call).await,
        Deployments::One(id) => deployments::deployment(call, &id).await,
        Deployments::Scaling => scaling::scaling(call).await,
        Deployments::Traffic(name) => traffic::traffic(call, &name).await,
        Deployments::Rollouts => rollouts::rollouts(call).await,
        Deployments::History(service) => rollouts::history(call, &service).await,
        Deployments::Definition(service) => rollouts::definition(call, &service).await,
        Deployments::Steer(how, id) => deployments::steer(call, &id, how).await,
    }
}

fn allowed(asked: Result<(), Denied>) -> Result<(), Box<Reply>> {
    asked.map_err(|denied| Box::new(reply::forbidden(&denied)))
}

/// A listing with the age of what it lists.
fn listing(view: &View, document: &impl Serialize) -> Reply {
    let mut reply = reply::json(StatusCode::OK, document);
    put_age(&mut reply, (view.index, view.age));
    reply
}

/// Adds the ledger index and the age of the view to a response.
fn put_age(reply: &mut Reply, (index, age): (Index, Duration)) {
    let headers = reply.headers_mut();
    headers.insert("shoal-index", HeaderValue::from(index.0));
    let age = format!("{:.3}", age.as_secs_f64());
    let age = HeaderValue::from_str(&age).expect("a number is a header value");
    headers.insert("shoal-age-seconds", age);
}

fn busy() -> Box<Reply> {
    Box::new(reply::problem(
        StatusCode::SERVICE_UNAVAILABLE,
        "too many list requests are in progress",
        "",
        "retry in a moment, or use another master",
    ))
}

fn unexpected() -> Reply {
    reply::problem(
        StatusCode::INTERNAL_SERVER_ERROR,
        "the state machine returned an unexpected response",
        "",
        "this is a bug",
    )
}

/// Converts the master's refusal to a response.
pub fn refusal(refused: &Refused) -> Reply {
    let hint = match refused {
        Refused::Unavailable => {
            "tasks keep running; `shoal quorum list` and /shoal/v1/members show which masters are \
             alive, `shoal doctor` on a master diagnoses it, and ?stale=ok reads without a leader"
        }
        Refused::Unanswered => {
            "check before you retry: `shoal tasks --all` lists what was launched, `shoal events` \
             shows what was applied, and `shoal doctor` on a master diagnoses it"
        }
        Refused::NoRoom | Refused::QuorumDiskFull(_) | Refused::StalledByFullDisk(_) => {
            "tasks keep running; `shoal doctor` on that master shows its free space, and SHOAL_ADDR takes several masters"
        }
        Refused::Busy | Refused::Conflict => "retry in a moment",
        Refused::Run(RunRefusal::TooMany(_)) => "wait until some of them have finished",
        Refused::NoSuchTask(_) => "`shoal tasks --all` lists tasks",
        Refused::TaskEnded(_) => "`shoal explain` shows how it ended",
        Refused::NeedsLevel(_) => "`shoal upgrade status` shows which masters need an upgrade",
        Refused::Offers(_)
        | Refused::Run(_)
        | Refused::Service(_)
        | Refused::Job(_)
        | Refused::Quorum(_)
        | Refused::Kv(_)
        | Refused::TooLarge => "",
    };
    let status = match refused {
        Refused::Busy | Refused::NoRoom | Refused::QuorumDiskFull(_) | Refused::Unavailable => {
            return reply::unchanged(refused.to_string(), hint);
        }
        Refused::Unanswered | Refused::StalledByFullDisk(_) => StatusCode::SERVICE_UNAVAILABLE,
        Refused::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Refused::NoSuchTask(_) | Refused::Run(RunRefusal::NotFound(_)) => StatusCode::NOT_FOUND,
        Refused::Run(RunRefusal::TooMany(_)) => StatusCode::TOO_MANY_REQUESTS,
        Refused::Run(_) => StatusCode::BAD_REQUEST,
        Refused::Service(ServiceRefusal::NotFound(_) | ServiceRefusal::NoDeployment(_)) => {
            StatusCode::NOT_FOUND
        }
        Refused::Service(
            ServiceRefusal::Locked(_) | ServiceRefusal::Changed(_) | ServiceRefusal::NotSo(..),
        ) => StatusCode::CONFLICT,
        Refused::Service(
            ServiceRefusal::Cycle(_)
            | ServiceRefusal::Clash(_)
            | ServiceRefusal::OtherKind(_)
            | ServiceRefusal::Resident(_)
            | ServiceRefusal::Exclusive(_)
            | ServiceRefusal::Volume(_),
        ) => StatusCode::UNPROCESSABLE_ENTITY,
        Refused::Service(ServiceRefusal::TooMany { .. }) => StatusCode::FORBIDDEN,
        Refused::Job(JobRefusal::NotFound(_)) => StatusCode::NOT_FOUND,
        Refused::Job(_) => StatusCode::BAD_REQUEST,
        Refused::Offers(_) | Refused::Quorum(_) | Refused::TaskEnded(_) => StatusCode::CONFLICT,
        Refused::NeedsLevel(_) | Refused::Conflict | Refused::Kv(_) => StatusCode::CONFLICT,
    };
    responses::refused(status, refused, hint)
}

/// Converts an answer without content to a response.
fn done(answer: &Answer) -> Outcome {
    match answer {
        Answer::Done => Ok(reply::json(StatusCode::OK, &Empty {})),
        Answer::Refused(refused) => Err(Box::new(refusal(refused))),
        Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => Err(Box::new(unexpected())),
    }
}
