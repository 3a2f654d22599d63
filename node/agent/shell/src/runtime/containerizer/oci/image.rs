//! Applies an image to a task: its root file system, mounts, user, entrypoint and environment.
//!
//! The result corresponds to an OCI runtime configuration, which the keeper executes. `shoal_images` pulls and
//! stores images.

use std::fs;
use std::path::Path;

use rustix::mount::MountAttrFlags;
use shoal_agent::{Spawn, Start};
use shoal_api::signal::signal_number;
use shoal_api::task::{Assignment, Command};
use shoal_api::{Feature, Image, TaskSpec};
use shoal_host::cancel::Cancel;
use shoal_keeper::protocol::{Confinement, Fixture, Identity, Part, Root, Seclusion, Spec};

use super::{container_user, etc_files};
use crate::exec::enter::Entry;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::containerizer::{command, docker};
use crate::runtime::isolators::mounts::text;
use crate::runtime::isolators::selection::IsolatorSet;
use crate::runtime::sandbox::private::{View, mount_point};
use crate::runtime::sandbox::volumes::{inside, terms_of};
use crate::settings::isolation::Isolator;

/// The sandbox's path in a container. Source: Mesos, `--sandbox_directory`.
pub(crate) const SANDBOX: &str = "/mnt/mesos/sandbox";
const NOSUID: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOSUID;
const NOEXEC: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOEXEC;
/// The default for mounts without devices.
pub(super) const PLAIN: MountAttrFlags = NOSUID.union(MountAttrFlags::MOUNT_ATTR_NODEV);
/// OCI's `readonlyPaths`, below `/proc`. Source: Mesos.
const READONLY_PATHS: [&str; 5] = ["bus", "fs", "irq", "sys", "sysrq-trigger"];
/// OCI's `maskedPaths`, which would expose the host. Source: Mesos.
const MASKED_PATHS: [&str; 11] = [
    "proc/acpi",
    "proc/asound",
    "proc/kcore",
    "proc/keys",
    "proc/key-users",
    "proc/latency_stats",
    "proc/sched_debug",
    "proc/scsi",
    "proc/timer_list",
    "proc/timer_stats",
    "sys/firmware",
];
/// OCI's default devices.
const DEVICES: [&str; 6] = ["full", "null", "random", "tty", "urandom", "zero"];
/// The standard symbolic links in `/dev`.
const LINKS: [(&str, &str); 5] = [
    ("dev/fd", "/proc/self/fd"),
    ("dev/stdin", "/proc/self/fd/0"),
    ("dev/stdout", "/proc/self/fd/1"),
    ("dev/stderr", "/proc/self/fd/2"),
    ("dev/ptmx", "pts/ptmx"),
];
/// The conventional gid of `tty`.
const TTY_GID: u32 = 5;

/// Provisions the root file system of a task with an image, and pulls the image if necessary. For the Docker daemon,
/// it only pulls.
///
/// # Errors
/// The image is not allowed or not available.
pub fn provide(
    launcher: &Launcher,
    spawn: &Spawn,
    isolators: &IsolatorSet,
    cancel: &Cancel,
) -> Result<Option<shoal_images::Root>, String> {
    let (context, spec) = (&launcher.context, &spawn.assignment.spec);
    let Some(image) = spec.image() else {
        return Ok(None);
    };
    for mount in spec.settings().bundles {
        (context.images).provide_bundle(mount, spawn.container, isolators.users(), cancel)?;
    }
    let secret = spec.secrets().find(|secret| secret.is_pull_config());
    let login = match secret {
        Some(_) if docker::of(context, &spawn.assignment).is_some() => {
            return Err(
                "pullConfig is not supported with a Docker daemon; set the container type to MESOS"
                    .to_owned(),
            );
        }
        Some(secret) => {
            let owner = isolators.owner(context.isolation.run_as.identity(&spawn.assignment)?)?;
            let values = context.load_secrets(&spawn.assignment, &[secret], owner.as_ref(), cancel);
            values?.pop().map(Into::into)
        }
        None => image.login.clone(),
    };
    let wanted = &Image {
        login,
        // A local restart must not depend on the registry, which may be as unreachable as the masters.
        fresh: image.fresh && spawn.start == Start::First,
        ..image.for_platform(spec.settings().platform)
    };
    if let Some(daemon) = docker::of(context, &spawn.assignment) {
        docker::check_hooks(spec)?;
        docker::provide(daemon, &context.isolation, wanted, isolators, cancel)?;
        return Ok(None);
    }
    check_options(context, &spawn.assignment, image, isolators)?;
    if !isolators.has(Isolator::Images) {
        return Err(
            "this agent cannot run images: it must run as root, and `isolation`, if set, must \
             include filesystem/linux"
                .to_owned(),
        );
    }
    if context.isolation.images.is_none() {
        return Err(
            "the task has an image, but images are disabled on this agent (image_providers)"
                .to_owned(),
        );
    }
    let provide = |fresh| {
        let mut image = wanted.clone();
        image.fresh = fresh;
        provide_files(context, spawn, image, isolators, cancel)
    };
    let create = || match provide(wanted.fresh) {
        // A run of a site job takes the image that was pulled in advance.
        Err(_) if wanted.fresh && spec.site().and(spec.local_run()).is_some() => provide(false),
        root => root,
    };
    super::layer::provide(&context.images, spawn, isolators.users(), cancel, create).map(Some)
}

