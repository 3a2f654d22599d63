//! Lists private networks, and changes their address range.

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

impl Call<'_> {
    pub(super) async fn networks(&self) -> Outcome {
        let (state, sight) = (self.view().await?.state, self.sight());
        let only = shoal_http::query::query(self.query, "workload");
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
        let problems = self.api.routes.networks.problems.by_node();
        let mut list = NetworkList {
            range: Range::of(&state.records, CLUSTER).all.to_string(),
            ..NetworkList::default()
        };
        for (scope, table) in tables(&state) {
            let visible = table.services.iter().filter(|it| sees(&it.id));
            list.members
                .extend(visible.flat_map(|it| members(&table, it)));
            let peers = table
                .peers
                .into_iter()
                .filter(|_| only.is_none() && self.caller.prefix().is_none());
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

    pub(super) async fn set_network_range(&self) -> Outcome {
        let problem =
            |status, error: String, hint: &str| Box::new(reply::problem(status, error, "", hint));
        let (change, state) = (self.json::<NetworkRange>()?, self.view().await?.state);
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
        let tasks = renumbered(&state, scope, range).map_err(|why| invalid(&why))?;
        if tasks > 0 && !change.force {
            let error = format!(
                "a new range kills all tasks that have an address in the old one, currently {tasks}"
            );
            return Err(problem(
                StatusCode::CONFLICT,
                error,
                "stop them first, or pass --force (`\"force\": true` over HTTP); services then restart",
            ));
        }
        let write = |_: &_, writes: &mut Transaction| {
            writes.put(scope, &range);
            Ok(())
        };
        let written = records::update(self.master, write).await;
        written
            .and_then(|it| it)
            .map_err(|it| Box::new(refusal(&it)))?;
        Ok(reply::json(StatusCode::OK, &change))
    }
}

fn tables(state: &State) -> impl Iterator<Item = (&str, Table)> {
    state
        .records
        .list::<Pool>()
        .filter_map(|(scope, _)| Some((scope, state.network_table(scope, [])?)))
}

/// The number of tasks that lose their address if a scope gets this range, or why the range does not fit.
fn renumbered(state: &State, scope: &str, range: Range) -> Result<usize, String> {
    let is_affected = |other: &str| {
        other == scope || (scope == CLUSTER && state.records.get::<Range>(other).is_none())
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
    let mut tasks = 0;
    for (_, table) in
        tables(state).filter(|(scope, it)| is_affected(scope) && it.range != range.all)
    {
        let (agents, services) = (range.agents(), range.services());
        if table.peers.len() > agents as usize || table.services.len() > services as usize {
            return Err(format!(
                "it has room for only {agents} agents and {services} services"
            ));
        }
        tasks += table.tasks.iter().filter(|it| it.address != 0).count();
    }
    Ok(tasks)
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
