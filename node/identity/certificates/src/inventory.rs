//! The host names that need a certificate, each with the one that it has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use shoal_api::{Feature, FormatLevel, ServiceId, ServiceSpec};
use shoal_controllers::certificates::account_limits;
use shoal_controllers::limits::CERTIFICATE_HOSTS as HOSTS;
use shoal_ingress::config::{Certificate, Challenge};
use shoal_ledger::records::Records;
use shoal_master::State;
use shoal_pki::ClusterKey;
use shoal_proxy::exposure::{Location, exposures};
use shoal_proxy::setup::grants::{self, Choice, PRIVATE, wildcard_of};
use shoal_proxy::setup::{Acme, Settings};
use shoal_secrets::{references, store};

use crate::passwords::Passwords;
use crate::pem::{self, Validity};
use crate::records::{HostRecord, PrivateKey, now};

const NO_KEY: &str =
    "a cluster without TLS cannot store private keys; see docs/how-to/migrate-to-tls.md";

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
    /// An ACME server.
    Acme,
    /// The secret with this name.
    Secret(String),
}

/// A host name with `tls = true`, in one site or outside all sites.
#[derive(Clone, Debug)]
pub struct Host {
    /// In lower case.
    pub name: String,
    /// The name of its record: its own, or that of the wildcard whose certificate it shares.
    pub subject: String,
    /// The issuer that its port or its wildcard selects.
    pub issuer: Option<String>,
    /// The site of its service.
    pub site: Option<Arc<str>>,
    /// The oldest service that uses it, preferring one with a `tls_secret` or an issuer. Absent for the entry of a granted
    /// wildcard, which no agent receives.
    pub service: Option<ServiceId>,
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

    fn new(name: String, choice: Choice, acme: Option<&Acme>) -> Host {
        let uses_acme = match &choice.issuer {
            Some(issuer) => issuer != PRIVATE,
            None => acme.is_some_and(|it| can_issue(it, &name)),
        };
        Host {
            name,
            subject: choice.subject,
            issuer: choice.issuer,
            site: None,
            service: None,
            source: if uses_acme {
                Source::Acme
            } else {
                Source::Private
            },
            record: HostRecord::default(),
            served: None,
            is_from_source: false,
            error: None,
        }
    }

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
}

/// Finds the certificate to present for each host at one time.
struct Loader<'a> {
    settings: &'a Settings,
    records: &'a Records,
    now: i64,
    /// When the rate limit at each directory ends.
    limits: BTreeMap<String, i64>,
    /// The times at which a result may change.
    boundaries: BTreeSet<i64>,
}

