//! `shoal plan`: what `shoal apply` would change, and what would not fit.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::apply::{self, Outcome};
use shoal_spec::origin::Origin;
use shoal_v1::consequences::dry_run_path;
use shoal_v1::placement::{Forecast, PlanRequest};
use shoal_v1::services::{Plan, PlannedChange, PlannedInstances};
use shoal_v1::warning::{self, Code, Warning};

use super::dependencies::Outlook;
use super::diff::changed_keys;
use super::project::Preparation;
use super::project_plan::{self, Planned};
use super::{PlanFlags, fit, list, many_sites, native};
use crate::definitions::compose::Project;
use crate::definitions::{Definition, Kind};
use crate::foreign::plan::{LEGACY, gather};
use crate::output::Held;
use crate::output::placement::effect;
use crate::output::{
    Column, OutputForm, print_json, print_text, report_received, say, table, text_at,
};
use crate::{foreign, jobs, jobs::lanes, site_rollouts};

/// The JSON output of a plan.
#[derive(Default)]
struct Rows {
    services: Vec<Value>,
    jobs: Vec<Value>,
    lanes: Vec<Value>,
    sites: Vec<Value>,
    pruned: Vec<shoal_v1::apply_sets::SetObject>,
    placement: Option<Forecast>,
    findings: Vec<Warning>,
}

impl Rows {
    /// The rows and the request for the orphans that the command removes.
    fn removing(orphans: &[String]) -> (Rows, PlanRequest) {
        let (mut rows, mut request) = (Rows::default(), PlanRequest::default());
        request.removed = orphans.to_vec();
        rows.services.extend(
            orphans
                .iter()
                .map(|id| json!({ "service": id, "changes": "removed", "instances": "" })),
        );
        (rows, request)
    }

    /// Plans definitions. The master plans the native ones, and checks all.
    fn of(
        client: &Client,
        all: &[Definition],
        (orphans, origin): (&[String], Option<Origin>),
        force: bool,
    ) -> Result<Rows, Failure> {
        let (mut rows, mut request) = Rows::removing(orphans);
        let (own, foreign): (Vec<_>, Vec<_>) = all.iter().partition(|one| one.native.is_some());
        (foreign.iter()).try_for_each(|one| rows.compare(client, one, &mut request))?;
        let apply = request.apply.insert(native::request(all.iter()));
        (apply.force, apply.origin) = (force, origin);
        let plan = match fit::ask(client, &request) {
            Err(failure) if native::lacks_field(&failure, "apply") => None,
            response => response?,
        };
        let Some(Plan {
            forecast,
            changes,
            warnings,
            findings,
        }) = plan
        else {
            request.apply = None;
            (own.iter()).try_for_each(|one| rows.compare(client, one, &mut request))?;
            rows.placement = fit::ask(client, &request)?.map(|it| it.forecast);
            return Ok(rows);
        };
        report_received(&warnings, &findings);
        let changes =
            BTreeMap::from_iter(changes.iter().map(|it| ((it.kind == "lane", &it.name), it)));
        for one in own {
            let change = changes.get(&(one.kind == Kind::Lane, &one.name));
            let change = change.ok_or_else(|| one.invalid("the master's plan omits it"))?;
            match change.instances {
                Some(instances) => rows.services.push(service_row(change, instances)),
                None => rows.add(client, one, change.outcome, &change.keys)?,
            }
        }
        rows.placement = Some(forecast);
        Ok(rows)
    }

    /// What a refused change asks for. A definition that cannot be compared has no row.
    fn of_refused(client: &Client, mut all: Vec<Definition>, orphans: &[String]) -> Rows {
        let many = many_sites::split(&mut all);
        // With `force`, the master plans a change that only a deployment in progress blocks.
        let mut rows = Rows::of(client, &all, (orphans, None), true).unwrap_or_else(|_| {
            let (mut rows, mut request) = Rows::removing(orphans);
            for one in &all {
                let _omitted = rows.compare(client, one, &mut request);
            }
            let plan = fit::ask(client, &request).ok().flatten();
            rows.placement = plan.map(|it| it.forecast);
            rows
        });
        for one in &many {
            let plan = site_rollouts::plan(client, one, true, orphans);
            rows.sites.extend(plan.ok().map(|(row, _)| row));
        }
        rows
    }

    /// Prints the plan with the refusal in `verdict`, and returns `verdict`.
    fn print_json(&self, verdict: Result<(), Failure>) -> Result<(), Failure> {
        let refusal = verdict.as_ref().err();
        let printed = print_json(&json!({
            "plan": self.services,
            "jobs": self.jobs,
            "lanes": self.lanes,
            "sites": self.sites,
            "pruned": self.pruned,
            "placement": self.placement,
            "findings": self.findings,
            "refusal": refusal.map(Failure::to_json),
        }));
        verdict.and(printed)
    }

