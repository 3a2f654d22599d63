//! A Marathon app or pod as a service.

use std::collections::BTreeMap;

use shoal_api::ServiceSpec;
use shoal_api::extension::Extension;
use shoal_api::pod::Pod as ParsedPod;
use shoal_marathon::stored;

use super::checks::Checks;
use super::source::{Source, unless};
use super::{Exported, container, extension, policy, ports};
use crate::defaults::{NO_NETWORK, port_variable};
use crate::model::{
    Cpus, EnvValue, HostPort, Instances, Network, Pod, Service, Short, Shorthand, Size,
};

pub(super) fn export(spec: &ServiceSpec) -> Exported<Service> {
    let mut source = Source::new(stored(spec));
    let extension: Extension = source.take("", Extension::KEY).unwrap_or_default();
    let mut service = match &spec.pod {
        None => app(&mut source, spec, &extension),
        Some(parsed) => pod(&mut source, spec, parsed, &extension),
    };
    source.skip("", "networks role");
    if !spec.networks.is_empty() {
        service.network = ports::networks(&spec.networks);
    }
    let implied = if service.is_persistent() {
        "marathon"
    } else {
        "*"
    };
    service.role = unless(spec.holding.role.as_str(), implied).map(str::to_owned);
    service.labels = source.labels("");
    policy::export(spec, &mut service);
    if service.instances == Some(Instances::All) && spec.instances == 0 {
        source.warn("it is suspended, and applying `instances = \"all\"` resumes it".to_owned());
    }
    extension::set_lifecycle(&extension, &mut service);
    Exported {
        native: service,
        warnings: source.finish(),
    }
}

fn app(source: &mut Source, spec: &ServiceSpec, extension: &Extension) -> Service {
    let mut service = Service::from(container::of_app(source, &spec.task));
    source.skip(
        "",
        "constraints dependencies upgradeStrategy unreachableStrategy killSelection requirePorts",
    );
    source.skip(
        "",
        "backoffSeconds backoffFactor maxLaunchDelaySeconds residency/taskLostBehavior",
    );
    source.skip_default("", "residency/relaunchEscalationTimeoutSeconds", 3600);
    service.resource_roles = source.take("", "acceptedResourceRoles").unwrap_or_default();
    let dependencies = spec.dependencies.iter();
    let dependencies = dependencies.map(|path| path.trim_start_matches('/').to_owned());
    service.depends_on = dependencies.collect();

    let names = ports::names(&spec.ports);
    let mut places = source.elements("", "portDefinitions");
    places.extend(source.elements("/container", "portMappings"));
    let is_in_order = names.is_sorted();
    for (index, (name, at)) in names.iter().zip(places).enumerate() {
        let mut port = ports::port(source, &at, name, &spec.ports[index], extension);
        port.index = (!is_in_order).then_some(index as u16);
        service.ports.insert(name.clone(), port);
    }
    implied_variables(source, spec, &mut service);

    let checks = Checks {
        names: &names,
        has_one_port: names.len() == 1,
    };
    for (at, health) in source.elements("", "healthChecks").iter().zip(&spec.health) {
        service.health.0.push(checks.health(source, at, health));
    }
    service.check = (spec.check.as_ref()).map(|check| checks.check(source, "/check", check));
    service.ready = (spec.readiness.as_ref()).map(|ready| checks.ready(source, ready));
    service
}

/// Removes the variables that translation adds to an app.
fn implied_variables(source: &mut Source, spec: &ServiceSpec, service: &mut Service) {
    let text = |text: &str| EnvValue::Text(text.to_owned());
    let definition = String::from_utf8_lossy(&spec.definition);
    for (name, port) in &service.ports {
        let (Some(number), variable) = (port.container, port_variable(name)) else {
            continue;
        };
        match service.env.get(&variable) {
            Some(value) if *value == text(&number.to_string()) => {
                drop(service.env.remove(&variable))
            }
            None if port.host != Some(HostPort::Number(number))
                && definition.contains(&variable) =>
            {
                source.warn(format!(
                    "${variable} is the host port now, and is the container port in the native format"
                ));
            }
            Some(_) | None => {}
        }
    }
    let is_isolated = service.env.get(NO_NETWORK.0) == Some(&text(NO_NETWORK.1));
    if is_isolated && spec.networks.is_empty() && service.ports.is_empty() {
        service.env.remove(NO_NETWORK.0);
        service.network.0.push(Short(Network::expand("none")));
    }
}

fn pod(
    source: &mut Source,
    spec: &ServiceSpec,
    parsed: &ParsedPod,
    extension: &Extension,
) -> Service {
    let env = container::environment(source, "", "environment");
    let mut volumes = BTreeMap::new();
    for at in source.elements("", "volumes") {
        let name = source.text(&at, "name").unwrap_or_default();
        volumes.insert(name, container::backing(source, &at, "host"));
    }
    let is_main = |one: &&shoal_api::pod::Container| *one.name == *Extension::MAIN;
    let main = parsed.containers.iter().find(is_main);
    let main = main.or(parsed.containers.first());
    let main = main.map_or(Extension::MAIN, |main| &main.name);

    let names = ports::names(&spec.ports);
    let mut all_ports = names.iter().zip(&spec.ports);
    let mut containers = BTreeMap::new();
    for (at, one) in source
        .elements("", "containers")
        .iter()
        .zip(&parsed.containers)
    {
        let mut own = container::of_pod(source, at, &one.task, &env, &volumes);
        for (at, (name, port)) in source.elements(at, "endpoints").iter().zip(&mut all_ports) {
            let port = ports::port(source, at, name, port, extension);
            own.ports.insert(name.clone(), port);
        }
        let checks = Checks {
            names: &names,
            has_one_port: one.ports == 1,
        };
        let (health, check) = (format!("{at}/healthCheck"), format!("{at}/check"));
        own.health.0 = Vec::from_iter(
            one.health
                .iter()
                .map(|it| checks.health(source, &health, it)),
        );
        own.check = (one.check.as_ref()).map(|it| checks.check(source, &check, it));
        // The main container's own labels are not exported: the service's `labels` are the pod's.
        if *one.name != *main {
            own.labels = source.labels(at);
        }
        containers.insert(one.name.to_string(), own);
    }
    let mut service = Service::from(containers.remove(main).unwrap_or_default());
    service.sidecars = containers;
    let overhead = |name: &str| unless(parsed.overhead.scalar(name).as_f64(), 0.0);
    let (ipc, shm_size) = container::ipc(source, "");
    let pod = Pod {
        main: unless(main, Extension::MAIN).map(str::to_owned),
        cpus: overhead("cpus").map(Cpus),
        memory: overhead("mem").map(Size),
        disk: overhead("disk").map(Size),
        ipc,
        shm_size,
        ..Pod::default()
    };
    service.pod = Some(pod).filter(|pod| *pod != Pod::default() || service.sidecars.is_empty());
    let roles = source.take("/scheduling/placement", "acceptedResourceRoles");
    service.resource_roles = roles.unwrap_or_default();
    source.skip("", "user executorResources");
    source.skip(
        "/scheduling",
        "placement/constraints backoff upgrade unreachableStrategy killSelection",
    );
    service
}
