//! Alerts about certificates and trust bundles. Nodes without TLS report 0, which never fires.

use shoal_catalogue as catalogue;
use shoal_catalogue::{CA_DAYS, CERTIFICATE_DAYS};

use crate::alert::Alert;
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![expiring(), ca_expiring(), stale()]
}

fn ca_expiring() -> Alert {
    let expiry = select(&catalogue::CA_EXPIRY, &[]);
    let expression = format!("max by (job) ({expiry} > 0) - time() < {CA_DAYS} * 86400");
    Alert::warning("ShoalCaExpiring", "15m", expression)
        .says(
            "The cluster's CA expires in less than 90 days",
            "The leader rotates the CA after half of its lifetime, so rotation has failed. After it expires, nodes and \
             clients refuse the cluster's certificates.",
        )
        .steps(
            &["The leader's log, and the clocks of the masters."],
            &["Run `shoal cluster rotate-ca`."],
        )
        .fires(&[
            (r#"shoal_ca_expiry_timestamp_seconds{job="shoal",instance="m1"}"#, "864000x160"),
            (r#"shoal_ca_expiry_timestamp_seconds{job="shoal",instance="a"}"#, "864000x160"),
        ], &[("job", "shoal")])
        .quiet(&[
            (r#"shoal_ca_expiry_timestamp_seconds{job="shoal",instance="m1"}"#, "86400000x160"),
            (r#"shoal_ca_expiry_timestamp_seconds{job="shoal",instance="a"}"#, "0x160"),
        ])
}

fn expiring() -> Alert {
    let expiry = select(&catalogue::CERTIFICATE_EXPIRY, &[]);
    Alert::warning(
        "ShoalCertificateExpiring",
        "15m",
        format!("({expiry} > 0) - time() < {CERTIFICATE_DAYS} * 86400"),
    )
    .says(
        "The certificate of {{ $labels.instance }} expires in less than 30 days",
        "A master renews a certificate 60 days before it expires, so renewal has failed for a month. After \
         expiry, masters refuse the node's sessions until it has renewed, and HTTPS clients refuse the node.",
    )
    .steps(
        &[
            "`shoal doctor` on the node, and its log: can it reach a master and write to `tls` in its data directory?",
            "The clocks of the masters: they decide when a certificate is due.",
        ],
        &["Repair the connection, the disk or the clock. The node then renews automatically, even after expiry."],
    )
    .fires(
        &[(
            r#"shoal_certificate_expiry_timestamp_seconds{job="shoal",instance="a"}"#,
            "864000x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_certificate_expiry_timestamp_seconds{job="shoal",instance="a"}"#,
            "5184000x160",
        ),
        (
            r#"shoal_certificate_expiry_timestamp_seconds{job="shoal",instance="b"}"#,
            "0x160",
        ),
    ])
}

fn stale() -> Alert {
    let age = select(&catalogue::TRUST_BUNDLE_AGE, &[]);
    Alert::warning("ShoalTrustBundleStale", "5m", format!("{age} > 300"))
        .says(
            "{{ $labels.instance }} receives no trust updates from the masters",
            "The node still accepts API tokens and nodes that were revoked since its last update, and it misses \
             new gossip keys.",
        )
        .steps(
            &[
                "The node's log: `cannot update the trust bundle` names the cause.",
                "`shoal quorum list`: a master without a quorum cannot confirm a bundle.",
            ],
            &[
                "Open the masters' peer port to the node. Plain members need it too.",
                "If all masters have new addresses, put one in the node's `join` key and restart the node.",
            ],
        )
        .fires(
            &[(
                r#"shoal_trust_bundle_age_seconds{job="shoal",instance="a"}"#,
                "0+15x160",
            )],
            &[("job", "shoal"), ("instance", "a")],
        )
        .quiet(&[(
            r#"shoal_trust_bundle_age_seconds{job="shoal",instance="a"}"#,
            "0x160",
        )])
}
