//! Services: updates and autoscaling survive a leader change, and Marathon's clients work
//! unchanged.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Cluster, ELECTION, said};
use crate::http;
use crate::images;
use crate::machine;
use crate::networks;
use crate::wait::{check, seconds, until};

const INSTANCES: u64 = 12;

/// The client from PyPI fails on any unknown key, event or status.
#[test]
fn the_python_client_of_marathon_works_unchanged() {
    let python = match machine::pymesos() {
        Ok(python) => python,
        Err(why) => return shoal_testkit::skip_missing_tool(&why),
    };
    let cluster = Cluster::start(3, 2);
    let masters = cluster.having("master");
    let urls: Vec<String> = masters
        .iter()
        .map(|master| format!("http://{}", master.http))
        .collect();
    let output = Command::new(&python)
        .arg(machine::beside("marathon_client.py"))
        .arg(urls.join(","))
        .stdin(Stdio::null())
        .output()
        .expect("python can be run");
    assert!(output.status.success(), "{}", said(&output));
    a_framework_outlives_its_scheduler(&cluster, &python);
    cluster.end();
}

/// A framework's scheduler runs as a service. Its replacement resubscribes as the same framework,
/// whose tasks have kept running.
fn a_framework_outlives_its_scheduler(cluster: &Cluster, python: &Path) {
    let script = machine::beside("../../docs/steady_framework.py");
    let (python, script) = (python.display(), script.display());
    let masters = cluster.addresses_from("");
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 16 } });
    let app = json!({
        "id": "/steady", "cmd": format!("exec {python} {script} {masters} data/id"), "cpus": 0.1, "mem": 64,
        "container": { "type": "MESOS", "volumes": [volume] },
    });
    let file = cluster.scratch("steady.json");
    fs::write(&file, app.to_string()).expect("a file can be written");
    cluster.run(&["apply", "--wait", &file.display().to_string()]);
    let tasks = || {
        let tasks = answer(cluster, "/shoal/v1/tasks?framework=steady&state=running")?;
        let tasks = tasks["tasks"].as_array().cloned().unwrap_or_default();
        check(tasks.len() == 3, || format!("{tasks:?}"))?;
        let launched = tasks.iter().map(|task| task["launch"].to_string());
        Ok(launched.collect::<BTreeSet<String>>())
    };
    let scheduler = || {
        let tasks = answer(cluster, "/v2/apps/steady/tasks")?;
        let id = tasks["tasks"][0]["id"].as_str().map(str::to_owned);
        id.ok_or_else(|| "there is no scheduler".to_owned())
    };
    let before = until("its tasks run", seconds(60), tasks);
    let first = scheduler().expect("it is deployed");
    let told = cluster.run(&["logs", &first]);
    let first_line = told.lines().next().unwrap_or_default();
    let id = first_line.strip_prefix("registered as ");
    let id = id.unwrap_or_else(|| panic!("it said {told}"));
    cluster.run(&["kill", &first]);
    until("the next one is the same framework", seconds(60), || {
        let next = scheduler()?;
        check(next != first, || format!("{next} still runs"))?;
        let output = cluster.shoal(&["logs", &next]).output();
        let output = output.map_err(|why| why.to_string())?;
        let told = String::from_utf8_lossy(&output.stdout);
        let is_back = told.lines().next() == Some(format!("back as {id}").as_str());
        check(is_back, || said(&output))
    });
    assert_eq!(tasks(), Ok(before), "no task was started anew");
    cluster.run(&["stop", "--wait", "/steady"]);
}

