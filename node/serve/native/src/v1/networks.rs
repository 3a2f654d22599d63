//! Lists private networks, and changes their address range.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use http::StatusCode;
use shoal_api::job::JobName;
use shoal_api::{Feature, HostPort, ServiceId};
use shoal_controllers::networks::Range;
use shoal_http::reply;
use shoal_ledger::records::Transaction;
use shoal_master::networks::{CLUSTER, Pool, scope_of};
use shoal_master::{Refused, State};
use shoal_master_shell::records;
use shoal_serve_core::visibility;
use shoal_site::network::{Service, Table};
use shoal_v1::networks::{NetworkAgent, NetworkList, NetworkMember, NetworkRange, NetworkTask};

use super::{Call, Outcome, refusal};

pub(super) async fn networks(call: &Call<'_>) -> Outcome {
    let (state, sight) = (call.view().await?.state, call.sight());
    let only = shoal_http::query::query(call.query, "workload");
    let sees = |id: &str| match (ServiceId::new(id), JobName::new(id)) {
        _ if only.as_ref().is_some_and(|it| it != id) => false,
        (Ok(id), _) => state
            .services
            .service(&id)
            .is_some_and(|row| sight.service(&id, &row.spec)),
        (_, Ok(name)) => state
            .jobs
            .job(&name)
            .is_some_and(|row| visibility::sees(&sight, &name, row)),
        (Err(_), Err(_)) => false,
    };
    let problems = call.api.routes.networks.problems.by_node();
    let mut list = NetworkList {
        range: Range::of(&state, CLUSTER).all.to_string(),
        ..NetworkList::default()
    };
    for (scope, table) in tables(&state) {
        let visible = table.services.iter().filter(|it| sees(&it.id));
        list.members
            .extend(visible.flat_map(|it| members(&table, it)));
        let peers = table
            .peers
            .into_iter()
            .filter(|_| only.is_none() && call.caller.prefix().is_none());
        list.agents.extend(peers.map(|peer| {
            NetworkAgent {
                agent: peer.name,
                site: (scope != CLUSTER).then(|| scope.to_owned()),
                subnet: peer.subnet.to_string(),
                endpoint: peer
                    .tunnel
                    .map(|it| HostPort::new(&peer.host, it.port as u16).to_string()),
                problems: problems
                    .get(&peer.node.into())
                    .map_or_else(Vec::new, |it| it.to_vec()),
            }
        }));
    }
    list.members.sort_by(|a, b| a.network.cmp(&b.network));
    list.agents
        .sort_by(|a, b| (&a.site, &a.agent).cmp(&(&b.site, &b.agent)));
    Ok(reply::json(StatusCode::OK, &list))
}

pub(super) async fn set_network_range(call: &Call<'_>) -> Outcome {
    let problem =
        |status, error: String, hint: &str| Box::new(reply::problem(status, error, "", hint));
    let (change, state) = (call.json::<NetworkRange>()?, call.view().await?.state);
    if !state.level().supports(Feature::PrivateNetworks) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::PrivateNetworks.level(),
        ))));
    }
    let invalid = |why: &str| {
        problem(
            StatusCode::BAD_REQUEST,
            format!("invalid range '{:.50}': {why}", change.range),
            "",
        )
    };
    let range = Range::parse(&change.range).map_err(invalid)?;
    let scope = change.site.as_deref().unwrap_or(CLUSTER);
    if scope != CLUSTER
        && !state
            .offers
            .agents()
            .any(|(_, row)| *scope_of(&row.info) == *scope)
    {
        return Err(problem(
            StatusCode::NOT_FOUND,
            format!("no remote site is named '{scope:.100}'"),
            "other sites use the cluster's range",
        ));
    }
    let kept = kept_sites(&state, scope, range);
    let harm = harm(&state, scope, range, &kept).map_err(|why| invalid(&why))?;
    if let Some((error, hint)) = harm.filter(|_| !change.force) {
        return Err(problem(StatusCode::CONFLICT, error, &hint));
    }
    let write = |_: &_, writes: &mut Transaction| {
        writes.put(scope, &range);
        kept.iter().for_each(|(site, own)| writes.put(site, own));
        Ok(())
    };
    let written = records::update(call.master, write).await;
    written
        .and_then(|it| it)
        .map_err(|it| Box::new(refusal(&it)))?;
    Ok(reply::json(StatusCode::OK, &change))
}

