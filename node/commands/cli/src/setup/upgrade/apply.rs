//! `shoal upgrade apply`, `wait` and `cancel`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::upgrade_rollout::{
    APPLY_PATH, AcceptedUpgrade, CANCEL_PATH, NodeUpgrade, SignedBinary, UPLOAD_PATH,
    UpgradeRequest, UpgradeRollout, UploadedBinary,
};

use crate::flags::ago;
use crate::limits::{UPGRADE_POLL, UPGRADE_SETTLE, UPGRADE_SIGNATURE_BYTES};
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, printable, say, table};
use crate::response::{parse_slow, to_json};

/// `shoal upgrade apply`.
#[derive(Clone, Debug, Args)]
pub struct ApplyFlags {
    /// One binary for each architecture. Its signature is FILE.minisig.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// A site, or an agent outside sites, that goes first after the masters; repeatable [default: any one]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    canary: Vec<String>,
    /// How many sites, and agents outside sites, are upgraded together.
    #[arg(long, value_name = "COUNT", default_value_t = UpgradeRequest::default().wave)]
    wave: u32,
    /// Leave out the nodes with a master, which must run this version or a newer one.
    #[arg(long)]
    agents_only: bool,
    /// Also replace newer versions of the same format level.
    #[arg(long)]
    allow_downgrade: bool,
    /// How long the new binary must stay healthy on a node.
    #[arg(long, value_name = "DURATION", value_parser = ago, default_value = "10s")]
    healthy_for: Duration,
    /// When a node that has not confirmed the new binary returns to the previous one.
    #[arg(long, value_name = "DURATION", value_parser = ago, default_value = "2m")]
    health_timeout: Duration,
    /// Continue as `shoal upgrade wait`, and fail if nodes stay deferred.
    #[arg(long)]
    wait: bool,
}

const COLUMNS: [ColumnOf<NodeUpgrade>; 5] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("SITE", |row| optional(row.site.as_ref())),
    ColumnOf::new("BINARY", |row| {
        format!("{:.12}", optional(row.digest.as_ref()))
    }),
    ColumnOf::new("UPGRADE", |row| row.state.clone()),
    ColumnOf::new("DETAIL", |row| optional(row.detail.as_ref())),
];

pub(super) fn apply(client: &Client, form: OutputForm, flags: &ApplyFlags) -> Result<(), Failure> {
    let opened = flags.files.iter().map(|it| open(it));
    let (files, binaries): (Vec<_>, Vec<_>) = opened.collect::<Result<_, _>>()?;
    let seconds = |it: Duration| u32::try_from(it.as_secs()).unwrap_or(u32::MAX);
    let mut request = UpgradeRequest {
        binaries,
        canaries: flags.canary.clone(),
        wave: flags.wave,
        agents_only: flags.agents_only,
        allow_downgrade: flags.allow_downgrade,
        healthy_for_seconds: seconds(flags.healthy_for),
        health_timeout_seconds: seconds(flags.health_timeout),
        dry_run: true,
    };
    client.send("POST", APPLY_PATH, Some(&to_json(&request)))?;
    for (file, binary) in files.into_iter().zip(&mut request.binaries) {
        binary.digest =
            parse_slow::<UploadedBinary>(client.put_archive(UPLOAD_PATH, file)?)?.digest;
    }
    request.dry_run = false;
    parse_slow::<AcceptedUpgrade>(client.send("POST", APPLY_PATH, Some(&to_json(&request)))?)?;
    match flags.wait {
        true => {
            let rollout = follow(client, None)?;
            print(form, &rollout, "")?;
            let deferred = rollout.nodes.iter().find(|it| it.state == "deferred");
            deferred.map_or(Ok(()), |node| {
                let why = format!(
                    "the upgrade is incomplete, because {} is deferred",
                    node.name
                );
                Err(Failure::new(
                    Exit::Failed,
                    why,
                    "deferred nodes catch up automatically; `shoal upgrade status` lists them",
                ))
            })
        }
        false => print(
            form,
            &progress(client)?,
            "follow it with `shoal upgrade wait`\n",
        ),
    }
}

