//! Calls providers, and caches their discovery documents and keys.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{Method, StatusCode};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use shoal_http::bounds::Bounds;
use shoal_http::client::{self, Client, Options, RequestBuilder, Url};
use shoal_http::query::encode;
use shoal_pki::ClusterKey;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::error::{SsoError, require};
use crate::id_token::{self, Expected, Identity, Key};
use crate::limits;
use crate::store::{Flow, Provider};

/// One master's clients, by the name of their provider.
#[derive(Debug, Default)]
pub struct ProviderClients(Mutex<BTreeMap<String, Arc<ProviderClient>>>);

impl ProviderClients {
    /// The client of a provider. A changed provider gets a new one, with an empty cache.
    pub(crate) fn get(&self, provider: Provider) -> Result<Arc<ProviderClient>, SsoError> {
        let mut all = lock(&self.0);
        if let Some(known) = all.get(&provider.name).filter(|it| it.provider == provider) {
            return Ok(Arc::clone(known));
        }
        let new = Arc::new(ProviderClient::new(provider)?);
        all.insert(new.provider.name.clone(), Arc::clone(&new));
        Ok(new)
    }

    /// Fetches the keys of these providers if they are due, and forgets other providers.
    pub async fn refresh(&self, providers: Vec<Provider>) {
        lock(&self.0).retain(|name, _| providers.iter().any(|it| it.name == *name));
        for provider in providers {
            if let Ok(client) = self.get(provider) {
                let _kept_for_status = client.metadata(limits::KEYS_FRESH).await;
            }
        }
    }

    /// Why a provider is unavailable, if it is.
    pub fn failure(&self, name: &str) -> Option<SsoError> {
        let client = Arc::clone(lock(&self.0).get(name)?);
        lock(&client.cache).failure.clone()
    }
}

/// Checks that a provider serves its discovery document and a usable key.
///
/// # Errors
/// It does not, or its issuer or its CA is malformed.
pub async fn probe(provider: &Provider) -> Result<(), SsoError> {
    let client = ProviderClient::new(provider.clone())?;
    let metadata = client.fetch().await?;
    match provider.settings.userinfo {
        true => client
            .endpoint(metadata.userinfo_endpoint.as_deref(), "UserInfo")
            .map(drop),
        false => Ok(()),
    }
}

/// Source: OpenID Connect Discovery 1.0, section 3. CI platforms have no endpoints.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    issuer: String,
    jwks_uri: Option<String>,
    pub(crate) authorization_endpoint: Option<String>,
    pub(crate) token_endpoint: Option<String>,
    pub(crate) device_authorization_endpoint: Option<String>,
    userinfo_endpoint: Option<String>,
    pub(crate) authorization_response_iss_parameter_supported: bool,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    #[serde(skip)]
    keys: Vec<Key>,
}

/// Where a request has the client secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecretIn {
    Header,
    Form,
}

impl Metadata {
    pub(crate) fn accepts(&self, place: SecretIn) -> bool {
        let method = match place {
            SecretIn::Header => "client_secret_basic",
            SecretIn::Form => "client_secret_post",
        };
        let methods = self.token_endpoint_auth_methods_supported.as_ref();
        methods.map_or(place == SecretIn::Header, |all| {
            all.iter().any(|it| it == method)
        })
    }

    /// Where the token endpoint gets the secret.
    pub(crate) fn secret_in(&self) -> SecretIn {
        match self.accepts(SecretIn::Header) {
            true => SecretIn::Header,
            false => SecretIn::Form,
        }
    }
}

#[derive(Debug, Default)]
struct Cache {
    fetched: Option<(Instant, Arc<Metadata>)>,
    attempted: Option<Instant>,
    failure: Option<SsoError>,
}

impl Cache {
    fn younger_than(&self, age: Duration, now: Instant) -> Option<Arc<Metadata>> {
        let (at, metadata) = self.fetched.as_ref()?;
        (now < *at + age).then(|| Arc::clone(metadata))
    }

    fn is_due(&self, age: Duration, now: Instant) -> bool {
        (self.failure.is_some() || self.younger_than(age, now).is_none())
            && self.attempted.is_none_or(|at| now >= at + limits::REFETCH)
    }

    fn record(&mut self, result: Result<Metadata, SsoError>, now: Instant) {
        self.attempted = Some(now);
        self.failure = result.as_ref().err().cloned();
        if let Ok(metadata) = result {
            self.fetched = Some((now, Arc::new(metadata)));
        }
    }
}

#[derive(Debug)]
pub(crate) struct ProviderClient {
    pub(crate) provider: Provider,
    http: Client,
    cache: Mutex<Cache>,
    fetching: Arc<tokio::sync::Mutex<()>>,
    slots: Semaphore,
}