fn tables(state: &State) -> impl Iterator<Item = (&str, Table)> {
    state
        .records
        .list::<Pool>()
        .filter_map(|(scope, _)| Some((scope, state.network_table(scope, [])?)))
}

/// Whether `range` only resizes the address pool of `scope` (the cluster or a site), so that its
/// addresses stay valid.
fn is_resize(state: &State, scope: &str, range: Range) -> bool {
    let pool = state.records.get::<Pool>(scope);
    state.level().supports(Feature::SubnetReuse) && pool.is_some_and(|it| range.holds(&it))
}

/// If the cluster's range is only resized: the remote sites without a range of their own, each with
/// the current range of its pool, which it keeps.
fn kept_sites<'a>(state: &'a State, scope: &str, range: Range) -> BTreeMap<&'a str, Range> {
    let resizes = scope == CLUSTER && is_resize(state, scope, range);
    let pools = state.records.list::<Pool>();
    let sites = pools.filter(|(site, pool)| {
        resizes
            && *site != CLUSTER
            && pool.range != range.all
            && state.records.get::<Range>(site).is_none()
    });
    sites
        .map(|(site, pool)| (site, Range { all: pool.range }))
        .collect()
}

/// What tasks lose if a scope gets this range, with a hint.
///
/// # Errors
/// Why the range does not fit.
fn harm(
    state: &State,
    scope: &str,
    range: Range,
    kept: &BTreeMap<&str, Range>,
) -> Result<Option<(String, String)>, String> {
    let is_affected = |other: &str| {
        let follows = || state.records.get::<Range>(other).is_none() && !kept.contains_key(other);
        other == scope || (scope == CLUSTER && follows())
    };
    for (_, row) in state
        .offers
        .agents()
        .filter(|(_, row)| is_affected(&scope_of(&row.info)))
    {
        if row
            .info
            .http
            .host
            .parse()
            .is_ok_and(|it: Ipv4Addr| range.all.contains(it.into()))
        {
            return Err(format!(
                "it contains the address of agent {}",
                row.info.name
            ));
        }
    }
    let (mut tasks, mut outdated) = (0, Vec::new());
    for (scope, table) in
        tables(state).filter(|(scope, it)| is_affected(scope) && it.range != range.all)
    {
        if is_resize(state, scope, range) {
            outdated.extend(table.peers.into_iter().filter(|it| {
                let agent = state.offers.agent_of(it.node.into());
                let row = agent.and_then(|it| state.offers.agent(it));
                row.is_some_and(|it| it.is_connected() && !it.info.supports(Feature::SubnetReuse))
            }));
            continue;
        }
        let (agents, services) = (range.agents(), range.services());
        if table.peers.len() > agents as usize || table.services.len() > services as usize {
            return Err(format!(
                "it has room for only {agents} agents and {services} services"
            ));
        }
        tasks += table.tasks.iter().filter(|it| it.address != 0).count();
    }
    const FORCE: &str = "pass --force (`\"force\": true` over HTTP)";
    if tasks > 0 {
        let error = format!(
            "a new range kills all tasks that have an address in the old one, currently {tasks}"
        );
        let instead = match state.level().supports(Feature::SubnetReuse) {
            true => "choose",
            false => "run `shoal upgrade finalize`, and choose",
        };
        let old = Range::of(state, scope).all;
        let hint = format!(
            "to keep them, {instead} a range that contains {old}; otherwise stop them first, or {FORCE}; services then restart"
        );
        return Ok(Some((error, hint)));
    }
    Ok(outdated.first().map(|first| {
        let (name, count) = (&first.name, outdated.len());
        let error = format!("a new range resets the private connections of older agents, currently {count}, such as {name}");
        (error, format!("upgrade them first, or {FORCE}; their tasks keep running"))
    }))
}

fn members(table: &Table, service: &Service) -> impl Iterator<Item = NetworkMember> {
    service.networks.iter().map(|own| {
        let tasks = table.tasks.iter().filter(|it| {
            it.service == service.id && it.address != 0 && it.networks.contains(&own.network)
        });
        let tasks = tasks.map(|it| NetworkTask {
            task: it.id.clone(),
            address: Ipv4Addr::from(it.address).to_string(),
            ready: it.is_ready,
        });
        NetworkMember {
            network: own.network.clone(),
            workload: service.id.clone(),
            names: own.names.clone(),
            address: Ipv4Addr::from(service.address).to_string(),
            tasks: tasks.collect(),
        }
    })
}
