//! Issues, renews and deletes the certificates of the ingress. Calendar times are seconds since 1970.
//!
//! An ACME certificate takes two attempts. The first places the order. The second completes it once the ledger has it,
//! so agents can answer its challenge and the next leader completes the same order.

mod record;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use shoal_api::{Feature, Instant, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, State, View};

use crate::limits::{ACME_DELETION_DELAY, CERTIFICATE_HOSTS, ISSUED_AT_ONCE, LEADER_TICK};
use crate::{Controller, Inputs, Round};
pub use record::{Advice, Challenge, EncryptedKey, HostRecord, Issued, OpenOrder, Validity};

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
    /// An attempt that only asks for the renewal information of the host at this position in the last demand.
    fn inquiry(&self, at: usize) -> Option<Self::Attempt>;
}

/// The certificates that the cluster needs.
#[derive(Debug)]
pub struct Demand {
    /// The directory of each ACME issuer, and a fingerprint of its other settings. The default has the empty name.
    pub issuers: BTreeMap<String, (String, Inputs)>,
    /// In the order of priority. A name occurs once for each site and host name that uses it.
    pub hosts: Vec<Wanted>,
    /// When the demand changes without a change of the ledger.
    pub changes_at: Option<i64>,
}

/// A host name that needs a certificate.
#[derive(Debug)]
pub struct Wanted {
    /// The name of its record.
    pub name: String,
    /// Where the certificate should come from.
    pub origin: Origin,
    /// Its state in the metrics.
    pub state: &'static str,
    /// The validity of the certificate that agents present.
    pub served: Option<Validity>,
}

/// What issues a certificate. If the users of a name differ, the least value wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// The ACME issuer with this name.
    Acme(String),
    /// The private CA.
    Private,
    /// The private CA, once a certificate from ACME is due or the default ACME server is switched off.
    Fallback,
}

