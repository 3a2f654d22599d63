//! Each node's gossip state machine, and how nodes use its output.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::member::{Member, MemberEvent, MemberStatus, Tags};
use shoal_api::{HostPort, Name, NodeId};
use shoal_membership::{Config, Input, Label, Membership, NodeTags, Output};

use super::{CLUSTER, Cluster, Event, MASTERS, Packet};
use crate::bug::Bug;
use crate::invariants::Fact;
use crate::network::Host;

/// One node's gossip.
#[derive(Debug, Default)]
pub(super) struct Gossip {
    machine: Option<Membership>,
    generation: Option<shoal_api::Generation>,
    wake: Option<shoal_api::Instant>,
    /// Whether a member declared this generation dead, or may have mistaken it for the previous
    /// one.
    declared: bool,
    renewals: u64,
}

impl Gossip {
    pub(super) fn stop(&mut self) {
        *self = Gossip::default();
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.machine.iter().flat_map(Membership::members)
    }
}

/// How long after the last fault a suspect may take to learn of the suspicion and refute it.
const QUIET: Duration = Duration::from_secs(3);

/// The member that an event declares dead.
fn declared_dead(event: &MemberEvent) -> Option<&Member> {
    match event {
        MemberEvent::StatusChanged(member) => {
            (member.status == MemberStatus::Failed).then_some(member)
        }
        MemberEvent::Joined(_) | MemberEvent::Updated(_) | MemberEvent::Reaped(_) => None,
    }
}

/// The address of the first host.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

/// A host's gossip address.
pub(super) fn address(host: Host) -> SocketAddr {
    let ip = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + host.0 as u32);
    SocketAddr::new(IpAddr::V4(ip), 7946)
}

fn host_at(address: SocketAddr) -> Option<Host> {
    let IpAddr::V4(ip) = address.ip() else {
        return None;
    };
    let host = ip.to_bits().checked_sub(FIRST_ADDRESS.to_bits())?;
    Some(Host(host as usize))
}

/// A host's peer address.
pub(super) fn peer(host: Host) -> HostPort {
    HostPort::new(&format!("10.0.0.{}", host.0 + 1), 7947)
}

/// The host behind a peer address.
pub(super) fn host_of(peer: &HostPort) -> Option<Host> {
    host_at(SocketAddr::new(peer.ip()?, peer.port))
}

impl Cluster {
    /// A node's label and identity.
    pub(super) fn identity(&self, host: Host) -> (Name, NodeId) {
        let name = if host.0 < MASTERS {
            format!("master-{}", host.0)
        } else {
            format!("agent-{}", host.0 - MASTERS)
        };
        let node = if host.0 < MASTERS {
            self.masters[host.0].node
        } else {
            self.agents[host.0 - MASTERS].node
        };
        (
            Name::new(&name).expect("letters and digits are a name"),
            node,
        )
    }

    pub(super) fn start_gossip(&mut self, host: Host) {
        let (name, node) = self.identity(host);
        let mut tags = Tags::new();
        let mut tag = |key: &str, value: String| tags.insert(Arc::from(key), Arc::from(value));
        tag("cluster", CLUSTER.to_string());
        tag("version", self.installed_version().to_owned());
        let generation = if host.0 < MASTERS {
            tag("roles", "master".to_owned());
            tag("raft_id", self.masters[host.0].raft.to_string());
            self.masters[host.0].raise_generation()
        } else {
            tag("roles", "agent".to_owned());
            self.agents[host.0 - MASTERS].raise_generation()
        };
        let seed = self.rng.next_u64();
        let site = self.remote_site(host);
        let label = Label::new(site.unwrap_or_default()).expect("the label is short");
        let mut config = Config::new(node, generation, name, label, address(host), seed);
        config.bugs = Bug::machine(self.bug);
        config.tags = NodeTags::new(tags).expect("the tags are few");
        let now = self.hosts.clock(host, self.queue.now());
        let mut machine = Membership::new(config, now).expect("the configuration is sound");
        let masters = (0..MASTERS).map(Host).filter(|_| site.is_none());
        let seeds = masters.chain(self.neighbours(host).iter().copied());
        let seeds = seeds.map(address).collect();
        machine.step(now, Input::Join { seeds });
        self.gossips[host.0] = Gossip {
            machine: Some(machine),
            generation: Some(generation),
            ..Gossip::default()
        };
        self.pump_gossip(host);
    }

    pub(super) fn gossip_heard(&mut self, from: Host, to: Host, bytes: Bytes) {
        self.step_gossip(
            to,
            Input::Datagram {
                from: address(from),
                bytes,
            },
        );
    }

    pub(super) fn wake_gossip(&mut self, host: Host) {
        let now = self.queue.now();
        if self.gossips[host.0].wake.is_some_and(|at| at <= now) {
            self.gossips[host.0].wake = None;
            self.step_gossip(host, Input::Wake);
        }
    }

    pub(super) fn step_gossip(&mut self, host: Host, input: Input) {
        let now = self.hosts.clock(host, self.queue.now());
        let calendar = self.hosts.calendar(host, self.queue.now());
        if let Some(machine) = &mut self.gossips[host.0].machine {
            if matches!(input, Input::Wake) {
                machine.step(now, Input::Calendar(calendar));
            }
            machine.step(now, input);
        }
        self.pump_gossip(host);
    }

