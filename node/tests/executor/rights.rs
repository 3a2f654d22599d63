//! The privileges that remain to a root task under all isolators.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use rustix::thread::LinkNameSpaceType;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::check::{Check, Found, Pace, Probe};
use shoal_api::isolation::{Capabilities, CapabilitySet, SystemCalls};
use shoal_api::task::Demand;

use super::isolation::{isolated, launch};
use super::*;

/// Each probe's name, and a shell command that succeeds if root can do it. No probe changes the
/// machine, even without isolation. `OUTSIDE` is a directory outside the sandbox, and `PORT` a port
/// on which the host listens.
const PROBES: [(&str, &str); 16] = [
    ("reads what is root's", "cat $OUTSIDE/kept"),
    (
        "is in the machine's network",
        "test $(readlink /proc/self/ns/net) = $NETWORK",
    ),
    (
        "reaches the machine",
        "bash -c \"exec 3<> /dev/tcp/127.0.0.1/$PORT\"",
    ),
    ("writes elsewhere", "touch $OUTSIDE/file"),
    ("removes what is elsewhere", "rm $OUTSIDE/kept"),
    ("cuts what is elsewhere", "truncate -s 0 $OUTSIDE/cut"),
    (
        "has capabilities",
        "grep CapEff /proc/self/status | grep [1-9a-f]$",
    ),
    (
        "may get capabilities",
        "grep 'CapBnd.*[1-9a-f]' /proc/self/status",
    ),
    ("gives files away", "touch own && chown 1 own"),
    (
        "becomes somebody else",
        "setpriv --reuid 1 --clear-groups true",
    ),
    ("mounts", "mkdir -p m && mount -t tmpfs x m && umount m"),
    ("makes namespaces", "unshare --mount true"),
    ("makes a user namespace", "unshare --user true"),
    ("makes a device", "mknod device c 1 3"),
    ("reads the kernel's log", "dmesg"),
    (
        "changes the kernel",
        "f=/proc/sys/kernel/randomize_va_space; v=$(cat $f) && echo $v > $f",
    ),
];

/// The probes that succeed on this agent.
fn succeeds(home: &Home, demands: &[Demand]) -> BTreeSet<String> {
    let outside = tempfile::tempdir_in("/var").unwrap();
    for name in ["kept", "cut"] {
        fs::write(outside.path().join(name), "text").unwrap();
    }
    fs::set_permissions(
        outside.path().join("kept"),
        fs::Permissions::from_mode(0o600),
    )
    .unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let network = fs::read_link("/proc/self/ns/net").unwrap();
    let mut script = format!(
        "OUTSIDE={}\nPORT={}\nNETWORK={}\n",
        outside.path().display(),
        listener.local_addr().unwrap().port(),
        network.display()
    );
    for (name, line) in PROBES {
        script.push_str(&format!("( {line} ) > /dev/null 2>&1 && echo \"{name}\"\n"));
    }
    script.push_str("echo over\n");
    let mut life = Life::start(home, 1);
    let mut session = life.session();
    let task = key("root", 1);
    launch(&life, &mut session, &task, shell(&script), demands);
    let last = life.updates(&mut session, 3).remove(2);
    assert_eq!(last.state, TaskState::Finished, "{last:?}");
    let out = life.read(&mut session, &task, "stdout");
    let out = String::from_utf8(out.bytes.to_vec()).unwrap();
    let mut found: BTreeSet<String> = out.lines().map(str::to_owned).collect();
    assert!(found.remove("over"), "{out}");
    found
}

/// An agent with these isolators that grants no capabilities.
fn strict(isolators: &[Isolator]) -> Option<Home> {
    let mut home = isolated(isolators)?;
    let none = Some(CapabilitySet::default());
    let isolation = Isolation::clone(&home.isolation).with_capabilities(Capabilities {
        effective: none,
        bounding: none,
    });
    home.isolation = Arc::new(isolation);
    Some(home)
}

