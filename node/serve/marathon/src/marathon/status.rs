//! The status routes: tasks, deployments, the launch queue and the leader. Source: Marathon.

use http::StatusCode;
use serde_json::{Value, json};
use shoal_api::service::DeploymentId;
use shoal_api::{InstanceId, ServiceId, TaskState};
use shoal_auth::authorize::{Action, List, Object};
use shoal_auth::prefix::Prefix;
use shoal_builtin::ServicesCommand;
use shoal_builtin::extension::protection;
use shoal_builtin::limits::SERVICE_VERSIONS;
use shoal_builtin::placement::Cause;
use shoal_builtin::services::{Cancel, PORTS, Scale, ServiceRow, obstacles};
use shoal_host::clock;
use shoal_http::query::{queries, query};
use shoal_http::reply::{self, Reply};
use shoal_marathon::{Problem, lines, show, show_pods, unused};
use shoal_master::{Answer, Request, View, services_framework};
use shoal_serve_core::visibility::Seen;
use shoal_serve_core::{authorization, forward, listing};

use super::{Call, Flag, Outcome, allowed, deployed, id_of, no_app, refused, sees, sees_app, told};

impl Call<'_> {
    pub(super) async fn tasks(&self) -> Outcome {
        let mut wanted = queries(self.query, "status");
        wanted.extend(queries(self.query, "status[]"));
        let is_wanted = move |state: &Value| {
            let state = state.as_str().unwrap_or_default();
            let is_staging = ["TASK_STAGING", "TASK_STARTING"].contains(&state);
            let name = if is_staging { "staging" } else { "running" };
            wanted.is_empty() || wanted.iter().any(|one| one == name)
        };
        let (view, sight) = (self.view().await?, self.sight());
        if self.accepts_text {
            let write = move || {
                let services = &view.state.services;
                let rows = services
                    .services()
                    .filter(|(id, row)| sees_app(&sight, id, row));
                let lines = rows.map(|(id, row)| lines(services, id, row));
                lines.collect::<String>()
            };
            return listing::written(self.api, TEXT, write).await;
        }
        self.written(move || {
            let services = &view.state.services;
            let rows = services
                .services()
                .filter(|(id, row)| sees_app(&sight, id, row));
            let tasks = rows.flat_map(|(id, row)| show::tasks(services, id, row));
            let tasks = tasks.filter(|task| is_wanted(&task["state"]));
            json!({ "tasks": tasks.collect::<Vec<Value>>() })
        })
        .await
    }

    pub(super) async fn app_tasks(&self, path: &str) -> Outcome {
        let id = id_of(path)?;
        let view = self.view().await?;
        let services = &view.state.services;
        let row = self.seen_app(&view, &id)?;
        if self.accepts_text {
            return Ok(reply::text(StatusCode::OK, lines(services, &id, row)));
        }
        let tasks = show::tasks(services, &id, row);
        Ok(reply::json(StatusCode::OK, &json!({ "tasks": tasks })))
    }

    /// Kills all tasks of an app, or one of them.
    pub(super) async fn kill_of_app(&self, path: &str, task: Option<&str>) -> Outcome {
        let id = id_of(path)?;
        let view = self.view().await?;
        let services = &view.state.services;
        let row = services.service(&id).filter(|row| !row.spec.is_pod());
        let row = row.ok_or_else(|| no_app(path))?;
        self.may(&id, &row.spec)?;
        let host = query(self.query, "host");
        let all = services
            .instances_of(row.number)
            .filter_map(|(own, instance)| {
                let placed = instance.placed()?;
                let is_there = host.as_ref().is_none_or(|host| **host == *placed.host);
                let is_meant = task.is_none_or(|task| InstanceId::parse(task) == Some(own));
                let shown = || show::task(services, (&id, row), own, instance, placed);
                (is_there && is_meant).then(|| (own, shown()))
            });
        let (instances, shown): (Vec<InstanceId>, Vec<Value>) = all.unzip();
        let document = match task {
            Some(task) if instances.is_empty() => {
                let task: String = task.chars().take(300).collect();
                let why = format!("Task '{task}' does not exist");
                return Err(Box::new(told(StatusCode::NOT_FOUND, &why)));
            }
            Some(_) => json!({ "task": shown[0] }),
            None => json!({ "tasks": shown }),
        };
        self.kill(instances, &document).await
    }

    /// Kills tasks of any apps, by their ids.
    pub(super) async fn kill_named(&self) -> Outcome {
        let given = self.object()?;
        let ids = given.get("ids").and_then(Value::as_array);
        let ids =
            ids.ok_or_else(|| refused(&Problem::Shape("expected {\"ids\": [\"…\"]}".to_owned())))?;
        let view = self.view().await?;
        let services = &view.state.services;
        let (mut instances, mut shown) = (Vec::new(), Vec::new());
        let mut seen = std::collections::BTreeSet::new();
        for id in ids.iter().filter_map(Value::as_str) {
            let Some(instance) = InstanceId::parse(id) else {
                let id: String = id.chars().take(300).collect();
                let why = format!("Invalid task id '{id}'.");
                return Err(Box::new(told(StatusCode::BAD_REQUEST, &why)));
            };
            let found = services
                .service_of(instance)
                .zip(services.instance(instance));
            let Some(((service, row), one)) = found.filter(|_| seen.insert(instance)) else {
                continue;
            };
            let is_covered = |prefix: &Prefix| prefix.covers(service.as_str());
            allowed(
                self.caller
                    .check_prefix("kill a task outside it", is_covered),
            )?;
            self.may(service, &row.spec)?;
            if let Some(placed) = one.placed() {
                // A pod's task selects its whole instance. It is not listed, because the response
                // holds only app tasks.
                if !row.spec.is_pod() {
                    let task = show::task(services, (service, row), instance, one, placed);
                    shown.push(task);
                }
                instances.push(instance);
            }
        }
        self.kill(instances, &json!({ "tasks": shown })).await
    }

    async fn kill(&self, instances: Vec<InstanceId>, document: &Value) -> Outcome {
        let scale = self.flag("scale", Flag::No);
        if scale == Flag::Yes && self.flag("wipe", Flag::No) == Flag::Yes {
            let why = "You cannot use scale and wipe at the same time.";
            return Err(Box::new(told(StatusCode::BAD_REQUEST, why)));
        }
        let scale = match (scale, self.flag("wipe", Flag::No)) {
            (Flag::Yes, _) => Scale::Down,
            (Flag::No, Flag::Yes) => Scale::Wipe,
            (Flag::No, Flag::No) => Scale::Keep,
        };
        let made = self.order(ServicesCommand::Kill { instances, scale }).await;
        match made.map_err(Box::<Reply>::from)? {
            Some(made) => Ok(deployed(StatusCode::OK, made)),
            None => Ok(reply::json(StatusCode::OK, document)),
        }
    }

    pub(super) async fn deployments(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        self.written(move || {
            let services = &view.state.services;
            let seen = Seen::new(&view.state, &sight);
            let all = services.deployments().filter(|(_, row)| seen.covers(row));
            let all = all.filter(|(_, row)| {
                row.before.iter().all(|(id, before)| {
                    let now = services.service(id).map(|row| &row.spec);
                    let mut both = now.into_iter().chain(before);
                    both.all(|spec| sight.service(id, spec))
                })
            });
            Value::from_iter(all.map(|(id, row)| show::deployment(services, id, row)))
        })
        .await
    }

    pub(super) async fn cancel(&self, id: &str) -> Outcome {
        let id: String = id.chars().take(100).collect();
        let none = || {
            let why = format!("DeploymentPlan {id} does not exist");
            Box::new(told(StatusCode::NOT_FOUND, &why))
        };
        let deployment = DeploymentId::parse(&id).ok_or_else(none)?;
        let view = self.view().await?;
        let (policy, services) = (&self.api.policy, &view.state.services);
        allowed(authorization::deployment(
            policy,
            self.caller,
            services,
            deployment,
        ))?;
        let how = match self.flag("force", Flag::No) {
            Flag::Yes => Cancel::Stop,
            Flag::No => Cancel::Revert,
        };
        if matches!(how, Cancel::Revert)
            && let Some(lost) = protection::lost_by_revert(services, deployment)
        {
            let why = format!("a rollback {lost}; use `shoal apply` or `shoal rollback --force`");
            return Err(Box::new(told(StatusCode::CONFLICT, &why)));
        }
        let made = self
            .order(ServicesCommand::Cancel { deployment, how })
            .await;
        match made.map_err(Box::<Reply>::from)? {
            Some(made) => Ok(deployed(StatusCode::OK, made)),
            None => Ok(reply::empty(StatusCode::ACCEPTED)),
        }
    }

    pub(super) async fn queue(&self) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        let mut embedded = queries(self.query, "embed").into_iter();
        let tells_offers = embedded.any(|name| name == "lastUnusedOffers");
        self.written(move || {
            let all = view.state.services.services();
            let all = all.filter(|(id, row)| sees(&sight, id, row));
            let queue = all.filter_map(|(id, row)| {
                let mut item = queued(&view, id, row)?;
                if tells_offers {
                    item["lastUnusedOffers"] = unused_offers(&view, id);
                }
                Some(item)
            });
            json!({ "queue": queue.collect::<Vec<Value>>() })
        })
        .await
    }

    pub(super) async fn end_delay(&self, path: &str) -> Outcome {
        let id = id_of(path)?;
        let view = self.view().await?;
        let services = &view.state.services;
        let row = services.service(&id).filter(|row| {
            let mut instances = services.instances_of(row.number);
            instances.any(|(_, one)| one.waits_since().is_some())
        });
        let Some(row) = row else {
            let path: String = path.chars().take(200).collect();
            let why = format!("Application {path} not found in tasks queue.");
            return Err(Box::new(told(StatusCode::NOT_FOUND, &why)));
        };
        self.may(&id, &row.spec)?;
        let made = self.order(ServicesCommand::EndDelay(id)).await;
        made.map_err(Box::<Reply>::from)?;
        Ok(reply::empty(StatusCode::NO_CONTENT))
    }

    pub(super) fn leader(&self) -> Outcome {
        let leader = listing::leader(self.api).ok_or_else(|| no_leader(self.api))?;
        let document = json!({ "leader": leader.http.to_string() });
        Ok(reply::json(StatusCode::OK, &document))
    }

    pub(super) async fn abdicate(&self) -> Outcome {
        let (policy, part) = (&self.api.policy, Object::Named("quorum"));
        let action = Action::Ruled(List::AdministerCluster);
        allowed(policy.authorize(self.caller, action, part))?;
        let leadership = self.api.board.leadership();
        if !leadership.is_some_and(|status| status.leading) {
            return self.have_abdicated().await;
        }
        match self.master.ask(Request::TransferLeadership(None)).await {
            Answer::Done => Ok(told(StatusCode::OK, ABDICATED)),
            Answer::Refused(refused) => Err(Box::new(told(
                StatusCode::SERVICE_UNAVAILABLE,
                &refused.to_string(),
            ))),
            Answer::State(_)
            | Answer::RunCreated(_)
            | Answer::Deployed(_)
            | Answer::Batch(_)
            | Answer::File(_)
            | Answer::Explained(_) => unreachable!("an order to the quorum has no such answer"),
        }
    }

    /// Forwards the abdication to the leader, which is another master and transfers leadership only
    /// through its own API.
    async fn have_abdicated(&self) -> Outcome {
        let leader = listing::leader(self.api).ok_or_else(|| no_leader(self.api))?;
        let path = "/shoal/v1/quorum/transfer";
        let asked = forward::forward(
            self.api,
            self.headers,
            &leader.http,
            (http::Method::POST, path),
            b"{}",
        )
        .await;
        let unavailable = |why: &str| Box::new(told(StatusCode::SERVICE_UNAVAILABLE, why));
        let (status, body) = asked.map_err(|failure| unavailable(&failure.error))?;
        if status == 200 {
            return Ok(told(StatusCode::OK, ABDICATED));
        }
        let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
        let why = problem["error"].as_str();
        Err(unavailable(
            why.unwrap_or("the leader did not transfer leadership"),
        ))
    }

    /// Source: Marathon. Additional keys crash marathon-python.
    pub(super) fn info(&self) -> Outcome {
        let (scheme, http) = (self.api.scheme(), self.api.board.http());
        let leader = listing::leader(self.api).map(|leader| leader.http.to_string());
        let document = json!({
            "name": "marathon",
            "version": "1.9.109",
            "buildref": env!("CARGO_PKG_VERSION"),
            // Every master answers for the leader.
            "elected": true,
            "leader": leader,
            "frameworkId": services_framework().as_str(),
            "marathon_config": {
                "checkpoint": true,
                "failover_timeout": 604_800,
                "framework_name": "marathon",
                "ha": true,
                "hostname": &*http.host,
                "local_port_min": PORTS.start,
                "local_port_max": PORTS.end,
                "master": format!("{scheme}://{http}"),
                "mesos_role": "*",
                "features": [],
                "access_control_allow_origin": [],
                "executor": "//cmd",
                "mesos_bridge_name": "mesos-bridge",
                "mesos_leader_ui_url": leader.as_ref().map(|leader| format!("{scheme}://{leader}/")),
                // Marathon always writes these and the ZooKeeper timeouts. Shoal has no such settings.
                "task_lost_expunge_initial_delay": 0,
                "task_lost_expunge_interval": 0,
            },
            "zookeeper_config": {
                "zk": "",
                "zk_max_versions": SERVICE_VERSIONS,
                "zk_connection_timeout": 0,
                "zk_session_timeout": 0,
                "zk_timeout": 0,
            },
            "http_config": { "http_port": http.port, "https_port": 0 },
        });
        Ok(reply::json(StatusCode::OK, &document))
    }
}

