//! The connections model: which workloads reach a service, by name, network, site and dependency.
//!
//! All services of a project share a network, and most pairs never connect. A lost connection therefore counts only if the
//! client depends on the service or its configuration names it. A `site` that separates neighbours, or the services of a
//! Compose project, always counts.

pub(crate) mod loopback;
mod routes;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use shoal_v1::warning::{Code, Kind, Warning};

use crate::change::Exit;
use crate::definition::{Definition, Id};
use crate::index::Link;
use crate::report::listed;
use crate::world::{Comparison, World};

/// The running services of one network, by each of their names.
type Zone = BTreeMap<Arc<str>, Vec<Id>>;

/// Resolves names in one view. It reads each network once.
struct Resolver<'w, 'a> {
    world: &'w World<'a>,
    zones: RefCell<BTreeMap<Arc<str>, Rc<Zone>>>,
}

impl<'w, 'a> Resolver<'w, 'a> {
    fn new(world: &'w World<'a>) -> Self {
        Resolver {
            world,
            zones: RefCell::default(),
        }
    }

    fn resolve(&self, client: &Definition<'_>, name: &str) -> Vec<Id> {
        let zones = client.networks().iter().map(|it| self.zone(&it.name));
        zones
            .flat_map(|it| it.get(name).cloned().unwrap_or_default())
            .collect()
    }

    fn zone(&self, network: &Arc<str>) -> Rc<Zone> {
        let read = || {
            let mut zone = Zone::new();
            let members = self.world.linked(&Link::Network(network.clone()));
            for own in members.iter().filter(|it| serves(self.world, it)) {
                let names = own
                    .networks()
                    .iter()
                    .filter(|it| it.name == *network)
                    .flat_map(|it| &it.names);
                names.for_each(|name| zone.entry(name.clone()).or_default().push(own.id()));
            }
            Rc::new(zone)
        };
        Rc::clone(
            self.zones
                .borrow_mut()
                .entry(network.clone())
                .or_insert_with(read),
        )
    }
}

/// Whether it is a long-running service with instances.
fn serves(world: &World<'_>, own: &Definition<'_>) -> bool {
    own.spec().is_some_and(|it| !it.supervision().is_oneshot) && world.runs(own)
}

fn share_network(one: &Definition<'_>, other: &Definition<'_>) -> bool {
    one.networks()
        .iter()
        .any(|own| other.networks().iter().any(|it| it.name == own.name))
}

/// Whether two workloads name the same network, and only their sites keep them apart.
fn are_cut_off(one: &Definition<'_>, other: &Definition<'_>) -> bool {
    let bare = |name: &str| name.split('@').next().map(str::to_owned);
    one.site() != other.site()
        && !share_network(one, other)
        && one.networks().iter().any(|own| {
            other
                .networks()
                .iter()
                .any(|it| bare(&it.name) == bare(&own.name))
        })
}

/// Whether a client depends on a service, or names it although none of its own neighbours has that name.
fn uses(resolver: &Resolver<'_, '_>, client: &Definition<'_>, server: &Definition<'_>) -> bool {
    let Some((id, _)) = server.service().filter(|_| serves(resolver.world, server)) else {
        return false;
    };
    let mut names = server.networks().iter().flat_map(|it| &it.names);
    let words = client.words();
    client.dependencies().contains(id)
        || names.any(|it| words.contains(&**it) && resolver.resolve(client, it).is_empty())
}

pub(crate) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let (before, after) = (Resolver::new(&both.before), Resolver::new(&both.after));
    let cut = cut_by_sites(both, &after);
    for (own, others) in &cut {
        out.extend(
            both.after
                .get(own)
                .map(|it| cut_off(&it, others, "will be").unless_accepted(own.name())),
        );
    }
    let is_cut = |one: &Id, other: &Id| cut.get(one).is_some_and(|it| it.contains(other));
    let mut broken = BTreeMap::<Id, BTreeSet<Id>>::new();
    for client in affected(both).values() {
        let id = client.id();
        for server in lost((&before, &after), client) {
            if server != id && !is_cut(&id, &server) && !is_cut(&server, &id) {
                broken.entry(server).or_default().insert(id.clone());
            }
        }
    }
    out.extend(
        broken
            .iter()
            .map(|(server, clients)| unreachable(&both.after, server, clients)),
    );
    loopback::compare(both, out);
    routes::compare(both, out);
}

