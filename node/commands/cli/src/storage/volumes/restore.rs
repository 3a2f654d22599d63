//! `shoal volumes restore`, which also serves `shoal backup restore --replace`.

use std::io::{self, IsTerminal as _};

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_v1::local::RestoreLocally;
use shoal_v1::volumes::{RestoreVolumes, VolumeRestore};

use super::transfers::{TransferOptions, finish, unlisted};
use super::{Selection, route};
use crate::list::confirm;
use crate::output::page::span;
use crate::output::{OutputForm, calendar, printable, say};
use crate::response::{parse_slow, to_json};
use crate::{local, output::ask};

/// `shoal volumes restore`.
#[derive(Clone, Debug, Args)]
pub struct RestoreFlags {
    #[command(flatten)]
    selection: Selection,
    /// An id from `shoal volumes restore-points`, a time such as 2027-01-04T12:00, or an age such as 24h; the newest by default.
    #[arg(long, value_name = "POINT", conflicts_with = "snapshot")]
    at: Option<String>,
    /// The id from `shoal volumes snapshots`.
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Restore into a new named volume, such as shop/data-yesterday, and leave the original as it is.
    #[arg(long, value_name = "VOLUME", conflicts_with_all = ["machine_is_off", "detach"])]
    into: Option<String>,
    /// With --into, the path of the volume, if the service has several.
    #[arg(long, requires = "into")]
    path: Option<String>,
    /// The target agent, by name or id; by default, one that has room.
    #[arg(long, value_name = "AGENT")]
    to: Option<String>,
    /// Confirm that the volumes' machine is off. Not needed after `shoal gone`.
    #[arg(long)]
    machine_is_off: bool,
    /// Accept that the point lacks volumes which were added later. Lost ones start empty.
    #[arg(long)]
    allow_empty: bool,
    /// Replace the current data without asking. It goes to the trash.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    options: TransferOptions,
}

/// Whether a restore may replace the data of a connected agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consent {
    Given,
    Ask,
    /// Refuse without asking: `shoal backup restore` was run without `--replace`.
    Withheld,
}

pub(super) fn restore(
    client: &Client,
    form: OutputForm,
    flags: &RestoreFlags,
) -> Result<(), Failure> {
    let Selection { name, index } = flags.selection.clone();
    let at_agent = || {
        if flags.allow_empty || flags.options.detach || flags.into.is_some() {
            return Err(local::needs_master("--allow-empty, --detach or --into"));
        }
        let wanted = RestoreLocally {
            name: name.clone(),
            index,
            snapshot: flags.snapshot.clone().or_else(|| flags.at.clone()),
            dry_run: !flags.yes,
            to: flags.to.clone(),
            machine_is_off: flags.machine_is_off,
        };
        local::restore(client, form, wanted)
    };
    let wanted = RestoreVolumes {
        name: name.clone(),
        index,
        at: flags.at.clone(),
        snapshot: flags.snapshot.clone(),
        into: flags.into.clone(),
        path: flags.path.clone(),
        to: flags.to.clone(),
        ignore_constraints: flags.options.ignore_constraints,
        machine_is_off: flags.machine_is_off,
        allow_empty: flags.allow_empty,
        ..RestoreVolumes::default()
    };
    let consent = if flags.yes {
        Consent::Given
    } else {
        Consent::Ask
    };
    local::either(
        client,
        || at_master(client, form, wanted, consent, &flags.options),
        at_agent,
    )
}

/// Restores an off-site backup of one service or named volume.
pub(crate) fn from_backup(
    client: &Client,
    form: OutputForm,
    wanted: RestoreVolumes,
    consent: Consent,
) -> Result<(), Failure> {
    let wanted = RestoreVolumes {
        backups_only: true,
        ..wanted
    };
    at_master(client, form, wanted, consent, &TransferOptions::default())
}

fn send(client: &Client, wanted: &RestoreVolumes) -> Result<VolumeRestore, Failure> {
    parse_slow(client.post(&route("restore", &[]), &to_json(wanted))?)
}

fn at_master(
    client: &Client,
    form: OutputForm,
    mut wanted: RestoreVolumes,
    consent: Consent,
    options: &TransferOptions,
) -> Result<(), Failure> {
    let preview = |replace| {
        send(
            client,
            &RestoreVolumes {
                replace,
                dry_run: true,
                ..wanted.clone()
            },
        )
    };
    // A master of an earlier release does not know `replace`.
    let plan = preview(true).or_else(|it| match it.code {
        ErrorCode::Invalid => preview(false),
        _ => Err(it),
    })?;
    let kind = plan.point.as_ref().map_or("snapshot", |it| &it.kind);
    let (id, age) = (&plan.snapshot.id, span(plan.snapshot.age_seconds as f64));
    // The request names the point that was shown, although a newer one may exist by then.
    (wanted.at, wanted.snapshot, wanted.skip_backups) = match kind {
        "snapshot" => (None, Some(id.clone()), None),
        _ => (Some(id.clone()), None, None),
    };
    if let Some(volume) = &wanted.into {
        say(format_args!("copying {kind} {id}, which is {age} old"));
        let done = send(client, &wanted)?;
        let line = format!(
            "restored {kind} {id} into the volume {volume} on {}; no service uses it\n",
            done.agent
        );
        return confirm(form, &to_json(&done), &line);
    }
    say(format_args!(
        "{kind} {id} is {age} old; later writes will not be restored"
    ));
    crate::output::report(plan.findings.clone());
    if plan.in_place {
        confirm_replacement(&plan, consent)?;
        wanted.replace = true;
    }
    if let Some(agent) = plan.must_be_off.as_ref().filter(|_| !wanted.machine_is_off) {
        confirm_off(agent, wanted.backups_only)?;
        wanted.machine_is_off = true;
    }
    let started = send(client, &wanted)?.transfer.ok_or_else(unlisted)?;
    finish(client, form, started, options)
}

fn confirm_replacement(plan: &VolumeRestore, consent: Consent) -> Result<(), Failure> {
    let restart = match printable(&plan.services.join(", ")).as_str() {
        "" => String::new(),
        services => format!("restarts {services}, "),
    };
    let (since, agent) = (calendar(Some(plan.snapshot.taken as f64)), &plan.agent);
    let effect = format!(
        "this {restart}discards the writes since {since}, and moves the current data on {agent} to the trash"
    );
    let flag = match consent {
        Consent::Given => {
            say(effect);
            return Ok(());
        }
        Consent::Ask if io::stdin().is_terminal() => {
            return ask::ask(&format!("{effect}. To continue, type restore: "), "restore");
        }
        Consent::Ask => "--yes",
        Consent::Withheld => "--replace",
    };
    // Scripts for earlier releases expect this status and code for volumes that are in use.
    let why = format!("the volumes are not lost: agent {agent} has the current data");
    Err(
        Failure::new(Exit::Failed, why, format!("pass {flag}: {effect}"))
            .with_code(ErrorCode::Conflict),
    )
}

fn confirm_off(agent: &str, is_backup_command: bool) -> Result<(), Failure> {
    let risk = format!("agent {agent} is disconnected, but may still run the service");
    if io::stdin().is_terminal() {
        return ask::ask(&format!("{risk}. If its machine is off, type off: "), "off");
    }
    let hint = match is_backup_command {
        true => format!("if its machine is lost, run `shoal gone {agent}`"),
        false => {
            format!("switch its machine off and pass --machine-is-off, or run `shoal gone {agent}`")
        }
    };
    Err(Failure::new(Exit::Usage, risk, hint))
}
