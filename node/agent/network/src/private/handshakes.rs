//! Finds the instances on this agent that fail the TCP connections of their neighbours.
//!
//! The router's rules note when each port was last tried, and when it last accepted. The sockets of a failing instance
//! show the cause. This module opens no connection, so its evidence ends when the neighbours stop failing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Instant;

use shoal_netlink::nftables;
use shoal_netlink::sockets::{self, State};
use shoal_site::network::{Table, Task};

use super::rules::{ACCEPTED, TRIED};
use crate::limits::{
    HANDSHAKE_MEMORY, HANDSHAKE_SLACK, LISTEN_GRACE, LISTENED_PORTS, REFUSED_AFTER, REFUSED_COUNT,
};
use crate::settings::Subnet;

/// A service with an instance that its neighbours cannot connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The service's id.
    pub service: String,
    /// What the agent sees, as a sentence without its subject.
    pub error: String,
}

/// When each port was last tried by a neighbour, and when it last accepted a connection.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub tried: BTreeMap<SocketAddrV4, Instant>,
    pub accepted: BTreeMap<SocketAddrV4, Instant>,
}

impl Reading {
    /// Reads the router in this thread's namespace. An idle one takes a single request.
    pub fn take() -> io::Result<Reading> {
        let read = |set| -> io::Result<BTreeMap<_, _>> {
            let (all, now) = (nftables::expiring(c"shoal", set)?, Instant::now());
            let times = all.into_iter().filter_map(|(address, left)| {
                Some((address, (now + left).checked_sub(HANDSHAKE_MEMORY)?))
            });
            Ok(times.collect())
        };
        let tried = read(TRIED)?;
        let accepted = (!tried.is_empty()).then(|| read(ACCEPTED)).transpose()?;
        let accepted = accepted.unwrap_or_default();
        Ok(Reading { tried, accepted })
    }
}

/// The local addresses of a task's TCP sockets.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    pub listening: Vec<SocketAddr>,
    pub established: Vec<SocketAddr>,
}

impl Sockets {
    /// Reads those in this thread's namespace.
    pub fn take() -> io::Result<Sockets> {
        Ok(Sockets {
            listening: sockets::local_addresses(State::Listening)?,
            established: sockets::local_addresses(State::Established)?,
        })
    }

    fn cause(&self, port: u16) -> Cause {
        let own = self.listening.iter().filter(|it| it.port() == port);
        let causes = own.map(|it| match it.ip().is_loopback() {
            true => Cause::Loopback,
            false => Cause::Unanswered,
        });
        causes.max().unwrap_or(Cause::NoListener)
    }