fn provide_files(
    context: &AgentContext,
    spawn: &Spawn,
    mut wanted: Image,
    isolators: &IsolatorSet,
    cancel: &Cancel,
) -> Result<shoal_images::Root, String> {
    let uses_health = spawn
        .assignment
        .spec
        .health_checks()
        .any(|it| it.probe.is_of_image());
    wanted.fresh |= uses_health && context.images.health_of_image(&wanted).is_none();
    let root = (context.images).provide(&wanted, spawn.container, isolators.users(), cancel)?;
    if uses_health {
        context.images.pin_health(&wanted, spawn.container)?;
    }
    Ok(root)
}

/// Checks `privileged` and `docker_options` for a container that the agent runs itself.
fn check_options(
    context: &AgentContext,
    task: &Assignment,
    image: &Image,
    isolators: &IsolatorSet,
) -> Result<(), String> {
    if !image.daemon.parameters.is_empty() {
        let why = "Docker parameters need an agent with a Docker daemon (docker), and are supported only for standalone tasks";
        return Err(why.to_owned());
    }
    if image.daemon.is_privileged {
        context.isolation.check_privileged(isolators)?;
        if context.isolation.run_as.identity(task)?.is_some() && !task.spec.settings().non_root {
            return Err(
                "a privileged container must run as root; set `user = \"root\"`".to_owned(),
            );
        }
    }
    Ok(())
}

/// The user of a task that would run as `own` without an image. The image's `USER` replaces only an implicit root,
/// so an image never grants more than the framework's user has. It also replaces the agent's `default_user`, but
/// never with root.
///
/// # Errors
/// The image has no such user.
pub fn identity(
    own: Option<Identity>,
    task: &Assignment,
    context: &AgentContext,
    root: Option<&shoal_images::Root>,
) -> Result<Option<Identity>, String> {
    super::confine::complete_user(choose_user(own, task, context, root)?, task, context, root)
}

fn choose_user(
    own: Option<Identity>,
    task: &Assignment,
    context: &AgentContext,
    root: Option<&shoal_images::Root>,
) -> Result<Option<Identity>, String> {
    let (run_as, settings) = (&context.isolation.run_as, task.spec.settings());
    // With `non_root`, the agent's `default_user` must not mask an image that runs as root.
    let own = own.filter(|_| !settings.non_root);
    if let Some(name) = run_as.image_user(task) {
        return container_user::find(name, context, root).map(Some);
    }
    match (settings.image_user.filter(|it| !it.is_empty()), root) {
        (Some(name), Some(root)) => {
            return Ok(Some(container_user::ids(context.images.user(root, name)?)));
        }
        (Some(name), None) if settings.non_root => {
            return Ok(shoal_agent::image::find_user(name, "", "")
                .ok()
                .map(container_user::ids));
        }
        _ => {}
    }
    let is_default = own.is_some() && run_as.default_for(task).is_some();
    let may_choose = is_default || (own.is_none() && run_as.own_user(task).is_none());
    let owner = match (root, docker::of(context, task), task.spec.image()) {
        (Some(root), ..) if may_choose => context.images.owner(root)?,
        (None, Some(daemon), Some(image)) if is_default || settings.non_root => {
            docker::numeric_user(daemon, image)?
        }
        _ => None,
    };
    let owner = owner.filter(|owner| !is_default || owner.uid != 0);
    Ok(owner.map(container_user::ids).or(own))
}

