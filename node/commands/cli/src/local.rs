//! The commands that an agent of a site carries out without a master.

use std::time::{Duration, Instant};

use shoal_api::overrides::Action;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::local::{LocalAction, LocalRestore, LocalRun, LocalVolumes, RestoreLocally};
use shoal_v1::sites::{OWN_PATH, SiteStatus};
use shoal_v1::volumes::VolumeSnapshotList;
use shoal_v1::warning::Code;

use crate::list::confirm;
use crate::output::page::span;
use crate::output::{OutputForm, print_json, printable, say, warn};
use crate::response::{parse, parse_slow, to_json};
use crate::task_log::{Log, Piece};
use crate::{limits, names, output::ask};

/// Runs `at_agent` if the client's only address is an agent of a site. A failure of the masters never causes a local action.
pub(crate) fn either<T>(
    client: &Client,
    at_master: impl FnOnce() -> Result<T, Failure>,
    at_agent: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    if client.is_socket() {
        return at_agent();
    }
    at_master().or_else(|failure| {
        let is_no_master =
            |it: &Failure| matches!(it.code, ErrorCode::NoRoute | ErrorCode::NotMaster);
        let may_be_agent = is_no_master(&failure)
            || failure.exit == Exit::NotFound
            || failure.code == ErrorCode::TooOld;
        if !(may_be_agent
            && client.has_one_address()
            && client
                .get("/shoal/v1/leader")
                .is_err_and(|it| is_no_master(&it)))
        {
            return Err(failure);
        }
        match client.get(OWN_PATH) {
            Err(own) if own.exit == Exit::NotFound => Err(failure),
            Ok(_) | Err(_) => at_agent(),
        }
    })
}

pub(crate) fn needs_master(what: &str) -> Failure {
    let hint = "select a master with --addr or --context; see docs/how-to/local-control.md for what an agent can do";
    Failure::new(
        Exit::NoMaster,
        format!("{what} needs a master, and this node is an agent of a site"),
        hint,
    )
}

/// `shoal site clear`.
pub(crate) fn clear(client: &Client, form: OutputForm, name: &str) -> Result<(), Failure> {
    let at_master = || {
        let done: LocalAction = parse(client.send(
            "DELETE",
            &format!("/shoal/v1/site-overrides/{}", encode(name)),
            None,
        )?)?;
        let line = format!(
            "{}: override cleared; site {} follows once it is connected\n",
            done.service, done.site
        );
        confirm(form, &to_json(&done), &line)
    };
    either(client, at_master, || {
        act(client, form, Action::Clear, name, None)
    })
}

/// Starts an action. With a `limit`, waits that long for it to complete.
pub(crate) fn act(
    client: &Client,
    form: OutputForm,
    action: Action,
    name: &str,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let (path, verb) = (
        format!("{OWN_PATH}/services/{}", encode(name)),
        action.as_str(),
    );
    let mut state: LocalAction =
        parse_slow(client.send("POST", &format!("{path}/{verb}"), None)?)?;
    let start = Instant::now();
    while let Some(limit) = limit.filter(|_| !state.complete) {
        if start.elapsed() > limit {
            let why = format!(
                "the local {verb} of {} is not complete after {}",
                state.service,
                span(limit.as_secs_f64())
            );
            return Err(Failure::new(
                Exit::Failed,
                why,
                "it continues; `shoal status` shows the tasks",
            ));
        }
        std::thread::sleep(limits::LOCAL_POLL);
        state = parse(client.get(&path)?)?;
    }
    let phase = if state.complete {
        "complete"
    } else {
        "started"
    };
    confirm(
        form,
        &to_json(&state),
        &format!(
            "{}: local {verb} {phase} in site {}\n",
            state.service, state.site
        ),
    )
}

/// The status of the agent's site, limited to a service, a job or a project.
pub(crate) fn status(client: &Client, name: Option<&str>) -> Result<SiteStatus, Failure> {
    let mut site: SiteStatus = parse(client.get(OWN_PATH)?)?;
    if let Some(name) = name {
        let job = names::require(client, name)
            .map(|it| it.name)
            .unwrap_or_default();
        let prefix = format!("/{}/", name.trim_matches('/'));
        let is_named = |id: &str| format!("{id}/").starts_with(&prefix);
        site.services.retain(|it| is_named(&it.service));
        site.uncovered.retain(|it| is_named(&it.service));
        site.jobs.retain(|it| it.job == job);
        if site.services.is_empty() && site.jobs.is_empty() {
            let why = format!(
                "site {} has no service or job named '{}'",
                site.name,
                printable(name)
            );
            return Err(Failure::new(
                Exit::NotFound,
                why,
                "`shoal status` lists the site's work",
            ));
        }
    }
    Ok(site)
}

