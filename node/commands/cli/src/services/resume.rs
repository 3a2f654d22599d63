//! `shoal resume`: ends a suspension, or else continues a deployment.

use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::rollouts::{DEFINITIONS_PATH, StoredDefinition};
use shoal_v1::status::{self, Detail, ServiceSummary};
use shoal_v1::warning::Code;

use super::{ResumeFlags, ScaleFlags, actions, await_deployment, deployments, history};
use crate::output::{OutputForm, note};
use crate::response::parse;

pub(super) fn resume(
    client: &Client,
    form: OutputForm,
    flags: &ResumeFlags,
) -> Result<(), Failure> {
    let path = format!("{}/{}", status::PATH, encode(&flags.target.name));
    let service = match client.get(&path).and_then(parse::<Detail>) {
        Err(failure) if failure.exit == Exit::NoMaster => return Err(failure),
        // The name may be that of a deployment or a project.
        detail => detail.ok().and_then(|it| it.service),
    };
    if let Some(service) = service
        && let Some(instances) = former_scale(client, &service.summary)?
    {
        let flags = ScaleFlags {
            review: Default::default(),
            writer: Default::default(),
            change: flags.change,
            service: service.summary.service,
            instances,
        };
        return actions::scale(client, form, &flags);
    }
    promote(client, form, flags)
}

/// Continues a deployment. It never starts a suspended service.
pub(super) fn promote(
    client: &Client,
    form: OutputForm,
    flags: &ResumeFlags,
) -> Result<(), Failure> {
    let id = deployments::steer(client, form, "resume", &flags.target)?;
    await_deployment(client, flags.change, &json!({ "deploymentId": id }), None)
}

/// The number of instances that the current release of a service had before it was scaled to 0.
///
/// `None` if the service is not suspended, is a one-shot, or has a deployment that waits for `shoal resume`.
pub(super) fn former_scale(
    client: &Client,
    service: &ServiceSummary,
) -> Result<Option<u32>, Failure> {
    let rollout = service.rollout.as_ref().map(|it| it.state.as_str());
    if service.wanted > 0 || matches!(rollout, Some("paused" | "canary")) {
        return Ok(None);
    }
    let id = &service.service;
    for version in history::fetch(client, id)?.history {
        let (name, time) = (encode(id), encode(&version.version));
        let path = format!("{DEFINITIONS_PATH}/{name}?version={time}");
        let stored: StoredDefinition = parse(client.get(&path)?)?;
        if stored.native.is_some_and(|it| it.oneshot) {
            return Ok(None);
        }
        if stored.instances > 0 {
            // If the current version has instances, they have finished.
            return Ok((!version.current).then_some(stored.instances));
        }
        if version.new_release {
            break;
        }
    }
    note(
        Code::Unchanged,
        format!("{id} was deployed with 0 instances; `shoal scale {id} 1` starts it"),
    );
    Ok(None)
}
