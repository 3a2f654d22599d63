//! Two hosts on one link. Each has a second namespace for its device, as an agent has.

use std::fs::File;
use std::io::Read as _;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd as _;
use std::process::{Child, Command, Stdio};
use std::{env, thread};

use shoal_wireguard::{
    Config, DEFAULT_PORT, Peer, Status, Subnet, WireGuard, generate_key, probe, public_key,
};

use crate::wait::{SOON, eventually};

/// A process that is killed on drop.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

pub struct Namespace(Process);

impl Namespace {
    pub fn new() -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; read line"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = Process(command.spawn().unwrap());
        holder
            .0
            .stdout
            .take()
            .unwrap()
            .read_exact(&mut [0])
            .unwrap();
        Self(holder)
    }

    pub fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.0.0.id())
    }

    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let file = File::open(self.path()).unwrap();
        let inside = || {
            rustix::thread::move_into_link_name_space(file.as_fd(), None).unwrap();
            work()
        };
        thread::scope(|scope| scope.spawn(inside).join().unwrap())
    }

    pub fn sh(&self, script: &str) -> String {
        let output = self.enter(|| Command::new("sh").args(["-ec", script]).output().unwrap());
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn udp(&self, address: &str) -> UdpSocket {
        let socket = self.enter(|| UdpSocket::bind(address).unwrap());
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket
    }
}

/// Host N has 192.0.2.N on the link, and 10.0.N.1 in the tunnel.
pub struct Host {
    pub device: WireGuard,
    pub config: Config,
    pub outer: Namespace,
    pub inner: Namespace,
}

impl Host {
    /// The first host uses the kernel's WireGuard if there is one. The second never does.
    pub fn pair() -> Option<(Self, Self)> {
        let tun = ["--net", "ip", "tuntap", "add", "mode", "tun"];
        if !Command::new("unshare")
            .args(tun)
            .output()
            .is_ok_and(|it| it.status.success())
        {
            shoal_testkit::skip("needs root, ip and /dev/net/tun");
            return None;
        }
        let [(mut a, first), (mut b, second)] = [1, 2].map(Self::new);
        a.config.peers.push(second);
        b.config.peers.push(first);
        let other = b.outer.0.0.id();
        a.outer.sh(&format!(
            "ip link add eth0 type veth peer name eth0 netns {other}"
        ));
        a.outer
            .sh("ip address add 192.0.2.1/24 dev eth0; ip link set eth0 up");
        b.outer
            .sh("ip address add 192.0.2.2/24 dev eth0; ip link set eth0 up");
        b.inner.sh("ip tuntap add wg mode tun");
        Some((a, b))
    }

    fn new(number: u8) -> (Self, Peer) {
        let (key, address) = (generate_key().unwrap(), Ipv4Addr::new(10, 0, number, 1));
        let (outer, inner) = (Namespace::new(), Namespace::new());
        let config = Config {
            interface: "wg".into(),
            namespace: inner.path(),
            private_key: key.into(),
            port: DEFAULT_PORT.into(),
            address: address.into(),
            routes: vec![Subnet::new(address, 16)],
            ..Config::default()
        };
        let peer = Peer {
            name: format!("host{number}"),
            public_key: public_key(&key).into(),
            endpoint: format!("192.0.2.{number}:{DEFAULT_PORT}"),
            allowed_ips: vec![Subnet::new(address, 24)],
            address: address.into(),
            boot: "first".into(),
        };
        (
            Self {
                device: WireGuard::default(),
                config,
                outer,
                inner,
            },
            peer,
        )
    }

    pub fn apply(&mut self) {
        self.outer.enter(|| self.device.apply(Some(&self.config)));
    }

    pub fn status(&self) -> Status {
        self.device.status().unwrap()
    }

    /// The largest packet that the peer returns.
    pub fn probe(&self) -> Option<u32> {
        probe(&self.status()).ok()?.first()?.largest
    }

    pub fn wait_for_tunnel(&self) {
        eventually(|| self.status().error.is_empty() && self.probe() == Some(self.status().mtu));
    }
}

pub fn connect(a: &mut Host, b: &mut Host) {
    a.apply();
    b.apply();
    assert_eq!([a.status().error, b.status().error], ["", ""]);
    assert!(a.status().kernel || env::var_os("SHOAL_TEST_KERNEL_WIREGUARD").is_none());
    b.wait_for_tunnel();
}
