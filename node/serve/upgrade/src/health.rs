//! A node's own health, and the heartbeats with which a trial reports it to its watcher.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use shoal_controllers::upgrades::record::Order;
use shoal_host::roles::NodeRoles;
use shoal_serve_core::state::Api;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::limits::{TRIAL_HEARTBEAT, TRIAL_SILENCE, TRIAL_START, TRIAL_TASK_RETRY};
use crate::protocol::{Call, Dialer, expect};

/// The byte that a healthy trial writes to standard output. Earlier releases read it, so it is frozen.
pub const HEALTHY: u8 = 6;
/// The same for a trial that responds, but is not healthy.
pub const UNHEALTHY: u8 = 21;

/// Whether the agent has its keeper and a session, and the master can read the current ledger.
pub(crate) async fn is_healthy(api: &Api, roles: NodeRoles) -> bool {
    let status = api.agent.get().map(|it| {
        let status = it.status.borrow();
        status.connected && status.keeper
    });
    status.unwrap_or(!roles.agent)
        && match api.master.get() {
            Some(master) => shoal_master_shell::records::read(master).await.is_ok(),
            None => !roles.master,
        }
}

/// Whether the trial has been healthy once.
static HAS_STARTED: AtomicBool = AtomicBool::new(false);

/// Writes heartbeats while the node starts, which can take a slow machine longer than [`TRIAL_SILENCE`].
pub fn report_start() {
    std::thread::spawn(|| {
        let start = std::time::Instant::now();
        while start.elapsed() < TRIAL_START && !HAS_STARTED.load(Ordering::Relaxed) {
            write_heartbeat(UNHEALTHY);
            std::thread::sleep(TRIAL_HEARTBEAT);
        }
    });
}

fn write_heartbeat(byte: u8) {
    let _watcher_is_gone = io::stdout()
        .write_all(&[byte])
        .and_then(|()| io::stdout().flush());
}

/// Writes heartbeats while the node's loops respond. A healthy trial also receives orders, so it can be upgraded again.
pub async fn report(api: Arc<Api>, mut dialer: Dialer) {
    let passed = watch::Sender::new(None::<Instant>);
    let has_agent = dialer.me().roles.agent;
    let checks = async {
        if has_agent {
            run_task(&api).await;
        }
        loop {
            let result = check(&api, &mut dialer, &passed).await;
            tracing::debug!(?result, "the trial has no connection to a master");
            passed.send_replace(None);
        }
    };
    let heartbeats = async {
        while has_agent && api.agent.get().is_none() {
            sleep(TRIAL_HEARTBEAT).await;
        }
        loop {
            if let Some(agent) = api.agent.get() {
                agent.view().await;
            }
            if let Some(master) = api.master.get() {
                master.ping().await;
            }
            let is_healthy = passed
                .borrow()
                .is_some_and(|it| it.elapsed() < TRIAL_SILENCE / 4);
            HAS_STARTED.fetch_or(is_healthy, Ordering::Relaxed);
            write_heartbeat(if is_healthy { HEALTHY } else { UNHEALTHY });
            sleep(TRIAL_HEARTBEAT).await;
        }
    };
    tokio::select! {
        () = checks => {}
        () = heartbeats => {}
    }
}

/// Returns once this binary has run a task.
async fn run_task(api: &Api) {
    let agent = loop {
        // The parents of the tasks' cgroups are ready once the keeper is.
        match api.agent.get().filter(|it| it.status.borrow().keeper) {
            Some(agent) => break agent,
            None => sleep(TRIAL_HEARTBEAT).await,
        }
    };
    while let Err(error) = agent.run_trial_task().await {
        tracing::error!(%error, "the new binary cannot run a task");
        sleep(TRIAL_TASK_RETRY).await;
    }
    tracing::info!("the new binary has run a task");
}

async fn check(
    api: &Api,
    dialer: &mut Dialer,
    passed: &watch::Sender<Option<Instant>>,
) -> io::Result<()> {
    let mut connection = dialer.call(&Call::default()).await?;
    loop {
        expect::<Order>(&mut connection).await?;
        dialer.succeeded();
        passed.send_replace(is_healthy(api, dialer.me().roles).await.then(Instant::now));
        sleep(TRIAL_HEARTBEAT).await;
        connection.send(&Call::default()).await?;
    }
}
