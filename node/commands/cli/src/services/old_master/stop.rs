//! Removes a project, and optionally its volumes.

use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::export::{self, Specs};
use shoal_v1::deployments::{self, DeploymentList};
use shoal_workload::model::ProjectVolumes;

use crate::group::{self, Group};
use crate::list::confirm;
use crate::output::{OutputForm, say};
use crate::response::parse;
use crate::services::{
    AlterFlags, ChangeFlags, Lines, actions, await_deployment, many_sites, report,
};
use crate::{site_rollouts, storage::named_volumes};

/// Removes the services and the jobs of a group. Its named volumes and its secrets stay.
pub(in crate::services) fn stop(
    client: &Client,
    form: OutputForm,
    group: &Group,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    let (services, jobs): (Vec<_>, Vec<_>) = group.ordinary().partition(|it| it.starts_with('/'));
    let path = &group.path;
    if let Some(id) = services
        .iter()
        .find(|id| !crate::services::old_master::removal::notes(client, id).is_empty())
    {
        let why = format!("cannot stop {path}: {id} has sized volumes, which are removed with it");
        return Err(Failure::new(
            Exit::Failed,
            why,
            format!("run `shoal stop {id}` first"),
        ));
    }
    let flags = ChangeFlags {
        force: flags.force || !shares_deployment(client, path)?,
        ..flags
    };
    // In a project with rollouts, the warnings are printed as each service is removed.
    if group.rollouts.is_empty() {
        super::removal::announce(client, services.iter().map(ToString::to_string).collect());
    }
    let stopped = super::stop_order::stop_dependents(client, form, group, flags)?;
    let services = Vec::from_iter(
        services
            .into_iter()
            .filter(|it| !stopped.services.contains_key(*it)),
    );
    let mut removal = None;
    if group.rollouts.is_empty() {
        removal = Some(actions::remove_group(client, path, flags.force)?);
    } else {
        for service in services.iter().map(ToString::to_string) {
            actions::stop(
                client,
                form,
                &AlterFlags {
                    review: Default::default(),
                    change: flags,
                    service,
                },
            )?;
        }
    }
    for job in jobs {
        crate::jobs::remove(client, job)?;
        confirm(
            form,
            &json!({ "job": job }),
            &format!("job {job} is removed\n"),
        )?;
    }
    remove_rollouts(client, form, group, flags, &stopped.rollouts)?;
    let first = stopped
        .services
        .iter()
        .map(|(id, made)| (vec![id.as_str()], made));
    for (ids, made) in first.chain(removal.as_ref().map(|made| (services, made))) {
        await_deployment(client, flags, made, None)?;
        for id in ids {
            report(form, flags, made, Lines::of_removal(id))?;
        }
    }
    Ok(())
}

/// `shoal stop --volumes`. Only the deployed definitions show which volumes are external.
pub(in crate::services) fn stop_with_volumes(
    client: &Client,
    form: OutputForm,
    project: &Group,
    flags: ChangeFlags,
    directories: bool,
) -> Result<(), Failure> {
    let path = &project.path;
    let kept = project_volumes(client, project)?;
    stop(client, form, project, flags)?;
    let mut volumes = named_volumes::list(client)?;
    volumes.retain(|it| group::contains(path, &it.name));
    let mut result = Ok(());
    for volume in &volumes {
        let name = &volume.name;
        let user = volume.used_by.iter().find(|it| !group::contains(path, it));
        let reason = user
            .map(|it| format!("{it} uses it"))
            .or_else(|| kept.external_reason(path, name))
            .or(kept.directory_reason(path, name).filter(|_| !directories));
        match reason {
            Some(why) => say(format!("the volume {name} stays, because {why}")),
            // If one removal is refused, the other volumes are still removed.
            None => {
                result = result.and(named_volumes::remove(
                    client,
                    form,
                    name,
                    &Default::default(),
                ))
            }
        }
    }
    result
}

fn project_volumes(client: &Client, project: &Group) -> Result<ProjectVolumes, Failure> {
    let mut volumes = ProjectVolumes::default();
    for member in project.members() {
        let Specs { document, .. } =
            parse(client.get(&format!("{}/{}", export::PATH, encode(member)))?)?;
        let services = document
            .service
            .values()
            .flat_map(|it| it.sidecars.values().cloned().chain([it.container()]));
        for own in services.chain(document.job.values().map(|it| it.container())) {
            volumes.add(&own);
        }
    }
    Ok(volumes)
}

/// Whether a deployment in progress changes services both inside and outside a group.
pub(super) fn shares_deployment(client: &Client, path: &str) -> Result<bool, Failure> {
    let all = parse::<DeploymentList>(client.get(deployments::PATH)?)?.deployments;
    let is_inside = |id: &String| group::contains(path, id);
    Ok(all
        .iter()
        .any(|it| it.services.iter().any(is_inside) && !it.services.iter().all(is_inside)))
}

/// Removing a dependency would start the rollouts that wait for it, so dependents go first.
fn remove_rollouts(
    client: &Client,
    form: OutputForm,
    group: &Group,
    flags: ChangeFlags,
    removed: &[String],
) -> Result<(), Failure> {
    let mut rollouts = Vec::from_iter(
        group
            .rollouts
            .iter()
            .filter(|it| !removed.contains(&it.wanted.name)),
    );
    while !rollouts.is_empty() {
        let lists = rollouts
            .iter()
            .filter_map(|it| it.wanted.definition.get("depends_on")?.as_array());
        let needed = Vec::from_iter(
            lists
                .flatten()
                .filter_map(|it| it.as_str())
                .map(shoal_spec::apply::dependency_path),
        );
        let free = rollouts
            .iter()
            .position(|it| !needed.contains(&it.wanted.name));
        let one = rollouts.remove(free.unwrap_or(0));
        site_rollouts::remove(client, form, &one.wanted, many_sites::wait(flags))?;
    }
    Ok(())
}