    /// Whether a connection from outside the task is open.
    fn has_client(&self) -> bool {
        let mut outside = self.established.iter().filter(|it| !it.ip().is_loopback());
        outside.any(|it| self.cause(it.port()) == Cause::Unanswered)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    NoListener,
    Loopback,
    Unanswered,
}

/// The failed connections to one port since its last successful one.
#[derive(Clone, Copy, Debug)]
struct Streak {
    first: Instant,
    latest: Instant,
    count: u32,
    /// Known once the streak is long enough.
    cause: Option<Cause>,
}

#[derive(Debug)]
struct Instance {
    ready_since: Instant,
    /// The ports that have accepted a connection.
    opened: BTreeSet<u16>,
    streaks: BTreeMap<u16, Streak>,
}

/// What the handshakes of this agent's ready instances have shown.
#[derive(Debug, Default)]
pub(super) struct Handshakes {
    /// By task id.
    instances: BTreeMap<String, Instance>,
    /// The ports that have accepted a connection, by service. They outlive the instances.
    listened: BTreeMap<String, BTreeSet<u16>>,
}

impl Handshakes {
    /// Adds a reading, and returns one refusal for each service that has any. `sockets` is called only for an instance
    /// that keeps failing.
    pub fn judge(
        &mut self,
        (table, subnet): (&Table, Subnet),
        reading: &Reading,
        sockets: impl Fn(Ipv4Addr) -> Option<Sockets>,
        now: Instant,
    ) -> Vec<Refusal> {
        let services = BTreeSet::from_iter(table.services.iter().map(|it| &it.id));
        self.listened.retain(|id, _| services.contains(id));
        let (mut known, mut errors) = (std::mem::take(&mut self.instances), BTreeMap::new());
        // Only services are checked. Their ids start with a slash, and job names do not.
        let is_judged = |it: &&Task| {
            it.is_ready && subnet.contains(it.address.into()) && it.service.starts_with('/')
        };
        for task in table.tasks.iter().filter(is_judged) {
            let mut instance = known.remove(&task.id).unwrap_or(Instance {
                ready_since: now,
                opened: BTreeSet::new(),
                streaks: BTreeMap::new(),
            });
            let address = Ipv4Addr::from(task.address);
            let listened = self.listened.entry(task.service.clone()).or_default();
            for (port, _) in ports_of(&reading.accepted, address) {
                for all in [&mut instance.opened, &mut *listened] {
                    all.extend((all.len() < LISTENED_PORTS).then_some(port));
                }
            }
            instance.count(reading, address);
            if let Some((port, cause)) = instance.failure(listened, || sockets(address), now) {
                let why = match cause {
                    Cause::NoListener => "nothing listens on that port",
                    Cause::Loopback => "the program listens only on loopback; bind it to 0.0.0.0",
                    Cause::Unanswered => "the program may hang, or listen only on IPv6",
                };
                let error = format!("sees neighbours fail to connect to {address}:{port}: {why}");
                errors.insert(task.service.clone(), error);
            }
            self.instances.insert(task.id.clone(), instance);
        }
        let all = errors.into_iter();
        all.map(|(service, error)| Refusal { service, error })
            .collect()
    }
}

impl Instance {
    fn count(&mut self, reading: &Reading, address: Ipv4Addr) {
        let before = std::mem::take(&mut self.streaks);
        for (port, tried) in ports_of(&reading.tried, address) {
            let accepted = reading.accepted.get(&SocketAddrV4::new(address, port));
            let has_accepted = |since| accepted.is_some_and(|at| *at + HANDSHAKE_SLACK >= since);
            if has_accepted(tried) {
                continue;
            }
            let old = before.get(&port).filter(|it| !has_accepted(it.first));
            let mut streak = old.copied().unwrap_or(Streak {
                first: tried,
                latest: tried,
                count: 1,
                cause: None,
            });
            if tried > streak.latest + HANDSHAKE_SLACK {
                (streak.latest, streak.count) = (tried, streak.count.saturating_add(1));
            }
            self.streaks.insert(port, streak);
        }
    }

    /// The first port that keeps failing, unless it has never had a listener and the service has other clients.
    fn failure(
        &mut self,
        listened: &BTreeSet<u16>,
        sockets: impl FnOnce() -> Option<Sockets>,
        now: Instant,
    ) -> Option<(u16, Cause)> {
        let is_starting = now < self.ready_since + LISTEN_GRACE;
        let long = self.streaks.iter().filter(|(port, it)| {
            it.count >= REFUSED_COUNT
                && it.latest - it.first >= REFUSED_AFTER
                && (!is_starting || self.opened.contains(port))
        });
        let long = Some(Vec::from_iter(long.map(|it| *it.0))).filter(|it| !it.is_empty())?;
        let sockets = sockets()?;
        let serves = sockets.has_client()
            || (listened.iter()).any(|it| sockets.cause(*it) == Cause::Unanswered);
        long.into_iter().find_map(|port| {
            let (streak, cause) = (self.streaks.get_mut(&port)?, sockets.cause(port));
            let earlier = streak.cause.replace(cause);
            if cause == Cause::Unanswered && earlier != Some(cause) {
                // The listener may be newer than the failures.
                (streak.first, streak.count) = (now, 0);
                return None;
            }
            let is_unused = cause == Cause::NoListener && !listened.contains(&port);
            (!is_unused || !serves).then_some((port, cause))
        })
    }
}

fn ports_of(
    all: &BTreeMap<SocketAddrV4, Instant>,
    address: Ipv4Addr,
) -> impl Iterator<Item = (u16, Instant)> {
    let own = all.range(SocketAddrV4::new(address, 0)..=SocketAddrV4::new(address, u16::MAX));
    own.map(|(address, at)| (address.port(), *at))
}

#[cfg(test)]
mod tests;
