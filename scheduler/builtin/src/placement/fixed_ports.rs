//! The host ports that services declare. The leader gives one out as a dynamic port only if no other is free.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use shoal_api::ServiceSpec;
use shoal_api::network::Outside;

use crate::Services;

/// The fixed host ports of all services, collected at the first lookup.
#[derive(Debug)]
pub struct FixedPorts<'a> {
    services: &'a Services,
    ports: OnceLock<BTreeSet<u16>>,
}

impl<'a> FixedPorts<'a> {
    /// The ports of these services, including those of definitions that a deployment still has to start or replace.
    pub fn new(services: &'a Services) -> FixedPorts<'a> {
        let ports = OnceLock::new();
        FixedPorts { services, ports }
    }

    /// The fixed host ports of one definition.
    pub fn of(spec: &ServiceSpec) -> impl Iterator<Item = u16> {
        spec.ports.iter().filter_map(|port| match port.outside() {
            Outside::Number(port) => Some(port),
            Outside::Any | Outside::Nothing => None,
        })
    }

    /// Whether a service declares this port.
    pub fn contains(&self, port: u16) -> bool {
        let collect = || {
            let specs = self.services.services().flat_map(|(_, row)| {
                let former = row.goal.former.iter().map(|it| &*it.spec);
                former.chain([&*row.spec, &*row.goal.spec])
            });
            specs.flat_map(FixedPorts::of).collect()
        };
        self.ports.get_or_init(collect).contains(&port)
    }
}
