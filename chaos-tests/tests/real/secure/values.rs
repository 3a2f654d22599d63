//! A caller that may not read secrets finds no value of a definition in any route, and cannot write the placeholder.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use shoal_serve_core::route::{self, Door};

use super::{FIRST, SecureCluster};
use crate::cluster::{END, said};
use crate::wait::{check, until};

/// Short enough for the name of a command executor.
const MARK: &str = "qzxmark";
/// Its start in Base64, as READ_FILE returns it.
const ENCODED: &str = "cXp4bWFy";
const HIDDEN: &str = "(hidden by shoal)";

const NATIVE: &str = r#"
variables.word = "qzxmark"

[service.web]
command = "X=${var.word}; echo logged; echo $PASSWORD > copy; exec sleep 600"
env.PASSWORD = "qzxmark"
init = ["true qzxmark"]
pre_stop = "true qzxmark"
health = { command = "true qzxmark", interval = "1s" }
templates.conf.content = "qzxmark"
update.watch = "0s"

[service.pod]
command = "X=qzxmark; exec sleep 600"
sidecars.env = { command = "X=qzxmark; exec sleep 600", env.PASSWORD = "qzxmark" }
update.watch = "0s"

[service.till]
command = "X=${site.word}; exec sleep 600"
env.PASSWORD = "qzxmark"
sites = { match = "shop-*", variables."*".word = "qzxmark" }

[job.report]
command = "true qzxmark"
env.PASSWORD = "qzxmark"
parameters.word = "qzxmark"

[lane.quick]
env.PASSWORD = "qzxmark"
"#;

/// One token's requests to the first master.
struct Reader<'a> {
    cluster: &'a SecureCluster,
    token: String,
}

