//! A ZooKeeper client. Even ones contend for a lock, and odd ones pipeline writes and reads.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use shoal_api::{Instant, Prng};
use shoal_kv::{Acl, Caller, Mode};
use shoal_master::Conn;
use shoal_zookeeper::request::{Connect, Request, opcode};
use shoal_zookeeper::wire::{self, Malformed, Reader, Writer};
use shoal_zookeeper::{Input, Taken};

use crate::cluster::MASTERS;
use crate::invariants::Fact;

const TIMEOUT: Duration = Duration::from_secs(4);
const LOCK: &str = "/lock";
const SHARED: &str = "/shared";

/// What the reply to a request means.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Anything,
    /// The lock's node.
    Lock,
    /// The client's own node, after it wrote this number.
    Own(i64),
    /// The shared node, at this version or a later one.
    Shared(i32),
}

#[derive(Debug)]
pub(super) struct Client {
    pub master: usize,
    pub conn: Conn,
    pub acquired: u64,
    number: usize,
    rng: Prng,
    /// `None` before the handshake is sent.
    heard: Option<Instant>,
    is_connected: bool,
    session: (i64, Vec<u8>),
    seen: i64,
    expected: VecDeque<Expected>,
    outbox: Vec<Input>,
    next_round: Instant,
    /// Until when it wants to keep the lock that it has.
    holds_until: Option<Instant>,
    written: i64,
}

impl Client {
    pub fn new(number: usize, rng: Prng) -> Client {
        Client {
            master: number % MASTERS,
            conn: Conn((number as u64) << 32),
            acquired: 0,
            number,
            rng,
            heard: None,
            is_connected: false,
            session: (0, Vec::new()),
            seen: 0,
            expected: VecDeque::new(),
            outbox: Vec::new(),
            next_round: Instant::ZERO,
            holds_until: None,
            written: 0,
        }
    }

    pub fn holds_lock(&self) -> bool {
        self.holds_until.is_some()
    }

    /// As real clients do, it leaves a master that is down, or silent for two thirds of the timeout.
    pub fn check_silence(&mut self, now: Instant) {
        let is_silent = |heard| now >= heard + TIMEOUT * 2 / 3;
        if self.heard.map_or(self.rng.chance(100), is_silent) {
            self.disconnect();
        }
    }

    fn disconnect(&mut self) {
        (self.heard, self.is_connected, self.holds_until) = (None, false, None);
        self.expected.clear();
        self.master = self.rng.below(MASTERS as u64) as usize;
        self.conn.0 += 1;
    }

    pub fn receive(
        &mut self,
        now: Instant,
        taken: Taken,
        newest: &mut i32,
        facts: &mut Vec<Fact<'static>>,
    ) {
        let mut bytes = match taken {
            Taken::Bytes(bytes) => BytesMut::from(bytes),
            Taken::Close if self.heard.is_some() => return self.disconnect(),
            Taken::Close => return,
        };
        while let Some(frame) = wire::split(&mut bytes, usize::MAX).expect("a reply is framed") {
            self.heard = Some(now);
            facts.extend(
                self.read(now, frame, newest)
                    .expect("a reply is well-formed"),
            );
        }
    }

