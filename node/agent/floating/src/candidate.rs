//! Drives the election for one address: feeds it the agent's health and messages, and executes its outputs.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use prost::Message as _;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::member::MemberStatus;
use shoal_api::{Bugs, Instant, NodeId};
use shoal_gossip_shell::tags;
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_proxy::floating::{Report, Serving};
use shoal_site::floating::{Config, Election, Health, Input, Message, Output};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::arp::{Arp, Hardware};
use crate::interface::Interface;
use crate::{Departure, Parts, limits};

/// An agent that takes part in an election.
pub struct Candidate<'a> {
    parts: &'a Parts,
    address: Ipv4Addr,
    election: Election,
    serving: watch::Receiver<Serving>,
    /// Whether the proxy listens on the address.
    listens: bool,
    /// When the agent's main loop last answered.
    answered: watch::Sender<Instant>,
    /// The last usable interface.
    lan: Option<Arc<(Interface, Arp)>>,
    /// Why the machine cannot hold the address.
    problem: Option<String>,
    /// The earliest time at which `problem` is cleared.
    retry_at: Instant,
    is_listed: bool,
    /// The last other machine that used the address.
    user: Hardware,
    /// When the election last had no conflict.
    undisputed: Instant,
}

impl<'a> Candidate<'a> {
    pub fn new(
        parts: &'a Parts,
        address: Ipv4Addr,
        serving: watch::Receiver<Serving>,
        listens: bool,
    ) -> Self {
        let (now, node) = (clock::now(), parts.identity.node);
        Candidate {
            parts,
            address,
            election: Election::new(
                now,
                Config {
                    node,
                    address,
                    bugs: Bugs::NONE,
                },
            ),
            serving,
            listens,
            answered: watch::Sender::new(now),
            lan: None,
            problem: None,
            retry_at: now,
            is_listed: false,
            user: Hardware::default(),
            undisputed: now,
        }
    }

    /// Takes part until `end` completes.
    pub async fn run(mut self, end: impl Future<Output = Departure>) {
        let Parts {
            window,
            gossip,
            report,
            ..
        } = self.parts;
        let mut tasks = JoinSet::new();
        tasks.spawn(ping(window.clone(), self.answered.clone()));
        let (mut datagrams, mut status) = (gossip.direct(), window.status.clone());
        let mut inspections = interval(limits::FLOATING_INSPECT);
        inspections.set_missed_tick_behavior(MissedTickBehavior::Delay);
        if self.inspect().await {
            self.step(Input::Inherited).await;
        }
        tokio::pin!(end);
        let departure = loop {
            let (lan, wait) = (
                self.lan.clone(),
                self.election.next_deadline().since(clock::now()),
            );
            tokio::select! {
                departure = &mut end => break departure,
                Some(user) = async { Some(lan.as_ref()?.1.receive().await) } => if let Some(user) = user {
                    self.user = user;
                    self.step(Input::Answered).await;
                },
                Ok((from, bytes)) = datagrams.recv() => if let Some(message) = Message::parse(&bytes) {
                    self.step(Input::Message(from, message)).await;
                },
                Ok(()) = status.changed() => self.step(Input::Health(self.health())).await,
                _ = inspections.tick() => { self.inspect().await; }
                () = sleep(wait) => self.step(Input::Wake).await,
            }
        };
        let stays =
            departure == Departure::Restart && matches!(self.health(), Health::Running { .. });
        self.step(if stays {
            Input::Restart
        } else {
            Input::Health(Health::Unable)
        })
        .await;
        report.send_replace(None);
    }

    /// Updates the interface, the peers and the health. Returns whether the machine has the address.
    async fn inspect(&mut self) -> bool {
        let mut is_assigned = false;
        if self.retry_at <= clock::now() {
            let opened = self.open().await;
            is_assigned = opened == Ok(true);
            self.problem = opened.err();
        }
        let peers = self.peers();
        self.is_listed = peers.contains(&self.parts.identity.node);
        if self.problem.is_none() {
            self.problem = exclusion(&peers, self.parts.identity.node);
        }
        self.step(Input::Peers(peers)).await;
        self.step(Input::Health(self.health())).await;
        is_assigned
    }

    async fn open(&mut self) -> Result<bool, String> {
        if !self.listens {
            return Err("the agent listens only on a loopback address; set `bind`".to_owned());
        }
        let address = self.address;
        let found = spawn_blocking(move || Interface::find(address)).await;
        let (interface, is_assigned) = found.map_err(|error| error.to_string())??;
        if self.lan.as_ref().is_none_or(|it| it.0 != interface) {
            // Removes the address from the previous interface.
            self.step(Input::Health(Health::Unable)).await;
            let arp = Arp::open(&interface)
                .map_err(|error| format!("cannot use ARP on {}: {error}", interface.name))?;
            self.lan = Some(Arc::new((interface, arp)));
        }
        Ok(is_assigned)
    }

