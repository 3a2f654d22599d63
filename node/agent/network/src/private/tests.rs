//! Tests of the router's decisions and rules.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Instant;

use hickory_proto::op::{Message, ResponseCode};
use shoal_api::ContainerId;
use shoal_api::network::Transport::{self, Tcp, Udp};
use shoal_netlink::conntrack::Tuple;
use shoal_netlink::nftables::{self, Change, Generation};
use shoal_site::network::{Names, Service, Table, Task};

use super::addresses::Addresses;
use super::dns;
use super::flows::Departures;
use super::plan::Plan;
use super::tunnel::Identity;
use crate::conntrack::Flow;
use crate::forwarder::Verdict;
use crate::lease::{Member, Resolution};
use crate::limits;
use crate::settings::{Subnet, TunnelPort};

const A: u8 = 1;
const PTR: u8 = 12;
const AAAA: u8 = 28;
const DB: Ipv4Addr = ip(0, 9);
/// A local task in the network of `db`.
const WEB: Ipv4Addr = ip(1, 3);
/// A local task in another network, which is internal.
const OTHER: Ipv4Addr = ip(1, 4);

const fn ip(agent: u8, place: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 213, agent, place)
}

fn table(instances: &[Ipv4Addr]) -> Table {
    let tasks = instances.iter().map(|address| Task {
        service: "/db".into(),
        address: address.to_bits(),
        networks: vec!["/shop".into()],
        is_ready: true,
        ..Task::default()
    });
    let networks = vec![Names {
        network: "/shop".into(),
        names: vec!["db".into()],
    }];
    Table {
        range: "10.213.0.0/16".parse().unwrap(),
        services: vec![Service {
            id: "/db".into(),
            address: DB.into(),
            networks,
        }],
        tasks: tasks.collect(),
        ..Table::default()
    }
}

fn plan(table: &Table, down: &[Ipv4Addr]) -> Plan {
    let members = [(WEB, "/shop"), (OTHER, "/other")].map(|(address, network)| Member {
        address,
        gateway: ip(1, 1),
        ports: Vec::new(),
        networks: vec![network.into()],
        is_internal: address == OTHER,
        names: Vec::new(),
        resolution: Resolution::default(),
    });
    Plan::new(table, Subnet::around(WEB, 24), members.into(), down)
}

fn query(name: &str, kind: u8) -> Vec<u8> {
    let mut query = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(label.len() as u8);
        query.extend(label.bytes());
    }
    [query, vec![0, 0, kind, 0, 1]].concat()
}

fn ask(from: Ipv4Addr, query: &[u8], by: Transport) -> Verdict {
    let table = table(&Vec::from_iter((3..103).map(|place| ip(2, place))));
    dns::answer(&plan(&table, &[]).names(&table), from, query, by)
}

fn response(from: Ipv4Addr, name: &str, kind: u8, by: Transport) -> Message {
    let Verdict::Respond(bytes) = ask(from, &query(name, kind), by) else {
        panic!("no response for {name}");
    };
    Message::from_vec(&bytes).unwrap()
}

#[test]
fn a_task_resolves_only_the_names_of_its_networks() {
    assert_eq!(response(WEB, "DB", A, Udp).answers[0].data, DB.into());
    for (from, name, kind, code) in [
        (WEB, "db", AAAA, ResponseCode::NoError),
        (WEB, "3.2.213.10.in-addr.arpa", PTR, ResponseCode::NXDomain),
        (OTHER, "db", A, ResponseCode::NXDomain),
        (OTHER, "example.org", A, ResponseCode::NXDomain),
    ] {
        let response = response(from, name, kind, Udp);
        assert_eq!(
            (response.response_code, response.answers.len()),
            (code, 0),
            "{name}"
        );
    }
    assert_eq!(
        ask(WEB, &query("example.org", A), Udp),
        Verdict::Forward(None)
    );
    assert_eq!(ask(ip(2, 3), &query("db", A), Udp), Verdict::Ignore);
}

#[test]
fn a_long_answer_needs_tcp_and_a_cut_query_is_ignored() {
    assert!(response(WEB, "tasks.db", A, Udp).truncation);
    assert_eq!(response(WEB, "tasks.db", A, Tcp).answers.len(), 100);
    let whole = query("db", A);
    for length in 0..whole.len() {
        assert_eq!(ask(WEB, &whole[..length], Udp), Verdict::Ignore);
    }
}

#[test]
fn a_stale_table_does_not_override_what_the_agent_knows() {
    let (ended, remote, cut_off) = (ip(1, 9), ip(2, 3), ip(3, 3));
    let plan_of = |instances: &[Ipv4Addr]| plan(&table(instances), &[ip(3, 1)]);
    assert_eq!(plan_of(&[ended, remote, cut_off]).services[&DB], [remote]);
    assert_eq!(
        plan_of(&[OTHER, remote]).networks["/shop"],
        [WEB, remote].into()
    );
}

#[test]
fn an_avoided_agent_leaves_addresses_and_names_that_have_another_task() {
    let (dead, live) = (ip(2, 3), ip(3, 3));
    for (instances, expected) in [(&[dead, live][..], live), (&[dead], dead)] {
        let table = table(instances);
        let mut plan = plan(&table, &[]);
        let mut names = plan.names(&table);
        plan.avoid(&[Subnet::around(dead, 24)], &mut names);
        assert_eq!(plan.services[&DB], [expected]);
        let found = names.lookup(&["/shop".into()], "tasks.db");
        assert_eq!(found, Some(&[expected.to_bits()][..]));
        assert!(plan.tasks.contains(&dead), "its connections stay open");
    }
}

