//! Real clusters of real processes, each on loopback addresses of its own.

mod demo;
mod events;
mod maintenance;
mod operators;
mod projects;
mod roles;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open};
use shoal_fixture::cluster::{Cluster, DEV};
use shoal_fixture::wait::eventually;

const SHOAL: &str = env!("CARGO_BIN_EXE_shoal");
/// A generous timeout, so that a slow machine does not fail a test.
const PATIENCE: Duration = Duration::from_secs(90);

/// All processes that have the cluster's directory in their command line or environment.
fn processes(dev: &Cluster) -> Vec<Pid> {
    let (own, data) = ([std::process::id()], dev.data());
    let all = fs::read_dir("/proc").unwrap().filter_map(|entry| {
        let pid: u32 = entry.ok()?.file_name().to_str()?.parse().ok()?;
        let folder = PathBuf::from(format!("/proc/{pid}"));
        let mentions = |file: &str| {
            let bytes = fs::read(folder.join(file)).unwrap_or_default();
            let wanted = data.as_os_str().as_encoded_bytes();
            bytes.windows(wanted.len()).any(|window| window == wanted)
        };
        let ours = mentions("cmdline") || mentions("environ");
        (ours && !own.contains(&pid)).then(|| Pid::from_raw(pid.cast_signed()))?
    });
    all.collect()
}

