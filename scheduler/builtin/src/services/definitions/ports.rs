//! Assigns service ports. A service that requests port 0 gets one that no other service has.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use shoal_api::{ServiceRefusal, ServiceSpec};

use crate::services::{Definitions, ServiceChange};

/// The range of assigned service ports. Source: Marathon's `local_port_min` and `local_port_max`. Marathon's range ends
/// at 20000; ours is larger, so that more than 10,000 services can have a port each.
pub const PORTS: Range<u16> = 10_000..60_000;

impl Definitions {
    /// Replaces each port 0. A service keeps the ports that it was assigned before.
    pub(crate) fn assign_ports(&self, changes: &mut [ServiceChange]) -> Result<(), ServiceRefusal> {
        // A pod has no service ports: clients use the ports of its instances.
        let asks =
            |spec: &ServiceSpec| !spec.is_pod() && spec.ports.iter().any(|port| port.port == 0);
        let asked = changes
            .iter()
            .any(|change| change.wanted.spec().is_some_and(asks));
        if !asked {
            return Ok(());
        }
        let all = self.services.iter().flat_map(|(_, row)| &row.spec.ports);
        let mut used: BTreeSet<u16> = all.map(|port| port.port).collect();
        for change in changes.iter() {
            if let Some(spec) = change.wanted.spec() {
                used.extend(spec.ports.iter().map(|port| port.port));
            }
        }
        let mut next = PORTS;
        for change in changes {
            let Some(spec) = change.wanted.spec_mut().filter(|spec| !spec.is_pod()) else {
                continue;
            };
            let old = self.services.get(&change.service);
            let own = old.map_or(&[][..], |row| &row.spec.ports);
            for (at, port) in spec.ports.iter_mut().enumerate() {
                if port.port != 0 {
                    continue;
                }
                let kept = own.get(at).map(|port| port.port);
                let kept = kept.filter(|port| PORTS.contains(port));
                let given = kept.or_else(|| next.find(|port| used.insert(*port)));
                port.port = given.ok_or_else(|| ServiceRefusal::TooMany {
                    what: Arc::from("service ports"),
                    limit: PORTS.len() as u64,
                })?;
            }
        }
        Ok(())
    }
}
