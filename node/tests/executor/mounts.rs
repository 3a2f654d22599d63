//! The mounts of tasks that run as an unprivileged user.

use std::os::unix::fs::PermissionsExt as _;

use shoal_agent_shell::settings::isolation::{HostPath, Isolator};
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::task::Demand;

use super::isolation::isolated;
use super::*;

fn mounted(at: &str, read_only: bool, what: Mount) -> Mounted {
    Mounted {
        at: Arc::from(at),
        read_only,
        what,
    }
}

/// An agent that lets tasks mount one directory of this test for writing, and another read-only.
fn generous(isolators: &[Isolator]) -> Option<(Home, tempfile::TempDir)> {
    let mut home = isolated(isolators)?;
    let machine = tempfile::tempdir_in("/var").unwrap();
    let all = [("open", false), ("read", true), ("closed", true)];
    for (name, _) in all {
        let folder = machine.path().join(name);
        fs::create_dir(&folder).unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
        fs::write(folder.join("file"), name).unwrap();
    }
    let allowed = all[..2].iter().map(|(name, read_only)| HostPath {
        path: machine.path().join(name),
        read_only: *read_only,
    });
    let isolation = Isolation::clone(&home.isolation).with_host_paths(allowed.collect());
    home.isolation = Arc::new(isolation);
    Some((home, machine))
}

/// Runs a shell command with these mounts as the user `nobody`, and returns its result.
fn run(
    life: &mut Life,
    session: &mut Session,
    number: u64,
    line: &str,
    all: &[Mounted],
) -> StatusUpdate {
    let task = key(&format!("t{number}"), number);
    let mut assignment = assignment(&task, shell(line));
    let spec = Arc::make_mut(&mut assignment.spec);
    spec.user = Some(Arc::from("nobody"));
    *spec.demands = vec![Demand::Mounts(all.to_vec())];
    let (fence, assignment) = (session.fence, Arc::new(assignment));
    life.say(session, MasterMessage::Launch { fence, assignment });
    loop {
        let update = life.updates(session, 1).remove(0);
        if update.state.is_terminal() {
            return update;
        }
    }
}

#[test]
fn a_task_finds_its_volumes_and_can_do_with_them_what_it_may() {
    for isolators in [
        &[Isolator::Posix][..],
        &[Isolator::Namespaces, Isolator::Landlock, Isolator::Seccomp],
    ] {
        let Some((home, machine)) = generous(isolators) else {
            return;
        };
        let host = |name: &str| Mount::Host(machine.path().join(name).display().to_string().into());
        let all = [
            mounted("in/open", false, host("open")),
            mounted("read", true, host("open")),
            mounted("/mnt", true, host("read")),
            mounted("memory", false, Mount::Memory(Some(1 << 20))),
            mounted("other", false, Mount::Sandbox("own/deep".into())),
            mounted("secret", true, Mount::Secret("s3cr3t".into())),
            mounted("second", true, Mount::Secret("more".into())),
        ];
        let line = "no() { if sh -c \"$1\" 2> /dev/null; then echo \"$1\" >&2; exit 9; fi; }\n\
             set -e; test $(cat in/open/file) = open; echo new > in/open/new\n\
             test $(cat read/new) = new; no 'touch read/x'\n\
             test $(cat /mnt/file) = read; no 'touch /mnt/x'; no 'mount -o remount,rw /mnt'\n\
             echo x > memory/x; no 'head -c 2000000 /dev/zero > memory/y'\n\
             echo x > other/x; test $(cat own/deep/x) = x\n\
             test $(cat secret) = s3cr3t; test $(cat second) = more\n\
             no 'echo x > secret'; no 'umount secret'; grep 'NoNewPrivs:.1' /proc/self/status";
        let mut life = Life::start(&home, 1);
        let mut session = life.session();
        let last = run(&mut life, &mut session, 1, line, &all);
        let errors = life.read(&mut session, &key("t1", 1), "stderr");
        let errors = String::from_utf8_lossy(&errors.bytes).into_owned();
        assert_eq!(last.state, TaskState::Finished, "{isolators:?} {errors}");
        assert_eq!(
            fs::read_to_string(machine.path().join("open/new")).unwrap(),
            "new\n"
        );
        // Nothing of it is on the disk.
        let sandbox = home.runs("t1").join("latest");
        assert_eq!(fs::read_to_string(sandbox.join("secret")).unwrap(), "");
        assert!(!sandbox.join("memory/x").exists());
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(
            !mounts.contains(home.dir.path().to_str().unwrap()),
            "{mounts}"
        );
    }
}

#[test]
fn what_the_operator_does_not_allow_fails_the_task() {
    let Some((home, machine)) = generous(&[Isolator::Posix]) else {
        return;
    };
    let host = |name: &str| Mount::Host(machine.path().join(name).display().to_string().into());
    std::os::unix::fs::symlink(
        machine.path().join("closed"),
        machine.path().join("open/link"),
    )
    .unwrap();
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    for (number, mounted, word) in [
        (
            1,
            mounted("a", true, host("closed")),
            "not allowed by this agent's host_paths",
        ),
        (
            2,
            mounted("a", true, host("open/link")),
            "not allowed by this agent's host_paths",
        ),
        (
            3,
            mounted("a", false, host("read")),
            "is read-only for tasks",
        ),
        (
            4,
            mounted("/none", true, host("read")),
            "does not exist on this machine",
        ),
        (
            5,
            mounted("/etc/passwd", true, host("read")),
            "a directory on a file",
        ),
    ] {
        let last = run(&mut life, &mut session, number, "true", &[mounted]);
        assert_eq!(last.reason, Some(Reason::ContainerLaunchFailed), "{word}");
        assert!(last.message.contains(word), "{last:?}");
    }
}
