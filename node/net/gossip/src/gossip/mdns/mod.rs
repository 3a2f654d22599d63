//! Discovers members by multicast DNS: a node queries `_shoal._udp.local`, and answers such queries.
//!
//! Announcements are not authenticated. An address becomes a seed only after the announced node has answered a
//! challenge there, with the cluster's label and gossip key.

pub mod records;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;
use std::{fmt, io};

use rustix::net::{netdevice, sockopt};
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{HostPort, NodeId, Prng};
use shoal_membership::{Label, Locator, Policy};
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, Type};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::{Gossip, duplicate};
use crate::limits;
use records::{Heard, Instance};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const PORT: u16 = 5353;

/// The interface on which multicast DNS searches, and the nodes that it looks for.
#[derive(Clone, Debug)]
pub enum Scope {
    /// For any member, on the interface with this name.
    Cluster(String),
    /// For these neighbours, on the interface with this address.
    Site(Ipv4Addr, watch::Receiver<Vec<NodeId>>),
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scope::Cluster(name) => f.write_str(name),
            Scope::Site(address, _) => write!(f, "{address}"),
        }
    }
}

/// Runs discovery while any of the `neighbours` is not alive, and has no socket otherwise. It does nothing unless
/// gossip is encrypted and uses an IPv4 address other than loopback.
pub async fn serve_site(
    gossip: Gossip,
    mut neighbours: watch::Receiver<Vec<NodeId>>,
    label: Label,
    rng: Prng,
) {
    let scope = match gossip.me().gossip.ip() {
        IpAddr::V4(own) if !own.is_loopback() => Scope::Site(own, neighbours.clone()),
        IpAddr::V4(_) | IpAddr::V6(_) => return,
    };
    while until(&gossip, &mut neighbours, |missing| missing > 0).await {
        let mut complete = std::pin::pin!(until(&gossip, &mut neighbours, |missing| missing == 0));
        if timeout(limits::MDNS_MISSING, &mut complete).await.is_err() {
            tokio::select! {
                () = serve(gossip.clone(), scope.clone(), label.clone(), rng.child("site")) => return,
                _ = complete => info!("stopped mDNS discovery"),
            }
        }
    }
}

/// Waits for a condition on the number of neighbours that are not alive. Returns false if the node stops.
async fn until(
    gossip: &Gossip,
    neighbours: &mut watch::Receiver<Vec<NodeId>>,
    holds: fn(usize) -> bool,
) -> bool {
    let mut members = gossip.watch_members();
    while neighbours.has_changed().is_ok() && members.has_changed().is_ok() {
        let wanted = neighbours.borrow_and_update().clone();
        let is_encrypted = gossip.secrecy.borrow().policy() == Policy::Required;
        let wanted = wanted.iter().filter(|_| is_encrypted);
        if holds(wanted.filter(|id| alive_at(gossip, **id).is_none()).count()) {
            return true;
        }
        tokio::select! {
            _ = members.changed() => {}
            _ = neighbours.changed() => {}
        }
    }
    false
}

fn alive_at(gossip: &Gossip, node: NodeId) -> Option<SocketAddr> {
    let members = gossip.members();
    let member = &members[members.binary_search_by_key(&node, |it| it.id).ok()?];
    (member.status == MemberStatus::Alive).then_some(member.gossip)
}

