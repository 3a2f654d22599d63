//! The restarts that are updates: one deploys the newest build of a tag with `pull = "always"`, and one gives a native
//! service the volumes of its image.

use serde_json::{Value, json};
use shoal_auth::grant::TokenRole;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::apply::{self, Applied, Apply, Outcome};
use shoal_v1::projects::{self, ProjectPlan, ProjectRequest};
use shoal_v1::rollouts::{DEFINITIONS_PATH, StoredDefinition};
use shoal_v1::warning::Severity;
use shoal_workload::Workload;
use shoal_workload::model::{Pull, Service};

use crate::output::{report, warn};
use crate::response::{found, parse, to_json};

/// The update that replaces a restart, if a recorded tag has moved or a volume is missing.
pub(super) fn plan(client: &Client, id: &str, force: bool) -> Result<Option<Apply>, Failure> {
    // The restart reports why a service cannot be read.
    let stored = client
        .get(&format!("{DEFINITIONS_PATH}/{}", encode(id)))
        .and_then(parse::<StoredDefinition>);
    let service = stored.ok().and_then(|it| it.native);
    let Some(service) = service.filter(|it| {
        let may_gain_volumes = it.project.is_none() && it.count() == 1;
        it.images().any(|it| {
            (it.is_pinnable() && it.pull == Some(Pull::Always))
                || (may_gain_volumes && !it.docker_rules)
        })
    }) else {
        return Ok(None);
    };
    // An operator may not deploy a new definition.
    let session = client.get("/shoal/v1/session");
    if session.is_ok_and(|it| it["role"] == TokenRole::Operator.as_str()) {
        return Ok(None);
    }
    let deployed = service.clone();
    let (mut workload, mut request) = (
        Workload::Service(Box::new(service)),
        ProjectRequest::default(),
    );
    request.restart = true;
    request.add(
        id.to_owned(),
        projects::keys(&workload, None).unwrap_or_default(),
    );
    let plan: Option<ProjectPlan> = found(client.post(projects::PATH, &to_json(&request)))?
        .map(parse)
        .transpose()?;
    let plan = plan.unwrap_or_default();
    if let Some(why) = plan.reported(Severity::Refusal).first() {
        warn(
            why.code,
            format!("restarting the recorded build: {}", why.message),
        );
    }
    let added = plan
        .additions
        .get(id)
        .and_then(|it| projects::completed(&deployed, it).ok());
    let mounts = |own: &Service| {
        own.volumes.len()
            + own
                .sidecars
                .values()
                .map(|it| it.volumes.len())
                .sum::<usize>()
    };
    let gains_volumes = added.is_some_and(|it| mounts(&it) > mounts(&deployed));
    if (plan.moved.is_empty() && !gains_volumes) || !plan.refusals.is_empty() {
        return Ok(None);
    }
    report(plan.reported(Severity::Note));
    plan.complete(id, &mut workload, None)
        .map_err(|it| Failure::new(Exit::Failed, it.to_string(), ""))?;
    let mut request = Apply {
        force,
        ..Apply::default()
    };
    request.add(id.to_owned(), workload);
    Ok(Some(request))
}

/// Starts such an update, and returns its JSON output unless it changes nothing.
pub(super) fn start(client: &Client, id: &str, request: &Apply) -> Result<Option<Value>, Failure> {
    let applied: Applied = parse(client.post(apply::PATH, &to_json(request))?)?;
    let is_updated = applied.services.get(id) == Some(&Outcome::Updated);
    Ok(is_updated.then(|| json!({ "deploymentId": applied.deployment, "version": applied.version, "unchanged": false })))
}
