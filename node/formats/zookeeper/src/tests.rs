//! The server against a store without a cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use shoal_api::{Incarnation, Instant, Timestamp};
use shoal_kv::{Acl, Applied, Caller, Error, Kv, Outcome};
use shoal_master::{Conn, KvRequest};

use crate::request::{Connect, Request, opcode};
use crate::wire::{self, Writer};
use crate::{Input, Output, Server, Taken, limits};

const CONN: Conn = Conn(1);

#[derive(Default)]
struct Bench {
    server: Server,
    kv: Kv,
    now: Instant,
    is_cut_off: bool,
}

impl Bench {
    fn connected() -> Bench {
        Bench::with(Server::default())
    }

    fn with(server: Server) -> Bench {
        let connect = Connect {
            seen: 0,
            timeout_ms: 4_000,
            session: 0,
            password: vec![],
            knows_read_only: true,
        };
        let mut bench = Bench {
            server,
            ..Bench::default()
        };
        bench.step(Input::Connect {
            conn: CONN,
            connect,
            caller: Caller::admin(),
            address: String::new(),
            password: [1; 16],
        });
        assert!(
            matches!(bench.server.take(bench.now, CONN), Taken::Bytes(bytes) if bytes.len() == 41)
        );
        bench
    }

    /// Answers arrive before the changes that they report.
    fn step(&mut self, input: Input) {
        self.server.step(self.now, input);
        while let Some(output) = self.server.poll_output() {
            let Output::Ask(ask, request) = output else {
                continue;
            };
            let mut changes = Vec::new();
            let mut apply = |action| {
                self.kv
                    .apply(action, (Incarnation(1), Timestamp::default()), &mut changes)
            };
            let outcome = match request {
                KvRequest::Change(action) | KvRequest::Internal(action) => apply(action),
                KvRequest::Paced(write) => apply(shoal_kv::Action::Write(shoal_kv::Write {
                    quota: u64::MAX,
                    ..write
                })),
                KvRequest::Touch(sessions) => Outcome {
                    sessions,
                    ..Outcome::default()
                },
                KvRequest::Sync => Outcome::default(),
            };
            self.step(Input::Answer(ask, (!self.is_cut_off).then_some(outcome)));
            let kv = self.kv.clone();
            self.server
                .step(self.now, Input::Applied(Arc::new(Applied { kv, changes })));
        }
    }

    fn send(&mut self, xid: i32, opcode: i32, body: impl FnOnce(&mut Writer<'_>)) {
        let mut buffer = BytesMut::new();
        body(Writer::new(&mut buffer).int(xid).int(opcode));
        let frame = wire::split(&mut buffer, limits::FRAME_BYTES)
            .unwrap()
            .unwrap();
        self.step(Input::Request(CONN, Request::decode(frame).unwrap()));
    }

    fn exists(&mut self, xid: i32, path: &str) {
        self.send(xid, opcode::EXISTS, |it| _ = it.string(path).bool(true));
    }

    /// The xid and the error of each frame, or `None` if the connection is closed.
    fn replies(&mut self) -> Option<Vec<(i32, i32)>> {
        let Taken::Bytes(bytes) = self.server.take(self.now, CONN) else {
            return None;
        };
        let mut buffer = BytesMut::from(bytes);
        let frames = std::iter::from_fn(|| wire::split(&mut buffer, usize::MAX).unwrap());
        Some(
            frames
                .map(|mut it| (it.int().unwrap(), it.long().and_then(|_| it.int()).unwrap()))
                .collect(),
        )
    }
}

#[test]
fn an_event_follows_its_watch_and_precedes_the_reply_that_shows_the_change() {
    let mut bench = Bench::connected();
    bench.exists(1, "/a");
    bench.send(2, opcode::CREATE, |it| {
        _ = it
            .string("/a")
            .buffer(None)
            .acl(&Acl::world(Acl::ALL))
            .int(0)
    });
    bench.exists(3, "/a");
    assert_eq!(
        bench.replies().unwrap(),
        [(1, Error::NoNode as i32), (-1, 0), (2, 0), (3, 0)]
    );
}

#[test]
fn a_master_that_cannot_renew_a_session_stops_answering_and_closes() {
    let mut bench = Bench::connected();
    bench.is_cut_off = true;
    for (millis, expected) in [(999, Some(1)), (1_000, Some(0)), (2_400, None)] {
        bench.now = Instant::ZERO + Duration::from_millis(millis);
        bench.send(-2, opcode::PING, |_| ());
        bench.step(Input::Wake);
        assert_eq!(
            bench.replies().map(|it| it.len()),
            expected,
            "after {millis} ms"
        );
    }
}

#[test]
fn a_flood_of_watches_is_refused_and_freed_with_its_connection() {
    let mut bench = Bench::connected();
    let fitting = limits::CONNECTION_WATCH_BYTES / (4_000 + limits::WATCH_OVERHEAD_BYTES);
    (0..=fitting).for_each(|number| bench.exists(1, &format!("/{number:03999}")));
    assert_eq!(
        bench.replies().unwrap().last(),
        Some(&(1, Error::QuotaExceeded as i32))
    );
    assert_eq!(bench.server.watch_count(), fitting);
    bench.step(Input::Closed(CONN));
    assert_eq!(bench.server.watch_count(), 0);
}

#[test]
fn a_fast_writer_is_delayed_and_keeps_its_session() {
    let mut bench = Bench::with(Server::new(100, Duration::from_secs(40)));
    for xid in 0..2_000 {
        bench.send(xid, opcode::SET_DATA, |it| {
            _ = it.string("/").buffer(None).int(-1)
        });
    }
    let mut replies = Vec::new();
    while replies.len() < 2_000 && bench.now < Instant::ZERO + Duration::from_secs(21) {
        if bench.server.has_room(CONN).unwrap() {
            bench.send(-2, opcode::PING, |_| ());
        }
        bench.now = bench.now + limits::TICK;
        bench.step(Input::Wake);
        replies.extend(
            bench
                .replies()
                .unwrap()
                .into_iter()
                .filter(|(xid, _)| *xid >= 0),
        );
    }
    assert_eq!(replies, Vec::from_iter((0..2_000).map(|xid| (xid, 0))));
    assert!(bench.now > Instant::ZERO + Duration::from_secs(18));
}
