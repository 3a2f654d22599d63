//! The peer port over real sockets.

mod tls;

use bytes::Bytes;
use shoal_api::RaftId;
use shoal_api::agent::HostPort;
use shoal_auth::authorize::Reach;
use shoal_auth::purpose::Purpose;
use shoal_host::roles::NodeRoles;
use shoal_host::stop::{self, Stopper};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::identity::tests::identity;
use crate::*;

struct Server {
    at: HostPort,
    accepted: mpsc::Receiver<Connection>,
    _stop: Stopper,
}

async fn server(me: Identity) -> Server {
    relaying_server(me, Vec::new()).await
}

/// A master that relays to the `masters`.
async fn relaying_server(me: Identity, masters: Vec<HostPort>) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = HostPort::new("127.0.0.1", listener.local_addr().unwrap().port());
    let (send, accepted) = mpsc::channel(8);
    let (stopper, stopped) = stop::pair();
    let relay = Some(Relay {
        own: at.clone(),
        masters: Box::new(move || masters.clone()),
    });
    let policy = Reach::Loopback.into();
    tokio::spawn(serve(listener, me, policy, relay, send, stopped));
    Server {
        at,
        accepted,
        _stop: stopper,
    }
}

fn master() -> NodeRoles {
    NodeRoles::from_bits(1)
}

fn agent() -> NodeRoles {
    NodeRoles::from_bits(2)
}

#[tokio::test]
async fn payloads_go_both_ways() {
    let mut server = server(identity(1, master(), Some(7))).await;
    let dialer = identity(2, agent(), None);
    let mut here = dial(&dialer, &server.at, Purpose::Session).await.unwrap();
    let mut there = server.accepted.recv().await.unwrap();
    assert_eq!((there.purpose, there.peer.node.0), (Purpose::Session, 2));
    assert_eq!(here.peer.cluster.unwrap().0, 7);
    let mut batch = vec![Bytes::from_static(b"a"), Bytes::from(vec![7; 100_000])];
    here.writer.write(&mut batch).await.unwrap();
    assert_eq!(there.reader.next().await.unwrap().unwrap(), "a");
    assert_eq!(there.reader.next().await.unwrap().unwrap().len(), 100_000);
    there
        .writer
        .write(&mut vec![Bytes::from_static(b"b")])
        .await
        .unwrap();
    assert_eq!(here.reader.next().await.unwrap().unwrap(), "b");
    drop(there);
    assert!(here.reader.next().await.unwrap().is_none());
}

#[tokio::test]
async fn a_remote_site_first_asks_the_master_that_it_reached_last() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let preferred = HostPort::new("127.0.0.1", silent.local_addr().unwrap().port());
    let mut live = server(identity(1, master(), Some(7))).await;
    let mut me = identity(2, agent(), None);
    me.uplink = Some(Uplink::default());
    let _session = dial(&me, &live.at, Purpose::Session).await.unwrap();
    live.accepted.recv().await.unwrap();

    let masters = masters::Masters {
        me,
        addresses: tokio::sync::watch::channel(vec![preferred, live.at.clone()]).1,
        purpose: Purpose::Routes,
    };
    let respond = async {
        let mut connection = live.accepted.recv().await.unwrap();
        let request: u32 = connection.receive().await.unwrap();
        connection.send(&(request + 1)).await.unwrap();
        connection
    };
    let ask = masters.ask::<u32, u32>(&1_u32, shoal_api::site::REMOTE_DIAL, Ok);
    assert_eq!(tokio::join!(ask, respond).0, Ok(2));
    assert!(silent.accept().is_err(), "the silent master was dialled");
}

#[tokio::test]
async fn a_connection_goes_on_at_another_runtime() {
    let mut server = server(identity(1, master(), Some(7))).await;
    let dialer = identity(2, master(), Some(7));
    let mut here = dial(&dialer, &server.at, Purpose::Raft).await.unwrap();
    let mut there = server.accepted.recv().await.unwrap();
    let mut batch = vec![Bytes::from_static(b"a"), Bytes::from_static(b"b")];
    here.writer.write(&mut batch).await.unwrap();
    assert_eq!(there.reader.next().await.unwrap().unwrap(), "a");
    // The second payload was buffered with the first, and moves with the connection.
    let other = std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async move {
            let mut there = there.on_this_runtime().unwrap();
            let mut batch = vec![there.reader.next().await.unwrap().unwrap()];
            there.writer.write(&mut batch).await.unwrap();
        });
    });
    assert_eq!(here.reader.next().await.unwrap().unwrap(), "b");
    other.join().unwrap();
}

#[tokio::test]
async fn who_may_not_is_told_so() {
    let server = server(identity(1, master(), Some(7))).await;
    let refused = dial(&identity(2, agent(), None), &server.at, Purpose::Raft).await;
    assert!(
        matches!(refused, Err(DialError::Refused { .. })),
        "{refused:?}"
    );
    let refused = dial(&identity(2, master(), Some(8)), &server.at, Purpose::Raft).await;
    let Err(DialError::Refused { why, .. }) = refused else {
        panic!("{refused:?}");
    };
    assert!(why.contains("cluster"), "{why}");
}

#[tokio::test]
async fn garbage_is_dropped_and_the_port_goes_on() {
    let mut server = server(identity(1, master(), Some(7))).await;
    for garbage in [
        &b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..],
        &[0; 64][..],
        &[0xff; 64][..],
        &[0, 0, 0, 3, 1, 2, 3, 4, 5, 6][..],
    ] {
        let mut stream = TcpStream::connect(("127.0.0.1", server.at.port))
            .await
            .unwrap();
        stream.write_all(garbage).await.unwrap();
        // Closed by the other side, with or without an answer.
        let mut answer = Vec::new();
        drop(stream.read_to_end(&mut answer).await);
    }
    let good = dial(&identity(2, master(), Some(7)), &server.at, Purpose::Raft).await;
    assert!(good.is_ok());
    assert_eq!(
        server.accepted.recv().await.unwrap().peer.raft,
        Some(RaftId(2))
    );
}

#[tokio::test]
async fn a_link_survives_its_connection() {
    let mut server = server(identity(1, master(), Some(7))).await;
    let (events, mut told) = mpsc::channel(8);
    let me = identity(2, master(), Some(7));
    let link = Link::start(me, RaftId(1), server.at.clone(), Purpose::Raft, events);
    for round in 0..2_u8 {
        let mut there = server.accepted.recv().await.unwrap();
        link.send(Bytes::copy_from_slice(&[round]));
        assert_eq!(there.reader.next().await.unwrap().unwrap(), &[round][..]);
        drop(there);
        assert_eq!(told.recv().await, Some(LinkEvent::Broken(RaftId(1))));
        link.hurry();
    }
    drop(link);
}

#[tokio::test]
async fn a_link_does_not_talk_to_another_master() {
    let mut server = server(identity(1, master(), Some(7))).await;
    let (events, _told) = mpsc::channel(8);
    let me = identity(2, master(), Some(7));
    let link = Link::start(me, RaftId(9), server.at.clone(), Purpose::Raft, events);
    let mut there = server.accepted.recv().await.unwrap();
    link.send(Bytes::from_static(b"for another"));
    assert!(there.reader.next().await.unwrap().is_none());
}
