//! Warns of the side effects of changes to keys, tokens and trusted nodes. A failed lookup never blocks such a change.

use std::collections::BTreeSet;

use shoal_client::client::Client;
use shoal_v1::agents::{self, AgentList, AgentVolume};
use shoal_v1::frameworks::{self, FrameworkList, FrameworkSummary};
use shoal_v1::lifecycle::{NODES_PATH, NodeEntry, NodeList, NodeTrust};
use shoal_v1::named_volumes::NamedVolume;
use shoal_v1::tokens::{self, TokenInfo, TokenList};

use crate::limits::WARNING_NAMES;
use crate::named_volumes;
use crate::output::{printable, say};
use crate::response::parse;

/// Warns of the sites that a new gossip key splits.
pub(crate) fn before_rotation(client: &Client) {
    warn(split_sites(&trusted_nodes(client)));
}

/// Warns of what the eviction of the node with this name or id causes.
pub(crate) fn before_eviction(client: &Client, node: &str) {
    let nodes = trusted_nodes(client).into_iter();
    let (evicted, others): (Vec<_>, Vec<_>) =
        nodes.partition(|it| it.name == node || it.id == node);
    if let [evicted] = &evicted[..] {
        let volumes = named_volumes::list(client).unwrap_or_default();
        let list = client.get(&format!("{}?volumes=true", agents::PATH));
        let sized = list
            .and_then(parse::<AgentList>)
            .unwrap_or_default()
            .volumes;
        warn(lost_volumes(
            &evicted.name,
            &volumes,
            &sized.unwrap_or_default(),
        ));
        warn(split_sites(&others));
    }
}

/// Warns of the nodes that may not learn of a revocation.
pub(crate) fn after_revocation(client: &Client) {
    warn(unaware_nodes(&trusted_nodes(client)));
}

fn trusted_nodes(client: &Client) -> Vec<NodeEntry> {
    let list = client.get(NODES_PATH).and_then(parse::<NodeList>);
    let mut nodes = list.map(|it| it.nodes).unwrap_or_default();
    nodes.retain(|it| it.trust == NodeTrust::Trusted);
    nodes
}

pub(crate) fn warn(warning: Option<String>) {
    if let Some(warning) = warning {
        say(format!("warning: {}", printable(&warning)));
    }
}

fn listed<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<String> {
    let first = Vec::from_iter(names.by_ref().take(WARNING_NAMES)).join(", ");
    match names.count() {
        0 => (!first.is_empty()).then_some(first),
        more => Some(format!("{first} and {more} more")),
    }
}

/// A site without a connected agent stays whole, because all its agents keep the old key.
fn split_sites(nodes: &[NodeEntry]) -> Option<String> {
    let sites_with = |status: &str| -> BTreeSet<&str> {
        let matching = nodes.iter().filter(|it| it.status == status);
        matching.filter_map(|it| it.site.as_deref()).collect()
    };
    let (connected, disconnected) = (sites_with("alive"), sites_with("disconnected"));
    let sites = listed(connected.intersection(&disconnected).copied())?;
    Some(format!(
        "the new gossip key cuts the disconnected agents of {sites} off from their site until they reach a master, \
         which can start standbys, stop exclusive services and fail volumes over; `shoal cluster nodes` lists the agents"
    ))
}

fn lost_volumes(agent: &str, volumes: &[NamedVolume], sized: &[AgentVolume]) -> Option<String> {
    let held = volumes
        .iter()
        .filter(|it| it.agent == agent && it.agent_status != "gone");
    let sized = sized.iter().filter(|it| it.agent == agent);
    let sized = BTreeSet::from_iter(sized.map(|it| {
        format!(
            "{} ({})",
            it.service.as_ref().unwrap_or(&it.volume),
            it.path
        )
    }));
    let names = held.map(|it| it.name.as_str());
    let names = listed(names.chain(sized.iter().map(String::as_str)))?;
    Some(format!(
        "the cluster loses the volumes on {agent}, including {names}; only `shoal drain --move-volumes {agent}` before the eviction keeps them"
    ))
}

fn unaware_nodes(nodes: &[NodeEntry]) -> Option<String> {
    let away = nodes
        .iter()
        .filter(|it| matches!(&*it.status, "failed" | "disconnected"));
    let names = listed(away.map(|it| it.name.as_str()))?;
    Some(format!(
        "these unreachable nodes accept a revoked token until they reconnect or it expires: {names}"
    ))
}

/// Call it before a revocation, which can remove a framework at once.
pub(crate) fn list_frameworks(client: &Client) -> Vec<FrameworkSummary> {
    let list = client
        .get(frameworks::PATH)
        .and_then(parse::<FrameworkList>);
    list.map(|it| it.frameworks).unwrap_or_default()
}

/// The frameworks that lose their tasks without the token of this name.
pub(crate) fn lost_frameworks(token: &str, all: &[FrameworkSummary]) -> Option<String> {
    let principal = Some(format!("token:{token}"));
    let own = all
        .iter()
        .filter(|it| it.tasks > 0 && it.principal == principal);
    let own = Vec::from_iter(own.map(|it| format!("{} ({} s)", it.name, it.failover_timeout)));
    let names = listed(own.iter().map(String::as_str))?;
    Some(format!(
        "without another token named {token}, these frameworks lose their tasks after their \
         `failover_timeout`: {names}"
    ))
}

