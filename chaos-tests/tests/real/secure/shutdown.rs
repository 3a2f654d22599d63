//! A machine shuts down under a service with a volume and a sidecar, and under a job.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::wait::{check, until};

/// Every process exits with 0 on TERM. The hook waits for the test.
const WORKLOADS: &str = r#"
[service.db]
command = "trap 'echo saved >> data/log; exit 0' TERM; echo log: $(cat data/log) .; sleep 1000 & wait"
pre_stop = "until [ -e GATE ]; do sleep 0.1; done; echo hook >> data/log"
pre_stop_timeout = "5m"
kill_timeout = "1m"
restart = { on_success = false, max_failures = 1 }
volumes = [{ path = "data", size = "16MiB" }]
sidecars.log.command = "trap 'exit 0' TERM; sleep 1000 & wait"

[job.report]
command = "trap 'exit 0' TERM; echo working; sleep 1000 & wait"
retries = 0
"#;

fn until_prints(cluster: &SecureCluster, arguments: &[&str], text: &str) {
    until(&format!("{arguments:?} prints {text}"), SOON, || {
        let printed = said(&cluster.output(arguments));
        check(printed.contains(text), || printed.clone())
    });
}

#[test]
fn a_shutdown_stops_tasks_gracefully_and_completes_none() {
    let mut cluster = SecureCluster::start(1, 0);
    let shared = tempfile::tempdir_in("/tmp").unwrap();
    fs::set_permissions(shared.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let (file, gate) = (cluster.path("workloads.toml"), shared.path().join("gate"));
    fs::write(&file, WORKLOADS.replace("GATE", gate.to_str().unwrap())).unwrap();
    cluster.run(&["apply", "--wait", file.to_str().unwrap()]);
    cluster.run(&["job", "run", "report"]);
    until_prints(&cluster, &["logs", "db"], "log: .");
    until_prints(&cluster, &["logs", "report"], "working");

    cluster.pid(FIRST).signal(Signal::POWER);
    until_prints(&cluster, &["status"], "agent m1 is shutting down");
    until_prints(&cluster, &["status"], " 0/1 ");
    fs::write(&gate, "").unwrap();
    let exit = until("the node exits", SOON, || {
        cluster.exited(FIRST).ok_or_else(String::new)
    });
    assert!(exit.success(), "{exit}");

    let socket = shared.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(SOON)).unwrap();
    cluster.restart_with(FIRST, &[("NOTIFY_SOCKET", socket.to_str().unwrap())]);
    let mut message = [0; 64];
    systemd.recv(&mut message).unwrap();
    assert!(message.starts_with(b"READY=1\n"));
    until_prints(&cluster, &["logs", "db"], "log: hook saved .");
    until_prints(&cluster, &["job", "history", "report"], "failed");
    cluster.end();
}
