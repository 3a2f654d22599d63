//! The key `private_network`, and the defaults that it changes.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::{HostPort, Job, Network, Port, Service, Short, Shorthand};

/// The first number for a port that names none.
const FIRST_PORT: u16 = 8080;

table! {
    /// A private network to join. A string is short for `{ name = "..." }`.
    #[schemars(extend("required" = ["name"]))]
    pub struct PrivateNetwork {
        /// The network's name. A name without a slash belongs to the service's group: `"back"` in `shop/db` is `"shop/back"`.
        pub name: String,
        /// More names by which the other tasks in the network find this workload.
        pub aliases: Vec<String>,
        /// Names of single instances, which are counted from 1: `"shop-web"` gives `shop-web-1`, `shop-web-2` and so on.
        pub numbered_aliases: Vec<String>,
        /// If all its networks are internal, the task cannot connect to anything outside them. Default: false.
        pub internal: bool,
    }
}

impl Shorthand for PrivateNetwork {
    fn expand(text: &str) -> PrivateNetwork {
        PrivateNetwork {
            name: text.to_owned(),
            ..PrivateNetwork::default()
        }
    }

    fn key(&self) -> &str {
        &self.name
    }
}

impl Service {
    /// The service with what `private_network` implies: the bridge, a number for each port, and no host ports.
    pub fn with_implied_network(&self) -> Cow<'_, Service> {
        if self.private_network.0.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut own = self.clone();
        imply_bridge(&mut own.network.0);
        let sidecars = own
            .sidecars
            .values_mut()
            .flat_map(|it| it.ports.values_mut());
        let ports = Vec::from_iter(own.ports.values_mut().chain(sidecars));
        let number = |port: &Port| {
            [port.container, port.host_port(), port.publish]
                .into_iter()
                .flatten()
                .find(|it| *it != 0)
        };
        let used: BTreeSet<u16> = ports.iter().filter_map(|it| number(it)).collect();
        let mut free = (FIRST_PORT..=u16::MAX).filter(|it| !used.contains(it));
        for port in ports {
            port.container = number(port).or_else(|| free.next());
            port.host.get_or_insert(HostPort::None);
        }
        Cow::Owned(own)
    }
}

impl Job {
    /// The job with the bridge that `private_network` implies.
    pub fn with_implied_network(&self) -> Cow<'_, Job> {
        let mut own = Cow::Borrowed(self);
        if !self.private_network.0.is_empty() {
            imply_bridge(&mut own.to_mut().network.0);
        }
        own
    }
}

fn imply_bridge(networks: &mut Vec<Short<Network>>) {
    if networks.is_empty() {
        networks.push(Short(Network::expand("bridge")));
    }
}
