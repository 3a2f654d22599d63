//! Finds the masters and the neighbours of a node in a site.
//!
//! A node in a remote site sees no master in its gossip, so it dials addresses from its configuration, its trust
//! bundle and its site plan. The agent stores the plan, which therefore also works after a power cut.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::{HostPort, NodeId};
use shoal_config::node::NodeConfig;
use shoal_config::site_name::SiteName;
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::masters;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_peer::{Identity, Relay, Uplink};
use shoal_pki::TrustStore;
use shoal_serve_core::state::Api;
use shoal_site::Plan;
use tokio::sync::watch;

use crate::limits;

/// Gives a node the remote site of its certificate.
///
/// # Errors
/// The configuration contradicts the certificate.
pub fn adopt_site(config: &mut NodeConfig, trust: Option<&TrustStore>) -> Result<(), Failure> {
    let certified = trust.and_then(|trust| trust.current().info.identity.site.clone());
    let certified = certified.and_then(|site| SiteName::parse(&site).ok());
    if let (Some(own), Some(certified)) = (&config.site, &certified)
        && own != certified
    {
        let error = format!("site is {own}, but the node's certificate is for site {certified}");
        let hint = "correct site, or reset the node and join with a token for that site";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    config.site = config.site.take().or(certified);
    if config.site.is_none() && config.uplink_proxy.is_some() {
        return Err(shoal_config::proxy::needs_site());
    }
    if config.site.is_none() && !config.masters.is_empty() {
        let error = "masters is set, but neither site nor the node's certificate names a site";
        let hint = "set site, or list the masters' gossip addresses in join";
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    Ok(())
}

/// The uplink of a node in a remote site. In a development cluster it obeys `dev_cut_file`.
pub fn open(config: &NodeConfig, node: NodeId) -> Option<Uplink> {
    let uplink = config
        .site
        .as_ref()
        .map(|_| Uplink::new(config.uplink_proxy.clone()).with_gateways(config.masters.clone()))?;
    if let Some(file) = &config.dev_cut_file {
        apply_cut(&uplink, file, node);
        tokio::spawn(follow_cut(uplink.clone(), file.clone(), node));
    }
    Some(uplink)
}

/// Lets a master relay the connections of remote sites to the other masters in its ledger.
pub fn relay(config: &NodeConfig, api: &Api) -> Relay {
    let board = Arc::clone(&api.board);
    Relay {
        own: config.peer.advertise.clone(),
        masters: Box::new(move || board.masters().iter().map(|it| it.peer.clone()).collect()),
    }
}

fn apply_cut(uplink: &Uplink, file: &Path, node: NodeId) {
    let listed = std::fs::read_to_string(file).unwrap_or_default();
    match listed.lines().any(|line| line.parse().ok() == Some(node)) {
        true => uplink.cut(),
        false => uplink.heal(),
    }
}

async fn follow_cut(uplink: Uplink, file: PathBuf, node: NodeId) {
    loop {
        tokio::time::sleep(limits::DEV_CONTROL_POLL).await;
        apply_cut(&uplink, &file, node);
    }
}

/// The peer addresses that a node dials, the preferred one first.
#[derive(Debug)]
pub struct Masters {
    /// The current list.
    pub addresses: watch::Receiver<Vec<HostPort>>,
    /// Those in the site plan.
    planned: watch::Sender<Vec<String>>,
}

impl Masters {
    /// Keeps the list current, on the current runtime.
    pub fn watch(config: &NodeConfig, me: &Identity, gossip: &Gossip) -> Masters {
        let (planned, mut plans) = watch::channel(Vec::new());
        if config.site.is_none() {
            let addresses = masters::watch(gossip.watch_members(), me.node);
            return Masters { addresses, planned };
        }
        let (configured, node) = (config.masters.clone(), me.node);
        let (sender, addresses) = watch::channel(in_order(node, &configured, &[]));
        let mut trust = me.trust.as_ref().map(TrustStore::watch);
        tokio::spawn(async move {
            loop {
                let mut learned: Vec<String> = plans.borrow_and_update().clone();
                if let Some(trust) = &mut trust {
                    learned.extend_from_slice(&trust.borrow_and_update().bundle.masters);
                }
                let list = in_order(node, &configured, &learned);
                sender.send_if_modified(|old| std::mem::replace(old, list) != *old);
                tokio::select! {
                    changed = plans.changed() => if changed.is_err() { return },
                    Some(()) = async { trust.as_mut()?.changed().await.ok() } => {}
                }
            }
        });
        Masters { addresses, planned }
    }

    /// Takes the masters and the neighbours from each site plan that the agent holds.
    pub fn follow_plans(&self, window: &AgentHandle, gossip: &Gossip) {
        let (mut views, gossip) = (window.site.clone(), gossip.clone());
        let (planned, is_remote) = (self.planned.clone(), window.info.is_confined());
        tokio::spawn(async move {
            let mut joined = Vec::new();
            loop {
                let plan = (views.borrow_and_update().as_ref()).map(|view| Arc::clone(&view.plan));
                if let Some(plan) = plan {
                    planned.send_if_modified(|old| {
                        std::mem::replace(old, plan.masters.clone()) != *old
                    });
                    let seeds = seeds(&plan, gossip.me().gossip.port(), is_remote);
                    if seeds != joined && gossip.join(seeds.clone()).await.is_err() {
                        return;
                    }
                    joined = seeds;
                }
                if views.changed().await.is_err() {
                    return;
                }
            }
        });
    }
}

/// The gossip addresses of a site's members.
///
/// The plan has none for a site in the cluster's own gossip, whose agents may remember only distant members. If such
/// a site has work, its agents assume that they share a gossip port.
fn seeds(plan: &Plan, own_port: u16, is_remote: bool) -> Vec<HostPort> {
    let has_work = !plan.services.is_empty() || !plan.jobs.is_empty();
    let seeds = plan.members.iter().filter_map(|member| match is_remote {
        true => parse_host_port(&member.gossip).ok(),
        false => {
            (has_work && member.gossip.is_empty()).then(|| HostPort::new(&member.host, own_port))
        }
    });
    seeds.collect()
}

/// The configured addresses, then the learned ones. The node id rotates both, which spreads nodes over masters.
fn in_order(node: NodeId, configured: &[HostPort], learned: &[String]) -> Vec<HostPort> {
    let learned = learned.iter().filter_map(|it| parse_host_port(it).ok());
    let learned: BTreeSet<HostPort> = learned.filter(|it| !configured.contains(it)).collect();
    let rotated = |mut list: Vec<HostPort>| {
        let first = node.0.checked_rem(list.len() as u128).unwrap_or(0);
        list.rotate_left(first as usize);
        list
    };
    let groups = [configured.to_vec(), learned.into_iter().collect()];
    groups.into_iter().flat_map(rotated).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_masters_come_first_and_nodes_spread_over_them() {
        let configured = [HostPort::new("a", 1), HostPort::new("b", 1)];
        let learned = ["b:1", "c:1", "c:1", "no port"].map(String::from);
        let hosts = |node, configured| {
            let list = in_order(NodeId(node), configured, &learned);
            list.iter().map(|it| &*it.host).collect::<String>()
        };
        assert_eq!(hosts(4, &configured), "abc");
        assert_eq!(hosts(5, &configured), "bac");
        assert_eq!(hosts(5, &[]), "cb");
    }
}
