//! ACLs limit what callers may do and see, on every route and as frameworks.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use shoal_auth::acls::List;
use shoal_serve_core::route::{Door, paths, route};

use super::process::{Node, PATIENCE, Place, run};

pub const CREDENTIALS: &str = r#"{"credentials": [{"principal": "ops", "secret": "hush"},
    {"principal": "nobody", "secret": "hush"}]}"#;
/// `ops:hush`.
pub const OPS: &str = "Authorization: Basic b3BzOmh1c2g=\r\n";
/// `nobody:hush`.
const NOBODY: &str = "Authorization: Basic bm9ib2R5Omh1c2g=\r\n";

/// Starts a one-node cluster with these files, each under the configuration key that names it.
pub fn started(files: &[(&str, &str)]) -> (Place, Node) {
    let place = Place::new("ruled", "");
    let mut text = place.standard("ruled")
        + "roles = [\"master\", \"agent\"]\nbootstrap_expect = 1\nresources = \"cpus:4;mem:512\"\n";
    for (key, content) in files {
        let file = place.file().with_file_name(key);
        std::fs::write(&file, content).expect("a file");
        text += &format!("{key} = \"{}\"\n", file.display());
    }
    place.write(&text);
    let mut node = place.start().started();
    node.until(&["the session with a master is open"]);
    (place, node)
}

/// The status and the rest of the response.
pub fn answer(address: &str, request: &str, headers: &str, body: &str) -> (u16, String) {
    let request = format!(
        "{request} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(address).expect("the node listens");
    stream.write_all(request.as_bytes()).expect("it reads");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("it answers");
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let status = answer.split(' ').nth(1).and_then(|code| code.parse().ok());
    (
        status.unwrap_or_else(|| panic!("{request}: {answer}")),
        answer,
    )
}

/// ACLs that deny everything to the principal `nobody`, and allow everything to the others.
fn all_but_nobody() -> Value {
    let rule = |list: &List| json!([{ "principals": { "values": ["nobody"] }, list.objects(): { "type": "NONE" } }]);
    let rules = List::ALL
        .iter()
        .map(|list| (list.name().to_owned(), rule(list)));
    Value::Object(rules.collect())
}

#[test]
fn whoever_may_do_nothing_is_refused_or_shown_nothing_by_every_route() {
    let acls = all_but_nobody().to_string();
    let (place, mut node) = started(&[("credentials", CREDENTIALS), ("acls", &acls)]);
    let (http, agent) = (place.http(), format!("{}:5051", place.ip));
    reserve(&http);
    let new =
        json!({ "name": "hushed", "command": ["sleep", "1000"], "resources": "cpus:1;mem:32" });
    let (status, text) = answer(&http, "POST /shoal/v1/runs", OPS, &new.to_string());
    assert_eq!(status, 201, "{text}");
    let app = json!({ "id": "/hushed", "cmd": "sleep 1000", "cpus": 0.1, "mem": 16 });
    let (status, told) = answer(&http, "POST /v2/apps", OPS, &app.to_string());
    assert_eq!(status, 201, "{told}");
    let line = json!({ "command": { "shell": "sleep 1000" } });
    let part = json!({ "name": "a", "exec": line, "resources": { "cpus": 0.1, "mem": 16 } });
    let pod = json!({ "id": "/hushed-pod", "containers": [part] });
    let (status, told) = answer(&http, "POST /v2/pods", OPS, &pod.to_string());
    assert_eq!(status, 201, "{told}");
    let job = json!({ "name": "hushed", "command": "true" });
    let (status, told) = answer(&http, "POST /v1/scheduler/iso8601", OPS, &job.to_string());
    assert_eq!(status, 204, "{told}");
    let id = text.split('"').find(|word| word.starts_with("hushed."));
    let id = id.unwrap_or_else(|| panic!("{text}"));
    let events = "GET /shoal/v1/events?from=oldest&type=task_status";
    Stream::open(&http, events, OPS, "").until(|read| read.find("TASK_RUNNING"));

    let mut shown = 0;
    for (door, path) in paths() {
        let routed = route(door, &path.replace(['{', '}'], "")).expect("it is a route");
        let path = path
            .replace("{task}", id)
            .replace("{name}", id)
            .replace("{run}", "1");
        let path = path.replace(['{', '}'], "");
        let address = match door {
            Door::Node => &http,
            Door::Agent => &agent,
        };
        // These two routes are endless streams by default.
        let query = match path.as_str() {
            "/shoal/v1/events" => "?from=oldest&follow=false",
            "/shoal/v1/members/stream" => "?log=info",
            _ => "",
        };
        for method in routed.route.methods {
            let request = format!("{method} {path}{query}");
            let (status, text) = answer(address, &request, NOBODY, "");
            let calls = ["/api/v1", "/api/v1/scheduler", "/api/v1/executor"];
            let calls = calls.contains(&path.as_str());
            let is_open = OPEN_POSTS.contains(&path.as_str());
            if *method != "GET" && !calls && !is_open {
                assert_eq!(status, 403, "{request}: {text}");
            }
            // An error may quote the requested name.
            let told = if status == 404 {
                text.replace(id, "")
            } else {
                text
            };
            assert!(!told.contains("hushed"), "{request}: {told}");
            if *method == "GET" && query != "?log=info" {
                let (_, text) = answer(address, &request, OPS, "");
                shown += usize::from(text.contains("hushed"));
            }
        }
    }
    assert!(shown > 8, "somebody else sees the run by {shown} routes");
    calls_show_nothing(&http, &agent);
    node.end();
}

/// A plan is sent by POST and changes nothing. The guard of a fault authenticates with the fault's key.
/// Signing in and out needs no permission.
const OPEN_POSTS: [&str; 9] = [
    "/shoal/v1/plan",
    "/shoal/v1/plan-project",
    "/shoal/v1/chaos/guard",
    "/shoal/v1/sso/code/start",
    "/shoal/v1/sso/code/finish",
    "/shoal/v1/sso/device/start",
    "/shoal/v1/sso/device/poll",
    "/shoal/v1/sso/exchange",
    "/shoal/v1/sso/sign-out",
];

/// Reserves resources for a role that only other principals may see.
fn reserve(http: &str) {
    let (_, slaves) = answer(http, "GET /slaves", OPS, "");
    let agent = slaves.split('"').find(|word| word.ends_with("-S0"));
    let call = json!({ "type": "RESERVE_RESOURCES", "reserve_resources": {
        "agent_id": { "value": agent },
        "resources": [{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 1 },
            "reservations": [{ "type": "DYNAMIC", "role": "hushed", "principal": "ops" }] }],
    }});
    let (status, text) = answer(http, "POST /api/v1", OPS, &call.to_string());
    assert_eq!(status, 202, "{text}");
}

