//! Locates the controllers of cgroups v1 and v2, and converts a task's resources to the values of their files.

use std::fs;
use std::num::NonZero;
use std::path::{Path, PathBuf};

use shoal_api::isolation::{Ceiling, ResourceLimits};
use shoal_api::{Amount, LaunchIndex, NodeId, Resources};
use shoal_host::cgroups::{self, Hierarchy, Sharing};
use shoal_keeper::protocol::Group;

use super::scope::{self, Scope};
use crate::limits;
use crate::settings::isolation::CGROUP_PARENT;

/// Bytes in the unit of the resource `mem`.
pub(crate) const MEBIBYTE: u64 = 1024 * 1024;
/// The CFS period, in microseconds. Source: Mesos.
pub(crate) const PERIOD: u64 = 100_000;

/// The remedy for a kernel that boots without the memory controller.
pub const ENABLE_MEMORY_CGROUP: &str = "add cgroup_enable=memory to the kernel's command line \
    (on Raspberry Pi OS, in /boot/firmware/cmdline.txt), and reboot";

/// A controller that was tested and is in use.
#[derive(Clone, Debug)]
pub(crate) struct Controller {
    pub control: Control,
    /// The parent of all task cgroups.
    pub parent: PathBuf,
    unified: bool,
    /// The host's CPU count.
    cpu_count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    Shares,
    Quota(QuotaScope),
    /// CPU accounting only.
    CpuAccounting,
    Memory {
        swap: bool,
    },
    Pids(u32),
    /// I/O accounting only.
    IoAccounting,
    DiskWeight(Sharing),
}

/// Which tasks get a CFS quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuotaScope {
    All,
    /// Tasks with a CPU limit.
    Limited,
}

impl Control {
    pub fn controller(self) -> &'static str {
        match self {
            Control::Shares | Control::Quota(_) => "cpu",
            Control::CpuAccounting => "cpuacct",
            Control::Memory { .. } => "memory",
            Control::Pids(_) => "pids",
            Control::IoAccounting | Control::DiskWeight(_) => "blkio",
        }
    }
}

/// Updates existing cgroups. As in Mesos, memory limits are only ever raised. A failed write is ignored.
pub fn adjust(groups: &[Group]) {
    // Two passes, because the limit with swap must never be below the memory limit.
    for _ in 0..2 {
        for group in groups {
            let folder = scope::locate(Path::new(&group.folder));
            let values = group.values.iter().chain(&group.later);
            // Skips `memory.oom.group`, which is off while a command runs in the task.
            for (file, value) in values.filter(|(file, _)| file != "memory.oom.group") {
                let path = folder.join(file);
                let number = |text: &str| match text.trim() {
                    "-1" | "max" => Some(u64::MAX),
                    text => text.parse().ok(),
                };
                let has = fs::read_to_string(&path)
                    .ok()
                    .and_then(|text| number(&text));
                let less = has
                    .zip(number(value))
                    .is_some_and(|(has, wants)| wants < has);
                if !(file.starts_with("memory.") && less) {
                    let _stays = fs::write(path, value);
                }
            }
        }
    }
    for group in groups {
        let folder = scope::locate(Path::new(&group.folder));
        shoal_keeper::record_reservation(&folder, &group.values);
        if let Some(parent) = folder.parent() {
            shoal_keeper::protect_children(parent);
        }
    }
}

/// Locates and tests the controller for a control. `None` if it needs no controller.
pub(crate) fn find(control: Control, mounted: &[Hierarchy]) -> Result<Option<Controller>, String> {
    let controller = control.controller();
    if control == Control::CpuAccounting && !mounted.iter().any(|mount| mount.has(controller)) {
        // cgroups v2 always accounts CPU time.
        return Ok(None);
    }
    let (parent, unified) = parent(controller, mounted)?;
    Controller::of(control, parent, unified).map(Some)
}