impl<'a> Reader<'a> {
    fn new(cluster: &'a SecureCluster, role: &str) -> Reader<'a> {
        let created = cluster.json(&["token", "create", role, "--role", role]);
        let token = created.unwrap()["token"].as_str().unwrap().to_owned();
        fs::write(cluster.path(role), &token).unwrap();
        Reader { cluster, token }
    }

    fn curl(&self, door: Door, path: &str, seconds: &str) -> Command {
        let port = if door == Door::Node { 5050 } else { 5051 };
        let mut curl = Command::new("curl");
        curl.args(["-sgN", "--noproxy", "*", "-m", seconds, "--cacert"])
            .arg(self.cluster.path("ca.pem"))
            .args(["-H", &format!("Authorization: Bearer {}", self.token)])
            .args(["-H", "Content-Type: application/json"])
            .arg(format!(
                "https://{}:{port}{path}",
                self.cluster.address(FIRST)
            ));
        curl
    }

    /// A body makes the request a POST. The time limit ends a stream.
    fn text(&self, door: Door, path: &str, body: Option<&Value>) -> String {
        let is_stream = path.contains("/events") || path.ends_with("/stream");
        let mut curl = self.curl(door, path, if is_stream { "2" } else { "30" });
        curl.args(body.iter().flat_map(|it| ["-d".to_owned(), it.to_string()]));
        String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned()
    }

    fn json(&self, path: &str) -> Value {
        serde_json::from_str(&self.text(Door::Node, path, None)).unwrap()
    }
}

/// Every GET route, with each of `names` in place of its first name.
fn get_routes(names: &[&str], version: &str) -> Vec<(Door, String)> {
    let mut all = Vec::new();
    for (door, path) in route::paths() {
        if !route::route(door, &path)
            .unwrap()
            .route
            .methods
            .contains(&"GET")
        {
            continue;
        }
        let path = path.replace("{version}", version);
        match path.split_once('{') {
            None => all.push((door, path)),
            Some((before, rest)) => {
                let (_, after) = rest.split_once('}').unwrap();
                all.extend(
                    names
                        .iter()
                        .map(|it| (door, format!("{before}{it}{after}"))),
                );
            }
        }
    }
    all
}

/// The requests whose responses contain the mark.
fn search(reader: &Reader<'_>, task: &str) -> BTreeSet<String> {
    let versions = reader.json("/v2/apps/web/versions");
    let version = versions["versions"][0].as_str().unwrap();
    let names = ["web", "pod", "till", "report", "quick", task];
    let gets = get_routes(&names, version).into_iter();
    let mut requests = Vec::from_iter(gets.map(|(door, path)| (door, path, None)));
    let state: Value = serde_json::from_str(&reader.text(Door::Agent, "/state", None)).unwrap();
    let frameworks = state["frameworks"].as_array().unwrap().iter();
    let mut executors = frameworks.flat_map(|it| it["executors"].as_array().unwrap());
    let sandbox = &executors.find(|it| it["id"] == task).unwrap()["directory"];
    let copy = format!("{}/copy", sandbox.as_str().unwrap());
    let read = json!({ "type": "READ_FILE", "read_file": { "path": copy, "offset": 0 } });
    let plan = json!({ "apply": { "force": true, "service": { "web": { "command": "true" } } } });
    requests.extend([
        (
            Door::Node,
            format!("/shoal/v1/tasks/{task}/file?path=copy"),
            None,
        ),
        (Door::Node, "/shoal/v1/events?from=oldest".to_owned(), None),
        (Door::Node, "/shoal/v1/plan".to_owned(), Some(plan)),
        (
            Door::Agent,
            format!("/files/read?offset=0&path={copy}"),
            None,
        ),
        (Door::Agent, format!("/files/download?path={copy}"), None),
    ]);
    for door in [Door::Node, Door::Agent] {
        let state = json!({ "type": "GET_STATE" });
        requests.push((door, "/api/v1".to_owned(), Some(state)));
    }
    requests.push((Door::Agent, "/api/v1/".to_owned(), Some(read)));
    requests.retain(|(door, path, body)| {
        let text = reader.text(*door, path, body.as_ref());
        text.contains(MARK) || text.contains(ENCODED)
    });
    let name = |(door, path, _)| format!("{door:?} {path}");
    requests.into_iter().map(name).collect()
}

/// Marathon's stream repeats the definition of a service that changes.
fn marathon_events(viewer: &Reader<'_>, change: impl FnOnce()) -> String {
    let path = viewer.cluster.path("events");
    let mut curl = viewer.curl(Door::Node, "/v2/events", "120");
    curl.args(["-H", "Accept: text/event-stream"]);
    curl.stdout(fs::File::create(&path).unwrap());
    let mut curl = curl.stderr(Stdio::null()).spawn().unwrap();
    let until_sent = |word: &str| {
        until(word, END, || {
            let text = fs::read_to_string(&path).unwrap();
            check(text.contains(word), || text.clone()).map(|()| text)
        })
    };
    until_sent("event_stream_attached");
    change();
    let text = until_sent("PASSWORD");
    curl.kill().unwrap();
    curl.wait().unwrap();
    text
}

#[test]
fn a_viewer_finds_no_value_and_an_export_overwrites_none() {
    if !shoal_testkit::require_tool("curl") {
        return;
    }
    let cluster = SecureCluster::start(1, 0);
    fs::write(
        cluster.path("ca.pem"),
        cluster.run(&["context", "show", "--ca"]),
    )
    .unwrap();
    let [viewer, deployer] = ["viewer", "deployer"].map(|role| Reader::new(&cluster, role));
    let [file, token] = ["shop.toml", "viewer"].map(|it| cluster.path(it).display().to_string());
    fs::write(&file, NATIVE).unwrap();
    let events = marathon_events(&viewer, || drop(cluster.run(&["apply", &file])));
    assert!(!events.contains(MARK), "{events}");
    let task = until("the task has written its file", END, || {
        let tasks = viewer.json("/v2/apps/web/tasks");
        let task = tasks["tasks"][0]["id"].as_str().unwrap_or("none");
        let path = format!("/shoal/v1/tasks/{task}/file?path=copy");
        let text = deployer.text(Door::Node, &path, None);
        check(text.contains(MARK), || text).map(|()| task.to_owned())
    });

    let readable = search(&deployer, &task);
    let places = "specs toml definitions site-rollouts plan /v2/apps /v2/pods /scheduler/jobs /state /files/read /api/v1/";
    for place in places.split(' ') {
        assert!(
            readable.iter().any(|it| it.contains(place)),
            "{place}: {readable:#?}"
        );
    }
    assert_eq!(search(&viewer, &task), BTreeSet::new());
    let log = format!("/shoal/v1/tasks/{task}/file?path=stdout");
    assert_eq!(viewer.text(Door::Node, &log, None), "logged\n");
    for (path, name) in [
        ("/v2/apps?cmd=", "web"),
        ("/v1/scheduler/jobs/search?command=", "report"),
    ] {
        let finds = |it: &Reader<'_>| {
            it.text(Door::Node, &format!("{path}{MARK}"), None)
                .contains(name)
        };
        assert_eq!([&viewer, &deployer].map(finds), [false, true], "{path}");
    }

    for name in ["web", "till", "report", "quick"] {
        let export = cluster.run(&["get", name, "--token-file", &token]);
        assert!(
            export.contains("PASSWORD") && !export.contains(MARK),
            "{export}"
        );
        fs::write(&file, export).unwrap();
        let refused = cluster.output(&["apply", &file]);
        let text = said(&refused);
        assert!(
            !refused.status.success() && text.contains(HIDDEN),
            "{name}: {text}"
        );
        assert!(cluster.run(&["get", name]).contains(MARK), "{name}");
    }
    cluster.end();
}