impl Loader<'_> {
    fn load(&mut self, host: &mut Host, key: &ClusterKey) -> Result<(), String> {
        if let Some(issued) = host.record.issued.clone() {
            self.boundaries.insert(issued.validity.end);
            host.serve(
                issued.chain,
                issued.key.pem(key, &host.subject)?,
                issued.validity,
            );
        }
        match host.source.clone() {
            Source::Secret(name) => return self.load_secret(host, key, &name),
            Source::Private => host.is_from_source = host.record.is_private(),
            Source::Acme => {
                self.load_previous(host, key)?;
                self.check_acme(host)?;
            }
        }
        host.record.error.clone().map_or(Ok(()), Err)
    }

    /// A name that has joined or left a wildcard keeps its trusted certificate until it has another.
    fn load_previous(&mut self, host: &mut Host, key: &ClusterKey) -> Result<(), String> {
        let previous = match host.subject == host.name {
            false => Some(host.name.clone()),
            // A site never receives the key of a wildcard that is not its own.
            true => wildcard_of(&host.name)
                .filter(|it| host.site.is_none() && !self.settings.wildcards.contains_key(it)),
        };
        if !host
            .record
            .issued
            .as_ref()
            .is_some_and(|it| it.is_trusted(self.now))
            && let Some(name) = previous
            && let Some(issued) = self
                .records
                .get::<HostRecord>(&name)
                .and_then(|it| it.issued)
        {
            self.boundaries.insert(issued.validity.end);
            if issued.is_trusted(self.now) {
                host.serve(issued.chain, issued.key.pem(key, &name)?, issued.validity);
            }
        }
        Ok(())
    }

    /// Reports why the controller places no order.
    fn check_acme(&self, host: &mut Host) -> Result<(), String> {
        let name = host.issuer.as_deref().unwrap_or_default();
        let (Some(issuer), Some(issued)) = (self.settings.issuer(name), &host.record.issued) else {
            return Ok(());
        };
        let directory = &issuer.acme.directory;
        let is_kept = issued.outranks(directory, self.now);
        host.is_from_source = is_kept || issued.satisfies(name, directory);
        if is_kept {
            Err("a staging server does not replace a trusted certificate; select a production server before it expires".to_owned())
        } else if self.limits.contains_key(directory)
            && host.record.needs_order(directory, self.now)
        {
            Err(format!(
                "the account has reached a rate limit at {directory}"
            ))
        } else {
            Ok(())
        }
    }

    /// Serves the newest version that clients accept now, so that a mistaken `shoal secret set` causes no outage.
    fn load_secret(&mut self, host: &mut Host, key: &ClusterKey, name: &str) -> Result<(), String> {
        let (records, now) = (self.records, self.now);
        let name = name
            .parse()
            .map_err(|why| format!("invalid `tls_secret`: {why}"))?;
        let newest = store::get(records, key, &name, None).map_err(|error| error.to_string())?;
        let older = (1..newest.version)
            .rev()
            .map_while(|version| store::get(records, key, &name, Some(version)).ok());
        let has_trusted = host
            .record
            .issued
            .as_ref()
            .is_some_and(|it| it.is_trusted(now));
        let (mut result, mut nearest) = (Ok(()), i64::MAX);
        for secret in [newest].into_iter().chain(older) {
            let text = String::from_utf8_lossy(secret.value.expose());
            let why = match pem::check(&host.name, &text, &text) {
                Ok(validity) => {
                    self.boundaries.extend([validity.start, validity.end + 1]);
                    let flaw = flaw(&text, validity, now);
                    // If every version has a flaw, this master's clock may be wrong. The nearest one is the best guess.
                    if flaw.is_none() || (!has_trusted && validity.distance(now) < nearest) {
                        host.serve(text.to_string(), text.to_string(), validity);
                        (host.is_from_source, nearest) = (true, validity.distance(now));
                    }
                    let Some(flaw) = flaw else { break };
                    flaw.to_owned()
                }
                Err(why) => why,
            };
            result = result.and(Err(format!(
                "version {} of secret {name} {why}",
                secret.version
            )));
        }
        result
    }
}

/// Why clients reject a well-formed chain.
fn flaw(chain: &str, validity: Validity, now: i64) -> Option<&'static str> {
    if now < validity.start {
        Some("is not valid yet")
    } else if now > validity.end {
        Some("has expired")
    } else {
        pem::is_staging(chain).then_some("is from a staging server")
    }
}

/// The enabled ingress at one index of the ledger.
#[derive(Debug)]
pub struct Inventory {
    /// Its settings.
    pub settings: Settings,
    /// Hosts with a secret come first, then hosts with an issuer, then by the age of their
    /// services.
    pub hosts: Vec<Host>,
    /// The users of basic authentication.
    pub passwords: Passwords,
    /// The times at which the same ledger gives the same certificates.
    pub period: Range<i64>,
}

impl Inventory {
    /// `None` if the ingress is disabled.
    pub fn of(state: &State, key: Option<&ClusterKey>, now: i64) -> Option<Inventory> {
        let mut settings = Settings::of(&state.records)?;
        settings.setup.config.refuses_unknown_clients =
            state.level().supports(Feature::LoadBalancers) && !settings.proxy_as_client;
        let mut services: Vec<_> = state.services.services().collect();
        services.sort_by_key(|(_, row)| row.number);
        let services = services.into_iter().map(|(id, row)| (id, &*row.spec));
        Some(Inventory {
            passwords: Passwords::of(state, key),
            ..Inventory::new(settings, services, &state.records, key, now)
        })
    }

