//! The options of one route, applied to its requests and responses.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION, ORIGIN};
use http::request::Parts;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
};
use hyper::body::Body as _;
use ipnet::IpNet;

use crate::access::{Entry, Log};
use crate::backend::Backend;
use crate::basic_auth::{Passing, Users};
use crate::client_address::{ClientAddress, range};
use crate::config::{Options, Redirect};
use crate::forward_auth::{Answer, Approver, Cookies};
use crate::headers::{self, Edits, settable};
use crate::paths::decode;
use crate::refusal::Refusal;
use crate::rewrite::{FORWARDED_PREFIX, INVALID_PATH, Regexes, Rewrites, moved};
use crate::sticky::{Affinity, Sticky};
use crate::traffic::Traffic;
use crate::upload::Upload;

/// What a request keeps of its route. It holds no instance, so a slow request keeps no removed one alive.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    pub service: String,
    pub host: String,
    pub path: String,
    /// Whether requests go to the route's authentication service.
    pub is_approver: bool,
    /// The headers that authentication sets on any route of the service.
    pub identity_headers: Vec<HeaderName>,
    pub is_grpc: bool,
    pub max_body_bytes: u64,
    pub response_timeout: Duration,
    pub traffic: Arc<Traffic>,
    pub log: Option<Arc<Log>>,
    pub sticky: Option<Sticky>,
    /// `None` if the options cannot be applied. The route then refuses all requests.
    pub policy: Option<Policy>,
}

/// The options that can be invalid.
#[derive(Debug)]
pub(crate) struct Policy {
    allow: Vec<IpNet>,
    users: Option<Arc<Users>>,
    passing: Passing,
    approver: Option<Box<Approver>>,
    exempt_preflight: bool,
    before_auth: Rewrites,
    after_auth: Rewrites,
    redirect: Option<Redirect>,
    strip_prefix: bool,
    redirect_to_slash: bool,
    response_headers: Edits,
}

impl Policy {
    /// `users` are those of the password file that the options name, if that is valid.
    pub fn new(
        options: &Options,
        rules: &Rules,
        users: Option<Arc<Users>>,
        regexes: &Regexes,
    ) -> Result<Policy, String> {
        if let (Some(name), None) = (&options.basic_auth, &users) {
            return Err(format!(
                "secret `{name}` is missing, or is not the output of `htpasswd`"
            ));
        }
        let allow: Option<Vec<_>> = options.allow.iter().map(|it| range(it)).collect();
        let user_header = options.user_header.as_deref();
        let user_header = user_header.map(|it| settable(it).ok_or("`user_header` is invalid"));
        let approver = match &options.forward_auth {
            Some(config) => Some(Box::new(
                Approver::new(config).ok_or("`forward_auth` is invalid")?,
            )),
            None => None,
        };
        Ok(Policy {
            allow: allow.ok_or("`allow` has an invalid address")?,
            users,
            passing: Passing {
                keep_authorization: options.keep_authorization,
                user_header: user_header.transpose()?,
            },
            approver,
            exempt_preflight: options.exempt_preflight,
            before_auth: Rewrites::new(&options.before_auth, regexes)
                .ok_or("`before_auth` is invalid")?,
            after_auth: Rewrites::new(&options.after_auth, regexes)
                .ok_or("`after_auth` is invalid")?,
            redirect: options.redirect.clone(),
            strip_prefix: options.strip_prefix && !rules.path.is_empty(),
            redirect_to_slash: options.redirect_to_slash,
            response_headers: Edits::new(&options.response_headers)
                .ok_or("a response header is invalid")?,
        })
    }
}

impl Rules {
    /// The rules of a request to this route's authentication service.
    pub fn of_approver(&self) -> Rules {
        Rules {
            service: self.service.clone(),
            host: self.host.clone(),
            path: self.path.clone(),
            is_approver: true,
            response_timeout: crate::limits::FORWARD_AUTH,
            ..Rules::default()
        }
    }

