//! The command, image, resources, environment and volumes of an app or of a container in a pod.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_api::image::Rules;
use shoal_api::service::TaskTemplate;

use super::source::{Source, duration, unless};
use crate::defaults::{CPUS, MEMORY, volume_name};
use crate::model::{
    Command, Constraint, Container, Cpus, DiskType, EnvValue, Fetch, Image, Ipc, Limit, Pull,
    Runtime, SecretRef, Short, Size, Volume,
};

/// The keys that apps, pods and jobs hold in their parsed task. An image's `runtime` is omitted if it is `rules`.
pub(super) fn task(task: &TaskTemplate, rules: Rules) -> Container {
    let amount = |name: &str| task.resources.scalar(name).as_f64();
    let mut own = Container {
        image: task.image.as_ref().map(|own| Short(image(own, rules))),
        cpus: unless(Cpus(amount("cpus")), CPUS),
        memory: unless(Size(amount("mem")), MEMORY),
        disk: unless(Size(amount("disk")), Size(0.0)),
        gpus: unless(amount("gpus") as u32, 0),
        user: task.user.as_deref().map(str::to_owned),
        kill_timeout: task.kill_grace.map(duration),
        ..Container::default()
    };
    match &task.command {
        shoal_api::Command::Image { arguments } => {
            own.args = arguments.iter().map(ToString::to_string).collect();
        }
        shell @ shoal_api::Command::Shell(_) => own.command = Some(command(shell)),
        exec @ shoal_api::Command::Exec { .. } => {
            own.command = Some(command(exec));
            if let Some(Short(image)) = &mut own.image {
                image.override_entrypoint = true;
            }
        }
    }
    let variables = task.environment.iter();
    let variables =
        variables.map(|(name, text)| (name.to_string(), EnvValue::Text(text.to_string())));
    own.env = variables.collect();
    let downloads = task.uris.iter().map(|uri| {
        let plain = uri.value.split(['?', '#']).next().unwrap_or_default();
        let last = plain.rsplit('/').next().unwrap_or_default();
        Short(Fetch {
            url: uri.value.to_string(),
            path: unless(&*uri.file, last).map(str::to_owned),
            extract: unless(uri.extract, !uri.executable),
            executable: uri.executable,
            cache: false,
        })
    });
    own.fetch = downloads.collect();
    own
}

pub(super) fn command(command: &shoal_api::Command) -> Command {
    match command {
        shoal_api::Command::Shell(line) => Command::Shell(line.to_string()),
        shoal_api::Command::Exec { arguments, .. } | shoal_api::Command::Image { arguments } => {
            Command::Exec(arguments.iter().map(ToString::to_string).collect())
        }
    }
}

fn image(image: &shoal_api::Image, rules: Rules) -> Image {
    let mut own = Image {
        name: image.name.to_string(),
        pull: image.fresh.then_some(Pull::Always),
        runtime: (image.rules != rules).then_some(Runtime::Mesos),
        privileged: image.daemon.is_privileged,
        ..Image::default()
    };
    for (key, value) in &image.daemon.parameters {
        let values = own.docker_options.entry(key.to_string()).or_default();
        values.0.push(value.to_string());
    }
    own
}

pub(super) fn of_app(source: &mut Source, parsed: &TaskTemplate) -> Container {
    let mut own = task(parsed, Rules::Docker);
    source.skip(
        "",
        "cmd args cpus mem disk taskKillGracePeriodSeconds container/type",
    );
    source.skip(
        "/container/docker",
        "image forcePullImage privileged parameters",
    );
    own.env = environment(source, "", "env");
    shared(source, &mut own, "", ["", "container/docker", "fetch"]);
    linux(source, &mut own, "/container");
    for at in source.elements("/container", "volumes") {
        let mut volume = backing(source, &at, "hostPath");
        volume.path = source.text(&at, "containerPath").unwrap_or_default();
        let is_read_only = source.text(&at, "mode").is_some_and(|mode| mode == "RO");
        volume.read_only = is_read_only && volume.host.is_some();
        if volume.size.is_some() {
            volume.path = volume.path.replace("./", "").replace('/', "");
        }
        own.volumes.push(volume);
    }
    own
}

