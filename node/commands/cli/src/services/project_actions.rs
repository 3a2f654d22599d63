//! `shoal restart`, `suspend`, `resume`, `rollback` and `stop` of a project: one request, and a report of its stages.

use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::limits::SITE_STOP_ORDER;
use shoal_spec::read;
use shoal_v1::named_volumes::NamedVolume;
use shoal_v1::project_operations::{
    Action, AlterProject, Kind, ProjectChange, ProjectStage, StopProject, Verb,
};
use shoal_v1::warning::Code;

use super::operation::{self, Follower, output};
use super::{AlterFlags, ChangeFlags, Lines, await_deployment, many_sites, old_master};
use crate::group::{self, Group};
use crate::list::confirm;
use crate::output::{OutputForm, say, warn};
use crate::review::ReviewFlags;
use crate::{site_rollouts, storage::named_volumes};

/// Restarts, suspends, resumes or rolls back a project. It waits for each stage but the last, which `--wait` adds.
pub(super) fn alter(
    client: &Client,
    form: OutputForm,
    group: &Group,
    verb: Verb,
    (flags, review): (ChangeFlags, &ReviewFlags),
) -> Result<(), Failure> {
    let request = AlterProject {
        force: flags.force,
        timeout_seconds: Some(flags.timeout.as_secs_f64()),
    };
    if review.ends(client, form, &operation::path(&group.path, verb), &request)? {
        return Ok(());
    }
    let Some(started) = operation::start(client, &group.path, verb, &request)? else {
        return old_master::alter(client, form, group, verb, flags);
    };
    let (count, mut follower) = (
        started.operation.stages.len(),
        Follower::new(client, flags, started.operation),
    );
    if count == 0 {
        return report_unchanged(form, group);
    }
    let followed = (0..count).try_for_each(|position| {
        let stage = follower.stage(position)?;
        stage.changes.iter().try_for_each(|it| {
            follower.report(form, follower.flags(position + 1 < count), it, lines(it))
        })
    });
    followed.inspect_err(|_| follower.report_remaining())
}

pub(super) fn report_unchanged(form: OutputForm, group: &Group) -> Result<(), Failure> {
    confirm(
        form,
        &json!({ "unchanged": true }),
        &format!("{} is unchanged\n", group.path),
    )
}

pub(super) fn lines(change: &ProjectChange) -> Lines {
    let (id, number) = (change.name.as_str(), change.number.unwrap_or_default());
    match change.action {
        Action::Restart | Action::Write => Lines::of_restart(id),
        Action::Scale => Lines::of_scaling(id, u32::try_from(number).unwrap_or(u32::MAX)),
        Action::Rollback => Lines::of_rollback(id, number, change.unchanged),
        Action::Remove => Lines::of_removal(id),
    }
}

/// Removes the services and the jobs of a group. Its volumes and its secrets stay.
pub(super) fn stop(
    client: &Client,
    form: OutputForm,
    group: &Group,
    flags: &AlterFlags,
) -> Result<(), Failure> {
    let request = stop_request(flags.change, None);
    if flags.review.ends(
        client,
        form,
        &operation::path(&group.path, Verb::Stop),
        &request,
    )? || remove(client, form, group, flags.change, None)?
    {
        return Ok(());
    }
    old_master::stop(client, form, group, flags.change)?;
    for volume in named_volumes::list(client)?
        .iter()
        .map(|it| &it.name)
        .filter(|it| group::contains(&group.path, it))
    {
        say(format!(
            "the volume {volume} stays; `shoal volumes remove {volume}` moves it to the trash"
        ));
    }
    Ok(())
}

/// `shoal stop --volumes`.
pub(super) fn stop_with_volumes(
    client: &Client,
    form: OutputForm,
    flags: &AlterFlags,
    directories: bool,
) -> Result<(), Failure> {
    let path = format!("/{}", flags.service.trim_matches('/'));
    if super::list::fetch(client)?.contains_key(&path) {
        return super::actions::stop_with_volumes(client, form, flags);
    }
    if site_rollouts::find_exact(client, read::Kind::Service, &path)?.is_some() {
        let why = format!("--volumes does not apply to {path}, which has `sites`");
        let hint =
            format!("run `shoal stop --wait {path}`, and then `shoal volumes remove {path}`");
        return Err(Failure::new(Exit::Usage, why, hint));
    }
    let all = named_volumes::fetch(client)?;
    if all.kept_volumes.iter().any(|it| it.service == path)
        && all.named_volumes.iter().all(|it| it.name != path)
    {
        return named_volumes::remove(client, form, &path, &flags.review);
    }
    let group = Group::find(client, &path)?.ok_or_else(|| {
        let hint = "`shoal volumes remove NAME` moves a volume to the trash";
        Failure::new(
            Exit::NotFound,
            format!("project {path} has no services"),
            hint,
        )
    })?;
    let request = stop_request(flags.change, Some(directories));
    if flags.review.ends(
        client,
        form,
        &operation::path(&group.path, Verb::Stop),
        &request,
    )? {
        return Ok(());
    }
    let flags = ChangeFlags {
        wait: true,
        ..flags.change
    };
    match remove(
        client,
        form,
        &group,
        flags,
        Some((&all.named_volumes, directories)),
    )? {
        true => Ok(()),
        false => old_master::stop_with_volumes(client, form, &group, flags, directories),
    }
}

