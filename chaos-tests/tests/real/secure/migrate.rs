//! Follows docs/how-to/migrate-to-tls.md on a running cluster without TLS.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::process::{self, ProcessId};
use crate::wait::{check, until};

fn start_insecure(cluster: &mut SecureCluster, name: &str, settings: &str) {
    cluster.add_host(name);
    let (address, directory) = (cluster.address(name), cluster.path(name));
    let data = directory.join("data");
    let common = "insecure = true\ngossip_encryption = \"off\"";
    let text =
        format!("name = {name:?}\ndata = {data:?}\nbind = \"{address}\"\n{common}\n{settings}\n");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("shoal.toml"), text).unwrap();
    cluster.restart(name);
}

fn migrate(cluster: &mut SecureCluster, name: &str, arguments: &[&str]) -> Value {
    let mut command = cluster.setup_command(name, arguments);
    let output = command.arg("-ojson").output().unwrap();
    assert!(output.status.success(), "{}", said(&output));
    cluster.stop(name, Signal::TERM);
    cluster.restart(name);
    serde_json::from_slice(&output.stdout).unwrap()
}

fn sleepers(cluster: &SecureCluster) -> Vec<ProcessId> {
    let processes = process::in_folder(&cluster.path("a1")).into_iter();
    let sleepers = processes.filter(|(_, command)| command.trim() == "sleep 600");
    sleepers.map(|(id, _)| id).collect()
}

/// Subscribes a framework over plain HTTP, and returns the first event or the error.
fn subscribe(master: Ipv4Addr, id: &str, principal: Option<&str>, token: Option<&str>) -> String {
    let id = json!({ "value": id });
    let info = json!({ "id": id, "user": "nobody", "name": "old", "principal": principal, "failover_timeout": 600 });
    let body =
        json!({ "type": "SUBSCRIBE", "framework_id": id, "subscribe": { "framework_info": info } });
    let (body, mut stream) = (
        body.to_string(),
        TcpStream::connect((master, 5050)).unwrap(),
    );
    let token = token.map(|token| format!("Authorization: Bearer {token}\r\n"));
    let request = format!(
        "POST /api/v1/scheduler HTTP/1.1\r\nHost: {master}\r\nConnection: close\r\nAccept: application/json\r\n\
         Content-Type: application/json\r\n{}Content-Length: {}\r\n\r\n{body}",
        token.unwrap_or_default(),
        body.len()
    );
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let mut body = lines.skip_while(|line| !line.is_empty());
    body.find(|line| line.len() > 16).unwrap_or_default()
}

fn frameworks_continue_with_tokens(cluster: &SecureCluster) {
    let token = |name| {
        let created = cluster.json(&["token", "create", name, "--role=deployer"]);
        created.unwrap()["token"].as_str().unwrap().to_owned()
    };
    let (spark, other) = (token("spark"), token("other"));
    for (id, principal, token, expected) in [
        ("named", Some("spark"), &spark, "SUBSCRIBED"),
        ("named", Some("spark"), &other, "token:other"),
        ("unnamed", None, &other, "SUBSCRIBED"),
    ] {
        let event = subscribe(cluster.address(FIRST), id, principal, Some(token));
        assert!(event.contains(expected), "{id}: {event}");
    }
}

#[test]
fn a_running_cluster_moves_to_tls_and_keeps_its_task() {
    let mut cluster = SecureCluster::empty();
    let first = cluster.address(FIRST);
    start_insecure(
        &mut cluster,
        FIRST,
        "roles = [\"master\"]\nbootstrap_expect = 1",
    );
    start_insecure(
        &mut cluster,
        "a1",
        &format!("roles = [\"agent\"]\njoin = [\"{first}:7946\"]"),
    );
    let anonymous = |cluster: &SecureCluster, arguments: &[&str]| {
        let mut command = cluster.command(arguments);
        let output = command.env("SHOAL_ADDR", format!("{first}:5050")).output();
        let output = output.unwrap();
        check(output.status.success(), || said(&output))
    };
    let file = cluster.path("service.json");
    fs::write(
        &file,
        r#"{"id": "/s", "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32}"#,
    )
    .unwrap();
    until("the service is applied", SOON, || {
        anonymous(&cluster, &["apply", file.to_str().unwrap()])
    });
    let task = until("its task runs", SOON, || {
        sleepers(&cluster).pop().ok_or_else(String::new)
    });

    for (id, principal) in [("named", Some("spark")), ("unnamed", None)] {
        assert!(subscribe(first, id, principal, None).contains("SUBSCRIBED"));
    }

    let report = migrate(&mut cluster, FIRST, &["init"]);
    cluster.until_connected(1);
    anonymous(&cluster, &["tasks"]).unwrap();
    frameworks_continue_with_tokens(&cluster);
    let early = cluster.output(&["cluster", "enforce"]);
    assert!(
        !early.status.success() && said(&early).contains("a1"),
        "{}",
        said(&early)
    );
    migrate(
        &mut cluster,
        "a1",
        &["join", report["join_tokens"][1]["token"].as_str().unwrap()],
    );
    until("TLS is enforced", SOON, || {
        cluster.json(&["cluster", "enforce"])
    });

    until("plain HTTP is refused", SOON, || {
        let refusal = anonymous(&cluster, &["tasks"]).err().unwrap_or_default();
        check(refusal.contains("TLS"), || refusal)
    });
    cluster.until_connected(1);
    assert!(task.lives() && sleepers(&cluster).len() == 1);
    cluster.end();
}