/// The running workloads that may lose a connection, as they will be.
fn affected<'a>(both: &Comparison<'a>) -> BTreeMap<Id, Definition<'a>> {
    let (mut all, mut servers) = (Vec::new(), both.stopped());
    for edit in &both.edits {
        let Some(old) = &edit.old else { continue };
        let new = edit.new.as_ref().filter(|it| both.after.runs(it));
        if new.is_none_or(|it| it.networks() != old.networks()) {
            all.extend(new.cloned());
            servers.extend(serves(&both.before, old).then(|| old.clone()));
        }
    }
    let links = servers.iter().flat_map(|own| {
        let networks = own
            .networks()
            .iter()
            .map(|it| Link::Network(it.name.clone()));
        networks.chain(own.service().map(|it| Link::Dependency(it.0.clone())))
    });
    all.extend(
        BTreeSet::from_iter(links)
            .iter()
            .flat_map(|it| both.after.linked(it)),
    );
    all.into_iter()
        .filter(|it| both.after.runs(it))
        .map(|it| (it.id(), it))
        .collect()
}

/// Whether two services have the same image and command.
fn is_same_program(one: &Definition<'_>, other: &Definition<'_>) -> bool {
    let program = |own: &Definition<'_>| {
        let it = own.native()?;
        Some((
            it.image.map(|it| it.0.name),
            it.entrypoint,
            it.command,
            it.args,
        ))
    };
    program(one).is_some_and(|it| Some(it) == program(other))
}

/// The services that a client still uses, and reaches only before the change. A renamed service keeps the mentions of its
/// own earlier name, which are no use of another service.
fn lost(
    (before, after): (&Resolver<'_, '_>, &Resolver<'_, '_>),
    client: &Definition<'_>,
) -> BTreeSet<Id> {
    let old = before
        .world
        .get(&client.id())
        .unwrap_or_else(|| client.clone());
    let mut all = BTreeSet::new();
    for word in client.words() {
        let servers = before.resolve(&old, &word);
        if !servers.is_empty() && after.resolve(client, &word).is_empty() {
            let is_renamed = |id: &Id| {
                let removed = before
                    .world
                    .get(id)
                    .filter(|_| after.world.get(id).is_none());
                removed.is_some_and(|it| it.words().contains(&word) && is_same_program(&it, client))
            };
            all.extend(servers.into_iter().filter(|it| !is_renamed(it)));
        }
    }
    for id in client.dependencies().into_iter().map(Id::Service) {
        let was = before
            .world
            .get(&id)
            .filter(|it| before.world.sees(it) && serves(before.world, it));
        let is = after.world.get(&id).filter(|it| after.world.runs(it));
        if was.is_some_and(|was| {
            is.is_none_or(|is| share_network(&old, &was) && !share_network(client, &is))
        }) {
            all.insert(id);
        }
    }
    all
}

fn unreachable(world: &World<'_>, server: &Id, clients: &BTreeSet<Id>) -> Warning {
    let is_departing = matches!(server, Id::Service(id) if world.outlooks.contains_key(id));
    let is_outage = world
        .change
        .departure
        .iter()
        .any(|it| it.exit == Exit::Outage);
    let (why, remedy) = match world.get(server) {
        None => ("will be removed", "change or stop its clients first"),
        Some(_) if is_departing && is_outage => (
            "will stop",
            "give it failover, or an instance on another agent",
        ),
        Some(_) if is_departing => ("will stop", "move it to another agent first"),
        Some(own) if !world.runs(&own) => (
            "will have no instances",
            "change or suspend its clients first",
        ),
        Some(_) => (
            "will have other names or networks",
            "keep the earlier network or alias, or change its clients",
        ),
    };
    let message = format!(
        "{} will no longer reach {server}, which {why}",
        listed(clients)
    );
    let finding = server.tag(Warning::new(Code::ConnectionBroken, message));
    let finding = clients.iter().fold(finding, |finding, it| it.tag(finding));
    // A removal or a suspension is what its command asks for.
    let stays = world.get(server).is_some_and(|it| world.runs(&it)) && !is_departing;
    match stays && clients.iter().any(|it| are_siblings(it, server)) {
        true => finding.with_remedy(remedy).unless_accepted(server.name()),
        false => finding.with_remedy(remedy),
    }
}

