//! Applies Docker's rules to a launch: the hostname, the environment, the resolver and the writable layer.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::Launch;
use shoal_api::container::{Setting, Settings};
use shoal_api::layer::KeptLayer;
use shoal_api::service::TaskTemplate;
use shoal_api::task::Demand;
use shoal_api::{AgentId, ServiceId, ServiceSpec, TaskSpec};
use shoal_ledger::StateHash;

use super::{Definition, env_name, fallback};
use crate::services::INDEX_VARIABLE;
use crate::services::volumes::layers::{Layer, containers};

/// Changes only tasks that have settings of format level 4, or whose main container has some.
pub(super) fn complete(launch: &mut Launch, service: &ServiceId, definition: Definition<'_>) {
    let (tasks, spec) = (fallback::tasks(launch), definition.spec);
    let main = spec.main_settings();
    let hostname = tasks
        .first()
        .filter(|_| main.docker_rules)
        .and_then(|first| {
            // In the host's network, a container has the host's name.
            let is_apart = !spec.networks.is_empty()
                || first.has_no_network()
                || first.environment.get("CONTAINER_ISOLATION") == Some("network/none");
            first
                .hostname()
                .cloned()
                .or_else(|| is_apart.then(|| default_hostname(service, definition)))
        });
    for (at, task) in tasks.iter_mut().enumerate() {
        // Any container of a pod may be the one for which the agent creates the network.
        let mut settings = Vec::from_iter(main.docker_rules.then_some(Setting::OwnNames));
        if at > 0 {
            for &server in main.name_servers.iter() {
                settings.push(Setting::NameServer(server.into()));
            }
            for &domain in main.dns_search.iter() {
                settings.push(Setting::DnsSearch(domain.into()));
            }
            for &option in main.dns_options.iter() {
                settings.push(Setting::DnsOption(option.into()));
            }
        }
        if task.settings().docker_rules {
            let template = spec.containers().get(at).map_or(&spec.task, |it| &it.task);
            settings.push(hidden_variables(task, template, spec));
            if task.hostname().is_none() {
                Arc::make_mut(task)
                    .demands
                    .extend(hostname.clone().map(Demand::Hostname));
            }
        }
        if !settings.is_empty() {
            Arc::make_mut(task)
                .demands
                .push(Demand::Container(settings));
        }
    }
}

/// Twelve hexadecimal digits that survive a restart. With volumes, even ones that wait for a write, they also survive an
/// update, because programs such as RabbitMQ name their data after the host.
/// Other services run two versions at once, which need two names.
fn default_hostname(service: &ServiceId, definition: Definition<'_>) -> Arc<str> {
    let seed = if definition.spec.has_volumes() || definition.spec.seeds().next().is_some() {
        0
    } else {
        definition.spec.config
    };
    let text = format!("{service} {}", definition.index.unwrap_or(0));
    let mut name = format!("{:012x}", StateHash::of_row(seed, text.as_bytes()).0 >> 80);
    // A name without a letter looks like an address, and does not resolve.
    if name.bytes().all(|it| it.is_ascii_digit()) {
        name.replace_range(..1, "a");
    }
    name.into()
}

/// All that the scheduler adds, except the index and `PORT_NAME`.
fn hidden_variables(task: &TaskSpec, template: &TaskTemplate, spec: &ServiceSpec) -> Setting {
    let ports = spec.ports.iter().filter_map(|it| it.name.as_deref());
    let ports = Vec::from_iter(ports.map(|name| format!("PORT_{}", env_name(name))));
    let own = template.environment.iter().map(|(name, _)| &**name);
    let kept = BTreeSet::from_iter(
        own.chain(ports.iter().map(String::as_str))
            .chain([INDEX_VARIABLE]),
    );
    let names = task.environment.iter().map(|(name, _)| name);
    Setting::HiddenVariables(
        names
            .filter(|it| !kept.contains(it))
            .map(Arc::from)
            .collect(),
    )
}

/// Adds a [`KeptLayer`] to each task of a launch whose agent keeps its layer.
pub(super) fn annotate(
    launch: &mut Launch,
    definition: Definition<'_>,
    service: u64,
    agent: AgentId,
) {
    let is_here = |it: &Layer| AgentId::from(it.agent) == agent;
    let tasks = fallback::tasks(launch).iter_mut();
    for (task, (sidecar, demands)) in tasks.zip(containers(definition.spec)) {
        let carry = definition.volumes.and_then(|it| {
            it.carry_source(service).filter(is_here)?;
            it.carry_over(service, sidecar)
        });
        if carry.is_some() || Settings::among(demands).docker_rules {
            let predecessor = definition
                .volumes
                .and_then(|it| it.predecessor(service, definition.index, definition.spec.config));
            let layer = KeptLayer {
                index: definition.index.unwrap_or_default(),
                config: definition.spec.config,
                predecessor: predecessor.filter(is_here).map(|it| it.instance),
                carry,
            };
            let setting = Setting::KeptLayer(Box::new(layer));
            Arc::make_mut(task)
                .demands
                .push(Demand::Container(vec![setting]));
        }
    }
}

#[cfg(test)]
mod tests {

    use shoal_api::network::Network;
    use shoal_api::{InstanceId, Timestamp};

    use super::*;
    use crate::services::launch::build;
    use crate::services::tests::{World, id, spec};

    fn task(index: u32, number: u64) -> Arc<TaskSpec> {
        let mut spec = spec(2, 1);
        spec.networks.push(Network::default());
        spec.demands
            .push(Demand::Container(vec![Setting::DockerRules]));
        spec.task.environment.push(("PORTS".into(), "own".into()));
        let time = Timestamp::default();
        let definition = Definition {
            spec: &spec,
            version: time,
            configured: time,
            index: Some(index),
            delegation: None,
            volumes: None,
        };
        let (agent, info) = World::new(1).agents.list.remove(0);
        let (instance, resources) = (
            InstanceId { service: 1, number },
            spec.task.resources.clone(),
        );
        let launch = build(
            &id("/web"),
            definition,
            instance,
            &[80],
            resources,
            (agent, &info),
        );
        Arc::clone(&fallback::tasks(&mut launch.unwrap())[0])
    }

    #[test]
    fn a_hostname_belongs_to_an_index() {
        assert_eq!(task(0, 1).hostname().unwrap().len(), 12);
        assert_eq!(task(0, 1).hostname(), task(0, 2).hostname());
        assert_ne!(task(0, 1).hostname(), task(1, 1).hostname());
    }

    #[test]
    fn a_hostname_is_never_a_number() {
        for index in 0..2_000 {
            let task = task(index, 1);
            let name = task.hostname().unwrap();
            assert!(name.len() == 12 && name.parse::<u64>().is_err(), "{name}");
        }
    }

    #[test]
    fn a_variable_of_the_service_is_never_hidden() {
        let hidden = task(0, 1).settings().hidden_variables.join(" ");
        assert_eq!(
            hidden,
            "MARATHON_APP_VERSION MESOS_TASK_ID HOST PORT PORT0 PORT_10000"
        );
    }
}
