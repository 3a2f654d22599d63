//! Requests to the kernel in new namespaces, checked with `ip` and `nft`.

use std::fs::File;
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::namespace::visit;
use crate::nftables::{self, Change, Generation, Redirect};
use crate::route::{Address, LOOPBACK, Netlink, Route};
use crate::{conntrack, limits, sockets, wireguard};

const A: Ipv4Addr = Ipv4Addr::new(10, 9, 0, 1);
const B: Ipv4Addr = Ipv4Addr::new(10, 9, 0, 2);
const DEADLINE: Duration = Duration::from_secs(60);

fn namespace() -> io::Result<File> {
    let mut child = Command::new("unshare")
        .args(["--net", "sh", "-c", "echo; cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let ready = child.stdout.as_mut().unwrap().read_exact(&mut [0]);
    let file = ready.and_then(|()| File::open(format!("/proc/{}/ns/net", child.id())));
    child.wait()?;
    file
}

fn isolated(test: impl FnOnce(Netlink) -> io::Result<()>) {
    let Ok(space) = namespace() else {
        return shoal_testkit::skip("needs root");
    };
    if ["ip", "nft"].into_iter().all(shoal_testkit::require_tool) {
        let netlink = visit(&space, Netlink::open).unwrap();
        netlink.set_up(LOOPBACK, None).unwrap();
        visit(&space, || test(netlink)).unwrap();
    }
}

fn run(line: &str) -> String {
    let output = Command::new("sh").args(["-c", line]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_redirect_reaches_a_server_behind_a_bridge() {
    isolated(|outer| {
        let space = namespace()?;
        let inner = visit(&space, Netlink::open)?;
        outer.add_bridge("br", &[2, 0, 0, 0, 0, 1], Some(1400))?;
        let bridge = outer.link("br")?;
        assert_eq!(
            (&*bridge.kind, bridge.mtu, bridge.hardware[5], bridge.is_up),
            ("bridge", 1400, 1, false)
        );
        outer.set_up(bridge.index, None)?;
        outer.add_address(&Address {
            peer: B,
            ..Address::new(bridge.index, A, 32)
        })?;
        outer.add_veth("port", 1400, "eth0", &space)?;
        outer.attach(outer.link("port")?.index, &bridge)?;
        assert_eq!(outer.link("port")?.master, Some(bridge.index));
        assert!(run("ip -d link show port").contains("hairpin on"));
        assert_eq!(outer.link_towards(B.into())?.name, "br");
        let end = inner.link("eth0")?.index;
        inner.set_up(LOOPBACK, None)?;
        inner.set_up(end, None)?;
        inner.add_address(&Address::new(end, B, 32))?;
        inner.add_route(&Route::via(end, A))?;
        let (tcp, udp) = (TcpListener::bind((A, 53))?, UdpSocket::bind((A, 53))?);
        let loopback = SocketAddrV4::new([127, 0, 0, 11].into(), 53);
        visit(&space, || {
            Redirect {
                loopback,
                client: B,
                server: A,
            }
            .install(c"t")?;
            TcpStream::connect_timeout(&loopback.into(), DEADLINE)?;
            UdpSocket::bind("0.0.0.0:0")?.send_to(b"x", loopback)
        })?;
        udp.set_read_timeout(Some(DEADLINE))?;
        assert_eq!(
            [tcp.accept()?.1.ip(), udp.recv_from(&mut [0])?.1.ip()],
            [B, B]
        );
        outer.delete_link("port")?;
        assert_eq!(
            inner.link("eth0").unwrap_err().raw_os_error(),
            Some(libc::ENODEV)
        );
        outer.delete_link("port")
    });
}

#[test]
fn addresses_and_routes_are_added_and_deleted_idempotently() {
    isolated(|netlink| {
        let plain = Address::new(LOOPBACK, A, 32);
        let labelled = |label: &str| Address {
            label: Some(label.into()),
            lifetime_seconds: Some(900),
            ..plain.clone()
        };
        let route = Route {
            source: Some(A),
            protocol: 83,
            ..Route::new(LOOPBACK, B, 31)
        };
        for _ in 0..2 {
            netlink.add_address(&labelled("lo:a"))?;
            netlink.add_route(&route)?;
        }
        netlink.delete_address(&labelled("lo:b"))?;
        assert!(run("ip address").contains("dynamic lo:a"));
        assert!(netlink.addresses(LOOPBACK)?.contains(&plain));
        assert_eq!(netlink.routes(LOOPBACK)?, [route]);
        for _ in 0..2 {
            netlink.delete_route(&route)?;
            assert_eq!(netlink.routes(LOOPBACK)?, []);
            netlink.delete_address(&plain)?;
        }
        assert!(!netlink.addresses(LOOPBACK)?.contains(&plain));
        Ok(())
    });
}

#[test]
fn changes_apply_only_to_the_expected_generation() {
    isolated(|_| {
        let first = Generation::current()?.next();
        run("nft 'add table t; add chain t c; add set t s { type ipv4_addr . ipv4_addr; }'");
        let changes = [
            Change::Add("s".into(), vec![vec![A, A], vec![A, B]]),
            Change::Balance("c".into(), vec![A, B]),
        ];
        let second = nftables::apply(c"t", first, &changes)?;
        let deletion = [Change::Delete("s".into(), vec![vec![A, A]])];
        assert!(nftables::apply(c"t", first, &deletion).is_err());
        let mut last = nftables::apply(c"t", second, &deletion)?;
        let listing = run("nft list ruleset");
        assert!(listing.contains("{ 10.9.0.1 . 10.9.0.2 }"), "{listing}");
        assert!(
            listing.contains("dnat to numgen inc mod 2 map { 0 : 10.9.0.1, 1 : 10.9.0.2 }"),
            "{listing}"
        );
        for count in 1..=limits::CHANGES {
            let largest =
                (0..count).map(|_| Change::Balance("c".into(), vec![A; limits::ELEMENTS / count]));
            last = nftables::apply(c"t", last, &Vec::from_iter(largest))?;
        }
        assert_eq!(Generation::current()?, last);
        // With its frame, this batch has 64 messages, and fails at its end.
        let additions = (0..15).map(|_| Change::Balance("c".into(), vec![A]));
        let failing =
            additions.chain(["c", "absent"].map(|it| Change::Balance(it.into(), Vec::new())));
        assert!(nftables::apply(c"t", last, &Vec::from_iter(failing)).is_err());
        Ok(())
    });
}

#[test]
fn only_the_chosen_flow_and_socket_end() {
    isolated(|_| {
        run(
            "nft 'add table t; add chain t c { type filter hook output priority 0; }; add rule t c ct state new'",
        );
        let _server = TcpListener::bind("127.0.0.1:80")?;
        let [chosen, other] = [(); 2].map(|()| TcpStream::connect("127.0.0.1:80").unwrap());
        let (port, mut seen) = (chosen.local_addr()?.port(), 0);
        TcpStream::connect("127.0.0.1:81").unwrap_err();
        let mut open = Vec::new();
        conntrack::each_open(|flow| open.push(flow.original.destination.port()))?;
        assert_eq!(open, [80, 80]);
        conntrack::delete(|_, flow| flow.original.destination.port() == 81)?;
        for _ in 0..2 {
            conntrack::delete(|protocol, flow| {
                seen += 1;
                protocol == libc::IPPROTO_TCP && flow.original.source.port() == port
            })?;
        }
        assert_eq!(seen, 2 + 1);
        let ends = [port, 80].map(|it| SocketAddrV4::new(Ipv4Addr::LOCALHOST, it));
        match sockets::abort(&[ends.into()].into()) {
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => {
                shoal_testkit::skip("needs CONFIG_INET_DIAG_DESTROY")
            }
            aborted => assert!(
                aborted.and(chosen.take_error())?.is_some() && other.take_error()?.is_none()
            ),
        }
        Ok(())
    });
}

#[test]
fn wireguard_lists_the_peers_that_were_set() {
    isolated(|netlink| {
        let device = wireguard::Device::open("wg")?;
        match netlink.add_wireguard("wg", None) {
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => {
                shoal_testkit::skip("needs WireGuard in the kernel");
                return Ok(());
            }
            added => added?,
        }
        let endpoint = "127.0.0.1:9".parse().ok();
        device.listen(&[1; 32], 7948)?;
        device.set_peer(&[2; 32], endpoint, 25, [(A, 32), (B, 32)].into_iter())?;
        device.set_peer(&[3; 32], None, 25, [].into_iter())?;
        device.remove_peer(&[3; 32])?;
        let peers = device.peers()?.into_iter().map(|it| (it.key, it.endpoint));
        assert_eq!(Vec::from_iter(peers), [([2; 32], endpoint)]);
        Ok(())
    });
}