    /// The hosts of these services, oldest first, without passwords.
    pub fn new<'a>(
        settings: Settings,
        services: impl Iterator<Item = (&'a ServiceId, &'a ServiceSpec)>,
        records: &Records,
        key: Option<&ClusterKey>,
        now: i64,
    ) -> Inventory {
        let mut hosts: Vec<_> = services
            .flat_map(|(id, spec)| hosts_of(&settings, id, spec))
            .collect();
        hosts.sort_by_key(|it| {
            (
                it.error.is_some(),
                !matches!(it.source, Source::Secret(_)),
                it.issuer.is_none(),
            )
        });
        let shared = settings
            .wildcards
            .iter()
            .filter(|(_, it)| it.issuer.is_some());
        hosts.extend(shared.map(|(name, grant)| {
            let choice = Choice {
                subject: name.clone(),
                issuer: grant.issuer.clone(),
            };
            Host {
                site: grant.site.as_deref().map(Arc::from),
                ..Host::new(name.clone(), choice, None)
            }
        }));
        let mut seen = BTreeSet::new();
        hosts.retain(|it| seen.insert((it.name.clone(), it.site.clone())));
        let limits = account_limits(
            records,
            |name| Some(settings.issuer(name)?.acme.directory),
            now,
        );
        let mut loader = Loader {
            settings: &settings,
            records,
            now,
            boundaries: limits.values().copied().collect(),
            limits,
        };
        for (position, host) in hosts.iter_mut().enumerate() {
            host.record = records.get(&host.subject).unwrap_or_default();
            let refusal = host.error.take();
            host.error = match key {
                None => Some(NO_KEY.to_owned()),
                Some(_) if position >= HOSTS => Some(format!(
                    "a cluster has certificates for at most {HOSTS} host names"
                )),
                Some(_) if refusal.is_some() && host.name.starts_with("*.") => refusal,
                Some(key) => refusal.or(loader.load(host, key).err()),
            };
        }
        let start = loader.boundaries.range(..=now).next_back().copied();
        let end = loader.boundaries.range(now + 1..).next().copied();
        Inventory {
            settings,
            passwords: Passwords::default(),
            hosts,
            period: start.unwrap_or(i64::MIN)..end.unwrap_or(i64::MAX),
        }
    }
}

/// The host names with TLS of one service. Grants are checked again, because a rollback can restore any definition.
fn hosts_of(settings: &Settings, service: &ServiceId, spec: &ServiceSpec) -> Vec<Host> {
    let mut all = Vec::new();
    for (port, exposure) in exposures(spec).into_iter().filter(|(_, it)| it.tls) {
        let secret = references::tls_secrets(spec).remove(&port);
        let issuer = grants::issuers(spec).remove(&port);
        for Location { host: name, .. } in exposure
            .hostnames
            .iter()
            .filter_map(|it| Location::parse(it))
        {
            let mut host = match settings.choose(service, spec, &name, issuer.as_deref()) {
                Ok(choice) if secret.is_none() => Host::new(name, choice, settings.acme.as_ref()),
                chosen => {
                    let own = Choice {
                        subject: name.clone(),
                        issuer: None,
                    };
                    Host {
                        source: secret.clone().map_or(Source::Private, Source::Secret),
                        error: chosen.err(),
                        ..Host::new(name, own, None)
                    }
                }
            };
            host.site = spec.site().map(|policy| Arc::clone(&policy.site));
            host.service = Some(service.clone());
            all.push(host);
        }
    }
    all
}

/// A server that needs a CA certificate of its own is a company's, and can validate internal names.
fn can_issue(acme: &Acme, host: &str) -> bool {
    let is_public = host
        .rsplit_once('.')
        .is_some_and(|(_, last)| !PRIVATE_DOMAINS.contains(&last));
    host.parse::<IpAddr>().is_err() && !host.starts_with("*.") && (is_public || acme.ca.is_some())
}

/// Keeps an inventory until a record or a definition changes, or its period ends.
#[derive(Default)]
pub(crate) struct Cache {
    version: Option<(
        shoal_api::Incarnation,
        FormatLevel,
        u64,
        shoal_ledger::StateHash,
    )>,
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
            state.level(),
            state.records.revision(),
            state.services.definitions_hash(),
        ));
        let now = now();
        if self.version != version
            || self
                .inventory
                .as_ref()
                .is_some_and(|it| !it.period.contains(&now))
        {
            let (state, key) = (Arc::clone(state), key.cloned());
            let derived =
                tokio::task::spawn_blocking(move || Inventory::of(&state, key.as_ref(), now));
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
