//! A service, with or without sidecars.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use shoal_api::extension::Extension;
use shoal_api::image::Rules;
use shoal_api::linux::Ipc;
use shoal_api::service::{InstanceId, ServiceId, ServiceSpec, TaskTemplate, Victim};
use shoal_api::task::Demand;
use shoal_api::{Command, Resources, pod};

use super::checks::Checks;
use super::key::{Key, KeyError};
use super::task::{self, Task};
use super::volumes::{self, Scratch};
use super::{context, extension, network, policy};
use crate::Workload;
use crate::defaults::NO_NETWORK;
use crate::limits::{CONTAINERS, INSTANCES, VARIABLES_BYTES};
use crate::model::{
    Constraint, Container, Instances, KillFirst, NetworkMode, Pod, Runtime, Service, Short,
    is_default,
};

/// A service as the ledger stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompiledService {
    /// Its absolute id.
    pub id: ServiceId,
    /// Its tasks and policies.
    pub spec: ServiceSpec,
}

/// Compiles a service. The `source` of each template must have been replaced by its `content`.
///
/// # Errors
/// The keys that are invalid.
pub fn service(name: &str, service: &Service) -> Result<(ServiceId, ServiceSpec), Vec<KeyError>> {
    let root = Key::root(&json!(service));
    let (written, service) = (service, &*service.with_implied_network());
    // The other keys are checked even if the name is invalid.
    let id = path(&root, name).unwrap_or_else(|| ServiceId::new("/invalid").expect("it is a path"));
    let is_route = matches!(
        name.rsplit('/').next(),
        Some("restart" | "tasks" | "versions")
    );
    let why = "invalid name: it cannot end with `restart`, `tasks` or `versions`";
    root.refuse_if(is_route && !service.is_pod(), "", why);
    for name in service.labels.keys().filter(|it| it.starts_with("SHOAL_")) {
        let why = "labels that start with SHOAL_ are reserved; use `update`, `autoscale`, `restart`, `notify` or `priority`";
        root.at("labels").item(name).refuse("", why);
    }
    if NetworkMode::of(&service.network.0) == NetworkMode::None
        && service.env.contains_key(NO_NETWORK.0)
    {
        root.refuse(
            "network",
            format!("\"none\" sets {}; remove it from `env`", NO_NETWORK.0),
        );
    }
    let mut spec = compile(&root, &id, service);
    super::named::of_service(&root, &id, service.site.as_deref(), &mut spec);
    super::private_network::of_service(&root, &id, service, &mut spec);
    policy::check_snapshots(&root.at("snapshots"), service);
    policy::check_error_rate(&root.at("update.max_error_rate"), service);
    super::exclusive::check(&root, service, &spec);
    super::supervision::add(&root, service, &mut spec);
    let network = NetworkMode::of(&service.network.0);
    super::container::check_network(&root, &service.container(), network);
    for (name, own) in &service.sidecars {
        let key = root.at("sidecars").item(name);
        super::container::check_network(&key, own, network);
        let why = "the containers of a pod share one resolver; set `dns` on the service";
        key.refuse_if(!is_default(&own.dns), "dns", why);
        extension::add_to_sidecar(&key, name, own, &mut spec);
    }
    let additions = service.extension();
    spec.config = config(&spec, service, additions.clone());
    super::digests::pin(&root.at("digests"), service, &mut spec);
    extension::check(&root, &service.templates, &additions);
    root.include(extension::add_to_service(
        &additions,
        &mut spec,
        service.restart.offline.is_some(),
    ));
    super::supervision::add_index_rules(&root, service, &mut spec);
    // Scaling changes the count without writing a definition.
    let instances = service.instances.filter(|it| *it == Instances::All);
    spec.definition = Workload::Service(Box::new(Service {
        instances,
        ..written.clone()
    }))
    .encode();
    root.finish(Some((id, spec)))
}

fn path(key: &Key, name: &str) -> Option<ServiceId> {
    let path = format!("/{}", name.strip_prefix('/').unwrap_or(name));
    let why = match path.len() > ServiceId::BYTES {
        true => format!("invalid name: it is longer than {} bytes", ServiceId::BYTES),
        false => "invalid name: use lower-case letters, digits, hyphens and dots, and slashes between groups".to_owned(),
    };
    key.accept("", ServiceId::new(&path).or(Err(why)))
}

