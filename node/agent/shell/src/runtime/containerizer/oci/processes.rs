//! The processes of a container: its init process, PID namespace, process limit and OOM kills.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Mutex;
use std::time::Instant;
use std::{fs, io};

use shoal_api::container::Settings;
use shoal_api::task::Assignment;
use shoal_host::cancel::Cancel;
use shoal_keeper::INIT_PROGRAM;
use shoal_keeper::protocol::{Confinement, Group, IpcNamespace, Part, Runtime, Seclusion, Spec};

use crate::limits;
use crate::runtime::cgroups::controllers::group_name;
use crate::runtime::containerizer::context::AgentContext;

/// The path of the init program in a container. Source: Docker.
const INIT: &str = "/sbin/docker-init";

/// Applies the task's settings to the request for its first process. A sidecar may wait for its main container.
pub(crate) fn configure(
    context: &AgentContext,
    task: &Assignment,
    (spec, confinement, seclusion, runtime): (
        &mut Spec,
        &mut Confinement,
        &mut Seclusion,
        &mut Runtime,
    ),
    cancel: &Cancel,
) -> Result<(), String> {
    let (settings, Some(root)) = (task.spec.settings(), &mut seclusion.root) else {
        return Ok(());
    };
    limit(&settings, &mut confinement.groups)?;
    if settings.init {
        // With an explicit stop signal, the keeper signals only the init process.
        runtime.stop_signal.get_or_insert(libc::SIGTERM as u8);
    }
    if settings.host_pid || settings.pod_pid {
        confinement.private = None;
        runtime.ipc.get_or_insert(IpcNamespace::New);
    } else if settings.init {
        let source = provide_init(&context.init_path);
        let bind = Part::Bind {
            source: source.map_err(|error| format!("cannot provide the init process: {error}"))?,
            target: INIT.to_owned(),
            is_folder: false,
            read_only: true,
        };
        let at = root
            .parts
            .iter()
            .position(|it| matches!(it, Part::ReadOnly { .. }));
        root.parts.insert(at.unwrap_or(root.parts.len()), bind);
        let program = std::mem::replace(&mut spec.program, INIT.to_owned());
        let name = ..spec.arguments.len().min(1);
        spec.arguments
            .splice(name, [INIT.to_owned(), "--".to_owned(), program]);
    }
    if settings.pod_pid {
        let pid = await_main(context, task, &confinement.groups, cancel);
        let pid = pid.map_err(|why| format!("cannot use `pid = \"pod\"`: {why}"))?;
        root.parts
            .push(Part::PidNamespace(format!("/proc/{pid}/ns/pid")));
    }
    Ok(())
}

fn limit(settings: &Settings<'_>, groups: &mut [Group]) -> Result<(), &'static str> {
    let mut pids = settings.pids_limit;
    for (file, value) in groups.iter_mut().flat_map(|it| &mut it.values) {
        if file == "memory.oom.group" && settings.docker_rules {
            *value = "0".to_owned();
        } else if let Some(own) = pids.take_if(|_| file == "pids.max") {
            *value = own.min(value.parse().unwrap_or(own)).to_string();
        }
    }
    match pids {
        Some(_) => {
            Err("cannot enforce `pids_limit`: this agent does not use the isolator cgroups/pids")
        }
        None => Ok(()),
    }
}

/// Writes the init program to `path` unless it is there, and returns that path without symlinks. Running containers
/// keep the file that they have mounted.
fn provide_init(path: &Path) -> io::Result<String> {
    static WRITER: Mutex<()> = Mutex::new(());
    if INIT_PROGRAM.is_empty() {
        return Err(io::Error::other("this architecture is not supported"));
    }
    let _only = WRITER.lock();
    if !fs::read(path).is_ok_and(|it| it == INIT_PROGRAM) {
        let new = path.with_extension("new");
        fs::write(&new, INIT_PROGRAM)?;
        fs::set_permissions(&new, fs::Permissions::from_mode(0o755))?;
        fs::rename(new, path)?;
    }
    Ok(fs::canonicalize(path)?.display().to_string())
}

/// The first process of the pod's main container, from the cgroup beside the task's own.
fn await_main(
    context: &AgentContext,
    task: &Assignment,
    groups: &[Group],
    cancel: &Cancel,
) -> Result<u32, &'static str> {
    let pod = task
        .spec
        .host()
        .and_then(|it| it.group)
        .filter(|_| task.is_sidecar());
    let name = group_name(context.node, pod.ok_or("the task is not a sidecar")?.first);
    let own = groups.first().ok_or("this agent uses no cgroups")?;
    let list = Path::new(&own.folder)
        .with_file_name(name)
        .join("cgroup.procs");
    let is_first = |pid: &u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        status
            .lines()
            .any(|it| it.starts_with("NSpid:") && it.ends_with("\t1"))
    };
    let deadline = Instant::now() + limits::POD_PID_WAIT;
    while Instant::now() < deadline && !cancel.is_cancelled() {
        let text = fs::read_to_string(&list).unwrap_or_default();
        if let Some(pid) = text.lines().filter_map(|it| it.parse().ok()).find(is_first) {
            return Ok(pid);
        }
        std::thread::sleep(limits::POD_PID_POLL);
    }
    Err("the main container has not started in a PID namespace of its own")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_init_program_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("init");
        fs::write(&path, "torn").unwrap();
        assert_eq!(
            fs::read(provide_init(&path).unwrap()).unwrap(),
            INIT_PROGRAM
        );
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o755);
    }

    #[test]
    fn a_task_lowers_its_process_limit_and_survives_the_oom_kill_of_a_child() {
        for (docker_rules, pids_limit, expected) in [
            (false, None, ["1", "100"]),
            (true, Some(7), ["0", "7"]),
            (false, Some(101), ["1", "100"]),
        ] {
            let settings = Settings {
                docker_rules,
                pids_limit,
                ..Settings::default()
            };
            let values = [("memory.oom.group", "1"), ("pids.max", "100")];
            let values = values
                .map(|(file, value)| (file.to_owned(), value.to_owned()))
                .into();
            let mut groups = [Group {
                folder: String::new(),
                around: Vec::new(),
                values,
                later: Vec::new(),
            }];
            limit(&settings, &mut groups).unwrap();
            assert_eq!(
                Vec::from_iter(groups[0].values.iter().map(|it| &*it.1)),
                expected
            );
            assert_eq!(limit(&settings, &mut []).is_err(), pids_limit.is_some());
        }
    }
}
