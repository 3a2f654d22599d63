//! The resource usage of this agent's tasks, summed by task name.
//!
//! Services and jobs keep creating tasks, and every label value costs Prometheus memory. So the task id is not a
//! label, and the number of names is bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use prometheus::{CounterVec, GaugeVec, Opts};
use shoal_agent::TaskView;
use shoal_api::TaskKey;
use shoal_api::task::Assignment;
use shoal_host::telemetry::metrics::catalogue::{self, Metric};
use shoal_host::telemetry::metrics::registry;
use shoal_mesos::agent::Usage;

use crate::limits;
use crate::lock::lock;

/// The resources for which the kernel reports pressure stalls.
const PRESSURES: [&str; 3] = ["cpu", "memory", "io"];
/// The label for tasks beyond [`limits::TASK_NAMES`].
const OTHERS: &str = "(others)";

/// The metric families, and the previous readings from which they are incremented.
#[derive(Debug)]
pub struct Tasks {
    cpu: CounterVec,
    throttled: CounterVec,
    stalled: CounterVec,
    memory: GaugeVec,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The totals of each running task at the previous scrape. `None` before the first scrape.
    totals: Option<BTreeMap<TaskKey, Totals>>,
    /// At most [`limits::TASK_NAMES`], plus [`OTHERS`].
    exported: BTreeSet<Name>,
}

/// A framework name and a task name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name(Arc<str>, Arc<str>);

/// Cumulative seconds since a task started.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Totals {
    cpu: f64,
    throttled: f64,
    stalled: [f64; PRESSURES.len()],
}

/// The usage metrics of tasks. They are registered on first use, so a node without an agent exports none.
pub fn of_tasks() -> &'static Tasks {
    static TASKS: OnceLock<Tasks> = OnceLock::new();
    TASKS.get_or_init(|| {
        let tasks = Tasks::new();
        let registry = registry();
        for counter in [&tasks.cpu, &tasks.throttled, &tasks.stalled] {
            let registered = registry.register(Box::new(counter.clone()));
            registered.expect("metric names are unique");
        }
        let registered = registry.register(Box::new(tasks.memory.clone()));
        registered.expect("metric names are unique");
        tasks
    })
}

impl Tasks {
    fn new() -> Tasks {
        let options = |metric: &Metric| Opts::new(metric.name, metric.help);
        let counter = |metric: &Metric| {
            CounterVec::new(options(metric), metric.labels).expect("the catalogue is valid")
        };
        let memory = &catalogue::TASK_MEMORY;
        Tasks {
            cpu: counter(&catalogue::TASK_CPU),
            throttled: counter(&catalogue::TASK_THROTTLED),
            stalled: counter(&catalogue::TASK_STALLED),
            memory: GaugeVec::new(options(memory), memory.labels).expect("the catalogue is valid"),
            state: Mutex::default(),
        }
    }

    /// Adds the usage since the previous call.
    pub fn show(&self, tasks: &[TaskView], usage: &BTreeMap<TaskKey, Usage>) {
        let mut state = lock(&self.state);
        let measured = tasks.iter().filter_map(|task| {
            let usage = usage.get(&task.assignment.key)?;
            Some((&*task.assignment, usage))
        });
        let measured: Vec<(&Assignment, &Usage)> = measured.collect();
        let run: BTreeSet<Name> = measured.iter().map(|(task, _)| Name::of(task)).collect();
        let earlier = state.totals.take();
        let mut totals = BTreeMap::new();
        let mut memory: BTreeMap<Name, f64> = BTreeMap::new();
        for (task, usage) in measured {
            let name = self.label_for(&mut state, Name::of(task), &run);
            let now = Totals::of(usage);
            // Usage from before a restart of the agent has been counted already.
            let before = match &earlier {
                Some(earlier) => earlier.get(&task.key).copied().unwrap_or_default(),
                None => now,
            };
            self.add(&name, now, before);
            *memory.entry(name).or_default() += usage.resident_bytes as f64;
            totals.insert(task.key.clone(), now);
        }
        for name in &state.exported {
            let bytes = memory.get(name).copied().unwrap_or_default();
            self.memory.with_label_values(&name.labels()).set(bytes);
        }
        state.totals = Some(totals);
    }

    fn add(&self, name: &Name, now: Totals, before: Totals) {
        let labels = name.labels();
        let more = |now: f64, before: f64| (now - before).max(0.0);
        let cpu = self.cpu.with_label_values(&labels);
        cpu.inc_by(more(now.cpu, before.cpu));
        let throttled = self.throttled.with_label_values(&labels);
        throttled.inc_by(more(now.throttled, before.throttled));
        let [framework, task] = labels;
        for (at, wait) in PRESSURES.iter().enumerate() {
            let stalled = self.stalled.with_label_values(&[framework, task, *wait]);
            stalled.inc_by(more(now.stalled[at], before.stalled[at]));
        }
    }

