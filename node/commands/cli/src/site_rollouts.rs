//! What `shoal apply`, `status`, `promote` and the other commands do with a definition for many sites.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::read::{Kind, MultiSite};
use shoal_spec::site_rollouts::{
    APPLY_PATH, AppliedSites, ApplySites, PATH, RolloutState, SiteProgress, SiteRollout,
    SiteRollouts, SiteState,
};
use shoal_v1::responses::Empty;
use shoal_v1::warning::Code;

use crate::limits::{LISTED_SITES, SITE_ROLLOUT_POLL};
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, printable, report_received, table, warn};
use crate::response::{parse, to_json};

/// How long `--wait` waits, if it is given.
pub(crate) type Wait = Option<Duration>;

/// All definitions for many sites. A master of release 0.1 has none.
pub(crate) fn list(client: &Client) -> Result<Vec<SiteRollout>, Failure> {
    let all: Option<SiteRollouts> = fetch(client, PATH)?;
    Ok(all.unwrap_or_default().rollouts)
}

/// The definition of a service with this name, or else of a job.
pub(crate) fn find(client: &Client, name: &str) -> Result<Option<SiteRollout>, Failure> {
    match name.is_empty() {
        true => Ok(None),
        false => fetch(client, &format!("{PATH}/{}", encode(name))),
    }
}

/// The definition of exactly this kind and name.
pub(crate) fn find_exact(
    client: &Client,
    kind: Kind,
    name: &str,
) -> Result<Option<SiteRollout>, Failure> {
    fetch(client, &path(kind, name, ""))
}

fn fetch<T: DeserializeOwned>(client: &Client, path: &str) -> Result<Option<T>, Failure> {
    match client.get(path) {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        document => parse(document?).map(Some),
    }
}

pub(crate) fn path(kind: Kind, name: &str, verb: &str) -> String {
    format!("{PATH}/{}{verb}?kind={}", encode(name), kind.table())
}

/// Submits a definition with `sites`. If `dry_run` is set, the master only plans the change, and
/// treats the listed services as removed.
pub(crate) fn submit(
    client: &Client,
    wanted: &MultiSite,
    force: bool,
    dry_run: Option<&[String]>,
) -> Result<AppliedSites, Failure> {
    let request = ApplySites {
        wanted: wanted.clone(),
        force,
        dry_run: dry_run.is_some(),
        removed: dry_run.unwrap_or_default().to_vec(),
    };
    let response = client.post(APPLY_PATH, &to_json(&request));
    parse(response.map_err(|failure| match failure.exit {
        Exit::NoMaster => failure,
        Exit::NotFound => {
            Failure::too_old("the master is too old for `sites`", "upgrade the cluster")
        }
        _ => {
            let error = format!("cannot apply {}: {}", wanted.name, failure.error);
            Failure { error, ..failure }
        }
    })?)
}

/// What `shoal apply` and `shoal plan` print with `-o json`.
fn report(wanted: &MultiSite, applied: &AppliedSites, changes: Option<&str>) -> Value {
    #[derive(Serialize)]
    struct Report<'a> {
        #[serde(flatten)]
        applied: &'a AppliedSites,
        /// The name, under `service` or `job`.
        #[serde(flatten)]
        name: BTreeMap<&'a str, &'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        changes: Option<&'a str>,
    }
    to_json(&Report {
        applied,
        name: [(wanted.kind.table(), wanted.name.as_str())].into(),
        changes,
    })
}

/// `shoal apply` of one definition.
pub(crate) fn start(
    client: &Client,
    wanted: &MultiSite,
    force: bool,
) -> Result<AppliedSites, Failure> {
    submit(client, wanted, force, None).inspect(|it| report_received(&it.warnings, &it.findings))
}

/// Reports a rollout that [`start`] began, after waiting for it if asked to.
pub(crate) fn finish(
    client: &Client,
    form: OutputForm,
    wanted: &MultiSite,
    applied: &AppliedSites,
    wait: Wait,
) -> Result<(), Failure> {
    let (name, version) = (&wanted.name, applied.version);
    let document = report(wanted, applied, None);
    let sites = applied.create.len() + applied.update.len() + applied.keep.len();
    if sites == 0 && !applied.unchanged {
        warn(
            Code::NothingSelected,
            format!("no site matches {name} yet; `shoal site list` lists the sites"),
        );
    }
    let ended = wait.map(|timeout| follow(client, wanted, version, timeout));
    let line = match (ended.transpose()?, applied.unchanged) {
        (Some(rollout), false) => format!("{name} is deployed: {rollout}\n"),
        (Some(rollout), true) => format!("{name} is unchanged: {rollout}\n"),
        (None, true) => format!("{name} is unchanged\n"),
        (None, false) => format!(
            "{name}: rollout of version {version} started ({})\n",
            effects(applied)
        ),
    };
    confirm(form, &document, &line)
}

