//! Sums stored samples into the steps of a query, and writes the API's documents.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use shoal_v1::usage_history::{
    AgentHistory, FilesystemHistory, HostHistory, Series, ServiceHistory, ServiceTotals,
};

use crate::batch::{Batch, FilesystemSample, HostSample, Sample, ServiceSample, entry};
use crate::limits;
use crate::timeline::time_of;
use crate::window::Window;

/// The merged samples of each step that has any.
type Steps<T> = BTreeMap<usize, T>;

/// The samples within a window.
#[derive(Debug)]
pub(crate) struct Report<'a> {
    window: Window,
    /// The service whose steps are wanted. Without one, the file systems and the totals of all services are.
    only: Option<&'a str>,
    host: Steps<HostSample>,
    filesystems: BTreeMap<String, Steps<FilesystemSample>>,
    service: Steps<ServiceSample>,
    /// Bounded by the size of the history.
    totals: BTreeMap<String, ServiceSample>,
}

impl<'a> Report<'a> {
    pub fn new(window: Window, only: Option<&'a str>) -> Report<'a> {
        Report {
            window,
            only,
            host: Steps::new(),
            filesystems: BTreeMap::new(),
            service: Steps::new(),
            totals: BTreeMap::new(),
        }
    }

    /// Adds a batch of a boot that began at `epoch`.
    pub fn add(&mut self, epoch: i64, batch: Batch) {
        let (window, first) = (self.window, batch.header.first);
        let step_of = |offset: u32| window.step_of(time_of(epoch, first.saturating_add(offset)));
        merge(&mut self.host, &batch.host, step_of);
        if let Some(name) = self.only {
            if let Some(own) = batch.services.get(name) {
                merge(&mut self.service, &own.samples, step_of);
            }
            return;
        }
        for (name, own) in &batch.filesystems {
            if let Some(steps) = entry(&mut self.filesystems, name, 2 * limits::FILESYSTEMS) {
                merge(steps, &own.samples, step_of);
            }
        }
        for (name, own) in batch.services {
            let samples = own.samples.iter();
            let mut within = samples.filter(|it| step_of(it.offset).is_some()).peekable();
            if within.peek().is_some() {
                let total = self.totals.entry(name).or_default();
                within.for_each(|it| total.merge(it));
            }
        }
    }

    /// The value of each step in which the agent was recording.
    fn series(&self, value: impl Fn(usize, &HostSample) -> Option<f64>) -> Series {
        let steps = 0..self.window.times().len();
        steps
            .map(|at| value(at, self.host.get(&at)?).map(round))
            .collect()
    }

    fn host(&self) -> HostHistory {
        let peak = |of: fn(&HostSample) -> f64| self.series(|_, it| Some(of(it)));
        let share = |of: fn(&HostSample) -> Option<u64>| {
            self.series(|_, it| Some(of(it)? as f64 / it.millis.max(1) as f64))
        };
        let rate = |of: fn(&HostSample) -> u64| {
            self.series(|_, it| Some((of(it) as f64 * 1e3 / it.millis.max(1) as f64).round()))
        };
        let latest = self.host.values().next_back().copied().unwrap_or_default();
        HostHistory {
            total_cpus: latest.cpus,
            total_memory_bytes: latest.memory_total_kib.saturating_mul(1024),
            cpus: share(|it| Some(it.cpu_millis)),
            load: peak(|it| f64::from(it.load_hundredths) / 100.0),
            memory_bytes: peak(|it| it.memory_kib as f64 * 1024.0),
            swap_bytes: peak(|it| it.swap_kib as f64 * 1024.0),
            cpu_pressure: share(|it| it.cpu_stalled_millis),
            memory_pressure: share(|it| it.memory_stalled_millis),
            io_pressure: share(|it| it.io_stalled_millis),
            read_bytes_per_second: rate(|it| it.read_bytes),
            written_bytes_per_second: rate(|it| it.written_bytes),
            received_bytes_per_second: rate(|it| it.received_bytes),
            transmitted_bytes_per_second: rate(|it| it.transmitted_bytes),
            celsius: self.series(|_, it| Some(f64::from(it.celsius_tenths?) / 10.0)),
        }
    }

    pub fn of_agent(&self, agent: &str) -> AgentHistory {
        let share = |thousandths: u32| f64::from(thousandths) / 1e3;
        let filesystems = self.filesystems.iter().filter_map(|(name, steps)| {
            Some(FilesystemHistory {
                mountpoint: name.clone(),
                size_bytes: steps.values().next_back()?.size_mib.saturating_mul(1 << 20),
                used: self.series(|at, _| Some(share(steps.get(&at)?.used_thousandths))),
                inodes_used: self.series(|at, _| steps.get(&at)?.inodes_thousandths.map(share)),
            })
        });
        let millis: f64 = self.host.values().map(|it| it.millis as f64).sum();
        let mut totals = Vec::from_iter(&self.totals);
        totals.sort_by_key(|(_, it)| Reverse(it.memory_kib));
        let services = totals.into_iter().map(|(name, total)| ServiceTotals {
            service: name.clone(),
            cpus: round(total.cpu_millis as f64 / millis.max(1.0)),
            memory_bytes: total.memory_kib.saturating_mul(1024),
        });
        AgentHistory {
            agent: agent.to_owned(),
            step_seconds: self.window.step_seconds,
            times: self.window.times(),
            host: self.host(),
            filesystems: filesystems.collect(),
            services: services.take(limits::SERVICES).collect(),
        }
    }

    pub fn of_service(&self, agent: &str) -> ServiceHistory {
        let mut history = self.window.empty(self.only.unwrap_or_default());
        if !self.service.is_empty() {
            let own = |at| self.service.get(&at).copied().unwrap_or_default();
            history.agents.push(agent.to_owned());
            history.cpus =
                self.series(|at, host| Some(own(at).cpu_millis as f64 / host.millis.max(1) as f64));
            history.memory_bytes = self.series(|at, _| Some(own(at).memory_kib as f64 * 1024.0));
            history.tasks = self.series(|at, _| Some(own(at).tasks.into()));
        }
        history
    }
}

impl Window {
    /// The history of a service that no agent has recorded.
    pub fn empty(&self, service: &str) -> ServiceHistory {
        let times = self.times();
        let gaps = vec![None; times.len()];
        ServiceHistory {
            service: service.to_owned(),
            step_seconds: self.step_seconds,
            times,
            cpus: gaps.clone(),
            memory_bytes: gaps.clone(),
            tasks: gaps,
            agents: Vec::new(),
            missing: Vec::new(),
        }
    }
}

/// Adds one agent's part to the history of a service. Both have the same window.
pub fn add_agent(sum: &mut ServiceHistory, agent: &str, part: &ServiceHistory) {
    if part.agents.is_empty() {
        return;
    }
    let pairs = [
        (&mut sum.cpus, &part.cpus),
        (&mut sum.memory_bytes, &part.memory_bytes),
        (&mut sum.tasks, &part.tasks),
    ];
    for (total, value) in pairs
        .into_iter()
        .flat_map(|(sum, part)| sum.iter_mut().zip(part))
    {
        if let Some(value) = value {
            *total = Some(round(total.unwrap_or(0.0) + value));
        }
    }
    sum.agents.push(agent.to_owned());
    sum.agents.sort();
}

fn merge<T: Sample>(steps: &mut Steps<T>, samples: &[T], step_of: impl Fn(u32) -> Option<usize>) {
    for sample in samples {
        if let Some(at) = step_of(sample.offset()) {
            steps
                .entry(at)
                .and_modify(|it| it.merge(sample))
                .or_insert(*sample);
        }
    }
}

/// Further digits would only lengthen the response.
fn round(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}