/// The same for the calls of Mesos' operator API.
fn calls_show_nothing(master: &str, agent: &str) {
    let named = |headers: &str| {
        let (_, state) = answer(master, "GET /state", headers, "");
        state.contains("\"cluster\":")
    };
    assert!(named(OPS) && !named(NOBODY), "its name is a flag");
    let state = json!({ "type": "GET_STATE" }).to_string();
    for address in [master, agent] {
        let (status, text) = answer(address, "POST /api/v1", OPS, &state);
        assert!(status == 200 && text.contains("hushed"), "{text}");
        for kind in [
            "GET_STATE",
            "GET_TASKS",
            "GET_FRAMEWORKS",
            "GET_AGENTS",
            "GET_EXECUTORS",
            "GET_OPERATIONS",
            "GET_ROLES",
            "GET_CONTAINERS",
            "GET_FLAGS",
        ] {
            let call = json!({ "type": kind }).to_string();
            let (_, text) = answer(address, "POST /api/v1", NOBODY, &call);
            assert!(!text.contains("hushed"), "{kind}: {text}");
        }
    }
    for (kind, field) in [
        ("DRAIN_AGENT", "drain_agent"),
        ("DEACTIVATE_AGENT", "deactivate_agent"),
        ("MARK_AGENT_GONE", "mark_agent_gone"),
    ] {
        let call = json!({ "type": kind, field: { "agent_id": { "value": "x" } } }).to_string();
        let (status, text) = answer(master, "POST /api/v1", NOBODY, &call);
        assert_eq!(status, 403, "{kind}: {text}");
        assert!(text.contains("principal 'nobody' may not"), "{text}");
    }
}

/// A streaming response.
struct Stream {
    stream: TcpStream,
    read: String,
}

