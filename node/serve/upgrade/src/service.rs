//! A master's side: stores reports, sends orders and binaries, and drives the controller.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use shoal_api::{Feature, NodeId};
use shoal_controllers::upgrades::fleet::Node;
use shoal_controllers::upgrades::record::{NodeRecord, Order, Report, Upgrade};
use shoal_controllers::upgrades::{Effect, Upgrades};
use shoal_host::clock;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_ledger::records::Records;
use shoal_master::{Answer, Request};
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::{read, update};
use shoal_peer::Connection;
use shoal_serve_core::blobs::deliver_file;
use shoal_serve_core::state::Api;
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::task::{JoinSet, spawn_blocking};

use crate::limits::{
    UPGRADE_CHUNK_BYTES, UPGRADE_DELIVERIES, UPGRADE_MESSAGE_BYTES, UPGRADE_RETRY_MIN,
};
use crate::protocol::{Call, Chunk, expect};
use crate::store::Store;
use crate::verify;

struct Service {
    api: Arc<Api>,
    master: Mailbox,
    deliveries: Semaphore,
    /// The digests of the compressed copies that this process wrote, by the digest of the stored binary.
    compressed: Arc<Mutex<BTreeMap<String, String>>>,
}

/// Runs the controller of upgrades until it is dropped.
pub async fn control(driver: Driver) {
    let turns = counter(&catalogue::UPGRADE_TURNS, &[]);
    let control = driver.run(
        || Upgrades(Node::all),
        |effect, _| match effect {
            Effect::Granted(node) => {
                turns.increment(1);
                tracing::info!(node, "upgrading a node");
            }
            Effect::Halted(reason) => tracing::error!(reason, "the upgrade has halted"),
        },
    );
    control.await;
}

/// Serves nodes until the master stops.
pub fn start(
    api: &Arc<Api>,
    master: &Mailbox,
    connections: mpsc::Receiver<Connection>,
    stop: &Stop,
) {
    tokio::spawn(run(
        Arc::clone(api),
        master.clone(),
        connections,
        stop.clone(),
    ));
}

async fn run(
    api: Arc<Api>,
    master: Mailbox,
    mut connections: mpsc::Receiver<Connection>,
    mut stop: Stop,
) {
    let service = Arc::new(Service {
        api,
        master,
        deliveries: Semaphore::new(UPGRADE_DELIVERIES),
        compressed: Arc::default(),
    });
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            Some(connection) = connections.recv() => drop(tasks.spawn(Arc::clone(&service).serve(connection))),
            Some(result) = tasks.join_next() => tracing::debug!(?result, "an upgrade connection has ended"),
            () = stop.wanted() => return,
        }
    }
}

/// Everything that can change the order of a node that has no turn and is not a master.
fn order_records(records: &Records, node: NodeId) -> ((usize, u64), Option<NodeRecord>) {
    (records.version::<Upgrade>(), records.get(&node.to_string()))
}

impl Service {
    async fn serve(self: Arc<Self>, mut connection: Connection) -> io::Result<()> {
        let call: Call = expect(&mut connection).await?;
        let Some(digest) = call.fetch else {
            return self.send_orders(connection, call.report).await;
        };
        let store = Store::of(&self.api.facts.data);
        let compressed = match call.accepts_zstd && store.binary(&digest).exists() {
            true => self
                .compress(digest.clone())
                .await
                .inspect_err(|error| tracing::warn!(%error, "sending the binary uncompressed"))
                .ok(),
            false => None,
        };
        let (sent, path) = match &compressed {
            Some(sent) => (sent, store.compressed(&digest)),
            None => (&digest, store.binary(&digest)),
        };
        let error = self
            .send_binary(&mut connection, sent, &path)
            .await
            .err()
            .map(|it| it.to_string());
        connection
            .send(&Chunk {
                error,
                compressed,
                ..Chunk::default()
            })
            .await
    }

