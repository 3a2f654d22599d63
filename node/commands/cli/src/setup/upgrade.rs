//! `shoal upgrade`: starts an upgrade, shows its progress, and finalizes it.

mod apply;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde::Serialize;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::upgrade::{FINALIZE_PATH, NodeVersion, STATUS_PATH, UpgradeStatus};
use shoal_v1::upgrade_rollout::NodeUpgrade;
use shoal_v1::warning::{self, Severity};

use crate::list::confirm;
use crate::masters::backup;
use crate::output::{
    ColumnOf, OutputForm, optional, print_text, printable, report_received, say, table,
};
use crate::response::{read, to_json};

/// `shoal upgrade`.
#[derive(Clone, Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Roll out a signed binary: masters one at a time, then canaries, then waves. Tasks keep running.
    Apply(apply::ApplyFlags),
    /// Wait until every node that can be upgraded now is. Exits with 1 if the upgrade halts.
    Wait {
        /// Stop waiting after this time, such as 30m.
        #[arg(long, value_name = "DURATION", value_parser = crate::flags::ago)]
        timeout: Option<std::time::Duration>,
    },
    /// Upgrade no further nodes.
    Cancel,
    /// Show the cluster's format level, each node's version, and the next step.
    Status,
    /// Take a backup, then raise the format level. Masters cannot return to the old version afterwards.
    Finalize {
        /// Where to write the backup; `shoal-level-LEVEL-TIME.backup` in the current directory by default.
        #[arg(long, value_name = "FILE")]
        backup: Option<PathBuf>,
    },
}

/// What `shoal upgrade finalize -o json` prints.
#[derive(Serialize)]
struct Finalized {
    #[serde(flatten)]
    status: UpgradeStatus,
    /// Absent if the upgrade was already finalized.
    backup: Option<String>,
}

const COLUMNS: [ColumnOf<NodeVersion>; 5] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("ROLE", |row| row.role.clone()),
    ColumnOf::new("STATUS", |row| row.status.clone()),
    ColumnOf::new("VERSION", |row| optional(row.version.as_ref())),
    ColumnOf::new("SUPPORTS LEVEL", |row| optional(row.supported_level)),
];

/// Runs `shoal upgrade`.
///
/// # Errors
/// The API refuses, a master blocks finalizing, or the backup cannot be written.
pub fn run(client: &Client, form: OutputForm, command: &UpgradeCommand) -> Result<(), Failure> {
    match command {
        UpgradeCommand::Apply(flags) => apply::apply(client, form, flags),
        UpgradeCommand::Wait { timeout } => apply::wait(client, form, *timeout),
        UpgradeCommand::Cancel => apply::cancel(client, form),
        UpgradeCommand::Status => {
            status(client).and_then(|it| confirm(form, &to_json(&it), &describe(&it)))
        }
        UpgradeCommand::Finalize { backup } => run_finalize(client, form, backup.clone()),
    }
}

fn run_finalize(client: &Client, form: OutputForm, backup: Option<PathBuf>) -> Result<(), Failure> {
    let status = status(client)?;
    if status.is_finalized() {
        let line = format!(
            "the cluster is already at format level {}\n{}",
            status.level,
            old_packages(&status)
        );
        let backup = None;
        return confirm(form, &to_json(&Finalized { status, backup }), &line);
    }
    let file = backup.unwrap_or_else(|| backup_name(&status));
    back_up(client, &status, &file)?;
    let file = std::path::absolute(&file)
        .unwrap_or(file)
        .display()
        .to_string();
    match form {
        OutputForm::Table => print_text(&format!("backup written to {file}\n"))?,
        OutputForm::Json => say(format_args!("backup written to {file}")),
    }
    let status = with_reports(client, finalize(client)?);
    let line = format!(
        "the cluster is now at format level {}\n{}",
        status.level,
        old_packages(&status)
    );
    confirm(
        form,
        &to_json(&Finalized {
            status,
            backup: Some(file),
        }),
        &line,
    )
}

