//! The side effects of changes to keys, tokens and trusted nodes.

use std::collections::BTreeSet;

use shoal_consequences::{Change, Exit};
use shoal_http::reply::Reply;
use shoal_master::View;
use shoal_v1::frameworks::FrameworkSummary;
use shoal_v1::lifecycle::{NodeEntry, NodeTrust};
use shoal_v1::warning::{Code, Kind, Warning};

use super::Call;
use super::cluster;
use crate::limits::WARNING_NAMES;
use crate::v1::frameworks;

/// What a new gossip key causes.
pub(super) fn rotation_warnings(call: &Call<'_>, view: &View) -> Vec<Warning> {
    Vec::from_iter(split_sites(&trusted_nodes(call, view)))
}

/// What the eviction of the node with this id causes: its agent is gone, and the gossip key changes.
pub(super) async fn eviction_warnings(
    call: &Call<'_>,
    view: &View,
    id: &str,
) -> Result<Vec<Warning>, Box<Reply>> {
    let agent = view
        .state
        .offers
        .agents()
        .find(|it| it.1.info.node.to_string() == id);
    let change = agent
        .map(|it| Change::of_agent(it.0, Exit::Gone))
        .unwrap_or_default();
    let mut all = call
        .review
        .analyze(call.api, call.caller, view, change)
        .await?;
    let mut others = trusted_nodes(call, view);
    others.retain(|it| it.id != id);
    all.extend(split_sites(&others));
    all.sort_by_key(Warning::rank);
    Ok(all)
}

/// What an admin's revocation of the tokens with these names causes. `view` is from before it, because a revocation
/// can remove a framework at once.
pub(super) fn revocation_warnings(
    call: &Call<'_>,
    view: &View,
    tokens: &BTreeSet<String>,
) -> Vec<Warning> {
    let mut all = framework_warnings(call, view, tokens);
    all.extend(unaware_nodes(&trusted_nodes(call, view)).filter(|_| !tokens.is_empty()));
    all
}

/// The part of [`revocation_warnings`] that any caller may see.
pub(super) fn framework_warnings(
    call: &Call<'_>,
    view: &View,
    tokens: &BTreeSet<String>,
) -> Vec<Warning> {
    let (state, sight) = (&view.state, call.sight());
    let visible = state
        .offers
        .frameworks()
        .filter(|(_, row)| row.info.principal.is_some() && sight.framework(&row.info));
    let all = Vec::from_iter(visible.map(|(id, row)| frameworks::framework(state, id, row)));
    tokens
        .iter()
        .filter_map(|it| lost_frameworks(it, &all))
        .collect()
}

fn trusted_nodes(call: &Call<'_>, view: &View) -> Vec<NodeEntry> {
    let mut nodes = cluster::node_entries(call, view);
    nodes.retain(|it| it.trust == NodeTrust::Trusted);
    nodes
}

fn listed(names: &[impl AsRef<str>]) -> Option<String> {
    let first = Vec::from_iter(names.iter().take(WARNING_NAMES).map(AsRef::as_ref)).join(", ");
    match names.len().saturating_sub(WARNING_NAMES) {
        0 => (!names.is_empty()).then_some(first),
        more => Some(format!("{first} and {more} more")),
    }
}

/// A site without a connected agent stays whole, because all its agents keep the old key.
fn split_sites(nodes: &[NodeEntry]) -> Option<Warning> {
    let sites_with = |status: &str| -> BTreeSet<&str> {
        let matching = nodes.iter().filter(|it| it.status == status);
        matching.filter_map(|it| it.site.as_deref()).collect()
    };
    let split = Vec::from_iter(&sites_with("alive") & &sites_with("disconnected"));
    let sites = listed(&split)?;
    let message = format!(
        "the new gossip key cuts the disconnected agents of {sites} off from their site until they reach a master, \
         which can start standbys, stop exclusive services and fail volumes over; `shoal cluster nodes` lists the agents"
    );
    Some(Warning::new(Code::SiteSplit, message).about_all(Kind::Site, split))
}

fn unaware_nodes(nodes: &[NodeEntry]) -> Option<Warning> {
    let away = nodes
        .iter()
        .filter(|it| matches!(&*it.status, "failed" | "disconnected"));
    let away = Vec::from_iter(away.map(|it| &it.name));
    let names = listed(&away)?;
    let message = format!(
        "these unreachable nodes accept a revoked token until they reconnect or it expires: {names}"
    );
    Some(Warning::new(Code::TokenStillValid, message).about_all(Kind::Node, away))
}

/// The frameworks that lose their tasks without the token of this name.
fn lost_frameworks(token: &str, all: &[FrameworkSummary]) -> Option<Warning> {
    let principal = Some(format!("token:{token}"));
    let own = || {
        all.iter()
            .filter(|it| it.tasks > 0 && it.principal == principal)
    };
    let names = listed(&Vec::from_iter(
        own().map(|it| format!("{} ({} s)", it.name, it.failover_timeout)),
    ))?;
    let message = format!(
        "without another token named {token}, these frameworks lose their tasks after their \
         `failover_timeout`: {names}"
    );
    Some(
        Warning::new(Code::FrameworksLoseTasks, message)
            .about_all(Kind::Framework, own().map(|it| &it.name)),
    )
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
                .message
                .contains("agents of shop off")
        );
        assert_eq!(split_sites(&nodes()[..5]), None);
    }

    #[test]
    fn a_long_list_ends_with_a_count() {
        let names = ["a"; WARNING_NAMES + 2];
        assert!(
            listed(&names)
                .expect("there are names")
                .ends_with("a, a and 2 more")
        );
    }

    #[test]
    fn a_revocation_misses_the_unreachable_nodes() {
        assert!(
            unaware_nodes(&nodes())
                .unwrap()
                .message
                .ends_with(": c, d, f")
        );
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
                .message
                .ends_with(": spark (60 s)")
        );
        assert_eq!(lost_frameworks("b", &all), None);
    }
}
