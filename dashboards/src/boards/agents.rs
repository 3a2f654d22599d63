//! The dashboard of agents: their masters, keepers, tasks and free resources.

use shoal_catalogue as catalogue;

use crate::panel::{Board, Panel, Row, Unit, areas, lines, row};
use crate::query::{rate, shown};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "agents",
        title: "Shoal: agents",
        about: "Agents, their tasks and their machines.",
        variable: None,
        rows: vec![
            sessions(),
            tasks(),
            published(),
            private_addresses(),
            ingress_traffic(),
            certificates(),
            secrets(),
            trash(),
            volume_copies(),
            forwarding(),
            machine(),
        ],
    }
}

/// Limits an expression to agents. Other nodes have these metrics too, but never set them.
fn of_agents(expression: &str) -> String {
    let agents = shown(&catalogue::NODE_INFO, &[("roles", "~.*agent.*")]);
    format!("{expression} and on (job, instance) {agents}")
}

fn sessions() -> Row {
    row(
        "Sessions",
        vec![
            lines(
                "Connected to a master",
                Unit::YesNo,
                "{{instance}}",
                of_agents(&shown(&catalogue::AGENT_CONNECTED, &[])),
            ),
            lines(
                "Connected to the keeper",
                Unit::YesNo,
                "{{instance}}",
                of_agents(&shown(&catalogue::AGENT_KEEPER, &[])),
            ),
            lines(
                "Connection attempts to masters",
                Unit::PerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::AGENT_DIALS, &[])),
            ),
            lines(
                "Commands refused from stale sessions",
                Unit::PerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::AGENT_STALE, &[])),
            ),
        ],
    )
}

fn tasks() -> Row {
    let running = shown(&catalogue::AGENT_TASKS, &[("state", "running")]);
    let all = shown(&catalogue::AGENT_TASKS, &[("state", "all")]);
    let updates = rate(&catalogue::AGENT_UPDATES, &[]);
    row(
        "Tasks",
        vec![
            areas(
                "Tasks running",
                Unit::Count,
                "{{instance}}",
                of_agents(&running),
            ),
            lines(
                "Tasks tracked",
                Unit::Count,
                "{{instance}}",
                of_agents(&all),
            ),
            lines(
                "Launches",
                Unit::PerSecond,
                "accepted by {{instance}}",
                of_agents(&rate(&catalogue::AGENT_LAUNCHED, &[])),
            )
            .with(
                "refused by {{instance}}",
                of_agents(&rate(&catalogue::AGENT_REFUSED, &[])),
            )
            .with(
                "restarted by {{instance}}",
                of_agents(&rate(&catalogue::AGENT_RESTARTED, &[])),
            ),
            lines(
                "Status updates",
                Unit::PerSecond,
                "{{kind}}",
                format!("sum by (kind) ({updates})"),
            ),
            lines(
                "Check warnings",
                Unit::PerSecond,
                "skipped by {{instance}}",
                of_agents(&rate(&catalogue::AGENT_CHECKS_SKIPPED, &[])),
            )
            .with(
                "loopback only on {{instance}}",
                of_agents(&rate(&catalogue::AGENT_CHECK_FALLBACKS, &[])),
            ),
            lines(
                "Firewall repairs",
                Unit::PerSecond,
                "{{part}} on {{instance}}",
                of_agents(&rate(&catalogue::AGENT_FIREWALL_REPAIRS, &[])),
            ),
            image_pulls(),
            downloads(),
            download_faults(),
            post_start_hooks(),
            pre_stop_hooks(),
            lines(
                "Stray processes",
                Unit::PerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::AGENT_STRAYS, &[])),
            ),
        ],
    )
}

fn image_pulls() -> Panel {
    lines(
        "Image pulls",
        Unit::PerSecond,
        "started on {{instance}}",
        of_agents(&rate(&catalogue::AGENT_IMAGE_PULLS, &[])),
    )
    .with(
        "failed on {{instance}}",
        of_agents(&rate(&catalogue::AGENT_IMAGE_PULL_FAILURES, &[])),
    )
    .with(
        "registry retries on {{instance}}",
        of_agents(&rate(&catalogue::AGENT_REGISTRY_RETRIES, &[])),
    )
    .with(
        "writable layers {{event}}",
        format!(
            "sum by (event) ({})",
            rate(&catalogue::AGENT_WRITABLE_LAYERS, &[])
        ),
    )
}

fn downloads() -> Panel {
    let bytes = rate(&catalogue::AGENT_DOWNLOAD_BYTES, &[]);
    let query = format!("sum by (source) ({bytes})");
    lines("Downloads", Unit::BytesPerSecond, "{{source}}", query)
}

fn download_faults() -> Panel {
    let faults = rate(&catalogue::AGENT_DOWNLOAD_FAULTS, &[]);
    let query = format!("sum by (cause) ({faults})");
    lines("Download faults", Unit::PerSecond, "{{cause}}", query)
}