/// The end of the rate limit of each account that has one, by directory. Issuers with one directory share an account.
pub fn account_limits(
    records: &Records,
    directory_of: impl Fn(&str) -> Option<String>,
    now: i64,
) -> BTreeMap<String, i64> {
    let mut limits = BTreeMap::new();
    for (_, record) in records.list::<HostRecord>() {
        if let Some(until) = record.account_limited_until(now)
            && let Some(directory) = directory_of(&record.issuer)
        {
            let latest = limits.entry(directory).or_insert(until);
            *latest = until.max(*latest);
        }
    }
    limits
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
    /// The server was asked for renewal information.
    Advised(Advice),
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
            let mut origins = BTreeMap::<&str, &Origin>::new();
            for host in demand.hosts.iter().take(CERTIFICATE_HOSTS) {
                let origin = origins.entry(&host.name).or_insert(&host.origin);
                *origin = std::cmp::min(*origin, &host.origin);
            }
            switch_issuers(&origins, records, &mut writes);
            if writes.is_empty() {
                self.delete_unused(round, &origins, &mut writes, now);
                results = self.sign_due(&demand, origins, records, &mut writes, now);
            }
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
        // Set a deadline even if nothing is due: it triggers a round when the clock is set back.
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
                && it.issuer == started.record.issuer
                && demand.issuers.get(&it.issuer) == started.acme.as_ref()
        };
        let Some(mut record) = records.get(&started.host).filter(is_current) else {
            self.started = None;
            return;
        };
        match outcome.clone() {
            Outcome::Placed(order) => record.order = Some(order),
            Outcome::Issued(issued) => record.succeed(issued, now),
            Outcome::Advised(advice) if record.issued == started.record.issued => {
                record.follow(advice, now)
            }
            Outcome::Advised(_) => return self.started = None,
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
        used: &BTreeMap<&str, &Origin>,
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
        origins: BTreeMap<&str, &Origin>,
        records: &Records,
        writes: &mut Transaction,
        now: i64,
    ) -> Vec<&'static str> {
        let due = origins.into_iter().filter_map(|(name, origin)| {
            let record: HostRecord = records.get(name).unwrap_or_default();
            let is_due = match &record.issued {
                None => record.paused_until(now).is_none(),
                // A start in the future comes from a clock that has been corrected since.
                Some(it) if it.directory.is_none() => {
                    !(it.validity.start..it.renew_at).contains(&now)
                }
                Some(it) => match origin {
                    Origin::Acme(_) => false,
                    Origin::Private => true,
                    Origin::Fallback => {
                        now >= it.renew_at
                            || (it.issuer.is_empty() && !demand.issuers.contains_key(""))
                    }
                },
            };
            is_due.then_some((name, record))
        });
        let results = due.take(ISSUED_AT_ONCE).map(|(name, mut record)| {
            let issued = self.authority.issue(records, name, now);
            match &issued {
                Ok(issued) => {
                    if record
                        .issued
                        .replace(issued.clone())
                        .is_none_or(|old| old.directory.is_some())
                    {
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

    /// Starts an attempt for the due host with the fewest failures, or else a request for renewal information.
    fn start(&mut self, demand: &Demand, state: &State, now: i64) -> Option<A::Attempt> {
        self.awaits_agent = false;
        let directory_of = |issuer: &str| demand.issuers.get(issuer).map(|it| it.0.clone());
        let limited = account_limits(&state.records, directory_of, now);
        let record = |at: usize| -> HostRecord {
            state
                .records
                .get(&demand.hosts[at].name)
                .unwrap_or_default()
        };
        let that = |needs: fn(&HostRecord, &str, i64) -> bool| {
            let (limited, all) = (&limited, 0..demand.hosts.len().min(CERTIFICATE_HOSTS));
            all.filter(move |at| {
                let record = record(*at);
                matches!(&demand.hosts[*at].origin, Origin::Acme(issuer) if *issuer == record.issuer)
                    && directory_of(&record.issuer)
                        .is_some_and(|it| !limited.contains_key(&it) && needs(&record, &it, now))
            })
        };
        let mut due = Vec::from_iter(that(HostRecord::needs_order));
        due.sort_by_cached_key(|at| record(*at).failures);
        let found = due
            .first()
            .and_then(|_| self.authority.attempt(state, &due));
        self.awaits_agent = found.is_none() && !due.is_empty();
        let (at, attempt) = found.or_else(|| {
            state
                .level()
                .supports(Feature::AcmeExtensions)
                .then_some(())?;
            let at = that(HostRecord::needs_advice).next()?;
            Some((at, self.authority.inquiry(at)?))
        })?;
        self.started = Some(Started {
            host: demand.hosts[at].name.clone(),
            acme: demand.issuers.get(&record(at).issuer).cloned(),
            record: record(at),
            outcome: None,
        });
        Some(attempt)
    }
}

/// Discards the order and the backoff of each name that has selected another issuer.
fn switch_issuers(origins: &BTreeMap<&str, &Origin>, records: &Records, writes: &mut Transaction) {
    let switched =
        records
            .list::<HostRecord>()
            .filter_map(|(name, record)| match origins.get(name)? {
                Origin::Acme(issuer) if *issuer != record.issuer => Some((name, record, issuer)),
                Origin::Acme(_) | Origin::Private | Origin::Fallback => None,
            });
    for (name, mut record, issuer) in switched.take(ISSUED_AT_ONCE) {
        record.forget_attempts();
        record.issuer.clone_from(issuer);
        writes.put(name, &record);
    }
}

/// When a certificate is next due, expiring or expired, or a backoff ends.
fn next_change(demand: &Demand, records: &Records, now: i64) -> Option<i64> {
    let stored = records.list::<HostRecord>().flat_map(|(_, record)| {
        let issued = record.issued.as_ref();
        [
            record.paused_until(now),
            record.account_limited_until(now),
            issued.map(|it| it.renew_at),
            issued.map(|it| it.inquire_at),
            issued.map(|it| it.validity.end),
        ]
    });
    let served = demand
        .hosts
        .iter()
        .map(|it| it.served.map(Validity::expiring_at));
    stored
        .chain(served)
        .flatten()
        .chain(demand.changes_at)
        .filter(|at| now < *at)
        .min()
}
