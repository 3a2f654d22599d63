//! Tracks the addresses of the other masters, and the links to them. An address from gossip takes
//! precedence over the one in the ledger.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use metrics::Counter;
use shoal_api::agent::HostPort;
use shoal_api::member::{Member, MemberEvent, MemberStatus};
use shoal_api::{Name, NodeId, RaftId};
use shoal_auth::purpose::Purpose;
use shoal_gossip_shell::tags;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::{LedgerMessage, MasterInfo, PeerMessage};
use shoal_peer::{Identity, Link, LinkEvent};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::limits;

/// The addresses of all other masters, and the links to them.
pub struct Addresses {
    me: Identity,
    runtime: Handle,
    events: mpsc::Sender<LinkEvent>,
    gossip: BTreeMap<RaftId, Seen>,
    ledger: BTreeMap<RaftId, HostPort>,
    links: BTreeMap<(RaftId, Purpose), Link>,
    guests: BTreeMap<RaftId, mpsc::Sender<Bytes>>,
    unknown: Counter,
}

/// A master as gossip last reported it alive.
#[derive(Debug)]
struct Seen {
    node: NodeId,
    is_gone: bool,
    name: Option<Name>,
    peer: HostPort,
    gossip: SocketAddr,
}

impl std::fmt::Debug for Addresses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Addresses")
            .field("gossip", &self.gossip)
            .field("ledger", &self.ledger)
            .finish_non_exhaustive()
    }
}

impl Addresses {
    /// Creates an empty table. Links run on `runtime` and report broken connections to `events`.
    pub fn new(me: Identity, runtime: Handle, events: mpsc::Sender<LinkEvent>) -> Addresses {
        Addresses {
            me,
            runtime,
            events,
            gossip: BTreeMap::new(),
            ledger: BTreeMap::new(),
            links: BTreeMap::new(),
            guests: BTreeMap::new(),
            unknown: counter(&catalogue::PEER_DROPPED, &["unknown"]),
        }
    }

    /// Applies a membership event from gossip.
    pub fn event(&mut self, event: &MemberEvent) {
        match event {
            MemberEvent::Joined(member)
            | MemberEvent::StatusChanged(member)
            | MemberEvent::Updated(member) => self.member(member),
            MemberEvent::Reaped(_) => {}
        }
    }

    fn member(&mut self, member: &Member) {
        let Some(raft) = tags::raft_id(member).filter(|raft| Some(*raft) != self.me.raft) else {
            return;
        };
        let Some(peer) = tags::peer(member) else {
            return;
        };
        match member.status {
            MemberStatus::Alive | MemberStatus::Suspect | MemberStatus::Leaving => {
                let (node, name, gossip) = (member.id, member.name.clone(), member.gossip);
                for earlier in self.gossip.values_mut().filter(|it| it.node == node) {
                    earlier.is_gone = true;
                }
                let seen = Seen {
                    node,
                    is_gone: false,
                    name,
                    peer,
                    gossip,
                };
                let before = self.gossip.insert(raft, seen);
                // The peer address may be a DNS name, which only a new connection resolves.
                if before.is_some_and(|before| before.gossip != gossip) {
                    self.links.retain(|(to, _), _| *to != raft);
                }
                for purpose in Purpose::ALL {
                    if let Some(link) = self.links.get(&(raft, purpose)) {
                        link.hurry();
                    }
                }
            }
            MemberStatus::Left | MemberStatus::Failed => {
                self.gossip.entry(raft).and_modify(|it| it.is_gone = true);
            }
        }
        self.forget_replaced();
        self.drop_moved();
    }

    /// A wiped master returns at its address with a new id. Reports about the two ids arrive in any order, so both
    /// keep the address until one is gone. A link checks the id of the master that answers.
    fn forget_replaced(&mut self) {
        let place = |seen: &Seen| (seen.name.clone(), seen.peer.clone());
        let taken = Vec::from_iter(self.gossip.values().filter(|it| !it.is_gone).map(place));
        self.gossip
            .retain(|_, it| !it.is_gone || !taken.contains(&place(it)));
    }

    /// Replaces the addresses that come from the ledger.
    pub fn book(&mut self, masters: &[MasterInfo]) {
        self.ledger = masters
            .iter()
            .filter(|info| Some(info.raft) != self.me.raft)
            .map(|info| (info.raft, info.peer.clone()))
            .collect();
        self.drop_moved();
    }

    /// Registers a peer without a known address. Replies go over the connection that it opened.
    pub fn guest(&mut self, from: RaftId, out: mpsc::Sender<Bytes>) {
        self.guests.retain(|_, out| !out.is_closed());
        if self.guests.len() < limits::GUESTS {
            self.guests.insert(from, out);
        }
    }

    /// Sends a message. If the peer has no known address, drops the message and counts it.
    pub fn send(&mut self, to: RaftId, message: &PeerMessage) {
        let (purpose, payload) = match message {
            PeerMessage::Raft(message) => (Purpose::Raft, message.to_bytes()),
            PeerMessage::Ledger(message) => {
                let bytes = postcard::to_vec(message).expect("a message can be encoded");
                (Purpose::Forward, Bytes::from(bytes))
            }
        };
        let is_words = matches!(
            message,
            PeerMessage::Ledger(
                LedgerMessage::ToExecutor { .. } | LedgerMessage::ToFramework { .. }
            )
        );
        let send = |link: &Link, payload| match is_words {
            true => link.send_words(payload),
            false => link.send(payload),
        };
        let link = self.links.get(&(to, purpose));
        if let Some(link) = link.filter(|link| !link.has_ended()) {
            send(link, payload);
            return;
        }
        match self.at(to).cloned() {
            Some(at) => send(self.start(to, at, purpose), payload),
            None => match self.guests.get(&to) {
                Some(guest) if guest.try_send(payload).is_ok() => {}
                Some(_) | None => self.unknown.increment(1),
            },
        }
    }

