//! Tunnels between network namespaces. `.ci/long machine` repeats these tests on a kernel with WireGuard.

mod host;
// A dependency on `shoal-fixture` would add most of Shoal to the build of the example.
#[expect(dead_code, reason = "these tests need only `eventually`")]
#[path = "../../../../../chaos-tests/testkit/fixture/src/wait.rs"]
mod wait;

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::{mem, thread};

use boringtun::noise::{Tunn, TunnResult};
use shoal_testkit::require_tool;
use shoal_wireguard::{Key, Subnet, WireGuard, generate_key, public_key};

use self::host::{Host, Namespace, Process, connect};
use self::wait::{SOON, eventually};

fn tcp(a: &Namespace, b: &Namespace) -> [TcpStream; 2] {
    let listener = a.enter(|| TcpListener::bind("10.0.1.1:0").unwrap());
    let address = listener.local_addr().unwrap();
    let client = b.enter(|| TcpStream::connect_timeout(&address, SOON).unwrap());
    [listener.accept().unwrap().0, client]
}

/// Sends enough in each direction to use the offloads.
fn exchange([a, b]: &[TcpStream; 2]) {
    let sent = (0..251).collect::<Vec<u8>>().repeat(2000);
    for (mut from, mut to) in [(a, b), (b, a)] {
        let mut received = vec![0; sent.len()];
        from.set_write_timeout(Some(SOON)).unwrap();
        to.set_read_timeout(Some(SOON)).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| from.write_all(&sent).unwrap());
            to.read_exact(&mut received).unwrap();
        });
        assert!(received == sent);
    }
}

fn receive(socket: &UdpSocket) -> Vec<u8> {
    let mut buffer = [0; 256];
    let length = socket.recv(&mut buffer).unwrap();
    buffer[..length].to_vec()
}

fn filter(host: &Host, hook: &str, rule: &str) {
    let chain = format!("chain c {{ type {hook} priority 0; {rule}; }}");
    host.outer.sh(&format!(
        "nft 'table ip {} {{ {chain}; }}'",
        hook.replace(' ', "_")
    ));
}

#[test]
fn connections_and_routes_outlive_the_owner_of_a_device() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    let connection = tcp(&a.inner, &b.inner);
    for host in [&mut a, &mut b] {
        exchange(&connection);
        host.device = WireGuard::default();
        assert!(host.inner.sh("ip route").contains("10.0.0.0/16 dev wg"));
        host.apply();
    }
    exchange(&connection);
    let predecessor = mem::take(&mut a.device);
    a.apply();
    assert_ne!(a.status().error, "");
    drop(predecessor);
    exchange(&connection);
    b.wait_for_tunnel();
    let peer = a.status().peers.remove(0);
    assert!(peer.handshake_age_seconds.is_some() && peer.received_bytes > 500_000);
    a.device.apply(None);
    assert_eq!((a.device.status(), &*a.inner.sh("ip route")), (None, ""));
}

#[test]
fn packets_that_are_sent_during_a_handover_arrive() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    let connection = tcp(&a.inner, &b.inner);
    let (far, near) = (a.inner.udp("10.0.1.1:9"), b.inner.udp("10.0.2.1:9"));
    for _ in 0..3 {
        let mut predecessor = mem::take(&mut b.device);
        let files = predecessor.hand_over();
        far.send_to(b"in", "10.0.2.1:9").unwrap();
        near.send_to(b"out", "10.0.1.1:9").unwrap();
        b.outer.enter(|| b.device.take_over(Some(&b.config), files));
        assert_eq!(receive(&near), b"in");
        assert_eq!(receive(&far), b"out");
        exchange(&connection);
    }
}

#[test]
fn a_successor_that_adopts_nothing_opens_the_device_again() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    let mut predecessor = mem::take(&mut b.device);
    drop(predecessor.hand_over());
    eventually(|| !predecessor.is_draining());
    b.apply();
    b.wait_for_tunnel();
}

#[test]
fn a_peer_can_use_only_its_allowed_ips() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    b.inner
        .sh("ip address add 10.0.3.1/32 dev lo; ip link set lo up");
    let server = a.inner.udp("10.0.1.1:9");
    let [own, other] = ["10.0.2.1:9", "10.0.3.1:9"].map(|it| b.inner.udp(it));
    other.send_to(b"refused", "10.0.1.1:9").unwrap();
    own.send_to(b"own", "10.0.1.1:9").unwrap();
    assert_eq!(receive(&server), b"own");
    a.config.peers[0].allowed_ips = vec![Subnet::new([10, 0, 3, 0].into(), 24)];
    a.apply();
    own.send_to(b"refused", "10.0.1.1:9").unwrap();
    other.send_to(b"other", "10.0.1.1:9").unwrap();
    assert_eq!(receive(&server), b"other");
}

#[test]
fn a_removed_peer_loses_access_at_once() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    let (server, client) = (a.inner.udp("10.0.1.1:9"), b.inner.udp("10.0.2.1:9"));
    let peers = mem::take(&mut a.config.peers);
    a.apply();
    client.send_to(b"removed", "10.0.1.1:9").unwrap();
    a.config.peers = peers;
    a.apply();
    a.wait_for_tunnel();
    client.send_to(b"added", "10.0.1.1:9").unwrap();
    assert_eq!(receive(&server), b"added");
}

