//! `shoal run` against a mock API. Signals and broken pipes kill the task, however the cluster
//! responds.

use std::io::{BufRead, BufReader, Read, Write, pipe};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

use rustix::process::Signal;
use shoal_v1::runs::{RunProgress, RunSlot, RunTask};
use shoal_v1::tasks::TaskExit;

use super::process::{Node, PATIENCE, SHOAL, bare};

/// A mock of a master's API.
struct Api {
    address: SocketAddr,
    requests: Receiver<(String, TcpStream)>,
}

impl Api {
    fn new() -> Api {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback binds");
        let address = listener.local_addr().expect("it is bound");
        let (say, requests) = channel();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let line = read_request(&stream);
                if say.send((line, stream)).is_err() {
                    return;
                }
            }
        });
        Api { address, requests }
    }

    /// Accepts the next request, which must start with `wanted`. The caller sends the response.
    fn next(&self, wanted: &str) -> TcpStream {
        let (line, stream) = self.requests.recv_timeout(PATIENCE).expect(wanted);
        assert!(line.starts_with(wanted), "{line} is not {wanted}");
        stream
    }

    /// Lets a command create a run of one task, `t`.
    fn create(&self) {
        let created = self.next("POST /shoal/v1/runs ");
        answer(created, r#"{"run": 7, "tasks": ["t"]}"#);
    }

    fn run(&self) -> Command {
        bare(&["run", "--addr", &self.address.to_string(), "--", "x"])
    }
}

/// Reads a whole request, and returns its first line.
fn read_request(stream: &TcpStream) -> String {
    let mut reader = BufReader::new(stream);
    let (mut first, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).expect("the command writes");
        let line = line.trim_end().to_lowercase();
        match line.strip_prefix("content-length: ") {
            Some(bytes) => length = bytes.parse().expect("a number"),
            None if line.is_empty() => break,
            None => {}
        }
        if first.is_empty() {
            first = line;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).expect("the command writes");
    first.replacen("get", "GET", 1).replacen("post", "POST", 1)
}

fn answer(mut stream: TcpStream, body: &str) {
    let length = body.len();
    let text = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}");
    // A command that has ended does not read.
    drop(stream.write_all(text.as_bytes()));
}

/// The progress of the run whose task `t` is in this state.
fn progress(slot: RunSlot) -> String {
    let id = Some("t".to_owned());
    let run = RunProgress {
        tasks: vec![RunTask { id, slot }],
        ..RunProgress::default()
    };
    serde_json::to_string(&run).expect("JSON")
}

const LOOK: &str = "GET /shoal/v1/runs/7 ";
const KILL: &str = "POST /shoal/v1/runs/7/kill ";

#[test]
fn interrupts_are_heard_while_the_cluster_is_silent() {
    let api = Api::new();
    let mut run = Node::start(&mut api.run());
    api.create();
    let _silent = api.next(LOOK);
    run.signal(Signal::INT);
    let _silent = api.next(KILL);
    run.signal(Signal::INT);
    assert_eq!(run.ended().code(), Some(125));
    let said = run.seen.join("\n");
    assert!(said.contains("task t, which may still run"), "{said}");
    assert!(said.contains("`shoal kill t`"), "{said}");
}

#[test]
fn a_run_that_is_interrupted_before_it_begins_tells_the_signal() {
    let api = Api::new();
    let mut run = Node::start(&mut api.run());
    api.create();
    let look = api.next(LOOK);
    run.signal(Signal::INT);
    answer(api.next(KILL), "{}");
    let killed = RunSlot {
        state: "TASK_KILLED".to_owned(),
        terminal: true,
        ..RunSlot::default()
    };
    answer(look, &progress(killed));
    assert_eq!(run.ended().code(), Some(130), "{:?}", run.seen);
}

#[test]
fn a_run_that_is_interrupted_at_its_creation_is_ended() {
    let api = Api::new();
    let run = Node::start(&mut api.run());
    let created = api.next("POST /shoal/v1/runs ");
    run.signal(Signal::TERM);
    // The process receives the signal before it reads this response.
    answer(created, r#"{"run": 7, "tasks": ["t"]}"#);
    let first = api.requests.recv_timeout(PATIENCE).expect("a request").0;
    let second = api.requests.recv_timeout(PATIENCE).expect("a request").0;
    assert!(
        first.starts_with(KILL) || second.starts_with(KILL),
        "{first}, {second}"
    );
}

#[test]
fn a_run_that_nobody_reads_is_ended() {
    let api = Api::new();
    let (reader, writer) = pipe().expect("a pipe");
    let mut run = Node::start(api.run().stdout(writer));
    drop(reader);
    api.create();
    let started = RunSlot {
        started: true,
        ..RunSlot::default()
    };
    answer(api.next(LOOK), &progress(started));
    answer(api.next("GET /shoal/v1/tasks/t/logs"), "y\n");
    answer(api.next(KILL), "{}");
    assert_eq!(run.ended().code(), Some(141), "{:?}", run.seen);
}

#[test]
fn a_closed_terminal_ends_the_run_unless_it_is_ignored() {
    let start = |api: &Api, how: &str| {
        let mut command = Command::new("env");
        command.args([how, SHOAL]).args(api.run().get_args());
        Node::start(&mut command)
    };
    let api = Api::new();
    let mut run = start(&api, "--default-signal=HUP");
    api.create();
    let _silent = api.next(LOOK);
    run.signal(Signal::HUP);
    answer(api.next(KILL), "{}");
    assert_eq!(run.ended().code(), Some(129), "{:?}", run.seen);

    let api = Api::new();
    let mut run = start(&api, "--ignore-signal=HUP");
    api.create();
    let look = api.next(LOOK);
    run.signal(Signal::HUP);
    let ended = RunSlot {
        terminal: true,
        exit: Some(Some(TaskExit::Code(3))),
        ..RunSlot::default()
    };
    answer(look, &progress(ended));
    assert_eq!(run.ended().code(), Some(3), "{:?}", run.seen);
}
