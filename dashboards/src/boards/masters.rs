//! The quorum and the ledger: the leader, each replica's progress, and the latency of disks and
//! state machines.

use shoal_catalogue as catalogue;

use crate::panel::{Board, Panel, Row, Unit, lines, row};
use crate::query::{mean, quantile, rate, shown, total};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "masters",
        title: "Shoal: masters",
        about: "The quorum, the ledger, its disks, and traffic between masters.",
        variable: None,
        rows: vec![
            quorum(),
            replicas(),
            ledger(),
            disk(),
            clients(),
            followers(),
            audit(),
            notifications(),
            peers(),
        ],
    }
}

fn quorum() -> Row {
    row(
        "Quorum",
        vec![
            lines(
                "Leader",
                Unit::YesNo,
                "{{instance}}",
                shown(&catalogue::RAFT_LEADING, &[]),
            ),
            lines(
                "Term",
                Unit::Count,
                "{{instance}}",
                shown(&catalogue::RAFT_TERM, &[]),
            ),
            lines(
                "Voters",
                Unit::Count,
                "{{status}}",
                format!("max by (status) ({})", shown(&catalogue::RAFT_VOTERS, &[])),
            ),
            lines(
                "Non-voters and replaced voters",
                Unit::Count,
                "non-voters",
                format!("max({})", shown(&catalogue::RAFT_LEARNERS, &[])),
            )
            .with(
                "replaced {{instance}}",
                shown(&catalogue::RAFT_REPLACED, &[]),
            ),
            lines(
                "Elections started",
                Unit::PerSecond,
                "{{instance}}",
                rate(&catalogue::RAFT_CAMPAIGNS, &[]),
            ),
        ],
    )
}

fn replicas() -> Row {
    let applied = shown(&catalogue::LEDGER_APPLIED, &[]);
    let snapshots = rate(&catalogue::SNAPSHOTS, &[]);
    row(
        "Replicas",
        vec![
            lines(
                "Replication lag in entries",
                Unit::Count,
                "{{instance}}",
                format!("scalar(max({applied})) - ({applied} > 0)"),
            ),
            lines(
                "Time since leader contact",
                Unit::Seconds,
                "{{instance}}",
                shown(&catalogue::LEDGER_AGE, &[]),
            ),
            lines(
                "Leader known",
                Unit::YesNo,
                "{{instance}}",
                shown(&catalogue::RAFT_LEADER_KNOWN, &[]),
            ),
            lines(
                "Snapshots",
                Unit::PerSecond,
                "{{kind}} {{instance}}",
                snapshots,
            ),
        ],
    )
}

fn ledger() -> Row {
    let rounds = rate(&catalogue::CONTROLLER_ROUNDS, &[]);
    let lost = format!("sum({})", rate(&catalogue::LEDGER_DROPPED, &[]));
    row(
        "Ledger",
        vec![
            lines(
                "Entries applied",
                Unit::PerSecond,
                "{{instance}}",
                rate(&catalogue::LEDGER_ENTRIES, &[]),
            )
            .with(
                "proposed by {{instance}}",
                rate(&catalogue::LEDGER_PROPOSED, &[]),
            ),
            lines(
                "Commands applied",
                Unit::PerSecond,
                "{{instance}}",
                rate(&catalogue::LEDGER_COMMANDS, &[]),
            )
            .with("dropped", lost),
            lines(
                "State machine utilization",
                Unit::Share,
                "{{instance}}",
                total(&catalogue::MACHINE_BUSY),
            ),
            lines(
                "State machine batch size",
                Unit::Count,
                "{{instance}}",
                mean(&catalogue::MACHINE_BATCH, &["instance"]),
            )
            .with(
                "per second {{instance}}",
                rate(&catalogue::MACHINE_INPUTS, &[]),
            ),
            lines(
                "Controller rounds",
                Unit::PerSecond,
                "{{controller}}",
                format!("sum by (controller) ({rounds})"),
            ),
        ],
    )
}

fn disk() -> Row {
    let written = rate(&catalogue::PROCESS_WRITTEN, &[]);
    row(
        "Disk",
        vec![
            lines(
                "Log sync latency, p99",
                Unit::Seconds,
                "{{instance}}",
                quantile(0.99, &catalogue::DISK_SECONDS, &["instance"]),
            ),
            lines(
                "Log sync latency, mean",
                Unit::Seconds,
                "{{instance}}",
                mean(&catalogue::DISK_SECONDS, &["instance"]),
            ),
            lines(
                "Bytes written",
                Unit::BytesPerSecond,
                "{{instance}}",
                written,
            ),
            lines(
                "Disk full",
                Unit::YesNo,
                "{{instance}}",
                shown(&catalogue::DISK_FULL, &[]),
            ),
        ],
    )
}