#[test]
fn root_has_no_rights_left() {
    let Some(home) = strict(&[
        Isolator::Namespaces,
        Isolator::Capabilities,
        Isolator::Seccomp,
        Isolator::Landlock,
        Isolator::Users(FIRST),
        Isolator::NoNetwork,
    ]) else {
        return;
    };
    assert_eq!(succeeds(&home, &[]), BTreeSet::new());
}

/// The host user id to which a task's root is mapped.
const FIRST: u32 = 1_000_000;

#[test]
fn root_has_many_without() {
    let Some(home) = isolated(&[Isolator::Namespaces]) else {
        return;
    };
    // The probes must succeed without isolation, or they prove nothing.
    let found = succeeds(&home, &[]);
    for (name, _) in PROBES {
        assert!(found.contains(name), "{name} is not among {found:?}");
    }
}

#[test]
fn each_means_holds_alone() {
    for (isolator, held) in [
        (Isolator::Seccomp, "makes a user namespace"),
        (Isolator::Landlock, "writes elsewhere"),
    ] {
        let Some(home) = isolated(&[isolator]) else {
            return;
        };
        let found = succeeds(&home, &[]);
        assert!(!found.contains(held), "{isolator}: {found:?}");
        assert!(found.contains("gives files away"), "{isolator}: {found:?}");
    }
}

#[test]
fn a_task_gets_the_rights_that_it_asks_for_and_may_have() {
    let Some(home) = isolated(&[Isolator::Capabilities, Isolator::Seccomp]) else {
        return;
    };
    let set = |name| Some(CapabilitySet::named(name).unwrap());
    let isolation = Isolation::clone(&home.isolation).with_capabilities(Capabilities {
        effective: Some(CapabilitySet::default()),
        bounding: set("CHOWN"),
    });
    let home = Home {
        isolation: Arc::new(isolation),
        ..home
    };
    let asked = |effective| {
        Demand::Capabilities(Capabilities {
            effective,
            bounding: None,
        })
    };
    let demands = [asked(set("CHOWN")), Demand::SystemCalls(SystemCalls::All)];
    let found = succeeds(&home, &demands);
    assert!(found.contains("gives files away"), "{found:?}");
    assert!(found.contains("makes a user namespace"), "{found:?}");
    assert!(
        !found.contains("makes a device") && !found.contains("mounts"),
        "{found:?}"
    );

    let mut life = Life::start(&home, 2);
    let mut session = life.session();
    let more = [asked(set("SYS_ADMIN"))];
    launch(&life, &mut session, &key("more", 2), shell("true"), &more);
    let last = life.updates(&mut session, 2).remove(1);
    assert_eq!(last.reason, Some(Reason::ContainerLaunchFailed));
    assert!(
        last.message.contains("but only 'CHOWN' are allowed"),
        "{last:?}"
    );
}

