//! `shoal scale`, `suspend`, `restart` and `stop`.

use serde::Serialize;
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_marathon::absolute;
use shoal_spec::apply::{self, Apply};
use shoal_v1::services::{AlterService, PATH, ScaleService, ServiceChanged, StopService};

use super::old_master::removal;
use super::{AlterFlags, Lines, ScaleFlags, await_deployment, refresh, report};
use crate::foreign::old_master;
use crate::output::{OutputForm, say};
use crate::response::{parse, to_json};
use crate::review::Previewed;

/// Starts the deployment of an action on the service with this absolute id. Returns the command's JSON output.
pub(super) fn start(
    client: &Client,
    id: &str,
    verb: &str,
    request: &impl Serialize,
) -> Result<Value, Failure> {
    post(client, &path(id, verb), request)
}

pub(super) fn path(id: &str, verb: &str) -> String {
    format!("{PATH}/{}/{verb}", encode(id))
}

fn post(client: &Client, path: &str, request: &impl Serialize) -> Result<Value, Failure> {
    let it: ServiceChanged = parse(client.post(path, &to_json(request))?)?;
    Ok(json!({ "deploymentId": it.deployment, "version": it.version, "unchanged": it.unchanged }))
}

/// Starts the removal of a service.
pub(super) fn remove(client: &Client, id: &str, force: bool) -> Result<Value, Failure> {
    let volumes = false;
    start(client, id, "stop", &StopService { force, volumes })
        .or_else(|failure| old_master::stop(client, failure, id, force))
}

/// Starts the removal of a group and its services.
pub(super) fn remove_group(client: &Client, id: &str, force: bool) -> Result<Value, Failure> {
    let path = format!("/shoal/v1/groups/{}/stop", encode(id));
    let volumes = false;
    post(client, &path, &StopService { force, volumes })
        .or_else(|failure| old_master::stop_group(client, failure, id, force))
}

pub(super) fn scale(client: &Client, form: OutputForm, flags: &ScaleFlags) -> Result<(), Failure> {
    let id = absolute("", &flags.service);
    let request = ScaleService {
        instances: flags.instances,
        force: flags.change.force,
    };
    if flags
        .review
        .ends(client, form, &path(&id, "scale"), &request)?
    {
        return Ok(());
    }
    let (made, lines) = start_scale(client, &id, flags.instances, flags.change.force)?;
    await_deployment(client, flags.change, &made, Some(&flags.service))?;
    report(form, flags.change, &made, lines)
}

pub(super) fn start_scale(
    client: &Client,
    id: &str,
    instances: u32,
    force: bool,
) -> Result<(Value, Lines), Failure> {
    let request = ScaleService { instances, force };
    let made = start(client, id, "scale", &request)
        .or_else(|failure| old_master::scale(client, failure, id, request))?;
    Ok((made, Lines::of_scaling(id, instances)))
}

pub(super) fn suspend(
    client: &Client,
    form: OutputForm,
    flags: &AlterFlags,
) -> Result<(), Failure> {
    let flags = ScaleFlags {
        change: flags.change,
        review: flags.review.clone(),
        writer: Default::default(),
        service: flags.service.clone(),
        instances: 0,
    };
    scale(client, form, &flags)
}

pub(super) fn restart(
    client: &Client,
    form: OutputForm,
    flags: &AlterFlags,
) -> Result<(), Failure> {
    let (id, force) = (absolute("", &flags.service), flags.change.force);
    let (update, review) = (refresh::plan(client, &id, force)?, &flags.review);
    let is_done = match &update {
        Some(update) => review.ends(client, form, apply::PATH, update)?,
        None => review.ends(client, form, &path(&id, "restart"), &AlterService { force })?,
    };
    if is_done {
        return Ok(());
    }
    let (made, lines) = start_planned(client, &id, force, update)?;
    await_deployment(client, flags.change, &made, Some(&flags.service))?;
    report(form, flags.change, &made, lines)
}

pub(super) fn start_restart(
    client: &Client,
    id: &str,
    force: bool,
) -> Result<(Value, Lines), Failure> {
    start_planned(client, id, force, refresh::plan(client, id, force)?)
}

/// Starts `update` if that replaces the instances, and otherwise a restart.
fn start_planned(
    client: &Client,
    id: &str,
    force: bool,
    update: Option<Apply>,
) -> Result<(Value, Lines), Failure> {
    let updated = update.map(|it| refresh::start(client, id, &it));
    let made = match updated.transpose()?.flatten() {
        Some(update) => update,
        None => start(client, id, "restart", &AlterService { force })
            .or_else(|failure| old_master::restart(client, failure, id, force))?,
    };
    Ok((made, Lines::of_restart(id)))
}

pub(super) fn stop(client: &Client, form: OutputForm, flags: &AlterFlags) -> Result<(), Failure> {
    let id = absolute("", &flags.service);
    let request = StopService {
        force: flags.change.force,
        volumes: false,
    };
    let notes = match flags
        .review
        .preview(client, form, &path(&id, "stop"), &request)?
    {
        Previewed::Done => return Ok(()),
        Previewed::Proceed => Vec::new(),
        Previewed::Unsupported => {
            removal::announce(client, vec![id.clone()]);
            removal::notes(client, &flags.service)
        }
    };
    let made = remove(client, &id, flags.change.force)?;
    let finished = await_deployment(client, flags.change, &made, Some(&flags.service))
        .and_then(|()| report(form, flags.change, &made, Lines::of_removal(&id)));
    notes.iter().for_each(say);
    finished
}

/// Removes a service, and moves its sized volumes to the trash.
pub(super) fn stop_with_volumes(
    client: &Client,
    form: OutputForm,
    flags: &AlterFlags,
) -> Result<(), Failure> {
    let id = absolute("", &flags.service);
    let request = StopService {
        force: flags.change.force,
        volumes: true,
    };
    if flags
        .review
        .ends(client, form, &path(&id, "stop"), &request)?
    {
        return Ok(());
    }
    let made = start(client, &id, "stop", &request)?;
    await_deployment(client, flags.change, &made, Some(&flags.service))?;
    report(form, flags.change, &made, Lines::of_removal(&id))
}
