//! The commands that list and change services: `shoal apply`, `services`, `scale` and others.

mod addresses;
mod apply;
mod at_agent;
mod crash_loop;
pub mod dependencies;
mod depends_on;
pub mod deployments;
pub mod diff;
mod fit;
mod history;
mod local_data;
mod local_edits;
mod many_sites;
mod native;
mod plan;
pub mod pods;
mod project;
mod project_plan;
mod removal;
pub mod scaling;
mod stored;
mod wait;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_marathon::absolute;

use crate::definitions::{self, Definition, Kind, VariableFlags, Warnings};
use crate::flags::seconds;
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_json, print_list, say, text_at};
use deployments::{DeploymentsFlags, SteerFlags};
use diff::DiffFlags;
use pods::or_pod;
use project_plan::ProjectUpdateFlags;

/// The commands for services.
#[derive(Clone, Debug, Subcommand)]
pub enum ServicesCommand {
    /// Create or update the services and jobs that files define.
    Apply(ApplyFlags),
    /// Show what `shoal apply` would change, or why it would be refused.
    Plan(PlanFlags),
    /// List services.
    Services,
    /// Change the number of instances of a service.
    Scale(ScaleFlags),
    /// Restart all instances of a service with a rolling update.
    Restart(AlterFlags),
    /// Stop all instances of a service, and keep its definition.
    Suspend(AlterFlags),
    /// Remove a service or a project. Sized volumes move to the trash; see `shoal trash`.
    Stop(AlterFlags),
    /// List the numbered versions of a service, newest first, and mark the current and the failed ones.
    History(ServiceFlags),
    /// Roll a service back to an earlier version.
    Rollback(RollbackFlags),
    /// Compare two versions of a service, or a file with the deployed services.
    Diff(DiffFlags),
    /// List the deployments in progress.
    Deployments(DeploymentsFlags),
    /// Pause a deployment.
    Pause(SteerFlags),
    /// Resume a paused deployment, or promote its canaries. At an agent of a site, end a local suspension.
    #[command(visible_alias = "promote")]
    Resume(SteerFlags),
}

/// Runs a command.
///
/// # Errors
/// A file is invalid, or a request fails.
pub fn run(client: &Client, form: OutputForm, command: &ServicesCommand) -> Result<(), Failure> {
    let at_master = || match run_ordinary(client, form, command) {
        Err(failure) if failure.exit == Exit::NotFound => {
            many_sites::retry(client, form, command, failure)
        }
        result => result,
    };
    crate::local::either(client, at_master, || at_agent::run(client, form, command))
}

fn run_ordinary(
    client: &Client,
    form: OutputForm,
    command: &ServicesCommand,
) -> Result<(), Failure> {
    match command {
        ServicesCommand::Apply(flags) => apply::apply(client, form, flags),
        ServicesCommand::Plan(flags) => plan::plan(client, form, flags),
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
    /// Cancel the deployments in progress for the same services.
    #[arg(long)]
    pub force: bool,
    /// Wait until the new instances are healthy and stable; fail on a rollback or a crash loop.
    #[arg(long)]
    pub wait: bool,
    /// Stop waiting after this time. The deployment continues.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "600", requires = "wait")]
    pub timeout: Duration,
}

/// `shoal apply`.
#[derive(Args, Clone, Debug)]
pub struct ApplyFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// Update this many instances of each service, such as 2 or 1,25%, and pause at each step until `shoal promote`.
    #[arg(long = "canaries", visible_alias = "stops", value_name = "COUNTS", value_parser = counts)]
    pub stops: Option<String>,
    /// Update only the instances with these indexes, such as 0-2,5; the others keep the previous definition.
    #[arg(long, value_name = "RANGES", value_parser = indexes)]
    pub indexes: Option<String>,
    /// The options for a Compose project.
    #[command(flatten)]
    pub project: ProjectUpdateFlags,
    /// Let this mounted file or directory of a Compose project replace changes in its volume, and apply its deletions. Can be repeated.
    #[arg(long, value_name = "PATH")]
    pub overwrite: Vec<std::path::PathBuf>,
    /// What to apply.
    #[command(flatten)]
    pub input: FileFlags,
}

