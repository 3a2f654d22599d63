//! Tests of the listeners on loopback sockets, and of the checks of definitions.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::{
    AgentInfo, Attribute, AttributeValue, HostPort, Name, NodeId, Resources, ServiceId, ServiceSpec,
};
use tokio::sync::Semaphore;

use crate::conflict::{Agent, Cluster};
use crate::listeners::Listeners;
use crate::protocol::{Address, Route, Routes, Selector};

/// The proxy's address. A port that is held on 127.0.0.1 is free here.
const PROXY: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);

fn agent(rack: &str) -> AgentInfo {
    AgentInfo {
        node: NodeId(1),
        name: Name::new(&format!("in-{rack}")).unwrap(),
        http: HostPort::new(&PROXY.to_string(), 5051),
        resources: Resources::new(),
        attributes: vec![Attribute {
            name: "rack".into(),
            value: AttributeValue::Text(rack.into()),
        }],
        version: "0.2.0".into(),
    }
}

fn listeners() -> Listeners {
    Listeners::new(agent("r1"), vec![PROXY.into()])
}

fn reserve() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// An instance that reads a request to its end, and then answers with its name and the request's length.
fn instance(name: &'static str) -> Address {
    let (listener, port) = reserve();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let length = std::io::copy(&mut stream, &mut std::io::sink()).unwrap();
            write!(stream, "{name}{length}").unwrap();
        }
    });
    Address {
        host: "127.0.0.1".to_owned(),
        port: port.into(),
    }
}

fn routes(port: u16, backends: &[Address]) -> Routes {
    let route = Route {
        service: "/web".to_owned(),
        port: port.into(),
        publish_on: Vec::new(),
        backends: backends.to_vec(),
    };
    Routes {
        routes: vec![route],
    }
}

fn finish(mut stream: TcpStream, request: &[u8]) -> String {
    let mut response = String::new();
    // A proxy that refuses the connection can close it at any of these steps.
    let _refused = (stream.write_all(request))
        .and_then(|()| stream.shutdown(Shutdown::Write))
        .and_then(|()| stream.read_to_string(&mut response));
    response
}

fn ask(port: u16, request: &[u8]) -> String {
    finish(TcpStream::connect((PROXY, port)).unwrap(), request)
}

#[test]
fn connections_are_balanced_and_skip_an_instance_that_refuses() {
    let ((_held, port), mut listeners) = (reserve(), listeners());
    let refusing = Address {
        host: "127.0.0.78".to_owned(),
        port: port.into(),
    };
    let named = Address {
        host: "localhost".to_owned(),
        ..instance("b")
    };
    let failures = listeners.update(&routes(port, &[instance("a"), refusing, named]));
    assert_eq!(failures, []);
    let answers: Vec<String> = (0..4).map(|_| ask(port, b"hi")).collect();
    assert_eq!(answers, ["a2", "b2", "a2", "b2"]);
    assert_eq!(ask(port, &vec![7; 3_000_000]), "a3000000");
}

#[test]
fn an_open_connection_outlives_its_route() {
    let ((_held, port), mut listeners) = (reserve(), listeners());
    let (server, server_port) = reserve();
    let backend = Address {
        host: "127.0.0.1".to_owned(),
        port: server_port.into(),
    };
    listeners.update(&routes(port, &[backend]));
    let client = TcpStream::connect((PROXY, port)).unwrap();
    let (mut accepted, _) = server.accept().unwrap();
    listeners.update(&routes(port, &[]));
    assert_eq!(ask(port, b"hi"), "");
    listeners.update(&Routes::default());
    // The instance closes its side first, and still receives the request.
    accepted.write_all(b"early").unwrap();
    accepted.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    (&client).read_to_string(&mut response).unwrap();
    finish(client, b"late");
    let mut request = String::new();
    accepted.read_to_string(&mut request).unwrap();
    assert_eq!((&*response, &*request), ("early", "late"));
}

#[test]
fn connections_beyond_the_limit_are_closed() {
    let ((_held, port), mut listeners) = (reserve(), listeners());
    listeners.slots = Arc::new(Semaphore::new(1));
    listeners.update(&routes(port, &[instance("a"), instance("b")]));
    let first = TcpStream::connect((PROXY, port)).unwrap();
    assert_eq!(ask(port, b"hi"), "");
    assert_eq!(finish(first, b"hi"), "a2");
}

