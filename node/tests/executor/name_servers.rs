//! Running tasks on a host whose name servers and address change. The host is a pair of private namespaces.

use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

use rustix::thread::UnshareFlags;
use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::Image;
use shoal_api::network::{Network, PortMapping, Transport};
use shoal_api::task::Demand;

use super::isolation::{isolated, launch, until};
use super::networks::within;
use super::*;

/// A host without name servers, and a second machine on its LAN.
const HOST: &str = "mount -t tmpfs run /run; cd /run; mkdir upper work sys
    mount -t overlay etc -o lowerdir=/etc,upperdir=upper,workdir=work /etc
    mount -t sysfs sys sys; for d in class/net devices/virtual/net; do mount --bind sys/$d /sys/$d; done
    ln -sf ../run/stub /etc/resolv.conf
    ip link set lo up; ip netns add lan; ip link add wan up type veth peer name wan netns lan
    ip address add 192.0.2.10/24 dev wan; ip -n lan address add 192.0.2.1/24 dev wan; ip -n lan link set wan up";

fn on_lan<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    networks::in_namespace("/run/netns/lan", work)
}

/// Answers each query with its header and the server's own address.
fn serve(address: &'static str) {
    let socket = UdpSocket::bind((address, 53)).unwrap();
    std::thread::spawn(move || {
        let mut header = [0; 12];
        while let Ok((_, client)) = socket.recv_from(&mut header) {
            let _lost = socket.send_to(&[&header, address.as_bytes()].concat(), client);
        }
    });
}

/// A file of `/etc`, as a process sees it.
fn etc_path(pid: u32, name: &str) -> PathBuf {
    Path::new(&format!("/proc/{pid}/root"))
        .join("etc")
        .join(name)
}

fn etc(pid: u32, name: &str) -> String {
    fs::read_to_string(etc_path(pid, name)).unwrap_or_default()
}

/// The server that answers a query of this process.
fn ask(pid: u32) -> Option<String> {
    let text = etc(pid, "resolv.conf");
    let server = text
        .lines()
        .find_map(|line| line.strip_prefix("nameserver "))?;
    let socket = within(pid, || UdpSocket::bind("0.0.0.0:0").unwrap());
    socket
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    socket.connect((server, 53)).ok()?;
    socket.send(&[0; 12]).ok()?;
    let mut response = [0; 64];
    let length = socket.recv(&mut response).ok()?;
    String::from_utf8(response[12..length].to_vec()).ok()
}

/// Replaces a file of the host by a rename, and waits until all tasks use the new server and search domain.
fn switch(file: &str, server: &str, pids: &[u32]) {
    let search = format!("search {server}.test\n");
    fs::write(
        format!("{file}.new"),
        format!("nameserver {server}\n{search}"),
    )
    .unwrap();
    fs::rename(format!("{file}.new"), file).unwrap();
    for (task, pid) in pids.iter().enumerate() {
        until(&format!("task {task} uses {server}"), || {
            etc(*pid, "resolv.conf").contains(&search) && ask(*pid).as_deref() == Some(server)
        });
    }
}

/// Starts tasks without and with an image, first on the bridge and then on the host network.
fn start(prepare: &str) -> Option<(Home, Life, Vec<u32>)> {
    let mut home = isolated(&[Isolator::Images])?;
    if !["ip", "nft"].into_iter().all(shoal_testkit::require_tool)
        || !shoal_testkit::in_own_mount_namespace()
    {
        return None;
    }
    #[expect(deprecated, reason = "only unsharing the descriptor table is unsound")]
    rustix::thread::unshare(UnshareFlags::NEWNET).unwrap();
    host_script(&format!("{HOST}\n{prepare}"));
    ["127.0.0.53", "127.0.0.54"].into_iter().for_each(serve);
    on_lan(|| serve("192.0.2.1"));
    images::provide(&mut home);
    let bridge = |host| {
        let ports = vec![PortMapping {
            host,
            container: 80,
            transport: Transport::Tcp,
        }];
        Demand::Networks(vec![Network {
            ports,
            ..Network::default()
        }])
    };
    let image = || Demand::Image(Image::named("shop:1"));
    let mut life = Life::start(&home, 1);
    let mut session = life.session();
    let all = [
        vec![bridge(8001)],
        vec![bridge(8002), image()],
        vec![],
        vec![image()],
    ];
    for (number, demands) in (1..).zip(all) {
        launch(
            &life,
            &mut session,
            &key("t", number),
            shell("exec sleep 1000"),
            &demands,
        );
        let last = life.updates(&mut session, 2).remove(1);
        assert_eq!(last.state, TaskState::Running, "{last:?}");
    }
    let seen = life
        .runtime
        .block_on(life.executor.window.snapshot())
        .unwrap();
    Some((home, life, seen.pids.into_values().collect()))
}

#[test]
fn tasks_follow_a_resolver_that_starts_late_and_replaces_its_files() {
    let Some((home, life, pids)) = start("") else {
        return;
    };
    switch("/run/stub", "127.0.0.53", &pids);
    // The mount survives without the agent's help.
    life.crash();
    host_script("cp /run/stub /run/new; mv /run/new /run/stub");
    let seen = etc(pids[0], "resolv.conf");
    assert!(
        seen.contains("nameserver") && !seen.contains("nameserver 127."),
        "{seen}"
    );
    let _life = Life::start(&home, 2);
    switch("/run/stub", "127.0.0.54", &pids);
}

#[test]
fn tasks_follow_a_new_lease() {
    let Some((_home, _life, pids)) =
        start("rm /etc/resolv.conf; echo nameserver 192.0.2.9 > /etc/resolv.conf")
    else {
        return;
    };
    let _listener = within(pids[0], || TcpListener::bind("0.0.0.0:80").unwrap());
    let connect = |host| {
        let to = SocketAddr::from(([192, 0, 2, host], 8001));
        on_lan(move || TcpStream::connect_timeout(&to, PATIENCE).unwrap());
    };
    connect(10);
    let hosts = etc(pids[0], "hosts");
    host_script(
        "ip address flush dev wan; ip address add 192.0.2.20/24 dev wan; sed -i 1i# /etc/hosts",
    );
    connect(20);
    switch("/etc/resolv.conf", "192.0.2.1", &pids);
    // The bridge has had no forwarder so far.
    switch("/etc/resolv.conf", "127.0.0.53", &pids);
    assert_eq!(etc(pids[0], "hosts"), hosts);
    assert_ne!(fs::read_to_string("/etc/hosts").unwrap(), hosts);
    assert!(fs::write(etc_path(pids[0], "hosts"), "").is_err());
}
