//! `shoal maintenance reboot`: starts, follows, resumes and cancels the reboots of machines.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args};
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::reboots::{
    PATH, RebootCondition, RebootMachine, RebootRequest, RebootRollout, RebootState,
};

use crate::flags::{ago, seconds};
use crate::limits::REBOOT_POLL;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, printable, say, table};
use crate::response::{read, to_json};
use crate::review::ReviewFlags;

/// `shoal maintenance reboot`.
#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("selection").args(["machines", "all"]))]
pub struct RebootFlags {
    /// Machines, sites, or attributes as in rack=a. Without any, show the progress.
    #[arg(value_name = "MACHINES")]
    machines: Vec<String>,
    /// Reboot every master and every agent.
    #[arg(long)]
    all: bool,
    /// Accept the services that must stop and the majorities that are lost, as the command names them now.
    #[arg(long, requires = "selection")]
    allow_downtime: bool,
    /// Skip a machine that has no /run/reboot-required at its turn.
    #[arg(long, requires = "selection")]
    if_required: bool,
    /// Let each machine wait until it has /run/reboot-required.
    #[arg(long, requires = "selection", conflicts_with = "if_required")]
    when_required: bool,
    /// First run the `pre_reboot_command` of each machine's configuration.
    #[arg(long, requires = "selection")]
    run_command: bool,
    /// How many sites reboot a machine at the same time [default: 1]
    #[arg(long, value_name = "COUNT", requires = "selection")]
    parallel: Option<u32>,
    /// Pause if a machine and its services take longer to return [default: 15m]
    #[arg(long, value_name = "TIME", value_parser = ago, requires = "selection")]
    return_timeout: Option<Duration>,
    /// Continue after a pause. A machine that has still not returned is skipped.
    #[arg(long, conflicts_with_all = ["selection", "cancel", "dry_run"])]
    resume: bool,
    /// Reboot no further machine.
    #[arg(long, conflicts_with_all = ["selection", "wait", "dry_run"])]
    cancel: bool,
    /// Wait until the reboots have finished or paused.
    #[arg(long)]
    wait: bool,
    /// Wait at most this long. The reboots continue afterwards.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "wait")]
    timeout: Option<Duration>,
    #[command(flatten)]
    review: ReviewFlags,
}

const COLUMNS: [ColumnOf<RebootMachine>; 3] = [
    ColumnOf::new("MACHINE", |row| row.name.clone()),
    ColumnOf::new("PHASE", |row| row.phase.clone()),
    ColumnOf::new("DETAIL", |row| row.detail.clone()),
];

impl RebootFlags {
    fn request(&self) -> RebootRequest {
        RebootRequest {
            machines: self.machines.clone(),
            all: self.all,
            allow_downtime: self.allow_downtime,
            condition: match (self.if_required, self.when_required) {
                (true, _) => RebootCondition::IfRequired,
                (false, true) => RebootCondition::WhenRequired,
                (false, false) => RebootCondition::Always,
            },
            run_command: self.run_command,
            parallel: self.parallel,
            return_timeout_seconds: self.return_timeout.map(|it| it.as_secs()),
        }
    }
}

/// Runs the command.
///
/// # Errors
/// The API refuses. With `--wait`: the rollout pauses, is cancelled, or outlasts `--timeout`.
pub fn run(client: &Client, form: OutputForm, flags: &RebootFlags) -> Result<(), Failure> {
    let client = &flags.review.accept.confirm(client);
    let mut document = if flags.all || !flags.machines.is_empty() {
        let (path, request) = (format!("{PATH}/start"), flags.request());
        if flags.review.ends(client, form, &path, &request)? {
            return Ok(());
        }
        client.post(&path, &to_json(&request))?
    } else if flags.resume || flags.cancel {
        client.send(
            "POST",
            &format!("{PATH}/{}", if flags.resume { "resume" } else { "cancel" }),
            None,
        )?
    } else {
        client.get(PATH)?
    };
    if flags.wait {
        document = follow(client, document, flags.timeout)?;
    }
    let rollout: RebootRollout = read(&document)?;
    let reason = printable(rollout.reason.as_deref().unwrap_or_default());
    let summary = match rollout.state {
        RebootState::None => return confirm(form, &document, "No reboots were started.\n"),
        RebootState::Running => "the reboots are in progress".to_owned(),
        RebootState::Paused => format!("the reboots are paused: {reason}"),
        RebootState::Cancelled => format!("the reboots have ended, because {reason}"),
        RebootState::Finished => "the reboots have finished".to_owned(),
    };
    let machines = table(&rollout.machines, &COLUMNS);
    if !flags.wait || rollout.state == RebootState::Finished {
        return confirm(form, &document, &format!("{machines}{summary}\n"));
    }
    confirm(form, &document, &machines)?;
    Err(match rollout.state {
        RebootState::Running => Failure::new(
            Exit::Failed,
            summary,
            "`shoal maintenance reboot --wait` follows them",
        ),
        RebootState::Paused => Failure::new(
            Exit::Failed,
            summary,
            "fix the cause, and run `shoal maintenance reboot --resume`",
        ),
        RebootState::None | RebootState::Cancelled | RebootState::Finished => {
            Failure::new(Exit::Failed, summary, "")
        }
    })
}

/// Prints each change, and returns the last response. The masters themselves may be rebooting.
fn follow(
    client: &Client,
    mut document: Value,
    timeout: Option<Duration>,
) -> Result<Value, Failure> {
    let (start, mut shown) = (Instant::now(), Vec::<RebootMachine>::new());
    loop {
        let rollout: RebootRollout = read(&document)?;
        let is_news =
            |it: &&RebootMachine| !(shown.contains(it) || shown.is_empty() && it.detail.is_empty());
        for RebootMachine {
            name,
            phase,
            detail,
            ..
        } in rollout.machines.iter().filter(is_news)
        {
            say(printable(
                format!("{name}: {phase}: {detail}").trim_end_matches(": "),
            ));
        }
        if rollout.state != RebootState::Running || timeout.is_some_and(|it| start.elapsed() >= it)
        {
            return Ok(document);
        }
        shown = rollout.machines;
        sleep(REBOOT_POLL);
        match client.get(PATH) {
            Ok(next) => document = next,
            Err(failure) if failure.exit == Exit::NoMaster => {}
            Err(failure) => return Err(failure),
        }
    }
}