/// Queries and answers on one interface, until gossip stops.
pub async fn serve(gossip: Gossip, scope: Scope, label: Label, mut rng: Prng) {
    let interface = scope.to_string();
    let mut said = false;
    loop {
        match open(&scope) {
            Ok(socket) => {
                info!(interface, "discovering nodes with mDNS");
                let discovery = Discovery {
                    gossip: &gossip,
                    socket,
                    scope: &scope,
                    label: &label,
                    rng: &mut rng,
                    challenged: BTreeMap::new(),
                };
                tokio::select! {
                    error = discovery.run() => warn!(interface, %error, "mDNS discovery was interrupted"),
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

/// Opens a socket that receives the multicast group on one interface only. Other processes can
/// share the port.
fn open(scope: &Scope) -> io::Result<UdpSocket> {
    let socket = socket2::Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    // Otherwise it would also receive groups that other sockets joined, on any interface.
    socket.set_multicast_all_v4(false)?;
    socket.bind(&SocketAddr::V4(SocketAddrV4::new(GROUP, PORT)).into())?;
    match scope {
        Scope::Cluster(interface) => {
            let index = netdevice::name_to_index(&socket, interface)?;
            socket.join_multicast_v4_n(&GROUP, &InterfaceIndexOrAddress::Index(index))?;
            let any = Ipv4Addr::UNSPECIFIED;
            sockopt::set_ip_multicast_if_with_ifindex(&socket, &GROUP, &any, index)?;
        }
        Scope::Site(own, _) => {
            socket.join_multicast_v4(&GROUP, own)?;
            socket.set_multicast_if_v4(own)?;
        }
    }
    socket.set_multicast_ttl_v4(255)?;
    UdpSocket::from_std(socket.into())
}

struct Discovery<'a> {
    gossip: &'a Gossip,
    socket: UdpSocket,
    scope: &'a Scope,
    label: &'a Label,
    rng: &'a mut Prng,
    /// When each running challenge ends; at most [`limits::MDNS_CHALLENGES`].
    challenged: BTreeMap<SocketAddr, Instant>,
}

impl Discovery<'_> {
    async fn run(mut self) -> io::Error {
        let mut buffer = vec![0; limits::MDNS_BYTES];
        let mut pause = limits::MDNS_QUERY;
        let mut ask = Instant::now();
        let mut tell: Option<Instant> = Some(ask);
        let mut told: Option<Instant> = None;
        loop {
            let telling = tell.unwrap_or(ask + limits::MDNS_QUERY_MAX);
            let outcome = tokio::select! {
                received = self.socket.recv_from(&mut buffer) => match received {
                    Ok((length, from)) => match self.receive(from.ip(), &buffer[..length]) {
                        true => {
                            // Add jitter, because many nodes may respond, and limit the rate.
                            let earliest = told.map_or(Instant::now(), |at| at + limits::MDNS_RESPONSE);
                            let wait = Duration::from_millis(20 + self.rng.below(100));
                            let at = (Instant::now() + wait).max(earliest);
                            tell = Some(tell.map_or(at, |due| due.min(at)));
                            Ok(())
                        }
                        false => Ok(()),
                    },
                    Err(error) => Err(error),
                },
                () = sleep_until(ask) => {
                    pause = match matches!(self.scope, Scope::Cluster(_)) && self.knows_live_peer() {
                        true => limits::MDNS_QUERY_MAX,
                        false => (pause * 2).min(limits::MDNS_QUERY_MAX),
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

    /// The instance that this node announces.
    fn own(&self) -> Instance {
        let me = self.gossip.me();
        Instance {
            id: name(me.id),
            cluster: self.label.as_str().to_owned(),
            address: me.gossip,
        }
    }

    fn knows_live_peer(&self) -> bool {
        let me = self.gossip.me().id;
        let members = self.gossip.members();
        let alive = |member: &Member| member.status == MemberStatus::Alive && member.id != me;
        members.iter().any(alive)
    }

    /// Handles a received message. Returns true if it is a query for the service.
    fn receive(&mut self, from: IpAddr, bytes: &[u8]) -> bool {
        let instances = match records::read(bytes) {
            Some(Heard::Question) => return true,
            Some(Heard::Answer(instances)) => instances,
            None => return false,
        };
        for Instance {
            id,
            cluster,
            address,
        } in instances
        {
            let node = u128::from_str_radix(&id, 16).ok().map(NodeId);
            let Some(node) =
                node.filter(|it| *it != self.gossip.id && cluster == self.label.as_str())
            else {
                continue;
            };
            let is_wanted = match self.scope {
                Scope::Cluster(_) => true,
                Scope::Site(_, neighbours) => {
                    address.ip() == from && neighbours.borrow().contains(&node)
                }
            };
            if is_wanted && alive_at(self.gossip, node) != Some(address) {
                self.challenge(node, address);
            }
        }
        false
    }

    /// Joins through an address if the node answers there.
    fn challenge(&mut self, node: NodeId, address: SocketAddr) {
        let now = Instant::now();
        self.challenged.retain(|_, end| *end > now);
        if self.challenged.len() >= limits::MDNS_CHALLENGES
            || self.challenged.contains_key(&address)
        {
            return;
        }
        let (gossip, end) = (self.gossip.clone(), now + limits::MDNS_CHALLENGE);
        let locator = || {
            let (secrecy, entropy) = (
                gossip.secrecy.borrow().clone(),
                shoal_host::entropy::draw().ok()?,
            );
            Some(Locator::new(self.label.clone(), secrecy, node, entropy))
        };
        let Some(locators) = locator().zip(locator()) else {
            return;
        };
        self.challenged.insert(address, end);
        tokio::spawn(async move {
            let is_verified = duplicate::runs_at(address, locators.into(), end).await;
            debug!(%address, is_verified, "discovered a node with mDNS");
            if is_verified {
                let seed = HostPort::new(&address.ip().to_string(), address.port());
                let _ended = gossip.join(vec![seed]).await;
            }
        });
    }
}

/// The DNS label that identifies a node.
fn name(id: NodeId) -> String {
    format!("{:032x}", id.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::tests::start_node;

    #[tokio::test]
    async fn only_a_neighbour_that_answers_its_challenge_becomes_a_seed() {
        let nodes = [1, 2, 3].map(|number| start_node(number, 1).0);
        let [own, neighbour, other] = nodes.each_ref().map(|it| &it.gossip);
        let (mut seeds, local) = (own.answers(), Ipv4Addr::LOCALHOST);
        let mut discovery = Discovery {
            gossip: own,
            socket: UdpSocket::bind((local, 0)).await.unwrap(),
            scope: &Scope::Site(local, watch::channel(vec![NodeId(2)]).1),
            label: &Label::new("driver").unwrap(),
            rng: &mut Prng::new(1),
            challenged: BTreeMap::new(),
        };
        let mut announce = |from: Ipv4Addr, node, address| {
            let (id, cluster) = (name(NodeId(node)), "driver".to_owned());
            discovery.receive(
                from.into(),
                &records::answer(&Instance {
                    id,
                    cluster,
                    address,
                }),
            );
            discovery.challenged.len()
        };
        tokio::time::pause();
        let (right, wrong) = (neighbour.me().gossip, other.me().gossip);
        assert_eq!(announce(local, 3, wrong), 0, "it is not in the plan");
        assert_eq!(announce(Ipv4Addr::new(127, 0, 0, 2), 2, right), 0);
        assert_eq!(announce(local, 2, wrong), 1);
        assert_eq!(announce(local, 2, right), 2);
        let mute =
            [(); limits::MDNS_CHALLENGES].map(|()| crate::gossip::bind((local, 0).into()).unwrap());
        let most = mute.iter().map(|it| announce(local, 2, it.address())).max();
        assert_eq!(most, Some(limits::MDNS_CHALLENGES));
        tokio::time::resume();
        let joined = async {
            loop {
                announce(local, 2, right);
                if let Ok(seed) = timeout(limits::MDNS_RESPONSE, seeds.recv()).await {
                    return seed.unwrap();
                }
            }
        };
        assert_eq!(timeout(Duration::from_secs(15), joined).await, Ok(right));
        assert!(seeds.try_recv().is_err());
    }
}
