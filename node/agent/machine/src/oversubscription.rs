//! Oversubscription: offers allocated but unused CPU and memory as revocable resources.
//!
//! A task counts with its recent peak usage, which the shell measures. The agent offers a share of the slack. When
//! revocable allocations and the other tasks' usage exceed its capacity, it preempts revocable tasks, the newest first.
//! A new task counts with its whole allocation until it has been measured for one window, so it always has room to
//! start.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::session::AgentMessage;
use shoal_api::{Amount, Instant, LaunchIndex, Resources, TaskKey, Value};

use crate::config::Config;
use crate::io::{Io, Use};
use crate::limits;
use crate::session::Session;
use crate::store::Store;

/// CPUs and MB of memory, in thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Load([i64; 2]);

impl Load {
    fn of(resources: &Resources) -> Load {
        Load(["cpus", "mem"].map(|name| resources.scalar(name).0))
    }

    fn with(self, other: Load, of: impl Fn(i64, i64) -> i64) -> Load {
        let ([cpus, mem], [other_cpus, other_mem]) = (self.0, other.0);
        Load([of(cpus, other_cpus), of(mem, other_mem)])
    }

    fn plus(self, other: Load) -> Load {
        self.with(other, i64::saturating_add)
    }

    fn minus(self, other: Load) -> Load {
        self.with(other, i64::saturating_sub)
    }

    /// Whether both are positive for the same resource.
    fn overlaps(self, other: Load) -> bool {
        let mut both = self.0.iter().zip(other.0);
        both.any(|(own, other)| *own > 0 && other > 0)
    }
}

/// A task's peak usage in the current window and in the previous one.
#[derive(Clone, Copy, Debug)]
struct Meter {
    read: Instant,
    cpu_time: Duration,
    opened: Instant,
    peak: Load,
    before: Option<Load>,
    /// The task was in the first sample after the agent started.
    inherited: bool,
}

impl Meter {
    fn new(now: Instant, used: &Use, inherited: bool) -> Meter {
        Meter {
            read: now,
            cpu_time: used.cpu_time,
            opened: now,
            peak: Load([0, memory(used)]),
            before: None,
            inherited,
        }
    }

    fn read(self, now: Instant, used: &Use) -> Meter {
        let passed = now.since(self.read).as_nanos().max(1);
        // The total falls when a process exits.
        let worked = used.cpu_time.saturating_sub(self.cpu_time).as_nanos();
        let cpus = i64::try_from((worked * 1_000).div_ceil(passed)).unwrap_or(i64::MAX);
        let load = Load([cpus, memory(used)]);
        let closes = now.since(self.opened) >= limits::USAGE_WINDOW;
        let peak = self.peak.with(load, i64::max);
        Meter {
            read: now,
            cpu_time: used.cpu_time,
            opened: if closes { now } else { self.opened },
            peak: if closes { load } else { peak },
            before: if closes { Some(peak) } else { self.before },
            inherited: self.inherited,
        }
    }

    fn peak(&self) -> Load {
        self.peak.with(self.before.unwrap_or_default(), i64::max)
    }
}

/// In thousandths of a MB.
fn memory(used: &Use) -> i64 {
    let thousandths = (u128::from(used.memory_bytes) * 1_000).div_ceil(1 << 20);
    i64::try_from(thousandths).unwrap_or(i64::MAX)
}

/// Combines Mesos' resource estimator and QoS controller.
#[derive(Clone, Debug, Default)]
pub(crate) struct Oversubscription {
    /// One for each task in the latest sample.
    meters: BTreeMap<TaskKey, Meter>,
    /// Whether a sample has arrived.
    has_sample: bool,
    estimate: Resources,
    /// The earliest time at which the estimate may rise.
    raise_at: Instant,
    /// Whether the estimate has changed since the agent started.
    has_changed: bool,
}

impl Oversubscription {
    /// The revocable total, including the allocated part.
    pub fn estimate(&self) -> &Resources {
        &self.estimate
    }

    /// Whether the estimate covers these revocable allocations.
    pub fn covers(&self, revocable: &Resources) -> bool {
        revocable.iter().all(|resource| match resource.value {
            Value::Scalar(amount) => amount <= self.estimate.scalar(&resource.name),
            Value::Ranges(_) | Value::Set(_) => false,
        })
    }

