//! A workload as the `definition` of a service or a job in the ledger.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::extension::Extension;
use shoal_api::private_network::PrivateNetworks;
use shoal_builtin::extension::{WORKLOAD_PREFIX, of_definition};

use crate::model::{Job, Lane, Port, Protocol, Service};

/// Something to run. It is stored as JSON with the keys of the native format, so a later release can add keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Workload {
    /// A service.
    Service(Box<Service>),
    /// A job.
    Job(Box<Job>),
    /// A lane.
    Lane(Box<Lane>),
}

impl Workload {
    /// Decodes a whole stored definition. `None` if it is foreign or unreadable, which [`crate::Decoded`] tells apart.
    pub fn stored(definition: &[u8]) -> Option<Workload> {
        Workload::decode(definition)?.ok()
    }

    /// `None` if the definition is in Marathon's or Chronos' format.
    pub(crate) fn decode(definition: &[u8]) -> Option<serde_json::Result<Workload>> {
        let inner = definition.strip_prefix(WORKLOAD_PREFIX.as_bytes())?;
        Some(serde_json::from_slice(
            inner.strip_suffix(b"}").unwrap_or_default(),
        ))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let inner = serde_json::to_string(self).expect("a workload is plain data");
        format!("{WORKLOAD_PREFIX}{inner}}}").into()
    }
}

impl Service {
    /// The ports of all containers, by name.
    pub fn all_ports(&self) -> impl Iterator<Item = (&String, &Port)> {
        let of_sidecars = self.sidecars.values().flat_map(|it| &it.ports);
        self.ports.iter().chain(of_sidecars)
    }

    /// The TCP ports that it declares on its private address, each once. `compiled` has the numbers of `ports`.
    pub fn private_tcp_ports(&self, compiled: &PrivateNetworks) -> Vec<u16> {
        let is_tcp = |name: &str| {
            let mut all = self.all_ports();
            all.any(|(own, port)| own == name && port.protocol != Some(Protocol::Udp))
        };
        let named = compiled.ports.iter().filter(|it| is_tcp(&it.0));
        let all = self.expose.iter().copied().chain(named.map(|it| it.1));
        let mut seen = BTreeSet::new();
        all.filter(|it| seen.insert(*it)).collect()
    }

    /// The published ports, by name, that an [`Extension`] cannot describe.
    pub fn ports_with_publish_options(&self) -> impl Iterator<Item = (&String, &Port)> {
        self.all_ports().filter(|(_, port)| {
            port.publish.is_some()
                && (port.published_protocol() != Protocol::Tcp
                    || self.project.is_some()
                    || port.publish_address.is_some()
                    || port.proxy_protocol.is_some())
        })
    }

    /// The `tls_secret` of each port that has one, with the name of the port.
    pub fn tls_secrets(&self) -> impl Iterator<Item = (&str, &str)> {
        let ports = self.all_ports();
        ports.filter_map(|(name, port)| Some((name.as_str(), port.tls_secret.as_deref()?)))
    }

    /// Decodes a stored definition, which omits the number of instances. `None` if it is in Marathon's format.
    pub fn stored(definition: &[u8]) -> Option<Service> {
        match Workload::stored(definition)? {
            Workload::Service(service) => Some(*service),
            Workload::Job(_) | Workload::Lane(_) => None,
        }
    }
}

impl Job {
    /// Decodes a stored definition. `None` if it is in Chronos' format.
    pub fn stored(definition: &[u8]) -> Option<Job> {
        match Workload::stored(definition)? {
            Workload::Job(job) => Some(*job),
            Workload::Service(_) | Workload::Lane(_) => None,
        }
    }
}

/// The routing, hooks, parameters and site of a stored definition. `None` if Marathon's or Chronos' API created it.
pub fn extension_of(definition: &[u8]) -> Option<Extension> {
    match Workload::stored(definition) {
        Some(Workload::Service(service)) => Some(service.extension()),
        Some(Workload::Job(job)) => Some(job.extension()),
        Some(Workload::Lane(_)) => None,
        None => of_definition(definition),
    }
}
