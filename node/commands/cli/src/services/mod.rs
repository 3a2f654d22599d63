//! The commands that list and change services: `shoal apply`, `services`, `scale` and others.

mod actions;
mod apply;
mod at_agent;
pub mod dependencies;
mod depends_on;
pub mod deployments;
pub mod diff;
pub mod exposure;
mod fit;
mod history;
pub mod ingress;
mod list;
mod local_data;
mod local_edits;
pub mod loss;
mod many_sites;
mod native;
pub mod networks;
pub(crate) mod old_master;
mod operation;
mod plan;
mod project;
mod project_actions;
mod project_apply;
mod project_plan;
mod refresh;
mod resume;
pub mod scaling;
mod sets;
mod wait;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};

use crate::definitions::{self, Definition, Kind, VariableFlags, Warnings};
use crate::flags::seconds;
use crate::list::confirm;
use crate::output::{OutputForm, text_at};
use crate::review::{Accept, FailOn, ReviewFlags, WriterFlag};
use deployments::{DeploymentsFlags, SteerFlags};
use diff::DiffFlags;
use project_plan::ProjectUpdateFlags;
use sets::SetFlags;

/// The commands for services.
#[derive(Clone, Debug, Subcommand)]
pub enum ServicesCommand {
    /// Create or update the services and jobs that files define.
    Apply(ApplyFlags),
    /// Show what `shoal apply` would change and break, or what the loss of a machine would cause.
    Plan(PlanFlags),
    /// List services.
    Services,
    /// Change the number of instances of a service.
    Scale(ScaleFlags),
    /// Restart a service or a project with a rolling update.
    Restart(AlterFlags),
    /// Stop all instances of a service or a project, and keep its definition.
    Suspend(AlterFlags),
    /// Remove a service or a project. Its volumes stay, and its next apply uses them.
    Stop(StopFlags),
    /// List the numbered versions of a service, newest first, and mark the current and the failed ones.
    History(ServiceFlags),
    /// Roll a service or a project back to an earlier version.
    Rollback(RollbackFlags),
    /// Compare two versions of a service, or a file with the deployed services.
    Diff(DiffFlags),
    /// List the deployments in progress.
    Deployments(DeploymentsFlags),
    /// Pause a deployment.
    Pause(SteerFlags),
    /// Resume a paused deployment, promote its canaries, or start a suspended service or project.
    Resume(ResumeFlags),
    /// Promote the canaries of a deployment, or resume a paused one.
    Promote(ResumeFlags),
}

impl ServicesCommand {
    fn review(&self) -> Option<&ReviewFlags> {
        use ServicesCommand::*;
        match self {
            Apply(ApplyFlags { review, .. })
            | Scale(ScaleFlags { review, .. })
            | Rollback(RollbackFlags { review, .. }) => Some(review),
            Restart(flags) | Suspend(flags) | Stop(StopFlags { target: flags, .. }) => {
                Some(&flags.review)
            }
            Plan(_) | Services | History(_) | Diff(_) | Deployments(_) | Pause(_) | Resume(_)
            | Promote(_) => None,
        }
    }

    fn writer(&self) -> WriterFlag {
        use ServicesCommand::*;
        match self {
            Apply(ApplyFlags { writer, .. })
            | Plan(PlanFlags { writer, .. })
            | Scale(ScaleFlags { writer, .. })
            | Rollback(RollbackFlags { writer, .. }) => *writer,
            Restart(_) | Suspend(_) | Stop(_) | Services | History(_) | Diff(_)
            | Deployments(_) | Pause(_) | Resume(_) | Promote(_) => WriterFlag::default(),
        }
    }
}