fn clients() -> Row {
    let offsite = shown(&catalogue::OFFSITE_BACKUPS, &[]);
    let answers = rate(&catalogue::HTTP_REQUESTS, &[]);
    row(
        "Frameworks and agents",
        vec![
            lines(
                "Open streams and sessions",
                Unit::Count,
                "streams {{instance}}",
                shown(&catalogue::STREAMS, &[]),
            )
            .with("sessions {{instance}}", shown(&catalogue::SESSIONS, &[])),
            lines(
                "Events sent, offers made",
                Unit::PerSecond,
                "events {{instance}}",
                rate(&catalogue::NOTICES, &[]),
            )
            .with("offers {{instance}}", rate(&catalogue::OFFERS_MADE, &[])),
            lines(
                "Slow streams closed, agent leases expired",
                Unit::PerSecond,
                "slow streams {{instance}}",
                rate(&catalogue::STREAMS_SLOW, &[]),
            )
            .with("agents {{instance}}", rate(&catalogue::LEASES_ENDED, &[])),
            lines(
                "Agent removal paused",
                Unit::YesNo,
                "{{instance}}",
                shown(&catalogue::REMOVAL_PAUSED, &[]),
            ),
            lines(
                "Agents awaited after a restore",
                Unit::Count,
                "{{instance}}",
                shown(&catalogue::RECOVERY_AWAITED, &[]),
            ),
            lines(
                "Age of the newest scheduled backup",
                Unit::Seconds,
                "{{instance}}",
                format!(
                    "(time() - {0}) * ({0} > bool 0)",
                    shown(&catalogue::BACKUP_TAKEN, &[])
                ),
            ),
            lines(
                "Off-site backups",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) (rate({offsite}[1h]))"),
            ),
            lines(
                "HTTP responses by endpoint",
                Unit::PerSecond,
                "{{endpoint}}",
                format!("sum by (endpoint) ({answers})"),
            ),
            lines(
                "HTTP connections",
                Unit::Count,
                "{{instance}}",
                shown(&catalogue::HTTP_CONNECTIONS, &[]),
            ),
        ],
    )
}

fn audit() -> Row {
    let events = rate(&catalogue::AUDIT_EVENTS, &[]);
    row(
        "Audit log",
        vec![
            lines(
                "Audit events",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) ({events})"),
            ),
            lines(
                "Aggregated refusals",
                Unit::PerSecond,
                "{{instance}}",
                rate(&catalogue::AUDIT_AGGREGATED, &[]),
            ),
            lines(
                "Lost audit entries",
                Unit::PerSecond,
                "{{instance}}",
                rate(&catalogue::AUDIT_DROPPED, &[]),
            ),
        ],
    )
}

fn notifications() -> Row {
    let sends = rate(&catalogue::CHANNEL_SENDS, &[]);
    let panel = lines(
        "Notifications and heartbeats sent",
        Unit::PerSecond,
        "{{kind}} {{result}}",
        format!("sum by (kind, result) ({sends}) or on () vector(0)"),
    );
    row("Notifications", vec![panel])
}

fn followers() -> Row {
    let streams = shown(&catalogue::EVENT_STREAMS, &[]);
    let closed = rate(&catalogue::EVENT_STREAMS_CLOSED, &[]);
    let gaps = rate(&catalogue::EVENT_GAPS, &[]);
    row(
        "Event subscribers",
        vec![
            lines(
                "Clients",
                Unit::Count,
                "{{kind}}",
                format!("sum by (kind) ({streams})"),
            ),
            lines(
                "Streams closed",
                Unit::PerSecond,
                "{{kind}} {{cause}}",
                format!("sum by (kind, cause) ({closed})"),
            ),
            lines(
                "Gaps reported",
                Unit::PerSecond,
                "{{kind}}",
                format!("sum by (kind) ({gaps})"),
            ),
        ],
    )
}

fn feed() -> Panel {
    let updates = rate(&catalogue::FEED_UPDATES, &[]);
    let builds = rate(&catalogue::FEED_ROUTE_BUILDS, &[]);
    lines(
        "Updates sent to agents",
        Unit::PerSecond,
        "{{purpose}} {{kind}}",
        format!("sum by (purpose, kind) ({updates})"),
    )
    .with("route builds", format!("sum({builds})"))
}

fn peers() -> Row {
    let frames = rate(&catalogue::PEER_FRAMES, &[]);
    let bytes = rate(&catalogue::PEER_BYTES, &[]);
    let open = shown(&catalogue::PEER_CONNECTIONS, &[]);
    let relayed = shown(&catalogue::PEER_RELAYED, &[]);
    let dropped = rate(&catalogue::PEER_DROPPED, &[]);
    let refused = rate(&catalogue::PEER_REFUSED, &[]);
    let revoked = rate(&catalogue::PEER_REVOKED, &[]);
    let https = rate(&catalogue::HTTP_TLS_REFUSED, &[]);
    let raft = rate(&catalogue::RAFT_MESSAGES_DROPPED, &[]);
    row(
        "Peers",
        vec![
            lines(
                "Connections by purpose",
                Unit::Count,
                "{{purpose}}",
                format!("sum by (purpose) ({open})"),
            )
            .with("relayed", format!("sum({relayed})")),
            lines(
                "Frames by purpose",
                Unit::PerSecond,
                "{{purpose}} {{direction}}",
                format!("sum by (purpose, direction) ({frames})"),
            ),
            lines(
                "Bytes by purpose",
                Unit::BytesPerSecond,
                "{{purpose}} {{direction}}",
                format!("sum by (purpose, direction) ({bytes})"),
            ),
            feed(),
            lines(
                "Dropped and refused",
                Unit::PerSecond,
                "frames {{cause}}",
                format!("sum by (cause) ({dropped})"),
            )
            .with(
                "handshakes {{cause}}",
                format!("sum by (cause) ({refused})"),
            )
            .with("revoked {{cause}}", format!("sum by (cause) ({revoked})"))
            .with("HTTPS {{cause}}", format!("sum by (cause) ({https})"))
            .with(
                "Raft messages {{cause}}",
                format!("sum by (cause) ({raft})"),
            ),
        ],
    )
}
