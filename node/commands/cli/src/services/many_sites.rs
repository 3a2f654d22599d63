//! Passes the commands for services on to definitions for many sites.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::read::{self, MultiSite};
use shoal_spec::site_rollouts::RolloutState;
use shoal_v1::project_operations::Verb;
use shoal_v1::responses::Empty;

use super::{ApplyFlags, ChangeFlags, ServicesCommand, project_actions};
use crate::definitions::{Definition, Kind};
use crate::output::OutputForm;
use crate::site_rollouts::{self, Wait};

pub(super) fn wait(flags: ChangeFlags) -> Wait {
    flags.wait.then_some(flags.timeout)
}

/// Takes the definitions for many sites out of a list.
pub(super) fn split(definitions: &mut Vec<Definition>) -> Vec<MultiSite> {
    let taken = definitions.extract_if(.., |one| one.sites.is_some());
    taken.filter_map(|one| one.sites).collect()
}

/// Takes them out of a list and plans them. Returns their JSON and their lines.
pub(super) fn plan(
    client: &Client,
    definitions: &mut Vec<Definition>,
    force: bool,
    removed: &[String],
) -> Result<(Vec<Value>, String), Failure> {
    let many = split(definitions);
    check(client, definitions)?;
    many.iter()
        .map(|one| site_rollouts::plan(client, one, force, removed))
        .collect()
}

/// Refuses the flags that do not apply to such definitions.
pub(super) fn check_flags(flags: &ApplyFlags, many: &[MultiSite]) -> Result<(), Failure> {
    if let Some(one) = many
        .first()
        .filter(|_| flags.stops.is_some() || flags.indexes.is_some())
    {
        let why = format!(
            "--canaries and --indexes do not apply to {}, which has `sites`",
            one.name
        );
        return Err(Failure::new(
            Exit::Usage,
            why,
            "set `sites.canaries` in its file",
        ));
    }
    Ok(())
}

/// Refuses to replace a definition for many sites with an ordinary one.
pub(super) fn check(client: &Client, ordinary: &[Definition]) -> Result<(), Failure> {
    if ordinary.iter().all(|one| one.native.is_none()) {
        return Ok(());
    }
    for rollout in site_rollouts::list(client)? {
        let MultiSite { kind, name, .. } = rollout.wanted;
        let is_job = kind == read::Kind::Job;
        if let Some(one) = ordinary
            .iter()
            .find(|it| it.name == name && it.kind != Kind::Lane && (it.kind == Kind::Job) == is_job)
        {
            let why = format!(
                "{}: {name} is deployed with `sites`, and this definition has none",
                one.origin
            );
            let remove = if is_job { "job remove" } else { "stop --wait" };
            return Err(Failure::new(
                Exit::Failed,
                why,
                format!("add `sites`, or first run `shoal {remove} {name}`"),
            ));
        }
    }
    Ok(())
}

fn resume(
    client: &Client,
    form: OutputForm,
    wanted: &MultiSite,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    if flags.wait {
        let why = format!("cannot wait for {}, which has `sites`", wanted.name);
        return Err(Failure::new(Exit::Usage, why, "omit --wait"));
    }
    site_rollouts::steer(client, form, wanted, "resume")
}

/// Runs a command on a group.
fn of_group(
    client: &Client,
    form: OutputForm,
    command: &ServicesCommand,
    name: &str,
    failure: Failure,
) -> Result<(), Failure> {
    use ServicesCommand::*;
    let group = crate::group::Group::instead(client, name, failure.clone())?;
    let review = command.review().cloned().unwrap_or_default();
    let change = |verb, flags| project_actions::alter(client, form, &group, verb, (flags, &review));
    let paused = Vec::from_iter(group.rollouts.iter().filter(|it| {
        matches!(
            it.state,
            RolloutState::AwaitingPromotion | RolloutState::Paused | RolloutState::Halted
        )
    }));
    let has_sites = (group.rollouts.iter()).any(|it| it.wanted.kind == read::Kind::Service);
    match command {
        Stop(flags) => project_actions::stop(client, form, &group, &flags.target),
        History(_) => super::history::of_group(client, form, &group),
        Restart(flags) => change(Verb::Restart, flags.change),
        Suspend(flags) => change(Verb::Suspend, flags.change),
        Rollback(flags) if flags.earlier.is_some() && !has_sites => {
            let why = format!(
                "{} is a project, and only its services have versions",
                group.path
            );
            Err(Failure::new(Exit::Usage, why, "omit VERSION"))
        }
        Rollback(flags) => change(Verb::Rollback, flags.change),
        Resume(flags) | Promote(flags) if !paused.is_empty() => paused
            .iter()
            .try_for_each(|it| resume(client, form, &it.wanted, flags.change)),
        Resume(flags) if !has_sites => change(Verb::Resume, flags.change),
        Resume(_) | Promote(_) | Pause(_) | Scale(_) | Diff(_) | Apply(_) | Plan(_) | Services
        | Deployments(_) => {
            let hint = format!("name one of the services in `shoal status {name}`");
            Err(Failure { hint, ..failure })
        }
    }
}

/// Runs a command that found no service, if it names a group or a definition for many sites. Otherwise it returns `failure`.
pub(super) fn retry(
    client: &Client,
    form: OutputForm,
    command: &ServicesCommand,
    failure: Failure,
) -> Result<(), Failure> {
    use ServicesCommand::*;
    let name = match command {
        Scale(flags) => &flags.service,
        Restart(flags) | Suspend(flags) => &flags.service,
        Stop(flags) if flags.volumes => return Err(failure),
        Stop(flags) => &flags.target.service,
        History(flags) => &flags.service,
        Rollback(flags) => &flags.service,
        Pause(flags) => &flags.name,
        Resume(flags) | Promote(flags) => &flags.target.name,
        Diff(flags) => &flags.name,
        Apply(_) | Plan(_) | Services | Deployments(_) => return Err(failure),
    };
    let Ok(Some(rollout)) = site_rollouts::find(client, name) else {
        return of_group(client, form, command, name, failure);
    };
    let (wanted, name) = (&rollout.wanted, &rollout.wanted.name);
    let review = command.review().cloned().unwrap_or_default();
    let ends = |verb| {
        review.ends(
            client,
            form,
            &site_rollouts::path(wanted.kind, name, verb),
            &Empty {},
        )
    };
    match command {
        Stop(_) if ends("/remove")? => Ok(()),
        Rollback(flags) if flags.earlier.is_none() && ends("/rollback")? => Ok(()),
        Stop(flags) => site_rollouts::remove(client, form, wanted, wait(flags.target.change)),
        Pause(_) => site_rollouts::steer(client, form, wanted, "pause"),
        Resume(flags) | Promote(flags) => resume(client, form, wanted, flags.change),
        Rollback(flags) if flags.earlier.is_none() => {
            site_rollouts::rollback(client, form, wanted, wait(flags.change))
        }
        Rollback(_) => {
            let why =
                format!("{name} has `sites`, and can only roll back to its last complete version");
            Err(Failure::new(Exit::Usage, why, "omit VERSION"))
        }
        Scale(_) | Restart(_) | Suspend(_) | History(_) | Diff(_) | Apply(_) | Plan(_)
        | Services | Deployments(_) => {
            let why = format!("{name} has `sites`, and this command needs a single service");
            let hint = format!(
                "change its file and apply it, or name one of the services in `shoal status {name}`"
            );
            Err(Failure::new(Exit::Usage, why, hint))
        }
    }
}
