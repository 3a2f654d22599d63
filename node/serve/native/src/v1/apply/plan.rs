//! The dry run of `shoal plan` and of the console's editor: what would change, and what would not fit.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use http::StatusCode;
use serde::Serialize;
use serde_json::json;
use shoal_api::service::ServiceKind;
use shoal_api::{ServiceId, ServiceRefusal, ServiceSpec};
use shoal_auth::authorize::Sight;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, ServiceChange, ServiceRow, Wanted};
use shoal_http::reply::{self, Reply};
use shoal_marathon::App;
use shoal_master::batch::Step;
use shoal_master::{Refused, View};
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::sees;
use shoal_serve_core::{changes, listing, values};
use shoal_spec::apply::{Apply, Outcome, differing_keys};
use shoal_spec::export::Specs;
use shoal_v1::placement::Forecast;
use shoal_v1::services::{Plan, PlannedChange, PlannedInstances};
use shoal_workload::model::Service;

use super::draft::{Planner, may_deploy};
use super::refusal::Refusal;
use crate::v1::specs;
use shoal_consequences::placement::Cluster;
use shoal_consequences::placement::plan::{Change, Changes, forecast};

/// Definitions that were read from Marathon's and Chronos' formats.
#[derive(Debug, Default)]
pub struct Foreign {
    /// The apps and pods to write.
    pub services: Vec<App>,
    /// The services that a group omits.
    pub removed: Vec<ServiceId>,
    /// The jobs to write.
    pub jobs: Vec<shoal_chronos::Job>,
}

impl Planner {
    /// What applying a request would do, together with the definitions of other formats.
    ///
    /// # Errors
    /// What `shoal apply` would be refused with.
    pub fn plan(&self, request: &Apply, mut all: Foreign) -> Result<Plan, Refusal> {
        let jobs = std::mem::take(&mut all.jobs);
        let mut draft = if may_deploy(&self.api, &self.caller).is_ok() {
            let draft = self.draft(request, jobs, &all.removed)?;
            self.check_marathon(request, &all)?;
            draft
        } else {
            self.preview(request, jobs)?
        };
        for app in &all.services {
            // Marathon's routes, which will receive it, ask for no consent.
            draft.change.consents.add_object(app.id.as_str());
            draft
                .change
                .services
                .insert(app.id.clone(), Some(Arc::new(app.spec.clone())));
        }
        let findings = self.review(draft.change)?;
        let (view, sight) = (&self.view, self.api.policy.sight(&self.caller));
        let (outcomes, mut changes) = (draft.outcomes, Vec::new());
        for change in draft.services {
            let (id, spec) = (change.service, change.wanted.spec().cloned());
            let (old, spec) = (self.visible(&id), spec.expect("a draft removes nothing"));
            let (name, both) = (id.as_str(), (old.map(|row| &*row.spec), &spec));
            let add = |specs: &mut Specs, spec: &_| specs.add_service(&id, spec);
            let outcome = outcomes.services[name];
            let mut change = PlannedChange {
                instances: Some(instances(view, old, &spec)),
                ..describe(&sight, ("service", name), outcome, both, add)
            };
            let digests =
                |it: &ServiceSpec| Service::stored(&it.definition).unwrap_or_default().digests;
            if old.is_some_and(|it| digests(&it.spec) != digests(&spec))
                && !change.keys.iter().any(|it| it == "image")
            {
                change.keys.push("digests".to_owned());
            }
            changes.push(change);
            all.services.push(App { id, spec });
        }
        for job in (draft.jobs.iter()).filter(|job| request.job.contains_key(job.name.as_str())) {
            let old = view.state.jobs.job(&job.name);
            let old = old.filter(|row| sees(&sight, &job.name, row));
            let (name, both) = (job.name.as_str(), (old.map(|row| &*row.spec), &job.spec));
            let add = |specs: &mut Specs, spec: &_| specs.add_job(name, spec);
            let outcome = outcomes.jobs[name];
            changes.push(describe(&sight, ("job", name), outcome, both, add));
        }
        for (name, lane) in &request.lane {
            let (old, new) = (specs::lanes(view, &sight, Some(name)), json!(lane));
            let both = (old.first().map(|it| &it.1.definition), &new.to_string());
            let add = |specs: &mut Specs, native: &String| specs.add_lane(name, native);
            let outcome = outcomes.lanes[name];
            changes.push(describe(&sight, ("lane", name), outcome, both, add));
        }
        all.jobs = draft.jobs;
        let forecast = self.forecast(all);
        Ok(Plan {
            forecast,
            changes,
            warnings: shoal_v1::warning::warnings(&findings),
            findings,
        })
    }

