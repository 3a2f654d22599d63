//! An ingress on which every service has a host name, with stand-ins for the private CA and an ACME server.

use std::time::Duration;

use shoal_controllers::Inputs;
use shoal_controllers::certificates::{
    Advice, Authority, Certificates, Demand, Effect, EncryptedKey, HostRecord, Issued, OpenOrder,
    Origin, Outcome, Validity, Wanted, account_limits,
};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::{Request, State};

use super::{Feature, Phase};
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::operator::DESK;

const DIRECTORY: &str = "acme";
/// The lifetime of a certificate in seconds. It exceeds a run, but a clock that has jumped sees the
/// certificate as expired.
const LIFETIME: i64 = 6_000;

/// A stand-in for the settings of the ingress and its CA.
#[derive(Clone, prost::Message)]
struct Enabled {}

impl Record for Enabled {
    const KIND: u32 = 1_063;
}

#[derive(Debug)]
pub(in crate::cluster) struct Ingress {
    bug: Option<Bug>,
    /// The names in the last demand.
    names: Vec<String>,
}

pub(in crate::cluster) fn controller(world: &Cluster) -> Certificates<Ingress> {
    Certificates::new(Ingress {
        bug: world.bug,
        names: Vec::new(),
    })
}

fn uses_acme(name: &str) -> bool {
    name.len().is_multiple_of(2)
}

fn certificate(directory: Option<String>, now: i64) -> Issued {
    let validity = Validity {
        start: now - 600,
        end: now + LIFETIME,
    };
    Issued::new(String::new(), EncryptedKey::default(), validity, directory)
}

#[derive(Debug)]
pub(in crate::cluster) enum Attempt {
    Order(Option<OpenOrder>),
    Inquiry,
}

impl Authority for Ingress {
    type Attempt = Attempt;

    fn is_enabled(&self, records: &Records) -> bool {
        records.get::<Enabled>("").is_some()
    }

    fn demand(&mut self, state: &State, _: i64) -> Option<Demand> {
        state.records.get::<Enabled>("")?;
        let services = state.services.services().filter(|(_, row)| {
            let mut instances = state.services.instances_of(row.number);
            self.bug != Some(Bug::PendingServiceNeedsNoCertificate)
                || instances.all(|(_, it)| it.placed().is_some())
        });
        self.names = services.map(|(id, _)| id.to_string()).collect();
        let issuers: &[&str] = match state.level().supports(shoal_api::Feature::Issuers) {
            true => &["", "named"],
            false => &[""],
        };
        let hosts = self.names.iter().map(|name| Wanted {
            name: name.clone(),
            origin: match uses_acme(name) {
                // Host names move to the other issuer whenever a service is added or removed.
                true => Origin::Acme(issuers[self.names.len() % issuers.len()].to_owned()),
                false => Origin::Fallback,
            },
            state: "valid",
            served: None,
        });
        Some(Demand {
            issuers: issuers
                .iter()
                .map(|it| ((*it).to_owned(), (DIRECTORY.to_owned(), Inputs::default())))
                .collect(),
            changes_at: None,
            hosts: hosts.collect(),
        })
    }

    fn ensure_ca(&self, _: &Records, _: &mut Transaction) -> bool {
        true
    }

    fn issue(&self, _: &Records, _: &str, now: i64) -> Result<Issued, String> {
        Ok(certificate(None, now))
    }

    fn attempt(&self, state: &State, due: &[usize]) -> Option<(usize, Self::Attempt)> {
        state.offers.agents().find(|(_, it)| it.is_connected())?;
        Some((
            due[0],
            Attempt::Order(state.records.get::<HostRecord>(&self.names[due[0]])?.order),
        ))
    }

    fn inquiry(&self, _: usize) -> Option<Attempt> {
        Some(Attempt::Inquiry)
    }
}

impl Simulated for Certificates<Ingress> {
    fn perform(world: &mut Cluster, effect: Self::Effect, tasks: &mut Tasks<Outcome>) {
        let Effect::Attempt(order) = effect else {
            return;
        };
        world.count_effect("ACME attempts");
        tasks.spawn(world, Duration::from_secs(1), move |world| match order {
            Attempt::Inquiry => {
                // Some certificates are revoked, so their window has passed.
                let start = world.true_seconds() + if world.injects(200) { -60 } else { LIFETIME };
                let window = Some(Validity {
                    start,
                    end: start + 30,
                });
                Outcome::Advised(Advice {
                    window,
                    pause: Duration::ZERO,
                })
            }
            _ if world.injects(100) => Outcome::Failed {
                error: "the server is down".to_owned(),
                retry_after: world.injects(300).then_some(Duration::from_secs(2)),
                ends_order: world.injects(500),
            },
            Attempt::Order(None) => Outcome::Placed(OpenOrder {
                url: world.queue.now().to_string(),
                ..OpenOrder::default()
            }),
            Attempt::Order(Some(_)) => Outcome::Issued(certificate(
                Some(DIRECTORY.to_owned()),
                world.true_seconds(),
            )),
        });
    }
}

impl Cluster {
    fn true_seconds(&self) -> i64 {
        self.hosts.calendar(DESK, self.queue.now()).as_seconds() as i64
    }

    /// Enables the ingress.
    pub(super) fn operate_certificates(&self) -> Option<Request> {
        let (whole, state) = (self.whole.as_ref()?, &self.newest.1);
        let is_due = whole.phase == Phase::Operating
            && whole.features.has(Feature::Secrets)
            && state.level().supports(shoal_api::Feature::Ingress)
            && state.records.get::<Enabled>("").is_none();
        let mut writes = Transaction::new(&state.records);
        writes.put("", &Enabled {});
        is_due.then_some(Request::ChangeRecords(writes))
    }

    /// A host whose certificate is not valid, or whose ACME order is due.
    pub(super) fn missing_certificate(&self) -> Option<String> {
        let (state, now) = (&self.newest.1, self.true_seconds());
        state.records.get::<Enabled>("")?;
        let limits = account_limits(&state.records, |_| Some(DIRECTORY.to_owned()), now);
        state.services.services().find_map(|(id, _)| {
            let record: HostRecord = state.records.get(id.as_str()).unwrap_or_default();
            let is_valid = record
                .issued
                .as_ref()
                .is_some_and(|it| (it.validity.start..it.validity.end).contains(&now));
            let is_due =
                uses_acme(id.as_str()) && limits.is_empty() && record.needs_order(DIRECTORY, now);
            (!is_valid || is_due)
                .then(|| format!("at {now}, the certificate of {id} is {record:?}"))
        })
    }
}