/// The queue entry of an app or a pod. It is `None` unless an instance is waiting for placement.
fn queued(view: &View, id: &ServiceId, row: &ServiceRow) -> Option<Value> {
    let instances = view.state.services.instances_of(row.number);
    let waiting = instances.filter_map(|(_, instance)| instance.waits_since());
    let (count, since) = waiting.fold((0, None), |(count, first), since| {
        let first = first.map_or(since, |first| since.min(first));
        (count + 1, Some(first))
    });
    let (count, since, until) = match view.state.services.hold() {
        // During the hold after a restore, missing instances have no rows yet.
        Some(hold) => {
            let there = view.state.services.instances_of(row.number).count();
            let missing = (row.goal.instances as usize).saturating_sub(there);
            (missing, (missing > 0).then_some(row.version), hold.until)
        }
        None => (count, since, row.delay.until),
    };
    let (since, left) = (since?, until.since(view.time));
    let (key, shown) = match row.spec.is_pod() {
        true => {
            let pod = show_pods::definition(id, &row.spec, row.version);
            ("pod", Value::Object(pod))
        }
        false => {
            let app = show::version(id, &row.spec, row.version, row.scaled, row.configured);
            ("app", app)
        }
    };
    Some(json!({
        key: shown,
        "count": count,
        "since": since.to_string(),
        "delay": { "timeLeftSeconds": left.as_secs(), "overdue": left.is_zero() },
        "processedOffersSummary": summary(view, id, row),
    }))
}

