//! `shoal drain`: starts a drain, shows its progress and waits for it.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Instant;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::agents::{self, AgentList, ImmediateDrain, OrderedAgent};
use shoal_v1::drain::{
    DrainRequest, DrainStatus, InstanceState, InstanceStatus, MIGRATIONS_PATH, Migrations,
    NEEDS_UPGRADE, Phase, migrate_path,
};

use crate::agents::flags::DrainFlags;
use crate::agents::{confirmed, cordon, order_path};
use crate::foreign::old_master::is_at_level_1;
use crate::limits;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, printable, say, table};
use crate::response::{parse, read, to_json};

/// Runs `shoal drain`.
///
/// # Errors
/// The API refuses, the drain is cancelled, or it does not finish within `--timeout`.
pub fn run(client: &Client, form: OutputForm, flags: &DrainFlags) -> Result<(), Failure> {
    let client = &flags.review.accept.confirm(client);
    let agent = &flags.agent;
    if flags.keep_tasks {
        return cordon(client, form, agent);
    }
    if flags.status {
        let status = status(client, agent)?.ok_or_else(|| {
            let error = format!(
                "no agent named '{}' is draining or drained",
                printable(agent)
            );
            Failure::new(
                Exit::NotFound,
                error,
                "`shoal agents` shows the state of each agent",
            )
        })?;
        return confirm(form, &to_json(&status), &describe(&status));
    }
    let (path, body) = request(flags, is_immediate(flags));
    if flags.review.ends(client, form, &path, &body)? {
        return Ok(());
    }
    if flags.mark_gone && !flags.yes {
        confirmed(client, agent, "Drain agent", "and mark it as gone")?;
    }
    let (document, migration) = start(client, flags)?;
    // The status of a migrating drain also has these fields.
    let OrderedAgent { agent: id, tasks } = read(&document)?;
    if !flags.wait {
        let text = match &migration {
            Some(status) if status.phase == Phase::Migrating => format!(
                "{}`shoal drain --status {}` shows the progress\n",
                describe(status),
                printable(agent)
            ),
            Some(status) => format!(
                "draining {id}, stopping {tasks} tasks\n{}",
                instances(status)
            ),
            None => format!("draining {id}, stopping {tasks} tasks\n"),
        };
        return confirm(form, &document, &text);
    }
    let (document, word) = wait_until_empty(client, &id, flags, migration)?;
    confirm(form, &document, &format!("agent {id} {word}\n"))
}

fn is_immediate(flags: &DrainFlags) -> bool {
    flags.now || flags.grace.is_some()
}

/// The path and the body of an immediate or a migrating drain.
fn request(flags: &DrainFlags, is_immediate: bool) -> (String, Value) {
    let (mark_gone, seconds) = (flags.mark_gone, |it: Option<std::time::Duration>| {
        it.map(|it| it.as_secs_f64())
    });
    if is_immediate {
        let body = ImmediateDrain {
            grace: seconds(flags.grace),
            mark_gone,
        };
        return (order_path(&flags.agent, "drain"), to_json(&body));
    }
    let body = DrainRequest {
        deadline: seconds(flags.deadline),
        timeout: seconds(flags.timeout),
        safe: flags.safe,
        mark_gone,
    };
    let query = if flags.move_volumes {
        "?move_volumes=true"
    } else {
        ""
    };
    (migrate_path(&flags.agent) + query, to_json(&body))
}

/// Starts the drain. Returns the API's answer, and the status if the drain is a migrating one.
fn start(client: &Client, flags: &DrainFlags) -> Result<(Value, Option<DrainStatus>), Failure> {
    let send = |is_immediate| {
        let (path, body) = request(flags, is_immediate);
        client.post(&path, &body)
    };
    if is_immediate(flags) {
        return Ok((send(true)?, None));
    }
    match send(false) {
        Ok(document) => Ok((document.clone(), Some(parse(document)?))),
        Err(failure) if !is_unsupported(client, &failure) => Err(failure),
        Err(_) if flags.safe || flags.move_volumes || flags.deadline.is_some() => {
            Err(unsupported())
        }
        Err(_) => {
            let document = send(true)?;
            say(format_args!(
                "notice: {NEEDS_UPGRADE}, so all tasks stop now; see `shoal upgrade status`"
            ));
            Ok((document, None))
        }
    }
}

/// Whether a request failed because the cluster is at format level 1, or because the master is of release 0.1.
pub(crate) fn is_unsupported(client: &Client, failure: &Failure) -> bool {
    let lacks_route = || {
        client
            .get(MIGRATIONS_PATH)
            .is_err_and(|why| why.exit == Exit::NotFound)
    };
    is_at_level_1(failure) || (failure.exit == Exit::NotFound && lacks_route())
}

pub(crate) fn unsupported() -> Failure {
    let hint = "nothing changed; upgrade every master, then run `shoal upgrade finalize`";
    Failure::new(Exit::Failed, NEEDS_UPGRADE, hint)
}

pub(crate) fn migrations(client: &Client) -> Result<Migrations, Failure> {
    match client.get(MIGRATIONS_PATH) {
        Err(failure) if failure.exit == Exit::NotFound => Err(unsupported()),
        answer => parse(answer?),
    }
}

fn status(client: &Client, agent: &str) -> Result<Option<DrainStatus>, Failure> {
    let mut drains = migrations(client)?.drains.into_iter();
    Ok(drains.find(|drain| drain.agent == agent || drain.name == agent))
}