/// `directories` is set if volumes are removed too.
fn stop_request(flags: ChangeFlags, directories: Option<bool>) -> StopProject {
    StopProject {
        force: flags.force,
        volumes: directories.is_some(),
        directories: directories.unwrap_or_default(),
        timeout_seconds: Some(flags.timeout.as_secs_f64()),
    }
}

/// Removes a project. If `volumes` is set, to the cluster's named volumes and the value of
/// `--directories`, the project's volumes are removed too. Returns false if the cluster must be
/// upgraded before it can run this operation.
fn remove(
    client: &Client,
    form: OutputForm,
    group: &Group,
    flags: ChangeFlags,
    volumes: Option<(&[NamedVolume], bool)>,
) -> Result<bool, Failure> {
    let (volumes, directories) = volumes.unzip();
    let request = stop_request(flags, directories);
    let Some(started) = operation::start(client, &group.path, Verb::Stop, &request)? else {
        return Ok(false);
    };
    let stages = &started.operation.stages;
    let last = stages.iter().take_while(|it| it.optional).count();
    let (has_volumes, mut follower) = (
        last + 1 < stages.len(),
        Follower::new(client, flags, started.operation),
    );
    follow_dependents(client, &mut follower, last)?;
    let mut changes = Vec::new();
    for stage in &follower.operation.stages[..=last] {
        let has_waited = stage.optional && stage.warning.is_none();
        changes.extend(stage.changes.iter().map(|it| (it, has_waited && it.sites)));
    }
    // Report the finished removals first, before waiting for any of the others.
    changes.sort_by_key(|(it, is_gone)| (!is_gone, it.sites || it.kind != Kind::Job, !it.sites));
    for (change, is_gone) in changes {
        report_removal(
            client,
            form,
            (&follower, follower.flags(is_gone)),
            group,
            change,
        )?;
    }
    if has_volumes {
        let finished = follower.finish();
        report_volumes(
            form,
            &follower.operation.stages[last + 1],
            volumes.unwrap_or_default(),
        )?;
        finished?;
    }
    Ok(true)
}

/// Waits until the stage at `last` has started. Those before it remove dependents, and may fail.
fn follow_dependents(
    client: &Client,
    follower: &mut Follower<'_>,
    last: usize,
) -> Result<(), Failure> {
    for position in 0..last {
        let stage = follower.stage(position)?;
        if let Some(change) = stage.changes.iter().find(|it| it.deployment.is_some()) {
            let flags = follower.flags(true);
            let flags = ChangeFlags {
                timeout: flags.timeout.min(SITE_STOP_ORDER),
                ..flags
            };
            let _shows_progress = await_deployment(client, flags, &output(change), None);
        }
        follower.stage(position + 1)?;
        if let Some(why) = &follower.operation.stages[position].warning {
            let names = Vec::from_iter(stage.changes.iter().map(|it| it.name.as_str())).join(", ");
            warn(
                Code::StopOrder,
                format!("the dependencies of {names} may stop before it: {why}"),
            );
            break;
        }
    }
    follower.stage(last).map(drop)
}

/// Waits for the removal of a service or a job if `flags` say so, and prints its state.
pub(super) fn report_removal(
    client: &Client,
    form: OutputForm,
    (follower, flags): (&Follower<'_>, ChangeFlags),
    group: &Group,
    change: &ProjectChange,
) -> Result<(), Failure> {
    let name = &change.name;
    match group
        .rollouts
        .iter()
        .find(|it| change.sites && it.wanted.name == *name)
    {
        Some(rollout) => site_rollouts::report_removal(
            client,
            form,
            &rollout.clone().removing(),
            many_sites::wait(flags),
        ),
        None if change.kind == Kind::Job => confirm(
            form,
            &json!({ "job": name }),
            &format!("job {name} is removed\n"),
        ),
        None => follower.report(form, flags, change, lines(change)),
    }
}

fn report_volumes(
    form: OutputForm,
    stage: &ProjectStage,
    before: &[NamedVolume],
) -> Result<(), Failure> {
    for change in stage.changes.iter().filter(|_| stage.started) {
        match (
            &change.message,
            before.iter().find(|it| it.name == change.name),
        ) {
            (Some(why), _) if change.unchanged => {
                say(format!("the volume {} stays, because {why}", change.name))
            }
            (None, Some(volume)) if change.done => named_volumes::report_removal(
                form,
                &NamedVolume {
                    used_by: Vec::new(),
                    ..volume.clone()
                },
            )?,
            (None, None) if change.done => confirm(
                form,
                &json!({ "name": change.name }),
                &format!(
                    "removed the sized volumes of {}; their data moves to the trash\n",
                    change.name
                ),
            )?,
            (Some(_) | None, _) => {}
        }
    }
    Ok(())
}
