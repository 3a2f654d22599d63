//! The TCP ports that a task has declared. `shoal port-forward` reaches only these.

use shoal_api::network::Transport;
use shoal_api::service::ServicePort;
use shoal_api::task::Assignment;
use shoal_api::{InstanceId, Value};
use shoal_client::resolve::TaskPort;
use shoal_master::{State, services_framework};

use crate::limits;

/// The ports of a task. The containers of a pod share their network, so each has the ports of the whole instance.
pub(super) fn ports_of(state: &State, task: &Assignment) -> Vec<TaskPort> {
    of_instance(state, task).unwrap_or_else(|| of_resources(task))
}

fn of_instance(state: &State, task: &Assignment) -> Option<Vec<TaskPort>> {
    let id = InstanceId::parse(task.key.task.as_str());
    let id = id.filter(|_| task.key.framework == services_framework())?;
    let instance = state.services.instance(id)?;
    let service = state.services.numbered(id.service)?;
    let spec = service.goal.definition(instance.configured);
    let ports = spec.ports.iter().zip(&instance.placed()?.ports);
    // An instance can be older than every definition that the service keeps.
    let has_network = !spec.networks.is_empty() || !task.spec.networks().is_empty();
    let port = |(declared, assigned): (&ServicePort, &u16)| {
        let mapping = declared.mapping.as_ref();
        let inside = mapping.map(|it| it.inside).filter(|port| *port != 0);
        let is_tcp = mapping.is_none_or(|it| it.transports.contains(&Transport::Tcp));
        is_tcp.then(|| TaskPort {
            name: declared.name.as_deref().map(str::to_owned),
            host: declared.has_host_port().then_some(*assigned),
            container: has_network.then(|| inside.unwrap_or(*assigned)),
        })
    };
    Some(ports.filter_map(port).collect())
}

fn of_resources(task: &Assignment) -> Vec<TaskPort> {
    let port = |host, container| TaskPort {
        name: None,
        host: Some(host),
        container,
    };
    let networks = task.spec.networks();
    if !networks.is_empty() {
        let mappings = networks.iter().flat_map(|network| &network.ports);
        let mappings = mappings.filter(|it| it.transport == Transport::Tcp);
        return (mappings.map(|it| port(it.host, Some(it.container)))).collect();
    }
    let mut numbers = Vec::new();
    let all = &task.spec.resources;
    for resource in all
        .named("ports")
        .chain(all.named(shoal_api::host_ports::NAME))
    {
        if let Value::Ranges(ranges) = &resource.value {
            let held = ranges.iter().flat_map(|range| range.begin..=range.end);
            numbers.extend(held.take(limits::FORWARDABLE_PORTS));
        }
    }
    let numbers = numbers.into_iter().filter_map(|it| u16::try_from(it).ok());
    numbers.map(|number| port(number, None)).collect()
}
