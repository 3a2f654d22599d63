//! Starts and stops a master: reads its log, creates the state machine, and connects it to sockets,
//! the disk and gossip.

use std::io;
use std::path::Path;
use std::sync::Arc;

use shoal_api::Bugs;
use shoal_disk::DataDirectory;
use shoal_gossip_shell::gossip::{Change, Gossip};
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_host::stop::Stop;
use shoal_master::{Config, Master};
use shoal_peer::{Connection, Identity};
use tokio::sync::{mpsc, oneshot};

use super::addresses::Addresses;
use super::disk::{Disk, remedy};
use super::founding::{Found, belong};
use super::level::LevelGuard;
use super::machine::{self, End, Parts};
use super::mailbox::{Mail, Mailbox, mailbox};
use super::settings::MasterSettings;
use super::tunnels::Tunnels;
use super::{feed, inbound};
use crate::limits;
use crate::status_cache::StatusCache;

/// The inputs of [`start`].
#[derive(Debug)]
pub struct MasterParts<'a> {
    /// The master's settings.
    pub settings: MasterSettings,
    /// The node's identity on peer connections.
    pub me: &'a Identity,
    /// The seed of the state machine's RNG.
    pub seed: u64,
    /// The cluster that the master belongs to.
    pub found: Found,
    /// The node's data directory.
    pub data: &'a mut DataDirectory,
    /// The cache in which the master publishes its status.
    pub board: Arc<StatusCache>,
    /// Connections to the peer port.
    pub connections: mpsc::Receiver<Connection>,
    /// Membership changes from gossip.
    pub changes: mpsc::Receiver<Change>,
    /// The source of the member list.
    pub gossip: Gossip,
    /// The requests that wait for an agent to open a tunnel.
    pub tunnels: Tunnels,
    /// Receives the connections for the security services.
    pub security: mpsc::Sender<Connection>,
    /// Receives the connections of agents that follow the routes of published ports.
    pub routes: mpsc::Sender<Connection>,
    /// Receives the connections of agents that follow the settings of the ingress.
    pub ingress: mpsc::Sender<Connection>,
    /// Receives the connections of nodes that follow upgrades.
    pub upgrades: mpsc::Sender<Connection>,
}

/// A running master.
#[derive(Debug)]
pub struct Running {
    /// Sends inputs to the master.
    pub mailbox: Mailbox,
    ended: oneshot::Receiver<End>,
}

/// Starts a master on the current runtime.
///
/// # Errors
/// The log is damaged or incomplete, or the thread cannot be started.
pub fn start(parts: MasterParts<'_>) -> Result<Running, Failure> {
    let MasterParts { settings, me, .. } = parts;
    let (mailbox, replies, waiting) = mailbox();
    let log = parts.data.master();
    let (disk, recovered) = Disk::open(&log, parts.found.initial_log, replies.clone())?;
    if parts.data.identity().cluster.is_some() && recovered.snapshot.is_none() {
        let (directory, hint) = (log.display(), remedy(&log));
        tracing::warn!(%directory, hint, "this master has no snapshot, and waits for one from the leader");
    }
    parts.board.measure_snapshot(recovered.snapshot.as_ref());
    belong(parts.data, parts.found.cluster)?;
    let config = Config {
        node: me.node,
        generation: me.generation,
        raft: me.raft.expect("a master has a voter id"),
        name: me.name.clone(),
        cluster: parts.found.cluster,
        http: settings.http,
        peer: settings.peer,
        pid: std::process::id(),
        domain: settings.domain,
        seed: parts.seed,
        tuning: settings.tuning,
        bugs: Bugs::NONE,
    };
    let master = Master::new(config, clock::now(), recovered).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!(
                "a snapshot or a log file in {} is missing: {error}",
                log.display()
            ),
            remedy(&log),
        )
    })?;
    if master.halted().is_none() {
        clear_obsolete_halt(parts.data);
    }
    let refused = |error: io::Error| {
        let message = format!("cannot start the master's thread: {error}");
        Failure::new(Exit::Failed, message, "")
    };
    let (broken, events) = mpsc::channel(limits::PEER_EVENTS);
    let runtime = machine::runtime().map_err(refused)?;
    let masters = runtime.handle().clone();
    let parts_of_machine = Parts {
        master,
        waiting,
        disk,
        level: LevelGuard::new(parts.data, me.level.clone()),
        replies,
        addresses: Addresses::new(me.clone(), masters.clone(), broken),
        board: Arc::clone(&parts.board),
    };
    let ended = machine::start(runtime, parts_of_machine).map_err(refused)?;
    tokio::spawn(inbound::serve(
        parts.connections,
        mailbox.clone(),
        parts.tunnels,
        masters,
        parts.security,
        parts.routes,
        [parts.ingress, parts.upgrades],
    ));
    tokio::spawn(inbound::links(events, mailbox.clone()));
    tokio::spawn(feed::run(parts.gossip, parts.changes, mailbox.clone()));
    Ok(Running { mailbox, ended })
}

fn clear_obsolete_halt(data: &DataDirectory) {
    match data.clear_obsolete_halt() {
        Ok(true) => tracing::info!("verified the ledger at which an earlier release had halted"),
        Ok(false) => {}
        Err(error) => tracing::warn!(%error, "cannot remove the obsolete halt marker"),
    }
}

impl Running {
    /// Waits for the stop signal, then shuts the master down gracefully, which hands over its
    /// leadership.
    ///
    /// # Errors
    /// The master halted, cannot read the ledger, or panicked. A halt is recorded in `folder`, and
    /// blocks the next start.
    pub async fn until_stopped(mut self, folder: &Path, mut stop: Stop) -> Result<(), Failure> {
        let end = tokio::select! {
            end = &mut self.ended => end,
            () = stop.wanted() => {
                self.mailbox.send(Mail::Shutdown).await;
                match tokio::time::timeout(limits::NODE_END, &mut self.ended).await {
                    Ok(end) => end,
                    Err(_) => {
                        tracing::warn!("the master did not shut down cleanly");
                        Ok(End::Stopped)
                    }
                }
            }
        };
        match end {
            Ok(End::Stopped) => Ok(()),
            Ok(End::Halted(why)) => {
                if let Err(error) = DataDirectory::halt(folder, &why) {
                    tracing::error!(%error, "cannot record that this master halted");
                }
                Err(Failure::new(
                    Exit::Failed,
                    format!("this master halted: {why}"),
                    format!(
                        "its state must not be used: `shoal quorum reset {}` moves it aside; the node then rejoins \
                         as a new master and keeps its agent",
                        folder.display()
                    ),
                ))
            }
            Ok(End::TooOld(why)) => Err(Failure::new(
                Exit::Failed,
                format!("this build cannot read the ledger: {why}"),
                "start the version that the other masters run, or a newer one; the data directory is intact",
            )),
            Err(_) => Err(Failure::new(
                Exit::Failed,
                "the master's thread panicked",
                "",
            )),
        }
    }
}