impl ProviderClient {
    fn new(provider: Provider) -> Result<ProviderClient, SsoError> {
        let issuer = secure_url(&provider.settings.issuer);
        require(
            issuer.is_some_and(|it| it.query().is_none()),
            "an issuer is an https:// URL without credentials or a query",
        )?;
        let mut options = Options::default();
        if let Some(pem) = &provider.settings.ca {
            options.trust.certificates = CertificateDer::pem_slice_iter(pem.as_bytes())
                .map_while(Result::ok)
                .collect();
            require(
                !options.trust.certificates.is_empty() && !pem.contains("PRIVATE KEY"),
                "the issuer's CA must consist of PEM certificates",
            )?;
        }
        Ok(ProviderClient {
            provider,
            http: Client::new(options).map_err(unavailable)?,
            cache: Mutex::default(),
            fetching: Arc::default(),
            slots: Semaphore::new(limits::REQUESTS_PER_PROVIDER),
        })
    }

    fn slot(&self) -> Result<SemaphorePermit<'_>, SsoError> {
        self.slots
            .try_acquire()
            .map_err(|_| SsoError::Busy("sign-ins are waiting for the provider"))
    }

    /// The metadata, fetched again if it has this age.
    pub(crate) async fn metadata(
        self: &Arc<Self>,
        age: Duration,
    ) -> Result<Arc<Metadata>, SsoError> {
        if self.is_due(age) {
            let _slot = self.slot()?;
            let turn = Arc::clone(&self.fetching).lock_owned().await;
            let client = Arc::clone(self);
            // In a task, so that a caller that disconnects can neither cancel a fetch nor cause another.
            let task = tokio::spawn(async move {
                if client.is_due(age) {
                    let result = client.fetch().await;
                    client.record(result);
                }
                drop(turn);
            });
            task.await.map_err(unavailable)?;
        }
        let cache = lock(&self.cache);
        let usable = cache.younger_than(limits::KEYS_STALE, Instant::now());
        usable.ok_or_else(|| {
            cache
                .failure
                .clone()
                .unwrap_or_else(|| unavailable("its keys are outdated"))
        })
    }

    fn is_due(&self, age: Duration) -> bool {
        lock(&self.cache).is_due(age, Instant::now())
    }

    fn record(&self, result: Result<Metadata, SsoError>) {
        let mut cache = lock(&self.cache);
        if let (Err(error), None) = (&result, &cache.failure) {
            tracing::warn!(provider = self.provider.name, %error, "cannot fetch the keys for single sign-on");
        }
        cache.record(result, Instant::now());
    }

    /// Verifies an ID token, with newer keys if the cached ones do not match.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        token: &str,
        expected: Expected<'_>,
    ) -> Result<Identity, SsoError> {
        let cached = self.metadata(limits::KEYS_FRESH).await?;
        match id_token::verify(token, &cached.keys, &self.provider, expected) {
            Err(error) if error == id_token::UNKNOWN_KEY => {}
            decided => return decided,
        }
        let newer = self.metadata(Duration::ZERO).await?;
        id_token::verify(token, &newer.keys, &self.provider, expected)
    }

    async fn fetch(&self) -> Result<Metadata, SsoError> {
        let issuer = &self.provider.settings.issuer;
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let mut metadata: Metadata = self
            .get(self.endpoint(Some(url.as_str()), "discovery")?)
            .await?;
        if metadata.issuer != *issuer {
            let named: String = metadata.issuer.escape_debug().take(200).collect();
            return Err(unavailable(format!(
                "it names its issuer {named}, not {issuer}"
            )));
        }
        let set: Value = self
            .get(self.endpoint(metadata.jwks_uri.as_deref(), "keys")?)
            .await?;
        let keys = set["keys"].as_array().into_iter().flatten();
        metadata.keys = keys.filter_map(Key::parse).take(limits::KEYS).collect();
        if metadata.keys.is_empty() {
            // The provider has withdrawn the cached keys.
            lock(&self.cache).fetched = None;
            return Err(unavailable("it publishes no supported signing key"));
        }
        Ok(metadata)
    }

    /// Checks a URL that the provider has sent. Only an issuer on loopback may name one without TLS.
    pub(crate) fn endpoint(&self, url: Option<&str>, purpose: &str) -> Result<Url, SsoError> {
        let is_local = self.provider.settings.issuer.starts_with("http://");
        url.and_then(secure_url)
            .filter(|it| is_local || it.scheme() == "https")
            .ok_or_else(|| unavailable(format!("it has no HTTPS endpoint for {purpose}")))
    }

    async fn get<T: DeserializeOwned>(&self, url: Url) -> Result<T, SsoError> {
        let (status, body) = self
            .send(self.http.request(Method::GET, url.clone()))
            .await?;
        parse(&url, status, &body)
    }

    /// The claims of the person for whom an access token was issued.
    pub(crate) async fn userinfo(
        &self,
        metadata: &Metadata,
        access_token: &str,
    ) -> Result<Map<String, Value>, SsoError> {
        let _slot = self.slot()?;
        let url = self.endpoint(metadata.userinfo_endpoint.as_deref(), "UserInfo")?;
        let request = self.http.request(Method::GET, url.clone());
        let (status, body) = self.send(request.bearer_auth(access_token)).await?;
        parse(&url, status, &body)
    }

    /// Posts a form as Shoal's client. Source: RFC 6749, sections 2.3.1 and 5.2.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        (flow, place): (Flow, SecretIn),
        key: &ClusterKey,
        url: Url,
        fields: &[(&str, &str)],
    ) -> Result<T, SsoError> {
        let _slot = self.slot()?;
        let id = encode(self.provider.client_id(flow));
        let mut request = self.http.request(Method::POST, url.clone());
        let mut form = vec![format!("client_id={id}")];
        form.extend(
            fields
                .iter()
                .map(|(name, value)| format!("{name}={}", encode(value))),
        );
        let secret = self.provider.secret(flow, key)?;
        if let Some(secret) = &secret {
            match place {
                SecretIn::Header => {
                    request = request.basic_auth(id, Some(encode(secret)));
                    // An authenticated client does not repeat its id. Device flows often require it nonetheless.
                    if flow == Flow::Code {
                        form.remove(0);
                    }
                }
                SecretIn::Form => form.push(format!("client_secret={}", encode(secret))),
            }
        }
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let sent = self.send(request.body(form.join("&"))).await;
        let (status, body) =
            sent.inspect_err(|error| lock(&self.cache).failure = Some(error.clone()))?;
        let document: Value = serde_json::from_slice(&body).unwrap_or_default();
        match document["error"]
            .as_str()
            .filter(|_| !status.is_server_error())
        {
            Some(code) => Err(refusal(
                code,
                document["error_description"].as_str(),
                secret.as_deref(),
            )),
            None => parse(&url, status, &body),
        }
    }

    async fn send(&self, request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), SsoError> {
        let request = request
            .header(ACCEPT, "application/json")
            .timeout(limits::PROVIDER_REQUEST);
        let response = self.http.send(request).await.map_err(unavailable)?;
        let status = response.status();
        let body = client::body(response, limits::RESPONSE_BYTES)
            .await
            .map_err(unavailable)?;
        Bounds::DOCUMENT.check(&body).map_err(unavailable)?;
        Ok((status, body))
    }
}