/// As [`lost_frameworks`], for the client's own token.
pub(crate) fn lost_with_own_token(client: &Client) -> Option<String> {
    let own: TokenInfo = client.get(tokens::SELF_PATH).and_then(parse).ok()?;
    lost_frameworks(&own.name, &list_frameworks(client))
}

/// The valid tokens of single sign-on.
pub(crate) fn list_sign_ins(client: &Client) -> Vec<TokenInfo> {
    let list = client.get(tokens::LIST_PATH).and_then(parse::<TokenList>);
    let mut all = list.map(|it| it.tokens).unwrap_or_default();
    all.retain(|it| it.sso_rule.is_some() && !it.expired);
    all
}

/// As [`lost_frameworks`], for the tokens that these rules have issued.
pub(crate) fn lost_with_rules(
    rules: &[String],
    tokens: &[TokenInfo],
    all: &[FrameworkSummary],
) -> Vec<String> {
    let revoked = tokens
        .iter()
        .filter(|it| it.sso_rule.as_ref().is_some_and(|it| rules.contains(it)));
    let names = BTreeSet::from_iter(revoked.map(|it| &it.name));
    names
        .iter()
        .filter_map(|it| lost_frameworks(it, all))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes() -> [NodeEntry; 6] {
        [
            ("a", Some("whole"), "alive"),
            ("b", None, "left"),
            ("c", Some("dark"), "disconnected"),
            ("d", None, "failed"),
            ("e", Some("shop"), "alive"),
            ("f", Some("shop"), "disconnected"),
        ]
        .map(|(name, site, status)| NodeEntry {
            name: name.to_owned(),
            id: name.to_owned(),
            roles: "agent".to_owned(),
            site: site.map(str::to_owned),
            trust: NodeTrust::Trusted,
            status: status.to_owned(),
        })
    }

    #[test]
    fn a_rotation_splits_only_partly_connected_sites() {
        assert!(
            split_sites(&nodes())
                .unwrap()
                .contains("agents of shop off")
        );
        assert_eq!(split_sites(&nodes()[..5]), None);
    }

    #[test]
    fn a_long_list_ends_with_a_count() {
        let names = std::iter::repeat_n("a", WARNING_NAMES + 2);
        assert!(listed(names).unwrap().ends_with("a, a and 2 more"));
    }

    #[test]
    fn an_eviction_loses_the_volumes_of_its_agent() {
        let volumes = [
            ("/db", "a", "connected"),
            ("/old", "a", "gone"),
            ("/web", "b", "connected"),
        ]
        .map(|(name, agent, status)| NamedVolume {
            name: name.to_owned(),
            agent: agent.to_owned(),
            agent_status: status.to_owned(),
            agent_id: String::new(),
            used_by: Vec::new(),
        });
        assert!(
            lost_volumes("a", &volumes, &[])
                .unwrap()
                .contains("on a, including /db;")
        );
        let sized = serde_json::json!({
            "volume": "pg", "agent": "d", "agent_id": "", "agent_status": "connected",
            "path": "data", "size_mib": 1, "shared": false,
        });
        let mut sized = [serde_json::from_value(sized).unwrap()];
        let warning = lost_volumes("d", &volumes, &sized).unwrap();
        assert!(warning.contains("on d, including pg (data);"));
        sized[0].service = Some("/shop/db".to_owned());
        let warning = lost_volumes("d", &volumes, &sized).unwrap();
        assert!(warning.contains("on d, including /shop/db (data);"));
        assert_eq!(lost_volumes("c", &volumes, &sized), None);
    }

    #[test]
    fn a_revocation_misses_the_unreachable_nodes() {
        assert!(unaware_nodes(&nodes()).unwrap().ends_with(": c, d, f"));
        assert_eq!(unaware_nodes(&nodes()[..2]), None);
    }

    #[test]
    fn a_revocation_names_the_frameworks_of_its_token_that_have_tasks() {
        let all = [2, 0].map(|tasks| {
            let keys = serde_json::json!({
                "id": "1", "name": "spark", "status": "connected", "principal": "token:a",
                "roles": [], "failover_timeout": 60.0, "tasks": tasks, "offers": 0,
            });
            serde_json::from_value::<FrameworkSummary>(keys).unwrap()
        });
        assert!(
            lost_frameworks("a", &all)
                .unwrap()
                .ends_with(": spark (60 s)")
        );
        assert_eq!(lost_frameworks("b", &all), None);
        let token = serde_json::json!({
            "id": "1", "name": "a", "role": "admin", "allow_root": false, "created": 0,
            "expired": false, "sso_rule": "ops",
        });
        let tokens = vec![serde_json::from_value(token).unwrap(); 2];
        let lost = |rule: &str| lost_with_rules(&[rule.to_owned()], &tokens, &all);
        assert_eq!(lost("ops"), [lost_frameworks("a", &all).unwrap()]);
        assert!(lost("ci").is_empty());
    }
}