fn compile(root: &Key, id: &ServiceId, service: &Service) -> ServiceSpec {
    let main = service.main_container();
    root.at_most("sidecars", service.sidecars.len(), CONTAINERS - 1);
    let mut containers = vec![(root.clone(), &main)];
    let sidecars = service.sidecars.iter().take(CONTAINERS);
    containers.extend(sidecars.map(|(name, own)| (root.at("sidecars").item(name), own)));
    let pod = service
        .is_pod()
        .then(|| Box::new(pod(root, id, service, &containers)));
    let (mut task, demands) = match &pod {
        Some(pod) => (together(&pod.containers, None, &pod.overhead), Vec::new()),
        None => single_task(root, service, &main),
    };
    task.constraints = service
        .constraints
        .iter()
        .map(Constraint::compile)
        .collect();
    let checks = Checks {
        key: root,
        own: &main,
        first_port: 0,
    };
    let (mut health, mut check) = (Vec::new(), None);
    if pod.is_none() {
        task.context = context::of_service(
            id,
            &task.resources,
            &labels(&service.labels, &BTreeMap::new()),
        );
        (health, check) = (checks.health(), checks.informational());
    }
    let kind = policy::kind(root, service);
    let dependencies = service.depends_on.iter().enumerate();
    let dependencies = dependencies.filter_map(|(index, name)| {
        path(&root.at("depends_on").item(index), &name.replace('_', "/"))
    });
    super::runtime::check_pod(&containers);
    ServiceSpec {
        instances: root.within("instances", service.count(), 0..=INSTANCES as u32),
        task,
        networks: network::networks(root, &service.network.0),
        ports: network::ports(root, service, &containers),
        health,
        readiness: service.ready.as_ref().and_then(|it| checks.readiness(it)),
        check,
        upgrade: policy::upgrade(&root.at("update"), service),
        trial: policy::trial(&root.at("update"), &service.update),
        backoff: policy::backoff(&root.at("backoff"), &service.backoff),
        unreachable: policy::unreachable(&root.at("unreachable"), service),
        victim: match service.kill_first {
            None | Some(KillFirst::Youngest | KillFirst::HighestIndex) => Victim::Youngest,
            Some(KillFirst::Oldest) => Victim::Oldest,
        },
        dependencies: dependencies.map(Arc::from).collect(),
        config: 0,
        definition: Bytes::new(),
        decoded: Default::default(),
        pod,
        holding: volumes::holding(root, service, &containers),
        demands,
        priority: (service.priority.as_ref()).map(|it| policy::priority(&root.at("priority"), it)),
        restarts: policy::restarts(&root.at("restart"), &service.restart, &kind),
        kind,
    }
}

fn single_task(root: &Key, service: &Service, main: &Container) -> (TaskTemplate, Vec<Demand>) {
    let (task, mut demands) = Task::compile(root, main, Scratch::Own).into_parts();
    // Authorization reads demands, and not the variable that disables the network of other services.
    if NetworkMode::of(&service.network.0) == NetworkMode::None
        && shoal_api::container::Settings::among(&demands).confined
    {
        demands.push(Demand::NoNetwork);
    }
    (task, demands)
}

/// A hash of everything whose change replaces the instances. The count, the routing, the standbys and the policies
/// that only masters apply to a running service are left out.
fn config(spec: &ServiceSpec, service: &Service, mut hooks: Extension) -> u64 {
    (hooks.ports, hooks.standby, hooks.takeover_after_ms) = Default::default();
    let ServiceSpec {
        task,
        ports,
        health,
        readiness,
        check,
        upgrade,
        backoff,
        unreachable,
        victim,
        dependencies,
        pod,
        networks,
        holding,
        demands,
        restarts,
        instances: _,
        kind: _,
        trial: _,
        config: _,
        definition: _,
        decoded: _,
        priority: _,
    } = spec;
    let tasks = (
        task, ports, health, readiness, check, pod, networks, holding, demands,
    );
    let policies = (
        upgrade,
        backoff,
        unreachable,
        victim,
        dependencies,
        restarts.offline,
    );
    let bytes = postcard::to_vec(&(tasks, policies, &service.labels, json!(hooks).to_string()));
    xxhash_rust::xxh3::xxh3_64(&bytes.expect("a service is plain data"))
}

fn labels(
    inherited: &BTreeMap<String, String>,
    own: &BTreeMap<String, String>,
) -> Vec<(Arc<str>, Arc<str>)> {
    let all = inherited
        .iter()
        .filter(|(name, _)| !own.contains_key(*name))
        .chain(own);
    all.map(|(name, value)| (name.as_str().into(), value.as_str().into()))
        .collect()
}

