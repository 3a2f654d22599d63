//! Builds the request that runs a command with a task's namespaces, user and limits.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use shoal_api::container::Setting;
use shoal_api::task::{Assignment, Demand};
use shoal_client::exec::Wanted;
use shoal_keeper::protocol::Place;

use super::context::AgentContext;
use super::host_command::TaskCgroups;
use super::oci::{confine, image};
use super::{command, docker};
use crate::exec::enter::Entry;
use crate::runtime::isolators::mounts::FileAccess;
use crate::runtime::isolators::{restrictions, run_as};
use crate::runtime::sandbox::layout::Sandboxes;
use crate::runtime::sandbox::private::View;

/// The exec request for the task whose first process is `pid`.
///
/// # Errors
/// The task's user has been removed, or the agent's current configuration rejects the task.
pub fn entry(
    task: &Assignment,
    pid: u32,
    sandbox: &Path,
    sandboxes: &Sandboxes,
    context: &AgentContext,
    wanted: Wanted,
) -> Result<Entry, String> {
    let daemon = context.docker.as_ref();
    if daemon.is_some_and(|daemon| daemon.has(task.container())) {
        return docker::entry(task, pid, context, wanted);
    }
    let folder = sandbox.display().to_string();
    let mut environment = command::environment(task, &folder, &context.http);
    set_terminal(&mut environment, &wanted);
    let cgroups = TaskCgroups::of(Some(pid));
    let view = View {
        data: &sandboxes.root,
        sandbox,
        volumes: sandboxes.folders(task),
    };
    let isolators = context.isolation.for_task(&task.spec)?.with_users_of(pid);
    let own = context.isolation.run_as.identity(task)?;
    let identity = isolators.owner(own.clone())?;
    // The mounts exist in the task's namespace. The command needs only the writable paths.
    let (isolation, access) = (&context.isolation, FileAccess::default());
    let mut mounts = isolation.mounts(&task.spec, &view, identity.as_ref(), &access)?;
    mounts.fixtures.clear();
    let gpus = context.gpus.devices(&task.key);
    mounts.writes.extend(gpus.into_iter().map(Place::File));
    let seclusion = isolation.seclusion(&task.spec, &view, mounts, &isolators)?;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let is_confined = confine::was_confined(task, sandbox);
    let mut entry = Entry {
        command: wanted.command,
        environment,
        folder,
        task: pid,
        groups: cgroups.groups,
        identity,
        no_new_privileges: cgroups.no_new_privileges,
        limits: context.isolation.process_limits(&task.spec)?,
        seclusion: if is_confined {
            seclusion
        } else {
            restrictions::as_running(seclusion, &status)
        },
        is_confined,
        survives_oom_kill: task.spec.settings().docker_rules,
        has_terminal: wanted.terminal.is_some(),
        is_privileged: task.spec.is_privileged(),
        ..Entry::default()
    };
    let root = image::configure_exec(&mut entry, task, context, &isolators, own)?;
    (context.isolation).grant(&task.spec, entry.identity.as_ref(), &mut entry.seclusion)?;
    if let Some(root) = root.as_ref().filter(|_| is_confined) {
        let isolators = &isolators;
        confine::Container {
            context,
            task,
            isolators,
            root,
        }
        .restrict(&mut entry.seclusion)?;
    }
    Ok(entry)
}

/// The task as it would run with another user of its image.
pub(crate) fn with_user(
    task: &Assignment,
    user: &str,
    context: &AgentContext,
) -> Result<Assignment, String> {
    let (daemon, run_as) = (context.docker.as_ref(), &context.isolation.run_as);
    let obstacles = [
        (
            user.split(':').any(str::is_empty),
            "expected USER or USER:GROUP",
        ),
        (task.spec.image().is_none(), "the task has no image"),
        (!run_as.switches(), "the agent does not switch users"),
        (
            daemon.is_some_and(|it| it.has(task.container())),
            "the Docker daemon runs the task",
        ),
    ];
    if let Some((_, why)) = obstacles.iter().find(|it| it.0) {
        return Err(format!("cannot run the command as '{user:.100}': {why}"));
    }
    let mut changed = task.clone();
    let spec = Arc::make_mut(&mut changed.spec);
    if run_as.image_user(task).is_some() {
        // The host cannot resolve the task's own user.
        spec.user = Some(run_as::NOBODY.into());
    }
    spec.demands
        .push(Demand::Container(vec![Setting::ImageUser(user.into())]));
    Ok(changed)
}

/// Sets `TERM` to the kind of the caller's terminal.
pub(super) fn set_terminal(environment: &mut Vec<(String, String)>, wanted: &Wanted) {
    let kind = wanted.terminal.as_ref().map(|terminal| &terminal.kind);
    if let Some(kind) = kind.filter(|kind| !kind.is_empty()) {
        command::set_variable(environment, ("TERM".to_owned(), kind.clone()));
    }
}

/// Whether a task has its own mount, PID or network namespace, which a command must join.
pub fn has_namespaces(pid: u32) -> bool {
    let space = |of: &str, kind: &str| fs::read_link(format!("/proc/{of}/ns/{kind}")).ok();
    let theirs = pid.to_string();
    ["mnt", "pid", "net"].iter().any(|kind| {
        let theirs = space(&theirs, kind);
        theirs.is_some() && theirs != space("self", kind)
    })
}

/// The initial environment of a process.
pub fn variables(process: u32) -> Vec<(String, String)> {
    let path = Path::new("/proc").join(process.to_string()).join("environ");
    let bytes = fs::read(path).unwrap_or_default();
    let all = bytes.split(|byte| *byte == 0);
    let texts = all.filter_map(|one| str::from_utf8(one).ok()?.split_once('='));
    let owned = texts.map(|(name, value)| (name.to_owned(), value.to_owned()));
    owned.collect()
}