/// The parent of task cgroups for a controller, and whether it is in the v2 hierarchy.
///
/// # Errors
/// The controller is unavailable.
pub(crate) fn parent(controller: &str, mounted: &[Hierarchy]) -> Result<(PathBuf, bool), String> {
    if let Some(mount) = mounted.iter().find(|mount| mount.has(controller)) {
        // Below the agent's own cgroup, so that the agent's limits include its tasks.
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        return Ok((mount.folder_of(&groups).join(CGROUP_PARENT), false));
    }
    let name = cgroups::unified_name(controller);
    let has = |mount: &&Hierarchy| {
        let known = cgroups::controllers(mount, &mount.place);
        mount.unified && known.iter().any(|word| word == name)
    };
    let Some(mount) = mounted.iter().find(has) else {
        let why = format!("the cgroup controller '{controller}' is not mounted");
        return Err(match controller {
            "memory" => format!("{why}; {ENABLE_MEMORY_CGROUP}"),
            _ => why,
        });
    };
    // Not below the agent's own: a v2 cgroup with processes cannot enable controllers for its children.
    let top = Scope::own().map_or_else(|| mount.place.clone(), Scope::cgroup);
    let enable = top.join("cgroup.subtree_control");
    fs::write(&enable, format!("+{name}"))
        .map_err(|error| format!("cannot write {}: {error}", enable.display()))?;
    Ok((top.join(CGROUP_PARENT), true))
}

/// The parent of the cgroups that limit devices. Under cgroups v2 that needs no controller.
pub(crate) fn device_parent(mounted: &[Hierarchy]) -> Result<PathBuf, String> {
    parent("devices", mounted).map(|(it, _)| it).or_else(|why| {
        let mount = mounted.iter().find(|it| it.unified).ok_or(why)?;
        let top = Scope::own().map_or_else(|| mount.place.clone(), Scope::cgroup);
        Ok(top.join(CGROUP_PARENT))
    })
}

/// The name of a task's cgroup in every hierarchy.
pub(crate) fn group_name(node: NodeId, launch: LaunchIndex) -> String {
    format!("{node}.{}", launch.0)
}

impl Controller {
    /// Tests the controller with a temporary cgroup.
    fn of(control: Control, parent: PathBuf, unified: bool) -> Result<Controller, String> {
        let cpu_count = std::thread::available_parallelism().map_or(1, NonZero::get);
        let enabled = |control| Controller {
            control,
            parent: parent.clone(),
            unified,
            cpu_count,
        };
        if let Control::Memory { .. } = control {
            // Not every kernel has swap accounting.
            let memory = |swap| enabled(Control::Memory { swap }).tested();
            return memory(true).or_else(|_| memory(false));
        }
        enabled(control).tested()
    }

    fn tested(self) -> Result<Controller, String> {
        let some = Resources::parse("cpus:1;mem:64").expect("they are well-formed");
        let folder = self.parent.join(format!("trial.{}", std::process::id()));
        let none = ResourceLimits::default();
        shoal_keeper::probe_cgroup(&self.group(folder.display().to_string(), &some, none))
            .map(|()| self)
    }

    pub fn group(&self, folder: String, resources: &Resources, limits: ResourceLimits) -> Group {
        let values = self.values(resources, limits);
        let (values, later) = match self.control.controller() {
            "cpu" => (Vec::new(), values),
            _ => (values, Vec::new()),
        };
        Group {
            folder,
            around: self.parent_values(),
            values,
            later,
        }
    }

    /// The files and values of the parent cgroup. All tasks together weigh as much as one busy process per CPU.
    fn parent_values(&self) -> Vec<(String, String)> {
        let mut values = Vec::new();
        if self.unified {
            let enable = format!("+{}", cgroups::unified_name(self.control.controller()));
            if matches!(self.control, Control::IoAccounting | Control::DiskWeight(_)) {
                // systemd disables the `io` controller for all cgroups while no unit uses it.
                values.push(("../cgroup.subtree_control", enable.clone()));
            }
            values.push(("cgroup.subtree_control", enable));
        }
        if self.control == Control::Shares {
            values.push(match self.unified {
                true => ("cpu.weight", total_cpu_weight(self.cpu_count).to_string()),
                false => ("cpu.shares", (1024 * self.cpu_count).to_string()),
            });
        }
        owned(values)
    }

