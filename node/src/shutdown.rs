//! Distinguishes a stop of the node, which leaves tasks running, from a shutdown of the machine, which stops them.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;
use shoal_config::serf::StopSignal;
use shoal_host::stop::Stop;
use tokio::signal::unix::{SignalKind, signal};

use crate::systemd;

static IS_SIGNALLED: AtomicBool = AtomicBool::new(false);
static CAUSE: OnceLock<StopSignal> = OnceLock::new();

/// Records the signal that stops the node. The first one counts.
pub fn record_cause(cause: StopSignal) {
    CAUSE.get_or_init(|| cause);
}

/// The signal that stops the node, if any.
pub fn cause() -> Option<StopSignal> {
    CAUSE.get().copied()
}

/// Records SIGPWR. A listener that stops the node calls this first, because [`wait`] can see the stop before the signal.
pub fn record_signal() {
    IS_SIGNALLED.store(true, Ordering::Release);
}

/// Waits until the node must stop. If the machine shuts down, it also waits for the agent's `stop_tasks`.
pub async fn wait(stop: &mut Stop, stop_tasks: Option<impl Future<Output = ()>>) {
    let power = async {
        signal(SignalKind::from_raw(Signal::POWER.as_raw()))
            .ok()?
            .recv()
            .await
    };
    let is_signalled = tokio::select! {
        biased;
        Some(()) = power => {
            record_cause(StopSignal::Terminate);
            true
        }
        () = stop.wanted() => IS_SIGNALLED.load(Ordering::Acquire),
    };
    let Some(stop_tasks) = stop_tasks else { return };
    let finish = async {
        if is_signalled || systemd::is_system_stopping().await {
            tracing::info!("the machine is shutting down; stopping all tasks");
            stop_tasks.await;
        }
    };
    tokio::select! {
        () = finish => {}
        never = systemd::extend_stop() => match never {},
    }
}