/// `shoal job run`. Returns the exit code.
pub(crate) fn run_job(
    client: &Client,
    form: OutputForm,
    job: &str,
    waits: bool,
) -> Result<u8, Failure> {
    let mut run: LocalRun = parse_slow(client.send(
        "POST",
        &format!("{OWN_PATH}/jobs/{}/run", encode(job)),
        None,
    )?)?;
    let line = format!("job {job} started on {}", run.agent);
    if !waits {
        return confirm(form, &to_json(&run), &format!("{line}\n")).map(|()| 0);
    }
    say(line);
    let path = format!(
        "{OWN_PATH}/runs/{}?agent={}",
        encode(&run.task),
        encode(&run.agent)
    );
    let mut logs = [Log::new("stdout"), Log::new("stderr")];
    loop {
        for log in logs.iter_mut().filter(|_| form == OutputForm::Table) {
            while matches!(log.copy(client, &run.task), Ok(Piece::More)) {}
        }
        if run.state != "running" {
            break;
        }
        std::thread::sleep(limits::JOB_POLL);
        run = parse_slow(client.get(&path).map_err(|it| Failure {
            exit: Exit::RunFailed,
            ..it
        })?)?;
    }
    if form == OutputForm::Json {
        print_json(&to_json(&run))?;
    }
    if run.state == "succeeded" {
        say(format!("job {job} succeeded"));
        return Ok(0);
    }
    say(format!(
        "job {job} {}: {}",
        run.state,
        printable(&run.message)
    ));
    Ok(run
        .exit_code
        .filter(|code| *code != 0)
        .unwrap_or(Exit::RunFailed.code()))
}

/// The snapshots on the agents of the site.
pub(crate) fn snapshots(
    client: &Client,
    name: Option<&str>,
) -> Result<VolumeSnapshotList, Failure> {
    let query = name
        .map(|it| format!("?name={}", encode(it)))
        .unwrap_or_default();
    let all: LocalVolumes = parse_slow(client.get(&format!("{OWN_PATH}/volumes{query}"))?)?;
    for agent in &all.unreachable {
        warn(
            Code::Incomplete,
            format!(
                "agent {} does not answer, so its snapshots are missing",
                printable(agent)
            ),
        );
    }
    Ok(VolumeSnapshotList {
        snapshots: all.snapshots.into_iter().map(|it| it.snapshot).collect(),
    })
}

/// `shoal volumes restore`. If `wanted` is a dry run, it asks for a confirmation and then restores.
pub(crate) fn restore(
    client: &Client,
    form: OutputForm,
    mut wanted: RestoreLocally,
) -> Result<(), Failure> {
    let send = |wanted: &RestoreLocally| {
        parse_slow::<LocalRestore>(
            client.post(&format!("{OWN_PATH}/volumes/restore"), &to_json(wanted))?,
        )
    };
    if wanted.dry_run {
        let LocalRestore {
            snapshot,
            agent,
            services,
            ..
        } = send(&wanted)?;
        let (age, services) = (span(snapshot.age_seconds as f64), services.join(", "));
        let effect = format!(
            "this restarts {services} on {agent} with data that is {age} old, and moves the current data to the trash"
        );
        ask::need_terminal("a restore", &effect)?;
        ask::ask(&format!("{effect}. To continue, type restore: "), "restore")?;
        (wanted.snapshot, wanted.dry_run) = (Some(snapshot.id), false);
    }
    let done = send(&wanted)?;
    let mut line = format!(
        "restored {} on {} from snapshot {}",
        wanted.name, done.agent, done.snapshot.id
    );
    if !done.replaced.is_empty() {
        line += &format!(
            "; the previous data is in the trash as {}",
            done.replaced.join(", ")
        );
    }
    confirm(form, &to_json(&done), &(line + "\n"))
}
