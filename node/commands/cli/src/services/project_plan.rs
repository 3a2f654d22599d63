//! Reads files for one cluster. The master chooses the rules of Compose services, adds their images' volumes, and finds orphans.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use clap::Args;
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_compose::Context;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::export::{self, Specs};
use shoal_spec::origin::Origin;
use shoal_spec::read::Kind;
use shoal_v1::images::ImageList;
use shoal_v1::mounts::Deployed;
use shoal_v1::preparation::Translated;
use shoal_v1::projects::{self, Keys, Orphan, PATH, ProjectPlan, ProjectRequest};
use shoal_v1::warning::{Code, Severity, Warning};

use super::FileFlags;
use super::sets::{Set, SetFlags};
use crate::definitions::compose::Project;
use crate::definitions::{self, Definition, Trial};
use crate::output::{printable, report};
use crate::response::{found, parse, to_json};
use crate::site_rollouts;
use crate::storage::{images, named_volumes};

/// The options of `shoal apply` and `shoal plan` for images and Compose projects.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct ProjectUpdateFlags {
    /// First stop and remove the project's services that have left the Compose file. Their volumes stay.
    #[arg(long)]
    pub remove_orphans: bool,
    /// Give Docker's container rules and the current mounts to unchanged Compose services too, which replaces their instances.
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
    images: OnceCell<ImageList>,
    /// The deployed versions of the project's services with mounts, by id.
    pub deployed: BTreeMap<String, Keys>,
    /// The ids of the orphans that the command removes.
    pub removed: Vec<String>,
    pub set: Set,
    /// The origin of the Compose project, if the cluster records one.
    pub origin: Option<Origin>,
}

/// The definitions as they are applied to this cluster. Prints the master's notes and warnings.
pub(super) fn load(
    client: &Client,
    input: &FileFlags,
    flags: ProjectUpdateFlags,
    set: &SetFlags,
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
    let (mut all, plan) = (images::pin(client, &planned.images, all)?, &planned.plan);
    let native = all
        .iter_mut()
        .filter_map(|it| Some((it.name.as_str(), it.native.as_mut()?, it.sites.as_mut())));
    plan.complete_all(native)
        .map_err(|(name, error)| Failure::new(Exit::Usage, format!("{name}: {error}"), ""))?;
    if flags.pull && planned.request.services.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "--pull needs a native or Compose service with an image",
            "",
        ));
    }
    report(plan.reported(Severity::Warning));
    report(plan.reported(Severity::Note));
    let removed = plan
        .orphans
        .iter()
        .filter(|it| it.recorded && flags.remove_orphans);
    planned.removed = removed.map(|it| it.service.clone()).collect();
    planned.set = Set::review(client, set, &all, &input.paths())?;
    let project = Project::of(&all).filter(|_| planned.plan.stores_origin);
    planned.origin = project.map(|it| it.location.origin(&it.name));
    crate::foreign::on_apply::keep_stored(client, &mut all)?;
    Ok((all, planned))
}

