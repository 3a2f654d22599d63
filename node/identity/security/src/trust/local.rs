//! The only writer of a running node's trust store.

use std::sync::Arc;
use std::time::Duration;

use metrics::{Counter, Gauge};
use shoal_api::Instant;
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_pki::certificate::from_seconds;
use shoal_pki::limits::CA_LIFETIME;
use shoal_pki::{Bundle, CertificateInfo, TrustStore};
use tokio::sync::{Mutex, watch};

use super::renewal;
use super::wire::{Update, Verdict};

/// Whether the cluster still trusts this node. The value never returns to an earlier variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// No master has reported an eviction.
    Trusted,
    /// The node is a master that is being removed from the quorum.
    Evicting,
    /// The node is revoked.
    Evicted,
}

/// This node's trust store, and what it has learned from the masters. A clone shares the state.
#[derive(Clone, Debug)]
pub struct Local(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    trust: TrustStore,
    hosts: Vec<String>,
    standing: watch::Sender<Standing>,
    progress: Mutex<Progress>,
    age: Gauge,
    renewals: Counter,
}

#[derive(Debug)]
struct Progress {
    /// The newest version for which the stored bundle is known to be right. It can exceed the bundle's own.
    version: (u64, u64),
    /// When a master with a quorum last confirmed the bundle, or when the node started.
    confirmed: Instant,
}

impl Local {
    /// For a node that wants these DNS names and IP addresses in its certificate.
    pub fn new(trust: TrustStore, hosts: Vec<String>) -> Local {
        show_expiry(&trust);
        let progress = Progress {
            version: trust.current().bundle.version(),
            confirmed: clock::now(),
        };
        Local(Arc::new(Shared {
            trust,
            hosts,
            standing: watch::Sender::new(Standing::Trusted),
            progress: Mutex::new(progress),
            age: gauge(&catalogue::TRUST_BUNDLE_AGE, &[]),
            renewals: counter(&catalogue::CERTIFICATE_RENEWALS, &[]),
        }))
    }

    /// The trust store.
    pub fn trust(&self) -> &TrustStore {
        &self.0.trust
    }

    /// Whether the node was evicted.
    pub fn standing(&self) -> Standing {
        *self.0.standing.borrow()
    }

    /// Returns once the node is revoked.
    pub async fn evicted(&self) {
        let mut standing = self.0.standing.subscribe();
        drop(standing.wait_for(|it| *it == Standing::Evicted).await);
    }

    pub(super) fn hosts(&self) -> &[String] {
        &self.0.hosts
    }

    /// Updates the metric of the bundle's age, and returns that age.
    pub(super) async fn age(&self) -> Duration {
        let age = clock::now().since(self.0.progress.lock().await.confirmed);
        self.0.age.set(age.as_secs() as f64);
        age
    }

    /// Installs what is newer than the node's state. Returns the update's verdict, or [`Verdict::Stale`] if it
    /// comes from a ledger that a restore has replaced.
    pub(super) async fn install(&self, update: Update) -> Verdict {
        let mut progress = self.0.progress.lock().await;
        let (verdict, version) = (update.verdict(), (update.incarnation, update.revision));
        if update.incarnation < progress.version.0 {
            return Verdict::Stale;
        }
        match verdict {
            Verdict::Unknown => return verdict,
            Verdict::Evicted => {
                self.raise(Standing::Evicted);
                return verdict;
            }
            Verdict::Current => progress.confirmed = clock::now(),
            Verdict::Stale => {}
        }
        if update.evicting {
            self.raise(Standing::Evicting);
        }
        // The list of masters changes without a new revision, so only a current master may replace it.
        let is_newer = version > progress.version
            || (version == progress.version && verdict == Verdict::Current);
        progress.version = progress.version.max(version);
        let bundle = update.bundle.filter(|_| is_newer);
        self.store(bundle, update.certificate).await;
        verdict
    }

    fn raise(&self, standing: Standing) {
        let raise = |known: &mut Standing| {
            let is_higher = standing > *known;
            *known = standing.max(*known);
            is_higher
        };
        if self.0.standing.send_if_modified(raise) && standing == Standing::Evicting {
            tracing::warn!("this master is being evicted: it leaves the quorum, then stops");
        }
    }

    async fn store(&self, mut bundle: Option<Bundle>, certificate: Option<Vec<u8>>) {
        let trust = self.trust().clone();
        let old = trust.current();
        if let Some(new) = bundle.as_mut().filter(|new| new.masters.is_empty()) {
            // A replica that is still replaying its log may not know the masters.
            new.masters.clone_from(&old.bundle.masters);
        }
        let bundle = bundle.filter(|new| {
            new.authority.domain == old.bundle.authority.domain && !is_same(new, &old.bundle)
        });
        let authority = &bundle.as_ref().unwrap_or(&old.bundle).authority;
        let certificate = certificate.filter(|der| {
            CertificateInfo::parse(der).is_ok_and(|new| {
                new.public_key == old.info.public_key
                    && renewal::is_better(authority, &old.info, &new)
            })
        });
        if bundle.is_none() && certificate.is_none() {
            return;
        }
        let is_renewal = certificate.is_some();
        let stored = tokio::task::spawn_blocking(move || trust.update(certificate, bundle));
        if let Ok(Err(error)) = stored.await {
            tracing::error!(%error, "cannot save the trust store; the update is lost at the next restart");
        }
        if is_renewal {
            self.0.renewals.increment(1);
            let info = &self.trust().current().info;
            tracing::info!(issuer = info.issuer, expires = %info.expires, "certificate renewed");
        }
        show_expiry(self.trust());
    }
}

/// Whether two bundles differ at most in their revision.
pub(super) fn is_same(a: &Bundle, b: &Bundle) -> bool {
    let revision = b.revision;
    let a = Bundle {
        revision,
        ..a.clone()
    };
    a == *b
}

fn show_expiry(trust: &TrustStore) {
    let state = trust.current();
    gauge(&catalogue::CERTIFICATE_EXPIRY, &[]).set(state.info.expires.as_seconds());
    if let Ok(ca) = state.bundle.authority.current() {
        let expires = from_seconds(ca.created).as_seconds() + CA_LIFETIME.as_secs_f64();
        gauge(&catalogue::CA_EXPIRY, &[]).set(expires);
    }
}
