//! The private networks that a task joins.
//!
//! Such a task also asks for the agent's bridge, with its host ports. It has one address for all its networks.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::workload::network::Joined;
use crate::workload::task::demands::find_demand;
use crate::workload::task::{Assignment, Demand};
use crate::{ContainerId, ServiceSpec, TaskSpec};

/// The name under which an agent reports a task's private address.
pub const JOINED: &str = "private";

/// Ends a name of single instances, and stands for an instance's index plus one.
pub const NUMBER: char = '#';

/// The private networks of a service or a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrivateNetworks {
    /// The service's id or the job's name.
    pub owner: Arc<str>,
    /// At least one, in the order in which names are looked up.
    pub networks: Vec<Membership>,
    /// The declared ports on the private address, each with its name.
    pub ports: Vec<(Arc<str>, u16)>,
}

/// A workload in one private network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The network's full name, such as `/shop/default`, or `/shop/default@berlin` in a site.
    pub name: Arc<str>,
    /// The workload's short name and aliases there, in lower case. From format level 4, one may end with [`NUMBER`].
    pub names: Vec<Arc<str>>,
    /// Whether the network gives no access to the outside.
    pub internal: bool,
}

impl PrivateNetworks {
    /// Those among the demands of one container.
    pub fn among(demands: &[Demand]) -> Option<&PrivateNetworks> {
        find_demand!(demands, PrivateNetworks).map(Arc::as_ref)
    }

    /// Whether the task reaches nothing but its networks.
    pub fn is_internal(&self) -> bool {
        self.networks.iter().all(|it| it.internal)
    }
}

/// The address in what the agent reported about a task that has private networks.
pub fn address(reported: &[Joined]) -> Option<Ipv4Addr> {
    match reported.first()?.addresses.first()? {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    }
}

impl ServiceSpec {
    /// Its private networks, which all containers of a pod share.
    pub fn private_networks(&self) -> Option<&PrivateNetworks> {
        PrivateNetworks::among(
            self.containers()
                .first()
                .map_or(&self.demands, |main| &main.demands),
        )
    }
}

impl TaskSpec {
    pub fn private_networks(&self) -> Option<&PrivateNetworks> {
        PrivateNetworks::among(&self.demands)
    }
}

impl Assignment {
    /// The container whose networks the task has: its own, or that of its executor. Its id is the default hostname.
    pub fn network_owner(&self) -> ContainerId {
        let launch = self.spec.host().map_or(self.key.launch, |host| host.launch);
        ContainerId::of(self.agent, launch)
    }
}