#[test]
fn a_taken_port_is_reported_until_it_is_free() {
    let ((_held, port), mut listeners) = (reserve(), listeners());
    let other = TcpListener::bind((PROXY, port)).unwrap();
    let routes = routes(port, &[instance("a")]);
    let failures = listeners.update(&routes);
    assert_eq!(
        failures[0].error,
        format!("{PROXY}:{port} is already in use")
    );
    drop(other);
    assert_eq!(listeners.update(&routes), []);
    assert_eq!(ask(port, b""), "a0");
}

#[test]
fn the_oldest_route_that_selects_the_agent_gets_the_port() {
    let ((_held, port), mut listeners) = (reserve(), listeners());
    let route = |name: &'static str, words: [&str; 3]| Route {
        service: name.to_owned(),
        publish_on: vec![Selector {
            words: words.map(str::to_owned).to_vec(),
        }],
        ..routes(port, &[instance(name)]).routes.remove(0)
    };
    let routes = vec![
        route("elsewhere", ["rack", "IS", "r2"]),
        route("invalid", ["rack", "NEAR", "r1"]),
        route("old", ["rack", "LIKE", "r.*"]),
        route("new", ["rack", "IS", "r1"]),
    ];
    let failures = listeners.update(&Routes { routes });
    assert_eq!((failures.len(), &*failures[0].service), (1, "new"));
    assert_eq!(ask(port, b""), "old0");
}

fn service(id: &str, exposure: &Value) -> (ServiceId, ServiceSpec) {
    let app = json!({ "cmd": "true", "portDefinitions": [{ "name": "http", "port": 9000 }], "requirePorts": true });
    let app = shoal_marathon::App::read(ServiceId::new(id).unwrap(), app.as_object().unwrap(), "");
    let mut app = app.unwrap();
    let definition = json!({ "shoal": { "ports": { "http": exposure } } });
    app.spec.definition = definition.to_string().into();
    (app.id, app.spec)
}

/// Checks a new definition of /new while /old exists, and returns the error.
fn refusal(old: &Value, new: &Value, removes_old: bool) -> String {
    let (old, new, infos) = (
        service("/old", old),
        service("/new", new),
        ["r1", "r2"].map(agent),
    );
    let agents = infos.iter().map(|info| Agent {
        info,
        own_ports: vec![5051],
    });
    let cluster = Cluster {
        services: [(&old.0, &old.1)].into(),
        agents: agents.collect(),
        is_visible: &|_, spec| !String::from_utf8_lossy(&spec.definition).contains("hidden"),
    };
    let mut changes = vec![(&new.0, Some(&new.1))];
    changes.extend(removes_old.then_some((&old.0, None)));
    let conflict = cluster.check(&changes).err();
    conflict.map(|it| it.error).unwrap_or_default()
}

#[test]
fn a_port_is_refused_only_on_overlapping_agents() {
    let on = |operator, rack| json!({ "publish": 80, "publish_on": [["rack", operator, rack]] });
    let taken = "/new cannot publish port 80: /old (port `http`) publishes it on the same agents";
    for (old, new, expected) in [
        (json!({ "publish": 80 }), on("IS", "r9"), taken),
        (on("IS", "r9"), on("IS", "r9"), taken),
        (on("IS", "r1"), on("LIKE", "r.*"), taken),
        (on("IS", "r1"), on("IS", "r2"), ""),
        (json!({ "publish": 81 }), json!({ "publish": 80 }), ""),
        (
            json!({}),
            json!({ "publish": 5051 }),
            "/new cannot publish port 5051: Shoal itself listens on it on in-r1",
        ),
        (
            json!({}),
            json!({ "publish": 9000 }),
            "/new cannot publish port 9000: its instances use it as a fixed host port",
        ),
    ] {
        assert_eq!(refusal(&old, &new, false), expected, "{old} {new}");
    }
    assert_eq!(refusal(&on("IS", "r1"), &on("IS", "r1"), true), "");
}

#[test]
fn a_host_name_has_one_owner() {
    let named = |name| json!({ "hostnames": [name] });
    assert_eq!(
        refusal(&named("hidden.example"), &named("Hidden.example"), false),
        "/new cannot use the host name \"Hidden.example\": another service already uses it"
    );
    assert_eq!(refusal(&named("a.example"), &named("b.example"), false), "");
    for name in ["a`) || Host(`b", "a.example.", "", "*.example", "a..b"] {
        let error = refusal(&json!({}), &named(name), false);
        assert!(error.ends_with("it is not a valid DNS name"), "{name}");
    }
}