/// Runs a command.
///
/// # Errors
/// A file is invalid, or a request fails.
pub fn run(client: &Client, form: OutputForm, command: &ServicesCommand) -> Result<(), Failure> {
    let accept = if let ServicesCommand::Plan(flags) = command {
        flags.accept.clone()
    } else {
        command.review().cloned().unwrap_or_default().accept
    };
    let client = &accept.confirm(&command.writer().confirm(client));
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
        ServicesCommand::Apply(flags) if flags.review.dry_run => {
            plan::plan(client, form, &flags.as_plan())
        }
        ServicesCommand::Plan(flags) if !flags.lose.is_empty() => {
            loss::run(client, form, &flags.lose, &flags.fail_on)
        }
        ServicesCommand::Apply(flags) => apply::apply(client, form, flags),
        ServicesCommand::Plan(flags) => plan::plan(client, form, flags),
        ServicesCommand::Services => list::services(client, form),
        ServicesCommand::Scale(flags) => actions::scale(client, form, flags),
        ServicesCommand::Restart(flags) => actions::restart(client, form, flags),
        ServicesCommand::Suspend(flags) => actions::suspend(client, form, flags),
        ServicesCommand::Stop(flags) if flags.volumes => {
            project_actions::stop_with_volumes(client, form, &flags.target, flags.directories)
        }
        ServicesCommand::Stop(flags) => actions::stop(client, form, &flags.target),
        ServicesCommand::History(flags) => history::history(client, form, flags),
        ServicesCommand::Rollback(flags) => history::rollback(client, form, flags),
        ServicesCommand::Diff(flags) => diff::diff(client, form, flags),
        ServicesCommand::Deployments(flags) => deployments::deployments(client, form, *flags),
        ServicesCommand::Pause(flags) => deployments::steer(client, form, "pause", flags).map(drop),
        ServicesCommand::Promote(flags) => resume::promote(client, form, flags),
        ServicesCommand::Resume(flags) => resume::resume(client, form, flags),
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
    /// Stop waiting after this time, such as 90 or 5m. The deployment continues.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "600", requires = "wait")]
    pub timeout: Duration,
}

/// `shoal apply`.
#[derive(Args, Clone, Debug)]
pub struct ApplyFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// What to do about its consequences.
    #[command(flatten)]
    pub review: ReviewFlags,
    /// The confirmation of a second writer.
    #[command(flatten)]
    pub writer: WriterFlag,
    /// Update this many instances of each service, such as 2 or 1,25%, and pause at each step until `shoal promote`.
    #[arg(long = "canaries", visible_alias = "stops", value_name = "COUNTS", value_parser = counts, conflicts_with = "prune")]
    pub stops: Option<String>,
    /// Update only the instances with these indexes, such as 0-2,5; the others keep the previous definition.
    #[arg(long, value_name = "RANGES", value_parser = indexes, conflicts_with = "prune")]
    pub indexes: Option<String>,
    /// The options for a Compose project.
    #[command(flatten)]
    pub project: ProjectUpdateFlags,
    /// Let this mounted file or directory of a Compose project replace changes in its volume, and apply its deletions. Can be repeated.
    #[arg(long, value_name = "PATH")]
    pub overwrite: Vec<std::path::PathBuf>,
    /// The set and the revision of the files.
    #[command(flatten)]
    pub set: SetFlags,
    /// What to apply.
    #[command(flatten)]
    pub input: FileFlags,
}

impl ApplyFlags {
    fn as_plan(&self) -> PlanFlags {
        PlanFlags {
            lose: Vec::new(),
            fail_on: self.review.fail_on.clone(),
            accept: self.review.accept.clone(),
            writer: self.writer,
            force: self.change.force,
            project: self.project,
            set: self.set.clone(),
            input: self.input.clone(),
        }
    }
}

/// `shoal plan`.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("files", |it| it.required_unless_present("lose")))]
pub struct PlanFlags {
    /// Instead of a file, plan the loss of a machine, a site, or the agents with an attribute such as rack=a. Can be repeated.
    #[arg(long, value_name = "MACHINES", conflicts_with_all = ["files", "file"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub lose: Vec<String>,
    /// The classes of consequences that fail the plan.
    #[command(flatten)]
    pub fail_on: FailOn,
    /// The harms that do not refuse the plan.
    #[command(flatten)]
    pub accept: Accept,
    /// The confirmation of a second writer.
    #[command(flatten)]
    pub writer: WriterFlag,
    /// Plan `shoal apply --force`, which cancels the deployments in progress for the same services.
    #[arg(long)]
    pub force: bool,
    /// The options for a Compose project.
    #[command(flatten)]
    pub project: ProjectUpdateFlags,
    /// The set of the files.
    #[command(flatten)]
    pub set: SetFlags,
    /// What to plan.
    #[command(flatten)]
    pub input: FileFlags,
}