    async fn send_orders(
        &self,
        mut connection: Connection,
        mut report: Option<Report>,
    ) -> io::Result<()> {
        let (node, board) = (connection.peer.node, &self.api.board);
        let (mut records, mut has_leader) = (board.watch_records(), board.watch_has_leader());
        let mut pending = None;
        loop {
            let order = self.exchange(node, report.take(), &mut pending).await?;
            connection.send(&order).await?;
            let mut checked = None;
            loop {
                tokio::select! {
                    call = connection.receive::<Call>() => {
                        report = call.map_err(io::Error::other)?.report;
                        break;
                    }
                    // The read fails if this master stays cut off, and the node then tries another.
                    Ok(()) = has_leader.changed() => break,
                    Ok(()) = records.changed() => {}
                    () = tokio::time::sleep(crate::limits::FINALIZE_POLL), if pending.is_some() => {}
                }
                // Every node's report wakes every connection, so changes are coalesced.
                tokio::time::sleep(UPGRADE_RETRY_MIN).await;
                let current = order_records(&records.borrow_and_update().records, node);
                if checked == Some(current) {
                    continue;
                }
                let Answer::State(view) = self.master.ask(Request::ReadStale).await else {
                    break;
                };
                if Order::of(&view.state, node, clock::calendar()) != order
                    || (pending.is_some() && view.state.level().supports(Feature::PackageReports))
                {
                    break;
                }
                let is_settled =
                    order.turn.is_none() && pending.is_none() && !connection.peer.roles.master;
                checked = is_settled.then(|| order_records(&view.state.records, node));
            }
        }
    }

    /// Stores a report, and returns the node's current order. A report with fields above the cluster's level stays pending.
    async fn exchange(
        &self,
        node: NodeId,
        report: Option<Report>,
        pending: &mut Option<Report>,
    ) -> io::Result<Order> {
        let mut state = read(&self.master).await.map_err(io::Error::other)?;
        let due = pending.take_if(|_| state.level().supports(Feature::PackageReports));
        if let Some(mut report) = report.or(due) {
            if !state.level().supports(Feature::PackageReports) {
                *pending = (!report.link.is_empty()).then(|| report.clone());
                report.package_version.clear();
                report.link.clear();
            }
            let is_known =
                state.offers.agent_of(node).is_some() || state.charter.master_on(node).is_some();
            if !is_known
                || !state.level().supports(Feature::BinaryUpgrades)
                || report.encoded_len() > UPGRADE_MESSAGE_BYTES
            {
                return Err(io::Error::other("the report cannot be stored"));
            }
            let stored = update(&self.master, |records, writes| {
                NodeRecord::store(records, writes, node, &report);
                io::Result::Ok(())
            });
            stored.await.map_err(io::Error::other)??;
            state = read(&self.master).await.map_err(io::Error::other)?;
        }
        Ok(Order::of(&state, node, clock::calendar()))
    }

    /// The digest of a binary's compressed copy, which is written if it is missing or damaged.
    async fn compress(&self, mut digest: String) -> io::Result<String> {
        // The store drops non-hex characters from a digest. Do so too, so that a file has one
        // entry.
        digest.retain(|it| it.is_ascii_hexdigit());
        let store = Store::of(&self.api.facts.data);
        let mut known = Arc::clone(&self.compressed).lock_owned().await;
        spawn_blocking(move || {
            known.retain(|it, _| store.compressed(it).exists());
            let found = verify::digest(&store.compressed(&digest)).ok();
            if let Some(intact) = found.filter(|it| known.get(&digest) == Some(it)) {
                return Ok(intact);
            }
            let written = store.compress(&digest)?;
            known.insert(digest, written.clone());
            Ok(written)
        })
        .await?
    }

    async fn send_binary(
        &self,
        connection: &mut Connection,
        digest: &str,
        path: &Path,
    ) -> io::Result<()> {
        let file = File::open(path)
            .map_err(|_| io::Error::other("the master does not have the binary yet"))?;
        if connection.peer.roles.master {
            return stream(connection, Arc::new(file)).await;
        }
        let agent = read(&self.master)
            .await
            .map_err(io::Error::other)?
            .offers
            .agent_of(connection.peer.node);
        let agent = agent.ok_or_else(|| io::Error::other("the agent is not registered"))?;
        let delivery = async {
            let _slot = self.deliveries.acquire().await;
            deliver_file(&self.api.tunnels, &self.master, agent, digest, path).await
        };
        tokio::select! {
            result = delivery => result.map_err(io::Error::other),
            _ = connection.reader.next() => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}

async fn stream(connection: &mut Connection, file: Arc<File>) -> io::Result<()> {
    loop {
        let (mut part, mut data) = (
            Arc::clone(&file).take(UPGRADE_CHUNK_BYTES as u64),
            Vec::new(),
        );
        let data = spawn_blocking(move || part.read_to_end(&mut data).map(|_| data)).await??;
        if data.is_empty() {
            return Ok(());
        }
        connection
            .send(&Chunk {
                data: data.into(),
                ..Chunk::default()
            })
            .await?;
    }
}
