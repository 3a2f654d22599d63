//! A cluster whose masters serve ZooKeeper clients.
//!
//! A client always reaches the master that it is connected to, even in a partition. That is the hard case for locks.

mod client;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::Instant;
use shoal_kv::{Applied, Outcome};
use shoal_master::{Ask, Input, KvRequest};
use shoal_zookeeper::{self as zookeeper, Server};

use super::{CALM, Cluster, Driver, Event, MASTERS};
use crate::bug::Bug;
use crate::invariants::{Fact, Watch};
use crate::network::{Host, Weather};
use client::Client;

/// How often clients and servers run.
const TICK: Duration = Duration::from_millis(20);
const CLIENTS: usize = 6;

#[derive(Debug, Default)]
struct Port {
    server: Server,
    /// The generation of its host.
    life: u64,
    /// Changes reach the server later than answers do, as they can in a node.
    feed: VecDeque<Arc<Applied>>,
}

/// The ports and their clients.
#[derive(Debug)]
pub(super) struct Coordination {
    ports: [Port; MASTERS],
    clients: Vec<Client>,
    /// The highest version of the shared node that a client has seen.
    newest: i32,
}

impl Coordination {
    pub(super) fn counts(&self) -> [(&'static str, u64); 2] {
        [
            ("writes", self.newest as u64),
            ("locks", self.clients.iter().map(|it| it.acquired).sum()),
        ]
    }
}

impl Cluster {
    /// A cluster that only ZooKeeper clients use.
    pub fn of_kv(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let mut world = Cluster::assemble(seed, Cluster::plan(seed, faulty), bug, super::AGENTS);
        world.add_kv_clients();
        world.watch = Watch::of_kv();
        world.begin();
        world
    }

    pub(super) fn add_kv_clients(&mut self) {
        let clients = (0..CLIENTS)
            .map(|number| Client::new(number, self.rng.child(&format!("client {number}"))));
        self.kv = Some(Coordination {
            ports: Default::default(),
            clients: clients.collect(),
            newest: 0,
        });
    }

    pub(super) fn live_with_kv(&mut self, calm: Instant) {
        self.run_until(calm);
        self.network.set_weather(Weather::FAIR);
        let open = self.settle_by(calm + CALM, Cluster::unsettled_without_frameworks);
        let stuck = self.stuck_kv_clients();
        if let Some(what) = open.or(stuck) {
            self.tell(&Fact::Unsettled(what));
        }
    }

    /// Runs for a while, and returns what the clients have made no progress in.
    pub(super) fn stuck_kv_clients(&mut self) -> Option<String> {
        let before = self.kv.as_ref()?.counts();
        // Longer than a lock is held.
        self.run_until(self.queue.now() + Duration::from_secs(30));
        let mut counts = before.into_iter().zip(self.kv.as_ref()?.counts());
        let ((name, _), _) = counts.find(|(before, after)| before == after)?;
        Some(format!("no more {name} after the faults"))
    }

    fn port(&mut self, host: Host) -> Option<&mut Port> {
        let (port, life) = (
            &mut self.kv.as_mut()?.ports[host.0],
            self.hosts.get(host).life,
        );
        if port.life != life {
            *port = Port {
                life,
                ..Port::default()
            };
        }
        Some(port)
    }

    pub(super) fn kv_applied(&mut self, host: Host, applied: Arc<Applied>) {
        self.port(host)
            .into_iter()
            .for_each(|port| port.feed.push_back(Arc::clone(&applied)));
    }

    pub(super) fn kv_answered(&mut self, host: Host, ask: Ask, mut outcome: Option<Outcome>) {
        if self.bug == Some(Bug::KvAnswerBeforeChange) {
            outcome
                .iter_mut()
                .filter(|it| !it.verdicts.is_empty())
                .for_each(|it| it.zxid = 0);
        }
        let now = self.hosts.clock(host, self.queue.now());
        if let Some(port) = self.port(host) {
            port.server
                .step(now, zookeeper::Input::Answer(ask, outcome));
        }
    }

    pub(super) fn operate_kv(&mut self) {
        let now = self.queue.now();
        self.queue.push(now + TICK, Event::Operate(Driver::Kv));
        if self.newest.1.level() == shoal_api::FormatLevel::FIRST && self.whole.is_some() {
            return;
        }
        for host in (0..MASTERS).map(Host) {
            let state = self.hosts.get(host);
            if state.up && state.paused_until <= now {
                self.serve_kv(host);
            }
        }
        let Some(kv) = &mut self.kv else { return };
        kv.clients
            .iter_mut()
            .for_each(|client| client.check_silence(now));
        let holders = kv
            .clients
            .iter()
            .filter(|client| client.holds_lock())
            .count();
        self.tell(&Fact::LockHolders(holders));
    }

    fn serve_kv(&mut self, host: Host) {
        let (now, clock) = (self.queue.now(), self.hosts.clock(host, self.queue.now()));
        let mut facts = Vec::new();
        self.port(host);
        let Some(Coordination {
            ports,
            clients,
            newest,
        }) = &mut self.kv
        else {
            return;
        };
        let Port { server, feed, .. } = &mut ports[host.0];
        server.step(clock, zookeeper::Input::Wake);
        let asks = std::iter::from_fn(|| server.poll_output());
        let asks: Vec<zookeeper::Output> = asks.collect();
        feed.drain(..)
            .for_each(|applied| server.step(clock, zookeeper::Input::Applied(applied)));
        for client in clients.iter_mut().filter(|client| client.master == host.0) {
            client.receive(now, server.take(clock, client.conn), newest, &mut facts);
            if client.master == host.0 {
                client
                    .send(now, *newest)
                    .into_iter()
                    .for_each(|input| server.step(clock, input));
            }
        }
        facts.iter().for_each(|fact| self.tell(fact));
        for output in asks {
            let zookeeper::Output::Ask(ask, request) = output else {
                continue;
            };
            match (self.bug, request) {
                (Some(Bug::KvRenewLocally), KvRequest::Touch(sessions)) => {
                    self.kv_answered(
                        host,
                        ask,
                        Some(Outcome {
                            sessions,
                            ..Outcome::default()
                        }),
                    );
                }
                (Some(Bug::KvSyncLocally), KvRequest::Sync) => {
                    self.kv_answered(host, ask, Some(Outcome::default()))
                }
                (_, request) => self.step_master(host, Input::Kv { ask, request }),
            }
        }
    }
}