    fn read(
        &mut self,
        now: Instant,
        mut frame: Reader,
        newest: &mut i32,
    ) -> Result<Option<Fact<'static>>, Malformed> {
        if !self.is_connected {
            let (_version, _timeout) = (frame.int()?, frame.int()?);
            self.session = (frame.long()?, frame.buffer()?.unwrap_or_default().to_vec());
            self.is_connected = self.session.0 != 0;
            return Ok(None);
        }
        let (_xid, zxid, code) = (frame.int()?, frame.long()?, frame.int()?);
        self.seen = self.seen.max(zxid);
        Ok(
            match self.expected.pop_front().expect("a reply has a request") {
                Expected::Lock if code == 0 && frame.stat()?.owner == self.session.0 => {
                    self.holds_until = Some(now + Duration::from_millis(self.rng.below(15_000)));
                    self.acquired += 1;
                    None
                }
                Expected::Own(written) => {
                    let value = (code == 0).then(|| frame.buffer()).transpose()?.flatten();
                    let read = value.and_then(|value| Reader(value).long().ok());
                    Some(Fact::SessionRead { written, read })
                }
                Expected::Shared(least) if code == 0 => {
                    let version = frame.stat()?.version;
                    *newest = version.max(*newest);
                    Some(Fact::SharedVersion { least, version })
                }
                Expected::Anything | Expected::Lock | Expected::Shared(_) => None,
            },
        )
    }

    pub fn send(&mut self, now: Instant, newest: i32) -> Vec<Input> {
        if self.heard.is_none() {
            self.heard = Some(now);
            let (session, password) = self.session.clone();
            let connect = Connect {
                seen: self.seen,
                timeout_ms: TIMEOUT.as_millis() as i32,
                session,
                password,
                knows_read_only: false,
            };
            let (caller, address) = (Caller::admin(), self.number.to_string());
            return vec![Input::Connect {
                conn: self.conn,
                connect,
                caller,
                address,
                password: [self.number as u8; 16],
            }];
        }
        if self.is_connected && self.expected.is_empty() && now >= self.next_round {
            self.next_round =
                now + Duration::from_millis(self.rng.below(TIMEOUT.as_millis() as u64 / 3));
            match self.number % 2 {
                0 => self.contend(now),
                _ => self.write(newest),
            }
        }
        std::mem::take(&mut self.outbox)
    }

    fn contend(&mut self, now: Instant) {
        if self.holds_until.take_if(|until| *until <= now).is_some() {
            self.request(opcode::DELETE, Expected::Anything, |it| {
                _ = it.string(LOCK).int(-1)
            });
        } else if self.holds_lock() {
            self.request(opcode::PING, Expected::Anything, |_| ());
        } else {
            self.create(LOCK, Mode::Ephemeral);
            self.request(opcode::EXISTS, Expected::Lock, |it| {
                _ = it.string(LOCK).bool(false)
            });
        }
    }

    fn write(&mut self, newest: i32) {
        if self.rng.chance(500) {
            self.request(opcode::SYNC, Expected::Anything, |it| _ = it.string(SHARED));
            return self.request(opcode::EXISTS, Expected::Shared(newest), |it| {
                _ = it.string(SHARED).bool(false)
            });
        }
        let own = format!("/{}", self.number);
        [&own, SHARED]
            .into_iter()
            .for_each(|path| self.create(path, Mode::Persistent));
        self.request(opcode::SET_DATA, Expected::Shared(newest + 1), |it| {
            _ = it.string(SHARED).buffer(None).int(-1)
        });
        for _ in 0..2 {
            self.written += 1;
            let value = self.written.to_be_bytes();
            self.request(opcode::SET_DATA, Expected::Anything, |it| {
                _ = it.string(&own).buffer(Some(&value)).int(-1)
            });
            self.request(opcode::GET_DATA, Expected::Own(self.written), |it| {
                _ = it.string(&own).bool(false)
            });
        }
    }

    fn create(&mut self, path: &str, mode: Mode) {
        let acl = Acl::world(Acl::ALL);
        self.request(opcode::CREATE, Expected::Anything, |it| {
            _ = it.string(path).buffer(None).acl(&acl).int(mode.into())
        });
    }

    fn request(&mut self, opcode: i32, expected: Expected, body: impl FnOnce(&mut Writer<'_>)) {
        let mut bytes = BytesMut::new();
        body(Writer::new(&mut bytes).int(1).int(opcode));
        let request = Request::decode(Reader(bytes.freeze().split_off(4)));
        self.outbox.push(Input::Request(
            self.conn,
            request.expect("a request is well-formed"),
        ));
        self.expected.push_back(expected);
    }
}
