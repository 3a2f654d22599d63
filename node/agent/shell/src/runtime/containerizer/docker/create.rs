//! Pulls the image of a Docker container, and creates the container.

use std::path::Path;

use shoal_agent::Spawn;
use shoal_agent::image::{Owner, find_user};
use shoal_api::image::DaemonOptions;
use shoal_api::isolation::CapabilitySet;
use shoal_api::task::Assignment;
use shoal_api::{HostPort, Image, TaskSpec};
use shoal_host::cancel::Cancel;
use shoal_keeper::protocol::{Fixture, Identity, Request};

use super::client::{LABEL, PID_NS_LABEL};
use super::options::{self, Options, USE_MESOS};
use super::{Docker, name_of};
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::containerizer::oci::image::{self, SANDBOX};
use crate::runtime::containerizer::{command, init};
use crate::runtime::isolators::isolation::Isolation;
use crate::runtime::isolators::mounts::FileAccess;
use crate::runtime::isolators::selection::IsolatorSet;
use crate::runtime::isolators::{host_access, ipc};
use crate::runtime::keeper;
use crate::runtime::sandbox::private::View;
use crate::settings::isolation::Isolator;

/// Pulls a task's image, unless its options conflict with the isolators.
///
/// # Errors
/// The conflict, or the failure of the pull.
pub fn provide(
    docker: &Docker,
    isolation: &Isolation,
    image: &Image,
    isolators: &IsolatorSet,
    cancel: &Cancel,
) -> Result<(), String> {
    let is_restricted = isolation.grants.bounding.is_some() || isolators.has(Isolator::Landlock);
    let has_options = image
        .daemon
        .parameters
        .iter()
        .any(|it| &*it.0 != "platform");
    if is_restricted && (image.daemon.is_privileged || has_options) {
        return Err(
            "privileged containers and Docker parameters are not allowed, because they could \
             bypass this agent's restrictions (bounding_capabilities, linux/landlock)"
                .to_owned(),
        );
    }
    if isolators.users().is_some() {
        return Err(format!(
            "the task needs a user namespace ({}), which the Docker daemon does not provide: {USE_MESOS}",
            Isolator::Users(0).as_str()
        ));
    }
    docker.client.provide(image, cancel)
}

/// The `USER` of an image, if it is numeric. Only the image's own files resolve a name, which could stand for uid 0.
///
/// # Errors
/// The daemon cannot be asked.
pub fn numeric_user(docker: &Docker, image: &Image) -> Result<Option<Owner>, String> {
    let user = docker.client.user(image);
    let user = user.map_err(|why| format!("cannot inspect image '{}': {why}", image.name))?;
    Ok(find_user(&user, "", "").ok())
}

/// Copies a directory of a task's image, with its ownership, into the empty directory `to`. The daemon does so when it
/// creates a container with a volume at that path.
///
/// # Errors
/// The daemon's message.
pub fn copy_directory(
    docker: &Docker,
    spawn: &Spawn,
    path: &str,
    to: &Path,
    cancel: &Cancel,
) -> Result<(), String> {
    let name = format!("{}-volume", name_of(spawn.container));
    let device = options::field("volume-opt", &format!("device={}", to.display()));
    let target = options::field("target", path);
    let words = [
        "create".to_owned(),
        format!("--name={name}"),
        format!("--label={LABEL}={}", docker.node),
        format!(
            "--mount=type=volume,{target},volume-driver=local,volume-opt=type=none,volume-opt=o=bind,{device}"
        ),
        "--network=none".to_owned(),
        image_of(&spawn.assignment.spec).name.to_string(),
        "never-started".to_owned(),
    ];
    let created = docker.client.create(&name, &words, "", cancel);
    // The sweep of unknown containers repeats a removal that fails.
    let _swept = docker.client.remove(&name);
    created
}

fn image_of(spec: &TaskSpec) -> &Image {
    spec.image()
        .expect("only a task with an image is for a daemon")
}