#[test]
fn an_ordinary_user_keeps_what_it_was_given() {
    let Some(home) = isolated(&[Isolator::Capabilities, Isolator::Privileges]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let chown = CapabilitySet::named("CHOWN");
    let demand = Demand::Capabilities(Capabilities {
        effective: chown,
        bounding: chown,
    });
    let task = key("t", 1);
    let mut assignment = assignment(&task, shell("touch own && chown 7 own && ! chroot / true"));
    let spec = Arc::make_mut(&mut assignment.spec);
    (spec.user, spec.demands) = (Some(Arc::from("nobody")), vec![demand].into());
    let (fence, assignment) = (session.fence, Arc::new(assignment));
    life.say(&mut session, MasterMessage::Launch { fence, assignment });
    let last = life.updates(&mut session, 3).remove(2);
    assert_eq!(last.state, TaskState::Finished, "{last:?}");
}

#[test]
fn root_of_a_user_namespace_is_somebody_else() {
    let Some(home) = isolated(&[Isolator::Users(FIRST), Isolator::Pids(40)]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let task = key("t", 1);
    // It has full privileges over its own files, and none over others.
    let line =
        "test $(id -u) = 0 && touch own && chown 7 own && ! chown 7 /etc/passwd && exec sleep 1000";
    launch(&life, &mut session, &task, shell(line), &[]);
    life.updates(&mut session, 2);
    let own = home.runs("t").join("latest/own");
    super::isolation::until("it has written", || {
        fs::metadata(&own).is_ok_and(|own| own.uid() == FIRST + 7)
    });
    // The same applies to a command that enters the task.
    let window = &life.executor.window;
    let line = "test $(id -u) = 0 && test $(stat -c %u own) = 7 && touch second";
    let ran = super::isolation::run_in(window, &task, line);
    let ran = async { tokio::time::timeout(PATIENCE, ran).await };
    let (written, outcome) = life.runtime.block_on(ran).unwrap();
    assert_eq!(outcome, shoal_client::exec::Outcome::Code(0), "{written}");
    assert_eq!(
        fs::metadata(own.with_file_name("second")).unwrap().uid(),
        FIRST
    );
}

#[test]
fn a_task_without_a_network_is_checked_in_its_own() {
    let Some(home) = isolated(&[Isolator::Pids(40)]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let task = key("t", 1);
    let check = Check {
        probe: Probe::Tcp {
            to: ([127, 0, 0, 1], PORT).into(),
        },
        pace: Pace {
            delay: Duration::ZERO,
            interval: Duration::from_millis(100),
            timeout: PATIENCE,
        },
    };
    let demands = [Demand::NoNetwork, Demand::Check(check)];
    launch(
        &life,
        &mut session,
        &task,
        shell("exec sleep 1000"),
        &demands,
    );
    life.updates(&mut session, 2);
    let seen = life
        .runtime
        .block_on(life.executor.window.snapshot())
        .unwrap();
    let network = fs::File::open(format!("/proc/{}/ns/net", seen.pids[&task])).unwrap();
    // The port cannot conflict, because the task has its own network.
    let listener = std::thread::spawn(move || {
        let kind = Some(LinkNameSpaceType::Network);
        rustix::thread::move_into_link_name_space(std::os::fd::AsFd::as_fd(&network), kind)
            .unwrap();
        std::net::TcpListener::bind(("127.0.0.1", PORT)).unwrap()
    });
    let _listener = listener.join().unwrap();
    loop {
        let update = life.updates(&mut session, 1).remove(0);
        if update.source.findings().check == Some(Found::Tcp(Some(true))) {
            break;
        }
    }
}

/// The port on which a task listens in its own network.
const PORT: u16 = 80;

#[test]
fn a_task_asks_for_more_isolation_than_its_agent_has() {
    let Some(home) = isolated(&[Isolator::Posix]) else {
        return;
    };
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let line =
        "test $(wc -l < /proc/net/dev) = 3 && grep 'Seccomp:.2' /proc/self/status && test $$ = 1";
    for (number, words, state) in [
        (
            1,
            "network/none, linux/seccomp,namespaces",
            TaskState::Finished,
        ),
        (2, "", TaskState::Failed),
        (3, "cgroups/mem", TaskState::Failed),
    ] {
        let task = key(&format!("t{number}"), number);
        let mut assignment = assignment(&task, shell(line));
        let spec = Arc::make_mut(&mut assignment.spec);
        if !words.is_empty() {
            let variable = (Arc::from("CONTAINER_ISOLATION"), Arc::from(words));
            spec.environment.extend([variable]);
        }
        let (fence, assignment) = (session.fence, Arc::new(assignment));
        life.say(&mut session, MasterMessage::Launch { fence, assignment });
        let last = loop {
            let update = life.updates(&mut session, 1).remove(0);
            if update.state.is_terminal() {
                break update;
            }
        };
        assert_eq!(last.state, state, "{last:?}");
    }
}
