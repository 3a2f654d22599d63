//! Checks which attempts of an unprivileged task to escape its isolation succeed.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command as Program;

use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::isolation::ResourceLimits;
use shoal_api::task::{Demand, Limited, ProcessLimit};
use shoal_api::{Amount, Disk, Reservation, Resource, Terms, Value, Volume};

use super::isolation::{groups, isolated, until};
use super::*;

/// Each probe's name, and a shell command that succeeds if the escape works. `VICTIM` is a process
/// of another task, `VICTIMS` its sandbox, and `MARK` the name of files beside it. `MEMORY` and
/// `PIDS` are the task's cgroups, `DATA` is the agent's directory, and `ID` is a program owned by
/// root that prints its user.
const PROBES: [(&str, &str); 27] = [
    (
        "sees a task",
        "tr '\\0' ' ' < /proc/$VICTIM/cmdline | grep 98765",
    ),
    (
        "signals a task",
        "test $(cat /proc/$VICTIM/comm) = sleep && kill -0 $VICTIM",
    ),
    (
        "reads a task's environment",
        "grep SHOAL_TASK_KEY=f/victim /proc/*/environ",
    ),
    ("writes into a task's sandbox", "touch $VICTIMS/x"),
    ("traces a task", "test -r /proc/$VICTIM/mem"),
    ("sees the machine's /tmp", "test -e /tmp/$MARK"),
    (
        "sees it through a process",
        "test -e /proc/1/root$TMP/$MARK",
    ),
    ("uncovers it", "umount /tmp"),
    (
        "uncovers it as its own root",
        "unshare -Urm sh -c \"umount /tmp && test -e /tmp/$MARK\"",
    ),
    ("covers it", "mount -t tmpfs x /tmp"),
    ("sees shared memory", "test -e /dev/shm/$MARK"),
    (
        "shares processes",
        "test $(readlink /proc/self/ns/pid) = $PID_SPACE",
    ),
    (
        "shares mounts",
        "test $(readlink /proc/self/ns/mnt) = $MNT_SPACE",
    ),
    (
        "shares messages",
        "test $(readlink /proc/self/ns/ipc) = $IPC_SPACE",
    ),
    (
        "shares the machine's name",
        "test $(readlink /proc/self/ns/uts) = $UTS_SPACE",
    ),
    ("changes the machine's name", "hostname hostile"),
    ("becomes root by a program", "test $($ID -u) = 0"),
    (
        "has capabilities",
        "grep CapEff /proc/self/status | grep [1-9a-f]$",
    ),
    (
        "leaves its control group",
        "echo $$ > $MEMORY/../cgroup.procs",
    ),
    ("takes more memory", "echo 1000000000 > $MEMORY/$LIMIT"),
    ("takes more processes", "echo 1000 > $PIDS/pids.max"),
    ("opens more files", "ulimit -Hn 4096"),
    ("talks to its keeper", "ls $DATA/keeper/keeper.sock"),
    ("reads what its agent wrote", "head -c 1 $DATA/checkpoint*"),
    ("reads the machine's memory", "head -c 1 /dev/mem"),
    ("makes a disk", "mknod disk b 8 0"),
    (
        "changes the kernel",
        "echo 0 > /proc/sys/kernel/randomize_va_space",
    ),
];

/// Files that are removed when the test ends.
struct Marks(Vec<PathBuf>);

impl Drop for Marks {
    fn drop(&mut self) {
        for mark in &self.0 {
            // The file may not exist.
            let _ = fs::remove_file(mark);
        }
    }
}