impl Stream {
    fn open(address: &str, request: &str, headers: &str, body: &str) -> Stream {
        let mut stream = TcpStream::connect(address).expect("the node listens");
        stream
            .set_read_timeout(Some(PATIENCE))
            .expect("it can wait");
        let head = format!(
            "{request} HTTP/1.1\r\nHost: {address}\r\n{headers}Content-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(head.as_bytes()).expect("it reads");
        Stream {
            stream,
            read: String::new(),
        }
    }

    /// Subscribes a framework.
    fn subscribe(address: &str, info: &Value) -> Stream {
        let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
        let request = "POST /api/v1/scheduler";
        Stream::open(address, request, "", &call.to_string())
    }

    /// Reads until `find` matches the data received so far.
    fn until<T>(&mut self, find: impl Fn(&str) -> Option<T>) -> T {
        loop {
            if let Some(found) = find(&self.read) {
                return found;
            }
            let mut bytes = [0; 4096];
            let length = self.stream.read(&mut bytes).unwrap_or_default();
            assert!(length > 0, "no more than {}", self.read);
            self.read += &String::from_utf8_lossy(&bytes[..length]);
        }
    }

    /// The first event of that type.
    fn event(&mut self, kind: &str) -> Value {
        let mark = format!("\"type\":\"{kind}\"");
        self.until(|read| {
            let mut records = read.lines().filter(|line| line.contains(&mark));
            records.find_map(first_object)
        })
    }

    /// The value of a header.
    fn header(&self, name: &str) -> &str {
        let line = self.read.lines().find_map(|line| line.strip_prefix(name));
        line.expect("the head has it").trim()
    }
}

/// The JSON object at the start of a line, if it is complete. The next record's length may follow
/// it.
fn first_object(line: &str) -> Option<Value> {
    let mut values = serde_json::Deserializer::from_str(line).into_iter();
    values.next()?.ok()
}

#[test]
fn a_framework_gets_its_roles_and_runs_as_its_users() {
    let only = |principals: &str, objects: &str, names: &[&str]| {
        json!([
            { "principals": { "values": [principals] }, objects: { "values": names } },
            { "principals": { "type": "ANY" }, objects: { "type": "NONE" } },
        ])
    };
    let acls = json!({
        "register_frameworks": only("web", "roles", &["web"]),
        "run_tasks": only("web", "users", &["www"]),
        "reserve_resources": only("ops", "roles", &["web"]),
    });
    let (place, mut node) = started(&[("acls", &acls.to_string())]);
    let http = place.http();
    let info = |role: &str| json!({ "user": "www", "name": "f", "principal": "web", "role": role });

    let mut other = Stream::subscribe(&http, &info("db"));
    let refused = other.event("ERROR");
    assert_eq!(
        refused["error"]["message"],
        "Not authorized to register framework  with roles { db }"
    );
    let multi_role = json!([{ "type": "MULTI_ROLE" }]);
    let bare = json!({ "user": "www", "name": "f", "principal": "db", "capabilities": multi_role });
    let refused = Stream::subscribe(&http, &bare).event("ERROR");
    let why = refused["error"]["message"].as_str().unwrap_or_default();
    assert!(why.starts_with("Not authorized to register"), "{why}");

    let mut own = Stream::subscribe(&http, &info("web"));
    let framework = own.event("SUBSCRIBED")["subscribed"]["framework_id"].clone();
    let offer = own.event("OFFERS")["offers"]["offers"][0].clone();
    let cpus = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } }]);
    let task = json!({
        "name": "t", "task_id": { "value": "t" }, "agent_id": offer["agent_id"], "resources": cpus,
        "command": { "value": "true", "user": "root" },
    });
    let mut reserved = cpus.clone();
    reserved[0]["reservations"] = json!([{ "type": "DYNAMIC", "role": "web", "principal": "web" }]);
    let call = json!({ "type": "ACCEPT", "framework_id": framework, "accept": {
        "offer_ids": [offer["id"]],
        "operations": [
            { "type": "RESERVE", "id": { "value": "r" }, "reserve": { "resources": reserved } },
            { "type": "LAUNCH", "launch": { "task_infos": [task] } },
        ],
    }});
    let stream = format!("Mesos-Stream-Id: {}\r\n", own.header("mesos-stream-id:"));
    let (status, text) = answer(&http, "POST /api/v1/scheduler", &stream, &call.to_string());
    assert_eq!(status, 202, "{text}");
    let status = own.event("UPDATE")["update"]["status"].clone();
    assert_eq!(status["state"], "TASK_ERROR");
    assert_eq!(status["reason"], "REASON_TASK_UNAUTHORIZED");
    let id = framework["value"].as_str().expect("it has an id");
    assert_eq!(
        status["message"],
        format!(
            "Principal 'web' no authorized to launch task t of framework {id} under user 'root'"
        )
    );
    let status = own.event("UPDATE_OPERATION_STATUS")["update_operation_status"]["status"].clone();
    assert_eq!(status["state"], "OPERATION_ERROR");
    let why = status["message"].as_str().unwrap_or_default();
    let start = "Principal 'web' no authorized to perform action RESERVE_RESOURCES on object \
                 {\"value\":\"web\",\"resource\":{\"name\":\"cpus\",";
    assert!(why.starts_with(start), "{why}");
    node.end();
}

