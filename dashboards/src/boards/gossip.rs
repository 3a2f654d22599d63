//! The dashboard of the gossip: members, suspicions and dropped packets.

use shoal_catalogue as catalogue;

use crate::panel::{Board, Row, Unit, areas, lines, row};
use crate::query::{quantile, rate, shown};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "gossip",
        title: "Shoal: gossip",
        about: "Membership, failure detection and dropped packets.",
        variable: None,
        rows: vec![
            members(),
            probes(),
            suspicion(),
            talk(),
            datagrams(),
            streams(),
        ],
    }
}

fn members() -> Row {
    let members = shown(&catalogue::MEMBERS, &[]);
    let alive = shown(&catalogue::MEMBERS, &[("status", "alive")]);
    row(
        "Members",
        vec![
            areas(
                "Members by status, median over nodes",
                Unit::Count,
                "{{status}}",
                format!("quantile by (status) (0.5, {members})"),
            ),
            lines(
                "Live members seen by each node",
                Unit::Count,
                "{{instance}}",
                alive,
            ),
        ],
    )
}

fn probes() -> Row {
    let stages = rate(&catalogue::GOSSIP_PROBES, &[]);
    row(
        "Probes",
        vec![
            lines(
                "Probes by stage reached",
                Unit::PerSecond,
                "{{stage}}",
                format!("sum by (stage) ({stages})"),
            ),
            lines(
                "Ping round-trip time, p99",
                Unit::Seconds,
                "{{instance}}",
                quantile(0.99, &catalogue::GOSSIP_TRIPS, &["instance"]),
            ),
            lines(
                "Health score: 0 is best, 7 is worst",
                Unit::Count,
                "{{instance}}",
                shown(&catalogue::GOSSIP_HEALTH, &[]),
            ),
        ],
    )
}

fn streams() -> Row {
    let streams = rate(&catalogue::GOSSIP_STREAMS, &[]);
    let syncs = rate(&catalogue::GOSSIP_SYNCS, &[]);
    let each = |title, metric| lines(title, Unit::PerSecond, "{{instance}}", rate(metric, &[]));
    row(
        "Streams and state syncs",
        vec![
            lines(
                "Streams by outcome",
                Unit::PerSecond,
                "{{outcome}}",
                format!("sum by (outcome) ({streams})"),
            ),
            lines(
                "State syncs by outcome",
                Unit::PerSecond,
                "{{outcome}}",
                format!("sum by (outcome) ({syncs})"),
            ),
            each("Reconnect attempts", &catalogue::GOSSIP_RECONNECTS),
            lines(
                "Queued broadcasts",
                Unit::Count,
                "{{queue}} {{instance}}",
                shown(&catalogue::GOSSIP_QUEUED, &[]),
            ),
        ],
    )
}

fn suspicion() -> Row {
    let each = |title, metric| lines(title, Unit::PerSecond, "{{instance}}", rate(metric, &[]));
    row(
        "Suspicion",
        vec![
            each("Suspicions", &catalogue::GOSSIP_SUSPICIONS),
            each("Suspicions refuted", &catalogue::GOSSIP_REFUTED),
            each("Suspicions confirmed", &catalogue::GOSSIP_CONFIRMATIONS),
            each("Failures declared", &catalogue::GOSSIP_DECLARED),
            each("False suspicions of this node", &catalogue::GOSSIP_ALARMS),
            each("Failed members found alive", &catalogue::GOSSIP_REVIVED),
            each(
                "Rejoins after being declared failed",
                &catalogue::GOSSIP_RENEWALS,
            ),
            each("Process stalls", &catalogue::GOSSIP_STALLS),
            each("Name conflicts", &catalogue::GOSSIP_CONFLICTS),
        ],
    )
}

fn talk() -> Row {
    let by = |metric, label: &str| format!("sum by ({label}) ({})", rate(metric, &[]));
    let panel = |title, metric| lines(title, Unit::PerSecond, "{{outcome}}", by(metric, "outcome"));
    row(
        "Events and queries",
        vec![
            panel("User events, over all nodes", &catalogue::GOSSIP_EVENTS),
            panel("Queries, over all nodes", &catalogue::GOSSIP_QUERIES),
            panel("Query responses", &catalogue::GOSSIP_REPLIES),
            panel("Broadcasts without effect", &catalogue::GOSSIP_BROADCASTS),
            panel("Event handler runs", &catalogue::HANDLER_RUNS),
        ],
    )
}

fn datagrams() -> Row {
    let count = rate(&catalogue::GOSSIP_DATAGRAMS, &[]);
    let bytes = rate(&catalogue::GOSSIP_BYTES, &[]);
    let dropped = rate(&catalogue::GOSSIP_DROPPED, &[]);
    let refused = rate(&catalogue::GOSSIP_REFUSED, &[]);
    row(
        "Datagrams",
        vec![
            lines(
                "Datagrams by direction and kind",
                Unit::PerSecond,
                "{{direction}} {{kind}}",
                format!("sum by (direction, kind) ({count})"),
            ),
            lines(
                "Bytes by direction and kind",
                Unit::BytesPerSecond,
                "{{direction}} {{kind}}",
                format!("sum by (direction, kind) ({bytes})"),
            ),
            lines(
                "Bytes by node",
                Unit::BytesPerSecond,
                "{{direction}} {{instance}}",
                format!("sum by (direction, instance) ({bytes})"),
            ),
            lines(
                "Dropped by cause",
                Unit::PerSecond,
                "{{cause}}",
                format!("sum by (cause) ({dropped})"),
            ),
            lines(
                "Refused or evicted at a limit",
                Unit::PerSecond,
                "{{what}}",
                format!("sum by (what) ({refused})"),
            ),
        ],
    )
}