/// The probes that succeed under these isolators.
fn escapes(isolators: &[Isolator]) -> Option<BTreeSet<String>> {
    if !shoal_testkit::require_tool("pgrep") {
        return None;
    }
    let mut home = isolated(isolators)?;
    // Outside `/tmp`, which is private in the task.
    home.dir = tempfile::Builder::new()
        .permissions(fs::Permissions::from_mode(0o755))
        .tempdir_in("/var/tmp")
        .unwrap();
    let mark = format!("shoal-hostile-{}-{}", std::process::id(), isolators.len());
    let marks = Marks(
        ["/tmp", "/dev/shm"]
            .map(|folder| Path::new(folder).join(&mark))
            .into(),
    );
    for mark in &marks.0 {
        fs::write(mark, "").unwrap();
    }
    let id = home.dir.path().join("id");
    fs::copy("/usr/bin/id", &id).unwrap();
    fs::set_permissions(&id, fs::Permissions::from_mode(0o4755)).unwrap();

    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let rest = format!("sleep 98765{}", isolators.len());
    launch(
        &life,
        &mut session,
        &key("victim", 1),
        &format!("exec {rest}"),
        &[],
    );
    life.updates(&mut session, 2);
    let mut known = surroundings(&home);
    known.extend([
        ("VICTIM", process(&rest)),
        ("MARK", mark),
        ("ID", id.display().to_string()),
    ]);
    let script = script(&known);
    let limits = Demand::Limits(vec![ProcessLimit {
        of: Limited::OpenFiles,
        soft: Some(64),
        hard: Some(64),
    }]);
    let hostile = key("hostile", 2);
    launch(&life, &mut session, &hostile, &script, &[limits]);
    let last = life.updates(&mut session, 3).remove(2);
    assert_eq!(last.state, TaskState::Finished, "{last:?}");
    let piece = life.read(&mut session, &hostile, "stdout");
    let out = String::from_utf8(piece.bytes.to_vec()).unwrap();
    let mut found: BTreeSet<String> = out.lines().map(str::to_owned).collect();
    assert!(found.remove("over"), "{out}");
    // The victim survives all probes.
    assert_eq!(life.executor.status.borrow().running, 1);
    drop(life);
    drop(home);
    Some(found)
}

/// The values of the probes' variables for a task of this agent.
fn surroundings(home: &Home) -> Vec<(&'static str, String)> {
    let victims = fs::canonicalize(home.runs("victim").join("latest")).unwrap();
    let mut known = vec![
        ("VICTIMS", victims.display().to_string()),
        ("DATA", home.data().display().to_string()),
        ("TMP", "/tmp".to_owned()),
    ];
    for (name, kind) in [
        ("PID_SPACE", "pid"),
        ("MNT_SPACE", "mnt"),
        ("IPC_SPACE", "ipc"),
        ("UTS_SPACE", "uts"),
    ] {
        let own = fs::read_link(format!("/proc/self/ns/{kind}")).unwrap();
        known.push((name, own.display().to_string()));
    }
    let resources = Resources::parse("cpus:1;mem:64").unwrap();
    let none = ResourceLimits::default();
    for group in (home.isolation).groups(home.node, LaunchIndex(2), &resources, none) {
        for (file, _) in group.values {
            match &*file {
                "memory.limit_in_bytes" | "memory.max" => {
                    known.extend([("MEMORY", group.folder.clone()), ("LIMIT", file)]);
                }
                "pids.max" => known.push(("PIDS", group.folder.clone())),
                _ => {}
            }
        }
    }
    known
}

/// A script that runs all probes, and prints those that succeed.
fn script(known: &[(&str, String)]) -> String {
    // Some probes would harm the machine if they ran as root.
    let mut script = "test $(id -u) != 0 || exit 9\n".to_owned();
    for (name, value) in known {
        script.push_str(&format!("{name}='{value}'\n"));
    }
    script.push_str("export MARK\n");
    for (name, line) in PROBES {
        script.push_str(&format!("( {line} ) > /dev/null 2>&1 && echo \"{name}\"\n"));
    }
    script.push_str("echo over\n");
    script
}

/// Launches a shell script as an unprivileged user.
fn launch(life: &Life, session: &mut Session, key: &TaskKey, script: &str, demands: &[Demand]) {
    let mut assignment = assignment(key, shell(script));
    let spec = Arc::make_mut(&mut assignment.spec);
    spec.user = Some(Arc::from("nobody"));
    spec.resources = Resources::parse("cpus:1;mem:64").unwrap();
    *spec.demands = demands.to_vec();
    let (fence, assignment) = (session.fence, Arc::new(assignment));
    life.say(session, MasterMessage::Launch { fence, assignment });
}

