//! The coordination store through its commands and through the ZooKeeper port.

use std::process::{Output, Stdio};

use rustix::process::Signal;
use shoal_cli::kv::ensemble::Ensemble;
use shoal_kv::{Acl, Error, Mode};
use shoal_zookeeper::request::opcode;
use shoal_zookeeper::wire::Reader;

use crate::cluster::{Cluster, said};
use crate::nodes::{Nodes, SOON};
use crate::wait::{check, until};

/// The ZooKeeper port of a node of `shoal dev`.
fn port(http: &str) -> String {
    let (host, port) = http.rsplit_once(':').unwrap();
    format!("{host}:{}", port.parse::<u16>().unwrap() - 5050 + 2181)
}

fn expect(output: &Output, code: i32, part: &str) {
    assert!(
        output.status.code() == Some(code) && said(output).contains(part),
        "{}",
        said(output)
    );
}

fn connect(address: &str, session: &(i64, Vec<u8>)) -> Ensemble {
    until("a session opens", SOON, || {
        Ensemble::connect(address, session.clone()).map_err(|error| error.to_string())
    })
}

fn create(client: &mut Ensemble, path: &str, mode: Mode) -> Result<String, i32> {
    let acl = Acl::world(Acl::ALL);
    let reply = client.call(opcode::CREATE, |it| {
        _ = it
            .string(path)
            .buffer(Some(b"z"))
            .acl(&acl)
            .int(mode.into())
    });
    reply.unwrap().map(|mut it| it.string().unwrap())
}