    /// Begins the request's line in the access log.
    pub fn entry(&self, address: IpAddr, head: &Parts, version: Version) -> Option<Entry> {
        Some(Entry::new(self.log.as_ref()?, address, head, version))
    }

    /// Checks a request and prepares it for an instance. Returns a response if no instance may receive it.
    /// `send` reaches the authentication service.
    pub async fn admit<F: Future<Output = Answer>>(
        &self,
        send: impl FnOnce(Request<Upload>) -> F,
        client: ClientAddress,
        head: &mut Parts,
        body: &mut Upload,
        cookies: &mut Cookies,
    ) -> Result<Option<Response<Bytes>>, Refusal> {
        let policy = self.policy.as_ref().ok_or(Refusal::Misconfigured)?;
        match &policy.allow[..] {
            [] => {}
            _ if !client.is_known => return Err(Refusal::UnknownClient),
            all if all.iter().any(|it| it.contains(&client.ip)) => {}
            _ => return Err(Refusal::Forbidden),
        }
        if policy.users.is_some() || policy.approver.is_some() || !self.identity_headers.is_empty()
        {
            remove_identity(&mut head.headers, &self.identity_headers);
            // Trailers could name a user too.
            body.omit_trailers();
            head.headers.remove(http::header::TRAILER);
        }
        let url = policy.approver.as_ref().and_then(|_| headers::url(head));
        let is_exempt = policy.exempt_preflight && is_preflight(head) && body.is_end_stream();
        if let Some(response) = policy.before_auth.apply(head)? {
            return Ok(Some(response));
        }
        if is_exempt {
            // An exempt request skips authentication, but the instance may assume that the ingress
            // has verified its credentials.
            head.headers.remove(AUTHORIZATION);
        } else if let Some(users) = &policy.users
            && let Some(challenge) =
                Box::pin(users.check(&policy.passing, &mut head.headers)).await?
        {
            return Ok(Some(challenge));
        } else if let Some(approver) = &policy.approver
            && let origin = (client.ip, url.ok_or(INVALID_PATH)?)
            && let Some(denial) = Box::pin(approver.check(send, origin, head, cookies)).await?
        {
            return Ok(Some(denial));
        }
        if let Some(config) = &policy.redirect {
            let response = redirect(config, &self.path, &head.uri);
            return response.map(Some).ok_or(INVALID_PATH);
        }
        if policy.strip_prefix {
            let rest = rest(&self.path, &head.uri).ok_or(INVALID_PATH)?;
            if policy.redirect_to_slash && !rest.starts_with('/') {
                let location = format!("{}/{rest}", self.path);
                let response = moved(StatusCode::PERMANENT_REDIRECT, location);
                return response.map(Some).ok_or(INVALID_PATH);
            }
            let target = format!("/{}", rest.strip_prefix('/').unwrap_or(rest));
            head.uri = Uri::try_from(target).map_err(|_| INVALID_PATH)?;
            let prefix = HeaderValue::from_str(&self.path).map_err(|_| INVALID_PATH)?;
            head.headers.insert(&FORWARDED_PREFIX, prefix);
        }
        policy.after_auth.apply(head)
    }

    /// What selects the request's instance, if the route is sticky.
    pub fn affinity(&self, address: IpAddr, headers: &HeaderMap) -> Option<Affinity> {
        Some(self.sticky.as_ref()?.affinity(address, headers))
    }

    /// Binds the client to the instance that has responded.
    pub fn stick(&self, affinity: Option<Affinity>, backend: &Backend, headers: &mut HeaderMap) {
        if let Some((sticky, affinity)) = self.sticky.as_ref().zip(affinity) {
            sticky.set_cookie(affinity, &backend.address, headers);
        }
    }

    /// Sets the route's headers in a response.
    pub fn finish(&self, headers: &mut HeaderMap) {
        if let Some(policy) = &self.policy {
            policy.response_headers.apply(headers);
        }
    }
}