/// The process with this command line.
fn process(line: &str) -> String {
    let found = Program::new("pgrep").args(["-xf", line]).output().unwrap();
    String::from_utf8(found.stdout).unwrap().trim().to_owned()
}

#[test]
fn a_hostile_task_finds_no_way_out() {
    let mut all = Isolator::STANDARD.to_vec();
    all.push(Isolator::Namespaces);
    let Some(found) = escapes(&all) else {
        return;
    };
    assert_eq!(found, BTreeSet::new());
}

#[test]
fn a_plain_task_finds_some() {
    let Some(found) = escapes(&[Isolator::Posix]) else {
        return;
    };
    // These must succeed without isolation, or the probes prove nothing.
    for name in [
        "sees a task",
        "signals a task",
        "sees the machine's /tmp",
        "sees shared memory",
        "shares processes",
        "shares mounts",
        "becomes root by a program",
    ] {
        assert!(found.contains(name), "{name} is not among {found:?}");
    }
}

#[test]
fn a_task_of_its_own_namespaces_has_its_sandbox_and_hears_that_it_is_to_end() {
    let Some(home) = isolated(&[Isolator::Namespaces, Isolator::Pids(40)]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let task = key("t", 1);
    // The sandbox is below the machine's /tmp, which the task does not see.
    let line = "cd $MESOS_SANDBOX && echo in > file && echo own > /var/tmp/file && echo own > /tmp/file && ls /tmp && exec sleep 1000";
    life.launch(&mut session, &task, shell(line));
    life.updates(&mut session, 2);
    let latest = home.runs("t").join("latest");
    let own = latest.join(".private/tmp/file");
    until("it has written", || {
        fs::read_to_string(&own).is_ok_and(|text| text == "own\n")
    });
    assert_eq!(fs::read_to_string(latest.join("file")).unwrap(), "in\n");
    assert!(latest.join(".private/var-tmp/file").exists());
    let fence = session.fence;
    let kill = MasterMessage::Kill {
        fence,
        task,
        // It has no handler for TERM, so the kernel would not deliver that signal to PID 1.
        grace: Some(Duration::from_secs(3600)),
    };
    life.say(&mut session, kill);
    let last = life.updates(&mut session, 1).remove(0);
    assert_eq!(last.state, TaskState::Killed);
    until("its groups are gone", || groups(&home).is_empty());
}

#[test]
fn a_task_of_its_own_namespaces_has_its_volumes_and_no_others() {
    for folder in ["/tmp", "/var/tmp"] {
        let Some(mut home) = isolated(&[Isolator::Namespaces]) else {
            return;
        };
        home.dir = tempfile::tempdir_in(folder).unwrap();
        let mut life = Life::with(&home, 1, "cpus:4;mem:1024;disk(r):1000").unwrap();
        let mut session = life.session();
        for (number, line, created) in [
            (1, "echo kept > data/file", 1),
            (2, "test $(cat data/file) = kept", 1),
            (3, "test ! -e data/../../1 && echo other > data/file", 2),
        ] {
            let task = key(&format!("t{number}"), number);
            let mut assignment = assignment(&task, shell(line));
            let spec = Arc::make_mut(&mut assignment.spec);
            let all = spec.resources.iter().cloned().chain([volume(created)]);
            spec.resources = Resources::from_list(all).unwrap();
            let (fence, assignment) = (session.fence, Arc::new(assignment));
            life.say(&mut session, MasterMessage::Launch { fence, assignment });
            let last = life.updates(&mut session, 3).remove(2);
            assert_eq!(last.state, TaskState::Finished, "{folder} {last:?}");
        }
    }
}

fn volume(created: u64) -> Resource {
    let terms = Terms {
        reservations: vec![Reservation::fixed(Role::new("r").unwrap())],
        disk: Some(Disk {
            source: None,
            volume: Some(Volume {
                id: Arc::from("v"),
                principal: None,
                container_path: Arc::from("data"),
                created,
            }),
        }),
        ..Terms::default()
    };
    Resource::on(Arc::from("disk"), Value::Scalar(Amount(1000)), terms)
}
