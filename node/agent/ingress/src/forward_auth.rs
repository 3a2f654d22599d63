//! Forward authentication: another service approves each request by its headers.

use std::net::IpAddr;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_LENGTH, HOST, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri, Version};
use http_body_util::BodyExt;
use tokio::time::timeout;

use crate::backend::Lease;
use crate::config::ForwardAuth;
use crate::headers::settable;
use crate::refusal::Refusal;
use crate::upload::Upload;
use crate::{headers, limits};

/// The response of an authentication service, with its connection.
pub(crate) type Answer = Result<(Response<hyper::body::Incoming>, Lease), Refusal>;

/// The authentication service of one route.
#[derive(Debug)]
pub(crate) struct Approver {
    uri: Uri,
    headers: Vec<HeaderName>,
}

impl Approver {
    pub fn new(config: &ForwardAuth) -> Option<Approver> {
        Some(Approver {
            uri: format!("/{}", config.path.trim_start_matches('/'))
                .parse()
                .ok()?,
            headers: (config.headers.iter().map(|it| settable(it))).collect::<Option<_>>()?,
        })
    }

    /// Adds the identity headers to an approved request. Otherwise returns the service's denial or redirect. `url` is
    /// the page to which a person returns after signing in.
    pub async fn check<F: Future<Output = Answer>>(
        &self,
        send: impl FnOnce(Request<Upload>) -> F,
        (address, url): (IpAddr, String),
        head: &mut Parts,
        cookies: &mut Cookies,
    ) -> Result<Option<Response<Bytes>>, Refusal> {
        let request = self
            .request(address, url, head)
            .ok_or(Refusal::Malformed("the path is invalid"))?;
        let response = timeout(limits::FORWARD_AUTH, Self::read(send(request))).await;
        let response = response.ok().flatten().ok_or(Refusal::NoApprover)?;
        match response.status().as_u16() {
            200..300 => {}
            300..500 => return Ok(Some(response)),
            _ => return Err(Refusal::NoApprover),
        }
        cookies.0 = Vec::from_iter(response.headers().get_all(SET_COOKIE).iter().cloned());
        for name in &self.headers {
            head.headers.remove(name);
            for value in response.headers().get_all(name) {
                head.headers.append(name, value.clone());
            }
        }
        Ok(None)
    }

    fn request(&self, address: IpAddr, url: String, head: &Parts) -> Option<Request<Upload>> {
        let mut request = Request::new(Upload::default());
        *request.uri_mut() = self.uri.clone();
        let copy = request.headers_mut();
        copy.clone_from(&head.headers);
        headers::remove_hop_by_hop(copy, |name| {
            matches!(name, "expect" | "trailer") || name.contains(['_', '.'])
        });
        copy.remove(CONTENT_LENGTH);
        // These headers are always overwritten: the authentication service decides by them, and
        // even a trusted proxy may pass on a client's values.
        copy.insert("x-forwarded-host", head.headers.get(HOST)?.clone());
        for (name, value) in [
            ("x-forwarded-method", head.method.to_string()),
            ("x-forwarded-uri", head.uri.to_string()),
            ("x-forwarded-for", address.to_string()),
            ("x-real-ip", address.to_string()),
            // oauth2-proxy ignores `X-Forwarded-Host` while it equals `Host`.
            ("x-auth-request-redirect", url),
        ] {
            copy.insert(name, HeaderValue::try_from(value).ok()?);
        }
        Some(request)
    }

    async fn read(answer: impl Future<Output = Answer>) -> Option<Response<Bytes>> {
        let (response, _lease) = answer.await.ok()?;
        let ((mut head, mut body), mut bytes) = (response.into_parts(), Vec::new());
        while let Some(frame) = body.frame().await {
            bytes.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
            if bytes.len() > limits::FORWARD_AUTH_BYTES {
                return None;
            }
        }
        headers::remove_hop_by_hop(&mut head.headers, |_| false);
        head.version = Version::HTTP_11;
        Some(Response::from_parts(head, Bytes::from(bytes)))
    }
}

/// The cookies that an approval sets, for example to renew a session.
#[derive(Debug, Default)]
pub(crate) struct Cookies(Vec<HeaderValue>);

impl Cookies {
    /// Moves them into a response. The instance's cookies come last, so that a sign-out overrides a renewal.
    pub fn relay(&mut self, headers: &mut HeaderMap) {
        if self.0.is_empty() {
            return;
        }
        self.0.extend(headers.get_all(SET_COOKIE).iter().cloned());
        headers.remove(SET_COOKIE);
        for cookie in self.0.drain(..) {
            headers.append(SET_COOKIE, cookie);
        }
        // A shared cache must not give the session to other clients.
        headers.append(CACHE_CONTROL, HeaderValue::from_static("private"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approvals_cookies_come_first_and_make_the_response_private() {
        let mut headers = HeaderMap::new();
        headers.insert(SET_COOKIE, HeaderValue::from_static("a="));
        Cookies::default().relay(&mut headers);
        assert_eq!(headers.len(), 1);
        Cookies(vec![HeaderValue::from_static("a=1")]).relay(&mut headers);
        let cookies = headers.get_all(SET_COOKIE).into_iter();
        assert_eq!(
            Vec::from_iter(cookies.map(|it| it.to_str().unwrap())),
            ["a=1", "a="]
        );
        assert_eq!(headers[CACHE_CONTROL], "private");
    }
}