    /// The files and values of a task's cgroup. Source: Mesos' isolators, including their minimums.
    fn values(&self, resources: &Resources, limits: ResourceLimits) -> Vec<(String, String)> {
        let cpus = thousandths(resources.scalar("cpus"));
        let values = match (self.control, self.unified) {
            (Control::CpuAccounting | Control::IoAccounting, _) => Vec::new(),
            (Control::Shares, false) => {
                vec![("cpu.shares", (cpus * 1024 / 1000).max(2).to_string())]
            }
            (Control::Shares, true) => {
                vec![("cpu.weight", (cpus / 10).clamp(1, 10_000).to_string())]
            }
            (Control::Quota(tasks), unified) => {
                let own =
                    (tasks == QuotaScope::All).then_some(Ceiling::Amount(resources.scalar("cpus")));
                quota(limits.cpus.or(own), unified)
            }
            (Control::Memory { swap }, unified) => {
                memory(resources.scalar("mem"), limits.mem, swap, unified)
            }
            (Control::Pids(most), _) => vec![("pids.max", most.to_string())],
            (Control::DiskWeight(sharing), unified) => {
                let (file, most) = sharing.weight(unified);
                vec![(file, (cpus / 10).clamp(1, most).to_string())]
            }
        };
        owned(values)
    }
}

/// The v2 weight of all tasks together: that of one busy process per CPU.
pub(super) fn total_cpu_weight(cpus: usize) -> usize {
    (100 * cpus).min(10_000)
}

pub(crate) fn thousandths(amount: Amount) -> u64 {
    u64::try_from(amount.0).unwrap_or(0)
}

/// The CFS quota, in microseconds per [`PERIOD`].
fn quota(cpus: Option<Ceiling>, unified: bool) -> Vec<(&'static str, String)> {
    let quota = match cpus {
        Some(Ceiling::Amount(cpus)) => Some(thousandths(cpus).saturating_mul(100).max(1000)),
        Some(Ceiling::Infinite) | None => None,
    };
    let text = |none: &str| quota.map_or_else(|| none.to_owned(), |quota| quota.to_string());
    match unified {
        true => vec![("cpu.max", format!("{} {PERIOD}", text("max")))],
        false => vec![
            ("cpu.cfs_period_us", PERIOD.to_string()),
            ("cpu.cfs_quota_us", text("-1")),
        ],
    }
}

/// Skips writing an unlimited quota, which is the default and is as slow as setting one. Only an executor's quota
/// changes later.
pub(crate) fn omit_no_quota(group: &mut Group) {
    let none = [false, true].map(|unified| owned(quota(None, unified)));
    for none in none {
        if none.iter().all(|value| group.later.contains(value)) {
            group.later.retain(|value| !none.contains(value));
        }
    }
}

fn memory(
    request: Amount,
    limit: Option<Ceiling>,
    swap: bool,
    unified: bool,
) -> Vec<(&'static str, String)> {
    let bytes = |mem: Amount| thousandths(mem).saturating_mul(MEBIBYTE) / 1000;
    let most = match limit.unwrap_or(Ceiling::Amount(request)) {
        Ceiling::Amount(mem) => Some(bytes(mem).max(limits::TASK_MEMORY_LEAST)),
        Ceiling::Infinite => None,
    };
    let text = |none: &str| most.map_or_else(|| none.to_owned(), |most| most.to_string());
    let request = bytes(request).to_string();
    let mut values = match unified {
        true => vec![
            ("memory.low", request),
            ("memory.max", text("max")),
            ("memory.oom.group", "1".to_owned()),
        ],
        false => vec![
            ("memory.soft_limit_in_bytes", request),
            ("memory.limit_in_bytes", text("-1")),
        ],
    };
    if swap {
        values.push(match unified {
            true => ("memory.swap.max", "0".to_owned()),
            false => ("memory.memsw.limit_in_bytes", text("-1")),
        });
    }
    values
}

