//! The protocol of the v0 drivers, spoken by hand. `chaos-tests/libprocess` runs the real drivers.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::mpsc;
use std::thread;

use md5::{Digest as _, Md5};
use rustix::process::Signal;
use serde_json::{Value, json};
use shoal_fixture::secure::{FIRST, SecureCluster};

use crate::cluster::Cluster;
use crate::wait::{check, seconds, until};
use crate::wire::Table;
use crate::{http, tls_switch};

/// A driver: a port on which it receives, and the messages that have arrived there.
struct Driver {
    pid: String,
    inbox: mpsc::Receiver<(String, Vec<u8>)>,
}

impl Driver {
    fn listen(name: &str) -> Driver {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address: SocketAddr = listener.local_addr().expect("it is bound");
        let (sender, inbox) = mpsc::channel();
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (mut stream, sender) = (BufReader::new(stream), sender.clone());
                thread::spawn(
                    move || while read(&mut stream).is_some_and(|it| sender.send(it).is_ok()) {},
                );
            }
        });
        Driver {
            pid: format!("{name}@{address}"),
            inbox,
        }
    }

    fn write(&self, mut stream: &TcpStream, process: &str, name: &str, fields: &[Vec<u8>]) {
        let body = fields.concat();
        let head = format!(
            "POST /{process}/mesos.internal.{name}Message HTTP/1.1\r\nHost: \r\nLibprocess-From: {}\r\n\
             Content-Length: {}\r\n\r\n",
            self.pid,
            body.len()
        );
        stream
            .write_all(&[head.as_bytes(), &body].concat())
            .expect("the node reads");
    }

    /// Posts a message to `NAME@ADDRESS` on a new connection, and returns the status.
    fn post(&self, to: &str, name: &str, fields: &[Vec<u8>]) -> u16 {
        let (process, address) = to.split_once('@').expect("a pid has an address");
        let stream = TcpStream::connect(address).expect("the node listens");
        self.write(&stream, process, name, fields);
        let mut answer = String::new();
        BufReader::new(stream)
            .read_line(&mut answer)
            .expect("the node answers");
        answer[9..12].parse().expect("a response has a status")
    }

    /// Runs CRAM-MD5 as the principal `batch`, from a new actor, and expects its last message.
    fn authenticate(&self, stream: &TcpStream, secret: &str, expected: &str) {
        let actor = Driver::listen("authenticatee");
        let write = |name, value: &str| actor.write(stream, "master", name, &[field(1, value)]);
        write("Authenticate", &self.pid);
        write("AuthenticationStart", "CRAM-MD5");
        let step = actor.expect("AuthenticationStep");
        let mut key = [0_u8; 64];
        key[..secret.len()].copy_from_slice(secret.as_bytes());
        let keyed = |pad: u8| Md5::new().chain_update(key.map(|byte| byte ^ pad));
        let inner = keyed(0x36).chain_update(get(&step, 1)).finalize();
        let digest: [u8; 16] = keyed(0x5c).chain_update(inner).finalize().into();
        write(
            "AuthenticationStep",
            &format!("batch {:032x}", u128::from_be_bytes(digest)),
        );
        actor.expect(expected);
    }

    fn send(&self, to: &str, name: &str, fields: &[Vec<u8>]) {
        assert_eq!(self.post(to, name, fields), 202, "{name}");
    }

    /// The body of the next message with this name. An error before it fails the test.
    fn expect(&self, name: &str) -> Vec<u8> {
        loop {
            let received = self.inbox.recv_timeout(seconds(40));
            let (found, body) = received.unwrap_or_else(|why| panic!("no {name}: {why}"));
            if found == name {
                return body;
            }
            assert_ne!(found, "FrameworkError", "{}", body.escape_ascii());
        }
    }
}

fn read(stream: &mut BufReader<TcpStream>) -> Option<(String, Vec<u8>)> {
    let lines = stream.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let name = head
        .first()?
        .split_once("/mesos.internal.")?
        .1
        .split_once("Message ")?
        .0;
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("Content-Length: "))?;
    let mut body = vec![0; length.parse().ok()?];
    stream.read_exact(&mut body).ok()?;
    Some((name.to_owned(), body))
}

/// A string or message field.
fn field(number: u8, value: impl AsRef<[u8]>) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![number << 3 | 2], value.as_ref().len());
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&bytes, &[length as u8][..], value.as_ref()].concat()
}

fn id(number: u8, value: &str) -> Vec<u8> {
    field(number, field(1, value))
}

