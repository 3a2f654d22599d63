//! The trash of volumes across an agent crash, and a restore onto another agent.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Cluster, said};
use crate::wait::{check, seconds, until};

fn document(cluster: &Cluster, arguments: &[&str]) -> Value {
    let text = cluster.run(&[arguments, &["-o", "json"]].concat());
    serde_json::from_str(&text).expect("the output is JSON")
}

#[test]
fn a_move_survives_an_agent_crash_and_the_entry_is_restored_on_another_agent() {
    let cluster = Cluster::start(1, 2);
    // Each instance needs its own agent.
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 16 } });
    let db = json!({
        "id": "/db", "instances": 2, "cpus": 3, "mem": 16,
        "cmd": "echo $SHOAL_INSTANCE_INDEX >> data/file; exec sleep 1000",
        "healthChecks": [{
            "protocol": "COMMAND", "command": { "value": "test -s data/file" },
            "intervalSeconds": 2, "timeoutSeconds": 1, "delaySeconds": 0,
        }],
        "container": { "type": "MESOS", "volumes": [volume] },
    });
    let file = cluster.scratch("db.json");
    fs::write(&file, db.to_string()).expect("a file can be written");
    let apply = || cluster.run(&["apply", "--wait", &file.display().to_string()]);
    apply();
    cluster.run(&["scale", "--wait", "/db", "0"]);

    // The request to move the volume is lost with the process.
    let agent = cluster.having("agent").remove(0);
    agent.pid.signal(Signal::STOP);
    cluster.run(&["stop", "-v", "/db"]);
    agent.pid.signal(Signal::KILL);
    let entries = until("both volumes are in the trash", seconds(90), || {
        let entries = document(&cluster, &["trash", "list"])["entries"].take();
        check(entries[1].is_object(), || entries.to_string())?;
        Ok(entries)
    });
    let id = entries[0]["id"].as_str().expect("it has an id");

    apply();
    let refused = cluster.shoal(&["trash", "restore", id]).output();
    let refused = said(&refused.expect("shoal can be run"));
    assert!(refused.contains("is still running"), "{refused}");
    cluster.run(&["scale", "--wait", "/db", "0"]);
    let volumes = crate::http::json(cluster.api(), "/shoal/v1/trash/preview?service=/db");
    let volumes = volumes.expect("the master answers")["volumes"].take();
    let remote = usize::from(volumes[0]["agent"] == entries[0]["agent"]);
    let index = volumes[remote]["index"].to_string();
    let restore = |id: &str| document(&cluster, &["trash", "restore", id, "--index", &index]);
    assert_eq!(restore(id)["copied"], true);

    // A second restore moves the first copy to the trash, from where it can be read.
    let (again, copy) = (restore(id), cluster.scratch("copy"));
    let replaced = again["replaced"]
        .as_str()
        .expect("the volume was not empty");
    cluster.run(&[
        "trash",
        "restore",
        replaced,
        "--to",
        &copy.display().to_string(),
    ]);
    let text = fs::read_to_string(copy.join("file")).expect("it was restored");
    assert_eq!(text, format!("{}\n", entries[0]["index"]));
    cluster.end();
}