fn summary(status: &DrainStatus) -> String {
    let (name, tasks) = (printable(&status.name), status.tasks);
    let count = |state| {
        status
            .instances
            .iter()
            .filter(|one| one.state == state)
            .count()
    };
    let (migrating, blocked) = (
        count(InstanceState::Migrating),
        count(InstanceState::Blocked),
    );
    match status.phase {
        Phase::Migrating => format!(
            "draining {name}: {migrating} instances migrating, {blocked} blocked, {tasks} tasks left"
        ),
        Phase::Stopping => format!("draining {name}: stopping {tasks} tasks"),
        Phase::Drained => format!("agent {name} is drained"),
    }
}

fn instances(status: &DrainStatus) -> String {
    let column = |heading, cell| ColumnOf::<InstanceStatus> { heading, cell };
    let columns = [
        column("SERVICE", |row| row.service.clone()),
        column("INSTANCE", |row| row.instance.clone()),
        column("STATE", |row| row.state.as_str().to_owned()),
        column("DETAIL", |row| row.message.clone()),
    ];
    match status.instances.is_empty() {
        true => String::new(),
        false => table(&status.instances, &columns),
    }
}

fn describe(status: &DrainStatus) -> String {
    let deadline = match (status.deadline_in, status.safe) {
        (None, _) => String::new(),
        (Some(_), true) => {
            "the remaining tasks stop only if every service keeps its minimum healthy\n".to_owned()
        }
        (Some(left), false) => format!(
            "the remaining tasks stop when no instance can migrate any more, or in {left:.0} s\n"
        ),
    };
    format!("{}\n{}{deadline}", summary(status), instances(status))
}

fn line(one: &InstanceStatus) -> String {
    let state = match one.state {
        InstanceState::Blocked => "cannot migrate: ",
        InstanceState::Stopped => "stopped without a replacement: ",
        InstanceState::Migrating | InstanceState::System => "",
    };
    format!("{} {}: {state}{}", one.service, one.instance, one.message)
}

/// Prints the lines of a status that the previous one did not have.
fn report(status: &DrainStatus, shown: &mut BTreeSet<String>) {
    let summary = (status.phase != Phase::Drained).then(|| summary(status));
    let lines = summary.into_iter().chain(status.instances.iter().map(line));
    let lines: Vec<String> = lines.collect();
    lines
        .iter()
        .filter(|line| !shown.contains(*line))
        .for_each(say);
    *shown = lines.into_iter().collect();
}

/// Polls until the agent is empty, with progress on standard error. Returns its row in the list of agents, or in the
/// list of gone agents, and the words for that outcome.
fn wait_until_empty(
    client: &Client,
    id: &str,
    flags: &DrainFlags,
    mut migration: Option<DrainStatus>,
) -> Result<(Value, &'static str), Failure> {
    let until = flags
        .timeout
        .and_then(|timeout| Instant::now().checked_add(timeout));
    let (mut shown, mut tasks_shown) = (BTreeSet::new(), None);
    loop {
        let document = client.get(&format!("{}?gone=true", agents::PATH))?;
        let list: AgentList = read(&document)?;
        // Fetched after the list, so that a finished drain is reported with its stopped instances.
        if let Some(last) = &mut migration {
            if let Some(next) = status(client, id)? {
                *last = next;
            }
            report(last, &mut shown);
        }
        let Some(at) = list.agents.iter().position(|row| row.id == id) else {
            let at = list.gone.iter().flatten().position(|row| row.id == id);
            let row = at.map_or_else(|| json!({ "id": id }), |at| document["gone"][at].clone());
            return Ok((row, "is gone"));
        };
        let Some(drain) = &list.agents[at].drain else {
            let error = format!("the drain of agent {id} was cancelled");
            return Err(Failure::new(Exit::Failed, error, ""));
        };
        if drain.state == "drained" && !flags.mark_gone {
            return Ok((document["agents"][at].clone(), "is drained"));
        }
        let tasks = list.agents[at].tasks;
        if until.is_some_and(|until| until <= Instant::now()) {
            return Err(timed_out(id, tasks, migration.as_ref()));
        }
        if migration.is_none()
            && std::io::IsTerminal::is_terminal(&std::io::stderr())
            && Some(tasks) != tasks_shown
        {
            say(format_args!("draining {id}: stopping {tasks} tasks"));
            tasks_shown = Some(tasks);
        }
        sleep(limits::CLIENT_POLL_MAX);
    }
}

fn timed_out(id: &str, tasks: usize, migration: Option<&DrainStatus>) -> Failure {
    let hint = match migration.map(|status| status.phase) {
        Some(Phase::Migrating) => {
            "the drain continues; `shoal drain --status` shows what blocks it, `shoal drain --now` stops the tasks, \
             and `shoal undrain` cancels it"
        }
        Some(Phase::Stopping | Phase::Drained) | None => {
            "the drain continues; `shoal tasks --agent` lists the tasks, and a smaller --grace stops them sooner"
        }
    };
    let error = format!(
        "agent {id} is not empty: {tasks} tasks have not ended, or their final status is unacknowledged"
    );
    Failure::new(Exit::Failed, error, hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_names_the_agent() {
        let status = DrainStatus {
            agent: "0cd2dea7-S1".to_owned(),
            name: "agent2".to_owned(),
            phase: Phase::Stopping,
            tasks: 2,
            deadline_in: None,
            safe: false,
            instances: Vec::new(),
        };
        assert_eq!(summary(&status), "draining agent2: stopping 2 tasks");
    }
}