#[test]
fn the_commands_compare_versions_keep_quotas_and_pass_fencing_tokens() {
    let mut nodes = Nodes::new();
    nodes.start(
        "m1",
        &["--roles=master", "--bootstrap-expect=1", "--kv-quota=8KB"],
    );
    nodes.until_usable("m1", 0);
    let shoal = |line: &str| nodes.output("m1", &Vec::from_iter(line.split(' ')));
    let large = format!("kv put /large {}", "x".repeat(9_000));
    for (line, code, part) in [
        ("kv get /shop/mode", 4, "does not exist"),
        ("kv put /shop/mode on", 0, "has version 0"),
        ("kv put /shop/mode off --if-absent", 1, "the node exists"),
        ("kv put /shop/mode off --if-version 1", 1, "another version"),
        ("kv put /shop/mode off --if-version 0", 0, "has version 1"),
        ("kv get shop/mode", 0, "off"),
        ("kv list --recursive", 0, "/shop/mode"),
        ("kv put /shop/../a b", 2, "without `.`"),
        (&large, 1, "kv_quota"),
        ("kv delete /shop", 1, "has children"),
        ("kv delete /shop --recursive", 0, "deleted /shop"),
        ("lock a -- false", 1, ""),
        ("lock a -- /no/such/program", 125, "cannot run"),
    ] {
        expect(&shoal(line), code, part);
    }
    let token = || {
        nodes
            .run("m1", &["lock", "a", "--", "printenv", "SHOAL_LOCK_TOKEN"])
            .trim()
            .parse::<i64>()
            .unwrap()
    };
    assert!(token() < token());

    let mut holder = nodes.shoal(
        "m1",
        &[
            "lock",
            "a",
            "--ttl=10s",
            "--",
            "sh",
            "-c",
            "echo; exec sleep 1000",
        ],
    );
    let mut holder = holder
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    std::io::Read::read_exact(holder.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    expect(&shoal("lock a --no-wait -- true"), 1, "is held by process");
    nodes.stop("m1", Signal::KILL);
    expect(
        &holder.wait_with_output().unwrap(),
        125,
        "could not be renewed",
    );
    nodes.again("m1");
    nodes.until_usable("m1", 0);
    nodes.run("m1", &["lock", "a", "--", "true"]);
    nodes.end();
}

#[test]
fn a_session_survives_the_leader_and_an_import_keeps_sequences() {
    let cluster = Cluster::start_by(3, 1, &["--zookeeper"], &[]);
    let (leader, follower) = (cluster.leader(), cluster.followers().remove(0));
    let mut client = connect(&port(&leader.http), &(0, Vec::new()));
    create(&mut client, "/queue", Mode::Persistent).unwrap();
    assert_eq!(
        create(&mut client, "/queue/a", Mode::EphemeralSequential).unwrap(),
        "/queue/a0000000000"
    );
    let dead = cluster.node(&leader.name);
    leader.pid.signal(Signal::KILL);
    let mut client = connect(&port(&follower.http), &client.session);
    cluster.until_back(&dead);
    assert!(
        cluster
            .run(&["kv", "list", "/queue"])
            .contains(&client.session.0.to_string())
    );
    until("the masters are registered", SOON, || {
        let names = client.call(opcode::GET_CHILDREN, |it| {
            _ = it.string("/mesos").bool(false)
        });
        let names = names
            .map_err(|error| error.to_string())
            .and_then(|it| it.map_err(|code| code.to_string()));
        let names = names
            .inspect_err(|_| client = connect(&port(&follower.http), &client.session))?
            .list(Reader::string)
            .unwrap();
        check(
            names.len() == 3 && names[0].starts_with("json.info_"),
            || format!("{names:?}"),
        )
    });
    assert_eq!(
        create(&mut client, "/mesos/a", Mode::Persistent),
        Err(Error::NoAuth.into())
    );

    import_into_a_secure_cluster(&port(&follower.http));
    cluster.end();
}

fn import_into_a_secure_cluster(source: &str) {
    let copy = Cluster::start_by(1, 1, &["--zookeeper", "--tls"], &[]);
    let imported = copy.run(&["import", "zookeeper", source]);
    assert!(
        imported.contains("verified 2 nodes") && imported.contains("skipped 1"),
        "{imported}"
    );
    let created = copy.run(&[
        "token",
        "create",
        "queue",
        "--role=deployer",
        "--prefix=/queue",
        "-o",
        "json",
    ]);
    let created: serde_json::Value = serde_json::from_str(&created).unwrap();
    let mut client = connect(&port(copy.api()), &(0, Vec::new()));
    assert_eq!(
        create(&mut client, "/queue/a", Mode::Sequential),
        Err(Error::NoAuth.into())
    );
    let credential = format!("token:{}", created["token"].as_str().unwrap());
    client
        .call(opcode::AUTH, |it| {
            _ = it.int(0).string("digest").string(&credential)
        })
        .unwrap()
        .unwrap();
    assert_eq!(
        create(&mut client, "/queue/a", Mode::Sequential).unwrap(),
        "/queue/a0000000001"
    );
    assert_eq!(
        create(&mut client, "/other", Mode::Persistent),
        Err(Error::NoAuth.into())
    );
    copy.end();
}

/// The members of a serverset, in order of their shards.
fn serverset(cluster: &Cluster, path: &str) -> Vec<serde_json::Value> {
    let listed = cluster.shoal(&["kv", "list", path]).output().unwrap();
    let listed = said(&listed);
    let members = listed
        .split_whitespace()
        .filter(|it| it.contains("/member_"));
    let values = members.map(|it| cluster.shoal(&["kv", "get", it]).output().unwrap().stdout);
    let mut members: Vec<serde_json::Value> = values
        .filter_map(|it| serde_json::from_slice(&it).ok())
        .collect();
    members.sort_by_key(|it| it["shard"].as_u64());
    members
}

#[test]
fn a_service_reads_a_value_and_announces_its_instances() {
    let cluster = Cluster::start_by(1, 1, &["--zookeeper"], &[]);
    let file = cluster.scratch("web.toml");
    let definition = r#"
        [service."shop/web"]
        command = "cat mode; exec sleep 1000"
        instances = 2
        cpus = 0.1
        memory = "32MiB"
        shutdown_delay = "0s"
        ports = { admin.serverset = true, http.serverset = true, hidden = {} }
        templates.mode.content = 'mode={{ kv "/shop/mode" }}'
    "#;
    std::fs::write(&file, definition).unwrap();
    cluster.run(&["apply", file.to_str().unwrap()]);
    until("the missing value is reported", SOON, || {
        let why = said(&cluster.shoal(&["why", "shop/web"]).output().unwrap());
        check(why.contains("shoal kv put /shop/mode"), || why)
    });
    cluster.run(&["kv", "put", "/shop/mode", "live"]);
    let foreign = "/serversets/shop/web/member_other";
    cluster.run(&["kv", "put", foreign, r#"{"shard": 9}"#]);
    let until_shards = |expected: &[u64]| {
        until("the serverset is current", SOON, || {
            let members = serverset(&cluster, "/serversets/shop/web");
            let shards = members.iter().filter_map(|it| it["shard"].as_u64());
            check(shards.eq(expected.iter().copied()), || {
                format!("{members:?}")
            })
            .map(|()| members)
        })
    };
    let member = until_shards(&[0, 1, 9]).remove(0);
    let ports = member["additionalEndpoints"].as_object().unwrap();
    assert_eq!(Vec::from_iter(ports.keys()), ["admin", "http"]);
    assert_eq!(
        (&member["serviceEndpoint"], member["status"].as_str()),
        (&ports["http"], Some("ALIVE"))
    );
    until("the template has the value", SOON, || {
        let logs = said(&cluster.shoal(&["logs", "shop/web"]).output().unwrap());
        check(logs.contains("mode=live"), || logs)
    });
    cluster.run(&["scale", "shop/web", "0"]);
    until_shards(&[9]);
    cluster.end();
}
