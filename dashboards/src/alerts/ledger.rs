//! Alerts about the ledger and the disks under it.

use shoal_catalogue as catalogue;

use super::of_masters;
use crate::alert::Alert;
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![
        behind(),
        stale(),
        commit_slow(),
        disk_full(),
        unavailable(),
        dropped(),
        busy(),
        backup_failing(),
        backup_old(),
    ]
}

fn backup_old() -> Alert {
    let taken = select(&catalogue::BACKUP_TAKEN, &[]);
    let interval = select(&catalogue::BACKUP_INTERVAL, &[]);
    // A master without a backup counts from its start.
    let started = select(&catalogue::PROCESS_START, &[]);
    Alert::warning(
        "ShoalBackupOld",
        "15m",
        format!("time() - ({taken} > 0 or {started}) > 2 * ({interval} > 0)"),
    )
    .says(
        "The newest backup on {{ $labels.instance }} is older than two backup intervals",
        "A restore from this master's backups would lose every change since then.",
    )
    .steps(
        &["`shoal cluster backups` on that master shows its backups and the last error."],
        &[
            "Fix the error. A backup needs a leader, and free space in `backup_dir`.",
            "Until then, take one with `shoal backup`.",
        ],
    )
    .fires(
        &[
            (
                r#"shoal_backup_last_success_timestamp_seconds{job="shoal",instance="m1"}"#,
                "60x160",
            ),
            (
                r#"shoal_backup_interval_seconds{job="shoal",instance="m1"}"#,
                "600x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "m1")],
    )
    .quiet(&[
        (
            r#"shoal_backup_last_success_timestamp_seconds{job="shoal",instance="m1"}"#,
            "60x160",
        ),
        (
            r#"shoal_backup_interval_seconds{job="shoal",instance="m1"}"#,
            "3600x160",
        ),
        (
            r#"shoal_backup_last_success_timestamp_seconds{job="shoal",instance="a"}"#,
            "0x160",
        ),
        (
            r#"shoal_backup_interval_seconds{job="shoal",instance="a"}"#,
            "0x160",
        ),
        (
            r#"shoal_backup_last_success_timestamp_seconds{job="shoal",instance="new"}"#,
            "0x160",
        ),
        (
            r#"shoal_backup_interval_seconds{job="shoal",instance="new"}"#,
            "600x160",
        ),
        (
            r#"process_start_time_seconds{job="shoal",instance="new"}"#,
            "_x80 1200x80",
        ),
    ])
}

fn backup_failing() -> Alert {
    let failed = select(&catalogue::BACKUPS, &[("result", "failed")]);
    const SERIES: &str = r#"shoal_backups_total{job="shoal",instance="a",result="failed"}"#;
    let expression = format!("sum by (job, instance) (increase({failed}[5m])) > 0");
    Alert::warning("ShoalBackupFailing", "10m", expression)
        .says(
            "{{ $labels.instance }} cannot take its scheduled backups",
            "It retries every minute, and keeps its older backups.",
        )
        .steps(
            &["`shoal cluster backups` on that master shows the error."],
            &["Free disk space, or set `backup_dir` to a writable directory."],
        )
        .fires(
            &[(SERIES, "0+1x160")],
            &[("job", "shoal"), ("instance", "a")],
        )
        .quiet(&[(SERIES, "3x160")])
}

fn behind() -> Alert {
    let applied = select(&catalogue::LEDGER_APPLIED, &[]);
    let far = format!("(max by (job) ({applied}) - on (job) group_right () {applied}) > 10000");
    Alert::warning("ShoalReplicaBehind", "2m", of_masters(&far))
        .says(
            "{{ $labels.instance }} is more than 10 000 entries behind",
            "Reads on this master block until it has caught up, and it cannot lead until then.",
        )
        .steps(
            &[
                "Panel *Log sync latency, p99*: is this master's disk slower than the others?",
                "Panel *Snapshots*: is this master receiving a snapshot?",
            ],
            &["Give the master a faster disk, or stop other processes that use the disk."],
        )
        .fires(
            &[
                (
                    r#"shoal_ledger_applied_index{job="shoal",instance="a"}"#,
                    "50000x160",
                ),
                (
                    r#"shoal_ledger_applied_index{job="shoal",instance="b"}"#,
                    "100x160",
                ),
                (
                    r#"shoal_node_info{job="shoal",instance="b",name="b",roles="agent,master"}"#,
                    "1x160",
                ),
            ],
            &[("job", "shoal"), ("instance", "b")],
        )
        .quiet(&[
            (
                r#"shoal_ledger_applied_index{job="shoal",instance="a"}"#,
                "50000x160",
            ),
            (
                r#"shoal_ledger_applied_index{job="shoal",instance="b"}"#,
                "0x160",
            ),
            (
                r#"shoal_node_info{job="shoal",instance="b",name="b",roles="agent"}"#,
                "1x160",
            ),
        ])
}

fn stale() -> Alert {
    let age = select(&catalogue::LEDGER_AGE, &[]);
    Alert::warning(
        "ShoalReplicaStale",
        "30s",
        of_masters(&format!("{age} > 10")),
    )
    .says(
        "{{ $labels.instance }} has had no contact with a leader for more than 10 s",
        "The master serves outdated data for `?stale=ok`, and refuses all other requests.",
    )
    .steps(
        &["`shoal leader --addr` with another master: is there a leader?"],
        &["Repair this master's network. It then catches up automatically."],
    )
    .fires(
        &[
            (
                r#"shoal_ledger_age_seconds{job="shoal",instance="a"}"#,
                "0+15x160",
            ),
            (
                r#"shoal_node_info{job="shoal",instance="a",name="a",roles="master"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_ledger_age_seconds{job="shoal",instance="a"}"#,
            "0x159 15",
        ),
        (
            r#"shoal_node_info{job="shoal",instance="a",name="a",roles="master"}"#,
            "1x160",
        ),
    ])
}

fn commit_slow() -> Alert {
    let name = catalogue::DISK_SECONDS.name;
    Alert::warning(
        "ShoalDiskSlow",
        "5m",
        format!(
            "histogram_quantile(0.99, sum by (job, instance, le) (rate({name}_bucket[5m]))) > 0.25"
        ),
    )
    .says(
        "the p99 log sync latency of {{ $labels.instance }} is above 0.25 s",
        "Every write waits for a majority of the disks. One slow disk is tolerated on a follower, but slows all \
         writes on the leader.",
    )
    .steps(
        &["Panels *Disk* of the dashboard *masters*: when did it start, and which masters are affected?"],
        &[
            "Put the data directory on a dedicated local disk.",
            "`shoal quorum transfer` moves the leadership to a master with a faster disk.",
        ],
    )
    .fires(
        &[
            (
                r#"shoal_disk_persist_duration_seconds_bucket{job="shoal",instance="a",le="0.25"}"#,
                "0+1x160",
            ),
            (
                r#"shoal_disk_persist_duration_seconds_bucket{job="shoal",instance="a",le="0.5"}"#,
                "0+9x160",
            ),
            (
                r#"shoal_disk_persist_duration_seconds_bucket{job="shoal",instance="a",le="+Inf"}"#,
                "0+9x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_disk_persist_duration_seconds_bucket{job="shoal",instance="a",le="0.1"}"#,
            "0+9x160",
        ),
        (
            r#"shoal_disk_persist_duration_seconds_bucket{job="shoal",instance="a",le="+Inf"}"#,
            "0+9x160",
        ),
    ])
}

fn disk_full() -> Alert {
    let full = select(&catalogue::DISK_FULL, &[]);
    Alert::critical("ShoalDiskFull", "30s", format!("{full} == 1"))
        .says(
            "the log disk of {{ $labels.instance }} is full",
            "This master keeps its committed data but accepts no new entries. If a majority of the masters is \
             affected, all writes stop.",
        )
        .steps(
            &["`df` and `du` on the data directory's file system: what uses the space?"],
            &["Free disk space. The master resumes automatically, without data loss."],
        )
        .fires(
            &[(r#"shoal_disk_full{job="shoal",instance="a"}"#, "1x160")],
            &[("job", "shoal"), ("instance", "a")],
        )
        .quiet(&[(r#"shoal_disk_full{job="shoal",instance="a"}"#, "1x80 0x80")])
}

fn unavailable() -> Alert {
    let requests = select(&catalogue::MASTER_UNAVAILABLE, &[]);
    Alert::warning(
        "ShoalRequestsUnavailable",
        "5m",
        format!("sum by (job) (rate({requests}[5m])) > 0.1"),
    )
    .says(
        "requests time out waiting for a leader",
        "Clients get 503 and retry. A normal leader change fails no requests, so the problem lasts longer than an \
         election.",
    )
    .steps(
        &["Alerts *ShoalNoLeader*, *ShoalLeaderUnstable* and *ShoalMasterCutOff*: is one firing?"],
        &["Resolve those alerts first. If none is firing, check the masters' machines."],
    )
    .fires(
        &[(
            r#"shoal_requests_unavailable_total{job="shoal",instance="a"}"#,
            "0+9x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_requests_unavailable_total{job="shoal",instance="a"}"#,
        "0x100 5x60",
    )])
}

fn dropped() -> Alert {
    let commands = select(&catalogue::LEDGER_DROPPED, &[]);
    Alert::warning(
        "ShoalCommandsDropped",
        "0m",
        format!("sum by (job) (increase({commands}[5m])) > 0"),
    )
    .says(
        "the leader drops commands because its queue is full",
        "The load exceeds what the cluster can commit. Dropped commands are retried with the same id, so they are \
         delayed but neither lost nor duplicated.",
    )
    .steps(
        &[
            "Panels *Ledger* of the dashboard *masters*: what is the commit rate?",
            "Panel *HTTP responses by endpoint*: which endpoint gets the load?",
        ],
        &["Throttle the clients, or give the masters faster disks."],
    )
    .fires(
        &[(
            r#"shoal_ledger_dropped_commands_total{job="shoal",instance="a"}"#,
            "0+1x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_ledger_dropped_commands_total{job="shoal",instance="a"}"#,
        "7x160",
    )])
}

fn busy() -> Alert {
    let name = catalogue::MACHINE_BUSY.name;
    Alert::warning(
        "ShoalMasterBusy",
        "10m",
        format!("sum by (job, instance) (rate({name}_sum[5m])) > 0.8"),
    )
    .says(
        "{{ $labels.instance }} is busy more than 80 % of the time",
        "The master's state machine is single-threaded. When it saturates, responses slow down and elections follow.",
    )
    .steps(
        &[
            "Panel *HTTP responses by endpoint* of the dashboard *masters*: which endpoint gets the load?",
            "Panel *CPU* of the dashboard *overview*: is the machine short of CPU?",
        ],
        &["Throttle the clients, or run the masters on dedicated machines."],
    )
    .fires(
        &[(
            r#"shoal_machine_busy_seconds_sum{job="shoal",instance="a",machine="master"}"#,
            "0+14x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_machine_busy_seconds_sum{job="shoal",instance="a",machine="master"}"#,
        "0+3x160",
    )])
}
