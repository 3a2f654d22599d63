//! The hosts of agents, including what Shoal did not start.

use shoal_catalogue::{self as catalogue, Metric};

use crate::panel::{Board, Look, Row, Unit, lines, number, panel, row};
use crate::query::{rate, shown};

const BY_HOST: &str = "{{instance}}";
const BY_MOUNT: &str = "{{instance}} {{mountpoint}}";
const BY_DIRECTION: &str = "{{instance}} {{device}} {{direction}}";

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "machine",
        title: "Shoal: machines",
        about: "The CPUs, memory, disks, network and temperature of agents' hosts.",
        variable: None,
        rows: vec![highest(), compute(), storage(), others()],
    }
}

/// The share of each host's CPU time in these modes.
fn cpu(modes: &str) -> String {
    let sum = |modes| {
        format!(
            "sum by (job, instance) ({})",
            rate(&catalogue::HOST_CPU, &[("mode", modes)])
        )
    };
    format!("{} / {}", sum(modes), sum("~.+"))
}

fn memory(kind: &str) -> String {
    shown(&catalogue::HOST_MEMORY, &[("kind", kind)])
}

fn memory_used() -> String {
    format!(
        "1 - {} / ignoring (kind) {}",
        memory("available"),
        memory("total")
    )
}

fn used(free: &Metric, total: &Metric) -> String {
    format!("1 - {} / {}", shown(free, &[]), shown(total, &[]))
}

fn space_used() -> String {
    used(
        &catalogue::HOST_FILESYSTEM_AVAILABLE,
        &catalogue::HOST_FILESYSTEM_SIZE,
    )
}

fn inodes_used() -> String {
    used(
        &catalogue::HOST_FILESYSTEM_INODES_FREE,
        &catalogue::HOST_FILESYSTEM_INODES,
    )
}

fn highest() -> Row {
    let most = |title, expression: String| number(title, Unit::Share, format!("max({expression})"));
    row(
        "The fullest machine",
        vec![
            most("CPU", cpu("~user|system")),
            most("Memory", memory_used()),
            most("Space", space_used()),
            most("Inodes", inodes_used()),
        ],
    )
}

fn compute() -> Row {
    let load = shown(&catalogue::HOST_LOAD, &[("period", "1m")]);
    let load = format!(
        "{load} / ignoring (period) {}",
        shown(&catalogue::HOST_CPUS, &[])
    );
    let swap = format!(
        "{} - ignoring (kind) {}",
        memory("swap_total"),
        memory("swap_free")
    );
    row(
        "CPU and memory",
        vec![
            lines("CPU used", Unit::Share, BY_HOST, cpu("~user|system")),
            panel(
                "CPU waiting for disks or the hypervisor",
                Look::Lines,
                Unit::Share,
            )
            .with("{{instance}} iowait", cpu("iowait"))
            .with("{{instance}} steal", cpu("steal")),
            lines("Load per CPU", Unit::Count, BY_HOST, load),
            lines(
                "Pressure",
                Unit::Share,
                "{{instance}} {{resource}}",
                rate(&catalogue::HOST_STALLED, &[]),
            ),
            lines("Memory used", Unit::Share, BY_HOST, memory_used()),
            lines("Swap used", Unit::Bytes, BY_HOST, swap),
        ],
    )
}

fn storage() -> Row {
    row(
        "Disks",
        vec![
            lines("Space used", Unit::Share, BY_MOUNT, space_used()),
            lines("Inodes used", Unit::Share, BY_MOUNT, inodes_used()),
            lines(
                "Disk traffic",
                Unit::BytesPerSecond,
                BY_DIRECTION,
                rate(&catalogue::HOST_DISK_BYTES, &[]),
            ),
            lines(
                "Disk busy",
                Unit::Share,
                "{{instance}} {{device}}",
                rate(&catalogue::HOST_DISK_BUSY, &[]),
            ),
        ],
    )
}

fn others() -> Row {
    row(
        "Network, temperature and history",
        vec![
            lines(
                "Network traffic",
                Unit::BytesPerSecond,
                BY_DIRECTION,
                rate(&catalogue::HOST_NETWORK_BYTES, &[]),
            ),
            lines(
                "Temperature in °C",
                Unit::Count,
                "{{instance}} {{sensor}}",
                shown(&catalogue::HOST_TEMPERATURE, &[]),
            ),
            lines(
                "Size of the usage history",
                Unit::Bytes,
                BY_HOST,
                shown(&catalogue::HISTORY_BYTES, &[]),
            ),
            lines(
                "Faults of the usage history",
                Unit::PerSecond,
                "{{instance}} {{cause}}",
                rate(&catalogue::HISTORY_FAILURES, &[]),
            ),
        ],
    )
}
