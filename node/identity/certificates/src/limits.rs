//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

pub use shoal_feed::limits::TABLE_BYTES;

const DAY: u64 = 86_400;

/// Bytes in a certificate chain, and in any response of an ACME server. More: the certificate is rejected.
pub const CHAIN_BYTES: usize = 32 * 1024;
/// The lifetime of a certificate from the private CA. A site can be dark for at least a third of it.
pub const PRIVATE_LIFETIME: Duration = Duration::from_secs(365 * DAY);
/// How far such a certificate is backdated, for clients whose clocks are behind.
pub const PRIVATE_BACKDATING: Duration = Duration::from_secs(DAY);
/// How long the leader polls an ACME order for each of its two results. Longer: the attempt fails.
pub const ACME_POLL: Duration = Duration::from_secs(90);
/// How long one attempt may take in total. Longer: it fails.
pub const ACME_ATTEMPT: Duration = Duration::from_secs(240);
/// The pause after a 429 response without `Retry-After`.
pub const ACME_RATE_LIMITED: Duration = Duration::from_secs(3600);
/// How long the leader waits until the agents answer a challenge. Longer: it requests the validation anyway.
pub const CHALLENGE_WAIT: Duration = Duration::from_secs(5);
/// The agents that it asks. More: not asked.
pub const CHALLENGE_AGENTS: usize = 32;
/// The shortest time between two readings of the ledger, or two requests for a challenge.
pub const PAUSE: Duration = Duration::from_millis(100);
/// The longest time between two readings of the ledger while the ingress is in use.
pub const TICK: Duration = Duration::from_secs(1);
/// How long a name server or the `dns_hook` may take to change a record. Longer: the attempt fails.
pub const DNS_UPDATE: Duration = Duration::from_secs(60);
/// The default pause between the change of a record and its validation, in milliseconds.
pub const DNS_WAIT_MS: u64 = 30_000;
/// The longest such pause, during which no other order advances. Longer: the issuer is refused.
pub const DNS_WAIT_MAX_MS: u64 = 600_000;
/// How long resolvers may cache the TXT record of a challenge.
pub const CHALLENGE_TTL_SECONDS: u16 = 10;
/// How far the clocks of the leader and a name server may differ. Further: the server refuses the update.
pub const TSIG_FUDGE_SECONDS: u16 = 300;
/// Bytes of the password files of one site, or of all services outside sites. More: the newest routes answer 503.
pub const PASSWORD_BYTES: usize = 2 * 1024 * 1024;
/// How long a request for renewal information may take. Longer: it is repeated after [`INQUIRY_RETRY`].
pub const INQUIRY: Duration = Duration::from_secs(10);
/// The pause after such a request has failed, or if its response has no `Retry-After`.
pub const INQUIRY_RETRY: Duration = Duration::from_secs(6 * 3600);
/// The CNAME records from `_acme-challenge` to the TXT record. More: the attempt fails.
pub const CNAME_CHAIN: usize = 8;
