//! Chooses the binary that a node runs, and wires the node to upgrades. See `docs/internals/upgrades.md`.
//!
//! `watcher` supervises the trial of a new binary, and rolls back to the previous one if it fails.

pub mod launcher;
mod watcher;

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use shoal_config::settings::flags::NodeFlags;
use shoal_controllers::upgrades::local::Verdict;
use shoal_host::failure::{Exit, Failure};
use shoal_host::{io_runtime, trial};
use shoal_peer::Identity;
use shoal_serve_core::state::Api;
use shoal_upgrade::limits::UPGRADE_RETRY_MAX;
use shoal_upgrade::store::{OWN, Store};
use shoal_upgrade::{dialer, follower, health};
use tokio::sync::Notify;

use crate::address::restart;
use crate::uplink::Masters;
use watcher::Next;

/// Set for the one restart that makes this process a watcher.
const WATCH: &str = "_SHOAL_WATCH";

/// Notified when the node must restart as the watcher of a trial.
static TRIAL_DUE: Notify = Notify::const_new();

/// Returns when the node must stop for a trial.
pub async fn due(flags: &NodeFlags) {
    TRIAL_DUE.notified().await;
    while let Err(error) = crate::address::check_start(flags.clone()).await {
        tracing::error!(%error, "the upgrade waits, because the node could not start with its configuration");
        tokio::time::sleep(UPGRADE_RETRY_MAX).await;
    }
}

/// Restarts this process as a watcher, which releases the node's ports and locks. Returns only on failure.
pub fn become_watcher() -> Failure {
    restart::exec(&[(WATCH, "1")])
}

/// Runs the trial that this process stored before it restarted, if any. A new process never resumes a trial.
pub fn watch(data: &Path) -> Option<Result<ExitCode, Failure>> {
    if std::env::var_os(WATCH).is_none() || trial::is_active() {
        return None;
    }
    let store = Store::of(data);
    let mut local = store.load();
    let trial = local.trial.clone()?;
    let (version, runtime) = (&trial.binary.version, io_runtime::runtime().ok()?);
    tracing::info!(
        version,
        "starting a new binary on trial; tasks keep running"
    );
    let (verdict, next) = runtime.block_on(watcher::run(&store, &trial));
    local.conclude(verdict.clone());
    let mut binary = PathBuf::from(OWN);
    match (store.save(&local), verdict) {
        (Err(error), _) => {
            tracing::error!(%error, "cannot store the result of the trial; returning to the previous binary")
        }
        (Ok(()), Verdict::Broken(why) | Verdict::Interrupted(why)) => {
            tracing::warn!(why, "returning to the previous binary")
        }
        (Ok(()), Verdict::Confirmed) => {
            tracing::info!(version, "the new binary is confirmed");
            binary = store.binary(&trial.binary.digest);
        }
    }
    if next == Next::Exit {
        return Some(Ok(ExitCode::SUCCESS));
    }
    let error = restart::command(&binary).env_remove(WATCH).exec();
    Some(Err(Failure::new(
        Exit::Failed,
        format!("cannot restart after the trial: {error}"),
        "start the node again",
    )))
}

/// Records that the agent is about to write the formats of the confirmed binary. It must precede [`start`].
///
/// # Errors
/// The record cannot be written.
pub fn adopt_formats(data: &Path, me: &Identity) -> Result<(), Failure> {
    let store = Store::of(data);
    let mut local = store.load();
    if trial::is_active() || !me.roles.agent || local.confirmed.is_none() || local.has_run_agent {
        return Ok(());
    }
    local.has_run_agent = true;
    store.save(&local).map_err(|error| {
        let error = format!("cannot store the upgrade state: {error}");
        Failure::new(Exit::Failed, error, "check the disk of the data directory")
    })
}

/// Starts the heartbeats of a trial, or else follows the masters' orders if the node has keys.
pub fn start(api: &Arc<Api>, me: &Identity, masters: &Masters) {
    let (api, dialer) = (
        Arc::clone(api),
        dialer(me.clone(), masters.addresses.clone()),
    );
    if trial::is_active() {
        tokio::spawn(health::report(api, dialer));
    } else if !api.facts.upgrade_keys.is_empty() && (me.roles.master || me.roles.agent) {
        tokio::spawn(async move {
            follower::run(api, dialer).await;
            TRIAL_DUE.notify_one();
        });
    }
}