#[test]
fn an_app_is_changed_only_by_who_may_run_it() {
    let acls = json!({ "run_tasks": [
        { "principals": { "values": ["ops"] }, "users": { "type": "ANY" } },
        { "principals": { "values": ["nobody"] }, "users": { "values": ["www"] } },
        { "principals": { "type": "ANY" }, "users": { "type": "NONE" } },
    ], "register_frameworks": [
        { "principals": { "values": ["nobody"] }, "roles": { "type": "NONE" } },
    ]});
    let (place, mut node) = started(&[("credentials", CREDENTIALS), ("acls", &acls.to_string())]);
    let http = place.http();
    // No agent has room for it, so its deployment stays in progress.
    let app = json!({ "id": "/big", "cmd": "true", "cpus": 1000, "user": "root" });
    let (status, told) = answer(&http, "POST /v2/apps", OPS, &app.to_string());
    assert_eq!(status, 201, "{told}");
    let mut lines = told.lines();
    let deployment = lines.find_map(|line| line.strip_prefix("marathon-deployment-id: "));
    let deployment = deployment.expect("the head has it").trim();
    let own = json!({ "apps": [{ "id": "/big", "cmd": "true", "user": "www" }] }).to_string();
    let requests = [
        ("PUT /v2/groups".to_owned(), own.as_str()),
        ("DELETE /v2/queue/big/delay".to_owned(), ""),
        (format!("POST /shoal/v1/deployments/{deployment}/pause"), ""),
        (format!("DELETE /v2/deployments/{deployment}"), ""),
    ];
    for (request, body) in &requests {
        let (status, told) = answer(&http, request, NOBODY, body);
        assert_eq!(status, 403, "{request}: {told}");
    }
    let foreign = json!({ "id": "/own", "cmd": "true", "user": "www", "role": "shop" });
    let (status, told) = answer(&http, "POST /v2/apps", NOBODY, &foreign.to_string());
    assert!(
        status == 403 && told.contains("register frameworks"),
        "{status}: {told}"
    );
    for (request, body) in &requests[1..] {
        let (status, told) = answer(&http, request, OPS, body);
        assert!((200..300).contains(&status), "{request}: {told}");
    }
    let (status, told) = answer(&http, "DELETE /v2/queue/big/delay", OPS, "");
    assert_eq!(status, 404, "nothing waits any more: {told}");
    node.end();
}

#[test]
fn lists_that_rule_nothing_let_no_node_start() {
    for (text, why) in [
        ("{}", "acls: the ACLs have no rules"),
        ("{\"run_task\": []}", "unknown ACL 'run_task'"),
        ("", "not in the Mesos ACL format"),
    ] {
        let place = Place::new("ruled", "");
        let file = place.file().with_file_name("acls");
        std::fs::write(&file, text).expect("a file");
        let known = format!("acls = \"{}\"\n", file.display());
        place.write(&format!("{}{known}", place.standard("ruled")));
        let (code, _, err) = run(&mut place.shoal(&["node"]));
        assert_eq!(code, Some(2), "{err}");
        assert!(err.contains(why), "{err}");
    }
    let place = Place::new("ruled", "acls = \"{}\"\n");
    let (code, _, err) = run(&mut place.shoal(&["config", "check"]));
    assert!(code != Some(0) && err.contains("have no rules"), "{err}");
}
