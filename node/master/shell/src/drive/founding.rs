//! Determines a master's cluster: the one in its data directory, one seen in gossip, or a new one
//! that it helps to bootstrap.
//!
//! This module drives the bootstrap state machine. It supplies gossip, the promise file and
//! short-lived connections between the candidates. The protocol is in `shoal_quorum::bootstrap`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{ClusterId, HostPort, Instant, RaftId};
use shoal_auth::purpose::Purpose;
use shoal_disk::{DataDirectory, atomic_write};
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::tags;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_peer::{Connection, Identity, Link};
use shoal_quorum::Recovered;
use shoal_quorum::bootstrap::{
    Bootstrap, BootstrapInput, BootstrapMessage, BootstrapOutput, Candidate, Promise,
};
use tokio::sync::mpsc;

use crate::limits;

/// The cluster that this master will belong to.
#[derive(Debug)]
pub struct Found {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The initial contents of the log, if this master has bootstrapped the cluster.
    pub initial_log: Option<Recovered>,
}

/// The parts of a node that the search for a cluster needs.
#[derive(Debug)]
pub struct Search<'a> {
    /// The number of masters to wait for before bootstrapping a cluster.
    pub bootstrap_expect: Option<u8>,
    /// The node's identity on peer connections.
    pub me: &'a Identity,
    /// The node's data directory.
    pub data: &'a DataDirectory,
    /// The source of the member list.
    pub gossip: &'a Gossip,
    /// Connections to the peer port.
    pub connections: &'a mut mpsc::Receiver<Connection>,
}

/// Waits until this node can join or bootstrap a cluster.
///
/// # Errors
/// The promise file is damaged, or cannot be read or written.
pub async fn found(search: Search<'_>) -> Result<Found, Failure> {
    if let Some(cluster) = search.data.identity().cluster {
        return Ok(Found {
            cluster,
            initial_log: None,
        });
    }
    match search.bootstrap_expect {
        Some(expects) => Bootstrapper::new(search, expects)?.run().await,
        None => {
            tracing::info!("waiting for a cluster to join as a master");
            join(search).await
        }
    }
}

/// Records the cluster in the data directory. A bootstrapping master must write its log first: with
/// a cluster id and no log, it would wait indefinitely to be added to the quorum.
///
/// # Errors
/// The directory belongs to another cluster, or the write fails.
pub fn belong(data: &mut DataDirectory, cluster: ClusterId) -> Result<(), Failure> {
    data.belong_to(cluster).map_err(|error| failed(&error))
}

fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string(), "")
}

fn gossip_ended() -> Failure {
    Failure::new(Exit::Failed, "gossip has stopped", "")
}

/// A cluster that another member belongs to.
fn seen(members: &[Member], me: &Identity) -> Option<ClusterId> {
    let others = members.iter().filter(|member| member.id != me.node);
    others.filter_map(tags::cluster).next()
}

async fn join(search: Search<'_>) -> Result<Found, Failure> {
    let mut members = search.gossip.watch_members();
    loop {
        let cluster = seen(&members.borrow_and_update(), search.me);
        if let Some(cluster) = cluster {
            tracing::info!(%cluster, "joining a cluster as a master");
            return Ok(Found {
                cluster,
                initial_log: None,
            });
        }
        tokio::select! {
            changed = members.changed() => changed.map_err(|_| gossip_ended())?,
            // Drop the connection. It comes from a master whose cluster will appear in gossip.
            Some(_) = search.connections.recv() => {}
        }
    }
}

/// Drives the bootstrap state machine.
struct Bootstrapper<'a> {
    search: Search<'a>,
    machine: Bootstrap,
    promise: PathBuf,
    links: BTreeMap<RaftId, Link>,
    addresses: BTreeMap<RaftId, HostPort>,
}

