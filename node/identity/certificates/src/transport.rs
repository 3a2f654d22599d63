//! Carries the requests of instant-acme over Shoal's HTTP client, and notes rate limits.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request, StatusCode};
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
        let url = client::url(&head.uri.to_string()).map_err(other)?;
        if url.scheme() != "https" {
            return Err(other("the ACME server names a URL without HTTPS"));
        }
        let mut options = Options::default();
        if let Some(ca) = &self.acme.ca {
            options.trust.certificates = pem::certificates(ca).map_err(other)?;
        }
        let client = Client::new(options).map_err(other)?;
        let Ok(body) = body.collect().await;
        let request = client
            .request(head.method, url)
            .headers(head.headers)
            .body(body.to_bytes());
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
            return Err(other(format!("{} answers {}", head.uri, parts.status)));
        }
        Ok(BytesResponse {
            parts,
            body: Box::new(Bytes::from(body)),
        })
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
    let text = headers
        .get(RETRY_AFTER)
        .and_then(|value| value.to_str().ok());
    let requested = text
        .filter(|_| !status.is_success())
        .and_then(|text| match text.parse() {
            Ok(seconds) => Some(Duration::from_secs(seconds)),
            Err(_) => httpdate::parse_http_date(text)
                .ok()?
                .duration_since(now)
                .ok(),
        });
    requested.or((status == StatusCode::TOO_MANY_REQUESTS).then_some(limits::ACME_RATE_LIMITED))
}
