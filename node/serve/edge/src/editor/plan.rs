//! Compares the definitions of a file with the cluster, and tries their placement.

use shoal_api::ServiceSpec;
use shoal_api::job::Trigger;
use shoal_api::service::ServiceKind;
use shoal_auth::authorize::{Caller, Denied, Sight};
use shoal_builtin::services::{ServiceChange, ServiceRow};
use shoal_chronos::Dialect;
use shoal_document::Diagnostic;
use shoal_marathon::App;
use shoal_master::View;
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::sees;
use shoal_serve_core::{authorization, lanes, publishing};
use shoal_serve_marathon::marathon::preview;
use shoal_serve_native::placement::Cluster;
use shoal_serve_native::placement::plan::{Change, Changes, forecast};
use shoal_serve_native::v1::specs;
use shoal_spec::apply::{Outcome, check_sidecars};
use shoal_spec::export::{Specs, is_same_job};
use shoal_spec::model::Lane;
use shoal_spec::read::{MultiSite, Object, Spec};
use shoal_spec::translate;
use shoal_v1::services::{PlannedChange, PlannedInstances, SpecError, TomlPlan};

use super::file;
use crate::limits::{EDITOR_ERRORS, EDITOR_MULTI_SITE};
use crate::rollouts;

/// The errors of a file, or else what applying it would do.
pub(super) fn plan(api: &Api, caller: &Caller, view: &View, text: &str) -> TomlPlan {
    let planned = file::read(text).and_then(|objects| {
        let sight = api.policy.sight(caller);
        let deployed = rollouts::visible(&view.state, &sight).map(|it| it.wanted);
        let planner = Planner {
            api,
            caller,
            view,
            objects: &objects,
            multi_site: deployed.collect(),
            sight: &sight,
            services: Vec::new(),
            trial: Changes::default(),
        };
        planner.plan()
    });
    planned.unwrap_or_else(|mut errors| {
        errors.sort();
        errors.dedup();
        let errors = errors.into_iter().map(|error| SpecError {
            line: error.position.line,
            column: error.position.column,
            message: error.message,
        });
        TomlPlan {
            errors: errors.take(EDITOR_ERRORS).collect(),
            ..TomlPlan::default()
        }
    })
}

struct Planner<'a> {
    api: &'a Api,
    caller: &'a Caller,
    view: &'a View,
    sight: &'a Sight,
    objects: &'a [Object],
    /// The visible definitions with `sites` that are deployed.
    multi_site: Vec<MultiSite>,
    /// The changes to the services that are planned so far.
    services: Vec<ServiceChange>,
    /// What is placed in the trial.
    trial: Changes<'a>,
}

