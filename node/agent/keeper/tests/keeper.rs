//! The keeper with real processes. Every wait has a condition and a deadline.

mod harness;
mod init;
mod lease;
mod old_kernel;
mod relay;
mod termination;

use std::fs;
use std::time::Duration;

use harness::{Keeper, alive, ended, shell, spec};
use shoal_keeper::protocol::{
    Body, Confinement, End, Failure, Identity, Mount, Request, Seclusion, State, Task,
};

#[test]
fn exit_codes_and_signals_are_reported() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    for (script, end) in [
        ("true", End::Code(0)),
        ("exit 3", End::Code(3)),
        ("exit 255", End::Code(255)),
        ("kill -9 $$", End::Signal(9)),
        ("kill -TERM $$", End::Signal(15)),
        ("/no/such/binary", End::Code(127)),
    ] {
        assert!(matches!(
            keeper.spawn(&mut client, script, &shell(&keeper, script)),
            State::Running { .. }
        ));
        assert_eq!(ended(&mut client, script), end, "{script}");
    }
}

#[test]
fn a_process_matches_its_spec() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let script = "pwd; echo \"$A\"; umask; echo \"$0 $1\"; cut -d' ' -f5 /proc/$$/stat; echo $$; \
                  cat; env | cut -d= -f1 | sort | tr '\\n' ' '; ls -l /proc/self/fd | wc -l; \
                  grep SigBlk /proc/self/status; grep SigIgn /proc/self/status";
    let mut spec = shell(&keeper, script);
    spec.arguments
        .extend(["name".into(), "one argument".into()]);
    spec.environment.push(("A".into(), "a value".into()));
    keeper.spawn(&mut client, "t", &spec);
    assert_eq!(ended(&mut client, "t"), End::Code(0));
    let out = fs::read_to_string(&spec.stdout).unwrap();
    let lines: Vec<&str> = out.lines().collect();
    let directory = fs::canonicalize(&spec.directory).unwrap();
    assert_eq!(lines[0], directory.to_str().unwrap());
    assert_eq!(&lines[1..4], ["a value", "0022", "name one argument"]);
    assert_eq!(lines[4], lines[5], "the leader of its own group");
    assert_eq!(lines[6].split(' ').next(), Some("A"));
    assert!(lines[6].contains("SHOAL_TASK_KEY"), "{}", lines[6]);
    // The total line, 0, 1, 2 and the directory that `ls` reads.
    assert!(lines[6].trim_end().ends_with('5'), "{}", lines[6]);
    for line in &lines[7..9] {
        let (_, mask) = line.split_once('\t').unwrap();
        let mask = u64::from_str_radix(mask, 16).unwrap();
        // Libc reserves signals 32 and 33.
        assert_eq!(mask & !0x1_8000_0000, 0, "{line}");
    }
}

#[test]
fn output_is_complete_when_the_exit_is_reported() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let spec = shell(&keeper, "seq 1 100000; seq 1 1000 >&2");
    keeper.spawn(&mut client, "t", &spec);
    ended(&mut client, "t");
    let lines = |path| fs::read_to_string(path).unwrap().lines().count();
    assert_eq!(lines(&spec.stdout), 100_000);
    assert_eq!(lines(&spec.stderr), 1_000);
}

#[test]
fn tasks_survive_their_client() {
    let keeper = Keeper::start();
    let gate = keeper.gate("gate");
    let mut client = keeper.subscribe();
    keeper.spawn(&mut client, "t", &shell(&keeper, "read x < gate; exit 7"));
    drop(client);
    let mut client = keeper.subscribe();
    let listed = keeper.list(&mut client);
    assert!(matches!(listed[0].state, State::Running { .. }));
    gate.open();
    assert_eq!(ended(&mut client, "t"), End::Code(7));
    // A client that connects later still sees the exit.
    drop(client);
    let mut client = keeper.subscribe();
    let listed = keeper.list(&mut client);
    assert!(matches!(
        listed[0].state,
        State::Ended {
            end: End::Code(7),
            ..
        }
    ));
}