fn shoal(addresses: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(SHOAL);
    command
        .env("SHOAL_ADDR", addresses)
        .args(arguments)
        .stdin(Stdio::null());
    command.output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Waits for the end of processes that need not be children.
fn wait_for_end(processes: &[(Pid, rustix::fd::OwnedFd)]) {
    for (pid, process) in processes {
        let mut fds = [PollFd::new(process, PollFlags::IN)];
        let patience = Timespec::try_from(PATIENCE).unwrap();
        let ended = poll(&mut fds, Some(&patience)).unwrap();
        assert_eq!(ended, 1, "{pid:?} is still there");
    }
}

fn open(pids: &[Pid]) -> Vec<(Pid, rustix::fd::OwnedFd)> {
    let open = pids.iter().filter_map(|pid| {
        // Skips a process that has already exited.
        Some((*pid, pidfd_open(*pid, PidfdFlags::empty()).ok()?))
    });
    open.collect()
}

#[test]
fn one_process_runs_commands() {
    let dev = Cluster::with_flags(&[]);
    let out = dev.output(&["run", "--", "sh", "-c", "echo out; echo err >&2; exit 7"]);
    assert_eq!(out.status.code(), Some(7), "{}", text(&out.stderr));
    assert_eq!(
        (text(&out.stdout), text(&out.stderr)),
        ("out\n".into(), "err\n".into())
    );
    let out = dev.output(&["run", "--", "sh", "-c", "kill -KILL $$"]);
    assert_eq!(out.status.code(), Some(128 + 9), "{}", text(&out.stderr));
    let out = dev.output(&[
        "run", "--env", "A=b c", "--count", "3", "--", "sh", "-c", "echo $A",
    ]);
    assert_eq!(text(&out.stdout), "b c\nb c\nb c\n");

    let out = dev.output(&["run", "--detach", "--name", "long", "--", "sleep", "1000"]);
    let task = text(&out.stdout).trim().to_owned();
    assert!(task.starts_with("long."), "{task}");
    eventually(|| dev.json(&["ps"])["tasks"][0]["state"] == "TASK_RUNNING");
    assert!(dev.output(&["kill", &task]).status.success());
    let out = dev.output(&["logs", "-f", &task]);
    assert_eq!(out.status.code(), Some(0), "{}", text(&out.stderr));

    let leader = dev.json(&["leader"]);
    assert_eq!(leader["http"], dev.api());
    assert_eq!(leader["pid"], dev.dev().0);
    let members = dev.json(&["members", "--status", "alive"]);
    assert_eq!(members["members"][0]["name"], "dev");
    assert_eq!(members["members"][0]["tags"]["roles"], "master,agent");
    assert_eq!(
        dev.json(&["members", "--status", "failed"])["members"],
        serde_json::json!([])
    );
    dev.end();
}

#[test]
fn exit_codes_say_what_went_wrong() {
    let dev = Cluster::with_flags(&["--agents", "0"]);
    let code = |arguments: &[&str]| dev.output(arguments).status.code();
    assert_eq!(code(&["leader"]), Some(0));
    assert_eq!(code(&["kill", "nothing"]), Some(4));
    assert_eq!(code(&["logs", "nothing"]), Some(4));
    assert_eq!(code(&["quorum", "remove", "nobody"]), Some(2));
    assert_eq!(code(&["quorum", "remove", "--yes", "nobody"]), Some(4));
    assert_eq!(code(&["quorum", "transfer"]), Some(1));
    assert_eq!(code(&["dance"]), Some(2));
    assert_eq!(code(&["run", "--cpus", "-1", "--", "true"]), Some(2));
    let nobody = "127.0.0.1:1";
    assert_eq!(shoal(nobody, &["leader"]).status.code(), Some(3));
    assert_eq!(
        shoal(nobody, &["run", "--", "true"]).status.code(),
        Some(125)
    );
    assert_eq!(shoal("nonsense", &["leader"]).status.code(), Some(2));
    let second = format!("{nobody},{}", dev.api());
    assert_eq!(shoal(&second, &["leader"]).status.code(), Some(0));
    let out = dev.output(&["run", "--detach", "--", "true"]);
    let waiting = text(&out.stdout);
    assert_eq!(code(&["logs", waiting.trim()]), Some(0));
    assert_eq!(code(&["kill", waiting.trim()]), Some(0));
    dev.end();
}

#[test]
fn a_killed_leader_is_replaced_and_tasks_go_on() {
    let mut dev = Cluster::with_flags(&[
        "--masters",
        "3",
        "--agents",
        "2",
        "--resources",
        "cpus:2;mem:512;disk:0;ports:0",
    ]);
    let all = dev.addresses_from("");
    let run = shoal(
        &all,
        &["run", "--detach", "--count", "2", "--", "sleep", "1000"],
    );
    assert!(run.status.success(), "{}", text(&run.stderr));
    let leader = dev.json(&["leader"])["name"].as_str().unwrap().to_owned();
    let old = dev.node(&leader);
    let killed = dev.json(&["leader"])["http"].as_str().unwrap().to_owned();
    old.pid.signal(Signal::KILL);
    let others: Vec<&str> = all
        .split(',')
        .filter(|address| *address != killed)
        .collect();
    let out = shoal(&others.join(","), &["run", "--", "echo", "still here"]);
    assert_eq!(text(&out.stdout), "still here\n", "{}", text(&out.stderr));
    dev.until_back(&old);
    let agent = dev.node("agent1");
    agent.pid.signal(Signal::KILL);
    dev.until_back(&agent);
    let out = shoal(&all, &["run", "--count", "4", "--", "true"]);
    assert_eq!(out.status.code(), Some(0), "{}", text(&out.stderr));
    let tasks = shoal(&all, &["ps", "-o", "json"]);
    let tasks: serde_json::Value = serde_json::from_slice(&tasks.stdout).unwrap();
    let running = tasks["tasks"].as_array().unwrap().iter();
    assert_eq!(
        running
            .filter(|task| task["state"] == "TASK_RUNNING")
            .count(),
        2,
        "{tasks}"
    );
    let left = open(&processes(&dev));
    assert!(dev.stop(DEV, Signal::TERM).success());
    wait_for_end(&left);
}

#[test]
fn nothing_outlives_a_killed_supervisor() {
    for arguments in [&[][..], &["--agents", "2"][..]] {
        let mut dev = Cluster::with_flags(arguments);
        let run = dev.output(&["run", "--detach", "--", "sleep", "1000"]);
        assert!(run.status.success(), "{}", text(&run.stderr));
        eventually(|| dev.json(&["ps"])["tasks"][0]["state"] == "TASK_RUNNING");
        let all = open(&processes(&dev));
        assert!(
            all.len() >= 3,
            "the task, its keeper and the node are there"
        );
        dev.stop(DEV, Signal::KILL);
        wait_for_end(&all);
    }
}

#[test]
fn data_in_use_and_of_a_newer_version_is_refused() {
    let dev = Cluster::with_flags(&["--agents", "0"]);
    let folder = dev.data().join("master1");
    let locked = node(&folder, "127.0.0.1:0", &[]);
    assert_eq!(locked.status.code(), Some(1));
    assert!(
        text(&locked.stderr).contains("another process"),
        "{}",
        text(&locked.stderr)
    );
    let copy = tempfile::tempdir().unwrap();
    let newer = fs::read_to_string(folder.join("identity")).unwrap();
    let newer = newer.replace("format ", "format 99");
    fs::write(copy.path().join("identity"), newer).unwrap();
    let refused = node(copy.path(), "127.0.0.1:0", &[]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        text(&refused.stderr).contains("newer version"),
        "{}",
        text(&refused.stderr)
    );
    dev.end();
}

#[test]
fn data_of_another_cluster_is_refused() {
    let here = Cluster::with_flags(&["--agents", "0"]);
    let mut there = Cluster::with_flags(&["--agents", "0"]);
    assert!(there.stop(DEV, Signal::TERM).success());
    let seed = here.api().replace(":5050", ":7946");
    let folder = there.data().join("master1");
    // With the key of its own cluster, its gossip could not even be decrypted.
    fs::remove_file(folder.join("keyring.json")).unwrap();
    let key = here.data().join("gossip-key");
    let gossip = there.api().replace(":5050", ":7946");
    let join = [
        "--roles",
        "master",
        "--join",
        &seed,
        "--gossip-key-file",
        key.to_str().unwrap(),
    ];
    let more = [&join[..], &["--gossip", &gossip]].concat();
    let refused = node(&folder, &there.api().replace(":5050", ":0"), &more);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        text(&refused.stderr).contains("choose another --data"),
        "{}",
        text(&refused.stderr)
    );
}

