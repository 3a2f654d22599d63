//! Issues, renews and deletes the certificates of the ingress. Calendar times are seconds since 1970.
//!
//! An ACME certificate takes two attempts. The first places the order. The second completes it once the ledger has it,
//! so agents can answer its challenge and the next leader completes the same order.

mod record;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{Instant, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, State, View};

use crate::limits::{ACME_DELETION_DELAY, CERTIFICATE_HOSTS, ISSUED_AT_ONCE, LEADER_TICK};
use crate::{Controller, Inputs, Round};
pub use record::{Challenge, EncryptedKey, HostRecord, Issued, OpenOrder, Validity};

const NANOS: i64 = 1_000_000_000;

/// The settings of the ingress, and everything that needs the cluster key.
pub trait Authority: Debug {
    /// What the shell needs to place or complete one ACME order.
    type Attempt: Debug + Send;

    /// Whether the ingress is enabled.
    fn is_enabled(&self, records: &Records) -> bool;
    /// The certificates that the services of this state need. `None` if the ingress is disabled.
    fn demand(&mut self, state: &State, now: i64) -> Option<Demand>;
    /// Whether the private CA is usable. If it does not exist, this adds its creation to `writes`.
    fn ensure_ca(&self, records: &Records, writes: &mut Transaction) -> bool;
    /// Signs a certificate with the private CA.
    ///
    /// # Errors
    /// The reason, for `shoal status`.
    fn issue(&self, records: &Records, host: &str, now: i64) -> Result<Issued, String>;
    /// An attempt for the first of these positions in the last demand whose challenge a connected agent can answer.
    fn attempt(&self, state: &State, due: &[usize]) -> Option<(usize, Self::Attempt)>;
}

/// The certificates that the cluster needs.
#[derive(Debug)]
pub struct Demand {
    /// The ACME directory, and a fingerprint of the other ACME settings.
    pub acme: Option<(String, Inputs)>,
    /// In the order of priority. A name occurs once for each site that uses it.
    pub hosts: Vec<Wanted>,
}

/// A host name that needs a certificate.
#[derive(Debug)]
pub struct Wanted {
    /// The name of its record.
    pub name: String,
    /// Whether the certificate should come from ACME.
    pub uses_acme: bool,
    /// Its state in the metrics.
    pub state: &'static str,
    /// The validity of the certificate that agents present.
    pub served: Option<Validity>,
}

