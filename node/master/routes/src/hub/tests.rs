//! An agent's feed against a hub, over loopback.

use std::time::Duration;

use shoal_api::{Generation, HostPort, Name};
use shoal_auth::authorize::Reach;
use shoal_auth::purpose::Purpose;
use shoal_feed::FeedResponse;
use shoal_host::roles::NodeRoles;
use shoal_host::stop::{self, Stopper};
use shoal_peer::Identity;
use shoal_peer::masters::Masters;
use shoal_proxy::follow::Feed;
use shoal_proxy::protocol::{Address, Networks, Route};
use shoal_site::network::{self, Peer, Task};

use super::*;

const PEER: NodeId = NodeId(2);

fn identity(node: NodeId, roles: u32) -> Identity {
    Identity {
        node,
        generation: Generation(1),
        raft: None,
        roles: NodeRoles::from_bits(roles),
        name: Name::new("node").unwrap(),
        cluster: Arc::default(),
        level: Default::default(),
        trust: None,
        dev_secrets_key: None,
        uplink: None,
        address: None,
    }
}

async fn master() -> (Arc<Hub>, HostPort, Stopper) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = HostPort::new("127.0.0.1", listener.local_addr().unwrap().port());
    let ((sender, mut accepted), (stopper, stop)) = (tokio::sync::mpsc::channel(8), stop::pair());
    tokio::spawn(shoal_peer::serve(
        listener,
        identity(NodeId(1), 1),
        Reach::Loopback.into(),
        None,
        sender,
        stop,
    ));
    let hub = Arc::new(Hub::default());
    let serving = Arc::clone(&hub);
    tokio::spawn(async move {
        while let Some(connection) = accepted.recv().await {
            tokio::spawn(Arc::clone(&serving).serve(connection));
        }
    });
    (hub, address, stopper)
}

/// Offers published services with a host name on a private network. `phase` changes the instance in the middle.
fn offer(hub: &Hub, services: u32, instances: u32, phase: u32) -> (Routes, Networks) {
    let (mut routes, mut table) = (Routes::default(), network::Table::default());
    table.peers.push(Peer {
        node: PEER.into(),
        ..Peer::default()
    });
    for number in 0..services {
        let service = format!("/project-{number}/web");
        let own = number * instances..(number + 1) * instances;
        let ids = own.map(|it| it + 10_000 * phase * u32::from(it == services * instances / 2));
        let backends = Vec::from_iter(ids.clone().map(|it| HostPort::new("10.213.0.1", it as u16)));
        let port = shoal_proxy::http::Port {
            service: &service,
            hostnames: &[format!("web{number}.test")],
            tls: true,
            backends: &backends,
        };
        routes
            .http
            .extend(port.routes(&shoal_proxy::http::Options::default()));
        table.tasks.extend(ids.map(|address| Task {
            id: format!("web.instance-{address:032}"),
            service: service.clone(),
            address,
            networks: vec![service.clone()],
            ..Task::default()
        }));
        let backends = backends
            .iter()
            .map(|it| Address {
                host: it.host.to_string(),
                port: it.port.into(),
            })
            .collect();
        routes.routes.push(Route {
            service,
            port: number,
            backends,
            ..Route::default()
        });
    }
    // As in the ledger, the newest task comes first.
    table.tasks.sort_by_key(|it| std::cmp::Reverse(it.address));
    let table = Some(table);
    hub.networks.offer(table.clone());
    hub.offer(&routes);
    (routes, Networks { table })
}

async fn subscribe(node: NodeId, master: &HostPort, held: &[Table; 2]) -> Connection {
    let mut connection = shoal_peer::dial(&identity(node, 2), master, Purpose::Routes)
        .await
        .unwrap();
    let request = FeedRequest {
        versions: held.iter().map(Table::version).collect(),
        ..FeedRequest::default()
    };
    connection.send(&request).await.unwrap();
    connection
}

/// Applies one response for each table, and returns their size.
async fn receive(connection: &mut Connection, held: &mut [Table; 2]) -> usize {
    let mut bytes = 0;
    for _ in 0..held.len() {
        let response: FeedResponse = connection.receive().await.unwrap();
        held[response.table as usize]
            .apply(&response.update)
            .unwrap();
        bytes += response.encoded_len();
    }
    bytes
}

#[tokio::test]
async fn a_restart_sends_at_most_4_kb_and_a_reconnect_no_rows() {
    for (services, instances) in [(100, 1), (1000, 1), (1, 1000)] {
        let ((hub, address, _stop), mut held) = (master().await, <[Table; 2]>::default());
        offer(&hub, services, instances, 0);
        let mut connection = subscribe(PEER, &address, &held).await;
        assert!(receive(&mut connection, &mut held).await > 4000);
        let mut bytes = 0;
        // The task is killed and ends, and its successor is launched, runs and is ready.
        for phase in 1..=5 {
            let (routes, networks) = offer(&hub, services, instances, phase);
            bytes += receive(&mut connection, &mut held).await;
            assert_eq!(held, [Table::of(&routes), Table::of(&networks)]);
        }
        assert!(bytes <= 4000, "{bytes} bytes among {services} services");

        let (other, address, _stop) = master().await;
        offer(&other, services, instances, 5);
        let mut connection = subscribe(PEER, &address, &held).await;
        assert!(receive(&mut connection, &mut held).await < 100);
    }
}

