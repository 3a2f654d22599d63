//! The list of tasks, from one moment of the ledger.

use std::collections::BTreeSet;

use http::StatusCode;
use serde_json::{Value, json};
use shoal_api::task::Exit;
use shoal_api::{AgentId, FrameworkId, InstanceId, Resources, TaskKey, TaskState};
use shoal_auth::authorize::Sight;
use shoal_client::resolve::Kind;
use shoal_http::reply::{self, Reply};
use shoal_master::{State, View, runs_framework, services_framework};
use shoal_offers::{CompletedTask, Report, Standing, TaskRow};
use shoal_serve_core::visibility::Seen;

use super::names::{agent_named, framework_named};
use super::{Call, Outcome, resolve};

impl Call<'_> {
    pub(super) async fn tasks(&self) -> Outcome {
        let view = self.view().await?;
        let wanted = self.wanted(&view.state)?;
        let all = self.parameter("all").is_some_and(|all| all != "false");
        let all = all || wanted.state.is_some_and(TaskState::is_terminal);
        let write = move |view: &View| json!({ "tasks": wanted.tasks(view, all) });
        self.written(view, write).await
    }

    /// The ids of the tasks that `name=` refers to.
    fn named_tasks(&self, state: &State, sight: &Sight) -> Result<Option<TaskIds>, Box<Reply>> {
        let Some(name) = self.parameter("name") else {
            return Ok(None);
        };
        let resolved = resolve::resolve(state, sight, &name)?;
        let mut ids: TaskIds = resolved.tasks.into_iter().map(|task| task.id).collect();
        // A waiting task has no row, so only the name has its id.
        if resolved.kind == Kind::Task {
            ids.extend(resolved.name.rsplit('/').next().map(str::to_owned));
        }
        Ok(Some(ids))
    }

    /// The filters of a listing.
    fn wanted(&self, state: &State) -> Result<Wanted, Box<Reply>> {
        let agent = self.parameter("agent");
        let framework = self.parameter("framework");
        let sight = self.sight();
        let mut wanted = Wanted {
            agent: agent.map(|name| agent_named(state, &name)).transpose()?,
            framework: framework
                .map(|name| framework_named(state, &sight, &name))
                .transpose()?,
            tasks: self.named_tasks(state, &sight)?,
            state: None,
            waiting: false,
            sight,
        };
        if let Some(text) = self.parameter("state") {
            let word = text.to_ascii_uppercase();
            let word = word.strip_prefix("TASK_").unwrap_or(&word);
            wanted.waiting = word == "WAITING";
            wanted.state = TaskState::ALL
                .into_iter()
                .find(|state| state.as_str().strip_prefix("TASK_") == Some(word));
            if wanted.state.is_none() && !wanted.waiting {
                let names = TaskState::ALL.map(TaskState::as_str).join(", ");
                return Err(Box::new(reply::problem(
                    StatusCode::BAD_REQUEST,
                    format!("'{text}' is not a task state"),
                    "",
                    format!("WAITING, {names}"),
                )));
            }
        }
        Ok(wanted)
    }
}

type TaskIds = BTreeSet<String>;

/// What a listing is narrowed to.
struct Wanted {
    agent: Option<AgentId>,
    framework: Option<FrameworkId>,
    tasks: Option<TaskIds>,
    state: Option<TaskState>,
    /// Only what waits for an offer.
    waiting: bool,
    /// What the caller sees.
    sight: Sight,
}

impl Wanted {
    /// The tasks that are wanted; those that have ended, too, if `all` are.
    fn tasks(&self, view: &View, all: bool) -> Vec<Value> {
        let mut rows = Vec::new();
        let seen = Seen::new(&view.state, &self.sight);
        if self.agent.is_none() && self.state.is_none() && self.has(&runs_framework(), None) {
            rows = waiting(view, &seen);
            rows.retain(|row| self.is_named(row["id"].as_str().unwrap_or_default()));
        }
        if self.waiting {
            return rows;
        }
        let live = view.state.offers.tasks();
        let live = live.filter(|task| {
            let row = task.row;
            (all || !row.reported.is_terminal())
                && self.is_named(task.key.task.as_str())
                && self.has(&task.key.framework, Some(row.assignment.agent))
                && self.state.is_none_or(|state| state == row.state_seen())
                && seen.assigned(&row.assignment)
        });
        rows.extend(live.map(|found| task(&view.state, found.key, found.row)));
        if all {
            let ended = view.state.offers.completed_tasks().filter(|ended| {
                let assignment = &ended.assignment;
                self.has(&assignment.key.framework, Some(assignment.agent))
                    && self.state.is_none_or(|state| state == ended.state)
                    && self.is_named(assignment.key.task.as_str())
                    && seen.assigned(assignment)
            });
            rows.extend(ended.map(|ended| completed(&view.state, ended)));
        }
        rows
    }
}

