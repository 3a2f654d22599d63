//! Three hosts in network namespaces, set up with one command each, while their traffic is captured.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use shoal_pki::TrustStore;

use super::SecureCluster;
use crate::cluster::said;
use crate::islands::{self, Islands};
use crate::machine;
use crate::nodes::SOON;
use crate::wait::{check, seconds, until};

const NAMES: [&str; 3] = ["canary-host-one", "canary-host-two", "canary-host-three"];
/// In the service's definition, which passes through the API, Raft and an agent's session.
const PRIVATE: &str = "canary-in-the-definition";
/// What the service answers in plain HTTP. Finding it proves that the capture works.
const PUBLIC: &str = "served-in-the-clear";

/// Starts `tcpdump` on the switch.
fn capture(hosts: &mut SecureCluster) {
    let mut tcpdump = Command::new("tcpdump");
    tcpdump.args("-i switch -n -U --immediate-mode -Z root -w -".split(' '));
    tcpdump.stdout(File::create(hosts.path("capture")).unwrap());
    hosts.spawn("capture", tcpdump);
    until("tcpdump listens", SOON, || {
        let log = hosts.log("capture");
        check(log.contains("listening on"), || log)
    });
}

/// The error of a `shoal cluster join` that must fail.
fn refusal(hosts: &SecureCluster, arguments: &[&str]) -> String {
    let ports = "--http-port=6050 --agent-http-port=6051 --gossip-port=6946 --peer-port=6947";
    let mut command = hosts.command_on(NAMES[2], &[], &["cluster", "join", "--name=intruder"]);
    command.arg("--dir").arg(hosts.path("intruder"));
    let output = command
        .args(ports.split(' '))
        .args(arguments)
        .output()
        .unwrap();
    assert!(!output.status.success(), "it joined");
    said(&output)
}

fn gossip_keys(hosts: &SecureCluster, host: usize) -> Vec<Vec<u8>> {
    let store = TrustStore::open(&hosts.path(NAMES[host]).join("data")).unwrap();
    store.current().bundle.gossip_keys.clone()
}

fn deploy_and_fetch(hosts: &SecureCluster) {
    let service = json!({
        "id": "/web", "instances": 3, "cpus": 0.1, "mem": 64,
        "cmd": format!("echo {PUBLIC} $(id -u) > index.html && exec /usr/bin/python3 -m http.server -d . $PORT0"),
        "env": { "NOTE": PRIVATE },
        "portDefinitions": [{ "port": 31080 }], "requirePorts": true,
    });
    let file = hosts.path("web.json");
    fs::write(&file, service.to_string()).unwrap();
    hosts.run(&["apply", file.to_str().unwrap()]);
    for host in 0..3 {
        let page = until("the service answers", SOON, || {
            fetch(&islands::address(host)).map_err(|error| error.to_string())
        });
        assert!(page.contains(PUBLIC) && !page.ends_with(" 0\n"), "{page}");
    }
}

fn fetch(address: &str) -> std::io::Result<String> {
    let (mut stream, mut page) = (TcpStream::connect((address, 31080))?, String::new());
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    Ok(page)
}

fn refuse_bad_tokens(hosts: &SecureCluster, used: &str, for_agents: &str) {
    let refused = |arguments: &[&str], reason: &str| {
        let refusal = refusal(hosts, arguments);
        assert!(refusal.contains(reason), "{refusal}");
    };
    let brief = hosts.json(&["cluster", "token", "create", "--ttl=1s"]);
    let brief = brief.unwrap();
    refused(&[used], "no uses left");
    refused(&[for_agents, "--roles=master"], "not master");
    let mut forged = shoal_auth::join_token::JoinToken::parse(for_agents).unwrap();
    let guess = shoal_pki::token::Token::from_parts(forged.credential.id(), &"0".repeat(32));
    forged.credential = guess.unwrap();
    refused(&[&forged.text()], "join token");
    until("the token expires", SOON, || {
        let listing = hosts.json(&["cluster", "token", "list"])?.to_string();
        check(!listing.contains(brief["id"].as_str().unwrap()), || listing)
    });
    refused(&[brief["token"].as_str().unwrap()], "expired");
}

fn assert_no_plaintext(capture: &Path) {
    let bytes = until("the capture has the service's page", SOON, || {
        let bytes = String::from_utf8_lossy(&fs::read(capture).unwrap()).into_owned();
        check(bytes.contains(PUBLIC), || "it lacks it".to_owned()).map(|()| bytes)
    });
    for text in [
        "canary",
        "shoal_api_",
        "/shoal/v1",
        "HTTP/1.1",
        "spiffe://",
        "cpus",
    ] {
        assert!(!bytes.contains(text), "{text} was sent in plain text");
    }
}

#[test]
fn one_command_per_host_gives_an_encrypted_cluster_that_can_evict() {
    if let Err(why) = islands::possible() {
        return shoal_testkit::skip(&format!("needs network namespaces: {why}"));
    }
    if !machine::has("tcpdump") || !Path::new("/usr/bin/python3").exists() {
        return shoal_testkit::skip_missing_tool("needs tcpdump and python3");
    }
    let mut hosts = SecureCluster::in_namespaces(Islands::new(3), &NAMES);
    capture(&mut hosts);
    let start = std::time::Instant::now();
    let report = hosts.set_up(NAMES[0], &["init"]);
    let token = |index: usize| report["join_tokens"][index]["token"].as_str().unwrap();
    hosts.set_up(NAMES[1], &["join", token(0)]);
    let once = hosts.json(&["cluster", "token", "create", "--uses=1"]);
    let once = once.unwrap()["token"].as_str().unwrap().to_owned();
    hosts.set_up(NAMES[2], &["join", &once]);
    hosts.until_connected(3);
    deploy_and_fetch(&hosts);
    assert!(start.elapsed() < seconds(60), "{:?}", start.elapsed());
    refuse_bad_tokens(&hosts, &once, token(1));

    hosts.run(&["cluster", "evict", NAMES[2]]);
    until("the evicted node is locked out", seconds(10), || {
        let stolen = gossip_keys(&hosts, 2);
        let keys = [gossip_keys(&hosts, 0), gossip_keys(&hosts, 1)].concat();
        let is_shared = keys.iter().any(|key| stolen.contains(key));
        check(!is_shared, || "it has a valid gossip key".to_owned())?;
        hosts.connected_agents(2)
    });
    assert_no_plaintext(&hosts.path("capture"));
    hosts.end();
}
