//! Sites and lanes: the work that agents schedule without the leader.

use shoal_catalogue as catalogue;

use crate::panel::{Board, Row, Unit, areas, lines, number, row};
use crate::query::{quantile, rate, shown};

/// The dashboard.
pub fn board() -> Board {
    Board {
        name: "edge",
        title: "Shoal: sites and lanes",
        about: "Dark sites, standbys and takeovers; the slots and queues of lanes.",
        variable: None,
        rows: vec![
            sites(),
            standbys(),
            floating_addresses(),
            rollouts(),
            lanes(),
        ],
    }
}

fn sites() -> Row {
    let by_site = |metric| format!("max by (site) ({})", shown(metric, &[]));
    let dark = by_site(&catalogue::SITE_DARK);
    let missing = by_site(&catalogue::SITE_STANDBYS_MISSING);
    let down = shown(&catalogue::SITE_MEMBERS, &[("state", "down")]);
    row(
        "Sites",
        vec![
            number("Sites with work", Unit::Count, format!("count({dark})")),
            number("Dark sites", Unit::Count, format!("sum({dark})")),
            number("Missing standbys", Unit::Count, format!("sum({missing})")),
            number(
                "Local overrides",
                Unit::Count,
                format!("sum({})", by_site(&catalogue::SITE_OVERRIDES)),
            ),
            areas("Dark sites, by name", Unit::Count, "{{site}}", dark),
            areas(
                "Missing standbys, by site",
                Unit::Count,
                "{{site}}",
                missing,
            ),
            lines(
                "Neighbours that are down, by agent",
                Unit::Count,
                "{{instance}}",
                down,
            ),
        ],
    )
}

fn standbys() -> Row {
    let standbys = shown(&catalogue::SITE_STANDBYS, &[]);
    let takeovers = rate(&catalogue::SITE_TAKEOVERS, &[]);
    row(
        "Standbys",
        vec![
            areas(
                "Standbys by state",
                Unit::Count,
                "{{state}}",
                format!("sum by (state) ({standbys})"),
            ),
            lines(
                "Faults by kind",
                Unit::Count,
                "{{kind}}",
                format!("sum by (kind) ({})", shown(&catalogue::SITE_FAULTS, &[])),
            ),
            lines(
                "Takeovers",
                Unit::PerSecond,
                "all",
                format!("sum({takeovers})"),
            ),
            lines(
                "Expired exclusive leases",
                Unit::PerSecond,
                "all",
                format!("sum({})", rate(&catalogue::SITE_LEASES_EXPIRED, &[])),
            ),
        ],
    )
}

fn floating_addresses() -> Row {
    let held = format!("sum({})", shown(&catalogue::FLOATING_HELD, &[]));
    let moves = format!("sum({})", rate(&catalogue::FLOATING_ACQUISITIONS, &[]));
    row(
        "Floating addresses",
        vec![
            lines("Holders", Unit::Count, "all", held),
            lines("Acquisitions", Unit::PerSecond, "all", moves),
        ],
    )
}

fn rollouts() -> Row {
    let by_state = |metric| format!("max by (state) ({})", shown(metric, &[]));
    let (rollouts, sites) = (&catalogue::SITE_ROLLOUTS, &catalogue::SITE_ROLLOUT_SITES);
    let failures = format!("sum({})", rate(&catalogue::SITE_ROLLOUT_FAILURES, &[]));
    row(
        "Rollouts across sites",
        vec![
            areas(
                "Rollouts by state",
                Unit::Count,
                "{{state}}",
                by_state(rollouts),
            ),
            areas(
                "Their sites by state",
                Unit::Count,
                "{{state}}",
                by_state(sites),
            ),
            lines("Failures at sites", Unit::PerSecond, "all", failures),
        ],
    )
}

fn lanes() -> Row {
    let by_lane = |metric, matchers| format!("sum by (lane) ({})", shown(metric, matchers));
    let busy = by_lane(&catalogue::LANE_SLOTS, &[("state", "busy")][..]);
    let slots = by_lane(&catalogue::LANE_SLOTS, &[]);
    let queued = by_lane(&catalogue::LANE_QUEUED, &[]);
    let tasks = rate(&catalogue::LANE_TASKS, &[]);
    let wait = |of| quantile(of, &catalogue::LANE_WAIT, &[]);
    row(
        "Lanes",
        vec![
            lines(
                "Busy slots",
                Unit::Share,
                "{{lane}}",
                format!("{busy} / {slots}"),
            ),
            lines("Queued reservations", Unit::Count, "{{lane}}", queued),
            areas(
                "Lane tasks by result",
                Unit::PerSecond,
                "{{result}}",
                format!("sum by (result) ({tasks})"),
            ),
            lines("Wait for a slot", Unit::Seconds, "p50", wait(0.5)).with("p99", wait(0.99)),
        ],
    )
}