/// `shoal plan` of one definition: its JSON and its line.
pub(crate) fn plan(
    client: &Client,
    wanted: &MultiSite,
    force: bool,
    removed: &[String],
) -> Result<(Value, String), Failure> {
    let applied = submit(client, wanted, force, Some(removed))
        .inspect(|it| report_received(&it.warnings, &it.findings))?;
    let changes = match find_exact(client, wanted.kind, &wanted.name)? {
        None => "new".to_owned(),
        Some(_) if applied.unchanged => "none".to_owned(),
        Some(old) => {
            let (old, new) = (&old.wanted.definition, &wanted.definition);
            let keys = old
                .keys()
                .chain(new.keys())
                .filter(|key| old.get(*key) != new.get(*key));
            Vec::from_iter(keys.map(String::as_str).collect::<BTreeSet<_>>()).join(" ")
        }
    };
    let (kind, name) = (wanted.kind.table(), &wanted.name);
    let line = match applied.unchanged {
        true => format!("{kind} {name}: no changes"),
        false => format!("{kind} {name}: {changes} ({})", effects(&applied)),
    };
    let document = report(wanted, &applied, Some(&changes));
    Ok((document, printable(&line) + "\n"))
}

/// What a new version does, as in `update a, b; remove c`.
fn effects(applied: &AppliedSites) -> String {
    let lists = [
        ("create", &applied.create),
        ("update", &applied.update),
        ("remove", &applied.remove),
    ];
    let lists = lists.into_iter().filter(|(_, sites)| !sites.is_empty());
    let parts = lists.map(|(verb, sites)| match sites.len() > LISTED_SITES {
        true => format!("{verb} {} sites", sites.len()),
        false => format!("{verb} {}", sites.join(", ")),
    });
    let text = parts.collect::<Vec<_>>().join("; ");
    if text.is_empty() {
        "no site changes".to_owned()
    } else {
        text
    }
}

/// Polls until `is_over` accepts the rollout or its absence.
fn poll(
    client: &Client,
    wanted: &MultiSite,
    timeout: Duration,
    is_over: impl Fn(Option<&SiteRollout>) -> bool,
) -> Result<Option<SiteRollout>, Failure> {
    let (deadline, name) = (Instant::now() + timeout, &wanted.name);
    loop {
        let is_late = Instant::now() >= deadline;
        match find_exact(client, wanted.kind, name) {
            // The next leader continues the rollout.
            Err(failure) if failure.exit == Exit::NoMaster && !is_late => {}
            Ok(Some(rollout)) if is_late && !is_over(Some(&rollout)) => {
                let why = format!(
                    "timed out waiting for the rollout of {name}, which continues: {rollout}"
                );
                return Err(Failure::new(
                    Exit::Failed,
                    why,
                    format!("`shoal status {name}` shows each site"),
                ));
            }
            Ok(rollout) if !is_over(rollout.as_ref()) => {}
            polled => return polled,
        }
        sleep(SITE_ROLLOUT_POLL);
    }
}

/// Waits until the rollout of a version is complete. Like a deployment, it fails if it pauses.
fn follow(
    client: &Client,
    wanted: &MultiSite,
    version: u64,
    timeout: Duration,
) -> Result<SiteRollout, Failure> {
    let is_running = |it: &SiteRollout| it.version == version && it.state == RolloutState::Running;
    let ended = poll(client, wanted, timeout, |it| !it.is_some_and(is_running))?;
    let ended = ended.filter(|it| it.version == version && it.state != RolloutState::Removing);
    let name = &wanted.name;
    let rollout = ended.ok_or_else(|| {
        let why = format!("the rollout of {name} was superseded by a later change");
        Failure::new(Exit::Failed, why, "")
    })?;
    let failed = rollout
        .sites
        .iter()
        .filter_map(|it| Some((&it.site, it.error.as_ref()?)));
    for (site, error) in failed.take(LISTED_SITES) {
        warn(Code::VersionFailed, format!("site {site} failed: {error}"));
    }
    if rollout.state == RolloutState::Complete {
        return Ok(rollout);
    }
    let why = format!(
        "the rollout of {name} is {}: {rollout}",
        state(rollout.state)
    );
    Err(Failure::new(Exit::Failed, why, next_step(&rollout)))
}

