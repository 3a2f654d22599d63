//! A floating address: one IPv4 address that a healthy agent of a site or a cluster holds on its LAN.
//!
//! This is the shell of [`shoal_site::floating::Election`]. Its messages are gossip's direct datagrams, so gossip's
//! keys authenticate them.

#![warn(clippy::print_stderr)]

mod arp;
mod candidate;
mod interface;
pub mod limits;

use std::net::{IpAddr, Ipv4Addr};

use shoal_agent_shell::runtime::AgentHandle;
use shoal_gossip_shell::gossip::Gossip;
use shoal_peer::Identity;
use shoal_proxy::floating::{Channels, Report, Serving};
use shoal_site::View;
use tokio::sync::watch;

use crate::candidate::Candidate;

/// A node's handle on its floating address.
#[derive(Debug)]
pub struct Floating {
    configured: Option<Ipv4Addr>,
    /// Whether the proxy listens on the floating address. Agents on loopback addresses do not: they
    /// may share a host, where only one of them could bind it.
    listens: bool,
    address: watch::Sender<Option<Ipv4Addr>>,
    serving: watch::Sender<Serving>,
    departure: watch::Sender<Option<Departure>>,
}

/// What the election needs from a running agent.
#[derive(Debug)]
pub struct Parts {
    /// The node's identity.
    pub identity: Identity,
    /// The agent.
    pub window: AgentHandle,
    /// Carries the messages.
    pub gossip: Gossip,
    /// Receives the holder and the agent's problem.
    pub report: watch::Sender<Option<Report>>,
}

/// Why an agent leaves the election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// Its data plane keeps serving, so the address stays on the machine for the next agent process.
    Restart,
    /// It hands the address over.
    Final,
}

impl Floating {
    /// For an agent that listens on `own`. A `configured` address replaces that of its site.
    pub fn new(configured: Option<Ipv4Addr>, own: IpAddr) -> Floating {
        let listens = !own.is_loopback();
        Floating {
            configured,
            listens,
            address: watch::Sender::new(configured.filter(|_| listens)),
            serving: watch::Sender::default(),
            departure: watch::Sender::default(),
        }
    }

    /// The channels that connect the proxy to the election.
    pub fn channels(&self) -> Channels {
        Channels {
            address: self.address.subscribe(),
            serving: self.serving.clone(),
        }
    }

    /// Takes part in the election whenever the agent has an address, until [`Floating::stop`].
    pub fn start(&self, parts: Parts) {
        let (configured, listens, listened) = (self.configured, self.listens, self.address.clone());
        let (serving, mut departure) = (self.serving.subscribe(), self.departure.subscribe());
        let mut site = parts.window.site.clone();
        let wanted = move |view: Option<&View>| configured.or_else(|| of_site(view?));
        tokio::spawn(async move {
            while departure.has_changed().is_ok() && departure.borrow().is_none() {
                let address = wanted(site.borrow().as_deref());
                listened.send_replace(address.filter(|_| listens));
                let end = async {
                    tokio::select! {
                        Ok(_) = site.wait_for(|view| wanted(view.as_deref()) != address) => Departure::Final,
                        how = departure.wait_for(Option::is_some) => how.ok().and_then(|it| *it).unwrap_or(Departure::Final),
                    }
                };
                match address {
                    Some(address) => {
                        Candidate::new(&parts, address, serving.clone(), listens)
                            .run(end)
                            .await
                    }
                    None => _ = end.await,
                }
            }
        });
    }

    /// Leaves the election. Gossip must still run.
    pub async fn stop(&self, how: Departure) {
        self.departure.send_replace(Some(how));
        let _late =
            tokio::time::timeout(shoal_host::limits::NODE_END, self.departure.closed()).await;
    }
}

fn of_site(view: &View) -> Option<Ipv4Addr> {
    view.plan.settings.as_ref()?.floating_address.parse().ok()
}
