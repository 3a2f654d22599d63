//! The node's side of a systemd unit: readiness, the watchdog and the stop timeout. Source: sd_notify(3).
//!
//! Outside a unit, none of this has an effect.

use std::convert::Infallible;
use std::process::Stdio;
use std::sync::Arc;

use sd_notify::NotifyState;
use shoal_serve_core::state::Api;

use crate::limits;

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

/// Reports what the node waits for. The unit counts as started, so that the wait does not delay the boot.
pub fn waiting(status: &str) {
    let status = status.replace('\n', " ");
    notify(&[
        NotifyState::Ready,
        NotifyState::Status(&status),
        NotifyState::Watchdog,
    ]);
}

/// Reports readiness, then feeds the watchdog while the loops of the agent and the master respond. Neither needs a
/// quorum, because a restart would not bring one back.
pub async fn supervise(api: Arc<Api>) {
    notify(&[NotifyState::Ready, NotifyState::Status("running")]);
    let Some(timeout) = sd_notify::watchdog_enabled() else {
        return;
    };
    loop {
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(timeout / 4).await;
        if let Some(agent) = api.agent.get() {
            agent.view().await;
        }
        if let Some(master) = api.master.get() {
            master.ping().await;
        }
    }
}

/// Extends the unit's stop timeout for as long as it is polled.
pub async fn extend_stop() -> Infallible {
    let micros = u32::try_from(limits::STOP_EXTENSION.as_micros()).unwrap_or(u32::MAX);
    loop {
        notify(&[NotifyState::ExtendTimeoutUsec(micros)]);
        tokio::time::sleep(limits::STOP_EXTENSION / 6).await;
    }
}

/// Whether systemd stops the whole machine, and not only this unit.
pub async fn is_system_stopping() -> bool {
    if std::env::var_os("INVOCATION_ID").is_none() {
        return false;
    }
    let mut query = tokio::process::Command::new("systemctl");
    query.arg("is-system-running").env_remove("NOTIFY_SOCKET");
    let output = query.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(limits::SYSTEM_STATE, output).await;
    match output.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(output) => output.stdout.trim_ascii() == b"stopping",
        Err(error) => {
            tracing::warn!(%error, "cannot run `systemctl is-system-running`; tasks keep running");
            false
        }
    }
}