    fn text(&self, site_lines: &str) -> String {
        let columns = [
            Column {
                heading: "SERVICE",
                cell: |row| text_at(row, "/service"),
            },
            Column {
                heading: "CHANGES",
                cell: |row| text_at(row, "/changes"),
            },
            Column {
                heading: "INSTANCES",
                cell: |row| text_at(row, "/instances"),
            },
        ];
        let mut text: String = self.jobs.iter().map(jobs::tell).collect();
        text.extend(self.lanes.iter().map(lanes::describe));
        text += site_lines;
        if !self.services.is_empty() {
            text += &table(&self.services, &columns);
        }
        text.extend(self.placement.as_ref().map(fit::describe));
        text
    }

    /// Adds a native job or lane.
    fn add(
        &mut self,
        client: &Client,
        one: &Definition,
        outcome: Outcome,
        keys: &[String],
    ) -> Result<(), Failure> {
        match one.kind == Kind::Job {
            true => self.jobs.push(jobs::planned(client, one, Some(outcome))?),
            false => {
                (self.lanes).push(json!({ "lane": one.name, "changes": summary(outcome, keys) }))
            }
        }
        Ok(())
    }

    /// Compares a definition in the client: one in Marathon's or Chronos' format, or any for an older master.
    fn compare(
        &mut self,
        client: &Client,
        one: &Definition,
        request: &mut PlanRequest,
    ) -> Result<(), Failure> {
        if one.kind == Kind::Job {
            one.job(LEGACY, shoal_host::clock::calendar())?;
            request.jobs.extend(one.document.as_object().cloned());
        }
        let native = one.native.as_ref().map(|_| changed_keys(client, one));
        match (one.kind, native.transpose()?) {
            (Kind::Job | Kind::Lane, Some((outcome, keys))) => {
                self.add(client, one, outcome, &keys)?
            }
            (Kind::Job | Kind::Lane, None) => self.jobs.push(jobs::planned(client, one, None)?),
            (Kind::App | Kind::Pod | Kind::Group, native) => {
                gather(client, one, &mut self.services, request)?;
                if let (Some((Outcome::Updated, keys)), Some(row)) =
                    (native, self.services.last_mut())
                {
                    row["changes"] = json!(keys.join(" "));
                }
            }
        }
        Ok(())
    }
}

fn summary(outcome: Outcome, keys: &[String]) -> String {
    match outcome {
        Outcome::Created => "new".to_owned(),
        Outcome::Unchanged => "none".to_owned(),
        Outcome::Updated => keys.join(" "),
    }
}

fn service_row(change: &PlannedChange, counts: PlannedInstances) -> Value {
    let after = counts.after.unwrap_or(counts.before.max(1));
    let instances = match change.outcome {
        Outcome::Created => format!("{after} started"),
        Outcome::Unchanged => String::new(),
        Outcome::Updated => effect(counts.replaced.into(), (counts.before.into(), after.into())),
    };
    let changes = match summary(change.outcome, &change.keys) {
        none if none.is_empty() && counts.replaced > 0 => "rest of an update".to_owned(),
        changes => changes,
    };
    json!({ "service": change.name, "changes": changes, "instances": instances })
}

pub(super) fn plan(client: &Client, form: OutputForm, flags: &PlanFlags) -> Result<(), Failure> {
    let is_json = |failure: &Failure| form == OutputForm::Json && failure.exit != Exit::NoMaster;
    let held = Held::start();
    let (definitions, planned) =
        match project_plan::load(client, &flags.input, flags.project, &flags.set) {
            Err(failure) if is_json(&failure) => return Rows::default().print_json(Err(failure)),
            loaded => loaded?,
        };
    let (mut rows, site_lines) = match checked(client, definitions.clone(), &planned, flags, &held)
    {
        Err(failure) if is_json(&failure) => {
            return Rows::of_refused(client, definitions, &planned.all_removed())
                .print_json(Err(failure));
        }
        result => result?,
    };
    rows.findings = held.edit(|all| all.clone());
    // The plan explains in more detail what does not fit.
    let is_explained = |it: &Warning| {
        let mut unplaced = rows.placement.iter().flat_map(|it| &it.unplaced);
        it.code == Code::CannotStart
            && form == OutputForm::Table
            && unplaced.any(|own| it.objects.iter().any(|it| it.name == own.name))
    };
    held.edit(|all| all.retain(|it| !is_explained(it)));
    drop(held);
    let verdict = match &rows.placement {
        Some(forecast) if flags.input.strict => fit::require_fit(forecast),
        Some(_) => Ok(()),
        None => {
            say("shoal: placement was not checked, because the master is too old");
            Ok(())
        }
    };
    let verdict = verdict.and(flags.fail_on.check(&rows.findings));
    match form {
        OutputForm::Json => rows.print_json(verdict),
        OutputForm::Table => print_text(&rows.text(&site_lines)).and(verdict),
    }
}

