//! `shoal plan`: what `shoal apply` would change, and what would not fit.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::apply::Outcome;
use shoal_v1::placement::{Forecast, PlanRequest};
use shoal_v1::services::{Plan, PlannedChange, PlannedInstances};

use super::dependencies::Outlook;
use super::diff::changed_keys;
use super::project::Preparation;
use super::{PlanFlags, fit, list, native};
use crate::definitions::compose::Project;
use crate::definitions::{Definition, Kind};
use crate::foreign::plan::{LEGACY, gather};
use crate::output::{Column, OutputForm, print_json, print_text, say, table, text_at};
use crate::placement::effect;
use crate::{foreign, jobs, lanes};

/// The JSON output of a plan.
#[derive(Default)]
struct Rows {
    services: Vec<Value>,
    jobs: Vec<Value>,
    lanes: Vec<Value>,
}

impl Rows {
    /// Plans definitions. The master plans the native ones, and checks all.
    fn of(
        client: &Client,
        all: &[Definition],
        orphans: &[String],
        flags: &PlanFlags,
    ) -> Result<(Rows, Option<Forecast>), Failure> {
        let (mut rows, mut request) = (Rows::default(), PlanRequest::default());
        request.removed = orphans.to_vec();
        rows.services.extend(
            orphans
                .iter()
                .map(|id| json!({ "service": id, "changes": "removed", "instances": "" })),
        );
        let (own, foreign): (Vec<_>, Vec<_>) = all.iter().partition(|one| one.native.is_some());
        (foreign.iter()).try_for_each(|one| rows.compare(client, one, &mut request))?;
        request.apply.insert(native::request(all.iter())).force = flags.force;
        let plan = match fit::ask(client, &request) {
            Err(failure) if native::lacks_field(&failure, "apply") => None,
            response => response?,
        };
        let Some(Plan { forecast, changes }) = plan else {
            request.apply = None;
            (own.iter()).try_for_each(|one| rows.compare(client, one, &mut request))?;
            return Ok((rows, fit::ask(client, &request)?.map(|it| it.forecast)));
        };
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
        Ok((rows, Some(forecast)))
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
    let (mut definitions, planned) =
        super::project_plan::load(client, &flags.input, flags.project)?;
    planned.check(client)?;
    super::depends_on::check(client, &definitions, &flags.input)?;
    Preparation::review(
        client,
        Project::of(&definitions).as_deref(),
        &definitions,
        &planned,
    )?;
    super::local_edits::preview(client, &definitions);
    let (many, lines) =
        super::many_sites::plan(client, &mut definitions, flags.force, &planned.removed)?;
    check_together(client, &definitions)?;
    let (all, forecast) = Rows::of(client, &definitions, &planned.removed, flags)?;
    let (rows, jobs, lanes) = (all.services, all.jobs, all.lanes);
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
    match form {
        OutputForm::Json => {
            print_json(
                &json!({ "plan": rows, "jobs": jobs, "lanes": lanes, "sites": many, "placement": forecast }),
            )?;
        }
        OutputForm::Table => {
            let mut text: String = jobs.iter().map(jobs::tell).collect();
            text.extend(lanes.iter().map(lanes::describe));
            text += &lines;
            if !rows.is_empty() {
                text += &table(&rows, &columns);
            }
            text.extend(forecast.as_ref().map(fit::describe));
            print_text(&text)?;
        }
    }
    match forecast {
        Some(forecast) if flags.input.strict => fit::require_fit(&forecast),
        Some(_) => Ok(()),
        None => {
            say("shoal: placement was not checked, because the master is too old");
            Ok(())
        }
    }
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
