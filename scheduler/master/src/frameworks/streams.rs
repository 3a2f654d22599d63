//! The framework streams that this master holds, their heartbeats and their unacknowledged updates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{FrameworkId, Instant, StreamId, TaskId};

use super::repeats::Aliases;
use crate::input::Conn;

/// How long an update may stay unacknowledged before it is sent again; it doubles. Source: Mesos.
const RESEND: Duration = Duration::from_secs(10);
/// The longest interval between resends. Source: Mesos.
const RESEND_MAX: Duration = Duration::from_secs(600);

/// The subject of an unacknowledged status update.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unacknowledged {
    Task(TaskId),
    Operation(Arc<str>),
}

/// One subscription.
#[derive(Debug)]
pub struct Stream {
    pub framework: FrameworkId,
    pub stream: StreamId,
    pub aliases: Aliases,
    heartbeat: Instant,
    resends: BTreeMap<Unacknowledged, (Instant, Duration)>,
}

/// All streams of this master.
///
/// # Invariants
/// - a subscription has one connection;
/// - a superseded subscription stays until its framework has been notified.
#[derive(Debug, Default)]
pub struct Streams {
    by_conn: BTreeMap<Conn, Stream>,
    by_subscription: BTreeMap<(FrameworkId, StreamId), Conn>,
}

impl Streams {
    pub fn len(&self) -> usize {
        self.by_conn.len()
    }

    /// Adds a committed subscription.
    pub fn open(
        &mut self,
        conn: Conn,
        framework: FrameworkId,
        stream: StreamId,
        heartbeat: Instant,
    ) {
        self.by_subscription
            .insert((framework.clone(), stream), conn);
        self.by_conn.insert(
            conn,
            Stream {
                framework,
                stream,
                heartbeat,
                aliases: Aliases::default(),
                resends: BTreeMap::new(),
            },
        );
    }

    /// The connection of a subscription, if it is held here.
    pub fn conn_of(&self, framework: &FrameworkId, stream: StreamId) -> Option<Conn> {
        self.by_subscription
            .get(&(framework.clone(), stream))
            .copied()
    }

    pub fn get(&self, conn: Conn) -> Option<&Stream> {
        self.by_conn.get(&conn)
    }

    pub fn aliases_mut(&mut self, conn: Conn) -> Option<&mut Aliases> {
        Some(&mut self.by_conn.get_mut(&conn)?.aliases)
    }

    pub fn remove(&mut self, conn: Conn) -> Option<Stream> {
        let stream = self.by_conn.remove(&conn)?;
        self.by_subscription
            .remove(&(stream.framework.clone(), stream.stream));
        Some(stream)
    }

    pub fn conns(&self) -> Vec<Conn> {
        self.by_conn.keys().copied().collect()
    }

    /// Starts the resend timer of an update that needs an acknowledgement.
    pub fn update_sent(&mut self, conn: Conn, update: Unacknowledged, now: Instant) {
        if let Some(stream) = self.by_conn.get_mut(&conn) {
            stream.resends.insert(update, (now + RESEND, RESEND));
        }
    }

    /// Connections whose heartbeat is due; the next is `every` later.
    pub fn heartbeats(&mut self, now: Instant, every: Duration) -> Vec<Conn> {
        let mut due = Vec::new();
        for (conn, stream) in &mut self.by_conn {
            if stream.heartbeat <= now {
                stream.heartbeat = now + every;
                due.push(*conn);
            }
        }
        due
    }

    /// The updates whose resend timer has expired, those of tasks first. Each interval doubles.
    pub fn resends(&mut self, now: Instant) -> Vec<(Conn, FrameworkId, Unacknowledged)> {
        let mut all = Vec::new();
        for (conn, stream) in &mut self.by_conn {
            for (update, (at, interval)) in &mut stream.resends {
                if *at <= now {
                    *interval = (*interval * 2).min(RESEND_MAX);
                    *at = now + *interval;
                    all.push((*conn, stream.framework.clone(), update.clone()));
                }
            }
        }
        all.sort_by_key(|(.., it)| matches!(it, Unacknowledged::Operation(_)));
        all
    }

    /// Stops the timer of an update that is not pending any more.
    pub fn settled(&mut self, conn: Conn, update: &Unacknowledged) {
        if let Some(stream) = self.by_conn.get_mut(&conn) {
            stream.resends.remove(update);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_an_operation_is_sent_again_until_it_is_settled() {
        let mut streams = Streams::default();
        let framework = FrameworkId::new("f").unwrap();
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let (conn, operation) = (Conn(1), Unacknowledged::Operation(Arc::from("o")));
        streams.update_sent(conn, operation.clone(), at(0));
        assert!(streams.resends(at(99)).is_empty(), "no stream");
        streams.open(conn, framework.clone(), StreamId(1), Instant::NEVER);
        streams.update_sent(conn, operation.clone(), at(0));
        let all = vec![(conn, framework, operation.clone())];
        let mut times = Vec::new();
        for second in 0..80 {
            let due = streams.resends(at(second));
            if !due.is_empty() {
                assert_eq!(due, all);
                times.push(second);
            }
        }
        assert_eq!(times, [10, 30, 70]);
        streams.settled(conn, &operation);
        assert!(streams.resends(at(9_999)).is_empty());
    }
}