/// Plans with the checks of `shoal apply`. Also returns the lines of the definitions with `sites`.
fn checked(
    client: &Client,
    definitions: Vec<Definition>,
    planned: &Planned,
    flags: &PlanFlags,
    held: &Held,
) -> Result<(Rows, String), Failure> {
    planned.check()?;
    super::depends_on::check(client, &definitions, &flags.input)?;
    let project = Project::of(&definitions);
    let preparation = Preparation::review(client, project.as_deref(), &definitions, planned)?;
    super::local_edits::preview(client, &definitions, &planned.deployed);
    ask(client, definitions, (planned, &preparation), flags, held)
}

/// The master's part of a plan. Its consequences join `held`.
fn ask(
    client: &Client,
    mut definitions: Vec<Definition>,
    (planned, preparation): (&Planned, &Preparation<'_>),
    flags: &PlanFlags,
    held: &Held,
) -> Result<(Rows, String), Failure> {
    // A plan of an older master has no consequences, which would pass any --fail-on.
    if flags.fail_on.is_set()
        && client
            .post(&dry_run_path(apply::PATH), &json!({}))
            .is_err_and(|it| foreign::old_master::lacks_route(&it))
    {
        return Err(crate::review::too_old());
    }
    let (client, removed) = (&planned.set.confirm(client), planned.all_removed());
    let (sites, mut lines) = many_sites::plan(client, &mut definitions, flags.force, &removed)?;
    check_together(client, &definitions)?;
    let mut rows = Rows::of(
        client,
        &definitions,
        (&removed, planned.origin.clone()),
        flags.force,
    )?;
    rows.pruned.clone_from(&planned.set.stale);
    let others = rows.pruned.iter().filter(|it| !removed.contains(&it.name));
    lines.extend(others.map(|it| format!("{}: removed\n", super::sets::describe(it))));
    // The master does not know the secrets that the apply would store.
    let is_stored = |name: &str| preparation.secrets.iter().any(|it| it.0.as_str() == name);
    held.edit(|all| all.retain(|it| !it.names(warning::Kind::Secret).any(is_stored)));
    Ok((Rows { sites, ..rows }, lines))
}

/// Fails before an apply if `--fail-on` selects one of its consequences, or the master refuses it together with its pruning.
pub(super) fn check_consequences(
    client: &Client,
    definitions: Vec<Definition>,
    prepared: (&Planned, &Preparation<'_>),
    flags: &PlanFlags,
    held: &Held,
) -> Result<(), Failure> {
    ask(client, definitions, prepared, flags, held)?;
    held.edit(|all| flags.fail_on.check(all))
}

/// Checks that every parent job exists or is among the definitions, and that the dependencies of services have no cycle.
pub(super) fn check_together(client: &Client, definitions: &[Definition]) -> Result<(), Failure> {
    let (new_jobs, services): (Vec<_>, Vec<_>) =
        (definitions.iter().filter(|one| one.kind != Kind::Lane))
            .partition(|one| one.kind == Kind::Job);
    let mut names: BTreeSet<&str> = new_jobs.iter().map(|job| job.name.as_str()).collect();
    for job in new_jobs {
        let parents = job.document["parents"].as_array().into_iter().flatten();
        for parent in parents.filter_map(Value::as_str) {
            if names.insert(parent) && jobs::known(client, parent)?.is_none() {
                let key = job.native.as_ref().map_or("parents", |_| "depends_on");
                let why = format!("{}: `{key}`: job '{parent}' does not exist", job.origin);
                return Err(Failure::new(Exit::Usage, why, "apply its file, too"));
            }
        }
    }
    if services.is_empty() {
        return Ok(());
    }
    let deployed = match services.iter().all(|one| one.native.is_some()) {
        true => Vec::from_iter(
            list::fetch(client)?
                .into_iter()
                .map(|(id, it)| (id, it.depends_on)),
        ),
        false => foreign::services::dependencies(client)?,
    };
    Outlook::of(deployed).check_all(services.into_iter())
}