/// A provider's description may quote the request, and anybody can start a sign-in.
fn refusal(code: &str, description: Option<&str>, secret: Option<&str>) -> SsoError {
    let explanation = description.map(|text| {
        let spellings = secret
            .into_iter()
            .flat_map(|it| [it.to_owned(), encode(it)]);
        let spellings = spellings.filter(|it| !it.is_empty());
        let text = spellings.fold(text.to_owned(), |text, it| text.replace(&it, "[redacted]"));
        format!(
            " ({:.1$})",
            text.replace(char::is_control, " "),
            limits::DESCRIPTION_CHARS
        )
    });
    SsoError::Refused {
        code: code.escape_debug().take(64).collect(),
        explanation: explanation.unwrap_or_default(),
    }
}

/// The error does not quote the body, which can hold tokens.
fn parse<T: DeserializeOwned>(url: &Url, status: StatusCode, body: &[u8]) -> Result<T, SsoError> {
    if !status.is_success() {
        return Err(unavailable(format!("{url} answers {status}")));
    }
    serde_json::from_slice(body)
        .map_err(|_| unavailable(format!("{url} does not answer as OpenID Connect requires")))
}

/// Parses an HTTPS or loopback URL without credentials or a fragment.
pub(crate) fn secure_url(text: &str) -> Option<Url> {
    let url = client::url(text).ok()?;
    let host = url.host_str()?.trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
    let is_plain =
        url.username().is_empty() && url.password().is_none() && url.fragment().is_none();
    (is_plain && (is_local || url.scheme() == "https")).then_some(url)
}

fn unavailable(why: impl ToString) -> SsoError {
    SsoError::Unavailable(why.to_string())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{KEYS_FRESH, KEYS_STALE, REFETCH};

    #[test]
    fn fetches_are_spaced_and_keys_outlast_a_short_outage() {
        let (mut cache, start) = (Cache::default(), Instant::now());
        cache.record(Ok(Metadata::default()), start);
        assert!(!cache.is_due(Duration::ZERO, start + REFETCH / 2));
        assert!(cache.is_due(Duration::ZERO, start + REFETCH));
        assert!(!cache.is_due(KEYS_FRESH, start + REFETCH));
        let later = start + KEYS_FRESH;
        cache.record(Err(unavailable("down")), later);
        assert!(!cache.is_due(KEYS_FRESH, later) && cache.is_due(KEYS_FRESH, later + REFETCH));
        assert!(cache.younger_than(KEYS_STALE, later).is_some());
        assert!(cache.younger_than(KEYS_STALE, start + KEYS_STALE).is_none());
    }

    #[test]
    fn a_refusal_keeps_its_description_without_the_secret() {
        let error = refusal("invalid_client", Some("a/b has\nexpired"), Some("a/b"));
        assert!(
            error
                .to_string()
                .ends_with("invalid_client ([redacted] has expired)")
        );
    }

    #[test]
    fn only_loopback_needs_no_tls() {
        assert!(
            secure_url("https://id.test/a").is_some() && secure_url("http://[::1]:1").is_some()
        );
        for url in [
            "http://id.test",
            "http://localhost.test",
            "https://a:b@id.test",
            "javascript:1",
        ] {
            assert_eq!(secure_url(url), None);
        }
    }
}
