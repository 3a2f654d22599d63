//! Resource limits of tasks, enforced by this machine's cgroups.

use std::collections::BTreeSet;
use std::fs;
use std::time::Instant;

use rustix::event::{Timespec, poll};
use shoal_agent_shell::exec::session;
use shoal_agent_shell::runtime;
use shoal_agent_shell::settings::isolation::CGROUP_PARENT;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::Amount;
use shoal_api::check::{Check, Pace, Probe};
use shoal_api::isolation::{Ceiling, ResourceLimits};
use shoal_api::task::Demand;
use shoal_client::exec::{Frame, Frames, Outcome, Wanted};

use super::*;

/// An agent with these isolators. `None` if this machine or user cannot use them.
pub fn isolated(isolators: &[Isolator]) -> Option<Home> {
    if !rustix::process::getuid().is_root() {
        shoal_testkit::skip("needs root to create cgroups");
        return None;
    }
    if isolators.contains(&Isolator::Landlock) && shoal_keeper::landlock_abi() < Some(3) {
        shoal_testkit::skip("needs Landlock ABI 3 (Linux 6.2)");
        return None;
    }
    let mut home = Home::new();
    home.isolation = Arc::new(Isolation::of(Some(isolators)).unwrap());
    Some(home)
}

/// The directories of all cgroups of an agent's tasks.
pub fn groups(home: &Home) -> BTreeSet<PathBuf> {
    let task = Resources::parse("cpus:1;mem:64").unwrap();
    let one = (home.isolation).groups(home.node, LaunchIndex(1), &task, ResourceLimits::default());
    let own = format!("{}.", home.node);
    let folders = one.iter().flat_map(|group| {
        let around = Path::new(&group.folder).parent().unwrap();
        fs::read_dir(around).into_iter().flatten().flatten()
    });
    let own = |name: &str| name.starts_with(&own);
    folders
        .filter(|entry| entry.file_name().to_str().is_some_and(own))
        .map(|entry| entry.path())
        .collect()
}

pub fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        let pause = Timespec::try_from(Duration::from_millis(3)).unwrap();
        poll(&mut [], Some(&pause)).unwrap();
    }
}