/// Configures a process to start in its image's root file system, with the image's defaults.
///
/// # Errors
/// The image has no command, or a file cannot be prepared.
pub fn configure(
    launcher: &Launcher,
    spawn: &Spawn,
    root: &shoal_images::Root,
    view: &View<'_>,
    (spec, confinement, seclusion): (&mut Spec, &mut Confinement, &mut Seclusion),
) -> Result<(), String> {
    let assignment = &spawn.assignment;
    if let (Some(Command::Image { arguments }), Some(image)) =
        (&assignment.spec.command, assignment.spec.image())
    {
        let words = root.process.words(image.rules, arguments)?;
        spec.program = words.first().cloned().unwrap_or_default();
        spec.arguments = words;
    }
    let first = seclusion.users.unwrap_or(0);
    let uid = spec.identity.as_ref().map_or(0, |own| own.uid - first);
    let context = &launcher.context;
    complete(&mut spec.environment, assignment, context, root, uid);
    spec.directory = folder(&assignment.spec, root);
    // The container gets its own namespaces. Its mounts replace the private view of the host.
    confinement.private = Some(Vec::new());
    seclusion.writes = None;
    let (task, owner) = (&*assignment.spec, spec.identity.as_ref());
    let mut parts = system(first, task.is_privileged());
    parts.extend(context.isolation.device_parts(task, owner, first)?);
    parts.extend(super::cgroup_mounts::parts(&confinement.groups));
    let has_network = seclusion.network.is_some();
    let names = etc_files::name_files(task, &context.http, view.sandbox, has_network, first);
    let names = names.map_err(|error| format!("cannot create the task's /etc/hosts: {error}"))?;
    parts.extend(names.iter().map(|(to, from)| bind(from, to, false)));
    parts.push(bind(&text(view.sandbox)?, SANDBOX, true));
    parts.extend(working_directory(&spec.directory));
    let before_mounts = parts.len();
    // Mounts in the sandbox come with the sandbox's bind mount. Other targets are paths in the image.
    let mut fixtures = std::mem::take(&mut seclusion.fixtures);
    // The host's paths for the name resolution files do not apply in an image.
    let is_name_file = |source: &String| names.iter().any(|(_, own)| own == source);
    fixtures.retain(|it| !matches!(it, Fixture::Bind { source, .. } if is_name_file(source)));
    volumes(launcher, spawn, view, owner, |volume| fixtures.push(volume))?;
    for fixture in fixtures {
        match part(fixture, view.sandbox) {
            Ok(part) => parts.push(part),
            Err(within) => seclusion.fixtures.push(within),
        }
    }
    finish(task, root, view, &mut parts, before_mounts, uid == 0);
    if task.settings().docker_rules {
        super::docker_mounts::adjust(task, &mut parts);
        if (has_network || seclusion.no_network) && !assignment.is_sidecar() {
            // The task's own sysctls follow, and override it.
            seclusion
                .fixtures
                .splice(..0, super::docker_mounts::unprivileged_ping());
        }
    }
    seclusion.root = Some(Root {
        folder: text(&context.images.root_directory(spawn.container))?,
        layers: root.stacked,
        owner: first,
        parts,
    });
    Ok(())
}

fn bind(source: &str, target: &str, is_folder: bool) -> Part {
    Part::Bind {
        source: source.to_owned(),
        target: target.to_owned(),
        is_folder,
        read_only: false,
    }
}

/// Adds the parts around the task's own mounts, which start at index `mounts`.
fn finish(
    task: &TaskSpec,
    root: &shoal_images::Root,
    view: &View<'_>,
    parts: &mut Vec<Part>,
    mounts: usize,
    is_root: bool,
) {
    // A task of an older release keeps the order of its mounts, and has the hostname of its network.
    if task.demands_level().supports(Feature::Containers) {
        // As under Docker, no mount hides one below it.
        parts[mounts..].sort_by_key(|part| {
            let (Part::Bind { target, .. } | Part::System { target, .. }) = part else {
                return 0;
            };
            target.matches('/').count()
        });
        parts.extend(task.hostname().map(|it| Part::Hostname(it.to_string())));
    }
    // Docker does not open a missing directory to other users.
    let is_closed = is_root || task.settings().docker_rules;
    let directories = etc_files::volume_directories(&root.process, parts, is_closed);
    parts.splice(mounts..mounts, directories);
    let settings = task.settings();
    let mut except = Vec::from_iter(root.process.volume_paths().map(str::to_owned));
    if settings.docker_rules {
        except.extend(super::docker_mounts::scratch_in_layer(parts, view.sandbox));
    }
    // The working directory comes after the mounts, because it may be inside one.
    parts.extend(settings.working_dir.and_then(working_directory));
    if settings.read_only {
        parts.push(Part::ReadOnly { except });
    }
}