/// The first string or message field with this number, in a message that has only those and doubles.
fn get(mut message: &[u8], number: u8) -> &[u8] {
    loop {
        let key = *message.split_off_first().expect("the field is present");
        let mut length = 8;
        if key & 7 == 2 {
            let end = message
                .iter()
                .position(|byte| *byte < 0x80)
                .expect("a length ends");
            let digits = message
                .split_off(..=end)
                .expect("it was found")
                .iter()
                .rev();
            length = digits.fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
        }
        let value = message.split_off(..length).expect("the field is complete");
        if key >> 3 == number {
            return value;
        }
    }
}

fn encode(kind: &str, value: &Value) -> Vec<u8> {
    Table::scheduler().encode(kind, value)
}

fn decode(kind: &str, bytes: &[u8]) -> Value {
    Table::scheduler()
        .decode(kind, bytes)
        .expect("the message is valid")
}

fn text(value: &Value) -> &str {
    value["value"].as_str().expect("an id has a value")
}

fn framework_info(id: Option<&str>) -> Vec<u8> {
    let mut info = json!({"user": "", "name": "v0", "failover_timeout": 600.0, "checkpoint": true});
    if let Some(id) = id {
        info["id"] = json!({"value": id});
    }
    encode("FrameworkInfo", &info)
}

/// Registers a new framework and returns its id.
fn register(scheduler: &Driver, master: &str) -> String {
    scheduler.send(
        master,
        "RegisterFramework",
        &[field(1, framework_info(None))],
    );
    let registered = scheduler.expect("FrameworkRegistered");
    text(&decode("FrameworkID", get(&registered, 1))).to_owned()
}

/// Acknowledges the next update, and returns its state.
fn acknowledge(scheduler: &Driver, master: &str) -> Value {
    let message = scheduler.expect("StatusUpdate");
    assert_eq!(get(&message, 2), master.as_bytes());
    let update = get(&message, 1);
    let status = decode("TaskStatus", get(update, 4));
    let ids = [
        field(1, get(update, 3)),
        field(2, get(update, 1)),
        id(3, text(&status["task_id"])),
    ];
    scheduler.send(
        master,
        "StatusUpdateAcknowledgement",
        &[ids.concat(), field(4, get(update, 6))],
    );
    status["state"].clone()
}

#[test]
fn a_v0_scheduler_moves_between_masters_and_is_replaced() {
    if tls_switch::is_on() {
        return shoal_testkit::skip("v0 drivers cannot use TLS");
    }
    let cluster = Cluster::start(3, 1);
    let masters = cluster.having("master");
    let [first, second] = [0, 1].map(|at| format!("master@{}", masters[at].http));
    let (old, new) = (Driver::listen("old"), Driver::listen("new"));
    let framework = register(&old, &first);
    let offer = decode("Offer", get(&old.expect("ResourceOffers"), 1));
    assert_eq!(register(&old, &first), framework);
    assert_eq!(
        decode("OfferID", get(&old.expect("RescindResourceOffer"), 1)),
        offer["id"]
    );

    // The first master must not report this as a failover.
    let again = field(2, framework_info(Some(&framework)));
    old.send(&second, "ReregisterFramework", std::slice::from_ref(&again));
    old.expect("FrameworkReregistered");
    old.expect("ResourceOffers");

    let failed_over = field(2, "Framework failed over");
    new.send(&first, "ReregisterFramework", std::slice::from_ref(&again));
    assert_eq!(new.expect("FrameworkError"), failed_over);
    new.send(&first, "ReregisterFramework", &[again, vec![3 << 3, 1]]);
    new.expect("FrameworkRegistered");
    assert_eq!(old.expect("FrameworkError"), failed_over);

    new.send(&first, "UnregisterFramework", &[id(1, &framework)]);
    until("the framework is removed", seconds(20), || {
        let state = http::json(cluster.api(), "/state")?;
        check(state["completed_frameworks"][0]["id"] == *framework, || {
            state.to_string()
        })
    });
    cluster.end();
}

