//! The host names that need a certificate, each with the one that it has.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_controllers::limits::CERTIFICATE_HOSTS as HOSTS;
use shoal_ingress::config::{Certificate, Challenge};
use shoal_ledger::records::Records;
use shoal_master::State;
use shoal_pki::ClusterKey;
use shoal_proxy::exposure::{Location, exposures};
use shoal_proxy::setup::{Acme, Settings};
use shoal_secrets::{references, store};

use crate::pem::{self, Validity};
use crate::records::{HostRecord, PrivateKey};

/// Top-level domains for which no public CA issues certificates.
const PRIVATE_DOMAINS: [&str; 11] = [
    "arpa",
    "corp",
    "example",
    "home",
    "internal",
    "invalid",
    "lan",
    "local",
    "localhost",
    "shoal",
    "test",
];

/// Where the certificate of a host should come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The private CA.
    Private,
    /// The ACME server.
    Acme,
    /// The secret with this name.
    Secret(String),
}

/// A host name with `tls = true`, in one site or outside all sites.
#[derive(Clone, Debug)]
pub struct Host {
    /// In lower case.
    pub name: String,
    /// The site of its service.
    pub site: Option<Arc<str>>,
    /// The oldest service with a `tls_secret` for it, or else the oldest that uses it.
    pub service: ServiceId,
    /// The wanted source. Until that delivers, the previous certificate or one of the private CA is served.
    pub source: Source,
    /// What the ledger stores about it.
    pub record: HostRecord,
    /// What agents present.
    pub served: Option<(Certificate, Validity)>,
    /// Whether that is from the wanted source.
    pub is_from_source: bool,
    /// Why the source does not deliver.
    pub error: Option<String>,
}

impl Host {
    /// The values of [`Host::state`].
    pub const STATES: [&str; 4] = ["valid", "pending", "failing", "expiring"];

    /// Its state for people and metrics.
    pub fn state(&self, now: i64) -> &'static str {
        match &self.served {
            _ if self.error.is_some() => "failing",
            Some((_, validity)) if validity.is_expiring(now) => "expiring",
            Some(_) if self.is_from_source => "valid",
            Some(_) | None => "pending",
        }
    }

    /// The challenge of its open ACME order.
    pub(crate) fn challenge(&self) -> Option<Challenge> {
        let stored = self.record.order.as_ref()?.challenge.clone()?;
        Some(Challenge {
            token: stored.token,
            key_authorization: stored.key_authorization,
        })
    }

    fn serve(&mut self, chain_pem: String, key_pem: String, validity: Validity) {
        let hosts = vec![self.name.clone()];
        self.served = Some((
            Certificate {
                hosts,
                chain_pem,
                key_pem,
            },
            validity,
        ));
    }

    fn load(
        &mut self,
        records: &Records,
        key: &ClusterKey,
        acme: Option<&Acme>,
    ) -> Result<(), String> {
        if let Some(issued) = self.record.issued.clone() {
            self.serve(
                issued.chain,
                issued.key.pem(key, &self.name)?,
                issued.validity,
            );
            self.is_from_source = match self.source {
                Source::Private => issued.directory.is_none(),
                Source::Acme => issued.directory.as_ref() == acme.map(|it| &it.directory),
                Source::Secret(_) => false,
            };
        }
        match self.source.clone() {
            Source::Secret(name) => self.load_secret(records, key, &name),
            Source::Private | Source::Acme => self.record.error.clone().map_or(Ok(()), Err),
        }
    }

    /// Serves the newest usable version, so that a mistaken `shoal secret set` causes no outage.
    fn load_secret(
        &mut self,
        records: &Records,
        key: &ClusterKey,
        name: &str,
    ) -> Result<(), String> {
        let name = name
            .parse()
            .map_err(|why| format!("invalid `tls_secret`: {why}"))?;
        let newest = store::get(records, key, &name, None).map_err(|error| error.to_string())?;
        let older = (1..newest.version)
            .rev()
            .map_while(|version| store::get(records, key, &name, Some(version)).ok());
        let mut result = Ok(());
        for secret in [newest].into_iter().chain(older) {
            let text = String::from_utf8_lossy(secret.value.expose());
            match pem::check(&self.name, &text, &text) {
                Ok(validity) => {
                    self.serve(text.to_string(), text.to_string(), validity);
                    self.is_from_source = true;
                    break;
                }
                Err(why) => {
                    result = result.and(Err(format!(
                        "version {} of secret {name} {why}",
                        secret.version
                    )))
                }
            }
        }
        result
    }
}