fn no_leader(api: &shoal_serve_core::state::Api) -> Box<Reply> {
    let why = listing::why_no_leader(api, "There is no leader");
    Box::new(told(StatusCode::NOT_FOUND, &why))
}

/// Marathon's message after the leader has stepped down.
const ABDICATED: &str = "Leadership abdicated";
/// The maximum number of unused offers that are reported for each app. Ours.
const UNUSED_OFFERS: usize = 100;
/// The content type for clients that accept only plain text.
const TEXT: &str = "text/plain; charset=utf-8";

/// Marathon's offer matching stages in order, each with the corresponding cause in Shoal.
const STAGES: [(&str, Option<Cause>); 10] = [
    ("UnfulfilledRole", None),
    ("UnfulfilledConstraint", Some(Cause::Constraint)),
    (
        "NoCorrespondingReservationFound",
        Some(Cause::Scarce("volumes")),
    ),
    ("AgentMaintenance", None),
    ("InsufficientCpus", Some(Cause::Scarce("cpus"))),
    ("InsufficientMemory", Some(Cause::Scarce("mem"))),
    ("InsufficientDisk", Some(Cause::Scarce("disk"))),
    ("InsufficientGpus", Some(Cause::Scarce("gpus"))),
    ("InsufficientPorts", Some(Cause::Scarce("ports"))),
    ("DeclinedScarceResources", None),
];