fn state(state: RolloutState) -> &'static str {
    match state {
        RolloutState::Running => "running",
        RolloutState::AwaitingPromotion => "awaiting promotion",
        RolloutState::Paused => "paused",
        RolloutState::Halted => "paused by failures",
        RolloutState::Complete => "complete",
        RolloutState::Removing => "removing",
    }
}

fn next_step(rollout: &SiteRollout) -> String {
    let name = &rollout.wanted.name;
    let undo = match (rollout.rollback_to, rollout.wanted.kind) {
        (Some(_), _) => format!("`shoal rollback {name}` undoes it"),
        (None, Kind::Service) => format!("`shoal stop {name}` removes it from all sites"),
        (None, Kind::Job) => format!("`shoal job remove {name}` removes it from all sites"),
    };
    match rollout.state {
        RolloutState::AwaitingPromotion => {
            format!("`shoal promote {name}` continues it, and {undo}")
        }
        RolloutState::Paused => format!("`shoal resume {name}` continues it, and {undo}"),
        RolloutState::Halted => {
            format!(
                "apply a corrected file; `shoal resume {name}` retries and continues it, and {undo}"
            )
        }
        RolloutState::Complete if rollout.count(SiteState::Failed) > 0 => {
            format!("`shoal resume {name}` retries the failed sites")
        }
        RolloutState::Running | RolloutState::Complete | RolloutState::Removing => String::new(),
    }
}

fn post(client: &Client, wanted: &MultiSite, verb: &str) -> Result<SiteRollout, Failure> {
    let path = path(wanted.kind, &wanted.name, &format!("/{verb}"));
    parse(client.post(&path, &to_json(&Empty {}))?)
}

/// `shoal pause` or `shoal resume`, depending on `verb`.
pub(crate) fn steer(
    client: &Client,
    form: OutputForm,
    wanted: &MultiSite,
    verb: &str,
) -> Result<(), Failure> {
    let (rollout, name) = (post(client, wanted, verb)?, &wanted.name);
    let line = match verb {
        "pause" => format!("the rollout of {name} is paused; `shoal resume` continues it\n"),
        _ => format!("the rollout of {name} is resumed\n"),
    };
    confirm(form, &to_json(&rollout), &line)
}

/// `shoal rollback`.
pub(crate) fn rollback(
    client: &Client,
    form: OutputForm,
    wanted: &MultiSite,
    wait: Wait,
) -> Result<(), Failure> {
    let (rollout, name) = (post(client, wanted, "rollback")?, &wanted.name);
    let restored = rollout.restores.unwrap_or_default();
    let Some(timeout) = wait else {
        let line = format!("{name}: rollback to version {restored} started\n");
        return confirm(form, &to_json(&rollout), &line);
    };
    let rollout = follow(client, wanted, rollout.version, timeout)?;
    let line = format!("{name} is rolled back to version {restored}: {rollout}\n");
    confirm(form, &to_json(&rollout), &line)
}

/// `shoal stop` and `shoal job remove`.
pub(crate) fn remove(
    client: &Client,
    form: OutputForm,
    wanted: &MultiSite,
    wait: Wait,
) -> Result<(), Failure> {
    report_removal(client, form, &post(client, wanted, "remove")?, wait)
}

/// Reports a removal that has started, after waiting for it if asked to.
pub(crate) fn report_removal(
    client: &Client,
    form: OutputForm,
    rollout: &SiteRollout,
    wait: Wait,
) -> Result<(), Failure> {
    let (wanted, name) = (&rollout.wanted, &rollout.wanted.name);
    let mut line = format!("{name}: removal from its sites started\n");
    if let Some(timeout) = wait {
        let is_removing = |it: &SiteRollout| it.state == RolloutState::Removing;
        if poll(client, wanted, timeout, |it| !it.is_some_and(is_removing))?.is_some() {
            let why = format!("{name} was applied again during its removal");
            return Err(Failure::new(Exit::Failed, why, ""));
        }
        line = format!("{name} is removed\n");
    }
    confirm(form, &to_json(rollout), &line)
}

