//! The containers of an agent: those of running tasks, and their nested containers.
//!
//! The node measures the resource usage.

use bytes::Bytes;
use shoal_api::isolation::Ceiling;
use shoal_api::{Resources, Timestamp, Value};

use super::executors::{name, source};
use super::{AgentState, Run, Stage};
use crate::codec::Codec;
use crate::event::{container_id, networks};
use crate::json::{Message, write};
use crate::listing::stream::Stream;
use crate::nested::ContainerPath;
use crate::operator::document::{Document, Field};
use crate::operator::show;
use crate::proto::v1;
use crate::proto::v1::agent::response::{Type, get_containers::Container};
use crate::proto::v1::cgroup_info::blkio::{self, Operation, throttling};

/// Bytes in one unit of the resource `mem`.
const MEBIBYTE: f64 = 1_048_576.0;

/// The resource usage of a task's processes.
#[derive(Clone, Debug, PartialEq)]
pub struct Usage {
    /// The pid of its first process.
    pub pid: u32,
    /// When it was measured.
    pub at: Timestamp,
    /// The user CPU time of its running processes.
    pub user_seconds: f64,
    /// The system CPU time of its running processes.
    pub system_seconds: f64,
    /// Memory in use.
    pub resident_bytes: u64,
    /// The statistics of its cgroups, if it has any.
    pub grouped: Option<Grouped>,
    /// Its IO per disk, if its cgroups report that.
    pub transfers: Vec<Transfers>,
}

/// A task's cumulative IO on one disk. Each array has reads, writes and discards, in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfers {
    /// The disk's major and minor number.
    pub disk: (u64, u64),
    /// The bytes of each operation.
    pub bytes: [u64; 3],
    /// The requests of each operation.
    pub requests: [u64; 3],
}

/// The statistics of a task's cgroups. A field is `None` if its controller is missing.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Grouped {
    /// The CPU limit.
    pub cpus_limit: Option<f64>,
    /// The number of elapsed CPU quota periods.
    pub periods: Option<u32>,
    /// The number of periods in which it was throttled.
    pub throttled: Option<u32>,
    /// The total time for which it was throttled.
    pub throttled_seconds: Option<f64>,
    /// All memory that is charged to it.
    pub total_bytes: Option<u64>,
    /// The total memory plus swap.
    pub total_and_swap_bytes: Option<u64>,
    /// The page cache.
    pub cache_bytes: Option<u64>,
    /// Memory-mapped files.
    pub mapped_bytes: Option<u64>,
    /// Swapped-out memory.
    pub swap_bytes: Option<u64>,
    /// Memory that cannot be reclaimed.
    pub unevictable_bytes: Option<u64>,
    /// The numbers of low, medium and critical memory pressure events.
    pub pressure: Option<[u64; 3]>,
    /// How long some of its processes were stalled on CPU.
    pub cpu_stalled_seconds: Option<f64>,
    /// How long some of its processes were stalled on memory.
    pub memory_stalled_seconds: Option<f64>,
    /// How long some of its processes were stalled on IO.
    pub io_stalled_seconds: Option<f64>,
}

/// A running nested container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inner {
    /// Its path, starting with the task's container.
    pub path: ContainerPath,
    /// Its first process.
    pub pid: u32,
}

/// The response to `GET_CONTAINERS`, in chunks, including the nested containers in `within`.
pub fn containers(state: &AgentState<'_>, within: &[Inner], codec: Codec) -> Vec<Bytes> {
    let mut document = Document::new(codec);
    document.named::<Type>(Field(1, "type"), Type::GetContainers.into());
    document.open(Field(10, "get_containers"));
    let all = listed(state).flat_map(|run| {
        let task = run.task.container.to_string();
        let inner = within
            .iter()
            .filter(move |one| *one.path.names()[0] == *task);
        let inner = inner.map(|one| v1::ContainerStatus {
            container_id: Some(one.path.id()),
            executor_pid: Some(one.pid),
            ..v1::ContainerStatus::default()
        });
        let inner = inner.map(move |status| container(run, status));
        let own = Container {
            resource_statistics: run.usage.as_ref().map(|usage| statistics(run, usage)),
            ..container(run, status(run))
        };
        std::iter::once(own).chain(inner)
    });
    document.list(Field(1, "containers"), all);
    document.close();
    document.finish()
}

/// A task's container, or one nested in it.
fn container(run: &Run<'_>, status: v1::ContainerStatus) -> Container {
    Container {
        framework_id: Some(show::framework_id(run.task.framework)),
        executor_id: Some(v1::ExecutorId {
            value: Some(executor_id(run)),
        }),
        executor_name: Some(name(run)),
        container_id: status.container_id.clone(),
        container_status: Some(status),
        resource_statistics: None,
    }
}