/// The free resources of each agent that rejects the next instance of an app.
fn unused_offers(view: &View, id: &ServiceId) -> Value {
    let offers = &view.state.offers;
    let connected = offers.agents().filter(|(_, agent)| agent.has_room());
    let connected: Vec<_> = connected.collect();
    let free = connected.iter();
    let free = free.map(|(id, agent)| (*id, &agent.free));
    let fleet = view.state.fleet();
    let found = obstacles(
        &view.state.services,
        id,
        free,
        super::moment(view).with(&fleet),
    );
    let now = clock::calendar();
    let all = connected.iter().zip(found);
    let told = all.filter_map(|((id, agent), obstacle)| {
        let mut stages = STAGES.iter();
        let (reason, _) = stages.find(|(_, own)| obstacle.is_some() && *own == obstacle)?;
        Some(unused(*id, &agent.info, &agent.free, reason, now))
    });
    told.take(UNUSED_OFFERS).collect()
}

/// Summarizes why the next instance of an app is not placed. The current free resources of each
/// agent count as one offer.
fn summary(view: &View, id: &ServiceId, row: &ServiceRow) -> Value {
    let offers = &view.state.offers;
    let connected = offers.agents().filter(|(_, agent)| agent.has_room());
    let free = connected.map(|(id, agent)| (id, &agent.free));
    let fleet = view.state.fleet();
    let found = obstacles(
        &view.state.services,
        id,
        free,
        super::moment(view).with(&fleet),
    );
    let unused = found.iter().flatten().count();
    let mut left = found.len();
    let stages = STAGES.iter().map(|(reason, obstacle)| {
        let is_it = |found: &&Option<Cause>| obstacle.is_some() && *found == obstacle;
        let declined = found.iter().filter(is_it).count();
        let processed = left;
        left -= declined;
        json!({ "reason": reason, "declined": declined, "processed": processed })
    });
    let stages: Vec<Value> = stages.collect();
    let mut summary = json!({
        "processedOffersCount": found.len(),
        "unusedOffersCount": unused,
        "rejectSummaryLastOffers": stages,
        "rejectSummaryLaunchAttempt": stages,
    });
    if unused > 0 {
        summary["lastUnusedOfferAt"] = json!(clock::calendar().to_string());
    }
    let instances = view.state.services.instances_of(row.number);
    let placed = instances.filter_map(|(_, instance)| instance.placed());
    let placed = placed.filter(|placed| placed.state != TaskState::Unreachable);
    if let Some(last) = placed.map(|placed| placed.staged).max() {
        summary["lastUsedOfferAt"] = json!(last.to_string());
    }
    summary
}
