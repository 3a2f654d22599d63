//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

/// Bytes in the name of a pid. More: the message is refused. Ours: libmesos uses 46.
pub const NAME_BYTES: usize = 128;
/// Scheduler drivers on one master. More: the subscription is dropped, and the driver repeats it. Ours.
pub const SCHEDULERS: usize = 1024;
/// Executor drivers on one agent. More: the executor is shut down. Ours.
pub const EXECUTORS: usize = 1024;
/// CRAM-MD5 exchanges in progress. More: the request is dropped, and the driver repeats it. Ours.
pub const EXCHANGES: usize = 256;
/// CRAM-MD5 exchanges in progress from one address. More: as for [`EXCHANGES`].
pub const EXCHANGES_PER_ADDRESS: usize = 32;
/// How long a CRAM-MD5 exchange may take. Longer: it is forgotten. Source: Mesos, `authentication_v0_timeout`.
pub const EXCHANGE: Duration = Duration::from_secs(15);
/// Drivers that have authenticated and not subscribed. More: the driver is asked to authenticate again. Ours.
pub const PROOFS: usize = 256;
/// How long an authentication is valid after the driver's last attempt to subscribe. Ours: a driver waits for up to a
/// minute between attempts.
pub const PROOF: Duration = Duration::from_secs(5 * 60);
/// Refusals that are being delivered to drivers without a session. More: the driver is not notified. Ours.
pub const REFUSALS: usize = 64;

/// Messages queued for one driver. Full: further events wait in the queue of its v1 stream.
pub const QUEUED_MESSAGES: usize = 16;
/// How long connecting to a driver may take. Longer: the driver is disconnected.
pub const CONNECT: Duration = Duration::from_secs(10);
/// How long writing one message to a driver may take. Longer: the driver is disconnected.
pub const WRITE: Duration = Duration::from_secs(20);
/// How long a connection to a driver is idle before TCP keepalive probes start. The protocol has no heartbeats.
pub const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long a session outlives its connection, so that the driver's last messages are applied.
pub const LINGER: Duration = Duration::from_millis(500);
/// How often [`LINGER`] is extended while a scheduler's messages keep arriving. More: the rest are dropped.
pub const LINGER_ROUNDS: usize = 20;

/// The least time between two requests to renumber this master in ZooKeeper. Each makes its drivers subscribe again.
pub const RENUMBER_PAUSE: Duration = Duration::from_secs(5);
/// The pause before an executor's registration is repeated while its agent recovers.
pub const RECOVERY_PAUSE: Duration = Duration::from_millis(100);
/// How often it is repeated. More: the registration is dropped.
pub const RECOVERY_ATTEMPTS: usize = 200;
/// How long an executor may take to answer a request to reconnect. Longer: its pid is forgotten.
pub const RECONNECT: Duration = Duration::from_secs(30);
/// Bytes in the file that holds an executor's pid. More: the file is removed.
pub const RECORD_BYTES: u64 = 4096;

/// Scheduler drivers on one gateway. More: the driver receives an error. Ours.
pub const GATEWAY_SCHEDULERS: usize = 64;
/// Calls of one driver that wait in the gateway. Full: further calls wait in the driver.
pub const GATEWAY_CALLS: usize = 256;
/// Chunks of a response that wait for an HTTP scheduler. Full: the gateway stops reading from the master.
pub const GATEWAY_CHUNKS: usize = 16;
/// Tasks of one framework that the gateway reconciles by id. More: a launch that was lost with a master is not reported.
pub const GATEWAY_TASKS: usize = 100_000;
/// Tasks in one RECONCILE of the gateway. More: it sends several.
pub const GATEWAY_RECONCILE: usize = 1000;
/// How long the gateway waits for the answer to a call. Longer: it subscribes at the next master.
pub const GATEWAY_CALL: Duration = Duration::from_secs(15);
/// The pause before the gateway subscribes again. It doubles up to [`GATEWAY_LONGEST_PAUSE`].
pub const GATEWAY_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause between two attempts to subscribe.
pub const GATEWAY_LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// How long a running framework waits for a rejected token to be replaced. Longer: its driver receives an error.
pub const GATEWAY_TOKEN_GRACE: Duration = Duration::from_secs(60);
/// How often the gateway asks for the current masters and CAs.
pub const GATEWAY_REFRESH: Duration = Duration::from_secs(60);
/// How often the kernel's socket tables are searched for a connection. One read can miss a row while others change.
pub const OWNER_LOOKUPS: usize = 3;

const _: () = assert!(EXCHANGES_PER_ADDRESS < EXCHANGES);
