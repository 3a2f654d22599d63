//! Nested containers through the Mesos agent API: output, input, waiting, and surviving an agent
//! crash.

use std::thread::{self, JoinHandle};

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Node};
use crate::http::{self, Answer};
use crate::wait::{check, seconds, until};

const RECORDS: &str = "Accept: application/recordio\r\nMessage-Accept: application/json\r\n";

/// A task, as Mesos' tools identify it.
#[derive(Clone, Debug)]
struct Task {
    agent: String,
    container: Value,
}

impl Task {
    /// Finds a running task as Mesos' command line does.
    fn find(cluster: &Cluster, id: &str) -> Task {
        let task = until("the task runs", seconds(30), || {
            let tasks = http::json(cluster.api(), "/tasks?order=asc&limit=-1")?;
            let tasks = tasks["tasks"].as_array().cloned().unwrap_or_default();
            let found = tasks
                .into_iter()
                .find(|task| task["id"] == id && task["state"] == "TASK_RUNNING");
            found.ok_or_else(|| format!("{id} does not run"))
        });
        let slaves = http::json(cluster.api(), "/slaves").expect("a master lists agents");
        let slaves = slaves["slaves"].as_array().expect("it is a list").iter();
        let mut slaves = slaves.filter(|slave| slave["id"] == task["slave_id"]);
        let pid = slaves.find_map(|slave| slave["pid"].as_str()?.split_once('@'));
        Task {
            agent: pid.expect("an agent has an address").1.to_owned(),
            container: task["statuses"][0]["container_status"]["container_id"].clone(),
        }
    }

    /// The id of a container within it.
    fn inner(&self, name: &str) -> Value {
        json!({ "value": name, "parent": self.container })
    }

    fn post(&self, headers: &str, body: &str) -> Result<Answer, String> {
        let head = format!(
            "POST /api/v1 HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{headers}\r\n{body}",
            self.agent
        );
        http::request(&self.agent, head.as_bytes())
    }

    /// Makes a call about a container.
    fn call(&self, kind: &str, name: &str, more: &Value) -> Answer {
        let answer = self.ask(kind, name, more, "Accept: application/json\r\n");
        answer.expect("an agent answers")
    }

    fn ask(&self, kind: &str, name: &str, more: &Value, accept: &str) -> Result<Answer, String> {
        let mut part = more.clone();
        part["container_id"] = self.inner(name);
        self.send(accept, &json!({ "type": kind, kind.to_lowercase(): part }))
    }

    fn send(&self, accept: &str, call: &Value) -> Result<Answer, String> {
        let body = call.to_string();
        let length = body.len();
        let headers = format!("{accept}Content-Length: {length}\r\n");
        self.post(&(headers + "Content-Type: application/json\r\n"), &body)
    }

    /// Waits for a container, and returns its wait(2) status.
    fn wait(&self, name: &str) -> Value {
        let answer = self.call("WAIT_CONTAINER", name, &json!({}));
        assert_eq!(answer.status, 200, "{}", answer.text());
        let told: Value = serde_json::from_slice(&answer.body).expect("it is JSON");
        told["wait_container"]["exit_status"].clone()
    }

    /// Starts a session. Its output is complete once it has ended.
    fn session(&self, name: &str, command: &str, container: &Value) -> JoinHandle<Answer> {
        let (task, name) = (self.clone(), name.to_owned());
        let more = json!({ "command": { "value": command }, "container": container });
        thread::spawn(move || {
            let answer = task.ask("LAUNCH_NESTED_CONTAINER_SESSION", &name, &more, RECORDS);
            answer.expect("an agent answers")
        })
    }

    /// Sends a stream of input.
    fn speak(&self, name: &str, messages: &[Value]) -> Answer {
        let begin = json!({ "type": "CONTAINER_ID", "container_id": self.inner(name) });
        let messages = messages.iter();
        let messages = messages.map(|io| json!({ "type": "PROCESS_IO", "process_io": io }));
        let chunks = std::iter::once(begin).chain(messages).map(|part| {
            let call = json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": part });
            let call = call.to_string();
            let record = format!("{}\n{call}", call.len());
            format!("{:x}\r\n{record}\r\n", record.len())
        });
        let headers = "Content-Type: application/recordio\r\nMessage-Content-Type: application/json\r\n\
                       Accept: application/json\r\nTransfer-Encoding: chunked\r\n";
        let answer = self.post(headers, &(chunks.collect::<String>() + "0\r\n\r\n"));
        answer.expect("an agent answers")
    }