fn owned(values: Vec<(&str, String)>) -> Vec<(String, String)> {
    let values = values.into_iter();
    values
        .map(|(file, value)| (file.to_owned(), value))
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub fn enabled(control: Control, unified: bool) -> Controller {
        Controller {
            control,
            parent: PathBuf::from("/groups/shoal"),
            unified,
            cpu_count: 2,
        }
    }

    fn written(control: Control, unified: bool, resources: &str) -> String {
        limited(control, unified, resources, ResourceLimits::default())
    }

    fn limited(control: Control, unified: bool, resources: &str, limits: ResourceLimits) -> String {
        let values =
            enabled(control, unified).values(&Resources::parse(resources).unwrap(), limits);
        let lines = values.iter().map(|(file, value)| format!("{file} {value}"));
        lines.collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn cgroup_values_match_mesos() {
        let some = "cpus:0.5;mem:64";
        assert_eq!(written(Control::Shares, false, some), "cpu.shares 512");
        assert_eq!(written(Control::Shares, true, some), "cpu.weight 50");
        assert_eq!(
            written(Control::Shares, false, "cpus:0.001"),
            "cpu.shares 2"
        );
        assert_eq!(
            written(Control::Quota(QuotaScope::All), false, some),
            "cpu.cfs_period_us 100000; cpu.cfs_quota_us 50000"
        );
        assert_eq!(
            written(Control::Quota(QuotaScope::All), true, "cpus:0.001"),
            "cpu.max 1000 100000"
        );
        assert_eq!(
            written(Control::Memory { swap: true }, false, some),
            "memory.soft_limit_in_bytes 67108864; memory.limit_in_bytes 67108864; \
             memory.memsw.limit_in_bytes 67108864"
        );
        assert_eq!(
            written(Control::Memory { swap: true }, true, "cpus:1;mem:8"),
            "memory.low 8388608; memory.max 33554432; memory.oom.group 1; memory.swap.max 0"
        );
        assert_eq!(written(Control::Pids(7), true, some), "pids.max 7");
    }

    #[test]
    fn io_weights_follow_cpus() {
        let (bfq, cost) = (
            Control::DiskWeight(Sharing::Bfq),
            Control::DiskWeight(Sharing::Cost),
        );
        assert_eq!(written(bfq, false, "cpus:0.5"), "blkio.bfq.weight 50");
        assert_eq!(written(bfq, true, "cpus:64"), "io.bfq.weight 1000");
        assert_eq!(written(cost, true, "cpus:64"), "io.weight 6400");
        assert_eq!(written(cost, true, "cpus:0.001"), "io.weight 1");
        assert_eq!(written(Control::IoAccounting, true, "cpus:1"), "");
        let around = enabled(cost, true).parent_values();
        let enabled = around.iter().filter(|(_, value)| value == "+io");
        assert_eq!(enabled.count(), 2);
    }

    #[test]
    fn limits_override_requests() {
        let most = |cpus, mem| ResourceLimits {
            cpus: Some(cpus),
            mem: Some(mem),
        };
        let some = most(
            Ceiling::Amount(Amount(2000)),
            Ceiling::Amount(Amount(128_000)),
        );
        let none = most(Ceiling::Infinite, Ceiling::Infinite);
        let of = |control, unified, limits| limited(control, unified, "cpus:0.5;mem:64", limits);
        for tasks in [QuotaScope::All, QuotaScope::Limited] {
            assert_eq!(
                of(Control::Quota(tasks), true, some),
                "cpu.max 200000 100000"
            );
            assert_eq!(of(Control::Quota(tasks), true, none), "cpu.max max 100000");
            assert_eq!(
                of(Control::Quota(tasks), false, none),
                "cpu.cfs_period_us 100000; cpu.cfs_quota_us -1"
            );
        }
        assert_eq!(
            written(Control::Quota(QuotaScope::Limited), true, "cpus:0.5"),
            "cpu.max max 100000"
        );
        let memory = Control::Memory { swap: true };
        assert_eq!(
            of(memory, false, some),
            "memory.soft_limit_in_bytes 67108864; memory.limit_in_bytes 134217728; \
             memory.memsw.limit_in_bytes 134217728"
        );
        assert_eq!(
            of(memory, true, none),
            "memory.low 67108864; memory.max max; memory.oom.group 1; memory.swap.max 0"
        );
    }

    #[test]
    fn only_an_unlimited_quota_is_omitted() {
        let resources = Resources::parse("cpus:1").unwrap();
        for unified in [false, true] {
            let group = |control| {
                enabled(control, unified).group(
                    String::new(),
                    &resources,
                    ResourceLimits::default(),
                )
            };
            let (shares, all) = (
                group(Control::Shares),
                group(Control::Quota(QuotaScope::All)),
            );
            let mut both = group(Control::Quota(QuotaScope::Limited));
            both.later.extend(shares.later.clone());
            omit_no_quota(&mut both);
            assert_eq!(both.later, shares.later);
            let mut kept = all.clone();
            omit_no_quota(&mut kept);
            assert_eq!(kept, all);
        }
    }
}
