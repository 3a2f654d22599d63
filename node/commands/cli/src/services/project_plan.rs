//! Reads files for one cluster. The master chooses the rules of Compose services, adds their images' volumes, and finds orphans.

use std::collections::BTreeMap;

use clap::Args;
use shoal_client::client::Client;
use shoal_compose::Context;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::read::Kind;
use shoal_v1::placement::PlanRequest;
use shoal_v1::projects::{self, Keys, Orphan, PATH, ProjectPlan, ProjectRequest};

use super::{AlterFlags, ChangeFlags, FileFlags, fit, native, removal};
use crate::definitions::compose::Project;
use crate::definitions::{self, Definition, Trial};
use crate::output::{OutputForm, printable, say};
use crate::response::{found, parse, to_json};
use crate::{images, site_rollouts};

/// The options of `shoal apply` and `shoal plan` for images and Compose projects.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct ProjectUpdateFlags {
    /// First stop and remove the project's services that have left the Compose file. Their named volumes stay.
    #[arg(long)]
    pub remove_orphans: bool,
    /// Give Docker's container rules to unchanged Compose services too, which replaces their instances.
    #[arg(long)]
    pub docker_rules: bool,
    /// Resolve the tags of all images again, and deploy the builds that have changed.
    #[arg(long)]
    pub pull: bool,
}

/// The master's plan for the files of one command.
#[derive(Default)]
pub(super) struct Planned {
    request: ProjectRequest,
    plan: ProjectPlan,
    /// The ids of the orphans that the command removes.
    pub removed: Vec<String>,
}

/// The definitions as they are applied to this cluster. Prints the master's notes and warnings.
pub(super) fn load(
    client: &Client,
    input: &FileFlags,
    flags: ProjectUpdateFlags,
) -> Result<(Vec<Definition>, Planned), Failure> {
    let mut planned = Planned::default();
    planned.request.docker_rules = flags.docker_rules;
    planned.request.pull = flags.pull;
    let all = definitions::load_with(
        &input.paths(),
        &input.variables,
        input.warnings(),
        |others, trial| planned.ask(client, others, trial),
    )?;
    if (flags.remove_orphans || flags.docker_rules) && Project::of(&all).is_none() {
        return Err(Failure::new(
            Exit::Usage,
            "--remove-orphans and --docker-rules need a Compose file",
            "",
        ));
    }
    let (mut all, plan) = (images::pin(client, all)?, &planned.plan);
    for one in &mut all {
        if let Some(native) = &mut one.native {
            let completed = plan.complete(&one.name, native, one.sites.as_mut());
            completed.map_err(|error| one.invalid(&error.to_string()))?;
        }
    }
    ProjectPlan::pin_jobs(
        all.iter_mut()
            .filter_map(|it| Some((it.name.as_str(), it.native.as_mut()?))),
    );
    if flags.pull && planned.request.services.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "--pull needs a native or Compose service with an image",
            "",
        ));
    }
    for (label, lines) in [("warning", &plan.warnings), ("note", &plan.notes)] {
        lines
            .iter()
            .for_each(|it| say(format!("{label}: {}", printable(it))));
    }
    let removed = plan
        .orphans
        .iter()
        .filter(|it| it.recorded && flags.remove_orphans);
    planned.removed = removed.map(|it| it.service.clone()).collect();
    crate::foreign::on_apply::keep_stored(client, &mut all)?;
    Ok((all, planned))
}

fn services(client: &Client, all: Vec<Definition>) -> Result<BTreeMap<String, Keys>, Failure> {
    let pinned = images::pin(client, all)?;
    Ok(pinned
        .iter()
        .filter_map(|it| Some((it.name.clone(), keys(it)?)))
        .collect())
}

fn keys(one: &Definition) -> Option<Keys> {
    projects::keys(one.native.as_ref()?, one.sites.as_ref())
}

