//! Tests of what counts as a failing neighbour.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use shoal_site::network::Service;

use super::*;
use crate::limits::ROUTER_CHECK;

const WEB: Ipv4Addr = Ipv4Addr::new(10, 213, 1, 3);

/// One instance, and the router's memory of it.
struct World {
    handshakes: Handshakes,
    table: Table,
    reading: Reading,
    listening: Vec<&'static str>,
    established: Vec<&'static str>,
    now: Instant,
}

impl World {
    fn new(listening: &[&'static str]) -> World {
        let table = Table {
            services: vec![Service {
                id: "/web".into(),
                ..Service::default()
            }],
            tasks: vec![Task {
                service: "/web".into(),
                address: WEB.into(),
                is_ready: true,
                ..Task::default()
            }],
            ..Table::default()
        };
        World {
            handshakes: Handshakes::default(),
            table,
            reading: Reading::default(),
            listening: listening.into(),
            established: Vec::new(),
            now: Instant::now(),
        }
    }

    /// Lets neighbours connect before each check. Returns the error of the last check.
    fn run(&mut self, time: Duration, failing: &[u16], working: &[u16]) -> Option<String> {
        let (end, mut found) = (self.now + time, Vec::new());
        while self.now < end {
            self.now += ROUTER_CHECK;
            let entry = |port: &u16| (SocketAddrV4::new(WEB, *port), self.now);
            let Reading { tried, accepted } = &mut self.reading;
            tried.extend(failing.iter().chain(working).map(entry));
            accepted.extend(working.iter().map(entry));
            for all in [tried, accepted] {
                all.retain(|_, at| self.now < *at + HANDSHAKE_MEMORY);
            }
            let parse = |all: &[&str]| all.iter().map(|it| it.parse().unwrap()).collect();
            let sockets = |_| {
                Some(Sockets {
                    listening: parse(&self.listening),
                    established: parse(&self.established),
                })
            };
            let own = (&self.table, Subnet::around(WEB, 24));
            found = self.handshakes.judge(own, &self.reading, sockets, self.now);
        }
        found.pop().map(|it| it.error)
    }
}

const SHORT: Duration = Duration::from_secs(15);
const LONG: Duration = Duration::from_secs(60);

#[test]
fn a_port_that_breaks_is_reported_until_its_evidence_ends() {
    let broken = || {
        let mut world = World::new(&["0.0.0.0:90"]);
        assert_eq!(world.run(ROUTER_CHECK, &[], &[80]), None);
        let error = world.run(SHORT, &[80], &[90]).unwrap();
        assert!(error.ends_with("10.213.1.3:80: nothing listens on that port"));
        world
    };
    assert_eq!(broken().run(ROUTER_CHECK, &[], &[80]), None);
    assert_eq!(broken().run(HANDSHAKE_MEMORY, &[], &[90]), None);
    let mut world = broken();
    world.listening.push("[::]:80");
    assert_eq!(world.run(ROUTER_CHECK, &[], &[]), None);
    assert_eq!(world.run(SHORT, &[], &[]), None);
    assert!(world.run(LONG, &[80], &[]).unwrap().contains("may hang"));
    let mut world = broken();
    world.table.tasks[0].is_ready = false;
    assert_eq!(world.run(ROUTER_CHECK, &[80], &[]), None);
}

#[test]
fn a_new_instance_has_time_to_listen_on_the_ports_of_its_predecessor() {
    let mut world = World::new(&["0.0.0.0:90"]);
    world.run(LONG, &[], &[80]);
    world.table.tasks[0].id = "next".into();
    world.reading = Reading::default();
    assert_eq!(world.run(LISTEN_GRACE, &[80], &[90]), None);
    assert!(world.run(ROUTER_CHECK, &[80], &[90]).is_some());
}

#[test]
fn a_port_without_a_listener_counts_only_if_the_service_has_no_other_client() {
    assert!(World::new(&[]).run(LONG, &[443], &[]).is_some());
    let mut world = World::new(&["0.0.0.0:80"]);
    world.established = vec!["127.0.0.1:80", "10.213.1.3:40000"];
    assert!(world.run(LONG, &[443], &[]).is_some());
    world.established = vec!["10.213.1.3:80"];
    assert_eq!(world.run(ROUTER_CHECK, &[443], &[]), None);
    let mut world = World::new(&["0.0.0.0:80"]);
    assert_eq!(world.run(ROUTER_CHECK, &[443], &[80]), None);
    assert_eq!(world.run(LONG, &[443], &[]), None);
    world.listening.push("127.0.0.1:443");
    assert!(
        world
            .run(SHORT, &[443], &[80])
            .unwrap()
            .contains("loopback")
    );
}

#[test]
fn stray_connections_and_jobs_are_not_reported() {
    let mut world = World::new(&[]);
    world.run(LONG, &[], &[]);
    for _ in 0..2 {
        assert_eq!(world.run(ROUTER_CHECK, &[80], &[]), None);
        assert_eq!(world.run(SHORT, &[], &[]), None);
    }
    world.table.tasks[0].service = "backup".into();
    assert_eq!(world.run(LONG, &[80], &[]), None);
}

#[test]
fn the_kernel_reports_handshakes_and_sockets() {
    crate::tools::in_new_namespace("nft", || {
        let netlink = shoal_netlink::route::Netlink::open().unwrap();
        netlink
            .set_up(shoal_netlink::route::LOOPBACK, None)
            .unwrap();
        // Loopback stands for a task and its link.
        let rules = super::super::tests::ruleset(&[]).replacement();
        let is_kept = |it: &&str| !it.contains("fib ") && !it.contains("dport != 53");
        let rules = Vec::from_iter(rules.lines().filter(is_kept)).join("\n");
        let rules = rules.replace("\"task*\"", "\"lo\"");
        let script = rules + "\nadd element ip shoal tasks { 127.0.0.1 }\n";
        crate::tools::run("nft", &["-f", "-"], &script).unwrap();
        assert!(Reading::take().unwrap().tried.is_empty());
        let [open, closed] = [80, 81].map(|it| SocketAddrV4::new(Ipv4Addr::LOCALHOST, it));
        let (_listener, start) = (TcpListener::bind(open).unwrap(), Instant::now());
        let _client = TcpStream::connect(open).unwrap();
        TcpStream::connect(closed).unwrap_err();
        let Reading { tried, accepted } = Reading::take().unwrap();
        assert_eq!(Vec::from_iter(tried.keys()), [&open, &closed]);
        assert_eq!(Vec::from_iter(accepted.keys()), [&open]);
        let range = start - HANDSHAKE_SLACK..Instant::now() + HANDSHAKE_SLACK;
        assert!(range.contains(&tried[&closed]));
        let sockets = Sockets::take().unwrap();
        assert_eq!(sockets.listening, [open.into()]);
        assert_eq!(sockets.established.len(), 2);
    });
}
