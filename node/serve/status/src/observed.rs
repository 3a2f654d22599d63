//! The inputs of the status that are not in the ledger.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use shoal_api::{AgentInfo, NodeId, Timestamp};
use shoal_consequences::Index;
use shoal_master::State;
use shoal_pki::ClusterKey;
use shoal_proxy::floating;
use shoal_proxy::protocol::{Failure, Forwarding};
use shoal_routes::hub::Hub;
use shoal_site::fault::Fault;

use crate::image_volumes::ImageVolumes;

/// What one master has observed.
#[derive(Debug)]
pub struct Observed<'a> {
    /// Its wall clock.
    pub now: Timestamp,
    /// What agents have reported to it.
    pub agents: AgentReports,
    /// The voters, as its gossip sees them.
    pub voters: Vec<Voter>,
    /// `None` without TLS.
    pub expiries: Option<Expiries>,
    /// Why it cannot use providers of single sign-on.
    pub sso_failures: Vec<String>,
    /// The tables that are too large to send to agents.
    pub oversized: Vec<String>,
    /// The size of its latest snapshot of the ledger.
    pub snapshot_bytes: usize,
    /// Its `kv_quota`, or 0 for none.
    pub kv_quota: u64,
    /// What agents have found in running images.
    pub image_volumes: ImageVolumes,
    /// The key of the cluster's secrets, if it has one.
    pub key: Option<&'a ClusterKey>,
    /// A cache that outlives the request, and affects no result.
    pub links: Option<&'a Mutex<Index>>,
}

impl Observed<'_> {
    /// Only the time, which suffices for the summaries of services and jobs.
    pub fn at(now: Timestamp) -> Self {
        Observed {
            now,
            agents: AgentReports::default(),
            voters: Vec::new(),
            expiries: None,
            sso_failures: Vec::new(),
            oversized: Vec::new(),
            snapshot_bytes: 0,
            kv_quota: 0,
            image_volumes: ImageVolumes::new(),
            key: None,
            links: None,
        }
    }
}

/// A voting master.
#[derive(Clone, Debug, Default)]
pub struct Voter {
    /// Its name.
    pub name: String,
    /// Whether gossip reaches it.
    pub is_alive: bool,
    /// Whether it leads.
    pub is_leader: bool,
    /// Whether the leader reports that it stores no log entries.
    pub is_stalled: bool,
    /// Whether it cannot write its log.
    pub is_disk_full: bool,
    /// Whether its last scheduled backup failed.
    pub has_failed_backup: bool,
    /// The controller that has crashed recently.
    pub failing_controller: Option<Arc<str>>,
}

impl Voter {
    /// Whether it is stalled, and neither a failure nor a full disk explains that.
    pub(crate) fn is_only_stalled(&self) -> bool {
        self.is_stalled && self.is_alive && !self.is_disk_full
    }
}

/// When a master's credentials expire, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Expiries {
    /// Its certificate.
    pub certificate: i64,
    /// The cluster's CA.
    pub ca: Option<i64>,
}

/// The latest report of each agent that has something of that kind to report.
#[derive(Debug, Default)]
pub struct AgentReports {
    /// The ports and the routes that it cannot serve.
    pub failures: BTreeMap<NodeId, Arc<[Failure]>>,
    /// The services to which it cannot forward clients.
    pub broken_paths: BTreeMap<NodeId, Arc<Vec<Failure>>>,
    /// Its faults as a member of a site.
    pub site_faults: BTreeMap<NodeId, Vec<Fault>>,
    /// Its problems with private networks.
    pub networks: BTreeMap<NodeId, Arc<Vec<String>>>,
    /// The peers that it cannot reach, if those are its only problems with private networks.
    pub silent_peers: BTreeMap<NodeId, Arc<Vec<String>>>,
    /// Its problems with forwarding logs and metrics.
    pub forwarding: BTreeMap<NodeId, Arc<Forwarding>>,
    /// Its problem with an NFS server.
    pub nfs: BTreeMap<NodeId, Arc<String>>,
    /// The floating address of each connected agent, newest first.
    pub floating: Vec<(AgentInfo, Arc<floating::Report>)>,
}

impl AgentReports {
    /// Copies the reports that a master has received.
    pub fn of(hub: &Hub, state: &State) -> AgentReports {
        let (failures, floating) = (hub.failures(), hub.floating.reports(state));
        let faults = failures.keys().map(|node| (*node, hub.site_faults(*node)));
        AgentReports {
            site_faults: faults.filter(|(_, all)| !all.is_empty()).collect(),
            failures,
            broken_paths: hub.broken_paths.by_node(),
            networks: hub.networks.problems.by_node(),
            silent_peers: hub.networks.silent_peers.by_node(),
            forwarding: hub.forwarding.by_node(),
            nfs: hub.nfs.by_node(),
            floating: Vec::from_iter(floating.into_iter().map(|(agent, it)| (agent.clone(), it))),
        }
    }
}