#[test]
fn one_key_runs_once() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let spec = shell(&keeper, "echo x >> mark");
    for _ in 0..3 {
        keeper.spawn(&mut client, "t", &spec);
    }
    ended(&mut client, "t");
    assert!(matches!(
        keeper.spawn(&mut client, "t", &spec),
        State::Ended { .. }
    ));
    let mark = keeper.dir().join("mark");
    assert_eq!(fs::read_to_string(&mark).unwrap(), "x\n");
    // A forgotten key can be reused.
    let forget = Request::Forget { key: "t".into() };
    assert_eq!(client.ask(&forget).unwrap(), Body::Done);
    assert!(keeper.list(&mut client).is_empty());
    keeper.spawn(&mut client, "t", &spec);
    ended(&mut client, "t");
    assert_eq!(fs::read_to_string(&mark).unwrap(), "x\nx\n");
}

#[test]
fn signals_reach_the_whole_group() {
    let keeper = Keeper::start();
    let gate = keeper.gate("ready");
    let mut client = keeper.subscribe();
    let script = "sleep 1000 & echo $! > child; echo > ready; wait";
    keeper.spawn(&mut client, "t", &shell(&keeper, script));
    gate.wait();
    let child: u32 = keeper.read("child").trim().parse().unwrap();
    assert!(alive(child));
    assert_eq!(keeper.signal(&mut client, "t", 15), Body::Done);
    assert_eq!(ended(&mut client, "t"), End::Signal(15));
    keeper.until("the child is gone", || !alive(child));
    assert_eq!(keeper.signal(&mut client, "t", 15), Body::NoSuchTask);
    assert_eq!(keeper.signal(&mut client, "u", 15), Body::NoSuchTask);
}

#[test]
fn the_process_group_is_killed_when_its_leader_exits() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let script = "(trap '' TERM HUP; sleep 1000) & echo $! > child";
    keeper.spawn(&mut client, "t", &shell(&keeper, script));
    assert_eq!(ended(&mut client, "t"), End::Code(0));
    let child: u32 = keeper.read("child").trim().parse().unwrap();
    keeper.until("the child is gone", || !alive(child));
}

#[test]
fn a_failed_start_reports_its_cause() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let missing = spec(&keeper, "/no/such/binary", &[]);
    let State::NotStarted { failure, .. } = keeper.spawn(&mut client, "a", &missing) else {
        panic!("it was started");
    };
    assert!(matches!(&failure, Failure::Exec(why) if why.contains("/no/such/binary")));
    assert!(
        fs::read_to_string(&missing.stderr)
            .unwrap()
            .contains("/no/such/binary")
    );
    let unfound = spec(&keeper, "no-such-word-in-path", &[]);
    assert!(matches!(
        keeper.spawn(&mut client, "b", &unfound),
        State::NotStarted {
            failure: Failure::Exec(_),
            ..
        }
    ));
    let mut nowhere = shell(&keeper, "true");
    nowhere.directory = "/no/such/folder".into();
    assert!(matches!(
        keeper.spawn(&mut client, "c", &nowhere),
        State::NotStarted { failure: Failure::Setup(why), .. } if why.contains("/no/such/folder")
    ));
    let mut unwritable = shell(&keeper, "true");
    unwritable.stdout = "/no/such/folder/stdout".into();
    assert!(matches!(
        keeper.spawn(&mut client, "d", &unwritable),
        State::NotStarted {
            failure: Failure::Setup(_),
            ..
        }
    ));
    let nul = shell(&keeper, "true\0");
    assert!(matches!(
        keeper.spawn(&mut client, "e", &nul),
        State::NotStarted {
            failure: Failure::Setup(_),
            ..
        }
    ));
    let long = shell(&keeper, &format!(": {}", "x".repeat(200_000)));
    assert!(matches!(
        keeper.spawn(&mut client, "f", &long),
        State::NotStarted {
            failure: Failure::Exec(_),
            ..
        }
    ));
}