#[test]
fn a_v0_executor_runs_a_task_across_a_restart_of_its_agent() {
    if tls_switch::is_on() {
        return shoal_testkit::skip("v0 drivers cannot use TLS");
    }
    let cluster = Cluster::start(3, 1);
    let master = format!("master@{}", cluster.api());
    let (scheduler, executor) = (Driver::listen("scheduler"), Driver::listen("executor(1)"));
    let framework = register(&scheduler, &master);
    let offer = decode("Offer", get(&scheduler.expect("ResourceOffers"), 1));
    // The executor's process only reports its agent's pid. This test speaks for it.
    let report = cluster.scratch("agent-pid");
    let command = format!(
        "echo $MESOS_SLAVE_PID >{}; exec sleep 600",
        report.display()
    );
    let scalar = |name, value| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"],
        "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
    });
    let info = [id(1, "e"), field(7, field(3, command))].concat();
    let task = [encode("TaskInfo", &task), field(5, info)].concat();
    let launch = [id(1, &framework), field(3, task), id(6, text(&offer["id"]))];
    scheduler.send(&master, "LaunchTasks", &launch);
    let agent = until("the executor runs", seconds(30), || {
        let line = std::fs::read_to_string(&report).map_err(|why| why.to_string())?;
        line.strip_suffix('\n')
            .map(str::to_owned)
            .ok_or(line.clone())
    });
    executor.send(&agent, "RegisterExecutor", &[id(1, &framework), id(2, "e")]);
    executor.expect("ExecutorRegistered");
    assert_eq!(get(get(&executor.expect("RunTask"), 4), 1), b"t");
    let update = |state: &str, uuid: u8| {
        let status = encode(
            "TaskStatus",
            &json!({"task_id": {"value": "t"}, "state": state}),
        );
        [id(1, &framework), field(4, status), field(6, [uuid; 16])].concat()
    };
    executor.send(
        &agent,
        "StatusUpdate",
        &[field(1, update("TASK_RUNNING", 1))],
    );
    assert_eq!(
        get(&executor.expect("StatusUpdateAcknowledgement"), 4),
        [1; 16]
    );
    assert_eq!(acknowledge(&scheduler, &master), "TASK_RUNNING");

    let node = cluster.having("agent").remove(0);
    node.pid.signal(Signal::KILL);
    cluster.until_back(&node);
    executor.expect("ReconnectExecutor");
    let unacknowledged = field(4, update("TASK_FINISHED", 2));
    executor.send(
        &agent,
        "ReregisterExecutor",
        &[id(1, "e"), id(2, &framework), unacknowledged],
    );
    executor.expect("ExecutorReregistered");
    until("the task finishes", seconds(30), || {
        let state = acknowledge(&scheduler, &master);
        check(state == "TASK_FINISHED", || state.to_string())
    });
    scheduler.send(&master, "UnregisterFramework", &[id(1, &framework)]);
    executor.expect("ShutdownExecutor");
    cluster.end();
}

#[test]
fn a_cluster_with_tls_serves_no_v0_driver() {
    let cluster = Cluster::start_by(1, 1, &["--tls"], &[]);
    let master = format!("master@{}", cluster.api());
    let register = [field(1, framework_info(None))];
    assert_eq!(
        Driver::listen("scheduler").post(&master, "RegisterFramework", &register),
        400
    );
    cluster.end();
}

#[test]
fn the_gateway_lends_its_token_only_to_an_authenticated_connection() {
    let mut cluster = SecureCluster::start(1, 0);
    let [context, credentials] =
        ["batch.toml", "credentials.json"].map(|it| cluster.path(it).display().to_string());
    cluster.run(&[
        "token",
        "create",
        "batch",
        "--role=deployer",
        "--allow-root",
        "--context-file",
        &context,
    ]);
    let known = json!({"credentials": [{"principal": "batch", "secret": "right"}]});
    std::fs::write(&credentials, known.to_string()).unwrap();
    std::fs::set_permissions(&credentials, std::fs::Permissions::from_mode(0o600)).unwrap();
    let address = format!("{}:5055", cluster.address(FIRST));
    let mut command = cluster.command(&["mesos-gateway", "--listen", &address]);
    command.args(["--context", &context, "--credentials", &credentials]);
    cluster.spawn("gateway", command);
    let stream = until("the gateway listens", seconds(20), || {
        TcpStream::connect(&address).map_err(|why| why.to_string())
    });

    let (driver, register) = (
        Driver::listen("scheduler"),
        [field(1, framework_info(None))],
    );
    driver.authenticate(&stream, "wrong", "AuthenticationFailed");
    driver.write(&stream, "master", "RegisterFramework", &register);
    assert!(
        driver
            .expect("FrameworkError")
            .ends_with(b"is not authenticated")
    );
    driver.authenticate(&stream, "right", "AuthenticationCompleted");
    driver.write(&stream, "master", "RegisterFramework", &register);
    let framework = field(1, get(&driver.expect("FrameworkRegistered"), 1));
    driver.expect("ResourceOffers");

    // The framework survives a teardown from another connection, and a restart of its master.
    driver.send(
        &format!("master@{address}"),
        "UnregisterFramework",
        std::slice::from_ref(&framework),
    );
    cluster.stop(FIRST, Signal::KILL);
    driver.expect("RescindResourceOffer");
    driver.write(
        &stream,
        "master",
        "ReconcileTasks",
        &[framework, field(2, id(1, "t"))],
    );
    cluster.restart(FIRST);
    let status = decode("TaskStatus", get(get(&driver.expect("StatusUpdate"), 1), 4));
    assert_eq!(status["state"], "TASK_LOST");
    assert!(cluster.log("gateway").contains("on another connection"));

    assert!(cluster.stop("gateway", Signal::TERM).success());
    assert!(
        driver
            .expect("FrameworkError")
            .ends_with(b"the gateway has stopped")
    );
    cluster.end();
}

