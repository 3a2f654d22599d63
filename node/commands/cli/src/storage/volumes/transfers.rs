//! `shoal volumes move` and `moves`, and following a transfer.

use std::time::Instant;

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::volumes::{MoveVolumes, VolumeTransfer, VolumeTransferList};

use super::{NameFilter, Selection, bytes, route};
use crate::limits::{TRANSFER_OUTAGE, TRANSFER_POLL};
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, print_rows, printable, say};
use crate::response::{parse, to_json};
use crate::review::Accept;

/// `shoal volumes move`.
#[derive(Clone, Debug, Args)]
pub struct MoveFlags {
    #[command(flatten)]
    selection: Selection,
    /// The target agent, by name or id. Repeat the command to follow a move in progress.
    #[arg(long, value_name = "AGENT", required_unless_present = "cancel")]
    to: Option<String>,
    /// Cancel the move or restore in progress. The volumes stay where they are.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    options: TransferOptions,
    #[command(flatten)]
    accept: Accept,
}

#[derive(Clone, Debug, Default, Args)]
pub(super) struct TransferOptions {
    /// Accept a target that the service's constraints exclude, in order to change them afterwards.
    #[arg(long)]
    pub ignore_constraints: bool,
    /// Return once the copy has started.
    #[arg(long)]
    pub detach: bool,
}

const COLUMNS: [ColumnOf<VolumeTransfer>; 6] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("INDEX", |row| optional(row.index)),
    ColumnOf::new("KIND", |row| kind(row).to_owned()),
    ColumnOf::new("FROM", |row| {
        (row.backup.as_ref().or(row.snapshot.as_ref()))
            .unwrap_or(&row.from)
            .clone()
    }),
    ColumnOf::new("TO", |row| row.to.clone()),
    ColumnOf::new("STATUS", progress),
];

fn kind(transfer: &VolumeTransfer) -> &'static str {
    transfer.snapshot.as_ref().map_or("move", |_| "restore")
}

fn progress(transfer: &VolumeTransfer) -> String {
    let mut text = transfer.phase.clone();
    if transfer.total_bytes > 0 && transfer.ended.is_none() && text != "stopping" {
        text += &format!(
            ": {} of {}",
            bytes(transfer.copied_bytes),
            bytes(transfer.total_bytes)
        );
    }
    if let Some(error) = transfer.error.as_ref().filter(|_| transfer.phase != "done") {
        text += &format!(" (last error: {})", printable(error));
    }
    text
}

fn fetch(client: &Client, name: Option<&str>) -> Result<VolumeTransferList, Failure> {
    parse(client.get(&route("transfers", &[("name", name)]))?)
}

pub(super) fn list(client: &Client, form: OutputForm, filter: &NameFilter) -> Result<(), Failure> {
    let list = fetch(client, filter.name.as_deref())?;
    print_rows(form, &to_json(&list), &list.transfers, &COLUMNS)
}

pub(super) fn start_move(
    client: &Client,
    form: OutputForm,
    flags: &MoveFlags,
) -> Result<(), Failure> {
    let selector = flags.selection.selector();
    let Some(to) = flags.to.clone().filter(|_| !flags.cancel) else {
        let it: VolumeTransfer = parse(client.post(&route("cancel", &[]), &to_json(&selector))?)?;
        let line = format!("cancelled the {} of {} to {}\n", kind(&it), it.name, it.to);
        return confirm(form, &to_json(&it), &line);
    };
    let wanted = MoveVolumes {
        name: selector.name,
        index: selector.index,
        to,
        ignore_constraints: flags.options.ignore_constraints,
    };
    let consenting = flags.accept.confirm(client);
    let started = parse(consenting.post(&route("move", &[]), &to_json(&wanted))?)?;
    finish(client, form, started, &flags.options)
}

pub(super) fn finish(
    client: &Client,
    form: OutputForm,
    started: VolumeTransfer,
    options: &TransferOptions,
) -> Result<(), Failure> {
    let VolumeTransfer { name, from, to, .. } = &started;
    let what = format!("the {} of {name} to {to}", kind(&started));
    crate::output::report(started.findings.clone());
    if options.detach {
        let line = format!("started {what}; `shoal volumes moves` shows its progress\n");
        return confirm(form, &to_json(&started), &line);
    }
    say(format_args!(
        "following {what}; it continues if you interrupt this command"
    ));
    let ended = follow(client, started.clone())?;
    let line = match &ended.snapshot {
        _ if ended.phase != "done" => {
            let why = format!("{what} did not complete: {}", progress(&ended));
            let hint = match from == to {
                true => "the original data is unchanged, or in the trash",
                false => "the original data is unchanged",
            };
            return Err(Failure::new(Exit::Failed, why, hint));
        }
        Some(id) => {
            let source = (ended.backup.as_ref())
                .map_or_else(|| format!("snapshot {id}"), |it| format!("backup {it}"));
            let trash = match from == to {
                true => format!("; `shoal trash list --service {name}` shows the previous data"),
                false => String::new(),
            };
            format!("restored {name} on {to} from {source}{trash}\n")
        }
        None => {
            let seconds = ended.stopped_ms.unwrap_or_default() as f64 / 1000.0;
            format!(
                "moved {name} to {to}; the switch took {seconds:.1}s, and the copy on {from} goes to the trash\n"
            )
        }
    };
    confirm(form, &to_json(&ended), &line)
}

/// Prints each change until the transfer ends. It outlasts a change of the leader.
fn follow(client: &Client, mut transfer: VolumeTransfer) -> Result<VolumeTransfer, Failure> {
    let (mut shown, mut answered) = (String::new(), Instant::now());
    while transfer.ended.is_none() {
        if std::mem::replace(&mut shown, progress(&transfer)) != shown {
            say(&shown);
        }
        std::thread::sleep(TRANSFER_POLL);
        match fetch(client, Some(&transfer.name)) {
            Ok(list) => {
                let own = list.transfers.into_iter().find(|it| it.id == transfer.id);
                (transfer, answered) = (own.ok_or_else(unlisted)?, Instant::now());
            }
            Err(failure)
                if failure.exit == Exit::NoMaster && answered.elapsed() < TRANSFER_OUTAGE => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(transfer)
}

pub(super) fn unlisted() -> Failure {
    let hint = "`shoal volumes` shows where the volumes are";
    Failure::new(Exit::Failed, "the master does not list the transfer", hint)
}
