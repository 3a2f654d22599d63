//! A secure cluster whose addresses come from dnsmasq, late and changing, in network namespaces of its own.

use std::fs::{self, Permissions};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use shoal_fixture::islands::{self, Islands};
use shoal_fixture::wait::until;
use shoal_pki::TrustStore;

use crate::process::{Node, PATIENCE, SHOAL, run};

const MASTER: usize = 0;
const AGENT: usize = 1;
const ATTEMPT: Duration = Duration::from_secs(1);

/// DHCP only: no DNS, no probes and no files of this machine.
const DNSMASQ: &str = "--no-daemon --conf-file=/dev/null --port=0 --no-resolv --no-hosts --no-ping --leasefile-ro \
    --log-facility=- --interface=switch --dhcp-authoritative --dhcp-range=10.73.0.10,10.73.0.99,1h";

const LEASE_SCRIPT: &str = r#"#!/bin/sh
ip -4 address flush dev "$interface"
[ "$1" != bound ] || ip address add "$ip/$mask" dev "$interface"
"#;

/// Serves a page that differs with every start of its process.
const SERVICE: &str = r#"[service.web]
command = 'cat /proc/sys/kernel/random/uuid > index.html; exec busybox httpd -f -p $PORT_HTTP'
ports.http = { publish = 8080 }
health = { http = "/", interval = "1s" }
"#;

const AGENT_CONFIG: &str = r#"resources = "cpus:2;mem:512;disk:512;ports:[31000-31100]"
isolation = "posix"
switch_user = false
"#;

struct Lan {
    islands: Islands,
    directory: tempfile::TempDir,
}

impl Lan {
    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o700)).unwrap();
    }

    fn command(&self, machine: usize, program: &str, line: &str) -> Command {
        let mut command = self.islands.command(machine, Path::new(program));
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap());
        command.args(line.split(' ')).current_dir(&self.directory);
        command
    }

    fn must(&self, machine: usize, program: &str, line: &str) -> String {
        let (code, output, error) = run(&mut self.command(machine, program, line));
        assert_eq!(code, Some(0), "{line}: {error}");
        output
    }

    /// Runs a command with the admin context, as soon as the master answers.
    fn admin(&self, line: &str) -> String {
        until(line, PATIENCE, || {
            let mut command = self.command(MASTER, SHOAL, line);
            let (code, output, error) = run(command.env("SHOAL_CONTEXT", "0/admin.toml"));
            (code == Some(0)).then_some(output).ok_or(error)
        })
    }

    fn start(&self, machine: usize) -> Node {
        let line = format!("node --config {machine}/shoal.toml --lifeline");
        Node::start(self.command(machine, SHOAL, &line).stdin(Stdio::piped()))
    }

    /// The client id decides whether the server renews a lease or grants another.
    fn lease(&self, machine: usize, host: u8) {
        let line = format!(
            "udhcpc -fqn -t 30 -T 1 -i eth0 -s ./lease -r 10.73.0.{host} -x 0x3d:00{host:02x}"
        );
        self.must(machine, "busybox", &line);
    }

    fn lose_lease(&self, machine: usize) {
        self.must(machine, "ip", "-4 address flush dev eth0");
    }

    fn await_certificate(&self, machine: usize, host: u8) {
        let data = self.directory.path().join(format!("{machine}/data"));
        until("the certificate has the new address", PATIENCE, || {
            let state = TrustStore::open(&data).unwrap().current();
            let is_renewed = state.info.hosts.contains(&format!("10.73.0.{host}"));
            is_renewed
                .then_some(())
                .ok_or_else(|| state.info.hosts.join(" "))
        });
    }
}

fn at(host: u8, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 73, 0, host], port))
}

fn published_page(host: u8) -> String {
    let fetch = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&at(host, 8080), ATTEMPT)?;
        stream.set_read_timeout(Some(ATTEMPT))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response).map(|_| response)
    };
    until("the published port answers", PATIENCE, || {
        let response = fetch().map_err(|error| error.to_string())?;
        let page = response
            .lines()
            .last()
            .filter(|_| response.contains(" 200 OK"));
        page.map(str::to_owned).ok_or(response)
    })
}