/// The enabled ingress at one index of the ledger.
#[derive(Debug)]
pub struct Inventory {
    /// Its settings.
    pub settings: Settings,
    /// Those with a secret first, then by the age of their services.
    pub hosts: Vec<Host>,
}

impl Inventory {
    /// `None` if the ingress is disabled.
    pub fn of(state: &State, key: Option<&ClusterKey>) -> Option<Inventory> {
        let settings = Settings::of(&state.records)?;
        let mut services: Vec<_> = state.services.services().collect();
        services.sort_by_key(|(_, row)| row.number);
        let services = services.into_iter().map(|(id, row)| (id, &*row.spec));
        Some(Inventory::new(settings, services, &state.records, key))
    }

    pub(crate) fn new<'a>(
        settings: Settings,
        services: impl Iterator<Item = (&'a ServiceId, &'a ServiceSpec)>,
        records: &Records,
        key: Option<&ClusterKey>,
    ) -> Inventory {
        let (mut hosts, mut seen, acme) = (Vec::new(), BTreeSet::new(), settings.acme.as_ref());
        let uses = services.flat_map(|(id, spec)| {
            sources(spec, acme)
                .into_iter()
                .map(move |it| (id, spec, it))
        });
        let mut uses: Vec<_> = uses.collect();
        uses.sort_by_key(|(.., (_, source))| !matches!(source, Source::Secret(_)));
        for (service, spec, (name, source)) in uses {
            let site = spec.site().map(|policy| Arc::clone(&policy.site));
            if !seen.insert((name.clone(), site.clone())) {
                continue;
            }
            let mut host = Host {
                record: records.get(&name).unwrap_or_default(),
                name,
                site,
                service: service.clone(),
                source,
                served: None,
                is_from_source: false,
                error: None,
            };
            host.error = match key {
                    None => Some("a cluster without TLS cannot store private keys; see docs/how-to/migrate-to-tls.md".to_owned()),
                    Some(_) if hosts.len() >= HOSTS => Some(format!("a cluster has certificates for at most {HOSTS} host names")),
                    Some(key) => host.load(records, key, acme).err(),
                };
            hosts.push(host);
        }
        Inventory { settings, hosts }
    }
}

fn sources(spec: &ServiceSpec, acme: Option<&Acme>) -> Vec<(String, Source)> {
    let mut all = Vec::new();
    for (port, exposure) in exposures(spec).into_iter().filter(|(_, it)| it.tls) {
        let secret = references::tls_secrets(spec).remove(&port);
        for Location { host, .. } in exposure
            .hostnames
            .iter()
            .filter_map(|it| Location::parse(it))
        {
            let source = match (&secret, acme) {
                (Some(name), _) => Source::Secret(name.clone()),
                (None, Some(acme)) if can_issue(acme, &host) => Source::Acme,
                (None, _) => Source::Private,
            };
            all.push((host, source));
        }
    }
    all
}

/// A server that needs a CA certificate of its own is a company's, and can validate internal names.
fn can_issue(acme: &Acme, host: &str) -> bool {
    let is_public = host
        .rsplit_once('.')
        .is_some_and(|(_, last)| !PRIVATE_DOMAINS.contains(&last));
    host.parse::<IpAddr>().is_err() && (is_public || acme.ca.is_some())
}

/// Keeps an inventory until a record or a definition changes.
#[derive(Default)]
pub(crate) struct Cache {
    version: Option<(shoal_api::Incarnation, u64, shoal_ledger::StateHash)>,
    inventory: Option<Arc<Inventory>>,
}

impl Cache {
    pub async fn get(
        &mut self,
        state: &Arc<State>,
        key: Option<&ClusterKey>,
    ) -> Option<Arc<Inventory>> {
        let version = Some((
            state.incarnation(),
            state.records.revision(),
            state.services.definitions_hash(),
        ));
        if self.version != version {
            let (state, key) = (Arc::clone(state), key.cloned());
            let derived = tokio::task::spawn_blocking(move || Inventory::of(&state, key.as_ref()));
            match derived.await {
                Ok(inventory) => {
                    (self.version, self.inventory) = (version, inventory.map(Arc::new))
                }
                // The node is stopping. An empty answer would disable the ingress on agents.
                Err(_) => std::future::pending().await,
            }
        }
        self.inventory.clone()
    }
}