/// The deployed versions of these services of one project, and the named volumes.
fn deployed(client: &Client, services: &[(String, Keys)]) -> Result<Deployed, Failure> {
    let project = services.iter().find_map(|it| it.0.split('/').nth(1));
    let path = format!("{}/{}", export::PATH, encode(project.unwrap_or_default()));
    let specs = found(client.get(&path))?.map(parse::<Specs>).transpose()?;
    let (ordinary, mut all) = (
        specs.unwrap_or_default().document.service,
        Deployed::default(),
    );
    for (id, keys) in services {
        let old = match keys.contains_key("sites") {
            true => site_rollouts::find_exact(client, Kind::Service, id)?
                .map(|it| json!(it.wanted.definition)),
            false => ordinary.get(id.trim_start_matches('/')).map(to_json),
        };
        if let Some(Value::Object(keys)) = old {
            all.services.insert(id.clone(), keys);
        }
    }
    let volumes = named_volumes::list(client)?;
    all.volumes = volumes.into_iter().map(|it| it.name).collect();
    Ok(all)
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
        let with_keys = |all: Vec<Definition>| -> Result<Vec<_>, Failure> {
            let pinned = images::pin(client, &self.images, all)?;
            Ok(pinned
                .iter()
                .map(|it| (it.name.clone(), keys(it)))
                .collect())
        };
        let translate = |context: &Context| -> Result<_, Failure> {
            let all = trial(context);
            let Some(project) = Project::of(&all) else {
                return Ok(None);
            };
            let services = with_keys(all)?
                .into_iter()
                .filter_map(|(id, keys)| Some((id, keys?)));
            Ok(Some(Translated {
                name: project.name.clone(),
                disabled: project.disabled.clone(),
                outline: project.outline.clone(),
                services: services.collect(),
            }))
        };
        let request = &mut self.request;
        let fetch = |services: &[(String, Keys)]| {
            deployed(client, services).inspect(|it| self.deployed.clone_from(&it.services))
        };
        let described = request.describe(translate, fetch, with_keys(others.to_vec())?)?;
        if request.project.is_none() && request.services.is_empty() {
            return Ok(Context::default());
        }
        let Some(plan) = found(client.post(PATH, &to_json(request)))? else {
            let why = "the master is too old for Docker's rules and --pull; upgrade the cluster";
            self.plan
                .refusals
                .extend((request.docker_rules || request.pull).then(|| why.to_owned()));
            return Ok(described.without_plan());
        };
        self.plan = parse(plan)?;
        self.plan.context(request, described, translate)
    }

    /// The ids of all services that the command removes, as orphans or by pruning.
    pub fn all_removed(&self) -> Vec<String> {
        let pruned = self.set.services().filter(|it| !self.removed.contains(it));
        self.removed.iter().chain(pruned).cloned().collect()
    }

    /// Whether the project cannot be deployed beside a service that is pruned.
    pub fn conflicts_with_pruned(&self) -> bool {
        let mut conflicts = self.plan.orphans.iter().filter(|it| it.conflict.is_some());
        conflicts.any(|orphan| self.set.services().any(|it| *it == orphan.service))
    }

    /// The finding about a deployed service that the Compose file omits.
    pub fn describe_omitted(&self, id: &str) -> Warning {
        if self.removed.iter().any(|it| it == id) {
            let message =
                format!("{id} is not in the Compose file, so it is stopped and removed first");
            return Warning::note(Code::Orphan, message).about_service(id);
        }
        if self.set.services().any(|it| it == id) {
            return Warning::note(
                Code::Orphan,
                format!("{id} is not in the Compose file, so it is pruned"),
            )
            .about_service(id);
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
        let message = format!(
            "{id} is not in the Compose file, and stays deployed; {flag}`shoal stop {id}` removes it"
        );
        Warning::new(Code::Orphan, message).about_service(id)
    }

    /// Refuses a project whose deployment would lose or corrupt data.
    pub fn check(&self) -> Result<(), Failure> {
        if !self.plan.refusals.is_empty() {
            let lines = Vec::from_iter(self.plan.refusals.iter().map(|it| printable(it)));
            return Err(Failure::new(Exit::Failed, lines.join("\nshoal: "), ""));
        }
        for Orphan {
            service,
            recorded,
            conflict,
            ..
        } in &self.plan.orphans
        {
            let stop = format!("run `shoal stop --wait {service}` first");
            let (why, hint) = match (self.removed.contains(service), conflict) {
                (false, _) if self.set.services().any(|it| it == service) => continue,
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

    /// Checks the project again after its orphans were removed. A removal can end while the agent of a task is unreachable.
    pub fn check_again(&self, client: &Client) -> Result<(), Failure> {
        let plan = parse(client.post(PATH, &to_json(&self.request))?)?;
        Planned {
            plan,
            ..Planned::default()
        }
        .check()
    }
}
