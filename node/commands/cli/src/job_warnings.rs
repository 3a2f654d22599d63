//! Warnings of `shoal job`. A failed lookup omits its warning, and never fails the command.

use shoal_client::client::Client;
use shoal_http::query::encode;
use shoal_v1::jobs::{JobGraph, JobInfo};

use crate::output::{printable, say};
use crate::response::parse;

pub(crate) fn print(warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        say(format!("warning: {}", printable(&warning)));
    }
}

/// A job with its ancestors and descendants.
pub(crate) fn lineage(client: &Client, job: &str) -> Vec<JobInfo> {
    let graph = client.get(&format!("/shoal/v1/jobs/graph?job={}", encode(job)));
    graph.and_then(parse::<JobGraph>).unwrap_or_default().jobs
}

/// The children of a removed job inherit its parents or its schedule, even if it was disabled.
pub(crate) fn orphans(removed: &str, lineage: &[JobInfo]) -> Vec<String> {
    let children = lineage
        .iter()
        .filter(|it| it.enabled && it.parents.iter().any(|it| it == removed));
    let warning = |JobInfo { name, .. }: &JobInfo| {
        format!(
            "job {name} depended on {removed}, and now runs without it; `shoal job disable {name}` prevents that"
        )
    };
    children.map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diamond() -> [JobInfo; 4] {
        [("a", ""), ("b", "a"), ("c", "a"), ("d", "bc")].map(|(name, parents)| JobInfo {
            name: name.to_owned(),
            parents: parents.chars().map(String::from).collect(),
            enabled: name != "c",
            ..JobInfo::default()
        })
    }

    #[test]
    fn a_removal_names_the_enabled_children() {
        let warnings = orphans("a", &diamond());
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("job b depended on a,"));
        assert!(orphans("d", &diamond()).is_empty());
    }
}
