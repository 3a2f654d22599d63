//! Runs the controller [`Certificates`] with the private CA and the ACME client.

use std::path::PathBuf;

use prost::Message;
use shoal_api::HostPort;
use shoal_controllers::Inputs;
use shoal_controllers::certificates::{
    Authority, Certificates, Demand, Effect, Issued, Origin, Wanted,
};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::State;
use shoal_master_shell::controllers::Driver;
use shoal_pki::ClusterKey;
use shoal_proxy::setup::Settings;

use crate::acme::Attempt;
use crate::delivery::Audience;
use crate::dns01::Solver;
use crate::inventory::{Host, Inventory, Source};
use crate::limits;
use crate::private_ca::PrivateCa;

/// Runs the controller. Without the key of the secrets it issues nothing.
pub async fn run(driver: Driver, key: Option<ClusterKey>, dns_hook: Option<PathBuf>) {
    for labels in [
        ["acme", "issued"],
        ["acme", "failed"],
        ["private", "issued"],
        ["private", "failed"],
        ["acme", "renewal_info_failed"],
    ] {
        counter(&catalogue::INGRESS_ISSUANCES, &labels).increment(0);
    }
    let new = || {
        Certificates::new(Issuer {
            key: key.clone(),
            dns_hook: dns_hook.clone(),
            ..Issuer::default()
        })
    };
    let mut attempt = None;
    let running = driver.run(new, |effect, tasks| match effect {
        Effect::Attempt(next) => attempt = Some(tasks.spawn(next.run(tasks.master.clone()))),
        Effect::Cancel => {
            if let Some(attempt) = attempt.take() {
                attempt.abort();
            }
        }
        Effect::Signed(result) => {
            counter(&catalogue::INGRESS_ISSUANCES, &["private", result]).increment(1)
        }
        Effect::States(states) => {
            for state in Host::STATES {
                let count = states.iter().filter(|it| **it == state).count();
                gauge(&catalogue::INGRESS_CERTIFICATES, &[state]).set(count as f64);
            }
        }
    });
    running.await;
}

#[derive(Debug, Default)]
pub(crate) struct Issuer {
    pub key: Option<ClusterKey>,
    pub dns_hook: Option<PathBuf>,
    /// The [`version`] of the state that `inventory` was read from.
    pub version: Inputs,
    pub inventory: Option<Inventory>,
}

pub(crate) fn version(state: &State) -> Inputs {
    Inputs::default()
        .value((state.incarnation().0, state.records.revision()))
        .tables(state.services.definitions_hash())
}

impl Authority for Issuer {
    type Attempt = Attempt;

    fn is_enabled(&self, records: &Records) -> bool {
        Settings::of(records).is_some()
    }

    fn demand(&mut self, state: &State, now: i64) -> Option<Demand> {
        if self.version != version(state)
            || self
                .inventory
                .as_ref()
                .is_some_and(|it| !it.period.contains(&now))
        {
            (self.version, self.inventory) =
                (version(state), Inventory::of(state, self.key.as_ref(), now));
        }
        let inventory = self.inventory.as_ref()?;
        let hosts = inventory.hosts.iter().map(|host| Wanted {
            name: host.subject.clone(),
            origin: match host.source {
                Source::Acme => Origin::Acme(host.issuer.clone().unwrap_or_default()),
                Source::Private if host.issuer.is_some() => Origin::Private,
                Source::Private | Source::Secret(_) => Origin::Fallback,
            },
            state: host.state(now),
            served: host.served.as_ref().map(|(_, validity)| *validity),
        });
        let names = inventory
            .settings
            .issuers
            .keys()
            .cloned()
            .chain([String::new()]);
        let issuers = names.filter_map(|name| {
            let issuer = inventory.settings.issuer(&name)?;
            let fingerprint = Inputs::default().value(issuer.encode_to_vec());
            Some((name, (issuer.acme.directory, fingerprint)))
        });
        Some(Demand {
            issuers: issuers.collect(),
            changes_at: Some(inventory.period.end),
            hosts: hosts.collect(),
        })
    }

    fn ensure_ca(&self, records: &Records, writes: &mut Transaction) -> bool {
        let Some(key) = &self.key else { return false };
        let exists = records.get::<PrivateCa>(PrivateCa::NAME).is_some();
        if !exists {
            // The ingress was enabled before the cluster migrated to TLS.
            match PrivateCa::create(key) {
                Ok(ca) => writes.put(PrivateCa::NAME, &ca),
                Err(error) => tracing::error!(error, "cannot create the private CA of the ingress"),
            }
        }
        exists
    }

    fn issue(&self, records: &Records, host: &str, now: i64) -> Result<Issued, String> {
        let both = records
            .get::<PrivateCa>(PrivateCa::NAME)
            .zip(self.key.as_ref());
        let (ca, key) = both.ok_or("the ingress has no private CA")?;
        ca.issue(key, host, now)
    }

    fn attempt(&self, state: &State, due: &[usize]) -> Option<(usize, Attempt)> {
        let inventory = self.inventory.as_ref()?;
        let selects = inventory.settings.filter(state);
        let port = u16::try_from(inventory.settings.setup.http_port).ok()?;
        due.iter().find_map(|&at| {
            let host = &inventory.hosts[at];
            let agents = state.offers.agents().map(|(_, row)| row);
            let agents = agents.filter(|row| {
                row.is_connected() && Audience::of(&row.info).serves(host) && selects(&row.info)
            });
            let agents: Vec<_> = agents
                .take(limits::CHALLENGE_AGENTS)
                .map(|row| HostPort::new(&row.info.http.host, port))
                .collect();
            let attempt = self.attempt_for(at)?;
            let can_answer = attempt.solver.is_some() || !agents.is_empty();
            can_answer.then_some((at, Attempt { agents, ..attempt }))
        })
    }

    fn inquiry(&self, at: usize) -> Option<Attempt> {
        Some(Attempt {
            is_inquiry: true,
            ..self.attempt_for(at)?
        })
    }
}

impl Issuer {
    fn attempt_for(&self, at: usize) -> Option<Attempt> {
        let (inventory, key) = (self.inventory.as_ref()?, self.key.clone()?);
        let host = &inventory.hosts[at];
        let issuer = inventory.settings.issuer(&host.record.issuer)?;
        let issued = host.record.issued.as_ref();
        let issued = issued.filter(|it| it.directory.as_ref() == Some(&issuer.acme.directory));
        Some(Attempt {
            solver: issuer.dns.map(|dns| Solver {
                dns,
                key: key.clone(),
                hook: self.dns_hook.clone(),
            }),
            key,
            acme: issuer.acme,
            host: host.subject.clone(),
            order: host.record.order.clone(),
            agents: Vec::new(),
            current: issued.map(|it| it.chain.clone()),
            is_inquiry: false,
        })
    }
}
