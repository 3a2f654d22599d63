//! The data plane process: connections outlive the agent, and an upgrade refuses none.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::thread;

use rustix::process::Signal;
use shoal_fixture::nodes::{Nodes, SOON};
use shoal_fixture::process::{self, ProcessId};
use shoal_fixture::wait::{check, seconds, until};
use shoal_fixture::{http, machine};

const ECHO: &str = r#"[service.echo]
ports.echo = { publish = PUBLISHED, protocol = "both", publish_protocol = "both" }
command = ["python3", "-c", """
import os, socket, threading
address = ("", int(os.environ["PORT_ECHO"]))
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(address)
tcp = socket.create_server(address)
def datagrams():
    while True: udp.sendto(*udp.recvfrom(9))
def stream(client):
    while data := client.recv(9): client.send(data)
threading.Thread(target=datagrams).start()
while True: threading.Thread(target=stream, args=tcp.accept()[:1]).start()
"""]"#;

fn echo(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(SOON))?;
    stream.write_all(b"x")?;
    stream.read_exact(&mut [0])
}

fn open(address: SocketAddr) -> Result<TcpStream, String> {
    let stream = TcpStream::connect(address).and_then(|it| echo(&it).map(|()| it));
    stream.map_err(|error| error.to_string())
}

fn await_udp(address: SocketAddr) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(seconds(1))).unwrap();
    until("UDP is forwarded", SOON, || {
        socket.send_to(b"x", address).unwrap();
        socket.recv(&mut [0]).map_err(|error| error.to_string())
    });
}

fn await_processes(nodes: &Nodes, count: usize) -> Vec<ProcessId> {
    until(&format!("{count} data plane processes run"), SOON, || {
        let mut all = process::in_folder(&nodes.data("a1"));
        all.retain(|(_, line)| line.starts_with("shoal dataplane "));
        check(all.len() == count, || format!("{all:?}"))?;
        Ok(all.into_iter().map(|(pid, _)| pid).collect())
    })
}

fn await_metric(nodes: &Nodes, line: &str) {
    until(line, SOON, || {
        let text = http::get(&nodes.http("a1"), "/metrics", "text/plain")?.text();
        check(text.lines().any(|it| it == line), || {
            "it is missing".to_owned()
        })
    });
}

/// Restarts the agent from a copy of the binary, and waits for the takeover.
fn upgrade(nodes: &mut Nodes, copy: &str) {
    nodes.stop("a1", Signal::TERM);
    nodes.again_behind("a1", &["sh", "-c", r#"shift; exec "$0" "$@""#, copy]);
    until("the agent's log shows the takeover", SOON, || {
        check(nodes.log("a1").contains("has taken over"), || {
            nodes.log("a1")
        })
    });
}

#[test]
fn connections_survive_a_crash_and_an_upgrade_of_the_agent() {
    if !shoal_testkit::require_tool("python3") {
        return;
    }
    let mut nodes = Nodes::cluster(1, 0, &[]);
    let port = machine::free_api_port(2);
    let resources = format!("--resources=cpus:4;mem:4096;disk:8192;ports:[{port}-{port}]");
    nodes.start("a1", &["--roles=agent", &resources]);
    nodes.until_usable("m1", 1);
    assert!(!nodes.data("a1").join("agent/dataplane").exists());
    let address = SocketAddr::from((nodes.address("a1"), machine::free_api_port(2)));
    let [file, copy] = ["echo.toml", "shoal"].map(|name| nodes.path(name).display().to_string());
    fs::write(
        &file,
        ECHO.replace("PUBLISHED", &address.port().to_string()),
    )
    .unwrap();
    nodes.run("m1", &["apply", &file]);
    fs::copy(machine::shoal(), &copy).unwrap();
    let kept = until("the port is published", SOON, || open(address));
    await_udp(address);

    nodes.stop("a1", Signal::KILL);
    open(address).expect("the port stays open without the agent");
    nodes.again("a1");
    await_metric(&nodes, "shoal_proxy_open_connections 1");
    echo(&kept).expect("the connection survives a restart");
    let old = await_processes(&nodes, 1)[0];

    thread::scope(|scope| {
        let upgrading = scope.spawn(|| upgrade(&mut nodes, &copy));
        while !upgrading.is_finished() {
            open(address).expect("an upgrade refuses no connection");
        }
    });
    await_udp(address);
    echo(&kept).expect("the old process drains");
    drop(kept);
    let new = await_processes(&nodes, 1)[0];
    assert_ne!(old.0, new.0);

    new.signal(Signal::KILL);
    await_metric(&nodes, "shoal_dataplane_failures_total 1");
    let _open = until("the process is restarted", SOON, || open(address));

    // `shoal reset` moves the directory like this.
    nodes.stop("a1", Signal::KILL);
    let [from, to] = ["agent", "aside"].map(|name| nodes.data("a1").join(name));
    fs::rename(from, to).unwrap();
    await_processes(&nodes, 0);
    nodes.end();
}
