//! Alerts about single nodes: their processes, machines and APIs.

use shoal_catalogue as catalogue;

use crate::alert::Alert;
use crate::query::select;
use crate::scrape::ANCHOR;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![
        down(),
        restarting(),
        data_filling(),
        data_almost_full(),
        files_low(),
        http_errors(),
        http_slow(),
        streams_slow(),
        versions_differ(),
    ]
}

fn down() -> Alert {
    let expression = format!("up{{job=~\".*shoal.*\",instance!=\"{ANCHOR}\"}} == 0");
    Alert::warning("ShoalNodeDown", "3m", expression)
    .says(
        "{{ $labels.instance }} cannot be scraped",
        "The node is down, or Prometheus cannot reach it. The master and agent alerts show the impact on the \
         cluster. The name of the scrape job must contain `shoal`.",
    )
    .steps(
        &["`shoal members`: do the other nodes see this node?"],
        &[
            "Restart the node, or repair the network between Prometheus and its HTTP address.",
            "If the machine will not return, run `shoal gone` for an agent, or `shoal force-leave` for a member.",
        ],
    )
    .fires(
        &[(r#"up{job="shoal",instance="a"}"#, "0x160")],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (r#"up{job="shoal",instance="a"}"#, "1x160"),
        (r#"up{job="shoal",instance="anchor"}"#, "0x160"),
        (r#"up{job="other",instance="b"}"#, "0x160"),
    ])
}

fn restarting() -> Alert {
    let build = select(&catalogue::BUILD_INFO, &[]);
    let started = select(&catalogue::PROCESS_START, &[]);
    Alert::warning(
        "ShoalNodeRestarts",
        "0m",
        format!("changes({started}[15m]) > 2 and on (job, instance) {build}"),
    )
    .says(
        "{{ $labels.instance }} restarted more than twice in 15 minutes",
        "The node crashes or is killed repeatedly. Tasks keep running while an agent is down.",
    )
    .steps(
        &["The node's last log lines before each exit, and the kernel log for OOM kills."],
        &["Fix the error in the last log line."],
    )
    .fires(
        &[
            (
                r#"process_start_time_seconds{job="shoal",instance="a"}"#,
                "0+60x160",
            ),
            (
                r#"shoal_build_info{job="shoal",instance="a",version="1"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"process_start_time_seconds{job="shoal",instance="a"}"#,
            "60x140 90x20",
        ),
        (
            r#"shoal_build_info{job="shoal",instance="a",version="1"}"#,
            "1x160",
        ),
        (
            r#"process_start_time_seconds{job="other",instance="a"}"#,
            "0+60x160",
        ),
    ])
}

fn free_below(share: &str) -> String {
    let available = select(&catalogue::DATA_AVAILABLE, &[]);
    let size = select(&catalogue::DATA_SIZE, &[]);
    format!("{available} / {size} < {share}")
}

fn data_filling() -> Alert {
    Alert::warning("ShoalDataDiskFilling", "5m", free_below("0.1"))
        .says(
            "less than 10 % of the data disk of {{ $labels.instance }} is free",
            "When the disk is full, a master accepts no new log entries and an agent starts no tasks.",
        )
        .steps(
            &["`du` in the data directory: do the log and snapshots use the space, or task files?"],
            &["Free disk space, or move the data directory to a larger disk."],
        )
        .fires(
            &[
                (
                    r#"shoal_data_available_bytes{job="shoal",instance="a"}"#,
                    "5x160",
                ),
                (
                    r#"shoal_data_size_bytes{job="shoal",instance="a"}"#,
                    "100x160",
                ),
            ],
            &[("job", "shoal"), ("instance", "a")],
        )
        .quiet(&[
            (
                r#"shoal_data_available_bytes{job="shoal",instance="a"}"#,
                "20x160",
            ),
            (
                r#"shoal_data_size_bytes{job="shoal",instance="a"}"#,
                "100x160",
            ),
        ])
}

fn data_almost_full() -> Alert {
    Alert::critical("ShoalDataDiskAlmostFull", "1m", free_below("0.03"))
        .says(
            "less than 3 % of the data disk of {{ $labels.instance }} is free",
            "When the disk is full, a master accepts no new log entries and an agent starts no tasks.",
        )
        .steps(
            &["`du` in the data directory: do the log and snapshots use the space, or task files?"],
            &["Free disk space now."],
        )
        .fires(
            &[
                (
                    r#"shoal_data_available_bytes{job="shoal",instance="a"}"#,
                    "2x160",
                ),
                (
                    r#"shoal_data_size_bytes{job="shoal",instance="a"}"#,
                    "100x160",
                ),
            ],
            &[("job", "shoal"), ("instance", "a")],
        )
        .quiet(&[
            (
                r#"shoal_data_available_bytes{job="shoal",instance="a"}"#,
                "5x160",
            ),
            (
                r#"shoal_data_size_bytes{job="shoal",instance="a"}"#,
                "100x160",
            ),
        ])
}

fn files_low() -> Alert {
    let open = select(&catalogue::PROCESS_FILES, &[]);
    let most = select(&catalogue::PROCESS_MAX_FILES, &[]);
    let build = select(&catalogue::BUILD_INFO, &[]);
    Alert::warning(
        "ShoalFilesLow",
        "5m",
        format!("{open} / {most} > 0.8 and on (job, instance) {build}"),
    )
    .says(
        "{{ $labels.instance }} has used 80 % of its file descriptors",
        "At the limit, the node accepts no more connections.",
    )
    .steps(
        &["Panels *HTTP connections* and *Connections by purpose* of the dashboard *masters*."],
        &["Raise the limit (`LimitNOFILE=` in the systemd unit), or find the client that opens the connections."],
    )
    .fires(
        &[
            (r#"process_open_fds{job="shoal",instance="a"}"#, "900x160"),
            (r#"process_max_fds{job="shoal",instance="a"}"#, "1000x160"),
            (
                r#"shoal_build_info{job="shoal",instance="a",version="1"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (r#"process_open_fds{job="shoal",instance="a"}"#, "100x160"),
        (r#"process_max_fds{job="shoal",instance="a"}"#, "1000x160"),
        (
            r#"shoal_build_info{job="shoal",instance="a",version="1"}"#,
            "1x160",
        ),
    ])
}

fn http_errors() -> Alert {
    // A master answers 502 to each scrape of a disconnected agent that it relays.
    let failed = select(
        &catalogue::HTTP_REQUESTS,
        &[("code", "5xx"), ("endpoint", "!metrics")],
    );
    let all = select(&catalogue::HTTP_REQUESTS, &[]);
    let by = |of: &str| format!("sum by (job, instance) (rate({of}[5m]))");
    Alert::warning(
        "ShoalHttpErrors",
        "5m",
        format!("{} / {} > 0.05", by(&failed), by(&all)),
    )
    .says(
        "more than 5 % of the HTTP responses of {{ $labels.instance }} are server errors",
        "These are usually 503s: the cluster has no leader, or this master is partitioned.",
    )
    .steps(
        &["Panel *HTTP responses by class* of the dashboard *overview*; alert *ShoalMasterCutOff*."],
        &["Resolve the quorum alerts first."],
    )
    .fires(
        &[
            (
                r#"shoal_http_requests_total{job="shoal",instance="a",endpoint="state",code="5xx"}"#,
                "0+5x160",
            ),
            (
                r#"shoal_http_requests_total{job="shoal",instance="a",endpoint="state",code="2xx"}"#,
                "0+5x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_http_requests_total{job="shoal",instance="a",endpoint="state",code="5xx"}"#,
            "0+1x160",
        ),
        (
            r#"shoal_http_requests_total{job="shoal",instance="a",endpoint="state",code="2xx"}"#,
            "0+99x160",
        ),
        (r#"shoal_http_requests_total{job="shoal",instance="a",endpoint="metrics",code="5xx"}"#, "0+99x160"),
    ])
}

fn http_slow() -> Alert {
    let name = catalogue::HTTP_SECONDS.name;
    Alert::warning(
        "ShoalHttpSlow",
        "10m",
        format!("histogram_quantile(0.99, sum by (job, instance, le) (rate({name}_bucket[5m]))) > 2.5"),
    )
    .says(
        "the p99 HTTP latency of {{ $labels.instance }} is above 2.5 s",
        "Requests wait for the ledger because of an election, a slow disk, or a master that is catching up.",
    )
    .steps(
        &["Panels *Replicas* and *Disk* of the dashboard *masters*."],
        &["Resolve the quorum and ledger alerts first."],
    )
    .fires(
        &[
            (
                r#"shoal_http_request_duration_seconds_bucket{job="shoal",instance="a",endpoint="state",le="2.5"}"#,
                "0+1x160",
            ),
            (
                r#"shoal_http_request_duration_seconds_bucket{job="shoal",instance="a",endpoint="state",le="5"}"#,
                "0+9x160",
            ),
            (
                r#"shoal_http_request_duration_seconds_bucket{job="shoal",instance="a",endpoint="state",le="+Inf"}"#,
                "0+9x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_http_request_duration_seconds_bucket{job="shoal",instance="a",endpoint="state",le="0.1"}"#,
            "0+9x160",
        ),
        (
            r#"shoal_http_request_duration_seconds_bucket{job="shoal",instance="a",endpoint="state",le="+Inf"}"#,
            "0+9x160",
        ),
    ])
}

fn streams_slow() -> Alert {
    let slow = select(&catalogue::STREAMS_SLOW, &[]);
    Alert::warning(
        "ShoalStreamsGivenUp",
        "0m",
        format!("sum by (job) (increase({slow}[15m])) > 2"),
    )
    .says(
        "frameworks read their event streams too slowly",
        "The master closes a slow stream, and the framework must subscribe again. No data is lost.",
    )
    .steps(
        &["`shoal frameworks`: which frameworks keep reconnecting?"],
        &["Give the framework more CPU, or reduce its work per event."],
    )
    .fires(
        &[(
            r#"shoal_streams_given_up_total{job="shoal",instance="a"}"#,
            "0+1x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_streams_given_up_total{job="shoal",instance="a"}"#,
        "4x160",
    )])
}

fn versions_differ() -> Alert {
    let build = select(&catalogue::BUILD_INFO, &[]);
    Alert::warning(
        "ShoalVersionsDiffer",
        "20m",
        format!("count by (job) (count by (job, version) ({build})) > 1"),
    )
    .says(
        "nodes run different versions",
        "Mixed versions are expected only during an upgrade.",
    )
    .steps(
        &["Panel *Nodes by version* of the dashboard *overview*."],
        &["Finish the upgrade, or roll it back."],
    )
    .fires(
        &[
            (
                r#"shoal_build_info{job="shoal",instance="a",version="1"}"#,
                "1x160",
            ),
            (
                r#"shoal_build_info{job="shoal",instance="b",version="2"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal")],
    )
    .quiet(&[
        (
            r#"shoal_build_info{job="shoal",instance="a",version="1"}"#,
            "1x160",
        ),
        (
            r#"shoal_build_info{job="other",instance="b",version="2"}"#,
            "1x160",
        ),
    ])
}