    /// Waits until a container accepts input. Like Mesos' command line, it first sends an empty
    /// stream.
    fn until_heard(&self, name: &str) {
        until("the container can be spoken to", seconds(30), || {
            let answer = self.speak(name, &[]);
            check(answer.status == 200, || answer.text())
        });
    }
}

/// What was written to standard output and to standard error, by the records of a session.
fn output(answer: &Answer) -> (String, String) {
    assert_eq!(answer.status, 200, "{}", answer.text());
    for line in [
        "transfer-encoding: chunked",
        "content-type: application/recordio",
        "message-content-type: application/json",
    ] {
        assert!(answer.head.lines().any(|found| found == line), "{line}");
    }
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let mut rest = answer.text();
    while let Some((length, after)) = rest.split_once('\n') {
        let length: usize = length.parse().expect("a record has a length");
        let io: Value = serde_json::from_str(&after[..length]).expect("a record is JSON");
        let data = io["data"]["data"].as_str().map(decoded);
        match io["data"]["type"].as_str() {
            Some("STDOUT") => out.extend(data.expect("it has data")),
            Some("STDERR") => err.extend(data.expect("it has data")),
            _ => assert_eq!(io["control"]["type"], "HEARTBEAT", "{io}"),
        }
        rest = after[length..].to_owned();
    }
    assert_eq!(rest, "", "no record is cut off");
    let text = |bytes| String::from_utf8(bytes).expect("it is text");
    (text(out), text(err))
}

/// Decodes base64.
fn decoded(text: &str) -> Vec<u8> {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_u32, 0);
    for digit in text.bytes().filter(|digit| *digit != b'=') {
        let value = DIGITS.iter().position(|known| *known == digit);
        bits = bits << 6 | value.expect("a digit of base64") as u32;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}

fn stdin(base64: &str) -> Value {
    json!({ "type": "DATA", "data": { "type": "STDIN", "data": base64 } })
}

#[test]
fn clients_have_containers_run_in_a_task() {
    // A master that is its own agent cannot be killed alone.
    let cluster = Cluster::start(1, 2);
    let run = ["run", "--detach", "--name", "host", "--env", "COLOUR=blue"];
    let id = cluster.run(&[&run[..], &["--", "sleep", "1000"]].concat());
    let task = Task::find(&cluster, id.trim());
    sessions(&task);
    refusals(&task);
    kills(&task);

    // A container without an attached client outlives its agent.
    let line = "echo $MESOS_SANDBOX; until test -e go; do sleep 0.05; done; exit 3";
    let command = json!({ "command": { "value": line } });
    let launch = |name: &str| task.call("LAUNCH_NESTED_CONTAINER", name, &command);
    let launched = launch("plain");
    assert_eq!((launched.status, launched.text()), (200, String::new()));
    assert_eq!(launch("plain").status, 202);
    let host = |address: &str| address.split(':').next().map(str::to_owned);
    let is_its = |node: &Node| host(&node.http) == host(&task.agent);
    let agent = cluster.having("agent").into_iter().find(is_its);
    let agent = agent.expect("the task's agent is of the cluster");
    agent.pid.signal(Signal::KILL);
    cluster.until_back(&agent);
    until("the agent finds it again", seconds(30), || {
        let answer = task.ask("LAUNCH_NESTED_CONTAINER", "plain", &command, "")?;
        check(answer.status == 202, || answer.text())
    });
    let id = id.trim();
    let file = format!("/frameworks/shoal-runs/executors/{id}/runs/latest/containers/plain/stdout");
    let path = format!("/files/download?path={file}");
    let written = http::get(&task.agent, &path, "*/*").expect("an agent answers");
    let sandbox = written.text();
    std::fs::write(format!("{}/go", sandbox.trim()), "").expect("it has a folder");
    assert_eq!(task.wait("plain"), 3 << 8);
    let removed = task.call("REMOVE_CONTAINER", "plain", &json!({}));
    assert_eq!(removed.status, 200, "{}", removed.text());
    assert!(!std::path::Path::new(sandbox.trim()).exists());

    // What still runs ends with the task.
    assert_eq!(launch("last").status, 200);
    cluster.run(&["kill", id]);
    until("nothing can be started in it", seconds(30), || {
        let answer = launch("late");
        check(answer.status == 400, || answer.status.to_string())
    });
    cluster.end();
}

