//! `/shoal/v1/rollouts`, `history` and `definitions`: the versions of services, and whether they work.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::service::DeploymentId;
use shoal_api::{ServiceId, Timestamp};
use shoal_builtin::extension::protection;
use shoal_builtin::services::{Revision, SecretFallback, ServiceRow};
use shoal_consequences::releases;
use shoal_controllers::updates::progress::{of_deployment, rollout};
use shoal_controllers::updates::unhealthy;
use shoal_http::reply::{self, Reply};
use shoal_marathon::format_indexes;
use shoal_master::View;
use shoal_serve_core::visibility::Seen;
use shoal_v1::rollouts::{History, Rollout, Rollouts, SecretRestart, StoredDefinition, Version};

use super::apply::rollback;
use super::deployments::unknown;
use super::{Call, Outcome, listing};

fn secret_restarts(view: &View) -> Vec<SecretRestart> {
    let records = view.state.records.list::<SecretFallback>();
    let all = records.filter_map(|(name, record)| {
        let (service, secret) = name.split_once('@')?;
        Some(SecretRestart {
            service: service.to_owned(),
            secret: format!("/{secret}"),
            rolled_back: record.pinned.is_some(),
        })
    });
    all.collect()
}

pub(super) async fn rollouts(call: &Call<'_>) -> Outcome {
    let (view, sight) = (call.view().await?, call.sight());
    let deployment = call.parameter("deployment").map(|text| {
        let row = DeploymentId::parse(&text).and_then(|id| view.state.services.deployment(id));
        row.cloned().ok_or_else(|| unknown(&text))
    });
    let deployment = deployment.transpose()?;
    call.written(view, move |view| {
        let mut rollouts = match &deployment {
            Some(deployment) => of_deployment(view, deployment),
            None => {
                let all = view.state.services.services();
                all.map(|(id, row)| (id, rollout(view, id, row))).collect()
            }
        };
        let seen = Seen::new(&view.state, &sight);
        rollouts.retain(|id, _| seen.service(id));
        let services = &view.state.services;
        let rollouts = Vec::from_iter(rollouts.into_iter().map(|(id, rollout)| {
            let range = services
                .service(id)
                .and_then(|it| services.update_range(it.number));
            Rollout {
                indexes: range.map(|it| format_indexes(&it)),
                ..rollout
            }
        }));
        let mut secret_restarts = secret_restarts(view);
        secret_restarts.retain(|it| rollouts.iter().any(|own| own.service == it.service));
        let before = deployment.iter().flat_map(|it| &it.before);
        let newly_protected = before.filter_map(|(id, old)| {
            let new = &services.service(id).filter(|_| seen.service(id))?.spec;
            protection::lost(id, new, old.as_ref()?).map(|_| id.to_string())
        });
        Rollouts {
            rollouts,
            secret_restarts,
            newly_protected: newly_protected.collect(),
        }
    })
    .await
}

pub(super) async fn definition(call: &Call<'_>, name: &str) -> Outcome {
    let view = call.view().await?;
    let (id, row) = visible_service(call, &view, name)?;
    let declared = view.state.services.declared(&id, row);
    let spec = match call.parameter("version") {
        None => &row.spec,
        // The stored scale of the current version can omit finished instances, which would look
        // like a suspension. Return the declared scale instead.
        Some(text)
            if text.parse().ok() == Some(row.version)
                && declared.instances > row.spec.instances =>
        {
            &declared
        }
        Some(text) => {
            let wanted = text.parse::<Timestamp>().ok();
            let found = (view.state.services.versions(&id)).find(|(at, _)| Some(*at) == wanted);
            let (_, past) = found.ok_or_else(|| {
                let why = format!("service {id} has no version {text:.100}");
                let hint = format!("`shoal history {id}` lists the versions");
                Box::new(reply::problem(StatusCode::NOT_FOUND, why, "", hint))
            })?;
            &past.spec
        }
    };
    let mut exported = shoal_spec::export::service(spec);
    exported.native.digests.clear();
    let stored = StoredDefinition {
        definition: shoal_marathon::stored(spec),
        native: Some(exported.native),
        native_complete: exported.warnings.is_empty(),
        instances: spec.instances,
        ports: spec.ports.iter().map(|port| port.port).collect(),
    };
    if !call.sight().hides_values() {
        return Ok(listing(&view, &stored));
    }
    let mut shown = serde_json::json!(stored);
    shoal_serve_core::values::hide(&mut shown);
    Ok(listing(&view, &shown))
}

