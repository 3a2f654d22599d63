//! The `alertmanager.yml` that sends one message for each cause. [`crate::causes`] sets the labels that it relies on.

use crate::causes::CLUSTER_DOWN;

/// The configuration. Its receiver has no destination.
pub fn configuration() -> String {
    format!(
        r#"# Alertmanager configuration for Shoal's alerts; written by `shoal dashboards`.
route:
  receiver: shoal
  # One message for each cause in each cluster.
  group_by: [job, cause]
  group_wait: 30s
  group_interval: 1m
  repeat_interval: 24h
receivers:
  # Nothing is sent until this receiver has a destination. For example:
  - name: shoal
    # webhook_configs:
    #   - url: https://example.org/alerts
    #     send_resolved: true
inhibit_rules:
  # A cause inhibits its effects.
  - source_matchers: ['alertname =~ "Shoal.+"', 'effect = ""']
    target_matchers: ['alertname =~ "Shoal.+"', 'effect = "true"']
    equal: [job, cause]
  # While a cluster is down, its other alerts are out of date. They can expire if Prometheus restarts.
  - source_matchers: ['alertname = "{CLUSTER_DOWN}"']
    target_matchers: ['alertname =~ "Shoal.+"', 'cause != "no_leader"']
    equal: [job]
"#
    )
}
