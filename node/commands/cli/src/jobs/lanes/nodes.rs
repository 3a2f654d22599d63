//! Finds a node to ask about lanes when no master answers.
//!
//! Responses name a few agents, and a cache file keeps them. A request to one of them names its id, so a node of
//! another cluster at that address refuses it.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use shoal_api::HostPort;
use shoal_client::client::Client;
use shoal_client::lanes::{NODE_PARAMETER, Node};
use shoal_client::limits::CLIENT_READ;
use shoal_client::target::DEFAULT_ADDRESS;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::limits::{LANE_CACHE_ADDRESSES, LANE_CACHE_BYTES};
use crate::output::say;

/// The agents, by each address of the client that learned them.
type Cache = BTreeMap<String, Vec<Node>>;

/// Calls `ask` with the client, and then with other known nodes if no master answers. The second
/// argument of `ask` is a query string, possibly empty, to append to the request's path.
pub(super) fn ask_any<T>(
    client: &Client,
    ask: impl Fn(&Client, &str) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let failure = match ask(client, "") {
        Err(failure) if failure.exit == Exit::NoMaster => failure,
        answered => return answered,
    };
    let mut cache = load();
    let known = addresses(client)
        .into_iter()
        .find_map(|it| cache.remove(&it));
    for (address, query) in candidates(known.unwrap_or_default(), client.uses_tls()) {
        match ask(&client.sibling(address.clone(), CLIENT_READ), &query) {
            Err(failure) if failure.exit == Exit::NoMaster => {}
            answered => {
                say(format!(
                    "shoal: no master answers; using the node at {address}"
                ));
                return answered;
            }
        }
    }
    let hint = match client.uses_tls() {
        true => {
            "lanes work at any node: run this on an agent, or pass --addr https://AGENT:5050 and --token-file"
        }
        false => "lanes work at any node: pass an agent's address with --addr",
    };
    let hint = format!("{}; {hint}", failure.hint);
    Err(Failure { hint, ..failure })
}

/// The addresses to try, each with its query. A token goes only to this machine's nodes, which the CA verifies.
fn candidates(known: Vec<Node>, uses_tls: bool) -> Vec<(HostPort, String)> {
    let known = known.into_iter().filter_map(|node| {
        let query = format!("?{NODE_PARAMETER}={}", encode(&node.id));
        Some((parse_host_port(&node.address).ok()?, query))
    });
    let is_local = |it: &HostPort| it.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let own = parse_host_port(DEFAULT_ADDRESS).ok().filter(|_| uses_tls);
    let usable = known.filter(|(address, _)| !uses_tls || is_local(address));
    usable.chain(own.map(|it| (it, String::new()))).collect()
}

/// Updates the cache. A failure is ignored, because no command depends on the file.
pub(super) fn remember(client: &Client, nodes: &[Node]) {
    let (mut cache, addresses) = (load(), addresses(client));
    let is_current = |address| cache.get(address).is_some_and(|known| known == nodes);
    if nodes.is_empty() || addresses.iter().all(is_current) {
        return;
    }
    if cache.len() >= LANE_CACHE_ADDRESSES {
        cache.clear();
    }
    cache.extend(addresses.into_iter().map(|it| (it, nodes.to_vec())));
    let _optional = store(&cache);
}

fn addresses(client: &Client) -> Vec<String> {
    let each = client.each(CLIENT_READ);
    each.iter().map(Client::first_address).collect()
}

fn path() -> Option<PathBuf> {
    let variable =
        |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|it| it.is_absolute());
    let root = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    let root = root.or_else(|| variable("LOCALAPPDATA").filter(|_| cfg!(windows)))?;
    Some(root.join("shoal/lane-nodes.json"))
}

fn load() -> Cache {
    let text = path().and_then(|path| shoal_host::text::read_file(&path, LANE_CACHE_BYTES).ok());
    let cache = text.and_then(|text| serde_json::from_str(&text).ok());
    cache.unwrap_or_default()
}

fn store(cache: &Cache) -> Option<()> {
    let path = path()?;
    let temporary = path.with_extension(std::process::id().to_string());
    fs::create_dir_all(path.parent()?).ok()?;
    fs::write(&temporary, serde_json::to_vec(cache).ok()?).ok()?;
    fs::rename(temporary, path).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_never_offered_to_an_agent_on_another_machine() {
        let node = |id: &str, address: &str| Node {
            id: id.to_owned(),
            address: address.to_owned(),
        };
        let tried = |uses_tls| {
            let known = vec![node("a", "10.0.0.1:5050"), node("b", "127.0.0.1:5060")];
            let all = candidates(known, uses_tls).into_iter();
            Vec::from_iter(all.map(|(address, query)| format!("{address}{query}")))
        };
        assert_eq!(
            tried(false),
            ["10.0.0.1:5050?node=a", "127.0.0.1:5060?node=b"]
        );
        assert_eq!(tried(true), ["127.0.0.1:5060?node=b", "127.0.0.1:5050"]);
    }
}
