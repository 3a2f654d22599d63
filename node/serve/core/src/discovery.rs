//! Reports the masters and the trusted CAs to a client that asks, so that it can update its context file.

use http::HeaderMap;
use shoal_client::discovery::{Discovery, REQUEST_HEADER};

use crate::route::{Door, Routed};
use crate::state::Api;

/// The report for a successful response to this request. Only a master of a TLS cluster has one, and routes that
/// answer without a token carry none.
pub fn wanted(
    api: &Api,
    door: Door,
    routed: Option<&Routed>,
    headers: &HeaderMap,
) -> Option<Discovery> {
    let is_api = routed?.route.reports_masters();
    if door != Door::Node || !is_api || !headers.contains_key(REQUEST_HEADER) {
        return None;
    }
    // Without a leader, this master's view can be older than the client's.
    api.board.leadership()?.leader?;
    let (trust, masters) = (api.trust.get()?.current(), api.board.masters());
    let addresses = masters.iter().map(|master| &master.http);
    Some(Discovery::new(addresses, &trust.bundle.authority))
}