    fn read(&mut self, now: Instant, tasks: &[(TaskKey, Use)]) {
        let inherited = !self.has_sample;
        self.has_sample = true;
        let mut before = std::mem::take(&mut self.meters);
        let read = |(task, used): &(TaskKey, Use)| {
            let meter = match before.remove(task) {
                Some(meter) => meter.read(now, used),
                None => Meter::new(now, used, inherited),
            };
            (task.clone(), meter)
        };
        self.meters = tasks.iter().map(read).collect();
    }

    /// Takes a usage sample, and returns the revocable tasks to preempt, and whether the estimate has changed.
    pub fn sample(
        &mut self,
        now: Instant,
        config: &Config,
        store: &Store,
        tasks: &[(TaskKey, Use)],
    ) -> (Vec<TaskKey>, bool) {
        let Some(share) = config.lends else {
            return (Vec::new(), false);
        };
        self.read(now, tasks);
        let balance = self.balance(config, store);
        let steps = [limits::REVOCABLE_CPU_STEP, limits::REVOCABLE_MEM_STEP];
        let part = |amount: i64, step: i64| {
            let part = amount / 100 * i64::from(share.hundredths());
            part / step * step
        };
        let [cpus, mem] = balance.slack.with(Load(steps), part).0;
        let mut estimate = Resources::scalar_of("cpus", Amount(cpus));
        estimate
            .add(&Resources::scalar_of("mem", Amount(mem)))
            .expect("the resources have different names");
        let has_fallen = !estimate.contains(&self.estimate);
        let has_changed = has_fallen || (estimate != self.estimate && self.raise_at <= now);
        if has_changed {
            self.estimate = estimate;
            self.raise_at = now + limits::REVOCABLE_INTERVAL;
            self.has_changed = true;
        }
        (balance.victims(), has_changed)
    }

    fn balance(&self, config: &Config, store: &Store) -> Balance {
        let mut balance = Balance {
            slack: Load::default(),
            room: Load::of(&config.info.resources),
            revocable_tasks: BTreeMap::new(),
        };
        for (task, stored) in store.tasks.iter().filter(|(_, task)| !task.is_ended()) {
            let resources = &stored.spec().resources;
            let held = Load::of(&resources.non_revocable());
            let meter = self.meters.get(task);
            let known = meter.filter(|meter| meter.before.is_some());
            let peak = known.or(meter.filter(|meter| meter.inherited));
            let used = peak.map_or(held, |meter| meter.peak().with(held, i64::min));
            balance.room = balance.room.minus(used);
            if known.is_some() {
                balance.slack = balance.slack.plus(held.minus(used));
            }
            let revocable = resources.revocable();
            if !revocable.is_empty() {
                let newest = std::cmp::Reverse((task.launch, task.clone()));
                balance.revocable_tasks.insert(newest, Load::of(&revocable));
            }
        }
        balance
    }

    /// Sends the estimate, unless it has always been empty.
    pub fn report(&mut self, session: &Session, io: &mut Io) {
        if self.has_changed {
            let resources = self.estimate.clone();
            session.send(io, AgentMessage::Lends { resources });
        }
    }
}

/// Compares allocations with usage.
#[derive(Debug)]
struct Balance {
    /// Allocated but unused by the tasks that were measured for a full window.
    slack: Load,
    /// The capacity that is left for revocable tasks.
    room: Load,
    /// Those tasks, the newest first.
    revocable_tasks: BTreeMap<std::cmp::Reverse<(LaunchIndex, TaskKey)>, Load>,
}

impl Balance {
    /// The revocable tasks without which the others' usage fits.
    fn victims(self) -> Vec<TaskKey> {
        let revocable = self.revocable_tasks.values().copied();
        let mut missing = revocable.fold(Load::default(), Load::plus).minus(self.room);
        let mut victims = Vec::new();
        for (std::cmp::Reverse((_, task)), held) in self.revocable_tasks {
            if missing.overlaps(held) {
                missing = missing.minus(held);
                victims.push(task);
            }
        }
        victims
    }
}