#[test]
fn a_script_without_a_shebang_runs_in_the_shell() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let script = keeper.dir().join("script");
    fs::write(&script, "echo \"got $1\"\n").unwrap();
    keeper.executable(&script);
    let spec = spec(&keeper, script.to_str().unwrap(), &["script", "it"]);
    keeper.spawn(&mut client, "t", &spec);
    assert_eq!(ended(&mut client, "t"), End::Code(0));
    assert_eq!(fs::read_to_string(&spec.stdout).unwrap(), "got it\n");
}

#[test]
fn a_thousand_tasks_leave_nothing_behind() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let spec = spec(&keeper, "true", &["true"]);
    keeper.spawn(&mut client, "first", &spec);
    ended(&mut client, "first");
    let descriptors = keeper.descriptors();
    let mut journal = 0;
    for round in 0..10 {
        for n in 0..100 {
            keeper.spawn(&mut client, &format!("{round}-{n}"), &spec);
        }
        for _ in 0..100 {
            let change = client.change().unwrap();
            let State::Ended { end, .. } = change.state else {
                panic!("{change:?}");
            };
            assert_eq!(end, End::Code(0));
            let forget = Request::Forget { key: change.key };
            assert_eq!(client.ask(&forget).unwrap(), Body::Done);
        }
        journal = fs::metadata(keeper.home().join("journal")).unwrap().len();
    }
    assert_eq!(keeper.descriptors(), descriptors);
    assert_eq!(keeper.children(), 0);
    assert_eq!(keeper.list(&mut client).len(), 1);
    assert!(journal < 2 * shoal_keeper::limits::JOURNAL_BYTES);
}

#[test]
fn orphans_are_reaped() {
    let keeper = Keeper::start();
    let gate = keeper.gate("gate");
    let mut client = keeper.subscribe();
    let (_ready, _hold) = (keeper.gate("ready"), keeper.gate("hold"));
    // The task keeps running, because its orphans are killed when it ends.
    let orphan = "setsid sh -c 'echo $$ > orphan; echo > ready; read x < gate'";
    let script = format!("({orphan} & read x < ready); read x < hold");
    keeper.spawn(&mut client, "t", &shell(&keeper, &script));
    keeper.until("the orphan is the keeper's", || keeper.children() == 2);
    let orphan: u32 = keeper.read("orphan").trim().parse().unwrap();
    gate.open();
    keeper.until("the orphan is reaped", || keeper.children() == 1);
    assert!(!alive(orphan));
}

#[test]
fn a_task_continues_after_ptrace_traceme() {
    if !shoal_testkit::require_tool("python3") {
        return;
    }
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let script = "exec python3 -c 'import ctypes, os, signal
ctypes.CDLL(None).ptrace(0, 0, 0, 0)
os.kill(os.getpid(), signal.SIGCHLD)
os.execv(\"/bin/sh\", [\"sh\", \"-c\", \"exit 7\"])'";
    keeper.spawn(&mut client, "t", &shell(&keeper, script));
    assert_eq!(ended(&mut client, "t"), End::Code(7));
}

#[test]
fn hup_and_int_are_ignored() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    keeper.kill("HUP");
    keeper.kill("INT");
    assert!(keeper.list(&mut client).is_empty());
}