pub(super) fn visible_service<'v>(
    call: &Call<'_>,
    view: &'v View,
    name: &str,
) -> Result<(ServiceId, &'v ServiceRow), Box<Reply>> {
    let sight = call.sight();
    let id = shoal_marathon::resolve("", name).ok();
    let id = id.filter(|id| Seen::new(&view.state, &sight).service(id));
    let row = id.as_ref().and_then(|id| view.state.services.service(id));
    id.zip(row).ok_or_else(|| {
        let name: String = name.chars().take(200).collect();
        let why = format!("service {name} does not exist");
        let hint = "`shoal services` lists the services";
        Box::new(reply::problem(StatusCode::NOT_FOUND, why, "", hint))
    })
}

pub(super) async fn history(call: &Call<'_>, name: &str) -> Outcome {
    let view = call.view().await?;
    let (id, row) = visible_service(call, &view, name)?;
    let services = &view.state.services;
    let revisions = services.history(&id, view.time);
    let target = releases::rollback_target(&view, &id).map(|it| it.number);
    let history = revisions
        .iter()
        .enumerate()
        .rev()
        .map(|(at, revision)| Version {
            rollback_target: Some(revision.number) == target,
            lost_protection: target
                .filter(|it| *it == revision.number)
                .and_then(|_| protection::lost(&id, &row.spec, revision.spec)),
            new_release: revisions[..at]
                .last()
                .is_none_or(|it| !releases::is_same_release(it.spec, revision.spec)),
            ..version(revision, row)
        });
    let mut history: Vec<Version> = history.collect();
    if let Some((current, defect)) = history.first_mut().zip(unhealthy(services, &id, row)) {
        current.failed_task = Some(defect.task);
    }
    if let Some(current) = history.first_mut().filter(|it| it.revision.is_none()) {
        current.revision = site_revision(&view.state, &id, row);
    }
    let versions = history.iter().map(|one| one.version.clone()).collect();
    let asked = call
        .parameter("rollback")
        .and_then(|it| it.parse::<u64>().ok());
    let Some(asked) = revisions.iter().find(|it| Some(it.number) == asked) else {
        return Ok(listing(&view, &History { versions, history }));
    };
    let (api, number, past) = (Arc::clone(call.api), asked.number, asked.spec.clone());
    let (review, caller) = (call.review.clone(), call.caller.clone());
    call.written(view, move |view| {
        if let Some(own) = history.iter_mut().find(|it| it.number == number) {
            own.rollback_findings =
                review.findings(&api, &caller, view, rollback::of_service(&id, past));
            own.rollback_warnings = shoal_v1::warning::warnings(&own.rollback_findings);
        }
        History { versions, history }
    })
    .await
}

/// The revision of the definition with `sites` that has created a service.
fn site_revision(state: &shoal_master::State, id: &ServiceId, row: &ServiceRow) -> Option<String> {
    let (name, site) = (id.as_str().rsplit_once('/')?.0, &row.spec.site()?.site);
    let rollout = state
        .records
        .get::<shoal_controllers::rollouts::record::Rollout>(name)?;
    rollout.revision_of(site).map(str::to_owned)
}

fn version(revision: &Revision<'_>, row: &ServiceRow) -> Version {
    let (spec, current) = (revision.spec, revision.version == row.version);
    let main = spec.containers().first().map_or(&spec.task, |it| &it.task);
    let outcome = match (revision.failure, revision.is_incomplete) {
        (Some(_), _) => "failed",
        (None, true) if current => "deploying",
        (None, true) => "superseded",
        (None, false) => "succeeded",
    };
    let author = revision
        .author
        .or(revision.is_rollback.then_some("automatic rollback"));
    Version {
        number: revision.number,
        version: revision.version.to_string(),
        current,
        failure: revision.failure.map(str::to_owned),
        outcome: Some(outcome.to_owned()),
        image: main.image.as_ref().map(|it| it.name.to_string()),
        author: author.map(str::to_owned),
        revision: revision.label.map(str::to_owned),
        failed_task: revision.failed_task.map(str::to_owned),
        ..Version::default()
    }
}