    /// The labels for tasks of this name. At the limit it evicts a name without running tasks, or else returns
    /// [`OTHERS`].
    fn label_for(&self, state: &mut State, name: Name, run: &BTreeSet<Name>) -> Name {
        if state.exported.contains(&name) {
            return name;
        }
        let others = Name(Arc::from(OTHERS), Arc::from(OTHERS));
        let own = state
            .exported
            .iter()
            .filter(|exported| **exported != others);
        if own.clone().count() >= limits::TASK_NAMES {
            let gone = own
                .clone()
                .find(|exported| !run.contains(*exported))
                .cloned();
            let Some(gone) = gone else {
                state.exported.insert(others.clone());
                return others;
            };
            state.exported.remove(&gone);
            self.remove(&gone);
        }
        state.exported.insert(name.clone());
        name
    }

    fn remove(&self, name: &Name) {
        let labels = name.labels();
        for counter in [&self.cpu, &self.throttled] {
            let _missing = counter.remove_label_values(&labels);
        }
        let _missing = self.memory.remove_label_values(&labels);
        let [framework, task] = labels;
        for wait in PRESSURES {
            let _missing = self.stalled.remove_label_values(&[framework, task, wait]);
        }
    }
}

impl Name {
    fn of(task: &Assignment) -> Name {
        Name(
            Arc::clone(&task.framework_name),
            Arc::clone(&task.spec.name),
        )
    }

    fn labels(&self) -> [&str; 2] {
        [&self.0, &self.1]
    }
}

impl Totals {
    fn of(usage: &Usage) -> Totals {
        let grouped = usage.grouped.unwrap_or_default();
        Totals {
            cpu: usage.user_seconds + usage.system_seconds,
            throttled: grouped.throttled_seconds.unwrap_or_default(),
            stalled: [
                grouped.cpu_stalled_seconds,
                grouped.memory_stalled_seconds,
                grouped.io_stalled_seconds,
            ]
            .map(Option::unwrap_or_default),
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{ContainerId, LaunchIndex, TaskState, Timestamp};

    use super::*;
    use crate::runtime::sample;

    /// A task that has used `seconds` of CPU time.
    fn task(number: u64, name: &str, seconds: f64) -> (TaskView, Usage) {
        let mut assignment = sample::assignment(None, &[]);
        assignment.key.launch = LaunchIndex(number);
        Arc::make_mut(&mut assignment.spec).name = Arc::from(name);
        let view = TaskView {
            assignment: Arc::new(assignment),
            container: ContainerId(u128::from(number)),
            state: TaskState::Running,
            updates: Vec::new(),
            forgotten: false,
        };
        let usage = Usage {
            pid: 1,
            at: Timestamp::from_nanos(0),
            user_seconds: seconds,
            system_seconds: 0.0,
            resident_bytes: 10,
            grouped: None,
            transfers: Vec::new(),
        };
        (view, usage)
    }

    fn show(metrics: &Tasks, all: Vec<(TaskView, Usage)>) {
        let key = |task: &TaskView| task.assignment.key.clone();
        let usage = all.iter().map(|(task, usage)| (key(task), usage.clone()));
        let usage = usage.collect();
        let tasks: Vec<TaskView> = all.into_iter().map(|(task, _)| task).collect();
        metrics.show(&tasks, &usage);
    }

    #[test]
    fn usage_is_summed_by_name_and_is_monotonic() {
        let metrics = Tasks::new();
        let cpu = |name: &str| metrics.cpu.with_label_values(&["f", name]).get();
        show(&metrics, vec![task(1, "web", 100.0)]);
        assert_eq!(cpu("web"), 0.0);
        show(&metrics, vec![task(1, "web", 101.0), task(2, "web", 3.0)]);
        assert_eq!(cpu("web"), 4.0);
        assert_eq!(metrics.memory.with_label_values(&["f", "web"]).get(), 20.0);
        show(&metrics, vec![task(2, "web", 4.0)]);
        assert_eq!(cpu("web"), 5.0);
    }

    #[test]
    fn the_number_of_names_is_bounded() {
        let metrics = Tasks::new();
        let many = |begin: u64, count: usize| -> Vec<(TaskView, Usage)> {
            let numbers = (begin..).take(count);
            numbers
                .map(|one| task(one, &one.to_string(), 1.0))
                .collect()
        };
        show(&metrics, Vec::new());
        show(&metrics, many(0, limits::TASK_NAMES + 2));
        let others = metrics.cpu.with_label_values(&[OTHERS, OTHERS]);
        assert_eq!(others.get(), 2.0);
        // Names without running tasks are evicted.
        show(&metrics, many(1_000_000, limits::TASK_NAMES));
        assert_eq!(others.get(), 2.0);
        let exported = &metrics.state.lock().unwrap().exported;
        assert_eq!(exported.len(), limits::TASK_NAMES + 1);
    }
}
