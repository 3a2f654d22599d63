//! Chooses the addresses of tasks in the agent's subnet.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use shoal_api::ContainerId;

use super::plan::resolver_alias;
use crate::settings::Subnet;

/// The last holder of each address that has been used, in the order of release.
#[derive(Debug, Default)]
pub struct Addresses(Vec<(Ipv4Addr, ContainerId)>);

impl Addresses {
    /// Notes that a container holds an address now.
    pub fn touch(&mut self, address: Ipv4Addr, container: ContainerId) {
        self.0.retain(|(known, _)| *known != address);
        self.0.push((address, container));
    }

    /// The address that a container had, unless another has had it since.
    pub fn former(&self, container: ContainerId) -> Option<Ipv4Addr> {
        let entry = self.0.iter().rfind(|(_, holder)| *holder == container);
        entry.map(|(address, _)| *address)
    }

    /// The address that has been free for the longest time: peers may still send to a recent one.
    pub fn next(&self, subnet: Subnet, taken: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
        let all = (1..).map_while(|place| subnet.address(place));
        let free = all.filter(|it| *it > resolver_alias(subnet) && !taken.contains(it));
        free.min_by_key(|address| self.0.iter().position(|(used, _)| used == address))
    }
}
