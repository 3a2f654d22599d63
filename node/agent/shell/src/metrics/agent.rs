//! Derives the agent's metrics from its status.

use shoal_api::Room;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use tokio::sync::watch;

use crate::runtime;

/// Updates the metrics until the agent stops.
pub async fn show_agent(mut status: watch::Receiver<runtime::Status>) {
    let connected = gauge(&catalogue::AGENT_CONNECTED, &[]);
    let keeper = gauge(&catalogue::AGENT_KEEPER, &[]);
    let full = gauge(&catalogue::AGENT_DISK_FULL, &[]);
    let tasks = gauge(&catalogue::AGENT_TASKS, &["all"]);
    let running = gauge(&catalogue::AGENT_TASKS, &["running"]);
    let launched = counter(&catalogue::AGENT_LAUNCHED, &[]);
    let first = counter(&catalogue::AGENT_UPDATES, &["first"]);
    let again = counter(&catalogue::AGENT_UPDATES, &["again"]);
    let refused = counter(&catalogue::AGENT_REFUSED, &[]);
    let stale = counter(&catalogue::AGENT_STALE, &[]);
    let dials = counter(&catalogue::AGENT_DIALS, &[]);
    let strays = counter(&catalogue::AGENT_STRAYS, &[]);
    let restarted = counter(&catalogue::AGENT_RESTARTED, &[]);
    let expired = counter(&catalogue::SITE_LEASES_EXPIRED, &[]);
    let untrusted = gauge(&catalogue::AGENT_CLOCK_UNTRUSTED, &[]);
    for result in ["ok", "failed", "timeout"] {
        counter(&catalogue::POST_START_HOOKS, &[result]).increment(0);
        counter(&catalogue::TASK_HOOKS, &[result]).increment(0);
    }
    for event in ["reused", "collected", "carried", "returned"] {
        counter(&catalogue::AGENT_WRITABLE_LAYERS, &[event]).increment(0);
    }
    loop {
        let now = *status.borrow_and_update();
        connected.set(f64::from(u8::from(now.connected)));
        keeper.set(f64::from(u8::from(now.keeper)));
        full.set(f64::from(u8::from(now.room != Room::Free)));
        tasks.set(now.tasks as f64);
        running.set(now.running as f64);
        launched.absolute(now.counters.launched);
        first.absolute(now.counters.updates_sent - now.counters.updates_resent);
        again.absolute(now.counters.updates_resent);
        refused.absolute(now.counters.refused);
        stale.absolute(now.counters.stale);
        dials.absolute(now.counters.dials);
        strays.absolute(now.counters.strays);
        restarted.absolute(now.counters.restarted);
        expired.absolute(now.counters.leases_expired);
        untrusted.set(f64::from(u8::from(now.doubts_clock)));
        tokio::time::sleep(crate::limits::METRICS_PAUSE).await;
        if status.changed().await.is_err() {
            return;
        }
    }
}
