//! Forwards a request to another master's HTTP API.

use http::HeaderMap;
use http::header::AUTHORIZATION;
use shoal_client::client::Client;
use shoal_host::failure::Failure;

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
    let body = body.to_vec();
    // The other one asks who calls, too.
    let caller = headers.get(AUTHORIZATION);
    let caller = caller.and_then(|caller| Some(caller.to_str().ok()?.to_owned()));
    let asked = tokio::task::spawn_blocking(move || -> Result<(u16, Vec<u8>), Failure> {
        let caller = caller.as_deref().map(|caller| ("Authorization", caller));
        let headers: Vec<_> = caller.into_iter().chain([(PASSED_ON, "1")]).collect();
        let answer = Client::new(&to)?.pass_on(path, &headers, &body)?;
        Ok((answer.status, answer.body))
    });
    asked.await.expect("asking does not panic")
}
