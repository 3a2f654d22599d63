//! Finds the running single instances whose image has a `VOLUME` that no volume keeps.

use std::collections::BTreeMap;
use std::path::Path;

use shoal_api::container::Settings;
use shoal_api::image::{DaemonOptions, Rules};
use shoal_api::{AgentId, Feature, ServiceId};
use shoal_builtin::extension::WORKLOAD_PREFIX;
use shoal_builtin::services::ServiceRow;
use shoal_client::copy::Inspection;
use shoal_master::State;
use shoal_workload::model::{Container, Instances, Service, Volume};
use shoal_workload::{KeyError, compile};

/// The `VOLUME` directories of running images, by agent and image name.
pub type ImageVolumes = BTreeMap<(AgentId, String), Vec<String>>;

/// The images of a single instance of a native or Compose service that has started, with its agent.
pub fn running(state: &State, row: &ServiceRow) -> Vec<(AgentId, Inspection)> {
    let spec = &row.spec;
    let all = spec
        .containers()
        .iter()
        .map(|it| (&it.task, &it.demands))
        .chain([(&spec.task, &spec.demands)]);
    let is_native = state.level().supports(Feature::Rules6)
        && spec.definition.starts_with(WORKLOAD_PREFIX.as_bytes());
    let all = all
        .filter(|_| spec.instances == 1)
        .filter_map(|(task, demands)| {
            let image = task.image.as_ref()?;
            let settings =
                Some(Settings::among(demands)).filter(|it| it.image_environment || is_native)?;
            let current = state
                .services
                .instances_of(row.number)
                .filter(|(_, it)| it.configured == row.configured);
            let placed = current
                .filter_map(|(_, it)| it.placed())
                .find(|it| it.started.is_some())?;
            let has_options = image.daemon != DaemonOptions::default();
            let mut image = image.for_platform(settings.platform);
            if settings.confined && !has_options {
                image.rules = Rules::Mesos;
            }
            Some((
                placed.agent,
                Inspection {
                    image,
                    cached_only: true,
                    resolves: false,
                },
            ))
        });
    all.collect()
}

/// Why the data of a service is at risk, and the command that protects it.
pub(crate) fn at_risk(
    known: &ImageVolumes,
    state: &State,
    id: &ServiceId,
    row: &ServiceRow,
) -> Option<(String, String)> {
    running(state, row).into_iter().find_map(|(agent, Inspection { image, .. })| {
        let declared = known.get(&(agent, image.name.to_string())).cloned();
        let is_old = state.level().supports(Feature::DockerRules) && !state.offers.agent(agent)?.info.supports(Feature::DockerRules);
        if !is_old && declared.as_ref().is_none_or(Vec::is_empty) {
            return None;
        }
        let service = Service::stored(&row.spec.definition)?;
        let Some(declared) = declared else {
            let why = format!("{id} runs on an agent that is too old to keep the VOLUME directories of its image, if it has any");
            return Some((why, "shoal upgrade status".to_owned()));
        };
        let paths = containers(&service).into_values().find_map(|own| {
            own.image.as_ref().filter(|it| it.0.name.split('@').next() == image.name.split('@').next() && it.0.keep_volumes != Some(false))?;
            let open = declared.iter().filter(|it| !is_mounted(&own, it) && !is_kernel_path(it));
            Some(Vec::from_iter(open.map(String::as_str)).join(", ")).filter(|it| !it.is_empty())
        })?;
        let next = match (state.level().supports(Feature::DockerRules), has_docker_rules(&service)) {
            (false, _) => "shoal upgrade finalize".to_owned(),
            (true, false) if service.images().all(|it| !it.docker_defaults) => format!("shoal restart {id}"),
            (true, false) => "shoal apply --docker-rules FILE".to_owned(),
            (true, true) => "shoal apply FILE".to_owned(),
        };
        let why = format!("{id} has no volume for its image's VOLUME {paths:.300}, so that data is lost when its task is replaced");
        obstacle(id.as_str(), &service).is_none().then_some((why, next))
    })
}

/// Why a service cannot have an anonymous volume.
pub fn obstacle(id: &str, service: &Service) -> Option<String> {
    if !is_single(service) {
        return Some("replicated and standby services stay free to move".to_owned());
    }
    let mut pinned = service.clone();
    pinned
        .volumes
        .push(anonymous("/.anonymous", "anonymous".to_owned()));
    compile::service(id, &pinned)
        .err()
        .map(|it| format!("a volume conflicts with {}", KeyError::join(&it)))
}

/// An anonymous volume.
pub fn anonymous(path: &str, source: String) -> Volume {
    Volume {
        path: path.to_owned(),
        source: Some(source),
        anonymous: true,
        ..Volume::default()
    }
}

/// Whether a container mounts something at a path, or lasting storage above it. A volume there would hide that data.
pub fn is_mounted(own: &Container, path: &str) -> bool {
    let path = Path::new(path);
    let is_lasting = |it: &Volume| {
        !it.read_only
            && (it.source.is_some() || it.size.is_some() || it.host.is_some() || it.nfs.is_some())
    };
    own.tmpfs.iter().any(|it| path == Path::new(&it.0.path))
        || own
            .volumes
            .iter()
            .any(|it| path == Path::new(&it.path) || is_lasting(it) && path.starts_with(&it.path))
}

/// Images for systemd declare /sys/fs/cgroup, which holds no data.
pub fn is_kernel_path(path: &str) -> bool {
    ["/dev", "/proc", "/sys"]
        .iter()
        .any(|it| Path::new(path).starts_with(it))
}

/// The containers of a service, by the name of the sidecar.
pub fn containers(service: &Service) -> BTreeMap<Option<String>, Container> {
    let sidecars = service
        .sidecars
        .iter()
        .map(|(name, it)| (Some(name.clone()), it.clone()));
    sidecars.chain([(None, service.container())]).collect()
}

/// Whether a service has at most one instance, and no standby.
pub fn is_single(service: &Service) -> bool {
    matches!(service.instances, None | Some(Instances::Count(0 | 1)))
        && service.autoscale.is_none()
        && service.standby.unwrap_or(0) == 0
}

/// Whether a service's image follows Docker's rules.
pub fn has_docker_rules(service: &Service) -> bool {
    service.image.as_ref().is_some_and(|it| it.0.docker_rules)
}