impl Planned {
    fn ask(
        &mut self,
        client: &Client,
        others: &[Definition],
        trial: Trial<'_>,
    ) -> Result<Context, Failure> {
        let (earlier, mut wanted) = (trial(&Context::earlier()), trial(&Context::default()));
        // A key that only Docker's rules refuse is no error for the services that keep the earlier ones.
        if wanted.is_empty() {
            wanted.clone_from(&earlier);
        }
        let (project, request) = (Project::of(&wanted), &mut self.request);
        let has_image = |it: &&Definition| keys(it).is_some_and(|it| projects::has_image(&it));
        wanted.extend(others.iter().filter(has_image).cloned());
        if wanted.is_empty() {
            return Ok(Context::default());
        }
        request.earlier = services(client, earlier)?;
        for (id, keys) in services(client, wanted)? {
            request.add(id, keys);
        }
        if let Some(project) = &project {
            request.project = Some(project.name.clone());
            request.volumes_from = project.outline.volumes_from.clone();
            let disabled = project.disabled.iter().map(|it| format!("/{it}"));
            request.disabled = disabled
                .chain(others.iter().map(|it| it.name.clone()))
                .collect();
        }
        let Some(plan) = found(client.post(PATH, &to_json(request)))? else {
            let why = "the master is too old for Docker's rules and --pull; upgrade the cluster";
            self.plan
                .refusals
                .extend((request.docker_rules || request.pull).then(|| why.to_owned()));
            return Ok(Context::earlier());
        };
        self.plan = parse(plan)?;
        Ok(project
            .map(|it| {
                it.outline
                    .keeping(&self.plan.earlier, &self.plan.local_volumes)
            })
            .unwrap_or_default())
    }

    /// The line about a deployed service that the Compose file omits.
    pub fn describe_omitted(&self, id: &str) -> String {
        if self.removed.iter().any(|it| it == id) {
            return format!(
                "note: {id} is not in the Compose file, so it is stopped and removed first"
            );
        }
        let is_recorded = self
            .plan
            .orphans
            .iter()
            .any(|it| it.recorded && it.service == id);
        let flag = if is_recorded {
            "--remove-orphans or "
        } else {
            ""
        };
        format!(
            "warning: {id} is not in the Compose file, and stays deployed; {flag}`shoal stop {id}` removes it"
        )
    }

    /// Refuses a project whose deployment would lose or corrupt data.
    pub fn check(&self, client: &Client) -> Result<(), Failure> {
        if !self.plan.refusals.is_empty() {
            let lines = Vec::from_iter(self.plan.refusals.iter().map(|it| printable(it)));
            return Err(Failure::new(Exit::Failed, lines.join("\nshoal: "), ""));
        }
        for Orphan {
            service,
            recorded,
            conflict,
        } in &self.plan.orphans
        {
            let stop = format!("run `shoal stop --wait {service}` first");
            let (why, hint) = match (self.removed.contains(service), conflict) {
                (true, _) if !removal::notes(client, service).is_empty() => (
                    format!("{service} has sized volumes, which are removed with it"),
                    stop,
                ),
                (false, Some(why)) if *recorded => (
                    why.clone(),
                    "add --remove-orphans to stop it first".to_owned(),
                ),
                (false, Some(why)) => (why.clone(), stop),
                _ => continue,
            };
            return Err(Failure::new(Exit::Failed, why, hint));
        }
        Ok(())
    }

    /// Fails if the master would refuse the definitions after the removal of the orphans.
    pub fn try_out(
        &self,
        client: &Client,
        definitions: &[Definition],
        flags: ChangeFlags,
    ) -> Result<(), Failure> {
        let mut request = PlanRequest {
            removed: self.removed.clone(),
            ..PlanRequest::default()
        };
        request
            .apply
            .insert(native::request(definitions.iter()))
            .force = flags.force;
        fit::ask(client, &request).map(drop)
    }

    /// Removes the orphans, and returns when their tasks have stopped.
    pub fn remove_orphans(
        &self,
        client: &Client,
        form: OutputForm,
        flags: ChangeFlags,
    ) -> Result<(), Failure> {
        let change = ChangeFlags {
            wait: true,
            ..flags
        };
        for service in self.removed.iter().cloned() {
            match site_rollouts::find_exact(client, Kind::Service, &service)? {
                Some(many) => {
                    site_rollouts::remove(client, form, &many.wanted, Some(change.timeout))?
                }
                None => super::actions::stop(client, form, &AlterFlags { change, service })?,
            }
        }
        if self.removed.is_empty() {
            return Ok(());
        }
        // A removal can end while the agent of a task is unreachable.
        let plan = parse(client.post(PATH, &to_json(&self.request))?)?;
        Planned {
            plan,
            ..Planned::default()
        }
        .check(client)
    }
}
