//! `shoal chaos inject` and `halt`: each fault has its effect, and ends whatever else fails.

use std::fs;
use std::path::Path;
use std::process::{Output, Stdio};
use std::thread;

use rustix::process::Signal;

use crate::cluster::said;
use crate::islands::{self, Islands};
use crate::nodes::{Nodes, SOON};
use crate::process::{self, ProcessId};
use crate::wait::{check, until};
use crate::{http, machine};

/// Each instance writes its pid into its sandbox.
const SERVICE: &str = r#"
[service.web]
command = "echo $$ > pid; exec sleep 1000"
instances = 3
cpus = 0.1
memory = "32MiB"
constraints = ["unique hostname"]
"#;

/// Agents `a1` and `a2` are in one rack and accept faults. `a3` accepts none.
fn cluster(masters: u8) -> Nodes {
    let mut nodes = Nodes::cluster(masters, 0, &[]);
    for (name, flags) in [("a1", "rack:r1"), ("a2", "rack:r1"), ("a3", "rack:r2")] {
        let (attributes, chaos) = (
            format!("--attributes={flags}"),
            format!("--chaos={}", name != "a3"),
        );
        nodes.start(name, &["--roles=agent", &attributes, &chaos]);
    }
    nodes.until_usable("m1", 3);
    fs::write(nodes.path("web.toml"), SERVICE).unwrap();
    nodes.run(
        "m1",
        &[
            "apply",
            "--wait",
            &nodes.path("web.toml").display().to_string(),
        ],
    );
    nodes
}

fn chaos(nodes: &Nodes, line: &str) -> Output {
    nodes.output(
        "m1",
        &Vec::from_iter(["chaos"].into_iter().chain(line.split(' '))),
    )
}

#[track_caller]
fn expect(output: &Output, code: i32, part: &str) {
    let text = said(output);
    assert!(
        output.status.code() == Some(code) && text.contains(part),
        "{text}"
    );
}

/// Retries, because a loaded machine can make a node look down for a moment.
fn inject(nodes: &Nodes, line: &str) {
    until(line, SOON, || {
        let output = chaos(nodes, &format!("inject {line}"));
        check(output.status.success(), || said(&output))
    });
}

/// The process of an agent's data directory whose command line has this part.
fn find(nodes: &Nodes, agent: &str, part: &str) -> ProcessId {
    until(&format!("{agent} has a process `{part}`"), SOON, || {
        let all = process::in_folder(&nodes.data(agent));
        let found = all.iter().find(|(_, line)| line.contains(part));
        found.map(|(pid, _)| *pid).ok_or_else(|| format!("{all:?}"))
    })
}

fn until_stopped(process: ProcessId, is_wanted: bool) {
    until(&format!("stopped is {is_wanted}"), SOON, || {
        assert!(process.lives(), "{process:?} has exited");
        check(process.is_stopped().is_ok() == is_wanted, String::new)
    });
}

fn until_no_fault(nodes: &Nodes) {
    until("no fault is active", SOON, || {
        let list = http::json(&nodes.http("m1"), "/shoal/v1/chaos/faults")?;
        check(list["faults"][0].is_null(), || list.to_string())
    });
}

fn check_refusals(nodes: &Nodes) {
    for (line, code, part) in [
        ("inject pause tasks --node a3", 1, "set `chaos = true`"),
        ("inject kill agents --node a1", 1, "set `supervised = true`"),
        ("inject pause leader", 1, "1 of 1 voting masters"),
        (
            "inject outage agents --attribute rack:r1 --group-by rack",
            1,
            "2 of 3 agents",
        ),
        (
            "inject pause tasks --service wob",
            4,
            "no service is named 'wob'",
        ),
        (
            "inject disk tasks --node a1 --size 1000TiB",
            1,
            "must stay free",
        ),
        (
            "inject outage agents --attribute rack:r1 --group-by rack --override-limit --dry-run",
            0,
            "  a2\n    web.",
        ),
    ] {
        until(line, SOON, || {
            let output = chaos(nodes, line);
            check(
                output.status.code() == Some(code) && said(&output).contains(part),
                || said(&output),
            )
        });
    }
    until_no_fault(nodes);
}

#[test]
fn faults_stay_within_their_limits_and_end_without_their_node_or_guard() {
    let mut nodes = cluster(1);
    let task = find(&nodes, "a1", "sleep 1000");
    check_refusals(&nodes);

    let injected = thread::scope(|scope| {
        let nodes = &nodes;
        let each = ["a1", "a2"].map(|agent| {
            scope.spawn(move || {
                chaos(
                    nodes,
                    &format!("inject pause tasks --duration 1h --node {agent}"),
                )
            })
        });
        each.map(|it| it.join().unwrap())
            .iter()
            .filter(|output| output.status.success())
            .count()
    });
    assert!(injected <= 1, "concurrent faults share the limit");
    chaos(&nodes, "halt");
    until_no_fault(&nodes);

    inject(&nodes, "disk tasks --node a1 --size 2MiB --duration 1h");
    let fillers = || {
        let entries = fs::read_dir(format!("/proc/{}/cwd", task.0))
            .unwrap()
            .flatten();
        let fillers =
            entries.filter(|it| it.file_name().to_string_lossy().starts_with(".shoal-chaos"));
        Vec::from_iter(fillers.map(|it| it.metadata().unwrap().len()))
    };
    assert_eq!(fillers(), [2 << 20]);
    chaos(&nodes, "halt");
    until_no_fault(&nodes);
    assert_eq!(fillers(), [0_u64; 0]);

    inject(&nodes, "pause tasks --node a1 --duration 1h");
    until_stopped(task, true);
    find(&nodes, "a1", "chaos-guard").signal(Signal::KILL);
    until_stopped(task, false);
    chaos(&nodes, "halt");
    until_no_fault(&nodes);

    inject(&nodes, "pause tasks --node a1 --duration 5s");
    nodes.stop("a1", Signal::KILL);
    until_stopped(task, false);
    until_no_fault(&nodes);
    nodes.again("a1");
    nodes.until_usable("m1", 3);
    nodes.end();
}

