//! The host names and published ports through which outside clients reach a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::extension::Exposure;
use shoal_api::{AgentId, AgentInfo, Feature, ServiceId, ServiceSpec};
use shoal_builtin::extension::protection::location;
use shoal_master::listeners;
use shoal_proxy::exposure::Selection;
use shoal_proxy::setup::Settings;
use shoal_v1::warning::{Code, Kind, Severity, Warning};
use shoal_workload::Decoded;

use crate::change::Exit;
use crate::definition::{Definition, Id};
use crate::index::Link;
use crate::report::{about, listed};
use crate::world::{Comparison, World};

/// Whether an agent serves the routes of the services in this site, or outside all sites.
fn is_near(agent: &AgentInfo, site: Option<&Arc<str>>) -> bool {
    match site {
        Some(_) => agent.site().as_ref() == site,
        None => !agent.is_confined(),
    }
}

/// The agents that run an ingress with these settings.
fn ingress_agents<'a>(
    world: &World<'a>,
    settings: &Settings,
) -> impl Iterator<Item = (AgentId, &'a AgentInfo)> {
    let selection = Selection::of(settings.on.iter().map(|it| &it.words));
    let selects = selection.filter();
    // A confined agent listens only for the host names of its own site.
    let routed = world.all_linked(&Link::Ingress);
    let sites = BTreeSet::from_iter(routed.iter().filter_map(Definition::site));
    let listens =
        |it: &AgentInfo| !it.is_confined() || it.site().is_some_and(|it| sites.contains(&it));
    let all = world
        .agents()
        .filter(|it| it.1.supports(Feature::Ingress) && selects(it.1) && listens(it.1));
    Vec::from_iter(all).into_iter()
}

/// Each host name of a service, and each published port as in `:80`.
fn entries(spec: &ServiceSpec) -> BTreeMap<String, Exposure> {
    let decoded = Decoded::of(spec);
    let all = decoded.exposures().iter().flat_map(|(_, port)| {
        let names = port.hostnames.iter().map(|it| it.to_ascii_lowercase());
        names
            .chain(port.publish.map(|it| format!(":{it}")))
            .map(|it| (it, port.clone()))
    });
    all.collect()
}

/// The entries of a service that an agent serves. Without an ingress, another router serves host names if `is_external`.
fn served(world: &World<'_>, own: &Definition<'_>, is_external: bool) -> BTreeSet<String> {
    let all = own
        .spec()
        .filter(|_| world.runs(own))
        .map(entries)
        .unwrap_or_default();
    let ingress = all
        .keys()
        .any(|it| !it.starts_with(':'))
        .then(|| world.ingress())
        .flatten();
    let has_agent = |selection: Selection| {
        let selects = selection.filter();
        world
            .agents()
            .any(|it| is_near(it.1, own.site()) && selects(it.1))
    };
    let is_served = |(entry, port): &(String, Exposure)| match &ingress {
        _ if entry.starts_with(':') => has_agent(Selection::of(&port.publish_on)),
        Some(settings) => {
            let number = if port.tls {
                settings.setup.https_port
            } else {
                settings.setup.http_port
            };
            number != 0 && has_agent(Selection::of(settings.on.iter().map(|it| &it.words)))
        }
        None => is_external,
    };
    all.into_iter().filter(is_served).map(|it| it.0).collect()
}

/// The host names that a service answers only with 503.
fn closed_names(spec: &ServiceSpec) -> BTreeSet<String> {
    let decoded = Decoded::of(spec);
    let names = |is_closed: bool| {
        let ports = decoded.exposures().iter().filter(|(port, _)| {
            is_closed == decoded.http(port).is_some_and(|it| it.closed.is_some())
        });
        let all = ports.flat_map(|it| &it.1.hostnames);
        BTreeSet::from_iter(all.map(|it| it.to_ascii_lowercase()))
    };
    &names(true) - &names(false)
}

/// The entries of a service that clients reach, and that no service will serve.
fn dropped(both: &Comparison<'_>, old: &Definition<'_>) -> BTreeSet<String> {
    let is_external = both.before.ingress().is_none();
    let closed = old.spec().map(closed_names).unwrap_or_default();
    let mut all = &served(&both.before, old, is_external) - &closed;
    let kept = both
        .after
        .get(&old.id())
        .map(|it| served(&both.after, &it, is_external));
    all.retain(|entry| {
        let is_successor = |it: &Definition<'_>| {
            it.id() != old.id()
                && it.site() == old.site()
                && served(&both.after, it, is_external).contains(entry)
        };
        // A shorter path of the same service receives the requests.
        let covers = |own: &String| location(entry).starts_with(&location(own));
        kept.as_ref().is_none_or(|it| !it.iter().any(covers))
            && !both
                .after
                .all_linked(&Link::address(entry))
                .iter()
                .any(is_successor)
    });
    all
}

fn unserved(entries: &BTreeSet<String>, why: &str) -> Warning {
    let names = entries.iter().map(|it| {
        it.strip_prefix(':')
            .map_or_else(|| it.clone(), |it| format!("port {it}"))
    });
    Warning::new(
        Code::RouteRemoved,
        format!("clients will no longer reach {}{why}", listed(names)),
    )
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let edited = both
        .edits
        .iter()
        .filter_map(|it| it.old.clone())
        .chain(both.stopped());
    let edited = BTreeMap::from_iter(edited.map(|it| (it.id(), it)));
    for (id, old) in &edited {
        let entries = dropped(both, old);
        if !entries.is_empty() {
            let finding = id
                .tag(unserved(&entries, &format!(" ({id})")))
                .about_all(Kind::Route, &entries);
            out.push(
                finding.with_remedy(match both.edits.iter().any(|it| it.id == *id) {
                    true => "point them at another service first",
                    false => "run an instance on another agent",
                }),
            );
        }
    }
    for (id, old, new) in both.edits.iter().filter_map(|it| it.update()) {
        if both.before.placed(id).next().is_some() {
            out.extend(
                moved(&both.after, id, old, new)
                    .into_iter()
                    .chain(other_header(id, old, new)),
            );
        }
    }
    let change = both.after.change;
    if change.ingress.is_some() || change.departure.iter().any(|it| it.exit.ends_agent()) {
        of_listeners(both, &edited, out);
    }
}

