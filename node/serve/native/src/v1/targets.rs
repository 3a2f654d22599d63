//! `GET /shoal/v1/targets`: what Prometheus can scrape, in the form of its HTTP service discovery: every node, alive
//! or failed, and every port of every instance of a service.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use serde_json::Value;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{HostPort, TaskState};
use shoal_controllers::members::KnownMember;
use shoal_http::reply;
use shoal_ledger::records::Records;
use shoal_marathon::stored;
use shoal_master_shell::known_members;
use shoal_v1::targets::ScrapeTarget;

use super::agent_metrics;
use super::{Call, Outcome};

pub(super) async fn targets(call: &Call<'_>) -> Outcome {
    let view = call.view().await?;
    let (services, sight) = (&view.state.services, call.sight());
    let mut targets = Vec::new();
    if sight.prefix().is_none() {
        let nodes = nodes(&view.state.records, &call.api.board.members());
        targets.extend(nodes.into_iter().map(|it| target(it, call.api.scheme())));
        targets.extend(agent_metrics::relayed_targets(call, &view.state));
    }
    for (id, row) in services.services() {
        if !sight.service(id, &row.spec) {
            continue;
        }
        let kept = stored(&row.spec);
        let own = kept.get("labels").and_then(Value::as_object).cloned();
        let own = own.unwrap_or_default();
        let placed = services.instances_of(row.number);
        let placed = placed.filter_map(|(one, instance)| Some((one, instance.placed()?)));
        for (one, placed) in placed.filter(|(_, placed)| placed.state == TaskState::Running) {
            for at in 0..placed.ports.len() {
                let (address, Some(port)) = placed.place(&row.spec, at) else {
                    continue;
                };
                let name = row.spec.ports.get(at).and_then(|port| port.name.as_deref());
                let mut labels = BTreeMap::new();
                let mut put = |key: String, value: &str| {
                    labels.insert(format!("__meta_shoal_{key}"), value.to_owned());
                };
                put("service".to_owned(), id.as_str());
                put("instance".to_owned(), &one.name(id));
                if let Some(index) = services.index_of(one) {
                    put("instance_index".to_owned(), &index.to_string());
                }
                put("port_index".to_owned(), &at.to_string());
                put("port_name".to_owned(), name.unwrap_or_default());
                for (key, value) in &own {
                    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
                    let key: String = key.chars().map(plain).collect();
                    put(format!("label_{key}"), value.as_str().unwrap_or_default());
                }
                let host = address.map_or_else(|| placed.host.to_string(), |own| own.to_string());
                let target = HostPort::new(&host, port).to_string();
                targets.push(ScrapeTarget {
                    targets: vec![target],
                    labels,
                });
            }
        }
    }
    Ok(reply::json(StatusCode::OK, &targets))
}

/// The live members, and the recorded nodes that have not left. A live node displaces one with its name or address.
fn nodes(records: &Records, members: &[Member]) -> Vec<KnownMember> {
    let alive = members.iter().filter(|it| it.status == MemberStatus::Alive);
    let mut nodes = Vec::from_iter(alive.filter_map(known_members::describe));
    let names = BTreeSet::from_iter(nodes.iter().map(|it| it.name.clone()));
    let addresses = BTreeSet::from_iter(nodes.iter().map(|it| it.http.clone()));
    let gossip = BTreeMap::from_iter(members.iter().map(|it| (it.id.to_string(), it)));
    for (id, known) in records.list::<KnownMember>() {
        let has_left = gossip.get(id).is_some_and(|it| known.has_left(it));
        if !has_left && !names.contains(&known.name) && !addresses.contains(&known.http) {
            nodes.push(known);
        }
    }
    nodes.retain(|it| !it.http.is_empty());
    nodes
}

fn target(node: KnownMember, scheme: &str) -> ScrapeTarget {
    let mut labels = BTreeMap::from([
        ("__meta_shoal_node".to_owned(), node.name),
        ("__meta_shoal_roles".to_owned(), node.roles),
    ]);
    if scheme == "https" {
        labels.insert("__scheme__".to_owned(), scheme.to_owned());
    }
    ScrapeTarget {
        targets: vec![node.http],
        labels,
    }
}