#[test]
fn stress_runs_in_the_cgroups_of_its_target_or_is_refused() {
    let nodes = cluster(1);
    let cgroups =
        |process: ProcessId| fs::read_to_string(format!("/proc/{}/cgroup", process.0)).unwrap();
    let task = cgroups(find(&nodes, "a1", "sleep 1000"));
    if !task.contains("/shoal/") {
        expect(&chaos(&nodes, "inject cpu tasks --node a1"), 1, "cgroup");
        nodes.end();
        return shoal_testkit::skip("needs cgroups for tasks");
    }
    inject(&nodes, "memory tasks --node a1 --size 8MiB --duration 1h");
    let guard = find(&nodes, "a1", "chaos-guard");
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", guard.0)).unwrap();
    let worker = ProcessId(children.trim().parse().unwrap());
    assert_eq!(cgroups(worker), task);
    guard.signal(Signal::KILL);
    until("the worker exits with its guard", SOON, || {
        check(!worker.lives(), String::new)
    });
    nodes.end();
}

#[test]
fn a_halt_needs_no_leader_and_names_the_nodes_that_it_did_not_reach() {
    let mut nodes = cluster(3);
    let agent = find(&nodes, "a1", "--roles=agent");
    inject(&nodes, "pause agents --node a1 --duration 1h");
    until_stopped(agent, true);
    let guard = find(&nodes, "a1", "chaos-guard");
    guard.signal(Signal::STOP);
    expect(&chaos(&nodes, "halt"), 1, "no confirmation from a1");
    guard.signal(Signal::KILL);
    until_stopped(agent, false);
    until("the agent confirms the halt", SOON, || {
        check(chaos(&nodes, "halt").status.success(), String::new)
    });

    inject(&nodes, "pause agents --node a1 --duration 1h");
    until_stopped(agent, true);
    expect(
        &chaos(
            &nodes,
            &format!("halt --data {}", nodes.data("a1").display()),
        ),
        0,
        "halted pause-",
    );
    until_stopped(agent, false);

    inject(&nodes, "pause agents --node a1 --duration 1h");
    until_stopped(agent, true);
    nodes.stop("m2", Signal::KILL);
    nodes.stop("m3", Signal::KILL);
    expect(&chaos(&nodes, "inject pause tasks"), 3, "no leader");
    chaos(&nodes, "halt");
    until_stopped(agent, false);
    until_no_fault(&nodes);
    nodes.end_without_quorum();
}

/// Whether a UDP datagram to a port that Shoal does not use arrives.
fn delivers(islands: &Islands, from: usize, to: usize) -> bool {
    const RECEIVE: &str = "import socket; s = socket.socket(2, 2); s.bind(('', 9)); s.settimeout(2); print(flush=True); s.recv(1)";
    let python = |host, code: &str| {
        let mut command = islands.command(host, Path::new("python3"));
        command
            .args(["-c", code])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    };
    let mut receiver = python(to, RECEIVE);
    std::io::Read::read_exact(receiver.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    let send = format!(
        "import socket; socket.socket(2, 2).sendto(b'x', ('{}', 9))",
        islands::address(to)
    );
    python(from, &send).wait().unwrap();
    receiver.wait().unwrap().success()
}

#[test]
fn a_partition_drops_all_traffic_in_its_direction_until_it_is_halted() {
    if let Err(why) = islands::possible() {
        return shoal_testkit::skip(&why);
    } else if !machine::has("nft") || !machine::has("python3") {
        return shoal_testkit::skip_missing_tool("needs nft and python3");
    }
    let mut nodes = Nodes::in_namespaces(Islands::new(3), 5050);
    nodes.start("m1", &["--chaos", "--roles=master", "--bootstrap-expect=1"]);
    for name in ["n1", "n2"] {
        nodes.start(name, &["--chaos", "--roles=agent"]);
    }
    let succeeds = |line| {
        let output = chaos(&nodes, line);
        check(output.status.success(), || said(&output))
    };
    let until_delivers = |from, to, is_wanted| {
        until(
            &format!("delivery from {from} to {to} is {is_wanted}"),
            SOON,
            || {
                check(
                    delivers(nodes.islands(), from, to) == is_wanted,
                    String::new,
                )
            },
        );
    };
    until("it is injected", SOON, || {
        succeeds("inject partition agents --node n1 --peers n2 --direction in --duration 1h")
    });
    until_delivers(2, 1, false);
    until_delivers(1, 2, true);
    until_delivers(0, 1, true);
    until("it is halted", SOON, || succeeds("halt"));
    until("it is injected", SOON, || {
        succeeds("inject partition agents --node n1 --duration 1h")
    });
    until_delivers(1, 0, false);
    until("the halt crosses the partition", SOON, || succeeds("halt"));
    until_delivers(1, 0, true);
    until_delivers(2, 1, true);
    nodes.end();
}
