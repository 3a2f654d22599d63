//! The code flow, the device flow and the exchange for pipelines.
//!
//! Masters store nothing about a started flow. The client holds its state, encrypted with the cluster key, and the
//! provider redeems each code only once.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use shoal_ledger::records::Records;
use shoal_pki::ClusterKey;
use shoal_pki::token::{random, sha256};
use shoal_v1::sso::{
    CodeFinish, CodeFlow, CodeStart, DeviceFlow, DevicePoll, DeviceStart, Exchange, SsoProvider,
};

use crate::error::{SsoError, require};
use crate::id_token::{self, Expected, Identity};
use crate::limits::{FLOW_LIFETIME, KEYS_FRESH};
use crate::provider::{ProviderClient, ProviderClients, SecretIn, secure_url};
use crate::store::{self, Flow};

const CODE: &str = "sso code flow";
const DEVICE: &str = "sso device flow";

/// What one sign-in request works with. Each step can fail with an [`SsoError`].
#[derive(Debug)]
pub struct Flows<'a> {
    /// This master's clients.
    pub clients: &'a ProviderClients,
    /// The current records.
    pub records: &'a Records,
    /// Encrypts client secrets and the state of flows.
    pub key: &'a ClusterKey,
    /// Seconds since 1970.
    pub now: i64,
}

/// The end of a flow: an identity, and the rule that it asked for.
pub type Verified = (Identity, Option<String>);

#[derive(Default, Serialize, Deserialize)]
struct Started {
    provider: String,
    issuer: String,
    at: i64,
    rule: Option<String>,
    /// The PKCE verifier, or the device code.
    secret: String,
    state: String,
    /// A device flow has no nonce, and keeps its PKCE verifier here if it has one.
    nonce: String,
    redirect_uri: String,
}

#[derive(Deserialize)]
struct DeviceAuthorization {
    device_code: String,
    user_code: String,
    verification_uri: Option<String>,
    /// Google's name for it.
    verification_url: Option<String>,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: Option<String>,
}

