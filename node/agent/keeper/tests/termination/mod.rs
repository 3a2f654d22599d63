//! The grace period covers every process of a task.

use std::fs;

use shoal_keeper::Blocking;
use shoal_keeper::protocol::{Body, Confinement, End, Request, State};

use crate::harness::{Keeper, alive, ended, shell};

/// Reports TERM, waits for the gate `finish`, and saves its work. Its child opens the gate `ready`, because a child
/// still has the trap until it calls exec, and would lose a TERM.
const SERVER: &str = "trap 'echo >> terms; echo > ready; read x < finish; echo > saved; exit' TERM
echo $$ > pid; sh -c 'echo > ready; exec sleep 1000' & wait";

const LONG_MS: u64 = 1_000_000;

fn terminate(client: &mut Blocking, grace_ms: u64) {
    let key = "t".into();
    let answer = client.ask(&Request::Terminate { key, grace_ms });
    assert_eq!(answer.unwrap(), Body::Done);
}

/// Starts a task that runs [`SERVER`], terminates it, and waits until the server has received TERM.
fn terminating(keeper: &Keeper, command: &str, confinement: Confinement) -> Blocking {
    fs::write(keeper.dir().join("server"), SERVER).unwrap();
    let (ready, mut client) = (keeper.gate("ready"), keeper.subscribe());
    let spawn = Request::Confine {
        key: "t".into(),
        spec: Box::new(shell(keeper, command)),
        confinement,
    };
    client.ask(&spawn).unwrap();
    ready.wait();
    terminate(&mut client, LONG_MS);
    ready.wait();
    client
}

#[test]
fn a_task_ends_when_its_last_process_has_exited() {
    for command in [
        "sh server; echo > after",
        "setsid sh server; echo > after",
        "sleep 1000 & (setsid sh server &); wait",
    ] {
        let keeper = Keeper::start();
        let finish = keeper.gate("finish");
        let mut client = terminating(&keeper, command, Confinement::default());
        let state = keeper.list(&mut client).remove(0).state;
        assert!(matches!(state, State::Running { .. }), "{command}");
        finish.open();
        assert_eq!(ended(&mut client, "t"), End::Signal(15), "{command}");
        assert!(keeper.dir().join("saved").exists(), "{command}");
    }
}

#[test]
fn a_shell_that_is_pid_1_neither_cuts_the_grace_period_short_nor_continues() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root");
    }
    let keeper = Keeper::start();
    let finish = keeper.gate("finish");
    let confinement = Confinement {
        private: Some(Vec::new()),
        ..Confinement::default()
    };
    let command = "sh server & sleep 1000; echo > after";
    let mut client = terminating(&keeper, command, confinement);
    finish.open();
    assert_eq!(ended(&mut client, "t"), End::Signal(9));
    assert!(keeper.dir().join("saved").exists());
    assert!(!keeper.dir().join("after").exists());
}

#[test]
fn a_termination_survives_an_upgrade_and_ends_at_its_earliest_deadline() {
    let keeper = Keeper::start();
    let _finish = keeper.gate("finish");
    let mut client = terminating(&keeper, "setsid sh server; :", Confinement::default());
    let server: u32 = keeper.read("pid").trim().parse().unwrap();
    let program = env!("CARGO_BIN_EXE_shoal-keeper");
    assert_eq!(keeper.upgrade(&mut client, program), None);
    client = keeper.subscribe();
    assert!(alive(server));
    terminate(&mut client, 200);
    // Later requests may find the task ended.
    let (key, grace_ms) = ("t".into(), LONG_MS);
    client.ask(&Request::Terminate { key, grace_ms }).unwrap();
    assert_eq!(ended(&mut client, "t"), End::Signal(15));
    keeper.until("the server is killed", || !alive(server));
    assert_eq!(keeper.read("terms"), "\n");
}

#[test]
fn a_daemon_without_environment_ends_with_its_own_task_only() {
    for way in ["exit", "terminate", "exit without a keeper"] {
        let mut keeper = Keeper::start();
        let (ready, exit) = (keeper.gate("ready"), keeper.gate("exit"));
        let mut client = keeper.subscribe();
        let mut start = |key: &str, rest: &str| {
            let daemon = "echo $$ > pid; echo > ready; exec sleep 1000";
            let line = format!("(setsid env -i /bin/sh -c '{daemon}' &); {rest}");
            let state = keeper.spawn(&mut client, key, &shell(&keeper, &line));
            ready.wait();
            (state, keeper.read("pid").trim().parse::<u32>().unwrap())
        };
        let (_, other) = start("other", "exec sleep 1000");
        let (State::Running { pid, .. }, daemon) = start("t", "read x < exit") else {
            panic!("the task did not start");
        };
        match way {
            "exit" => exit.open(),
            "terminate" => terminate(&mut client, LONG_MS),
            _ => {
                keeper.kill("KILL");
                keeper.wait();
                exit.open();
                keeper.until("the task exits", || !alive(pid));
                keeper = keeper.restart();
            }
        }
        keeper.until("the daemon is killed", || !alive(daemon));
        assert!(alive(other), "{way}");
    }
}

#[test]
fn a_task_that_exits_with_0_because_the_keeper_stops_has_not_succeeded() {
    let mut keeper = Keeper::start();
    let ready = keeper.gate("ready");
    let mut client = keeper.subscribe();
    let line = "trap 'exit 0' TERM; sleep 1000 & echo > ready; wait";
    keeper.spawn(&mut client, "t", &shell(&keeper, line));
    ready.wait();
    keeper.kill("TERM");
    assert_eq!(ended(&mut client, "t"), End::Unknown);
    keeper.wait();
}
