//! Finding each other by multicast DNS, on the interfaces that somebody named: each node asks for
//! `_shoal._udp.local` until it has company, and answers who asks.
//!
//! What is found is a seed like any other. A node takes only what has the label of its cluster, which
//! keeps clusters on one network apart; who may enter, the cluster's key decides.

pub mod records;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use rustix::net::{netdevice, sockopt};
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Dice, HostPort, NodeId};
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, Type};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

use super::Gossip;
use crate::limits;
use records::{Heard, Instance};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const PORT: u16 = 5353;

/// Looks for others and answers them on one interface, until the gossip ends.
pub async fn serve(gossip: Gossip, interface: String, cluster: String, mut dice: Dice) {
    let mut said = false;
    loop {
        match open(&interface) {
            Ok(socket) => {
                info!(interface, "discovering nodes with mDNS");
                let life = Life {
                    gossip: &gossip,
                    socket,
                    cluster: &cluster,
                    dice: &mut dice,
                    known: Vec::new(),
                };
                tokio::select! {
                    error = life.live() => warn!(interface, %error, "mDNS discovery was interrupted"),
                    () = gossip.over() => return,
                }
                said = false;
            }
            Err(error) => {
                if !said {
                    warn!(interface, %error, "cannot start mDNS discovery yet");
                    said = true;
                }
            }
        }
        tokio::select! {
            () = sleep(limits::MDNS_OPEN_AGAIN) => {}
            () = gossip.over() => return,
        }
    }
}

/// A socket that hears the group on that interface only, beside whoever else does.
fn open(interface: &str) -> io::Result<UdpSocket> {
    let socket = socket2::Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    // Else what any process asked to hear on any interface would come here, too.
    socket.set_multicast_all_v4(false)?;
    let index = netdevice::name_to_index(&socket, interface)?;
    socket.bind(&SocketAddr::V4(SocketAddrV4::new(GROUP, PORT)).into())?;
    socket.join_multicast_v4_n(&GROUP, &InterfaceIndexOrAddress::Index(index))?;
    let any = Ipv4Addr::UNSPECIFIED;
    sockopt::set_ip_multicast_if_with_ifindex(&socket, &GROUP, &any, index)?;
    socket.set_multicast_ttl_v4(255)?;
    UdpSocket::from_std(socket.into())
}

struct Life<'a> {
    gossip: &'a Gossip,
    socket: UdpSocket,
    cluster: &'a str,
    dice: &'a mut Dice,
    /// Seeds that were found here, the newest last; at most [`shoal_membership::limits::SEEDS`].
    known: Vec<SocketAddr>,
}

impl Life<'_> {
    async fn live(mut self) -> io::Error {
        let mut buffer = vec![0; limits::MDNS_BYTES];
        let mut pause = limits::MDNS_ASK;
        let mut ask = Instant::now();
        let mut tell: Option<Instant> = Some(ask);
        let mut told: Option<Instant> = None;
        loop {
            let telling = tell.unwrap_or(ask + limits::MDNS_ASK_SELDOM);
            let outcome = tokio::select! {
                received = self.socket.recv_from(&mut buffer) => match received {
                    Ok((length, _)) => match self.hear(&buffer[..length]).await {
                        true => {
                            // Not at once, as many may answer; and not often, whoever asks.
                            let earliest = told.map_or(Instant::now(), |at| at + limits::MDNS_TELL);
                            let wait = Duration::from_millis(20 + self.dice.below(100));
                            let at = (Instant::now() + wait).max(earliest);
                            tell = Some(tell.map_or(at, |due| due.min(at)));
                            Ok(())
                        }
                        false => Ok(()),
                    },
                    Err(error) => Err(error),
                },
                () = sleep_until(ask) => {
                    pause = match self.has_company() {
                        true => limits::MDNS_ASK_SELDOM,
                        false => (pause * 2).min(limits::MDNS_ASK_SELDOM),
                    };
                    ask = Instant::now() + pause;
                    self.send(&records::question()).await
                }
                () = sleep_until(telling), if tell.is_some() => {
                    tell = None;
                    told = Some(Instant::now());
                    let own = self.own();
                    self.send(&records::answer(&own)).await
                }
            };
            if let Err(error) = outcome {
                return error;
            }
        }
    }

    async fn send(&self, message: &[u8]) -> io::Result<()> {
        self.socket.send_to(message, (GROUP, PORT)).await.map(drop)
    }

    /// This node, as it shows itself.
    fn own(&self) -> Instance {
        let me = self.gossip.me();
        Instance {
            id: name(me.id),
            cluster: self.cluster.to_owned(),
            address: me.gossip,
        }
    }

    fn has_company(&self) -> bool {
        let me = self.gossip.me().id;
        let members = self.gossip.members();
        let alive = |member: &Member| member.status == MemberStatus::Alive && member.id != me;
        members.iter().any(alive)
    }

    /// Takes what was heard; true if somebody asks.
    async fn hear(&mut self, bytes: &[u8]) -> bool {
        let instances = match records::read(bytes) {
            Some(Heard::Question) => return true,
            Some(Heard::Answer(instances)) => instances,
            None => return false,
        };
        let own = name(self.gossip.me().id);
        for instance in instances {
            let ours = instance.cluster == self.cluster && instance.id != own;
            if !ours || self.known.contains(&instance.address) {
                continue;
            }
            if self.known.len() == shoal_membership::limits::SEEDS {
                self.known.remove(0);
            }
            self.known.push(instance.address);
            debug!(address = %instance.address, "discovered a node with mDNS");
            let address = instance.address;
            let seed = HostPort::new(&address.ip().to_string(), address.port());
            // Whoever waits for the end of the gossip sees it.
            let _over = self.gossip.join(vec![seed]).await;
        }
        false
    }
}

/// One label that is this node's alone.
fn name(id: NodeId) -> String {
    format!("{:032x}", id.0)
}