/// What the shell does.
#[derive(Debug)]
pub enum Effect<T> {
    /// Run an ACME attempt, and report its [`Outcome`].
    Attempt(T),
    /// Abort the attempt.
    Cancel,
    /// Count a result of the private CA: `issued` or `failed`.
    Signed(&'static str),
    /// Export the state of every host.
    States(Vec<&'static str>),
}

/// How an ACME attempt ended.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The server has accepted a new order.
    Placed(OpenOrder),
    /// The stored order is complete.
    Issued(Issued),
    /// The attempt has failed.
    Failed {
        /// The reason.
        error: String,
        /// The server's `Retry-After`.
        retry_after: Option<Duration>,
        /// Whether the order cannot be resumed.
        ends_order: bool,
    },
}

/// An attempt whose outcome is not stored yet, with the state that it started from.
#[derive(Debug)]
struct Started {
    host: String,
    acme: Option<(String, Inputs)>,
    record: HostRecord,
    outcome: Option<Outcome>,
}

/// The controller. It runs at most one ACME attempt.
#[derive(Debug)]
pub struct Certificates<A> {
    authority: A,
    started: Option<Started>,
    /// Whether a due order waits for an agent that can answer its challenge.
    awaits_agent: bool,
    /// Since when each unused ACME certificate has looked expired.
    expired: BTreeMap<String, Instant>,
}

impl<A: Authority> Controller for Certificates<A> {
    const INTERVAL: Duration = LEADER_TICK;
    /// The results of the private CA in the transaction.
    type Purpose = Vec<&'static str>;
    type Effect = Effect<A::Attempt>;
    type Report = Outcome;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let state = &view.state;
        let inputs = Inputs::default()
            .value(state.records.revision())
            .tables(state.services.definitions_hash())
            .value(self.awaits_agent.then(|| state.offers.agents_hash()));
        self.authority.is_enabled(&state.records).then_some(inputs)
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (state, now) = (
            std::sync::Arc::clone(&round.view.state),
            round.calendar.as_nanos() / NANOS,
        );
        let Some(demand) = self.authority.demand(&state, now) else {
            return;
        };
        round.effects.push(Effect::States(
            demand.hosts.iter().map(|it| it.state).collect(),
        ));
        let records = &state.records;
        let (mut writes, mut results) = (Transaction::new(records), Vec::new());
        self.store_outcome(&demand, records, &mut writes, now);
        if writes.is_empty() && self.authority.ensure_ca(records, &mut writes) {
            let mut uses_acme = BTreeMap::<&str, bool>::new();
            for host in demand.hosts.iter().take(CERTIFICATE_HOSTS) {
                *uses_acme.entry(&host.name).or_default() |= host.uses_acme;
            }
            self.delete_unused(round, &uses_acme, &mut writes, now);
            results = self.sign_due(&demand, uses_acme, records, &mut writes, now);
        }
        if !writes.is_empty() {
            return round
                .requests
                .push_back((Request::ChangeRecords(writes), results));
        }
        if self.started.is_none() {
            round
                .effects
                .extend(self.start(&demand, &state, now).map(Effect::Attempt));
        }
        // The fallback also asks for a round when the clock is set back.
        let next = next_change(&demand, records, now).unwrap_or(i64::MAX);
        round
            .wake
            .at_calendar(Timestamp::from_nanos(next.saturating_mul(NANOS)));
    }

    fn answered(&mut self, round: &mut Round<Self>, results: Self::Purpose, answer: Answer) {
        if matches!(answer, Answer::Done) {
            round
                .effects
                .extend(results.into_iter().map(Effect::Signed));
        }
    }

    fn reported(&mut self, outcome: Outcome) {
        if let Some(started) = &mut self.started {
            started.outcome = Some(outcome);
        }
    }

    fn reset(&mut self) -> Vec<Self::Effect> {
        (self.started, self.awaits_agent) = (None, false);
        self.expired.clear();
        vec![Effect::Cancel, Effect::States(Vec::new())]
    }
}

impl<A: Authority> Certificates<A> {
    /// A controller without an attempt.
    pub fn new(authority: A) -> Certificates<A> {
        Certificates {
            authority,
            started: None,
            awaits_agent: false,
            expired: BTreeMap::new(),
        }
    }

    /// Writes the outcome of the attempt, until the ledger has it or other settings have superseded it.
    fn store_outcome(
        &mut self,
        demand: &Demand,
        records: &Records,
        writes: &mut Transaction,
        now: i64,
    ) {
        let Some(
            started @ Started {
                outcome: Some(outcome),
                ..
            },
        ) = &self.started
        else {
            return;
        };
        let is_current = |it: &HostRecord| {
            it.order == started.record.order
                && it.failures == started.record.failures
                && demand.acme == started.acme
        };
        let Some(mut record) = records.get(&started.host).filter(is_current) else {
            self.started = None;
            return;
        };
        match outcome.clone() {
            Outcome::Placed(order) => record.order = Some(order),
            Outcome::Issued(issued) => record.succeed(issued, now),
            Outcome::Failed {
                error,
                retry_after,
                ends_order,
            } => {
                record.order.take_if(|_| ends_order);
                record.fail(&error, retry_after, now);
            }
        }
        writes.put(&started.host, &record);
    }

