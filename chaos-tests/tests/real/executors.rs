//! A custom executor on unmodified pymesos starts once, is recovered by its agent, exchanges
//! messages, and is reused until it is shut down.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::machine;
use crate::wait::seconds;

#[test]
fn an_executor_outlives_its_agent() {
    let python = match machine::pymesos() {
        Ok(python) => python,
        Err(why) => return shoal_testkit::skip_missing_tool(&why),
    };
    // An agent with a process of its own, so that nothing else dies with it.
    let cluster = Cluster::start(3, 1);
    let log = File::create(cluster.scratch("executors.log")).expect("a log can be made");
    let executor = machine::beside("executor.py");
    let mut framework = Command::new(&python)
        .arg(machine::beside("executors.py"))
        .arg(cluster.api())
        .arg(format!("exec {} {}", python.display(), executor.display()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(log)
        .spawn()
        .expect("python can be run");
    let stdout = framework.stdout.take().expect("stdout is piped");
    let (told, steps) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            let step: Value = serde_json::from_str(&line).expect("a step is JSON");
            let _test_is_over = told.send(step);
        }
    });
    let next = || {
        let step = steps.recv_timeout(seconds(90));
        step.unwrap_or_else(|why| panic!("{why}: see executors.log"))
    };

    let launched = json!({"step": "launched", "known": [], "processes": 1,
        "states": ["TASK_RUNNING", "TASK_RUNNING"], "messages": ["for a", "for b"]});
    assert_eq!(next(), launched);
    let heard = |step: &str, text: &str| json!({"step": step, "echo": ["runner", text]});
    assert_eq!(next(), heard("running", "heard hello"));

    // Its tasks share its process and its sandbox.
    let line = "echo $MESOS_EXECUTOR_ID; ls stdout";
    let said = cluster.run(&["exec", "a", "--", "sh", "-c", line]);
    assert_eq!(said, "runner\nstdout\n");
    assert!(cluster.run(&["fs", "ls", "b"]).contains("stderr"));
    assert!(cluster.run(&["stats", "b"]).contains(" of 0.3\n"));

    let agent = cluster.having("agent").remove(0);
    agent.pid.signal(Signal::KILL);
    cluster.until_back(&agent);
    let mut stdin = framework.stdin.take().expect("stdin is piped");
    stdin.write_all(b"\n").expect("the framework reads");

    assert_eq!(next(), heard("went on", "heard again"));
    let ended = json!({"step": "ended", "messages": ["by message", "as told"]});
    assert_eq!(next(), ended);
    let again = json!({"step": "used again", "known": ["runner"], "same": true});
    assert_eq!(next(), again);
    let dismissed = json!({"step": "dismissed", "reason": "REASON_EXECUTOR_TERMINATED",
        "lost": ["runner", 0]});
    assert_eq!(next(), dismissed);
    let status = framework.wait().expect("a child can be waited for");
    assert!(status.success(), "{status}");
    cluster.end();
}
