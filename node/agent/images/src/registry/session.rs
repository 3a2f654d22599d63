//! The requests of one pull to one registry: the choice of HTTPS or HTTP, redirects and authentication.
//!
//! Credentials go only to the registry and to its token server.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use http::header::{ACCEPT, AUTHORIZATION, RANGE, WWW_AUTHENTICATE};
use http::{Method, StatusCode};
use shoal_agent::image::Challenge;
use shoal_http::client::{self, Client, ErrorKind, Options, Response, Trust, Url};

use super::endpoint::{Endpoint, Repository};
use super::login::Login;
use super::{certificates, token};
use crate::limits;
use crate::retry::Failure;
use crate::sources::Sources;

/// What one pull has learned about a registry.
pub struct Session<'a> {
    /// The repository that requests refer to.
    pub repository: &'a Repository,
    endpoint: &'a Endpoint,
    sources: &'a Sources,
    client: Client,
    login: Login,
    uses_tls: Cell<bool>,
    has_answered: Cell<bool>,
    /// The value of `Authorization`, by origin.
    authorizations: RefCell<BTreeMap<String, String>>,
}

impl<'a> Session<'a> {
    /// Sends no request yet.
    ///
    /// # Errors
    /// The registry's certificate files are invalid.
    pub fn new(
        endpoint: &'a Endpoint,
        login: Login,
        sources: &'a Sources,
    ) -> Result<Session<'a>, String> {
        let trust = Trust {
            skip_verification: sources.is_insecure(&endpoint.host),
            ..certificates::read(&sources.certificates, &endpoint.host)?
        };
        let options = Options {
            trust,
            read_timeout: limits::STALL,
            ..Options::default()
        };
        Ok(Session {
            repository: &endpoint.repositories[0],
            endpoint,
            sources,
            client: Client::new(options).map_err(|error| error.to_string())?,
            login,
            uses_tls: Cell::new(endpoint.uses_tls),
            has_answered: Cell::new(false),
            authorizations: RefCell::default(),
        })
    }

    /// Requests a path of the repository or a range of it, authenticates and follows redirects.
    ///
    /// # Errors
    /// There is no final response.
    pub async fn get(
        &self,
        path: &str,
        accept: &str,
        range: Option<&str>,
    ) -> Result<Response, Failure> {
        let mut response = self.send_first(path, accept, range).await?;
        let own = response.url().clone();
        let (mut challenged, mut redirects) = (None, 0);
        loop {
            let mut url = response.url().clone();
            if response.status() == StatusCode::UNAUTHORIZED && challenged != Some(url.origin()) {
                let is_own = url.host() == own.host() && url.port() == own.port();
                let is_own = is_own && (url.scheme() == "https" || own.scheme() == "http");
                let anonymous = Login::default();
                self.authenticate(&response, if is_own { &self.login } else { &anonymous })
                    .await?;
                challenged = Some(url.origin());
            } else if let Some(next) = client::location(&response)? {
                redirects += 1;
                if redirects > limits::REDIRECTS {
                    return Err(format!(
                        "the registry redirects more than {} times",
                        limits::REDIRECTS
                    )
                    .into());
                }
                self.check_target(&next)?;
                url = next;
            } else {
                return Ok(response);
            }
            response = self.send(url, accept, range).await?;
        }
    }

    /// Sends a request to the registry itself. An insecure registry falls back to HTTP before its first response.
    async fn send_first(
        &self,
        path: &str,
        accept: &str,
        range: Option<&str>,
    ) -> Result<Response, Failure> {
        let (host, repository) = (&self.endpoint.host, self.repository);
        let send = || async {
            let scheme = if self.uses_tls.get() { "https" } else { "http" };
            let url = format!(
                "{scheme}://{host}{}/{}/{path}",
                repository.root, repository.name
            );
            self.send(client::url(&url)?, accept, range).await
        };
        let mut sent = send().await;
        let may_fall_back =
            self.uses_tls.get() && !self.has_answered.get() && self.sources.is_insecure(host);
        if may_fall_back && sent.as_ref().is_err_and(|error| !error.may_be_received()) {
            self.uses_tls.set(false);
            sent = match (sent, send().await) {
                // An HTTPS server answers plain HTTP with 400, which would hide the real error.
                (Err(error), Ok(response)) if response.status() == StatusCode::BAD_REQUEST => {
                    Err(error)
                }
                (_, second) => second,
            };
        }
        match sent {
            Ok(response) => {
                self.has_answered.set(true);
                Ok(response)
            }
            Err(error) if self.has_answered.get() || error.kind == ErrorKind::Broken => {
                Err(error.into())
            }
            Err(error) => Err(Failure::Unreachable(self.with_hint(&error))),
        }
    }

    fn with_hint(&self, error: &client::Error) -> String {
        let host = &self.endpoint.host;
        if error.kind == ErrorKind::Certificate {
            let file = self.sources.certificates.join(host).join("ca.crt");
            format!(
                "{error}; to trust a certificate for this registry only, save it as {}",
                file.display()
            )
        } else if error.kind == ErrorKind::Handshake && !self.sources.is_insecure(host) {
            format!("{error}; for plain HTTP, add {host} to `insecure_registries`")
        } else {
            error.to_string()
        }
    }

    async fn send(
        &self,
        url: Url,
        accept: &str,
        range: Option<&str>,
    ) -> Result<Response, client::Error> {
        let origin = url.origin().ascii_serialization();
        let mut request = self.client.request(Method::GET, url).header(ACCEPT, accept);
        if let Some(value) = self.authorizations.borrow().get(&origin) {
            request = request.header(AUTHORIZATION, value);
        }
        if let Some(range) = range {
            request = request.header(RANGE, range);
        }
        self.client.send(request).await
    }

    /// Refuses plain HTTP for a blob store or a token server, unless it or the registry is insecure.
    fn check_target(&self, url: &Url) -> Result<(), String> {
        let port = url
            .port()
            .map(|port| format!(":{port}"))
            .unwrap_or_default();
        let host = format!("{}{port}", url.host_str().unwrap_or_default());
        let is_insecure = |host| self.sources.is_insecure(host);
        match url.scheme() == "https" || is_insecure(&host) || is_insecure(&self.endpoint.host) {
            true => Ok(()),
            false => Err(format!(
                "the registry refers to {host} without TLS; to allow that, add it to `insecure_registries`"
            )),
        }
    }

    /// Answers the challenge of a 401 response, for later requests to its origin.
    async fn authenticate(&self, response: &Response, login: &Login) -> Result<(), Failure> {
        let headers = response.headers().get_all(WWW_AUTHENTICATE).iter();
        let challenges = headers.filter_map(|header| Challenge::parse(header.to_str().ok()?));
        let challenge = challenges.min_by_key(|challenge| *challenge == Challenge::Basic);
        let value = match (challenge, &login.registry_token, &login.basic) {
            (Some(Challenge::Bearer { .. }), Some(token), _) => format!("Bearer {token}"),
            (Some(Challenge::Bearer { realm, parameters }), None, _) => {
                let realm = client::url(&realm)
                    .map_err(|error| format!("the registry's token server is invalid: {error}"))?;
                self.check_target(&realm)?;
                let request = token::Request::new(realm, parameters, &self.repository.name);
                let response = request.send(&self.client, login).await?;
                if response.status() != StatusCode::OK {
                    return Err(self.failure(&response));
                }
                format!("Bearer {}", token::read(response).await?)
            }
            (Some(Challenge::Basic), _, Some(basic)) => format!("Basic {basic}"),
            (Some(Challenge::Basic), _, None) | (None, _, _) => return Err(self.failure(response)),
        };
        let origin = response.url().origin().ascii_serialization();
        self.authorizations.borrow_mut().insert(origin, value);
        Ok(())
    }

    /// Explains a response with an unexpected status. Its body is not shown, because it may repeat credentials.
    pub fn failure(&self, response: &Response) -> Failure {
        let (status, name) = (response.status(), &self.repository.name);
        let server = response.url().host_str().unwrap_or_default();
        let message = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN if self.login.is_anonymous() => {
                format!(
                    "repository '{name}' does not exist or requires credentials ({status}); add them to `docker_config` or `pullConfig`"
                )
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                format!(
                    "repository '{name}' does not exist, or the credentials were rejected ({status})"
                )
            }
            StatusCode::TOO_MANY_REQUESTS => {
                format!(
                    "{server} limits the rate of pulls ({status}); log in, or add a mirror to `docker_registry`"
                )
            }
            _ => format!("{server} responded with {status}"),
        };
        Failure::of_response(response, message)
    }
}
