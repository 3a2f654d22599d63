//! The overview: whether the cluster is available, what it runs, and its free resources.

use shoal_catalogue as catalogue;

use crate::panel::{Board, Row, Unit, areas, lines, number, row};
use crate::query::{ledger, quantile, rate, shown};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "overview",
        title: "Shoal: overview",
        about: "Cluster health, workloads and free resources.",
        variable: None,
        rows: vec![
            now(),
            work(),
            resources(),
            requests(),
            processes(),
            coordination(),
            chaos(),
        ],
    }
}

fn now() -> Row {
    let alive = ledger(&catalogue::RAFT_VOTERS, &[("status", "alive")]);
    let agents = |status| ledger(&catalogue::LEDGER_AGENTS, &[("status", status)]);
    let nodes = format!("count({})", shown(&catalogue::BUILD_INFO, &[]));
    let leaders = format!("sum({})", shown(&catalogue::RAFT_LEADING, &[]));
    let frameworks = ledger(&catalogue::LEDGER_FRAMEWORKS, &[("status", "connected")]);
    row(
        "Current state",
        vec![
            number("Nodes seen", Unit::Count, nodes),
            number("Leaders", Unit::Count, leaders),
            number("Voters alive", Unit::Count, alive),
            number("Agents connected", Unit::Count, agents("connected")),
            number("Agents unreachable", Unit::Count, agents("unreachable")),
            number("Frameworks connected", Unit::Count, frameworks),
        ],
    )
}

fn work() -> Row {
    let tasks = shown(&catalogue::LEDGER_TASKS, &[]);
    let launched = rate(&catalogue::AGENT_LAUNCHED, &[]);
    let offers = ledger(&catalogue::LEDGER_OFFERS, &[]);
    let agents = shown(&catalogue::LEDGER_AGENTS, &[]);
    row(
        "Workloads",
        vec![
            areas(
                "Tasks by state",
                Unit::Count,
                "{{state}}",
                format!("max by (state) ({tasks})"),
            ),
            lines(
                "Tasks launched",
                Unit::PerSecond,
                "launched",
                format!("sum({launched})"),
            ),
            areas(
                "Agents by status",
                Unit::Count,
                "{{status}}",
                format!("max by (status) ({agents})"),
            ),
            lines("Outstanding offers", Unit::Count, "offers", offers),
        ],
    )
}

fn resources() -> Row {
    let share = |title, unit, metric| {
        let by = format!("max by (share) ({})", shown(metric, &[]));
        lines(title, unit, "{{share}}", by)
    };
    let free = |metric| {
        let of = |share| ledger(metric, &[("share", share)]);
        format!("{} / ({} > 0)", of("free"), of("total"))
    };
    let shares = lines(
        "Free share",
        Unit::Share,
        "CPUs",
        free(&catalogue::LEDGER_CPUS),
    );
    row(
        "Resources of all agents",
        vec![
            share("CPUs", Unit::Count, &catalogue::LEDGER_CPUS),
            share("Memory", Unit::Bytes, &catalogue::LEDGER_MEMORY),
            share("Disk", Unit::Bytes, &catalogue::LEDGER_DISK),
            shares
                .with("memory", free(&catalogue::LEDGER_MEMORY))
                .with("disk", free(&catalogue::LEDGER_DISK)),
        ],
    )
}

fn requests() -> Row {
    let answers = rate(&catalogue::HTTP_REQUESTS, &[]);
    let refused = rate(&catalogue::HTTP_AUTH_FAILURES, &[]);
    let sign_ins = rate(&catalogue::SSO_SIGN_INS, &[]);
    let applied = rate(&catalogue::LEDGER_COMMANDS, &[]);
    row(
        "Requests",
        vec![
            lines(
                "HTTP responses by class",
                Unit::PerSecond,
                "{{code}}",
                format!("sum by (code) ({answers})"),
            ),
            lines(
                "HTTP latency",
                Unit::Seconds,
                "median",
                quantile(0.5, &catalogue::HTTP_SECONDS, &[]),
            )
            .with("p99", quantile(0.99, &catalogue::HTTP_SECONDS, &[])),
            lines(
                "Ledger commands committed",
                Unit::PerSecond,
                "commands",
                format!("max({applied})"),
            ),
            lines(
                "Requests without a leader",
                Unit::PerSecond,
                "{{instance}}",
                rate(&catalogue::MASTER_UNAVAILABLE, &[]),
            ),
            lines(
                "Authentication and authorization failures",
                Unit::PerSecond,
                "{{reason}}",
                format!("sum by (reason) ({refused})"),
            ),
            lines(
                "Single sign-on",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) ({sign_ins})"),
            ),
        ],
    )
}

