//! The routes and documents of single sign-on, under `/shoal/v1/sso`.
//!
//! Masters call the provider, so clients need neither its CA nor the client secret. Any master continues a flow that
//! another has started. Every flow ends in an API token.
//!
//! The sign-in routes need no token. They answer 400 for an invalid or expired flow, 401 for an ID token that is not
//! valid or a refusal by the provider, 403 if no rule matches, 404 for an unknown provider, 429 under load, and 502
//! if the provider is unavailable.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_document::warning::Warning;
use shoal_http::query::encode;

use crate::tokens::CreatedToken;

/// `POST` takes a [`CodeStart`] and returns a [`CodeFlow`].
pub const CODE_START_PATH: &str = "/shoal/v1/sso/code/start";
/// `POST` takes a [`CodeFinish`] and returns a [`CreatedToken`].
pub const CODE_FINISH_PATH: &str = "/shoal/v1/sso/code/finish";
/// `POST` takes a [`DeviceStart`] and returns a [`DeviceFlow`].
pub const DEVICE_START_PATH: &str = "/shoal/v1/sso/device/start";
/// `POST` takes a [`DevicePoll`] and returns a [`DeviceProgress`].
pub const DEVICE_POLL_PATH: &str = "/shoal/v1/sso/device/poll";
/// `POST` takes an [`Exchange`] and returns a [`CreatedToken`].
pub const EXCHANGE_PATH: &str = "/shoal/v1/sso/exchange";
/// `POST` revokes the caller's token if it came from single sign-on, and returns [`SignedOut`].
pub const SIGN_OUT_PATH: &str = "/shoal/v1/sso/sign-out";
/// `GET` returns the [`SsoSettings`] to an administrator.
pub const SETTINGS_PATH: &str = "/shoal/v1/sso";

/// `POST` with the verb `set` takes a [`ProviderChange`]. Both `set` and `remove` return [`SsoChanged`].
/// The verb `test` takes a [`RuleTest`] and returns a [`RuleTestResult`].
pub fn provider_path(name: &str, verb: &str) -> String {
    format!("{SETTINGS_PATH}/providers/{}/{verb}", encode(name))
}

/// `POST` with the verb `set` takes an [`SsoRule`]. Both `set` and `remove` return [`SsoChanged`].
pub fn rule_path(name: &str, verb: &str) -> String {
    format!("{SETTINGS_PATH}/rules/{}/{verb}", encode(name))
}

/// How people can sign in.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SignInOptions {
    /// The names of the providers that have a client id.
    pub providers: Vec<String>,
}

/// Starts the authorization code flow with PKCE.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CodeStart {
    /// Optional if only one provider has a client id.
    pub provider: Option<String>,
    /// The rule to use. By default, the matching rule with the strongest role.
    pub rule: Option<String>,
    /// Where the provider sends the browser: a registered HTTPS or loopback URL without a fragment.
    pub redirect_uri: String,
}

/// A started code flow. It is valid for ten minutes.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CodeFlow {
    /// The provider's page to open.
    pub url: String,
    /// The `state` parameter with which the browser returns.
    pub state: String,
    /// The encrypted nonce and PKCE verifier. The client keeps it, and never puts it in a URL.
    pub flow: String,
}

/// Completes the code flow.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CodeFinish {
    /// From the start of the flow.
    pub flow: String,
    /// The `code` parameter of the redirect.
    pub code: String,
    /// The `state` parameter of the redirect.
    pub state: String,
    /// The `iss` parameter of the redirect. Required if the provider sent one (RFC 9207).
    pub iss: Option<String>,
}

/// Starts the device flow (RFC 8628).
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeviceStart {
    /// Optional if only one provider has a client id.
    pub provider: Option<String>,
    /// The rule to use. By default, the matching rule with the strongest role.
    pub rule: Option<String>,
}

/// A started device flow.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeviceFlow {
    /// The provider's page on which to enter the code.
    pub verification_uri: String,
    /// That page with the code filled in.
    pub verification_uri_complete: Option<String>,
    /// The code to show.
    pub user_code: String,
    /// The time between polls.
    pub interval_seconds: u64,
    /// How long the flow is valid.
    pub expires_in_seconds: u64,
    /// The encrypted device code.
    pub flow: String,
}

/// Asks whether a device flow is complete.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DevicePoll {
    /// From the start of the flow.
    pub flow: String,
}

/// The state of a device flow.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DeviceProgress {
    /// Null until the person has signed in.
    pub token: Option<CreatedToken>,
    /// Whether the client must add 5 seconds to its interval.
    pub slow_down: bool,
}