/// Creates the working directory, unless it is the root.
fn working_directory(path: &str) -> Option<Part> {
    Path::new(path).parent().map(|_| Part::Folder {
        path: path.to_owned(),
        mode: 0o755,
    })
}

/// Applies a running task's image to an exec request. Returns the root file system, if the task has an image.
///
/// # Errors
/// The image's files are missing.
pub fn configure_exec(
    entry: &mut Entry,
    task: &Assignment,
    context: &AgentContext,
    isolators: &IsolatorSet,
    own: Option<Identity>,
) -> Result<Option<shoal_images::Root>, String> {
    if task.spec.image().is_none() {
        return Ok(None);
    }
    let root = context.images.root(task.container());
    let root = root.ok_or("the files of the task's image are missing")?;
    let user = identity(own, task, context, Some(&root))?;
    let uid = user.as_ref().map_or(0, |user| user.uid);
    complete(&mut entry.environment, task, context, &root, uid);
    entry.folder = folder(&task.spec, &root);
    entry.identity = isolators.owner(user)?;
    entry.seclusion.writes = None;
    Ok(Some(root))
}

/// The task's `stop_signal` or else the image's `STOPSIGNAL`, which only the first process gets. With `None`, all
/// processes get TERM.
pub fn stop_signal(task: &TaskSpec, root: Option<&shoal_images::Root>) -> Option<u8> {
    let number = task
        .settings()
        .stop_signal
        .or_else(|| signal_of_image(root?));
    match task.settings().docker_rules {
        true => number.or(Some(libc::SIGTERM as u8)),
        false => number.filter(|number| i32::from(*number) != libc::SIGTERM),
    }
}

fn signal_of_image(root: &shoal_images::Root) -> Option<u8> {
    let name = root.process.stop_signal.as_deref();
    let name = name.filter(|name| !name.is_empty())?;
    let number = signal_number(name);
    if number.is_none() {
        tracing::warn!(name, "the STOPSIGNAL of an image is unknown, using SIGTERM");
    }
    number
}

/// The working directory.
fn folder(task: &TaskSpec, root: &shoal_images::Root) -> String {
    let settings = task.settings();
    let default = if settings.docker_rules { "/" } else { SANDBOX };
    settings
        .working_dir
        .or(root.process.folder())
        .unwrap_or(default)
        .to_owned()
}

/// Adds the image's variables, the sandbox's path in the container, and Docker's defaults for user `uid`.
fn complete(
    environment: &mut Vec<(String, String)>,
    task: &Assignment,
    context: &AgentContext,
    root: &shoal_images::Root,
    uid: u32,
) {
    let own = &command::hide_variables(&task.spec, environment);
    root.process.join(environment, own);
    environment.retain(|(name, value)| name != "HOME" || !value.is_empty());
    let hostname = task.spec.hostname().map(ToString::to_string);
    let hostname = hostname.or_else(|| context.networks.hostname(&task.key));
    let defaults = [
        ("HOME", context.images.home_of(root, uid)),
        ("HOSTNAME", hostname.unwrap_or_else(etc_files::host_name)),
    ];
    for (name, value) in defaults {
        if environment.iter().all(|(known, _)| known != name) {
            environment.push((name.to_owned(), value));
        }
    }
    let is_own = |name: &str| own.get(name).is_some();
    for (name, value) in environment {
        if name == "MESOS_SANDBOX" && !is_own(name) {
            SANDBOX.clone_into(value);
        }
    }
}

