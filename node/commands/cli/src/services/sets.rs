//! `--set`, `--revision` and `--prune` of `shoal apply` and `shoal plan`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::apply_sets::{
    ApplyLabels, ApplySet, LABELS_PATH, Labelled, PATH, Prune, Pruned, SetMember, SetObject,
    check_revision,
};
use shoal_v1::consequences::ACCEPT;
use shoal_v1::placement::PlanRequest;
use shoal_v1::project_operations::Kind;
use shoal_v1::warning::{Code, Warning};

use super::{ChangeFlags, fit, many_sites, native, wait};
use crate::definitions::{self, Definition};
use crate::foreign::old_master::lacks_route;
use crate::limits::OPERATION_POLL;
use crate::list::confirm;
use crate::output::{OutputForm, note, printable, report, warn};
use crate::response::{parse, read, to_json};
use crate::site_rollouts;

/// The options for files that are kept in version control.
#[derive(Args, Clone, Debug, Default)]
pub struct SetFlags {
    /// Label the services, jobs and lanes of the files with the name of this set.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    set: Option<String>,
    /// Record this revision, such as a commit, for the services that change. `shoal history` shows it.
    #[arg(long, value_name = "TEXT", value_parser = check_revision)]
    revision: Option<String>,
    /// Remove the objects of the set that have left the files, once the others are deployed. Volumes stay.
    #[arg(long, requires = "set")]
    pub prune: bool,
    /// Also prune a service with a protected route that an open one would then serve.
    #[arg(long, requires = "prune")]
    force_prune: bool,
}

/// The set of one command.
#[derive(Clone, Debug, Default)]
pub(super) struct Set {
    flags: SetFlags,
    objects: Vec<SetObject>,
    /// What `--prune` removes.
    pub stale: Vec<SetObject>,
}

fn object_of(one: &Definition) -> Result<SetObject, Failure> {
    let kind = match one.kind {
        definitions::Kind::App | definitions::Kind::Pod => Kind::Service,
        definitions::Kind::Job => Kind::Job,
        definitions::Kind::Lane => Kind::Lane,
        definitions::Kind::Group => {
            return Err(one.invalid("--set and --revision do not apply to a group of services"));
        }
    };
    let name = one.sites.as_ref().map_or(&one.name, |it| &it.name).clone();
    Ok(SetObject { kind, name })
}

fn fetch(client: &Client, set: &str) -> Result<Vec<SetMember>, Failure> {
    match client.get(&format!("{PATH}/{}", encode(set))) {
        Err(failure) if lacks_route(&failure) => Err(Failure::too_old(
            "the master is too old for --set and --revision",
            "upgrade the cluster first",
        )),
        response => Ok(parse::<ApplySet>(response?)?.members),
    }
}

/// An object as the output of `shoal apply` names it.
pub(super) fn describe(object: &SetObject) -> String {
    printable(&match object.kind {
        Kind::Service | Kind::Volume => object.name.clone(),
        Kind::Job => format!("job {}", object.name),
        Kind::Lane => format!("lane {}", object.name),
    })
}

impl Set {
    /// Finds what has left the files. `paths` are those of the command line.
    pub fn review(
        client: &Client,
        flags: &SetFlags,
        all: &[Definition],
        paths: &[PathBuf],
    ) -> Result<Set, Failure> {
        if flags.set.is_none() && flags.revision.is_none() {
            return Ok(Set::default());
        }
        if flags.prune && all.is_empty() {
            let hint = "to remove the last objects of a set, use `shoal stop`";
            return Err(Failure::new(
                Exit::Usage,
                "cannot prune: the input defines nothing",
                hint,
            ));
        }
        let objects = all.iter().map(object_of).collect::<Result<Vec<_>, _>>()?;
        // Without a set, this only checks that the cluster can record a revision.
        let mut members = fetch(client, flags.set.as_deref().unwrap_or("default"))?;
        // A service of an inactive Compose profile is still in its file.
        let project = definitions::compose::Project::of(all);
        let is_disabled = |name: &str| {
            project
                .iter()
                .flat_map(|it| &it.disabled)
                .any(|it| name.strip_prefix('/') == Some(it))
        };
        members.retain(|it| {
            flags.prune
                && !it.removing
                && !objects.contains(&it.object)
                && !is_disabled(&it.object.name)
        });
        let left = Vec::from_iter(members.iter().map(|it| it.object.clone()));
        for (object, file) in definitions::skipped::defining(paths, left)? {
            let (name, file) = (describe(&object), file.display());
            let message = format!(
                "{name} is neither updated nor pruned, because the skipped file {file} defines it; name that file too"
            );
            warn(Code::InputIgnored, message);
            members.retain(|it| it.object != object);
        }
        let stale = members.into_iter().map(|it| it.object).collect();
        Ok(Set {
            flags: flags.clone(),
            objects,
            stale,
        })
    }