/// Creates a task's container, and returns the keeper request that starts it.
///
/// # Errors
/// The task requests something unsupported, or the daemon fails.
pub fn request(
    docker: &Docker,
    launcher: &Launcher,
    spawn: &Spawn,
    identity: Option<&Identity>,
    view: &View<'_>,
    isolators: &IsolatorSet,
    cancel: &Cancel,
) -> Result<Request, String> {
    let (assignment, context) = (&spawn.assignment, &launcher.context);
    let (spec, image) = (&assignment.spec, image_of(&assignment.spec));
    if identity.is_some() && !spec.settings().non_root && image.daemon != DaemonOptions::default() {
        return Err(
            "privileged containers and Docker parameters are allowed only for tasks that run as root"
                .to_owned(),
        );
    }
    let name = name_of(spawn.container);
    let mut options = Options::default();
    options.add("name", &name);
    options.add("label", format!("{LABEL}={}", docker.node));
    options.add("label", format!("{PID_NS_LABEL}={}", docker.pid_namespace));
    options.add("rm", true);
    // The keeper writes the output to files, and nothing would limit a second copy.
    options.add("log-driver", "none");
    options.add("env-file", "/dev/stdin");
    add_limits(&mut options, launcher, spawn, isolators)?;
    options.network(spec, isolators.has(Isolator::NoNetwork))?;
    options.settings(spec);
    let changed = |it| {
        context
            .isolation
            .changed_capabilities(it, identity.is_none())
    };
    let rights = match spec.settings().capabilities.map(changed) {
        Some(sets) => Some(CapabilitySet(sets.bounding)),
        None => context.isolation.docker_capabilities(spec)?,
    };
    options.privileges(spec, identity, rights, isolators.has(Isolator::Privileges));
    ipc::check(spec.ipc(), isolators)?;
    options.terminal_and_ipc(spec);
    if let Some(name) = spec.seccomp_profile() {
        let directory = context.isolation.seccomp_profiles.as_deref();
        if let Some(path) = shoal_seccomp::locate(directory, name)? {
            options.add("security-opt", format!("seccomp={}", path.display()));
        }
    }
    let (task, secrets) = context.resolve_secrets(assignment, view.sandbox, identity, cancel)?;
    mount(&mut options, launcher, spawn, &task, identity, view)?;
    let variables = variables(assignment, &name, view.sandbox, &context.http);
    let variables = options::variables(&mut options, &variables, &secrets)?;
    options.parameters(&image.daemon)?;
    let command = spec.command.as_ref().expect("it has a command");
    let words = options.finish(image, &init::wrap_command(spec, command)?);
    let recorded = docker.record(spawn.container, &spawn.task);
    recorded.map_err(|error| format!("cannot record the container: {error}"))?;
    let made = docker.client.create(&name, &words, &variables, cancel);
    made.map_err(|why| format!("cannot create the container: {why}"))?;
    Ok(Request::Spawn {
        key: keeper::key_text(&spawn.task),
        spec: Box::new(docker.client.attach(&name, view.sandbox)),
    })
}

/// The resources of a container. A run of a local job and a task of a lane use those of their pin.
fn granted(spawn: &Spawn) -> &shoal_api::Resources {
    let is_task = !spawn.task.task.is_executor();
    let of_pin = spawn.holds.as_ref().filter(|_| is_task);
    of_pin.unwrap_or(&spawn.assignment.spec.resources)
}

/// Adds the resource limits of the agent's isolators.
fn add_limits(
    options: &mut Options,
    launcher: &Launcher,
    spawn: &Spawn,
    isolators: &IsolatorSet,
) -> Result<(), String> {
    let (spec, context) = (&spawn.assignment.spec, &launcher.context);
    let isolation = &context.isolation;
    let (resources, has_quota) = (granted(spawn), isolators.has(Isolator::Quota));
    options.resources(resources, spawn.limits, has_quota);
    let mut pids = spec.settings().pids_limit;
    for isolator in isolation.isolators() {
        if let Isolator::Pids(most) = isolator {
            pids = Some(pids.unwrap_or(*most).min(*most));
        }
    }
    if let Some(most) = pids {
        options.add("pids-limit", most);
    }
    if let Some(pins) = &isolation.pins {
        let group = pins.group(context.node, spawn.task.launch, resources, spawn.limits);
        let mut values = group.values.iter();
        if let Some((_, list)) = values.find(|(file, _)| file == "cpuset.cpus") {
            options.add("cpuset-cpus", list);
        }
    }
    options.limits(&isolation.process_limits(spec)?)
}