fn pod(root: &Key, id: &ServiceId, service: &Service, all: &[(Key, &Container)]) -> pod::Pod {
    let settings = service.pod.clone().unwrap_or_default();
    let ipc = task::ipc(&root.at("pod"), settings.ipc, settings.shm_size);
    let main = settings.main.as_deref().unwrap_or(Extension::MAIN);
    let why = format!("`{main}` is the service's own container; rename this sidecar");
    root.at("sidecars")
        .item(main)
        .refuse_if(service.sidecars.contains_key(main), "", &why);
    let names = [main]
        .into_iter()
        .chain(service.sidecars.keys().map(String::as_str));
    let (mut containers, mut first_port, mut bytes) = (Vec::new(), 0, 0);
    for ((key, own), name) in all.iter().zip(names) {
        let named = if containers.is_empty() {
            root.at("pod.main")
        } else {
            key.clone()
        };
        named.label("", &name.to_ascii_lowercase());
        let task_id = InstanceId {
            service: 0,
            number: 0,
        }
        .container_task(id, name);
        named.refuse_if(
            task_id.is_err(),
            "",
            "is too long in combination with the service's name",
        );
        let mut one = container(
            name,
            &Checks {
                key,
                own,
                first_port,
            },
        );
        one.task.context = context::of_container(
            id,
            name,
            &one.task.resources,
            &labels(&service.labels, &own.labels),
        );
        Ipc::inherit(&mut one.demands, ipc);
        if NetworkMode::of(&service.network.0) == NetworkMode::None {
            one.demands.push(Demand::NoNetwork);
        }
        let variables = one.task.environment.iter().chain(&one.task.context);
        bytes += variables
            .map(|(name, value)| name.len() + value.len())
            .sum::<usize>();
        if bytes > VARIABLES_BYTES {
            root.refuse(
                "env",
                format!("all variables and labels together have more than {VARIABLES_BYTES} bytes"),
            );
            break;
        }
        first_port += own.ports.len();
        containers.push(one);
    }
    pod::Pod {
        containers,
        overhead: overhead(&root.at("pod"), &settings),
    }
}

fn overhead(key: &Key, settings: &Pod) -> Resources {
    let amounts = [
        ("cpus", settings.cpus.unwrap_or_default().0),
        ("memory", settings.memory.unwrap_or_default().0),
        ("disk", settings.disk.unwrap_or_default().0),
    ];
    task::resources(key, &amounts)
}

fn container(name: &str, checks: &Checks<'_>) -> pod::Container {
    let Checks { key, own, .. } = checks;
    if let Some(Short(image)) = &own.image {
        let why = "needs a Docker daemon, which cannot start the containers of a pod as one group";
        key.refuse_if(image.runtime == Some(Runtime::Docker), "image.runtime", why);
        key.refuse_if(
            !image.docker_options.is_empty(),
            "image.docker_options",
            why,
        );
    }
    let why = "each container of a pod has one health check; combine them in a `command`";
    key.refuse_if(own.health.0.len() > 1, "health", why);
    let (mut task, demands) = Task::compile(key, own, Scratch::Shared).into_parts();
    let has_docker_rules = own.image.as_ref().is_some_and(|it| it.0.docker_rules);
    if let Some(image) = task.image.as_mut().filter(|_| !has_docker_rules) {
        image.rules = Rules::Mesos;
    }
    pod::Container {
        name: name.into(),
        task,
        ports: own.ports.len() as u16,
        health: checks.health().pop(),
        check: checks.informational(),
        demands,
    }
}

/// The containers of a pod as one task, for placement.
pub fn together(
    containers: &[pod::Container],
    user: Option<&str>,
    overhead: &Resources,
) -> TaskTemplate {
    let mut resources = overhead.clone();
    for container in containers {
        // Each has one amount of a name, so that nothing can clash.
        let _ = resources.add(&container.task.resources);
    }
    let first = containers.first().map(|one| one.task.command.clone());
    TaskTemplate {
        command: first.unwrap_or_else(|| Command::Shell(Arc::from(""))),
        context: Vec::new(),
        environment: Vec::new(),
        user: user.map(Arc::from),
        resources,
        uris: Vec::new(),
        constraints: Vec::new(),
        kill_grace: None,
        image: None,
    }
}
