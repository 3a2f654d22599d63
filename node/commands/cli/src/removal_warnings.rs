//! Warns of what the removal of services does to their routes.

use shoal_client::client::Client;
use shoal_spec::apply::Apply;
use shoal_v1::placement::{PLAN_PATH, PlanRequest};
use shoal_v1::services::Plan;

use crate::response::{parse, to_json};

const SHOWN_WARNINGS: usize = 5;

/// Prints the master's warnings about the removal of these services. The removal reports its own errors.
pub(crate) fn print(client: &Client, services: Vec<String>) {
    let request = PlanRequest {
        removed: services,
        apply: Some(Apply {
            force: true,
            ..Apply::default()
        }),
        ..PlanRequest::default()
    };
    if let Ok(document) = client.post(PLAN_PATH, &to_json(&request))
        && let Ok(plan) = parse::<Plan>(document)
    {
        crate::job_warnings::print(abridged(plan.warnings));
    }
}

/// A definition with `sites` can have a warning for each of hundreds of sites.
fn abridged(mut warnings: Vec<String>) -> Vec<String> {
    let more = warnings.len().saturating_sub(SHOWN_WARNINGS);
    warnings.truncate(SHOWN_WARNINGS);
    warnings.extend((more > 0).then(|| format!("the same holds for {more} more")));
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_warnings_are_counted() {
        let shown = |count| abridged(vec!["a".to_owned(); count]).join(",");
        assert_eq!(shown(5), "a,a,a,a,a");
        assert_eq!(shown(200), "a,a,a,a,a,the same holds for 195 more");
    }
}
