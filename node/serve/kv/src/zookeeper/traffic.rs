//! Counts the packets of the port's clients and times their requests, for the four-letter words.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use shoal_api::Instant;
use shoal_master::Conn;

/// A watch event starts with xid -1 and zxid -1. No reply has that zxid.
const EVENT_HEADER: [u8; 12] = [0xff; 12];

/// The traffic of one master since its start.
#[derive(Default)]
pub(super) struct Traffic {
    pub received: u64,
    pub sent: u64,
    pub latency: Latency,
    pub clients: BTreeMap<Conn, Client>,
}

/// The traffic of one open connection.
pub(super) struct Client {
    pub address: SocketAddr,
    pub received: u64,
    pub sent: u64,
    /// When each unanswered request arrived. Every request gets one reply, in order, so the limits of the connection's
    /// queue and outbox bound it.
    pub outstanding: VecDeque<Instant>,
}

/// The time from reading a request until its reply is handed to the socket.
#[derive(Default)]
pub(super) struct Latency {
    min: Option<Duration>,
    max: Duration,
    total: Duration,
    count: u64,
}

impl Traffic {
    /// Adds a client, and counts its connect request.
    pub fn open(&mut self, now: Instant, conn: Conn, address: SocketAddr) {
        let client = Client {
            address,
            received: 0,
            sent: 0,
            outstanding: VecDeque::new(),
        };
        self.clients.insert(conn, client);
        self.receive(now, conn, 1);
    }

    pub fn close(&mut self, conn: Conn) {
        self.clients.remove(&conn);
    }

    pub fn receive(&mut self, now: Instant, conn: Conn, requests: usize) {
        if let Some(client) = self.clients.get_mut(&conn) {
            self.received += requests as u64;
            client.received += requests as u64;
            client
                .outstanding
                .extend(std::iter::repeat_n(now, requests));
        }
    }

    /// Counts the replies and events in `frames`, which holds only whole frames.
    pub fn send(&mut self, now: Instant, conn: Conn, mut frames: &[u8]) {
        let Some(client) = self.clients.get_mut(&conn) else {
            return;
        };
        while let Some((length, rest)) = frames.split_first_chunk()
            && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            frames = rest;
            self.sent += 1;
            client.sent += 1;
            if !frame.starts_with(&EVENT_HEADER)
                && let Some(arrived) = client.outstanding.pop_front()
            {
                self.latency.record(now.since(arrived));
            }
        }
    }

    pub fn outstanding(&self) -> usize {
        self.clients.values().map(|it| it.outstanding.len()).sum()
    }
}

impl Latency {
    fn record(&mut self, latency: Duration) {
        self.min = Some(self.min.map_or(latency, |min| min.min(latency)));
        self.max = self.max.max(latency);
        self.total += latency;
        self.count += 1;
    }

    /// The minimum, the mean and the maximum in milliseconds. Parsers accept a fraction only in the mean.
    pub fn milliseconds(&self) -> [String; 3] {
        let mean = self.total.as_secs_f64() * 1e3 / self.count.max(1) as f64;
        [
            self.min.unwrap_or_default().as_millis().to_string(),
            format!("{mean:.2}"),
            self.max.as_micros().div_ceil(1_000).to_string(),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONN: Conn = Conn(1);

    fn at(milliseconds: u64) -> Instant {
        Instant::default() + Duration::from_millis(milliseconds)
    }

    fn frame(xid: i32, zxid: i64) -> Vec<u8> {
        let mut out = bytes::BytesMut::new();
        shoal_zookeeper::wire::Writer::new(&mut out)
            .int(xid)
            .long(zxid)
            .int(0);
        out.to_vec()
    }

    fn connected() -> Traffic {
        let mut traffic = Traffic::default();
        traffic.open(at(0), CONN, SocketAddr::from(([127, 0, 0, 1], 1)));
        traffic.send(at(2), CONN, &frame(0, 0));
        traffic
    }

    #[test]
    fn a_reply_answers_the_oldest_request_and_an_event_answers_none() {
        let mut traffic = connected();
        traffic.receive(at(10), CONN, 1);
        traffic.receive(at(14), CONN, 2);
        traffic.send(at(15), CONN, &[frame(-1, -1), frame(1, 7)].concat());
        assert_eq!(
            (traffic.received, traffic.sent, traffic.outstanding()),
            (4, 3, 2)
        );
        assert_eq!(traffic.latency.milliseconds(), ["2", "3.50", "5"]);
        traffic.close(CONN);
        assert_eq!((traffic.received, traffic.outstanding()), (4, 0));
    }

    #[test]
    fn a_request_with_the_xid_of_events_does_not_stay_outstanding() {
        let mut traffic = connected();
        traffic.receive(at(3), CONN, 1);
        traffic.send(at(3), CONN, &frame(-1, 7));
        assert_eq!(traffic.outstanding(), 0);
    }
}
