//! Failed nodes stay scrape targets after gossip has forgotten them, until they return or an operator removes them.

use rustix::process::Signal;
use serde_json::Value;

use crate::http;
use crate::nodes::{Nodes, SOON};
use crate::wait::{check, until};

/// The targets of a master, once they are the nodes with these names.
fn targets(nodes: &Nodes, expected: &str) -> Vec<Value> {
    until(&format!("the targets are {expected}"), SOON, || {
        let document = http::json(&nodes.http("m1"), "/shoal/v1/targets")?;
        let mut all = document.as_array().cloned().unwrap_or_default();
        let name = |it: &Value| it["labels"]["__meta_shoal_node"].to_string();
        all.sort_by_key(name);
        let names = Vec::from_iter(all.iter().map(name)).join(" ");
        check(names.replace('"', "") == expected, || names).map(|()| all)
    })
}

/// Waits until `member_failed` names these nodes.
fn until_failed(nodes: &Nodes, expected: &[&str]) {
    until(&format!("{expected:?} have failed"), SOON, || {
        let status = nodes.json("m1", &["status"])?;
        let problems = status["problems"].as_array().ok_or("no problems")?.iter();
        let failed = problems.filter(|it| it["condition"] == "member_failed");
        let objects = failed.flat_map(|it| it["objects"].as_array()).flatten();
        let names = objects.map(|it| &it["name"]);
        check(names.eq(expected), || status.to_string())
    });
}

#[test]
fn they_outlast_a_restart_of_all_masters_until_each_is_removed() {
    let mut nodes = Nodes::cluster(3, 1, &[]);
    for name in ["cache", "db", "mail"] {
        nodes.start(name, &[]);
    }
    let mut before = targets(&nodes, "a1 cache db m1 m2 m3 mail");
    until("the leader has recorded all nodes", SOON, || {
        let logs = ["m1", "m2", "m3"].map(|it| nodes.log(it)).concat();
        let lines = Vec::from_iter(logs.lines().filter(|it| it.contains("recorded a live")));
        let is_recorded = |name: &String| lines.iter().any(|it| it.contains(name));
        check(nodes.running().iter().all(is_recorded), || lines.join("\n"))
    });
    nodes.stop("cache", Signal::TERM);
    before.remove(1);
    for name in ["a1", "db", "mail"] {
        nodes.power_off(name);
    }
    until_failed(&nodes, &["db", "mail"]);

    for name in ["m1", "m2", "m3"] {
        nodes.stop(name, Signal::KILL);
    }
    nodes.again("m1");
    nodes.again("m2");
    assert_eq!(targets(&nodes, "a1 db m1 m2 m3 mail"), before);
    assert!(!nodes.run("m1", &["members"]).contains("mail"));
    until_failed(&nodes, &["db", "mail"]);

    nodes.again("db");
    until_failed(&nodes, &["mail"]);
    nodes.run("m2", &["force-leave", "mail"]);
    until_failed(&nodes, &[]);
    targets(&nodes, "a1 db m1 m2 m3");
    nodes.run("m1", &["gone", "--yes", "a1"]);
    targets(&nodes, "db m1 m2 m3");
    nodes.run("m1", &["quorum", "remove", "--yes", "m3"]);
    targets(&nodes, "db m1 m2");
    nodes.end();
}