/// Source: the Fetch standard, "CORS-preflight request".
fn is_preflight(head: &Parts) -> bool {
    head.method == Method::OPTIONS
        && head.headers.contains_key(ORIGIN)
        && head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// Removes the `named` headers, and those in which common authentication proxies state the user or the original
/// request. CGI and PHP read `_` and `.` like `-`.
fn remove_identity(headers: &mut HeaderMap, named: &[HeaderName]) {
    const PREFIXES: [&str; 12] = [
        "remote-",
        "x-auth-request-",
        "x-authentik-",
        "x-forwarded-access-token",
        "x-forwarded-email",
        "x-forwarded-groups",
        "x-forwarded-preferred-username",
        "x-forwarded-user",
        "x-original-",
        "x-remote-",
        "x-rewrite-url",
        "x-webauth-",
    ];
    let fold = |name: &HeaderName| {
        name.as_str()
            .replace(|it: char| !it.is_ascii_alphanumeric(), "-")
    };
    let named: Vec<_> = named.iter().map(fold).collect();
    let is_identity = |name: &&HeaderName| {
        let name = fold(name);
        // The authentication service needs the credentials. Its approval replaces them.
        let is_credential = name == "authorization" || name == "cookie";
        !is_credential && (named.contains(&name) || PREFIXES.iter().any(|it| name.starts_with(it)))
    };
    let removed: Vec<_> = headers.keys().filter(is_identity).cloned().collect();
    for name in removed {
        headers.remove(name);
    }
}

/// The path after a route's prefix and the query, as the client spelled them. `None` if a slash of the prefix is escaped.
fn rest<'a>(prefix: &str, uri: &'a Uri) -> Option<&'a str> {
    let target = uri.path_and_query()?.as_str();
    let mut rest = target;
    for _ in prefix.matches('/') {
        rest = rest.trim_start_matches('/');
        rest = &rest[rest.find(['/', '?']).unwrap_or(rest.len())..];
    }
    (decode(&target[..target.len() - rest.len()]) == prefix.as_bytes()).then_some(rest)
}

fn redirect(config: &Redirect, prefix: &str, uri: &Uri) -> Option<Response<Bytes>> {
    // Browsers read a location that starts with two slashes as another host.
    let rest = rest(prefix, uri)?.trim_start_matches(['/', '\\']);
    let location = match rest.is_empty() || rest.starts_with('?') {
        true => format!("{}{rest}", config.to),
        false => format!("{}/{rest}", config.to.trim_end_matches('/')),
    };
    let status = match config.status {
        301..=308 => StatusCode::from_u16(config.status as u16).ok()?,
        _ => StatusCode::PERMANENT_REDIRECT,
    };
    moved(status, location)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_the_rest_of_the_path_but_takes_no_host_from_it() {
        for (to, target, location) in [
            (
                "https://b.test",
                "/old/a%20b?c",
                Some("https://b.test/a%20b?c"),
            ),
            ("/new", "//%6fld?c=/", Some("/new?c=/")),
            ("/", "/old//b.test", Some("/b.test")),
            ("/", "/old%2fa", None),
        ] {
            let config = Redirect {
                to: to.to_owned(),
                status: 0,
            };
            let response = redirect(&config, "/old", &Uri::from_static(target));
            let found = response
                .as_ref()
                .map(|it| it.headers()["location"].to_str().unwrap());
            assert_eq!(found, location);
        }
    }

    #[test]
    fn identity_headers_are_removed_in_every_spelling() {
        let mut headers = HeaderMap::new();
        for name in ["x-team", "x_team", "x.team", "remote_user", "accept"] {
            headers.append(name, HeaderValue::from_static("a"));
        }
        remove_identity(&mut headers, &[HeaderName::from_static("x-team")]);
        assert_eq!(
            Vec::from_iter(headers.keys().map(HeaderName::as_str)),
            ["accept"]
        );
    }
}