/// The input of `shoal apply`, `plan` and `validate`.
#[derive(Args, Clone, Debug)]
pub struct FileFlags {
    /// Treat warnings about unknown or ignored keys, lost data and exposed private keys as errors. `plan` also fails if an instance would not fit.
    #[arg(long)]
    pub strict: bool,
    /// The variables of the files.
    #[command(flatten)]
    pub variables: VariableFlags,
    /// A TOML, YAML or JSON file, a directory of such files, or - for standard input. Compose, Marathon and Chronos files work too.
    #[arg(required_unless_present = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The same files, as a flag. Can be repeated.
    #[arg(short, long, value_name = "FILE", num_args = 1.., conflicts_with = "files")]
    file: Vec<PathBuf>,
}

impl FileFlags {
    pub(crate) fn load(&self) -> Result<Vec<Definition>, Failure> {
        definitions::load(&self.paths(), &self.variables, self.warnings())
    }

    fn paths(&self) -> Vec<PathBuf> {
        self.files.iter().chain(&self.file).cloned().collect()
    }

    fn warnings(&self) -> Warnings {
        match self.strict {
            true => Warnings::Refuse,
            false => Warnings::Print,
        }
    }
}

/// `shoal history`.
#[derive(Args, Clone, Debug)]
pub struct ServiceFlags {
    /// A service, such as web or /shop/web, or a project.
    pub service: String,
}

/// `shoal scale`.
#[derive(Args, Clone, Debug)]
pub struct ScaleFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// What to do about its consequences.
    #[command(flatten)]
    pub review: ReviewFlags,
    /// The confirmation of a second writer.
    #[command(flatten)]
    pub writer: WriterFlag,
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
    /// What to do about its consequences.
    #[command(flatten)]
    pub review: ReviewFlags,
    /// A service, such as web or /shop/web, or a project.
    pub service: String,
}

/// `shoal stop`.
#[derive(Args, Clone, Debug)]
pub struct StopFlags {
    /// What to remove.
    #[command(flatten)]
    pub target: AlterFlags,
    /// Move the sized volumes to the trash, and of a project also the named ones that nothing else uses. It waits for a project.
    #[arg(short, long)]
    pub volumes: bool,
    /// With --volumes, also remove the volumes of relative directories in a Compose file, such as ./data.
    #[arg(long, requires = "volumes")]
    pub directories: bool,
}

/// `shoal resume`.
#[derive(Args, Clone, Debug)]
pub struct ResumeFlags {
    /// What to resume.
    #[command(flatten)]
    pub target: SteerFlags,
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
}

/// `shoal rollback`.
#[derive(Args, Clone, Debug)]
pub struct RollbackFlags {
    /// The options of the change.
    #[command(flatten)]
    pub change: ChangeFlags,
    /// What to do about its consequences.
    #[command(flatten)]
    pub review: ReviewFlags,
    /// The confirmation of a second writer.
    #[command(flatten)]
    pub writer: WriterFlag,
    /// A service, such as web or /shop/web, or a project.
    pub service: String,
    /// A number or a timestamp from `shoal history` [default: the last different release that was healthy, at the current scale].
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
        Failure::too_old(why, "upgrade the cluster first")
    })
}

/// Checks that the dependencies among the services of some definitions have no cycle.
pub(crate) fn check_offline(definitions: &[Definition]) -> Result<(), Failure> {
    let services = (definitions.iter()).filter(|one| !matches!(one.kind, Kind::Job | Kind::Lane));
    dependencies::Outlook::of(Vec::new()).check_all(services)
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

    fn of_restart(id: &str) -> Lines {
        Lines {
            started: format!("{id}: restart started"),
            done: format!("{id} is restarted"),
        }
    }

    fn of_scaling(id: &str, instances: u32) -> Lines {
        let target = crate::output::placement::counted(instances, "instance", "instances");
        Lines {
            started: format!("{id}: scaling to {target} started"),
            done: format!("{id} is scaled to {target}"),
        }
    }

    fn of_rollback(id: &str, number: u64, is_unchanged: bool) -> Lines {
        let done = match is_unchanged {
            true => format!(
                "{id} already has the definition of version {number}; `shoal rollback {id} VERSION` selects an earlier one"
            ),
            false => format!("{id} is rolled back to version {number}"),
        };
        Lines {
            started: format!("{id}: rollback to version {number} started"),
            done,
        }
    }

    fn of_removal(id: &str) -> Lines {
        Lines {
            started: format!("{id}: removal started"),
            done: format!("{id} is removed"),
        }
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

#[cfg(test)]
mod tests {
    #[test]
    fn canary_steps_are_counts_or_percentages() {
        assert_eq!(super::counts("1,25%"), Ok("1,25%".to_owned()));
        assert!(super::counts("x").is_err());
    }
}
