//! The gossip state that a node keeps across restarts: known members, Lamport clocks, operator
//! tags, and whether it has left permanently.
//!
//! It is one file in the data directory, replaced atomically. Without it, a node needs a seed to
//! rejoin, and loses the tags that are not in its configuration.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shoal_api::member::MemberStatus;
use shoal_api::{ClusterId, HostPort};
use shoal_host::stop::Stop;
use shoal_membership::{Clocks, LamportTime};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

use super::{Given, Gossip};
use crate::{limits, tags};

/// The file's name in the data directory.
const FILE: &str = "gossip.json";

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    /// Whether an operator made the node leave permanently.
    #[serde(default)]
    pub left: bool,
    #[serde(default)]
    event_time: u64,
    #[serde(default)]
    query_time: u64,
    /// Gossip addresses of members that lived, masters first; at most [`limits::REMEMBERED`]. After them come at most
    /// [`limits::REMEMBERED_NAMES`] DNS names of masters, as `NAME:PORT`, which 0.2.0 skips.
    #[serde(default)]
    members: Vec<String>,
    /// The tags that an operator has set.
    #[serde(default)]
    pub tags: Given,
}

impl Memory {
    /// Loads the state from a data directory. Returns the default if the file is missing or
    /// damaged.
    pub fn load(folder: &Path) -> Memory {
        let file = folder.join(FILE);
        let text = match std::fs::read(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Memory::default(),
            Err(error) => {
                tracing::warn!(file = %file.display(), %error, "cannot read the saved gossip state");
                return Memory::default();
            }
        };
        serde_json::from_slice(&text).unwrap_or_else(|error| {
            tracing::warn!(file = %file.display(), %error, "discarded the saved gossip state, which is damaged");
            Memory::default()
        })
    }

    /// The saved Lamport clocks of events and queries.
    pub fn clocks(&self) -> Clocks {
        Clocks {
            event: LamportTime(self.event_time),
            query: LamportTime(self.query_time),
        }
    }

    /// The saved addresses to rejoin through.
    pub fn addresses(&self) -> Vec<HostPort> {
        let all = self.members.iter().take(limits::REMEMBERED);
        all.filter_map(|text| text.parse::<std::net::SocketAddr>().ok())
            .map(|address| HostPort::new(&address.ip().to_string(), address.port()))
            .chain(self.named_seeds())
            .collect()
    }

    fn named_seeds(&self) -> Vec<HostPort> {
        let named = self
            .members
            .iter()
            .filter(|text| text.parse::<std::net::SocketAddr>().is_err());
        let seeds = named.filter_map(|text| {
            let (host, port) = text.split_once(':')?;
            Some(HostPort::new(host, port.parse().ok()?))
        });
        seeds.take(limits::REMEMBERED_NAMES).collect()
    }

    /// Captures the state of the running gossip. `None` if it has stopped.
    async fn of(gossip: &Gossip) -> Option<Memory> {
        let local_status = gossip.local_status().await.ok()?;
        let members = gossip.members();
        let own = tags::cluster(&local_status.me);
        let mut alive: Vec<_> = members
            .iter()
            .filter(|member| {
                member.id != local_status.me.id && member.status == MemberStatus::Alive
            })
            .filter(|member| !in_different_clusters(own, tags::cluster(member)))
            .collect();
        alive.sort_by_key(|member| !tags::roles(member).master);
        let ours = members.iter().filter(|it| {
            it.id != local_status.me.id && !in_different_clusters(own, tags::cluster(it))
        });
        let names = ours.filter_map(|member| {
            let peer = tags::peer(member).filter(|peer| peer.ip().is_none())?;
            Some(format!("{}:{}", peer.host, member.gossip.port()))
        });
        Some(Memory {
            left: false,
            event_time: local_status.clocks.event.0,
            query_time: local_status.clocks.query.0,
            members: (alive.iter().take(limits::REMEMBERED))
                .map(|member| member.gossip.to_string())
                .chain(
                    names
                        .filter(|_| !alive.is_empty())
                        .take(limits::REMEMBERED_NAMES),
                )
                .collect(),
            tags: local_status.given,
        })
    }