fn await_dns(server: u8, host: u8) {
    let client = UdpSocket::bind(at(254, 0)).unwrap();
    client.set_read_timeout(Some(ATTEMPT)).unwrap();
    let query = b"\0\x07\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x05shoal\0\0\x01\0\x01";
    until("DNS has the agent's address", PATIENCE, || {
        client.send_to(query, at(server, 8600)).unwrap();
        let mut response = [0; 512];
        let length = client.recv(&mut response).map_err(|it| it.to_string())?;
        let response = &response[..length];
        response
            .ends_with(&[10, 73, 0, host])
            .then_some(())
            .ok_or_else(|| format!("{response:?}"))
    });
}

#[test]
fn nodes_wait_for_a_lease_and_follow_a_new_one() {
    if let Err(why) = islands::possible() {
        return shoal_testkit::skip(&why);
    }
    if !["dnsmasq", "busybox"]
        .into_iter()
        .all(shoal_testkit::require_tool)
    {
        return;
    }
    let lan = Lan {
        islands: Islands::new(2),
        directory: tempfile::tempdir().unwrap(),
    };
    lan.write("lease", LEASE_SCRIPT);
    lan.write("web.toml", SERVICE);
    lan.write("0/shoal.toml", "dns = ':8600'\n");
    lan.write("1/shoal.toml", AGENT_CONFIG);
    let mut server = Node::start(Command::new("dnsmasq").args(DNSMASQ.split(' ')));
    server.until(&["IP range"]);
    lan.lease(MASTER, 10);
    lan.lease(AGENT, 11);
    lan.must(
        MASTER,
        SHOAL,
        "cluster init --dir 0 --name m --roles master --http-port 6060",
    );
    let mut master = lan.start(MASTER).started();
    lan.write("token", &lan.admin("cluster token create"));
    lan.must(
        AGENT,
        SHOAL,
        "cluster join --dir 1 --name a --token-file token",
    );

    // The agent boots before it has a lease.
    lan.lose_lease(AGENT);
    lan.must(AGENT, SHOAL, "config check 1/shoal.toml");
    let mut agent = lan.start(AGENT);
    agent.until(&["waiting for an address", "eth0"]);
    lan.lease(AGENT, 21);
    lan.admin("apply web.toml");
    let page = published_page(21);
    assert_contexts_on_agent(&lan);

    lan.lose_lease(AGENT);
    agent.until(&["has lost its address"]);
    lan.lease(AGENT, 21);
    agent.until(&["has its address again"]);

    lan.lease(AGENT, 31);
    agent.until(&["the address has changed", "10.73.0.31"]);
    await_dns(10, 31);
    assert_eq!(published_page(31), page);
    lan.await_certificate(AGENT, 31);

    lan.lease(MASTER, 20);
    lan.await_certificate(MASTER, 20);
    lan.admin("run -- true");
    await_dns(20, 31);
    assert_eq!(published_page(31), page);
    agent.end();
    master.end();
    let starts = agent.seen.iter().filter(|it| it.contains("node started"));
    assert_eq!(starts.count(), 2, "{:#?}", agent.seen);

    assert_literal_address_waits(&lan);
}

fn assert_contexts_on_agent(lan: &Lan) {
    lan.must(
        AGENT,
        SHOAL,
        "members --context=0/admin.toml --addr=https://10.73.0.21:5050",
    );
    for line in ["status", "status --context=1/context.toml"] {
        let (_, _, error) = run(&mut lan.command(AGENT, SHOAL, line));
        assert!(
            error.contains("to get a context") && !error.contains("shoal dev"),
            "{error}"
        );
    }
}

fn assert_literal_address_waits(lan: &Lan) {
    // A literal address stays literal, and the message names the remedy.
    let line = "node --config 1/shoal.toml --bind 10.73.0.11";
    let mut pinned = Node::start(&mut lan.command(AGENT, SHOAL, line));
    pinned.until(&["waiting for an address", "bind = ", "10.73.0.31 (eth0)"]);
    pinned.signal(Signal::HUP);
    pinned.end();
}
