//! `shoal apply`: saves all definitions, and only then waits for them.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::{Value, json};
use shoal_builtin::limits::DEPLOYMENTS;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::AppliedSites;
use shoal_v1::project_operations::{self, ProjectStage};

use super::local_edits::Edits;
use super::operation::{self, Follower};
use super::project::Preparation;
use super::project_apply::{self, ProjectApply};
use super::project_plan::Planned;
use super::{
    ApplyFlags, ChangeFlags, Lines, await_deployment, check_indexes, many_sites, native,
    old_master, plan, report,
};
use crate::definitions::compose::Project;
use crate::definitions::{Definition, Kind};
use crate::foreign::files;
use crate::list::confirm;
use crate::output::Held;
use crate::output::{OutputForm, say, text_at};
use crate::site_rollouts;

pub(super) fn apply(client: &Client, form: OutputForm, flags: &ApplyFlags) -> Result<(), Failure> {
    let held = Held::start();
    let (mut definitions, planned) =
        super::project_plan::load(client, &flags.input, flags.project, &flags.set)?;
    planned.check()?;
    super::depends_on::check(client, &definitions, &flags.input)?;
    let project = Project::of(&definitions);
    let preparation = Preparation::review(client, project.as_deref(), &definitions, &planned)?;
    let versions = (definitions.as_slice(), &planned.deployed);
    let edits = Edits::review(client, project.as_deref(), versions, &flags.overwrite)?;
    let prunes = !planned.set.stale.is_empty();
    if flags.review.fail_on.is_set() || prunes {
        plan::check_consequences(
            client,
            definitions.clone(),
            (&planned, &preparation),
            &flags.as_plan(),
            &held,
        )?;
    }
    let said = held.edit(|all| all.clone());
    let prunes_first = planned.conflicts_with_pruned()
        || planned
            .set
            .is_in_the_way(client, definitions.clone(), flags.change.force)?;
    let many = many_sites::split(&mut definitions);
    many_sites::check_flags(flags, &many)?;
    many_sites::check(client, &definitions)?;
    if flags.indexes.is_some() {
        check_indexes(client, &definitions)?;
    }
    // The master checks each request on its own, which is too late for the requests before it.
    if definitions.len() > 1 {
        plan::check_together(client, &definitions)?;
    }
    if prunes_first {
        planned.set.prune(client, form, flags.change, &said, true)?;
        project
            .iter()
            .try_for_each(|_| planned.check_again(client))?;
    }
    let mut run = Run {
        client,
        flags,
        held: Some(held),
        saved: Vec::new(),
        rollouts: Vec::new(),
        waited: BTreeMap::new(),
    };
    let saved = match &project {
        Some(project) => run.save_project(
            form,
            &project.name,
            (&definitions, &many),
            (&planned, &preparation, edits),
        ),
        None => run.save_files(&definitions, &many),
    };
    run.held = None;
    let saved = saved.and(run.label(&planned));
    // The old instances may need a pruned service until they are replaced.
    let prunes_last = prunes && !prunes_first;
    run.finish(form, saved, flags.change.wait || prunes_last, &preparation)?;
    match prunes_last {
        true => planned.set.prune(client, form, flags.change, &said, false),
        false => Ok(()),
    }
}

/// Returns the first failure, which decides the exit code, and prints the others.
fn first_failure(mut failures: Vec<Failure>) -> Result<(), Failure> {
    failures.dedup();
    for other in failures.iter().skip(1) {
        say(format!("shoal: {}", other.error));
    }
    failures.into_iter().next().map_or(Ok(()), Err)
}

/// Splits definitions, which list parent jobs first, into requests. The native ones share a request, unless one of
/// them descends from another through a Chronos job.
fn requests(definitions: &[Definition]) -> Vec<Vec<&Definition>> {
    // Even rounds are for Marathon's and Chronos' formats, and odd ones for the native format.
    let (mut rounds, mut of_job) = (BTreeMap::<usize, Vec<_>>::new(), BTreeMap::new());
    for one in native::batches(definitions).into_iter().flatten() {
        let parents = one.document["parents"].as_array().into_iter().flatten();
        let earliest = parents.filter_map(|it| of_job.get(it.as_str()?)).max();
        let earliest: usize = earliest.copied().unwrap_or(0);
        let round = earliest + usize::from(earliest.is_multiple_of(2) == one.native.is_some());
        of_job.extend((one.kind == Kind::Job).then_some((one.name.as_str(), round)));
        rounds.entry(round).or_default().push(one);
    }
    let requests = rounds
        .values()
        .flat_map(|all| all.chunk_by(|one, _| one.native.is_some()));
    requests.map(<[_]>::to_vec).collect()
}