impl Planner<'_> {
    fn plan(mut self) -> Result<TomlPlan, Vec<Diagnostic>> {
        let mut with_sites = self.objects.iter().filter(|it| it.sites.is_some());
        if let Some(object) = with_sites.nth(EDITOR_MULTI_SITE) {
            let why = format!(
                "a plan takes at most {EDITOR_MULTI_SITE} definitions with `sites`; split the file"
            );
            return Err(vec![Diagnostic::new(object.position, why)]);
        }
        let (mut changes, mut errors) = (Vec::new(), Vec::new());
        for object in self.objects {
            match self.compare(object) {
                Ok(change) => changes.push(change),
                Err(why) => errors.push(Diagnostic::new(object.position, why)),
            }
        }
        let state = &self.view.state;
        if let Err(it) = publishing::check(self.api, self.caller, state, &self.services) {
            let is_named = |object: &&Object| it.error.contains(&object.name);
            let object = self.objects.iter().rfind(is_named);
            let position = object.unwrap_or(&self.objects[0]).position;
            let message = format!("{}; {}", it.error, it.hint);
            errors.push(Diagnostic::new(position, message));
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        let cluster = match self.sight.prefix() {
            None => Cluster::of(state).naming_agents(),
            Some(_) => Cluster::of(state),
        };
        let multi_site = self.objects.iter().filter_map(|it| it.sites.clone());
        Ok(TomlPlan {
            errors: Vec::new(),
            changes,
            forecast: forecast(state, cluster, self.trial),
            requests: file::requests(self.objects),
            multi_site: multi_site.collect(),
        })
    }

    fn compare(&mut self, object: &Object) -> Result<PlannedChange, String> {
        let (kind, name) = (file::kind(object), &object.name);
        let mut deployed = self.multi_site.iter();
        let deployed = deployed.find(|it| it.kind.table() == kind && it.name == *name);
        match (&object.sites, deployed, &object.spec) {
            (Some(wanted), old, _) => {
                let sites = rollouts::dry_run(self.api, self.caller, self.view, wanted)?;
                let outcome = outcome(old.map(|_| sites.unchanged));
                let add = |specs: &mut Specs, it: &MultiSite| specs.multi_site.push(it.clone());
                let change = describe(object, outcome, (old, wanted), add);
                let sites = Some(sites);
                Ok(PlannedChange { sites, ..change })
            }
            (None, Some(_), _) => Err(format!(
                "{kind} {name} is deployed with `sites`, and this definition has none; \
                 add `sites`, or remove the {kind} first"
            )),
            (None, None, Spec::Service(_)) => self.service(object),
            (None, None, Spec::Job(_)) => self.job(object),
            (None, None, Spec::Lane(lane)) => self.lane(object, lane),
        }
    }

    fn service(&mut self, object: &Object) -> Result<PlannedChange, String> {
        let app = match object.translated.is_pod {
            true => App::read_named_pod(&object.translated.definition),
            false => App::read_named(&object.translated.definition),
        };
        let app = app.map_err(|problem| problem.to_json().to_string())?;
        let (id, view, policy) = (&app.id, self.view, &self.api.policy);
        allowed(authorization::serve(policy, self.caller, id, &app.spec))?;
        let old = view.state.services.service(id);
        if let Some(old) = old {
            allowed(authorization::serve(policy, self.caller, id, &old.spec))?;
            check_sidecars(id.as_str(), old.spec.is_pod(), app.spec.is_pod())
                .map_err(|(error, hint)| format!("{error}; {hint}"))?;
        }
        let old = old.filter(|row| self.sight.service(id, &row.spec));
        let (change, outcome) = preview(view, &app);
        let mut spec = change.wanted.spec().unwrap_or(&app.spec).clone();
        let old_spec = old.map(|row| &*row.spec);
        allowed(authorization::define(self.caller, &spec, old_spec))?;
        keep_autoscaled_count(&mut spec, old_spec);
        let add = |specs: &mut Specs, spec: &ServiceSpec| specs.add_service(id, spec);
        let planned = PlannedChange {
            instances: Some(instances(view, old, &spec)),
            ..describe(object, outcome, (old_spec, &spec), add)
        };
        let id = id.clone();
        self.trial.services.push(Change { id, spec, old });
        self.services.push(change);
        Ok(planned)
    }

    fn job(&mut self, object: &Object) -> Result<PlannedChange, String> {
        let now = shoal_host::clock::calendar();
        let job = shoal_chronos::read(&object.translated.definition, Dialect::Three, now)?;
        let (name, jobs) = (job.name.as_str(), &self.view.state.jobs);
        let action = format_args!("change the job '{name}'");
        allowed(self.caller.check_prefix(action, |it| it.covers_name(name)))?;
        let visible = |name| jobs.job(name).filter(|row| sees(self.sight, name, row));
        if let Trigger::Parents(parents) = &job.spec.trigger {
            let is_defined = |name: &str| {
                let mut all = self.objects.iter();
                all.any(|it| matches!(it.spec, Spec::Job(_)) && it.name == name)
            };
            let mut parents = parents.iter();
            if let Some(it) = parents.find(|it| !is_defined(it.as_str()) && visible(it).is_none()) {
                return Err(format!("`depends_on`: job '{it}' does not exist"));
            }
        }
        let old = visible(&job.name).map(|row| &*row.spec);
        let outcome = outcome(old.map(|old| is_same_job(old, &job.spec)));
        let add = |specs: &mut Specs, spec: &_| specs.add_job(name, spec);
        let change = describe(object, outcome, (old, &job.spec), add);
        self.trial.jobs.push((job.name, job.spec.task));
        Ok(change)
    }

    fn lane(&self, object: &Object, lane: &Lane) -> Result<PlannedChange, String> {
        let name = object.name.as_str();
        allowed(lanes::may_name(self.caller, name))?;
        let old = specs::lanes(self.view, self.sight, Some(name)).pop();
        let old = old.map(|(_, record)| record);
        let wanted = translate::lane(name, lane).ok();
        let outcome = outcome(old.as_ref().map(|old| old.spec() == wanted));
        let new = serde_json::to_string(lane).expect("a lane is plain data");
        let old = old.map(|record| record.definition);
        let add = |specs: &mut Specs, native: &String| specs.add_lane(name, native);
        Ok(describe(object, outcome, (old.as_ref(), &new), add))
    }
}

fn allowed(checked: Result<(), Denied>) -> Result<(), String> {
    checked.map_err(|denied| authorization::explain(&denied))
}

/// `is_same` is `None` if the object does not exist.
fn outcome(is_same: Option<bool>) -> Outcome {
    match is_same {
        None => Outcome::Created,
        Some(true) => Outcome::Unchanged,
        Some(false) => Outcome::Updated,
    }
}

/// Writes both definitions with the same exporter, so that they differ only where their meaning does.
fn describe<T>(
    object: &Object,
    outcome: Outcome,
    (old, new): (Option<&T>, &T),
    add: impl Fn(&mut Specs, &T),
) -> PlannedChange {
    let text = |definition: &T| {
        let mut specs = Specs::default();
        add(&mut specs, definition);
        specs.to_toml()
    };
    PlannedChange {
        kind: file::kind(object).to_owned(),
        name: object.name.clone(),
        outcome,
        before: old.map(text).unwrap_or_default(),
        after: text(new),
        instances: None,
        sites: None,
    }
}

/// An autoscaled service keeps its number of instances, unless the file suspends it.
fn keep_autoscaled_count(spec: &mut ServiceSpec, old: Option<&ServiceSpec>) {
    let old = old.filter(|old| old.kind.scaling().is_some() && old.instances > 0);
    if let Some(scaling) = spec.kind.scaling().filter(|_| spec.instances > 0) {
        let count = old.map_or(spec.instances, |old| old.instances);
        spec.instances = count.clamp(scaling.least, scaling.most);
    }
}

fn instances(view: &View, old: Option<&ServiceRow>, new: &ServiceSpec) -> PlannedInstances {
    let is_system = new.kind == ServiceKind::Everywhere && new.instances > 0;
    let after = (!is_system).then_some(new.instances);
    let (mut before, mut outdated) = (0, 0);
    if let Some(row) = old {
        let is_same = row.spec.config == new.config;
        let all = view.state.services.instances_of(row.number);
        let replaced = all.filter(|(_, one)| !is_same || one.configured != row.configured);
        (before, outdated) = (row.goal.instances, replaced.count() as u32);
    }
    PlannedInstances {
        before,
        after,
        replaced: outdated.min(before).min(after.unwrap_or(before)),
    }
}
