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
pub(super) const MEBIBYTE: u64 = 1024 * 1024;
/// The CFS period, in microseconds. Source: Mesos.
pub(super) const PERIOD: u64 = 100_000;

/// The remedy for a kernel that boots without the memory controller.
pub const ENABLE_MEMORY_CGROUP: &str = "add cgroup_enable=memory to the kernel's command line \
    (on Raspberry Pi OS, in /boot/firmware/cmdline.txt), and reboot";

/// A controller that was tested and is in use.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub by: By,
    /// The parent of all task cgroups.
    pub parent: PathBuf,
    unified: bool,
    /// The host's CPU count.
    processors: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Shares,
    Quota(Whose),
    /// CPU accounting only.
    Time,
    Memory {
        swap: bool,
    },
    Pids(u32),
    /// I/O accounting only.
    Transfers,
    DiskWeight(Sharing),
}

/// Which tasks get a CFS quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Whose {
    All,
    /// Tasks with a CPU limit.
    Limited,
}

impl By {
    pub fn controller(self) -> &'static str {
        match self {
            By::Shares | By::Quota(_) => "cpu",
            By::Time => "cpuacct",
            By::Memory { .. } => "memory",
            By::Pids(_) => "pids",
            By::Transfers | By::DiskWeight(_) => "blkio",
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
            // A running command may have switched the group kill off.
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
pub(super) fn find(by: By, mounted: &[Hierarchy]) -> Result<Option<Held>, String> {
    let controller = by.controller();
    if by == By::Time && !mounted.iter().any(|mount| mount.has(controller)) {
        // cgroups v2 always accounts CPU time.
        return Ok(None);
    }
    let (parent, unified) = parent(controller, mounted)?;
    Held::of(by, parent, unified).map(Some)
}

/// The parent of task cgroups for a controller, and whether it is in the v2 hierarchy.
///
/// # Errors
/// The controller is unavailable.
pub(super) fn parent(controller: &str, mounted: &[Hierarchy]) -> Result<(PathBuf, bool), String> {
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
pub(super) fn device_parent(mounted: &[Hierarchy]) -> Result<PathBuf, String> {
    parent("devices", mounted).map(|(it, _)| it).or_else(|why| {
        let mount = mounted.iter().find(|it| it.unified).ok_or(why)?;
        let top = Scope::own().map_or_else(|| mount.place.clone(), Scope::cgroup);
        Ok(top.join(CGROUP_PARENT))
    })
}

/// The name of a task's cgroup in every hierarchy.
pub(super) fn group_name(node: NodeId, launch: LaunchIndex) -> String {
    format!("{node}.{}", launch.0)
}

impl Held {
    /// Tests the controller with a temporary cgroup.
    fn of(by: By, parent: PathBuf, unified: bool) -> Result<Held, String> {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let held = |by| Held {
            by,
            parent: parent.clone(),
            unified,
            processors,
        };
        match by {
            // Not every kernel has swap accounting.
            By::Memory { .. } => held(By::Memory { swap: true })
                .tried()
                .or_else(|_| held(By::Memory { swap: false }).tried()),
            By::Shares
            | By::Quota(_)
            | By::Time
            | By::Pids(_)
            | By::Transfers
            | By::DiskWeight(_) => held(by).tried(),
        }
    }

    fn tried(self) -> Result<Held, String> {
        let some = Resources::parse("cpus:1;mem:64").expect("they are well-formed");
        let folder = self.parent.join(format!("trial.{}", std::process::id()));
        let none = ResourceLimits::default();
        shoal_keeper::try_out(&self.group(folder.display().to_string(), &some, none)).map(|()| self)
    }

    pub fn group(&self, folder: String, resources: &Resources, limits: ResourceLimits) -> Group {
        let values = self.values(resources, limits);
        let (values, later) = match self.by {
            By::Shares | By::Quota(_) => (Vec::new(), values),
            By::Time | By::Memory { .. } | By::Pids(_) | By::Transfers | By::DiskWeight(_) => {
                (values, Vec::new())
            }
        };
        Group {
            folder,
            around: self.around(),
            values,
            later,
        }
    }

    /// The files and values of the parent cgroup. All tasks together weigh as much as one busy process per CPU.
    fn around(&self) -> Vec<(String, String)> {
        let mut values = Vec::new();
        if self.unified {
            let enable = format!("+{}", cgroups::unified_name(self.by.controller()));
            if matches!(self.by, By::Transfers | By::DiskWeight(_)) {
                // systemd switches it off for all groups while none uses it.
                values.push(("../cgroup.subtree_control", enable.clone()));
            }
            values.push(("cgroup.subtree_control", enable));
        }
        if self.by == By::Shares {
            values.push(match self.unified {
                true => ("cpu.weight", total_cpu_weight(self.processors).to_string()),
                false => ("cpu.shares", (1024 * self.processors).to_string()),
            });
        }
        owned(values)
    }

    /// The files and values of a task's cgroup. Source: Mesos' isolators, including their minimums.
    fn values(&self, resources: &Resources, limits: ResourceLimits) -> Vec<(String, String)> {
        let cpus = thousandths(resources.scalar("cpus"));
        let values = match (self.by, self.unified) {
            (By::Time | By::Transfers, _) => Vec::new(),
            (By::Shares, false) => vec![("cpu.shares", (cpus * 1024 / 1000).max(2).to_string())],
            (By::Shares, true) => {
                vec![("cpu.weight", (cpus / 10).clamp(1, 10_000).to_string())]
            }
            (By::Quota(whose), unified) => {
                let own =
                    (whose == Whose::All).then_some(Ceiling::Amount(resources.scalar("cpus")));
                quota(limits.cpus.or(own), unified)
            }
            (By::Memory { swap }, unified) => {
                memory(resources.scalar("mem"), limits.mem, swap, unified)
            }
            (By::Pids(most), _) => vec![("pids.max", most.to_string())],
            (By::DiskWeight(sharing), unified) => {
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

pub(super) fn thousandths(amount: Amount) -> u64 {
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
pub(super) fn omit_no_quota(group: &mut Group) {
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
pub(super) mod tests {
    use super::*;

    pub fn held(by: By, unified: bool) -> Held {
        Held {
            by,
            parent: PathBuf::from("/groups/shoal"),
            unified,
            processors: 2,
        }
    }

    fn written(by: By, unified: bool, resources: &str) -> String {
        limited(by, unified, resources, ResourceLimits::default())
    }

    fn limited(by: By, unified: bool, resources: &str, limits: ResourceLimits) -> String {
        let values = held(by, unified).values(&Resources::parse(resources).unwrap(), limits);
        let lines = values.iter().map(|(file, value)| format!("{file} {value}"));
        lines.collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn resources_come_to_what_mesos_makes_of_them() {
        let some = "cpus:0.5;mem:64";
        assert_eq!(written(By::Shares, false, some), "cpu.shares 512");
        assert_eq!(written(By::Shares, true, some), "cpu.weight 50");
        assert_eq!(written(By::Shares, false, "cpus:0.001"), "cpu.shares 2");
        assert_eq!(
            written(By::Quota(Whose::All), false, some),
            "cpu.cfs_period_us 100000; cpu.cfs_quota_us 50000"
        );
        assert_eq!(
            written(By::Quota(Whose::All), true, "cpus:0.001"),
            "cpu.max 1000 100000"
        );
        assert_eq!(
            written(By::Memory { swap: true }, false, some),
            "memory.soft_limit_in_bytes 67108864; memory.limit_in_bytes 67108864; \
             memory.memsw.limit_in_bytes 67108864"
        );
        assert_eq!(
            written(By::Memory { swap: true }, true, "cpus:1;mem:8"),
            "memory.low 8388608; memory.max 33554432; memory.oom.group 1; memory.swap.max 0"
        );
        assert_eq!(written(By::Pids(7), true, some), "pids.max 7");
    }

    #[test]
    fn disks_are_shared_as_processors_are() {
        let (bfq, cost) = (By::DiskWeight(Sharing::Bfq), By::DiskWeight(Sharing::Cost));
        assert_eq!(written(bfq, false, "cpus:0.5"), "blkio.bfq.weight 50");
        assert_eq!(written(bfq, true, "cpus:64"), "io.bfq.weight 1000");
        assert_eq!(written(cost, true, "cpus:64"), "io.weight 6400");
        assert_eq!(written(cost, true, "cpus:0.001"), "io.weight 1");
        assert_eq!(written(By::Transfers, true, "cpus:1"), "");
        let around = held(cost, true).around();
        let enabled = around.iter().filter(|(_, value)| value == "+io");
        assert_eq!(enabled.count(), 2);
    }

    #[test]
    fn limits_go_before_resources() {
        let most = |cpus, mem| ResourceLimits {
            cpus: Some(cpus),
            mem: Some(mem),
        };
        let some = most(
            Ceiling::Amount(Amount(2000)),
            Ceiling::Amount(Amount(128_000)),
        );
        let none = most(Ceiling::Infinite, Ceiling::Infinite);
        let of = |by, unified, limits| limited(by, unified, "cpus:0.5;mem:64", limits);
        for whose in [Whose::All, Whose::Limited] {
            assert_eq!(of(By::Quota(whose), true, some), "cpu.max 200000 100000");
            assert_eq!(of(By::Quota(whose), true, none), "cpu.max max 100000");
            assert_eq!(
                of(By::Quota(whose), false, none),
                "cpu.cfs_period_us 100000; cpu.cfs_quota_us -1"
            );
        }
        assert_eq!(
            written(By::Quota(Whose::Limited), true, "cpus:0.5"),
            "cpu.max max 100000"
        );
        let memory = By::Memory { swap: true };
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
    fn only_a_quota_that_is_none_is_omitted() {
        let resources = Resources::parse("cpus:1").unwrap();
        for unified in [false, true] {
            let group =
                |by| held(by, unified).group(String::new(), &resources, ResourceLimits::default());
            let (shares, all) = (group(By::Shares), group(By::Quota(Whose::All)));
            let mut both = group(By::Quota(Whose::Limited));
            both.later.extend(shares.later.clone());
            omit_no_quota(&mut both);
            assert_eq!(both.later, shares.later);
            let mut kept = all.clone();
            omit_no_quota(&mut kept);
            assert_eq!(kept, all);
        }
    }
}
