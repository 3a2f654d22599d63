//! The series of the problems.

use std::collections::{BTreeMap, BTreeSet};

use shoal_host::telemetry::metrics::{Samples, catalogue};
use shoal_status::conditions;
use shoal_v1::status::{Problem, Severity};

use super::{Priority, bounded};

pub(super) fn export(problems: &[Problem], samples: &mut Samples) {
    for condition in conditions::ALL {
        let count = problems.iter().filter(|it| it.condition == condition.name);
        samples.add(
            &catalogue::PROBLEMS,
            &[condition.name],
            count.count() as f64,
        );
    }
    let conditions = BTreeMap::from_iter(problems.iter().map(|it| (&it.id, &*it.condition)));
    // Several entries can have the same labels.
    let mut all = BTreeSet::new();
    for problem in problems {
        let cause = conditions.get(&problem.cause).copied().unwrap_or_default();
        let (severity, priority) = match (problem.severity, problem.id == problem.cause) {
            (Severity::Error, true) => ("error", Priority::Broken),
            (Severity::Error, false) => ("error", Priority::Fine),
            (Severity::Warning, true) => ("warning", Priority::Impaired),
            (Severity::Warning, false) => ("warning", Priority::Fine),
        };
        let objects = problem
            .objects
            .iter()
            .map(|it| (it.kind.as_str(), &*it.name));
        for (kind, name) in objects.chain(problem.objects.is_empty().then_some(("", ""))) {
            all.insert((priority, [&*problem.condition, severity, kind, name, cause]));
        }
    }
    for labels in bounded("problem", Vec::from_iter(all), samples) {
        samples.add(&catalogue::PROBLEM, &labels, 1.0);
    }
}