/// Posts a call of the v1 API without TLS, and returns the head of the response and the rest of the connection.
fn post_call(address: &str, headers: &str, call: &Value) -> (String, BufReader<TcpStream>) {
    let mut stream = until("the gateway listens", seconds(20), || {
        TcpStream::connect(address).map_err(|why| why.to_string())
    });
    stream.set_read_timeout(Some(seconds(60))).unwrap();
    let body = call.to_string();
    let head = "POST /api/v1/scheduler HTTP/1.1\r\nHost: gateway\r\nContent-Type: application/json";
    let length = body.len();
    write!(
        stream,
        "{head}\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).unwrap(), 0, "{head}");
    }
    (head, stream)
}

#[test]
fn the_gateway_relays_an_http_scheduler_of_its_user() {
    let mut cluster = SecureCluster::start(1, 0);
    let [context, credentials] =
        ["batch.toml", "credentials.json"].map(|it| cluster.path(it).display().to_string());
    let create = ["token", "create", "batch", "--role=deployer"];
    cluster.run(&[&create[..], &["--context-file", &context]].concat());
    let known = json!({"credentials": [{"principal": "batch", "secret": "right"}]});
    std::fs::write(&credentials, known.to_string()).unwrap();
    std::fs::set_permissions(&credentials, std::fs::Permissions::from_mode(0o600)).unwrap();
    let [open, guarded, foreign] = [
        (5055, &[][..]),
        (5056, &["--credentials", &credentials]),
        (5057, &["--uid", "54321"]),
    ]
    .map(|(port, flags)| {
        let address = format!("{}:{port}", cluster.address(FIRST));
        let mut command = cluster.command(&["mesos-gateway", "--listen", &address]);
        command.args(["--context", &context]).args(flags);
        cluster.spawn(&format!("gateway-{port}"), command);
        address
    });
    let info = json!({"user": "nobody", "name": "relayed", "principal": "another"});
    let subscribe = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
    for (address, headers, status) in [
        (&foreign, "", "403"),
        (&open, "Origin: http://example.com\r\n", "403"),
        (&guarded, "", "401"),
        (&guarded, "Authorization: Basic YmF0Y2g6d3Jvbmc=\r\n", "401"),
        (&guarded, "Authorization: Basic YmF0Y2g6cmlnaHQ=\r\n", "200"),
    ] {
        let (head, _) = post_call(address, headers, &subscribe);
        assert_eq!(&head[9..12], status, "{address} {headers}: {head}");
    }

    let (head, mut events) = post_call(&open, "", &subscribe);
    let stream_id = head.lines().find(|it| it.starts_with("mesos-stream-id:"));
    let mut lines = events.by_ref().lines().map_while(Result::ok);
    let subscribed = lines.find(|line| line.contains("SUBSCRIBED")).unwrap();
    let mut values = serde_json::Deserializer::from_str(&subscribed).into_iter::<Value>();
    let id = values.next().unwrap().unwrap()["subscribed"]["framework_id"].clone();
    let task = json!({"task_id": {"value": "unknown"}});
    let call = json!({"type": "RECONCILE", "framework_id": id, "reconcile": {"tasks": [task]}});
    let (head, _) = post_call(&open, &format!("{}\r\n", stream_id.unwrap()), &call);
    assert_eq!(&head[9..12], "202", "{head}");
    assert!(lines.any(|line| line.contains("TASK_LOST")));

    // Its failover timeout is 0, so the framework ends with the scheduler's connection.
    let id = id["value"].as_str().unwrap();
    assert!(cluster.run(&["frameworks"]).contains(id));
    drop(events);
    until("the framework is removed", seconds(10), || {
        let listed = cluster.run(&["frameworks"]);
        check(!listed.contains(id), || listed.clone())
    });

    // Without a master, the gateway holds a subscription before it refuses it. pymesos would retry without a pause.
    let lonely = format!("{}:5058", cluster.address(FIRST));
    let mut command = cluster.command(&["mesos-gateway", "--listen", &lonely]);
    command.args(["--context", &context, "--addr", "127.0.0.1:1"]);
    cluster.spawn("gateway-5058", command);
    post_call(&lonely, "Origin: http://example.com\r\n", &subscribe);
    let start = std::time::Instant::now();
    let (head, _) = post_call(&lonely, "", &subscribe);
    assert_eq!(&head[9..12], "503", "{head}");
    assert!(start.elapsed() >= seconds(2));
    cluster.end();
}
