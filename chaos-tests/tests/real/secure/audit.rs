//! Reads the audit logs of several nodes through one master.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::SecureCluster;
use crate::nodes::SOON;
use crate::wait::{check, until};

#[test]
fn one_master_merges_the_logs_and_names_a_master_that_is_down() {
    let mut cluster = SecureCluster::start(2, 1);
    cluster.run(&["secret", "list"]);
    cluster.run(&["cordon", "a1"]);
    let report = until("both masters answer", SOON, || {
        let report = cluster.json(&["audit"])?;
        check(report["nodes"] == json!(["m1", "m2"]), || {
            report.to_string()
        })?;
        Ok(report)
    });
    let entries = report["entries"].as_array().unwrap();
    let text = |entry: &Value, field: &str| entry[field].as_str().unwrap_or_default().to_owned();
    let actions: Vec<String> = entries.iter().map(|entry| text(entry, "action")).collect();
    assert_eq!(actions.iter().filter(|it| *it == "cluster join").count(), 2);
    assert!(!actions.iter().any(|it| it.contains("secrets")), "{report}");
    let cordon = entries.last().unwrap();
    assert!(text(cordon, "action").ends_with("/deactivate"), "{report}");
    assert!(text(cordon, "principal").contains("admin"), "{report}");

    let of_agent = cluster.json(&["audit", "--node=a1", "--verify"]).unwrap();
    assert_eq!(of_agent["nodes"], json!(["a1"]));
    assert!(cluster.output(&["audit", "--verify"]).status.success());

    cluster.stop("m2", Signal::KILL);
    let report = cluster.json(&["audit"]).unwrap();
    assert_eq!(report["unreachable"][0]["node"], "m2", "{report}");
    assert!(!cluster.output(&["audit", "--verify"]).status.success());
    cluster.restart("m2");
    cluster.end();
}
