//! The counts of an app's tasks, and `taskStats`: counts and lifetimes by version.

use serde_json::{Map, Value, json};
use shoal_api::{TaskState, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::services::{Placed, ServiceRow};

/// How many tasks are in each condition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) staged: u32,
    pub(crate) running: u32,
    pub(crate) healthy: u32,
    pub(crate) unhealthy: u32,
}

impl Counts {
    pub(crate) fn of<'a>(tasks: impl Iterator<Item = &'a Placed>) -> Counts {
        let mut counts = Counts::default();
        for placed in tasks {
            let is_staged = matches!(placed.state, TaskState::Staging | TaskState::Starting);
            counts.staged += u32::from(is_staged);
            counts.running += u32::from(!is_staged && placed.state != TaskState::Unreachable);
            if placed.checked {
                counts.healthy += u32::from(placed.healthy == Some(true));
                counts.unhealthy += u32::from(placed.healthy == Some(false));
            }
        }
        counts
    }
}

/// The `taskStats` of an app. A selection without tasks is omitted, as in Marathon.
pub(crate) fn task_stats(services: &Services, row: &ServiceRow, now: Timestamp) -> Value {
    let selections: [(&str, &dyn Fn(Timestamp) -> bool); 4] = [
        ("totalSummary", &|_| true),
        ("startedAfterLastScaling", &|version| version >= row.scaled),
        ("withLatestConfig", &|version| version >= row.configured),
        ("withOutdatedConfig", &|version| version < row.configured),
    ];
    let mut shown = Map::new();
    for (name, selects) in selections {
        let instances = services.instances_of(row.number);
        let selected = instances.filter(|(_, instance)| selects(instance.version));
        let tasks: Vec<&Placed> = selected.filter_map(|(_, one)| one.placed()).collect();
        if tasks.is_empty() {
            continue;
        }
        let counts = Counts::of(tasks.iter().copied());
        let mut stats = json!({ "counts": {
            "staged": counts.staged,
            "running": counts.running,
            "healthy": counts.healthy,
            "unhealthy": counts.unhealthy,
        }});
        let started = tasks.iter().filter_map(|task| task.started);
        let ages = started.map(|at| (now.as_seconds() - at.as_seconds()).max(0.0));
        if let Some(lifetime) = lifetime(ages.collect()) {
            stats["lifeTime"] = lifetime;
        }
        shown.insert(name.to_owned(), json!({ "stats": stats }));
    }
    Value::Object(shown)
}

fn lifetime(mut seconds: Vec<f64>) -> Option<Value> {
    seconds.sort_unstable_by(f64::total_cmp);
    let median = *seconds.get(seconds.len() / 2)?;
    let average = seconds.iter().sum::<f64>() / seconds.len() as f64;
    Some(json!({ "averageSeconds": average, "medianSeconds": median }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_needs_a_started_task() {
        assert_eq!(lifetime(Vec::new()), None);
        let expected = json!({ "averageSeconds": 4.0, "medianSeconds": 2.0 });
        assert_eq!(lifetime(vec![9.0, 1.0, 2.0]), Some(expected));
    }
}