/// Exchanges the ID token of a pipeline. Its issuer selects the provider.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    /// The JWT that the CI platform issued.
    pub id_token: String,
    /// The rule to use. By default, the matching rule with the strongest role.
    pub rule: Option<String>,
}

/// The result of signing out.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SignedOut {
    /// False for a token of `shoal token create`, which stays valid.
    pub revoked: bool,
    /// The side effects of the revocation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// An OpenID Connect provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SsoProvider {
    /// An HTTPS or loopback URL, exactly as in the `iss` claim.
    pub issuer: String,
    /// Shoal's client id. Without one, the provider serves only pipelines.
    pub client_id: Option<String>,
    /// PEM certificates to trust besides the machine's.
    pub ca: Option<String>,
    /// The scopes to request besides `openid`. By default, `email` and `profile`.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// The claim that names a person. By default, a verified `email`, or else `sub`.
    pub name_claim: Option<String>,
    /// The client for the device flow of `shoal login`. By default, `client_id` with its secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cli_client_id: Option<String>,
    /// Scopes to request besides `scopes` or their default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added_scopes: Vec<String>,
    /// Whether the claims that an ID token lacks are read from the UserInfo endpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub userinfo: bool,
    /// Whether `email` counts without `email_verified`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_unverified_email: bool,
    /// Whether `email` is compared, and names a person, in lower case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_email_case: bool,
}

impl SsoProvider {
    /// The ids of Shoal's clients.
    pub fn clients(&self) -> impl Iterator<Item = &String> {
        self.client_id.iter().chain(&self.cli_client_id)
    }

    /// Whether it has a setting that release 0.4 lacks.
    pub fn has_options(&self) -> bool {
        self.cli_client_id.is_some()
            || !self.added_scopes.is_empty()
            || self.userinfo
            || self.trust_unverified_email
            || self.ignore_email_case
    }
}

/// Tests a provider's rules against claims, without a sign-in.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleTest {
    /// The claims of an ID token, as the audit log has them.
    pub claims: serde_json::Map<String, serde_json::Value>,
    /// Whether they are those of a pipeline.
    #[serde(default)]
    pub pipeline: bool,
}

/// The result of a [`RuleTest`].
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RuleTestResult {
    /// The name that the tokens would have.
    pub name: String,
    /// The rule that would give access.
    pub rule: Option<String>,
    /// By the name of each rule for such claims, the first condition that fails. Null if the rule matches.
    pub failures: BTreeMap<String, Option<String>>,
}

/// Creates or replaces a provider.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderChange {
    /// Its settings.
    pub provider: SsoProvider,
    /// Stored encrypted, and never returned. A public client has none.
    pub client_secret: Option<String>,
    /// The same for `cli_client_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cli_client_secret: Option<String>,
}

/// Maps claims to permissions. In `subject` and `claims`, `*` matches any characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SsoRule {
    /// The provider's name.
    pub provider: String,
    /// The `aud` claim. A rule with an audience is for pipelines, and one without is for people.
    pub audience: Option<String>,
    /// The `sub` claim. Required for pipelines.
    pub subject: Option<String>,
    /// Claims that must all match. A list matches if one of its items does.
    pub claims: BTreeMap<String, String>,
    /// `admin`, `deployer`, `operator`, `viewer` or `metrics`.
    pub role: String,
    /// The path that its tokens are limited to.
    pub prefix: Option<String>,
    /// Whether its tokens may run privileged tasks.
    pub allow_root: bool,
    /// Whether its tokens may run tasks as root in confined containers.
    pub allow_container_root: bool,
    /// Whether its tokens may inject and halt faults.
    pub allow_chaos: bool,
    /// Whether its tokens may open sessions on hosts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_host: bool,
    /// The first and the last port that its tokens may publish.
    pub publish_ports: Option<[u16; 2]>,
    /// The lifetime of its tokens, at most 24 hours. By default, 8 hours for people and 1 hour for pipelines.
    pub ttl_seconds: Option<u64>,
}

/// All providers and rules.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SsoSettings {
    /// By name.
    pub providers: BTreeMap<String, SsoProvider>,
    /// By name.
    pub rules: BTreeMap<String, SsoRule>,
}

/// The result of a change to a provider or a rule.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SsoChanged {
    /// How many tokens the change revoked.
    pub revoked_tokens: usize,
    /// The side effects of the change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

macro_rules! debug_without_secrets {
    ($($name:ident),+) => {$(
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )+};
}

debug_without_secrets!(
    CodeFlow,
    CodeFinish,
    DeviceFlow,
    DevicePoll,
    Exchange,
    ProviderChange
);
