//! The guard: the process that applies one fault on one node, and reverts it at its time limit or at a halt.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use http::header::{CONTENT_TYPE, HOST};
use http::{Method, StatusCode};
use shoal_http::client::{self, Client, Options, Proxies};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::limits;
use crate::order::GuardReport;
use crate::plan::{self, Plan};

/// The hidden command of a guard. Its argument is the plan file.
pub const COMMAND: &str = "chaos-guard";
/// The route at which a master takes a [`GuardReport`].
pub const PATH: &str = "/shoal/v1/chaos/guard";
/// The line that a guard prints once its fault is in effect or certain to start. Any other line is an error.
pub(crate) const READY: &str = "ready";

/// Runs a guard.
///
/// # Errors
/// The plan cannot be read, or the fault cannot be applied or reverted.
pub fn run(path: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let outcome = runtime.block_on(guard(path));
    // A name lookup that hangs must not keep the process.
    runtime.shutdown_background();
    outcome.inspect_err(|why| announce(why))
}

fn announce(line: &str) {
    let _unread = writeln!(io::stdout(), "{line}");
}

async fn guard(path: &Path) -> Result<(), String> {
    let unreadable = |error: io::Error| format!("cannot read {}: {error}", path.display());
    let lock = File::open(path).map_err(unreadable)?;
    lock.lock().map_err(unreadable)?;
    let plan = Arc::new(Plan::read(path).map_err(unreadable)?);
    let listen = |kind| signal(kind).map_err(|error| format!("cannot listen for signals: {error}"));
    let (mut terminate, mut interrupt) = (
        listen(SignalKind::terminate())?,
        listen(SignalKind::interrupt())?,
    );
    let mut hang_up = listen(SignalKind::hangup())?;
    let mut masters = each_master(&plan, wait_for_halt);
    let applied = tokio::select! {
        applied = hold(&plan) => applied,
        _ = masters.join_next(), if !masters.is_empty() => Ok(()),
        () = halted_locally(path) => Ok(()),
        () = lifeline_cut(), if plan.has_lifeline => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        _ = hang_up.recv() => Ok(()),
    };
    // After an error the plan stays, and the node tries again.
    plan.revert()?;
    plan::remove(path);
    drop(masters);
    let error = applied.clone().err();
    let report = |plan: Arc<Plan>, at| {
        let report = GuardReport {
            has_ended: true,
            error: error.clone(),
            ..progress(&plan)
        };
        async move {
            let _late = timeout(limits::GUARD_REPORT, send(&plan, at, &report)).await;
        }
    };
    each_master(&plan, report).join_all().await;
    applied
}

/// Applies the fault, and returns at its time limit.
async fn hold(plan: &Plan) -> Result<(), String> {
    let is_delayed = plan.order.effect.disrupts_node();
    if is_delayed {
        announce(READY);
        sleep(limits::START_DELAY).await;
    }
    let expiry = sleep(plan.order.duration);
    let _workers = plan.apply()?;
    if !is_delayed {
        announce(READY);
    }
    expiry.await;
    Ok(())
}

async fn halted_locally(path: &Path) {
    // The data directory may be deleted under a running guard.
    while path.exists() && !plan::halt_file(path).exists() {
        sleep(limits::GUARD_POLL).await;
    }
}

async fn lifeline_cut() {
    let (cut, is_cut) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        let _closed = io::copy(&mut io::stdin(), &mut io::sink());
        drop(cut);
    });
    let _dropped = is_cut.await;
}

fn each_master<F>(plan: &Arc<Plan>, task: impl Fn(Arc<Plan>, usize) -> F) -> JoinSet<()>
where
    F: Future<Output = ()> + Send + 'static,
{
    (0..plan.order.masters.len())
        .map(|at| task(Arc::clone(plan), at))
        .collect()
}

fn progress(plan: &Plan) -> GuardReport {
    GuardReport {
        key: plan.order.key,
        revision: plan.order.revision,
        has_ended: false,
        error: None,
    }
}

async fn wait_for_halt(plan: Arc<Plan>, master: usize) {
    while send(&plan, master, &progress(&plan)).await != Some(StatusCode::GONE) {
        sleep(limits::GUARD_RETRY).await;
    }
}

/// The status of a master's response, if there is one.
async fn send(plan: &Plan, master: usize, report: &GuardReport) -> Option<StatusCode> {
    let (host, port) = &plan.order.masters[master];
    let addresses: Vec<_> = tokio::net::lookup_host((host.as_str(), *port))
        .await
        .ok()?
        .collect();
    let mut options = Options {
        proxies: Proxies::never(),
        connect_timeout: limits::GUARD_REPORT,
        read_timeout: limits::GUARD_WAIT + limits::GUARD_REPORT,
        ..Options::default()
    };
    let (scheme, name) = match &plan.trust {
        Some(trust) => {
            let certificates = trust.certificates.iter().cloned();
            options.trust.certificates = certificates.map(Into::into).collect();
            ("https", trust.name.as_str())
        }
        None => ("http", "master"),
    };
    let client = Client::resolving(options, name, &addresses).ok()?;
    let url = client::url(&format!("{scheme}://{name}:{port}{PATH}")).ok()?;
    let request = client
        .request(Method::POST, url)
        .header(HOST, addresses.first()?.to_string());
    let request = request.header(CONTENT_TYPE, "application/json");
    let request = request.body(serde_json::to_vec(report).ok()?);
    Some(client.send(request).await.ok()?.status())
}