/// The pseudo file systems and `/dev`. `first` is the host's id for the container's root.
fn system(first: u32, is_privileged: bool) -> Vec<Part> {
    let mount = |kind: &str, target: &str, options: &[(&str, String)], flags: MountAttrFlags| {
        let options = options.iter();
        Part::System {
            kind: kind.to_owned(),
            target: target.to_owned(),
            options: options
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
            flags: flags.bits(),
        }
    };
    let mode = |mode: &str| {
        let (uid, gid) = (first.to_string(), first.to_string());
        [("mode", mode.to_owned()), ("uid", uid), ("gid", gid)]
    };
    let mut parts = vec![mount("proc", "proc", &[], PLAIN | NOEXEC)];
    if is_privileged {
        parts.push(mount("sysfs", "sys", &[], PLAIN | NOEXEC));
    } else {
        parts.extend(READONLY_PATHS.map(|name| Part::Fixed {
            path: format!("proc/{name}"),
        }));
        let flags = MountAttrFlags::MOUNT_ATTR_RDONLY | PLAIN | NOEXEC;
        parts.push(mount("sysfs", "sys", &[], flags));
        parts.extend(MASKED_PATHS.map(|path| Part::Hidden {
            path: path.to_owned(),
        }));
    }
    parts.push(mount("tmpfs", "dev", &mode("755"), NOSUID | NOEXEC));
    let there = |name: &&str| Path::new("/dev").join(name).exists();
    let devices = DEVICES.into_iter().filter(there);
    parts.extend(devices.map(|name| bind(&format!("/dev/{name}"), &format!("dev/{name}"), false)));
    let terminals = [
        ("ptmxmode", "0666".to_owned()),
        ("mode", "0620".to_owned()),
        ("gid", (first + TTY_GID).to_string()),
    ];
    parts.push(mount("devpts", "dev/pts", &terminals, NOSUID | NOEXEC));
    parts.push(mount("tmpfs", "dev/shm", &mode("1777"), PLAIN));
    parts.extend(LINKS.map(|(path, to)| Part::Link {
        path: path.to_owned(),
        to: to.to_owned(),
    }));
    parts.push(Part::Folder {
        path: "tmp".to_owned(),
        mode: 0o1777,
    });
    parts
}

/// Converts a mount outside the sandbox to a part of the root file system. Returns any other as the error.
fn part(fixture: Fixture, sandbox: &Path) -> Result<Part, Fixture> {
    let is_within = |path: &str| Path::new(path).starts_with(sandbox);
    match fixture {
        Fixture::Bind {
            source,
            target,
            read_only,
        } if !is_within(&target) => Ok(Part::Bind {
            is_folder: Path::new(&source).is_dir(),
            source,
            target,
            read_only,
        }),
        Fixture::Memory { target, options } if !is_within(&target) => Ok(Part::System {
            kind: "tmpfs".to_owned(),
            target,
            options,
            flags: PLAIN.bits(),
        }),
        within => Err(within),
    }
}

/// Bind-mounts a task's persistent volumes, bundles and shared directories. Symbolic links would dangle in an image.
pub(crate) fn volumes(
    launcher: &Launcher,
    spawn: &Spawn,
    view: &View<'_>,
    owner: Option<&Identity>,
    mut add: impl FnMut(Fixture),
) -> Result<(), String> {
    let (sandboxes, task) = (&launcher.sandboxes, &spawn.assignment);
    let failed = |error: std::io::Error| format!("cannot set up a volume: {error}");
    let mut wanted = Vec::new();
    for terms in terms_of(&task.spec.resources) {
        if let (Some(volume), Some(folder)) = (terms.volume(), sandboxes.volume(terms)) {
            wanted.push((volume.container_path.to_string(), folder));
        }
    }
    for shared in sandboxes.shared(task).map_err(failed)? {
        wanted.push((shared.at.to_string(), shared.folder));
    }
    for (at, folder) in wanted {
        sandboxes.make_volume(&folder, owner).map_err(failed)?;
        let source = fs::canonicalize(&folder).map_err(failed)?;
        let target = match at.starts_with('/') {
            true => at,
            false => {
                let inside = inside(&at).map_err(failed)?;
                mount_point(view.sandbox, &inside, true, owner)?;
                text(&view.sandbox.join(inside))?
            }
        };
        add(Fixture::Bind {
            source: text(&source)?,
            target,
            read_only: false,
        });
    }
    for mount in task.spec.settings().bundles {
        let first = launcher.context.isolation.for_task(&task.spec)?.users();
        let source = launcher.context.images.bundle_path(mount, first);
        add(Fixture::Bind {
            source: text(&fs::canonicalize(source).map_err(failed)?)?,
            target: mount.at.to_string(),
            read_only: true,
        });
    }
    Ok(())
}