fn open(path: &Path) -> Result<(File, SignedBinary), Failure> {
    let unreadable = |path: &Path, error, hint| {
        Failure::new(
            Exit::Usage,
            format!("cannot read {}: {error}", path.display()),
            hint,
        )
    };
    let file = File::open(path).map_err(|it| unreadable(path, it, ""))?;
    let mut name = path.as_os_str().to_owned();
    name.push(".minisig");
    let hint = "sign the binary with `minisign -S -m FILE -t 'shoal VERSION'`";
    let signature = shoal_host::text::read_file(Path::new(&name), UPGRADE_SIGNATURE_BYTES)
        .map_err(|it| unreadable(Path::new(&name), it, hint))?;
    Ok((
        file,
        SignedBinary {
            digest: String::new(),
            signature,
        },
    ))
}

pub(super) fn cancel(client: &Client, form: OutputForm) -> Result<(), Failure> {
    client.send("POST", CANCEL_PATH, None)?;
    print(
        form,
        &progress(client)?,
        "upgraded nodes keep the new binary, and running trials finish\n",
    )
}

pub(super) fn wait(
    client: &Client,
    form: OutputForm,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    print(form, &follow(client, timeout)?, "")
}

/// Prints each change of a node, until the upgrade cannot continue now.
fn follow(client: &Client, timeout: Option<Duration>) -> Result<UpgradeRollout, Failure> {
    let (start, mut shown) = (Instant::now(), Vec::new());
    let mut changed = start;
    let failed =
        |why: String| Failure::new(Exit::Failed, why, "`shoal upgrade status` shows each node");
    loop {
        match progress(client) {
            Ok(rollout) => {
                for node in rollout
                    .nodes
                    .iter()
                    .filter(|it| !shown.contains(*it) && it.state != "waiting")
                {
                    let detail = node
                        .detail
                        .as_ref()
                        .map(|it| format!(" ({it})"))
                        .unwrap_or_default();
                    say(printable(&format!("{}: {}{detail}", node.name, node.state)));
                }
                if rollout.reason.is_some() {
                    return Err(failed(summary(&rollout)));
                }
                if let Some(node) = rollout.nodes.iter().find(|it| it.state == "refused") {
                    return Err(failed(format!("{} refuses the binary", node.name)));
                }
                if rollout.nodes != shown {
                    changed = Instant::now();
                }
                // Agents are deferred while they reconnect to a master that has restarted.
                let is_settled = changed.elapsed()
                    >= timeout.map_or(UPGRADE_SETTLE, |it| UPGRADE_SETTLE.min(it / 2));
                if rollout.state == "complete" || rollout.state != "running" && is_settled {
                    return Ok(rollout);
                }
                shown = rollout.nodes;
            }
            // The masters restart too.
            Err(failure) if failure.exit == Exit::NoMaster => {}
            Err(failure) => return Err(failure),
        }
        if timeout.is_some_and(|it| start.elapsed() >= it) {
            return Err(failed("timed out; the upgrade continues".to_owned()));
        }
        std::thread::sleep(UPGRADE_POLL);
    }
}

fn progress(client: &Client) -> Result<UpgradeRollout, Failure> {
    let none = || {
        Failure::new(
            Exit::NotFound,
            "no upgrade was applied",
            "start one with `shoal upgrade apply FILE`",
        )
    };
    super::status(client)?.rollout.ok_or_else(none)
}

fn print(form: OutputForm, rollout: &UpgradeRollout, more: &str) -> Result<(), Failure> {
    confirm(
        form,
        &to_json(rollout),
        &format!("{}\n{more}", summary(rollout)),
    )
}

fn summary(rollout: &UpgradeRollout) -> String {
    let done = rollout
        .nodes
        .iter()
        .filter(|it| it.state == "upgraded")
        .count();
    let reason = rollout
        .reason
        .as_ref()
        .map(|it| format!("; {it}"))
        .unwrap_or_default();
    let (version, state) = (&rollout.version, rollout.state.replace('_', " "));
    printable(&format!(
        "upgrade to {version}: {state}, {done} of {} nodes upgraded{reason}",
        rollout.nodes.len()
    ))
    .to_string()
}

/// The summary, and the nodes that are not upgraded.
pub(super) fn describe(rollout: &UpgradeRollout) -> String {
    let left = Vec::from_iter(
        rollout
            .nodes
            .iter()
            .filter(|it| it.state != "upgraded")
            .cloned(),
    );
    match left.is_empty() || rollout.state == "cancelled" {
        true => format!("{}\n", summary(rollout)),
        false => format!("{}\n\n{}\n", summary(rollout), table(&left, &COLUMNS)),
    }
}