/// A container of a pod that has these variables and volumes.
pub(super) fn of_pod(
    source: &mut Source,
    at: &str,
    parsed: &TaskTemplate,
    env: &BTreeMap<String, EnvValue>,
    volumes: &BTreeMap<String, Volume>,
) -> Container {
    let mut own = task(parsed, Rules::Mesos);
    source.skip(
        at,
        "name exec/command exec/overrideEntrypoint lifecycle/killGracePeriodSeconds",
    );
    source.skip(
        at,
        "resources/cpus resources/mem resources/disk image/kind image/id image/forcePull",
    );
    own.env.clone_from(env);
    own.env.extend(environment(source, at, "environment"));
    shared(source, &mut own, at, ["resources/", "image", "artifacts"]);
    linux(source, &mut own, at);
    for at in source.elements(at, "volumeMounts") {
        let name = source.text(&at, "name").unwrap_or_default();
        let mut volume = volumes.get(&name).cloned().unwrap_or_default();
        volume.path = source.text(&at, "mountPath").unwrap_or_default();
        volume.read_only = source.flag(&at, "readOnly") && volume.host.is_some();
        if volume.host.is_none() && volume.secret.is_none() {
            volume.name = unless(name, volume_name(&volume.path));
        }
        own.volumes.push(volume);
    }
    own
}

/// The fields that have one form in apps and pods, given where the resources, the image and the downloads are.
fn shared(
    source: &mut Source,
    own: &mut Container,
    at: &str,
    [resources, image, fetch]: [&str; 3],
) {
    source.skip(at, "user");

    source.skip_default(at, &format!("{resources}gpus"), own.gpus.unwrap_or(0));
    own.tty = source.flag(at, "tty");
    own.limits.cpus = source.take(at, "resourceLimits/cpus");
    let memory = source.size(at, "resourceLimits/mem").map(Limit::At);
    own.limits.memory = memory.or_else(|| source.take(at, "resourceLimits/mem"));
    if let Some(Short(own)) = &mut own.image {
        own.auth_secret = source.secret(at, &format!("{image}/pullConfig/secret"));
    }
    for (at, Short(fetch)) in source.elements(at, fetch).iter().zip(&mut own.fetch) {
        source.skip(at, "uri destPath extract executable");
        fetch.cache = source.flag(at, "cache");
    }
}

pub(super) fn environment(
    source: &mut Source,
    at: &str,
    field: &str,
) -> BTreeMap<String, EnvValue> {
    source.entries(at, field, |source, value| match value {
        Value::String(text) => Some(EnvValue::Text(text.clone())),
        other => {
            let secret = source.source_of(other["secret"].as_str()?)?;
            Some(EnvValue::Secret(SecretRef { secret }))
        }
    })
}

/// The keys of a volume that say what it mounts. `host` is the field for a path of the agent.
pub(super) fn backing(source: &mut Source, at: &str, host: &str) -> Volume {
    let disk = format!("{at}/persistent");
    let disk_profile = source.text(&disk, "profileName");
    let implied = match disk_profile {
        Some(_) => DiskType::Mount,
        None => DiskType::Root,
    };
    let constraints: Vec<Vec<String>> = source.take(&disk, "constraints").unwrap_or_default();
    let constraints = constraints.iter();
    Volume {
        host: source.text(at, host),
        secret: source.secret(at, "secret"),
        size: source.size(&disk, "size"),
        disk_type: source.take(&disk, "type").filter(|kind| *kind != implied),
        disk_profile,
        max_size: source.size(&disk, "maxSize"),
        disk_constraints: Vec::from_iter(constraints.filter_map(|one| Constraint::from_words(one))),
        ..Volume::default()
    }
}

fn linux(source: &mut Source, own: &mut Container, at: &str) {
    let is_unconfined = source.flag(at, "linuxInfo/seccomp/unconfined");
    let profile = source.text(at, "linuxInfo/seccomp/profileName");
    own.seccomp = profile.or(is_unconfined.then(|| "unconfined".to_owned()));
    (own.ipc, own.shm_size) = ipc(source, at);
}

pub(super) fn ipc(source: &mut Source, at: &str) -> (Option<Ipc>, Option<Size>) {
    let shm_size = source.size(at, "linuxInfo/ipcInfo/shmSize");
    let mode = source.text(at, "linuxInfo/ipcInfo/mode");
    let ipc = mode.map(|mode| match mode.as_str() {
        "PRIVATE" => Ipc::Private,
        _ => Ipc::Shared,
    });
    (ipc.filter(|_| shm_size.is_none()), shm_size)
}
