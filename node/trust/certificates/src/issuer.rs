//! The leader's loop that issues, renews and deletes certificates. All its progress is in the ledger.

use std::collections::BTreeMap;
use std::convert::Infallible;

use shoal_api::HostPort;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Request, State};
use shoal_master_shell::records::update;
use shoal_pki::ClusterKey;
use shoal_proxy::setup::Settings;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::acme::Attempt;
use crate::delivery::Audience;
use crate::inventory::{Cache, Host, Inventory, Source};
use crate::limits;
use crate::master::Master;
use crate::private_ca::PrivateCa;
use crate::records::{HostRecord, Issued, now};

/// Runs on every master until the node stops, and acts while that master leads.
pub async fn run(mut master: Master) {
    for labels in [
        ["acme", "issued"],
        ["acme", "failed"],
        ["private", "issued"],
        ["private", "failed"],
    ] {
        counter(&catalogue::INGRESS_ISSUANCES, &labels).increment(0);
    }
    let (mut records, mut definitions) = (
        master.board.watch_records(),
        master.board.watch_definitions(),
    );
    let mut issuer = Issuer::default();
    loop {
        let is_enabled = Settings::of(&records.borrow_and_update().records).is_some();
        if is_enabled && master.board.leadership().is_some_and(|it| it.leading) {
            issuer.round(&master).await;
        } else {
            issuer = Issuer::default();
            count(&[]);
        }
        sleep(limits::PAUSE).await;
        tokio::select! {
            _ = records.changed() => {}
            _ = definitions.changed(), if is_enabled => {}
            () = sleep(limits::TICK), if is_enabled => {}
            Some(ended) = issuer.attempt.join_next() => if ended.is_err() {
                // An attempt that panicked has stored no backoff.
                issuer.attempt.spawn(sleep(limits::ACME_RATE_LIMITED));
            },
            () = master.stop.wanted() => return,
        }
    }
}

#[derive(Default)]
struct Issuer {
    cache: Cache,
    /// At most one ACME attempt. Dropping the set cancels it.
    attempt: JoinSet<()>,
}

impl Issuer {
    async fn round(&mut self, master: &Master) -> Option<()> {
        // A new leader must see the last order of its predecessor.
        let state = master.read(Request::Read).await?;
        let inventory = self.cache.get(&state, master.key.as_ref()).await?;
        count(&inventory.hosts);
        let key = master.key.as_ref()?;
        let maintained = update(&master.mailbox, |records, writes| {
            Ok::<_, Infallible>(maintain(&inventory, records, writes, key, now()))
        });
        let Ok(results) = maintained.await.ok()?;
        for result in results {
            counter(&catalogue::INGRESS_ISSUANCES, &["private", result]).increment(1);
        }
        if self.attempt.is_empty() {
            self.attempt
                .spawn(next_attempt(master, &state, &inventory)?.run());
        }
        Some(())
    }
}

fn count(hosts: &[Host]) {
    let now = now();
    for state in Host::STATES {
        let count = hosts.iter().filter(|host| host.state(now) == state).count();
        gauge(&catalogue::INGRESS_CERTIFICATES, &[state]).set(count as f64);
    }
}

/// Writes the due certificates of the private CA, and deletes obsolete records. Returns the result of each issuance.
pub(crate) fn maintain(
    inventory: &Inventory,
    records: &Records,
    writes: &mut Transaction,
    key: &ClusterKey,
    now: i64,
) -> Vec<&'static str> {
    let Some(ca) = records.get::<PrivateCa>(PrivateCa::NAME) else {
        // The ingress was enabled before the cluster migrated to TLS.
        match PrivateCa::create(key) {
            Ok(ca) => writes.put(PrivateCa::NAME, &ca),
            Err(error) => tracing::error!(error, "cannot create the private CA of the ingress"),
        }
        return Vec::new();
    };
    let mut uses_acme = BTreeMap::<&str, bool>::new();
    for host in inventory.hosts.iter().take(limits::HOSTS) {
        *uses_acme.entry(&host.name).or_default() |= host.source == Source::Acme;
    }
    let unused = records
        .list::<HostRecord>()
        .filter(|(name, _)| !uses_acme.contains_key(name));
    for (position, (name, record)) in unused.enumerate() {
        // A service that is stopped and applied again must not use up the ACME server's rate limit.
        let is_reusable = |it: &Issued| it.directory.is_some() && now < it.validity.end;
        let is_kept =
            record.issued.as_ref().is_some_and(is_reusable) || record.paused_until(now).is_some();
        if !is_kept || position >= limits::HOSTS {
            writes.delete::<HostRecord>(name);
        }
    }
    let due = uses_acme.into_iter().filter_map(|(name, uses_acme)| {
        let record: HostRecord = records.get(name).unwrap_or_default();
        let is_due = match &record.issued {
            None => record.paused_until(now).is_none(),
            // A start in the future comes from a clock that has been corrected since.
            Some(it) if it.directory.is_none() => !(it.validity.start..it.renew_at).contains(&now),
            Some(it) => inventory.settings.acme.is_none() || (!uses_acme && now >= it.renew_at),
        };
        is_due.then_some((name, record))
    });
    let results = due.take(limits::ISSUED_AT_ONCE).map(|(name, mut record)| {
        let issued = ca.issue(key, name, now);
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

/// The due host with the fewest failures, among those whose challenge an agent can answer.
fn next_attempt(master: &Master, state: &State, inventory: &Inventory) -> Option<Attempt> {
    let (acme, now) = (inventory.settings.acme.as_ref()?, now());
    let hosts = inventory.hosts.iter().take(limits::HOSTS);
    let mut due: Vec<_> = hosts
        .filter(|it| it.source == Source::Acme && it.record.needs_order(&acme.directory, now))
        .collect();
    due.sort_by_key(|host| host.record.failures);
    let selects = inventory.settings.filter(state);
    let port = u16::try_from(inventory.settings.setup.http_port).ok()?;
    due.into_iter().find_map(|host| {
        let agents = state.offers.agents().map(|(_, row)| row);
        let agents = agents.filter(|row| {
            row.is_connected() && Audience::of(&row.info).serves(host) && selects(&row.info)
        });
        let agents: Vec<_> = agents
            .take(limits::CHALLENGE_AGENTS)
            .map(|row| HostPort::new(&row.info.http.host, port))
            .collect();
        agents.first()?;
        Some(Attempt {
            mailbox: master.mailbox.clone(),
            key: master.key.clone()?,
            acme: acme.clone(),
            host: host.name.clone(),
            order: host.record.order.clone(),
            agents,
        })
    })
}