/// `shoal plan`.
#[derive(Args, Clone, Debug)]
pub struct PlanFlags {
    /// Plan `shoal apply --force`, which cancels the deployments in progress for the same services.
    #[arg(long)]
    pub force: bool,
    /// The options for a Compose project.
    #[command(flatten)]
    pub project: ProjectUpdateFlags,
    /// What to plan.
    #[command(flatten)]
    pub input: FileFlags,
}

/// The input of `shoal apply`, `plan` and `validate`.
#[derive(Args, Clone, Debug)]
pub struct FileFlags {
    /// Treat warnings, such as unknown keys, as errors. `plan` also fails if an instance would not fit.
    #[arg(long)]
    pub strict: bool,
    /// The variables of the files.
    #[command(flatten)]
    pub variables: VariableFlags,
    /// A TOML, YAML or JSON file, a directory of such files, or - for standard input. Compose, Marathon and Chronos files work too.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

impl FileFlags {
    pub(crate) fn load(&self) -> Result<Vec<Definition>, Failure> {
        definitions::load(&self.files, &self.variables, self.warnings())
    }

    fn warnings(&self) -> Warnings {
        match self.strict {
            true => Warnings::Refuse,
            false => Warnings::Print,
        }
    }
}

/// `shoal services` and `shoal history`.
#[derive(Args, Clone, Debug)]
pub struct ServiceFlags {
    /// The service, such as web or /shop/web.
    pub service: String,
}

/// `shoal scale`.
#[derive(Args, Clone, Debug)]
pub struct ScaleFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// The service, such as web or /shop/web.
    pub service: String,
    /// The new number of instances.
    pub instances: u32,
}

/// `shoal restart`, `suspend` and `stop`.
#[derive(Args, Clone, Debug)]
pub struct AlterFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// The service, such as web or /shop/web.
    pub service: String,
}

/// `shoal rollback`.
#[derive(Args, Clone, Debug)]
pub struct RollbackFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// The service, such as web or /shop/web.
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
fn check_indexes(client: &Client, definitions: &[Definition]) -> Result<(), Failure> {
    let is_service = |one: &Definition| matches!(one.kind, Kind::App | Kind::Pod);
    if !definitions.iter().all(is_service) {
        let why = "--indexes applies to services, not to groups or jobs";
        return Err(Failure::new(Exit::Usage, why, ""));
    }
    wait::rollouts(client, None)?.map(drop).ok_or_else(|| {
        let why = "the master is too old for --indexes";
        Failure::new(Exit::Failed, why, "upgrade the cluster first")
    })
}

/// Whether a document is a group.
pub fn is_group(value: &Value) -> bool {
    let mut members = ["apps", "groups", "pods"].iter();
    members.any(|key| value.get(key).is_some())
}

/// A service id as a part of a URL path.
pub fn path_of(id: &str) -> String {
    let id = absolute("", id);
    let parts = id.split('/').filter(|part| !part.is_empty()).map(encode);
    parts.collect::<Vec<_>>().join("/")
}

/// Checks that the dependencies among the services of some definitions have no cycle.
pub(crate) fn check_offline(definitions: &[Definition]) -> Result<(), Failure> {
    let services = (definitions.iter()).filter(|one| !matches!(one.kind, Kind::Job | Kind::Lane));
    dependencies::Outlook::of(&Value::Null).check_all(services)
}

/// Replaces the canary steps of all services in a document.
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
    // The master refuses an `update` that is not an object.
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
    let made = client.deploy(method, &format!("{path}{mark}force={}", flags.force), body);
    // Marathon's message names its query parameter.
    made.map_err(|failure| match failure.error.starts_with("App is locked") {
        true => Failure::new(
            failure.exit,
            "the service is locked by a deployment in progress",
            "wait until it ends, or cancel it with --force; `shoal deployments` lists it",
        ),
        false => failure,
    })
}

/// How a change is reported.
struct Lines {
    /// While its deployment is in progress.
    started: String,
    /// After its deployment, or if nothing changed.
    done: String,
}

