//! Alerts about the masters as a quorum.

use shoal_catalogue as catalogue;

use super::of_masters;
use crate::alert::Alert;
use crate::causes::{CLUSTER_DOWN, firing};
use crate::query::select;
use crate::scrape::ANCHOR;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![
        cluster_down(),
        no_leader(),
        several_leaders(),
        unstable(),
        at_risk(),
        voter_absent(),
        cut_off(),
    ]
}

/// The leader's metric for the voters with this status.
fn voters(status: &str) -> String {
    let leading = select(&catalogue::RAFT_LEADING, &[]);
    let voters = match status {
        "" => select(&catalogue::RAFT_VOTERS, &[]),
        status => select(&catalogue::RAFT_VOTERS, &[("status", status)]),
    };
    format!("sum by (job) ({voters} and on (job, instance) ({leading} == 1))")
}

fn masters() -> String {
    select(&catalogue::NODE_INFO, &[("roles", "~.*master.*")])
}

fn cluster_down() -> Alert {
    let (masters, build) = (masters(), select(&catalogue::BUILD_INFO, &[]));
    // A Prometheus job counts as a cluster if it has the `ANCHOR` target, or recently had a master.
    // Its name is not enough: a job that scrapes services may also be called `shoal`.
    let jobs = "job=~\".*shoal.*\"";
    let clusters = format!(
        "up{{{jobs},instance=\"{ANCHOR}\"}} or (up and on (job) last_over_time({masters}[15m]))"
    );
    let expression = format!(
        "(group by (job) ({clusters}) unless on (job) {masters})\nor absent(up{{{jobs}}} or {build})"
    );
    Alert::critical(CLUSTER_DOWN, "1m", expression)
        .says(
            "no master of the cluster can be scraped",
            "All masters are down, or Prometheus cannot reach them. Services may be down too, and no other alert can \
             report that. The alert lasts until the cluster has a leader again.",
        )
        .steps(
            &[
                "`shoal status`: does any master answer?",
                "If one does, Prometheus' page of targets has the error, such as an expired token.",
            ],
            &[
                "Restore the power or the network of the masters, and start them with their existing data directories.",
                "If all their disks are lost, restore a backup.",
            ],
        )
        .fires(
            &[
                (r#"up{job="shoal-b",instance="anchor"}"#, "0x160"),
                (r#"up{job="shoal-a",instance="anchor"}"#, "0x160"),
                (r#"shoal_node_info{job="shoal-a",instance="m2",roles="master"}"#, "1x160"),
            ],
            &[("job", "shoal-b")],
        )
        .quiet(&[
            (r#"up{job="shoal",instance="m1"}"#, "1x160"),
            (r#"shoal_node_info{job="shoal",instance="m1",roles="master,agent"}"#, "1x160"),
            (r#"up{job="shoal-services",instance="web"}"#, "0x160"),
        ])
}

fn no_leader() -> Alert {
    let (leading, masters) = (select(&catalogue::RAFT_LEADING, &[]), masters());
    let down = firing(CLUSTER_DOWN);
    let expression =
        format!("max by (job) ({leading}) == 0 and on (job) {masters}\nunless on (job) {down}");
    Alert::critical("ShoalNoLeader", "30s", expression)
    .says(
        "the cluster has no leader",
        "Nothing can be launched, killed or changed. Running tasks continue. The cluster recovers automatically \
         when a majority of the masters can reach each other.",
    )
    .steps(
        &[
            "`shoal members` on any node: which masters are alive, and which have failed?",
            "The logs of the live masters: can they reach each other's peer addresses?",
            "Panel *Disk full* of the dashboard *masters*: a master with a full disk does not vote.",
        ],
        &[
            "Restart failed masters with their existing data directories.",
            "Repair the network between the masters: their peer ports must be open to each other.",
            "Only if a majority of the masters is permanently lost, run `shoal quorum recover` on the one with \
             the longest log. Its `--help` describes the risks.",
        ],
    )
    .fires(
        &[
            (r#"shoal_node_info{job="shoal",instance="a",roles="master"}"#, "1x160"),
            (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "0x160"),
            (r#"shoal_raft_leading{job="shoal",instance="b"}"#, "0x160"),
        ],
        &[("job", "shoal")],
    )
    .quiet(&[
        (r#"shoal_node_info{job="shoal",instance="a",roles="master"}"#, "1x160"),
        (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
        (r#"shoal_raft_leading{job="shoal",instance="b"}"#, "0x160"),
    ])
}

fn several_leaders() -> Alert {
    let leading = select(&catalogue::RAFT_LEADING, &[]);
    Alert::critical(
        "ShoalSeveralLeaders",
        "1m",
        format!("sum by (job) ({leading}) > 1"),
    )
    .says(
        "more than one master reports that it is the leader",
        "Only one of them can commit, so the ledger stays consistent. A partitioned leader steps down within \
         seconds, so either a master hangs or two clusters are scraped under one job.",
    )
    .steps(
        &[
            "Panel *Term* of the dashboard *masters*: the one with the highest term is the leader.",
            "`shoal quorum list`: are all of them voters of one quorum?",
        ],
        &[
            "Scrape each cluster under its own job.",
            "Kill a master that hangs. Its agents and frameworks fail over to other masters.",
        ],
    )
    .fires(
        &[
            (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
            (r#"shoal_raft_leading{job="shoal",instance="b"}"#, "1x160"),
        ],
        &[("job", "shoal")],
    )
    .quiet(&[
        (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
        (r#"shoal_raft_leading{job="other",instance="b"}"#, "1x160"),
    ])
}

fn unstable() -> Alert {
    let term = select(&catalogue::RAFT_TERM, &[]);
    Alert::warning(
        "ShoalLeaderUnstable",
        "0m",
        format!("max by (job) (changes({term}[15m])) > 4"),
    )
    .says(
        "the leader changed more than four times in 15 minutes",
        "Each change pauses writes briefly. Frequent changes mean that heartbeats between the masters arrive \
         late.",
    )
    .steps(
        &[
            "Panel *Elections started* of the dashboard *masters*: is it always the same master?",
            "Panels *State machine utilization* and *Log sync latency, p99*: is one master slow?",
        ],
        &[
            "Give the masters dedicated CPUs and disks.",
            "`shoal quorum transfer` moves the leadership away from a slow master.",
        ],
    )
    .fires(
        &[(r#"shoal_raft_term{job="shoal",instance="a"}"#, "1+1x160")],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_raft_term{job="shoal",instance="a"}"#,
        "1x60 2x40 3x60",
    )])
}

/// The clusters that lack a voter, and whose quorum needs every other one.
pub(super) fn no_margin() -> String {
    let (alive, all) = (voters("alive"), voters(""));
    format!("({alive} <= floor({all} / 2) + 1) and ({alive} < {all})")
}

fn at_risk() -> Alert {
    Alert::critical("ShoalQuorumAtRisk", "2m", no_margin())
    .says(
        "the loss of one more master stops all writes",
        "The cluster works, but only the minimum number of voters for a quorum is alive.",
    )
    .steps(
        &["`shoal quorum list`: which voter is not alive?"],
        &[
            "Restart the absent master with its existing data directory.",
            "If its disk is lost, start it with an empty data directory. It then replaces its previous identity.",
        ],
    )
    .fires(
        &[
            (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
            (
                r#"shoal_raft_voters{job="shoal",instance="a",status="alive"}"#,
                "2x160",
            ),
            (
                r#"shoal_raft_voters{job="shoal",instance="a",status="absent"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal")],
    )
    .quiet(&[
        (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
        (
            r#"shoal_raft_voters{job="shoal",instance="a",status="alive"}"#,
            "4x160",
        ),
        (
            r#"shoal_raft_voters{job="shoal",instance="a",status="absent"}"#,
            "1x160",
        ),
    ])
}

fn voter_absent() -> Alert {
    let absent = voters("absent");
    Alert::warning("ShoalVoterAbsent", "10m", format!("{absent} > 0"))
        .says(
            "a voting master has been absent for 10 minutes",
            "The cluster works, but tolerates fewer failures than intended.",
        )
        .steps(
            &["`shoal quorum list`: which voter is not alive?"],
            &[
                "Restart the absent master.",
                "If it is permanently lost, run `shoal quorum remove NAME`, then add another master.",
            ],
        )
        .fires(
            &[
                (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
                (
                    r#"shoal_raft_voters{job="shoal",instance="a",status="absent"}"#,
                    "1x160",
                ),
            ],
            &[("job", "shoal")],
        )
        .quiet(&[
            (r#"shoal_raft_leading{job="shoal",instance="a"}"#, "1x160"),
            (
                r#"shoal_raft_voters{job="shoal",instance="a",status="absent"}"#,
                "0x150 1x10",
            ),
        ])
}

fn cut_off() -> Alert {
    let known = select(&catalogue::RAFT_LEADER_KNOWN, &[]);
    let stalled = select(&catalogue::PROBLEM, &[("condition", "master_stalled")]);
    let named = format!("label_replace({stalled}, \"name\", \"$1\", \"object\", \"(.*)\")");
    let expression = format!(
        "({})\nor ({known} and on (job, instance) ({} and on (job, name) {named}))",
        of_masters(&format!("{known} == 0")),
        masters()
    );
    Alert::warning("ShoalMasterCutOff", "1m", expression)
    .says(
        "{{ $labels.instance }} has no known leader, or receives no log entries",
        "This master serves no current reads, and does not count towards the quorum. Without a leader, its frameworks \
         are disconnected after 30 s and fail over to another master.",
    )
    .steps(
        &[
            "Alert *ShoalNoLeader*: if it is also firing, resolve it first.",
            "The master's log: which peer addresses does it fail to reach?",
        ],
        &["Open the peer port between this master and the others. It then catches up automatically."],
    )
    .fires(
        &[
            (
                r#"shoal_raft_leader_known{job="shoal",instance="a"}"#,
                "0x160",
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
            r#"shoal_raft_leader_known{job="shoal",instance="a"}"#,
            "0x160",
        ),
        (
            r#"shoal_node_info{job="shoal",instance="a",name="a",roles="agent"}"#,
            "1x160",
        ),
    ])
}