#[test]
fn shutdown_stops_all_tasks_and_orphans() {
    let mut keeper = Keeper::start();
    let (one, two, three) = (keeper.gate("one"), keeper.gate("two"), keeper.gate("three"));
    let mut client = keeper.subscribe();
    let stubborn = "trap '' TERM; echo > one; while true; do sleep 1000; done";
    let polite = "trap 'echo bye; exit 0' TERM; echo > two; while true; do sleep 1000 & wait; done";
    let hidden = "setsid sh -c 'echo $$ > orphan; echo > three; exec sleep 1000' & wait";
    let polite = shell(&keeper, polite);
    keeper.spawn(&mut client, "stubborn", &shell(&keeper, stubborn));
    keeper.spawn(&mut client, "polite", &polite);
    keeper.spawn(&mut client, "hidden", &shell(&keeper, hidden));
    for gate in [one, two, three] {
        gate.wait();
    }
    let orphan: u32 = keeper.read("orphan").trim().parse().unwrap();
    let shutdown = Request::Shutdown { grace_ms: 300 };
    assert_eq!(client.ask(&shutdown).unwrap(), Body::Done);
    client.wait_for_end().unwrap();
    keeper.wait();
    assert!(!alive(orphan));
    assert_eq!(fs::read_to_string(&polite.stdout).unwrap(), "bye\n");
    // The next keeper reads these exits from the journal.
    let keeper = keeper.restart();
    let mut client = keeper.subscribe();
    let ends: Vec<_> = keeper
        .list(&mut client)
        .into_iter()
        .map(|t| t.state)
        .collect();
    assert_eq!(ends.len(), 3);
    assert!(
        ends.iter().all(|state| matches!(
            state,
            State::Ended {
                end: End::Unknown | End::Signal(_),
                ..
            }
        )),
        "{ends:?}"
    );
}

#[test]
fn closing_the_lifeline_stops_the_keeper_and_its_tasks() {
    let (mut keeper, line) = Keeper::start_with_lifeline();
    let gate = keeper.gate("gate");
    let mut client = keeper.subscribe();
    let script = "echo $$ > pid; cat; echo > gate; exec sleep 1000";
    keeper.spawn(&mut client, "t", &shell(&keeper, script));
    gate.wait();
    let task: u32 = keeper.read("pid").trim().parse().unwrap();
    drop(line);
    client.wait_for_end().unwrap();
    keeper.wait();
    assert!(!alive(task));
}

/// Starts a task that ignores TERM, and disconnects.
fn start_and_disconnect(keeper: &Keeper) -> u32 {
    let gate = keeper.gate("gate");
    let mut client = keeper.subscribe();
    let script = "trap '' TERM; echo $$ > pid; echo > gate; while :; do sleep 1000; done";
    keeper.spawn(&mut client, "t", &shell(keeper, script));
    gate.wait();
    keeper.read("pid").trim().parse().unwrap()
}

#[test]
fn a_keeper_whose_directory_is_removed_stops_its_tasks() {
    let mut keeper = Keeper::start();
    let task = start_and_disconnect(&keeper);
    fs::remove_dir_all(keeper.home()).unwrap();
    keeper.wait();
    assert!(!alive(task));
}

#[test]
fn a_keeper_whose_directory_is_replaced_stops_its_tasks() {
    let mut keeper = Keeper::start();
    let task = start_and_disconnect(&keeper);
    // A renamed directory stays usable. Tasks stop only after another one has replaced it.
    let moved = keeper.home().with_extension("moved");
    fs::rename(keeper.home(), &moved).unwrap();
    let mut client = shoal_keeper::Blocking::connect(&moved, Duration::from_secs(30)).unwrap();
    assert!(alive(task));
    fs::create_dir(keeper.home()).unwrap();
    fs::write(keeper.home().join("keeper.lock"), "").unwrap();
    assert!(matches!(client.ask(&Request::List).unwrap(), Body::Tasks(tasks) if tasks.len() == 1));
    assert!(alive(task));
    drop(client);
    keeper.wait();
    assert!(!alive(task));
}

#[test]
fn a_directory_has_one_keeper() {
    let keeper = Keeper::start();
    let mut second = keeper.command().spawn().unwrap();
    assert!(!second.wait().unwrap().success());
    assert!(keeper.list(&mut keeper.subscribe()).is_empty());
}

