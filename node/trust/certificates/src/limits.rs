//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

const DAY: u64 = 86_400;

/// Host names for which the cluster stores a certificate. More: those of the newest services get none.
pub const HOSTS: usize = 4096;
/// Bytes in a certificate chain, and in any response of an ACME server. More: the certificate is rejected.
pub const CHAIN_BYTES: usize = 32 * 1024;
/// Characters in a stored error. More: cut off.
pub const ERROR_CHARS: usize = 500;
/// Certificates that the private CA issues in one transaction. The rest follow in the next one.
pub const ISSUED_AT_ONCE: usize = 64;
/// The lifetime of a certificate from the private CA. A site can be dark for at least a third of it.
pub const PRIVATE_LIFETIME: Duration = Duration::from_secs(365 * DAY);
/// How far such a certificate is backdated, for clients whose clocks are behind.
pub const PRIVATE_BACKDATING: Duration = Duration::from_secs(DAY);
/// A certificate with more time left is never reported as expiring.
pub const EXPIRING: Duration = Duration::from_secs(30 * DAY);
/// How long the leader polls an ACME order for each of its two results. Longer: the attempt fails.
pub const ACME_POLL: Duration = Duration::from_secs(90);
/// How long one attempt may take in total. Longer: it fails.
pub const ACME_ATTEMPT: Duration = Duration::from_secs(240);
/// The pause after a first failure. It quadruples, so a host fails at most four times in an hour.
pub const ACME_BACKOFF_MIN: Duration = Duration::from_secs(60);
/// The longest such pause.
pub const ACME_BACKOFF_MAX: Duration = Duration::from_secs(DAY / 2);
/// The pause after a 429 response without `Retry-After`.
pub const ACME_RATE_LIMITED: Duration = Duration::from_secs(3600);
/// The longest `Retry-After`. A stored time that is further ahead comes from a wrong clock, and is ignored.
pub const ACME_RETRY_AFTER: Duration = Duration::from_secs(8 * DAY);
/// The least time between two certificates for one host, or a third of their lifetime. It bounds a wrong clock's orders.
pub const ACME_SPACING: Duration = Duration::from_secs(2 * DAY);
/// How long the leader waits until the agents answer a challenge. Longer: it requests the validation anyway.
pub const CHALLENGE_WAIT: Duration = Duration::from_secs(5);
/// The agents that it asks. More: not asked.
pub const CHALLENGE_AGENTS: usize = 32;
/// The shortest time between two readings of the ledger, or two requests for a challenge.
pub const PAUSE: Duration = Duration::from_millis(100);
/// The longest time between two readings of the ledger while the ingress is in use.
pub const TICK: Duration = Duration::from_secs(1);
/// Bytes that one agent receives. More: logged, and the agent keeps what it has.
pub const SETUP_BYTES: usize = 16 * 1024 * 1024;

const _: () = assert!(SETUP_BYTES < shoal_peer::limits::PEER_FRAME_BYTES);
