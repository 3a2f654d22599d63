//! Reports what `shoal stop` does to the data and the routes of a service, for a master without dry runs.

use std::collections::{BTreeMap, BTreeSet};

use shoal_client::client::Client;
use shoal_client::trash::{Fate, PREVIEW_PATH, Preview};
use shoal_http::query::encode;
use shoal_spec::apply::Apply;
use shoal_v1::placement::{PLAN_PATH, PlanRequest};
use shoal_v1::services::Plan;
use shoal_v1::warning::{self, Code, Severity, Warning};

use crate::foreign::old_master::{has_volumes, lacks_route};
use crate::limits::REMOVAL_WARNINGS;
use crate::output::report;
use crate::response::{parse, to_json};

const DELETED: &str = "its volumes are deleted permanently, because the cluster is at format level 1; \
     the trash needs `shoal upgrade finalize`";

fn deleted() -> String {
    Warning::new(Code::VolumesLost, DELETED).to_string()
}

/// The lines to print after a service is removed. Call it before the removal.
pub(crate) fn notes(client: &Client, service: &str) -> Vec<String> {
    match client.get(&format!("{PREVIEW_PATH}?service={}", encode(service))) {
        Ok(preview) => describe(
            service,
            &serde_json::from_value(preview).unwrap_or_default(),
        ),
        // A master of release 0.1 lacks the route, and runs only at level 1.
        Err(failure) if lacks_route(&failure) && has_volumes(client, service) => {
            vec![deleted()]
        }
        // The removal reports its own errors.
        Err(_) => Vec::new(),
    }
}

fn describe(service: &str, preview: &Preview) -> Vec<String> {
    let mut agents: BTreeMap<Fate, BTreeSet<&str>> = BTreeMap::new();
    for volume in &preview.volumes {
        agents.entry(volume.fate).or_default().insert(&volume.agent);
    }
    let lines = agents.iter().map(|(fate, agents)| {
        let agents = Vec::from_iter(agents.iter().copied()).join(", ");
        match fate {
            Fate::Trash => format!(
                "its volumes move to the trash on {agents}, for `trash_retention` (7 days by default)"
            ),
            Fate::TrashOnReturn => {
                format!("its volumes on {agents} move to the trash when the agent reconnects")
            }
            Fate::TrashOnUpgrade => format!(
                "its volumes on {agents} stay on disk, because release 0.1 has no trash; \
                 they move to the trash when the agent is upgraded"
            ),
            Fate::Deleted => deleted(),
        }
    });
    let mut lines: Vec<String> = lines.collect();
    if agents.keys().any(|fate| *fate != Fate::Deleted) {
        lines.push(format!(
            "`shoal trash list --service {service}` shows the data with the reason `removed`"
        ));
    }
    lines
}

/// Prints the master's warnings about the removal of these services. The removal reports its own errors.
pub(crate) fn announce(client: &Client, services: Vec<String>) {
    let request = PlanRequest {
        removed: services,
        apply: Some(Apply {
            force: true,
            ..Apply::default()
        }),
        ..PlanRequest::default()
    };
    if let Ok(plan) = client
        .post(PLAN_PATH, &to_json(&request))
        .and_then(parse::<Plan>)
    {
        report(abridged(warning::received(
            Severity::Warning,
            &plan.warnings,
            &plan.findings,
        )));
    }
}

/// Shortens a list of warnings. A definition with `sites` can have one for each of hundreds of
/// sites.
fn abridged(mut all: Vec<Warning>) -> Vec<Warning> {
    let more = all.len().saturating_sub(REMOVAL_WARNINGS);
    all.truncate(REMOVAL_WARNINGS);
    all.extend(
        (more > 0)
            .then(|| Warning::new(Code::Incomplete, format!("the same holds for {more} more"))),
    );
    all
}

#[cfg(test)]
mod tests {
    use shoal_client::trash::PreviewVolume;

    use super::*;

    #[test]
    fn the_trash_is_promised_only_where_it_exists() {
        let notes = |fates: &[(&str, Fate)]| {
            let volumes = fates.iter().map(|(agent, fate)| PreviewVolume {
                index: None,
                path: "data".to_owned(),
                agent: (*agent).to_owned(),
                fate: *fate,
            });
            let volumes = volumes.collect();
            describe("/db", &Preview { volumes })
        };
        assert!(notes(&[]).is_empty());
        assert_eq!(
            notes(&[("a", Fate::Deleted), ("b", Fate::Deleted)]),
            [deleted()]
        );
        let mixed = notes(&[("a", Fate::Trash), ("b", Fate::TrashOnUpgrade)]);
        assert!(mixed[0].starts_with("its volumes move to the trash on a,"));
        assert!(mixed[1].starts_with("its volumes on b stay on disk"));
        assert!(mixed[2].contains("shoal trash list --service /db"));
    }

    #[test]
    fn many_warnings_are_counted() {
        let shown = |count| {
            warning::messages(&abridged(vec![Warning::new(Code::Other, "a"); count])).join(",")
        };
        assert_eq!(shown(5), "a,a,a,a,a");
        assert_eq!(shown(200), "a,a,a,a,a,the same holds for 195 more");
    }
}
