//! `shoal apply`, `plan`, `services`, `scale` and their like: services, through Marathon's API.

mod crash_loop;
pub mod dependencies;
pub mod deployments;
pub mod diff;
mod history;
pub mod pods;
mod removal;
pub mod scaling;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use shoal_api::ServiceId;
use shoal_client::client::{Client, of_marathon};
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_marathon::{
    AUTO_ROLLBACK, App, Problem, Unparsed, default_to_auto_rollback, read_group,
    replaces_instances, stored, with_defaults,
};

use crate::flags::seconds;
use crate::jobs::{parents_first, planned as planned_job, tell as tell_job};
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_json, print_list, print_text, say, text_at};
use dependencies::Outlook;
use deployments::{DeploymentsFlags, SteerFlags};
use diff::DiffFlags;
use pods::{is_pod, or_pod};

/// What is done with services.
#[derive(Clone, Debug, Subcommand)]
pub enum ServicesCommand {
    /// Deploy services, and write jobs, out of files.
    Apply(ApplyFlags),
    /// Say what `shoal apply` would change.
    Plan(PlanFlags),
    /// List services.
    Services,
    /// Give a service another number of instances.
    Scale(ScaleFlags),
    /// Replace all instances of a service, a few at a time.
    Restart(AlterFlags),
    /// End all instances of a service, and keep its definition.
    Suspend(AlterFlags),
    /// Remove a service. Its persistent volumes move to the trash; see `shoal trash`.
    Stop(AlterFlags),
    /// List the numbered versions of a service, newest first, and mark the current and the failed ones.
    History(ServiceFlags),
    /// Deploy an earlier version of a service.
    Rollback(RollbackFlags),
    /// Say what differs between versions of a service, or between services and a file.
    Diff(DiffFlags),
    /// List deployments that are under way, and how far they are.
    Deployments(DeploymentsFlags),
    /// Have a deployment stand still.
    Pause(SteerFlags),
    /// Let a deployment go on that stands still, or has come to a stop of its update.
    #[command(visible_alias = "promote")]
    Resume(SteerFlags),
}

/// Does what is wanted of services.
///
/// # Errors
/// A file cannot be read, or what the API says.
pub fn run(client: &Client, form: OutputForm, command: &ServicesCommand) -> Result<(), Failure> {
    match command {
        ServicesCommand::Apply(flags) => apply(client, form, flags),
        ServicesCommand::Plan(flags) => plan(client, form, flags),
        ServicesCommand::Services => services(client, form),
        ServicesCommand::Scale(flags) => scale(client, form, flags),
        ServicesCommand::Restart(flags) => restart(client, form, flags),
        ServicesCommand::Suspend(flags) => suspend(client, form, flags),
        ServicesCommand::Stop(flags) => stop(client, form, flags),
        ServicesCommand::History(flags) => history::history(client, form, flags),
        ServicesCommand::Rollback(flags) => history::rollback(client, form, flags),
        ServicesCommand::Diff(flags) => diff::diff(client, form, flags),
        ServicesCommand::Deployments(flags) => deployments::deployments(client, form, *flags),
        ServicesCommand::Pause(flags) => deployments::steer(client, form, "pause", flags),
        ServicesCommand::Resume(flags) => deployments::steer(client, form, "resume", flags),
    }
}

/// How a change is made, and whether to wait for it.
#[derive(Args, Clone, Copy, Debug)]
pub struct ChangeFlags {
    /// End deployments that are under way for the same services.
    #[arg(long)]
    pub force: bool,
    /// Wait until the new instances are healthy and stable; fail on a rollback or a crash loop.
    #[arg(long)]
    pub wait: bool,
    /// Wait at most that long.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "600", requires = "wait")]
    pub timeout: Duration,
}

