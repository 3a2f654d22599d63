//! `shoal chaos run` on a secure cluster: its verdicts, its reports and its permission.

use std::fs;
use std::process::Output;

use serde_json::Value;

use crate::cluster::{Cluster, said};
use crate::nodes::SOON;
use crate::wait::{check, until};

const SERVICES: &str = r#"
[service.spread]
command = "sleep 1000"
instances = 3
constraints = ["unique hostname"]

[service.single]
command = "sleep 1000"
"#;

/// Its own second step violates the abort condition.
const ABORTING: &str = r#"
steady_state = [{ service = "spread" }]
abort = [{ command = "test ! -e alarm", name = "no <alarm>" }]
step = [
  { fault = { action = "pause", target = "tasks", service = "spread", duration = "1h" }, background = true },
  { command = "touch alarm" },
  { wait = "1h" },
]
rollback = [{ command = "false" }, { command = "mv alarm rolled-back" }]
"#;

fn shoal(cluster: &Cluster, line: &str, token: Option<&str>) -> Output {
    let mut command = cluster.shoal(&Vec::from_iter(line.split(' ')));
    command.envs(token.map(|token| ("SHOAL_TOKEN", token)));
    command.current_dir(cluster.scratch("")).output().unwrap()
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", said(output)))
}

/// A loaded machine can make a node look down for a moment. The fault is then refused, and the test asks again.
fn run(cluster: &Cluster, line: &str, token: &str) -> (Option<i32>, Value) {
    let output = until(line, SOON, || {
        let output = shoal(cluster, &format!("chaos run {line} -o json"), Some(token));
        check(output.status.code() != Some(6), || said(&output)).map(|()| output)
    });
    (output.status.code(), json(&output))
}

fn check_refusals(cluster: &Cluster, tester: &str, deployer: &str) {
    for (line, token, code, part) in [
        ("chaos inject pause tasks", deployer, 1, "--allow-chaos"),
        ("chaos halt", deployer, 1, "--allow-chaos"),
        (
            "chaos inject pause leader --override-limit",
            tester,
            1,
            "role admin",
        ),
        (
            "chaos run --builtin lose-quorum --service spread",
            tester,
            6,
            "blast-radius limit",
        ),
        (
            "chaos run --builtin lose-agent --service missing",
            tester,
            4,
            "no service is named",
        ),
    ] {
        let output = shoal(cluster, line, Some(token));
        assert!(
            output.status.code() == Some(code) && said(&output).contains(part),
            "{line}: {}",
            said(&output)
        );
    }
}

fn check_lose_agent(cluster: &Cluster, tester: &str) {
    let (code, report) = run(
        cluster,
        "--builtin lose-agent --service spread --duration 2s",
        tester,
    );
    assert_eq!(
        (code, &report["availability"]),
        (Some(0), &1.0.into()),
        "{report}"
    );
    assert!(report["recovery_seconds"].as_f64() > Some(0.0), "{report}");
    assert_eq!(
        report["clients"]["not_measured"][0], "the service has no published port and no route",
        "{report}"
    );
    assert!(report["predictions"][0]["result"].is_string(), "{report}");
    let (code, report) = run(
        cluster,
        "--builtin lose-agent --service single --duration 2s",
        tester,
    );
    assert_eq!(
        (code, &report["verdict"]),
        (Some(1), &"violated".into()),
        "{report}"
    );
    assert!(report["availability"].as_f64() < Some(1.0), "{report}");
}

#[test]
fn the_exit_code_is_the_verdict_and_faults_are_rolled_back() {
    let cluster = Cluster::start_by(1, 3, &["--tls"], &[]);
    fs::write(cluster.scratch("services.toml"), SERVICES).unwrap();
    fs::write(cluster.scratch("aborting.toml"), ABORTING).unwrap();
    cluster.run(&[
        "apply",
        "--wait",
        &cluster.scratch("services.toml").display().to_string(),
    ]);
    let [tester, deployer] =
        ["tester --role=viewer --allow-chaos", "ci --role=deployer"].map(|flags| {
            let created = json(&shoal(
                &cluster,
                &format!("token create {flags} -o json"),
                None,
            ));
            created["token"].as_str().unwrap().to_owned()
        });
    check_refusals(&cluster, &tester, &deployer);
    check_lose_agent(&cluster, &tester);

    let (code, report) = run(&cluster, "aborting.toml --junit report.xml", &tester);
    assert_eq!(
        (code, &report["verdict"]),
        (Some(1), &"aborted".into()),
        "{report}"
    );
    assert!(cluster.scratch("rolled-back").exists());
    let junit = fs::read_to_string(cluster.scratch("report.xml")).unwrap();
    assert!(
        junit.contains("<failure message=\"no &#60;alarm&#62;: failed"),
        "{junit}"
    );
    until("the fault has ended", SOON, || {
        let list = cluster.run(&["chaos", "list"]);
        check(list == "no fault is active\n", || list)
    });
    let stored = json(&shoal(
        &cluster,
        &format!("chaos reports {} -o json", report["id"]),
        None,
    ));
    assert_eq!(stored, report);
    until("the audit log has the faults", SOON, || {
        let agents = ["agent1", "agent2", "agent3"];
        let of_agents = agents.map(|agent| cluster.run(&["audit", "--node", agent]));
        let log = cluster.run(&["audit"]) + &of_agents.concat();
        let is_entry = |line: &str| line.contains("chaos.inject") && line.contains("token:tester");
        check(
            log.lines().any(is_entry) && log.contains("chaos.start"),
            || log,
        )
    });
    cluster.end();
}
