//! Alerts about sites and lanes.

use shoal_catalogue as catalogue;

use crate::alert::Alert;
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![dark(), missing(), queued()]
}

/// The least value over the masters, so that one with a stale ledger raises no alert.
fn by_site(metric: &catalogue::Metric) -> String {
    format!("min by (job, site) ({})", select(metric, &[]))
}

fn dark() -> Alert {
    let dark = by_site(&catalogue::SITE_DARK);
    Alert::warning("ShoalSiteDark", "10m", format!("{dark} == 1"))
        .says(
            "Site {{ $labels.site }} is cut off from the masters",
            "Fewer than half of the site's agents are connected. If only the uplink is down, its services and jobs \
             keep running and standbys take over. Deployments wait, and a used standby is not replaced.",
        )
        .steps(
            &[
                "`shoal site status SITE`: which agents are disconnected?",
                "At the site, `shoal site status --addr AGENT:5050` shows what runs.",
                "The panel *Dark sites*: if many are dark, the fault is probably on the masters' side.",
            ],
            &[
                "Restore the site's power or its outbound TCP to the masters. The agents reconnect by themselves.",
                "If machines were removed, run `shoal gone` for each, so that they no longer count.",
            ],
        )
        .fires(
            &[(r#"shoal_site_dark{job="shoal",instance="m1",site="shop-1"}"#, "1x160")],
            &[("job", "shoal"), ("site", "shop-1")],
        )
        .quiet(&[
            (r#"shoal_site_dark{job="shoal",instance="m1",site="shop-1"}"#, "1x160"),
            (r#"shoal_site_dark{job="shoal",instance="m2",site="shop-1"}"#, "0x160"),
        ])
}

fn missing() -> Alert {
    let missing = by_site(&catalogue::SITE_STANDBYS_MISSING);
    let dark = by_site(&catalogue::SITE_DARK);
    let expression = format!("{missing} > 0 unless {dark} == 1");
    Alert::warning("ShoalSiteStandbysMissing", "15m", expression)
        .says(
            "Site {{ $labels.site }} has fewer idle standbys than its services declare",
            "If the site loses its uplink and then a machine, that machine's instances may not be replaced.",
        )
        .steps(
            &[
                "`shoal site status SITE`: is a standby serving, preparing or absent, and which loss is uncovered?",
                "`shoal agents`: a standby needs as many free resources as an instance.",
            ],
            &[
                "If it is serving, repair or replace the lost machine. The standby then returns to idle.",
                "If it is preparing, check its image and files with `shoal explain TASK`.",
                "If it is absent, add an agent to the site, free resources, or lower `standby`.",
            ],
        )
        .fires(
            &[
                (r#"shoal_site_standbys_missing{job="shoal",instance="m1",site="shop-1"}"#, "1x160"),
                (r#"shoal_site_dark{job="shoal",instance="m1",site="shop-1"}"#, "0x160"),
            ],
            &[("job", "shoal"), ("site", "shop-1")],
        )
        .quiet(&[
            (r#"shoal_site_standbys_missing{job="shoal",instance="m1",site="shop-1"}"#, "1x160"),
            (r#"shoal_site_dark{job="shoal",instance="m1",site="shop-1"}"#, "1x160"),
            (r#"shoal_site_standbys_missing{job="shoal",instance="m1",site="shop-2"}"#, "0x160"),
        ])
}

fn queued() -> Alert {
    let by_lane = |selector| format!("sum by (job, lane) ({selector})");
    let queued = by_lane(select(&catalogue::LANE_QUEUED, &[]));
    let slots = by_lane(select(&catalogue::LANE_SLOTS, &[]));
    Alert::warning("ShoalLaneQueueLong", "10m", format!("{queued} > {slots}"))
        .says(
            "Lane {{ $labels.lane }} has more queued reservations than slots",
            "Tasks arrive faster than the lane finishes them. They start late, and a full queue refuses new ones.",
        )
        .steps(
            &[
                "`shoal lanes`: are all slots busy, and does every allowed agent have the lane?",
                "The panels *Wait for a slot* and *Lane tasks by result*.",
            ],
            &[
                "Raise `slots`, or widen the lane's `constraints`.",
                "Lower `timeout` if tasks hang, and move long tasks to `shoal run` without a lane.",
            ],
        )
        .fires(
            &[
                (r#"shoal_lane_queued_reservations{job="shoal",instance="a",lane="quick"}"#, "9x160"),
                (r#"shoal_lane_slots{job="shoal",instance="a",lane="quick",state="busy"}"#, "4x160"),
            ],
            &[("job", "shoal"), ("lane", "quick")],
        )
        .quiet(&[
            (r#"shoal_lane_queued_reservations{job="shoal",instance="a",lane="quick"}"#, "3x160"),
            (r#"shoal_lane_slots{job="shoal",instance="a",lane="quick",state="busy"}"#, "4x160"),
        ])
}