impl<'a> Bootstrapper<'a> {
    fn new(search: Search<'a>, expects: u8) -> Result<Bootstrapper<'a>, Failure> {
        let promise = search.data.folder().join("promise");
        let raft = search.me.raft.expect("a founder has a voter id");
        let machine = Bootstrap::new(raft, expects, read(&promise)?, clock::now());
        Ok(Bootstrapper {
            machine: machine.map_err(|error| failed(&error))?,
            search,
            promise,
            links: BTreeMap::new(),
            addresses: BTreeMap::new(),
        })
    }

    async fn run(mut self) -> Result<Found, Failure> {
        let mut members = self.search.gossip.watch_members();
        let (told, mut messages) = mpsc::channel(limits::BOOTSTRAP_MESSAGES);
        loop {
            let list = std::sync::Arc::clone(&members.borrow_and_update());
            self.members(&list);
            loop {
                if let Some(found) = self.perform()? {
                    return Ok(found);
                }
                let deadline = self.machine.next_deadline().unwrap_or(Instant::NEVER);
                let pause = deadline.since(clock::now()).min(Duration::from_secs(60));
                tokio::select! {
                    changed = members.changed() => {
                        changed.map_err(|_| gossip_ended())?;
                        break;
                    }
                    Some(connection) = self.search.connections.recv() => {
                        if connection.purpose == Purpose::Bootstrap {
                            tokio::spawn(listen(connection, told.clone()));
                        }
                    }
                    Some((from, message)) = messages.recv() => {
                        self.step(BootstrapInput::Receive { from, message });
                    }
                    () = tokio::time::sleep(pause) => self.step(BootstrapInput::Wake),
                }
            }
        }
    }

    fn step(&mut self, input: BootstrapInput) {
        self.machine.step(clock::now(), input);
    }

    fn members(&mut self, members: &[Member]) {
        if let Some(cluster) = seen(members, self.search.me) {
            self.step(BootstrapInput::ClusterSeen(cluster));
            return;
        }
        let mut candidates = Vec::new();
        for member in members.iter().filter(|member| is_live(member)) {
            let (Some(id), Some(expects)) = (tags::raft_id(member), tags::bootstrap_expect(member))
            else {
                continue;
            };
            if let Some(peer) = tags::peer(member) {
                self.addresses.insert(id, peer);
            }
            candidates.push(Candidate { id, expects });
        }
        self.step(BootstrapInput::Members(candidates));
    }

    /// Executes the state machine's outputs. Returns the cluster once it is known.
    fn perform(&mut self) -> Result<Option<Found>, Failure> {
        while let Some(output) = self.machine.poll_output() {
            match output {
                BootstrapOutput::Persist(promise) => {
                    write(&self.promise, &promise).map_err(|error| failed(&error))?;
                    self.step(BootstrapInput::Persisted);
                }
                BootstrapOutput::Send { to, message } => self.send(to, &message),
                BootstrapOutput::Founded { cluster, members } => {
                    tracing::info!(%cluster, masters = members.len(), "bootstrapping a cluster");
                    return Ok(Some(Found {
                        cluster,
                        initial_log: Some(shoal_quorum::found(&members)),
                    }));
                }
                BootstrapOutput::Join { cluster } => {
                    tracing::info!(%cluster, "joining a cluster as a master");
                    return Ok(Some(Found {
                        cluster,
                        initial_log: None,
                    }));
                }
                BootstrapOutput::Waiting(waiting) => {
                    let members = self.search.gossip.members();
                    tracing::warn!("{}", waiting.describe(|id| named(&members, id)));
                }
            }
        }
        Ok(None)
    }

    fn send(&mut self, to: RaftId, message: &BootstrapMessage) {
        let Some(at) = self.addresses.get(&to) else {
            return;
        };
        if self.links.get(&to).is_some_and(|link| link.to() != at) {
            self.links.remove(&to);
        }
        let link = self.links.entry(to).or_insert_with(|| {
            // The protocol resends its messages, so it needs no report of broken links.
            let (broken, _) = mpsc::channel(1);
            let me = self.search.me.clone();
            Link::start(me, to, at.clone(), Purpose::Bootstrap, broken)
        });
        link.send(message.to_bytes());
    }
}

/// A master's name and gossip address for log messages, or its Raft id if they are unknown.
fn named(members: &[Member], id: RaftId) -> String {
    let member = members
        .iter()
        .find(|member| tags::raft_id(member) == Some(id));
    let name = member.and_then(|member| Some((member.name.as_ref()?, member.gossip)));
    name.map_or_else(
        || id.to_string(),
        |(name, gossip)| format!("{name} ({gossip})"),
    )
}

fn is_live(member: &Member) -> bool {
    match member.status {
        MemberStatus::Alive | MemberStatus::Suspect => true,
        MemberStatus::Leaving | MemberStatus::Left | MemberStatus::Failed => false,
    }
}

/// Forwards the bootstrap messages that another candidate sends on a connection.
async fn listen(mut connection: Connection, told: mpsc::Sender<(RaftId, BootstrapMessage)>) {
    let Some(from) = connection.peer.raft else {
        return;
    };
    while let Ok(Some(payload)) = connection.reader.next().await {
        let Ok(message) = BootstrapMessage::from_bytes(payload) else {
            return;
        };
        if told.send((from, message)).await.is_err() {
            return;
        }
    }
}

/// Writes the promise file: a CRC-32, then the encoded promise.
fn write(path: &Path, promise: &Promise) -> std::io::Result<()> {
    let body = postcard::to_vec(promise).expect("a promise can be encoded");
    let check = crc32fast::hash(&body).to_le_bytes();
    atomic_write(path, &[&check[..], &body].concat())
}

fn read(path: &Path) -> Result<Option<Promise>, Failure> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(&format!("cannot read {}: {error}", path.display()))),
    };
    let damaged = || {
        Failure::new(
            Exit::Failed,
            format!("{} is damaged", path.display()),
            "move the data directory away; this node then rejoins as a new master",
        )
    };
    let (check, body) = bytes.split_first_chunk::<4>().ok_or_else(damaged)?;
    if *check != crc32fast::hash(body).to_le_bytes() {
        return Err(damaged());
    }
    postcard::from_bytes(body).map(Some).map_err(|_| damaged())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_is_read_as_written_or_not_at_all() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("promise");
        assert!(read(&path).unwrap().is_none());
        let promise = Promise {
            members: vec![RaftId(1), RaftId(u64::MAX)],
        };
        write(&path, &promise).unwrap();
        assert_eq!(read(&path).unwrap(), Some(promise));
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert!(read(&path).is_err());
    }
}
