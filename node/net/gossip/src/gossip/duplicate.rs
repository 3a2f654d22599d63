//! Searches for a running process with this node's id, before the node joins the cluster.
//!
//! Generations cannot tell a copy of a data directory from the original, because every start raises them. The
//! process that runs already is the original. Only its own answer proves that: gossip also reports a node as alive
//! for a few seconds after a crash.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bytes::Bytes;
use shoal_api::{HostPort, NodeId};
use shoal_membership::limits::{DATAGRAM_BYTES, SEEDS};
use shoal_membership::{EncryptionConfig, Label, Location, Locator};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::streams::frame;
use crate::limits;

/// Parameters of the search for another running process with this node's id.
#[derive(Debug)]
pub struct Search {
    /// The id in the data directory.
    pub node: NodeId,
    /// The cluster label.
    pub label: Label,
    /// The gossip keys.
    pub secrecy: EncryptionConfig,
    /// The gossip address that this process will advertise.
    pub own: SocketAddr,
    /// The gossip address of the directory's last start, if it is known.
    pub previous: Option<SocketAddr>,
    /// Seeds and remembered members, which know where the node runs now.
    pub members: Vec<HostPort>,
}

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No other process runs as the node.
    Unique,
    /// The node answered at this address.
    Duplicate(SocketAddr),
    /// The node may run at this address: a member reports it alive there, or its port accepts connections.
    Unconfirmed(SocketAddr),
    /// The node has a new address and reaches no member, so the network may not be up yet.
    Isolated,
}

/// The result of asking one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Response {
    Answer(Location),
    /// The port is closed.
    Closed,
    /// The port accepts connections, but nothing answers.
    Mute,
    Unreachable,
}

/// One step of a round.
enum Step {
    Resolved(Vec<SocketAddr>),
    Asked(SocketAddr, Response),
}

/// The results so far of one round of the search.
#[derive(Debug, Default)]
struct Findings {
    /// Addresses at which the node may run, and whether a member reports it alive there.
    candidates: Vec<(SocketAddr, bool)>,
    responses: Vec<(SocketAddr, Response)>,
    /// Whether a member knew the node.
    located: bool,
}

impl Findings {
    fn response(&self, address: SocketAddr) -> Option<Response> {
        let found = self.responses.iter().find(|(from, _)| *from == address);
        found.map(|(_, response)| *response)
    }

    /// Whether the remaining members need not be waited for.
    fn is_complete(&self) -> bool {
        let mut candidates = self.candidates.iter();
        self.located && candidates.all(|(address, _)| self.response(*address).is_some())
    }
}

impl Search {
    /// Searches until the result is certain, for [`limits::DUPLICATE_PATIENCE`] at most.
    ///
    /// # Errors
    /// The operating system has no entropy.
    pub async fn run(&self) -> io::Result<Verdict> {
        let deadline = Instant::now() + limits::DUPLICATE_PATIENCE;
        let mut logged = false;
        loop {
            let next = Instant::now() + limits::DUPLICATE_ROUND;
            let verdict = self.judge(&self.round().await?);
            if matches!(verdict, Verdict::Unique | Verdict::Duplicate(_)) || next >= deadline {
                return Ok(verdict);
            }
            if !std::mem::replace(&mut logged, true) {
                tracing::info!(?verdict, patience = ?limits::DUPLICATE_PATIENCE,
                    "waiting to confirm that this node does not run elsewhere");
            }
            sleep_until(next).await;
        }
    }

    fn has_moved(&self) -> bool {
        self.previous.is_some_and(|previous| previous != self.own)
    }

    async fn round(&self) -> io::Result<Findings> {
        let deadline = Instant::now()
            + match self.previous == Some(self.own) {
                true => limits::DUPLICATE_ROUND_IN_PLACE,
                false => limits::DUPLICATE_ROUND,
            };
        let mut steps = JoinSet::new();
        for member in self.members.iter().take(SEEDS).cloned() {
            steps.spawn(resolve(member, deadline));
        }
        let mut found = Findings::default();
        found.candidates.extend(self.previous.map(|at| (at, false)));
        let mut asked = BTreeSet::new();
        let mut new = Vec::from_iter(self.previous);
        loop {
            for address in new.drain(..).filter(|address| asked.insert(*address)) {
                let (udp, tcp) = (self.locator()?, self.locator()?);
                steps.spawn(ask(address, udp, tcp, deadline));
            }
            match steps.join_next().await {
                Some(Ok(Step::Resolved(addresses))) => new = addresses,
                Some(Ok(Step::Asked(from, response))) => {
                    found.responses.push((from, response));
                    if let Response::Answer(Location::At { address, is_up }) = response {
                        found.candidates.push((address, is_up));
                        found.located = true;
                        new.push(address);
                    }
                    if response == Response::Answer(Location::Here) || found.is_complete() {
                        return Ok(found);
                    }
                }
                Some(Err(error)) => return Err(io::Error::other(error)),
                None => return Ok(found),
            }
        }
    }

    fn locator(&self) -> io::Result<Locator> {
        let (label, secrecy) = (self.label.clone(), self.secrecy.clone());
        let entropy = shoal_host::entropy::draw()?;
        Ok(Locator::new(label, secrecy, self.node, entropy))
    }

