//! Posts a protobuf message, and decides from the status whether to send it again.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Method};
use prost::Message as _;
use shoal_http::client::{self, Client, Options, Trust, Url};

use crate::destination::{Receipt, Retry, blocking};
use crate::limits;
use crate::settings::{HttpUrl, read_headers};

const PROTOBUF: &str = "application/x-protobuf";

/// An HTTP receiver.
#[derive(Debug)]
pub struct Endpoint {
    client: Client,
    url: Url,
    /// Read for each request, so that a new token needs no restart.
    headers: Option<PathBuf>,
}

/// `google.rpc.Status`, the body of an OTLP error.
#[derive(prost::Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

impl Endpoint {
    /// `path` applies if the URL has none.
    pub fn new(
        url: &HttpUrl,
        path: &str,
        headers: Option<PathBuf>,
        trust: Trust,
    ) -> Result<Endpoint, String> {
        let mut url = url.0.clone();
        if url.path() == "/" {
            url.set_path(path);
        }
        let client = Client::new(Options {
            trust,
            connect_timeout: limits::CONNECT,
            read_timeout: limits::STALL,
            ..Options::default()
        });
        Ok(Endpoint {
            client: client.map_err(|error| error.to_string())?,
            url,
            headers,
        })
    }

    /// `receipt` reads the body of a successful response.
    pub async fn post(
        &self,
        fixed: &[(&'static str, &'static str)],
        body: Vec<u8>,
        receipt: fn(&[u8]) -> Receipt,
    ) -> Result<Receipt, Retry> {
        let file = self.headers.clone();
        let mut headers = blocking(move || read_headers(file.as_deref())).await?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
        for (name, value) in fixed {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        let request = self.client.request(Method::POST, self.url.clone());
        let response = self
            .client
            .follow(request.headers(headers).body(body))
            .await;
        let response = response.map_err(|error| error.to_string())?;
        let (status, after) = (response.status(), retry_after(response.headers()));
        let is_protobuf = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|it| it == PROTOBUF);
        let body = tokio::time::timeout(
            limits::STALL,
            client::body(response, limits::RESPONSE_BYTES),
        );
        let body = body.await.ok().and_then(Result::ok).unwrap_or_default();
        if status.is_success() {
            return Ok(receipt(&body));
        }
        let message = match Status::decode(&body[..]) {
            Ok(status) if is_protobuf => printable(&status.message),
            Ok(_) | Err(_) => printable(&String::from_utf8_lossy(&body)),
        };
        let separator = if message.is_empty() { "" } else { ": " };
        let error = format!(
            "{} answered {status}{separator}{message}",
            self.url.authority()
        );
        // Both specifications drop the data after nearly every 4xx. An expired token or a wrong path would then
        // empty the whole buffer, so only the statuses that blame the data do that here.
        match status.as_u16() {
            400 | 409 | 413 | 422 => Ok(Receipt {
                rejected: u64::MAX,
                reason: error,
            }),
            _ => Err(Retry {
                error,
                after: after.unwrap_or_default(),
            }),
        }
    }
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let until_date = || {
        httpdate::parse_http_date(value)
            .ok()?
            .duration_since(SystemTime::now())
            .ok()
    };
    value
        .parse()
        .ok()
        .map(Duration::from_secs)
        .or_else(until_date)
}

/// The start of a receiver's message, without control characters.
pub fn printable(message: &str) -> String {
    message
        .chars()
        .filter(|c| !c.is_control())
        .take(limits::MESSAGE_CHARS)
        .collect()
}
