//! Forwards a request to another master's HTTP API.

use std::net::SocketAddr;

use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{HeaderMap, Method};
use shoal_api::HostPort;
use shoal_client::limits::{CLIENT_BODY_BYTES, CLIENT_CONNECT, CLIENT_READ};
use shoal_host::failure::{Exit, Failure};
use shoal_http::client::{self, Client, Options, Proxies};
use shoal_pki::certificate::master_name;

use crate::state::Api;

/// The header that marks a request as forwarded by another master.
pub const PASSED_ON: &str = "shoal-passed-on";

/// Sends a request to another master's API with the caller's headers. Returns the response's status
/// and body.
///
/// # Errors
/// No response arrived.
pub async fn forward(
    api: &Api,
    headers: &HeaderMap,
    to: &HostPort,
    (method, path): (Method, &str),
    body: &[u8],
) -> Result<(u16, Vec<u8>), Failure> {
    let exchange = async |client: Result<Client, client::Error>, server: String| {
        let client = client?;
        let mut request = client
            .request(method.clone(), client::url(&format!("{server}{path}"))?)
            .header(HOST, to.to_string())
            .header(CONTENT_TYPE, "application/json")
            .header(PASSED_ON, "1")
            .body(body.to_vec());
        // The other master authenticates the caller too.
        if let Some(caller) = headers.get(AUTHORIZATION) {
            request = request.header(AUTHORIZATION, caller);
        }
        let response = client.send(request).await?;
        let status = response.status().as_u16();
        Ok::<_, client::Error>((status, client::body(response, CLIENT_BODY_BYTES).await?))
    };
    if let Some(state) = api.trust.get().map(|trust| trust.current()) {
        let authority = &state.bundle.authority;
        let addresses = tokio::net::lookup_host((&*to.host, to.port)).await;
        let addresses: Vec<SocketAddr> = addresses.map_err(failed)?.collect();
        let mut options = options();
        let cas = authority.trusted().map(|ca| ca.certificate.clone().into());
        options.trust.certificates = cas.collect();
        // Only masters have this name, so the caller's token cannot reach an agent at that address.
        let name = master_name(&authority.domain);
        let client = Client::resolving(options, &name, &addresses);
        match exchange(client, format!("https://{name}:{}", to.port)).await {
            // During a migration, the other master may not use TLS yet.
            Err(error) if authority.permissive && !error.may_be_received() => {}
            result => return result.map_err(failed),
        }
    }
    let plain = exchange(Client::new(options()), format!("http://{to}"));
    plain.await.map_err(failed)
}

fn options() -> Options {
    Options {
        proxies: Proxies::never(),
        connect_timeout: CLIENT_CONNECT,
        read_timeout: CLIENT_READ,
        ..Options::default()
    }
}

fn failed(error: impl ToString) -> Failure {
    Failure::new(Exit::NoMaster, error.to_string(), "")
}
