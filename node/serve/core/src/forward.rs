//! Forwards a request to another master's HTTP API.

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, Method};
use shoal_client::limits::{CLIENT_BODY_BYTES, CLIENT_CONNECT, CLIENT_READ};
use shoal_host::failure::{Exit, Failure};
use shoal_http::client::{self, Client, Options, Proxies};

/// The header of a request that another master passed on.
pub const PASSED_ON: &str = "shoal-passed-on";

/// Posts a body to another master's API as the caller with these headers; gives status and body of the answer.
///
/// # Errors
/// There is no answer.
pub async fn forward(
    headers: &HeaderMap,
    to: String,
    path: &'static str,
    body: &[u8],
) -> Result<(u16, Vec<u8>), Failure> {
    let exchange = async {
        let client = Client::new(Options {
            proxies: Proxies::never(),
            connect_timeout: CLIENT_CONNECT,
            read_timeout: CLIENT_READ,
            ..Options::default()
        })?;
        let mut request = client
            .request(Method::POST, client::url(&format!("http://{to}{path}"))?)
            .header(CONTENT_TYPE, "application/json")
            .header(PASSED_ON, "1")
            .body(body.to_vec());
        // The other master authenticates the caller too.
        if let Some(caller) = headers.get(AUTHORIZATION) {
            request = request.header(AUTHORIZATION, caller);
        }
        let response = client.send(request).await?;
        let status = response.status().as_u16();
        Ok((status, client::body(response, CLIENT_BODY_BYTES).await?))
    };
    let failed = |error: client::Error| Failure::new(Exit::NoMaster, error.to_string(), "");
    exchange.await.map_err(failed)
}