#[tokio::test]
async fn an_agent_that_is_not_a_peer_loses_the_network_table() {
    let (hub, address, _stop) = master().await;
    let (routes, networks) = offer(&hub, 3, 1, 0);
    let mut held = [Table::default(), Table::of(&networks)];
    let mut connection = subscribe(NodeId(3), &address, &held).await;
    receive(&mut connection, &mut held).await;
    assert_eq!(held, [Table::of(&routes), Table::default()]);
}

#[tokio::test]
async fn tables_and_changing_reports_share_one_connection() {
    let (hub, address, _stop) = master().await;
    let (routes, networks) = offer(&hub, 3, 1, 0);
    let (feed, received) = (
        Feed::new(watch::channel(vec![address]).1),
        watch::Sender::default(),
    );
    let masters = Masters {
        me: identity(PEER, 2),
        addresses: feed.masters.clone(),
        purpose: Purpose::Routes,
    };
    let script = async {
        received
            .subscribe()
            .wait_for(|it| *it == routes)
            .await
            .unwrap();
        feed.networks
            .subscribe()
            .wait_for(|it| *it == networks)
            .await
            .unwrap();
        for failing in [Some("one"), Some("two"), None] {
            let report = failing.map(|it| Forwarding {
                failing: it.to_owned(),
                dropping: String::new(),
            });
            feed.report(|it| it.forwarding = report.clone());
            while hub.forwarding.get(PEER).as_deref() != report.as_ref() {
                tokio::task::yield_now().await;
            }
        }
        for engine in [Some("Redis".to_owned()), None] {
            let found = engine.iter().map(|it| ("/shop/db".to_owned(), it.clone()));
            feed.report(|it| it.databases = found.collect());
            while hub.database_in(PEER, "/shop/db") != engine {
                tokio::task::yield_now().await;
            }
            assert_eq!(hub.database_in(PEER, "/shop/uploads"), None);
        }
    };
    tokio::select! {
        () = feed.run(masters, Some(&received)) => unreachable!("the feed never ends"),
        ended = timeout(Duration::from_secs(60), script) => ended.unwrap(),
    }
    assert_eq!(hub.links.load(Ordering::Relaxed), 1);
}

#[test]
fn an_agent_of_a_remote_site_may_report_but_not_follow() {
    let is_open = |(follows, is_network): (bool, bool)| {
        let greeting = Greeting {
            follows,
            network: is_network.then(Default::default),
            ..Greeting::default()
        };
        is_open_to_sites(&legacy_request(&greeting).0)
    };
    let greetings = [(false, true), (true, true), (true, false), (false, false)];
    assert_eq!(greetings.map(is_open), [true, false, false, true]);
}

#[test]
fn an_oversized_table_is_reported_until_it_fits() {
    let (hub, service) = (Hub::default(), "x".repeat(TABLE_BYTES));
    let (mut routes, mut table) = (Routes::default(), network::Table::default());
    routes.routes.push(Route {
        service: service.clone(),
        ..Route::default()
    });
    table.tasks.push(Task {
        service,
        ..Task::default()
    });
    hub.offer(&routes);
    hub.networks.offer(Some(table));
    assert!(hub.oversized()[0].starts_with("the table of routes exceeds 16 MiB"));
    hub.offer(&Routes::default());
    assert!(hub.oversized()[0].starts_with("the table of private networks exceeds 16 MiB"));
    hub.networks.offer(None);
    assert!(hub.oversized().is_empty());
}

#[tokio::test]
async fn routes_into_a_lost_subnet_wait_until_the_router_has_left_it() {
    let (hub, address, _stop) = master().await;
    let (mut routes, networks) = offer(&hub, 3, 1, 0);
    (routes.network_nodes, routes.network_subnets) = (vec![NodeId(3).into()], vec![512]);
    hub.offer(&routes);
    let feed = Feed::new(watch::channel(vec![address]).1);
    let (received, mut seen) = watch::channel(Routes::default());
    feed.router.send_replace(Some(513));
    let masters = Masters {
        me: identity(PEER, 2),
        addresses: feed.masters.clone(),
        purpose: Purpose::Routes,
    };
    let script = async {
        let mut tables = feed.networks.subscribe();
        tables.wait_for(|it| *it == networks).await.unwrap();
        hub.networks.offer(None);
        tables.wait_for(|it| it.table.is_none()).await.unwrap();
        assert!(!seen.has_changed().unwrap());
        feed.router.send_replace(Some(0));
        seen.wait_for(|it| *it == routes).await.unwrap();
    };
    tokio::select! {
        () = feed.run(masters, Some(&received)) => unreachable!("it runs until it is dropped"),
        done = timeout(Duration::from_secs(60), script) => done.unwrap(),
    }
}