fn are_siblings(one: &Id, other: &Id) -> bool {
    matches!((one, other), (Id::Service(one), Id::Service(other))
        if one.parent().is_some_and(|it| other.parent() == Some(it)))
}

/// The workloads that could use a workload or be used by it, whatever their networks.
fn relatives<'a>(world: &World<'a>, own: &Definition<'a>) -> Vec<Definition<'a>> {
    let needed = own
        .dependencies()
        .into_iter()
        .filter_map(|it| world.get(&Id::Service(it)));
    let mut all = Vec::from_iter(needed.filter(|it| world.sees(it)));
    if let Some((id, _)) = own.service() {
        all.extend(world.linked(&Link::Dependency(id.clone())));
        // A site's service stands for its definition, and its own siblings are its copies in the other sites.
        let definition = id.parent().filter(|_| own.is_member());
        all.extend(world.siblings(definition.as_ref().unwrap_or(id)));
    }
    all
}

/// For each workload with a site, the neighbours that the change separates from it.
fn cut_by_sites(both: &Comparison<'_>, after: &Resolver<'_, '_>) -> BTreeMap<Id, BTreeSet<Id>> {
    let mut all = BTreeMap::<Id, BTreeSet<Id>>::new();
    for edit in &both.edits {
        let Some(new) = edit.new.as_ref().filter(|it| !it.networks().is_empty()) else {
            continue;
        };
        if edit
            .old
            .as_ref()
            .is_some_and(|it| it.networks() == new.networks())
        {
            continue;
        }
        let networks = edit.old.iter().flat_map(Definition::networks);
        let peers = networks.flat_map(|it| both.after.linked(&Link::Network(it.name.clone())));
        for other in peers
            .chain(relatives(&both.after, new))
            .filter(|it| are_cut_off(new, it))
        {
            let was = edit.old.clone().zip(both.before.get(&other.id()));
            let counts = match was {
                Some((own, other)) if are_cut_off(&own, &other) => false,
                Some((own, other)) if share_network(&own, &other) => true,
                Some(_) | None => {
                    uses(after, new, &other)
                        || uses(after, &other, new)
                        || new.project().is_some_and(|it| other.project() == Some(it))
                }
            };
            let (in_site, outside) = match new.site() > other.site() {
                true => (edit.id.clone(), other.id()),
                false => (other.id(), edit.id.clone()),
            };
            if counts {
                all.entry(in_site).or_default().insert(outside);
            }
        }
    }
    all
}

fn cut_off(own: &Definition<'_>, others: &BTreeSet<Id>, verb: &str) -> Warning {
    let (id, names) = (own.id(), listed(others));
    let site = own.site().map_or("", |it| &**it);
    let message = format!(
        "{id} {verb} cut off from {names}, because a private network does not leave site {site}"
    );
    let finding = others.iter().fold(
        id.tag(Warning::new(Code::CutOffBySite, message)),
        |finding, it| it.tag(finding),
    );
    finding.about(Kind::Site, site).with_remedy(format!(
        "set `site` to {site} for those too, or remove it from {id}"
    ))
}

/// The neighbours in use that a service cannot reach now.
pub(crate) fn standing<'a>(world: &World<'a>, own: &Definition<'a>, out: &mut Vec<Warning>) {
    if own.site().is_some() && !own.networks().is_empty() {
        let resolver = Resolver::new(world);
        let others = relatives(world, own).into_iter().filter(|it| {
            own.site() > it.site()
                && are_cut_off(own, it)
                && world.runs(it)
                && (uses(&resolver, own, it) || uses(&resolver, it, own))
        });
        let others = BTreeSet::from_iter(others.map(|it| it.id()));
        out.extend((!others.is_empty()).then(|| cut_off(own, &others, "is")));
    }
    out.extend(loopback::standing(world, own));
}
