//! Finds the peers that this agent can no longer reach, without help from the masters.
//!
//! Gossip watches every host at a constant cost, so an idle peer is probed only while gossip does not report it alive.
//! A peer with an open flow is always probed: its tunnel can fail alone, and a client that waits sends nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_wireguard::PeerStatus;

use super::plan::gateway;
use crate::limits::{ABSENT_PEER_CHECKS, FLOW_CHECKS, PEER_MISSES, PEER_PROBES};
use crate::settings::Subnet;

/// The peers that share a network with a task of this agent, by the address of their router.
#[derive(Debug, Default)]
pub struct Reachability {
    peers: BTreeMap<Ipv4Addr, (Neighbour, History)>,
    round: u64,
}

/// What the masters' table says about a peer that shares a network with this agent.
#[derive(Clone, Copy, Debug)]
pub struct Neighbour {
    pub node: NodeId,
    pub subnet: Subnet,
    /// Whether any of those tasks is neither stopping nor unreachable.
    pub has_live_task: bool,
}

#[derive(Debug, Default)]
struct History {
    /// The round of its last probe.
    probed: u64,
    received_bytes: u64,
    misses: u32,
    /// Whether one of its tasks has an open flow with a task of this agent.
    has_flow: bool,
    /// Whether gossip reports it as failed or left, or does not know it.
    is_absent: bool,
}

impl Reachability {
    /// Sets the peers, and returns those that are unreachable.
    pub fn watch(&mut self, neighbours: BTreeMap<Ipv4Addr, Neighbour>) -> Vec<Ipv4Addr> {
        let mut old = std::mem::take(&mut self.peers);
        self.peers = BTreeMap::from_iter(neighbours.into_iter().map(|(router, new)| {
            let known = old.remove(&router).filter(|it| it.0.node == new.node);
            (router, (new, known.map(|it| it.1).unwrap_or_default()))
        }));
        let lost = self.peers.iter().filter(|(_, (_, it))| it.is_lost());
        lost.map(|(router, _)| *router).collect()
    }

    /// The subnets that new connections should avoid. Avoiding a peer resets no connection, so one
    /// missed probe is enough if gossip also reports the peer as absent.
    pub fn avoided(&self) -> Vec<Subnet> {
        let all = self.peers.values();
        let avoided = all.filter(|(_, it)| it.is_lost() || (it.is_absent && it.misses > 0));
        avoided.map(|(it, _)| it.subnet).collect()
    }

    /// Whether [`Reachability::set_flows`] is due before the next round.
    pub fn needs_flows(&self) -> bool {
        !self.peers.is_empty() && self.round.is_multiple_of(FLOW_CHECKS)
    }

    /// Notes the two ends of each open flow. If they are unknown, every peer may have one.
    ///
    /// The flows of routers do not count: they are probes, or connections that the data plane monitors itself.
    pub fn set_flows(&mut self, flows: Option<&BTreeSet<[Ipv4Addr; 2]>>) {
        let Some(prefix) = self.peers.values().next().map(|it| it.0.subnet.prefix()) else {
            return;
        };
        let router_of = |address| gateway(Subnet::around(address, prefix));
        let flows = flows.map(|all| {
            let of_tasks = all
                .iter()
                .filter(|ends| ends.iter().all(|it| *it != router_of(*it)));
            BTreeSet::from_iter(of_tasks.flat_map(|ends| ends.map(router_of)))
        });
        for (router, (_, history)) in &mut self.peers {
            history.has_flow = flows.as_ref().is_none_or(|it| it.contains(router));
        }
    }

    /// The peers to probe now. Those in doubt come first.
    pub fn next_round(&mut self, tunnels: &[PeerStatus], members: &[Member]) -> Vec<Ipv4Addr> {
        self.round += 1;
        let is_alive =
            |it: &&Member| [MemberStatus::Alive, MemberStatus::Suspect].contains(&it.status);
        let alive = BTreeSet::from_iter(members.iter().filter(is_alive).map(|it| it.id));
        let mut due = Vec::new();
        for tunnel in tunnels {
            let router = Ipv4Addr::from(tunnel.address);
            let Some((neighbour, it)) = self.peers.get_mut(&router) else {
                continue;
            };
            it.is_absent = !alive.contains(&neighbour.node);
            let is_due = match it.is_lost() && it.is_absent && !neighbour.has_live_task {
                true => self.round - it.probed >= ABSENT_PEER_CHECKS,
                false => it.has_flow || it.is_absent || it.misses > 0 || tunnel.down,
            };
            if is_due {
                due.push((!(1..PEER_MISSES).contains(&it.misses), it.probed, router));
            }
            if it.misses == 0 {
                it.received_bytes = tunnel.received_bytes;
            }
        }
        due.sort_unstable();
        due.into_iter().take(PEER_PROBES).map(|it| it.2).collect()
    }

    /// Records the result of a probe, and returns whether the router may have to change. An
    /// unanswered probe is no miss if the peer has sent traffic. A peer that is already lost
    /// recovers only by answering a probe.
    pub fn record(&mut self, tunnel: &PeerStatus, has_answered: bool) -> bool {
        let Some((_, peer)) = self.peers.get_mut(&Ipv4Addr::from(tunnel.address)) else {
            return false;
        };
        let (was_lost, before) = (peer.is_lost(), peer.misses);
        let is_alive = has_answered || (!was_lost && tunnel.received_bytes > peer.received_bytes);
        (peer.probed, peer.received_bytes) = (self.round, tunnel.received_bytes);
        peer.misses = match is_alive {
            true => 0,
            false => PEER_MISSES.min(before + 1),
        };
        if peer.is_lost() && !was_lost {
            tracing::warn!(
                peer = tunnel.name,
                "a peer is unreachable; resetting its connections"
            );
        } else if was_lost && is_alive {
            tracing::info!(peer = tunnel.name, "a peer is reachable again");
        }
        peer.misses != before
    }
}

