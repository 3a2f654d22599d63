//! The `prometheus.yml` that discovers and scrapes the nodes of one cluster.

use crate::rules::quoted;

/// The file with the cluster's CA, beside the configuration.
pub const CA_FILE: &str = "shoal-ca.crt";
/// The file with a token of the role `metrics`, beside the configuration.
pub const TOKEN_FILE: &str = "shoal.token";
/// The `instance` of a static target, by which the rules know a cluster even if no node can be discovered.
pub const ANCHOR: &str = "anchor";

/// The masters of a cluster, each as `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Masters {
    /// Without TLS and tokens.
    Plain(Vec<String>),
    /// With both.
    Secure(Vec<String>),
}

const HEAD: &str = "\
# Prometheus configuration for a Shoal cluster; written by `shoal dashboards`.
# Paths are relative to this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - shoal.rules.yml
alerting:
  alertmanagers:
    - static_configs: [{targets: [\"127.0.0.1:9093\"]}]
scrape_configs:
  # One job for each cluster. The alert rules expect `shoal` in its name.
  - job_name: shoal
";

/// The configuration.
pub fn configuration(masters: &Masters) -> String {
    let (scheme, addresses, access) = match masters {
        Masters::Plain(addresses) => ("http", addresses, Vec::new()),
        Masters::Secure(addresses) => {
            let tls = format!("tls_config: {{ca_file: {CA_FILE}}}");
            // In `http_sd_configs`, some versions of Prometheus have no default for `type`.
            let token = format!("authorization: {{type: Bearer, credentials_file: {TOKEN_FILE}}}");
            ("https", addresses, vec![tls, token])
        }
    };
    let mut lines = vec![format!("scheme: {scheme}")];
    lines.extend(access.iter().cloned());
    lines.push("# Every master lists all nodes. Prometheus merges the lists.".to_owned());
    lines.push("http_sd_configs:".to_owned());
    for address in addresses {
        let url = quoted(&format!("{scheme}://{address}/shoal/v1/targets?stale=ok"));
        lines.push(format!("  - url: {url}"));
        lines.extend(access.iter().map(|line| format!("    {line}")));
    }
    if let Some(first) = addresses.first() {
        let labels =
            format!("instance: {ANCHOR}, __meta_shoal_node: {ANCHOR}, __metrics_path__: /health");
        lines.extend([
            "# This target has no metrics. It lets the rules report a cluster whose masters are all down.".to_owned(),
            "static_configs:".to_owned(),
            format!("  - targets: [{}]", quoted(first)),
            format!("    labels: {{{labels}}}"),
        ]);
    }
    lines.extend(
        [
            "relabel_configs:",
            "  # The lists also have the ports of services, which must not receive this job's requests and token.",
            "  - {source_labels: [__meta_shoal_node], regex: .+, action: keep}",
            "  # The rules match nodes with the problems of `shoal status` by this label.",
            "  - {source_labels: [__meta_shoal_node], target_label: node}",
        ]
        .map(str::to_owned),
    );
    if let Some(first) = addresses.first() {
        lines.push(
            "  # One master relays the agents of remote sites, so that each is scraped once."
                .to_owned(),
        );
        lines.push(format!(
            "  - {{source_labels: [__meta_shoal_site], regex: .+, target_label: __address__, replacement: {}}}",
            quoted(first)
        ));
    }
    let lines = lines.iter().map(|line| format!("    {line}\n"));
    HEAD.to_owned() + &lines.collect::<String>()
}