/// The leader is killed during a rolling update. The update continues, and enough instances stay
/// healthy throughout.
#[test]
fn an_upgrade_outlives_its_leader() {
    let cluster = Cluster::start(3, 2);
    let apply = |version: &str, wait: bool| {
        let file = cluster.scratch("web.json");
        let app = json!({
            "id": "/web",
            "cmd": format!("echo {version}; exec sleep 1000"),
            "instances": INSTANCES,
            "cpus": 0.1,
            "mem": 16,
            "upgradeStrategy": { "minimumHealthCapacity": 1, "maximumOverCapacity": 0.1 },
        });
        fs::write(&file, app.to_string()).expect("a file can be written");
        let mut command = cluster.shoal(&["apply"]);
        if wait {
            command.arg("--wait");
        }
        let output = command.arg(&file).output().expect("shoal can be run");
        assert!(output.status.success(), "{}", said(&output));
    };
    apply("one", true);
    let before = app(&cluster).expect("the app is there");
    apply("two", false);
    cluster.leader().pid.signal(Signal::KILL);
    until("all instances are new", ELECTION + seconds(60), || {
        let app = app(&cluster)?;
        let running = app["tasksRunning"].as_u64().unwrap_or_default();
        assert!(running >= INSTANCES, "only {running} run: {app}");
        let tasks = app["tasks"].as_array().cloned().unwrap_or_default();
        let is_old = |task: &Value| task["version"] == before["version"];
        let old = tasks.iter().filter(|task| is_old(task)).count();
        let deploys = app["deployments"] != json!([]);
        check(
            old == 0 && tasks.len() as u64 == INSTANCES && !deploys,
            || format!("{old} of {} are old", tasks.len()),
        )
    });
    a_pod_lives_and_dies_as_one(&cluster);
    a_pod_comes_back_to_its_volume(&cluster);
    an_instance_comes_back_to_its_volume(&cluster);
    images::a_run_has_the_files_of_its_image(&cluster);
    let made = networks::an_app_listens_where_others_do_too(&cluster);
    cluster.end();
    let left: Vec<_> = made.iter().filter(|path| path.exists()).collect();
    assert!(left.is_empty(), "these are left: {left:?}");
}

/// A pod's containers share a directory and know each other's ports. Killing one stops the
/// instance.
fn a_pod_lives_and_dies_as_one(cluster: &Cluster) {
    let container = |name: &str, line: &str| {
        json!({
            "name": name,
            "exec": { "command": { "shell": line } },
            "resources": { "cpus": 0.05, "mem": 16 },
            "volumeMounts": [{ "name": "common", "mountPath": "common" }],
        })
    };
    let read = "until test -s common/port; do sleep 0.1; done; cat common/port; exec sleep 1000";
    let reader = container("reader", read);
    let write = "echo port $ENDPOINT_HTTP > common/port; exec sleep 1000";
    let mut writer = container("writer", write);
    writer["endpoints"] = json!([{ "name": "http" }]);
    let pod = json!({
        "id": "/pod",
        "volumes": [{ "name": "common" }],
        "containers": [reader, writer],
    });
    let file = cluster.scratch("pod.json");
    fs::write(&file, pod.to_string()).expect("a file can be written");
    cluster.run(&["apply", "--wait", &file.display().to_string()]);
    let first = instance(cluster, "pod").expect("the pod is deployed");
    let port = &first["containers"][1]["endpoints"][0]["allocatedHostPort"];
    until("the reader knows the port", seconds(30), || {
        let said = cluster.run(&["logs", &task_of(&first, 0)]);
        check(said == format!("port {port}\n"), || said)
    });
    cluster.run(&["kill", &task_of(&first, 1)]);
    until("another instance is there", seconds(60), || {
        let now = instance(cluster, "pod")?;
        check(now["id"] != first["id"], || format!("it is {now}"))
    });
    cluster.run(&["stop", "--wait", "/pod"]);
}

/// The only instance of a pod, once it is healthy.
fn instance(cluster: &Cluster, pod: &str) -> Result<Value, String> {
    let status = answer(cluster, &format!("/v2/pods/{pod}::status"))?;
    let instances = status["instances"].as_array();
    let Some([one]) = instances.map(Vec::as_slice) else {
        return Err(format!("there is not one instance: {status}"));
    };
    check(one["status"] == "STABLE", || one.to_string())?;
    Ok(one.clone())
}