#[test]
fn a_rebooted_peer_may_have_an_earlier_clock() {
    let Some((mut a, b)) = Host::pair() else {
        return;
    };
    a.config.peers[0].endpoint.clear();
    a.apply();
    let [own, other] = [&b.config.private_key, &b.config.peers[0].public_key]
        .map(|it| Key::try_from(&it[..]).unwrap());
    let mut noise = Tunn::new(own.into(), other.into(), None, None, 1, None);
    let [early, late, latest] =
        [(); 3].map(
            |()| match noise.format_handshake_initiation(&mut [0; 148], true) {
                TunnResult::WriteToNetwork(packet) => packet.to_vec(),
                other => panic!("{other:?}"),
            },
        );
    let socket = b.outer.udp("192.0.2.2:0");
    socket.connect("192.0.2.1:7948").unwrap();
    socket.set_nonblocking(true).unwrap();
    let answers_only_last = |initiations: &[&[u8]]| {
        let mut response = [0; 148];
        eventually(|| {
            socket.recv(&mut response).ok() == Some(92) || {
                initiations.iter().for_each(|it| drop(socket.send(it)));
                false
            }
        });
        assert_eq!(response[8..12], initiations.last().unwrap()[4..8]);
    };
    answers_only_last(&[&late]);
    answers_only_last(&[&early, &latest]);
    a.config.peers[0].boot = "second".into();
    a.apply();
    // Repetitions of `latest` may still be queued, and an answer to one needs another boot.
    eventually(|| {
        let mut response = [0; 148];
        while socket.recv(&mut response).is_ok() {
            if response[8..12] == early[4..8] {
                return true;
            }
            a.config.peers[0].boot.push('+');
            a.apply();
        }
        socket.send(&early).unwrap();
        false
    });
}

#[test]
fn a_peer_behind_nat_is_found_again_after_a_restart() {
    let Some((mut a, mut b)) = Host::pair().filter(|_| require_tool("nft")) else {
        return;
    };
    filter(
        &b,
        "nat hook postrouting",
        "udp sport 7948 snat to 192.0.2.2:40000",
    );
    filter(&b, "filter hook input", "ct state new drop");
    a.outer.sh("ip address add 192.0.2.9/24 dev eth0");
    b.config.peers[0].endpoint = "192.0.2.9:7948".into();
    connect(&mut a, &mut b);
    a.device = WireGuard::default();
    a.apply();
    b.wait_for_tunnel();
    a.apply();
    assert_eq!(a.status().peers[0].endpoint, "192.0.2.2:40000");
    a.wait_for_tunnel();
}

/// Whether the tunnel of each host is without keepalives, after each had a chance to dial back.
fn on_demand(a: &mut Host, b: &mut Host) -> [bool; 2] {
    for _ in 0..3 {
        for host in [&mut *a, &mut *b] {
            host.apply();
            // The peer answers this probe after it has read the request.
            host.wait_for_tunnel();
        }
    }
    [a, b].map(|it| it.status().peers[0].on_demand)
}

#[test]
fn keepalives_end_between_hosts_that_reach_each_other() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    eventually(|| on_demand(&mut a, &mut b) == [true, true]);
    exchange(&tcp(&a.inner, &b.inner));
    a.config.endpoint = "192.0.2.9:7948".into();
    a.apply();
    assert!(!a.status().peers[0].on_demand);
    a.outer.sh("ip address add fd00::1/64 dev eth0 nodad");
    b.outer.sh("ip address add fd00::2/64 dev eth0 nodad");
    a.config.peers[0].endpoint = "[fd00::2]:7948".into();
    b.config.peers[0].endpoint = "[fd00::1]:7948".into();
    (a.device, b.device) = Default::default();
    connect(&mut a, &mut b);
    eventually(|| on_demand(&mut a, &mut b) == [true, true]);
}

#[test]
fn a_host_behind_nat_or_a_stateful_firewall_keeps_its_keepalives() {
    for (hook, rule) in [
        ("filter hook input", "ct state new drop"),
        (
            "nat hook postrouting",
            "udp sport 7948 snat to 192.0.2.2:40000",
        ),
    ] {
        let Some((mut a, mut b)) = Host::pair().filter(|_| require_tool("nft")) else {
            return;
        };
        filter(&b, hook, rule);
        // A handshake from outside would create a second mapping, which changes the source port of `a`.
        filter(
            &b,
            "filter hook prerouting",
            "udp sport 7948 ct state new drop",
        );
        // The gateway's mapping exists only if the host behind it sends first.
        b.apply();
        a.apply();
        // The first handshake of that host found no listener.
        b.config.peers[0].boot = "second".into();
        b.apply();
        eventually(|| on_demand(&mut a, &mut b)[0]);
        assert_eq!(on_demand(&mut a, &mut b), [true, false], "{rule}");
    }
}