fn post_start_hooks() -> Panel {
    let hooks = rate(&catalogue::POST_START_HOOKS, &[]);
    let query = format!("sum by (result) ({hooks})");
    lines("Post-start hooks", Unit::PerSecond, "{{result}}", query)
}

fn pre_stop_hooks() -> Panel {
    let hooks = rate(&catalogue::TASK_HOOKS, &[]);
    let query = format!("sum by (result) ({hooks})");
    lines("Pre-stop hooks", Unit::PerSecond, "{{result}}", query)
}

fn private_addresses() -> Row {
    let used = shown(&catalogue::NETWORK_ADDRESSES_USED, &[]);
    let query = format!("max by (pool) ({used})");
    row(
        "Addresses of private networks",
        vec![lines(
            "Used share of the range",
            Unit::Share,
            "{{pool}}",
            query,
        )],
    )
}

fn published() -> Row {
    let ports = shown(&catalogue::PROXY_PORTS, &[]);
    let open = of_agents(&shown(&catalogue::PROXY_OPEN, &[]));
    let connections = rate(&catalogue::PROXY_CONNECTIONS, &[]);
    row(
        "Published ports",
        vec![
            lines(
                "Published ports on all agents",
                Unit::Count,
                "{{state}}",
                format!("sum by (state) ({ports})"),
            ),
            areas("Open connections", Unit::Count, "{{instance}}", open),
            lines(
                "New connections",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) ({connections})"),
            ),
            lines(
                "Retries after a failed connect",
                Unit::PerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::PROXY_RETRIES, &[])),
            ),
            lines(
                "Resets after the loss of a host",
                Unit::PerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::PROXY_RESETS, &[])),
            ),
            lines(
                "Avoided instances",
                Unit::Count,
                "{{instance}}",
                of_agents(&shown(&catalogue::PROXY_AVOIDED, &[])),
            ),
            areas(
                "UDP clients",
                Unit::Count,
                "{{instance}}",
                of_agents(&shown(&catalogue::PROXY_FLOWS, &[])),
            ),
            lines(
                "UDP datagrams",
                Unit::PerSecond,
                "{{result}}",
                format!(
                    "sum by (result) ({})",
                    rate(&catalogue::PROXY_DATAGRAMS, &[])
                ),
            ),
            lines(
                "Failures of the data plane process",
                Unit::PerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::DATAPLANE_FAILURES, &[])),
            ),
        ],
    )
}

fn ingress_traffic() -> Row {
    let responses = rate(&catalogue::INGRESS_REQUESTS, &[]);
    let errors = rate(&catalogue::INGRESS_ERRORS, &[]);
    let open = of_agents(&shown(&catalogue::INGRESS_OPEN, &[]));
    let dropped = of_agents(&rate(&catalogue::INGRESS_LOG_DROPPED, &[]));
    let retries = of_agents(&rate(&catalogue::INGRESS_RETRIES, &[]));
    row(
        "Ingress traffic",
        vec![
            lines(
                "Ingress responses",
                Unit::PerSecond,
                "{{code}}",
                format!("sum by (code) ({responses})"),
            ),
            lines(
                "Ingress errors",
                Unit::PerSecond,
                "{{reason}}",
                format!("sum by (reason) ({errors})"),
            ),
            areas("Ingress connections", Unit::Count, "{{instance}}", open),
            lines("Ingress retries", Unit::PerSecond, "{{instance}}", retries),
            lines(
                "Dropped access log lines",
                Unit::PerSecond,
                "{{instance}}",
                dropped,
            ),
        ],
    )
}

fn certificates() -> Row {
    let states = shown(&catalogue::INGRESS_CERTIFICATES, &[]);
    let attempts = rate(&catalogue::INGRESS_ISSUANCES, &[]);
    row(
        "Certificates of the ingress",
        vec![
            lines(
                "Certificates by state",
                Unit::Count,
                "{{state}}",
                format!("max by (state) ({states})"),
            ),
            lines(
                "Attempts to obtain a certificate",
                Unit::PerSecond,
                "{{issuer}} {{result}}",
                format!("sum by (issuer, result) ({attempts})"),
            ),
        ],
    )
}

fn secrets() -> Row {
    let tasks = of_agents(&shown(&catalogue::SECRET_TASKS, &[]));
    let loads = rate(&catalogue::SECRET_LOADS, &[]);
    let deliveries = rate(&catalogue::SECRET_DELIVERIES, &[]);
    row(
        "Secrets",
        vec![
            areas("Tasks with secrets", Unit::Count, "{{instance}}", tasks),
            lines(
                "Secrets loaded by agents",
                Unit::PerSecond,
                "{{source}}",
                format!("sum by (source) ({loads})"),
            ),
            lines(
                "Requests for secrets to masters",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) ({deliveries})"),
            ),
            lines(
                "Restarts for changed secrets",
                Unit::PerSecond,
                "services",
                format!("sum({})", rate(&catalogue::SECRET_ROLLOUTS, &[])),
            ),
        ],
    )
}

