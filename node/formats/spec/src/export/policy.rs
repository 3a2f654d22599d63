//! How a service is updated, scaled and restarted.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::de::DeserializeOwned;
use shoal_api::ServiceSpec;
use shoal_api::service::{self as parsed, Field, Rule, Victim};
use shoal_builtin::limits::{SITE_GIVE_UP_AFTER, SITE_REPLACE_AFTER};

use super::source::{duration, unless};
use crate::model::{
    Autoscale, Backoff, Constraint, Duration, Instances, KillFirst, Offline, OnFailure, Percent,
    Priority, Restart, Service, Update,
};

/// The labels of a service, from which the `SHOAL_` ones are taken.
struct Labels<'a>(&'a mut BTreeMap<String, String>);

impl Labels<'_> {
    fn text(&mut self, name: &str) -> Option<String> {
        let text = self.0.remove(&format!("SHOAL_{name}"))?;
        Some(text.trim().to_owned())
    }

    fn number<T: FromStr>(&mut self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }

    fn seconds(&mut self, name: &str) -> Option<Duration> {
        self.number(name).map(Duration::from_seconds)
    }

    fn percent(&mut self, name: &str) -> Option<Percent> {
        self.number(name).map(Percent)
    }

    /// A value that a label spells as the native format does.
    fn native<T: DeserializeOwned>(&mut self, name: &str) -> Option<T> {
        native(&self.text(name)?)
    }
}

fn native<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_value(text.trim().into()).ok()
}

/// Sets the policies of `service`, and takes their labels out of its `labels`.
pub(super) fn export(spec: &ServiceSpec, service: &mut Service) {
    let (is_persistent, (min_healthy, surge)) =
        (service.is_persistent(), service.default_capacities());
    let mut labels = Labels(&mut service.labels);
    let percent = |thousandths: u16| Percent(f64::from(thousandths) / 10.0);
    service.update = Update {
        min_healthy: unless(percent(spec.upgrade.minimum), min_healthy),
        surge: unless(percent(spec.upgrade.surplus), surge),
        ..update(&mut labels)
    };
    service.autoscale = autoscale(&mut labels);
    let events = labels.text("NOTIFY").unwrap_or_default();
    service.notify = events.split(',').filter_map(native).collect();
    service.owner = labels.text("NOTIFY_OWNER");
    // The autoscaler owns the count, unless the service is suspended.
    service.instances = match labels.text("KIND").as_deref() {
        Some("everywhere") => Some(Instances::All),
        _ if service.autoscale.is_some() && spec.instances > 0 => None,
        _ => unless(spec.instances, 1).map(Instances::Count),
    };
    service.priority = labels.number("PRIORITY").map(|level| Priority {
        level: Some(level),
        keep: labels.native("PRIORITY_KEEP"),
    });
    let is_done = labels
        .text("RESTART_FINISHED")
        .is_some_and(|word| word == "done");
    service.restart = Restart {
        on_success: is_done.then_some(false),
        on_apply: None,
        per_index: false,
        max_failures: labels.number("RESTART_FAILURES"),
        within: labels.seconds("RESTART_WITHIN_SECONDS"),
        offline: labels
            .native("RESTART_OFFLINE")
            .filter(|own| *own != Offline::Keep),
    };
    service.backoff = backoff(spec.backoff, (Duration(1_000), 1_150, Duration(300_000)));
    service.kill_first = match spec.victim {
        Victim::Youngest => None,
        Victim::Oldest => Some(KillFirst::Oldest),
    };
    let unreachable = &mut service.unreachable;
    match spec.unreachable {
        parsed::Unreachable::Wait => unreachable.replace = unless(false, !is_persistent),
        parsed::Unreachable::Replace { inactive, expunge } => {
            let implied = spec
                .site()
                .map(|_| (SITE_REPLACE_AFTER, SITE_GIVE_UP_AFTER));
            let (replace, give_up) = implied.unwrap_or_default();
            unreachable.replace_after = unless(duration(inactive), duration(replace));
            unreachable.give_up_after = unless(duration(expunge), duration(inactive.max(give_up)));
        }
    }
    service.constraints = constraints(&spec.task.constraints, spec.site().is_some());
}

fn update(labels: &mut Labels<'_>) -> Update {
    let max_failures = labels.number("UPDATE_FAILURES");
    let is_automatic = labels.number("UPDATE_AUTO_ROLLBACK").unwrap_or(false);
    let steps = labels.text("UPDATE_STOPS").unwrap_or_default();
    Update {
        auto_rollback: unless(is_automatic || max_failures.is_some(), true),
        canaries: steps.split(',').filter_map(native).collect(),
        batch: labels.native("UPDATE_BATCH"),
        watch: labels.seconds("UPDATE_WATCH_SECONDS"),
        max_failures,
        timeout: labels.seconds("UPDATE_LIMIT_SECONDS"),
        on_failure: (labels.native("UPDATE_WHEN_FAILED")).filter(|own| *own != OnFailure::Rollback),
        ..Update::default()
    }
}

fn autoscale(labels: &mut Labels<'_>) -> Option<Autoscale> {
    let mut count = |name| labels.number(name).map(|count: f64| count as u32);
    Some(Autoscale {
        max: Some(count("SCALE_MAX")?),
        min: count("SCALE_MIN").filter(|min| *min != 1),
        cpu: labels.percent("SCALE_CPU_PERCENT"),
        memory: labels.percent("SCALE_MEMORY_PERCENT"),
        query: labels.text("SCALE_QUERY"),
        per_instance: labels.number("SCALE_PER_INSTANCE"),
        window: labels.seconds("SCALE_WINDOW_SECONDS"),
        tolerance: labels.percent("SCALE_TOLERANCE_PERCENT"),
        max_step: labels.percent("SCALE_PACE_PERCENT"),
    })
}

/// The keys of a backoff that differ from the given delay, factor in thousandths, and longest delay.
pub(super) fn backoff(
    own: parsed::Backoff,
    (delay, factor, max): (Duration, u32, Duration),
) -> Backoff {
    Backoff {
        delay: unless(duration(own.first), delay),
        factor: unless(own.factor, factor).map(|factor| f64::from(factor) / 1000.0),
        max_delay: unless(duration(own.most), max),
    }
}

/// The constraints that were written. A site implies the last one.
pub(super) fn constraints(all: &[parsed::Constraint], has_site: bool) -> Vec<Constraint> {
    let written = all.len().saturating_sub(usize::from(has_site));
    all[..written].iter().map(constraint).collect()
}

/// Converts a constraint. Its `Display` is the text of a native file.
pub fn constraint(stored: &parsed::Constraint) -> Constraint {
    let field = match &stored.field {
        Field::Hostname => "hostname",
        Field::Region => "@region",
        Field::Zone => "@zone",
        Field::Attribute(name) => name,
    };
    let (operator, value) = match &stored.rule {
        Rule::Unique => ("UNIQUE", None),
        Rule::Cluster(None) => ("CLUSTER", None),
        Rule::Is(value) | Rule::Cluster(Some(value)) => ("IS", Some(value.to_string())),
        Rule::Like(pattern) => ("LIKE", Some(pattern.to_string())),
        Rule::Unlike(pattern) => ("UNLIKE", Some(pattern.to_string())),
        Rule::GroupBy(groups) => ("GROUP_BY", unless(*groups, 1).map(|it| it.to_string())),
        Rule::MaxPer(most) => ("MAX_PER", Some(most.to_string())),
    };
    Constraint {
        field: field.to_owned(),
        operator,
        value,
    }
}