impl Wanted {
    fn is_named(&self, task: &str) -> bool {
        self.tasks.as_ref().is_none_or(|ids| ids.contains(task))
    }

    fn has(&self, framework: &FrameworkId, agent: Option<AgentId>) -> bool {
        self.framework.as_ref().is_none_or(|only| only == framework)
            && (self.agent.is_none() || self.agent == agent)
    }
}

/// Slots of runs that no offer was accepted for.
fn waiting(view: &View, seen: &Seen<'_>) -> Vec<Value> {
    let runs = &view.state.runs;
    let shown = runs.waiting().filter(|slot| seen.run(slot.run));
    let rows = shown.filter_map(|slot| {
        let spec = &runs.run(slot.run)?.spec;
        let mut row = named(&view.state, &shoal_master::runs_framework());
        row["id"] = json!(slot.task_id(&spec.name).ok()?.as_str());
        row["name"] = json!(&*spec.name);
        row["state"] = json!("WAITING");
        row["resources"] = json!(spec.resources.to_string());
        row["terminal"] = json!(false);
        Some(row)
    });
    rows.collect()
}

fn named(state: &State, framework: &shoal_api::FrameworkId) -> Value {
    let name = match state.offers.framework(framework) {
        Some(row) => row.info.name.to_string(),
        None => framework.to_string(),
    };
    json!({ "framework": framework.as_str(), "framework_name": name })
}

/// One task that has a row.
pub(super) fn task(state: &State, key: &TaskKey, row: &TaskRow) -> Value {
    let mut value = named(state, &key.framework);
    let assignment = &row.assignment;
    put_place(
        state,
        &mut value,
        assignment.agent,
        &assignment.spec.resources,
    );
    value["id"] = json!(key.task.as_str());
    value["name"] = json!(&*assignment.spec.name);
    value["launch"] = json!(key.launch.to_string());
    value["state"] = json!(row.state_seen().as_str());
    value["terminal"] = json!(row.reported.is_terminal());
    value["killed"] = json!(row.kill.is_some());
    value["orphan"] = json!(row.standing == Standing::Orphan);
    let instance = InstanceId::parse(key.task.as_str());
    let instance = instance.filter(|_| key.framework == services_framework());
    value["index"] = json!(instance.and_then(|id| state.services.index_of(id)));
    put_report(&mut value, row.statuses.last());
    value
}

/// One task that has ended and whose end was acknowledged.
pub(super) fn completed(state: &State, ended: &CompletedTask) -> Value {
    let assignment = &ended.assignment;
    let mut value = named(state, &assignment.key.framework);
    put_place(
        state,
        &mut value,
        assignment.agent,
        &assignment.spec.resources,
    );
    value["id"] = json!(assignment.key.task.as_str());
    value["name"] = json!(&*assignment.spec.name);
    value["launch"] = json!(assignment.key.launch.to_string());
    value["state"] = json!(ended.state.as_str());
    value["terminal"] = json!(true);
    put_report(&mut value, ended.statuses.last());
    value
}

fn put_place(state: &State, value: &mut Value, agent: AgentId, resources: &Resources) {
    value["agent"] = json!(agent.to_string());
    let row = state.offers.agent(agent);
    value["agent_name"] = json!(row.map(|row| row.info.name.as_str()));
    value["resources"] = json!(resources.to_string());
}

fn put_report(value: &mut Value, report: Option<&Report>) {
    value["exit"] = report
        .and_then(|report| report.exit)
        .map_or(Value::Null, exit);
    value["healthy"] = json!(report.and_then(|report| report.source.findings().healthy));
    value["message"] = json!(report.map(|report| &*report.message));
}

/// How a process ended.
pub(super) fn exit(exit: Exit) -> Value {
    match exit {
        Exit::Code(code) => json!({ "code": code }),
        Exit::Signal(signal) => json!({ "signal": signal }),
    }
}
