//! A client of the trivial module. It sends one write or read at a time, and retries until it is
//! answered.

use std::time::Duration;

use bytes::Bytes;
use shoal_api::{Generation, Instant, NodeId, Prng, RequestId, Timestamp};
use shoal_ledger::{Command, Entry, Header, ModuleNumber};

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Increment the client's counter.
    Write(Bytes),
    /// Read a counter.
    Read(u64),
}

/// The response to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The counter's value.
    Value(u64),
    /// Retry at this replica, or at any.
    Elsewhere(Option<usize>),
}

/// How long a client waits before it asks another replica.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// One client. Its counter has the same number as the client.
#[derive(Debug)]
pub struct Client {
    /// Its number, and its counter's.
    pub key: u64,
    /// The replica that it sends to.
    pub target: usize,
    /// Distinguishes the answers to earlier attempts.
    pub attempt: u64,
    /// Since when it waits for this question's answer.
    pub since: Option<Instant>,
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Reads that were answered.
    pub reads: u64,
    /// The counter that is being read, and the number of its writes that were acknowledged before
    /// the read.
    reading: Option<(u64, u64)>,
    rng: Prng,
    replicas: usize,
}

impl Client {
    /// A client that has asked nothing yet.
    pub fn new(key: u64, replicas: usize, rng: Prng) -> Client {
        Client {
            key,
            target: key as usize % replicas,
            attempt: 0,
            since: None,
            acknowledged: 0,
            reads: 0,
            reading: None,
            rng,
            replicas,
        }
    }

    /// The client that sent a request.
    pub fn of_request(request: RequestId) -> u64 {
        request.node.0 as u64 - 1
    }

    /// Starts the next request, or repeats the current one. A read may be of any counter, at any
    /// replica. `acknowledged` has the number of acknowledged writes of each counter.
    pub fn ask(&mut self, now: Instant, acknowledged: &[u64]) -> Question {
        if self.since.is_none() {
            self.since = Some(now);
            self.reading = None;
            if self.rng.chance(300) {
                let key = self.rng.below(acknowledged.len() as u64);
                self.reading = Some((key, acknowledged[key as usize]));
                self.turn(None);
            }
        }
        self.attempt += 1;
        match self.reading {
            Some((key, _)) => Question::Read(key),
            None => Question::Write(self.write(now)),
        }
    }

    fn write(&self, now: Instant) -> Bytes {
        let request = RequestId {
            node: NodeId(u128::from(self.key) + 1),
            generation: Generation(1),
            counter: self.acknowledged + 1,
        };
        let header = Header {
            version: 1,
            time: now,
            wall: Timestamp::default(),
            principal: None,
            request,
            lowest: request.counter,
        };
        let body = postcard::to_vec(&self.key).expect("a number is encodable");
        let command = Command {
            header,
            module: ModuleNumber(900),
            body: Bytes::from(body),
        };
        let entry = Entry {
            commands: vec![command],
        };
        entry.encode().expect("one command fits an entry")
    }

    /// Tries another replica with the next attempt.
    pub fn turn(&mut self, hint: Option<usize>) {
        self.target = hint.unwrap_or_else(|| self.rng.below(self.replicas as u64) as usize);
    }

    /// Completes the current request. For a read, it returns the counter and its writes that were
    /// acknowledged before the read. It also returns the pause before the next request.
    pub fn answered(&mut self) -> (Option<(u64, u64)>, Duration) {
        self.since = None;
        if self.reading.is_some() {
            self.reads += 1;
        } else {
            self.acknowledged += 1;
        }
        let think = Duration::from_micros(self.rng.below(60_000));
        (self.reading, think)
    }
}