impl History {
    fn is_lost(&self) -> bool {
        self.misses >= PEER_MISSES
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::Generation;

    use super::*;

    /// This agent is number 0.
    struct Fleet {
        all: Reachability,
        neighbours: BTreeMap<Ipv4Addr, Neighbour>,
        tunnels: Vec<PeerStatus>,
        members: Vec<Member>,
    }

    const fn ip(agent: u8, place: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, agent, place)
    }

    impl Fleet {
        fn of(peers: u8) -> Fleet {
            let neighbour = |number: u8| Neighbour {
                node: NodeId(number.into()),
                subnet: Subnet::around(ip(number, 0), 24),
                has_live_task: true,
            };
            let tunnels = (1..=peers).map(|number| PeerStatus {
                address: ip(number, 1).into(),
                ..PeerStatus::default()
            });
            let members = (1..=peers).map(|number| Member {
                id: NodeId(number.into()),
                generation: Generation(1),
                name: None,
                gossip: (Ipv4Addr::LOCALHOST, 1).into(),
                status: MemberStatus::Alive,
                tags: BTreeMap::new(),
            });
            let mut fleet = Fleet {
                all: Reachability::default(),
                neighbours: (1..=peers).map(|it| (ip(it, 1), neighbour(it))).collect(),
                tunnels: tunnels.collect(),
                members: members.collect(),
            };
            fleet.all.watch(fleet.neighbours.clone());
            fleet
        }

        /// Returns the numbers of probes, of avoided peers and of lost ones.
        fn run(&mut self, rounds: u32, has_answered: bool) -> [usize; 3] {
            let mut probes = 0;
            for _ in 0..rounds {
                for router in self.all.next_round(&self.tunnels, &self.members) {
                    let tunnel = &self.tunnels[usize::from(router.octets()[2]) - 1];
                    self.all.record(tunnel, has_answered);
                    probes += 1;
                }
            }
            let lost = self.all.watch(self.neighbours.clone());
            [probes, self.all.avoided().len(), lost.len()]
        }
    }

    #[test]
    fn only_flows_between_tasks_cause_probes_in_a_healthy_fleet() {
        let mut fleet = Fleet::of(100);
        fleet.members[9].status = MemberStatus::Suspect;
        assert_eq!(fleet.run(10, true), [0, 0, 0]);
        let flows = [
            [ip(0, 3), ip(1, 3)],
            [ip(2, 3), ip(0, 3)],
            [ip(0, 1), ip(3, 1)],
            [ip(0, 1), ip(4, 3)],
            [ip(5, 1), ip(0, 3)],
        ];
        fleet.all.set_flows(Some(&flows.into()));
        let probed = fleet.all.next_round(&fleet.tunnels, &fleet.members);
        assert_eq!(probed, [ip(1, 1), ip(2, 1)]);
        fleet.all.set_flows(None);
        assert_eq!(fleet.run(1, true), [100, 0, 0]);
        fleet.all.set_flows(Some(&BTreeSet::new()));
        fleet.tunnels[0].down = true;
        assert_eq!(fleet.run(1, true), [1, 0, 0]);
    }

    #[test]
    fn a_peer_is_avoided_while_gossip_and_a_probe_agree() {
        let mut fleet = Fleet::of(3);
        fleet.members[0].status = MemberStatus::Failed;
        assert_eq!(
            fleet.run(10, true),
            [10, 0, 0],
            "only its agent has crashed"
        );
        assert_eq!(fleet.run(1, false), [1, 1, 0]);
        assert_eq!(fleet.run(1, true), [1, 0, 0]);
        fleet.members.remove(0);
        assert_eq!(fleet.run(PEER_MISSES, false), [PEER_MISSES as usize, 1, 1]);
    }

    #[test]
    fn a_peer_that_all_have_given_up_is_probed_rarely() {
        let mut fleet = Fleet::of(1);
        fleet.members[0].status = MemberStatus::Failed;
        fleet.neighbours.get_mut(&ip(1, 1)).unwrap().has_live_task = false;
        fleet.run(PEER_MISSES, false);
        assert_eq!(fleet.run(2 * ABSENT_PEER_CHECKS as u32, false), [2, 1, 1]);
        fleet.members[0].status = MemberStatus::Alive;
        assert_eq!(fleet.run(5, true), [1, 0, 0]);
    }

    #[test]
    fn a_peer_is_lost_from_a_long_silence_until_its_next_answer() {
        let mut fleet = Fleet::of(1);
        fleet.all.set_flows(None);
        for (rounds, bytes, has_answered, lost) in [
            (PEER_MISSES, 60, false, 0),
            (PEER_MISSES - 1, 0, false, 0),
            (1, 0, false, 1),
            (1, 60, false, 1),
            (1, 60, true, 0),
        ] {
            for _ in 0..rounds {
                assert_eq!(
                    fleet.all.next_round(&fleet.tunnels, &fleet.members).len(),
                    1
                );
                fleet.tunnels[0].received_bytes += bytes;
                fleet.all.record(&fleet.tunnels[0], has_answered);
            }
            assert_eq!(fleet.run(0, true), [0, lost, lost]);
        }
    }
}