#[test]
fn a_new_keeper_adopts_tasks_after_a_crash() {
    let mut keeper = Keeper::start();
    let gate = keeper.gate("gate");
    let ready = keeper.gate("ready");
    let late = keeper.gate("late");
    let mut client = keeper.subscribe();
    let running = shell(&keeper, "echo > ready; read x < gate; echo done");
    let before = keeper.spawn(&mut client, "runs", &running);
    keeper.spawn(&mut client, "ended", &shell(&keeper, "exit 4"));
    assert_eq!(ended(&mut client, "ended"), End::Code(4));
    keeper.spawn(
        &mut client,
        "unseen",
        &shell(&keeper, "echo $$ > pid; read x < late"),
    );
    ready.wait();
    keeper.kill("KILL");
    keeper.wait();
    late.open();
    keeper.until("the unseen end", || {
        !fs::read_to_string(keeper.dir().join("pid"))
            .is_ok_and(|pid| alive(pid.trim().parse().unwrap()))
    });
    let keeper = keeper.restart();
    let mut client = keeper.subscribe();
    let state = |client: &mut _, key: &str| {
        let all = keeper.list(client);
        all.into_iter().find(|t| t.key == key).unwrap().state
    };
    assert_eq!(state(&mut client, "runs"), before);
    assert!(matches!(
        state(&mut client, "ended"),
        State::Ended {
            end: End::Code(4),
            ..
        }
    ));
    assert!(matches!(
        state(&mut client, "unseen"),
        State::Ended {
            end: End::Unknown,
            ..
        }
    ));
    gate.open();
    assert_eq!(ended(&mut client, "runs"), End::Unknown);
    assert_eq!(fs::read_to_string(&running.stdout).unwrap(), "done\n");
}

#[test]
fn an_upgrade_keeps_tasks_and_exit_codes() {
    const ENDING: usize = 20;
    let keeper = Keeper::start();
    let gate = keeper.gate("gate");
    let ready = keeper.gate("ready");
    let mut client = keeper.subscribe();
    keeper.spawn(&mut client, "ended", &shell(&keeper, "exit 4"));
    assert_eq!(ended(&mut client, "ended"), End::Code(4));
    let count = "echo > ready; i=0; until test -e stop; do i=$((i+1)); echo $i; done; \
                 echo $i > last; exit 7";
    let counts = shell(&keeper, count);
    keeper.spawn(&mut client, "counts", &counts);
    ready.wait();
    for round in 0..2 {
        for n in 0..ENDING {
            let key = format!("{round}-{n}");
            keeper.spawn(&mut client, &key, &shell(&keeper, "read x < gate; exit 5"));
        }
        let descriptors = keeper.descriptors();
        // These exit before, during and after the upgrade.
        (0..ENDING).for_each(|_| gate.open());
        let program = env!("CARGO_BIN_EXE_shoal-keeper");
        assert_eq!(keeper.upgrade(&mut client, program), None);
        client = keeper.subscribe();
        assert!(keeper.environment().contains("SHOAL_KEEPER_STATE="));
        // The upgrade closes descriptors that leaked into the keeper at its start.
        assert!(keeper.descriptors() <= descriptors);
        let mut second = keeper.command().spawn().unwrap();
        assert!(!second.wait().unwrap().success(), "the lock is still held");
    }
    fs::write(keeper.dir().join("stop"), "").unwrap();
    let states = || keeper.list(&mut keeper.subscribe());
    keeper.until("all have ended", || {
        let is_over = |task: &Task| matches!(task.state, State::Ended { .. });
        states().iter().all(is_over)
    });
    let tasks = states();
    assert_eq!(tasks.len(), 2 + 2 * ENDING);
    for task in tasks {
        let code = match task.key.as_str() {
            "ended" => 4,
            "counts" => 7,
            _ => 5,
        };
        assert!(
            matches!(task.state, State::Ended { end: End::Code(found), .. } if found == code),
            "{task:?}"
        );
    }
    let out = fs::read_to_string(&counts.stdout).unwrap();
    let wrong = out
        .lines()
        .zip(1_u64..)
        .find(|(line, n)| **line != n.to_string());
    assert_eq!(wrong, None);
    let last = out.lines().last().unwrap();
    assert_eq!(last, keeper.read("last").trim());
    assert_eq!(keeper.children(), 0);
}

