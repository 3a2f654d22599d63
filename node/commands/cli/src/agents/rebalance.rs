//! `shoal rebalance`: spreads the instances of services evenly again.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::drain::{MoveStatus, REBALANCE_PATH, RebalancePlan, RebalanceRequest};
use shoal_v1::tasks::TaskList;

use crate::agents::drain::{is_unsupported, migrations, unsupported};
use crate::flags::seconds;
use crate::limits;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, print_text, say, table};
use crate::response::{parse, to_json};

/// `shoal rebalance`.
#[derive(Args, Clone, Debug)]
pub struct RebalanceFlags {
    /// Print the moves without starting them.
    #[arg(long, conflicts_with = "wait")]
    pub dry_run: bool,
    /// Wait until the moves have finished.
    #[arg(long)]
    pub wait: bool,
    /// Wait at most this long. The moves continue afterwards.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "wait")]
    pub timeout: Option<Duration>,
    /// The service to rebalance; all services by default.
    pub service: Option<String>,
}

/// Runs `shoal rebalance`.
///
/// # Errors
/// The API refuses. With `--wait`: a move is given up, or the moves do not finish within `--timeout`.
pub fn run(client: &Client, form: OutputForm, flags: &RebalanceFlags) -> Result<(), Failure> {
    let plan = request(client, flags.service.clone(), flags.dry_run)?;
    confirm(form, &to_json(&plan), &describe(&plan, flags))?;
    if !flags.wait || plan.moves.is_empty() {
        return Ok(());
    }
    wait(client, &plan, flags.timeout)?;
    check_moved(client, &plan)?;
    match form {
        OutputForm::Table => print_text("rebalance finished\n"),
        OutputForm::Json => Ok(()),
    }
}

fn request(
    client: &Client,
    service: Option<String>,
    dry_run: bool,
) -> Result<RebalancePlan, Failure> {
    match client.post(
        REBALANCE_PATH,
        &to_json(&RebalanceRequest { service, dry_run }),
    ) {
        Err(failure) if is_unsupported(client, &failure) => Err(unsupported()),
        answer => parse(answer?),
    }
}

fn describe(plan: &RebalancePlan, flags: &RebalanceFlags) -> String {
    let column = |heading, cell| ColumnOf::<MoveStatus> { heading, cell };
    let columns = [
        column("SERVICE", |row| row.service.clone()),
        column("INSTANCE", |row| row.instance.clone()),
        column("FROM", |row| row.from.clone()),
        column("TO", |row| row.to.clone()),
    ];
    let (count, rows) = (plan.moves.len(), table(&plan.moves, &columns));
    let skipped = plan.skipped.iter();
    let skipped = skipped.map(|one| format!("skipped {}: {}\n", one.service, one.reason));
    let skipped: String = skipped.collect();
    let moves = match flags.dry_run {
        _ if count == 0 => "no instance to move\n".to_owned(),
        true => format!("would move {count} instances\n{rows}"),
        false => format!("moving {count} instances\n{rows}"),
    };
    moves + &skipped
}

fn wait(client: &Client, plan: &RebalancePlan, timeout: Option<Duration>) -> Result<(), Failure> {
    let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let mut shown = plan.moves.len();
    loop {
        let moves = migrations(client)?.moves;
        let left = plan.moves.iter().filter(|one| moves.contains(one)).count();
        if left == 0 {
            return Ok(());
        }
        if until.is_some_and(|until| until <= Instant::now()) {
            let error = format!("{left} of {} moves have not finished", plan.moves.len());
            return Err(Failure::new(Exit::Failed, error, "the moves continue"));
        }
        if left != shown {
            say(format_args!("{left} moves left"));
            shown = left;
        }
        sleep(limits::CLIENT_POLL_MAX);
    }
}

/// Fails if an instance of the plan still runs and is not being stopped.
fn check_moved(client: &Client, plan: &RebalancePlan) -> Result<(), Failure> {
    let TaskList { tasks, .. } = parse(client.get("/shoal/v1/tasks")?)?;
    let kept = tasks.into_iter().filter(|task| !task.terminal);
    let kept = kept.filter(|task| task.active.is_some_and(|active| !active.killed));
    let kept: Vec<String> = kept.map(|task| task.id).collect();
    let moves = plan.moves.iter();
    let given_up = moves.filter(|one| kept.iter().any(|task| task.starts_with(&one.instance)));
    match given_up.count() {
        0 => Ok(()),
        count => Err(Failure::new(
            Exit::Failed,
            format!(
                "{count} of {} moves were given up; those instances keep running",
                plan.moves.len()
            ),
            "`shoal events` shows the reasons",
        )),
    }
}