fn node(data: &Path, anywhere: &str, more: &[&str]) -> Output {
    let listeners = ["--peer", "--http", "--agent-http"];
    let gossip = if more.contains(&"--gossip") {
        &[][..]
    } else {
        &["--gossip"][..]
    };
    let encryption = if more.contains(&"--gossip-key-file") {
        &[][..]
    } else {
        &["--gossip-encryption=off"][..]
    };
    let mut command = Command::new(SHOAL);
    command
        .args(["node", "--name", "n", "--data"])
        .arg(data)
        .args(encryption)
        .stdin(Stdio::null());
    command.args(
        listeners
            .iter()
            .chain(gossip)
            .flat_map(|flag| [*flag, anywhere]),
    );
    command.args(more).output().unwrap()
}

#[test]
fn strangers_need_a_word() {
    let folder = tempfile::tempdir().unwrap();
    let refused = node(folder.path(), "0.0.0.0:0", &[]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(
        text(&refused.stderr).contains("--insecure"),
        "{}",
        text(&refused.stderr)
    );
}

/// Sends bytes, and returns the first line of the response.
fn ask(api: &str, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(api).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // The other side may answer and close before it has read everything.
    drop(stream.write_all(request));
    let mut line = String::new();
    drop(BufReader::new(stream).read_line(&mut line));
    line
}

/// Requests, and the status that each gets.
fn bad_requests() -> Vec<(Vec<u8>, &'static str)> {
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").into_bytes();
    let post = |path: &str, rest: &str| {
        format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{rest}").into_bytes()
    };
    let run = |body: &str| {
        post(
            "/shoal/v1/runs",
            &format!(
                "Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            ),
        )
    };
    let headers: String = (0..100)
        .map(|number| format!("X-{number}: y\r\n"))
        .collect();
    let long = format!("X: {}\r\n\r\n", "y".repeat(300_000));
    let scheduler = "/api/v1/scheduler";
    let large = "Content-Type: application/json\r\nContent-Length: 99999999\r\n\r\n";
    let two_lengths = "Content-Length: 1\r\nContent-Length: 2\r\n\r\nab";
    vec![
        (get("/health"), "200"),
        (get("/nothing"), "404"),
        (get("/redirect"), "307"),
        (get("/redirect/x"), "404"),
        (get("/master/state"), "200"),
        (get("/system/stats.json"), "200"),
        (get("/teardown"), "405"),
        (post("/teardown", "Content-Length: 0\r\n\r\n"), "400"),
        (get("/shoal/v1/members?status=odd"), "400"),
        (get("/frameworks?framework_id=%zz"), "400"),
        (
            post(
                "/shoal/v1/tasks/x/kill?framework=%zz",
                "Content-Length: 0\r\n\r\n",
            ),
            "400",
        ),
        (get("/shoal/v1/runs"), "405"),
        (get("/shoal/v1/runs/7"), "404"),
        (get("/shoal/v1/runs/x"), "400"),
        (get(scheduler), "405"),
        (post("/health", &format!("{headers}\r\n")), "431"),
        (post("/health", &long), "431"),
        (post(scheduler, large), "413"),
        (post(scheduler, two_lengths), "400"),
        (post(scheduler, "Content-Length: 0\r\n\r\n"), "400"),
        (post("/shoal/v1/runs", "Content-Length: 2\r\n\r\n{}"), "415"),
        (
            post(
                "/shoal/v1/tasks/x/kill",
                "Origin: http://evil.example\r\nContent-Length: 0\r\n\r\n",
            ),
            "403",
        ),
        (run("{"), "400"),
        (run(&"[".repeat(100_000)), "400"),
        (
            run(r#"{"name":"/","command":["x"],"resources":"cpus:1"}"#),
            "400",
        ),
    ]
}

#[test]
fn bad_requests_get_their_code_and_nothing_breaks() {
    let dev = Cluster::with_flags(&["--agents", "0"]);
    for (request, code) in bad_requests() {
        let line = ask(dev.api(), &request);
        let shown = text(&request[..request.len().min(80)]);
        assert!(
            line.starts_with(&format!("HTTP/1.1 {code}")),
            "{shown}: {line}"
        );
    }
    for garbage in [&b"\x16\x03\x01\x02\x00"[..], &[0; 4096], b"\r\n\r\n"] {
        let mut stream = TcpStream::connect(dev.api()).unwrap();
        drop(stream.write_all(garbage));
        stream.shutdown(Shutdown::Write).unwrap();
        drop(stream.read_to_end(&mut Vec::new()));
    }
    assert!(dev.output(&["leader"]).status.success());
    dev.end();
}

#[test]
fn prometheus_finds_nothing_wrong() {
    let mut promtool = match Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
    {
        Ok(process) => process,
        Err(error) => {
            return shoal_testkit::skip_missing_tool(&format!("cannot start promtool: {error}"));
        }
    };
    let dev = Cluster::with_flags(&[]);
    let ran = dev.output(&["run", "--", "true"]);
    assert!(ran.status.success(), "{ran:?}");
    let mut stream = TcpStream::connect(dev.api()).unwrap();
    stream
        .write_all(
            b"GET /metrics HTTP/1.1\r\nHost: x\r\nAccept: text/plain\r\nConnection: close\r\n\r\n",
        )
        .unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let answer = text(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.contains("text/plain; version=0.0.4"), "{head}");
    promtool
        .stdin
        .take()
        .unwrap()
        .write_all(body.as_bytes())
        .unwrap();
    let out = promtool.wait_with_output().unwrap();
    assert!(
        out.status.success() && out.stderr.is_empty(),
        "{}",
        text(&out.stderr)
    );
    dev.end();
}

#[test]
fn a_cluster_of_root_admits_only_root_and_the_user_behind_sudo() {
    if !rustix::process::geteuid().is_root() {
        return shoal_testkit::skip("needs root to connect as other users");
    }
    let mut dev = Cluster::stopped();
    let mut sudo = dev.command(&[]);
    sudo.env("SUDO_UID", "4001");
    dev.launch(sudo, &[]);
    let agent = dev.api().replace(":5050", ":5051");
    let status = |uid: u32, address: &str, path: &str| {
        let connect = || {
            // This changes only the new thread.
            rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(uid)).unwrap();
            TcpStream::connect(address).unwrap()
        };
        let mut stream = std::thread::scope(|scope| scope.spawn(connect).join().unwrap());
        write!(stream, "GET {path} HTTP/1.1\r\nhost: {address}\r\n\r\n").unwrap();
        let mut head = [0; 12];
        stream.read_exact(&mut head).unwrap();
        text(&head[9..])
    };
    for address in [dev.api(), &agent] {
        let flags = [0, 4001, 4002].map(|uid| status(uid, address, "/flags"));
        assert_eq!(flags, ["200", "200", "403"]);
        assert_eq!(status(4002, address, "/health"), "200");
    }
    dev.end();
}