#[test]
fn an_upgrade_to_an_unusable_binary_is_refused() {
    let keeper = Keeper::start();
    let gate = keeper.gate("gate");
    let mut client = keeper.subscribe();
    keeper.spawn(&mut client, "t", &shell(&keeper, "read x < gate; exit 3"));
    let descriptors = keeper.descriptors();
    for (program, why) in [
        ("/no/such/binary", "cannot open"),
        ("/bin/true", "cannot resume"),
        ("/bin/false", "cannot resume"),
    ] {
        let response = keeper.upgrade(&mut client, program);
        assert!(
            matches!(&response, Some(Body::Refused(text)) if text.contains(why)),
            "{program}: {response:?}"
        );
    }
    assert_eq!(keeper.descriptors(), descriptors);
    gate.open();
    assert_eq!(ended(&mut client, "t"), End::Code(3));
}

#[test]
fn an_invalid_frame_closes_only_its_connection() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0xff; 8],
        &[1, 0, 0, 0, 0x7f],
    ] {
        keeper.send_raw(garbage);
    }
    assert!(matches!(
        keeper.raw(&Request::List),
        Body::Refused(why) if why.contains("hello")
    ));
    assert!(keeper.list(&mut client).is_empty());
}

#[test]
fn a_task_runs_as_its_user() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root to switch users");
    }
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let mut spec = shell(&keeper, "id -u; id -g; id -G; echo x >> /proc/self/fd/1");
    spec.identity = Some(Identity {
        uid: 65_534,
        gid: 65_533,
        groups: vec![65_533, 65_532],
    });
    keeper.spawn(&mut client, "t", &spec);
    assert_eq!(ended(&mut client, "t"), End::Code(0));
    assert_eq!(
        fs::read_to_string(&spec.stdout).unwrap(),
        "65534\n65533\n65533 65532\nx\n"
    );
}

/// Returns false if the host cannot create a network namespace.
fn start_without_network(
    client: &mut shoal_keeper::Blocking,
    key: &str,
    spec: &shoal_keeper::protocol::Spec,
    confinement: Confinement,
) -> bool {
    let asked = client.ask(&Request::Seclude {
        key: key.into(),
        spec: Box::new(spec.clone()),
        confinement,
        seclusion: Box::new(Seclusion {
            no_network: true,
            ..Seclusion::default()
        }),
    });
    let Body::Task(task) = asked.unwrap() else {
        panic!("the keeper does not start {key}");
    };
    if let State::NotStarted { failure, .. } = task.state {
        shoal_testkit::skip(&format!("cannot create a network namespace: {failure:?}"));
        return false;
    }
    true
}

#[test]
fn a_task_without_a_network_has_a_private_loopback() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let mut seen = vec![fs::read_link("/proc/self/ns/net").unwrap()];
    let begin = std::time::Instant::now();
    for key in ["first", "next"] {
        // The task keeps running, because the kernel reuses the inode number of an empty namespace.
        let script = "readlink /proc/self/ns/net; grep -om1 127.0.0.1 /proc/net/fib_trie; \
                      echo > said; exec sleep 1000";
        let gate = keeper.gate("said");
        let spec = shell(&keeper, script);
        let made = keeper.networks();
        let confinement = Confinement::default();
        if !start_without_network(&mut client, key, &spec, confinement) {
            return;
        }
        // On a slow host the spare namespace may have expired.
        let is_late = begin.elapsed() >= shoal_keeper::limits::SPARE_FOR;
        keeper.until("a spare namespace exists", || !keeper.networks().is_empty());
        gate.wait();
        let out = fs::read_to_string(&spec.stdout).unwrap();
        let (network, loopback) = out.split_once('\n').unwrap();
        assert_eq!(loopback, "127.0.0.1\n");
        let network = std::path::PathBuf::from(network);
        assert!(!seen.contains(&network), "{network:?} is in {seen:?}");
        // The first task finds no spare namespace.
        let is_made = made == [network.clone()];
        assert!(made.is_empty() || is_made || is_late, "{made:?}");
        assert!(!keeper.networks().contains(&network));
        seen.push(network);
    }
}