    fn judge(&self, found: &Findings) -> Verdict {
        let here = Response::Answer(Location::Here);
        if let Some((address, _)) = found.responses.iter().find(|(_, one)| *one == here) {
            return Verdict::Duplicate(*address);
        }
        // Behind NAT a node may be unable to reach its own address, so silence there means nothing.
        let elsewhere = found.candidates.iter().filter(|(at, _)| *at != self.own);
        for (address, is_up) in elsewhere {
            let response = found.response(*address);
            if response == Some(Response::Mute)
                || (*is_up && response == Some(Response::Unreachable))
            {
                return Verdict::Unconfirmed(*address);
            }
        }
        let mut others = found.responses.iter().filter(|(at, _)| *at != self.own);
        let reaches_none = others.all(|(_, response)| *response == Response::Unreachable);
        match self.has_moved() && !self.members.is_empty() && reaches_none {
            true => Verdict::Isolated,
            false => Verdict::Unique,
        }
    }
}

async fn resolve(member: HostPort, deadline: Instant) -> Step {
    if let Some(ip) = member.ip() {
        return Step::Resolved(vec![SocketAddr::new(ip, member.port)]);
    }
    let found = timeout_at(deadline, lookup_host((&*member.host, member.port))).await;
    let found = found.into_iter().flatten().flatten();
    Step::Resolved(found.take(SEEDS).collect())
}

/// Whether the node that the locators seek answers at an address.
pub(super) async fn runs_at(
    address: SocketAddr,
    [udp, tcp]: [Locator; 2],
    deadline: Instant,
) -> bool {
    let asked = ask(address, udp, tcp, deadline).await;
    matches!(asked, Step::Asked(_, Response::Answer(Location::Here)))
}

/// Asks over UDP and TCP at once, because gossip works where either is filtered.
async fn ask(address: SocketAddr, udp: Locator, tcp: Locator, deadline: Instant) -> Step {
    let mut silence = Response::Unreachable;
    let asking = async {
        let by_stream = async {
            let stream = TcpStream::connect(address).await?;
            silence = Response::Mute;
            ask_by_stream(stream, tcp).await
        };
        let by_datagram = ask_by_datagram(address, udp);
        tokio::pin!(by_stream, by_datagram);
        tokio::select! {
            first = &mut by_stream => match first {
                Ok(location) => Ok(location),
                // A firewall may reject TCP and pass UDP, or drop UDP at a closed port.
                Err(error) => match timeout(limits::DUPLICATE_RESEND, by_datagram).await {
                    Ok(Ok(location)) => Ok(location),
                    Ok(Err(_)) | Err(_) => Err(error),
                },
            },
            first = &mut by_datagram => match first {
                Ok(location) => Ok(location),
                Err(_) => by_stream.await,
            },
        }
    };
    let response = match timeout_at(deadline, asking).await {
        Ok(Ok(location)) => Response::Answer(location),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Response::Closed,
        Ok(Err(_)) | Err(_) => silence,
    };
    Step::Asked(address, response)
}

async fn ask_by_stream(mut stream: TcpStream, mut locator: Locator) -> io::Result<Location> {
    let question = locator.question();
    let length = u32::try_from(question.len()).expect("a question fits a datagram");
    let framed = [&length.to_be_bytes()[..], &question].concat();
    stream.write_all(&framed).await?;
    while let Ok(Some(packet)) = frame(&mut stream).await {
        if let Some(location) = locator.answer(&packet) {
            return Ok(location);
        }
    }
    // A proxy in front of a stopped node accepts the connection and then closes it.
    Err(io::ErrorKind::ConnectionRefused.into())
}

async fn ask_by_datagram(address: SocketAddr, mut locator: Locator) -> io::Result<Location> {
    let any = match address {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    let mut buffer = vec![0; DATAGRAM_BYTES];
    loop {
        socket.send(&locator.question()).await?;
        let resend = Instant::now() + limits::DUPLICATE_RESEND;
        while let Ok(length) = timeout_at(resend, socket.recv(&mut buffer)).await {
            if let Some(location) = locator.answer(&Bytes::copy_from_slice(&buffer[..length?])) {
                return Ok(location);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, host], 7946))
    }

    #[test]
    fn only_an_answer_proves_a_duplicate_and_only_a_moved_node_waits() {
        use Response::{Answer, Closed, Mute, Unreachable};
        let known = Answer(Location::Unknown);
        // The node last ran at host 1. Host 9 is a member.
        for (own, is_up, previous, member, verdict) in [
            (
                2,
                false,
                Answer(Location::Here),
                Closed,
                Verdict::Duplicate(at(1)),
            ),
            (
                1,
                false,
                Answer(Location::Here),
                Closed,
                Verdict::Duplicate(at(1)),
            ),
            (2, true, Closed, known, Verdict::Unique),
            (2, true, known, known, Verdict::Unique),
            (2, false, Unreachable, known, Verdict::Unique),
            (2, false, Unreachable, Closed, Verdict::Unique),
            (2, true, Unreachable, known, Verdict::Unconfirmed(at(1))),
            (2, false, Mute, known, Verdict::Unconfirmed(at(1))),
            (2, false, Unreachable, Unreachable, Verdict::Isolated),
            (1, true, Unreachable, known, Verdict::Unique),
            (1, false, Closed, Unreachable, Verdict::Unique),
        ] {
            let search = Search {
                node: NodeId(1),
                label: Label::new("").unwrap(),
                secrecy: EncryptionConfig::default(),
                own: at(own),
                previous: Some(at(1)),
                members: vec![HostPort::new("10.0.0.9", 7946)],
            };
            let found = Findings {
                candidates: vec![(at(1), is_up)],
                responses: vec![(at(1), previous), (at(9), member)],
                located: true,
            };
            assert_eq!(search.judge(&found), verdict, "host {own}: {found:?}");
        }
    }
}