#[test]
fn tcp_flows_to_a_departed_task_get_a_grace_period() {
    let tuple = |from, to| Tuple {
        source: SocketAddrV4::new(from, 1),
        destination: SocketAddrV4::new(to, 1),
    };
    let flow = |to| Flow {
        original: tuple(WEB, DB),
        reply: tuple(to, WEB),
    };
    let (left, stays, now) = (ip(2, 3), ip(2, 4), Instant::now());
    let (old, new) = (
        plan(&table(&[left, stays]), &[]),
        plan(&table(&[stays]), &[]),
    );
    // After a restart, the agent has no earlier plan.
    for earlier in [Some(&old), None] {
        let mut departures = Departures::default();
        let gone = departures.advance(earlier, &new, now);
        assert!(departures.is_stale(&new, &gone, Udp, flow(left), now));
        assert!(!departures.is_stale(&new, &gone, Tcp, flow(left), now));
        let gone = departures.advance(Some(&new), &new, now + limits::DEPARTURE_GRACE);
        assert!(departures.is_stale(&new, &gone, Tcp, flow(left), now));
        assert!(!departures.is_stale(&new, &gone, Udp, flow(stays), now));
    }
    let mut departures = Departures::default();
    departures.advance(Some(&old), &new, now);
    assert!(
        departures
            .advance(Some(&new), &old, now + limits::DEPARTURE_GRACE)
            .is_empty()
    );
}

#[test]
fn the_address_that_was_released_first_is_reused_first() {
    let (subnet, mut addresses) = (Subnet::around(WEB, 29), Addresses::default());
    let mut given = Vec::new();
    for container in 0..5 {
        let address = addresses.next(subnet, &[ip(1, 4)].into()).unwrap();
        addresses.touch(address, ContainerId(container));
        given.push(address.octets()[3]);
    }
    assert_eq!(given, [3, 5, 6, 3, 5]);
    assert_eq!(addresses.former(ContainerId(2)), Some(ip(1, 6)));
    assert_eq!(addresses.former(ContainerId(0)), None);
    let all = BTreeSet::from_iter((3..7).map(|place| ip(1, place)));
    assert_eq!(addresses.next(subnet, &all), None);
}

#[test]
fn the_key_and_a_chosen_port_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let load = |port| {
        Identity::load(directory.path(), TunnelPort(port))
            .unwrap()
            .tunnel()
    };
    let first = load(0);
    assert!(first.port != 0 && load(0) == first);
    assert_eq!((load(9).port, load(9).public_key), (9, first.public_key));
}

#[test]
fn a_server_finds_itself_first_and_never_its_predecessor() {
    let mut table = table(&[ip(2, 3), ip(2, 4)]);
    (table.tasks[0].index, table.tasks[1].index) = (Some(0), Some(1));
    let mut plan = plan(&table, &[]);
    plan.members[0].resolution = Resolution {
        own_names: vec!["db".into()],
        instance: ("/db".into(), Some(0)),
        servers: vec!["127.0.0.11".into(), "10.213.1.2".into(), "192.0.2.1".into()],
        namespace: "own".into(),
    };
    let ask = |name| dns::answer(&plan.names(&table), WEB, &query(name, A), Udp);
    let (Verdict::Respond(bytes), Verdict::Forward(Some(own))) = (ask("db"), ask("example.org"))
    else {
        panic!("only outside names go to the task's servers");
    };
    let answers = Message::from_vec(&bytes).unwrap().answers;
    assert_eq!(
        Vec::from_iter(answers.into_iter().map(|it| it.data)),
        [WEB.into(), ip(2, 4).into()]
    );
    assert_eq!(
        format!("{:?} {}", own.servers, own.namespace),
        "[192.0.2.1:53] own"
    );
}

pub(super) fn ruleset(instances: &[Ipv4Addr]) -> super::ruleset::Ruleset {
    super::rules::of_router(&plan(&table(instances), &[]))
}

#[test]
fn a_task_elsewhere_changes_only_its_sets_and_its_balancer() {
    let old = ruleset(&[ip(2, 3), ip(3, 3)]);
    assert_eq!(
        ruleset(&[ip(3, 3), ip(2, 3)]).changes_since(&old).unwrap(),
        []
    );
    assert_eq!(
        ruleset(&[ip(3, 3)]).changes_since(&old).unwrap(),
        [
            Change::Delete("network1".into(), vec![vec![ip(2, 3)]]),
            Change::Delete("tasks".into(), vec![vec![ip(2, 3)]]),
            Change::Balance("service0".into(), vec![ip(3, 3)])
        ]
    );
}

#[test]
fn a_local_start_over_netlink_equals_a_replacement() {
    crate::tools::in_new_namespace("nft", || {
        let nft = |script: &str| crate::tools::run("nft", &["-f", "-"], script).unwrap();
        let mut before = plan(&table(&[]), &[]);
        before.members.clear();
        let (old, new) = (
            super::rules::of_router(&before),
            ruleset(&[ip(2, 3), ip(3, 3)]),
        );
        let base = Generation::current().unwrap().next();
        nft(&old.replacement());
        nftables::apply(c"shoal", base, &new.changes_since(&old).unwrap()).unwrap();
        let changed = nft("list ruleset\n");
        nft(&new.replacement());
        assert_eq!(changed, nft("list ruleset\n"));
    });
}
