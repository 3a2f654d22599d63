//! Fetches the metadata of members point to point, and answers such requests.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use shoal_api::{Instant, NodeId};

use super::Table;
use super::table::Fetch;
use crate::limits;
use crate::runtime::{Runtime, Timer, Via};
use crate::wire::{Identity, Life, kind, proto};

/// Retries before the exponential backoff starts.
const QUICK_TRIES: u32 = 4;
/// The maximum exponent of the backoff.
const DOUBLINGS: u32 = 6;

/// Schedules the requests. The retry state of each is in the member's row.
#[derive(Debug, Default)]
pub(crate) struct Fetcher {
    /// Includes every node whose row has a pending fetch.
    pending: BTreeSet<NodeId>,
    /// No fetch is due before this time.
    due: Instant,
}

impl Fetcher {
    /// Requests the version that `holder` advertises, if it is newer than the local one.
    pub fn on_version(&mut self, rt: &Runtime, table: &mut Table, life: Life, holder: SocketAddr) {
        let newer = table.get(life.node).is_some_and(|row| {
            row.is_up() && row.member().generation == life.generation && row.version < life.version
        });
        if newer && life.node != rt.me().node {
            self.request(rt.now, table, life.node, life.version, Some(holder));
        }
    }

    /// Marks a version for fetching. The request is sent at the end of the step.
    pub fn request(
        &mut self,
        now: Instant,
        table: &mut Table,
        node: NodeId,
        version: u64,
        source: Option<SocketAddr>,
    ) {
        let Some(row) = table.get_mut(node) else {
            return;
        };
        let is_pending = row.fetch().is_some_and(|fetch| fetch.version >= version);
        if row.version >= version || is_pending {
            return;
        }
        row.set_fetch(Fetch {
            version,
            due: now,
            tries: 0,
            source,
        });
        self.pending.insert(node);
        self.due = now;
    }

    /// Sends the requests that are due. The first attempt goes to the advertiser; later ones alternate between a
    /// random member and the node itself.
    pub fn send_due(&mut self, rt: &mut Runtime, table: &mut Table) {
        if self.pending.is_empty() || rt.now < self.due {
            return;
        }
        let random = table
            .choose_up(1, &mut rt.rng)
            .first()
            .map(Identity::address);
        let mut asks: BTreeMap<SocketAddr, Vec<proto::Life>> = BTreeMap::new();
        let mut next = Instant::NEVER;
        let now = rt.now;
        let nodes: Vec<_> = self.pending.iter().copied().collect();
        for node in nodes {
            let Some(row) = table.get_mut(node) else {
                self.pending.remove(&node);
                continue;
            };
            let (up, address, life) = (row.is_up(), row.member().gossip, row.life());
            let Some(fetch) = row.fetch_mut().filter(|_| up) else {
                row.cancel_fetch();
                self.pending.remove(&node);
                continue;
            };
            if fetch.due <= now {
                let to = match (fetch.tries, fetch.source) {
                    (0, Some(source)) => source,
                    (tries, _) if tries % 2 == 0 => address,
                    (_, _) => random.unwrap_or(address),
                };
                let asked = asks.entry(to).or_default();
                let doublings = fetch.tries.saturating_sub(QUICK_TRIES).min(DOUBLINGS);
                if asked.len() < limits::PULLS_PER_DATAGRAM {
                    asked.push(Life { version: 0, ..life }.into());
                    fetch.due = now + rt.timing.pull * (1 << doublings);
                    fetch.tries += 1;
                } else {
                    fetch.due = now + rt.timing.pull;
                }
            }
            next = next.min(fetch.due);
        }
        for (to, nodes) in asks {
            rt.stats.pulls += 1;
            rt.send_message(to, kind::PULL, &proto::Pull { nodes });
        }
        self.due = next;
        if !self.pending.is_empty() {
            rt.schedule.hasten(next, Timer::Pull);
        }
    }

    /// Answers a request with the metadata that this node has.
    pub fn answer(rt: &mut Runtime, table: &Table, to: Via, nodes: &[NodeId]) {
        let metas: Vec<_> = (nodes.iter())
            .filter_map(|node| table.get(*node)?.meta())
            .map(|meta| proto::Meta::from(&meta))
            .collect();
        rt.send_packed(to, kind::META, limits::PULL_REPLY_DATAGRAMS, metas);
    }
}
