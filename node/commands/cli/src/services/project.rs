//! The parts of `apply`, `plan`, `diff` and `stop` that concern a Compose project as a whole.

use serde_json::json;
use shoal_client::client::Client;
use shoal_client::secrets::{NewValue, Revealed, SecretName, SecretValue};
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::export::{self, Specs};
use shoal_spec::read::Kind;
use shoal_v1::deployments::{self, DeploymentList};

use super::local_data::{self, Upload};
use super::project_plan::Planned;
use super::{
    AlterFlags, ChangeFlags, Lines, actions, await_deployment, many_sites, removal, report,
};
use crate::definitions::Definition;
use crate::definitions::compose::Project;
use crate::group::{self, Group};
use crate::list::confirm;
use crate::output::{OutputForm, say};
use crate::response::{parse, to_json};
use crate::{named_volumes, site_rollouts};

/// What must be in the cluster before the services of a project start.
#[derive(Default)]
pub(super) struct Preparation<'a> {
    secrets: Vec<(SecretName, &'a SecretValue)>,
    uploads: Vec<Upload<'a>>,
}

impl<'a> Preparation<'a> {
    /// Compares a project with the cluster, and prints the differences that its definitions do not show.
    pub fn review(
        client: &Client,
        project: Option<&'a Project>,
        definitions: &[Definition],
        planned: &Planned,
    ) -> Result<Self, Failure> {
        let Some(project) = project else {
            return Ok(Preparation::default());
        };
        let uploads = local_data::pending(client, project, definitions)?;
        if let Some(group) = Group::find(client, &project.name)? {
            let deployed = group
                .ordinary()
                .chain(group.rollouts.iter().map(|it| &*it.wanted.name));
            let is_known = |id: &str| {
                project.disabled.iter().any(|it| *it == id[1..])
                    || definitions.iter().any(|it| it.name == id)
                    || uploads.iter().any(|it| it.placeholder() == id)
            };
            for id in deployed.filter(|it| it.starts_with('/') && !is_known(it)) {
                say(planned.describe_omitted(id));
            }
        }
        let mut secrets = Vec::new();
        for (name, value) in &project.secrets {
            let parsed = name.parse::<SecretName>();
            let name =
                parsed.map_err(|why| Failure::new(Exit::Usage, format!("{name}: {why}"), ""))?;
            let state = match client
                .get(&name.route())
                .map(serde_json::from_value::<Revealed>)
            {
                Ok(Ok(stored)) if stored.value.expose() == value.expose() => continue,
                Ok(_) => "has changed, so its services restart".to_owned(),
                Err(failure) if failure.exit == Exit::NotFound => "is new".to_owned(),
                Err(failure) if failure.exit == Exit::NoMaster => return Err(failure),
                // A viewer may plan, but cannot read secrets.
                Err(failure) => format!("cannot be compared: {}", failure.error),
            };
            say(format!("note: the secret {name} {state}"));
            secrets.push((name, value));
        }
        Ok(Preparation { secrets, uploads })
    }

    /// Copies the data and stores the secrets, unless the master would refuse the definitions.
    pub fn run(
        self,
        client: &Client,
        definitions: &[Definition],
        planned: &Planned,
        flags: ChangeFlags,
    ) -> Result<(), Failure> {
        if planned.removed.is_empty() && self.secrets.is_empty() && self.uploads.is_empty() {
            return Ok(());
        }
        planned.try_out(client, definitions, flags)?;
        for (name, value) in self.secrets {
            let value = SecretValue::new(value.expose().to_vec());
            let stored = client.post(
                &format!("{}/set", name.route()),
                &to_json(&NewValue { value }),
            );
            stored.map_err(|it| Failure {
                error: format!("cannot store the secret {name}: {}", it.error),
                ..it
            })?;
        }
        self.uploads
            .iter()
            .try_for_each(|it| it.run(client, definitions, flags))
    }
}

/// Removes the services and the jobs of a group. Its named volumes and its secrets stay.
pub(super) fn stop(
    client: &Client,
    form: OutputForm,
    group: &Group,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    let (services, jobs): (Vec<_>, Vec<_>) = group.ordinary().partition(|it| it.starts_with('/'));
    let path = &group.path;
    if let Some(id) = services
        .iter()
        .find(|id| !removal::notes(client, id).is_empty())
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
    // With rollouts, each service is stopped and warns by itself.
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
            let (started, done) = (format!("{id}: removal started"), format!("{id} is removed"));
            report(form, flags, made, Lines { started, done })?;
        }
    }
    Ok(())
}

/// `shoal stop --volumes`. Only the deployed definitions show which volumes are external.
pub(super) fn stop_with_volumes(
    client: &Client,
    form: OutputForm,
    flags: &AlterFlags,
) -> Result<(), Failure> {
    let path = format!("/{}", flags.service.trim_matches('/'));
    if super::list::fetch(client)?.contains_key(&path)
        || site_rollouts::find_exact(client, Kind::Service, &path)?.is_some()
    {
        let why = format!("--volumes applies to a project, and {path} is a service");
        let hint = "omit --volumes, then run `shoal volumes remove NAME`";
        return Err(Failure::new(Exit::Usage, why, hint));
    }
    let project = Group::find(client, &path)?.ok_or_else(|| {
        let hint = "`shoal volumes remove NAME` moves a volume to the trash";
        Failure::new(
            Exit::NotFound,
            format!("project {path} has no services"),
            hint,
        )
    })?;
    let external = external_volumes(client, &project)?;
    stop(
        client,
        form,
        &project,
        ChangeFlags {
            wait: true,
            ..flags.change
        },
    )?;
    let mut volumes = named_volumes::list(client)?;
    volumes.retain(|it| group::contains(&path, &it.name));
    let mut result = Ok(());
    for volume in &volumes {
        let name = &volume.name;
        match volume.used_by.iter().find(|it| !group::contains(&path, it)) {
            Some(user) => say(format!("the volume {name} stays, because {user} uses it")),
            None if name[path.len()..]
                .split(['/', '@'])
                .any(|part| external.iter().any(|it| it == part)) =>
            {
                say(format!(
                    "the volume {name} stays, because it may be external"
                ));
            }
            // A refusal does not keep the other volumes.
            None => result = result.and(named_volumes::remove(client, form, name)),
        }
    }
    result
}

/// The last segments of their names. The earlier container rules do not record `external`, so all their volumes count.
fn external_volumes(client: &Client, project: &Group) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for member in project.members() {
        let Specs { document, .. } =
            parse(client.get(&format!("{}/{}", export::PATH, encode(member)))?)?;
        let services = document
            .service
            .values()
            .flat_map(|it| it.sidecars.values().cloned().chain([it.container()]));
        for own in services.chain(document.job.values().map(|it| it.container())) {
            let is_unknown = own
                .image
                .is_some_and(|it| it.0.docker_defaults && !it.0.docker_rules);
            let kept = own.volumes.iter().filter(|it| it.external || is_unknown);
            names.extend(
                kept.filter_map(|it| Some(it.source.as_ref()?.rsplit('/').next()?.to_owned())),
            );
        }
    }
    Ok(names)
}

/// Names the volumes that a stopped group leaves.
pub(super) fn report_volumes(client: &Client, path: &str) -> Result<(), Failure> {
    for volume in named_volumes::list(client)?
        .iter()
        .map(|it| &it.name)
        .filter(|it| group::contains(path, it))
    {
        say(format!(
            "the volume {volume} stays; `shoal volumes remove {volume}` moves it to the trash"
        ));
    }
    Ok(())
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
