//! Sites: groups of agents that replace each other's instances and keep their jobs running without a master.

pub mod overrides;
pub mod site_volumes;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{FrameworkId, LaunchIndex, NodeId, TaskKey};
use crate::base::time::Timestamp;
use crate::cluster::agent::{AgentInfo, AttributeValue};
use crate::cluster::maintenance::Machine;
use crate::workload::service::{ServiceId, ServiceSpec};
use crate::workload::task::demands::find_demand;
use crate::workload::task::{Demand, TaskSpec};

/// The attribute that names an agent's site.
pub const ATTRIBUTE: &str = "site";
/// An agent with this attribute receives only work that names its site.
pub const CONFINED: &str = "shoal_site_only";
/// The attribute in which an agent of a remote site reports its gossip address.
pub const GOSSIP: &str = "shoal_gossip";

/// How long the session of an agent in a remote site is idle before the master pings it.
pub const REMOTE_PING: Duration = Duration::from_secs(10);
/// How long either end of such a session waits for the other. It allows several TCP retransmissions of a ping.
pub const REMOTE_SILENCE: Duration = Duration::from_secs(30);
/// How long such an agent waits for a connection to a master, which takes four round trips.
pub const REMOTE_DIAL: Duration = Duration::from_secs(15);

/// The fewest members of a site that grant a lease. Ours: a majority of two tolerates no failure.
pub const LEASE_MEMBERS: usize = 3;

/// Begins the status message of a task that waits for the lease of its exclusive service.
pub const LEASE_WAIT: &str = "waiting for the exclusive lease";

/// The built-in framework whose tasks are standbys and the pins of lanes.
pub const PINS_FRAMEWORK: &str = "shoal-pins";

/// The framework of interim tasks, which is that of services.
const INTERIM_FRAMEWORK: &str = "shoal-services";
/// The bits of a launch index that distinguish an interim task from the task that it repeats. The ledger sets none of them.
const INTERIM_BITS: u64 = !0 << 52;

impl TaskKey {
    /// The key of an *interim task*, with which an agent repeats this ended task while it has no master.
    #[must_use]
    pub fn interim(&self, random: u64) -> TaskKey {
        TaskKey {
            framework: FrameworkId::new(INTERIM_FRAMEWORK).expect("the id is well formed"),
            task: self.task.clone(),
            launch: LaunchIndex(self.launch.0 | 1 << 63 | random & INTERIM_BITS),
        }
    }

    /// Whether it is an interim task, which repeats another task's launch. It is never reported to masters.
    pub fn is_interim(&self) -> bool {
        self.launch.0 >> 63 == 1 && self.framework.as_str() == INTERIM_FRAMEWORK
    }

    /// Whether it is an interim task that repeats `original`.
    pub fn repeats(&self, original: &TaskKey) -> bool {
        self.is_interim()
            && self.task == original.task
            && self.launch.0 & !INTERIM_BITS == original.launch.0
    }
}

/// A node id in protobuf.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Node {
    #[prost(fixed64, tag = "1")]
    high: u64,
    #[prost(fixed64, tag = "2")]
    low: u64,
}

impl From<NodeId> for Node {
    fn from(NodeId(id): NodeId) -> Node {
        let (high, low) = ((id >> 64) as u64, id as u64);
        Node { high, low }
    }
}

impl From<Node> for NodeId {
    fn from(node: Node) -> NodeId {
        NodeId(u128::from(node.high) << 64 | u128::from(node.low))
    }
}

/// The site of a service or a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SitePolicy {
    /// The site's name.
    pub site: Arc<str>,
    /// The number of standbys of a service. A job has none.
    pub standby: u32,
    /// How long a member must be silent before a standby replaces its instances.
    pub takeover_after: Duration,
}

/// What an agent needs to report one instance or standby of a site service to its neighbours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteTask {
    pub service: ServiceId,
    /// Identifies the definition that the task runs. Later is newer.
    pub configured: Timestamp,
    /// Whether it is a standby, whose process starts only in a takeover.
    pub is_standby: bool,
    /// Its ports on the agent's address, each with its name. An unnamed port has an empty name.
    pub ports: Vec<(Arc<str>, u16)>,
    /// The HTTP statuses with which its readiness check passes. Empty if it has no such check.
    pub ready_statuses: Vec<u16>,
}

/// The site that these demands of a service, a job or a task declare.
pub fn policy_in(demands: &[Demand]) -> Option<&SitePolicy> {
    find_demand!(demands, Site).map(Arc::as_ref)
}

impl ServiceSpec {
    /// Its site, if it declares one.
    pub fn site(&self) -> Option<&SitePolicy> {
        policy_in(&self.demands)
    }
}

impl TaskSpec {
    /// The site of its service or job, as declared when the task was launched.
    pub fn site(&self) -> Option<&SitePolicy> {
        policy_in(&self.demands)
    }

    /// Its part in a site service, if it is an instance or a standby of one.
    pub fn site_task(&self) -> Option<&Arc<SiteTask>> {
        find_demand!(self.demands, SiteTask)
    }

    /// Whether it is a standby.
    pub fn is_standby(&self) -> bool {
        self.site_task().is_some_and(|task| task.is_standby)
    }
}

impl AgentInfo {
    /// The value of its `site` attribute.
    pub fn site(&self) -> Option<Arc<str>> {
        let mut attributes = self.attributes.iter();
        match &attributes.find(|own| &*own.name == ATTRIBUTE)?.value {
            AttributeValue::Text(text) => Some(Arc::clone(text)),
            AttributeValue::Scalar(number) => Some(Arc::from(number.to_string())),
            AttributeValue::Ranges(_) | AttributeValue::Domain(_) => None,
        }
    }

    /// Its machine. Remote sites may share addresses, so there the hostname is `HOST.SITE`.
    pub fn machine(&self) -> Machine {
        let mut machine = Machine::of(&self.http);
        if self.is_confined()
            && let Some(site) = self.site()
        {
            machine.hostname = Arc::from(format!("{}.{site}", machine.hostname));
        }
        machine
    }

    /// Its gossip address, if it is in a remote site.
    pub fn site_gossip(&self) -> Option<&str> {
        let mut attributes = self.attributes.iter();
        match &attributes.find(|own| &*own.name == GOSSIP)?.value {
            AttributeValue::Text(text) => Some(text),
            AttributeValue::Scalar(_) | AttributeValue::Ranges(_) | AttributeValue::Domain(_) => {
                None
            }
        }
    }

    /// Whether it receives only work that names its site.
    pub fn is_confined(&self) -> bool {
        self.attributes.iter().any(|own| &*own.name == CONFINED)
    }
}
