//! Tasks in Docker containers are limited, recovered and killed like all others, and their
//! containers are removed.
//!
//! The test runs its own daemon, with all its state in one directory. The daemon creates no
//! networks and leaves nothing behind.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;

use crate::cluster::said;
use crate::http;
use crate::machine;
use crate::nodes::{AGENT, Nodes, SOON};
use crate::process::{self, ProcessId};
use crate::wait::{check, until};

/// An image with only this machine's shell and `sleep`.
const IMAGE: &str = "probe:1";
const PACK: &str = "tar -chf - -C / bin/sh bin/sleep \
                    $(ldd /bin/sh /bin/sleep | grep -o '/lib[^ ]*' | sort -u | cut -c2-)";

/// A daemon, until it is dropped.
struct Daemon {
    process: Child,
    folder: TempDir,
    /// The parent cgroup of its containers.
    groups: String,
}

impl Daemon {
    fn start() -> Daemon {
        let folder = TempDir::with_prefix("shoal-docker-").expect("a temporary folder can be made");
        let path = |name: &str| folder.path().join(name).display().to_string();
        fs::write(path("config.json"), "{}").expect("a file can be written");
        let log = File::create(path("log")).expect("a log can be made");
        let groups = format!("shoal-docker-{}", std::process::id());
        // `timeout` stops the daemon even if the test dies, and kills it soon after a stop signal.
        let process = Command::new("timeout")
            .args(["--foreground", "--kill-after=60", "1800", "dockerd"])
            .arg(format!("--config-file={}", path("config.json")))
            .arg(format!("--data-root={}", path("data")))
            .arg(format!("--exec-root={}", path("run")))
            .arg(format!("--pidfile={}", path("pid")))
            .arg(format!("--host=unix://{}", path("socket")))
            .arg(format!("--cgroup-parent=/{groups}"))
            .args(["--exec-opt=native.cgroupdriver=cgroupfs"])
            .args(["--storage-driver=vfs", "--bridge=none", "--iptables=false"])
            .args(["--ip6tables=false", "--ip-forward=false", "--ip-masq=false"])
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file can be shared"))
            .stderr(log)
            .spawn()
            .expect("dockerd can be run");
        let daemon = Daemon {
            process,
            folder,
            groups,
        };
        until("the Docker daemon answers", SOON, || {
            daemon.ask(&["version"])
        });
        let import = format!("{PACK} | docker --host=$0 import - {IMAGE}");
        let mut import = daemon.client("sh", &["-c", &import, &daemon.host()]);
        let imported = import.output().expect("a shell can be run");
        assert!(imported.status.success(), "{}", said(&imported));
        daemon
    }

