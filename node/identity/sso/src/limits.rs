//! The limits of single sign-on.

use std::time::Duration;

/// Providers. More are refused.
pub const PROVIDERS: usize = 16;
/// Rules. More are refused.
pub const RULES: usize = 256;
/// The body of a request.
pub const REQUEST_BYTES: usize = 64 * 1024;
/// The JSON values in the header of an ID token, which is parsed before it is verified.
pub const HEADER_VALUES: usize = 32;
/// The name of a person or a pipeline. A longer one is cut, and gets a hash.
pub const NAME_BYTES: usize = 160;
/// The characters of a provider's `error_description`. The rest is omitted.
pub const DESCRIPTION_CHARS: usize = 400;
/// The claims in the audit entry of a refused sign-in, as JSON. The largest values are omitted first.
pub const AUDITED_CLAIMS_BYTES: usize = 2048;

/// Unexpired tokens. Further sign-ins are refused. Other API tokens have a limit of their own.
pub const TOKENS: usize = 2000;
/// The same for one rule, so that it cannot lock out the others.
pub const TOKENS_PER_RULE: usize = 500;
/// The tokens of one person or pipeline. The oldest is revoked.
pub const TOKENS_PER_NAME: usize = 64;
/// The default lifetime of a person's token.
pub const PERSON_LIFETIME: Duration = Duration::from_secs(8 * 3600);
/// The default lifetime of a pipeline's token.
pub const PIPELINE_LIFETIME: Duration = Duration::from_secs(3600);
/// The longest lifetime that a rule can set.
pub const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// The time to complete a sign-in.
pub const FLOW_LIFETIME: Duration = Duration::from_secs(600);
/// The tolerated difference between the clocks of a provider and a master.
pub const CLOCK_LEEWAY: Duration = Duration::from_secs(60);

/// The time for one request to a provider.
pub const PROVIDER_REQUEST: Duration = Duration::from_secs(10);
/// A provider's response.
pub const RESPONSE_BYTES: usize = 256 * 1024;
/// The signing keys of a provider. The rest is ignored.
pub const KEYS: usize = 64;
/// The age at which keys are fetched again. Each master notices an outage or a withdrawn key by then.
pub const KEYS_FRESH: Duration = Duration::from_secs(40);
/// The age up to which keys are used while the provider is unavailable.
pub const KEYS_STALE: Duration = Duration::from_secs(3600);
/// The shortest time between two fetches of a provider's keys.
pub const REFETCH: Duration = Duration::from_secs(10);

/// Concurrent sign-in requests for one provider on one master. More are refused.
pub const REQUESTS_PER_PROVIDER: usize = 64;
/// The sign-in requests that an address may send at once. More are refused.
pub const BURST: u32 = 60;
/// The time in which an address regains one request.
pub const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// Addresses with a budget of their own. Further ones share one.
pub const ADDRESSES: usize = 1024;

const _: () = assert!(TOKENS_PER_NAME < TOKENS_PER_RULE && TOKENS_PER_RULE < TOKENS);
