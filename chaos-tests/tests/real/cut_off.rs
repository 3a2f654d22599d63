//! An agent without a master restarts the service instances that exit, and after a reboot those
//! that are marked for it. A returning master adopts the running instances.

use std::fs;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::http;
use crate::nodes::{Nodes, SOON};
use crate::process::ProcessId;
use crate::wait::{check, until};

/// The services, each named after its policy for an agent without a master.
const SERVICES: [&str; 3] = ["wait", "keep", "restart"];
/// Runs a command with a fake boot id, from the file in the first argument.
const REBOOTED: &str = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;

/// The processes that a service ever had.
fn processes(nodes: &Nodes, service: &str) -> Vec<ProcessId> {
    let text = fs::read_to_string(nodes.path(service)).unwrap_or_default();
    let numbers = text.lines().map(|line| line.parse().expect("it is a pid"));
    numbers.map(ProcessId).collect()
}

fn until_started(nodes: &Nodes, times: [usize; 3]) {
    until(&format!("they were started {times:?} times"), SOON, || {
        let seen = SERVICES.map(|service| processes(nodes, service).len());
        check(seen == times, || format!("{seen:?}"))
    });
}

fn task(nodes: &Nodes, service: &str) -> Value {
    until(&format!("{service} runs"), SOON, || {
        let app = http::json(&nodes.http("m1"), &format!("/v2/apps/{service}-app"))?;
        let tasks = &app["app"]["tasks"];
        let runs = tasks[0]["state"] == "TASK_RUNNING" && tasks[1].is_null();
        check(runs, || tasks.to_string()).map(|()| tasks[0]["id"].clone())
    })
}

/// Each runs a program that is fetched.
fn deploy(nodes: &Nodes) {
    let program = nodes.path("program");
    fs::write(&program, "echo $$ >> $1; exec sleep 1000").expect("a file can be written");
    for service in SERVICES {
        let app = json!({
            "id": format!("{service}-app"),
            "cmd": format!("exec sh program {}", nodes.path(service).display()),
            "cpus": 0.1,
            "portDefinitions": [],
            "fetch": [{ "uri": program }],
            "restart": { "offline": service },
        });
        let file = nodes.path("app.json");
        fs::write(&file, app.to_string()).expect("a file can be written");
        nodes.run("m1", &["apply", &file.to_string_lossy()]);
    }
}

#[test]
fn services_are_started_again_without_any_master() {
    let mounts = Command::new("unshare").args(["--mount", "true"]).output();
    if !mounts.is_ok_and(|output| output.status.success()) {
        return shoal_testkit::skip("needs root and unshare");
    }
    let mut nodes = Nodes::cluster(1, 1, &[]);
    deploy(&nodes);
    until_started(&nodes, [1, 1, 1]);
    let before = SERVICES.map(|service| task(&nodes, service));

    // No connection is closed, so for a while the agent considers its session alive.
    let master = nodes.json("m1", &["leader"]).expect("there is one")["pid"].as_i64();
    ProcessId(master.expect("it is a number") as i32).signal(Signal::STOP);
    let program = fs::read(nodes.path("program")).expect("it was written");
    fs::remove_file(nodes.path("program")).expect("a file can be removed");
    for service in SERVICES {
        processes(&nodes, service)[0].signal(Signal::KILL);
    }
    until_started(&nodes, [1, 2, 2]);

    nodes.stop("m1", Signal::KILL);
    nodes.power_off("a1");
    let boot = nodes.path("boot_id");
    fs::write(&boot, "0123456789abcdef0123456789abcdef").expect("a file can be written");
    let boot = boot.to_string_lossy();
    nodes.again_behind("a1", &["unshare", "--mount", "sh", "-c", REBOOTED, &boot]);
    until_started(&nodes, [1, 2, 3]);

    fs::write(nodes.path("program"), program).expect("a file can be written");
    nodes.again("m1");
    until_started(&nodes, [2, 3, 3]);
    let after = SERVICES.map(|service| task(&nodes, service));
    let same = [0, 1, 2].map(|at| before[at] == after[at]);
    assert_eq!(same, [false, false, true], "{before:?}, then {after:?}");
    let told = nodes.run("m1", &["explain", after[2].as_str().expect("it is an id")]);
    for words in ["signal Killed", "the machine restarted"] {
        assert_eq!(told.matches(words).count(), 1, "{told}");
    }
    assert!(processes(&nodes, "restart")[2].lives());
    nodes.end();
}
