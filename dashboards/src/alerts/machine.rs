//! The file systems of agents' hosts.

use shoal_catalogue::{self as catalogue, Metric};

use crate::alert::{Alert, Labels};
use crate::query::select;

const SIZE: &str =
    r#"shoal_host_filesystem_size_bytes{job="shoal",instance="a",mountpoint="/srv"}"#;
const AVAILABLE: &str =
    r#"shoal_host_filesystem_available_bytes{job="shoal",instance="a",mountpoint="/srv"}"#;
const INODES: &str = r#"shoal_host_filesystem_inodes{job="shoal",instance="a",mountpoint="/srv"}"#;
const INODES_FREE: &str =
    r#"shoal_host_filesystem_inodes_free{job="shoal",instance="a",mountpoint="/srv"}"#;
const LABELS: Labels = &[("job", "shoal"), ("instance", "a"), ("mountpoint", "/srv")];

/// The metrics of what is free, and of the total.
type Capacity = (&'static Metric, &'static Metric);
const OF_SPACE: Capacity = (
    &catalogue::HOST_FILESYSTEM_AVAILABLE,
    &catalogue::HOST_FILESYSTEM_SIZE,
);
const OF_INODES: Capacity = (
    &catalogue::HOST_FILESYSTEM_INODES_FREE,
    &catalogue::HOST_FILESYSTEM_INODES,
);

const NO_SPACE: &str =
    "When the file system is full, tasks that write to it fail, and databases can stop.";
const NO_INODES: &str = "Without a free inode, no file can be created, even if space is free.";
const LOOK_AT_SPACE: &[&str] = &[
    "Panel *Space used* of the dashboard *machine*, or `shoal top --history 7d --agent NAME`: since when does it grow?",
    "`du -xh -d 2 MOUNTPOINT` on the machine.",
];
const FREE_SPACE: &[&str] =
    &["Remove files, move a volume to another agent, or enlarge the file system."];
const LOOK_AT_INODES: &[&str] = &[
    "Panel *Inodes used* of the dashboard *machine*.",
    "`du -x --inodes -d 3 MOUNTPOINT` on the machine: caches and session stores often hold many small files.",
];
const FREE_INODES: &[&str] = &["Remove small files, or enlarge the file system."];

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![
        space_filling(),
        space_almost_full(),
        inodes_filling(),
        inodes_almost_full(),
    ]
}

fn free_below((free, total): Capacity, share: &str) -> String {
    format!("{} / {} < {share}", select(free, &[]), select(total, &[]))
}

/// Matches a disk that is 90% full, or will be full within a day. The prediction applies only above
/// 75%, because a large download would otherwise raise the alert.
fn filling(capacity: Capacity) -> String {
    let trend = format!("predict_linear({}[6h], 86400) < 0", select(capacity.0, &[]));
    format!(
        "{} or ({} and {trend})",
        free_below(capacity, "0.1"),
        free_below(capacity, "0.25")
    )
}

fn space_filling() -> Alert {
    Alert::warning("ShoalHostDiskFilling", "30m", filling(OF_SPACE))
        .says(
            "{{ $labels.mountpoint }} on {{ $labels.instance }} is 90 % full, or will be full within a day",
            NO_SPACE,
        )
        .steps(LOOK_AT_SPACE, FREE_SPACE)
        .fires(&[(AVAILABLE, "2400-1x160"), (SIZE, "10000x160")], LABELS)
        .quiet(&[(AVAILABLE, "1500x160"), (SIZE, "10000x160")])
}

fn space_almost_full() -> Alert {
    Alert::critical(
        "ShoalHostDiskAlmostFull",
        "2m",
        free_below(OF_SPACE, "0.03"),
    )
    .says(
        "less than 3 % of {{ $labels.mountpoint }} on {{ $labels.instance }} is free",
        NO_SPACE,
    )
    .steps(LOOK_AT_SPACE, FREE_SPACE)
    .fires(&[(AVAILABLE, "2x160"), (SIZE, "100x160")], LABELS)
    .quiet(&[(AVAILABLE, "5x160"), (SIZE, "100x160")])
}

fn inodes_filling() -> Alert {
    Alert::warning("ShoalHostInodesFilling", "30m", filling(OF_INODES))
        .says(
            "{{ $labels.mountpoint }} on {{ $labels.instance }} has used 90 % of its inodes, or will run out within a day",
            NO_INODES,
        )
        .steps(LOOK_AT_INODES, FREE_INODES)
        .fires(&[(INODES_FREE, "900x160"), (INODES, "10000x160")], LABELS)
        .quiet(&[(INODES_FREE, "9000-10x160"), (INODES, "10000x160")])
}

fn inodes_almost_full() -> Alert {
    Alert::critical("ShoalHostInodesAlmostFull", "2m", free_below(OF_INODES, "0.03"))
        .says(
            "less than 3 % of the inodes of {{ $labels.mountpoint }} on {{ $labels.instance }} are free",
            NO_INODES,
        )
        .steps(LOOK_AT_INODES, FREE_INODES)
        .fires(&[(INODES_FREE, "2x160"), (INODES, "100x160")], LABELS)
        .quiet(&[(INODES_FREE, "5x160"), (INODES, "100x160")])
}