/// The task of one of its containers.
fn task_of(instance: &Value, container: usize) -> String {
    let id = instance["containers"][container]["containerId"].as_str();
    id.expect("a container has a task").to_owned()
}

/// All containers of a replacement instance see the data on the pod's volume.
fn a_pod_comes_back_to_its_volume(cluster: &Cluster) {
    let container = |name: &str, line: &str, at: &str| {
        json!({
            "name": name,
            "exec": { "command": { "shell": line } },
            "resources": { "cpus": 0.05, "mem": 16 },
            "volumeMounts": [{ "name": "data", "mountPath": at }],
        })
    };
    let write = "echo here >> out/file; exec sleep 1000";
    let read = "until test -s in/file; do sleep 0.1; done; head -n 1 in/file; exec sleep 1000";
    let pod = json!({
        "id": "/kept",
        "volumes": [{ "name": "data", "persistent": { "size": 16 } }],
        "containers": [container("writer", write, "out"), container("reader", read, "in")],
    });
    let file = cluster.scratch("kept.json");
    fs::write(&file, pod.to_string()).expect("a file can be written");
    cluster.run(&["apply", "--wait", &file.display().to_string()]);
    let first = instance(cluster, "kept").expect("the pod is deployed");
    let volume = &first["localVolumes"][0]["persistenceId"];
    assert!(volume.is_string(), "it has no volume: {first}");
    until("both find one volume", seconds(30), || {
        let said = cluster.run(&["logs", &task_of(&first, 1)]);
        check(said == "here\n", || said)
    });
    cluster.run(&["kill", &task_of(&first, 0)]);
    until("the next one has it, too", seconds(60), || {
        let next = instance(cluster, "kept")?;
        check(next["id"] != first["id"], || format!("it is {next}"))?;
        check(next["localVolumes"][0]["persistenceId"] == *volume, || {
            format!("it has another one: {next}")
        })
    });
    cluster.run(&["stop", "-v", "--wait", "/kept"]);
}

/// A volume keeps its data across instances, until the service is removed.
fn an_instance_comes_back_to_its_volume(cluster: &Cluster) {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 16 } });
    let db = json!({
        "id": "/db", "cmd": "echo here >> data/file; cat data/file; exec sleep 1000",
        "cpus": 0.1, "mem": 16, "container": { "type": "MESOS", "volumes": [volume] },
    });
    let file = cluster.scratch("db.json");
    fs::write(&file, db.to_string()).expect("a file can be written");
    cluster.run(&["apply", "--wait", &file.display().to_string()]);
    let task = || {
        let tasks = answer(cluster, "/v2/apps/db/tasks")?;
        let running = Some(&tasks["tasks"][0]).filter(|task| task["state"] == "TASK_RUNNING");
        let id = running.and_then(|task| task["id"].as_str());
        id.map(str::to_owned)
            .ok_or_else(|| format!("no task runs: {tasks}"))
    };
    let wrote = |task: &str, lines: &str| {
        let said = cluster.run(&["logs", task]);
        check(said == lines, || said)
    };
    let volume = || {
        let tasks = answer(cluster, "/v2/apps/db/tasks").expect("a master answers");
        tasks["tasks"][0]["localVolumes"][0]["persistenceId"].clone()
    };
    let first = task().expect("the service is deployed");
    let kept = volume();
    assert!(kept.is_string(), "its task has no volume");
    until("the first one wrote to it", seconds(30), || {
        wrote(&first, "here\n")
    });
    cluster.run(&["kill", &first]);
    until("the next one finds what was left", seconds(60), || {
        let next = task()?;
        check(next != first, || format!("it is still {next}"))?;
        wrote(&next, "here\nhere\n")
    });
    assert_eq!(volume(), kept);
    cluster.run(&["stop", "-v", "--wait", "/db"]);
    until("nothing is left of it", seconds(60), || {
        let volumes = cluster.run(&["volumes", "list", "-o", "json"]);
        let volumes: Value = serde_json::from_str(&volumes).expect("it is JSON");
        check(volumes == json!({ "volumes": [] }), || volumes.to_string())
    });
}