    /// The agents of the site if the address is the site's, and the members that configure it.
    fn peers(&self) -> Vec<NodeId> {
        let view = self.parts.window.site.borrow().clone();
        let view = view.filter(|it| crate::of_site(it) == Some(self.address));
        let mut peers: Vec<NodeId> = view.iter().flat_map(|it| it.plan.nodes()).collect();
        let members = self.parts.gossip.members();
        let tagged = members.iter().filter(|it| {
            tags::floating_address(it) == Some(self.address) && !peers.contains(&it.id)
        });
        let mut tagged: Vec<_> = tagged.collect();
        tagged.sort_by_key(|it| !matches!(it.status, MemberStatus::Alive | MemberStatus::Suspect));
        peers.extend(tagged.iter().map(|it| it.id));
        peers.truncate(limits::FLOATING_CANDIDATES);
        peers
    }

    fn health(&self) -> Health {
        let Serving { ports, is_drained } = *self.serving.borrow();
        let is_stalled = clock::now().since(*self.answered.borrow()) > limits::FLOATING_STALL;
        if self.problem.is_some() || !self.is_listed {
            Health::Unable
        } else if is_stalled || self.parts.window.status.borrow().is_shutting_down {
            Health::Failing
        } else {
            Health::Running { ports, is_drained }
        }
    }

    async fn step(&mut self, input: Input) {
        let was_holder = self.election.is_holder();
        self.election.step(clock::now(), input);
        while let Some(output) = self.election.poll_output() {
            if let Err(error) = self.execute(output).await {
                self.problem = Some(format!(
                    "cannot change the addresses of the interface: {error}"
                ));
                self.retry_at = clock::now() + limits::FLOATING_RETRY;
                self.election
                    .step(clock::now(), Input::Health(Health::Unable));
            }
        }
        if !self.election.has_conflict() {
            self.undisputed = clock::now();
        }
        self.publish(was_holder);
    }

    async fn execute(&self, output: Output) -> io::Result<()> {
        match (output, self.lan.clone()) {
            (Output::Send(to, message), _) => self
                .parts
                .gossip
                .send_direct(to, message.encode_to_vec().into()),
            (Output::Assign(lifetime), Some(lan)) => {
                spawn_blocking(move || lan.0.assign(lifetime)).await??
            }
            (Output::Remove, Some(lan)) => spawn_blocking(move || lan.0.remove()).await??,
            (Output::Probe, Some(lan)) => lan.1.probe(),
            (Output::Announce, Some(lan)) if self.election.is_holder() => lan.1.announce(),
            (Output::Assign(_) | Output::Remove | Output::Probe | Output::Announce, _) => {}
        }
        Ok(())
    }

    /// Updates the log, the metrics and the report.
    fn publish(&self, was_holder: bool) {
        let (address, is_holder) = (self.address, self.election.is_holder());
        match (was_holder, is_holder) {
            (false, true) => tracing::info!(%address, "holding the floating address"),
            (true, false) => tracing::info!(%address, "released the floating address"),
            (false, false) | (true, true) => {}
        }
        let has_lasted = clock::now().since(self.undisputed) > limits::FLOATING_CONFLICT;
        let conflict = has_lasted.then(|| {
            let hardware = self.user.map(|byte| format!("{byte:02x}")).join(":");
            format!("the machine {hardware} uses it, and takes no part in the election")
        });
        let new = Report {
            address: address.to_bits(),
            holder: self.election.holder().map(Into::into),
            problem: self.problem.clone().or(conflict),
        };
        let old = self.parts.report.borrow().clone().unwrap_or_default();
        if new == old {
            return;
        }
        if let Some(problem) = new.problem.as_ref().filter(|_| new.problem != old.problem) {
            tracing::warn!(%address, problem, "cannot hold the floating address");
        }
        gauge(&catalogue::FLOATING_HELD, &[]).set(u8::from(is_holder));
        counter(&catalogue::FLOATING_ACQUISITIONS, &[])
            .increment(u64::from(is_holder && !was_holder));
        self.parts.report.send_replace(Some(new));
    }
}

/// The problem to report if `node` is not among the candidates because their limit is reached.
fn exclusion(peers: &[NodeId], node: NodeId) -> Option<String> {
    let limit = limits::FLOATING_CANDIDATES;
    (peers.len() >= limit && !peers.contains(&node)).then(|| {
        format!("the election is limited to {limit} agents; give the address to fewer agents")
    })
}

/// Records each time that the agent's main loop answers.
async fn ping(window: AgentHandle, answered: watch::Sender<Instant>) {
    while window.snapshot().await.is_some() {
        answered.send_replace(clock::now());
        sleep(limits::FLOATING_STALL / 4).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_agent_outside_a_full_election_has_a_problem() {
        let peers = Vec::from_iter((1..=32).map(NodeId));
        let problem = exclusion(&peers, NodeId(33)).unwrap();
        assert!(problem.starts_with("the election is limited to 32 agents"));
        assert_eq!(exclusion(&peers, NodeId(32)), None);
        assert_eq!(exclusion(&peers[1..], NodeId(33)), None);
    }
}