#[test]
fn a_probe_finds_a_path_that_loses_large_packets() {
    let Some((mut a, mut b)) = Host::pair().filter(|_| require_tool("nft")) else {
        return;
    };
    connect(&mut a, &mut b);
    filter(&b, "filter hook input", "meta length > 1350 drop");
    eventually(|| a.probe() == Some(1280));
    assert_eq!(a.status().mtu, 1420);
    a.outer.sh("ip route add 192.0.2.2 dev eth0 mtu 1350");
    a.apply();
    assert_eq!(a.status().mtu, 1270);
    a.wait_for_tunnel();
}

#[test]
fn packets_that_exceed_the_path_mtu_are_fragmented() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    for host in [&mut a, &mut b] {
        host.outer.sh("ip link set eth0 mtu 1300");
        host.config.mtu = 1420;
    }
    connect(&mut a, &mut b);
    exchange(&tcp(&a.inner, &b.inner));
}

#[test]
fn a_port_in_use_is_reported_and_retried() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    let other = a.outer.udp("0.0.0.0:7948");
    b.apply();
    a.apply();
    assert_eq!(
        a.status().error,
        "UDP port 7948 is in use: set another `wireguard_port`"
    );
    drop(other);
    a.wait_for_tunnel();
}

#[test]
fn a_damaged_device_is_repaired() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    for damage in [
        "ip link set wg down",
        "ip address flush wg",
        "ip link delete wg",
    ] {
        a.inner.sh(damage);
        a.apply();
        a.wait_for_tunnel();
        assert!(a.inner.sh("ip route").contains("10.0.0.0/16 dev wg"));
    }
}

#[test]
fn the_key_the_port_and_the_addresses_can_change() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    a.outer.sh("ip address add fd00::1/64 dev eth0 nodad");
    b.outer.sh("ip address add fd00::2/64 dev eth0 nodad");
    let key = generate_key().unwrap();
    (a.config.private_key, a.config.port) = (key.into(), 7000);
    a.config.address += 1;
    a.config.routes[0].prefix = 20;
    a.config.peers[0].endpoint = "[fd00::2]:7948".into();
    let peer = &mut b.config.peers[0];
    (peer.public_key, peer.address) = (public_key(&key).into(), a.config.address);
    peer.endpoint = "[fd00::1]:7000".into();
    b.device = WireGuard::default();
    connect(&mut a, &mut b);
    assert_eq!(a.status().peers[0].endpoint, "[fd00::2]:7948");
    let state = a.inner.sh("ip route; ip -4 address");
    assert!(state.contains("/20") && !state.contains("/16") && !state.contains("10.0.1.1"));
}

#[test]
fn malformed_datagrams_are_counted_and_change_nothing() {
    let Some((mut a, mut b)) = Host::pair() else {
        return;
    };
    connect(&mut a, &mut b);
    let socket = a.outer.udp("192.0.2.1:0");
    for (kind, length) in [
        (0, 0),
        (4, 3),
        (1, 148),
        (2, 92),
        (3, 64),
        (4, 32),
        (4, 65_507),
    ] {
        let mut datagram = vec![kind];
        datagram.resize(length, 0);
        socket.send_to(&datagram, "192.0.2.2:7948").unwrap();
    }
    eventually(|| b.status().dropped_packets >= 6);
    assert_eq!(b.status().peers[0].endpoint, "192.0.2.1:7948");
    b.wait_for_tunnel();
}

#[test]
fn wireguard_go_is_a_compatible_initiator_and_responder() {
    let Some((mut a, b)) = Host::pair().filter(|_| require_tool("wireguard-go")) else {
        return;
    };
    a.config.peers[0].endpoint.clear();
    a.apply();
    let mut command = Command::new("unshare");
    let script = "mount -t tmpfs run /run && cd /run && exec wireguard-go --foreground go";
    command
        .args(["--mount", "sh", "-c", script])
        .stderr(Stdio::null());
    let go = b.outer.enter(|| Process(command.spawn().unwrap()));
    let path = format!("/proc/{}/cwd/wireguard/go.sock", go.0.id());
    let open = || std::os::unix::net::UnixStream::connect(&path);
    eventually(|| open().is_ok());
    let [own, other] = [&b.config.private_key, &b.config.peers[0].public_key].map(|key| {
        key.iter()
            .map(|it| format!("{it:02x}"))
            .collect::<Vec<_>>()
            .concat()
    });
    let settings = format!(
        "set=1\nprivate_key={own}\nlisten_port=7948\n\
         public_key={other}\nendpoint=192.0.2.1:7948\nallowed_ip=10.0.1.0/24\n\n"
    );
    let (mut control, mut reply) = (open().unwrap(), [0; 7]);
    control.write_all(settings.as_bytes()).unwrap();
    control.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"errno=0");
    b.outer
        .sh("ip address add 10.0.2.1/16 dev go; ip link set go up");
    let connection = tcp(&a.inner, &b.outer);
    exchange(&connection);
    a.config.peers[0].endpoint = "192.0.2.2:7948".into();
    a.config.peers[0].boot = "second".into();
    a.apply();
    exchange(&connection);
}
