//! The standbys of sites as the ledger knows them, and the masters' metrics of sites.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use prometheus::{GaugeVec, Opts};
use shoal_api::{ServiceId, TaskState};
use shoal_builtin::services::ServiceRow;
use shoal_host::telemetry::metrics::catalogue::{self, Metric};
use shoal_host::telemetry::metrics::registry;
use shoal_master::{Site, State};

/// The standbys of one service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standbys {
    /// How many it declares. A suspended service wants none.
    pub wanted: u32,
    /// How many are ready for a takeover.
    pub idle: u32,
    /// How many have taken over.
    pub serving: u32,
}

impl Standbys {
    /// Counts those on connected agents. Of a dark site it counts all, by their last reports.
    pub fn of(state: &State, site: &Site<'_>, id: &ServiceId, row: &ServiceRow) -> Standbys {
        let count = |wanted: TaskState| {
            let standbys = site.standbys_of(id).filter(|task| {
                let agent = state.offers.agent(task.row.assignment.agent);
                task.row.reported == wanted
                    && (site.is_dark() || agent.is_some_and(|agent| agent.is_connected()))
            });
            standbys.count() as u32
        };
        let policy = row.goal.spec.site().filter(|_| row.goal.instances > 0);
        Standbys {
            wanted: policy.map_or(0, |policy| policy.standby),
            idle: count(TaskState::Starting),
            serving: count(TaskState::Running),
        }
    }

    /// How many of the wanted ones are not ready for a takeover.
    pub fn missing(self) -> u32 {
        self.wanted.saturating_sub(self.idle)
    }
}

struct Metrics {
    dark: GaugeVec,
    missing: GaugeVec,
    overrides: GaugeVec,
    /// The sites that have series.
    shown: Mutex<BTreeSet<Arc<str>>>,
}

static METRICS: LazyLock<Metrics> = LazyLock::new(|| {
    let register = |metric: &Metric| {
        let gauges = GaugeVec::new(Opts::new(metric.name, metric.help), metric.labels);
        let gauges = gauges.expect("the catalogue is valid");
        let registered = registry().register(Box::new(gauges.clone()));
        registered.expect("it has a name of its own");
        gauges
    };
    Metrics {
        dark: register(&catalogue::SITE_DARK),
        missing: register(&catalogue::SITE_STANDBYS_MISSING),
        overrides: register(&catalogue::SITE_OVERRIDES),
        shown: Mutex::default(),
    }
});

/// Sets the series of each site that has services or jobs, and removes those of other sites.
pub fn export(state: &State) {
    let mut sites = state.sites();
    sites.retain(|_, site| !site.services.is_empty() || !site.jobs.is_empty());
    let mut shown = METRICS.shown.lock().unwrap_or_else(PoisonError::into_inner);
    for name in shown.iter().filter(|name| !sites.contains_key(*name)) {
        for gauges in [&METRICS.dark, &METRICS.overrides, &METRICS.missing] {
            let _absent = gauges.remove_label_values(&[&**name]);
        }
    }
    for (name, site) in &sites {
        let services = site.services.iter();
        let missing = services.map(|(id, row)| Standbys::of(state, site, id, row).missing());
        let labels = [&**name];
        let overrides = site
            .services
            .iter()
            .filter_map(|(id, _)| state.services.override_of(id));
        (METRICS.overrides.with_label_values(&labels)).set(overrides.count() as f64);
        (METRICS.dark.with_label_values(&labels)).set(u8::from(site.is_dark()).into());
        (METRICS.missing.with_label_values(&labels)).set(missing.sum::<u32>().into());
    }
    *shown = sites.into_keys().collect();
}