    fn at(&self, raft: RaftId) -> Option<&HostPort> {
        let seen = self.gossip.get(&raft).map(|seen| &seen.peer);
        seen.or_else(|| self.ledger.get(&raft))
    }

    fn start(&mut self, to: RaftId, at: HostPort, purpose: Purpose) -> &Link {
        let _on = self.runtime.enter();
        let link = Link::start(self.me.clone(), to, at, purpose, self.events.clone());
        self.links
            .entry((to, purpose))
            .insert_entry(link)
            .into_mut()
    }

    /// Closes the links to outdated addresses. The next message opens a new link.
    fn drop_moved(&mut self) {
        let (gossip, ledger) = (&self.gossip, &self.ledger);
        self.links.retain(|(raft, _), link| {
            let seen = gossip.get(raft).map(|seen| &seen.peer);
            seen.or_else(|| ledger.get(raft)) == Some(link.to())
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap as Map;
    use std::sync::{Arc, OnceLock};

    use shoal_api::{Generation, Name, NodeId};

    use super::*;
    use shoal_host::roles::NodeRoles;

    fn addresses() -> Addresses {
        let me = Identity {
            node: NodeId(1),
            generation: Generation(1),
            raft: Some(RaftId(1)),
            roles: NodeRoles::from_bits(1),
            name: Name::new("me").unwrap(),
            cluster: Arc::new(OnceLock::new()),
            level: Default::default(),
            trust: None,
            dev_secrets_key: None,
            address: None,
            uplink: None,
        };
        Addresses::new(me, Handle::current(), mpsc::channel(1).0)
    }

    fn seen(raft: u64, port: u16) -> MemberEvent {
        let pairs = [
            ("raft_id", raft.to_string()),
            ("peer", format!("127.0.0.1:{port}")),
        ];
        MemberEvent::Joined(Member {
            id: NodeId(u128::from(raft)),
            generation: Generation(1),
            name: None,
            gossip: "127.0.0.1:1".parse().unwrap(),
            status: MemberStatus::Alive,
            tags: Map::from(pairs.map(|(key, value)| (Arc::from(key), Arc::from(value)))),
        })
    }

    fn hash() -> PeerMessage {
        PeerMessage::Ledger(shoal_master::LedgerMessage::Hash {
            index: shoal_api::Index(1),
            hash: shoal_ledger::StateHash::default(),
        })
    }

    #[tokio::test]
    async fn a_master_is_where_the_gossip_saw_it_last() {
        let mut addresses = addresses();
        addresses.event(&seen(1, 9));
        assert_eq!(
            addresses.at(RaftId(1)),
            None,
            "this node needs no link to itself"
        );
        addresses.event(&seen(2, 9));
        addresses.send(RaftId(2), &hash());
        assert_eq!(addresses.links.len(), 1);
        addresses.event(&seen(2, 10));
        assert!(
            addresses.links.is_empty(),
            "the old address is not used any more"
        );
        assert_eq!(
            addresses.at(RaftId(2)),
            Some(&HostPort::new("127.0.0.1", 10))
        );
    }

    #[tokio::test]
    async fn a_wiped_master_replaces_its_old_id_in_any_order_of_reports() {
        use MemberStatus::{Alive, Failed, Suspect};
        for position in 0..=3 {
            let mut reports = vec![(2, Alive), (2, Suspect), (2, Failed)];
            reports.insert(position, (3, Alive));
            let mut addresses = addresses();
            for (raft, status) in reports {
                let MemberEvent::Joined(member) = seen(raft, 9) else {
                    unreachable!()
                };
                addresses.member(&Member { status, ..member });
            }
            let ports = [2, 3].map(|raft| addresses.at(RaftId(raft)).map(|at| at.port));
            assert_eq!(ports, [None, Some(9)], "position {position}");
        }
    }

    #[tokio::test]
    async fn a_late_report_does_not_hide_a_master_that_swapped_addresses() {
        let mut addresses = addresses();
        for (raft, port) in [(2, 9), (3, 10), (2, 10), (3, 10), (3, 9)] {
            let MemberEvent::Joined(mut member) = seen(raft, port) else {
                unreachable!()
            };
            member.name = Name::new(&format!("m{raft}")).ok();
            addresses.member(&member);
        }
        let ports = [2, 3].map(|raft| addresses.at(RaftId(raft)).map(|at| at.port));
        assert_eq!(ports, [Some(10), Some(9)]);
    }

    #[tokio::test]
    async fn a_guest_is_answered_on_its_own_connection() {
        let mut addresses = addresses();
        let (out, mut answers) = mpsc::channel(4);
        addresses.guest(RaftId(7), out);
        addresses.send(RaftId(7), &hash());
        assert!(answers.try_recv().is_ok());
        addresses.send(RaftId(8), &hash());
        assert!(answers.try_recv().is_err(), "nobody else's messages");
    }
}