/// Commands as `dcos task exec` and `mesos task exec` run them.
fn sessions(task: &Task) {
    let plain = json!({ "type": "MESOS" });
    let session = task.session("pipes", "cat; echo $COLOUR >&2; exit 7", &plain);
    task.until_heard("pipes");
    let heartbeat = json!({ "type": "CONTROL", "control": { "type": "HEARTBEAT",
        "heartbeat": { "interval": { "nanoseconds": 30_000_000_000_u64 } } } });
    // "hello\n", and the end of the input.
    let said = task.speak("pipes", &[heartbeat, stdin("aGVsbG8K"), stdin("")]);
    assert_eq!(said.status, 200, "{}", said.text());
    let answer = session.join().expect("the agent answers");
    let expected = ("hello\n".to_owned(), "blue\n".to_owned());
    assert_eq!(output(&answer), expected);
    assert_eq!(task.wait("pipes"), 7 << 8);

    // The variables apply only to the command, which complains about this one, and not to the
    // agent's binary that executes it.
    let preload = json!({ "variables": [{ "name": "LD_PRELOAD", "value": "/nowhere.so" }] });
    let command = json!({ "value": "/bin/true", "shell": false, "environment": preload });
    let more = json!({ "command": command });
    let answer = task.ask("LAUNCH_NESTED_CONTAINER_SESSION", "loaded", &more, RECORDS);
    let (_, err) = output(&answer.expect("an agent answers"));
    assert_eq!(err.matches("/nowhere.so").count(), 1, "{err}");

    let size = |rows| json!({ "window_size": { "rows": rows, "columns": 70 } });
    let terminal = json!({ "type": "MESOS", "tty_info": size(5) });
    let session = task.session("sized", "stty size", &terminal);
    let (out, err) = output(&session.join().expect("the agent answers"));
    assert_eq!((out.as_str(), err.as_str()), ("5 70\r\n", ""));
    let session = task.session("resized", "read x; stty size", &terminal);
    task.until_heard("resized");
    let size = json!({ "type": "TTY_INFO", "tty_info": size(6) });
    let size = json!({ "type": "CONTROL", "control": size });
    // A line feed.
    task.speak("resized", &[size, stdin("Cg==")]);
    let (out, _) = output(&session.join().expect("the agent answers"));
    assert!(out.ends_with("6 70\r\n"), "{out}");
}

/// Calls that are refused, with the responses that Mesos sends.
fn refusals(task: &Task) {
    for (kind, status, text) in [
        ("WAIT_NESTED_CONTAINER", 404, "Container"),
        ("KILL_NESTED_CONTAINER", 404, "(or is already killed)"),
        ("ATTACH_CONTAINER_OUTPUT", 500, "Unknown container"),
    ] {
        let answer = task.call(kind, "nosuch", &json!({}));
        assert_eq!(answer.status, status, "{kind}: {}", answer.text());
        assert!(answer.text().contains(text), "{kind}: {}", answer.text());
    }
    let part = json!({ "container_id": task.container });
    let call = json!({ "type": "ATTACH_CONTAINER_OUTPUT", "attach_container_output": part });
    let answer = task.send(RECORDS, &call).expect("an agent answers");
    let disabled = "I/O switchboard server was disabled for this container";
    assert_eq!((answer.status, answer.text().as_str()), (500, disabled));
    let streamed = task.ask("WAIT_CONTAINER", "nosuch", &json!({}), RECORDS);
    assert_eq!(streamed.expect("an agent answers").status, 406);
}

/// A container is listed while it runs, ends by a signal, and is remembered until it is removed.
fn kills(task: &Task) {
    let command = json!({ "command": { "value": "exec sleep 1000" } });
    assert_eq!(task.call("LAUNCH_CONTAINER", "long", &command).status, 200);
    let list = json!({ "type": "GET_CONTAINERS", "get_containers": { "show_nested": true } });
    let listed = task.send("", &list).expect("an agent answers").text();
    assert!(listed.contains(r#""value":"long","parent""#), "{listed}");
    let early = task.call("REMOVE_CONTAINER", "long", &json!({}));
    assert_eq!(early.status, 500, "{}", early.text());
    let term = json!({ "signal": 15 });
    let kill = || task.call("KILL_CONTAINER", "long", &term).status;
    assert_eq!(kill(), 200);
    assert_eq!(task.wait("long"), 15);
    assert_eq!(kill(), 404);
    for _ in 0..2 {
        let removed = task.call("REMOVE_NESTED_CONTAINER", "long", &json!({}));
        assert_eq!(removed.status, 200, "{}", removed.text());
    }
    let gone = task.call("WAIT_CONTAINER", "long", &json!({}));
    assert_eq!(gone.status, 404, "{}", gone.text());
}
