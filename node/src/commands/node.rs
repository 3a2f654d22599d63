//! `shoal node`: runs one node until it receives a signal or its lifeline closes.

use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::process::ExitCode;

use rustix::process::Signal;
use shoal_config::node::NodeConfig;
use shoal_config::serf::StopSignal;
use shoal_config::settings::flags::NodeFlags;
use shoal_config::settings::layers::{self, Layers};
use shoal_config::warnings;
use shoal_host::failure::{Exit, Failure};
use shoal_host::telemetry::log::{self, Log, LogFormat};
use shoal_host::{io_runtime, stop};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::address::{self, restart};
use crate::reload::Reloader;
use crate::{node, upgrade};

/// Runs the node.
///
/// # Errors
/// The node cannot start, or it failed.
pub fn run(flags: &NodeFlags) -> Result<ExitCode, Failure> {
    let given = Layers::gather(flags, |name| std::env::var_os(name));
    upgrade::launcher::node(&given)?;
    let outcome = run_here(flags, given.clone());
    upgrade::launcher::record_exit(&given, &outcome);
    outcome
}

fn run_here(flags: &NodeFlags, given: Layers) -> Result<ExitCode, Failure> {
    let loaded = shoal_config::provisional(given.clone())?;
    let format = loaded.settings.log_format;
    let log = log::start(&loaded.settings.log_level, format);
    if let Some(outcome) = upgrade::watch(&loaded.settings.data) {
        return outcome;
    }
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for (name, near) in layers::misspelt(variables) {
        tracing::warn!(
            name,
            near,
            "unknown environment variable, similar to a known one"
        );
    }
    let root = warnings::root_by_default(&loaded, rustix::process::getuid().is_root());
    for warning in warnings::advertised_loopback(&loaded)
        .into_iter()
        .chain(root)
    {
        tracing::warn!(hint = warning.hint, "{}", warning.error);
    }
    match (live(flags, given, log), format) {
        (Err(failure), LogFormat::Json) => {
            // Standard error must contain only log lines.
            tracing::error!(hint = failure.hint, "{}", failure.error);
            Ok(ExitCode::from(failure.exit.code()))
        }
        (outcome, LogFormat::Json | LogFormat::Text) => outcome,
    }
}

/// Why a node has stopped without a failure.
#[derive(Clone, Copy, Debug)]
enum End {
    Stopped,
    Moved,
    Upgrading,
}

fn live(flags: &NodeFlags, given: Layers, log: Log) -> Result<ExitCode, Failure> {
    let lifeline = flags.lifeline.then(hold_lifeline).transpose()?;
    let runtime = io_runtime::with_idle_hook(shoal_keeper::trim_heap)?;
    let end = runtime.block_on(serve(flags, given, log, lifeline));
    runtime.shutdown_background();
    match end? {
        End::Stopped => Ok(ExitCode::SUCCESS),
        End::Moved => Err(restart::exec(&[])),
        End::Upgrading => Err(upgrade::become_watcher()),
    }
}

/// Waits for the node's address, then runs the node until a signal or a change of that address.
async fn serve(
    flags: &NodeFlags,
    given: Layers,
    log: Log,
    lifeline: Option<OwnedFd>,
) -> Result<End, Failure> {
    let failed = |error| {
        Failure::new(
            Exit::Failed,
            format!("cannot listen for signals: {error}"),
            "",
        )
    };
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut power = signal(SignalKind::from_raw(Signal::POWER.as_raw())).map_err(failed)?;
    let hang_up = signal(SignalKind::hangup()).map_err(failed)?;
    restart::resume();
    let loaded = tokio::select! {
        loaded = address::wait(given) => loaded?,
        _ = interrupt.recv() => return Ok(End::Stopped),
        _ = power.recv() => return Ok(End::Stopped),
        _ = terminate.recv() => return Ok(End::Stopped),
    };
    let config = NodeConfig::of(loaded.settings.clone())?;
    if let Some(file) = &loaded.layers.file {
        address::contexts::update(&config, file);
    }
    let used = loaded.settings.bind.clone().zip(loaded.address);
    let https = config.https_certificate.clone();
    let reloader = Reloader::new(flags.clone(), loaded.settings, log, https);
    let ((stop, stopped), opened) = (stop::pair(), Notify::new());
    let life = node::run(config, lifeline, stopped, |gossip, handlers, keys| {
        tokio::spawn(reloader.serve(hang_up, gossip, handlers, keys));
        opened.notify_one();
    });
    let moved = async {
        // Restart for a new address only after the node has passed the check for a copied data
        // directory, because a restarted node runs a shorter version of that check.
        opened.notified().await;
        address::changed(flags, used).await;
    };
    tokio::pin!(life, moved);
    let mut end = None;
    loop {
        end = Some(tokio::select! {
            biased;
            _ = interrupt.recv() => stopped_by(StopSignal::Interrupt),
            _ = power.recv() => {
                crate::shutdown::record_signal();
                stopped_by(StopSignal::Terminate)
            }
            _ = terminate.recv() => match shoal_host::trial::is_active() {
                // The watcher ends a trial with SIGTERM, and then restarts the node.
                true => End::Stopped,
                false => stopped_by(StopSignal::Terminate),
            },
            result = &mut life => return result.map(|()| end.unwrap_or(End::Stopped)),
            () = &mut moved, if end.is_none() => End::Moved,
            () = upgrade::due(flags), if end.is_none() => End::Upgrading,
        });
        stop.stop();
    }
}

fn stopped_by(cause: StopSignal) -> End {
    crate::shutdown::record_cause(cause);
    End::Stopped
}

/// Exits the process as soon as standard input closes. Returns a duplicate of standard input for
/// the keeper.
fn hold_lifeline() -> Result<OwnedFd, Failure> {
    let failed = |error| {
        Failure::new(
            Exit::Failed,
            format!("cannot watch the lifeline: {error}"),
            "",
        )
    };
    let copy = std::io::stdin()
        .as_fd()
        .try_clone_to_owned()
        .map_err(failed)?;
    std::thread::Builder::new()
        .name("shoal-lifeline".to_owned())
        .spawn(|| {
            let mut input = std::io::stdin().lock();
            let mut ignored = [0_u8; 64];
            while !matches!(input.read(&mut ignored), Ok(0) | Err(_)) {}
            // The process that held the other end has exited, so a graceful shutdown is pointless.
            std::process::exit(1);
        })
        .map_err(failed)?;
    Ok(copy)
}
