//! Three hosts in network namespaces, set up with one command each, while their traffic is captured.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use shoal_pki::TrustStore;
use tempfile::TempDir;

use crate::cluster::said;
use crate::islands::{self, Islands};
use crate::nodes::SOON;
use crate::turn::Turn;
use crate::wait::{check, seconds, until};
use crate::{machine, process};

const NAMES: [&str; 3] = ["canary-host-one", "canary-host-two", "canary-host-three"];
/// In the service's definition, which passes through the API, Raft and an agent's session.
const PRIVATE: &str = "canary-in-the-definition";
/// What the service answers in plain HTTP. Finding it proves that the capture works.
const PUBLIC: &str = "served-in-the-clear";

struct Hosts {
    islands: Islands,
    directory: TempDir,
    children: Vec<Child>,
}

impl Hosts {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts `tcpdump` on the switch.
    fn capture(&mut self) {
        let mut tcpdump = Command::new("tcpdump");
        tcpdump.args([
            "-i",
            "switch",
            "-n",
            "-U",
            "--immediate-mode",
            "-Z",
            "root",
            "-w",
            "-",
        ]);
        tcpdump.stdout(File::create(self.path("capture")).unwrap());
        tcpdump.stderr(File::create(self.path("capture.log")).unwrap());
        self.children.push(tcpdump.spawn().unwrap());
        until("tcpdump listens", SOON, || {
            let log = fs::read_to_string(self.path("capture.log")).unwrap();
            check(log.contains("listening on"), || log)
        });
    }

    fn setup_command(&self, host: usize, name: &str, arguments: &[&str]) -> Command {
        let mut command = self.islands.command(host, &machine::shoal());
        command.arg("cluster").args(arguments).stdin(Stdio::null());
        command.args(["--name", name, "--dir"]).arg(self.path(name));
        command
    }

    /// The one command of a host. It detects its address.
    fn set_up(&mut self, host: usize, arguments: &[&str]) -> Value {
        let name = NAMES[host];
        let [out, log] = ["json", "log"].map(|it| self.path(&format!("{name}.{it}")));
        let mut command = self.setup_command(host, name, arguments);
        command.args(["--foreground", "-o", "json"]);
        command.stdout(File::create(&out).unwrap());
        command.stderr(File::create(&log).unwrap());
        self.children.push(command.spawn().unwrap());
        until(&format!("{name} is set up"), SOON, || {
            let report = serde_json::from_slice(&fs::read(&out).unwrap());
            report.map_err(|_| fs::read_to_string(&log).unwrap())
        })
    }

    /// Runs a command from the switch, with the admin context.
    fn admin(&self, arguments: &[&str]) -> Result<Value, String> {
        let mut command = Command::new(machine::shoal());
        command.args(["-o", "json"]).args(arguments);
        command.env("SHOAL_CONTEXT", self.path(NAMES[0]).join("admin.toml"));
        let output = command.env_remove("SHOAL_ADDR").output().unwrap();
        check(output.status.success(), || said(&output))?;
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
    }

    fn connected_agents(&self, count: usize) -> Result<(), String> {
        let listing = self.admin(&["agents"])?;
        let agents = listing["agents"].as_array().into_iter().flatten();
        let connected = agents.filter(|agent| agent["status"] == "connected");
        check(connected.count() == count, || listing.to_string())
    }

    /// What `shoal cluster join` says when it fails.
    fn refusal(&self, arguments: &[&str]) -> Result<String, String> {
        let ports = [
            "--http-port=6050",
            "--agent-http-port=6051",
            "--gossip-port=6946",
            "--peer-port=6947",
        ];
        let mut command = self.setup_command(2, "intruder", &["join"]);
        let output = command.args(ports).args(arguments).output().unwrap();
        check(!output.status.success(), || "it joined".to_owned())?;
        Ok(said(&output))
    }

    fn gossip_keys(&self, host: usize) -> Vec<Vec<u8>> {
        let store = TrustStore::open(&self.path(NAMES[host]).join("data")).unwrap();
        store.current().bundle.gossip_keys.clone()
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for child in &mut self.children {
            let (_, _) = (child.kill(), child.wait());
        }
        match std::thread::panicking() {
            true => process::leave_behind(&mut self.directory),
            false => process::stop_all_in(self.directory.path()),
        }
    }
}

fn deploy_and_fetch(hosts: &Hosts) {
    let service = json!({
        "id": "/web", "instances": 3, "cpus": 0.1, "mem": 64,
        "cmd": format!("echo {PUBLIC} $(id -u) > index.html && exec /usr/bin/python3 -m http.server -d . $PORT0"),
        "env": { "NOTE": PRIVATE },
        "portDefinitions": [{ "port": 31080 }], "requirePorts": true,
    });
    let file = hosts.path("web.json");
    fs::write(&file, service.to_string()).unwrap();
    hosts.admin(&["apply", file.to_str().unwrap()]).unwrap();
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

fn refuse_bad_tokens(hosts: &Hosts, used: &str, for_agents: &str) {
    let refused = |arguments: &[&str], reason: &str| {
        let refusal = hosts.refusal(arguments).unwrap();
        assert!(refusal.contains(reason), "{refusal}");
    };
    let brief = hosts.admin(&["cluster", "token", "create", "--ttl=1s"]);
    let brief = brief.unwrap();
    refused(&[used], "no uses left");
    refused(&[for_agents, "--roles=master"], "not master");
    let mut forged = shoal_security::join_token::JoinToken::parse(for_agents).unwrap();
    let guess = shoal_pki::token::Token::from_parts(forged.credential.id(), &"0".repeat(32));
    forged.credential = guess.unwrap();
    refused(&[&forged.text()], "join token");
    until("the token expires", SOON, || {
        let listing = hosts.admin(&["cluster", "token", "list"])?.to_string();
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
    let _turn = Turn::take();
    let mut hosts = Hosts {
        islands: Islands::new(3),
        directory: TempDir::with_prefix("shoal-hosts-").unwrap(),
        children: Vec::new(),
    };
    hosts.capture();
    let start = std::time::Instant::now();
    let report = hosts.set_up(0, &["init"]);
    let token = |index: usize| report["join_tokens"][index]["token"].as_str().unwrap();
    hosts.set_up(1, &["join", token(0)]);
    let once = hosts.admin(&["cluster", "token", "create", "--uses=1"]);
    let once = once.unwrap()["token"].as_str().unwrap().to_owned();
    hosts.set_up(2, &["join", &once]);
    until("three agents connect", SOON, || hosts.connected_agents(3));
    deploy_and_fetch(&hosts);
    assert!(start.elapsed() < seconds(60), "{:?}", start.elapsed());
    refuse_bad_tokens(&hosts, &once, token(1));

    hosts.admin(&["cluster", "evict", NAMES[2]]).unwrap();
    until("the evicted node is locked out", seconds(10), || {
        let stolen = hosts.gossip_keys(2);
        let keys = [hosts.gossip_keys(0), hosts.gossip_keys(1)].concat();
        let is_shared = keys.iter().any(|key| stolen.contains(key));
        check(!is_shared, || "it has a valid gossip key".to_owned())?;
        hosts.connected_agents(2)
    });
    assert_no_plaintext(&hosts.path("capture"));
}