/// The routes of the other services that lose the agents or the ports on which they are served.
fn of_listeners(
    both: &Comparison<'_>,
    edited: &BTreeMap<Id, Definition<'_>>,
    out: &mut Vec<Warning>,
) {
    let change = both.after.change;
    let [before, after] = [&both.before, &both.after].map(|world| {
        BTreeSet::from_iter(
            world
                .ingress()
                .iter()
                .flat_map(|it| ingress_agents(world, it))
                .map(|it| it.0),
        )
    });
    let mut others = both.after.linked(&Link::Selective);
    if change.ingress.is_some() || before != after {
        others.extend(both.after.linked(&Link::Ingress));
    }
    others.retain(|it| !edited.contains_key(&it.id()));
    let lost = BTreeMap::from_iter(
        others
            .iter()
            .map(|it| (it.id(), dropped(both, it)))
            .filter(|it| !it.1.is_empty()),
    );
    let entries = BTreeSet::from_iter(lost.values().flatten().cloned());
    if !entries.is_empty() {
        let finding =
            unserved(&entries, ", which no agent will serve").about_all(Kind::Route, &entries);
        let remedy = match change.ingress {
            Some(_) => {
                "keep the ingress on at least one of their agents, with the port that they use"
            }
            None => "select another agent with `shoal ingress enable --on`, or with `publish_on`",
        };
        out.push(
            lost.keys()
                .fold(finding, |finding, it| it.tag(finding))
                .with_remedy(remedy),
        );
    } else if !both.after.linked(&Link::Ingress).is_empty() {
        let mut agents = &before - &after;
        agents.retain(|it| both.after.state.has_session(*it) || change.ingress.is_some());
        out.extend(other_addresses(both, agents));
    }
}

/// The ports and agents on which the ingress stops listening, while it still serves every route elsewhere.
fn other_addresses(both: &Comparison<'_>, agents: BTreeSet<AgentId>) -> Option<Warning> {
    let [before, after] = [&both.before, &both.after]
        .map(|it| BTreeSet::from_iter(it.ingress().iter().flat_map(|it| it.setup.ports())));
    let place = match (&before - &after).first() {
        Some(port) => format!("port {port}"),
        None => both
            .after
            .agent_names(Some(agents).filter(|it| !it.is_empty())?),
    };
    let finding = Warning::new(
        Code::RouteRemoved,
        format!("the ingress stops listening on {place}"),
    );
    let severity = if both.after.change.ingress.is_some() {
        Severity::Warning
    } else {
        Severity::Note
    };
    let is_outage = both
        .after
        .change
        .departure
        .iter()
        .any(|it| matches!(it.exit, Exit::Outage | Exit::Reboot));
    Some(
        finding
            .with_severity(severity)
            .with_remedy(match is_outage {
                true => "a floating address or a load balancer would move its clients",
                false => "point its clients, their DNS records or their load balancer elsewhere",
            }),
    )
}

/// Reports a service with routes that changes its site, because only the agents of a site serve its
/// services. The finding is only a note if the same agents serve it as before.
fn moved(
    world: &World<'_>,
    id: &ServiceId,
    old: &ServiceSpec,
    new: &ServiceSpec,
) -> Option<Warning> {
    let [before, after] = [old, new].map(|spec| spec.site().map(|it| &it.site));
    if before == after || entries(old).is_empty() || entries(new).is_empty() {
        return None;
    }
    let (why, remedy) = match after {
        Some(site) => (
            format!(
                "only the agents of site {site} will serve its ports and host names, and not before an instance is healthy there"
            ),
            "point its clients at those agents",
        ),
        None => (
            format!(
                "without `site`, agents outside site {} will serve its ports and host names",
                before?
            ),
            "to prevent that, restore `site`",
        ),
    };
    let finding = about(id, Code::SiteChanged, why).with_remedy(remedy);
    let mut agents = world.agents().map(|it| it.1);
    Some(
        match agents.all(|it| is_near(it, before) == is_near(it, after)) {
            true => finding.with_severity(Severity::Note),
            false => finding,
        },
    )
}

fn other_header(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Option<Warning> {
    let [before, after] = [old, new].map(|spec| {
        let (decoded, options) = (Decoded::of(spec), listeners::of(spec));
        let published = decoded
            .exposures()
            .iter()
            .filter(|it| it.1.publish.is_some());
        let version = |port: &String| options.get(port).map_or(0, |it| it.proxy_protocol);
        BTreeMap::from_iter(published.map(|(port, _)| (port.clone(), version(port))))
    });
    let (port, _) = after
        .iter()
        .find(|(port, new)| before.get(*port).is_some_and(|old| old != *new))?;
    let why = format!(
        "the change of `ports.{port}.proxy_protocol` applies at once, so new connections fail on instances \
         that expect the previous setting"
    );
    Some(
        about(id, Code::ProxyProtocolChanged, why)
            .with_remedy("to avoid that, publish a second port"),
    )
}
