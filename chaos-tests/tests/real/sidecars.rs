//! A system service with a volume gains and loses a sidecar, which it reaches over their shared loopback.

use std::fs;
use std::process::Command;

use crate::cluster::{Cluster, said};
use crate::machine;
use crate::wait::{check, seconds, until};

/// Each start appends the instance's index to a file on the volume, and prints that file.
const SERVICE: &str = r#"
[service.cache]
instances = "all"
network = "none"
command = "printf $SHOAL_INSTANCE_INDEX >> data/starts; echo starts=$(cat data/starts).; exec sleep 1000"
volumes = [{ path = "data", size = "16MiB" }]
"#;

/// The readiness check connects from the main container, and only the sidecar listens.
const SIDECAR: &str = r#"
ready = { http = "/", port = 8000, interval = "2s" }
sidecars.web.command = "exec /usr/bin/python3 -m http.server -d . -b 127.0.0.1 8000"
"#;

#[test]
fn a_system_service_keeps_its_volumes_when_a_sidecar_comes_and_goes() {
    if !rustix::process::geteuid().is_root() {
        return shoal_testkit::skip("needs root");
    }
    if Command::new("ip").arg("-V").output().is_err() || !machine::has("/usr/bin/python3") {
        return shoal_testkit::skip_missing_tool("needs ip and python3");
    }
    let cluster = Cluster::start(1, 2);
    let file = cluster.scratch("cache.toml");
    let apply = |definition: &str| {
        fs::write(&file, definition).unwrap();
        cluster.run(&["apply", "--wait", file.to_str().unwrap()]);
    };
    let until_started = |times: usize| {
        for index in ["0", "1"] {
            until("the instance prints its volume", seconds(60), || {
                let logs = cluster.output(&["logs", &format!("cache:{index}")]).stdout;
                let logs = String::from_utf8_lossy(&logs);
                check(
                    logs.contains(&format!("starts={}.", index.repeat(times))),
                    || logs.to_string(),
                )
            });
        }
    };
    apply(SERVICE);
    until_started(1);
    fs::write(&file, format!("{SERVICE}{SIDECAR}sidecars.web.cpus = 900")).unwrap();
    let plan = said(&cluster.output(&["plan", file.to_str().unwrap()]));
    assert!(plan.contains("needs 900 CPUs"), "{plan}");
    // Both agents are on this host, so the two sidecars can bind the port only in separate networks.
    apply(&format!("{SERVICE}{SIDECAR}"));
    until_started(2);
    cluster.run(&["rollback", "--wait", "cache"]);
    until_started(3);
    cluster.end();
}

/// The sidecar's first process fails. The check fails while the file `ill` exists.
const SUPERVISED: &str = r#"
[service.app]
command = "echo out; echo err >&2; until [ -e crash ]; do sleep 0.1; done; exit 3"
health = { command = "test ! -e ill || { echo no database; exit 1; }", interval = "1s", failures = 0 }
sidecars.log.command = "mkdir ran || exec sleep 1000; exit 1"
pod = { restart_sidecars = true, stop_sidecars_last = true }
update.watch = "1s"
"#;

#[test]
fn a_sidecar_restarts_and_a_failing_check_and_a_crash_are_explained() {
    let cluster = Cluster::start(1, 1);
    let file = cluster.scratch("app.toml");
    fs::write(&file, SUPERVISED).unwrap();
    cluster.run(&["apply", "--wait", file.to_str().unwrap()]);
    let prints = |command: &[&str], expected: &'static str| {
        until(expected, seconds(60), || {
            let text = said(&cluster.output(command));
            check(text.contains(expected), || text.clone())
        });
    };
    prints(&["logs", "-c", "log", "app"], "mkdir:");
    cluster.run(&["exec", "app", "--", "touch", "ill"]);
    prints(&["status", "app"], "status 1: no database");
    prints(&["why", "app"], "status 1: no database");
    // The task may end before the command does.
    cluster.output(&["exec", "app", "--", "touch", "crash"]);
    prints(&["logs", "--previous", "app"], "out\nerr");
    prints(&["logs", "--previous", "-t", "app"], "Z out\n");
    let lines = cluster.run(&["logs", "--previous", "--sort", "--json-lines", "app"]);
    let parse = |line: &str| serde_json::from_str::<serde_json::Value>(line).unwrap();
    let lines = Vec::from_iter(lines.lines().map(parse));
    let times = lines.iter().map(|line| line["time"].as_str().unwrap());
    assert!(times.is_sorted(), "{lines:?}");
    let error = lines.iter().find(|line| line["message"] == "err").unwrap();
    assert_eq!(error["stream"], "stderr");
    assert_eq!(error["source"], "app:0");
    cluster.end();
}