/// `shoal apply`.
#[derive(Args, Clone, Debug)]
pub struct ApplyFlags {
    /// How.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// Replace so many instances of each service first, such as 2 or 1,25%, and the others when `shoal resume` says so.
    #[arg(long, value_name = "COUNTS", value_parser = counts)]
    pub stops: Option<String>,
    /// Update only the instances with these indexes, such as 0-2,5; the others keep the previous definition.
    #[arg(long, value_name = "RANGES", value_parser = indexes)]
    pub indexes: Option<String>,
    /// Apps, pods and groups as Marathon has them, jobs as Chronos has them, in JSON or TOML.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

/// `shoal plan`.
#[derive(Args, Clone, Debug)]
pub struct PlanFlags {
    /// The same as for `shoal apply`.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

/// `shoal services` and `shoal history`.
#[derive(Args, Clone, Debug)]
pub struct ServiceFlags {
    /// Its path, such as /shop/web.
    pub service: String,
}

/// `shoal scale`.
#[derive(Args, Clone, Debug)]
pub struct ScaleFlags {
    /// How.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// Its path, such as /shop/web.
    pub service: String,
    /// So many from now on.
    pub instances: u32,
}

/// `shoal restart`, `suspend` and `stop`.
#[derive(Args, Clone, Debug)]
pub struct AlterFlags {
    /// How.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// Its path, such as /shop/web.
    pub service: String,
}

/// `shoal rollback`.
#[derive(Args, Clone, Debug)]
pub struct RollbackFlags {
    /// How.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// Its path, such as /shop/web.
    pub service: String,
    /// A number or a timestamp from `shoal history` [default: the newest earlier version that did not fail].
    #[arg(value_name = "VERSION")]
    pub earlier: Option<String>,
}

fn counts(text: &str) -> Result<String, String> {
    match shoal_marathon::are_stops(text) {
        true => Ok(text.to_owned()),
        false => Err("expected a list such as 2 or 1,25%, with no zero in it".to_owned()),
    }
}

fn indexes(text: &str) -> Result<String, String> {
    shoal_marathon::parse_indexes(text).map(|ranges| shoal_marathon::format_indexes(&ranges))
}

/// Refuses `--indexes` before anything is sent, where it would not limit the update.
fn check_indexes(client: &Client, documents: &[Value]) -> Result<(), Failure> {
    if documents
        .iter()
        .any(|one| one.get("id").is_none() || is_group(one))
    {
        let why = "--indexes applies to apps and pods, not to groups or jobs";
        return Err(Failure::new(Exit::Usage, why, ""));
    }
    wait::rollouts(client, None)?.map(drop).ok_or_else(|| {
        let why = "the master is too old for --indexes";
        Failure::new(Exit::Failed, why, "upgrade the cluster first")
    })
}

/// What a file holds.
pub fn read(file: &Path) -> Result<Value, Failure> {
    let wrong = |why: String| Failure::new(Exit::Usage, format!("{}: {why}", file.display()), "");
    let text = std::fs::read_to_string(file).map_err(|error| wrong(error.to_string()))?;
    let read = match is_toml(file) {
        true => toml::from_str(&text).map_err(|error| error.to_string()),
        false => serde_json::from_str(&text).map_err(|error| error.to_string()),
    };
    let value: Value = read.map_err(wrong)?;
    let has = |key: &str| value.get(key).is_some();
    match has("id") || has("name") {
        true => Ok(value),
        false => Err(wrong(
            "there is neither \"id\", of a service, nor \"name\", of a job, in it".to_owned(),
        )),
    }
}

/// Whether a file is TOML. Services from such files roll back failed updates by default.
fn is_toml(file: &Path) -> bool {
    file.extension().is_some_and(|end| end == "toml")
}

/// Whether a document is a group, and no single app or pod.
pub fn is_group(value: &Value) -> bool {
    let mut members = ["apps", "groups", "pods"].iter();
    members.any(|key| value.get(key).is_some())
}

/// Where a service is, with its slashes.
pub fn path_of(id: &str) -> String {
    let id = shoal_marathon::absolute("", id);
    let parts = id.split('/').filter(|part| !part.is_empty()).map(encode);
    parts.collect::<Vec<_>>().join("/")
}

/// `shoal apply`.
fn apply(client: &Client, form: OutputForm, flags: &ApplyFlags) -> Result<(), Failure> {
    let documents = flags.files.iter().map(|file| read(file));
    let documents: Vec<Value> = documents.collect::<Result<_, _>>()?;
    documents.iter().try_for_each(check_id)?;
    if flags.indexes.is_some() {
        check_indexes(client, &documents)?;
    }
    let files = flags.files.iter().zip(&documents);
    let from_toml = files.filter(|(file, _)| is_toml(file));
    let from_toml: Vec<Value> = from_toml.map(|(_, document)| document.clone()).collect();
    for mut document in parents_first(documents)? {
        let id = text_at(&document, "/id");
        if document.get("id").is_none() {
            let name = text_at(&document, "/name");
            client.post("/v1/scheduler/iso8601?apply=true", &document)?;
            let given = document.as_object().cloned().unwrap_or_default();
            for note in shoal_chronos::idle(&given) {
                say(format!("job {name}: {note}"));
            }
            confirm(form, &json!({}), &format!("job {name} is written\n"))?;
            continue;
        }
        let guarded = from_toml.contains(&document);
        let mut query = format!("skipUnchanged=true&replaceFailing=true&autoRollback={guarded}");
        if let Some(indexes) = &flags.indexes {
            query += &format!("&indexes={}", encode(indexes));
        }
        if let Some(stops) = &flags.stops {
            stop_at(&mut document, stops);
        }
        let path = match (is_group(&document), is_pod(&document)) {
            (true, _) => format!("/v2/groups?{query}"),
            (false, true) => format!("/v2/pods/{}?{query}", path_of(&id)),
            (false, false) => format!("/v2/apps/{}?partialUpdate=false&{query}", path_of(&id)),
        };
        let made = change(client, "PUT", &path, Some(&document), flags.change)?;
        let line = match (made["unchanged"] == true, &flags.indexes) {
            (true, _) => format!("{id} is unchanged"),
            (false, Some(indexes)) => format!("{id} is deployed to indexes {indexes}"),
            (false, None) => format!("{id} is deployed"),
        };
        finish(client, form, flags.change, &made, &line)?;
    }
    Ok(())
}

/// The API knows no service by an id that makes no sense, and would say only that.
fn check_id(document: &Value) -> Result<(), Failure> {
    if document.get("id").is_none() || is_group(document) {
        return Ok(());
    }
    let id = shoal_marathon::absolute("", &text_at(document, "/id"));
    ServiceId::new(&id)
        .map(drop)
        .map_err(|why| wrong(&id, &why))
}

/// Updates of all services in a document stop there, whatever it says itself.
fn stop_at(document: &mut Value, stops: &str) {
    if is_group(document) {
        for key in ["apps", "groups", "pods"] {
            let below = document.get_mut(key).and_then(Value::as_array_mut);
            for one in below.into_iter().flatten() {
                stop_at(one, stops);
            }
        }
        return;
    }
    let Some(fields) = document.as_object_mut() else {
        return;
    };
    let update = fields.entry("update").or_insert_with(|| json!({}));
    // What is no object is refused as it is.
    if let Some(update) = update.as_object_mut() {
        update.insert("stops".to_owned(), json!(stops));
    }
}

fn change(
    client: &Client,
    method: &str,
    path: &str,
    body: Option<&Value>,
    flags: ChangeFlags,
) -> Result<Value, Failure> {
    let mark = if path.contains('?') { '&' } else { '?' };
    client.deploy(method, &format!("{path}{mark}force={}", flags.force), body)
}

/// Waits for a deployment if that is wanted, and says what was done.
fn finish(
    client: &Client,
    form: OutputForm,
    flags: ChangeFlags,
    made: &Value,
    line: &str,
) -> Result<(), Failure> {
    let deployment = text_at(made, "/deploymentId");
    let is_unchanged = made["unchanged"] == true;
    if flags.wait {
        match wait::wait(client, &deployment, flags.timeout) {
            // The deployment that made an unchanged definition may have been pruned.
            Err(failure) if is_unchanged && failure.exit == Exit::NotFound => {}
            waited => waited?,
        }
    } else if !is_unchanged {
        return confirm(form, made, &format!("{line} by {deployment}\n"));
    }
    confirm(form, made, &format!("{line}\n"))
}

/// `shoal scale`, and `suspend`, which is to no instance.
fn scale(client: &Client, form: OutputForm, flags: &ScaleFlags) -> Result<(), Failure> {
    let path = path_of(&flags.service);
    let body = json!({ "instances": flags.instances });
    let send = |method, path: String| change(client, method, &path, Some(&body), flags.change);
    let made = send("PATCH", format!("/v2/apps/{path}"));
    let made = or_pod(made, || send("POST", format!("/v2/pods/{path}::scale")))?;
    let (service, count) = (&flags.service, flags.instances);
    let line = format!("{service} gets {count} instances");
    finish(client, form, flags.change, &made, &line)
}

/// `shoal suspend`.
fn suspend(client: &Client, form: OutputForm, flags: &AlterFlags) -> Result<(), Failure> {
    let flags = ScaleFlags {
        change: flags.change,
        service: flags.service.clone(),
        instances: 0,
    };
    scale(client, form, &flags)
}

/// `shoal restart`.
fn restart(client: &Client, form: OutputForm, flags: &AlterFlags) -> Result<(), Failure> {
    let path = path_of(&flags.service);
    let send = |path: String| change(client, "POST", &path, None, flags.change);
    let made = send(format!("/v2/apps/{path}/restart"));
    let made = or_pod(made, || send(format!("/v2/pods/{path}::restart")))?;
    let line = format!("the instances of {} are replaced", flags.service);
    finish(client, form, flags.change, &made, &line)
}

/// `shoal stop`.
fn stop(client: &Client, form: OutputForm, flags: &AlterFlags) -> Result<(), Failure> {
    let path = path_of(&flags.service);
    let notes = removal::notes(client, &flags.service);
    let send = |path: String| change(client, "DELETE", &path, None, flags.change);
    let made = send(format!("/v2/apps/{path}"));
    let made = or_pod(made, || send(format!("/v2/pods/{path}")))?;
    let line = format!("{} is removed", flags.service);
    let finished = finish(client, form, flags.change, &made, &line);
    notes.iter().for_each(say);
    finished
}

/// The version of a service before the last.
pub fn older(client: &Client, service: &str) -> Result<String, Failure> {
    let versions = pods::versions(client, service)?;
    versions.get(1).cloned().ok_or_else(|| {
        let why = format!("{service} has no older version");
        Failure::new(Exit::NotFound, why, "")
    })
}

/// `shoal services`.
fn services(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let mut document = client.get("/v2/apps?embed=apps.lastTaskFailure")?;
    if form == OutputForm::Json {
        document["pods"] = client.get("/v2/pods/::status")?;
        return print_json(&document);
    }
    pods::join(client, &mut document)?;
    let mut columns = vec![
        Column {
            heading: "SERVICE",
            cell: |row| text_at(row, "/id"),
        },
        Column {
            heading: "RUNNING",
            cell: |row| {
                format!(
                    "{}/{}",
                    text_at(row, "/tasksRunning"),
                    text_at(row, "/instances")
                )
            },
        },
        Column {
            heading: "HEALTHY",
            cell: |row| match row.get("healthChecks") {
                Some(_) => text_at(row, "/tasksHealthy"),
                None => String::new(),
            },
        },
        Column {
            heading: "PORTS",
            cell: |row| {
                let ports = row["portDefinitions"].as_array().into_iter().flatten();
                let ports: Vec<String> = ports.map(|port| text_at(port, "/port")).collect();
                ports.join(" ")
            },
        },
        Column {
            heading: "DEPLOYING",
            cell: |row| match row["deployments"]
                .as_array()
                .is_some_and(|all| !all.is_empty())
            {
                true => "yes".to_owned(),
                false => String::new(),
            },
        },
        Column {
            heading: "LAST FAILURE",
            cell: |row| text_at(row, "/lastTaskFailure/message"),
        },
    ];
    if scaling::join(client, &mut document)? {
        let scales = Column {
            heading: "SCALES",
            cell: |row| text_at(row, "/scaling"),
        };
        columns.insert(2, scales);
    }
    if join_rollouts(client, &mut document)? {
        let update = Column {
            heading: "UPDATE",
            cell: |row| text_at(row, "/rollout"),
        };
        columns.insert(columns.len() - 1, update);
    }
    print_list(form, &document, "apps", &columns)
}

/// Notes in each row, under `rollout`, an update that was partial or rolled back. Returns whether there is one.
fn join_rollouts(client: &Client, apps: &mut Value) -> Result<bool, Failure> {
    let rollouts = wait::rollouts(client, None)?.into_iter().flatten();
    let notes = rollouts.filter_map(|rollout| match rollout.indexes {
        Some(indexes) => Some((rollout.service, format!("partial: {indexes}"))),
        None if rollout.rolled_back => Some((rollout.service, "rolled back".to_owned())),
        None => None,
    });
    let notes: BTreeMap<String, String> = notes.collect();
    for row in apps["apps"].as_array_mut().into_iter().flatten() {
        row["rollout"] = json!(notes.get(&text_at(row, "/id")));
    }
    Ok(!notes.is_empty())
}

/// `shoal plan`: what `shoal apply` would change.
fn plan(client: &Client, form: OutputForm, flags: &PlanFlags) -> Result<(), Failure> {
    let (mut rows, mut jobs) = (Vec::new(), Vec::new());
    let documents = flags.files.iter().map(|file| read(file));
    let documents: Vec<Value> = documents.collect::<Result<_, _>>()?;
    parents_first(documents.clone())?;
    let mut outlook = match documents.iter().any(|one| one.get("id").is_some()) {
        true => Outlook::of(&client.get("/v2/apps")?),
        false => Outlook::of(&Value::Null),
    };
    for (file, document) in flags.files.iter().zip(&documents) {
        match document.get("id") {
            Some(_) => outlook.take(document, gather(client, file, document, &mut rows)?)?,
            None => jobs.push(planned_job(client, document, &documents)?),
        }
    }
    if form == OutputForm::Table {
        print_text(&jobs.iter().map(tell_job).collect::<String>())?;
        if rows.is_empty() {
            return Ok(());
        }
    }
    let columns = [
        Column {
            heading: "SERVICE",
            cell: |row| text_at(row, "/service"),
        },
        Column {
            heading: "CHANGES",
            cell: |row| text_at(row, "/changes"),
        },
        Column {
            heading: "INSTANCES",
            cell: |row| text_at(row, "/instances"),
        },
    ];
    let document = json!({ "plan": rows, "jobs": jobs });
    print_list(form, &document, "plan", &columns)
}

/// Adds the rows of a document; gives back its apps.
fn gather(
    client: &Client,
    file: &Path,
    document: &Value,
    rows: &mut Vec<Value>,
) -> Result<Vec<App>, Failure> {
    let mut apps = Vec::new();
    for (app, now) in apps_of(client, file, document)? {
        let kept = match now {
            Some(_) => Kept::of(client, app.id.as_str())?,
            None => Kept::default(),
        };
        rows.push(planned(&app, now.as_ref(), kept));
        apps.push(app);
    }
    for app in removed_by(client, document)? {
        let kept = Kept::of(client, &text_at(&app, "/id"))?;
        let instances = format!("{} ended", kept.instances);
        let row = json!({ "service": app["id"], "changes": "removed", "instances": instances });
        rows.push(row);
    }
    Ok(apps)
}

/// The services that a document removes, as they are: a group has no others than those in it.
pub fn removed_by(client: &Client, document: &Value) -> Result<Vec<Value>, Failure> {
    if !is_group(document) {
        return Ok(Vec::new());
    }
    let id = shoal_marathon::absolute("", &text_at(document, "/id"));
    let apps = client.get(&format!("/v2/apps/{}/*", path_of(&id)))?;
    let mut there = apps["*"].as_array().cloned().unwrap_or_default();
    there.extend(pods::all(client)?);
    left_out(&id, document, &Value::from(there))
}

fn left_out(group: &str, document: &Value, there: &Value) -> Result<Vec<Value>, Failure> {
    let text = document.to_string();
    let given = Unparsed::new(text.as_bytes()).ok();
    let given = given.and_then(Unparsed::object).unwrap_or_default();
    let update = read_group(group, &given).map_err(|problem| refused(group, &problem))?;
    let is_left_out = |app: &&Value| {
        let id = ServiceId::new(&text_at(app, "/id"));
        id.is_ok_and(|id| match is_pod(app) {
            true => update.removes_pod(&id),
            false => update.removes(&id),
        })
    };
    let there = there.as_array().into_iter().flatten();
    Ok(there.filter(is_left_out).cloned().collect())
}

/// The apps of a document, each with what there is of it.
pub fn apps_of(
    client: &Client,
    file: &Path,
    document: &Value,
) -> Result<Vec<(App, Option<Value>)>, Failure> {
    let mut apps = apps_in(client, "", document)?;
    for (app, now) in apps.iter_mut().filter(|_| is_toml(file)) {
        // A service that has yet to gain the default is not shown as changed.
        let label = now.as_ref().map(|now| &now["labels"][AUTO_ROLLBACK]);
        if label.is_some_and(|label| !label.is_null()) {
            default_to_auto_rollback(&mut app.spec);
        }
    }
    Ok(apps)
}

fn apps_in(
    client: &Client,
    group: &str,
    document: &Value,
) -> Result<Vec<(App, Option<Value>)>, Failure> {
    let id = shoal_marathon::absolute(group, &text_at(document, "/id"));
    if is_group(document) {
        let mut apps = Vec::new();
        for key in ["apps", "groups", "pods"] {
            for below in document[key].as_array().into_iter().flatten() {
                apps.extend(apps_in(client, &id, below)?);
            }
        }
        return Ok(apps);
    }
    let now = match pods::version(client, &id, None) {
        Ok(now) => Some(now),
        Err(failure) if failure.exit == Exit::NotFound => None,
        Err(failure) => return Err(failure),
    };
    let given = document.as_object().cloned().unwrap_or_default();
    let service = ServiceId::new(&id).map_err(|why| wrong(&id, &why))?;
    let read = match is_pod(document) {
        true => App::read_pod(service, &given, ""),
        false => App::read(service, &given, ""),
    };
    let mut app = read.map_err(|problem| refused(&id, &problem))?;
    keep_count(&mut app, now.as_ref());
    Ok(vec![(app, now)])
}

fn refused(id: &str, problem: &Problem) -> Failure {
    let text = problem.to_json().to_string();
    wrong(id, of_marathon(text.as_bytes()).as_deref().unwrap_or(&text))
}

/// Who scales itself keeps the number that it has, whatever a file says.
fn keep_count(app: &mut App, now: Option<&Value>) {
    let had = now.filter(|now| now["labels"]["SHOAL_SCALE_MAX"].is_string());
    let had = had.and_then(|now| u32::try_from(now["instances"].as_u64()?).ok());
    let spec = &mut app.spec;
    if let (Some(scaling), true) = (spec.kind.scaling(), spec.instances > 0) {
        let count = had.filter(|had| *had > 0).unwrap_or(spec.instances);
        spec.instances = count.clamp(scaling.least, scaling.most);
    }
}

fn wrong(id: &str, why: &str) -> Failure {
    Failure::new(Exit::Usage, format!("{id}: {why}"), "")
}

/// What a definition may leave out.
const OPTIONAL: &[&str] = &[
    "args",
    "check",
    "cmd",
    "constraints",
    "dependencies",
    "env",
    "environment",
    "fetch",
    "healthChecks",
    "labels",
    "readinessChecks",
    "taskKillGracePeriodSeconds",
    "user",
    "volumes",
];

/// The instances of a service, which are not those of its definition where a deployment was ended before it was done.
#[derive(Clone, Copy, Debug, Default)]
struct Kept {
    instances: u64,
    /// So many of them are of an earlier definition.
    old: u64,
}

impl Kept {
    fn of(client: &Client, service: &str) -> Result<Kept, Failure> {
        let document = match client.get(&format!("/shoal/v1/why/{}", encode(service))) {
            // It was removed a moment ago.
            Err(failure) if failure.exit == Exit::NotFound => return Ok(Kept::default()),
            document => document?,
        };
        let count = |key: &str| document["kept"][key].as_u64().unwrap_or_default();
        Ok(Kept {
            instances: count("instances"),
            old: count("old"),
        })
    }
}

/// The labels whose change replaces instances.
fn task_labels(labels: Option<&Value>) -> Vec<(&String, &Value)> {
    let all = labels.and_then(Value::as_object).into_iter().flatten();
    all.filter(|(name, _)| replaces_instances(name)).collect()
}

/// What becomes of one service.
fn planned(app: &App, now: Option<&Value>, kept: Kept) -> Value {
    let (id, count) = (app.id.as_str(), u64::from(app.spec.instances));
    let Some(now) = now else {
        let instances = format!("{count} started");
        return json!({ "service": id, "changes": "new", "instances": instances });
    };
    // The API renders Marathon's defaults; a master of release 0.1 omits some.
    let now = &Value::Object(with_defaults(now.as_object().cloned().unwrap_or_default()));
    let mut wanted = with_defaults(stored(&app.spec));
    diff::keep_ports(&mut wanted, now);
    let given = wanted
        .keys()
        .map(String::as_str)
        .chain(OPTIONAL.iter().copied());
    let keys: BTreeSet<&str> = given.collect();
    let others = keys
        .into_iter()
        .filter(|key| wanted.get(*key) != now.get(*key));
    let others: Vec<&str> = others.collect();
    let had = kept.instances;
    let is_policy = |key: &&str| {
        *key == "labels" && task_labels(wanted.get(*key)) == task_labels(now.get(*key))
    };
    let replaced = match others.iter().all(is_policy) {
        true => kept.old.min(had),
        false => had,
    };
    let instances = match (replaced.min(count), had == count) {
        (0, true) => String::new(),
        (0, false) => format!("from {had} to {count}"),
        (replaced, true) => format!("{replaced} replaced"),
        (replaced, false) => format!("{replaced} replaced, from {had} to {count}"),
    };
    let changes = match (others.is_empty(), replaced, had == count) {
        (true, 0, true) => "none".to_owned(),
        (true, 0, false) => String::new(),
        (true, ..) => "rest of an update".to_owned(),
        (false, ..) => others.join(" "),
    };
    json!({ "service": id, "changes": changes, "instances": instances })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_id_is_resolved_in_a_path() {
        assert_eq!(path_of("./shop/old/../a b"), "shop/a%20b");
    }

    #[test]
    fn a_plan_says_what_is_replaced() {
        let app = |value: Value| App::read_named(value.as_object().unwrap()).unwrap();
        let old = app(json!({ "id": "/a", "cmd": "x", "cpus": 1, "instances": 2 }));
        let mut now = Value::Object(stored(&old.spec));
        now["instances"] = json!(2);
        now["portDefinitions"][0]["port"] = json!(10_000);
        let told_of = |wanted: &Value, instances, old| {
            let row = planned(&app(wanted.clone()), Some(&now), Kept { instances, old });
            (text_at(&row, "/changes"), text_at(&row, "/instances"))
        };
        let told = |wanted: Value| told_of(&wanted, 2, 0);
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        let same = json!({ "id": "/a", "cmd": "x", "instances": 2 });
        // A deployment was ended before it came to the second instance, or before it had replaced the first.
        assert_eq!(told_of(&same, 1, 0), pair("", "from 1 to 2"));
        assert_eq!(
            told_of(&same, 2, 1),
            pair("rest of an update", "1 replaced")
        );
        let policy =
            json!({ "id": "/a", "cmd": "x", "instances": 2, "update": { "autoRollback": false } });
        assert_eq!(told(policy), pair("labels", ""));
        assert_eq!(told(same), pair("none", ""));
        let more = json!({ "id": "/a", "cmd": "x", "instances": 5 });
        assert_eq!(told(more), pair("", "from 2 to 5"));
        let other = json!({ "id": "/a", "cmd": "y", "user": "www", "instances": 2 });
        assert_eq!(told_of(&other, 0, 0), pair("cmd user", "from 0 to 2"));
        let fewer = "1 replaced, from 1 to 2";
        assert_eq!(told_of(&other, 1, 0), pair("cmd user", fewer));
        assert_eq!(told(other), pair("cmd user", "2 replaced"));
        assert_eq!(planned(&old, None, Kept::default())["changes"], "new");
        let scale = json!({ "min": 2, "max": 6, "cpuPercent": 50 });
        let mut scaled = app(json!({ "id": "/a", "cmd": "x", "scale": scale }));
        let mut now = Value::Object(stored(&scaled.spec));
        for (had, kept) in [(5, 5), (9, 6), (0, 2)] {
            now["instances"] = json!(had);
            scaled.spec.instances = 1;
            keep_count(&mut scaled, Some(&now));
            assert_eq!(scaled.spec.instances, kept, "of {had}");
        }
        assert_eq!(path_of("/a b//c/"), "a%20b/c");
    }

    #[test]
    fn a_wrong_id_is_told_before_anything_is_sent() {
        let refused = check_id(&json!({ "id": "/My_Web", "cmd": "x" })).unwrap_err();
        assert_eq!(refused.exit, Exit::Usage);
        assert!(refused.error.contains("'My_Web'"), "{refused}");
        for good in [
            json!({ "id": "web" }),
            json!({ "id": "/", "apps": [] }),
            json!({ "name": "A_b" }),
        ] {
            assert_eq!(check_id(&good), Ok(()));
        }
    }

    #[test]
    fn stops_may_be_said_with_the_command() {
        assert_eq!(counts("1,25%"), Ok("1,25%".to_owned()));
        assert!(counts("x").is_err());
        let read = |app: &Value| App::read_named(app.as_object().unwrap()).unwrap();
        let mut app = json!({ "id": "/a", "cmd": "x", "update": { "stops": [9], "batch": 1 } });
        stop_at(&mut app, "1,25%");
        let update = json!({ "stops": [1, "25%"], "batch": 1 });
        let same = json!({ "id": "/a", "cmd": "x", "update": update });
        assert_eq!(read(&app).spec.trial, read(&same).spec.trial);
        let pods = json!([{ "id": "b" }]);
        let mut group = json!({ "id": "/shop", "groups": [{ "id": "a", "pods": pods }] });
        stop_at(&mut group, "2");
        let pod = json!({ "id": "b", "update": { "stops": "2" } });
        assert_eq!(group["groups"][0], json!({ "id": "a", "pods": [pod] }));
    }

    #[test]
    fn a_group_removes_what_is_not_in_it() {
        let there =
            json!([{ "id": "/shop/web" }, { "id": "/shop/old" }, { "id": "/shop/data/db" }]);
        let removed = |group: Value| {
            let removed = left_out("/shop", &group, &there).unwrap();
            let ids = removed.iter().map(|app| text_at(app, "/id"));
            ids.collect::<Vec<String>>()
        };
        let apps = json!({ "id": "/shop", "apps": [{ "id": "web" }] });
        assert_eq!(removed(apps), ["/shop/old"]);
        let all = json!({ "id": "/shop", "apps": [{ "id": "web" }], "groups": [] });
        assert_eq!(removed(all), ["/shop/old", "/shop/data/db"]);
    }
}