    /// The ids of the services that it prunes.
    pub fn services(&self) -> impl Iterator<Item = &String> {
        self.stale
            .iter()
            .filter(|it| it.kind == Kind::Service)
            .map(|it| &it.name)
    }

    /// A client whose plans carry the consent of `--force-prune`.
    pub fn confirm(&self, client: &Client) -> Client {
        let forced = self.services().filter(|_| self.flags.force_prune);
        client.confirming(ACCEPT, forced.map(|it| Code::RouteUnprotected.consent(it)))
    }

    /// Whether the files cannot be applied beside a pruned service, as after a rename that keeps a port or a volume.
    pub fn is_in_the_way(
        &self,
        client: &Client,
        mut all: Vec<Definition>,
        force: bool,
    ) -> Result<bool, Failure> {
        if self.services().next().is_none() {
            return Ok(false);
        }
        let (many, mut request) = (many_sites::split(&mut all), PlanRequest::default());
        request.apply.insert(native::request(all.iter())).force = force;
        let sites = many
            .iter()
            .map(|one| site_rollouts::submit(client, one, force, Some(&[])).map(|it| it.findings));
        let own = fit::ask(client, &request).map(|it| it.map(|it| it.findings).unwrap_or_default());
        for findings in [own].into_iter().chain(sites) {
            match findings {
                Ok(all) if all.iter().all(|it| it.code != Code::SecondWriter) => {}
                Err(failure) if failure.exit == Exit::NoMaster => return Err(failure),
                Ok(_) | Err(_) => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Labels the objects that were saved. `versions` has the new versions of services.
    pub fn label(
        &self,
        client: &Client,
        is_saved: impl Fn(&str) -> bool,
        versions: BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let objects = Vec::from_iter(self.objects.iter().filter(|it| is_saved(&it.name)).cloned());
        if objects.is_empty() {
            return Ok(());
        }
        let SetFlags { set, revision, .. } = self.flags.clone();
        let request = ApplyLabels {
            set,
            objects,
            revision,
            versions,
        };
        let Labelled { moved } = parse(client.post(LABELS_PATH, &to_json(&request))?)?;
        for object in moved {
            note(
                Code::Orphan,
                format!(
                    "{} belonged to another set, and has moved to this one",
                    describe(&object)
                ),
            );
        }
        Ok(())
    }

    /// Removes the stale objects. With `awaits_sites`, it also waits for those with `sites`. It does not repeat the findings
    /// in `planned`.
    pub fn prune(
        &self,
        client: &Client,
        form: OutputForm,
        flags: ChangeFlags,
        planned: &[Warning],
        awaits_sites: bool,
    ) -> Result<(), Failure> {
        let Some(set) = self.flags.set.as_deref().filter(|_| !self.stale.is_empty()) else {
            return Ok(());
        };
        let request = Prune {
            objects: self.stale.clone(),
            force: flags.force,
            force_prune: self.flags.force_prune,
        };
        let document = client.post(&format!("{PATH}/{}/prune", encode(set)), &to_json(&request))?;
        let (result, start): (Pruned, _) = (read(&document)?, Instant::now());
        let mut findings = read::<Vec<Warning>>(&document["findings"]).unwrap_or_default();
        findings.retain(|own| planned.iter().all(|it| it.line() != own.line()));
        report(findings);
        if let Some(id) = result
            .deployment
            .as_deref()
            .filter(|_| flags.wait || awaits_sites)
        {
            wait::wait(client, id, flags.timeout)?;
        }
        while awaits_sites
            && fetch(client, set)?
                .iter()
                .any(|it| result.removed.contains(&it.object))
        {
            if start.elapsed() > flags.timeout {
                let error = "the pruned services are still being removed from their sites, so nothing was applied";
                return Err(Failure::new(
                    Exit::Failed,
                    error,
                    "run the command again later",
                ));
            }
            std::thread::sleep(OPERATION_POLL);
        }
        let lines = result
            .removed
            .iter()
            .map(|it| format!("{} is pruned\n", describe(it)));
        confirm(form, &document, &lines.collect::<String>())
    }
}