impl Lines {
    fn of_apply(id: &str, made: &Value, flags: &ApplyFlags) -> Lines {
        let started = format!("{id}: deployment started");
        let done = match (made["unchanged"] == true, &flags.indexes) {
            (true, _) => format!("{id} is unchanged"),
            (false, Some(indexes)) => format!("{id} is deployed to indexes {indexes}"),
            (false, None) => format!("{id} is deployed"),
        };
        Lines { started, done }
    }
}

/// Waits for the deployment of a change if `--wait` is given. The hint of a failure names `service`.
fn await_deployment(
    client: &Client,
    flags: ChangeFlags,
    made: &Value,
    service: Option<&str>,
) -> Result<(), Failure> {
    if !flags.wait {
        return Ok(());
    }
    match wait::wait(client, &text_at(made, "/deploymentId"), flags.timeout) {
        // The deployment that made an unchanged definition may have been pruned.
        Err(failure) if made["unchanged"] == true && failure.exit == Exit::NotFound => Ok(()),
        waited => waited.map_err(|failure| {
            let hint = failure
                .hint
                .replace("SERVICE", service.unwrap_or("SERVICE"));
            Failure { hint, ..failure }
        }),
    }
}

/// Prints the state of a change.
fn report(form: OutputForm, flags: ChangeFlags, made: &Value, lines: Lines) -> Result<(), Failure> {
    let line = match flags.wait || made["unchanged"] == true {
        true => lines.done + "\n",
        false => format!("{} ({})\n", lines.started, text_at(made, "/deploymentId")),
    };
    confirm(form, made, &line)
}

/// `shoal scale`.
fn scale(client: &Client, form: OutputForm, flags: &ScaleFlags) -> Result<(), Failure> {
    let path = path_of(&flags.service);
    let body = json!({ "instances": flags.instances });
    let send = |method, path: String| change(client, method, &path, Some(&body), flags.change);
    let made = send("PATCH", format!("/v2/apps/{path}"));
    let made = or_pod(made, || send("POST", format!("/v2/pods/{path}::scale")))?;
    let (service, count) = (absolute("", &flags.service), flags.instances);
    let target = format!("{count} instance{}", if count == 1 { "" } else { "s" });
    let started = format!("{service}: scaling to {target} started");
    let done = format!("{service} is scaled to {target}");
    await_deployment(client, flags.change, &made, Some(&flags.service))?;
    report(form, flags.change, &made, Lines { started, done })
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
    let service = absolute("", &flags.service);
    let started = format!("{service}: restart started");
    let done = format!("{service} is restarted");
    await_deployment(client, flags.change, &made, Some(&flags.service))?;
    report(form, flags.change, &made, Lines { started, done })
}

/// `shoal stop`.
fn stop(client: &Client, form: OutputForm, flags: &AlterFlags) -> Result<(), Failure> {
    let path = path_of(&flags.service);
    let notes = removal::notes(client, &flags.service);
    let send = |path: String| change(client, "DELETE", &path, None, flags.change);
    let made = send(format!("/v2/apps/{path}"));
    let made = or_pod(made, || send(format!("/v2/pods/{path}")))?;
    let service = absolute("", &flags.service);
    let started = format!("{service}: removal started");
    let done = format!("{service} is removed");
    let finished = await_deployment(client, flags.change, &made, Some(&flags.service))
        .and_then(|()| report(form, flags.change, &made, Lines { started, done }));
    notes.iter().for_each(say);
    finished
}

/// The previous version of a service.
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
    columns.extend(addresses::join(client, &mut document)?.then_some(addresses::COLUMN));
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

#[cfg(test)]
mod tests {
    use shoal_marathon::App;

    use super::*;

    #[test]
    fn a_relative_id_is_resolved_in_a_path() {
        assert_eq!(path_of("./shop/old/../a b"), "shop/a%20b");
    }

    #[test]
    fn the_flag_replaces_the_canary_steps() {
        assert_eq!(counts("1,25%"), Ok("1,25%".to_owned()));
        assert!(counts("x").is_err());
        assert_eq!(path_of("/a b//c/"), "a%20b/c");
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
}