    fn pump_gossip(&mut self, host: Host) {
        while let Some(output) = self.gossips[host.0]
            .machine
            .as_mut()
            .and_then(Membership::poll_output)
        {
            match output {
                Output::Datagram { to, bytes } => {
                    if let Some(to) = host_at(to) {
                        self.send_datagram(host, to, Packet::Gossip(bytes));
                    }
                }
                // Only datagrams are simulated here, so the gossip must work without streams.
                Output::Open { stream, .. } => {
                    let now = self.hosts.clock(host, self.queue.now());
                    if let Some(machine) = &mut self.gossips[host.0].machine {
                        machine.step(now, Input::Closed { stream });
                    }
                }
                Output::Frame { .. } | Output::Close { .. } => {}
                Output::Event(event) => {
                    self.check_declared(host, &event);
                    if host.0 < MASTERS {
                        let failure = declared_dead(&event).is_some();
                        if failure && self.bug == Some(Bug::FailuresUnheard) {
                            continue;
                        }
                        self.step_master(host, shoal_master::Input::Member(event));
                    } else {
                        self.masters_seen(host);
                        self.members_seen(host);
                    }
                }
                Output::Time { .. } if host.0 < MASTERS => {}
                Output::Time { node, time } => {
                    self.step_agent(host, shoal_agent::Input::Witness { node, time });
                }
                // A wiped master's name belongs to its old identity until that is declared failed.
                Output::NameRefused { .. } | Output::SeedAnswered { .. } => {}
                Output::Direct { from, bytes } => {
                    self.site_note_arrives(host, from);
                    self.step_agent(host, shoal_agent::Input::Note { from, bytes });
                }
                Output::Superseded { by } => {
                    let detail = format!("host {} is superseded by life {by}", host.0);
                    self.tell(&Fact::Unsettled(detail));
                }
                Output::Left
                | Output::UserEvent(_)
                | Output::Query(_)
                | Output::Reply { .. }
                | Output::PrimaryKeyChanged { .. }
                | Output::QueryEnded { .. } => {}
            }
        }
        self.check_renewals(host);
        let life = self.hosts.get(host).life;
        let gossip = &mut self.gossips[host.0];
        let Some(deadline) = gossip.machine.as_ref().and_then(Membership::next_deadline) else {
            return;
        };
        let at = self.hosts.when(host, deadline).max(self.queue.now());
        if gossip.wake.is_none_or(|planned| at < planned) {
            gossip.wake = Some(at);
            self.queue.push(at, Event::WakeGossip { host, life });
        }
    }

    /// Checks that a member takes a new identity only after it was declared dead.
    fn check_renewals(&mut self, host: Host) {
        let gossip = &mut self.gossips[host.0];
        let renewals = gossip.machine.as_ref().map(|m| m.stats().renewals);
        let renewals = renewals.unwrap_or_default();
        if renewals > gossip.renewals && !gossip.declared {
            let detail = format!(
                "host {} is told that it is dead, and nobody thinks so",
                host.0
            );
            self.tell(&Fact::DeclaredDead(detail));
        }
        self.gossips[host.0].renewals = renewals;
    }

    /// Checks that no running member is declared dead once the faults have been over for a while.
    fn check_declared(&mut self, host: Host, event: &MemberEvent) {
        let (troubles, last) = self.trouble;
        let Some(member) = declared_dead(event) else {
            return;
        };
        let Some(other) = host_at(member.gossip) else {
            return;
        };
        self.gossips[other.0].declared = true;
        if troubles > 0 || self.queue.now().since(last) < QUIET {
            return;
        }
        let (_, node) = self.identity(other);
        // A member that has just joined may learn that an earlier generation has died, which is true.
        let is_current = self.gossips[other.0].generation == Some(member.generation);
        if is_current && node == member.id {
            let (host, other) = (host.0, other.0);
            let detail = format!("host {host} declares host {other} dead, which runs");
            self.tell(&Fact::DeclaredDead(detail));
        }
    }

    /// The status of a node in a host's gossip.
    pub(super) fn status_at(&self, host: Host, node: NodeId) -> Option<MemberStatus> {
        let mut members = self.gossips[host.0].machine.as_ref()?.members();
        let found = members.find(|member| member.id == node);
        found.map(|member| member.status)
    }

    /// Sends the agent of a site the members that its gossip calls alive or suspect.
    pub(super) fn members_seen(&mut self, host: Host) {
        let machine = self.gossips[host.0].machine.as_ref();
        let Some(machine) = machine.filter(|_| self.sites.is_some()) else {
            return;
        };
        let alive = machine
            .members()
            .filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect));
        let alive = alive.map(|member| member.id).collect();
        self.step_agent(host, shoal_agent::Input::Alive(alive));
    }

    /// The masters that a node sees by gossip, with their nodes. A remote agent has them in its configuration.
    pub(super) fn masters_in_gossip(&self, host: Host) -> Vec<(NodeId, HostPort)> {
        if self.remote_site(host).is_some() {
            let masters = self.masters.iter().enumerate();
            return (masters.map(|(at, one)| (one.node, peer(Host(at))))).collect();
        }
        let Some(machine) = &self.gossips[host.0].machine else {
            return Vec::new();
        };
        let living = machine.members().filter(|member| match member.status {
            MemberStatus::Alive | MemberStatus::Suspect => member.tags.contains_key("raft_id"),
            MemberStatus::Leaving | MemberStatus::Left | MemberStatus::Failed => false,
        });
        living
            .filter_map(|member| Some((member.id, peer(host_at(member.gossip)?))))
            .collect()
    }
}