    fn host(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    fn socket(&self) -> PathBuf {
        self.folder.path().join("socket")
    }

    fn client(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.env("DOCKER_CONFIG", self.folder.path());
        command.args(arguments).stdin(Stdio::null());
        command
    }

    fn ask(&self, arguments: &[&str]) -> Result<String, String> {
        let host = format!("--host={}", self.host());
        let client = ["--foreground", "60", "docker", &host];
        let all = [&client[..], arguments].concat();
        let output = self.client("timeout", &all).output();
        let output = output.map_err(|why| why.to_string())?;
        check(output.status.success(), || said(&output))?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// The names of all containers, also of those that do not run.
    fn containers(&self) -> Vec<String> {
        let names = self.ask(&["ps", "--all", "--format={{.Names}}"]);
        let names = names.expect("a daemon lists its containers");
        names.lines().map(str::to_owned).collect()
    }

    /// Waits until there are these containers and no others.
    fn until(&self, what: &str, holds: impl Fn(&[String]) -> bool) {
        until(what, SOON, || {
            let names = self.containers();
            check(holds(&names), || format!("there are {names:?}"))
        });
    }

    /// Stops the daemon. Only its directory may remain.
    fn end(mut self) {
        until("nothing is left of the Docker daemon", SOON, || {
            self.stop();
            let live = process::in_folder(self.folder.path());
            let (mounts, groups) = (self.mounts(), self.groups());
            let none = live.is_empty() && mounts.is_empty() && groups.is_empty();
            check(none, || format!("there are {live:?} {mounts:?} {groups:?}"))
        });
    }

    /// Stops the daemon and cleans up, also after a failed test.
    fn stop(&mut self) {
        // A running agent would replace the removed containers.
        for (agent, line) in process::in_folder(self.folder.path()) {
            if line.contains("--docker-socket=") {
                kill(agent);
            }
        }
        if matches!(self.process.try_wait(), Ok(None)) {
            // The daemon would wait for those that run.
            let all = self.ask(&["ps", "--all", "--quiet"]).unwrap_or_default();
            for name in all.lines() {
                let _gone = self.ask(&["rm", "--force", name]);
            }
            ProcessId(i32::try_from(self.process.id()).expect("a pid fits")).signal(Signal::TERM);
            let _ended = self.process.wait();
        }
        let groups = self.groups();
        for group in &groups {
            let inside = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
            let inside = inside.lines().filter_map(|line| line.parse().ok());
            inside.map(ProcessId).for_each(kill);
        }
        let live = process::in_folder(self.folder.path()).into_iter();
        live.for_each(|(process, _)| kill(process));
        // It leaves the network namespace of the machine mounted there.
        for mount in self.mounts() {
            let _gone = Command::new("umount").arg("--lazy").arg(mount).output();
        }
        for group in groups {
            let _gone = fs::remove_dir(group);
        }
    }

    /// The cgroups of its containers, followed by their parents.
    fn groups(&self) -> Vec<PathBuf> {
        let root = Path::new("/sys/fs/cgroup");
        let mut places = folders(root);
        places.push(root.to_owned());
        let own = places.iter().map(|place| place.join(&self.groups));
        let mut found: Vec<PathBuf> = own.filter(|group| group.is_dir()).collect();
        let mut seen = 0;
        while let Some(group) = found.get(seen) {
            let inside = folders(group);
            found.extend(inside);
            seen += 1;
        }
        found.reverse();
        found
    }

    /// The mounts below its directory, newest first.
    fn mounts(&self) -> Vec<String> {
        let table = fs::read_to_string("/proc/self/mountinfo").expect("mounts are listed");
        let places = table
            .lines()
            .rev()
            .filter_map(|line| line.split(' ').nth(4));
        let folder = self.folder.path().display().to_string();
        let own = places.filter(|place| place.starts_with(&folder));
        own.map(str::to_owned).collect()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Kills a process that may have ended by now.
fn kill(process: ProcessId) {
    if let Some(pid) = Pid::from_raw(process.0) {
        let _gone = kill_process(pid, Signal::KILL);
    }
}

/// The subdirectories of a directory. Empty if it does not exist.
fn folders(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| path.is_dir()).collect()
}

#[test]
fn tasks_run_in_containers_of_a_docker_daemon() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root to run a Docker daemon");
    }
    if !machine::has("docker") || !machine::has("dockerd") {
        return shoal_testkit::skip_missing_tool("needs docker and dockerd");
    }
    let mut nodes = Nodes::new();
    let daemon = Daemon::start();
    let socket = format!("--docker-socket={}", daemon.socket().display());
    nodes.start("m1", &["--roles=master", "--bootstrap-expect=1"]);
    let flags = ["--docker=docker", socket.as_str()];
    nodes.start("a1", &[AGENT, &flags[..]].concat());
    nodes.until_usable("m1", 1);
    a_run_ends_as_its_container(&nodes);
    an_app_lives_and_dies_with_its_container(&mut nodes, &daemon);
    what_an_agent_leaves_behind_ends_with_the_next_one(&mut nodes, &daemon, &flags);
    // The agent stops first, and then the daemon, before the next test starts.
    nodes.stop("a2", Signal::TERM);
    daemon.end();
    nodes.end();
}

fn a_run_ends_as_its_container(nodes: &Nodes) {
    let run = |line: &str| {
        let image = ["run", "--image", IMAGE, "--", "/bin/sh", "-c"];
        nodes.output("m1", &[&image[..], &[line]].concat())
    };
    let output = run("test ! -e /etc/passwd && cd $MESOS_SANDBOX && echo $MESOS_CONTAINER_NAME");
    assert!(output.stdout.starts_with(b"shoal-"), "{}", said(&output));
    let output = run("exit 7");
    assert_eq!(output.status.code(), Some(7), "{}", said(&output));
    let output = run("a=x; for n in 1 2 3 4 5 6 7 8 9; do a=$a$a$a$a$a$a$a$a; done");
    let said = said(&output);
    assert!(
        said.contains("Memory limit exceeded: Requested: 32MB"),
        "{said}"
    );
}

/// A restarted agent recovers the container. Killing the process that waits for the container
/// removes it. Stopping the app signals the container.
fn an_app_lives_and_dies_with_its_container(nodes: &mut Nodes, daemon: &Daemon) {
    let parameter = json!({ "key": "env", "value": "FROM=docker" });
    let healthy = "test -n \"$FROM\" && test ! -e /etc/passwd";
    let app = json!({
        "id": "/held",
        "cmd": "trap 'echo bye; exit 0' TERM; echo from $FROM; sleep 1000 & wait",
        "cpus": 0.1,
        "mem": 64,
        "portDefinitions": [],
        "taskKillGracePeriodSeconds": 30,
        "container": { "type": "DOCKER", "docker": { "image": IMAGE, "parameters": [parameter] } },
        "healthChecks": [{
            "protocol": "COMMAND", "command": { "value": healthy },
            "delaySeconds": 0, "intervalSeconds": 0.2, "gracePeriodSeconds": 60,
        }],
    });
    let file = nodes.path("held.json");
    fs::write(&file, app.to_string()).expect("a file can be written");
    let file = file.display().to_string();
    nodes.run("m1", &["apply", "--wait", "--timeout", "60", &file]);
    let first = daemon.containers();
    assert_eq!(first.len(), 1, "{first:?}");
    let task = task_of(nodes);

    nodes.stop("a1", Signal::KILL);
    nodes.again("a1");
    until("a command gets to the container", SOON, || {
        let line = ["exec", &task, "--", "/bin/sh", "-c", "echo $FROM"];
        let output = nodes.output("m1", &line);
        check(output.stdout == b"docker\n", || said(&output))
    });
    assert_eq!(daemon.containers(), first);

    let all = process::in_folder(&nodes.data("a1")).into_iter();
    let mut clients = all.filter(|(_, line)| line.contains(" start --attach "));
    let (client, _) = clients.next().expect("somebody waits for the container");
    client.signal(Signal::KILL);
    daemon.until("another container is in its place", |names| {
        names.len() == 1 && names != first
    });
    let task = until("another task runs", SOON, || {
        let now = task_of(nodes);
        check(now != task, || format!("{now} is there"))?;
        let output = nodes.output("m1", &["logs", &now]);
        check(output.stdout == b"from docker\n", || said(&output))?;
        Ok(now)
    });

    nodes.run("m1", &["stop", "--wait", "/held"]);
    daemon.until("no container is left", <[String]>::is_empty);
    assert_eq!(nodes.run("m1", &["logs", &task]), "from docker\nbye\n");
}

/// Every process that watches the container is killed, and its agent does not return.
fn what_an_agent_leaves_behind_ends_with_the_next_one(
    nodes: &mut Nodes,
    daemon: &Daemon,
    flags: &[&str],
) {
    let line = "trap '' TERM; while :; do sleep 1000; done";
    let run = ["run", "--detach", "--image", IMAGE, "--", "/bin/sh", "-c"];
    nodes.run("m1", &[&run[..], &[line]].concat());
    until("the container runs", SOON, || {
        let running = daemon.ask(&["ps", "--quiet"])?;
        check(!running.is_empty(), || "none does".to_string())
    });
    nodes.stop("a1", Signal::KILL);
    let left = process::in_folder(&nodes.data("a1")).into_iter();
    left.for_each(|(process, _)| kill(process));
    assert_eq!(daemon.containers().len(), 1);
    nodes.start("a2", &[AGENT, flags].concat());
    daemon.until("the next agent has ended it", <[String]>::is_empty);
}

/// The newest task of the app, or an empty string if there is none.
fn task_of(nodes: &Nodes) -> String {
    let tasks = http::json(&nodes.http("m1"), "/v2/apps/held/tasks");
    let tasks = tasks.expect("Marathon's API answers");
    tasks["tasks"][0]["id"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}
