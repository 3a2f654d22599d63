//! Alerts about membership, and about packets from unverified peers.

use shoal_catalogue as catalogue;

use crate::alert::Alert;
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![
        split(),
        suspicions(),
        renewed(),
        stalled(),
        name_conflict(),
        foreign(),
        refused(),
        queue_full(),
    ]
}

fn split() -> Alert {
    let alive = select(&catalogue::MEMBERS, &[("status", "alive")]);
    // The agents of a remote site gossip only with each other.
    let in_site = select(&catalogue::SITE_MEMBERS, &[]);
    let alive = format!("{alive} unless on (job, instance) {in_site}");
    Alert::warning(
        "ShoalGossipSplit",
        "5m",
        format!("max by (job) ({alive}) - min by (job) ({alive}) > 0"),
    )
    .says(
        "nodes disagree about which members are alive",
        "Membership normally converges within seconds. Some nodes cannot exchange UDP packets with others.",
    )
    .steps(
        &[
            "Panel *Live members seen by each node* of the dashboard *gossip*: which nodes see fewer?",
            "`shoal members --addr` with the address of one of those nodes.",
        ],
        &["Open the gossip port, UDP and TCP, between all nodes."],
    )
    .fires(
        &[
            (
                r#"shoal_members{job="shoal",instance="a",status="alive"}"#,
                "3x160",
            ),
            (
                r#"shoal_members{job="shoal",instance="b",status="alive"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal")],
    )
    .quiet(&[
        (
            r#"shoal_members{job="shoal",instance="a",status="alive"}"#,
            "3x160",
        ),
        (
            r#"shoal_members{job="shoal",instance="b",status="alive"}"#,
            "1x150 3x10",
        ),
        (
            r#"shoal_members{job="shoal",instance="c",status="alive"}"#,
            "2x160",
        ),
        (
            r#"shoal_site_members{job="shoal",instance="c",state="up"}"#,
            "2x160",
        ),
    ])
}

fn suspicions() -> Alert {
    let refuted = select(&catalogue::GOSSIP_REFUTED, &[]);
    Alert::warning(
        "ShoalFalseSuspicions",
        "5m",
        format!("sum by (job) (rate({refuted}[5m])) > 0.2"),
    )
    .says(
        "live nodes are often suspected of having failed",
        "Packets are lost, or nodes respond too late. A refuted suspicion has no effect on tasks.",
    )
    .steps(
        &[
            "Panels *Suspicions refuted* and *Process stalls* of the dashboard *gossip*.",
            "Panel *CPU* of the dashboard *overview*: is a machine overloaded?",
        ],
        &["Reduce the load on overloaded machines, and check the network for packet loss."],
    )
    .fires(
        &[(
            r#"shoal_gossip_suspicions_refuted_total{job="shoal",instance="a"}"#,
            "0+6x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_gossip_suspicions_refuted_total{job="shoal",instance="a"}"#,
        "0x100 2x60",
    )])
}

fn renewed() -> Alert {
    let renewals = select(&catalogue::GOSSIP_RENEWALS, &[]);
    Alert::warning(
        "ShoalHeldForFailed",
        "0m",
        format!("increase({renewals}[15m]) > 1.5"),
    )
    .says(
        "{{ $labels.instance }} was declared failed while it was running",
        "More than once, the node was paused or partitioned for longer than the suspicion timeout.",
    )
    .steps(
        &["Panels *Process stalls* and *Live members seen by each node* of the dashboard *gossip*."],
        &["Check the machine for pauses (VM live migration, swapping) and for packet loss."],
    )
    .fires(
        &[(
            r#"shoal_gossip_renewals_total{job="shoal",instance="a"}"#,
            "0+1x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_gossip_renewals_total{job="shoal",instance="a"}"#,
        "0x140 1x20",
    )])
}

fn stalled() -> Alert {
    let stalls = select(&catalogue::GOSSIP_STALLS, &[]);
    Alert::warning(
        "ShoalNodeStalls",
        "0m",
        format!("increase({stalls}[15m]) > 5"),
    )
    .says(
        "{{ $labels.instance }} stalls repeatedly",
        "The node is starved of CPU, so other members may declare it failed.",
    )
    .steps(
        &["The machine's load, and the CPU steal time of a virtual machine."],
        &["Give the node a higher CPU weight than its tasks, or run fewer tasks on the machine."],
    )
    .fires(
        &[(
            r#"shoal_gossip_stalls_total{job="shoal",instance="a"}"#,
            "0+1x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_gossip_stalls_total{job="shoal",instance="a"}"#,
        "0x140 2x20",
    )])
}

fn name_conflict() -> Alert {
    let conflicts = select(&catalogue::GOSSIP_CONFLICTS, &[]);
    Alert::warning(
        "ShoalNameConflict",
        "0m",
        format!("increase({conflicts}[5m]) > 0"),
    )
    .says(
        "another live node has the same name as {{ $labels.instance }}",
        "The newer node exits after 30 s. A master or agent that is already a member keeps running.",
    )
    .steps(
        &["`shoal members`: which addresses have that name?"],
        &["Give each node a unique `--name`."],
    )
    .fires(
        &[(
            r#"shoal_gossip_name_conflicts_total{job="shoal",instance="a"}"#,
            "0+1x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_gossip_name_conflicts_total{job="shoal",instance="a"}"#,
        "1x160",
    )])
}

fn foreign() -> Alert {
    let causes = "~label|key|checksum|version|plain|forged|replayed|strangers";
    let dropped = select(&catalogue::GOSSIP_DROPPED, &[("cause", causes)]);
    Alert::warning(
        "ShoalForeignGossip",
        "5m",
        format!("sum by (job, instance) (rate({dropped}[5m])) > 1"),
    )
    .says(
        "{{ $labels.instance }} receives gossip from outside this cluster",
        "The packets are dropped. A sender uses the wrong address, or packets arrive corrupted.",
    )
    .steps(
        &["Panel *Dropped by cause* of the dashboard *gossip*: which cause is rising?"],
        &[
            "label: a node with a different `--cluster` has this node in its `--join`.",
            "version: a node is much older or newer than the others.",
            "key, plain: a node has a different gossip key, or none.",
            "forged, replayed: the gossip may be under attack. Find the sender with a packet capture.",
            "strangers: likewise, and the sender has the gossip key. Rotate the key.",
        ],
    )
    .fires(
        &[(
            r#"shoal_gossip_datagrams_dropped_total{job="shoal",instance="a",cause="label"}"#,
            "0+30x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_gossip_datagrams_dropped_total{job="shoal",instance="a",cause="own"}"#,
        "0+30x160",
    )])
}

fn refused() -> Alert {
    let refused = select(&catalogue::PEER_REFUSED, &[]);
    Alert::warning(
        "ShoalPeersRefused",
        "5m",
        format!("sum by (job, instance, cause) (rate({refused}[5m])) > 0.1"),
    )
    .says(
        "{{ $labels.instance }} refuses connections on its peer port",
        "The `cause` label gives the reason. A refused connection has no effect on the cluster.",
    )
    .steps(
        &["The master's log shows the remote address."],
        &[
            "other_cluster: a node has the data directory of another cluster.",
            "malformed or timeout: a client that is not a Shoal node connects to this port.",
            "tls, no_certificate or displaced: likewise, or many connections stay idle.",
            "tls_required or no_tls: only one of the two nodes has `tls = true`.",
            "untrusted, mismatch or evicted: the node must be reset and joined again.",
            "outdated: the node's certificate has expired, and it has not renewed it yet.",
        ],
    )
    .fires(
        &[(
            r#"shoal_peer_handshakes_refused_total{job="shoal",instance="a",cause="malformed"}"#,
            "0+3x160",
        )],
        &[("job", "shoal"), ("instance", "a"), ("cause", "malformed")],
    )
    .quiet(&[(
        r#"shoal_peer_handshakes_refused_total{job="shoal",instance="a",cause="malformed"}"#,
        "0x100 2x60",
    )])
}

fn queue_full() -> Alert {
    let dropped = select(&catalogue::PEER_DROPPED, &[("cause", "queue_full")]);
    Alert::warning(
        "ShoalPeerQueueFull",
        "5m",
        format!("sum by (job, instance) (rate({dropped}[5m])) > 1"),
    )
    .says(
        "the send queue from {{ $labels.instance }} to a peer is full",
        "Dropped messages are sent again later. The peer or the network path to it is slow.",
    )
    .steps(
        &["Panel *Bytes by purpose* of the dashboard *masters*; the load of the other masters."],
        &["Reduce the load on the slow master, and check the network between the masters."],
    )
    .fires(
        &[(
            r#"shoal_peer_frames_dropped_total{job="shoal",instance="a",cause="queue_full"}"#,
            "0+30x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_peer_frames_dropped_total{job="shoal",instance="a",cause="disconnected"}"#,
        "0+30x160",
    )])
}