    /// Tries the placement of definitions, without checking whether they can be applied.
    pub fn forecast(&self, all: Foreign) -> Forecast {
        let services = all.services.into_iter().map(|App { id, mut spec }| {
            let old = self.visible(&id);
            if let Some(old) = old {
                shoal_marathon::keep_equivalent(&old.spec, &mut spec);
            }
            Change {
                id,
                spec,
                old,
                restarts: false,
            }
        });
        let changes = Changes {
            services: services.collect(),
            removed: Vec::from_iter(all.removed.iter().filter_map(|id| self.visible(id))),
            jobs: Vec::from_iter(
                all.jobs
                    .into_iter()
                    .map(|job| (job.name, job.spec, job.demands)),
            ),
        };
        let cluster = match self.caller.prefix() {
            None => Cluster::of(&self.view.state).naming_agents(),
            Some(_) => Cluster::of(&self.view.state),
        };
        forecast(&self.view.state, cluster, changes)
    }

    pub(super) fn visible(&self, id: &ServiceId) -> Option<&ServiceRow> {
        let row = self.view.state.services.service(id);
        row.filter(|row| self.api.policy.sight(&self.caller).service(id, &row.spec))
    }

    /// Tries the changes that `shoal apply` would send to Marathon's routes.
    fn check_marathon(&self, request: &Apply, all: &Foreign) -> Result<(), Refusal> {
        let (services, mut changes) = (&self.view.state.services, Vec::new());
        for app in &all.services {
            let change = self.authorized(app.clone())?;
            if changes::changes_kind(services, &change) {
                return Err(Refused::Service(ServiceRefusal::OtherKind(change.service)).into());
            }
            changes.push(change);
        }
        changes.retain(|it| {
            !services.are_current(slice::from_ref(it))
                && !changes::is_in_progress(services, it, None)
        });
        for id in &all.removed {
            let row = services.service(id);
            let change = ServiceChange {
                service: id.clone(),
                known: row.map(|row| row.version),
                wanted: row.map_or(Wanted::Nothing, |it| Wanted::stopping(&it.spec)),
            };
            changes::may_change_service(&self.api.policy, &self.caller, &self.view.state, &change)?;
            changes.extend(change.known.map(|_| change));
        }
        // The ledger takes each service once, and several files can name the same one.
        let mut named = BTreeSet::new();
        changes.retain(|it| named.insert(it.service.clone()));
        let others = match request.force || services.only_failing_deployments_lock(&changes) {
            _ if changes.is_empty() => return Ok(()),
            true => Others::Cancel,
            false => Others::Respect,
        };
        let groups = Vec::new();
        let step = Step::Services(ServicesCommand::Change {
            changes,
            groups,
            others,
        });
        match self.stage(vec![step]).map_err(|(_, refused)| refused) {
            // The request lacks the changes to groups, so the client checks for cycles and clashes.
            Ok(_) | Err(Refused::Service(ServiceRefusal::Cycle(_) | ServiceRefusal::Clash(_))) => {
                Ok(())
            }
            Err(refused) => Err(refused.into()),
        }
    }
}

/// Writes both definitions with the same exporter, so that they differ only where their meaning does.
pub fn describe<T>(
    sight: &Sight,
    (kind, name): (&str, &str),
    outcome: Outcome,
    (old, new): (Option<&T>, &T),
    add: impl Fn(&mut Specs, &T),
) -> PlannedChange {
    let export = |definition: &T| {
        let mut specs = Specs::default();
        add(&mut specs, definition);
        let keys = json!(specs.document)[kind][name.trim_start_matches('/')].take();
        values::filter_specs(sight, &mut specs);
        (specs.to_toml(), keys)
    };
    let ((before, old), (after, new)) = (old.map(export).unwrap_or_default(), export(new));
    PlannedChange {
        kind: kind.to_owned(),
        name: name.to_owned(),
        outcome,
        before,
        after,
        keys: differing_keys(&old, &new),
        instances: None,
        sites: None,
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

/// Computes a response off the threads that serve Raft. It counts as one of the listings in progress.
///
/// # Errors
/// That of `work`, or 503.
pub async fn aside<T: Serialize>(
    api: &Api,
    work: impl FnOnce() -> Result<T, Box<Reply>> + Send + 'static,
) -> Result<Reply, Box<Reply>> {
    let busy = |_| reply::unchanged("too many requests are in progress", "retry in a moment");
    let held = listing::room(api).await.map_err(busy)?;
    let respond = move || {
        let _held = held;
        work().map(|document| reply::json(StatusCode::OK, &document))
    };
    let responded = tokio::task::spawn_blocking(respond).await;
    responded.map_err(|error| reply::unchanged(error.to_string(), ""))?
}