impl Flows<'_> {
    /// Builds the authorization request. Source: RFC 7636.
    pub async fn start_code(&self, request: CodeStart) -> Result<CodeFlow, SsoError> {
        require(
            secure_url(&request.redirect_uri).is_some(),
            "the redirect URI must be an HTTPS or loopback URL without a fragment",
        )?;
        let client = self.client(request.provider.as_deref())?;
        let metadata = client.metadata(KEYS_FRESH).await?;
        let started = Started {
            secret: fresh(),
            state: fresh(),
            nonce: fresh(),
            redirect_uri: request.redirect_uri,
            ..self.begin(&client, request.rule)
        };
        let settings = &client.provider.settings;
        let challenge = challenge(&started.secret);
        let mut url =
            client.endpoint(metadata.authorization_endpoint.as_deref(), "the code flow")?;
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", client.provider.client_id(Flow::Code))
            .append_pair("scope", &scope(settings))
            .append_pair("redirect_uri", &started.redirect_uri)
            .append_pair("state", &started.state)
            .append_pair("nonce", &started.nonce)
            .append_pair("code_challenge", &challenge)
            .append_pair("code_challenge_method", "S256");
        Ok(CodeFlow {
            url: url.into(),
            flow: self.seal(CODE, &started),
            state: started.state,
        })
    }

    /// Redeems the code with which the browser has returned.
    pub async fn finish_code(&self, request: CodeFinish) -> Result<Verified, SsoError> {
        let (started, client) = self.resume(CODE, &request.flow)?;
        require(
            request.state == started.state,
            "the state belongs to another sign-in",
        )?;
        let metadata = client.metadata(KEYS_FRESH).await?;
        let names_issuer =
            request.iss.is_some() || metadata.authorization_response_iss_parameter_supported;
        require(
            !names_issuer || request.iss.as_ref() == Some(&started.issuer),
            "the redirect does not name the provider's issuer in `iss`",
        )?;
        let form = [
            ("grant_type", "authorization_code"),
            ("code", request.code.as_str()),
            ("redirect_uri", started.redirect_uri.as_str()),
            ("code_verifier", started.secret.as_str()),
        ];
        let identity = self
            .redeem(&client, &form, Some(started.nonce.as_str()))
            .await?;
        Ok((identity, started.rule))
    }

    /// Asks the provider for a user code. Source: RFC 8628.
    pub async fn start_device(&self, request: DeviceStart) -> Result<DeviceFlow, SsoError> {
        let client = self.client(request.provider.as_deref())?;
        let (device, verifier) = self.authorize_device(&client).await?;
        let started = Started {
            secret: device.device_code,
            nonce: verifier.unwrap_or_default(),
            ..self.begin(&client, request.rule)
        };
        let page = |url: Option<String>| {
            client
                .endpoint(url.as_deref(), "user codes")
                .map(String::from)
        };
        Ok(DeviceFlow {
            verification_uri: page(device.verification_uri.or(device.verification_url))?,
            verification_uri_complete: page(device.verification_uri_complete).ok(),
            user_code: device.user_code.escape_debug().to_string(),
            interval_seconds: device.interval.unwrap_or(5).clamp(1, 60),
            expires_in_seconds: device.expires_in.min(FLOW_LIFETIME.as_secs()),
            flow: self.seal(DEVICE, &started),
        })
    }

    /// Also returns the PKCE verifier, if the provider needs one.
    ///
    /// Dex reads the secret of this request only from the form, and reports nothing if it is missing. Keycloak can
    /// require PKCE, which RFC 8628 does not define. A provider's metadata shows neither, so its refusals decide.
    async fn authorize_device(
        &self,
        client: &Arc<ProviderClient>,
    ) -> Result<(DeviceAuthorization, Option<String>), SsoError> {
        let metadata = client.metadata(KEYS_FRESH).await?;
        let endpoint = metadata.device_authorization_endpoint.as_deref();
        let url = client.endpoint(endpoint, "the device flow; use `shoal login --flow code`")?;
        let (scope, verifier) = (scope(&client.provider.settings), fresh());
        let challenge = challenge(&verifier);
        let form = [
            ("scope", &*scope),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        let mut place = if metadata.accepts(SecretIn::Form) {
            SecretIn::Form
        } else {
            metadata.secret_in()
        };
        let mut uses_pkce = false;
        loop {
            let fields = if uses_pkce { &form[..] } else { &form[..1] };
            match client
                .post((Flow::Device, place), self.key, url.clone(), fields)
                .await
            {
                Err(error) if error.is_refusal("invalid_request") && !uses_pkce => uses_pkce = true,
                Err(SsoError::Refused { .. } | SsoError::Unavailable(_))
                    if place != metadata.secret_in() =>
                {
                    (place, uses_pkce) = (metadata.secret_in(), false);
                }
                result => return Ok((result?, uses_pkce.then_some(verifier))),
            }
        }
    }

    /// Redeems the device code. Until the person agrees, the provider refuses with `authorization_pending` or `slow_down`.
    pub async fn poll_device(&self, request: DevicePoll) -> Result<Verified, SsoError> {
        let (started, client) = self.resume(DEVICE, &request.flow)?;
        let mut form = vec![
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", started.secret.as_str()),
        ];
        if !started.nonce.is_empty() {
            form.push(("code_verifier", started.nonce.as_str()));
        }
        let identity = self.redeem(&client, &form, None).await?;
        Ok((identity, started.rule))
    }

    /// Verifies the ID token of a pipeline.
    pub async fn exchange(&self, request: Exchange) -> Result<Verified, SsoError> {
        let token = request.id_token.trim();
        let issuer = id_token::claimed_issuer(token)?;
        let provider = store::providers(self.records)
            .into_iter()
            .find(|it| it.settings.issuer == issuer);
        let provider = provider.ok_or(id_token::WRONG_ISSUER)?;
        let audiences: Vec<String> = store::rules(self.records)
            .into_values()
            .filter(|it| it.provider == provider.name)
            .filter_map(|it| it.audience)
            .collect();
        let client = self.clients.get(provider)?;
        let identity = client.verify(token, Expected::Pipeline(&audiences)).await?;
        Ok((identity, request.rule))
    }

    async fn redeem(
        &self,
        client: &Arc<ProviderClient>,
        form: &[(&str, &str)],
        nonce: Option<&str>,
    ) -> Result<Identity, SsoError> {
        let metadata = client.metadata(KEYS_FRESH).await?;
        let url = client.endpoint(metadata.token_endpoint.as_deref(), "tokens")?;
        let flow = nonce.map_or(Flow::Device, |_| Flow::Code);
        let tokens: Tokens = client
            .post((flow, metadata.secret_in()), self.key, url, form)
            .await?;
        let mut identity = client
            .verify(&tokens.id_token, Expected::Person { nonce })
            .await?;
        if client.provider.settings.userinfo {
            let token = tokens.access_token.unwrap_or_default();
            identity.complete(client.userinfo(&metadata, &token).await?)?;
        }
        Ok(identity)
    }

    /// The client of the named provider for people, or of the only one.
    fn client(&self, name: Option<&str>) -> Result<Arc<ProviderClient>, SsoError> {
        let mut all = store::providers(self.records);
        all.retain(|it| it.settings.client_id.is_some() && name.is_none_or(|name| it.name == name));
        let names: Vec<&str> = all.iter().map(|it| it.name.as_str()).collect();
        require(
            names.len() < 2,
            &format!("choose one of the providers {}", names.join(", ")),
        )?;
        self.clients
            .get(all.pop().ok_or(SsoError::Unknown("provider"))?)
    }

    fn begin(&self, client: &ProviderClient, rule: Option<String>) -> Started {
        Started {
            provider: client.provider.name.clone(),
            issuer: client.provider.settings.issuer.clone(),
            at: self.now,
            rule,
            ..Started::default()
        }
    }

    fn seal(&self, context: &str, started: &Started) -> String {
        let json = serde_json::to_vec(started).expect("a flow is plain data");
        URL_SAFE_NO_PAD.encode(self.key.seal(context, &json))
    }

    fn open(&self, context: &str, flow: &str) -> Option<Started> {
        let json = self
            .key
            .open(context, &URL_SAFE_NO_PAD.decode(flow).ok()?)
            .ok()?;
        let started: Started = serde_json::from_slice(&json).ok()?;
        (started.at.abs_diff(self.now) <= FLOW_LIFETIME.as_secs()).then_some(started)
    }

    fn resume(
        &self,
        context: &str,
        flow: &str,
    ) -> Result<(Started, Arc<ProviderClient>), SsoError> {
        const ENDED: &str = "the sign-in is invalid or has expired; start again";
        let started = self
            .open(context, flow)
            .ok_or_else(|| SsoError::Invalid(ENDED.to_owned()))?;
        let client = self.client(Some(started.provider.as_str()))?;
        require(client.provider.settings.issuer == started.issuer, ENDED)?;
        Ok((started, client))
    }
}

fn scope(settings: &SsoProvider) -> String {
    let base = match settings.scopes.is_empty() {
        true => "openid email profile".to_owned(),
        false => format!("openid {}", settings.scopes.join(" ")),
    };
    settings
        .added_scopes
        .iter()
        .fold(base, |all, it| all + " " + it)
}

fn fresh() -> String {
    URL_SAFE_NO_PAD.encode(random::<32>())
}

fn challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(sha256(verifier.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_is_bound_to_its_cluster_its_kind_and_its_time() {
        let (clients, records) = (&ProviderClients::default(), &Records::default());
        let (key, foreign) = (ClusterKey::generate(), ClusterKey::generate());
        let master = |key, now| Flows {
            clients,
            records,
            key,
            now,
        };
        let flow = master(&key, 0).seal(CODE, &Started::default());
        assert!(master(&key, 600).open(CODE, &flow).is_some());
        assert!(master(&key, 601).open(CODE, &flow).is_none());
        assert!(master(&key, 0).open(DEVICE, &flow).is_none());
        assert!(master(&foreign, 0).open(CODE, &flow).is_none());
    }
}