/// The JSON output for a definition that a stage has written.
fn output(one: &Definition, stage: &ProjectStage) -> Value {
    let (kind, key) = match one.kind {
        Kind::Job => (project_operations::Kind::Job, "job"),
        Kind::Lane => (project_operations::Kind::Lane, "lane"),
        Kind::App | Kind::Pod | Kind::Group => (project_operations::Kind::Service, "service"),
    };
    let change = stage
        .changes
        .iter()
        .find(|it| it.kind == kind && it.name == one.name);
    let mut output = match change {
        Some(change) if key == "service" => operation::output(change),
        Some(_) | None => json!({ "unchanged": change.is_some_and(|it| it.unchanged) }),
    };
    output[key] = json!(one.name);
    output
}

struct Run<'a> {
    client: &'a Client,
    flags: &'a ApplyFlags,
    /// The findings, until the master has added its own.
    held: Option<Held>,
    /// Each saved definition, with its JSON output and the time at which it was saved.
    saved: Vec<(&'a Definition, Value, Instant)>,
    /// Each saved definition with `sites`.
    rollouts: Vec<(&'a MultiSite, AppliedSites)>,
    /// The result of waiting, by deployment id.
    waited: BTreeMap<String, Result<(), Failure>>,
}

impl<'a> Run<'a> {
    /// Labels what was saved, also after a refusal of the rest.
    fn label(&self, planned: &Planned) -> Result<(), Failure> {
        let changed = self.saved.iter().filter(|it| it.1["unchanged"] != true);
        let versions = changed.filter_map(|(one, made, _)| {
            Some((one.name.clone(), made["version"].as_str()?.to_owned()))
        });
        let rollouts = self.rollouts.iter().filter(|it| !it.1.unchanged);
        let versions =
            versions.chain(rollouts.map(|(one, it)| (one.name.clone(), it.version.to_string())));
        let is_saved = |name: &str| {
            self.saved.iter().any(|it| it.0.name == name)
                || self.rollouts.iter().any(|it| it.0.name == name)
        };
        planned.set.label(self.client, is_saved, versions.collect())
    }

    /// Reports each definition.
    fn finish(
        mut self,
        form: OutputForm,
        saved: Result<(), Failure>,
        waits: bool,
        preparation: &Preparation<'_>,
    ) -> Result<(), Failure> {
        let (client, flags) = (self.client, self.flags);
        // After a refusal, what was saved before it is reported without waiting.
        let change = ChangeFlags {
            wait: waits && saved.is_ok(),
            ..flags.change
        };
        let (mut failures, began) = (Vec::from_iter(saved.err()), Instant::now());
        for position in 0..self.saved.len() {
            failures.extend(self.report(form, change, position).err());
        }
        if change.wait && failures.is_empty() {
            let timeout = change.timeout.saturating_sub(began.elapsed());
            failures.extend(preparation.await_restarts(client, timeout).err());
        }
        for (one, applied) in self.rollouts {
            // After a failure, do not wait for a rollout with `depends_on`: it cannot advance while
            // the rollout of its dependency is paused.
            let is_held = !failures.is_empty() && one.definition.contains_key("depends_on");
            let wait = many_sites::wait(change).filter(|_| !is_held);
            failures.extend(site_rollouts::finish(client, form, one, &applied, wait).err());
        }
        first_failure(failures)
    }

    fn save_files(
        &mut self,
        definitions: &'a [Definition],
        many: &'a [MultiSite],
    ) -> Result<(), Failure> {
        for one in many.iter().filter(|_| definitions.len() + many.len() > 1) {
            site_rollouts::submit(self.client, one, self.flags.change.force, Some(&[]))?;
        }
        self.save_all(&requests(definitions), many)
    }

    fn save_all(
        &mut self,
        requests: &[Vec<&'a Definition>],
        many: &'a [MultiSite],
    ) -> Result<(), Failure> {
        requests.iter().try_for_each(|request| self.save(request))?;
        for one in many {
            self.rollouts.push((
                one,
                site_rollouts::start(self.client, one, self.flags.change.force)?,
            ));
        }
        Ok(())
    }

    /// Saves a project with one request. Definitions in Marathon's or Chronos' format have requests of their own.
    fn save_project(
        &mut self,
        form: OutputForm,
        project: &'a str,
        (definitions, many): (&'a [Definition], &'a [MultiSite]),
        (planned, preparation, edits): (&Planned, &Preparation<'_>, Edits<'_>),
    ) -> Result<(), Failure> {
        let (client, change, all) = (self.client, self.flags.change, requests(definitions));
        let (foreign, rest) =
            all.split_at(all.iter().take_while(|it| it[0].native.is_none()).count());
        let batch = rest.first().map_or(&[][..], Vec::as_slice);
        let mut request = ProjectApply::new(
            client,
            self.flags,
            project,
            (batch, many),
            preparation,
            planned,
        );
        let has_uploads = preparation.has_uploads() || edits.has_changes();
        let check = || {
            old_master::check_apply(
                client,
                (definitions, many),
                planned,
                has_uploads || !preparation.secrets.is_empty(),
                change,
            )
        };
        // Nothing is sent for a project that the master would refuse.
        let is_supported = !(has_uploads || all.len() > 1) || request.check()?;
        if !is_supported {
            check()?;
        }
        preparation.upload(client, definitions, change)?;
        let (files, group) = (edits.send(client)?, request.group()?);
        self.save_all(foreign, &[])?;
        let Some(mut started) = is_supported
            .then(|| request.start(&files))
            .transpose()?
            .flatten()
        else {
            is_supported.then(check).transpose()?;
            self.held = None;
            old_master::prepare_apply(client, form, (preparation, &files), planned, change)?;
            return self.save_all(rest, many);
        };
        crate::output::report(started.findings);
        self.held = None;
        let mut follower = Follower::new(client, change, started.operation);
        let stage = project_apply::follow(client, form, &mut follower, (&files, group.as_ref()))
            .inspect_err(|_| follower.report_remaining())?;
        self.saved.extend(
            batch
                .iter()
                .map(|one| (*one, output(one, &stage), Instant::now())),
        );
        self.rollouts.extend(
            many.iter()
                .filter_map(|one| Some((one, started.sites.remove(&one.name)?))),
        );
        self.save_all(rest.get(1..).unwrap_or_default(), &[])
    }

    fn save(&mut self, request: &[&'a Definition]) -> Result<(), Failure> {
        // The number of deployments in progress is limited. A failure of this wait is reported later.
        if let Some(earlier) = self.saved.len().checked_sub(DEPLOYMENTS / 2) {
            let _kept = self.wait(self.flags.change, earlier);
        }
        let outputs = match request[0].native {
            Some(_) => native::submit(self.client, self.flags, request)?,
            None => {
                let options = files::Options {
                    force: self.flags.change.force,
                    indexes: self.flags.indexes.as_deref(),
                    stops: self.flags.stops.as_deref(),
                };
                Some(vec![files::submit(self.client, request[0], options)?])
            }
        };
        let Some(outputs) = outputs else {
            return self.save_separately(request);
        };
        let saved = request.iter().zip(outputs);
        (self.saved).extend(saved.map(|(one, output)| (*one, output, Instant::now())));
        Ok(())
    }

    /// A master of release 0.2.0 starts one deployment for each request.
    fn save_separately(&mut self, request: &[&'a Definition]) -> Result<(), Failure> {
        let batches = native::separate(self.flags, request);
        batches.iter().try_for_each(|batch| self.save(batch))
    }

    /// Waits for the deployment of a saved definition, if it has one and `flags` say so.
    fn wait(&mut self, mut flags: ChangeFlags, position: usize) -> Result<(), Failure> {
        let (one, made, since) = &self.saved[position];
        let Some(id) = made["deploymentId"].as_str() else {
            return Ok(());
        };
        let wait = || {
            let sharing = self.saved.iter().filter(|it| it.1["deploymentId"] == id);
            let service = (sharing.count() == 1 && one.kind != Kind::Group).then_some(&*one.name);
            flags.timeout = flags.timeout.saturating_sub(since.elapsed());
            await_deployment(self.client, flags, made, service)
        };
        (self.waited.entry(id.to_owned()).or_insert_with(wait)).clone()
    }

    fn report(
        &mut self,
        form: OutputForm,
        flags: ChangeFlags,
        position: usize,
    ) -> Result<(), Failure> {
        self.wait(flags, position)?;
        let (one, made, _) = &self.saved[position];
        let state = if made["unchanged"] == true {
            "unchanged"
        } else {
            "saved"
        };
        match one.kind {
            Kind::Job => confirm(form, made, &format!("job {} is {state}\n", one.name)),
            Kind::Lane => {
                let ready =
                    crate::jobs::lanes::readiness(self.client, &one.name, many_sites::wait(flags))?;
                let state = ready.as_deref().unwrap_or(state);
                confirm(form, made, &format!("lane {} is {state}\n", one.name))
            }
            Kind::App | Kind::Pod | Kind::Group => {
                let id = text_at(&one.document, "/id");
                report(form, flags, made, Lines::of_apply(&id, made, self.flags))?;
                let has_ports = one
                    .service()
                    .is_some_and(|it| !it.extension().ports.is_empty());
                if flags.wait && has_ports && form == OutputForm::Table {
                    native::show_addresses(self.client, &one.name)?;
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::{VariableFlags, Warnings, load};

    #[test]
    fn native_definitions_share_a_request_between_their_chronos_parents_and_children() {
        let file = tempfile::Builder::new().suffix(".yaml").tempfile().unwrap();
        let text = "{ service: { web: { command: x } }, job: { b: { command: x, depends_on: [a] } } }\n---\n\
                    [{ name: c, command: x, parents: [b] }, { name: a, command: x }, { id: app, cmd: x }]";
        std::fs::write(&file, text).unwrap();
        let paths = [file.path().to_owned()];
        let definitions = load(&paths, &VariableFlags::default(), Warnings::Refuse).unwrap();
        let names = |all: &Vec<&Definition>| Value::from_iter(all.iter().map(|it| &*it.name));
        assert_eq!(
            Value::from_iter(requests(&definitions).iter().map(names)),
            json!([["a"], ["/app"], ["/web", "b"], ["c"]])
        );
    }
}
