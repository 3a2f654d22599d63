//! The containers of an agent: the sandboxes of tasks that have not ended, with their processes, and what is in them.
//!
//! What processes use is measured by the node.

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

/// What the processes of a task use.
#[derive(Clone, Debug, PartialEq)]
pub struct Usage {
    /// The first of them.
    pub pid: u32,
    /// When it was measured.
    pub at: Timestamp,
    /// Seconds of a processor so far, in programs; of processes that have not ended.
    pub user_seconds: f64,
    /// The same, in the kernel.
    pub system_seconds: f64,
    /// Memory in use.
    pub resident_bytes: u64,
    /// What else its control groups tell, if it has any.
    pub grouped: Option<Grouped>,
    /// What they did on which disk, if its control groups tell.
    pub transfers: Vec<Transfers>,
}

/// What a task did on one disk so far: reading, writing and discarding, in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfers {
    /// The disk's major and minor number.
    pub disk: (u64, u64),
    /// Bytes of each.
    pub bytes: [u64; 3],
    /// Requests for each.
    pub requests: [u64; 3],
}

/// What the control groups of a task tell of it; nothing of what there is no group for.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Grouped {
    /// Processors that it may use at most.
    pub cpus_limit: Option<f64>,
    /// Times in which that was counted.
    pub periods: Option<u32>,
    /// Those of them in which it had used all.
    pub throttled: Option<u32>,
    /// For how long it waited then.
    pub throttled_seconds: Option<f64>,
    /// All memory that counts as its own, in bytes, as everything below.
    pub total_bytes: Option<u64>,
    /// The same with what is swapped out.
    pub total_and_swap_bytes: Option<u64>,
    /// Of files that the kernel keeps at hand.
    pub cache_bytes: Option<u64>,
    /// Of files that are mapped.
    pub mapped_bytes: Option<u64>,
    /// Swapped out.
    pub swap_bytes: Option<u64>,
    /// That cannot be taken away.
    pub unevictable_bytes: Option<u64>,
    /// How often there was little, less, and hardly any memory left for it.
    pub pressure: Option<[u64; 3]>,
    /// For how long some of its processes had to wait for a processor.
    pub cpu_stalled_seconds: Option<f64>,
    /// The same, for memory.
    pub memory_stalled_seconds: Option<f64>,
    /// The same, for a disk.
    pub io_stalled_seconds: Option<f64>,
}

/// A container within a task that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inner {
    /// From the task's own on.
    pub path: ContainerPath,
    /// Its first process.
    pub pid: u32,
}

/// GET_CONTAINERS, in pieces; with these containers within tasks.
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

/// A container of a task, or within it.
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

/// The body of `/containers`, in pieces.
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

/// The body of `/monitor/statistics`, in pieces.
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

/// What both have.
fn push_run(out: &mut Stream<'_>, run: &Run<'_>) {
    write::text(out.key("executor_id"), &executor_id(run));
    write::text(out.key("executor_name"), &name(run));
    write::text(out.key("framework_id"), run.task.framework.as_str());
    write::text(out.key("source"), source(run.task.spec));
    if let Some(usage) = &run.usage {
        statistics(run, usage).put(out.key("statistics"));
    }
}

/// All that has processes of its own.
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

/// As of Mesos' isolators: the plain ones, and what those with control groups add.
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