#[test]
fn only_a_private_task_joins_the_spare_ipc_namespace() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let host = fs::read_link("/proc/self/ns/ipc").unwrap();
    let mut seen = vec![host.clone()];
    for (key, is_private) in [("a", true), ("b", true), ("c", false), ("d", true)] {
        let gate = keeper.gate("said");
        let spec = shell(
            &keeper,
            "readlink /proc/self/ns/ipc; echo > said; exec sleep 1000",
        );
        let confinement = Confinement {
            private: is_private.then(Vec::new),
            ..Confinement::default()
        };
        if !start_without_network(&mut client, key, &spec, confinement) {
            return;
        }
        keeper.until("a spare namespace exists", || !keeper.networks().is_empty());
        gate.wait();
        let own = std::path::PathBuf::from(fs::read_to_string(&spec.stdout).unwrap().trim());
        match is_private {
            true => assert!(!seen.contains(&own), "{own:?} is in {seen:?}"),
            false => assert_eq!(own, host),
        }
        seen.push(own);
    }
}

#[test]
fn a_task_does_not_inherit_oom_protection() {
    let keeper = Keeper::start();
    if !keeper.protect_from_oom() {
        return shoal_testkit::skip("needs CAP_SYS_RESOURCE to lower oom_score_adj");
    }
    let gate = keeper.gate("gate");
    let mut client = keeper.subscribe();
    let spec = shell(&keeper, "read x < gate; cat /proc/self/oom_score_adj");
    keeper.spawn(&mut client, "t", &spec);
    gate.open();
    assert_eq!(ended(&mut client, "t"), End::Code(0));
    assert_eq!(fs::read_to_string(&spec.stdout).unwrap(), "0\n");
}

#[test]
fn starts_stay_fast() {
    let keeper = Keeper::start();
    let mut client = keeper.subscribe();
    let spec = spec(&keeper, "true", &["true"]);
    let begin = std::time::Instant::now();
    for n in 0..200 {
        keeper.spawn(&mut client, &n.to_string(), &spec);
    }
    // A generous bound: it is a few milliseconds each on a machine that is busy with other tests.
    assert!(begin.elapsed() < Duration::from_secs(20));
}

#[test]
fn bind_mounts_follow_no_symlinks() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root to mount");
    }
    let keeper = Keeper::start();
    let directory = fs::canonicalize(keeper.home()).unwrap();
    fs::create_dir(directory.join("own")).unwrap();
    std::os::unix::fs::symlink("own", directory.join("link")).unwrap();
    let path = |name: &str| directory.join(name).display().to_string();
    let mount = |source: String, target: String, flags: u64| Mount {
        source,
        target,
        kind: String::new(),
        flags: u32::try_from(flags).unwrap(),
        options: String::new(),
    };
    for (source, target) in [("own", "own"), ("link", "own"), ("own", "link")] {
        let mounts = vec![
            mount("none".into(), "/".into(), libc::MS_SLAVE | libc::MS_REC),
            mount(path(source), path(target), libc::MS_BIND),
        ];
        let request = Request::Confine {
            key: format!("{source} at {target}"),
            spec: Box::new(shell(&keeper, "true")),
            confinement: Confinement {
                private: Some(mounts),
                ..Confinement::default()
            },
        };
        let Body::Task(task) = keeper.subscribe().ask(&request).unwrap() else {
            panic!("it is refused");
        };
        let runs = matches!(task.state, State::Running { .. });
        assert_eq!(runs, source == target, "{task:?}");
    }
}