fn alive(pid: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn a_task_that_uses_too_much_memory_fails_and_says_so() {
    let Some(home) = isolated(&[Isolator::Memory]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let (hog, neighbour) = (key("hog", 1), key("neighbour", 2));
    life.launch(&mut session, &neighbour, shell("exec sleep 1000"));
    life.updates(&mut session, 2);
    // `tail` buffers an endless line.
    life.launch(&mut session, &hog, shell("exec tail /dev/zero"));
    let last = life.updates(&mut session, 3).remove(2);
    assert_eq!((&last.task, last.state), (&hog, TaskState::Failed));
    assert_eq!(
        last.reason.map(Reason::as_str),
        Some("REASON_CONTAINER_LIMITATION_MEMORY")
    );
    assert!(
        last.message
            .starts_with("Memory limit exceeded: Requested: 32MB Maximum Used: 3"),
        "{}",
        last.message
    );
    // Its cgroups are removed, and those of the other task stay.
    until("the groups are gone", || groups(&home).len() == 1);
    assert_eq!(life.executor.status.borrow().running, 1);
}

#[test]
fn a_command_that_runs_out_of_memory_spares_its_task() {
    let Some(home) = isolated(&[Isolator::Memory, Isolator::Pids(40)]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    // `dd` holds most of the 32 MB, so by size it would be the kernel's victim.
    let line = "dd if=/dev/zero bs=20M count=1 | { head -c 1 > full; \
                until test -e stop; do sleep 0.05; done; test $(wc -c) -gt 20000000; } && exit 3";
    let check = Check {
        probe: Probe::Command {
            command: shell("until test -e go; do sleep 0.05; done; rm go; exec tail /dev/zero"),
            environment: Vec::new(),
        },
        pace: Pace {
            delay: Duration::ZERO,
            interval: PATIENCE,
            timeout: PATIENCE,
        },
    };
    let task = key("t", 1);
    launch(
        &life,
        &mut session,
        &task,
        shell(line),
        &[Demand::Check(check)],
    );
    life.updates(&mut session, 2);
    let file = |name: &str| home.runs("t").join("latest").join(name);
    until("the task has its memory", || {
        fs::read(file("full")).is_ok_and(|bytes| !bytes.is_empty())
    });
    fs::write(file("go"), "").unwrap();
    // The result of the check.
    assert_eq!(life.updates(&mut session, 1)[0].state, TaskState::Running);
    let hog = run_in(&life.executor.window, &task, "exec tail /dev/zero");
    assert_eq!(life.runtime.block_on(hog).1, Outcome::Signal(9));
    fs::write(file("stop"), "").unwrap();
    let last = life.updates(&mut session, 1).remove(0);
    assert_eq!(last.exit, Some(Exit::Code(3)), "{}", last.message);
    assert_ne!(
        last.reason.map(Reason::as_str),
        Some("REASON_CONTAINER_LIMITATION_MEMORY")
    );
}

#[test]
fn a_task_stays_on_as_many_processors_as_it_has() {
    let Some(home) = isolated(&[Isolator::Processors]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let all = std::thread::available_parallelism().unwrap().get();
    let two = u8::try_from(all.min(2)).unwrap();
    for (number, cpus, count) in [(1, "0.5", 1), (2, "1.5", two)] {
        let task = key("pinned", number);
        let resources = format!("cpus:{cpus};mem:8");
        storage::launch(&life, &mut session, &task, "exit $(nproc)", &resources);
        let last = life.updates(&mut session, 3).remove(2);
        assert_eq!(last.exit, Some(Exit::Code(count)));
    }
}

#[test]
fn what_a_task_does_on_disks_is_counted_in_a_group_of_its_own() {
    let Some(home) = isolated(&[Isolator::Disks]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    // With cgroup v2, this file names no controllers.
    let line = "grep -Eq '[:,]blkio[:,].*/shoal/|^0::.*/shoal/' /proc/self/cgroup";
    life.launch(&mut session, &key("counted", 1), shell(line));
    let last = life.updates(&mut session, 3).remove(2);
    assert_eq!(last.state, TaskState::Finished, "{last:?}");
}

/// Launches a task with additional demands.
pub fn launch(
    life: &Life,
    session: &mut Session,
    key: &TaskKey,
    command: Command,
    demands: &[Demand],
) {
    let mut assignment = assignment(key, command);
    *Arc::make_mut(&mut assignment.spec).demands = demands.to_vec();
    let (fence, assignment) = (session.fence, Arc::new(assignment));
    life.say(session, MasterMessage::Launch { fence, assignment });
}

#[test]
fn a_task_may_use_what_its_limits_say() {
    let Some(home) = isolated(&[Isolator::Cpu, Isolator::Memory]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    // Twice the memory limit of a task with a small request.
    let line = "test $(head -c 67108864 /dev/zero | tail -c 67108864 | wc -c) = 67108864";
    let mem = |most| ResourceLimits {
        cpus: Some(Ceiling::Amount(Amount(1500))),
        mem: Some(most),
    };
    for (number, limits, state) in [
        (1, ResourceLimits::default(), TaskState::Failed),
        (
            2,
            mem(Ceiling::Amount(Amount(128_000))),
            TaskState::Finished,
        ),
        (3, mem(Ceiling::Infinite), TaskState::Finished),
    ] {
        let demand = Demand::ResourceLimits(limits);
        let task = key(&format!("t{number}"), number);
        launch(&life, &mut session, &task, shell(line), &[demand]);
        let last = life.updates(&mut session, 3).remove(2);
        assert_eq!((&last.task, last.state), (&task, state), "{last:?}");
    }
    let demand = Demand::ResourceLimits(mem(Ceiling::Infinite));
    launch(
        &life,
        &mut session,
        &key("t", 4),
        shell("exec sleep 1000"),
        &[demand],
    );
    life.updates(&mut session, 2);
    let quota = |folder: &PathBuf| {
        let read = |name: &str| fs::read_to_string(folder.join(name)).ok();
        read("cpu.max").or_else(|| read("cpu.cfs_quota_us"))
    };
    until("its quota is there", || {
        let quotas: Vec<String> = groups(&home).iter().filter_map(quota).collect();
        quotas.iter().any(|quota| quota.starts_with("150000"))
    });
}

#[test]
fn a_limit_that_the_agent_cannot_keep_fails_its_task() {
    let home = Home::new();
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let limits = ResourceLimits {
        cpus: None,
        mem: Some(Ceiling::Amount(Amount(128_000))),
    };
    let demand = Demand::ResourceLimits(limits);
    launch(&life, &mut session, &key("t", 1), shell("true"), &[demand]);
    let last = life.updates(&mut session, 2).remove(1);
    assert_eq!(last.reason, Some(Reason::ContainerLaunchFailed));
    assert!(
        last.message.contains("128 mem") && last.message.contains("cgroups/mem"),
        "{last:?}"
    );
}

#[test]
fn a_fork_bomb_stays_within_its_number_and_ends_whole() {
    let Some(home) = isolated(&[Isolator::Pids(40), Isolator::Memory]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let bomb = key("bomb", 1);
    let line = "f() { sleep 1000 & f | f; }; f & exec sleep 1000";
    life.launch(&mut session, &bomb, shell(line));
    life.updates(&mut session, 2);
    let folder = groups(&home)
        .into_iter()
        .find(|f| f.join("pids.max").exists());
    let folder = folder.unwrap();
    let number = |name: &str| {
        let text = fs::read_to_string(folder.join(name)).unwrap_or_default();
        text.split_whitespace()
            .last()
            .and_then(|n| n.parse::<u64>().ok())
    };
    until("it is stopped", || {
        number("pids.events").is_some_and(|n| n > 0)
    });
    assert!(number("pids.current").unwrap() <= 40);
    let fence = session.fence;
    let kill = MasterMessage::Kill {
        fence,
        task: bomb.clone(),
        grace: Some(Duration::ZERO),
    };
    life.say(&mut session, kill);
    let last = life.updates(&mut session, 1).remove(0);
    assert_eq!((&last.task, last.state), (&bomb, TaskState::Killed));
    until("nobody is left", || groups(&home).is_empty());
}

#[test]
fn who_fails_for_want_of_processes_is_told_so_and_nobody_else() {
    let Some(home) = isolated(&[Isolator::Pids(8)]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let many = "for n in 1 2 3 4 5 6 7 8 9; do sleep 1000 & done; exit 2";
    for (number, line, is_named) in [(1, many, true), (2, "exit 2", false)] {
        life.launch(&mut session, &key("t", number), shell(line));
        let last = life.updates(&mut session, 3).remove(2);
        assert_eq!(last.state, TaskState::Failed);
        let named = last
            .message
            .ends_with("its limit of 8 processes and threads");
        assert_eq!(named, is_named, "{last:?}");
    }
}

#[test]
fn what_leaves_its_process_group_ends_with_its_task() {
    let Some(home) = isolated(&[Isolator::Cpu]) else {
        return;
    };
    let gate = gate(&home);
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let line = format!(
        "setsid sleep 1000 & echo $! > {0}/left; read x < {1}",
        home.dir.path().display(),
        gate.display()
    );
    life.launch(&mut session, &key("t", 1), shell(&line));
    life.updates(&mut session, 2);
    let left = home.dir.path().join("left");
    until("it has begun", || {
        fs::read_to_string(&left).is_ok_and(|pid| pid.ends_with('\n'))
    });
    let pid = fs::read_to_string(&left).unwrap();
    assert!(alive(&pid));
    // This also works without the agent, and without the keeper that started the task.
    life.crash();
    rustix::process::kill_process(keeper_pid(&home), rustix::process::Signal::KILL).unwrap();
    fs::write(&gate, "go\n").unwrap();
    let mut life = Life::start(&home, 2);
    let _session = life.session();
    until("it has ended", || !alive(&pid));
    until("its groups are gone", || groups(&home).is_empty());
}

#[test]
fn a_thousand_tasks_leave_nothing() {
    const TASKS: u64 = 1000;
    const AT_ONCE: u64 = 50;
    let mut all = Isolator::STANDARD.to_vec();
    all.push(Isolator::Namespaces);
    let Some(home) = isolated(&all) else {
        return;
    };
    if !shoal_testkit::in_own_mount_namespace() {
        return;
    }
    let mounts = || {
        fs::read_to_string("/proc/self/mountinfo")
            .unwrap()
            .lines()
            .count()
    };
    let mut life = Life::with(&home, 1, "cpus:100;mem:10240").unwrap();
    let mut session = life.session();
    let before = mounts();
    for first in (0..TASKS).step_by(AT_ONCE as usize) {
        let keys = (first..first + AT_ONCE).map(|n| key(&format!("t{n}"), n + 1));
        let keys: Vec<TaskKey> = keys.collect();
        for key in &keys {
            life.launch(&mut session, key, shell("exit 0"));
        }
        let mut ended = 0;
        while ended < AT_ONCE {
            let update = life.updates(&mut session, 1).remove(0);
            assert!(
                !update.state.is_terminal() || update.state == TaskState::Finished,
                "{update:?}"
            );
            ended += u64::from(update.state.is_terminal());
        }
        for task in keys {
            let fence = session.fence;
            life.say(&mut session, MasterMessage::Forget { fence, task });
        }
    }
    until("all groups are gone", || groups(&home).is_empty());
    until("all mounts are gone", || mounts() <= before);
}

#[test]
fn what_looks_at_a_task_is_held_with_it() {
    let Some(home) = isolated(&[
        Isolator::Pids(40),
        Isolator::Privileges,
        Isolator::Namespaces,
    ]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let task = key("t", 1);
    let look = "{ cat /proc/self/cgroup; grep NoNewPrivs /proc/self/status; readlink /proc/self/ns/pid; } \
                > new && mv new seen";
    let mut assignment = assignment(&task, shell("exec sleep 1000"));
    let check = Check {
        probe: Probe::Command {
            command: shell(look),
            environment: Vec::new(),
        },
        pace: Pace {
            delay: Duration::ZERO,
            interval: Duration::from_secs(1),
            timeout: PATIENCE,
        },
    };
    let spec = Arc::make_mut(&mut assignment.spec);
    spec.demands.push(Demand::Check(check));
    let (fence, assignment) = (session.fence, Arc::new(assignment));
    life.say(&mut session, MasterMessage::Launch { fence, assignment });
    let seen = home.runs("t").join("latest/seen");
    until("it was looked at", || seen.exists());
    let seen = fs::read_to_string(&seen).unwrap();
    let own = format!("/{CGROUP_PARENT}/{}.1", home.node);
    assert!(seen.contains(&own), "{seen}");
    assert!(seen.contains("NoNewPrivs:\t1"), "{seen}");
    let ours = fs::read_link("/proc/self/ns/pid").unwrap();
    assert!(!seen.contains(ours.to_str().unwrap()), "{seen}");
}

/// Runs a shell command in a task as `shoal exec` does. Returns its output and its exit status.
pub async fn run_in(
    window: &runtime::AgentHandle,
    task: &TaskKey,
    line: &str,
) -> (String, Outcome) {
    let seen = window.snapshot().await.unwrap();
    let mut tasks = seen.view.tasks.iter();
    let view = tasks.find(|view| view.assignment.key == *task).unwrap();
    let wanted = Wanted {
        command: ["sh", "-c", line].map(str::to_owned).to_vec(),
        terminal: None,
    };
    let entry = window.entry(view, seen.pids[task], wanted);
    let (near, far) = tokio::io::duplex(1024);
    let program = Path::new(env!("CARGO_BIN_EXE_shoal"));
    let heard = async {
        let (near, mut input) = tokio::io::split(near);
        let (mut frames, mut written) = (Frames::new(near, &[]), Vec::new());
        loop {
            match frames.next().await.unwrap().unwrap() {
                Frame::Output(bytes) | Frame::Errors(bytes) => written.extend_from_slice(&bytes),
                Frame::Ended(outcome) => {
                    let late = Frame::Input(vec![0; 4096].into());
                    shoal_client::exec::write(&mut input, &late)
                        .await
                        .expect("the agent accepts late input");
                    return (String::from_utf8(written).unwrap(), outcome);
                }
                Frame::Alive | Frame::Taken => {}
                other => panic!("no agent says {other:?}"),
            }
        }
    };
    tokio::join!(session::serve(program, entry.unwrap(), None, far), heard).1
}

#[test]
fn a_command_in_a_task_ends_with_what_it_started() {
    for isolators in [
        &[Isolator::Pids(40), Isolator::Namespaces][..],
        &[Isolator::Namespaces],
    ] {
        let Some(home) = isolated(isolators) else {
            return;
        };
        let mut life = Life::start(&home, 1);
        let mut session = life.session();
        let task = key("t", 1);
        life.launch(&mut session, &task, shell("exec sleep 1000"));
        life.updates(&mut session, 2);
        let child = format!("sleep 1000.{}", std::process::id());
        let line = format!("setsid {child} & (setsid {child} &); sleep 0.2; echo begun; exit 3");
        let ended = async {
            let window = &life.executor.window;
            tokio::time::timeout(PATIENCE, run_in(window, &task, &line)).await
        };
        let ended = life.runtime.block_on(ended).unwrap();
        assert_eq!(ended, ("begun\n".to_owned(), Outcome::Code(3)));
        let all = fs::read_dir("/proc").unwrap().flatten();
        let mut lines = all.filter_map(|it| fs::read_to_string(it.path().join("cmdline")).ok());
        assert!(!lines.any(|it| it.replace('\0', " ").trim() == child));
        for group in groups(&home) {
            let processes = fs::read_to_string(group.join("cgroup.procs")).unwrap();
            assert_eq!(processes.lines().count(), 1, "{processes}");
            let mut inside = fs::read_dir(&group).unwrap().flatten();
            assert!(!inside.any(|entry| entry.path().is_dir()));
        }
    }
}
