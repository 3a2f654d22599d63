//! Tasks whose output the keeper copies, and tasks with a stop signal.

use std::fs;

use shoal_keeper::Blocking;
use shoal_keeper::protocol::{Confinement, End, Output, Request, Runtime, Spec};

use crate::harness::{Keeper, ended, shell};

fn launch(keeper: &Keeper, script: &str, runtime: Runtime) -> (Blocking, Spec) {
    let (mut client, spec) = (keeper.subscribe(), shell(keeper, script));
    let request = Request::Launch {
        key: "t".into(),
        spec: Box::new(spec.clone()),
        confinement: Confinement::default(),
        seclusion: Box::default(),
        runtime,
    };
    client.ask(&request).unwrap();
    (client, spec)
}

#[test]
fn output_and_the_stop_signal_survive_the_keeper() {
    let mut keeper = Keeper::start();
    let (go, ready) = (keeper.gate("go"), keeper.gate("ready"));
    let runtime = Runtime {
        output: Output::Pipes,
        stop_signal: Some(37),
        ipc: None,
    };
    let script = "trap 'seq 30000; exit' 37; echo one >&2; echo > ready; read x < go
        echo two > /dev/stderr; sleep 1000 & echo > ready; wait";
    let (_, spec) = launch(&keeper, script, runtime);
    ready.wait();
    keeper.kill("KILL");
    keeper.wait();
    go.open();
    ready.wait();
    let keeper = keeper.restart();
    let mut client = keeper.subscribe();
    let log = |path: &str| fs::read_to_string(path).unwrap();
    let (key, grace_ms) = ("t".to_owned(), 1_000_000);
    let terminate = |grace_ms| Request::Terminate {
        key: key.clone(),
        grace_ms,
    };
    client.ask(&terminate(grace_ms)).unwrap();
    let numbers: String = (1..=30_000).map(|number| format!("{number}\n")).collect();
    keeper.until("the trap has run", || log(&spec.stdout) == numbers);
    // Only the shell got the signal, so its child still runs.
    client.ask(&terminate(0)).unwrap();
    ended(&mut client, "t");
    assert_eq!(log(&spec.stderr), "one\ntwo\n");
    assert_eq!(
        fs::read_dir(keeper.home().join("relays")).unwrap().count(),
        0
    );
}

#[test]
fn a_terminal_survives_a_handover_and_is_drained_before_the_end() {
    let keeper = Keeper::start();
    let go = keeper.gate("go");
    let runtime = Runtime {
        output: Output::Terminal {
            rows: 30,
            columns: 100,
        },
        ..Runtime::default()
    };
    let script = "stty size; read x < go; echo error >&2; seq 3000 > /dev/tty";
    let (mut client, spec) = launch(&keeper, script, runtime);
    let program = env!("CARGO_BIN_EXE_shoal-keeper");
    assert_eq!(keeper.upgrade(&mut client, program), None);
    let mut client = keeper.subscribe();
    go.open();
    assert_eq!(ended(&mut client, "t"), End::Code(0));
    let numbers: String = (1..=3000).map(|number| format!("{number}\r\n")).collect();
    let log = fs::read_to_string(&spec.stdout).unwrap();
    assert_eq!(log, format!("30 100\r\nerror\r\n{numbers}"));
}