/// Waits briefly for the nodes' reports about their packages, which masters store only after the level has risen.
fn with_reports(client: &Client, mut known: UpgradeStatus) -> UpgradeStatus {
    for _ in 0..crate::limits::PACKAGE_REPORT_SECONDS {
        let mut nodes = known.rollout.iter().flat_map(|it| &it.nodes);
        if nodes.all(|it| it.command_path.as_deref() != Some(NodeUpgrade::UNREPORTED_PATH)) {
            break;
        }
        std::thread::sleep(std::time::Duration::from_secs(1));
        known = status(client).unwrap_or(known);
    }
    known
}

/// Fetches the status.
///
/// # Errors
/// The API refuses, or the master is of release 0.1.
pub fn status(client: &Client) -> Result<UpgradeStatus, Failure> {
    parse(client.get(STATUS_PATH))
}

/// A file name for the backup that precedes finalizing.
pub fn backup_name(status: &UpgradeStatus) -> PathBuf {
    let milliseconds = clock::calendar().as_nanos() / 1_000_000;
    format!("shoal-level-{}-{milliseconds}.backup", status.level).into()
}

/// Writes the backup that precedes finalizing.
///
/// # Errors
/// A master blocks finalizing, or the backup cannot be written.
pub fn back_up(client: &Client, status: &UpgradeStatus, file: &Path) -> Result<(), Failure> {
    if let Some(why) = status.refusal() {
        return Err(Failure::new(
            Exit::Failed,
            why,
            status.next_step().unwrap_or_default(),
        ));
    }
    report_received(&status.warnings, &status.findings);
    backup::store(client, file)
        .map(drop)
        .map_err(|mut failure| {
            failure.error = format!(
                "the upgrade was not finalized, because the backup failed: {}",
                failure.error
            );
            if failure.hint.is_empty() {
                "choose another file with --backup FILE".clone_into(&mut failure.hint);
            }
            failure
        })
}

/// Raises the format level.
///
/// # Errors
/// The API refuses.
pub fn finalize(client: &Client) -> Result<UpgradeStatus, Failure> {
    parse(client.send("POST", FINALIZE_PATH, None))
}

fn parse(answer: Result<Value, Failure>) -> Result<UpgradeStatus, Failure> {
    let document = answer.map_err(|failure| match failure.exit == Exit::NotFound {
        true => Failure::new(
            Exit::Failed,
            "this master has no upgrade API: it runs Shoal 0.1, which supports only format level 1",
            "upgrade it, or point --addr at an upgraded master; `shoal members --detailed` shows versions",
        ),
        false => failure,
    })?;
    read(&document)
}

/// Names the nodes on which `shoal` is not the confirmed binary, grouped by the path of that binary.
fn old_packages(status: &UpgradeStatus) -> String {
    let mut by_path = BTreeMap::<&str, Vec<&str>>::new();
    for node in status.rollout.iter().flat_map(|it| &it.nodes) {
        if let Some(path) = &node.command_path {
            by_path.entry(path).or_default().push(&node.name);
        }
    }
    let mut text = String::new();
    for (path, names) in by_path {
        text += &format!(
            "older package on {}: backups and restores there must use {} until you install the current package\n",
            printable(&names.join(", ")),
            printable(path)
        );
    }
    text
}

fn describe(status: &UpgradeStatus) -> String {
    let mut text = match status.is_finalized() {
        true => format!("format level {} (finalized)\n\n", status.level),
        false => format!(
            "format level {} (upgrade to level {} not finalized)\n\n",
            status.level, status.target_level
        ),
    };
    let rows = [&status.masters[..], &status.agents].concat();
    text += &table(&rows, &COLUMNS);
    text.push('\n');
    text.extend(status.rollout.as_ref().map(apply::describe));
    text += &old_packages(status);
    for blocker in &status.blockers {
        text += &format!("blocked: {}\n", printable(blocker));
    }
    for finding in warning::received(Severity::Warning, &status.warnings, &status.findings) {
        text += &format!("{}\n", printable(&finding.to_string()));
    }
    let next = status
        .next_step()
        .unwrap_or("nothing; the upgrade is complete");
    text + &format!("next step: {next}\n")
}