/// Writes the body of `/containers`, in chunks.
pub fn push_containers(state: &AgentState<'_>, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('[');
    for run in listed(state) {
        out.item();
        out.open('{');
        write::text(out.key("container_id"), &run.task.container.to_string());
        push_run(&mut out, run);
        status(run).put(out.key("status"));
        out.close('}');
    }
    out.close(']');
    out.finish();
}

/// Writes the body of `/monitor/statistics`, in chunks.
pub fn push_statistics(state: &AgentState<'_>, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('[');
    for run in listed(state).filter(|run| run.usage.is_some()) {
        out.item();
        out.open('{');
        push_run(&mut out, run);
        out.close('}');
    }
    out.close(']');
    out.finish();
}

/// Writes the fields that both endpoints share.
fn push_run(out: &mut Stream<'_>, run: &Run<'_>) {
    write::text(out.key("executor_id"), &executor_id(run));
    write::text(out.key("executor_name"), &name(run));
    write::text(out.key("framework_id"), run.task.framework.as_str());
    write::text(out.key("source"), source(run.task.spec));
    if let Some(usage) = &run.usage {
        statistics(run, usage).put(out.key("statistics"));
    }
}

/// The running tasks and executors that have their own processes.
fn listed<'a>(state: &'a AgentState<'_>) -> impl Iterator<Item = &'a Run<'a>> {
    let all = state.of_stage(Stage::Launched);
    all.filter(|run| run.task.spec.command.is_some())
}

fn executor_id(run: &Run<'_>) -> String {
    let spec = run.task.spec;
    let id = spec.host().map(|host| host.executor.clone());
    id.unwrap_or_else(|| spec.id.executor()).to_string()
}

fn status(run: &Run<'_>) -> v1::ContainerStatus {
    let last = run.task.statuses.last();
    let own = last.map_or(&[][..], |last| last.source.networks());
    v1::ContainerStatus {
        container_id: Some(container_id(run.task.container)),
        network_infos: networks(own, None),
        executor_pid: run.usage.as_ref().map(|usage| usage.pid),
        ..v1::ContainerStatus::default()
    }
}

/// The statistics of Mesos' POSIX isolators, plus those of its cgroup isolators.
fn statistics(run: &Run<'_>, usage: &Usage) -> v1::ResourceStatistics {
    let (held, grouped) = (&run.task.spec.resources, usage.grouped.unwrap_or_default());
    let bytes = |mem: f64| (mem * MEBIBYTE) as u64;
    let memory = scalar(held, "mem").map(bytes);
    let pressure = |level: usize| grouped.pressure.map(|counts| counts[level]);
    let most = match run.task.spec.resource_limits().mem {
        None => memory,
        Some(Ceiling::Amount(mem)) => Some(bytes(mem.as_f64())),
        Some(Ceiling::Infinite) => None,
    };
    v1::ResourceStatistics {
        timestamp: Some(usage.at.as_seconds()),
        cpus_user_time_secs: Some(usage.user_seconds),
        cpus_system_time_secs: Some(usage.system_seconds),
        cpus_soft_limit: scalar(held, "cpus"),
        mem_limit_bytes: most,
        mem_soft_limit_bytes: memory,
        mem_rss_bytes: Some(usage.resident_bytes),
        cpus_limit: grouped.cpus_limit,
        cpus_nr_periods: grouped.periods,
        cpus_nr_throttled: grouped.throttled,
        cpus_throttled_time_secs: grouped.throttled_seconds,
        mem_total_bytes: grouped.total_bytes,
        mem_total_memsw_bytes: grouped.total_and_swap_bytes,
        mem_cache_bytes: grouped.cache_bytes,
        mem_file_bytes: grouped.cache_bytes,
        mem_anon_bytes: grouped.total_bytes.map(|_| usage.resident_bytes),
        mem_mapped_file_bytes: grouped.mapped_bytes,
        mem_swap_bytes: grouped.swap_bytes,
        mem_unevictable_bytes: grouped.unevictable_bytes,
        mem_low_pressure_counter: pressure(0),
        mem_medium_pressure_counter: pressure(1),
        mem_critical_pressure_counter: pressure(2),
        blkio_statistics: (!usage.transfers.is_empty()).then(|| blkio::Statistics {
            throttling: usage.transfers.iter().map(transfers).collect(),
            ..blkio::Statistics::default()
        }),
        ..v1::ResourceStatistics::default()
    }
}

fn transfers(of: &Transfers) -> throttling::Statistics {
    let values = |counts: [u64; 3]| {
        let each = [Operation::Read, Operation::Write, Operation::Discard];
        let each = each.into_iter().zip(counts);
        let all = [(Operation::Total, counts.iter().sum::<u64>())];
        let values = each.chain(all).map(|(operation, count)| blkio::Value {
            op: Some(operation.into()),
            value: Some(count),
        });
        values.collect()
    };
    throttling::Statistics {
        device: Some(v1::device::Number {
            major_number: Some(of.disk.0),
            minor_number: Some(of.disk.1),
        }),
        io_serviced: values(of.requests),
        io_service_bytes: values(of.bytes),
    }
}

fn scalar(resources: &Resources, name: &str) -> Option<f64> {
    match resources.get(name)? {
        Value::Scalar(amount) => Some(amount.as_f64()),
        Value::Ranges(_) | Value::Set(_) => None,
    }
}