    /// Replaces the file.
    fn store(&self, folder: &Path) -> io::Result<()> {
        let text = serde_json::to_string_pretty(self).expect("it is plain data");
        shoal_durable::atomic_write(&folder.join(FILE), (text + "\n").as_bytes())
    }
}

/// Whether two members are known to be in different clusters. Only masters advertise theirs.
fn in_different_clusters(one: Option<ClusterId>, other: Option<ClusterId>) -> bool {
    one.is_some() && other.is_some() && one != other
}

/// Saves the state shortly after each change, and once more at shutdown. A node without live peers
/// keeps the members that it saved earlier.
pub async fn keep(gossip: Gossip, folder: PathBuf, first: Memory, mut stop: Stop) {
    let mut notifications = gossip.notifications();
    let mut stored = first;
    loop {
        let last = stop.is_wanted();
        let Some(mut memory) = Memory::of(&gossip).await else {
            return;
        };
        if memory.members.is_empty() {
            memory.members = stored.members.clone();
            // Only joining another member clears `left`; a restart does not.
            memory.left = stored.left;
        }
        let (names, known) = (memory.named_seeds(), stored.named_seeds());
        if names.is_empty() {
            memory.members.extend(known.iter().map(HostPort::to_string));
        } else if names != known {
            let _ended = gossip.join(names).await;
        }
        if memory != stored {
            write(memory.clone(), folder.clone()).await;
            stored = memory;
        }
        if last {
            return;
        }
        if timeout(limits::REMEMBER, stop.wanted()).await.is_ok() {
            continue;
        }
        // The clocks also advance without a notification, so poll as well.
        tokio::select! {
            next = timeout(limits::REMEMBER_AGAIN, notifications.recv()) => {
                if matches!(next, Ok(Err(RecvError::Closed))) {
                    return;
                }
            }
            () = stop.wanted() => {}
        }
    }
}

/// Records that the node has left permanently, so that it does not rejoin automatically.
pub async fn leave(folder: PathBuf) {
    let mut memory = Memory::load(&folder);
    memory.left = true;
    write(memory, folder).await;
}

async fn write(memory: Memory, folder: PathBuf) {
    let written = tokio::task::spawn_blocking(move || memory.store(&folder)).await;
    if let Ok(Err(error)) = written {
        tracing::warn!(%error, "cannot save the gossip state");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_differ_only_if_both_are_known() {
        let (one, other) = (Some(ClusterId(1)), Some(ClusterId(2)));
        assert!(in_different_clusters(one, other));
        assert!(!in_different_clusters(one, one));
        assert!(!in_different_clusters(one, None));
        assert!(!in_different_clusters(None, other));
    }

    #[test]
    fn what_is_stored_is_remembered_and_damage_is_forgotten() {
        let folder = tempfile::tempdir().expect("a folder");
        assert_eq!(Memory::load(folder.path()), Memory::default());
        let memory = Memory {
            left: true,
            event_time: 7,
            query_time: 9,
            members: vec![
                "10.0.0.1:7946".to_owned(),
                "[::1]:5".to_owned(),
                "x".to_owned(),
                "m1.example:7946".to_owned(),
            ],
            tags: Given::default(),
        };
        memory.store(folder.path()).expect("it is stored");
        let loaded = Memory::load(folder.path());
        assert_eq!(loaded, memory);
        assert_eq!(loaded.clocks().event, LamportTime(7));
        assert_eq!(loaded.addresses().len(), 3);
        std::fs::write(folder.path().join(FILE), "{\"left\": tr").expect("it is written");
        assert_eq!(Memory::load(folder.path()), Memory::default());
    }
}