    /// A service that is stopped and applied again must not use up the ACME server's rate limit, so its certificate
    /// and its backoff stay.
    fn delete_unused(
        &mut self,
        round: &mut Round<Self>,
        used: &BTreeMap<&str, bool>,
        writes: &mut Transaction,
        now: i64,
    ) {
        let expired = std::mem::take(&mut self.expired);
        let all = round.view.state.records.list::<HostRecord>();
        for (position, (name, record)) in
            all.filter(|(name, _)| !used.contains_key(name)).enumerate()
        {
            let is_kept = match record.issued.as_ref().filter(|it| it.directory.is_some()) {
                _ if record.paused_until(now).is_some() => true,
                Some(issued) if now < issued.validity.end => true,
                Some(_) => {
                    let since = expired.get(name).copied().unwrap_or(round.now);
                    self.expired.insert(name.to_owned(), since);
                    round.wake.at(since + ACME_DELETION_DELAY);
                    round.now < since + ACME_DELETION_DELAY
                }
                None => false,
            };
            if !is_kept || position >= CERTIFICATE_HOSTS {
                writes.delete::<HostRecord>(name);
            }
        }
    }

    /// Writes the due certificates of the private CA. Returns the result of each.
    fn sign_due(
        &self,
        demand: &Demand,
        uses_acme: BTreeMap<&str, bool>,
        records: &Records,
        writes: &mut Transaction,
        now: i64,
    ) -> Vec<&'static str> {
        let due = uses_acme.into_iter().filter_map(|(name, uses_acme)| {
            let record: HostRecord = records.get(name).unwrap_or_default();
            let is_due = match &record.issued {
                None => record.paused_until(now).is_none(),
                // A start in the future comes from a clock that has been corrected since.
                Some(it) if it.directory.is_none() => {
                    !(it.validity.start..it.renew_at).contains(&now)
                }
                Some(it) => demand.acme.is_none() || (!uses_acme && now >= it.renew_at),
            };
            is_due.then_some((name, record))
        });
        let results = due.take(ISSUED_AT_ONCE).map(|(name, mut record)| {
            let issued = self.authority.issue(records, name, now);
            match &issued {
                Ok(issued) => {
                    if record.issued.replace(issued.clone()).is_none() {
                        record.forget_attempts();
                    }
                }
                Err(_) if record.paused_until(now).is_some() => return "failed",
                Err(error) => record.fail(error, None, now),
            }
            writes.put(name, &record);
            issued.map_or("failed", |_| "issued")
        });
        results.collect()
    }

    /// Starts an attempt for the due host with the fewest failures.
    fn start(&mut self, demand: &Demand, state: &State, now: i64) -> Option<A::Attempt> {
        self.awaits_agent = false;
        let (directory, _) = demand.acme.as_ref()?;
        let record = |at: usize| -> HostRecord {
            state
                .records
                .get(&demand.hosts[at].name)
                .unwrap_or_default()
        };
        let mut due = Vec::from_iter(0..demand.hosts.len().min(CERTIFICATE_HOSTS));
        due.retain(|at| demand.hosts[*at].uses_acme && record(*at).needs_order(directory, now));
        due.sort_by_cached_key(|at| record(*at).failures);
        due.first()?;
        let found = self.authority.attempt(state, &due);
        self.awaits_agent = found.is_none();
        let (at, attempt) = found?;
        self.started = Some(Started {
            host: demand.hosts[at].name.clone(),
            acme: demand.acme.clone(),
            record: record(at),
            outcome: None,
        });
        Some(attempt)
    }
}

/// When a certificate is next due, expiring or expired, or a backoff ends.
fn next_change(demand: &Demand, records: &Records, now: i64) -> Option<i64> {
    let stored = records.list::<HostRecord>().flat_map(|(_, record)| {
        let issued = record.issued.as_ref();
        [
            record.paused_until(now),
            issued.map(|it| it.renew_at),
            issued.map(|it| it.validity.end),
        ]
    });
    let served = demand
        .hosts
        .iter()
        .map(|it| it.served.map(Validity::expiring_at));
    stored.chain(served).flatten().filter(|at| now < *at).min()
}
