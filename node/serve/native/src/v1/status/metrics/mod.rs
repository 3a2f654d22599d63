//! The series of each service and job in `/metrics`, from the same summaries as `shoal status`.
//!
//! Every master with a current ledger exports them, so a change of leader leaves no gap. All values are in the ledger,
//! so the masters agree and no counter resets when one restarts.

mod jobs;
mod problems;
mod services;

use shoal_auth::authorize::Sight;
use shoal_host::telemetry::metrics::{Samples, catalogue};
use shoal_master::View;
use shoal_serve_core::state::Api;

use super::{Inspector, observe, of_ledger};
use crate::limits::{METRICS_OBJECTS, METRICS_STALE};

/// The series of the services, jobs and problems that the caller may see.
pub fn samples(api: &Api, view: &View, sight: &Sight) -> Samples {
    let mut samples = Samples::default();
    // A master that is cut off must not keep an alert firing.
    if view.age <= METRICS_STALE {
        let inspector = of_ledger(view, sight);
        services::export(&inspector, &mut samples);
        jobs::export(&inspector, &mut samples);
        problems::export(
            &Inspector::new(view, sight, observe(api, view)).problems(),
            &mut samples,
        );
    }
    samples
}

/// How much an object needs its series. The first are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Broken,
    Impaired,
    Fine,
}

/// Keeps the [`METRICS_OBJECTS`] of the highest priority, and exports how many are left out.
fn bounded<T>(kind: &str, mut all: Vec<(Priority, T)>, samples: &mut Samples) -> Vec<T> {
    let omitted = all.len().saturating_sub(METRICS_OBJECTS);
    samples.add(&catalogue::METRICS_OMITTED, &[kind], omitted as f64);
    // The sort is stable, so each scrape of each master keeps the same objects.
    all.sort_by_key(|(priority, _)| *priority);
    all.truncate(METRICS_OBJECTS);
    all.into_iter().map(|(_, object)| object).collect()
}

#[cfg(test)]
mod tests {
    use shoal_host::telemetry::metrics::{Form, registry, render_with};

    use super::*;

    #[test]
    fn objects_with_problems_are_kept_beyond_the_limit() {
        let mut all: Vec<_> = (0..METRICS_OBJECTS).map(|n| (Priority::Fine, n)).collect();
        all.extend([(Priority::Impaired, 70_000), (Priority::Broken, 80_000)]);
        let mut samples = Samples::default();
        let kept = bounded("job", all, &mut samples);
        assert_eq!(kept.len(), METRICS_OBJECTS);
        assert_eq!(kept[..3], [80_000, 70_000, 0]);
        let text = render_with(registry(), samples, Form::Text);
        assert!(text.ends_with("shoal_metrics_omitted_objects{kind=\"job\"} 2\n"));
    }
}