/// A mock Prometheus that answers every query with this number.
fn prometheus(number: &Arc<AtomicU64>) -> String {
    crate::namespace::enter();
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = listener.local_addr().expect("it has an address");
    let number = Arc::clone(number);
    let answer = move |mut stream: TcpStream| -> std::io::Result<()> {
        let (mut asked, mut piece) = (Vec::new(), [0; 1024]);
        while !asked.ends_with(b"query=load") {
            match stream.read(&mut piece)? {
                0 => return Ok(()),
                length => asked.extend_from_slice(&piece[..length]),
            }
        }
        let value = json!([1.0, number.load(Ordering::Relaxed).to_string()]);
        let data = json!({ "resultType": "scalar", "result": value });
        let body = json!({ "status": "success", "data": data }).to_string();
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}"
        )
    };
    // It ends with the process of the test.
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The client may have been killed meanwhile.
            let _gone = answer(stream);
        }
    });
    format!("http://{address}")
}

#[test]
fn a_service_that_scales_itself_goes_on_with_the_next_leader() {
    let load = Arc::new(AtomicU64::new(10));
    let server = prometheus(&load);
    let cluster = Cluster::start_by(3, 2, &["--prometheus", &server], &[]);
    let file = cluster.scratch("web.json");
    let web = json!({
        "id": "/web", "cmd": "exec sleep 1000", "cpus": 0.1, "mem": 16,
        "scale": { "max": 4, "query": "load", "perInstance": 10, "windowSeconds": 1 },
    });
    fs::write(&file, web.to_string()).expect("a file can be written");
    cluster.run(&["apply", "--wait", &file.display().to_string()]);
    let becomes = |instances: u64| {
        until(
            "its number follows the load",
            ELECTION + seconds(60),
            || {
                let app = app(&cluster)?;
                let running = (app["instances"].as_u64(), app["tasksRunning"].as_u64());
                check(running == (Some(instances), Some(instances)), || {
                    format!("there are {running:?}, not {instances}")
                })
            },
        );
    };
    becomes(1);
    load.store(30, Ordering::Relaxed);
    becomes(3);
    cluster.leader().pid.signal(Signal::KILL);
    load.store(900, Ordering::Relaxed);
    becomes(4);
    load.store(0, Ordering::Relaxed);
    becomes(1);
    let why = cluster.run(&["why", "/web"]);
    assert!(why.contains("autoscaling from 1 to 4"), "{why}");
    who_goes_first_has_a_place(&cluster);
    cluster.end();
}

/// Each agent has room for one of these instances.
fn who_goes_first_has_a_place(cluster: &Cluster) {
    let apply = |name: &str, level: i64, instances: u64| {
        let file = cluster.scratch(&format!("{name}.json"));
        let app = json!({
            "id": name, "cmd": "exec sleep 1000", "cpus": 3, "mem": 16, "instances": instances,
            "priority": { "level": level },
        });
        fs::write(&file, app.to_string()).expect("a file can be written");
        cluster.run(&["apply", "--wait", &file.display().to_string()]);
    };
    apply("batch", 0, 2);
    apply("urgent", 10, 1);
    let why = cluster.run(&["why", "/batch"]);
    let told = "1 instance was preempted by /urgent";
    assert!(
        why.contains("1 of 2 instances are healthy") && why.contains(told),
        "{why}"
    );
}

/// The app, from any master that responds.
fn app(cluster: &Cluster) -> Result<Value, String> {
    let answer = answer(cluster, "/v2/apps/web")?;
    let app = answer.get("app").cloned();
    app.ok_or_else(|| format!("there is no app: {answer}"))
}

/// The response of the first master that can serve this path.
fn answer(cluster: &Cluster, path: &str) -> Result<Value, String> {
    let masters = cluster.having("master").into_iter();
    let mut answers = masters.filter_map(|master| http::json(&master.http, path).ok());
    answers.next().ok_or_else(|| "no master answers".to_owned())
}