fn processes() -> Row {
    let versions = shown(&catalogue::BUILD_INFO, &[]);
    row(
        "Processes",
        vec![
            lines(
                "Memory",
                Unit::Bytes,
                "{{instance}}",
                shown(&catalogue::PROCESS_MEMORY, &[]),
            ),
            lines(
                "CPU",
                Unit::Share,
                "{{instance}}",
                rate(&catalogue::PROCESS_CPU, &[]),
            ),
            lines(
                "Uptime",
                Unit::Seconds,
                "{{instance}}",
                format!("time() - {}", shown(&catalogue::PROCESS_START, &[])),
            ),
            areas(
                "Nodes by version",
                Unit::Count,
                "{{version}}",
                format!("count by (version) ({versions})"),
            ),
        ],
    )
}

fn coordination() -> Row {
    let of_store =
        |title, unit, metric| lines(title, unit, title, format!("max({})", shown(metric, &[])));
    let of_ports = |title, metric| {
        lines(
            title,
            Unit::Count,
            title,
            format!("sum({})", shown(metric, &[])),
        )
    };
    let requests = shown(&catalogue::ZOOKEEPER_REQUESTS, &[]);
    let messages = shown(&catalogue::LIBPROCESS_MESSAGES, &[]);
    let serf_requests = shown(&catalogue::SERF_REQUESTS, &[]);
    let serf_disconnects = shown(&catalogue::SERF_DISCONNECTS, &[]);
    row(
        "Coordination store, v0 drivers and Serf RPC",
        vec![
            of_store("Stored nodes", Unit::Count, &catalogue::KV_NODES),
            of_store("Stored bytes", Unit::Bytes, &catalogue::KV_BYTES),
            of_store("Open sessions", Unit::Count, &catalogue::KV_SESSIONS),
            of_ports("ZooKeeper connections", &catalogue::ZOOKEEPER_CONNECTIONS),
            of_ports("ZooKeeper watches", &catalogue::ZOOKEEPER_WATCHES),
            of_ports(
                "Throttled ZooKeeper connections",
                &catalogue::ZOOKEEPER_THROTTLED,
            ),
            lines(
                "ZooKeeper requests in a minute",
                Unit::Count,
                "requests",
                format!("sum(increase({requests}[1m]))"),
            ),
            of_ports("Connected v0 drivers", &catalogue::LIBPROCESS_DRIVERS),
            lines(
                "Messages of v0 drivers in a minute",
                Unit::Count,
                "{{outcome}}",
                format!("sum by (outcome) (increase({messages}[1m]))"),
            ),
            of_ports("Serf RPC connections", &catalogue::SERF_CONNECTIONS),
            lines(
                "Serf RPC requests in a minute",
                Unit::Count,
                "{{result}}",
                format!("sum by (result) (increase({serf_requests}[1m]))"),
            ),
            lines(
                "Serf RPC clients disconnected in a minute",
                Unit::Count,
                "{{reason}}",
                format!("sum by (reason) (increase({serf_disconnects}[1m]))"),
            ),
        ],
    )
}

fn chaos() -> Row {
    let active = shown(&catalogue::CHAOS_FAULTS_ACTIVE, &[]);
    let injected = shown(&catalogue::CHAOS_FAULTS, &[]);
    let experiments = shown(&catalogue::CHAOS_EXPERIMENTS, &[]);
    row(
        "Chaos",
        vec![
            areas(
                "Active faults",
                Unit::Count,
                "{{action}}",
                format!("max by (action) ({active})"),
            ),
            lines(
                "Faults injected in an hour",
                Unit::Count,
                "{{action}}",
                format!("sum by (action) (increase({injected}[1h]))"),
            ),
            lines(
                "Experiments in an hour",
                Unit::Count,
                "{{verdict}}",
                format!("sum by (verdict) (increase({experiments}[1h]))"),
            ),
        ],
    )
}
