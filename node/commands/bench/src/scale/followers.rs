//! The feed connections of simulated agents. They have their own thread, so that tables do not delay sessions.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prost::Message;
use shoal_api::{HostPort, NodeId};
use shoal_auth::purpose::Purpose;
use shoal_feed::limits::REDIAL_MAX;
use shoal_feed::{FeedRequest, FeedResponse, Table, Update};
use shoal_host::failure::Failure;
use shoal_peer::{Connection, Identity, dial};
use shoal_proxy::protocol::{Greeting, NETWORKS, Networks};
use shoal_site::network::{Report, Subnet, Tunnel};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::guest::failed;

/// One version of a table. For routes, only `table` is set.
#[derive(Debug, Default)]
pub(super) struct Held {
    pub table: Table,
    /// The subnet of each peer, and whether its tunnel is registered.
    pub peers: BTreeMap<NodeId, (Subnet, bool)>,
    /// The newest launch that the table admits.
    pub launched: u64,
    /// The address of each task. Empty unless all are ready.
    pub ready: BTreeMap<String, u32>,
    /// The number of services with an address.
    pub services: usize,
}

impl Held {
    fn new(position: u32, table: Table) -> Option<Held> {
        let network = match position {
            NETWORKS => Networks::decode(table.bytes().clone()).ok()?.table,
            _ => None,
        };
        let network = network.unwrap_or_default();
        let is_ready = network.tasks.iter().all(|it| it.is_ready);
        let tasks = network.tasks.into_iter().filter(|_| is_ready);
        let peers = network.peers.iter();
        Some(Held {
            table,
            peers: peers
                .map(|it| (NodeId::from(it.node), (it.subnet, it.tunnel.is_some())))
                .collect(),
            launched: network.launched,
            ready: tasks.map(|it| (it.id, it.address)).collect(),
            services: network.services.len(),
        })
    }
}

/// What all followers have received. Equal updates are applied once: real agents do not share the masters' CPUs.
#[derive(Debug, Default)]
pub(super) struct Received {
    /// The bytes of all responses, without framing and TLS.
    pub bytes: u64,
    /// Updates that did not apply, or gave a wrong hash.
    pub rejected: u64,
    /// By encoded version, each with the updates that are known to produce it.
    versions: BTreeMap<Vec<u8>, (Arc<Held>, Vec<Update>)>,
}

impl Received {
    fn apply(&mut self, old: &Table, response: FeedResponse) -> Option<Arc<Held>> {
        self.bytes += response.encoded_len() as u64;
        let (update, mut table) = (response.update, old.clone());
        let key = update.version.encode_to_vec();
        if let Some((held, verified)) = self.versions.get_mut(&key) {
            if update.base.is_some_and(|it| it != old.version()) || !verified.contains(&update) {
                table.apply(&update).ok()?;
                verified.push(update);
            }
            return Some(Arc::clone(held));
        }
        table.apply(&update).ok()?;
        let held = Arc::new(Held::new(response.table, table)?);
        self.versions.insert(key, (Arc::clone(&held), vec![update]));
        Some(held)
    }
}

/// All followers. Dropping it closes their connections.
#[derive(Debug)]
pub(super) struct Followers {
    runtime: Handle,
    received: Arc<Mutex<Received>>,
    _stop: oneshot::Sender<()>,
}

impl Followers {
    pub fn start() -> Result<Followers, Failure> {
        let (runtime, (stop, stopped)) = (crate::ledger::runtime()?, oneshot::channel());
        let followers = Followers {
            runtime: runtime.handle().clone(),
            received: Arc::default(),
            _stop: stop,
        };
        std::thread::spawn(move || runtime.block_on(stopped));
        Ok(followers)
    }

    /// Follows the first master. Returns the agent's table of networks, which is marked as changed at each response.
    pub fn add(&self, me: Identity, masters: Vec<HostPort>) -> watch::Receiver<Arc<Held>> {
        let mut follower = Follower {
            me,
            masters,
            tables: Default::default(),
            request: FeedRequest::default(),
            received: Arc::clone(&self.received),
        };
        let networks = follower.tables[NETWORKS as usize].subscribe();
        self.runtime.spawn(async move {
            while follower.follow().await.is_err() {
                follower.masters.rotate_left(1);
                tokio::time::sleep(REDIAL_MAX).await;
            }
        });
        networks
    }

    pub fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Follower {
    me: Identity,
    masters: Vec<HostPort>,
    tables: [watch::Sender<Arc<Held>>; 2],
    request: FeedRequest,
    received: Arc<Mutex<Received>>,
}

impl Follower {
    /// Like a real agent, it reports its tunnel to every master until the table has it.
    async fn follow(&mut self) -> Result<Infallible, Failure> {
        self.request.versions = self
            .tables
            .iter()
            .map(|it| it.borrow().table.version())
            .collect();
        let mut connection = call(
            self.me.clone(),
            self.masters[0].clone(),
            self.request.clone(),
        )
        .await?;
        let mut others = JoinSet::new();
        loop {
            let response = connection.receive().await.map_err(failed)?;
            self.take(response)
                .ok_or_else(|| failed("an update was rejected"))?;
            let report = self.report();
            if self.request.report == report {
                continue;
            }
            self.request.report = report.into();
            self.request.number += 1;
            connection.send(&self.request).await.map_err(failed)?;
            others.shutdown().await;
            if !self.request.report.is_empty() {
                for master in &self.masters[1..] {
                    let request = FeedRequest {
                        versions: Vec::new(),
                        ..self.request.clone()
                    };
                    others.spawn(call(self.me.clone(), master.clone(), request));
                }
            }
        }
    }

    fn take(&self, response: FeedResponse) -> Option<()> {
        let own = self.tables.get(response.table as usize)?;
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let new = received.apply(&own.borrow().table, response);
        received.rejected += u64::from(new.is_none());
        own.send_replace(new?);
        Some(())
    }

    fn report(&self) -> Vec<u8> {
        let held = self.tables[NETWORKS as usize].borrow();
        let unregistered = held.peers.get(&self.me.node).filter(|it| !it.1);
        let network = unregistered.map(|_| Report {
            tunnel: Some(Tunnel {
                public_key: self.me.node.0.to_le_bytes().repeat(2),
                port: 1,
                boot: 1,
            }),
            ..Report::default()
        });
        let greeting = Greeting {
            network,
            ..Greeting::default()
        };
        greeting.encode_to_vec()
    }
}

async fn call(me: Identity, master: HostPort, request: FeedRequest) -> Result<Connection, Failure> {
    let mut connection = dial(&me, &master, Purpose::Routes).await.map_err(failed)?;
    connection.send(&request).await.map_err(failed)?;
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use shoal_proxy::protocol::ROUTES;

    use super::*;

    #[test]
    fn a_known_version_does_not_hide_a_wrong_update() {
        let [old, new] = ["old", "new"].map(|it| Table::new(it.into()));
        let mut received = Received::default();
        let mut apply = |held: &Table, update: &Update| {
            received.apply(
                held,
                FeedResponse {
                    table: ROUTES,
                    update: update.clone(),
                },
            )
        };
        let mut update = Update::full(&new);
        update.base = Some(old.version());
        let first = apply(&old, &update).unwrap();
        assert!(Arc::ptr_eq(&first, &apply(&old, &update).unwrap()));
        assert!(apply(&Table::default(), &update).is_none());
        let mut damaged = Update::full(&old);
        damaged.version = new.version();
        assert!(apply(&old, &damaged).is_none());
    }
}