/// Adds the sandbox, the volumes and the devices.
fn mount(
    options: &mut Options,
    launcher: &Launcher,
    spawn: &Spawn,
    spec: &TaskSpec,
    identity: Option<&Identity>,
    view: &View<'_>,
) -> Result<(), String> {
    let context = &launcher.context;
    let sandbox = view.sandbox.display().to_string();
    let mut all = vec![Fixture::Bind {
        source: sandbox.clone(),
        target: sandbox,
        read_only: false,
    }];
    let access = FileAccess::of(&spawn.assignment, context)?;
    all.extend(
        context
            .isolation
            .mounts(spec, view, identity, &access)?
            .fixtures,
    );
    all.extend(host_access::sysctls(spec));
    image::volumes(launcher, spawn, view, identity, |volume| all.push(volume))?;
    for fixture in &all {
        options.mount(fixture, view.sandbox)?;
    }
    for node in context.isolation.devices(spec)? {
        let (host, path) = (node.host.display(), node.path.display());
        let access = if node.read_only { "r" } else { "rwm" };
        options.add("device", format!("{host}:{path}:{access}"));
    }
    context.gpus.assign(&spawn.task, granted(spawn), true)?;
    let devices = context.gpus.devices(&spawn.task).into_iter();
    devices.for_each(|device| options.add("device", device));
    Ok(())
}

/// The variables that are added to those of the image.
fn variables(
    task: &Assignment,
    container: &str,
    sandbox: &Path,
    agent: &HostPort,
) -> Vec<(String, String)> {
    let own = &task.spec.environment;
    let is_own = |name: &str| own.get(name).is_some();
    let mut all = command::environment(task, &sandbox.display().to_string(), agent);
    // The host's paths do not apply in an image.
    all.retain(|(name, _)| is_own(name) || !["PATH", "MESOS_SANDBOX"].contains(&name.as_str()));
    // Source: Mesos.
    for (name, value) in [
        ("MESOS_SANDBOX", SANDBOX),
        ("MESOS_CONTAINER_NAME", container),
    ] {
        if !is_own(name) {
            all.push((name.to_owned(), value.to_owned()));
        }
    }
    command::hide_variables(&task.spec, &mut all);
    all
}

/// A command enters a container of the Docker daemon with the user and the directory of its first process.
pub fn check_hooks(task: &TaskSpec) -> Result<(), String> {
    let hooks = task.settings().post_start;
    match hooks
        .iter()
        .any(|it| it.user.is_some() || it.working_dir.is_some())
    {
        true => Err(
            "under the Docker daemon, `post_start` cannot set `user` or `working_dir`; remove them"
                .to_owned(),
        ),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::sample;

    #[test]
    fn a_container_has_the_path_of_its_image_and_its_own_sandbox() {
        let agent = HostPort::new("127.0.0.1", 5051);
        let found = |own: &[(&str, &str)]| {
            let task = sample::assignment(None, own);
            let all = variables(&task, "shoal-1", Path::new("/s"), &agent);
            let get = |wanted: &str| {
                let mut all = all.iter().filter(|(name, _)| name == wanted);
                let value = all.next().map(|(_, value)| value.clone());
                assert!(all.next().is_none(), "{wanted} is set twice");
                value
            };
            ["PATH", "MESOS_SANDBOX", "MESOS_CONTAINER_NAME"].map(get)
        };
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(found(&[]), [None, text(SANDBOX), text("shoal-1")]);
        let own = [("PATH", "/mine"), ("MESOS_SANDBOX", "/elsewhere")];
        let expected = [text("/mine"), text("/elsewhere"), text("shoal-1")];
        assert_eq!(found(&own), expected);
    }
}
