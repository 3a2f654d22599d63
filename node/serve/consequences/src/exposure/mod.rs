//! The exposure model: the ways into each port, and the protection on each.

mod bypasses;
pub(crate) mod ingress;
pub(crate) mod protected_routes;

use std::collections::BTreeSet;
use std::net::IpAddr;

use shoal_api::host_ports;
use shoal_v1::warning::{Code, Warning};
use shoal_workload::model::Job;

use crate::definition::Definition;
use crate::index::Link;
use crate::report::listed;
use crate::world::{Comparison, Edit, World};

const OWN_ADDRESS: &str = "each selected agent's own address (`agent_http`)";
const OTHER_ADDRESSES: &str = "to listen on another address of a host, set `publish_extra_address` in its agent's \
                               configuration (\"0.0.0.0\" for all), and restart that agent";

/// A socket that agents open for a workload.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Listener {
    /// A fixed port on the agent of each task.
    Host(u16),
    /// A published port with `publish_address`.
    At(u16, String),
    /// A published port on the agents' own addresses.
    Published(u16),
}

fn listeners(own: &Definition<'_>) -> BTreeSet<Listener> {
    let (mut all, mut fixed) = (BTreeSet::new(), Vec::new());
    if let Definition::Job(..) = own {
        fixed.extend(
            Job::stored(own.stored())
                .iter()
                .flat_map(|it| &it.port_mappings)
                .map(|it| it.host),
        );
    }
    for (_, port) in own.native().iter().flat_map(|it| it.all_ports()) {
        fixed.extend(port.host_port());
        all.extend(port.publish.map(|number| match &port.publish_address {
            Some(address) => Listener::At(number, address.clone()),
            None => Listener::Published(number),
        }));
    }
    fixed.retain(|it| *it != 0 && !host_ports::is_dynamic(*it));
    all.extend(fixed.into_iter().map(Listener::Host));
    all
}

pub(crate) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let mut notes = Vec::new();
    for edit in &both.edits {
        let Some(new) = edit.redefined() else {
            continue;
        };
        notes.extend(opened(&both.after, edit, new));
        out.extend(bypasses::added(edit.old.as_ref(), new));
        out.extend(not_internal(&both.after, edit, new));
        out.extend(
            edit.update()
                .into_iter()
                .flat_map(protected_routes::weakened),
        );
    }
    // Only the last note keeps its remedy, so that the advice is not repeated.
    if let Some(last) = notes.iter().rposition(|it| !it.remedy.is_empty()) {
        notes[..last].iter_mut().for_each(|it| it.remedy.clear());
    }
    out.extend(notes);
    for finding in protected_routes::uncovered(both) {
        let id = finding.service().unwrap_or_default().to_owned();
        let remedy = "protect that service's route too, or remove it first";
        out.push(finding.with_remedy(remedy).unless_accepted(id));
    }
    ingress::compare(both, out);
}

pub(crate) fn standing(own: &Definition<'_>, out: &mut Vec<Warning>) {
    out.extend(bypasses::standing(own));
}

/// Whether the agents listen on loopback addresses, as those of a development cluster do.
fn is_on_loopback(world: &World<'_>) -> bool {
    let first = world
        .agents()
        .next()
        .and_then(|it| it.1.http.host.parse::<IpAddr>().ok());
    first.is_some_and(|it| it.is_loopback())
}

/// Says on which addresses the new ports of a workload listen.
fn opened(world: &World<'_>, edit: &Edit<'_>, new: &Definition<'_>) -> Vec<Warning> {
    let (id, old) = (
        &edit.id,
        edit.old.as_ref().map(listeners).unwrap_or_default(),
    );
    let describe = |listener: &Listener| {
        let (message, remedy) = match listener {
            Listener::Host(port) => (
                format!("{id} opens host port {port} on every address of its agent"),
                "",
            ),
            Listener::At(port, address) => (format!("{id} publishes port {port} on {address}"), ""),
            Listener::Published(_) if is_on_loopback(world) => return None,
            Listener::Published(port) => {
                let project = new.native().and_then(|it| it.project);
                let loopback = project.map_or("", |_| ", and on 127.0.0.1 if it is free there");
                (
                    format!("{id} publishes port {port} on {OWN_ADDRESS}{loopback}"),
                    OTHER_ADDRESSES,
                )
            }
        };
        Some(
            id.tag(Warning::note(Code::HostPortOpens, message))
                .with_remedy(remedy),
        )
    };
    listeners(new)
        .difference(&old)
        .filter_map(describe)
        .collect()
}

/// Refuses a service that can connect to the outside through networks that other projects declare `internal`. A Compose
/// file inherits the key, and a native one must repeat it.
fn not_internal(world: &World<'_>, edit: &Edit<'_>, new: &Definition<'_>) -> Option<Warning> {
    let open = Vec::from_iter(
        new.networks()
            .iter()
            .filter(|it| !it.internal)
            .map(|it| &it.name),
    );
    if open.is_empty()
        || edit
            .old
            .as_ref()
            .is_some_and(|it| it.networks() == new.networks())
    {
        return None;
    }
    let project = new.native()?.project;
    let is_internal = |name: &&std::sync::Arc<str>| {
        world
            .linked(&Link::Network((*name).clone()))
            .iter()
            .any(|other| {
                other
                    .networks()
                    .iter()
                    .any(|it| it.internal && it.name == **name)
                    && other.native().and_then(|it| it.project) != project
            })
    };
    open.iter().all(is_internal).then(|| {
        let (id, names) = (&edit.id, listed(&open));
        let message = format!(
            "{id}: it can connect to the outside, although other services declare {names} internal"
        );
        id.tag(Warning::new(Code::NetworkNotInternal, message))
            .with_remedy("add `internal: true` to the network in this file too")
            .unless_accepted(id)
    })
}
