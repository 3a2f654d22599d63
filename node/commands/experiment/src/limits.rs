//! The limits of this crate.

use std::time::Duration;

/// Bytes in the file of an experiment. More: it is refused. Ours.
pub const FILE_BYTES: u64 = 1024 * 1024;
/// Steps in an experiment. More: it is refused. Ours.
pub const STEPS: usize = 1_000;
/// Probes of the steady state, and abort conditions, each. More: the experiment is refused. Ours.
pub const PROBES: usize = 32;
/// The default time between two samples of a probe. Ours.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// The default time limit of a sample. Longer: an HTTP or Prometheus probe fails, and the others try the next master. Ours.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The default time limit of a probe's command. Longer: the probe fails. Ours.
pub const PROBE_COMMAND: Duration = Duration::from_secs(10);
/// Bytes that an HTTP probe reads to look for `contains`. More: the probe fails. Ours.
pub const PROBE_BODY_BYTES: usize = 4 * 1024 * 1024;
/// The default of `max_lateness`. Ours.
pub const JOB_LATENESS: Duration = Duration::from_secs(30);
/// The time limit of a step's or a rollback's command. Longer: it is killed. Ours.
pub const STEP_COMMAND: Duration = Duration::from_secs(600);
/// How long an experiment waits for the steady state before its first step. Longer: it does not start. Ours.
pub const SETTLE: Duration = Duration::from_secs(30);
/// The default of `recover_within`. Ours.
pub const RECOVER_WITHIN: Duration = Duration::from_secs(120);
/// How long an experiment repeats a fault that exceeds the blast-radius limit, or whose targets are down or lag. Ours: what
/// the last fault killed counts for 3 seconds.
pub const REFUSAL_WAIT: Duration = Duration::from_secs(5);
/// How often an experiment checks that a fault is still active. Ours.
pub const FAULT_POLL: Duration = Duration::from_millis(250);
/// How long after its time limit a fault counts as ended if no master says so. Ours.
pub const FAULT_END: Duration = Duration::from_secs(3);
/// How long the CLI waits for the response to an injection. Ours: more than a master waits for its nodes.
pub const INJECT_RESPONSE: Duration = Duration::from_secs(40);
/// How long the CLI waits for a master's response to a halt. Ours: more than the master waits for its nodes.
pub const HALT_RESPONSE: Duration = Duration::from_secs(4);
/// Events in a report's timeline. More: later changes of probes are left out. Ours.
pub const TIMELINE_EVENTS: usize = 300;
/// Characters in a name or a message of a report. More: the rest is dropped. Ours.
pub const MESSAGE_CHARACTERS: usize = 300;
/// Published ports and routes that a built-in experiment sends requests to. More: those with a health check come first. Ours.
pub const ENTRANCES: usize = 4;
/// Agents that receive the requests for one published port or route. More: the first ones by the API's order. Ours.
pub const ENTRANCE_ADDRESSES: usize = 8;
/// Requests to one address before the fault. If all fail, the address is not measured. Ours.
pub const BASELINE_ATTEMPTS: usize = 3;
/// The time between two HTTP requests to a published port or route. TCP connections use [`INTERVAL`]. Ours.
pub const REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// Requests to one published port or route that wait for their result. More: the next one is delayed. Ours.
pub const OPEN_REQUESTS: usize = 32;
/// How long a silent TCP connection must stay open. Ours: an agent without an instance closes it sooner, or no sooner
/// than [`PROBE_TIMEOUT`].
pub const CONNECTION_HOLD: Duration = Duration::from_secs(1);
/// How long no request must fail before the timeline says so. Ours.
pub const CLIENTS_CALM: Duration = Duration::from_secs(3);
/// How long an experiment waits for one request to each address, after the time to recover. Ours.
pub const CLIENTS_ROUND: Duration = Duration::from_secs(10);
/// Latencies that are kept for one published port, route or URL. More: later ones are left out. Ours.
pub const LATENCIES: usize = 100_000;
/// Outages of an experiment that get a prediction. More: later ones get none. Ours.
pub const PREDICTIONS: usize = 16;
/// How long an experiment waits for a master's prediction. Longer: the fault starts without one. Ours.
pub const PREDICTION_RESPONSE: Duration = Duration::from_secs(10);
/// How long before the end of an outage the predicted services are watched. Ours.
pub const PREDICTION_WINDOW: Duration = Duration::from_secs(10);

const _: () = assert!(CONNECTION_HOLD.as_millis() < PROBE_TIMEOUT.as_millis());
const _: () =
    assert!(OPEN_REQUESTS as u128 * REQUEST_INTERVAL.as_millis() > PROBE_TIMEOUT.as_millis());
const _: () = assert!(
    ENTRANCE_ADDRESSES as u128 * INTERVAL.as_millis() + PROBE_TIMEOUT.as_millis()
        < CLIENTS_ROUND.as_millis()
);