/// `shoal status NAME`.
pub(crate) fn status(form: OutputForm, rollout: &SiteRollout) -> Result<(), Failure> {
    let columns: [ColumnOf<SiteProgress>; 5] = [
        ColumnOf {
            heading: "SITE",
            cell: |row| row.site.clone(),
        },
        ColumnOf {
            heading: "STATE",
            cell: |row| row.state.as_str().to_owned(),
        },
        ColumnOf {
            heading: "VERSION",
            cell: |row| optional(row.version),
        },
        ColumnOf {
            heading: "NAME",
            cell: |row| optional(row.member.as_ref()),
        },
        ColumnOf {
            heading: "ERROR",
            cell: |row| optional(row.error.as_ref()),
        },
    ];
    let (wanted, state) = (&rollout.wanted, state(rollout.state));
    let mut text = format!(
        "{} {}, {}\n",
        wanted.kind.table(),
        wanted.name,
        version(rollout)
    );
    text += &format!("rollout {state}: {rollout}\n\n");
    text += &table(&rollout.sites, &columns);
    text += &locks(rollout);
    let closed = rollout.sites.iter().filter(|it| it.awaits_window);
    let closed: Vec<&str> = closed.map(|it| it.site.as_str()).collect();
    if !closed.is_empty() {
        text += &format!(
            "\nwaiting for the update window of {}\n",
            printable(&closed.join(", "))
        );
    }
    let hint = next_step(rollout);
    if !hint.is_empty() {
        text += &format!("\n{hint}\n");
    }
    confirm(form, &to_json(rollout), &text)
}

/// One line for each site that waits for another deployment, after an empty line. Empty if there are none.
fn locks(rollout: &SiteRollout) -> String {
    let lines = rollout.sites.iter().filter_map(|it| {
        let (site, deployment) = (&it.site, it.locked_by.as_ref()?);
        let line =
            format!("site {site} waits for deployment {deployment}, which locks its service");
        Some(printable(&line) + "\n")
    });
    let lines: String = lines.collect();
    match lines.is_empty() {
        true => lines,
        false => format!("\n{lines}`shoal deployments` shows the progress of each deployment\n"),
    }
}

fn version(rollout: &SiteRollout) -> String {
    match rollout.restores {
        Some(restored) => format!(
            "version {} (rollback to version {restored})",
            rollout.version
        ),
        None => format!("version {}", rollout.version),
    }
}

/// Whether a rollout still has work, or has failed sites.
pub(crate) fn is_open(rollout: &SiteRollout) -> bool {
    rollout.state != RolloutState::Complete
        || rollout.count(SiteState::Updated) < rollout.sites.len()
}

/// A table of rollouts, after an empty line. Empty if there are none.
pub(crate) fn summary(rollouts: &[SiteRollout]) -> String {
    let columns: [ColumnOf<SiteRollout>; 4] = [
        ColumnOf {
            heading: "ROLLOUT",
            cell: |row| row.wanted.name.clone(),
        },
        ColumnOf {
            heading: "VERSION",
            cell: |row| row.version.to_string(),
        },
        ColumnOf {
            heading: "STATE",
            cell: |row| state(row.state).to_owned(),
        },
        ColumnOf {
            heading: "SITES",
            cell: SiteRollout::to_string,
        },
    ];
    match rollouts.is_empty() {
        true => String::new(),
        false => format!("\n{}", table(rollouts, &columns)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paused() -> SiteRollout {
        SiteRollout {
            wanted: MultiSite {
                kind: Kind::Service,
                name: "/menu".to_owned(),
                definition: serde_json::Map::new(),
            },
            version: 2,
            restores: None,
            rollback_to: None,
            rollback_warnings: Vec::new(),
            rollback_findings: Vec::new(),
            state: RolloutState::Paused,
            sites: Vec::new(),
        }
    }

    #[test]
    fn a_rollback_is_suggested_only_if_there_is_an_earlier_version() {
        let mut rollout = paused();
        assert!(next_step(&rollout).ends_with("`shoal stop /menu` removes it from all sites"));
        rollout.rollback_to = Some(1);
        assert!(next_step(&rollout).ends_with("`shoal rollback /menu` undoes it"));
    }

    #[test]
    fn the_status_names_the_deployment_that_a_site_waits_for() {
        let mut rollout = paused();
        assert_eq!(locks(&rollout), "");
        rollout.sites.push(SiteProgress {
            site: "shop".to_owned(),
            member: None,
            version: None,
            state: SiteState::Waiting,
            error: None,
            locked_by: Some("7".to_owned()),
            awaits_window: false,
        });
        assert!(locks(&rollout).starts_with("\nsite shop waits for deployment 7, "));
    }
}
