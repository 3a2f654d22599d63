//! Carries the requests of instant-acme over Shoal's HTTP client, and notes rate limits.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::response::Parts;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use shoal_http::client::{self, Client, Options};
use shoal_proxy::setup::Acme;

use crate::{limits, pem};

/// The client of one attempt.
#[derive(Clone)]
pub(crate) struct Transport {
    acme: Arc<Acme>,
    retry_after: Arc<OnceLock<Duration>>,
}

/// Wraps an error that did not come from the server.
pub(crate) fn other(error: impl ToString) -> Error {
    Error::Other(error.to_string().into())
}

impl Transport {
    pub fn new(acme: &Acme) -> Transport {
        Transport {
            acme: Arc::new(acme.clone()),
            retry_after: Arc::default(),
        }
    }

    /// How long the server wants no further attempt.
    pub fn retry_after(&self) -> Option<Duration> {
        self.retry_after.get().copied()
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Error> {
        let (head, body) = request.into_parts();
        let (Ok(body), url) = (body.collect().await, head.uri.to_string());
        let (parts, body) = self
            .exchange(head.method, &url, head.headers, body.to_bytes())
            .await?;
        Ok(BytesResponse {
            parts,
            body: Box::new(Bytes::from(body)),
        })
    }

    pub async fn exchange(
        &self,
        method: Method,
        target: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<(Parts, Vec<u8>), Error> {
        let url = client::url(target).map_err(other)?;
        if url.scheme() != "https" {
            return Err(other("the ACME server names a URL without HTTPS"));
        }
        let mut options = Options::default();
        if let Some(ca) = &self.acme.ca {
            options.trust.certificates = pem::certificates(ca).map_err(other)?;
        }
        let client = Client::new(options).map_err(other)?;
        let request = client.request(method, url).headers(headers).body(body);
        let response = client.send(request).await.map_err(other)?;
        let (mut parts, ()) = http::Response::new(()).into_parts();
        (parts.status, parts.headers) = (response.status(), response.headers().clone());
        if let Some(pause) = pause(parts.status, &parts.headers, SystemTime::now()) {
            self.retry_after.get_or_init(|| pause);
        }
        let body = client::body(response, limits::CHAIN_BYTES)
            .await
            .map_err(other)?;
        if !parts.status.is_success() && !body.trim_ascii_start().starts_with(b"{") {
            return Err(other(format!("{target} answers {}", parts.status)));
        }
        Ok((parts, body))
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        Box::pin(self.clone().send(request))
    }
}

/// The pause that an error response requests (RFC 8555, section 6.6).
pub(crate) fn pause(status: StatusCode, headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let requested = requested_pause(headers, now).filter(|_| !status.is_success());
    requested.or((status == StatusCode::TOO_MANY_REQUESTS).then_some(limits::ACME_RATE_LIMITED))
}

/// The value of `Retry-After`.
pub(crate) fn requested_pause(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text)
            .ok()?
            .duration_since(now)
            .ok(),
    }
}