fn trash() -> Row {
    let [entries, bytes] = [&catalogue::TRASH_ENTRIES, &catalogue::TRASH_BYTES];
    let [entries, bytes] = [entries, bytes].map(|metric| of_agents(&shown(metric, &[])));
    let purged = of_agents(&rate(&catalogue::TRASH_PURGED, &[]));
    let missing = of_agents(&rate(&catalogue::MISSING_VOLUME_REFUSALS, &[]));
    row(
        "Volume trash",
        vec![
            areas("Entries in the trash", Unit::Count, "{{instance}}", entries),
            areas("Size of the trash", Unit::Bytes, "{{instance}}", bytes),
            areas(
                "Refused uses of missing volumes",
                Unit::PerSecond,
                "{{instance}}",
                missing,
            ),
            lines(
                "Purges and restores",
                Unit::PerSecond,
                "purged: {{reason}}",
                format!("sum by (reason) ({purged})"),
            )
            .with(
                "restored on {{instance}}",
                of_agents(&rate(&catalogue::TRASH_RESTORED, &[])),
            ),
        ],
    )
}

fn volume_copies() -> Row {
    let copies = rate(&catalogue::VOLUME_COPIES, &[]);
    let copies = format!("sum by (kind, result) ({copies})");
    let frozen = shown(&catalogue::VOLUME_FROZEN, &[]);
    row(
        "Copies of volumes and images",
        vec![
            lines(
                "Copied volume data",
                Unit::BytesPerSecond,
                "{{route}}",
                format!(
                    "sum by (route) ({})",
                    rate(&catalogue::VOLUME_COPY_BYTES, &[])
                ),
            ),
            lines(
                "Deliveries of loaded images",
                Unit::PerSecond,
                "{{result}}",
                format!(
                    "sum by (result) ({})",
                    rate(&catalogue::IMAGE_DELIVERIES, &[])
                ),
            ),
            lines(
                "Image inspections",
                Unit::PerSecond,
                "{{result}}",
                format!(
                    "sum by (result) ({})",
                    rate(&catalogue::IMAGE_INSPECTIONS, &[])
                ),
            ),
            lines(
                "Probes of updates",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) ({})", rate(&catalogue::UPDATE_PROBES, &[])),
            ),
            lines(
                "Restarts with a new binary",
                Unit::PerSecond,
                "ordered",
                format!("sum({})", rate(&catalogue::UPGRADE_TURNS, &[])),
            ),
            lines(
                "Reboots of machines",
                Unit::PerSecond,
                "{{phase}}",
                format!("sum by (phase) ({})", rate(&catalogue::REBOOT_PHASES, &[])),
            ),
            lines(
                "Copies of volumes",
                Unit::PerSecond,
                "{{kind}}: {{result}}",
                copies,
            ),
            lines(
                "Freeze time of the latest snapshot",
                Unit::Seconds,
                "{{instance}}",
                frozen,
            ),
        ],
    )
}

fn forwarding() -> Row {
    let total = |metric, by| format!("sum by ({by}) ({})", rate(metric, &[]));
    let sent = total(&catalogue::FORWARD_SENT, "destination");
    let dropped = total(&catalogue::FORWARD_DROPPED, "destination, reason");
    let fullest = format!(
        "max by (destination) ({})",
        shown(&catalogue::FORWARD_BUFFER, &[])
    );
    row(
        "Forwarded logs and metrics",
        vec![
            lines(
                "Lines and samples sent",
                Unit::PerSecond,
                "{{destination}}",
                sent,
            ),
            lines(
                "Lines and samples dropped",
                Unit::PerSecond,
                "{{destination}} {{reason}}",
                dropped,
            ),
            lines(
                "Fullest forwarding buffer",
                Unit::Bytes,
                "{{destination}}",
                fullest,
            ),
        ],
    )
}

fn machine() -> Row {
    let available = shown(&catalogue::DATA_AVAILABLE, &[]);
    let size = shown(&catalogue::DATA_SIZE, &[]);
    let open = shown(&catalogue::PROCESS_FILES, &[]);
    let most = shown(&catalogue::PROCESS_MAX_FILES, &[]);
    row(
        "Node resources",
        vec![
            lines(
                "Free space on the data disk",
                Unit::Share,
                "{{instance}}",
                of_agents(&format!("{available} / {size}")),
            ),
            lines(
                "Disk writes of the node process",
                Unit::BytesPerSecond,
                "{{instance}}",
                of_agents(&rate(&catalogue::PROCESS_WRITTEN, &[])),
            ),
            lines(
                "Memory of the node process",
                Unit::Bytes,
                "{{instance}}",
                of_agents(&shown(&catalogue::PROCESS_MEMORY, &[])),
            ),
            lines(
                "File descriptors, share of the limit",
                Unit::Share,
                "{{instance}}",
                of_agents(&format!("{open} / {most}")),
            ),
        ],
    )
}
